//! `MysqlSwitchover`: a person asks a healthy primary to hand over. One object is one switchover, done once.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{common::Duration, mysql_failover::status::HookStatus};

/// Longest time without writes where nobody says: long enough for a busy cluster, short enough for its clients.
pub const MAX_WRITE_BLOCK: Duration = Duration::from_ms(3000);

/// Which cluster hands over, to whom, and under which conditions. Immutable.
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
    doc = "A planned change of the primary of a MysqlCluster: checked before anything is touched, and taken back if it fails.",
    status = "MysqlSwitchoverStatus",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterName"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "From", type_ = "string", json_path = ".status.from"),
    printcolumn(name = "To", type_ = "string", json_path = ".status.to"),
    printcolumn(
        name = "Write-Block-Ms",
        type_ = "integer",
        json_path = ".status.writeBlockMs",
        description = "Milliseconds in which nobody could write"
    ),
    printcolumn(name = "Record", type_ = "string", json_path = ".status.record", priority = 1),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.message", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("self == oldSelf", "spec is immutable: make a new MysqlSwitchover"))]
#[x_kube(validation = ("!has(self.notBefore) || !has(self.deadline) || self.notBefore < self.deadline", "deadline must be after notBefore"))]
#[x_kube(validation = ("(!has(self.notBefore) || self.notBefore < timestamp('9999-01-01T00:00:00Z')) && (!has(self.deadline) || self.deadline < timestamp('9999-01-01T00:00:00Z'))", "notBefore and deadline must be before the year 9999"))]
pub struct MysqlSwitchoverSpec {
    /// Name of the MysqlCluster in this namespace.
    #[schemars(length(min = 1, max = 52), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub cluster_name: String,

    /// The server to promote, as host:port. Default: the one that a failover would promote.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 3, max = 262),
        regex(pattern = r"^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$")
    )]
    pub to: Option<String>,

    /// Only check whether it could be done now.
    #[serde(default)]
    pub dry_run: bool,

    /// Longest time in which nobody can write. When it is over before the new primary is ready, the old one goes on.
    #[serde(default = "max_write_block")]
    pub max_write_block: Duration,

    /// Not begun before this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_before: Option<Time>,

    /// Checks that fail are repeated until this time; then it is refused. Default: a few seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline: Option<Time>,

    /// Why, for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub reason: Option<String>,

    /// Name of the requester. Free text, which the audit marks as unverified.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub requested_by: Option<String>,
}

fn max_write_block() -> Duration {
    MAX_WRITE_BLOCK
}

/// How far it is.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct MysqlSwitchoverStatus {
    /// The generation of the object that this status is about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// Pending, Prepared, Running, Succeeded, RolledBack, Failed or Refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<SwitchoverPhase>,

    /// The primary that hands over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,

    /// The server that takes over, or would.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,

    /// Everything that was checked before anything was touched.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub checks: Vec<CheckStatus>,

    /// Of a dry run: longest time in which nobody could write in the last five switchovers of the cluster, in
    /// milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected_write_block_ms: Option<i64>,

    /// The hooks that ran for it before it began, or when it was refused, and how each ended. The others are in the record.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hooks: Vec<HookStatus>,

    /// Name of the MysqlFailover that records each step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub record: Option<String>,

    /// How long nobody could write, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub write_block_ms: Option<i64>,

    /// Why it is not as it was asked for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,

    /// Ready (it succeeded), Reconciling (it is under way) and Stalled (it came to nothing).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

/// How far a switchover is.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum SwitchoverPhase {
    /// It waits for its time, or for what the checks tell: nothing was touched.
    Pending,
    /// All checks passed; nothing was done yet.
    Prepared,
    /// Under way.
    Running,
    /// The new primary accepts writes. Of a dry run: it could be done.
    Succeeded,
    /// It failed, and the old primary accepts writes again.
    RolledBack,
    /// It failed, and the old primary may be out of service: a failover follows, or see the message.
    Failed,
    /// A check failed; nothing was touched.
    Refused,
}

impl SwitchoverPhase {
    /// Whether nothing will happen any more.
    #[must_use]
    pub fn finished(self) -> bool {
        !matches!(self, Self::Pending | Self::Prepared | Self::Running)
    }
}

/// One thing that was checked.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct CheckStatus {
    /// What.
    pub name: String,
    /// Whether it holds.
    pub passed: bool,
    /// What was found.
    pub detail: String,
}
