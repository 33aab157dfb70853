//! Builds the pods and the Job objects of waiting Jobs.

use k8s_openapi::{
    api::{
        batch::v1::{Job, JobSpec},
        core::v1::{Container, PodAffinityTerm, PodTemplateSpec, Volume, WeightedPodAffinityTerm},
    },
    apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement, ObjectMeta},
};

use super::protocol::PROGRAM_VARIABLE;
use crate::{
    k8s::jobs::{
        self, Work,
        pod::{self, Program, Setup, mount, own_container, secret_volume, text},
    },
    v1alpha1::LABEL_WAITING,
};

/// Time for which a finished Job and its log are kept, in seconds.
const KEEP_S: i32 = 86_400;
/// Time after which Kubernetes ends a Job, in seconds. Only a Job that a sidecar keeps running reaches it, and only if
/// no pool is left in the namespace to delete that Job.
const DEADLINE_S: i64 = 7 * 86_400;
/// The annotation without which the Cluster Autoscaler does not remove a node whose pod has an `emptyDir`.
const SAFE_TO_EVICT: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict";
const TLS_FOLDER: &str = "/var/run/baton/control";
const PROGRAM_FOLDER: &str = "/var/run/baton/program";

/// Returns a pod that runs `baton job wait` with `args`, from Baton's image.
pub(crate) fn of_baton(setup: &Setup, args: &[&str], token: bool) -> PodTemplateSpec {
    let args = ["job", "wait"].iter().chain(args).map(|arg| (*arg).to_owned()).collect();
    jobs::template(setup, &Work::Program(Program { args, token, ..Program::default() }))
}

/// Makes a user's pod run Baton with `args` instead of its command. An init container copies the program.
pub(crate) fn replace_command(setup: &Setup, template: &mut PodTemplateSpec, args: &[&str]) {
    let volume = Volume { name: "baton-program".to_owned(), empty_dir: Some(Default::default()), ..Volume::default() };
    let install = ["instance", "install", PROGRAM_FOLDER].map(str::to_owned).into();
    let install = jobs::template(setup, &Work::Program(Program { args: install, ..Program::default() }));
    let install = install.spec.into_iter().flat_map(|pod| pod.containers).map(|container| Container {
        name: "install-baton".to_owned(),
        volume_mounts: Some(vec![mount(&volume.name, PROGRAM_FOLDER, true)]),
        ..container
    });
    let pod = template.spec.get_or_insert_default();
    pod.init_containers.get_or_insert_default().extend(install);
    pod::add_pull_secrets(setup, pod);
    if let Some(container) = own_container(pod) {
        let command = container.command.replace(vec![format!("{PROGRAM_FOLDER}/baton")]).unwrap_or_default();
        container.env.get_or_insert_default().extend(command.first().map(|program| text(PROGRAM_VARIABLE, program)));
        container.args = Some(args.iter().map(|arg| (*arg).to_owned()).collect());
        container.volume_mounts.get_or_insert_default().push(mount(&volume.name, PROGRAM_FOLDER, false));
    }
    pod.volumes.get_or_insert_default().push(volume);
}

/// Returns the Job `name` of a pool. It mounts the Secret of the same name, and avoids the nodes of the pool's other Jobs.
/// The Jobs in `leaving` do not count, or else a replacement could share a node with the only Job that stays.
pub(super) fn job(pool: &str, name: &str, leaving: &[String], mut template: PodTemplateSpec) -> Job {
    let label = || [(LABEL_WAITING.to_owned(), pool.to_owned())];
    let metadata = template.metadata.get_or_insert_default();
    metadata.labels.get_or_insert_default().extend(label());
    metadata.annotations.get_or_insert_default().entry(SAFE_TO_EVICT.to_owned()).or_insert_with(|| true.to_string());
    let pod = template.spec.get_or_insert_default();
    pod.active_deadline_seconds = None;
    pod.volumes.get_or_insert_default().push(secret_volume("baton-control", name));
    if let Some(container) = own_container(pod) {
        container.volume_mounts.get_or_insert_default().push(mount("baton-control", TLS_FOLDER, false));
        container.env.get_or_insert_default().push(text("BATON_MANAGER_TLS", TLS_FOLDER));
    }
    let stays = LabelSelectorRequirement {
        key: "batch.kubernetes.io/job-name".to_owned(),
        operator: "NotIn".to_owned(),
        values: Some(leaving.to_vec()),
    };
    let match_expressions = (!leaving.is_empty()).then(|| vec![stays]);
    let pod_affinity_term = PodAffinityTerm {
        label_selector: Some(LabelSelector { match_labels: Some(label().into()), match_expressions }),
        topology_key: "kubernetes.io/hostname".to_owned(),
        ..PodAffinityTerm::default()
    };
    let apart = pod.affinity.get_or_insert_default().pod_anti_affinity.get_or_insert_default();
    let preferred = apart.preferred_during_scheduling_ignored_during_execution.get_or_insert_default();
    preferred.push(WeightedPodAffinityTerm { weight: 100, pod_affinity_term });
    Job {
        metadata: ObjectMeta { name: Some(name.to_owned()), labels: Some(label().into()), ..ObjectMeta::default() },
        spec: Some(JobSpec {
            active_deadline_seconds: Some(DEADLINE_S),
            backoff_limit: Some(0),
            ttl_seconds_after_finished: Some(KEEP_S),
            template,
            ..JobSpec::default()
        }),
        status: None,
    }
}
