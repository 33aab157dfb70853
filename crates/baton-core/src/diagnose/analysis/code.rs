//! The table of all analysis codes. Each row has Baton's name, orchestrator's name, the severity, the allowed action,
//! the roles and the texts for users. Codes are declared most urgent first, and analyses are sorted in that order.
//! Alerts, dashboards and the entries of `docs/analyses.md` are generated from this table.
//!
//! orchestrator's codes for binlog servers and Group Replication members are omitted, because Baton's probes do not
//! distinguish such servers.

use serde::{Deserialize, Serialize};

/// Severity of a diagnosis.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Severity {
    /// Clients cannot write, or may be writing to the wrong server.
    Critical,
    /// Something is broken; clients can write.
    Major,
    /// Nothing is broken yet, but the next failure will be harder to recover from.
    Warning,
}

/// The automatic action that a diagnosis allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Act {
    /// Promote another server.
    Failover,
    /// Restart the receivers of the server's replicas. Their reconnect attempts show whether the server is alive.
    RestartReceivers,
    /// Reconfigure other servers and keep the primary.
    Repair,
    /// Only report the problem.
    Nothing,
}

/// The roles of a cluster in which a diagnosis is a problem.
#[derive(PartialEq, Eq)]
pub(super) enum Roles {
    /// Only a cluster that is to confirm commits.
    Primary,
    /// Also a standby, whose head has the place of the primary.
    Any,
}

/// The properties of one analysis code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Row {
    /// Baton's name for the code.
    pub name: &'static str,
    /// orchestrator's name for the code, used in the orchestrator API and in hook variables. `None` if orchestrator has
    /// no equivalent.
    pub orchestrator: Option<&'static str>,
    /// Severity of the problem.
    pub severity: Severity,
    /// The strongest automatic action that is allowed. An individual analysis may allow less.
    pub act: Act,
    /// Whether this is a structural weakness rather than a failure.
    pub structure: bool,
    /// Short description of the problem.
    pub about: &'static str,
    /// Short advice for the user. `docs/analyses.md` has the details.
    pub advice: &'static str,
}

macro_rules! orchestrator {
    (-) => {
        None
    };
    ($name:literal) => {
        Some($name)
    };
}

macro_rules! kind {
    (failure) => {
        false
    };
    (structure) => {
        true
    };
}

macro_rules! codes {
    ($($code:ident, $orc:tt, $severity:ident, $act:ident, $kind:ident, $roles:ident,
        $about:literal, $advice:literal;)+) => {
        /// The kind of a diagnosed problem. Ordered most urgent first.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum Code {
            $(#[doc = $about] $code,)+
        }

        impl Code {
            /// Every code, most urgent first.
            pub const ALL: &'static [Self] = &[$(Self::$code,)+];

            pub(super) const fn roles(self) -> Roles {
                match self { $(Self::$code => Roles::$roles,)+ }
            }

            /// Returns the properties of this code.
            pub const fn row(self) -> Row {
                match self {
                    $(Self::$code => Row {
                        name: stringify!($code),
                        orchestrator: orchestrator!($orc),
                        severity: Severity::$severity,
                        act: Act::$act,
                        structure: kind!($kind),
                        about: $about,
                        advice: $advice,
                    },)+
                }
            }
        }
    };
}

