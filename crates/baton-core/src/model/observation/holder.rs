//! Client connections that get in the way of making a server read-only.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A connection that would block `SET GLOBAL read_only`, or whose open transaction would be rolled back by it. While
/// that statement is blocked, all new writes are blocked too.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    /// Connection ID.
    pub id: u64,
    /// Duration of the statement, lock or transaction, in seconds.
    pub seconds: u64,
    /// The connection's activity.
    pub kind: HolderKind,
}

/// The activity of a [`Holder`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum HolderKind {
    /// The connection is running a write statement.
    Writes,
    /// The connection is idle and holds a table lock.
    Locks,
    /// The connection has uncommitted changes in an open transaction. This does not block `read_only`.
    Uncommitted,
}

impl Holder {
    /// Returns whether `SET GLOBAL read_only` would wait for this connection.
    pub fn blocks(&self) -> bool {
        self.kind != HolderKind::Uncommitted
    }
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, seconds, kind } = self;
        let does = match kind {
            HolderKind::Writes => "has been running a write statement",
            HolderKind::Locks => "has held a table lock",
            HolderKind::Uncommitted => {
                return write!(f, "the transaction of connection {id}, open for {seconds} s, would be rolled back");
            }
        };
        write!(
            f,
            "connection {id} {does} for {seconds} s; SET GLOBAL read_only would wait for it and block all other writes"
        )
    }
}
