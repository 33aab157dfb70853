//! Status of a `MysqlCluster`. It has no values that change continuously, such as lag or probe times, so an idle
//! cluster causes no writes to the API server (I12).

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    backup::status::{BackupStatus, RestoreStatus},
    instances::status::{InstanceStatus, RolloutStatus},
};

/// Observed state of the cluster.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct MysqlClusterStatus {
    /// Value of metadata.generation that this status reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// Effective cluster name: spec.clusterName, the result of spec.queries.clusterName, or metadata.name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_name: Option<String>,

    /// DNS name that applications use to reach the primary, from spec.domain or spec.queries.domain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub domain: Option<String>,

    /// Address of the current primary, as host:port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primary: Option<String>,

    /// Counter that increases with every failover and switchover. A server promoted in a higher epoch supersedes all
    /// earlier primaries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<i64>,

    /// Number of servers that respond to probes, out of all known servers, for example 3/4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answering: Option<String>,

    /// Expected time from the start of a failover to a writable server, in seconds. It is estimated from the
    /// transactions that the replicas have yet to apply and from their apply rates, and is 1 without such a backlog. It
    /// is updated when it has doubled or halved, and is absent if no server would be promoted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected_failover_seconds: Option<i64>,

    /// All known servers, including discovered ones.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["address".into()]))]
    pub servers: Vec<ServerStatus>,

    /// The servers that Baton runs (spec.instances).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub instances: Vec<InstanceStatus>,

    /// Progress of creating, scaling and updating the instances.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<RolloutStatus>,

    /// Backups and the times to which the cluster can be restored (spec.backup).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupStatus>,

    /// Outcome of spec.restore. Until there is one, rollout shows its progress or its problem.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<RestoreStatus>,

    /// Role and lag of a cluster that follows a source (spec.standby, spec.import).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby: Option<super::standby::StandbyStatus>,

    /// The value that standby.id had when spec.standby or spec.import was removed. It is used again with spec.standby.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former_side_id: Option<String>,

    /// Hosts of clients that read a binary log but are not replicas, such as Debezium, canal, mysqlbinlog or Baton's
    /// archiver. They have no effect on a failover. On MariaDB and MySQL 5.6, a replica that Baton has never reached is listed here too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub binlog_readers: Vec<String>,

    /// Replication channels from outside the cluster and scheduled events that run on the primary. Baton moves them to
    /// a new primary. They are persisted here so that an operator that starts during a failover or switchover can still
    /// move them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primary_workload: Option<WorkloadStatus>,

    /// Servers with errant transactions (transactions that the primary lacks), such as a returned old primary or a
    /// replica that a client wrote to. Baton does not promote them, rejoin them or route reads to them until you or
    /// spec.failover.rebuild resolve the difference.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["address".into()]))]
    pub quarantined: Vec<QuarantineStatus>,

    /// Name of the latest MysqlFailover whose old primary Baton began to rebuild (spec.failover.rebuild). Prevents a
    /// second rebuild for the same failover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebuilt: Option<String>,

    /// Problems that Baton currently detects, most urgent first; at most 32.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub analyses: Vec<AnalysisStatus>,

    /// Semi-sync configuration that Baton manages under spec.durability.mode SemiSync. A replica is listed here before
    /// it may send ACKs, so that a failover knows every server that may hold a confirmed commit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub semi_sync: Option<SemiSyncStatus>,

    /// Time at which the condition Durable stopped being True. Absent while it is True, and if it never was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub durable_until: Option<Time>,

    /// Values in effect for the settings whose defaults depend on spec.instances, whether or not the spec sets them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub effective: Option<EffectiveSettings>,

    /// Name of the MysqlFailover that made the first primary of a new cluster of instances writable. Nothing had
    /// failed, so it is not shown as lastFailover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_start: Option<String>,

    /// Summary of the most recent failover or switchover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_failover: Option<FailoverSummary>,

    /// Start of the most recent failover that promoted a server. Switchovers do not count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_failover_time: Option<Time>,

    /// Summary of the most recent switchover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_switchover: Option<FailoverSummary>,

    /// Ready: clients can write to the primary. FailoverReady: a failover would succeed now. Replicating: all replicas
    /// replicate. Durable: semi-sync protects confirmed commits. Writable: the primary accepts writes. Paused:
    /// automatic actions are off. TlsVerified: server certificates are verified. Reconciling: a recovery is in
    /// progress. Stalled: the spec or a route cannot be applied. SpecWarning: part of the spec does not have its
    /// intended effect. UpToDate: all instances work and match the spec. BackedUp: a current backup exists. Archiving:
    /// new transactions reach the repository. ProxyReady: the primary Service points to all pods of Baton's proxy.
    /// StandbyReady: the standby follows the primary side; a standby itself is Ready while it serves reads.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

