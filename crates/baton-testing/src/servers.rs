//! Real MySQL servers as child processes that tests can kill, freeze and restart. A server starts in about a second
//! from a copy of a prepared data directory.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use baton_core::model::id::ServerAddr;
use mysql_async::{Conn, OptsBuilder, Row, prelude::Queryable};
use tokio::time::{Instant, sleep, timeout};

use super::{
    clock::Clock,
    network::Host,
    process::{Process, Signal, run},
    series::Series,
};

/// Timeout for a server to respond after it is started. Servers start at a low CPU priority, so a start can take over
/// a minute while other tests are busy.
const START_DEADLINE: Duration = Duration::from_secs(240);
/// Timeout for one statement that a fixture executes.
const STATEMENT_DEADLINE: Duration = Duration::from_secs(30);
/// Timeout for opening a connection.
const CONNECT_DEADLINE: Duration = Duration::from_secs(5);

/// Error from a test fixture.
#[derive(Debug, thiserror::Error)]
pub enum FixtureError {
    /// A process, file or network operation failed.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// A MySQL connection or statement failed.
    #[error("{server}: {statement} failed")]
    Mysql {
        /// Server address.
        server: ServerAddr,
        /// The failed statement, or `connect`.
        statement: String,
        /// Error from the server or the driver.
        #[source]
        source: mysql_async::Error,
    },
    /// A wait timed out.
    #[error("timed out after {seconds} s waiting for: {what}{hint}")]
    Late {
        /// The expected event.
        what: String,
        /// Timeout in seconds.
        seconds: u64,
        /// Description of the observed state with a leading colon, or an empty string.
        hint: String,
    },
    /// The fixture does not support the request.
    #[error("{0}")]
    Unfit(String),
}

/// MySQL accounts from `dev/mysql/accounts.sql`. Each password equals the user name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Account {
    /// The operator's account, with all privileges.
    Baton,
    /// The writers' account, with no global privileges.
    App,
}

impl Account {
    /// Returns the user name, which is also the password.
    pub fn name(self) -> &'static str {
        match self {
            Self::Baton => "baton",
            Self::App => "app",
        }
    }
}

/// A MySQL server with its data directory and address. Its process may or may not be running.
#[derive(Debug)]
pub struct Server {
    series: Series,
    id: u32,
    addr: ServerAddr,
    folder: PathBuf,
    options: Vec<String>,
    host: Option<Host>,
    clock: Option<Clock>,
    volume: bool,
    process: Option<Process>,
}

impl Server {
    /// Creates a server's data directory under `parent`. Call [`Server::start`] to start it. The server runs in the
    /// network namespace of `host` if one is given, and otherwise on this process's loopback interface.
    ///
    /// # Errors
    /// Fails if the data directory cannot be created.
    pub fn prepare(series: Series, id: u32, addr: ServerAddr, parent: &Path, host: Option<Host>) -> io::Result<Self> {
        let folder = parent.join(format!("s{id}"));
        fs::create_dir(&folder)?;
        let (template, data) = (series.folder()?.join("template"), folder.join("data"));
        let copy = ["-a", "--reflink=auto", "--sparse=always"];
        run("cp", &[copy.as_slice(), &[&template.to_string_lossy(), &data.to_string_lossy()]].concat())?;
        Ok(Self { series, id, addr, folder, options: Vec::new(), host, clock: None, volume: false, process: None })
    }

    /// Like [`Server::prepare`], but puts the data directory on a file system of `size` MiB that a test can fill or
    /// freeze. The file system is mounted only in the server's mount namespace and is unmounted when the server exits.
    ///
    /// # Errors
    /// Fails if the file system cannot be created.
    pub(crate) fn prepare_on_volume(
        series: Series,
        id: u32,
        addr: ServerAddr,
        parent: &Path,
        host: Option<Host>,
        size: u32,
    ) -> io::Result<Self> {
        let folder = parent.join(format!("s{id}"));
        fs::create_dir_all(folder.join("data"))?;
        let (template, image) = (series.folder()?.join("template"), folder.join("volume"));
        let words = ["-q", "-d", &template.to_string_lossy(), &image.to_string_lossy(), &format!("{size}M")];
        run("mkfs.ext4", &words)?;
        Ok(Self { series, id, addr, folder, options: Vec::new(), host, clock: None, volume: true, process: None })
    }

