//! Describes the steps of a recovery in MySQL's terms. Records store each step by its internal name.

/// Returns the description of the step `name`, or the name itself if this version does not know it.
pub(super) fn description(name: &str) -> &str {
    match name {
        "Look" => "probe the server",
        "StopReceiver" => "stop the receiver thread",
        "StartReceiver" => "start the receiver thread",
        "RestartReceiver" => "restart the receiver thread",
        "StartApplier" => "start the applier thread",
        "StartReplication" => "start replication",
        "StopReplication" => "stop replication",
        "WaitApplied" => "wait until the transactions are applied",
        "Fence" => "fence the server against writes",
        "SetReadOnly" => "make the server read-only",
        "BlockWrites" => "block writes",
        "SemiSyncSource" => "set source-side semi-sync",
        "LosslessSemiSync" => "configure lossless semi-sync",
        "Acknowledge" => "turn its semi-sync ACKs on or off",
        "LoadSemiSync" => "load the semi-sync plugins",
        "EmptyCommit" => "commit an empty transaction",
        "AllowConnections" => "raise max_connections",
        "SemiSyncReplica" => "set replica-side semi-sync",
        "Claim" => "take the promotion lock",
        "WriteEpoch" => "commit the new epoch",
        "Unfence" => "make the server writable",
        "ForgetSource" => "remove the channel to the old source",
        "DiscardRelayLog" => "discard the relay log",
        "Repoint" => "change the replication source",
        "Join" => "attach to the new primary as a semi-sync replica",
        "SkipTransaction" => "skip the failed transaction",
        "InjectEmpty" => "inject empty transactions",
        "ResetGtids" => "reset the binary logs and GTIDs",
        "PurgeBinaryLogs" => "purge binary logs",
        "FlushBinaryLogs" => "rotate the binary log",
        "DelayReplication" => "set the replication delay",
        "EnforceReplicationSettings" => "set the heartbeat interval and the timeouts",
        "StartFeed" => "start replicating from the source outside the cluster",
        "ReleaseFeed" => "stop replicating from the source outside the cluster",
        "RestoreEvents" => "enable the scheduled events",
        "DisableEvents" => "disable the scheduled events",
        "StartSourceTest" => "test the connection to a source",
        "StopSourceTest" => "stop the connection test",
        "RemoveSourceTest" => "remove the channel of the connection test",
        "DeferBinlogSync" => "turn off sync_binlog while it catches up",
        "RestoreBinlogSync" => "restore sync_binlog",
        "AdoptOwnTransactions" => "adopt the transactions that Baton wrote on another server",
        "SkipOwnDuplicate" => "skip a duplicate row in Baton's own table",
        "GoOffline" => "enable offline_mode and disconnect the clients",
        "LowerSemiSync" => "disable source-side semi-sync",
        "RestoreSemiSync" => "restore the semi-sync settings",
        "DisconnectReplica" => "disconnect a replica that does not respond",
        "PersistReadOnly" => "persist super_read_only",
        "ResetPersistedReadOnly" => "remove the persisted super_read_only",
        "LeftForAnother" => "choose another server instead",
        "WaitForJob" => "wait for the Job",
        unknown => unknown,
    }
}

#[cfg(test)]
mod tests {
    use baton_core::{failover::recovery::Recovery, model::action::Action};

    use super::*;

    #[test]
    fn every_step_has_a_description() {
        let source = include_str!("../../../baton-core/src/model/action.rs");
        let arms = source.split_once("pub fn name(").unwrap().1.split_once("\n    }\n").unwrap().0;
        let names = Vec::from_iter(arms.split('"').skip(1).step_by(2));
        assert!(names.contains(&Action::Look.name()), "{names:?}");
        for name in names.into_iter().chain([Action::WRITE_EPOCH, Recovery::LEFT, Recovery::WAIT_FOR_JOB]) {
            assert_ne!(description(name), name);
        }
    }
}
