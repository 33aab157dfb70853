//! `MysqlBackup`: one physical backup of a cluster.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::v1alpha1::common::Duration;

/// Label on a `MysqlBackup` that Baton created: the name of its schedule, or empty if the cluster had no usable backup.
pub const LABEL_SCHEDULE: &str = "mysql.baton.dev/schedule";

/// The cluster to back up, and how the backup is verified.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "mysql.baton.dev",
    version = "v1alpha1",
    kind = "MysqlBackup",
    plural = "mysqlbackups",
    shortname = "myb",
    category = "baton",
    namespaced,
    derive = "PartialEq",
    doc = "One backup of a MysqlCluster into the repository of its spec.backup. Deleting this object cancels a running backup, and never deletes a finished one.",
    status = "MysqlBackupStatus",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterName"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Test", type_ = "string", json_path = ".status.test.result"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.message")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("self == oldSelf", "the spec is immutable; create a new MysqlBackup"))]
#[x_kube(validation = ("!has(self.testOnly) || !has(self.restoreOnly)", "at most one of testOnly and restoreOnly can be set"))]
pub struct MysqlBackupSpec {
    /// Name of the MysqlCluster in this namespace.
    #[schemars(length(min = 1, max = 52), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub cluster_name: String,

    /// Start (default): a server must start from the copy, and the uploaded objects are read back. Restore: Baton also
    /// downloads the backup, runs CHECK TABLE on every table, and compares it with the backup before and the archive.
    #[serde(default)]
    pub verify: Verify,

    /// If true, retention never deletes this backup. Default: false.
    #[serde(default)]
    pub keep: bool,

    /// Time after which the backup fails if it is still running. Default: 24h, which counts only from the last progress.
    #[serde(default = "timeout")]
    #[x_kube(validation = ("self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$') && duration(self) >= duration('1m')", "timeout must be at least 1m"))]
    pub timeout: Duration,

    /// If set, Baton makes no backup, and tests the restore of this moment. {} means the end of the archive. A backup is
    /// also compared with the one before it and the archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub test_only: Option<TestTarget>,

    /// If set, Baton makes no backup, and copies a table or a database from the repository into the running cluster. It
    /// deletes no rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_only: Option<RestoreOnly>,
}

impl MysqlBackupSpec {
    /// Returns the spec of a backup with the default settings.
    pub fn new(cluster_name: String) -> Self {
        Self {
            cluster_name,
            verify: Verify::default(),
            keep: false,
            timeout: timeout(),
            test_only: None,
            restore_only: None,
        }
    }
}

/// The table or database to bring back.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct RestoreOnly {
    /// Name of the database at the restored moment.
    #[schemars(length(min = 1, max = 64))]
    pub database: String,

    /// Name of the table. Default: all tables of the database.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub table: Option<String>,

    /// Database that gets the tables, for example shop_restored. Baton creates it if it does not exist.
    #[schemars(length(min = 1, max = 64))]
    pub into: String,

    /// If set, the restored tables replace those with the same names in into, and take over their foreign keys and
    /// triggers. The replaced tables move to this database, for example shop_replaced. Default: a name must be free.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub keep_replaced_in: Option<String>,

    /// The moment to restore. {} means the end of the archive. Default: just before the last drop or truncation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<TestTarget>,
}

/// The moment to restore.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("[has(self.time), has(self.beforeGtid), has(self.backup)].filter(x, x).size() <= 1", "at most one of time, beforeGtid and backup can be set"))]
pub struct TestTarget {
    /// Time in RFC 3339 format, for example 2027-01-05T09:30:00Z.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 40), extend("format" = "date-time"))]
    pub time: Option<String>,

    /// GTID of the first transaction to leave out, as UUID:NUMBER.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 38, max = 100))]
    pub before_gtid: Option<String>,

    /// ID of a backup, or the name that its MysqlBackup had.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub backup: Option<String>,
}

/// Returns the default of `spec.timeout`.
pub fn timeout() -> Duration {
    Duration::from_ms(24 * 3_600_000)
}

/// The proof that a backup needs before it counts.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Verify {
    /// A server starts from the copy.
    #[default]
    Start,
    /// The backup is restored from the repository and checked.
    Restore,
}

/// Progress and result of the backup.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct MysqlBackupStatus {
    /// Value of metadata.generation that this status reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// Pending, Running, Succeeded, Failed, or Expired once the backup is no longer in the repository.
    #[serde(default)]
    pub phase: BackupPhase,

    /// Current step, result, or the reason for waiting or failing.
    #[serde(default)]
    pub message: String,

    /// Time at which Baton created the Job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_time: Option<Time>,

    /// Time at which the backup succeeded or failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completion_time: Option<Time>,

    /// The cluster's directory in the repository, and the value for spec.restore.history.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<String>,

    /// ID of the backup in the repository, and a value for spec.restore.to.backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,

    /// Size in the repository, in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<i64>,

    /// Result of the restore test, with spec.verify Restore or spec.testOnly.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub test: Option<RestoreTest>,

    /// True if this object makes no backup, because it has spec.testOnly or spec.restoreOnly.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub test_only: bool,

    /// Ready (the backup has succeeded), Reconciling (it is waiting or running) and Stalled (it has failed).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

/// Phase of a backup.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum BackupPhase {
    /// The backup waits for its cluster or for another backup.
    #[default]
    Pending,
    /// The Job exists.
    Running,
    /// The backup is verified and in the repository.
    Succeeded,
    /// No backup was made.
    Failed,
    /// The backup succeeded, and is no longer in the repository.
    Expired,
}

/// Result of restoring a backup and the archive as a test.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
pub struct RestoreTest {
    /// Passed or Failed.
    pub result: TestResult,

    /// Time at which the test ended.
    pub time: Time,

    /// Extent of the test, or the reason why it failed.
    pub message: String,
}

/// Outcome of a restore test.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum TestResult {
    /// The restored server has intact tables, the planned GTID set and the expected data.
    Passed,
    /// The backup or the archive could not be restored.
    Failed,
}
