//! Reads a cluster's pods and claims from the API server, and reduces them to what the planner needs.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{ContainerStatus, PersistentVolumeClaim, Pod, PodTemplate, PodTemplateSpec};
use kube::{Api, Client, ResourceExt};

use super::{
    claims::{self, ClaimState},
    pod, restore,
    spec::Cluster,
};
use crate::{
    core::{
        instances::{
            cause::{Cause, Problem},
            protocol::CheckResult,
            state::{self, Check},
        },
        model::id::ServerAddr,
    },
    k8s::{
        cache::list_selected,
        conditions::cut,
        deadline::{CallError, call},
        restored::LABEL_RESTORE,
    },
    v1alpha1::{LABEL_CLUSTER, LABEL_ROLE, mysql_cluster::instances::names},
};

/// Maximum length of a message that is copied from Kubernetes, in bytes.
pub(super) const MESSAGE_MAX: usize = 512;
/// Exit code of a container that got `SIGKILL`.
const KILLED: i32 = 137;
/// Time for which the pod that checks an image may be unschedulable, because an autoscaler may be adding a node.
const SCHEDULING: SignedDuration = SignedDuration::from_mins(15);
/// Phrases with which different versions of the scheduler reject a node on which a pod's volume cannot be used.
const VOLUME_CONFLICTS: [&str; 3] =
    ["PersistentVolume's node affinity", "volume node affinity conflict", "no available volume zone"];

/// An object with its UID, which is the precondition for deleting it.
#[derive(Debug, Clone)]
pub(super) struct Found<T> {
    pub(super) name: String,
    pub(super) uid: String,
    pub(super) state: T,
}

/// The scheduling and startup state of a pod.
#[derive(Debug, Clone, Default)]
pub(super) struct Scheduling {
    pub(super) node: Option<String>,
    /// Whether no container has started yet.
    pub(super) pending: bool,
    /// Whether the pod is unschedulable because a claim with `volumeBindingMode: Immediate` is not bound.
    pub(super) waits_for_claim: bool,
    /// Whether the scheduler has ruled out a node because the volume cannot be used there.
    pub(super) held_by_volume: bool,
    pub(super) created: Option<Timestamp>,
}

/// The objects of one cluster.
#[derive(Debug, Default)]
pub(super) struct Observed {
    pub(super) pods: BTreeMap<u32, Found<state::Pod>>,
    pub(super) claims: BTreeMap<u32, Found<ClaimState>>,
    pub(super) checks: Vec<Found<Check>>,
    /// The hash of the restore for which a pod was created.
    pub(super) restores: BTreeMap<u32, String>,
    /// The role label of each pod that has one.
    pub(super) roles: BTreeMap<u32, String>,
    pub(super) scheduling: BTreeMap<u32, Scheduling>,
    /// Instances whose pods Velero has restored without an owner reference.
    pub(super) orphans: Vec<u32>,
}

/// The parts of a pod that the controller reads.
enum Listed {
    Check(Found<Check>),
    Instance {
        number: u32,
        pod: Found<state::Pod>,
        scheduling: Scheduling,
        role: Option<String>,
        restore: Option<String>,
        owned: bool,
    },
}

fn number(cluster: &Cluster, object: &impl ResourceExt) -> Option<u32> {
    names::number(&cluster.key.name, &object.name_any()).filter(|_| object.labels().contains_key(names::LABEL_INSTANCE))
}

fn reduce(cluster: &Cluster, pod: &Pod) -> Option<Listed> {
    if pod.labels().contains_key(pod::LABEL_CHECK) {
        return Some(Listed::Check(found(pod, check_state(pod))));
    }
    Some(Listed::Instance {
        number: number(cluster, pod)?,
        pod: found(pod, pod_state(pod, cluster.port())),
        scheduling: scheduling(pod),
        role: pod.labels().get(LABEL_ROLE).cloned(),
        restore: pod.annotations().get(restore::ANNOTATION_HASH).map(|hash| cut(hash, 64).to_owned()),
        owned: !pod.owner_references().is_empty() || !pod.labels().contains_key(LABEL_RESTORE),
    })
}

pub(super) async fn read(client: &Client, cluster: &Cluster) -> Result<Observed, CallError> {
    let (namespace, now) = (&cluster.key.namespace, Timestamp::now());
    let (pods, claims) =
        (Api::<Pod>::namespaced(client.clone(), namespace), Api::namespaced(client.clone(), namespace));
    let selector = format!("{LABEL_CLUSTER}={}", cluster.key.name);
    let keep_claim =
        |claim: PersistentVolumeClaim| Some((number(cluster, &claim)?, found(&claim, claims::state(&claim, now))));
    let (pods, claims) = tokio::try_join!(
        call("list the pods", list_selected(&pods, &selector, |pod| reduce(cluster, &pod))),
        call("list the PersistentVolumeClaims", list_selected(&claims, &selector, keep_claim)),
    )?;
    let mut observed = Observed { claims: claims.into_iter().flatten().collect(), ..Observed::default() };
    pods.into_iter().flatten().for_each(|pod| observed.add(pod));
    Ok(observed)
}

