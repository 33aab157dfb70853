//! Decides which binary logs an instance may purge. Performs no IO.

use crate::core::{
    instances::protocol::{Purge, Volume},
    model::{gtid::GtidSet, snapshot::Snapshot},
};

/// Age at which a binary log is purged by default, in seconds.
pub(super) const KEEP_S: u64 = 86_400;

/// Checks whether a volume is so full that binary logs are purged whatever their age.
pub(super) fn is_urgent(volume: Option<Volume>) -> bool {
    lacks_space(volume, 90, 20)
}

/// Checks whether a volume is so full that binary logs are purged even if they have not been archived.
fn is_full(volume: Option<Volume>) -> bool {
    lacks_space(volume, 95, 10)
}

/// The share alone does not decide, because a volume can be a directory on a large disk.
fn lacks_space(volume: Option<Volume>, used_percent: u32, free_gib: u64) -> bool {
    volume.is_some_and(|volume| volume.used_percent() >= used_percent && volume.available < free_gib << 30)
}

/// Returns the request that purges only what every server has executed, or `None` if some server was never probed.
/// `archived` is the GTID set in the cluster's archive, if it has one. Transactions that the archive lacks are kept
/// until the volume is nearly full.
pub(super) fn purge(
    snapshot: &Snapshot,
    volume: Option<Volume>,
    archived: Option<&GtidSet>,
    keep_s: u64,
) -> Option<Purge> {
    let servers = snapshot.servers.values().filter(|state| !state.is_binlog_reader());
    let sets: Option<Vec<GtidSet>> = servers.map(|state| Some(state.last.as_ref()?.executed.clone())).collect();
    let archived = archived.filter(|_| !is_full(volume));
    let common = sets?.into_iter().chain(archived.cloned()).reduce(|common, set| common.intersect(&set))?;
    Some(Purge { replicated: common.to_string(), min_age_s: if is_urgent(volume) { 0 } else { keep_s } })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::{
        model::observation::FailureKind,
        testing::snapshot::{Cluster, addr, transactions},
    };

    #[test]
    fn unreachable_replica_keeps_the_logs_that_it_needs() {
        let purge = |snapshot: &Snapshot, volume, archived| purge(snapshot, volume, archived, 7);
        let mut cluster = Cluster::primary_and_replicas(2);
        cluster.server("r2").observation.executed = transactions(1, 3);
        cluster.look();
        cluster.fail("r2", FailureKind::Refused);
        let mut snapshot = cluster.look();
        let full = Some(Volume { total: 100, available: 5 });
        assert_eq!(
            purge(&snapshot, full, None),
            Some(Purge { replicated: transactions(1, 3).to_string(), min_age_s: 0 })
        );
        assert_eq!(purge(&snapshot, None, None).unwrap().min_age_s, 7);
        let archived = transactions(1, 2);
        assert_eq!(purge(&snapshot, None, Some(&archived)).unwrap().replicated, archived.to_string());
        let urgent = purge(&snapshot, Some(Volume { total: 100, available: 8 }), Some(&archived));
        assert_eq!(urgent, Some(Purge { replicated: archived.to_string(), min_age_s: 0 }));
        assert_eq!(purge(&snapshot, full, Some(&archived)), purge(&snapshot, full, None));
        snapshot.adopt([&addr("new")]);
        assert_eq!(purge(&snapshot, full, None), None);
    }

    /// kind's volumes have the size of the host's disk: <https://github.com/rancher/local-path-provisioner#cons>.
    #[test]
    fn large_disk_with_free_space_keeps_its_logs() {
        let verdicts = [50, 15, 5].map(|free_gib| {
            let volume = Some(Volume { total: 1000 << 30, available: free_gib << 30 });
            (is_urgent(volume), is_full(volume))
        });
        assert_eq!(verdicts, [(false, false), (true, false), (true, true)]);
    }
}