    /// Runs a command with the same view of the file system as the server, even if the server has exited. `{data}` in
    /// an argument is replaced with the data directory.
    ///
    /// # Errors
    /// Fails if the command fails.
    pub fn run_beside(&self, words: &[&str]) -> io::Result<String> {
        let data = self.folder.join("data").to_string_lossy().into_owned();
        let words = words.iter().map(|word| word.replace("{data}", &data));
        let place = format!("/proc/{}/ns/mnt", self.pid().unwrap_or_default());
        let mut all: Vec<String> = match () {
            () if fs::File::open(&place).is_ok() => {
                vec!["nsenter".to_owned(), format!("--mount={place}"), "--".to_owned()]
            }
            () if self.volume => self.mounting(),
            () => Vec::new(),
        };
        all.extend(words);
        let program = all.remove(0);
        run(&program, &all.iter().map(String::as_str).collect::<Vec<_>>())
    }

    /// Returns a command prefix that mounts the volume on the data directory in a private mount namespace.
    fn mounting(&self) -> Vec<String> {
        let path = |name: &str| self.folder.join(name).to_string_lossy().into_owned();
        let script = "mount -o loop \"$0\" \"$1\" && shift && exec \"$@\"".to_owned();
        let words = ["unshare", "--mount", "--propagation", "private", "--", "sh", "-c"].map(str::to_owned);
        words.into_iter().chain([script, path("volume"), path("data")]).collect()
    }

    /// Adds options, such as `--read-only=ON`, for all later starts.
    pub fn add_options(&mut self, options: impl IntoIterator<Item = String>) {
        self.options.extend(options);
    }

    /// Removes the added options that contain `part`, effective from the next start.
    pub fn drop_options(&mut self, part: &str) {
        self.options.retain(|option| !option.contains(part));
    }

    /// Makes the server use `clock`, effective from the next start.
    pub(crate) fn set_clock(&mut self, clock: Clock) {
        self.clock = Some(clock);
    }

    /// Starts the process without waiting for it to accept connections.
    ///
    /// # Errors
    /// Fails if the server was already started or cannot be started.
    pub fn start(&mut self) -> io::Result<()> {
        if self.process.is_some() {
            return Err(io::Error::other(format!("{} is already started", self.addr)));
        }
        let mut args = self.arguments();
        let launcher = self.series.folder()?.join("mysqld").to_string_lossy().into_owned();
        // Each wrapper command executes the next one in place, so the child's process ID ends up being that of mysqld.
        let clock = self.clock.iter().flat_map(|clock| ["env".to_owned()].into_iter().chain(clock.environment()));
        let mut words: Vec<_> = clock.chain([launcher]).collect();
        if self.volume {
            words.splice(0..0, self.mounting());
        }
        if let Some(host) = &self.host {
            words.splice(0..0, ["nsenter".to_owned(), format!("--net={}", host.namespace()), "--".to_owned()]);
        }
        args.splice(0..0, words);
        let program = args.remove(0);
        self.process = Some(Process::start(&program, &args, &self.log())?);
        Ok(())
    }