impl Observed {
    fn add(&mut self, listed: Listed) {
        match listed {
            Listed::Check(check) => self.checks.push(check),
            Listed::Instance { number, mut pod, scheduling, role, restore, owned } => {
                // The file system is expanded only when a new pod mounts it. An empty hash makes the planner replace
                // the pod, as it does one of an earlier revision.
                let awaits_mount = self.claims.get(&number).and_then(|claim| claim.state.awaits_mount);
                if awaits_mount.is_some() && scheduling.created < awaits_mount {
                    pod.state.hash.clear();
                }
                self.pods.insert(number, pod);
                self.scheduling.insert(number, scheduling);
                self.roles.extend(role.map(|role| (number, role)));
                self.restores.extend(restore.map(|hash| (number, hash)));
                self.orphans.extend((!owned).then_some(number));
            }
        }
    }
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

fn scheduling(pod: &Pod) -> Scheduling {
    let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
    let refusal = pod_problem(pod).map(|problem| problem.message).unwrap_or_default();
    Scheduling {
        node: pod.spec.as_ref().and_then(|spec| spec.node_name.clone()),
        pending: phase == Some("Pending") && pod.metadata.deletion_timestamp.is_none(),
        waits_for_claim: refusal.contains("unbound immediate"),
        held_by_volume: VOLUME_CONFLICTS.iter().any(|words| refusal.contains(words)),
        created: pod.creation_timestamp().map(|time| time.0),
    }
}

/// Checks whether the `baton` binary has disappeared from the volume. Only a new pod installs it again.
fn lacks_program(container: &ContainerStatus) -> bool {
    let ends = [&container.state, &container.last_state].into_iter().flatten().filter_map(|it| it.terminated.as_ref());
    let mut messages = ends.filter_map(|end| end.message.as_ref());
    messages.any(|message| message.contains("exec: \"/baton/") && message.contains("no such file"))
}

fn pod_state(pod: &Pod, port: u16) -> state::Pod {
    let status = pod.status.as_ref();
    let ended = matches!(status.and_then(|status| status.phase.as_deref()), Some("Succeeded" | "Failed"))
        || containers(pod).any(lacks_program);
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
        // The log of a killed container says nothing about the cause, so it is not quoted.
        _ if last.is_some_and(|last| last.exit_code == KILLED) => Some(Problem::new(
            Cause::ContainerFailed,
            format!("container {} was killed with SIGKILL, and the kubelet will start it again", container.name),
        )),
        _ => Some(Problem::new(
            Cause::ContainerFailed,
            format!("container {} does not run: {}", container.name, last_lines(detail.map_or("", String::as_str))),
        )),
    }
}

/// Returns the last lines of a termination message, up to `MESSAGE_MAX` bytes. The message is often a log, which ends
/// with the cause.
fn last_lines(message: &str) -> &str {
    let mut rest = message.trim();
    while let Some((_, later)) = rest.split_once('\n').filter(|_| rest.len() > MESSAGE_MAX) {
        rest = later;
    }
    cut(rest, MESSAGE_MAX)
}

fn check_state(pod: &Pod) -> Check {
    let mut ended =
        containers(pod).filter_map(|container| Some((container, container.state.as_ref()?.terminated.as_ref()?)));
    let Some((container, end)) =
        ended.find(|(container, end)| container.name == names::CONTAINER || end.exit_code != 0)
    else {
        let young = pod.creation_timestamp().is_some_and(|it| Timestamp::now().duration_since(it.0) < SCHEDULING);
        let problem = pod_problem(pod).filter(|problem| !young || problem.cause != Cause::Unschedulable);
        return problem.map_or(Check::Running, Check::Failed);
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
                last_lines(message)
            ),
        )),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn failed_container_is_described_by_the_end_of_its_log_or_by_its_signal() {
        let message = |exit_code: i32| {
            let log = format!("{}the cause\n", "an earlier line\n".repeat(100));
            let status = json!({
                "name": "mysql",
                "state": { "waiting": { "reason": "CrashLoopBackOff" } },
                "lastState": { "terminated": { "exitCode": exit_code, "message": log } },
            });
            container_problem(&serde_json::from_value(status).unwrap()).unwrap().message
        };
        assert!(message(1).starts_with("container mysql does not run: an earlier line\n"));
        assert!(message(1).ends_with("\nthe cause"));
        assert_eq!(message(KILLED), "container mysql was killed with SIGKILL, and the kubelet will start it again");
    }

    #[test]
    fn refusal_of_the_scheduler_is_classified_when_the_pod_is_read() {
        let classify = |message: &str| {
            let condition = json!({ "type": "PodScheduled", "status": "False", "message": message });
            let found =
                scheduling(&serde_json::from_value(json!({ "status": { "conditions": [condition] } })).unwrap());
            (found.waits_for_claim, found.held_by_volume)
        };
        assert_eq!(classify("pod has unbound immediate PersistentVolumeClaims"), (true, false));
        assert_eq!(classify("2 node(s) had volume node affinity conflict"), (false, true));
        assert_eq!(classify("3 Insufficient cpu"), (false, false));
    }
}
