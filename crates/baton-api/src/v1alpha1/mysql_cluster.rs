//! `MysqlCluster`: the configuration and observed state of one replication cluster.
//!
//! A failover changes only `status`, never `spec`, so GitOps tools see no drift.

// The schema derive redeclares the spec inside a function. With `#[serde(remote)]`, nothing reads the fields of that copy.
#![allow(dead_code)]

pub mod backup;
pub mod export;
pub mod failover;
pub mod hooks;
pub mod instances;
pub mod promotion;
pub mod proxy;
pub mod repair;
pub mod routing;
pub mod servers;
pub mod standby;
pub mod status;

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, Time};
use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

pub use backup::{Backup, Restore};
pub use export::{Export, S3Export};
pub use failover::{
    DataLoss, Detection, Durability, DurabilityMode, Executor, Failover, Mode, OldPrimary, ReadOnlyPrimary, Rebuild,
    ReplicationSettings, Tier, WriteCanary,
};
pub use hooks::Hook;
pub use instances::Instances;
pub use promotion::{Promotion, PromotionMatch, PromotionRule, PromotionRuleEntry, RelayLog, Within};
pub use repair::{Repair, RepairMode};
pub use routing::{Consul, HaProxy, ProxySql, Routing};
pub use servers::{Addresses, Credentials, DiscoverFrom, Discovery, Queries, Server, Tls, TlsMode};
pub use status::{
    AcknowledgedStatus, AnalysisStatus, EventReference, ExportState, ExportStatus, ExtraStatus, FailoverSummary,
    MysqlClusterStatus, QuarantineStatus, RebuildState, RebuildStatus, SemiSyncStatus, ServerStatus, WorkloadStatus,
};

/// Default MySQL port.
pub const MYSQL_PORT: u16 = 3306;

pub(crate) fn mysql_port() -> u16 {
    MYSQL_PORT
}