    fn arguments(&self) -> Vec<String> {
        let path = |name: &str| self.folder.join(name).to_string_lossy().into_owned();
        // With `--no-defaults`, a server also ignores its persisted variables.
        let persists = self.options.iter().any(|option| option.contains("persisted-globals-load"));
        let mut args = vec![if persists { "--defaults-file=/dev/null" } else { "--no-defaults" }.to_owned()];
        args.extend(self.series.options().iter().map(|option| (*option).to_owned()));
        args.extend([
            format!("--datadir={}", path("data")),
            format!("--socket={}", path("s")),
            format!("--pid-file={}", path("pid")),
            format!("--tmpdir={}", self.folder.to_string_lossy()),
            format!("--bind-address={}", if self.host.is_some() { "0.0.0.0" } else { self.addr.host() }),
            format!("--port={}", self.addr.port()),
            format!("--server-id={}", self.id),
            format!("--report-host={}", self.addr.host()),
            format!("--report-port={}", self.addr.port()),
            "--log-bin=bin".to_owned(),
            "--relay-log=relay".to_owned(),
            "--skip-name-resolve".to_owned(),
            "--innodb-buffer-pool-size=32M".to_owned(),
            "--innodb-log-buffer-size=1M".to_owned(),
            "--key-buffer-size=1M".to_owned(),
            "--max-connections=100".to_owned(),
            "--table-open-cache=64".to_owned(),
            "--table-definition-cache=400".to_owned(),
        ]);
        args.extend(self.options.iter().cloned());
        args
    }

    /// Waits until the server executes a query.
    ///
    /// # Errors
    /// Fails if the server exits or does not respond within a minute. The error includes the end of its log.
    pub async fn ready(&mut self) -> Result<(), FixtureError> {
        let started = Instant::now();
        loop {
            let running = self.process.as_mut().is_some_and(Process::is_running);
            let Err(error) = self.query("SELECT 1").await else { return Ok(()) };
            if !running || started.elapsed() > START_DEADLINE {
                let state = if running { "mysqld is running" } else { "mysqld has exited" };
                let log = fs::read_to_string(self.log()).unwrap_or_default();
                let tail =
                    log.lines().rev().take(8).collect::<Vec<_>>().into_iter().rev().collect::<Vec<_>>().join("\n");
                let hint = format!(": {state}, {error}\n{tail}");
                let what = format!("{} accepts queries", self.addr);
                return Err(FixtureError::Late { what, seconds: START_DEADLINE.as_secs(), hint });
            }
            sleep(Duration::from_millis(20)).await;
        }
    }

    /// Returns the path of the log file, which holds stdout and stderr of all starts.
    pub fn log(&self) -> PathBuf {
        self.folder.join("log")
    }

    /// Returns the server address.
    pub fn addr(&self) -> &ServerAddr {
        &self.addr
    }

    /// Returns the server series.
    pub fn series(&self) -> Series {
        self.series
    }

    /// Returns the simulated host, if the server has its own network namespace.
    pub fn host(&self) -> Option<&Host> {
        self.host.as_ref()
    }

    /// Returns the server's adjustable clock, if it has one.
    pub fn clock(&self) -> Option<&Clock> {
        self.clock.as_ref()
    }

