//! `MysqlOperation`: a person has something done to the replication of a server. One object is one operation, done once.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{common::Duration, mysql_failover::status::StepStatus};

/// What is done, and to which server. Immutable.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "mysql.baton.dev",
    version = "v1alpha1",
    kind = "MysqlOperation",
    plural = "mysqloperations",
    shortname = "myo",
    category = "baton",
    namespaced,
    derive = "PartialEq",
    doc = "Something that is done once to the replication of a server of a MysqlCluster: moved, stopped, started, repaired.",
    status = "MysqlOperationStatus",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterName"),
    printcolumn(name = "Action", type_ = "string", json_path = ".spec.action"),
    printcolumn(name = "Server", type_ = "string", json_path = ".spec.server"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.message"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("self == oldSelf", "spec is immutable: make a new MysqlOperation"))]
#[x_kube(validation = ("!has(self.source) || self.action in ['Relocate', 'RelocateReplicas']", "source is for Relocate and RelocateReplicas"))]
#[x_kube(validation = ("has(self.binaryLog) ? self.action in ['PurgeBinaryLogs', 'FlushBinaryLogs'] : self.action != 'PurgeBinaryLogs'", "binaryLog is for PurgeBinaryLogs, which needs it, and for FlushBinaryLogs"))]
#[x_kube(validation = ("has(self.delay) == (self.action == 'DelayReplication')", "delay is for DelayReplication, which needs it"))]
#[x_kube(validation = ("!has(self.source) || self.source != self.server", "a server cannot replicate from itself"))]
pub struct MysqlOperationSpec {
    /// Name of the MysqlCluster in this namespace.
    #[schemars(length(min = 1, max = 52), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub cluster_name: String,

    /// What is to be done.
    pub action: OperationAction,

    /// The server that it is done to, as host:port.
    #[schemars(
        length(min = 3, max = 262),
        regex(pattern = r"^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$")
    )]
    pub server: String,

    /// The server to replicate from, as host:port. Default: the primary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 3, max = 262),
        regex(pattern = r"^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$")
    )]
    pub source: Option<String>,

    /// The oldest binary log that stays, or the one to go on to; by default that is the next.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255), regex(pattern = r"^[A-Za-z0-9._-]+\.[0-9]+$"))]
    pub binary_log: Option<String>,

    /// How far it is to lag behind, in whole seconds; 0s: not on purpose.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay: Option<Duration>,

    /// Why, for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub reason: Option<String>,

    /// Name of the requester. Free text, which the audit marks as unverified.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub requested_by: Option<String>,
}

/// Something that can be done to the replication of a server.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperationAction {
    /// It replicates from `source`.
    Relocate,
    /// All its replicas do.
    RelocateReplicas,
    /// Its most advanced replica gets the others.
    Regroup,
    /// The primary replicates from it too.
    MakeCoPrimary,
    /// It stops, and forgets its source.
    Detach,
    /// It replicates again.
    StartReplica,
    /// It stops, and keeps its source.
    StopReplica,
    /// It connects to its source anew.
    RestartReplica,
    /// It refuses writes.
    SetReadOnly,
    /// The primary, which refuses writes, accepts them again, once nobody can have more than it.
    SetWritable,
    /// Commits on the primary wait for acknowledgements (semi-sync).
    EnableSemiSyncSource,
    /// They do not.
    DisableSemiSyncSource,
    /// It acknowledges what it receives (semi-sync).
    EnableSemiSyncReplica,
    /// It does not.
    DisableSemiSyncReplica,
    /// It goes on without the transaction at which it stopped.
    SkipTransaction,
    /// The primary gets empty transactions in place of those that only this server has.
    InjectEmpty,
    /// It forgets the GTIDs that only it has, and all its binary logs.
    ResetErrant,
    /// Its binary logs before `binaryLog` are removed.
    PurgeBinaryLogs,
    /// It goes on in a new binary log.
    FlushBinaryLogs,
    /// It applies what it receives after `delay`.
    DelayReplication,
}

/// How far it is.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct MysqlOperationStatus {
    /// The generation of the object that this status is about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// Running, Succeeded, Failed or Refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<OperationPhase>,

    /// Why it is not as it was asked for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,

    /// For `ResetErrant`: what the server keeps, written down before it forgets all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept: Option<KeptStatus>,

    /// Steps that were taken, oldest first; times count from its beginning.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<StepStatus>,

    /// Ready (it succeeded), Reconciling (it is under way) and Stalled (it came to nothing).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

/// What a server is to have after a reset.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct KeptStatus {
    /// Its `server_uuid`.
    pub server_uuid: String,
    /// Its `gtid_purged`.
    pub gtids: String,
}

/// How far an operation is.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperationPhase {
    /// Under way.
    Running,
    /// Everything is as it was asked for, but for what the message says.
    Succeeded,
    /// It was begun, and came to nothing or to a part.
    Failed,
    /// Nothing was done.
    Refused,
}
