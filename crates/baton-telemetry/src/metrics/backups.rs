//! Metrics of backups and the binary log archive. Only the leader exports them.

use baton_core::model::id::ClusterKey;
use prometheus::{IntGaugeVec, Registry};

use super::{PerCluster, gauge};
use crate::event::backups::{BackupsObserved, RestoreEstimated};

/// Metric families for `spec.backup`.
#[derive(Debug)]
pub(crate) struct BackupMetrics {
    backup_problem: PerCluster<IntGaugeVec>,
    archive_problem: PerCluster<IntGaugeVec>,
    newest_backup: PerCluster<IntGaugeVec>,
    lag: PerCluster<IntGaugeVec>,
    restore_expected: PerCluster<IntGaugeVec>,
    restore_limit: PerCluster<IntGaugeVec>,
}

impl BackupMetrics {
    pub(super) fn new(registry: &Registry) -> Result<Self, prometheus::Error> {
        let add = |name: &str, help: &str, labels: &[&str]| gauge(registry, name, help, labels).map(PerCluster::from);
        let (cluster, reason) = (&["cluster"], &["cluster", "reason"]);
        Ok(Self {
            backup_problem: add("baton_backup_problem", "1 while BackedUp is false for this reason.", reason)?,
            archive_problem: add("baton_archive_problem", "1 while Archiving is false for this reason.", reason)?,
            newest_backup: add("baton_backup_newest_timestamp_seconds", "Time of the newest usable backup.", cluster)?,
            lag: add("baton_archive_lag_seconds", "Age of the newest completely archived moment.", cluster)?,
            restore_expected: add(
                "baton_restore_expected_seconds",
                "Expected time for restoring the latest state.",
                cluster,
            )?,
            restore_limit: add("baton_restore_limit_seconds", "Value of spec.backup.restoreTimeLimit.", cluster)?,
        })
    }

    /// Sets the gauges of a cluster.
    pub(crate) fn observe(&self, observed: &BackupsObserved<'_>) {
        let BackupsObserved { cluster, backup_problem, archive_problem, newest_backup_s, lag_s } = *observed;
        self.backup_problem.flag(cluster, backup_problem);
        self.archive_problem.flag(cluster, archive_problem);
        self.newest_backup.set(cluster, newest_backup_s);
        self.lag.set(cluster, lag_s);
    }

    /// Sets the gauges for the time of a restore.
    pub(crate) fn estimate(&self, estimated: &RestoreEstimated<'_>) {
        self.restore_expected.set(estimated.cluster, estimated.expected_s);
        self.restore_limit.set(estimated.cluster, estimated.limit_s);
    }

    /// Removes all series of `cluster`.
    pub(crate) fn forget(&self, cluster: &ClusterKey) {
        for family in [
            &self.backup_problem,
            &self.archive_problem,
            &self.newest_backup,
            &self.lag,
            &self.restore_expected,
            &self.restore_limit,
        ] {
            family.forget(cluster);
        }
    }
}
