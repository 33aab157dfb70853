//! Decides how long the claim of a removed instance is kept. Performs no IO.

use jiff::{SignedDuration, Timestamp};

use super::{observe::Observed, spec::Cluster};
use crate::{
    api::{MysqlFailover, mysql_cluster::AcknowledgedStatus},
    controllers::failover::records::translate::recovery_of,
    core::{
        diagnose::quarantine::doubt_of_record,
        failover::recovery::{Loss, Recovery},
        instances::state::{Instance, State},
    },
};

/// Time for which a claim without confirmed commits of its own is kept.
const KEEP: SignedDuration = SignedDuration::from_hours(7 * 24);
/// Maximum number of such claims.
const EXPIRING_MAX: usize = 2;
/// Time by which a failover can precede the report of its fault.
const DETECTION: SignedDuration = SignedDuration::from_secs(60);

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
    let whole = |record: &MysqlFailover| recovery_of(record).map_or(record.status.is_none(), |it| lost_nothing(&it));
    let lossless = records.iter().all(whole) && covers_fault(cluster, instance, records, now);
    (durable && unconfirmed && judged && known && lossless).then(|| now + KEEP)
}

fn lost_nothing(record: &Recovery) -> bool {
    let planned = record.cause.is_switchover() || record.cause.reopens();
    let complete = record.consent.is_none() && matches!(record.lost, None | Some(Loss::None));
    !record.phase.promoted() || planned && complete || doubt_of_record(record).is_none()
}

/// Checks that each epoch has its record, back to one that began before the instance's fault.
fn covers_fault(cluster: &Cluster, instance: &Instance, records: &[MysqlFailover], now: Timestamp) -> bool {
    let fault_ms = instance.last_fault.map_or(0, |(_, age_ms)| age_ms.cast_signed());
    let failed_at = now - SignedDuration::from_millis(fault_ms) - DETECTION;
    for epoch in (1..=cluster.status.epoch.unwrap_or_default()).rev() {
        let has_epoch = |record: &&MysqlFailover| recovery_of(record).is_ok_and(|it| it.epoch.0.cast_signed() == epoch);
        match records.iter().find(has_epoch) {
            Some(record) if record.began().is_some_and(|began| began < failed_at) => break,
            Some(_) => {}
            None => return false,
        }
    }
    true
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
