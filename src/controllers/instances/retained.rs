//! Decides how long the claim of a removed instance is kept. Performs no IO.

use baton_client::records::translate::recovery_of;
use jiff::{SignedDuration, Timestamp};

use super::{observe::Observed, spec::Cluster};
use crate::{
    core::{
        diagnose::quarantine::doubt_of_record,
        failover::recovery::{Loss, Recovery},
        instances::{
            cause::Cause,
            state::{Instance, State},
        },
    },
    v1alpha1::{MysqlFailover, mysql_cluster::AcknowledgedStatus},
};

/// Time for which a claim is kept if it cannot have the only copy of a confirmed commit.
const KEEP: SignedDuration = SignedDuration::from_hours(7 * 24);
/// Maximum number of retained claims that have an expiry time.
const EXPIRING_MAX: usize = 2;
/// Time by which a failover can begin before the status records the fault of the instance that caused it.
const DETECTION: SignedDuration = SignedDuration::from_secs(60);

/// Returns the time at which an instance's claim may be deleted, or `None` if the claim may have the only copy of a
/// confirmed commit. That is ruled out only if commits wait for a semi-sync ACK, and no failover or switchover has lost
/// a confirmed commit.
pub(super) fn expiry(
    cluster: &Cluster,
    state: &State,
    instance: &Instance,
    records: &[MysqlFailover],
    now: Timestamp,
) -> Option<Timestamp> {
    let durable = state.acks() > 0 && state.primary().is_some_and(|it| it.wait_count >= state.acks());
    let quarantined = &cluster.status.quarantined;
    let unconfirmed = quarantined.iter().all(|entry| entry.acknowledged == AcknowledgedStatus::Impossible);
    let address = instance.pod.as_ref().and_then(|pod| Some(pod.address.as_ref()?.to_string()));
    let judged =
        instance.server.as_ref().is_none_or(|server| server.errant.is_none() && (server.redundant || !server.responds))
            || quarantined.iter().any(|entry| Some(&entry.address) == address.as_ref());
    let known = instance.record.revision.is_some();
    let whole = |record: &MysqlFailover| recovery_of(record).map_or(record.status.is_none(), |it| lost_nothing(&it));
    let lossless = records.iter().all(whole) && covers_fault(cluster, instance, records, now);
    (durable && unconfirmed && judged && known && lossless && !may_have_failed_a_rewind(instance)).then(|| now + KEEP)
}

/// The check of a rewind fails if the server had committed a transaction that the primary lacks. Without a report, that
/// cannot be told from another loss of the data.
fn may_have_failed_a_rewind(instance: &Instance) -> bool {
    let has_lost_data = matches!(instance.last_fault, Some((Cause::DataLost, _)));
    instance.report.as_ref().map_or(has_lost_data, |report| report.rewind.has_failed)
}

fn lost_nothing(record: &Recovery) -> bool {
    let planned = record.cause.is_switchover() || record.cause.reopens();
    let complete = record.consent.is_none() && matches!(record.lost, None | Some(Loss::None));
    !record.phase.promoted() || planned && complete || doubt_of_record(record).is_none()
}

/// Checks that each epoch has its `MysqlFailover`, back to one that began before the instance's fault.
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

/// Returns the numbers of the retained claims to delete now. If a ResourceQuota keeps a new instance from getting its
/// claim, returns every claim that has an expiry time.
pub(super) fn expired(observed: &Observed, quota_exceeded: bool, now: Timestamp) -> Vec<u32> {
    let retained = observed.claims.iter().filter(|(_, it)| it.state.retained.is_some() && !it.state.claim.deleting);
    let mut expiring: Vec<_> = retained.filter_map(|(number, it)| Some((it.state.delete_after?, *number))).collect();
    expiring.sort_unstable();
    let surplus = expiring.len().saturating_sub(if quota_exceeded { 0 } else { EXPIRING_MAX });
    let due = expiring.into_iter().enumerate().filter(|(index, (at, _))| *index < surplus || *at <= now);
    due.map(|(_, (_, number))| number).collect()
}

#[cfg(test)]
mod tests {
    use baton_client::records::translate::{cause_of, status_of};
    use serde_json::json;

    use super::{
        super::{claims, objects, observe::Found, spec::tests::cluster},
        *,
    };
    use crate::core::{
        failover::recovery::Phase,
        instances::state::{Membership, Record},
        testing::record::recovery,
    };

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    /// Returns retained claims, numbered from 1, that expire at these seconds.
    fn retained(expiries: &[Option<i64>]) -> Observed {
        let claim = |expiry: &Option<i64>| {
            let mut annotations = json!({ objects::ANNOTATION_RETAINED: "unreachable" });
            expiry.inspect(|second| annotations[objects::ANNOTATION_DELETE_AFTER] = json!(at(*second).to_string()));
            let claim = serde_json::from_value(json!({ "metadata": { "annotations": annotations } })).unwrap();
            Found { name: String::new(), uid: String::new(), state: claims::state(&claim, at(0)) }
        };
        Observed { claims: (1..).zip(expiries.iter().map(claim)).collect(), ..Observed::default() }
    }

    #[test]
    fn claims_go_when_due_or_surplus_and_never_without_an_expiry() {
        let observed = retained(&[None, Some(30), Some(10), Some(20)]);
        assert_eq!(expired(&observed, false, at(0)), [3]);
        assert_eq!(expired(&observed, false, at(20)), [3, 4]);
        assert_eq!(expired(&observed, true, at(0)), [3, 4, 2]);
    }

    #[test]
    fn promotion_counts_as_lossless_only_if_its_record_proves_it() {
        let mut record = recovery(1, "operator", &"192.0.2.1:3306".parse().unwrap());
        assert!(lost_nothing(&record), "no other server was promoted");
        (record.phase, record.lost) = (Phase::Succeeded, Some(Loss::None));
        assert!(!lost_nothing(&record), "the old primary did not use semi-sync");
    }

    #[test]
    fn each_epoch_since_the_fault_needs_its_record() {
        let record = |epoch: u64, began_s: u64| {
            let mut record = recovery(epoch, "operator", &"192.0.2.1:3306".parse().unwrap());
            record.began_ms = Some(began_s * 1000);
            let spec = json!({ "clusterName": "shop", "cause": cause_of(&record.cause) });
            serde_json::from_value(json!({ "metadata": {}, "spec": spec, "status": status_of(&record) })).unwrap()
        };
        let mut cluster = cluster(&json!({}));
        cluster.status.epoch = Some(3);
        let instance = Instance {
            number: 1,
            record: Record { membership: Membership::Leaving, revision: None, version: None },
            last_fault: Some((Cause::Unschedulable, 100_000)),
            claim: None,
            pod: None,
            report: None,
            server: None,
        };
        let covers = |records: &[MysqlFailover]| covers_fault(&cluster, &instance, records, at(1000));
        assert!(covers(&[record(3, 890), record(2, 500)]));
        assert!(!covers(&[record(3, 890), record(1, 500)]));
        assert!(!covers(&[]));
        assert!(!may_have_failed_a_rewind(&instance));
        assert!(may_have_failed_a_rewind(&Instance { last_fault: Some((Cause::DataLost, 0)), ..instance }));
    }
}
