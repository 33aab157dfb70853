//! The table of all analysis codes. Each row has Baton's name, orchestrator's name, the severity, the allowed action
//! and the texts for users. Codes are declared most urgent first, and analyses are sorted in that order. Alerts,
//! dashboards and the entries of `docs/analyses.md` are generated from this table.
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
    /// One-sentence description of the problem.
    pub about: &'static str,
    /// One-sentence advice for the user. `docs/analyses.md` has the details.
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
    ($($code:ident, $orc:tt, $severity:ident, $act:ident, $kind:ident, $about:literal, $advice:literal;)+) => {
        /// The kind of a diagnosed problem. Ordered most urgent first.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum Code {
            $(#[doc = $about] $code,)+
        }

        impl Code {
            /// Every code, most urgent first.
            pub const ALL: &'static [Self] = &[$(Self::$code,)+];

            /// Returns the properties of this code.
            #[must_use]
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
    WatchingAnew, -, Critical, Nothing, failure,
        "Baton has just begun to watch, or was not running for a moment: nothing is decided until every server was looked at.",
        "Nothing, unless it stays or comes back: then give the operator's pods more CPU.";
    OperatorIsolated, "DeadMasterAndReplicas", Critical, Nothing, failure,
        "Most servers fell silent at once: the network of this operator is the likeliest cause, so it waits.",
        "Look at the network between the operator and the servers; if a whole site is lost, fail over by hand.";
    SplitBrainSuspected, -, Critical, Nothing, failure,
        "Two servers accept writes and each has transactions that the other lacks.",
        "Stop the applications, make one of the two servers read-only, then compare and save what each has.";
    DeadPrimary, "DeadMaster", Critical, Failover, failure,
        "The primary is dead and no replica hears it.",
        "Nothing while a failover runs; if none does, the condition FailoverReady says why.";
    DeadPrimaryAndSomeReplicas, "DeadMasterAndSomeReplicas", Critical, Failover, failure,
        "The primary is dead, some replicas do not answer, and no other replica hears it.",
        "Nothing while a failover runs; bring the silent replicas back if it waits for them.";
    DeadCoPrimary, "DeadCoMaster", Critical, Failover, failure,
        "One of two co-primaries is dead and no replica hears it.",
        "Nothing while a failover runs; if none does, the condition FailoverReady says why.";
    DeadCoPrimaryAndSomeReplicas, "DeadCoMasterAndSomeReplicas", Critical, Failover, failure,
        "One of two co-primaries is dead, some replicas do not answer, and no other replica hears it.",
        "Nothing while a failover runs; bring the silent replicas back if it waits for them.";
    DeadPrimaryAndReplicas, "DeadMasterAndReplicas", Critical, Nothing, failure,
        "The primary is dead and no replica answers.",
        "Bring a server back; Baton goes on by itself as soon as a replica answers.";
    DeadPrimaryWithoutReplicas, "DeadMasterWithoutReplicas", Critical, Nothing, failure,
        "The primary is dead and has no replicas.",
        "Bring the primary back, or restore it from a backup.";
    UnreachablePrimaryWithLaggingReplicas, "UnreachableMasterWithLaggingReplicas", Critical, RestartReceivers, failure,
        "The primary does not answer and its replicas cannot tell whether they hear it.",
        "Look at the primary; afterwards turn heartbeats on, so that the next failure is noticed sooner.";
    UnreachablePrimary, "UnreachableMaster", Critical, Nothing, failure,
        "The primary does not answer, but it is not proven dead.",
        "Look at the network between the operator and the primary, and ask the replicas whether they hear it.";
    UnreachableCoPrimary, "UnreachableCoMaster", Critical, RestartReceivers, failure,
        "A co-primary does not answer, but it is not proven dead.",
        "Look at the network between the operator and the server, and ask its replicas whether they hear it.";
    StalledPrimary, -, Critical, Failover, failure,
        "The primary answers, but its commits hang: its disk may stall or be full.",
        "Free space on the primary's disk or repair its storage; where Baton does not act, force a failover.";
    TwoWritable, -, Critical, Nothing, failure,
        "Two servers that do not follow each other accept writes.",
        "Make the one that is not the primary read-only.";
    NoWritablePrimary, "NoWriteableMasterStructureWarning", Critical, Nothing, failure,
        "No server accepts writes.",
        "Make the right server writable.";
    LockedSemiSyncPrimary, "LockedSemiSyncMaster", Critical, Nothing, failure,
        "Commits wait for acknowledgements that do not arrive.",
        "Bring the replicas back that should acknowledge; leave semi-sync on while commits wait.";
    Saturated, -, Critical, Nothing, failure,
        "The server is alive but has no connection left.",
        "End connections, or raise max_connections.";
    NoNewConnections, -, Critical, Nothing, failure,
        "The server answers on the old connection but takes no new ones.",
        "Look at the server's threads, memory and file handles, and at what is between it and its clients.";
    Unobservable, -, Major, Nothing, failure,
        "The server is alive but does not let Baton look at it.",
        "Correct the Secret, the account's rights or spec.tls; the message says which.";
    LockedSemiSyncPrimaryHypothesis, "LockedSemiSyncMasterHypothesis", Major, Nothing, failure,
        "Fewer replicas acknowledge than commits wait for: the next commits will hang.",
        "Bring the replicas back that should acknowledge; leave semi-sync on while commits wait.";
    SemiSyncSourceOnReplica, -, Major, Repair, failure,
        "A replica has the source side of semi-sync on: its applier waits for acknowledgements nobody sends.",
        "Switch the source side of semi-sync off on the replica.";
    AllPrimaryReplicasNotReplicating, "AllMasterReplicasNotReplicating", Major, Nothing, failure,
        "The primary answers, but none of its replicas replicates.",
        "Repair what the message names and start replication.";
    AllPrimaryReplicasNotReplicatingOrDead, "AllMasterReplicasNotReplicatingOrDead", Major, Nothing, failure,
        "The primary answers; its replicas are dead or do not replicate.",
        "Bring the replicas back and start replication.";
    PrimarySingleReplicaNotReplicating, "MasterSingleReplicaNotReplicating", Major, Nothing, failure,
        "The primary's only replica does not replicate.",
        "Repair the replica, and have more than one.";
    PrimarySingleReplicaDead, "MasterSingleReplicaDead", Major, Nothing, failure,
        "The primary's only replica does not answer.",
        "Bring the replica back, and have more than one.";
    AllCoPrimaryReplicasNotReplicating, "AllCoMasterReplicasNotReplicating", Major, Nothing, failure,
        "A co-primary answers, but none of its replicas replicates.",
        "Repair what the message names and start replication.";
    DeadIntermediatePrimary, "DeadIntermediateMaster", Major, Repair, failure,
        "An intermediate primary is dead and none of its replicas hears it.",
        "Bring the server back; the MysqlFailover record names replicas that could not be moved.";
    DeadIntermediatePrimaryAndSomeReplicas, "DeadIntermediateMasterAndSomeReplicas", Major, Repair, failure,
        "An intermediate primary is dead, some of its replicas do not answer, and no other hears it.",
        "Bring the servers back; the MysqlFailover record names replicas that could not be moved.";
    DeadIntermediatePrimaryWithSingleReplicaFailingToConnect, "DeadIntermediateMasterWithSingleReplicaFailingToConnect",
        Major, Repair, failure,
        "An intermediate primary is dead and its only replica has lost it.",
        "Bring the server back; the MysqlFailover record says whether its replica was moved.";
    AllIntermediatePrimaryReplicasFailingToConnectOrDead, "AllIntermediateMasterReplicasFailingToConnectOrDead",
        Major, Repair, failure,
        "An intermediate primary answers, but its replicas fail to connect to it or are dead.",
        "Repair the network or the account between the server and its replicas.";
    DeadIntermediatePrimaryWithSingleReplica, "DeadIntermediateMasterWithSingleReplica", Major, Nothing, failure,
        "An intermediate primary is dead; its only replica does not replicate for another reason.",
        "Bring the server back, or give its replica another source and start it.";
    DeadIntermediatePrimaryAndReplicas, "DeadIntermediateMasterAndReplicas", Major, Nothing, failure,
        "An intermediate primary is dead and none of its replicas answers.",
        "Bring the servers back.";
    UnreachableIntermediatePrimaryWithLaggingReplicas, "UnreachableIntermediateMasterWithLaggingReplicas",
        Major, RestartReceivers, failure,
        "An intermediate primary does not answer and its replicas cannot tell whether they hear it.",
        "Look at the server; afterwards turn heartbeats on, so that the next failure is noticed sooner.";
    UnreachableIntermediatePrimary, "UnreachableIntermediateMaster", Major, Nothing, failure,
        "An intermediate primary does not answer, but it is not proven dead.",
        "Look at the network between the operator and the server, and ask its replicas whether they hear it.";
    AllIntermediatePrimaryReplicasNotReplicating, "AllIntermediateMasterReplicasNotReplicating",
        Major, Nothing, failure,
        "An intermediate primary answers, but none of its replicas replicates.",
        "Repair what the message names and start replication.";
    FirstTierReplicaFailingToConnectToPrimary, "FirstTierReplicaFailingToConnectToMaster", Major, Nothing, failure,
        "A replica cannot connect to the primary, which answers.",
        "Read the receiver's error on the replica: its network, its account or TLS is at fault.";
    DiskFull, -, Major, Nothing, failure,
        "Statements fail on the server, because its disk or a table in memory is full.",
        "Free space on the disk that holds the server's data, or hand over to a server that has some.";
    ReplicaWritable, -, Major, Nothing, failure,
        "A replica accepts writes of ordinary clients.",
        "Make the replica read-only.";
    CycleDetected, -, Major, Nothing, structure,
        "Three or more servers replicate in a ring.",
        "Stop replication on the server that should be the primary.";
    ErrantTransactions, "ErrantGTIDStructureWarning", Major, Nothing, structure,
        "A replica has transactions that the primary has not.",
        "Find out who wrote there, then take the transactions over or rebuild the replica.";
    MissingRights, -, Major, Nothing, structure,
        "Baton's account lacks rights that a failover needs: its step would be refused.",
        "Grant what the message names.";
    QueryFailed, -, Major, Nothing, structure,
        "A query in spec.queries or promotion.lagQuery fails on the server.",
        "Correct the query, or grant Baton's account SELECT on the tables that it reads.";
    OutsideFeedAtRisk, -, Major, Nothing, structure,
        "A channel that feeds the primary from outside the cluster did not move with it, or could not.",
        "Create the channel on the primary, and prepare a stopped copy of it on each replica.";
    ScheduledEventsNotRunning, -, Major, Nothing, structure,
        "Scheduled events that ran on an earlier primary may not run on this one.",
        "Enable or disable each event on the primary, and keep its definer.";
    ReplicationAccountRefused, -, Warning, Nothing, structure,
        "Baton could not log in to the server with a replication account.",
        "Correct replication-password in the Secret, or create the account on the server.";
    LeftoverChannel, -, Warning, Nothing, structure,
        "The server has a replication channel that is not part of this cluster and receives nothing.",
        "Remove the channel if it is left over from an earlier topology.";
    ActionWithheld, -, Warning, Nothing, structure,
        "Baton does not apply a setting of the spec, because doing so could stop replication.",
        "Remove the cause that the message names, or turn the setting off.";
    PrimaryWithTooManySemiSyncReplicas, "MasterWithTooManySemiSyncReplicas", Warning, Nothing, failure,
        "The primary counts more acknowledging replicas than the cluster has: an unknown server may acknowledge.",
        "Find the unknown server in the primary's process list; add it to the cluster or switch its semi-sync off.";
    NotEnoughValidSemiSyncReplicas, "NotEnoughValidSemiSyncReplicasStructureWarning", Warning, Nothing, structure,
        "Semi-sync fell back to asynchronous, because too few replicas acknowledge.",
        "Bring replicas back that acknowledge, or let Baton keep semi-sync.";
    NoLoggingReplicas, "NoLoggingReplicasStructureWarning", Warning, Nothing, structure,
        "No replica writes replicated transactions to its own binary log, so none can become primary.",
        "Set log_bin and log_replica_updates on the replicas, and restart them.";
    NoFailoverSupport, "NoFailoverSupportStructureWarning", Warning, Nothing, structure,
        "Not all replicas replicate by GTID, so they cannot follow another primary.",
        "Turn GTIDs on everywhere, and replicate with auto-position.";
    NoBinaryLog, -, Warning, Nothing, structure,
        "The server cannot be a source: its binary log, or the logging of what it replicates, is off.",
        "Set log_bin, on a replica log_replica_updates too, and restart the server.";
    GtidOff, -, Warning, Nothing, structure,
        "The server's transactions have no GTIDs, so it cannot take part in a failover.",
        "Turn GTIDs on, one step of gtid_mode at a time.";
    DifferentGtidModes, "DifferentGTIDModesStructureWarning", Warning, Nothing, structure,
        "The server and its replicas differ in their GTID mode.",
        "Finish the change of gtid_mode on the servers that the message names.";
    RelayLogRecoveryOnAcker, -, Warning, Nothing, structure,
        "A replica that acknowledges commits would throw away received transactions after a crash.",
        "Set relay_log_recovery = OFF on replicas that acknowledge, and restart them.";
    OpenAtStart, -, Warning, Nothing, structure,
        "After its next start the server would accept writes, or acknowledge them, before Baton has looked at it.",
        "Persist the settings that the message names: they take effect with the next start.";
    DetectionDefeated, -, Warning, Nothing, structure,
        "A replica's settings would hide the death of its source, or keep it from coming back.",
        "Let Baton set them (detection.replicationSettings: Enforce), or change those that the message names.";
    NoReplicationAccount, -, Warning, Nothing, structure,
        "The primary could not become a replica: nobody gave it an account to replicate with.",
        "Put replication-username and replication-password into the cluster's Secret.";
    StatementBinlog, -, Warning, Nothing, structure,
        "The binary log is written as statements, which may do something else on a replica.",
        "Set binlog_format = ROW.";
    StatementAndMixedLoggingReplicas, "StatementAndMixedLoggingReplicasStructureWarning", Warning, Nothing, structure,
        "Some replicas log statements, others in mixed format.",
        "Set binlog_format = ROW everywhere.";
    StatementAndRowLoggingReplicas, "StatementAndRowLoggingReplicasStructureWarning", Warning, Nothing, structure,
        "Some replicas log statements, others rows.",
        "Set binlog_format = ROW everywhere.";
    MixedAndRowLoggingReplicas, "MixedAndRowLoggingReplicasStructureWarning", Warning, Nothing, structure,
        "Some replicas log in mixed format, others rows.",
        "Set binlog_format = ROW everywhere.";
    MultipleMajorVersionsLoggingReplicas, "MultipleMajorVersionsLoggingReplicasStructureWarning",
        Warning, Nothing, structure,
        "Replicas that could become primary are of different release series.",
        "Finish the upgrade; until then give the newer servers the promotion rule PreferNot.";
}

impl Code {
    /// Returns Baton's name for the code.
    #[must_use]
    pub const fn name(self) -> &'static str {
        self.row().name
    }

    /// Returns a fixed one-sentence description of the problem.
    #[must_use]
    pub const fn description(self) -> &'static str {
        self.row().about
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
    fn master_and_slave_appear_only_in_orchestrator_names() {
        for code in Code::ALL {
            assert!(!code.name().contains("Master") && !code.name().contains("Slave"), "{}", code.name());
        }
        let names: Vec<_> = Code::ALL.iter().filter_map(|code| code.row().orchestrator).collect();
        let twice = names.iter().filter(|name| **name == "DeadMasterAndReplicas").count();
        assert_eq!((twice, names.len()), (2, names.iter().collect::<BTreeSet<_>>().len() + 1));
    }
}
