//! Starts the server, always fenced, and starts it again when it exits.

use std::{collections::VecDeque, convert::Infallible, future::pending, io, process::Stdio, time::Duration};

use baton_core::instances::{
    cause::{Cause, Problem},
    protocol::Phase,
    settings::Config,
};
use baton_mysql::{
    dialect::instance::server::{ACTIVE_PLUGINS, INIT_SESSION, RESET_CHANNELS, UNINSTALL_PLUGINS},
    local::SqlError,
};
use tokio::time::{Instant, sleep};

use super::{
    accounts, certificates,
    files::{self, Volume},
    inherited,
    manager::Manager,
    options, paths, power,
    process::{self, Mysqld},
    query_logs, rewind, standby, status, unlogged, warm_up,
};

/// Exit code with which `mysqld` asks to be restarted, after `RESTART` or an in-place clone.
const RESTART: i32 = 16;
/// Time for which a failure counts towards the backoff and towards a crash loop.
const WINDOW: Duration = Duration::from_secs(300);
/// Number of failures in [`WINDOW`] from which a crash is reported as a problem.
const CRASH_LOOP: usize = 3;
/// Time after which a start that is still running ends the report of the last failure. The operator would otherwise replace
/// the instance during a long crash recovery.
const RECOVERING: Duration = Duration::from_secs(10);
const BACKOFF_MAX: Duration = Duration::from_secs(30);

/// The reason why the server is not running.
enum Down {
    StartFailed(Problem),
    PluginsMissing(Problem),
    Crashed(Problem),
    Restart,
    Replaced,
}

/// Keeps the server running. `server` holds its process, so that the caller can shut it down.
pub(super) async fn run(manager: &Manager, server: &mut Option<Mysqld>) -> Infallible {
    let (mut failures, mut plugins_were_missing) = (Failures::default(), false);
    let (mut failed_starts, mut may_rewind) = (0, true);
    loop {
        manager.enter(Phase::Starting);
        if may_rewind {
            Box::pin(rewind::after_crash(manager)).await;
        }
        let down = match spawn(manager).await {
            Ok(process) => watch(manager, server.insert(process), failed_starts).await,
            Err(problem) => Down::StartFailed(problem),
        };
        manager.enter(Phase::Starting);
        if let Some(mut process) = server.take() {
            process.kill().await;
        }
        let again = std::mem::replace(&mut plugins_were_missing, matches!(down, Down::PluginsMissing(_)));
        // A repair restarts a primary that no failover can replace.
        may_rewind = matches!(down, Down::Crashed(_) | Down::Replaced);
        failed_starts = if may_rewind || matches!(down, Down::Restart) { 0 } else { failed_starts + 1 };
        let (problem, crashed) = match down {
            Down::Restart | Down::Replaced => continue,
            Down::PluginsMissing(_) if !again => continue,
            Down::StartFailed(problem) | Down::PluginsMissing(problem) => (problem, false),
            Down::Crashed(problem) => (problem, true),
        };
        let count = failures.add(Instant::now());
        if crashed && count < CRASH_LOOP {
            manager.notice("ServerCrashed", format!("{}; restarting it", problem.message));
        } else {
            manager.fail(problem);
        }
        sleep(backoff(if crashed { count - 1 } else { count })).await;
    }
}

/// Writes the files of the server, and starts its process.
async fn spawn(manager: &Manager) -> Result<Mysqld, Problem> {
    let (settings, root) = (&manager.settings, manager.settings.volume.clone());
    let lock = lock(settings.volume()).await?;
    let inherited = files::blocking(move || files::read_json(&Volume(&root).inherited()));
    let inherited = inherited.await.map_err(files::problem)?.unwrap_or_default();
    let (mut live, config) = (manager.live_options.lock().await, manager.effective_config());
    rewind::mark::remove(manager).await.map_err(files::problem)?;
    *live = options::of_server(settings, &inherited, &config);
    prepare(manager, &live, &inherited::publish(&inherited, &config)).await.map_err(files::problem)?;
    let path_problem = paths::check(&settings.volume, &config).err();
    manager.update(|state| {
        (state.report.inherited, state.report.restart_required) = (inherited, Vec::new());
        state.path_problem = path_problem;
    });
    let root = settings.volume.clone();
    let in_doubt = files::blocking(move || power::begin(Volume(&root))).await.map_err(files::problem)?;
    manager.update(|state| state.marked = true);
    let file = options::server(settings, &power::options(&live, in_doubt));
    let mut command = settings.image.command(options::SERVER_FILE, &file)?;
    command.stdin(lock);
    Mysqld::spawn(command).map_err(files::problem)
}

/// Returns the server's standard input. A volume that supports no lock, or has no room for its file, does not prevent the start.
async fn lock(volume: Volume<'_>) -> Result<Stdio, Problem> {
    match process::lock(volume).await {
        Ok(file) => Ok(file.into()),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            let message = "another mysqld still runs on this volume, probably in a pod that was deleted by force; end it on its node";
            Err(Problem::new(Cause::StartFailed, message))
        }
        Err(error) => {
            tracing::warn!(%error, "failed to lock the volume; starting mysqld with only its own locks");
            Ok(Stdio::null())
        }
    }
}

