//! An instance manager's report about the source. Fields may only be added, each with a default.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::side::Side;
use crate::model::gtid::GtidSet;

/// The standby's part of a manager's report.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Report {
    /// The cluster's state as the volume has it. It survives the deletion of the `MysqlCluster`.
    pub stored: Option<Side>,
    /// Whether the manager has tried to read the source.
    pub checked: bool,
    /// The source, if it can be read.
    pub source: Option<Source>,
    /// Whether the source may not exist yet: its repository has no archive, and its server cannot be read. The manager
    /// of an earlier release also sets this if the source has no repository.
    pub source_is_absent: bool,
    /// Whether the instance has not served for so long that the other side may have replaced this one.
    pub long_outage: bool,
    /// The reason why a route to the source cannot be read.
    pub source_failure: Option<String>,
    /// The server's `gtid_executed`.
    pub executed: GtidSet,
    /// Whether the server of a side that is being demoted can still add to `executed`, as an XA transaction does (M15).
    pub may_commit: bool,
    /// Time up to which the server has all commits of the source, in microseconds since the Unix epoch.
    pub current_us: Option<i64>,
    /// The route by which the server receives.
    pub route: Option<Route>,
    /// The reason why the server does not follow the source.
    pub obstacle: Option<Obstacle>,
    /// Whether the server has stopped following, and is ready for the promotion.
    pub finished: bool,
    /// The highest epoch in the table `baton.epoch` of a server that has finished.
    pub epoch: i64,
    /// Outcome of the comparison of an import: its description if the data is equal.
    pub compared: Option<Result<String, String>>,
    /// The reason why the source of an import may still commit, while the promotion waits.
    pub waits_for: Option<String>,
    /// The results of the last check of an import that are no obstacles. `None` if this instance has not checked.
    pub findings: Option<Vec<String>>,
}

/// The part of a [`Report`] that the next step of a promotion waits for.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Progress {
    /// The state that the source publishes.
    pub source: Option<Side>,
    /// See [`Report::finished`].
    pub finished: bool,
}

impl Report {
    /// Returns the part that the next step of a promotion waits for.
    pub fn progress(&self) -> Progress {
        Progress { source: self.source.as_ref().and_then(|source| source.side.clone()), finished: self.finished }
    }
}

/// The state of the source.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Source {
    /// The state that the source publishes, if it has `spec.standby`.
    pub side: Option<Side>,
    /// Its transactions.
    pub gtids: GtidSet,
    /// Time up to which `gtids` is complete, in microseconds since the Unix epoch.
    pub until_us: i64,
}

/// The way in which transactions reach a standby.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Route {
    /// From the archive in the source's repository.
    Repository,
    /// From a server of the source.
    Replication,
}

/// The reason of the condition `StandbyReady` when it is false.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reason {
    /// The first copy has not finished.
    Copying,
    /// The first copy has failed, and is repeated.
    CopyFailed,
    /// The source cannot be read.
    SourceUnavailable,
    /// The source has other data.
    WrongSource,
    /// The source runs a newer release series.
    SourceTooNew,
    /// The source no longer has the transactions that this cluster needs next.
    FellBehind,
    /// This cluster has transactions that the source lacks.
    Diverged,
    /// A transaction cannot be applied.
    ApplyFailed,
    /// The lag exceeds `maxLag`.
    Lagging,
    /// The pod was created before the cluster had `spec.standby`.
    RestartRequired,
    /// The promotion waits for the source to stop its writes.
    SourceWritable,
    /// Both clusters are writable.
    BothPrimary,
    /// Neither cluster is writable.
    BothStandby,
    /// The cluster is changing its role.
    ChangingSides,
    /// The imported data has not been compared with the source yet.
    Comparing,
    /// The imported data differs from the source's.
    DataDiffers,
    /// The check of an import has found no obstacle, and the spec asks for nothing more.
    DryRun,
    /// A reason that a newer instance manager reports.
    #[serde(other)]
    Unknown,
}

impl Reason {
    /// Creates an obstacle with this reason.
    pub fn because(self, message: impl Into<String>) -> Obstacle {
        Obstacle { reason: self, message: message.into() }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// A reason, with a message that says what to do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Obstacle {
    /// The reason.
    pub reason: Reason,
    /// Description without values that change continuously, because it is written to the status.
    pub message: String,
}
