//! Settings for discovering, connecting to and describing MySQL servers.

use crate::settings::{
    Becomes::{Field, Nothing, Place, Secret},
    Group,
    Kind::{Aliases, Decimal, Flag, Number, Pattern, Patterns, Text, Texts},
    group,
};

pub(super) const GROUPS: &[Group] = &[
    group(Secret("username"), &[("MySQLTopologyUser", Text)]),
    group(Secret("password"), &[("MySQLTopologyPassword", Text)]),
    group(
        Place("copy `username` and `password` from this file into the Secret"),
        &[("MySQLTopologyCredentialsConfigFile", Text)],
    ),
    group(
        Place(
            "set `replication-username` and `replication-password` in the Secret; otherwise replicas keep their current account",
        ),
        &[("ReplicationCredentialsQuery", Text)],
    ),
    group(
        Field(
            "tls.mode",
            "`VerifyIdentity` if verification is on, with mutual TLS, a CA file or an explicit `MySQLTopologyUseMixedTLS`; otherwise `Required` with mutual TLS, and `Preferred` without",
        ),
        &[
            ("MySQLTopologyUseMutualTLS", Flag),
            ("MySQLTopologyUseMixedTLS", Flag),
            ("MySQLTopologySSLSkipVerify", Flag),
        ],
    ),
    group(Field("tls.caSecretName", "a Secret that holds this file as `ca.crt`"), &[("MySQLTopologySSLCAFile", Text)]),
    group(
        Field("tls.clientSecretName", "a Secret that holds these files as `tls.crt` and `tls.key`"),
        &[("MySQLTopologySSLCertFile", Text), ("MySQLTopologySSLPrivateKeyFile", Text)],
    ),
    group(Field("servers", "one cluster for each seed, unless you pass `--cluster`"), &[("DiscoverySeeds", Texts)]),
    group(Field("port", "the default for servers that report no port"), &[("DefaultInstancePort", Number)]),
    group(Field("discovery.from", "`ReplicaHosts`"), &[("DiscoverByShowSlaveHosts", Flag)]),
    group(
        Field("discovery.ignore", "each pattern applies to both sources and replicas"),
        &[
            ("DiscoveryIgnoreHostnameFilters", Patterns),
            ("DiscoveryIgnoreReplicaHostnameFilters", Patterns),
            ("DiscoveryIgnoreMasterHostnameFilters", Patterns),
        ],
    ),
    group(
        Place("sets `metadata.name` and `spec.clusterName` of the clusters generated from `DiscoverySeeds`"),
        &[("ClusterNameToAlias", Aliases)],
    ),
    group(Field("queries.clusterName", ""), &[("DetectClusterAliasQuery", Text)]),
    group(Field("queries.domain", ""), &[("DetectClusterDomainQuery", Text)]),
    group(Field("queries.serverAlias", ""), &[("DetectInstanceAliasQuery", Text)]),
    group(Field("queries.promotionRule", ""), &[("DetectPromotionRuleQuery", Text)]),
    group(Field("queries.zone", "Baton treats a data center as a zone"), &[("DetectDataCenterQuery", Text)]),
    group(Field("queries.region", ""), &[("DetectRegionQuery", Text)]),
    group(Field("queries.environment", ""), &[("DetectPhysicalEnvironmentQuery", Text)]),
    group(Field("queries.semiSyncPriority", ""), &[("DetectSemiSyncEnforcedQuery", Text)]),
    group(
        Field("servers", "`zone`, `region` and the `environment` label, only for servers listed in the manifest"),
        &[("DataCenterPattern", Pattern), ("RegionPattern", Pattern), ("PhysicalEnvironmentPattern", Pattern)],
    ),
    group(
        Place("set `spec.detection.tier` to `Fast`, `Standard` or `Relaxed`"),
        &[("InstancePollSeconds", Number), ("ReasonableInstanceCheckSeconds", Number)],
    ),
    group(
        Place("set `spec.routing.maxReplicaLag`; reads are not routed to replicas that lag more"),
        &[("ReasonableReplicationLagSeconds", Number)],
    ),
    group(
        Place("set `deadline` and `maxWriteBlock` in each MysqlSwitchover"),
        &[("ReasonableMaintenanceReplicationLagSeconds", Number)],
    ),
    group(
        Place("list servers in `spec.maintenance` to stop Baton from changing them temporarily"),
        &[("ProblemIgnoreHostnameFilters", Patterns)],
    ),
    group(
        Nothing("Baton identifies servers by `server_uuid`, not by resolving host names"),
        &[
            ("HostnameResolveMethod", Text),
            ("MySQLHostnameResolveMethod", Text),
            ("ExpiryHostnameResolvesMinutes", Number),
            ("RejectHostnameResolvePattern", Pattern),
            ("SkipBinlogServerUnresolveCheck", Flag),
        ],
    ),
    group(
        Nothing("Baton manages connections, timeouts and probes itself, separately for each server"),
        &[
            ("MySQLConnectTimeoutSeconds", Number),
            ("MySQLDiscoveryReadTimeoutSeconds", Number),
            ("MySQLTopologyReadTimeoutSeconds", Number),
            ("MySQLConnectionLifetimeSeconds", Number),
            ("TLSCacheTTLFactor", Number),
            ("DiscoveryMaxConcurrency", Number),
            ("DiscoveryQueueCapacity", Number),
            ("DiscoveryQueueMaxStatisticsSize", Number),
            ("DiscoveryCollectionRetentionSeconds", Number),
            ("ReduceReplicationAnalysisCount", Flag),
            ("DeadInstancePollSecondsMultiplyFactor", Decimal),
            ("DeadInstancePollSecondsMax", Number),
            ("DeadInstanceDiscoveryMaxConcurrency", Number),
            ("DeadInstanceDiscoveryLogsEnabled", Flag),
            ("MySQLTopologyMaxAllowedPacket", Decimal),
        ],
    ),
    group(
        Nothing("Baton drops an unreachable discovered server an hour after other servers stop reporting it"),
        &[("UnseenInstanceForgetHours", Number)],
    ),
    group(
        Nothing("a replica that filters more than the primary is never promoted, and no replica is moved below it"),
        &[("VerifyReplicationFilters", Flag)],
    ),
    group(
        Nothing("Baton does not treat binary log servers, such as MaxScale's, as cluster members"),
        &[("SkipMaxScaleCheck", Flag)],
    ),
    group(
        Nothing("failover requires GTIDs; Baton monitors a cluster without them, but does not replace its primary"),
        &[
            ("AutoPseudoGTID", Flag),
            ("PseudoGTIDPattern", Text),
            ("PseudoGTIDPatternIsFixedSubstring", Flag),
            ("PseudoGTIDMonotonicHint", Text),
            ("DetectPseudoGTIDQuery", Text),
            ("BinlogEventsChunkSize", Number),
            ("SkipBinlogEventsContaining", Texts),
        ],
    ),
    group(
        Place("list the hosts in `spec.discovery.ignore`; Baton cannot filter replicas by replication account"),
        &[("DiscoveryIgnoreReplicationUsernameFilters", Texts)],
    ),
];
