//! Parses `SHOW PROCESSLIST`, for servers without `performance_schema.threads` and for killing clients.
//!
//! The list is filtered here and not in SQL. A filtered query makes the server write a temporary table, and a stalled
//! disk must not block a probe.

use mysql_async::Row;

use crate::{dialect::canary, rows::Named};
use baton_core::model::observation::Lock;

/// One row of the process list.
#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) id: u64,
    pub(crate) user: String,
    pub(crate) host: String,
    pub(crate) command: String,
    pub(crate) seconds: u64,
    state: String,
    info: String,
}

/// Thread states of a statement that is committing. A statement that waits for a semi-sync ACK or for a lock has
/// another state.
const IN_COMMIT: [&str; 4] = ["waiting for handler commit", "query end", "Commit", "Commit_implicit"];

/// The lock that a thread in this state waits for.
pub(crate) fn waits_for(state: &str) -> Option<Lock> {
    match state.strip_prefix("Waiting for ")? {
        "global read lock" | "commit lock" | "backup lock" => Some(Lock::GlobalRead(None)),
        "table metadata lock" => Some(Lock::Table),
        _ => None,
    }
}

impl Process {
    /// Returns whether this is a replication thread.
    pub(crate) fn is_system(&self) -> bool {
        self.user == "system user"
    }

    /// Returns the lock that this thread waits for.
    pub(crate) fn waits_for(&self) -> Option<Lock> {
        waits_for(&self.state)
    }

    /// Reads one row of `SHOW PROCESSLIST`.
    pub(crate) fn read(row: &Row) -> Option<Self> {
        let row = Named(row);
        let text = |name| row.text(&[name]).unwrap_or_default();
        Some(Self {
            id: row.number(&["Id"])?,
            user: text("User"),
            host: text("Host"),
            command: text("Command"),
            seconds: row.number(&["Time"]).unwrap_or_default(),
            state: text("State"),
            info: text("Info"),
        })
    }

    /// Returns whether this thread waits for a semi-sync ACK.
    pub(crate) fn waits_for_ack(&self) -> bool {
        self.state.starts_with("Waiting for semi-sync ACK")
    }

    /// Returns whether this thread runs an `INSERT`.
    pub(crate) fn inserts(&self) -> bool {
        self.info.trim_start().starts_with("INSERT")
    }

    /// Returns whether this is a binlog dump thread, which serves a replica or another binlog reader.
    pub(crate) fn dumps(&self) -> bool {
        self.command.starts_with("Binlog Dump")
    }

    /// Returns whether the current statement contains `sql`. The statement may still be waiting after its client has
    /// disconnected.
    pub(crate) fn is_running(&self, sql: &str) -> bool {
        self.info.contains(sql)
    }

    /// Returns whether this is an ordinary client: not a replication or system thread, and not a session of the user
    /// `own`.
    pub(crate) fn is_client(&self, own: &str) -> bool {
        let system = ["Daemon", "Connect", "Slave_IO", "Slave_SQL", "Slave_worker"];
        let exempt_users = ["system user", "event_scheduler", own];
        !self.dumps() && !system.contains(&self.command.as_str()) && !exempt_users.contains(&self.user.as_str())
    }

    /// Returns whether this is a write of the canary that is stuck before its commit.
    fn is_stuck_canary(&self) -> bool {
        self.state.eq_ignore_ascii_case("update")
            && self.seconds >= canary::STUCK_SECONDS
            && self.info.starts_with(canary::WRITE_START)
    }

    /// Returns whether the statement has run for at least a second and is committing, or is a stuck canary write.
    pub(crate) fn commits(&self) -> bool {
        let explicit = || {
            ["init", "starting"].contains(&self.state.as_str())
                && self.info.get(..6).is_some_and(|word| word.eq_ignore_ascii_case("commit"))
        };
        let runs = ["Query", "Execute", "Killed"].contains(&self.command.as_str());
        runs && self.seconds >= 1 && (IN_COMMIT.contains(&self.state.as_str()) || explicit() || self.is_stuck_canary())
    }
}
