//! `baton instance`: the commands that run in the pods of the servers that Baton creates.

use std::{
    fs, io,
    net::{IpAddr, Ipv6Addr, SocketAddr},
    path::{Path, PathBuf},
};

use baton_instance::{
    Image, Settings,
    backup::{self, Order},
};
use clap::{Args, Subcommand};
use jiff::Timestamp;
use serde::de::DeserializeOwned;

use super::runtime::{block_on, start_logging};
use crate::{
    backup::{plan::Target, protocol::PartialRestore},
    core::instances::{
        protocol::{CONTROL_PORT, CheckResult, READINESS_PORT},
        settings::Config,
    },
    telemetry::logging::Format,
};

/// Maximum size of a termination message in Kubernetes, in bytes.
const RESULT_MAX: usize = 4096;

#[derive(Debug, Subcommand)]
pub(super) enum Instance {
    /// Copy this program, and the libraries that it needs, into a directory that the MySQL container mounts.
    Install {
        /// Target directory.
        dir: PathBuf,
        /// Directory whose content is deleted first. Can be repeated.
        #[arg(long, value_name = "DIR")]
        clear: Vec<PathBuf>,
    },
    /// Run the instance manager, which creates the data directory and supervises mysqld.
    Run(Box<Run>),
    /// Check that the image has a supported mysqld that accepts the options. The exit code is 0 for either result.
    Check(Check),
    /// Clone a server, verify the copy and upload it. The operator sends the servers and the repository.
    Backup(Box<Backup>),
}

/// The flags that `run`, `check` and `backup` share.
#[derive(Debug, Args)]
struct Common {
    /// MySQL options, as a JSON object of strings.
    #[arg(long, env = "BATON_MYSQL_CONFIG", default_value = "{}", value_parser = parse_json::<Config>, hide_env_values = true)]
    mysql_config: Config,
    /// Path of mysqld. Default: search PATH, /usr/sbin and /usr/local/mysql/bin.
    #[arg(long, env = "BATON_MYSQLD")]
    mysqld: Option<PathBuf>,
    /// Directory for the socket and the option files. It must survive a restart of the container.
    #[arg(long, env = "BATON_RUN_DIR", default_value = "/run/baton")]
    run_dir: PathBuf,
    /// Directory for the temporary files of mysqld until the volume has data.
    #[arg(long, env = "BATON_TMP_DIR", default_value = "/tmp")]
    tmp_dir: PathBuf,
    /// Mount point of the volume. The data directory is data/ in it.
    #[arg(long, env = "BATON_VOLUME", default_value = "/var/lib/mysql")]
    volume: PathBuf,
}

/// Arguments of `baton instance run`.
#[derive(Debug, Args)]
pub(super) struct Run {
    #[command(flatten)]
    common: Common,
    /// Value of server_id, which must be unique in the cluster.
    #[arg(long, env = "BATON_SERVER_ID", value_parser = clap::value_parser!(u32).range(1..))]
    server_id: u32,
    /// MySQL port.
    #[arg(long, env = "BATON_MYSQL_PORT", default_value_t = 3306, value_parser = clap::value_parser!(u16).range(1..))]
    mysql_port: u16,
    /// IP address of the pod, for report_host and admin_address.
    #[arg(long, env = "POD_IP")]
    pod_ip: IpAddr,
    /// Directory with tls.crt, tls.key and ca.crt for mysqld.
    #[arg(long, env = "BATON_SERVER_TLS", default_value = "/etc/baton/server-tls")]
    server_tls: PathBuf,
    /// Listen address for the readiness probe (/readyz).
    #[arg(long, env = "BATON_READINESS_ADDRESS", default_value_t = all_interfaces(READINESS_PORT))]
    readiness_address: SocketAddr,
    /// Listen address for MySQL's metrics (/metrics), for example 0.0.0.0:9104. Default: no metrics.
    #[arg(long, env = "BATON_MYSQL_METRICS_ADDRESS")]
    mysql_metrics_address: Option<SocketAddr>,
    /// Set if the cluster has spec.standby or spec.import.
    #[arg(long, env = "BATON_HAS_SOURCE")]
    has_source: bool,
    #[command(flatten)]
    control: Control,
}

/// The flags of every process that the operator controls.
#[derive(Debug, Args)]
pub(super) struct Control {
    /// Directory with tls.crt, tls.key and ca.crt for the control port. A client needs a certificate from this CA.
    #[arg(long, env = "BATON_MANAGER_TLS", default_value = "/etc/baton/manager-tls")]
    pub(super) manager_tls: PathBuf,
    /// Listen address for the operator's requests.
    #[arg(long, env = "BATON_CONTROL_ADDRESS", default_value_t = all_interfaces(CONTROL_PORT))]
    pub(super) control_address: SocketAddr,
    /// Log level or filter, for example info or baton=debug,warn.
    #[arg(long, env = "BATON_LOG_LEVEL", default_value = "info")]
    log_level: String,
}

impl Control {
    pub(super) fn start_logging(&self) -> io::Result<()> {
        start_logging(&self.log_level, Format::automatic()).map(drop).map_err(io::Error::other)
    }
}

