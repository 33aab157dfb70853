//! Child processes that cannot outlive the test process. The kernel kills them when this process exits for any reason,
//! so a crashed test leaves no server, namespace or link behind.
//!
//! The parent-death signal is tied to the *thread* that started the child. Test threads exit early, so a single thread
//! that lives as long as the process starts all children.

use std::{
    fs::File,
    io,
    path::Path,
    process::{Child, Command, Stdio},
    sync::{
        OnceLock,
        mpsc::{Sender, channel},
    },
    thread,
};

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
    #[must_use]
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Sends `signal` to the process.
    ///
    /// # Errors
    /// Fails if the process has already exited.
    pub fn signal(&mut self, signal: Signal) -> io::Result<()> {
        let name = match signal {
            Signal::Kill => return self.child.kill(),
            Signal::Terminate => "-TERM",
            Signal::Stop => "-STOP",
            Signal::Continue => "-CONT",
        };
        run("kill", &[name, &self.pid().to_string()]).map(drop)
    }

    /// Checks whether the process is running. A frozen process counts as running.
    #[must_use]
    pub fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// Returns the exit code, or `None` if the process is still running or was killed by a signal.
    #[must_use]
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

    fn state(pid: u32) -> Option<char> {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        stat.rsplit_once(") ")?.1.chars().next()
    }

    fn wait_for(pid: u32, wanted: Option<char>) {
        for _ in 0..500 {
            if state(pid) == wanted {
                return;
            }
            thread::sleep(std::time::Duration::from_millis(10));
        }
        panic!("state of {pid} is {:?}, not {wanted:?}", state(pid));
    }

    #[test]
    fn child_outlives_calling_thread_and_is_killed_on_drop() {
        let asked = thread::spawn(|| Process::start("sleep", &["60".into()], Path::new("/dev/null")).unwrap());
        let mut process = asked.join().unwrap();
        wait_for(process.pid(), Some('S'));
        assert!(process.is_running());
        process.signal(Signal::Stop).unwrap();
        wait_for(process.pid(), Some('T'));
        process.signal(Signal::Continue).unwrap();
        wait_for(process.pid(), Some('S'));
        let pid = process.pid();
        drop(process);
        assert_eq!(state(pid), None);
    }

    #[test]
    fn error_of_failed_command_includes_stderr() {
        let error = run("ls", &["/nonexistent-folder"]).unwrap_err().to_string();
        assert!(error.contains("ls /nonexistent-folder") && error.contains("No such file"), "{error}");
    }
}
