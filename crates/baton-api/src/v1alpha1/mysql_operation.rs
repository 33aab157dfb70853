//! `MysqlOperation`: a user's request for one replication operation on one server. Each object is executed once.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Expected, common::Duration, mysql_failover::status::StepStatus};

/// The requested operation and its target server. Immutable.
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
    doc = "A one-time replication operation on a server of a MysqlCluster, such as moving a replica or stopping, starting or repairing replication.",
    status = "MysqlOperationStatus",
    selectable = ".spec.clusterName",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterName"),
    printcolumn(name = "Action", type_ = "string", json_path = ".spec.action"),
    printcolumn(name = "Server", type_ = "string", json_path = ".spec.server"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.message"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("self == oldSelf", "spec is immutable; create a new MysqlOperation"))]
#[x_kube(validation = ("!has(self.source) || self.action in ['Relocate', 'RelocateReplicas']", "source is allowed only for Relocate and RelocateReplicas"))]
#[x_kube(validation = ("has(self.binaryLog) ? self.action in ['PurgeBinaryLogs', 'FlushBinaryLogs'] : self.action != 'PurgeBinaryLogs'", "binaryLog is required for PurgeBinaryLogs, optional for FlushBinaryLogs, and not allowed for other actions"))]
#[x_kube(validation = ("has(self.delay) == (self.action == 'DelayReplication')", "delay is required for DelayReplication, and not allowed for other actions"))]
#[x_kube(validation = ("!has(self.source) || self.source != self.server", "source must differ from server: a server cannot replicate from itself"))]
pub struct MysqlOperationSpec {
    /// Name of the MysqlCluster in this namespace.
    #[schemars(length(min = 1, max = 52), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub cluster_name: String,

    /// Operation to run on server.
    /// Relocate: repoint it to source.
    /// RelocateReplicas: repoint all its replicas to source.
    /// Regroup: make its most advanced replica the source of its other replicas.
    /// MakeCoPrimary: make the primary replicate from it too; it stays read-only.
    /// Detach: apply its relay log, then stop replication and remove its source.
    /// StartReplica, StopReplica, RestartReplica: start, stop or restart replication.
    /// SetReadOnly: make it read-only.
    /// SetWritable: make a read-only primary writable, if no other server can have transactions that it lacks.
    /// EnableSemiSyncSource, DisableSemiSyncSource: set whether commits on the primary wait for semi-sync ACKs.
    /// EnableSemiSyncReplica, DisableSemiSyncReplica: set whether it sends semi-sync ACKs.
    /// SkipTransaction: skip the transaction at which its applier stopped.
    /// InjectEmpty: commit an empty transaction on the primary for each of its errant GTIDs.
    /// ResetErrant: remove its errant GTIDs and all its binary logs; the rows remain.
    /// PurgeBinaryLogs: delete its binary logs before binaryLog.
    /// FlushBinaryLogs: rotate its binary log.
    /// DelayReplication: set its SOURCE_DELAY to delay.
    pub action: OperationAction,

    /// Server to operate on, as host:port.
    #[schemars(
        length(min = 3, max = 262),
        regex(pattern = r"^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$")
    )]
    pub server: String,

    /// New replication source for Relocate and RelocateReplicas, as host:port. Default: the primary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 3, max = 262),
        regex(pattern = r"^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$")
    )]
    pub source: Option<String>,

    /// Name of a binary log, for example binlog.000042. For PurgeBinaryLogs (required): the oldest file to keep. For
    /// FlushBinaryLogs: the file to rotate to, by default the next one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255), regex(pattern = r"^[A-Za-z0-9._-]+\.[0-9]+$"))]
    pub binary_log: Option<String>,

    /// Replication delay for DelayReplication, for example 1h. Rounded up to whole seconds. 0s removes the delay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay: Option<Duration>,

    /// Reason for the operation. Free text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub reason: Option<String>,

    /// Name of the requester. Free text, which the audit log marks as unverified.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub requested_by: Option<String>,

    /// State of the cluster that you saw. The operation is refused if the primary has changed since. Default: the primary at
    /// the creation of this object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected: Option<Expected>,
}

/// A replication operation on one server.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperationAction {
    /// Repoints the server to `source`.
    Relocate,
    /// Repoints all replicas of the server to `source`.
    RelocateReplicas,
    /// Makes the server's most advanced replica the source of its other replicas.
    Regroup,
    /// Makes the primary replicate from the server too. The server stays read-only.
    MakeCoPrimary,
    /// Stops replication and removes the server's source.
    Detach,
    /// Starts replication.
    StartReplica,
    /// Stops replication and keeps the source configured.
    StopReplica,
    /// Restarts replication, so that the receiver reconnects to its source.
    RestartReplica,
    /// Makes the server read-only.
    SetReadOnly,
    /// Makes a read-only primary writable, if no other server can have transactions that it lacks.
    SetWritable,
    /// Makes commits on the primary wait for semi-sync ACKs.
    EnableSemiSyncSource,
    /// Stops commits on the primary from waiting for semi-sync ACKs.
    DisableSemiSyncSource,
    /// Makes the replica send semi-sync ACKs.
    EnableSemiSyncReplica,
    /// Stops the replica from sending semi-sync ACKs.
    DisableSemiSyncReplica,
    /// Skips the transaction at which the applier stopped.
    SkipTransaction,
    /// Commits an empty transaction on the primary for each errant GTID of the server.
    InjectEmpty,
    /// Removes the server's errant GTIDs and all its binary logs.
    ResetErrant,
    /// Deletes the server's binary logs before `binaryLog`.
    PurgeBinaryLogs,
    /// Rotates the server's binary log.
    FlushBinaryLogs,
    /// Sets the replica's `SOURCE_DELAY` to `delay`.
    DelayReplication,
}

/// Progress and result of the operation.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct MysqlOperationStatus {
    /// Value of metadata.generation that this status reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// Running, Succeeded (message lists any exceptions), Failed (started, but not or only partly completed) or Refused
    /// (nothing was changed).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<OperationPhase>,

    /// Reason why the operation failed, was refused, or did not do everything that was requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,

    /// For ResetErrant: the GTIDs that the server must keep. They are persisted before RESET BINARY LOGS AND GTIDS, so
    /// that gtid_purged can be restored if the operation is interrupted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept: Option<KeptStatus>,

    /// Name of the pod of spec.server and spec.source during the operation, by address.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub pods: BTreeMap<String, String>,

    /// Steps executed on the servers, oldest first. Times are relative to the start of the operation.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<StepStatus>,

    /// Ready (succeeded), Reconciling (in progress) and Stalled (failed or refused).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

/// The GTIDs to restore on a server after `ResetErrant` has cleared all of them.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct KeptStatus {
    /// server_uuid of the server that is reset.
    pub server_uuid: String,
    /// GTID set to restore as gtid_purged after the reset.
    pub gtids: String,
}

/// Phase of an operation.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperationPhase {
    /// The operation is in progress.
    Running,
    /// The operation has completed. The status message lists any exceptions.
    Succeeded,
    /// The operation started, but was not or only partly completed.
    Failed,
    /// The operation was refused before any change.
    Refused,
}
