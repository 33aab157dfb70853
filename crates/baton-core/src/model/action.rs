//! The actions that Baton can execute on one server, as plain values. Plans consist of actions, and the MySQL adapter
//! translates them into SQL.
//!
//! Each action has one purpose, and most are safe to repeat. An action carries all its parameters, such as deadlines
//! and GTID sets to wait for, so that plans can be printed and compared.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{
    gtid::GtidSet,
    id::{Epoch, ServerAddr},
    observation::{EventName, Events, Failure, FailureKind, Lock},
    protection::SourceSettings,
};

/// One action on one server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Probe the server now.
    Look,
    /// Stop the receivers of this cluster's channels, including those that are still connecting, and then probe. The
    /// result is an upper bound on the transactions that this replica has acknowledged.
    StopReceiver,
    /// Start the receivers with their configured source.
    StartReceiver,
    /// Stop and start the receivers, which forces them to reconnect.
    RestartReceiver,
    /// Start the applier threads.
    StartApplier,
    /// Start the receivers and appliers with their configured source.
    StartReplication,
    /// Stop the receivers and appliers. The relay logs are kept.
    StopReplication,
    /// Wait at most `wait_ms` until `set` is applied, and then probe to show the progress.
    WaitApplied {
        /// The transactions to wait for.
        set: GtidSet,
        /// Maximum wait in milliseconds.
        wait_ms: u64,
    },
    /// Prevent the server from confirming any write. The only safe order is: enable `offline_mode`, kill the client
    /// sessions that it spares, disable source-side semi-sync, enable `super_read_only`, and kill the sessions that
    /// have reconnected (design.md, "Failing over", 6).
    Fence,
    /// Enable `read_only`, and `super_read_only` where it exists. Then disable `offline_mode`.
    SetReadOnly,
    /// Make a healthy primary read-only. Fails without a change if a running statement would block that, because all
    /// other writes would queue behind it.
    BlockWrites,
    /// Enable or disable source-side semi-sync.
    SemiSyncSource {
        /// Whether to enable it.
        on: bool,
        /// Number of ACKs that a commit waits for. Ignored when disabling.
        wait_count: u32,
    },
    /// Configure source-side semi-sync so that it never falls back to asynchronous replication. With `on`, also enable
    /// it and make commits wait for `acks` replicas even if fewer are connected.
    LosslessSemiSync {
        /// Number of ACKs that a commit waits for.
        acks: u32,
        /// Whether to enable semi-sync. Set only when enough semi-sync replicas are connected.
        on: bool,
    },
    /// Enable or disable replica-side semi-sync, and restart the receiver so that the change takes effect at once.
    Acknowledge {
        /// Whether the replica sends ACKs.
        on: bool,
    },
    /// Load any missing source and replica semi-sync plugins, disabled.
    LoadSemiSync,
    /// Commit a transaction that changes nothing. Its semi-sync ACK also covers all earlier transactions.
    EmptyCommit,
    /// Raise `max_connections` until the server restarts.
    AllowConnections {
        /// Number of connections to add.
        more: u32,
    },
    /// Enable or disable replica-side semi-sync. The change takes effect when the receiver next starts.
    SemiSyncReplica {
        /// Whether to enable it.
        on: bool,
    },
    /// Begin the promotion of this server: take its promotion lock, kill sessions of the same or a lower epoch, and
    /// read its clock for the deadline (design.md, "Failing over", 7). Fails if the server has seen a higher epoch.
    Claim {
        /// The epoch of the promotion.
        epoch: Epoch,
        /// Time from now during which the server may be made writable (`Unfence`) under this promotion lock, in
        /// milliseconds on the server's clock.
        valid_ms: u64,
    },
    /// Stop replication, disable `super_read_only`, write the epoch row and remove the channel to the old source.
    /// `read_only` stays on, so ordinary clients still cannot write. With semi-sync, success means that a commit got its
    /// ACKs during this action, also if the row was already there.
    WriteEpoch {
        /// The new epoch.
        epoch: Epoch,
        /// The previous primary.
        old_primary: Option<ServerAddr>,
        /// Maximum wait for the commit, in milliseconds.
        wait_ms: u64,
    },
    /// Make the server writable, with a single statement on the session that holds the promotion lock. The server
    /// itself refuses the change after the lock's deadline.
    Unfence,
    /// Remove the channel to the old source (`RESET REPLICA ALL`). On a new primary this is needed only if `WriteEpoch`
    /// did not do it.
    ForgetSource,
    /// Remove the channel of a server whose applier has failed, together with the transactions that it has not applied.
    /// Requires that the receiver and the applier are stopped.
    DiscardRelayLog,
    /// Change the source to `source` with GTID auto-positioning, restate the TLS options and credentials, and start
    /// replication.
    Repoint {
        /// The new source.
        source: ServerAddr,
        /// The replica-side semi-sync setting for the new connection. `None` leaves it unchanged.
        semi_sync: Option<bool>,
    },
    /// Repoint a replica to the chosen server with semi-sync enabled, so that its ACKs go to that server and no longer
    /// to the old primary. Requires that the replica has no transaction that the chosen server lacks.
    Join {
        /// The server that is being promoted.
        source: ServerAddr,
        /// All transactions of the server that is being promoted.
        has: GtidSet,
    },
    /// Skip the transaction at which the applier stopped, and start the applier again.
    SkipTransaction,
    /// Commit an empty transaction for each of these GTIDs.
    InjectEmpty {
        /// GTIDs that the server has not executed.
        set: GtidSet,
    },
    /// Delete all binary logs of a stopped replica and replace its executed GTID set.
    ResetGtids {
        /// The expected executed GTID set. Nothing is changed if the server has a different one.
        from: GtidSet,
        /// The new executed GTID set.
        to: GtidSet,
    },
    /// Purge the binary logs before the given file.
    PurgeBinaryLogs {
        /// Name of the first binary log file to keep.
        to: String,
    },
    /// Rotate the binary log.
    FlushBinaryLogs {
        /// Name of the binary log file to rotate to. `None` rotates once.
        to: Option<String>,
    },
    /// Set the replication delay and start the appliers.
    DelayReplication {
        /// The delay in seconds.
        seconds: u32,
    },
    /// Set the heartbeat interval, the connect retry interval and the net timeout, so that the replica notices a silent
    /// source.
    EnforceReplicationSettings {
        /// Heartbeat interval in milliseconds.
        heartbeat_ms: u64,
        /// `replica_net_timeout` in seconds.
        net_timeout_s: u64,
    },
    /// Start replicating from `source`, which is outside the cluster. Create the channel first if the server has none.
    StartFeed {
        /// The source outside the cluster.
        source: ServerAddr,
    },
    /// On a former primary, stop replicating from `source`, which is outside the cluster. Remove the channel if Baton
    /// can recreate it.
    ReleaseFeed {
        /// The source outside the cluster.
        source: ServerAddr,
    },
    /// Give replicated scheduled events the status that they had on the old primary, and start the event scheduler if
    /// it ran there.
    RestoreEvents {
        /// The scheduled events to enable or disable, and whether to start the event scheduler.
        events: Events,
    },
    /// Disable scheduled events on a former primary, as replication would have.
    DisableEvents {
        /// The scheduled events that now run on the new primary.
        events: BTreeSet<EventName>,
    },
    /// Start a [source test](super::observation::SourceTest). The replica's own channel is not changed.
    StartSourceTest {
        /// The source, as it is configured on the replica's channel.
        source: ServerAddr,
    },
    /// Stop a source test that is still connecting. MySQL needs two seconds for this, and the action does not wait.
    StopSourceTest,
    /// Remove the channel of a source test.
    RemoveSourceTest,
    /// Stop syncing the binary log at each commit, if `sync_binlog` is 1.
    DeferBinlogSync,
    /// Undo [`Self::DeferBinlogSync`]. The next commit syncs everything that was written in between.
    RestoreBinlogSync,
    /// Read `set` from the binary log of `from`. If Baton wrote every transaction in it, such as an epoch row, commit an
    /// empty transaction for each on this server, so that they are not errant. Otherwise succeed without a change.
    AdoptOwnTransactions {
        /// A server that has executed `set`.
        from: ServerAddr,
        /// GTIDs that this server lacks.
        set: GtidSet,
    },
    /// If the applier has stopped at a duplicate key in one of Baton's own tables, skip that transaction and start the
    /// applier. Otherwise succeed without a change.
    SkipOwnDuplicate {
        /// The server's executed set when the applier stopped. Nothing is skipped if the set has changed.
        executed: GtidSet,
    },
    /// Take only the first step of [`Self::Fence`]: enable `offline_mode`, and kill the client sessions that it spares.
    /// Commits that wait for an ACK stay uncommitted.
    GoOffline,
    /// Disable source-side semi-sync on a writable primary, which confirms the commits that wait (M2).
    LowerSemiSync,
    /// Give the source side of semi-sync these settings. Commits that wait are confirmed.
    RestoreSemiSync {
        /// The settings from before Baton's first change.
        settings: SourceSettings,
    },
    /// Kill the binlog dump thread of a replica that does not respond.
    DisconnectReplica {
        /// The replica's `server_uuid`.
        uuid: String,
        /// The hosts from which the replica may have connected, for a primary that does not show UUIDs.
        hosts: BTreeSet<String>,
    },
    /// Persist `super_read_only`, so that the server restarts read-only, or remove the persisted value.
    PersistReadOnly {
        /// Whether to persist it.
        on: bool,
    },
}

