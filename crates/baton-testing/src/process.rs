//! Child processes that cannot outlive the test process. The kernel kills them when this process exits for any reason,
//! so a crashed test leaves no server, namespace or link behind.
//!
//! The parent-death signal is tied to the *thread* that started the child. Test threads exit early, so a single thread
//! that lives as long as the process starts all children.

use std::{
    fs::{self, File},
    io,
    path::Path,
    process::{Child, Command, Stdio},
    sync::{
        OnceLock,
        mpsc::{Sender, channel},
    },
    thread,
    time::Duration,
};

use super::wait::{DEADLINE, Wait};

/// A command to spawn and the channel on which to return the child.
type Order = (Command, Sender<io::Result<Child>>);

/// A child process. Dropping it kills the process and waits for it to exit.
#[derive(Debug)]
pub struct Process {
    child: Child,
}

/// A signal to send to a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Signal {
    /// SIGKILL: terminates the process immediately, without running handlers.
    Kill,
    /// SIGTERM: requests a graceful shutdown.
    Terminate,
    /// SIGSTOP: freezes the process. Its sockets stay open and still accept connections.
    Stop,
    /// SIGCONT: resumes the process after [`Signal::Stop`].
    Continue,
}

impl Process {
    /// Starts `program` with `args` and appends its stdout and stderr to `log`.
    ///
    /// # Errors
    /// Fails if the program cannot be started.
    pub fn start(program: &str, args: &[String], log: &Path) -> io::Result<Self> {
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL", "--", program]).args(args).stdin(Stdio::null());
        let log = File::options().create(true).append(true).open(log)?;
        command.stdout(log.try_clone()?).stderr(log);
        let (reply, child) = channel();
        spawner().send((command, reply)).map_err(io::Error::other)?;
        Ok(Self { child: child.recv().map_err(io::Error::other)?? })
    }

    /// Returns the process ID.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Sends `signal` to the process, and waits for its effect. After [`Signal::Kill`] the ports and files are released, and
    /// after [`Signal::Stop`] no thread runs. [`Signal::Terminate`] only starts the shutdown, which a test may want to watch.
    ///
    /// # Errors
    /// Fails if the process has already exited, or if the signal has no effect.
    pub fn signal(&mut self, signal: Signal) -> io::Result<()> {
        let pid = self.pid().to_string();
        let send = |name| run("kill", &[name, &pid]).map(drop);
        match signal {
            Signal::Kill => self.child.kill().and_then(|()| self.wait_for("exit", has_exited)),
            Signal::Stop => send("-STOP").and_then(|()| self.wait_for("stop", has_stopped)),
            Signal::Terminate => send("-TERM"),
            // The kernel wakes the threads before `kill` returns.
            Signal::Continue => send("-CONT"),
        }
    }

    fn wait_for(&self, effect: &str, holds: fn(&str) -> bool) -> io::Result<()> {
        let wait = Wait::new(&format!("process {} to {effect}", self.pid()), DEADLINE).every(Duration::from_millis(1));
        wait.blocking(|| holds(&thread_states(self.pid()))).map_err(io::Error::other)
    }

    /// Checks whether the process is running. A frozen process counts as running.
    pub fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// Returns the exit code, or `None` if the process is still running or was killed by a signal.
    pub fn exit_code(&mut self) -> Option<i32> {
        self.child.try_wait().ok().flatten()?.code()
    }

    /// Kills the process and waits for it to exit.
    ///
    /// # Errors
    /// Fails if killing or waiting fails.
    pub fn kill(&mut self) -> io::Result<()> {
        if self.is_running() {
            self.child.kill()?;
        }
        self.child.wait().map(drop)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        drop(self.kill());
    }
}

/// Returns one letter for each thread of a process: its state, as `ps` prints it.
fn thread_states(pid: u32) -> String {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let stats = threads.filter_map(|thread| fs::read_to_string(thread.path().join("stat")).ok());
    stats.filter_map(|stat| stat.rsplit_once(") ")?.1.chars().next()).collect()
}

/// Checks that at most the zombie of the main thread is left. The last thread to exit closes the sockets.
fn has_exited(states: &str) -> bool {
    matches!(states, "" | "Z")
}

/// Checks that no thread runs. Once one has stopped, a thread that waits for a disk stops before it leaves the kernel.
fn has_stopped(states: &str) -> bool {
    has_exited(states) || states.contains('T') && !states.contains(['R', 'S'])
}

/// Returns the channel to the thread that starts all children.
fn spawner() -> &'static Sender<Order> {
    static SPAWNER: OnceLock<Sender<Order>> = OnceLock::new();
    SPAWNER.get_or_init(|| {
        let (sender, orders) = channel::<Order>();
        thread::spawn(move || {
            for (mut command, reply) in orders {
                // Sending fails if the caller is no longer waiting. The child then lives until this process exits.
                drop(reply.send(command.spawn()));
            }
        });
        sender
    })
}

/// Runs a short command to completion and returns its standard output.
///
/// # Errors
/// Fails if the command cannot be started or exits unsuccessfully. The error includes its standard error.
pub fn run(program: &str, args: &[&str]) -> io::Result<String> {
    let output = Command::new(program).args(args).stdin(Stdio::null()).output()?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    Err(io::Error::other(format!("{program} {}: {}: {}", args.join(" "), output.status, stderr.trim())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn child_outlives_calling_thread_and_is_killed_on_drop() {
        let asked = thread::spawn(|| Process::start("sleep", &["60".into()], Path::new("/dev/null")).unwrap());
        let mut process = asked.join().unwrap();
        process.wait_for("sleep", |states| states == "S").unwrap();
        assert!(process.is_running());
        process.signal(Signal::Stop).unwrap();
        assert_eq!(thread_states(process.pid()), "T");
        process.signal(Signal::Continue).unwrap();
        process.wait_for("sleep", |states| states == "S").unwrap();
        let pid = process.pid();
        drop(process);
        assert_eq!(thread_states(pid), "");
    }

    #[test]
    fn process_has_exited_when_the_kill_returns() {
        let mut process = Process::start("sleep", &["600".into()], Path::new("/dev/null")).unwrap();
        process.signal(Signal::Kill).unwrap();
        assert!(!process.is_running());
    }

    #[test]
    fn error_of_failed_command_includes_stderr() {
        let error = run("ls", &["/nonexistent-folder"]).unwrap_err().to_string();
        assert!(error.contains("ls /nonexistent-folder") && error.contains("No such file"), "{error}");
    }
}
