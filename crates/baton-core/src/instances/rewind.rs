//! The rule by which a crashed primary drops its unconfirmed transactions, and rejoins without a clone.
//!
//! Crash recovery commits the prepared transactions that are in the last binary log, and rolls back the others (M6, M16).
//! Cutting that file before the first restart therefore removes the commits that waited for an ACK. A wrong cut cannot
//! always be detected, so every doubt ends in a normal start or in a clone. The rule has three parts:
//!
//! 1. The operator decides with `verdict` whether a failover has replaced the server and lost no confirmed commit.
//! 2. The manager decides with `Cut::plan` whether the end of the file can be cut, and with `Cut::check_files` whether
//!    the file has all changes. It asks only if no `mysqld` has been started since the server was last the primary.
//! 3. The manager checks the result with `Cut::verify`, before any other process can reach the server.

mod cut;
mod verdict;

use serde::{Deserialize, Serialize};

pub use self::{
    cut::{Content, Cut, Database, LastLog, Logged},
    verdict::{Failover, Inputs, verdict},
};
use crate::model::gtid::GtidSet;

/// The part of a manager's report about rewinds.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct State {
    /// Set if the running or crashed `mysqld` has been the primary, and may be rewound.
    pub primary: Option<Marked>,
    /// The crash for which the manager awaits a verdict.
    pub crash: Option<Crash>,
    /// The last rewind of this manager.
    pub done: Option<Rewound>,
    /// Whether the volume has the data of a rewind that failed or was interrupted.
    pub has_failed: bool,
}

/// A server that has been the primary.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Marked {
    /// Its `server_uuid`.
    pub uuid: String,
    /// The epoch in which it was last seen as the primary.
    pub epoch: u64,
}

/// A crash that awaits a verdict.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Crash {
    /// Random ID, which keeps a late verdict from applying to another crash.
    pub id: String,
    /// Time for which the manager has waited, in milliseconds.
    pub waited_ms: u64,
}

/// A completed rewind.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Rewound {
    /// Name of the `MysqlFailover`.
    pub record: String,
    /// The transactions that were cut, and the place of their export.
    pub message: String,
}

/// The operator's decision about a crashed primary.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// A failover may still replace the server.
    Wait,
    /// Start the server as it is, for this reason.
    Start(String),
    /// Cut what the new primary lacks.
    Rewind(Replacement),
}

/// The failover that has replaced a server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replacement {
    /// The replaced server.
    pub replaced: Marked,
    /// Name of the `MysqlFailover`.
    pub record: String,
    /// Address that the server had, for the export.
    pub server: String,
    /// `gtid_executed` of the writable new primary.
    pub on_primary: GtidSet,
}

/// Request with a verdict.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// ID of the crash. With `None`, the verdict `Rewind` asks the manager to kill a server that hangs.
    pub crash: Option<String>,
    /// Namespace and name of the cluster, for the export.
    pub cluster: String,
    /// The decision.
    pub verdict: Verdict,
}
