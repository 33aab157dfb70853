//! The archiver's session on the primary, and the state that it last read there.

use std::time::Duration;

use baton_core::{instances::settings::Config, model::gtid::GtidSet};
use baton_mysql::{
    binlog::{
        follow::{Position, Source},
        transactions::Transaction,
    },
    dialect::instance::archive::{IDENTITY, RESETS, log_status},
    unlogged::Rows,
};
use tokio::time::sleep;

use crate::{Kind, Result, protocol::Server, replay_options, shutdown, standby::Signal};

/// Interval and number of the polls that wait for a transaction from the binary log to appear in `gtid_executed`.
const CONFIRM: (Duration, u32) = (Duration::from_millis(100), 50);
/// The databases whose changes no restore needs.
const WITHOUT_DATA: [&str; 3] = ["information_schema", "performance_schema", "sys"];

/// The progress of a server's shutdown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shutdown {
    None,
    Begun,
    /// The server will commit nothing more.
    Fenced,
}

pub(super) struct Primary {
    pub(super) server: Server,
    pub(super) session: Source,
    pub(super) uuid: String,
    /// Whether the server is an instance that Baton runs. Baton then replaces the replicas that lack changes which
    /// bypassed its binary log.
    pub(super) is_instance: bool,
    /// Description of the filter that keeps changes out of the binary log.
    pub(super) filter: Option<String>,
    pub(super) seen: Position,
    pub(super) shutdown: Shutdown,
    /// The state of a cluster with `spec.standby`.
    pub(super) signal: Option<Signal>,
    /// The state in which this session last found that the primary continues the archive.
    pub(super) checked: Option<LogState>,
}

/// Values of which at least one changes when a running server deletes binary logs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LogState {
    pub(super) purged: GtidSet,
    resets: Vec<String>,
}

impl Primary {
    /// Reads the state of `server`. Reuses the session of `kept` if it still works.
    pub(super) async fn poll(server: &Server, kept: Option<Self>) -> Result<Self> {
        if let Some(mut kept) = kept.filter(|kept| kept.server == *server)
            && kept.read().await.is_ok()
        {
            return Ok(kept);
        }
        let mut session = server.connect().await?;
        let seen = session.position().await.map_err(|error| server.failed(&error))?;
        let (uuid, is_instance, filter, checked) = Default::default();
        let mut primary = Self {
            server: server.clone(),
            session,
            uuid,
            is_instance,
            filter,
            seen,
            shutdown: Shutdown::None,
            signal: None,
            checked,
        };
        primary.rows(shutdown::SET_FOLLOWING).await?;
        if let [uuid, is_instance] = &primary.rows(IDENTITY).await?.concat()[..] {
            (primary.uuid, primary.is_instance) = (uuid.clone(), is_instance == "1");
        }
        primary.filter = filter_of(&primary.rows(log_status(primary.session.version())).await?.concat());
        primary.read().await?;
        Ok(primary)
    }

    pub(super) async fn rows(&mut self, text: &str) -> Result<Vec<Vec<String>>> {
        self.session.rows(text).await.map_err(|error| self.server.failed(&error))
    }

    /// Returns the last `gtid_purged`, with the current numbers of `RESET` statements. The number of ended ones covers a
    /// statement that was still waiting for its lock during the last check.
    pub(super) async fn log_state(&mut self) -> Result<LogState> {
        let mut resets = Vec::new();
        for query in RESETS {
            match self.session.rows(query).await {
                Err(error) if error.lacks_privilege() => {}
                rows => resets.extend(rows.map_err(|error| self.server.failed(&error))?.concat()),
            }
        }
        Ok(LogState { purged: self.seen.purged.clone(), resets })
    }

    pub(super) async fn read_signal(&mut self) -> Result<Option<Signal>> {
        let signal = if self.is_instance { Signal::read(&mut self.session).await } else { Ok(None) };
        signal.map_err(|error| self.server.failed(&error))
    }

    /// Returns the signal of a server that is the head of a standby.
    pub(super) fn as_standby(&self) -> Option<&Signal> {
        self.signal.as_ref().filter(|signal| signal.is_standby_head && !self.seen.writable)
    }

    /// Reads the manager's signals, and then the position. In this order, the position of a fenced server is final.
    async fn read(&mut self) -> Result<()> {
        self.signal = self.read_signal().await?;
        let signals =
            if self.is_instance { self.rows(shutdown::SERVER).await?.concat().concat() } else { String::new() };
        self.seen = self.session.position().await.map_err(|error| self.server.failed(&error))?;
        self.shutdown = match signals.as_str() {
            "11" if !self.seen.writable => Shutdown::Fenced,
            "10" | "11" => Shutdown::Begun,
            _ => Shutdown::None,
        };
        Ok(())
    }

    /// Fails unless the server is writable, so that its `gtid_executed` is confirmed, is fenced for a cluster
    /// shutdown, or is the head of a standby.
    pub(super) fn require_confirmed(&self) -> Result<()> {
        match self.seen.writable || self.shutdown == Shutdown::Fenced || self.as_standby().is_some() {
            true => Ok(()),
            false => Err(Kind::SourceUnavailable.error(format!("the primary {} is not writable", self.server.0.donor))),
        }
    }

    pub(super) async fn refresh(&mut self) -> Result<()> {
        self.seen = self.session.position().await.map_err(|error| self.server.failed(&error))?;
        self.require_confirmed()
    }

    pub(super) async fn options(&mut self) -> Result<Config> {
        replay_options::read(&mut self.session).await.map_err(|error| self.server.failed(&error))
    }

    /// Waits until a transaction is in the primary's `gtid_executed`. With `binlog_order_commits=OFF`, transactions can
    /// enter that set in another order than that of the binary log.
    pub(super) async fn confirm(&mut self, Transaction { source, number, .. }: &Transaction) -> Result<()> {
        for _ in 0..CONFIRM.1 {
            if self.seen.executed.has(source, *number) {
                return Ok(());
            }
            sleep(CONFIRM.0).await;
            self.refresh().await?;
        }
        Err(Kind::SourceUnavailable.error(format!("the primary has not confirmed the transaction {source}:{number}")))
    }
}

/// Describes the filter in the result of `SHOW BINARY LOG STATUS`.
fn filter_of(status: &[String]) -> Option<String> {
    let [_, _, only, ignored, ..] = status else { return None };
    let (option, value) = if only.is_empty() { ("binlog_ignore_db", ignored) } else { ("binlog_do_db", only) };
    let harmless = only.is_empty() && ignored.split_terminator(',').all(|name| WITHOUT_DATA.contains(&name));
    (!harmless).then(|| {
        format!("the primary has {option}={value}, so restores lack the changes that it filters; remove that option")
    })
}
