//! Builds the PersistentVolumeClaims, the headless Service and the PodDisruptionBudget of a cluster. Performs no IO.

use std::collections::BTreeMap;

use k8s_openapi::{
    api::{
        core::v1::{
            PersistentVolumeClaim, PersistentVolumeClaimSpec, Service, ServicePort, ServiceSpec,
            VolumeResourceRequirements,
        },
        policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec},
    },
    apimachinery::pkg::{
        api::resource::Quantity as KubernetesQuantity,
        apis::meta::v1::{LabelSelector, ObjectMeta, OwnerReference},
        util::intstr::IntOrString,
    },
};
use kube::{Resource, ResourceExt};

use super::spec::Cluster;
use crate::{
    core::instances::cause::{Cause, Problem},
    k8s::apply::owned_by,
    v1alpha1::{
        LABEL_CLUSTER,
        mysql_cluster::instances::{WhenDeleted, names, status::Membership},
        quantity::Quantity,
    },
};

/// Annotation on a claim: the MySQL version of its data, or [`NO_DATA`].
pub(super) const ANNOTATION_DATA: &str = "mysql.baton.dev/data";
/// Value of [`ANNOTATION_DATA`] for a volume that no client has written to.
pub(super) const NO_DATA: &str = "none";
/// Annotation on the claim of a removed instance: why it was kept. Baton never starts a server on such a claim.
pub(super) const ANNOTATION_RETAINED: &str = "mysql.baton.dev/retained";
/// Annotation on a claim whose StorageClass was named in the spec.
pub(super) const ANNOTATION_CLASS: &str = "mysql.baton.dev/storage-class";
/// Annotation on a retained claim: the time after which Baton deletes it.
pub(super) const ANNOTATION_DELETE_AFTER: &str = "mysql.baton.dev/delete-after";
/// Annotation on a claim: the size in bytes that Baton has requested. If the claim requests more, a user enlarged it.
pub(super) const ANNOTATION_SIZE: &str = "mysql.baton.dev/size";
/// Annotation on a claim: the node on which its instance last had a pod.
pub(super) const ANNOTATION_NODE: &str = "mysql.baton.dev/node";
/// Annotation on a claim: a hash of the `spec.restore` or `spec.import` that its data came from.
pub(super) const ANNOTATION_ORIGIN: &str = "mysql.baton.dev/origin";
/// Annotation on a claim: the immutable options in the spec with which its server last ran, as a JSON object.
pub(super) const ANNOTATION_IMMUTABLE: &str = "mysql.baton.dev/immutable-options";
const LABEL_MANAGED_BY: &str = "app.kubernetes.io/managed-by";

/// Returns the labels of all objects that belong to a cluster's instances.
pub(super) fn labels(cluster: &str) -> BTreeMap<String, String> {
    let all = [(LABEL_CLUSTER, cluster), (LABEL_MANAGED_BY, "baton"), ("app.kubernetes.io/name", "mysql")];
    all.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
}

/// Checks whether an object has the labels that Baton gives to the objects of this cluster.
pub(super) fn belongs_to(metadata: &ObjectMeta, cluster: &str) -> bool {
    let has =
        |key: &str, value: &str| metadata.labels.as_ref().and_then(|all| all.get(key)).is_some_and(|it| it == value);
    has(LABEL_CLUSTER, cluster) && has(LABEL_MANAGED_BY, "baton")
}

/// Returns the problem that `object` has a name that the cluster needs, and does not belong to the cluster.
pub(super) fn name_conflict<K: Resource<DynamicType = ()>>(object: &K) -> Problem {
    let (kind, name) = (K::kind(&()), object.name_any());
    let message = format!("{kind} {name} exists and was not created by Baton; delete it, or rename the cluster");
    Problem::new(Cause::NameConflict, message)
}

/// Returns the metadata of an object that is deleted with the cluster.
pub(super) fn metadata(cluster: &Cluster, name: &str) -> ObjectMeta {
    ObjectMeta {
        name: Some(name.to_owned()),
        namespace: Some(cluster.key.namespace.clone()),
        labels: Some(labels(&cluster.key.name)),
        owner_references: Some(vec![owned_by(&cluster.key, &cluster.uid)]),
        ..ObjectMeta::default()
    }
}

/// Returns the owner references of a claim or a Secret. Other owners in `present` stay. The `MysqlCluster` is an owner
/// only if `storage.whenDeleted` is `Delete`.
pub(super) fn data_owners(cluster: &Cluster, present: &[OwnerReference]) -> Vec<OwnerReference> {
    let ours = owned_by(&cluster.key, &cluster.uid);
    let others = present.iter().filter(|owner| owner.kind != ours.kind || owner.name != ours.name).cloned();
    let others: Vec<_> = others.collect();
    others.into_iter().chain((cluster.spec.storage.when_deleted == WhenDeleted::Delete).then_some(ours)).collect()
}