/// Values in effect for the settings whose defaults depend on spec.instances.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct EffectiveSettings {
    /// Value of spec.durability.mode. Auto becomes AsFound if spec.failover.mode is DetectOnly.
    pub durability_mode: String,

    /// Value of spec.detection.tier.
    pub detection_tier: String,

    /// Value of spec.detection.replicationSettings.
    pub replication_settings: String,

    /// Value of spec.failover.readOnlyPrimary.
    pub read_only_primary: String,

    /// Value of spec.failover.rebuild.
    pub rebuild: String,
}

/// The primary's scheduled events and its replication channels from outside the cluster.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct WorkloadStatus {
    /// Epoch in which this workload was last observed on a writable primary. A value below status.epoch means that
    /// Baton is still moving it to the new primary.
    pub epoch: i64,

    /// Sources outside the cluster that the primary replicates from, as host:port.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub feeds: Vec<String>,

    /// Whether event_scheduler is ON.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub event_scheduler: bool,

    /// Events with status ENABLED; at most 500.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub enabled_events: Vec<EventReference>,

    /// Events with status DISABLED; at most 500.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub disabled_events: Vec<EventReference>,
}

/// A MySQL scheduled event.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct EventReference {
    /// Schema that contains the event.
    pub schema: String,

    /// Name of the event.
    pub name: String,
}

/// Observed state of one server.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct ServerStatus {
    /// Address of the server, as host:port.
    pub address: String,

    /// True if the server was found by discovery, and is neither listed in spec.servers nor selected by
    /// spec.podSelector.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub discovered: bool,

    /// Role in the topology: Primary, Replica, IntermediatePrimary (a replica with replicas of its own), CoPrimary
    /// (replicates to and from the primary), Detached (has no source in this cluster) or Unknown.
    pub role: String,

    /// Address of the server's replication source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,

    /// MySQL or MariaDB version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,

    /// Effective promotion rule: Must, Prefer, Neutral, PreferNot or MustNot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promotion: Option<String>,

    /// Display name, from spec.queries.serverAlias.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alias: Option<String>,

    /// Environment, from spec.queries.environment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub environment: Option<String>,

    /// Zone (failure domain) of the server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,

    /// Region of the server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,

    /// Result of Baton's probes: Answering, Unreachable or Unknown.
    pub state: String,

    /// True if Baton has connected to the server with TLS. It then never connects in plaintext, unless tls.mode is
    /// Disabled.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tls: bool,

    /// True if the server is under maintenance.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub maintenance: bool,

    /// True if the server is not the primary, and does not replicate or does not respond. The condition Replicating is
    /// then False.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub not_replicating: bool,

    /// Descriptions of the server's current problems.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<String>,
}

/// A server with errant transactions.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct QuarantineStatus {
    /// Address of the server, as host:port.
    pub address: String,

    /// Name of the MysqlFailover that replaced this server as the primary. Absent if the server was a replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub record: Option<String>,

    /// The errant transactions. Absent while their set may still grow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub extra: Option<ExtraStatus>,

    /// Whether a client may have seen the errant transactions commit. Impossible: it is proven that no commit was
    /// confirmed to a client. Possible: review the transactions before you rebuild the server.
    pub acknowledged: AcknowledgedStatus,

    /// Explanation of the value of acknowledged.
    pub reason: String,

    /// Progress of exporting the errant transactions, if spec.failover.export is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub export: Option<ExportStatus>,

    /// Progress of rebuilding the server with CLONE INSTANCE, if spec.failover.rebuild is Clone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebuild: Option<RebuildStatus>,

    /// Commands to inspect and save the errant transactions and to rebuild the server manually, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub instructions: Vec<String>,
}

/// The errant transactions of one server.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ExtraStatus {
    /// Number of errant transactions. On MariaDB this is an upper bound, because the servers of a GTID domain share one
    /// sequence.
    pub count: i64,

    /// GTID set of the errant transactions. On MariaDB the format is domain-server:first-last. Omitted if longer than
    /// 4096 bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub set: Option<String>,
}