/// Configuration of one MySQL replication cluster.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "mysql.baton.dev",
    version = "v1alpha1",
    kind = "MysqlCluster",
    plural = "mysqlclusters",
    shortname = "myc",
    category = "baton",
    namespaced,
    derive = "PartialEq",
    doc = "A MySQL replication cluster that Baton keeps writable by failing over when the primary fails. Baton creates the servers (instances), manages existing ones (servers or podSelector), or both.",
    status = "MysqlClusterStatus",
    scale(spec_replicas_path = ".spec.instances.count", status_replicas_path = ".status.rollout.count", label_selector_path = ".status.rollout.selector"),
    validation = ("!has(self.spec.instances) || self.metadata.name.matches('^[a-z]([-a-z0-9]{0,46}[a-z0-9])?$')", "with spec.instances, metadata.name must start with a letter, contain no dots and have at most 48 characters, because it is the name of a Service"),
    validation = ("self.metadata.name.size() <= 52", "metadata.name must not be longer than 52 characters, because it is part of the names of Services, MysqlFailovers and Jobs"),
    validation = ("has(self.spec.restore) || !has(oldSelf.spec.restore) || has(oldSelf.status) && has(oldSelf.status.restore)", "restore cannot be removed before it has finished, because the cluster would start empty; correct it, or delete the MysqlCluster"),
    validation = ("has(self.spec.standby) || !has(oldSelf.spec.standby) || has(oldSelf.status) && has(oldSelf.status.standby) && oldSelf.status.standby.phase == 'Primary'", "standby can be removed only from the primary side; promote the cluster first, or delete it"),
    validation = ("has(self.spec.__import__) ? has(oldSelf.spec.__import__) : !has(oldSelf.spec.__import__) || has(oldSelf.status) && has(oldSelf.status.standby) && oldSelf.status.standby.phase == 'Primary'", "import can be set only on a new cluster, and removed only after its promotion"),
    printcolumn(name = "Primary", type_ = "string", json_path = ".status.primary"),
    printcolumn(name = "Servers", type_ = "string", json_path = ".status.answering", description = "Number of servers that respond to probes, out of all known servers"),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type==\"Ready\")].status"),
    printcolumn(name = "Failover-Ready", type_ = "string", json_path = ".status.conditions[?(@.type==\"FailoverReady\")].status", description = "Whether a failover would succeed now; the FailoverReady condition gives details, including possible data loss"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[?(@.type==\"Ready\")].reason", priority = 1),
    printcolumn(name = "Epoch", type_ = "integer", json_path = ".status.epoch"),
    printcolumn(name = "Last-Failover", type_ = "date", json_path = ".status.lastFailoverTime", description = "Start of the last failover that promoted a server; switchovers do not count"),
    printcolumn(name = "Instances", type_ = "string", json_path = ".status.rollout.ready", description = "Number of working instances, out of spec.instances.count"),
    printcolumn(name = "Progress", type_ = "string", json_path = ".status.rollout.progress", description = "Current step of creating, scaling or updating the instances"),
    printcolumn(name = "Side", type_ = "string", json_path = ".status.standby.phase", priority = 1, description = "Role of a cluster with spec.standby or spec.import"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
)]
#[serde(rename_all = "camelCase", remote = "Self")]
#[schemars(!remote)]
#[x_kube(validation = ("has(self.servers) != has(self.podSelector) || has(self.instances) && !has(self.servers)", "exactly one of servers and podSelector must be set, unless Baton creates all servers (instances)"))]
#[x_kube(validation = ("has(self.credentials) || !has(self.servers) && !has(self.podSelector)", "servers and podSelector require credentials"))]
#[x_kube(validation = ("!(has(self.durability.acks) || has(self.durability.zones)) || (has(self.durability.mode) ? self.durability.mode == 'SemiSync' : has(self.instances) && !has(self.servers) && !has(self.podSelector) && self.instances.count > 2)", "durability.acks and durability.zones require durability.mode SemiSync"))]
#[x_kube(validation = ("!has(self.instances) || has(self.servers) || has(self.podSelector) || self.instances.count < 1 || (has(self.durability.mode) ? self.durability.mode != 'SemiSync' : self.instances.count <= 2) || self.instances.count > (has(self.durability.acks) ? self.durability.acks : 1)", "with durability.mode SemiSync, instances.count must be greater than durability.acks"))]
#[x_kube(validation = ("!has(self.failover.rebuild) || self.failover.rebuild != 'Clone' || ((has(self.failover.export) || has(self.instances)) && self.failover.oldPrimary == 'Rejoin')", "failover.rebuild Clone requires failover.oldPrimary Rejoin and failover.export, which exports errant transactions before the clone overwrites them"))]
#[x_kube(validation = ("!has(oldSelf.instances) || (has(self.instances) ? self.port == oldSelf.port : oldSelf.instances.stopped)", "port cannot change while instances is set, and instances can be removed only after instances.stopped was set to true"))]
#[x_kube(validation = ("!has(self.podSelector) || (has(self.podSelector.matchLabels) && size(self.podSelector.matchLabels) > 0) || (has(self.podSelector.matchExpressions) && size(self.podSelector.matchExpressions) > 0)", "podSelector must not be empty: it would select every pod of the namespace"))]
#[x_kube(validation = ("!has(self.servers) || self.servers.exists(s, !has(s.promotion) || s.promotion != 'MustNot')", "at least one server must have a promotion rule other than MustNot"))]
#[x_kube(validation = ("!has(self.promotion) || !has(self.promotion.maxLag) || has(self.promotion.lagQuery)", "promotion.maxLag requires promotion.lagQuery"))]
#[x_kube(validation = ("!has(self.routing) || !has(self.routing.dns) || has(self.routing.dns.name) || has(self.domain) || has(self.queries) && has(self.queries.domain)", "routing.dns requires routing.dns.name or spec.domain, or else queries.domain"))]
#[x_kube(validation = ("!has(self.routing) || has(self.instances) && !has(self.servers) && !has(self.podSelector) || (has(self.routing.primaryService) || !has(self.routing.primaryServiceOptions)) && (has(self.routing.replicaService) || !has(self.routing.replicaServiceOptions))", "routing.primaryServiceOptions requires routing.primaryService, and routing.replicaServiceOptions requires routing.replicaService"))]
#[x_kube(validation = export::key_rule())]
#[x_kube(validation = backup::newly("has(self.instances) && has(self.instances.initSql) && size(self.instances.initSql) > 0 && (has(self.servers) || has(self.podSelector))", "instances.initSql cannot be combined with servers or podSelector, because the instances clone those servers; remove it, and run the scripts with kubectl baton sql"))]
#[x_kube(validation = ("!has(self.backup) || has(self.backup.image) || has(self.instances)", "backup.image is required without instances; set it to a MySQL image with the version of the servers"))]
#[x_kube(validation = ("!has(self.restore) || has(self.instances) && !has(self.servers) && !has(self.podSelector)", "restore requires instances, without servers or podSelector"))]
#[x_kube(validation = ("!has(self.restore) || has(oldSelf.restore)", "restore cannot be added to an existing cluster; create a new MysqlCluster with another name"))]
#[x_kube(validation = ("!has(self.backup) || !has(self.backup.autoRestore) || !self.backup.autoRestore || has(self.instances)", "backup.autoRestore requires instances"))]
#[x_kube(validation = ("!has(self.standby) && !has(self.__import__) || has(self.instances) && !has(self.servers) && !has(self.podSelector)", "standby and import require instances, and neither servers nor podSelector"))]
#[x_kube(validation = ("!has(self.__import__) || !has(self.standby) && !has(self.restore)", "import cannot be combined with standby or restore"))]
#[x_kube(validation = ("!has(self.routing) || !has(self.routing.proxy) || has(self.routing.primaryService) || has(self.instances) && !has(self.servers) && !has(self.podSelector)", "routing.proxy requires routing.primaryService"))]
#[x_kube(validation = ("self.discovery.addresses != 'Resolve'", "discovery.addresses Resolve is not supported yet; list the servers by IP address"))]
#[x_kube(validation = ("self.failover.detachLost", "failover.detachLost false is not supported yet: replicas that cannot replicate from the new primary always keep their receiver threads stopped"))]
pub struct MysqlClusterSpec {
    /// Name of the cluster in hook variables and in the orchestrator-compatible API. Must be unique in the namespace: a
    /// second MysqlCluster with the same name is not managed and reports DuplicateClusterName. Default: the result of
    /// queries.clusterName, or else metadata.name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    #[x_kube(validation = ("self.matches('^[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9])?$')", "clusterName must consist of letters, digits, dots, underscores and dashes, and start and end with a letter or digit"))]
    pub cluster_name: Option<String>,

    /// DNS name that applications use to reach the primary, for example shop.db.example. Baton passes it to hooks and
    /// uses it as the default for routing.dns.name, but does not connect to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = ("self.matches('^[A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9])?([.][A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9])?)*[.]?$')", "domain must be a DNS name"))]
    pub domain: Option<String>,

    /// Further DNS names that routing.dns points at the primary.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(min = 1, max = 253)))]
    pub other_domains: Vec<String>,

    /// MySQL servers that Baton creates and runs. Beside servers or podSelector, the instances join those servers as
    /// replicas, so that a switchover can move the database into Kubernetes. Requires instances.enabled in the Helm
    /// chart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instances: Option<Instances>,

    /// Repository for backups and the continuous binary log archive. Baton takes the first backup at once; a
    /// MysqlBackupSchedule adds more. Requires backups.enabled in the Helm chart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<Backup>,

    /// Repository from which a new cluster gets its data. It can be corrected until the restore has succeeded, and has
    /// no effect afterwards. status.restore shows the outcome.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<Restore>,

    /// Pairs this cluster with another one, for example in another region. One side is the primary, and the other
    /// follows it and serves reads. Each side names the other as its source. Requires instances.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby: Option<Box<standby::Standby>>,

    /// Copies a running MySQL server that Baton cannot clone, such as RDS, and follows it until promote is set. It can
    /// only be set on a new cluster, and requires instances.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub import: Option<Box<standby::Import>>,

    /// Addresses of existing MySQL servers. One is enough if discovery can find the rest. Set either servers or
    /// podSelector.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1, max = 128))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["host".into(), "port".into()]))]
    pub servers: Vec<Server>,

    /// Selects the MySQL pods in this namespace, as an alternative to servers. Each pod is one server, reached at its
    /// pod IP. Zone and region come from the topology.kubernetes.io labels of its node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_selector: Option<LabelSelector>,

    /// MySQL port of the instances, of the selected pods, of discovered servers that report no port, and of the Services that Baton
    /// creates. Does not apply to entries of servers, which have their own port. Default: 3306.
    #[serde(default = "mysql_port")]
    #[schemars(range(min = 1, max = 65535))]
    pub port: u16,

    /// Discovery of servers that are not listed in servers or selected by podSelector.
    #[serde(default)]
    pub discovery: Discovery,

    /// MySQL accounts for Baton's connections and for replication. Required with servers or podSelector. With instances
    /// alone, Baton generates the accounts.
    #[serde(default, skip_serializing_if = "Credentials::is_unset")]
    pub credentials: Credentials,

    /// TLS settings for Baton's connections to MySQL and for the replication channels that it creates.
    #[serde(default)]
    pub tls: Tls,

    /// Rules and limits for choosing a new primary.
    #[serde(default)]
    pub promotion: Promotion,

    /// SQL queries that read metadata, such as a server's zone, from the servers. Each must return one row with one
    /// column. Values set in the spec take precedence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queries: Option<Queries>,

    /// Semi-synchronous replication settings, which decide whether a confirmed commit survives the loss of the primary.
    #[serde(default)]
    pub durability: Durability,

    /// Failure detection settings: probe intervals, timeouts and replication heartbeats.
    #[serde(default)]
    pub detection: Detection,

    /// Failover policy: which failures Baton recovers from automatically, and how it handles the old primary.
    #[serde(default)]
    pub failover: Failover,

    /// Automatic repair of replication problems that need no failover.
    #[serde(default)]
    pub repair: Repair,

    /// Hooks that run as Kubernetes Jobs before or after a failover or switchover. Requires jobs.enabled in the Helm
    /// chart.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub hooks: Vec<Hook>,

    /// Further variables for hooks. The key business_line becomes BATON_VAR_BUSINESS_LINE. A MysqlFleet fills this in
    /// from the columns that its template names.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub variables: BTreeMap<String, String>,

    /// Services, DNS name, proxies and Consul keys that Baton keeps pointed at the primary or the replicas. With
    /// instances alone, the Services NAME and NAME-replicas are the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub routing: Option<Routing>,

    /// If true, Baton keeps monitoring the cluster but starts no automatic action, including failover. A recovery in
    /// progress finishes, and requested switchovers, forced failovers and operations still run. Default: false.
    #[serde(default)]
    pub paused: bool,

    /// Maintenance windows. Baton does not promote, repair or automatically fail over a server under maintenance. An
    /// entry has no effect after its end time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub maintenance: Vec<Maintenance>,
}

impl Default for MysqlClusterSpec {
    fn default() -> Self {
        Self {
            cluster_name: None,
            domain: None,
            instances: None,
            backup: None,
            restore: None,
            standby: None,
            import: None,
            servers: Vec::new(),
            pod_selector: None,
            port: MYSQL_PORT,
            discovery: Discovery::default(),
            credentials: Credentials::default(),
            tls: Tls::default(),
            promotion: Promotion::default(),
            queries: None,
            durability: Durability::default(),
            detection: Detection::default(),
            failover: Failover::default(),
            repair: Repair::default(),
            hooks: Vec::new(),
            variables: BTreeMap::new(),
            other_domains: Vec::new(),
            routing: None,
            paused: false,
            maintenance: Vec::new(),
        }
    }
}

/// A maintenance window for one or more servers.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("self.until < timestamp('9999-01-01T00:00:00Z')", "maintenance must end before the year 9999"))]
pub struct Maintenance {
    /// Servers under maintenance, as host:port. A host without a port means all servers on that host.
    #[schemars(length(min = 1, max = 128), inner(length(min = 1, max = 262)))]
    #[x_kube(validation = (r"self.all(s, s.matches('^([A-Za-z0-9][A-Za-z0-9._-]*(:[0-9]{1,5})?|\\[[0-9A-Fa-f:.]+\\](:[0-9]{1,5})?|[0-9A-Fa-f:.]+)$'))", "maintenance servers must be given as host or host:port, IPv6 addresses with a port as [address]:port"))]
    pub servers: Vec<String>,

    /// End time of the maintenance, in RFC 3339 format.
    pub until: Time,

    /// Reason for the maintenance. Free text.
    #[schemars(length(min = 1, max = 256))]
    pub reason: String,

    /// Person or team responsible for the maintenance. Free text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub owner: Option<String>,
}
