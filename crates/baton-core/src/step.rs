//! The things Baton can do to one server, as values: what a plan is made of and what the MySQL shell
//! turns into SQL.
//!
//! Each action is one purpose and safe to do twice. What an action needs beyond the session (deadlines
//! the server evaluates, sets to wait for) is part of it, so that a plan can be printed and compared.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{
    gtid::GtidSet,
    id::{Epoch, ServerAddr},
    observation::{EventName, Events, Failure, FailureKind, Lock},
};

/// One thing to do to one server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Look at the server now.
    Look,
    /// Stop the receiver threads of this cluster's channels, also while they connect, then look: the answer
    /// proves what this server can have acknowledged.
    StopReceiver,
    /// Start the receivers again towards the source they have.
    StartReceiver,
    /// Stop and start the receivers, so that they have to connect anew.
    RestartReceiver,
    /// Start the applier threads.
    StartApplier,
    /// Start receivers and appliers, towards the source they have.
    StartReplication,
    /// Stop receivers and appliers; what was received stays where it is.
    StopReplication,
    /// Wait until `set` is applied, at most `wait_ms`; then look, so that progress is seen.
    WaitApplied {
        /// Transactions to be applied.
        set: GtidSet,
        /// Longest wait in milliseconds.
        wait_ms: u64,
    },
    /// Make it impossible to acknowledge writes, in the one safe order: `offline_mode` on, semi-sync
    /// source off, `super_read_only` on, remaining client sessions killed (safety.md, "Failing over", 6).
    Fence,
    /// `read_only` (and `super_read_only` where there is one) on; `offline_mode` off again.
    SetReadOnly,
    /// Refuse writes from a healthy primary, unless a statement that runs there would hold that up, and with it all
    /// clients: then everything stays as it is.
    BlockWrites,
    /// Switch the source side of semi-sync on or off, with the acknowledgements to wait for.
    SemiSyncSource {
        /// On or off.
        on: bool,
        /// Acknowledgements a commit waits for; ignored when off.
        wait_count: u32,
    },
    /// Set the source side of semi-sync so that it does not fall back; with `on` also such that commits wait
    /// for `acks` replicas, however few are connected, and switch it on.
    LosslessSemiSync {
        /// Acknowledgements a commit waits for.
        acks: u32,
        /// Enough ackers are attached.
        on: bool,
    },
    /// Make a replica acknowledge, or not, at once: its receiver connects anew.
    Acknowledge {
        /// Whether it does.
        on: bool,
    },
    /// Load the semi-sync plugins that are missing, both sides, switched off.
    LoadSemiSync,
    /// Commit something that changes nothing: replicas acknowledge it, and with it all that came before.
    EmptyCommit,
    /// Raise `max_connections`, until the server starts anew.
    AllowConnections {
        /// By how many.
        more: u32,
    },
    /// Switch the replica side of semi-sync on or off; takes effect with the next receiver start.
    SemiSyncReplica {
        /// On or off.
        on: bool,
    },
    /// Take the per-server lock, kill sessions of lower epochs, note the server's clock: opens the
    /// promotion on this server (safety.md, "Failing over", 7). Fails when a higher epoch was here.
    Claim {
        /// The reign that claims.
        epoch: Epoch,
        /// How long the claim may still unfence, in milliseconds of the *server's* clock from now.
        valid_ms: u64,
    },
    /// Stop replication for good, drop `super_read_only`, write the epoch row, forget the old source; the server still
    /// refuses ordinary clients.
    WriteEpoch {
        /// The reign that begins.
        epoch: Epoch,
        /// Who was primary before.
        old_primary: Option<ServerAddr>,
        /// Longest wait for the commit in milliseconds.
        wait_ms: u64,
    },
    /// The one statement that lets clients write; the server itself refuses it after the claim's
    /// deadline. Same session as the claim.
    Unfence,
    /// Forget the old source (`RESET REPLICA ALL`) on the new primary, where that was not done with its epoch.
    ForgetSource,
    /// Replicate from `source` by GTID, TLS and credentials restated, and start.
    Repoint {
        /// The new source.
        source: ServerAddr,
        /// Semi-sync replica side while connected to it; `None`: as found.
        semi_sync: Option<bool>,
    },
    /// Acknowledge for the server that is to be the new primary, and no more for the old one: replicate from that one, if nothing is
    /// here that it has not.
    Join {
        /// The server that is to be the new primary.
        source: ServerAddr,
        /// All that it has.
        has: GtidSet,
    },
    /// Leave out the transaction at which the applier stopped, and start that again.
    SkipTransaction,
    /// Commit nothing in the place of each of these transactions.
    InjectEmpty {
        /// Transactions that are nowhere in the binary log.
        set: GtidSet,
    },
    /// Remove all binary logs of a stopped replica, and have it count other transactions as executed.
    ResetGtids {
        /// What it has; with anything else nothing is done.
        from: GtidSet,
        /// What it is to have.
        to: GtidSet,
    },
    /// Remove the binary logs before this one.
    PurgeBinaryLogs {
        /// File name of the first that stays.
        to: String,
    },
    /// Go on in a new binary log.
    FlushBinaryLogs {
        /// File name of the one to go on to; `None`: the next.
        to: Option<String>,
    },
    /// Have the appliers lag behind on purpose, and run.
    DelayReplication {
        /// By how many seconds.
        seconds: u32,
    },
    /// Set heartbeat, connect retry and net timeout so that silence is noticed.
    EnforceReplicationSettings {
        /// Heartbeat interval in milliseconds.
        heartbeat_ms: u64,
        /// `replica_net_timeout` in seconds.
        net_timeout_s: u64,
    },
    /// Start the outside feed from `source`, and create its channel first if the server has none.
    StartFeed {
        /// The feed's source.
        source: ServerAddr,
    },
    /// Stop the outside feed from `source` on a former primary, and remove its channel if Baton can recreate it.
    ReleaseFeed {
        /// The feed's source.
        source: ServerAddr,
    },
    /// Give replicated events the status that they had on the old primary, and start the scheduler if it ran there.
    RestoreEvents {
        /// The changes to make.
        events: Events,
    },
    /// Disable events on a former primary, as replication would have.
    DisableEvents {
        /// The events that now run on the new primary.
        events: BTreeSet<EventName>,
    },
}

