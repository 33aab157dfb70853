//! The process list of servers without the threads table, read as it comes: asking for a part of it makes the server
//! write a temporary table, and a disk that stalls must not hold up a look.

use mysql_async::Row;

use super::super::rows::Named;
use baton_core::observation::Lock;

/// One connection.
#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) id: u64,
    pub(crate) user: String,
    pub(crate) host: String,
    pub(crate) command: String,
    seconds: u64,
    state: String,
    info: String,
}

/// States of a statement in its commit; one that waits for an acknowledgement or a lock is in another.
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
    /// Whether it is a replication thread.
    pub(crate) fn is_system(&self) -> bool {
        self.user == "system user"
    }

    /// The lock that it waits for.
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

    /// A replica that reads the binary log.
    pub(crate) fn dumps(&self) -> bool {
        self.command.starts_with("Binlog Dump")
    }

    /// A statement with these words is under way, or ended with its client and still waits.
    pub(crate) fn says(&self, words: &str) -> bool {
        self.info.contains(words)
    }

    /// An ordinary client: no replication, no system thread, nobody of the account `own`.
    pub(crate) fn is_client(&self, own: &str) -> bool {
        let system = ["Daemon", "Connect", "Slave_IO", "Slave_SQL", "Slave_worker"];
        let nobody = ["system user", "event_scheduler", own];
        !self.dumps() && !system.contains(&self.command.as_str()) && !nobody.contains(&self.user.as_str())
    }

    /// A statement of at least a second that is in its commit.
    pub(crate) fn commits(&self) -> bool {
        let explicit = || {
            ["init", "starting"].contains(&self.state.as_str())
                && self.info.get(..6).is_some_and(|word| word.eq_ignore_ascii_case("commit"))
        };
        let runs = ["Query", "Execute", "Killed"].contains(&self.command.as_str());
        runs && self.seconds >= 1 && (IN_COMMIT.contains(&self.state.as_str()) || explicit())
    }
}
