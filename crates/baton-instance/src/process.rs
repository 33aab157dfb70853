//! A `mysqld` child process, whose log is copied to the container's standard error.

use std::{
    fs::{self, File},
    io::{self, BufRead, BufReader, PipeReader, Read, Write},
    os::unix::process::ExitStatusExt,
    path::Path,
    process::{ExitStatus, Stdio},
    sync::{Arc, Mutex, PoisonError},
    thread,
    time::Duration,
};

use backon::{ConstantBuilder, Retryable};
use baton_core::instances::cause::Problem;
use baton_mysql::local::{Login, Sql};
use rustix::{
    fs::{FlockOperation, fcntl_lock},
    process::{Pid, Signal, kill_process},
};
use tokio::{
    process::{Child, Command},
    time::{Instant, sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use super::{
    files::{self, Volume},
    server_log::Errors,
};

/// Longest piece of a log line that is held in memory, in bytes.
const LINE_MAX: u64 = 16 * 1024;
/// Time to wait for the rest of the log after the process has exited.
const LOG_TIMEOUT: Duration = Duration::from_secs(2);
/// Time without disk I/O after which a shutdown counts as hung. A slow shutdown keeps flushing pages.
const IDLE: Duration = Duration::from_secs(30);
/// The same for a start. Allocating a large buffer pool needs no I/O.
const START_IDLE: Duration = Duration::from_secs(600);
/// Limit of a shutdown whose disk I/O continues or cannot be read.
const SHUTDOWN_MAX: Duration = Duration::from_secs(7 * 24 * 3600);
/// Pause between attempts to connect to a starting server, or to take its [`lock`].
const POLL: ConstantBuilder = ConstantBuilder::new().with_delay(Duration::from_millis(50)).without_max_times();
/// Time to wait for a killed server to release its [`lock`].
const RELEASE: Duration = Duration::from_secs(5);
/// Errors with which a server refuses an account: host not allowed, access denied, and plugin not loaded.
const REFUSED: [u16; 3] = [1130, 1045, 1524];

/// A `mysqld` process. Dropping it sends SIGKILL.
#[derive(Debug)]
pub(super) struct Mysqld {
    child: Child,
    errors: Arc<Mutex<Errors>>,
    log_ended: CancellationToken,
    /// Result of [`oom_kills`] at the start.
    oom_kills: Option<u64>,
}

/// The way in which a process ended.
#[derive(Debug, Clone, Copy)]
pub(super) struct Exit {
    status: Option<ExitStatus>,
    /// Whether the kernel has killed a process of this container for lack of memory since the process started.
    out_of_memory: bool,
}

impl Exit {
    /// Returns the exit code, or `None` after a signal.
    pub(super) fn code(self) -> Option<i32> {
        self.status?.code()
    }

    /// Returns `what`, followed by the exit code, or by the signal and its likely cause.
    pub(super) fn describe(self, what: &str) -> String {
        let Some(status) = self.status else { return what.to_owned() };
        let cause = match status.signal().and_then(Signal::from_named_raw) {
            Some(Signal::KILL) if self.out_of_memory => {
                ", because it ran out of memory; raise spec.instances.resources, or lower innodb_buffer_pool_size or \
                 max_connections"
            }
            Some(Signal::KILL) => {
                ", because another process or the node killed it; check the node's memory and kernel log"
            }
            Some(Signal::ILL) => ", because the node's CPU lacks instructions that the image uses",
            Some(Signal::BUS) => ", usually because a disk has failed or huge pages are missing",
            _ => "",
        };
        format!("{what} ({status}){cause}")
    }
}

/// Returns the number of processes in this container that the kernel has killed for lack of memory.
fn oom_kills() -> Option<u64> {
    let files = ["/sys/fs/cgroup/memory.events", "/sys/fs/cgroup/memory/memory.oom_control"];
    let text = files.into_iter().find_map(|path| fs::read_to_string(path).ok())?;
    text.lines().find_map(|line| line.strip_prefix("oom_kill "))?.parse().ok()
}

/// Returns the counters of the bytes that a process has read from and written to storage.
fn transferred(pid: Pid) -> Option<Vec<String>> {
    let text = fs::read_to_string(format!("/proc/{}/io", pid.as_raw_nonzero())).ok()?;
    let counts = |line: &&str| ["wchar", "read_bytes", "write_bytes"].iter().any(|name| line.starts_with(name));
    Some(text.lines().filter(counts).map(str::to_owned).collect())
}

/// Returns once `counters` have not changed for `period`, and never if they cannot be read.
async fn idle<T: PartialEq>(period: Duration, counters: impl Fn() -> Option<T>) {
    let mut before = counters();
    loop {
        sleep(period).await;
        let now = counters();
        if now.is_some() && now == before {
            return tracing::warn!("mysqld neither reads nor writes; killing it");
        }
        before = now;
    }
}

/// Builds a `mysqld` command that reads no other option file than `option_file`.
pub(super) fn command(program: &Path, option_file: &Path) -> Command {
    let mut command = Command::new(program);
    command.arg(format!("--defaults-file={}", option_file.display()));
    // In its own process group, the server cannot get a SIGTERM that was meant for the manager (M1).
    command.stdin(Stdio::null()).process_group(0).kill_on_drop(true);
    command
}

/// Takes the `flock` that excludes a second server from the data directory. After a forced deletion of a pod, its server can
/// still be running. The caller must make the file the standard input of its `mysqld`, which then holds the lock until it exits.
///
/// InnoDB's own POSIX locks do not suffice, because a clone makes its donor lose those on all files that it copies (M16). The
/// one on the temporary tablespace stays, and shows a server that was started by hand or by an earlier release.
///
/// # Errors
/// [`io::ErrorKind::WouldBlock`] if another process holds the lock.
pub(super) async fn lock(volume: Volume<'_>) -> io::Result<File> {
    let deadline = Instant::now() + RELEASE;
    let attempt = || {
        let (path, tablespace) = (volume.server_lock(), volume.temporary_tablespace());
        files::blocking(move || {
            let file = File::options().read(true).write(true).create(true).truncate(false).open(path)?;
            file.try_lock()?;
            if tablespace.try_exists()? {
                fcntl_lock(File::options().write(true).open(tablespace)?, FlockOperation::NonBlockingLockExclusive)?;
            }
            Ok(file)
        })
    };
    attempt.retry(POLL).when(|error| error.kind() == io::ErrorKind::WouldBlock && Instant::now() < deadline).await
}

impl Mysqld {
    /// Starts a [`command`].
    pub(super) fn spawn(mut command: Command) -> io::Result<Self> {
        let (reader, writer) = io::pipe()?;
        // With this variable, RESTART and an in-place clone end the server with exit code 16 instead of an error.
        command.env("MYSQLD_PARENT_PID", std::process::id().to_string()).stderr(writer);
        let child = command.spawn().map_err(files::failed("run", Path::new(command.as_std().get_program())))?;
        let server =
            Self { child, errors: Arc::default(), log_ended: CancellationToken::new(), oom_kills: oom_kills() };
        let (errors, ended) = (Arc::clone(&server.errors), server.log_ended.clone());
        thread::Builder::new().name("mysqld-log".to_owned()).spawn(move || {
            copy_log(reader, &errors);
            ended.cancel();
        })?;
        Ok(server)
    }

    /// Waits until the server accepts `login`. There is no deadline, because crash recovery and upgrades can take
    /// hours.
    pub(super) async fn wait_for(&mut self, login: &Login) -> Result<(), Problem> {
        let connect = || Sql::connect(login);
        let attempts = connect.retry(POLL).when(|error| !error.is(&REFUSED));
        let what = tokio::select! {
            exit = self.exited() => exit.describe("mysqld failed to start"),
            connected = attempts => match connected {
                Ok(_) => return Ok(()),
                Err(error) => format!("mysqld refused the account of the instance manager ({error})"),
            },
        };
        Err(self.problem(&what))
    }

    /// Like [`Self::wait_for`], but fails if the server neither reads nor writes for [`START_IDLE`].
    pub(super) async fn wait_while_working(&mut self, login: &Login) -> Result<(), Problem> {
        let pid = self.pid();
        tokio::select! {
            started = self.wait_for(login) => started,
            () = idle(START_IDLE, || transferred(pid?)) => Err(self.problem("mysqld hangs in its start")),
        }
    }

    fn pid(&self) -> Option<Pid> {
        Pid::from_raw(self.child.id()?.try_into().ok()?)
    }

    /// Waits until the process has exited and its log has been read.
    pub(super) async fn exited(&mut self) -> Exit {
        let exit = Exit { status: self.child.wait().await.ok(), out_of_memory: oom_kills() > self.oom_kills };
        let _late = timeout(LOG_TIMEOUT, self.log_ended.cancelled()).await;
        exit
    }

    /// Checks whether the process is still running.
    pub(super) fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// Shuts the server down cleanly, and kills it if that hangs. Returns whether the shutdown was clean. The caller
    /// must make sure that no commit waits for a semi-sync ACK (M1).
    pub(super) async fn shut_down(&mut self) -> bool {
        let pid = self.pid();
        let signaled = pid.is_some_and(|pid| kill_process(pid, Signal::TERM).is_ok());
        let clean = signaled
            && tokio::select! {
                exit = timeout(SHUTDOWN_MAX, self.exited()) => exit.is_ok_and(|exit| exit.code() == Some(0)),
                () = idle(IDLE, || transferred(pid?)) => false,
            };
        self.kill().await;
        clean
    }

    /// Sends SIGKILL, and waits until the process has exited.
    pub(super) async fn kill(&mut self) {
        // This fails only if the process has already exited.
        drop(self.child.start_kill());
        self.exited().await;
    }

    /// Returns `what` as a problem, with the server's last errors.
    pub(super) fn problem(&self, what: &str) -> Problem {
        self.errors.lock().unwrap_or_else(PoisonError::into_inner).problem(what)
    }

    /// Forgets the errors so far, so that they are not reported as the cause of a later crash.
    pub(super) fn forget_errors(&self) {
        *self.errors.lock().unwrap_or_else(PoisonError::into_inner) = Errors::default();
    }
}

/// Deletes a socket and its lock file. After a container restart the process ID in the lock file can belong to another
/// process, and `mysqld` would refuse to start.
pub(super) fn remove_socket(socket: &Path) -> io::Result<()> {
    files::remove(socket)?;
    files::remove(&socket.with_extension("sock.lock"))
}

fn copy_log(log: PipeReader, errors: &Mutex<Errors>) {
    let (mut log, mut line) = (BufReader::new(log), Vec::new());
    while log.by_ref().take(LINE_MAX).read_until(b'\n', &mut line).is_ok_and(|read| read > 0) {
        errors.lock().unwrap_or_else(PoisonError::into_inner).note(&String::from_utf8_lossy(&line));
        // Keep reading even if writing to the container's log fails. Otherwise `mysqld` would block on the pipe.
        drop(io::stderr().write_all(&line));
        line.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn shutdown_counts_as_hung_only_after_the_counters_stop() {
        let began = tokio::time::Instant::now();
        idle(IDLE, || Some(began.elapsed().as_secs().min(100))).await;
        assert_eq!(began.elapsed().as_secs(), 150);
        assert!(timeout(10 * IDLE, idle(IDLE, || None::<u64>)).await.is_err());
    }

    #[test]
    fn signal_comes_with_its_likely_cause() {
        let describe = |signal, out_of_memory| {
            Exit { status: Some(ExitStatus::from_raw(signal)), out_of_memory }.describe("it died")
        };
        assert!(describe(9, true).contains("ran out of memory") && describe(9, false).contains("killed it"));
        assert!(describe(4, true).contains("CPU lacks instructions"));
        assert_eq!(describe(1 << 8, false), "it died (exit status: 1)");
    }
}
