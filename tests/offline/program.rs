//! Tests of the `baton` binary as a process: argument handling, shutdown on signals and exit codes. They need no
//! cluster, because the kubeconfig points to an API server that does not exist.

mod import;

mod passwords;
mod plugin;
mod proxy;

use std::{
    fs,
    io::{BufRead, BufReader, Read, Write},
    net::TcpStream,
    process::{Child, ChildStderr, Command, ExitStatus, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};

use baton::testing::folder::Folder;

/// Timeout for every wait in these tests.
const DEADLINE: Duration = Duration::from_secs(30);
const KUBECONFIG: &str = r#"{"apiVersion": "v1", "kind": "Config", "current-context": "none",
    "clusters": [{"name": "none", "cluster": {"server": "http://127.0.0.1:1"}}],
    "contexts": [{"name": "none", "context": {"cluster": "none", "user": "none"}}],
    "users": [{"name": "none", "user": {}}]}"#;

/// A running operator; killed when dropped.
struct Operator {
    child: Child,
    log: BufReader<ChildStderr>,
    health: String,
    _folder: Folder,
}

impl Drop for Operator {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

impl Operator {
    /// Starts the operator with its health endpoint on a unique loopback address. `number` distinguishes the operators
    /// of one test process.
    fn start(number: u8, format: &str) -> Self {
        let folder = Folder::new().unwrap();
        let kubeconfig = folder.path().join("kubeconfig");
        fs::write(&kubeconfig, KUBECONFIG).unwrap();
        let pid = std::process::id();
        let health = format!("127.{}.{}.{number}:8080", 1 + (pid >> 8) % 250, pid % 256);
        let mut child = Command::new(env!("CARGO_BIN_EXE_baton"))
            .args(["operator", "--health-address", &health, "--metrics-address", &health, "--log-format", format])
            .env("KUBECONFIG", kubeconfig)
            .env("BATON_ADMIN_ADDRESS", health.replace(":8080", ":8082"))
            .env("BATON_API_ADDRESS", health.replace(":8080", ":3000"))
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let log = BufReader::new(child.stderr.take().unwrap());
        let mut operator = Self { child, log, health, _folder: folder };
        let started = Instant::now();
        while operator.connect().is_none() {
            assert!(
                started.elapsed() < DEADLINE,
                "not listening on {}: {:?}",
                operator.health,
                operator.child.try_wait()
            );
            sleep(Duration::from_millis(20));
        }
        operator
    }

    fn connect(&self) -> Option<TcpStream> {
        TcpStream::connect(&self.health).ok()
    }

    /// Sends a complete health request and checks the response.
    fn check_health(&self) {
        let mut stream = self.connect().unwrap();
        stream.write_all(b"GET /healthz HTTP/1.0\r\n\r\n").unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        assert!(response.ends_with("ok\n"), "{response}");
    }

    fn terminate(&self) {
        baton::testing::process::run("kill", &["-TERM", &self.child.id().to_string()]).unwrap();
    }

    /// Returns the next log line that contains `text`.
    fn line(&mut self, text: &str) -> String {
        let mut line = String::new();
        while self.log.read_line(&mut line).unwrap() > 0 {
            if line.contains(text) {
                return line;
            }
            line.clear();
        }
        panic!("the log ended without {text:?}");
    }

    fn end(&mut self) -> ExitStatus {
        let started = Instant::now();
        loop {
            if let Some(status) = self.child.try_wait().unwrap() {
                return status;
            }
            assert!(started.elapsed() < DEADLINE, "the operator did not exit");
            sleep(Duration::from_millis(20));
        }
    }
}

#[test]
fn first_signal_shuts_down_gracefully() {
    let mut operator = Operator::start(1, "json");
    operator.terminate();
    let line = operator.line("shutting down gracefully");
    assert!(line.starts_with('{'), "{line}");
    assert_eq!(operator.end().code(), Some(0));
}

#[test]
fn second_signal_exits_immediately() {
    let mut operator = Operator::start(2, "text");
    // Leave a request incomplete. A graceful shutdown waits several seconds for it.
    let mut begun = operator.connect().unwrap();
    begun.write_all(b"GET /healthz HTTP/1.1\r\n").unwrap();
    // Once later requests have been answered, the server has read the incomplete one.
    (0..5).for_each(|_| operator.check_health());
    operator.terminate();
    let line = operator.line("shutting down gracefully");
    assert!(!line.starts_with('{'), "{line}");
    operator.terminate();
    assert_eq!(operator.end().code(), Some(143));
}

#[test]
fn invalid_option_values_are_refused_with_a_hint() {
    for (option, value, hint) in [
        ("--log-format", "loud", "auto, json, text"),
        ("--lease-tier", "slow", "Fast, Standard, Relaxed"),
        ("--log-level", "loud=very=much", "is not a log level"),
    ] {
        let output = Command::new(env!("CARGO_BIN_EXE_baton")).args(["operator", option, value]).output().unwrap();
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2), "{stderr}");
        assert!(stderr.contains(hint), "{option} {value}: {stderr}");
    }
}
