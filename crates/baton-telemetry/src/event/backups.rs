//! Telemetry events for backups and the binary log archive.

use baton_core::model::id::ClusterKey;

use crate::{
    event::{Event, EventType, KubernetesEvent},
    metrics::Metrics,
};

/// The backup controller observed a cluster. Emitting this event sets gauges and logs nothing.
#[derive(Debug, Clone, Copy)]
pub struct BackupsObserved<'a> {
    /// Affected cluster.
    pub cluster: &'a ClusterKey,
    /// Reason of the `BackedUp` condition, if it is false.
    pub backup_problem: Option<&'a str>,
    /// Reason of the `Archiving` condition, if it is false.
    pub archive_problem: Option<&'a str>,
    /// Time of the newest usable backup, in seconds since the Unix epoch.
    pub newest_backup_s: Option<i64>,
    /// Age of the newest completely archived moment, in seconds.
    pub lag_s: Option<u64>,
}

impl Event for BackupsObserved<'_> {
    fn emit(&self, metrics: &Metrics) {
        metrics.backups.observe(self);
    }
}

/// The expected time of a restore is known. Emitting this event sets gauges and logs nothing.
#[derive(Debug, Clone, Copy)]
pub struct RestoreEstimated<'a> {
    /// Affected cluster.
    pub cluster: &'a ClusterKey,
    /// Expected time for restoring the latest state, in seconds.
    pub expected_s: Option<u64>,
    /// Value of `spec.backup.restoreTimeLimit`.
    pub limit_s: Option<u64>,
}

impl Event for RestoreEstimated<'_> {
    fn emit(&self, metrics: &Metrics) {
        metrics.backups.estimate(self);
    }
}

/// This operator replica no longer backs up a cluster. Emitting this event removes the metric series.
#[derive(Debug, Clone, Copy)]
pub struct BackupsForgotten<'a> {
    /// Affected cluster.
    pub cluster: &'a ClusterKey,
}

impl Event for BackupsForgotten<'_> {
    fn emit(&self, metrics: &Metrics) {
        metrics.backups.forget(self.cluster);
    }
}

/// A backup has succeeded or failed.
#[derive(Debug, Clone, Copy)]
pub struct BackupFinished<'a> {
    /// Affected cluster.
    pub cluster: &'a ClusterKey,
    /// Name of the `MysqlBackup`.
    pub backup: &'a str,
    /// Whether the backup is in the repository.
    pub succeeded: bool,
    /// Its result, or the reason why it failed.
    pub message: &'a str,
}

impl Event for BackupFinished<'_> {
    fn emit(&self, _metrics: &Metrics) {
        let Self { cluster, backup, succeeded, message } = *self;
        if succeeded {
            tracing::info!(%cluster, backup, detail = message, "a backup succeeded");
        } else {
            tracing::warn!(%cluster, backup, detail = message, "a backup failed");
        }
    }

    fn kubernetes(&self) -> Vec<KubernetesEvent> {
        let (kind, reason) =
            if self.succeeded { (EventType::Normal, "BackupSucceeded") } else { (EventType::Warning, "BackupFailed") };
        vec![KubernetesEvent::new(kind, reason, "Backup", &format!("{}: {}", self.backup, self.message))]
    }
}

/// The `Archiving` condition has become false, or has another reason.
#[derive(Debug, Clone, Copy)]
pub struct ArchiveProblem<'a> {
    /// Affected cluster.
    pub cluster: &'a ClusterKey,
    /// Reason of the condition.
    pub reason: &'a str,
    /// Message of the condition.
    pub message: &'a str,
}

impl Event for ArchiveProblem<'_> {
    fn emit(&self, _metrics: &Metrics) {
        let Self { cluster, reason, message } = *self;
        tracing::warn!(%cluster, reason, detail = message, "the binary log archive has a problem");
    }

    fn kubernetes(&self) -> Vec<KubernetesEvent> {
        vec![KubernetesEvent::new(EventType::Warning, self.reason, "Archive", self.message)]
    }
}

/// A restore has succeeded, and a user must know something about its data.
#[derive(Debug, Clone, Copy)]
pub struct RestoreWarning<'a> {
    /// Affected cluster.
    pub cluster: &'a ClusterKey,
    /// Text of the warning.
    pub message: &'a str,
}

impl Event for RestoreWarning<'_> {
    fn emit(&self, _metrics: &Metrics) {
        tracing::warn!(cluster = %self.cluster, detail = self.message, "a restore has succeeded with a warning");
    }

    fn kubernetes(&self) -> Vec<KubernetesEvent> {
        vec![KubernetesEvent::new(EventType::Warning, "RestoreWarning", "Restore", self.message)]
    }
}
