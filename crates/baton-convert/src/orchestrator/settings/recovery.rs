//! Recovery settings: when to fail over, which server to promote, and which commands to run before and after.

use crate::settings::{
    Becomes::{Field, Nothing, Place},
    Group,
    Kind::{Any, Filters, Flag, Number, Patterns, Text, Texts},
    group,
};

pub(super) const GROUPS: &[Group] = &[
    group(
        Field("failover.mode", "`Automatic` if the setting applies and you pass `--automatic`, otherwise `DetectOnly`"),
        &[("RecoverMasterClusterFilters", Filters)],
    ),
    group(
        Field(
            "failover.intermediate",
            "`Automatic` if the setting applies and you pass `--automatic`, otherwise `DetectOnly`",
        ),
        &[("RecoverIntermediateMasterClusterFilters", Filters)],
    ),
    group(
        Field(
            "failover.readOnlyPrimary",
            "`Automatic` if the setting applies and you pass `--automatic`, otherwise Baton's default",
        ),
        &[("RecoverNonWriteableMaster", Flag)],
    ),
    group(
        Field(
            "failover.mode",
            "`DetectOnly` if any server of the cluster matches; for a temporary exclusion, use `spec.maintenance`",
        ),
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
            "set `spec.durability`: by default, Baton maintains semi-sync while a replica can send ACKs; with `mode: SemiSync`, commits always wait for `acks` replicas",
        ),
        &[
            ("EnforceExactSemiSyncReplicas", Flag),
            ("RecoverLockedSemiSyncMaster", Flag),
            ("ReasonableLockedSemiSyncMasterSeconds", Number),
        ],
    ),
    group(
        Nothing("Baton always removes the new primary's replication source and makes it writable"),
        &[
            ("ApplyMySQLPromotionAfterMasterFailover", Flag),
            ("MasterFailoverDetachReplicaMasterHost", Flag),
            ("MasterFailoverDetachSlaveMasterHost", Flag),
        ],
    ),
    group(
        Nothing("Baton always stops replicas that cannot follow the new primary, and lists them in the MysqlFailover"),
        &[("DetachLostReplicasAfterMasterFailover", Flag), ("DetachLostSlavesAfterMasterFailover", Flag)],
    ),
    group(
        Nothing("the new primary becomes writable before the remaining replicas are repointed"),
        &[
            ("PostponeReplicaRecoveryOnLagMinutes", Number),
            ("PostponeSlaveRecoveryOnLagMinutes", Number),
            ("MaxConcurrentReplicaOperations", Number),
            ("InstanceBulkOperationsWaitTimeoutSeconds", Number),
        ],
    ),
    group(
        Nothing("if the surviving co-primary is writable, Baton promotes either that server or none"),
        &[("CoMasterRecoveryMustPromoteOtherCoMaster", Flag)],
    ),
    group(Nothing("Baton sets `super_read_only` on every server that supports it"), &[("UseSuperReadOnly", Flag)]),
    group(
        Nothing("a rule registered through the API expires after an hour; rules in the spec do not expire"),
        &[("CandidateInstanceExpireMinutes", Number)],
    ),
    group(
        Nothing("Baton creates only one MysqlFailover for each failure"),
        &[("FailureDetectionPeriodBlockMinutes", Number), ("ExpectFailureAnalysisConcensus", Flag)],
    ),
    group(
        Nothing("orchestrator 3.2.6 ignores this setting"),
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
    group(
        Nothing("Baton never points a replica to a source of a newer release series"),
        &[("LowerReplicaVersionAllowed", Flag)],
    ),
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
        Field(
            "hooks",
            "on `PostPrimaryFailover`; orchestrator ran these commands after a replica swapped places with its source",
        ),
        &[("PostTakeMasterProcesses", Texts)],
    ),
    group(Field("hooks", "the shell in `job.command`"), &[("ProcessesShellCommand", Text)]),
];
