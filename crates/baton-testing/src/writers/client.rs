//! A single writer: chooses the next address to try and classifies each server response.

use std::{
    sync::{Arc, PoisonError},
    time::Duration,
};

use baton_core::model::id::ServerAddr;
use mysql_async::{Conn, Error, prelude::Queryable};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::{
    Config, Shared,
    table::{bounded, options},
};
use crate::history::{Attempt, Outcome, RowId};

/// Time for which an address is tried last after a connection failure, as in common client libraries. Each writer adds
/// a multiple of [`AVOIDED_STEP_US`], so that the writers do not all block on a hung server at once.
const AVOIDED_US: u64 = 2_000_000;
/// Offset between the writers for [`AVOIDED_US`].
const AVOIDED_STEP_US: u64 = 150_000;
/// Pause after an address has failed or rejected a write.
const RETRY_PAUSE: Duration = Duration::from_millis(25);
/// Shorter pause for pooled connections, where a retry costs only one statement.
const POOLED_PAUSE: Duration = Duration::from_millis(10);
/// MySQL errors that guarantee that nothing was committed: read-only (1290, 1792, 1836), offline mode (3032), access
/// denied (1044, 1045, 1142, 1227), unknown database or table (1049, 1146), too many connections (1040, 1203) and
/// locked account (3118).
const REFUSALS: [u16; 13] = [1040, 1044, 1045, 1049, 1142, 1146, 1203, 1227, 1290, 1792, 1836, 3032, 3118];

/// A writer's connection and the index of the server that it reached.
struct Session {
    conn: Conn,
    server: u16,
}

/// State of one writer.
struct Writer {
    shared: Arc<Shared>,
    id: u32,
    seq: u64,
    /// Index of the address that is in use or is tried next.
    current: usize,
    /// Pooled connections, by address index.
    idle: Vec<Option<Session>>,
    /// For each address, the time until which it is tried last, in microseconds since the start of the run.
    avoided_until_us: Vec<u64>,
}

pub(super) async fn write(shared: Arc<Shared>, id: u32) {
    let addresses = shared.config.addresses.len();
    let idle = (0..addresses).map(|_| None).collect();
    let mut writer = Writer { shared, id, seq: 0, current: 0, idle, avoided_until_us: vec![0; addresses] };
    if writer.shared.config.pooled {
        writer.connect_everywhere().await;
    }
    let retry_pause = if writer.shared.config.pooled { POOLED_PAUSE } else { RETRY_PAUSE };
    let stop = writer.shared.stop.clone();
    let mut due = Instant::now() + writer.first_wait();
    sleep_until(due).await;
    while !stop.is_cancelled() {
        let idle = writer.idle.get_mut(writer.current).and_then(Option::take);
        let was_idle = idle.is_some();
        let session = match idle {
            Some(session) => Some(session),
            None => writer.open().await,
        };
        let (inserted, failed) = match session {
            Some(session) => writer.insert_until_failure(session, &mut due).await,
            None => (false, true),
        };
        if failed && was_idle && !inserted {
            // The pooled connection may have been closed while idle. Retry with a new one before treating the address
            // as failed.
            continue;
        }
        if failed {
            writer.avoid_current();
        }
        writer.advance();
        sleep(retry_pause).await;
    }
}

impl Writer {
    /// Fills the pool with one connection per address. An address that is unreachable now is connected when it is next
    /// tried.
    async fn connect_everywhere(&mut self) {
        for index in 0..self.idle.len() {
            self.current = index;
            let session = self.open().await;
            if let Some(idle) = self.idle.get_mut(index) {
                *idle = session;
            }
        }
        self.current = 0;
    }

    /// Returns a start delay that spreads the writers over one insert interval, so that they do not all write, or
    /// search for the new primary, at the same instant.
    fn first_wait(&self) -> Duration {
        let Config { rate, writers, .. } = self.shared.config;
        Duration::from_secs(u64::from(self.id)).checked_div(rate.saturating_mul(writers)).unwrap_or_default()
    }

