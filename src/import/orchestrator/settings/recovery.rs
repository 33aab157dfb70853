//! Recovery settings: when to fail over, which server to promote, and which commands to run before and after.

use crate::import::settings::{
    Becomes::{Field, Nothing, Place},
    Group,
    Kind::{Any, Filters, Flag, Number, Patterns, Text, Texts},
    group,
};

pub(super) const GROUPS: &[Group] = &[
    group(Field("failover.mode", "with `--automatic`, else `DetectOnly`"), &[("RecoverMasterClusterFilters", Filters)]),
    group(
        Field("failover.intermediate", "with `--automatic`, else `DetectOnly`"),
        &[("RecoverIntermediateMasterClusterFilters", Filters)],
    ),
    group(
        Field("failover.readOnlyPrimary", "with `--automatic`, else `DetectOnly`"),
        &[("RecoverNonWriteableMaster", Flag)],
    ),
    group(
        Field("failover.mode", "`DetectOnly` where a server of the cluster matches; `spec.maintenance` for a while"),
        &[("RecoveryIgnoreHostnameFilters", Patterns)],
    ),
    group(
        Field("failover.blockPeriod", ""),
        &[("RecoveryPeriodBlockSeconds", Number), ("RecoveryPeriodBlockMinutes", Number)],
    ),
    group(Field("promotion.lagQuery", ""), &[("ReplicationLagQuery", Text), ("SlaveLagQuery", Text)]),
    group(Field("promotion.maxLag", ""), &[("FailMasterPromotionOnLagMinutes", Number)]),
    group(
        Field("promotion.relayLog", "`Refuse` or `Wait`"),
        &[("FailMasterPromotionIfSQLThreadNotUpToDate", Flag), ("DelayMasterPromotionIfSQLThreadNotUpToDate", Flag)],
    ),
    group(
        Field("promotion.within", "`Zone` or `Region`"),
        &[("PreventCrossDataCenterMasterFailover", Flag), ("PreventCrossRegionMasterFailover", Flag)],
    ),
    group(
        Field("promotion.rules", "`MustNot` with `match.hostPattern`"),
        &[("PromotionIgnoreHostnameFilters", Patterns)],
    ),
    group(
        Place(
            "`spec.durability`: with `mode: SemiSync` Baton sets semi-sync and keeps it; `acks` is the servers' wait count",
        ),
        &[
            ("EnforceExactSemiSyncReplicas", Flag),
            ("RecoverLockedSemiSyncMaster", Flag),
            ("ReasonableLockedSemiSyncMasterSeconds", Number),
        ],
    ),
    group(
        Nothing("a new primary forgets its source and accepts writes, always"),
        &[
            ("ApplyMySQLPromotionAfterMasterFailover", Flag),
            ("MasterFailoverDetachReplicaMasterHost", Flag),
            ("MasterFailoverDetachSlaveMasterHost", Flag),
        ],
    ),
    group(
        Nothing("replicas that cannot follow the new primary are stopped and listed in the record, always"),
        &[("DetachLostReplicasAfterMasterFailover", Flag), ("DetachLostSlavesAfterMasterFailover", Flag)],
    ),
    group(
        Nothing("clients write before the other replicas are moved"),
        &[
            ("PostponeReplicaRecoveryOnLagMinutes", Number),
            ("PostponeSlaveRecoveryOnLagMinutes", Number),
            ("MaxConcurrentReplicaOperations", Number),
            ("InstanceBulkOperationsWaitTimeoutSeconds", Number),
        ],
    ),
    group(
        Nothing("of two that follow each other, the one that accepts writes is promoted or nobody is"),
        &[("CoMasterRecoveryMustPromoteOtherCoMaster", Flag)],
    ),
    group(Nothing("super_read_only is set wherever a server has it"), &[("UseSuperReadOnly", Flag)]),
    group(
        Nothing("a promotion rule that is registered holds for an hour; those in the spec do not expire"),
        &[("CandidateInstanceExpireMinutes", Number)],
    ),
    group(
        Nothing("each failure has one record"),
        &[("FailureDetectionPeriodBlockMinutes", Number), ("ExpectFailureAnalysisConcensus", Flag)],
    ),
    group(
        Nothing("orchestrator 3.2.6 does not heed it"),
        &[
            ("MasterFailoverLostInstancesDowntimeMinutes", Any),
            ("StatusSimpleHealth", Any),
            ("MySQLTopologyMaxPoolConnections", Any),
            ("DiscoveryPollSeconds", Any),
            ("ActiveNodeExpireSeconds", Any),
            ("MaintenanceOwner", Any),
            ("MaintenancePurgeDays", Any),
            ("MaintenanceExpireMinutes", Any),
            ("SlaveStartPostWaitMilliseconds", Any),
            ("ReadLongRunningQueries", Any),
            ("BufferBinlogEvents", Any),
            ("BinlogFileHistoryDays", Any),
            ("PseudoGTIDCoordinatesHistoryHeuristicMinutes", Any),
            ("AuditPageSize", Any),
            ("HttpTimeoutSeconds", Any),
            ("AgentAutoDiscover", Any),
        ],
    ),
    group(Nothing("a replica is never of an older release than its source"), &[("LowerReplicaVersionAllowed", Flag)]),
];

/// Settings for the command lists that become hooks.
pub(super) const HOOKS: &[Group] = &[
    group(Field("hooks", "`job` hooks on `OnFailureDetection`"), &[("OnFailureDetectionProcesses", Texts)]),
    group(
        Field("hooks", "on `PreSwitchover`, with `failurePolicy: Abort`"),
        &[("PreGracefulTakeoverProcesses", Texts)],
    ),
    group(
        Field("hooks", "on `PreFailover` and `PreSwitchover`, with `failurePolicy: Abort`"),
        &[("PreFailoverProcesses", Texts)],
    ),
    group(Field("hooks", "on `PostPrimaryFailover`"), &[("PostMasterFailoverProcesses", Texts)]),
    group(Field("hooks", "on `PostIntermediateFailover`"), &[("PostIntermediateMasterFailoverProcesses", Texts)]),
    group(Field("hooks", "on `PostFailover`"), &[("PostFailoverProcesses", Texts)]),
    group(Field("hooks", "on `PostUnsuccessfulFailover`"), &[("PostUnsuccessfulFailoverProcesses", Texts)]),
    group(Field("hooks", "on `PostSwitchover`"), &[("PostGracefulTakeoverProcesses", Texts)]),
    group(
        Field("hooks", "on `PostPrimaryFailover`: orchestrator ran them when two servers had changed places"),
        &[("PostTakeMasterProcesses", Texts)],
    ),
    group(Field("hooks", "the program in `job.command`"), &[("ProcessesShellCommand", Text)]),
];