/// Builds a PersistentVolumeClaim that requests `bytes`. [`ANNOTATION_SIZE`] records at most `limit`, the largest size
/// in the spec, so that the rest counts as a user's enlargement.
pub(super) fn claim(cluster: &Cluster, number: u32, bytes: u64, limit: u64) -> PersistentVolumeClaim {
    let (name, class) = (cluster.instance_name(number), cluster.spec.storage.class_name.clone());
    let mut metadata = metadata(cluster, &name);
    metadata.labels.get_or_insert_default().insert(names::LABEL_INSTANCE.to_owned(), name);
    let annotations = metadata.annotations.get_or_insert_default();
    annotations.insert(ANNOTATION_DATA.to_owned(), NO_DATA.to_owned());
    annotations.insert(ANNOTATION_SIZE.to_owned(), bytes.min(limit).to_string());
    annotations.extend(class.clone().map(|class| (ANNOTATION_CLASS.to_owned(), class)));
    metadata.owner_references = Some(data_owners(cluster, &[]));
    let requests = [("storage".to_owned(), KubernetesQuantity(Quantity::of_bytes(bytes).0))].into();
    let spec = PersistentVolumeClaimSpec {
        access_modes: Some(vec!["ReadWriteOnce".to_owned()]),
        resources: Some(VolumeResourceRequirements { requests: Some(requests), limits: None }),
        storage_class_name: class,
        ..PersistentVolumeClaimSpec::default()
    };
    PersistentVolumeClaim { metadata, spec: Some(spec), status: None }
}

/// Builds the headless Service that gives each pod a DNS name.
pub(super) fn instances_service(cluster: &Cluster) -> Service {
    let port = ServicePort { name: Some("mysql".to_owned()), port: cluster.port().into(), ..ServicePort::default() };
    let spec = ServiceSpec {
        cluster_ip: Some("None".to_owned()),
        publish_not_ready_addresses: Some(true),
        selector: Some(labels(&cluster.key.name)),
        ports: Some(vec![port]),
        ..ServiceSpec::default()
    };
    Service {
        metadata: metadata(cluster, &names::instances_service(&cluster.key.name)),
        spec: Some(spec),
        status: None,
    }
}

/// Returns `minAvailable` of the PodDisruptionBudget, which allows one eviction at a time. It allows none if commits
/// need every instance and the operator may read nodes. Baton then replaces an instance whose node is drained.
pub(super) fn min_available(cluster: &Cluster) -> i32 {
    let (count, instances) = (cluster.spec.count as usize, &cluster.status.instances);
    // A joining or leaving replica is ready as soon as it replicates, but commits rely only on members. Its pod must
    // not allow a further eviction.
    let others = instances.iter().filter(|it| matches!(it.membership, Membership::Joining | Membership::Leaving));
    let available = match cluster.sees_nodes && cluster.needs_every_instance() {
        true => count.max(instances.len()),
        false => count.saturating_sub(1) + others.filter(|it| it.address.is_some()).count(),
    };
    i32::try_from(available).unwrap_or_default()
}

/// Builds the PodDisruptionBudget. A pod that is not ready never blocks a drain.
pub(super) fn disruption_budget(cluster: &Cluster, selector: Option<LabelSelector>) -> PodDisruptionBudget {
    let spec = PodDisruptionBudgetSpec {
        min_available: Some(IntOrString::Int(min_available(cluster))),
        unhealthy_pod_eviction_policy: Some("AlwaysAllow".to_owned()),
        selector,
        ..PodDisruptionBudgetSpec::default()
    };
    PodDisruptionBudget { metadata: metadata(cluster, &cluster.key.name), spec: Some(spec), status: None }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{super::spec::tests::cluster, *};
    use crate::v1alpha1::mysql_cluster::{DurabilityMode, instances::status::InstanceStatus};

    #[test]
    fn no_eviction_is_allowed_if_commits_need_every_instance_and_baton_can_replace_one() {
        let available = |count: u32, sees_nodes: bool| {
            let mut cluster = Cluster { sees_nodes, ..cluster(&json!({ "count": count })) };
            cluster.object.spec.durability.mode = DurabilityMode::SemiSync;
            min_available(&cluster)
        };
        assert_eq!(min_available(&Cluster { sees_nodes: true, ..cluster(&json!({ "count": 2 })) }), 1, "with Auto");
        assert_eq!([available(3, true), available(2, true), available(2, false)], [2, 2, 1]);
    }

    #[test]
    fn pod_of_a_joining_replica_allows_no_further_eviction() {
        let available = |membership: Membership, address: Option<&str>| {
            let (mut cluster, address) = (cluster(&json!({ "count": 3 })), address.map(str::to_owned));
            cluster.status.instances.push(InstanceStatus { membership, address, ..InstanceStatus::default() });
            min_available(&cluster)
        };
        assert_eq!(available(Membership::Joining, Some("192.0.2.4:3306")), 3);
        assert_eq!(available(Membership::Joining, None), 2);
        assert_eq!(available(Membership::Member, Some("192.0.2.4:3306")), 2);
    }

    #[test]
    fn data_is_deleted_with_the_cluster_only_on_request() {
        let owners = |when_deleted: &str| -> Vec<String> {
            let cluster = cluster(&json!({ "storage": { "whenDeleted": when_deleted } }));
            let other = OwnerReference { kind: "Application".to_owned(), ..owned_by(&cluster.key, "other") };
            let present = [owned_by(&cluster.key, "earlier-cluster"), other];
            data_owners(&cluster, &present).into_iter().map(|owner| owner.uid).collect()
        };
        assert_eq!(owners("Retain"), ["other"]);
        assert_eq!(owners("Delete"), ["other", "1"]);
        assert_eq!(claim(&cluster(&json!({})), 1, 1 << 30, 1 << 30).metadata.owner_references, Some(Vec::new()));
    }
}