/// Creates the directories and files that a server with these options needs. It will run `statements` at its start.
pub(super) async fn prepare(manager: &Manager, options: &Config, statements: &str) -> io::Result<()> {
    let (settings, login) = (&manager.settings, &manager.login);
    files::create_dirs(paths::on_volume(settings.volume(), options)).await?;
    // The server runs this file before `super_read_only` takes effect, and before it accepts connections.
    let repair = manager.update(|state| std::mem::take(&mut state.local_repair));
    let init =
        [INIT_SESSION, &accounts::reset_manager(&login.password), UNINSTALL_PLUGINS, statements, &repair].concat();
    files::write(&settings.image.init_file(), &init)?;
    manager.substitute(None)?;
    process::remove_socket(&login.socket)
}

/// Stops reporting the last failure while a start takes long, unless the last starts have all failed.
async fn forget_failure(manager: &Manager, failed_starts: usize) -> Infallible {
    sleep(RECOVERING).await;
    manager.update(|state| state.report.problem.take_if(|_| failed_starts < CRASH_LOOP));
    pending().await
}

/// Follows a server from its start until it is down. `failed_starts` counts the consecutive failures before this start.
async fn watch(manager: &Manager, process: &mut Mysqld, failed_starts: usize) -> Down {
    tokio::select! {
        started = process.wait_for(&manager.login) => if let Err(problem) = started {
            return Down::StartFailed(problem);
        },
        never = forget_failure(manager, failed_starts) => match never {},
    }
    match complete_start(manager).await {
        Ok(true) => {}
        Ok(false) => return Down::PluginsMissing(process.problem("the clone and semi-sync plugins are not active")),
        Err(error) => {
            return Down::StartFailed(Problem::new(Cause::StartFailed, format!("failed to prepare mysqld: {error}")));
        }
    }
    process.forget_errors();
    manager.update(|state| (state.report.phase, state.report.problem) = (Phase::Running, None));
    let exit = tokio::select! {
        exit = process.exited() => exit,
        () = manager.restart.notified() => return Down::Restart,
        () = manager.replaced.notified() => return Down::Replaced,
        never = certificates::reload(manager) => match never {},
        never = query_logs::follow(manager) => match never {},
        never = warm_up::follow(manager) => match never {},
        never = unlogged::watch(manager) => match never {},
        never = Box::pin(standby::serve(manager)) => match never {},
    };
    match exit.code() {
        Some(RESTART) => Down::Restart,
        _ => Down::Crashed(process.problem(&exit.describe("mysqld exited unexpectedly"))),
    }
}

/// Runs the steps that must precede [`Phase::Running`]. Returns `false` if a plugin is not active.
async fn complete_start(manager: &Manager) -> Result<bool, SqlError> {
    if manager.query(ACTIVE_PLUGINS).await?.len() < options::PLUGINS.len() {
        return Ok(false);
    }
    let (root, marker) = (manager.settings.volume.clone(), manager.settings.volume().reset_marker());
    if marker.exists() {
        // A clone has the channels of its donor but not their relay logs, so `START REPLICA` would fail (error 1872).
        manager.query(RESET_CHANNELS).await?;
        let removed = files::blocking(move || files::remove(&marker).and_then(|()| files::sync(&root))).await;
        removed.map_err(|error| SqlError::other(error.to_string()))?;
    }
    // Every report in the phase `Running` must include the accounts and the state of the buffer pool.
    status::read_accounts(manager).await?;
    super::configure::verify(manager).await?;
    warm_up::read(manager, Duration::ZERO).await?;
    Ok(true)
}

/// The times of the recent failures.
#[derive(Default)]
struct Failures(VecDeque<Instant>);

impl Failures {
    /// Adds a failure, and returns the number of those in the last [`WINDOW`].
    fn add(&mut self, now: Instant) -> usize {
        self.0.retain(|failed| now.duration_since(*failed) < WINDOW);
        self.0.push_back(now);
        self.0.len()
    }
}

/// Returns no delay for step 0, and then one second, which doubles with every step.
fn backoff(step: usize) -> Duration {
    step.checked_sub(1).map_or(Duration::ZERO, |doublings| Duration::from_secs(1 << doublings.min(8)).min(BACKOFF_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_grows_with_the_failures_of_the_last_five_minutes() {
        assert_eq!([0, 1, 2, 5, 6, 100].map(|step| backoff(step).as_secs()), [0, 1, 2, 16, 30, 30]);
        let (mut failures, start) = (Failures::default(), Instant::now());
        assert_eq!([0, 10, 299, 305, 1000].map(|at| failures.add(start + Duration::from_secs(at))), [1, 2, 3, 3, 1]);
    }
}