impl Action {
    /// Name of [`Self::WriteEpoch`].
    pub const WRITE_EPOCH: &str = "WriteEpoch";

    /// Largest number of transactions for [`Self::AdoptOwnTransactions`]. A promotion writes only a few.
    pub(crate) const ADOPTED_MAX: u64 = 32;

    /// Returns the action's stable name for `MysqlFailover` records, logs and metrics.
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
            Self::DiscardRelayLog => "DiscardRelayLog",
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
            Self::StartSourceTest { .. } => "StartSourceTest",
            Self::StopSourceTest => "StopSourceTest",
            Self::RemoveSourceTest => "RemoveSourceTest",
            Self::DeferBinlogSync => "DeferBinlogSync",
            Self::RestoreBinlogSync => "RestoreBinlogSync",
            Self::AdoptOwnTransactions { .. } => "AdoptOwnTransactions",
            Self::SkipOwnDuplicate { .. } => "SkipOwnDuplicate",
            Self::GoOffline => "GoOffline",
            Self::LowerSemiSync => "LowerSemiSync",
            Self::RestoreSemiSync { .. } => "RestoreSemiSync",
            Self::DisconnectReplica { .. } => "DisconnectReplica",
            Self::PersistReadOnly { on: true } => "PersistReadOnly",
            Self::PersistReadOnly { on: false } => "ResetPersistedReadOnly",
        }
    }
}

