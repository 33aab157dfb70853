//! Determines the state of a cluster for which a request was made.

use baton_api::v1alpha1::{Expected, MysqlFailover, mysql_failover::LostRole};
use baton_core::{failover::seen::Seen, model::id::Epoch};
use kube::ResourceExt;

use super::history::{epoch, made_by_baton};

/// Resolution of `metadata.creationTimestamp`, in milliseconds.
const TIMESTAMP_MS: i64 = 1000;

/// Converts `spec.expected`.
///
/// # Errors
/// A message for the user if the primary is not a valid address.
pub fn stated(expected: &Expected) -> Result<Seen, String> {
    let primary = expected.primary.as_deref().map(str::parse).transpose();
    Ok(Seen {
        primary: primary.map_err(|error| format!("spec.expected.primary: {error}"))?,
        epoch: expected.epoch.map(|epoch| Epoch(u64::try_from(epoch).unwrap_or_default())),
    })
}

/// Returns the state for which `request` was made: its `spec.expected`, or else the last epoch before the first recovery
/// that followed its creation. Records of other clusters are ignored.
///
/// # Errors
/// See [`stated`].
pub fn seen(
    request: &impl ResourceExt,
    expected: Option<&Expected>,
    (cluster, records): (&str, &[MysqlFailover]),
) -> Result<Seen, String> {
    if let Some(expected) = expected {
        return stated(expected);
    }
    let created_ms = request.creation_timestamp().map(|time| time.0.as_millisecond());
    let is_later = |record: &&MysqlFailover| {
        promoted_ms(record).zip(created_ms).is_some_and(|(promoted, created)| promoted >= created + TIMESTAMP_MS)
    };
    let own =
        records.iter().filter(|record| record.spec.cluster_name == cluster && record.spec.role == LostRole::Primary);
    let first = own.filter(is_later).map(epoch).min();
    Ok(Seen { primary: None, epoch: first.and_then(|first| first.0.checked_sub(1)).map(Epoch) })
}

/// Returns a time that is not after the promotion in `record`, in Unix milliseconds. It adds a duration to the API
/// server's timestamp, so that the operator's clock has no effect. Only a user's request can have waited before its start.
fn promoted_ms(record: &MysqlFailover) -> Option<i64> {
    let status = record.status.as_ref().filter(|status| status.new_primary.is_some())?;
    let took_ms = status.timings.as_ref().and_then(|timings| timings.writable?.checked_sub(timings.recorded?));
    let started = status.started_at.as_ref().filter(|_| !made_by_baton(record)).map(|time| time.0);
    let began = started.max(record.creation_timestamp().map(|time| time.0))?;
    Some(began.as_millisecond().saturating_add(took_ms.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use baton_api::v1alpha1::MysqlSwitchover;
    use serde_json::json;

    use super::*;

    fn record(cluster: &str, epoch: u64, second: u32, took_ms: u64) -> MysqlFailover {
        serde_json::from_value(json!({
            "metadata": { "name": "record", "creationTimestamp": format!("2026-01-01T00:00:{second}Z") },
            "spec": { "clusterName": cluster, "cause": { "analysis": "DeadPrimary", "server": "a:3306" } },
            "status": { "epoch": epoch, "newPrimary": "b:3306", "timings": { "recorded": 900, "writable": 900 + took_ms } },
        }))
        .unwrap()
    }

    fn epoch_seen(expected: &serde_json::Value, records: &[MysqlFailover]) -> Option<u64> {
        let request: MysqlSwitchover = serde_json::from_value(json!({
            "metadata": { "name": "tonight", "creationTimestamp": "2026-01-01T00:00:20Z" },
            "spec": { "clusterName": "shop", "expected": expected },
        }))
        .unwrap();
        seen(&request, request.spec.expected.as_ref(), ("shop", records)).unwrap().epoch.map(|epoch| epoch.0)
    }

    #[test]
    fn request_without_a_precondition_is_for_the_primary_at_its_creation() {
        let none = json!(null);
        let earlier = [record("shop", 3, 10, 100), record("shop", 4, 20, 100), record("crm", 9, 30, 100)];
        assert_eq!(epoch_seen(&none, &earlier), None, "a script's next request follows within the same second");
        assert_eq!(epoch_seen(&none, &[record("shop", 6, 30, 100), record("shop", 5, 21, 100)]), Some(4));
        assert_eq!(epoch_seen(&none, &[record("shop", 5, 15, 8000)]), Some(4), "created during the failover");
    }

    #[test]
    fn forced_failover_that_waited_in_the_queue_counts_from_its_start() {
        let mut forced = record("shop", 5, 15, 100);
        forced.status.as_mut().unwrap().started_at =
            serde_json::from_value(json!("2026-01-01T00:00:25.000000Z")).unwrap();
        assert_eq!(epoch_seen(&json!(null), &[forced]), Some(4));
    }

    #[test]
    fn precondition_replaces_the_time_of_creation() {
        let later = [record("shop", 5, 30, 100)];
        assert_eq!(epoch_seen(&json!({ "primary": "b:3306" }), &later), None);
        assert_eq!(epoch_seen(&json!({ "epoch": 2 }), &later), Some(2));
    }
}
