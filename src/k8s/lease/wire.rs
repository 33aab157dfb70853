//! Converts between the election's types and the Kubernetes Lease object. Makes no decisions.

use k8s_openapi::{
    api::coordination::v1::{Lease, LeaseSpec},
    apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta},
    jiff::Timestamp,
};

use crate::core::election::{Claim, Record, Version};

/// Annotation that requests a change of leader. Its value is the current holder's identity, a space, and a substring of
/// the preferred successor's pod name.
pub(super) const HANDOVER_ANNOTATION: &str = "mysql.baton.dev/hand-over";

/// Parses the request for a change of leader into the identity of the holder that should release the Lease and a
/// substring of the successor's pod name.
pub(super) fn handover_request(lease: &Lease) -> Option<(&str, &str)> {
    lease.metadata.annotations.as_ref()?.get(HANDOVER_ANNOTATION)?.split_once(' ')
}

/// Returns the UID and `resourceVersion` of a Lease, or `None` if the response lacks either.
pub(super) fn version(lease: &Lease) -> Option<Version> {
    let (uid, resource) = (lease.metadata.uid.clone()?, lease.metadata.resource_version.clone()?);
    Some(Version { uid, resource })
}

/// Extracts the fields of a Lease that the election uses. Returns `None` if [`version`] does.
pub(super) fn record(lease: &Lease) -> Option<Record> {
    let version = version(lease)?;
    let spec = lease.spec.clone().unwrap_or_default();
    let LeaseSpec { holder_identity: holder, lease_duration_seconds, lease_transitions, .. } = spec;
    Some(Record { version, holder, duration_s: lease_duration_seconds, transitions: lease_transitions })
}

/// Builds a new Lease with the holder and duration in `claim`.
pub(super) fn create(namespace: &str, name: &str, claim: &Claim, wall_ms: u64) -> Lease {
    let names = (Some(namespace.to_owned()), Some(name.to_owned()));
    let metadata = ObjectMeta { namespace: names.0, name: names.1, ..ObjectMeta::default() };
    let empty = Lease { metadata, spec: None };
    with_claim(empty, claim, wall_ms)
}

/// Builds an update of `last` with the holder and duration in `claim`. The update succeeds only if the stored Lease
/// still has the version `over`. Labels, annotations and owner references are preserved.
pub(super) fn replace(last: &Lease, over: &Version, claim: &Claim, wall_ms: u64) -> Lease {
    let mut lease = last.clone();
    lease.metadata.uid = Some(over.uid.clone());
    lease.metadata.resource_version = Some(over.resource.clone());
    lease.metadata.managed_fields = None;
    with_claim(lease, claim, wall_ms)
}

fn with_claim(mut lease: Lease, claim: &Claim, wall_ms: u64) -> Lease {
    let number = |value| i32::try_from(value).ok();
    // The timestamps are informational. The election never reads them.
    let now = i64::try_from(wall_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok()).map(MicroTime);
    let spec = lease.spec.get_or_insert_default();
    spec.holder_identity = Some(claim.holder.clone());
    spec.lease_duration_seconds = number(claim.duration_s);
    spec.lease_transitions = number(claim.transitions);
    if claim.acquired {
        spec.acquire_time.clone_from(&now);
        // A new holder ends any request for a change of leader: either it is fulfilled, or the holder that it named is
        // gone.
        if let Some(annotations) = &mut lease.metadata.annotations {
            annotations.remove(HANDOVER_ANNOTATION);
        }
    }
    spec.renew_time = now;
    lease
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn lease() -> Lease {
        serde_json::from_value(json!({
            "metadata": {"name": "baton", "namespace": "ops", "uid": "u", "resourceVersion": "7",
                "labels": {"team": "db"}, "managedFields": [{"manager": "x"}]},
            "spec": {"holderIdentity": "b", "leaseDurationSeconds": 15, "acquireTime": "2026-01-01T00:00:00.000000Z"},
        }))
        .unwrap()
    }

    #[test]
    fn renewal_preserves_labels_and_the_acquire_time() {
        let over = version(&lease()).unwrap();
        let claim = Claim { holder: "b".to_owned(), duration_s: 3, transitions: 4, acquired: false };
        let written = serde_json::to_value(replace(&lease(), &over, &claim, 1_767_225_601_500)).unwrap();
        assert_eq!(
            written,
            json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
                "metadata": {"name": "baton", "namespace": "ops", "uid": "u", "resourceVersion": "7",
                    "labels": {"team": "db"}},
                "spec": {"holderIdentity": "b", "leaseDurationSeconds": 3, "leaseTransitions": 4,
                    "acquireTime": "2026-01-01T00:00:00.000000Z", "renewTime": "2026-01-01T00:00:01.500000Z"}})
        );
    }

    #[test]
    fn lease_without_uid_or_resource_version_is_rejected() {
        for field in ["uid", "resourceVersion"] {
            let mut value = serde_json::to_value(lease()).unwrap();
            value["metadata"].as_object_mut().unwrap().remove(field);
            assert_eq!(record(&serde_json::from_value(value).unwrap()), None, "{field}");
        }
        let empty = Lease { spec: None, ..lease() };
        assert!(record(&empty).is_some_and(|record| record.holder.is_none() && record.duration_s.is_none()));
    }
}
