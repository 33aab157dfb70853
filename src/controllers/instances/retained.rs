//! Decides how long the claim of a removed instance is kept. Performs no IO.

use jiff::{SignedDuration, Timestamp};

use super::{observe::Observed, spec::Cluster};
use crate::{
    api::{MysqlFailover, mysql_cluster::AcknowledgedStatus},
    controllers::failover::records::translate::recovery_of,
    core::instances::state::{Instance, State},
};

/// Time for which a claim without confirmed commits of its own is kept.
const KEEP: SignedDuration = SignedDuration::from_hours(7 * 24);
/// Maximum number of such claims.
const EXPIRING_MAX: usize = 2;

/// Returns the time at which an instance's claim may be deleted, or `None` if it may have the only copy of a confirmed
/// commit. That is excluded only if commits wait for a replica, and every change of the primary has kept them.
pub(super) fn expiry(
    cluster: &Cluster,
    state: &State,
    instance: &Instance,
    records: &[MysqlFailover],
    now: Timestamp,
) -> Option<Timestamp> {
    let durable = state.spec.acks > 0 && state.primary().is_some_and(|it| it.wait_count >= state.spec.acks);
    let quarantined = &cluster.status.quarantined;
    let unconfirmed = quarantined.iter().all(|entry| entry.acknowledged == AcknowledgedStatus::Impossible);
    let address = instance.pod.as_ref().and_then(|pod| Some(pod.address.as_ref()?.to_string()));
    let judged = instance.server.as_ref().is_none_or(|server| server.errant.is_none())
        || quarantined.iter().any(|entry| Some(&entry.address) == address.as_ref());
    let known = instance.record.revision.is_some();
    (durable && unconfirmed && judged && known && records.iter().all(lost_nothing)).then(|| now + KEEP)
}

fn lost_nothing(record: &MysqlFailover) -> bool {
    let Ok(it) = recovery_of(record) else { return record.status.is_none() };
    let complete = it.lossless && it.lost.is_none() && it.consent.is_none() && it.gone_ackers.is_empty();
    !it.phase.promoted() || it.cause.is_switchover() || it.cause.reopens() && it.consent.is_none() || complete
}

/// Returns the retained claims to delete now. If a quota keeps a new instance from getting its claim, that is all which
/// expire at all.
pub(super) fn expired(observed: &Observed, quota_exceeded: bool, now: Timestamp) -> Vec<u32> {
    let retained = observed.claims.iter().filter(|(_, it)| it.state.retained.is_some() && !it.state.claim.deleting);
    let mut expiring: Vec<_> = retained.filter_map(|(number, it)| Some((it.state.delete_after?, *number))).collect();
    expiring.sort_unstable();
    let surplus = expiring.len().saturating_sub(if quota_exceeded { 0 } else { EXPIRING_MAX });
    let due = expiring.into_iter().enumerate().filter(|(index, (at, _))| *index < surplus || *at <= now);
    due.map(|(_, (_, number))| number).collect()
}