codes! {
    WatchingAnew, -, Critical, Nothing, failure, Any,
        "The operator just started or was suspended, and takes no action until it has probed every server.",
        "If this persists or recurs, give the operator's pods more CPU.";
    OperatorIsolated, "DeadMasterAndReplicas", Critical, Nothing, failure, Any,
        "Most servers stopped responding at once. The operator may be cut off, so it takes no action.",
        "Check the network between the operator and the servers. If a whole site is lost, fail over manually.";
    SplitBrainSuspected, -, Critical, Nothing, failure, Any,
        "Two servers are writable, and each has transactions that the other lacks.",
        "Stop the applications, make one server read-only, then compare and save the transactions of each.";
    DeadPrimary, "DeadMaster", Critical, Failover, failure, Primary,
        "The primary is down, and no replica receives events or heartbeats from it.",
        "Wait for the failover to finish. If none is running, the FailoverReady condition gives the reason.";
    DeadPrimaryAndSomeReplicas, "DeadMasterAndSomeReplicas", Critical, Failover, failure, Primary,
        "The primary is down. Some replicas are unreachable, and the others have lost contact with it.",
        "Wait for the failover to finish. If it is waiting for unreachable replicas, bring them back online.";
    DeadCoPrimary, "DeadCoMaster", Critical, Failover, failure, Primary,
        "One of two co-primaries is down, and no replica receives events or heartbeats from it.",
        "Wait for the failover to finish. If none is running, the FailoverReady condition gives the reason.";
    DeadCoPrimaryAndSomeReplicas, "DeadCoMasterAndSomeReplicas", Critical, Failover, failure, Primary,
        "A co-primary is down. Some replicas are unreachable, and the others have lost contact with it.",
        "Wait for the failover to finish. If it is waiting for unreachable replicas, bring them back online.";
    DeadPrimaryAndReplicas, "DeadMasterAndReplicas", Critical, Nothing, failure, Primary,
        "The primary is down, and all replicas are unreachable.",
        "Bring a server back online. Baton resumes automatically as soon as a replica responds.";
    DeadPrimaryWithoutReplicas, "DeadMasterWithoutReplicas", Critical, Nothing, failure, Primary,
        "The primary is down and has no replicas.",
        "Bring the primary back online, or restore it from a backup.";
    UnreachablePrimaryWithLaggingReplicas, "UnreachableMasterWithLaggingReplicas",
        Critical, RestartReceivers, failure, Primary,
        "The primary is unreachable, and its replicas lack recent heartbeats to show whether it is up.",
        "Check the primary. Afterward, enable replication heartbeats so that failures are detected sooner.";
    UnreachablePrimary, "UnreachableMaster", Critical, Nothing, failure, Primary,
        "The operator cannot reach the primary, but has not confirmed that it is down.",
        "Check the network between the operator and the primary, and run SHOW REPLICA STATUS on the replicas.";
    UnreachableCoPrimary, "UnreachableCoMaster", Critical, RestartReceivers, failure, Primary,
        "The operator cannot reach a co-primary, but has not confirmed that it is down.",
        "Check the network between the operator and the server, and run SHOW REPLICA STATUS on its replicas.";
    StalledPrimary, -, Critical, Failover, failure, Primary,
        "The primary responds, but its commits hang. Its disk may be stalled or full.",
        "Free disk space on the primary or repair its storage. If Baton does not fail over, force a failover.";
    TwoWritable, -, Critical, Nothing, failure, Any,
        "Two servers in the cluster are writable.",
        "Make the server that is not the primary read-only.";
    NoWritablePrimary, "NoWriteableMasterStructureWarning", Critical, Nothing, failure, Primary,
        "The cluster has no writable primary.",
        "Make the intended primary writable with the operation SetWritable, not with SQL.";
    LockedSemiSyncPrimary, "LockedSemiSyncMaster", Critical, Nothing, failure, Primary,
        "Commits on the primary are blocked waiting for semi-sync ACKs.",
        "Bring the semi-sync replicas back online. Do not disable semi-sync while commits are waiting.";
    Saturated, -, Critical, Nothing, failure, Any,
        "The server is running, but has reached its connection limit.",
        "Close unneeded connections, or raise max_connections.";
    NoNewConnections, -, Critical, Nothing, failure, Any,
        "The server responds on Baton's existing connection, but new connections fail.",
        "Check the server's threads, memory and file descriptors, and the network path from its clients.";
    Unobservable, -, Major, Nothing, failure, Any,
        "The server is running, but Baton cannot log in or query its state.",
        "Correct the Secret, the account's privileges or spec.tls, as the analysis message indicates.";
    LockedSemiSyncPrimaryHypothesis, "LockedSemiSyncMasterHypothesis", Major, Nothing, failure, Primary,
        "Fewer semi-sync replicas are connected than the primary requires, so new commits will hang.",
        "Bring the semi-sync replicas back online. Do not disable semi-sync while commits are waiting.";
    SemiSyncSourceOnReplica, -, Major, Repair, failure, Any,
        "A replica has source-side semi-sync enabled, so its applier can block waiting for ACKs.",
        "Set rpl_semi_sync_source_enabled = OFF on the replica.";
    AllPrimaryReplicasNotReplicating, "AllMasterReplicasNotReplicating", Major, Nothing, failure, Any,
        "The primary is up, but none of its replicas is replicating.",
        "Fix the cause given in the analysis message, then start replication.";
    AllPrimaryReplicasNotReplicatingOrDead, "AllMasterReplicasNotReplicatingOrDead", Major, Nothing, failure, Any,
        "The primary is up, but each of its replicas is unreachable or not replicating.",
        "Bring the replicas back online and start replication.";
    PrimarySingleReplicaNotReplicating, "MasterSingleReplicaNotReplicating", Major, Nothing, failure, Any,
        "The primary's only replica is not replicating.",
        "Repair replication on the replica, and consider adding a second replica.";
    PrimarySingleReplicaDead, "MasterSingleReplicaDead", Major, Nothing, failure, Any,
        "The primary's only replica is unreachable.",
        "Bring the replica back online, and consider adding a second replica.";
    AllCoPrimaryReplicasNotReplicating, "AllCoMasterReplicasNotReplicating", Major, Nothing, failure, Primary,
        "A co-primary is up, but none of its replicas is replicating.",
        "Fix the cause given in the analysis message, then start replication.";
    DeadIntermediatePrimary, "DeadIntermediateMaster", Major, Repair, failure, Primary,
        "An intermediate primary is down, and no replica receives events or heartbeats from it.",
        "Bring the server back online. The MysqlFailover record lists replicas that could not be relocated.";
    DeadIntermediatePrimaryAndSomeReplicas, "DeadIntermediateMasterAndSomeReplicas", Major, Repair, failure, Primary,
        "An intermediate primary is down. Some of its replicas are unreachable, and the rest lost contact with it.",
        "Bring the servers back online. The MysqlFailover record lists replicas that could not be relocated.";
    DeadIntermediatePrimaryWithSingleReplicaFailingToConnect, "DeadIntermediateMasterWithSingleReplicaFailingToConnect",
        Major, Repair, failure, Primary,
        "An intermediate primary is down, and its only replica cannot connect to it.",
        "Bring the server back online. The MysqlFailover record shows whether its replica was relocated.";
    AllIntermediatePrimaryReplicasFailingToConnectOrDead, "AllIntermediateMasterReplicasFailingToConnectOrDead",
        Major, Repair, failure, Primary,
        "An intermediate primary is up, but each of its replicas is unreachable or cannot connect to it.",
        "Fix the network or the replication account between the server and its replicas.";
    DeadIntermediatePrimaryWithSingleReplica, "DeadIntermediateMasterWithSingleReplica",
        Major, Nothing, failure, Primary,
        "An intermediate primary is down, and its only replica stopped replicating for another reason.",
        "Bring the server back online, or point its replica to another source and start replication.";
    DeadIntermediatePrimaryAndReplicas, "DeadIntermediateMasterAndReplicas", Major, Nothing, failure, Primary,
        "An intermediate primary is down, and all of its replicas are unreachable.",
        "Bring the servers back online.";
    UnreachableIntermediatePrimaryWithLaggingReplicas, "UnreachableIntermediateMasterWithLaggingReplicas",
        Major, RestartReceivers, failure, Primary,
        "An intermediate primary is unreachable, and its replicas lack recent heartbeats to show whether it is up.",
        "Check the server. Afterward, enable replication heartbeats so that failures are detected sooner.";
    UnreachableIntermediatePrimary, "UnreachableIntermediateMaster", Major, Nothing, failure, Primary,
        "The operator cannot reach an intermediate primary, but has not confirmed that it is down.",
        "Check the network between the operator and the server, and run SHOW REPLICA STATUS on its replicas.";
    AllIntermediatePrimaryReplicasNotReplicating, "AllIntermediateMasterReplicasNotReplicating",
        Major, Nothing, failure, Primary,
        "An intermediate primary is up, but none of its replicas is replicating.",
        "Fix the cause given in the analysis message, then start replication.";
    FirstTierReplicaFailingToConnectToPrimary, "FirstTierReplicaFailingToConnectToMaster", Major, Nothing, failure, Any,
        "A replica cannot connect to the primary, although the primary is up.",
        "Read Last_IO_Error on the replica, and check its network, replication account and TLS settings.";
    DiskFull, -, Major, Nothing, failure, Any,
        "Statements fail on the server because its disk or an in-memory table is full.",
        "Free space on the server's data disk, or switch over to a server that has free space.";
    ReplicaWritable, -, Major, Nothing, failure, Any,
        "A replica is writable by ordinary clients.",
        "Make the replica read-only.";
    CycleDetected, -, Major, Nothing, structure, Primary,
        "Three or more servers replicate in a ring.",
        "Stop replication on the server that should be the primary.";
    ErrantTransactions, "ErrantGTIDStructureWarning", Major, Nothing, structure, Any,
        "A replica has errant transactions, which do not exist on the primary.",
        "Find the origin of the transactions, then apply them on the primary or rebuild the replica.";
    MissingRights, -, Major, Nothing, structure, Any,
        "Baton's MySQL account lacks privileges that a failover needs.",
        "Grant the privileges listed in the analysis message.";
    QueryFailed, -, Major, Nothing, structure, Any,
        "A query in spec.queries or promotion.lagQuery fails on the server.",
        "Correct the query, or grant Baton's account SELECT on the tables that it reads.";
    OutsideFeedAtRisk, -, Major, Nothing, structure, Primary,
        "A replication channel from outside the cluster is missing on the primary, or would be after a failover.",
        "Create the channel on the primary, and prepare a stopped copy of it on each replica.";
    ScheduledEventsNotRunning, -, Major, Nothing, structure, Primary,
        "Scheduled events that ran on a previous primary may not be running on the current one.",
        "Enable or disable each event on the primary, and keep its definer.";
    ReplicationAccountRefused, -, Warning, Nothing, structure, Any,
        "Baton could not log in to the server with a replication account.",
        "Apply the fix that the analysis message gives for its cause.";
    LeftoverChannel, -, Warning, Nothing, structure, Any,
        "The server has a replication channel that is not part of this cluster and receives nothing.",
        "Remove the channel if it is left over from an earlier topology.";
    ActionWithheld, -, Warning, Nothing, structure, Primary,
        "Baton is not applying a setting from the spec, because doing so could stop replication.",
        "Fix the cause given in the analysis message, or disable the setting.";
    PrimaryWithTooManySemiSyncReplicas, "MasterWithTooManySemiSyncReplicas", Warning, Nothing, failure, Primary,
        "More semi-sync replicas are connected to the primary than Baton knows about.",
        "Find the unknown replica with SHOW PROCESSLIST. Add it to the cluster or disable semi-sync on it.";
    NotEnoughValidSemiSyncReplicas, "NotEnoughValidSemiSyncReplicasStructureWarning",
        Warning, Nothing, structure, Primary,
        "Semi-sync fell back to asynchronous replication because too few semi-sync replicas are connected.",
        "Bring the semi-sync replicas back online, or remove durability.mode: AsFound so that Baton manages them.";
    NoLoggingReplicas, "NoLoggingReplicasStructureWarning", Warning, Nothing, structure, Any,
        "No replica writes replicated transactions to its binary log, so none can be promoted.",
        "Enable log_bin and log_replica_updates on the replicas, and restart them.";
    NoFailoverSupport, "NoFailoverSupportStructureWarning", Warning, Nothing, structure, Any,
        "Some replicas do not use GTID auto-positioning, so they cannot be pointed to a new primary.",
        "Enable GTIDs on all servers, and use auto-positioning on all replicas.";
    NoBinaryLog, -, Warning, Nothing, structure, Any,
        "The server cannot be a source, because binary logging or logging of replicated updates is disabled.",
        "Enable log_bin (and log_replica_updates on a replica), then restart the server.";
    GtidOff, -, Warning, Nothing, structure, Any,
        "GTIDs are disabled on the server, so it cannot take part in a failover.",
        "Enable GTIDs by changing gtid_mode one step at a time.";
    DifferentGtidModes, "DifferentGTIDModesStructureWarning", Warning, Nothing, structure, Any,
        "The server and its replicas have different GTID modes.",
        "Finish changing gtid_mode on the servers listed in the analysis message.";
    RelayLogRecoveryOnAcker, -, Warning, Nothing, structure, Primary,
        "A semi-sync replica has relay log recovery enabled, so a crash would discard unapplied transactions.",
        "Set relay_log_recovery = OFF on the semi-sync replicas, and restart them.";
    OpenAtStart, -, Warning, Nothing, structure, Any,
        "After a restart, the server would accept writes or send semi-sync ACKs before Baton has probed it.",
        "Persist the settings listed in the analysis message. They take effect at the next restart.";
    DetectionDefeated, -, Warning, Nothing, structure, Primary,
        "A replica's settings would delay detecting a failed source, or reconnecting to it.",
        "Set detection.replicationSettings to Enforce, or change the settings listed in the analysis message.";
    NoReplicationAccount, -, Warning, Nothing, structure, Primary,
        "Baton has no replication account with which the primary could later rejoin as a replica.",
        "Add replication-username and replication-password to the cluster's Secret.";
    StatementBinlog, -, Warning, Nothing, structure, Any,
        "The server uses statement-based binary logging, which can produce different data on replicas.",
        "Set binlog_format = ROW.";
    StatementAndMixedLoggingReplicas, "StatementAndMixedLoggingReplicasStructureWarning",
        Warning, Nothing, structure, Any,
        "Some replicas use the STATEMENT binary log format, and others use MIXED.",
        "Set binlog_format = ROW on all servers.";
    StatementAndRowLoggingReplicas, "StatementAndRowLoggingReplicasStructureWarning", Warning, Nothing, structure, Any,
        "Some replicas use the STATEMENT binary log format, and others use ROW.",
        "Set binlog_format = ROW on all servers.";
    MixedAndRowLoggingReplicas, "MixedAndRowLoggingReplicasStructureWarning", Warning, Nothing, structure, Any,
        "Some replicas use the MIXED binary log format, and others use ROW.",
        "Set binlog_format = ROW on all servers.";
    MultipleMajorVersionsLoggingReplicas, "MultipleMajorVersionsLoggingReplicasStructureWarning",
        Warning, Nothing, structure, Any,
        "The replicas that could be promoted run different release series.",
        "Finish the upgrade. Until then, give the newer servers the promotion rule PreferNot.";
}

