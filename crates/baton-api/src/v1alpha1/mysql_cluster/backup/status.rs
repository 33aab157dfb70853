//! `status.backup` and `status.restore`.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::v1alpha1::{common::Duration, mysql_backup::RestoreTest};

/// Content of the cluster's repository.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct BackupStatus {
    /// Name of this cluster's directory in the repository, and the value for spec.restore.history.
    pub history: String,

    /// The times to which the cluster can be restored, oldest first; at most 32 ranges. A gap in the archive starts a
    /// new range.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recoverable: Vec<TimeRange>,

    /// The backups in the repository, oldest first; at most the newest 64.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub backups: Vec<StoredBackup>,

    /// Result of the latest restore test.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_test: Option<RestoreTest>,

    /// Expected time for restoring the latest state to one running instance, rounded up, from the rates that backups have
    /// measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected_restore_time: Option<Duration>,

    /// GTIDs that were archived and then lost, in a failover without semi-sync or by a reset. Restores of later times
    /// leave them out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub void_gtids: Option<String>,
}

/// A period to any moment of which the cluster can be restored.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
pub struct TimeRange {
    /// Earliest time.
    pub from: Time,

    /// Latest time. Absent while the archive is current: the range then ends about spec.backup.archive.interval ago.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Time>,
}

/// A backup in the repository.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
pub struct StoredBackup {
    /// ID of the backup, and a value for spec.restore.to.backup.
    pub id: String,

    /// Name of the MysqlBackup that made it.
    pub name: String,

    /// Time after which the backup has no commit.
    pub time: Time,

    /// Size in the repository, in bytes.
    pub bytes: i64,

    /// Reason why restores do not use this backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// Outcome of spec.restore or spec.backup.autoRestore.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RestoreStatus {
    /// Succeeded: the data came from the repository. Skipped: the cluster found volumes with data, or
    /// backup.autoRestore found no backup.
    pub phase: RestorePhase,

    /// Description of the outcome.
    pub message: String,

    /// GTID set of the restored server, which equals the planned one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gtids: Option<String>,
}

/// Outcome of a restore.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestorePhase {
    /// The data came from the repository.
    Succeeded,
    /// The cluster had data already, or has never had a backup.
    Skipped,
}
