//! Finds the programs of the MySQL image, and checks that its `mysqld` is supported and accepts the options.

use std::{
    env,
    path::{Path, PathBuf},
    process::{Output, Stdio},
    time::Duration,
};

use baton_core::{
    instances::{
        cause::{Cause, Problem},
        settings::Config,
    },
    model::version::{Flavor, Version},
};
use baton_mysql::local::OLDEST;
use tokio::{process::Command, time::timeout};

use super::{files, options, process, server_log::Errors};

/// Directories that are searched after `PATH`.
const FOLDERS: [&str; 3] = ["/usr/sbin", "/usr/local/mysql/bin", "/usr/bin"];
/// Timeout of `--version` and `--validate-config`.
const TIMEOUT: Duration = Duration::from_secs(120);
const ADVICE: &str = "set spec.instances.image to an image of MySQL 8.0.27 or later, such as mysql:8.4.10";

/// The container's `mysqld` and its writable directories.
#[derive(Debug)]
pub struct Image {
    /// Path of `mysqld`. With `None`, it is searched.
    pub mysqld: Option<PathBuf>,
    /// Directory for sockets and option files, which survives a restart of the container.
    pub run_dir: PathBuf,
    /// Directory for temporary files.
    pub tmp_dir: PathBuf,
}

impl Image {
    pub(super) fn socket(&self) -> PathBuf {
        self.run_dir.join("mysqld.sock")
    }

    pub(super) fn scratch_socket(&self) -> PathBuf {
        self.run_dir.join("scratch.sock")
    }

    /// Returns the option file with which the `mysql` client logs in.
    pub(super) fn client_file(&self) -> PathBuf {
        self.run_dir.join("client.cnf")
    }

    pub(super) fn init_file(&self) -> PathBuf {
        self.run_dir.join("init.sql")
    }

    /// Searches a program beside the configured `mysqld`, in `PATH` and in the usual directories.
    pub(super) fn find(&self, name: &str) -> Option<PathBuf> {
        let beside = self.mysqld.as_deref().and_then(Path::parent).map(Path::to_owned);
        let path = env::var_os("PATH").unwrap_or_default();
        let folders = beside.into_iter().chain(env::split_paths(&path)).chain(FOLDERS.map(PathBuf::from));
        folders.map(|folder| folder.join(name)).find(|program| program.is_file())
    }

    fn program(&self) -> Result<PathBuf, Problem> {
        self.mysqld.clone().or_else(|| self.find("mysqld")).ok_or_else(|| not_mysql("the image has no mysqld"))
    }

    /// Writes `text` to the option file `name` in the run directory, and returns a `mysqld` command that reads it.
    pub(super) fn command(&self, name: &str, text: &str) -> Result<Command, Problem> {
        let file = self.run_dir.join(name);
        files::create_dir(&self.run_dir).and_then(|()| files::write(&file, text)).map_err(files::problem)?;
        Ok(process::command(&self.program()?, &file))
    }

    /// Checks the version, the plugins and the user's options. Returns the version.
    ///
    /// # Errors
    /// The image or the options cannot be used.
    pub async fn check(&self, config: &Config) -> Result<Version, Problem> {
        let mut command = Command::new(self.program()?);
        command.args(["--no-defaults", "--version"]);
        let output = output(command).await.map_err(|why| not_mysql(&format!("failed to run mysqld: {why}")))?;
        if !output.status.success() {
            let error = String::from_utf8_lossy(&output.stderr);
            let error: String = error.lines().next().unwrap_or_default().chars().take(300).collect();
            return Err(not_mysql(&format!("mysqld --version failed ({}): {error}", output.status)));
        }
        let version = supported(&String::from_utf8_lossy(&output.stdout))?;
        self.validate(&options::merge(&Config::new(), &options::validate(config)?)).await?;
        Ok(version)
    }

    /// Runs `mysqld --validate-config`.
    pub(super) async fn validate(&self, merged: &Config) -> Result<(), Problem> {
        let mut command = self.command("check.cnf", &options::validation(self, merged))?;
        command.arg("--validate-config");
        let output = output(command).await.map_err(|why| not_mysql(&format!("failed to run mysqld: {why}")))?;
        evaluate(output.status.success(), &String::from_utf8_lossy(&output.stderr))
    }
}

async fn output(mut command: Command) -> Result<Output, String> {
    let output = timeout(TIMEOUT, command.stdin(Stdio::null()).kill_on_drop(true).output()).await;
    output.map_err(|_| format!("it did not exit within {TIMEOUT:?}"))?.map_err(|error| error.to_string())
}

fn not_mysql(why: &str) -> Problem {
    Problem::new(Cause::NotMysql, format!("{why}; {ADVICE}"))
}

/// Parses the output of `mysqld --version`, and checks that the version is supported.
fn supported(output: &str) -> Result<Version, Problem> {
    let version = output.split_once(" Ver ").and_then(|(_, rest)| rest.parse::<Version>().ok());
    match version.ok_or_else(|| not_mysql("mysqld --version printed no MySQL version"))? {
        version if version.flavor == Flavor::MariaDb => Err(not_mysql(&format!("the image has {version}"))),
        version if version.number < OLDEST.number => {
            Err(Problem::new(Cause::UnsupportedVersion, format!("MySQL {version} is too old; {ADVICE}")))
        }
        version => Ok(version),
    }
}

/// Evaluates the result of `--validate-config`, which logs a missing plugin but still succeeds.
fn evaluate(succeeded: bool, log: &str) -> Result<(), Problem> {
    let unloaded: Vec<_> = log.lines().filter(|line| line.contains("Couldn't load plugin")).collect();
    if let Some(plugin) = options::PLUGINS.iter().find(|plugin| log.lines().any(|line| cannot_open(line, plugin))) {
        return Err(Problem::new(Cause::UnsupportedVersion, format!("the image lacks the plugin {plugin}; {ADVICE}")));
    }
    if succeeded && unloaded.is_empty() {
        return Ok(());
    }
    let mut errors = Errors::default();
    log.lines().for_each(|line| errors.note(line));
    Err(Problem::new(Cause::InvalidConfig, errors.describe("mysqld rejects spec.instances.config")))
}

fn cannot_open(line: &str, plugin: &str) -> bool {
    line.contains("Can't open shared library") && line.contains(plugin)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_mysql_from_8_0_27_is_supported() {
        let check = |version| supported(&format!("/usr/sbin/mysqld  Ver {version} for Linux")).map_err(|it| it.cause);
        assert_eq!(check("8.0.27"), Ok(OLDEST));
        assert_eq!(check("8.4.10-10"), Ok(Version::mysql(8, 4, 10)));
        assert_eq!(check("8.0.26"), Err(Cause::UnsupportedVersion));
        assert_eq!(check("11.4.2-MariaDB-ubu2404"), Err(Cause::NotMysql));
        assert_eq!(check("unknown"), Err(Cause::NotMysql));
    }

    #[test]
    fn missing_plugin_fails_the_check_although_mysqld_succeeds() {
        let cause = |plugin: &str| {
            let log =
                format!("[ERROR] Can't open shared library '/p/{plugin}'\n[ERROR] Couldn't load plugin named 'x'");
            evaluate(true, &log).unwrap_err().cause
        };
        assert_eq!(cause("mysql_clone.so"), Cause::UnsupportedVersion);
        assert_eq!(cause("audit.so"), Cause::InvalidConfig);
        assert_eq!(evaluate(true, "[Warning] deprecated"), Ok(()));
    }
}
