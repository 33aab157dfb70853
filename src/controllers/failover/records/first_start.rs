//! Distinguishes the first start of a cluster from an outage.
//!
//! An instance starts read-only, so Baton makes the first primary writable with the same recovery as after a restart.
//! That recovery needs a record and an epoch like any other, but no client has lost anything.

use crate::{
    core::failover::recovery::Recovery,
    k8s::stored_cluster::{StoredCluster, parse_spec},
    v1alpha1::{MysqlFailoverStatus, mysql_failover::status::FailoverPhase},
};

/// Checks whether `recovery` is the first start. The epoch cannot show that, because a restored cluster continues from
/// the epoch in its backup.
pub(super) fn applies(cluster: &StoredCluster, recovery: &Recovery) -> bool {
    let first = cluster.status.as_ref().is_none_or(|it| it.last_failover.is_none() && it.first_start.is_none());
    first && recovery.cause.reopens() && parse_spec(cluster).is_some_and(|spec| spec.has_only_instances())
}

/// Removes the write downtime from the status of a successful first start, and acknowledges it.
pub(super) fn clear_outage(status: &mut MysqlFailoverStatus) {
    if status.phase == Some(FailoverPhase::Succeeded) {
        status.acknowledged = true;
        status.timings.iter_mut().for_each(|timings| timings.writable = None);
    }
}
