//! Reads a cluster's pods and claims from the API server, and reduces them to what the planner needs.

use std::collections::BTreeMap;

use k8s_openapi::{
    api::core::v1::{ContainerStatus, PersistentVolumeClaim, Pod, PodTemplate, PodTemplateSpec},
    apimachinery::pkg::{api::resource::Quantity as KubernetesQuantity, apis::meta::v1::OwnerReference},
};
use kube::{Api, Client, ResourceExt};

use super::{objects, pod, restore, spec::Cluster};
use crate::{
    api::{LABEL_CLUSTER, LABEL_ROLE, mysql_cluster::instances::names, quantity::Quantity},
    core::{
        instances::{
            cause::{Cause, Problem},
            protocol::CheckResult,
            state::{self, Check, Data},
        },
        model::id::ServerAddr,
    },
    k8s::{
        cache::list_selected,
        conditions::cut,
        deadline::{CallError, call},
    },
};

/// Maximum length of a message that is copied from Kubernetes, in bytes.
const MESSAGE_MAX: usize = 512;

/// An object with its UID, which is the precondition for deleting it.
#[derive(Debug, Clone)]
pub(super) struct Found<T> {
    pub(super) name: String,
    pub(super) uid: String,
    pub(super) state: T,
}

/// The parts of a claim that the controller reads.
#[derive(Debug, Clone)]
pub(super) struct ClaimState {
    pub(super) claim: state::Claim,
    /// Reason why the claim of a removed instance was kept.
    pub(super) retained: Option<String>,
    pub(super) owners: Vec<OwnerReference>,
    pub(super) version: Option<String>,
}

/// The objects of one cluster.
#[derive(Debug, Default)]
pub(super) struct Observed {
    pub(super) pods: BTreeMap<u32, Found<state::Pod>>,
    pub(super) claims: BTreeMap<u32, Found<ClaimState>>,
    pub(super) checks: Vec<Found<Check>>,
    /// Instances whose pods were created for an earlier `spec.restore`.
    pub(super) outdated_restores: Vec<u32>,
    /// The role label of each pod that has one.
    pub(super) roles: BTreeMap<u32, String>,
}

pub(super) async fn read(client: &Client, cluster: &Cluster) -> Result<Observed, CallError> {
    let (name, namespace) = (&cluster.key.name, &cluster.key.namespace);
    let (pods, claims) =
        (Api::<Pod>::namespaced(client.clone(), namespace), Api::namespaced(client.clone(), namespace));
    let selector = format!("{LABEL_CLUSTER}={name}");
    let number = |object_name: &str, labels: &BTreeMap<String, String>| {
        names::number(name, object_name).filter(|_| labels.contains_key(names::LABEL_INSTANCE))
    };
    let keep_pod = |pod: Pod| {
        let instance =
            number(&pod.name_any(), pod.labels()).map(|it| (it, found(&pod, pod_state(&pod, cluster.port()))));
        let restore = pod.annotations().get(restore::ANNOTATION_HASH).filter(|it| restore::is_outdated(cluster, it));
        let outdated = restore.and(instance.as_ref()).map(|(number, _)| *number);
        let role = instance.as_ref().map(|(number, _)| *number).zip(pod.labels().get(LABEL_ROLE).cloned());
        (instance, pod.labels().contains_key(pod::LABEL_CHECK).then(|| found(&pod, check_state(&pod))), outdated, role)
    };
    let keep_claim = |claim: PersistentVolumeClaim| {
        Some((number(&claim.name_any(), claim.labels())?, found(&claim, claim_state(&claim))))
    };
    let (pods, claims) = tokio::try_join!(
        call("list the pods", list_selected(&pods, &selector, keep_pod)),
        call("list the PersistentVolumeClaims", list_selected(&claims, &selector, keep_claim)),
    )?;
    let (pods, checks, outdated, roles): (Vec<_>, Vec<_>, Vec<_>, Vec<_>) = pods.into_iter().collect();
    Ok(Observed {
        pods: pods.into_iter().flatten().collect(),
        claims: claims.into_iter().flatten().collect(),
        checks: checks.into_iter().flatten().collect(),
        outdated_restores: outdated.into_iter().flatten().collect(),
        roles: roles.into_iter().flatten().collect(),
    })
}

/// Reads the PodTemplate. The inner error means that it does not exist.
pub(super) async fn template(
    client: &Client,
    cluster: &Cluster,
) -> Result<Result<Option<PodTemplateSpec>, Problem>, CallError> {
    let Some(name) = &cluster.spec.pod_template_name else { return Ok(Ok(None)) };
    let api: Api<PodTemplate> = Api::namespaced(client.clone(), &cluster.key.namespace);
    let missing = || Problem::new(Cause::InvalidSpec, format!("PodTemplate {name} does not exist"));
    Ok(call("read the PodTemplate", api.get_opt(name)).await?.map(|found| found.template).ok_or_else(missing))
}

fn found<T>(object: &impl ResourceExt, state: T) -> Found<T> {
    Found { name: object.name_any(), uid: object.uid().unwrap_or_default(), state }
}