/// Arguments of `baton instance backup`.
#[derive(Debug, Args)]
pub(super) struct Backup {
    #[command(flatten)]
    common: Common,
    /// Name of the MysqlBackup.
    #[arg(long)]
    name: String,
    /// Name of this container's image, for the manifest.
    #[arg(long, default_value = "")]
    image: String,
    /// Also restore the backup, check its tables, and compare it with the backup before and the archive.
    #[arg(long)]
    test: bool,
    /// Make no backup, and test the restore of this target, as JSON.
    #[arg(long, value_parser = parse_json::<Target>)]
    test_only: Option<Target>,
    /// Make no backup, and copy this table or database into the cluster, as JSON.
    #[arg(long, value_parser = parse_json::<PartialRestore>)]
    restore_only: Option<PartialRestore>,
    /// Time at which a test gives up.
    #[arg(long)]
    deadline: Option<Timestamp>,
    /// Exempt the backup from retention.
    #[arg(long)]
    keep: bool,
    /// Maximum rate of the clone in MiB per second. 0 means no limit.
    #[arg(long, default_value_t = 0)]
    rate_mib: u64,
    /// File to write the result to, as JSON.
    #[arg(long, env = "BATON_RESULT_FILE", default_value = "/dev/termination-log")]
    result_file: PathBuf,
    #[command(flatten)]
    control: Control,
}

/// Arguments of `baton instance check`.
#[derive(Debug, Args)]
pub(super) struct Check {
    #[command(flatten)]
    common: Common,
    /// File to write the result to, as JSON.
    #[arg(long, env = "BATON_RESULT_FILE", default_value = "/dev/termination-log")]
    result_file: PathBuf,
}

impl Common {
    /// Returns the image and the options. Paths become absolute, because `mysqld` changes its working directory.
    fn split(self) -> io::Result<(Image, Config)> {
        let (run_dir, tmp_dir) = (std::path::absolute(self.run_dir)?, std::path::absolute(self.tmp_dir)?);
        Ok((Image { mysqld: self.mysqld, run_dir, tmp_dir }, self.mysql_config))
    }

    /// Returns the settings of a process whose servers listen only on a socket.
    fn settings(self, control: Control) -> io::Result<Settings> {
        let volume = std::path::absolute(&self.volume)?;
        let (image, config) = self.split()?;
        Ok(Settings {
            image,
            config,
            volume,
            server_id: 1,
            port: 0,
            pod_ip: Ipv6Addr::LOCALHOST.into(),
            server_tls: PathBuf::new(),
            manager_tls: control.manager_tls,
            control_address: control.control_address,
            readiness_address: (Ipv6Addr::LOCALHOST, 0).into(),
            metrics_address: None,
            has_source: false,
        })
    }
}

fn parse_json<T: DeserializeOwned>(text: &str) -> Result<T, serde_json::Error> {
    serde_json::from_str(text)
}

pub(super) fn all_interfaces(port: u16) -> SocketAddr {
    (Ipv6Addr::UNSPECIFIED, port).into()
}

pub(super) fn run(command: Instance) -> io::Result<()> {
    match command {
        Instance::Install { dir, clear } => {
            clear.iter().try_for_each(|it| baton_instance::clear(it)).and_then(|()| baton_instance::install(&dir))
        }
        Instance::Run(args) => manage(*args),
        Instance::Check(args) => check(args),
        Instance::Backup(args) => back_up(*args),
    }
}

fn manage(args: Run) -> io::Result<()> {
    args.control.start_logging()?;
    let settings = Settings {
        server_id: args.server_id,
        port: args.mysql_port,
        pod_ip: args.pod_ip,
        server_tls: std::path::absolute(args.server_tls)?,
        readiness_address: args.readiness_address,
        metrics_address: args.mysql_metrics_address,
        has_source: args.has_source,
        ..args.common.settings(args.control)?
    };
    block_on(baton_instance::run(settings))?
}

fn back_up(args: Backup) -> io::Result<()> {
    args.control.start_logging()?;
    let Backup { name, image, test, keep, rate_mib, test_only, restore_only, deadline, .. } = args;
    let order = Order { name, image, test, keep, rate_mib, test_only, restore_only, deadline };
    let mut result = block_on(Box::pin(backup::run(args.common.settings(args.control)?, &order)))??;
    // Escaping can double the length of each message.
    for message in result.backup.as_mut().err().into_iter().chain(result.test.iter_mut().map(|(Ok(it) | Err(it))| it)) {
        if message.len() > RESULT_MAX / 5 {
            message.replace_range(message.floor_char_boundary(RESULT_MAX / 5).., "...");
        }
    }
    write_result(&args.result_file, &serde_json::to_string(&result)?)?;
    result.backup.map(drop).map_err(io::Error::other)
}

fn write_result(path: &Path, text: &str) -> io::Result<()> {
    fs::write(path, text).map_err(|error| io::Error::other(format!("failed to write {}: {error}", path.display())))
}

fn check(args: Check) -> io::Result<()> {
    let volume = std::path::absolute(&args.common.volume)?;
    let (image, config) = args.common.split()?;
    let result = baton_instance::check_paths(&volume, &config).and(block_on(image.check(&config))?);
    let text = termination_message(result.map_or_else(CheckResult::Failed, |it| CheckResult::Passed(it.to_string())))?;
    super::print_line(&text);
    write_result(&args.result_file, &text)
}

/// Serializes a result, and shortens its message until the JSON fits. Kubernetes would cut the JSON itself.
fn termination_message(mut result: CheckResult) -> io::Result<String> {
    loop {
        let text = serde_json::to_string(&result)?;
        match &mut result {
            CheckResult::Failed(problem) if text.len() > RESULT_MAX => {
                problem.message.truncate(problem.message.floor_char_boundary(problem.message.len() / 2));
            }
            _ => return Ok(text),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::instances::cause::{Cause, Problem};

    #[test]
    fn long_result_is_shortened_to_valid_json() {
        let text =
            termination_message(CheckResult::Failed(Problem::new(Cause::InvalidConfig, "\"ä".repeat(9000)))).unwrap();
        assert!(text.len() <= RESULT_MAX);
        assert!(
            matches!(serde_json::from_str(&text).unwrap(), CheckResult::Failed(it) if it.message.starts_with("\"ä"))
        );
    }
}