    /// Inserts rows until an insert fails or the writers are stopped. Returns whether any row was inserted and whether
    /// the connection failed.
    async fn insert_until_failure(&mut self, mut session: Session, due: &mut Instant) -> (bool, bool) {
        let mut inserted = false;
        while !self.shared.stop.is_cancelled() {
            match self.insert(&mut session).await {
                Outcome::Acknowledged => inserted = true,
                Outcome::Refused(_) => {
                    let idle = self.idle.get_mut(self.current).filter(|_| self.shared.config.pooled);
                    if let Some(idle) = idle {
                        *idle = Some(session);
                    }
                    return (inserted, false);
                }
                Outcome::Unknown => return (inserted, true),
            }
            if let Some(pause) = Duration::from_secs(1).checked_div(self.shared.config.rate) {
                *due = (*due + pause).max(Instant::now());
                sleep_until(*due).await;
            }
        }
        (inserted, false)
    }

    fn address(&self) -> Option<ServerAddr> {
        self.shared.config.addresses.get(self.current).cloned()
    }

    /// Connects to the current address and identifies the server behind it.
    async fn open(&mut self) -> Option<Session> {
        let config = &self.shared.config;
        let addr = self.address()?;
        let work = async {
            let mut conn = Conn::new(options(config, &addr)).await?;
            let names: Option<(Option<String>, String, u16)> =
                conn.query_first("SELECT @@report_host, @@hostname, @@port").await?;
            Ok((conn, names))
        };
        let (conn, names) = bounded(&addr, config.connect_timeout, work).await.ok()?;
        let (report, host, port) = names?;
        let name = format!("{}:{port}", report.filter(|name| !name.is_empty()).unwrap_or(host));
        Some(Session { conn, server: self.number_of(&name) })
    }

    fn number_of(&self, name: &str) -> u16 {
        let mut history = self.shared.lock();
        let position = history.servers.iter().position(|known| known == name).unwrap_or_else(|| {
            history.servers.push(name.to_owned());
            history.servers.len() - 1
        });
        u16::try_from(position).unwrap_or(u16::MAX)
    }

    /// Inserts the next row and records the outcome.
    async fn insert(&mut self, session: &mut Session) -> Outcome {
        self.seq += 1;
        let row = RowId { writer: self.id, seq: self.seq };
        let config = &self.shared.config;
        let values = format!("({}, {}, {})", config.run, row.writer, row.seq);
        let statement = format!("INSERT INTO {}.writes (run, writer, seq) VALUES {values}", config.database);
        let start_us = self.shared.now_us();
        let outcome = match timeout(config.read_timeout, session.conn.query_drop(statement)).await {
            Ok(Ok(())) => Outcome::Acknowledged,
            Ok(Err(Error::Server(error))) if REFUSALS.contains(&error.code) => Outcome::Refused(error.code),
            Ok(Err(_)) | Err(_) => Outcome::Unknown,
        };
        let end_us = self.shared.now_us();
        self.shared.record(Attempt { row, server: session.server, start_us, end_us, outcome });
        outcome
    }

    fn avoid_current(&mut self) {
        let until_us = self.shared.now_us() + AVOIDED_US + u64::from(self.id) * AVOIDED_STEP_US;
        if let Some(entry) = self.avoided_until_us.get_mut(self.current) {
            *entry = until_us;
        }
    }

    fn advance(&mut self) {
        let next = next_address(&self.avoided_until_us, self.current, self.shared.now_us());
        self.current = self.shared.stuck.lock().unwrap_or_else(PoisonError::into_inner).unwrap_or(next);
    }
}

/// Returns the next address in round-robin order that is not being avoided. If all are, returns the one whose avoidance
/// ends first.
fn next_address(avoided_until_us: &[u64], current: usize, now_us: u64) -> usize {
    let count = avoided_until_us.len().max(1);
    let in_turn = (1..=count).map(|step| (current + step) % count);
    let until_us = |index: usize| avoided_until_us.get(index).copied().unwrap_or_default();
    in_turn.min_by_key(|index| until_us(*index).max(now_us)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_tried_round_robin_with_failed_ones_last() {
        assert_eq!(next_address(&[0, 0, 0], 0, 5), 1);
        assert_eq!(next_address(&[0, 0, 0], 2, 5), 0);
        assert_eq!(next_address(&[9, 0, 0], 2, 5), 1);
        assert_eq!(next_address(&[9, 0, 0], 2, 10), 0);
        assert_eq!(next_address(&[9, 8, 7], 0, 5), 2);
        assert_eq!(next_address(&[9], 0, 5), 0);
        assert_eq!(next_address(&[], 0, 5), 0);
    }
}
