//! Who is in the way when a server is to refuse writes.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A connection that would keep a server from refusing writes, and with it everybody who begins to write, or that would
/// lose what it has done.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    /// Its number on the server.
    pub id: u64,
    /// For how long, in seconds.
    pub seconds: u64,
    /// What it does.
    pub kind: HolderKind,
}

/// What a [`Holder`] does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum HolderKind {
    /// It is writing.
    Writes,
    /// It holds a lock and does nothing.
    Locks,
    /// It has changed something in a transaction that is still open. Nobody waits for that.
    Uncommitted,
}

impl Holder {
    /// Whether refusing writes waits for it.
    #[must_use]
    pub fn blocks(&self) -> bool {
        self.kind != HolderKind::Uncommitted
    }
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, seconds, kind } = self;
        let does = match kind {
            HolderKind::Writes => "has been writing",
            HolderKind::Locks => "has held a lock on tables",
            HolderKind::Uncommitted => {
                return write!(f, "the transaction of connection {id}, open for {seconds} s, would be rolled back");
            }
        };
        write!(f, "connection {id} {does} for {seconds} s, and everybody would wait for it")
    }
}