fn claim_state(claim: &PersistentVolumeClaim) -> ClaimState {
    let (spec, status) = (claim.spec.clone().unwrap_or_default(), claim.status.clone().unwrap_or_default());
    let bytes = |all: Option<BTreeMap<String, KubernetesQuantity>>| Quantity(all?.remove("storage")?.0).amount();
    let annotation = |name: &str| claim.annotations().get(name).map(|text| cut(text, MESSAGE_MAX));
    let data = match annotation(objects::ANNOTATION_DATA) {
        Some(objects::NO_DATA) => Data::Empty,
        text => text.and_then(|text| text.parse().ok()).map_or(Data::Unknown, Data::Of),
    };
    ClaimState {
        claim: state::Claim {
            data,
            bound: status.phase.as_deref() == Some("Bound"),
            deleting: claim.metadata.deletion_timestamp.is_some(),
            requested: bytes(spec.resources.and_then(|resources| resources.requests)).unwrap_or_default(),
            capacity: bytes(status.capacity).unwrap_or_default(),
            class: spec.storage_class_name,
            default_class: annotation(objects::ANNOTATION_CLASS).is_none(),
            expandable: true,
        },
        retained: annotation(objects::ANNOTATION_RETAINED).map(str::to_owned),
        owners: claim.owner_references().to_vec(),
        version: claim.resource_version(),
    }
}

fn pod_state(pod: &Pod, port: u16) -> state::Pod {
    let status = pod.status.as_ref();
    let ended = matches!(status.and_then(|status| status.phase.as_deref()), Some("Succeeded" | "Failed"));
    state::Pod {
        hash: pod.annotations().get(pod::ANNOTATION_POD_HASH).map(|hash| cut(hash, 64).to_owned()).unwrap_or_default(),
        deleting: pod.metadata.deletion_timestamp.is_some(),
        ended,
        address: status.and_then(|status| ServerAddr::new(status.pod_ip.as_ref()?, port).ok()).filter(|_| !ended),
        problem: pod_problem(pod),
    }
}

fn containers(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    let lists = pod.status.iter().flat_map(|status| [&status.init_container_statuses, &status.container_statuses]);
    lists.flatten().flatten()
}

/// Returns why the scheduler or the kubelet cannot run a pod.
pub(crate) fn pod_problem(pod: &Pod) -> Option<Problem> {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    if let Some(condition) = conditions.find(|it| it.type_ == "PodScheduled" && it.status == "False") {
        let message = condition.message.as_deref().unwrap_or("the pod cannot be scheduled");
        return Some(Problem::new(Cause::Unschedulable, cut(message, MESSAGE_MAX)));
    }
    containers(pod).find_map(container_problem)
}

fn container_problem(container: &ContainerStatus) -> Option<Problem> {
    let waiting = container.state.as_ref()?.waiting.as_ref()?;
    let last = container.last_state.as_ref().and_then(|state| state.terminated.as_ref());
    let detail = last.and_then(|last| last.message.as_ref().or(last.reason.as_ref())).or(waiting.message.as_ref());
    match waiting.reason.as_deref()? {
        "ContainerCreating" | "PodInitializing" => None,
        // The kubelet alternates between these reasons, so their messages are not copied.
        "ErrImagePull" | "ImagePullBackOff" | "InvalidImageName" | "ErrImageNeverPull" => Some(Problem::new(
            Cause::ImagePullFailed,
            format!("image {} cannot be pulled; check its name and the Events of the pod", container.image),
        )),
        _ if last.is_some_and(|last| last.reason.as_deref() == Some("OOMKilled")) => Some(Problem::new(
            Cause::ContainerFailed,
            format!(
                "container {} ran out of memory; raise its limit, or lower innodb_buffer_pool_size",
                container.name
            ),
        )),
        _ => Some(Problem::new(
            Cause::ContainerFailed,
            format!(
                "container {} does not run: {}",
                container.name,
                cut(detail.map_or("", |it| it.trim()), MESSAGE_MAX)
            ),
        )),
    }
}

fn check_state(pod: &Pod) -> Check {
    let mut ended =
        containers(pod).filter_map(|container| Some((container, container.state.as_ref()?.terminated.as_ref()?)));
    let Some((container, end)) =
        ended.find(|(container, end)| container.name == names::CONTAINER || end.exit_code != 0)
    else {
        return pod_problem(pod).map_or(Check::Running, Check::Failed);
    };
    let message = end.message.as_deref().or(end.reason.as_deref()).unwrap_or_default();
    match serde_json::from_str(message) {
        Ok(CheckResult::Failed(problem)) => Check::Failed(problem),
        Ok(CheckResult::Passed(version)) if let Ok(version) = version.parse() => Check::Passed(version),
        _ => Check::Failed(Problem::new(
            Cause::ContainerFailed,
            format!(
                "container {} of pod {} failed: {}; delete the pod to repeat the check",
                container.name,
                pod.name_any(),
                cut(message.trim(), MESSAGE_MAX)
            ),
        )),
    }
}
