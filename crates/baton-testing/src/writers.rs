//! Load generator that behaves like an application. Each writer inserts rows, moves to the next address after a
//! failure, never retries a row, and records every outcome.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use baton_core::model::id::ServerAddr;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};
use tokio_util::sync::CancellationToken;

use super::history::{Attempt, History, Mark, Verdict};

mod client;
mod table;

pub use table::{WriterError, check, rows};

/// Maximum number of inserts per run. Two million take about 100 MB of memory.
const ATTEMPTS_MAX: usize = 2_000_000;

/// Configuration of the writers.
#[derive(Clone)]
pub struct Config {
    /// Addresses to try, in order. A single Service address is sufficient.
    pub addresses: Vec<ServerAddr>,
    /// MySQL user. Must not be exempt from `read_only`.
    pub user: String,
    /// Password of the user.
    pub password: String,
    /// Database name. The table `writes` is created in it if missing.
    pub database: String,
    /// Number of writers, each with its own connection.
    pub writers: u32,
    /// Inserts per second for each writer; 0 means unlimited.
    pub rate: u32,
    /// Whether each writer keeps a connection to every address, like a connection pool. Otherwise a writer connects on
    /// demand and disconnects when the server rejects writes.
    pub pooled: bool,
    /// Timeout for connecting and logging in.
    pub connect_timeout: Duration,
    /// Timeout for an insert.
    pub read_timeout: Duration,
    /// Run ID. Must differ from that of earlier runs on the same table.
    pub run: u64,
}

impl std::fmt::Debug for Config {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Config").field("addresses", &self.addresses).field("writers", &self.writers).finish()
    }
}

impl Config {
    /// Returns the defaults: 8 writers, 50 rows per second each, timeouts of 0.5 s and the fixture account `app`.
    pub fn new(addresses: Vec<ServerAddr>) -> Self {
        let run = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
        Self {
            addresses,
            user: "app".to_owned(),
            password: "app".to_owned(),
            database: "app".to_owned(),
            writers: 8,
            rate: 50,
            pooled: false,
            connect_timeout: Duration::from_millis(500),
            read_timeout: Duration::from_millis(500),
            run: u64::try_from(run.as_millis()).unwrap_or_default(),
        }
    }
}

/// Running writers. Dropping them stops them.
#[derive(Debug)]
pub struct Writers {
    shared: Arc<Shared>,
    tasks: JoinSet<()>,
}

#[derive(Debug)]
struct Shared {
    config: Config,
    begin: Instant,
    stop: CancellationToken,
    history: Mutex<History>,
    /// If set, the index of the only address that the writers try.
    stuck: Mutex<Option<usize>>,
}

impl Shared {
    fn now_us(&self) -> u64 {
        u64::try_from(self.begin.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    fn record(&self, attempt: Attempt) {
        let mut history = self.lock();
        history.attempts.push(attempt);
        if history.attempts.len() >= ATTEMPTS_MAX {
            history.truncated = true;
            self.stop.cancel();
        }
    }

    fn lock(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Writers {
    /// Creates the table and starts the writers.
    ///
    /// # Errors
    /// Fails if no address accepts the `CREATE TABLE` statement within 30 s.
    pub async fn start(config: Config) -> Result<Self, WriterError> {
        table::prepare(&config).await?;
        let history = History { run: config.run, ..History::default() };
        let begin = Instant::now();
        let shared = Arc::new(Shared {
            config,
            begin,
            stop: CancellationToken::new(),
            history: Mutex::new(history),
            stuck: Mutex::default(),
        });
        let mut tasks = JoinSet::new();
        for writer in 0..shared.config.writers {
            tasks.spawn(client::write(Arc::clone(&shared), writer));
        }
        Ok(Self { shared, tasks })
    }

    /// Returns the microseconds since the start of the run.
    pub fn now_us(&self) -> u64 {
        self.shared.now_us()
    }

    /// Records an event described by `what` at the current time, and returns that time.
    pub fn mark(&self, what: &str) -> u64 {
        let at_us = self.shared.now_us();
        self.shared.lock().marks.push(Mark { at_us, what: what.to_owned() });
        at_us
    }

    /// Restricts each writer, from its next failure on, to the address with this index. This simulates a proxy that
    /// still points to the old primary. `None` allows all addresses again.
    pub fn stick(&self, address: Option<usize>) {
        *self.shared.stuck.lock().unwrap_or_else(PoisonError::into_inner) = address;
    }

    /// Returns a copy of the history so far.
    pub fn history(&self) -> History {
        self.shared.lock().clone()
    }

    /// Waits up to `bound` until a server other than `server` confirms a write after `since_us`, and returns the time
    /// of that write.
    pub async fn written_elsewhere(&self, server: &str, since_us: u64, bound: Duration) -> Option<u64> {
        let deadline = Instant::now() + bound;
        while Instant::now() < deadline {
            let found = self.shared.lock().first_from_another(server, since_us);
            if found.is_some() {
                return found;
            }
            sleep(Duration::from_millis(20)).await;
        }
        None
    }

    /// Waits until `rows` more rows are confirmed. Returns `false` if that takes longer than `bound`.
    pub async fn acknowledged(&self, rows: u64, bound: Duration) -> bool {
        let wanted = self.shared.lock().counts().0 + rows;
        let deadline = Instant::now() + bound;
        while Instant::now() < deadline {
            if self.shared.lock().counts().0 >= wanted {
                return true;
            }
            sleep(Duration::from_millis(20)).await;
        }
        false
    }

    /// Compares the history so far with the rows on `addr`, without stopping the writers.
    ///
    /// # Errors
    /// Fails if the rows cannot be read within 30 s.
    pub async fn check_now(&self, addr: &ServerAddr) -> Result<Verdict, WriterError> {
        let history = self.history();
        let mut present = table::rows(&self.shared.config, addr, history.run).await?;
        let sent = history.last_sent();
        // Ignore rows whose outcome was recorded after the history was copied.
        present.retain(|row| sent.get(&row.writer).is_none_or(|seq| row.seq <= *seq));
        Ok(history.check(&present))
    }

    /// Stops each writer after its current statement and returns the history.
    pub async fn stop(mut self) -> History {
        self.shared.stop.cancel();
        while self.tasks.join_next().await.is_some() {}
        self.history()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_not_shown() {
        let config = Config { password: "secret".into(), ..Config::new(Vec::new()) };
        assert!(!format!("{config:?}").contains("secret"));
    }
}