/// A planned action on a server, with its reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlannedAction {
    /// The server to execute the action on.
    pub server: ServerAddr,
    /// The action to execute.
    pub action: Action,
    /// Human-readable reason for the action.
    pub reason: &'static str,
}

/// The reason why an action failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ActionError {
    /// The connection failed or timed out. The action may or may not have taken effect.
    #[error("{server}: {}", failure.message)]
    Contact {
        /// The server.
        server: ServerAddr,
        /// The connection failure.
        failure: Failure,
    },
    /// The server rejected a statement, which therefore had no effect.
    #[error("{server}: {statement} failed: {message}")]
    Refused {
        /// The server.
        server: ServerAddr,
        /// Name of the statement, never its text.
        statement: &'static str,
        /// MySQL error number.
        code: u16,
        /// The server's error number and message, with passwords redacted.
        message: String,
    },
    /// A precondition that was checked in the same session did not hold. Nothing was changed.
    #[error("{server}: {reason}")]
    Precondition {
        /// The server.
        server: ServerAddr,
        /// The precondition that failed.
        reason: String,
    },
    /// A write waited for another session's lock and was canceled.
    #[error("{server}: {lock}")]
    Locked {
        /// The server.
        server: ServerAddr,
        /// The lock that blocked the write.
        lock: Lock,
    },
}

impl ActionError {
    /// Returns whether the connection was refused, which means that no process serves the server's port.
    pub(crate) fn found_no_process(&self) -> bool {
        self.contact() == Some(FailureKind::Refused)
    }

    /// Returns how the connection failed, or `None` if the server responded to the action.
    pub(crate) fn contact(&self) -> Option<FailureKind> {
        if let Self::Contact { failure, .. } = self { Some(failure.kind) } else { None }
    }

    /// Returns whether load or timing can explain the error of `action`, so that another attempt may succeed although
    /// no configuration has changed.
    pub(crate) fn is_transient(&self, action: &Action) -> bool {
        match self {
            Self::Contact { failure, .. } => {
                !matches!(failure.kind, FailureKind::Credentials | FailureKind::Tls | FailureKind::NotMysql)
            }
            // Too many connections, no memory or thread, a shutdown, a lock wait, a deadlock, an interrupted statement,
            // or a replication thread that is slow to stop.
            Self::Refused { code, .. } => {
                matches!(code, 1040 | 1203 | 1226 | 1041 | 1135 | 1053 | 1205 | 1213 | 1317 | 3024 | 1875 | 1876)
            }
            // These actions depend on the deadline of the promotion lock.
            Self::Precondition { .. } => {
                matches!(action, Action::Claim { .. } | Action::WriteEpoch { .. } | Action::Unfence)
            }
            Self::Locked { .. } => false,
        }
    }
}