impl Action {
    /// Name of [`Self::WriteEpoch`].
    pub const WRITE_EPOCH: &str = "WriteEpoch";

    /// Stable name for records, logs and metrics.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Look => "Look",
            Self::StopReceiver => "StopReceiver",
            Self::StartReceiver => "StartReceiver",
            Self::RestartReceiver => "RestartReceiver",
            Self::StartApplier => "StartApplier",
            Self::StartReplication => "StartReplication",
            Self::StopReplication => "StopReplication",
            Self::WaitApplied { .. } => "WaitApplied",
            Self::Fence => "Fence",
            Self::SetReadOnly => "SetReadOnly",
            Self::BlockWrites => "BlockWrites",
            Self::SemiSyncSource { .. } => "SemiSyncSource",
            Self::LosslessSemiSync { .. } => "LosslessSemiSync",
            Self::Acknowledge { .. } => "Acknowledge",
            Self::LoadSemiSync => "LoadSemiSync",
            Self::EmptyCommit => "EmptyCommit",
            Self::AllowConnections { .. } => "AllowConnections",
            Self::SemiSyncReplica { .. } => "SemiSyncReplica",
            Self::Claim { .. } => "Claim",
            Self::WriteEpoch { .. } => Self::WRITE_EPOCH,
            Self::Unfence => "Unfence",
            Self::ForgetSource => "ForgetSource",
            Self::Repoint { .. } => "Repoint",
            Self::Join { .. } => "Join",
            Self::SkipTransaction => "SkipTransaction",
            Self::InjectEmpty { .. } => "InjectEmpty",
            Self::ResetGtids { .. } => "ResetGtids",
            Self::PurgeBinaryLogs { .. } => "PurgeBinaryLogs",
            Self::FlushBinaryLogs { .. } => "FlushBinaryLogs",
            Self::DelayReplication { .. } => "DelayReplication",
            Self::EnforceReplicationSettings { .. } => "EnforceReplicationSettings",
            Self::StartFeed { .. } => "StartFeed",
            Self::ReleaseFeed { .. } => "ReleaseFeed",
            Self::RestoreEvents { .. } => "RestoreEvents",
            Self::DisableEvents { .. } => "DisableEvents",
        }
    }
}

/// Something due on a server, with the reason in words.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Duty {
    /// The server.
    pub server: ServerAddr,
    /// What.
    pub action: Action,
    /// Why.
    pub reason: &'static str,
}

/// Why an action failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ActionError {
    /// The server could not be talked to, or did not answer in time: whether it happened is unknown.
    #[error("{server}: {}", failure.message)]
    Contact {
        /// The server.
        server: ServerAddr,
        /// How contact failed.
        failure: Failure,
    },
    /// The server refused the statement: it did not happen.
    #[error("{server}: {statement}: {code} {message}")]
    Refused {
        /// The server.
        server: ServerAddr,
        /// Name of the statement, never its text.
        statement: &'static str,
        /// MySQL error number.
        code: u16,
        /// The server's words, redacted.
        message: String,
    },
    /// A precondition read in the same session did not hold: nothing was done.
    #[error("{server}: {reason}")]
    Precondition {
        /// The server.
        server: ServerAddr,
        /// What did not hold.
        reason: String,
    },
    /// A write waited for another session's lock and was cancelled.
    #[error("{server}: {lock}")]
    Locked {
        /// The server.
        server: ServerAddr,
        /// The lock.
        lock: Lock,
    },
}

impl ActionError {
    /// Whether no process served the server's port.
    #[must_use]
    pub fn found_no_process(&self) -> bool {
        matches!(self, Self::Contact { failure, .. } if failure.kind == FailureKind::Refused)
    }
}
