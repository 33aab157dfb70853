//! Reduces a PersistentVolumeClaim to what the controller needs. Performs no IO.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::{
    api::core::v1::PersistentVolumeClaim,
    apimachinery::pkg::{api::resource::Quantity as KubernetesQuantity, apis::meta::v1::OwnerReference},
};
use kube::ResourceExt;

use super::{objects, observe::MESSAGE_MAX};
use crate::{
    core::instances::{
        settings::Config,
        state::{Claim, Data},
    },
    k8s::conditions::cut,
    v1alpha1::quantity::Quantity,
};

/// Time in which a kubelet expands a mounted file system, if the driver can do that.
const ONLINE_RESIZE: SignedDuration = SignedDuration::from_secs(180);
/// Duration of `Resizing` after which the CSI driver is assumed to expand only volumes that are not in use.
const RESIZE: SignedDuration = SignedDuration::from_secs(900);

/// The parts of a claim that the controller reads.
#[derive(Debug, Clone)]
pub(super) struct ClaimState {
    pub(super) claim: Claim,
    /// Whether the claim's PersistentVolume has been deleted.
    pub(super) lost: bool,
    /// Reason why the claim of a removed instance was kept.
    pub(super) retained: Option<String>,
    /// Time after which Baton deletes the retained claim.
    pub(super) delete_after: Option<Timestamp>,
    /// Hash of the request that the data came from.
    pub(super) origin: Option<String>,
    /// The immutable options with which the server last ran. An earlier release has recorded none.
    pub(super) immutable: Option<Config>,
    pub(super) owners: Vec<OwnerReference>,
    pub(super) version: Option<String>,
    /// Size that the claim requests now, in bytes. A user may have raised it.
    pub(super) request: u64,
    /// Whether the claim records the size that Baton has requested.
    pub(super) has_size: bool,
    /// Node for which the volume was provisioned.
    pub(super) selected_node: Option<String>,
    /// Node on which the instance last had a pod.
    pub(super) last_node: Option<String>,
    /// Whether a provisioner has been asked for the volume.
    pub(super) provisioning: bool,
    /// Time since which `FileSystemResizePending` is true. Set only after `ONLINE_RESIZE`, when the expansion is
    /// assumed to need a new pod.
    pub(super) awaits_mount: Option<Timestamp>,
}

pub(super) fn state(claim: &PersistentVolumeClaim, now: Timestamp) -> ClaimState {
    let (spec, status) = (claim.spec.clone().unwrap_or_default(), claim.status.clone().unwrap_or_default());
    let bytes = |all: Option<BTreeMap<String, KubernetesQuantity>>| Quantity(all?.remove("storage")?.0).amount();
    let annotation = |name: &str| claim.annotations().get(name).map(|text| cut(text, MESSAGE_MAX));
    let lasting = |type_: &str, limit: SignedDuration| {
        let condition = status.conditions.iter().flatten().find(|it| it.type_ == type_ && it.status == "True")?;
        Some(condition.last_transition_time.as_ref()?.0).filter(|since| now.duration_since(*since) >= limit)
    };
    let (stuck, awaits_mount) =
        (lasting("Resizing", RESIZE).is_some(), lasting("FileSystemResizePending", ONLINE_RESIZE));
    let data = match annotation(objects::ANNOTATION_DATA) {
        Some(objects::NO_DATA) => Data::Empty,
        text => text.and_then(|text| text.parse().ok()).map_or(Data::Unknown, Data::Of),
    };
    let request = bytes(spec.resources.and_then(|resources| resources.requests)).unwrap_or_default();
    let capacity = bytes(status.capacity).unwrap_or_default();
    let own = annotation(objects::ANNOTATION_SIZE).and_then(|text| text.parse::<u64>().ok());
    let requested = own.unwrap_or(request);
    ClaimState {
        claim: Claim {
            data,
            bound: status.phase.as_deref() == Some("Bound"),
            deleting: claim.metadata.deletion_timestamp.is_some(),
            requested: if stuck { requested.min(capacity) } else { requested },
            capacity,
            class: spec.storage_class_name,
            default_class: annotation(objects::ANNOTATION_CLASS).is_none(),
            expandable: !stuck,
        },
        lost: status.phase.as_deref() == Some("Lost"),
        retained: annotation(objects::ANNOTATION_RETAINED).map(str::to_owned),
        delete_after: annotation(objects::ANNOTATION_DELETE_AFTER).and_then(|text| text.parse().ok()),
        origin: annotation(objects::ANNOTATION_ORIGIN).map(str::to_owned),
        immutable: annotation(objects::ANNOTATION_IMMUTABLE).and_then(|text| serde_json::from_str(text).ok()),
        owners: claim.owner_references().to_vec(),
        version: claim.resource_version(),
        request,
        has_size: own.is_some(),
        selected_node: annotation("volume.kubernetes.io/selected-node").map(str::to_owned),
        last_node: annotation(objects::ANNOTATION_NODE).map(str::to_owned),
        provisioning: annotation("volume.kubernetes.io/storage-provisioner").is_some(),
        awaits_mount,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn after(seconds: i64, condition: &str, own: u64) -> ClaimState {
        let condition = json!({ "type": condition, "status": "True", "lastTransitionTime": "1970-01-01T00:00:00Z" });
        let claim = json!({
            "metadata": { "annotations": { objects::ANNOTATION_SIZE: own.to_string() } },
            "spec": { "resources": { "requests": { "storage": "2000" } } },
            "status": { "capacity": { "storage": "1000" }, "conditions": [condition] },
        });
        state(&serde_json::from_value(claim).unwrap(), Timestamp::from_second(seconds).unwrap())
    }

    #[test]
    fn enlargement_by_a_user_is_not_taken_for_batons_request() {
        let state = after(0, "Resizing", 1000);
        assert_eq!((state.claim.requested, state.request), (1000, 2000));
    }

    #[test]
    fn expansion_that_does_not_end_needs_a_new_pod_or_a_new_volume() {
        let mount = |seconds| after(seconds, "FileSystemResizePending", 2000).awaits_mount.is_some();
        assert_eq!([mount(179), mount(180)], [false, true]);
        let volume = |seconds| after(seconds, "Resizing", 2000).claim;
        assert_eq!([899, 900].map(volume).map(|it| (it.expandable, it.requested)), [(true, 2000), (false, 1000)]);
    }
}