/// Progress of an export of errant transactions.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ExportStatus {
    /// State of the export: Pending, Running, Succeeded or Failed.
    pub state: ExportState,

    /// Name of the export Job. To retry a failed export, delete the Job. An instance exports to its own volume
    /// without a Job, and this name then only identifies the export.
    pub job: String,

    /// Location of the exported binary log: CLAIM/FILE on a PersistentVolumeClaim, or `s3://BUCKET/KEY`.
    pub place: String,

    /// Error message of a failed export.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// State of an export of errant transactions.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExportState {
    /// The export Job has not been created or has not started yet.
    Pending,
    /// The export Job is running.
    Running,
    /// The transactions were exported.
    Succeeded,
    /// The export failed.
    Failed,
}

/// Progress of rebuilding a server with `CLONE INSTANCE`.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct RebuildStatus {
    /// Waiting: a precondition is not met. Running: the clone is in progress; Baton persists this state before it
    /// changes the server. Failed: manual action is needed, and if began is set, the server may have lost its data. To
    /// retry, set spec.failover.rebuild to Never and back to Clone.
    pub state: RebuildState,

    /// Address of the server that the data is cloned from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub donor: Option<String>,

    /// server_uuid of the server being rebuilt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_uuid: Option<String>,

    /// GTID set of the server's errant transactions when the rebuild began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub extra: Option<String>,

    /// Start time of the rebuild. If absent, the server has not been changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub began: Option<Time>,

    /// Unmet precondition, or the reason for the failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// State of a rebuild.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum RebuildState {
    /// A precondition is not met.
    Waiting,
    /// The clone is in progress.
    Running,
    /// Manual action is needed. If `began` is set, the server may have lost its data. To retry, set `failover.rebuild`
    /// to `Never` and back to `Clone`.
    Failed,
}

/// Whether the commit of an errant transaction may have been confirmed to a client.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgedStatus {
    /// Proven not to have been confirmed to any client.
    Impossible,
    /// May have been confirmed to a client.
    Possible,
}

/// The persisted semi-sync configuration of the cluster.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct SemiSyncStatus {
    /// Address of the primary that this configuration applies to.
    pub source: String,

    /// Minimum number of semi-sync ACKs that a commit on the primary waits for.
    pub acks: u32,

    /// Addresses of the replicas that may send semi-sync ACKs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ackers: Vec<String>,

    /// server_uuid by address, for servers that are pods. Identifies a pod that was recreated with a new IP address.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub uuids: BTreeMap<String, String>,

    /// State of durability.mode Auto.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto: Option<Box<AutoStatus>>,

    /// server_uuid of the servers on which Baton may have persisted super_read_only.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub persisted_read_only: Vec<String>,
}

impl SemiSyncStatus {
    /// Checks whether Baton has changed settings that it must restore when it stops managing the servers.
    pub fn has_changes(&self) -> bool {
        self.auto.is_some() || !self.persisted_read_only.is_empty()
    }
}

/// State of durability.mode Auto.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct AutoStatus {
    /// True if every commit that source has confirmed is on one of the ackers. It counts only if epoch equals
    /// status.epoch. Otherwise the primary is alone, and is not replaced automatically.
    pub protected: bool,

    /// Epoch to which status.semiSync applies.
    pub epoch: u64,

    /// Number of writes of status.semiSync.
    pub revision: u64,

    /// Semi-sync settings from before Baton's first change, which it restores when it stops managing them.
    pub found: FoundSettings,
}

/// Semi-sync settings of a cluster.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct FoundSettings {
    /// rpl_semi_sync_source_enabled on the primary.
    pub enabled: bool,

    /// True if rpl_semi_sync_source_wait_point was AFTER_SYNC.
    pub after_sync: bool,

    /// rpl_semi_sync_source_timeout, in milliseconds.
    pub timeout_ms: u64,

    /// rpl_semi_sync_source_wait_for_replica_count.
    pub wait_count: u32,

    /// rpl_semi_sync_source_wait_no_replica.
    pub wait_no_replica: bool,

    /// Addresses of the servers with rpl_semi_sync_replica_enabled.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ackers: Vec<String>,
}

/// A problem that Baton has detected.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct AnalysisStatus {
    /// Problem code, for example DeadPrimary. docs/analyses.md explains each code.
    pub code: String,

    /// Address of the affected server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,

    /// Time when the problem was first reported.
    pub since: Time,

    /// Description of the problem.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
}

/// Summary of a failover or switchover.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct FailoverSummary {
    /// Name of the MysqlFailover that has the details.
    pub record: String,

    /// Start time.
    pub time: Time,

    /// Phase of that MysqlFailover, for example Succeeded.
    pub phase: String,

    /// Address of the old primary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,

    /// Address of the new primary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
}
