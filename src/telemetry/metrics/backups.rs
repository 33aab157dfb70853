//! Metrics of backups and the binary log archive. Only the leader exports them.

use prometheus::{IntGaugeVec, Registry};

use super::{PerCluster, gauge, instances::replace};
use crate::{
    core::model::id::ClusterKey,
    telemetry::event::backups::{BackupsObserved, RestoreEstimated},
};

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
        for (family, reason) in [(&self.backup_problem, backup_problem), (&self.archive_problem, archive_problem)] {
            replace(family, cluster, reason.map(|reason| (reason, 1)).as_slice());
        }
        set(&self.newest_backup, cluster, newest_backup_s);
        set(&self.lag, cluster, lag_s);
    }

    /// Sets the gauges for the time of a restore.
    pub(crate) fn estimate(&self, estimated: &RestoreEstimated<'_>) {
        set(&self.restore_expected, estimated.cluster, estimated.expected_s);
        set(&self.restore_limit, estimated.cluster, estimated.limit_s);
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

pub(super) fn set(family: &PerCluster<IntGaugeVec>, cluster: &ClusterKey, value: Option<impl TryInto<i64>>) {
    match value.and_then(|value| value.try_into().ok()) {
        Some(value) => family.with(cluster, &[]).set(value),
        None => family.forget(cluster),
    }
}
