//! Metrics of backups and the binary log archive. Only the leader exports them.

use prometheus::{IntGaugeVec, Registry};

use super::{PerCluster, gauge, instances::replace};
use crate::{core::model::id::ClusterKey, telemetry::event::backups::BackupsObserved};

/// Metric families for `spec.backup`.
#[derive(Debug)]
pub(crate) struct BackupMetrics {
    backup_problem: PerCluster<IntGaugeVec>,
    archive_problem: PerCluster<IntGaugeVec>,
    newest_backup: PerCluster<IntGaugeVec>,
    lag: PerCluster<IntGaugeVec>,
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
        })
    }

    /// Sets the gauges of a cluster.
    pub(crate) fn observe(&self, observed: &BackupsObserved<'_>) {
        let BackupsObserved { cluster, backup_problem, archive_problem, newest_backup_s, lag_s } = *observed;
        for (family, reason) in [(&self.backup_problem, backup_problem), (&self.archive_problem, archive_problem)] {
            replace(family, cluster, reason.map(|reason| (reason, 1)).as_slice());
        }
        for (family, value) in
            [(&self.newest_backup, newest_backup_s), (&self.lag, lag_s.and_then(|it| it.try_into().ok()))]
        {
            match value {
                Some(value) => family.with(cluster, &[]).set(value),
                None => family.forget(cluster),
            }
        }
    }

    /// Removes all series of `cluster`.
    pub(crate) fn forget(&self, cluster: &ClusterKey) {
        for family in [&self.backup_problem, &self.archive_problem, &self.newest_backup, &self.lag] {
            family.forget(cluster);
        }
    }
}