    /// Returns the ID of the most recently started process, if any.
    pub fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(Process::pid)
    }

    /// Simulates a crash by sending SIGKILL, and waits until the process has exited.
    ///
    /// # Errors
    /// Fails if the server is not running.
    pub fn crash(&mut self) -> io::Result<()> {
        self.signal(Signal::Kill)
    }

    /// Freezes the server with SIGSTOP, and waits until no thread runs. Its sockets still accept connections.
    ///
    /// # Errors
    /// Fails if the server is not running.
    pub fn freeze(&mut self) -> io::Result<()> {
        self.signal(Signal::Stop)
    }

    /// Resumes a frozen server with SIGCONT.
    ///
    /// # Errors
    /// Fails if the server is not running.
    pub fn thaw(&mut self) -> io::Result<()> {
        self.signal(Signal::Continue)
    }

    /// Requests a graceful shutdown with SIGTERM.
    ///
    /// # Errors
    /// Fails if the server is not running.
    pub fn terminate(&mut self) -> io::Result<()> {
        self.signal(Signal::Terminate)
    }

    fn signal(&mut self, signal: Signal) -> io::Result<()> {
        let addr = &self.addr;
        let process = self.process.as_mut().ok_or_else(|| io::Error::other(format!("{addr} is not running")))?;
        process.signal(signal)
    }

    /// Checks whether the server was started and has since exited.
    pub fn has_ended(&mut self) -> bool {
        self.process.as_mut().is_some_and(|process| !process.is_running())
    }

    /// Kills the process if it is still running, restarts it on the same data directory and waits until it responds.
    ///
    /// # Errors
    /// Fails like [`Server::start`] and [`Server::ready`].
    pub async fn restart(&mut self) -> Result<(), FixtureError> {
        self.process = None;
        self.start()?;
        self.ready().await
    }

    /// Opens a connection as `account`. The caller must set timeouts for its own statements.
    ///
    /// # Errors
    /// Fails if no connection is established within 5 s.
    pub async fn connect(&self, account: Account) -> Result<Conn, FixtureError> {
        let connecting = timeout(CONNECT_DEADLINE, Conn::new(options(&self.addr, account)));
        match connecting.await {
            Ok(result) => result.map_err(|source| self.error("connect", source)),
            Err(_) => Err(self.late("connect", CONNECT_DEADLINE)),
        }
    }

    /// Executes a statement on a new connection with the operator's account and returns all rows.
    ///
    /// # Errors
    /// Fails if the server is unreachable, returns an error or does not respond within 30 s.
    pub async fn query(&self, statement: &str) -> Result<Vec<Row>, FixtureError> {
        let mut session = self.connect(Account::Baton).await?;
        let rows = match timeout(STATEMENT_DEADLINE, session.query(statement)).await {
            Ok(result) => result.map_err(|source| self.error(statement, source))?,
            Err(_) => return Err(self.late(statement, STATEMENT_DEADLINE)),
        };
        drop(timeout(CONNECT_DEADLINE, session.disconnect()).await);
        Ok(rows)
    }

    /// Returns the first column of the first row as text, or an empty string for NULL or an empty result.
    ///
    /// # Errors
    /// Fails like [`Server::query`].
    pub async fn value(&self, statement: &str) -> Result<String, FixtureError> {
        let rows = self.query(statement).await?;
        let value = rows.first().and_then(|row| row.get_opt::<Option<String>, _>(0));
        Ok(value.and_then(Result::ok).flatten().unwrap_or_default())
    }

    /// Checks whether the server confirms a row from the writers' unprivileged account within a second.
    pub async fn takes_a_row(&self) -> bool {
        let insert = async {
            let row = "INSERT INTO app.writes (run, writer, seq) VALUES (0, 0, 0)";
            self.connect(Account::App).await.ok()?.query_drop(row).await.ok()
        };
        timeout(Duration::from_secs(1), insert).await.is_ok_and(|inserted| inserted.is_some())
    }

    fn error(&self, statement: &str, source: mysql_async::Error) -> FixtureError {
        FixtureError::Mysql { server: self.addr.clone(), statement: statement.to_owned(), source }
    }

    fn late(&self, statement: &str, bound: Duration) -> FixtureError {
        let what = format!("{}: {statement}", self.addr);
        FixtureError::Late { what, seconds: bound.as_secs(), hint: String::new() }
    }
}

/// Returns the options to connect to `addr` as `account`: TCP, no TLS, and no setup queries from the driver.
pub fn options(addr: &ServerAddr, account: Account) -> OptsBuilder {
    OptsBuilder::default()
        .ip_or_hostname(addr.host())
        .tcp_port(addr.port())
        .user(Some(account.name()))
        .pass(Some(account.name()))
        .prefer_socket(false)
        .max_allowed_packet(Some(16 * 1024 * 1024))
        .wait_timeout(Some(28_800))
        .stmt_cache_size(0)
}
