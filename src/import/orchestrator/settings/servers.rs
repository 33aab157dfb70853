//! Settings for discovering, connecting to and describing MySQL servers.

use crate::import::settings::{
    Becomes::{Field, Nothing, Place, Secret},
    Group,
    Kind::{Aliases, Decimal, Flag, Number, Pattern, Patterns, Text, Texts},
    group,
};

pub(super) const GROUPS: &[Group] = &[
    group(Secret("username"), &[("MySQLTopologyUser", Text)]),
    group(Secret("password"), &[("MySQLTopologyPassword", Text)]),
    group(
        Place("the Secret: `username` and `password` are in the file that this names"),
        &[("MySQLTopologyCredentialsConfigFile", Text)],
    ),
    group(
        Place(
            "`replication-username` and `replication-password` of the Secret; without them replicas keep the account they have",
        ),
        &[("ReplicationCredentialsQuery", Text)],
    ),
    group(
        Field("tls.mode", "`VerifyIdentity`, `Required` where nothing was verified, else `Preferred`"),
        &[
            ("MySQLTopologyUseMutualTLS", Flag),
            ("MySQLTopologyUseMixedTLS", Flag),
            ("MySQLTopologySSLSkipVerify", Flag),
        ],
    ),
    group(Field("tls.caSecretName", "a Secret with the file as `ca.crt`"), &[("MySQLTopologySSLCAFile", Text)]),
    group(
        Field("tls.clientSecretName", "a Secret with the files as `tls.crt` and `tls.key`"),
        &[("MySQLTopologySSLCertFile", Text), ("MySQLTopologySSLPrivateKeyFile", Text)],
    ),
    group(Field("servers", "a cluster for each, where `--cluster` names none"), &[("DiscoverySeeds", Texts)]),
    group(Field("port", "of servers that tell none"), &[("DefaultInstancePort", Number)]),
    group(Field("discovery.from", "`ReplicaHosts`"), &[("DiscoverByShowSlaveHosts", Flag)]),
    group(
        Field("discovery.ignore", "in both directions"),
        &[
            ("DiscoveryIgnoreHostnameFilters", Patterns),
            ("DiscoveryIgnoreReplicaHostnameFilters", Patterns),
            ("DiscoveryIgnoreMasterHostnameFilters", Patterns),
        ],
    ),
    group(
        Place("the names of the clusters that are made of `DiscoverySeeds`: `metadata.name`, `spec.clusterName`"),
        &[("ClusterNameToAlias", Aliases)],
    ),
    group(Field("queries.clusterName", ""), &[("DetectClusterAliasQuery", Text)]),
    group(Field("queries.domain", ""), &[("DetectClusterDomainQuery", Text)]),
    group(Field("queries.serverAlias", ""), &[("DetectInstanceAliasQuery", Text)]),
    group(Field("queries.promotionRule", ""), &[("DetectPromotionRuleQuery", Text)]),
    group(Field("queries.zone", "a data centre is a zone"), &[("DetectDataCenterQuery", Text)]),
    group(Field("queries.region", ""), &[("DetectRegionQuery", Text)]),
    group(Field("queries.environment", ""), &[("DetectPhysicalEnvironmentQuery", Text)]),
    group(Field("queries.semiSyncPriority", ""), &[("DetectSemiSyncEnforcedQuery", Text)]),
    group(
        Field("servers", "`zone`, `region` and the label `environment` of the servers that the manifest names"),
        &[("DataCenterPattern", Pattern), ("RegionPattern", Pattern), ("PhysicalEnvironmentPattern", Pattern)],
    ),
    group(
        Place("`spec.detection.tier`: `Fast`, `Standard` or `Relaxed`"),
        &[("InstancePollSeconds", Number), ("ReasonableInstanceCheckSeconds", Number)],
    ),
    group(
        Place("`spec.routing.maxReplicaLag`: replicas that lag more get no readers"),
        &[("ReasonableReplicationLagSeconds", Number)],
    ),
    group(
        Place("`deadline` and `maxWriteBlock` of a MysqlSwitchover"),
        &[("ReasonableMaintenanceReplicationLagSeconds", Number)],
    ),
    group(
        Place("`spec.maintenance`: servers that are left alone for a while"),
        &[("ProblemIgnoreHostnameFilters", Patterns)],
    ),
    group(
        Nothing("names are never resolved to tell servers apart; each is known by its UUID"),
        &[
            ("HostnameResolveMethod", Text),
            ("MySQLHostnameResolveMethod", Text),
            ("ExpiryHostnameResolvesMinutes", Number),
            ("RejectHostnameResolvePattern", Pattern),
            ("SkipBinlogServerUnresolveCheck", Flag),
        ],
    ),
    group(
        Nothing("connections, deadlines and parallel looks are Baton's own, and each server has its own"),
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
        Nothing("a server that Baton found itself is forgotten an hour after nobody knows of it any more"),
        &[("UnseenInstanceForgetHours", Number)],
    ),
    group(
        Nothing("replicas that filter more than the primary are never promoted, and nothing is moved below them"),
        &[("VerifyReplicationFilters", Flag)],
    ),
    group(
        Nothing("a binary log server, as MaxScale has one, is no member of a cluster"),
        &[("SkipMaxScaleCheck", Flag)],
    ),
    group(
        Nothing("Baton works by GTIDs alone: a cluster without them is watched, and its primary is not replaced"),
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
        Place("`spec.discovery.ignore`, by host: replicas are not told apart by their account"),
        &[("DiscoveryIgnoreReplicationUsernameFilters", Texts)],
    ),
];