impl Code {
    /// Returns Baton's name for the code.
    pub const fn name(self) -> &'static str {
        self.row().name
    }

    /// Returns a fixed, short description of the problem.
    pub const fn description(self) -> &'static str {
        self.row().about
    }

    /// Checks whether the diagnosed server is one of two co-primaries.
    pub(crate) const fn is_about_co_primary(self) -> bool {
        matches!(
            self,
            Self::DeadCoPrimary
                | Self::DeadCoPrimaryAndSomeReplicas
                | Self::UnreachableCoPrimary
                | Self::AllCoPrimaryReplicasNotReplicating
        )
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_table_is_in_the_order_of_severity() {
        assert!(Code::ALL.is_sorted_by_key(|code| code.row().severity));
    }

    #[test]
    fn names_are_unique_and_sentences_end() {
        let names: BTreeSet<_> = Code::ALL.iter().map(|code| code.name()).collect();
        assert_eq!(names.len(), Code::ALL.len());
        for code in Code::ALL {
            let row = code.row();
            assert!(row.about.ends_with('.') && row.advice.ends_with('.'), "{}", code.name());
        }
    }

    #[test]
    fn co_primary_codes_are_those_that_orchestrator_names_co_master() {
        for code in Code::ALL {
            let co_master = code.row().orchestrator.is_some_and(|name| name.contains("CoMaster"));
            assert_eq!(code.is_about_co_primary(), co_master, "{code:?}");
        }
    }

    #[test]
    fn master_and_slave_appear_only_in_orchestrator_names() {
        for code in Code::ALL {
            assert!(!code.name().contains("Master") && !code.name().contains("Slave"), "{}", code.name());
        }
        let names: Vec<_> = Code::ALL.iter().filter_map(|code| code.row().orchestrator).collect();
        let twice = names.iter().filter(|name| **name == "DeadMasterAndReplicas").count();
        assert_eq!((twice, names.len()), (2, names.iter().collect::<BTreeSet<_>>().len() + 1));
    }

    #[test]
    fn manual_lists_the_codes_of_a_standby() {
        let page = include_str!("../../../../../docs/analyses.md");
        let section = page.split_once("### On a standby").unwrap().1.split_once("\n## ").unwrap().0;
        for code in Code::ALL {
            assert_eq!(section.contains(&format!("[{}]", code.name())), code.roles() == Roles::Any, "{code:?}");
        }
    }
}
