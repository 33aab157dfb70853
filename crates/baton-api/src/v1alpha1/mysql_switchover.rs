//! `MysqlSwitchover`: a user's request for a planned change of primary. Each object is executed once.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Expected, common::Duration, mysql_failover::status::HookStatus};

/// Default of `maxWriteBlock`. It is long enough for a busy cluster to switch over, and short enough for its clients to
/// tolerate.
pub const MAX_WRITE_BLOCK: Duration = Duration::from_ms(3000);

/// Cluster, target and limits of the switchover. Immutable.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "mysql.baton.dev",
    version = "v1alpha1",
    kind = "MysqlSwitchover",
    plural = "mysqlswitchovers",
    shortname = "mys",
    category = "baton",
    namespaced,
    derive = "PartialEq",
    doc = "A planned change of the primary of a MysqlCluster. Baton checks preconditions before it changes any server, and rolls back if the switchover fails before the new primary's first write.",
    status = "MysqlSwitchoverStatus",
    selectable = ".spec.clusterName",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterName"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "From", type_ = "string", json_path = ".status.from"),
    printcolumn(name = "To", type_ = "string", json_path = ".status.to"),
    printcolumn(
        name = "Write-Block-Ms",
        type_ = "integer",
        json_path = ".status.writeBlockMs",
        description = "Time for which writes were blocked, in milliseconds"
    ),
    printcolumn(name = "Record", type_ = "string", json_path = ".status.record", priority = 1),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.message", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("self == oldSelf", "spec is immutable; create a new MysqlSwitchover"))]
#[x_kube(validation = ("!has(self.notBefore) || !has(self.deadline) || self.notBefore < self.deadline", "deadline must be after notBefore"))]
#[x_kube(validation = ("(!has(self.notBefore) || self.notBefore < timestamp('9999-01-01T00:00:00Z')) && (!has(self.deadline) || self.deadline < timestamp('9999-01-01T00:00:00Z'))", "notBefore and deadline must be before the year 9999"))]
pub struct MysqlSwitchoverSpec {
    /// Name of the MysqlCluster in this namespace.
    #[schemars(length(min = 1, max = 52), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub cluster_name: String,

    /// Server to promote, as host:port. Default: the replica that a failover would promote.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 3, max = 262),
        regex(pattern = r"^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$")
    )]
    pub to: Option<String>,

    /// If true, Baton only runs the checks and changes nothing. Default: false.
    #[serde(default)]
    pub dry_run: bool,

    /// Maximum time for which writes may be blocked. If the new primary is not ready by then, Baton rolls back and
    /// makes the old primary writable again. Up to 10s of waiting for a slow API server do not count, nor does making the
    /// new primary writable. Default: 3s.
    #[serde(default = "max_write_block")]
    pub max_write_block: Duration,

    /// Earliest start time, in RFC 3339 format. Default: immediately.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_before: Option<Time>,

    /// Time until which failed checks are retried, in RFC 3339 format. After it, the switchover is refused. Default:
    /// checks are retried for 3s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline: Option<Time>,

    /// Reason for the switchover. Free text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub reason: Option<String>,

    /// Name of the requester. Free text, which the audit log marks as unverified.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub requested_by: Option<String>,

    /// State of the cluster that you saw. The switchover is refused if the primary has changed since. Default: the primary at
    /// the creation of this object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected: Option<Expected>,
}

fn max_write_block() -> Duration {
    MAX_WRITE_BLOCK
}

/// Progress and result of the switchover.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct MysqlSwitchoverStatus {
    /// Value of metadata.generation that this status reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// Pending: waiting for notBefore or for the checks to pass. Prepared: all checks passed. Running: in progress.
    /// Succeeded: the new primary accepts writes, or a dry run passed. RolledBack: failed, and the old primary accepts
    /// writes again. Failed: the cluster may have no writable primary; see message. Refused: a check failed, and the
    /// primary was not changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<SwitchoverPhase>,

    /// Address of the old primary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,

    /// Address of the new primary. In a dry run, the server that would be promoted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,

    /// Results of the checks that run before the switchover starts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub checks: Vec<CheckStatus>,

    /// For a dry run: the highest writeBlockMs among the cluster's last five switchovers, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected_write_block_ms: Option<i64>,

    /// Hooks that ran before the switchover started or after it was refused. All other hook runs are listed in the
    /// MysqlFailover named in record.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hooks: Vec<HookStatus>,

    /// Name of the MysqlFailover that records each step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub record: Option<String>,

    /// Time for which writes were blocked, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub write_block_ms: Option<i64>,

    /// Reason why the switchover is waiting, was refused, failed or differs from the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,

    /// Ready (succeeded), Reconciling (in progress) and Stalled (refused, rolled back or failed).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

/// Phase of a switchover.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum SwitchoverPhase {
    /// Waiting for `notBefore` or for the checks to pass. No server has been changed.
    Pending,
    /// All checks passed, and the switchover is about to start.
    Prepared,
    /// The switchover is in progress.
    Running,
    /// The new primary accepts writes. For a dry run: all checks passed.
    Succeeded,
    /// The switchover failed, and the old primary accepts writes again.
    RolledBack,
    /// The switchover failed, and the old primary may not accept writes. A failover follows if it is dead. Otherwise
    /// see the status message.
    Failed,
    /// A check failed, and the primary was not changed.
    Refused,
}

impl SwitchoverPhase {
    /// Checks whether this is a final phase.
    pub fn finished(self) -> bool {
        !matches!(self, Self::Pending | Self::Prepared | Self::Running)
    }
}

/// Result of one check before a switchover.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct CheckStatus {
    /// Name of the check, for example TargetCaughtUp.
    pub name: String,
    /// Whether the check passed.
    pub passed: bool,
    /// Description of what the check found.
    pub detail: String,
}
