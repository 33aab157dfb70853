//! Naming, creation and cleanup of all Jobs that Baton runs.
//!
//! A Job's name is derived from its cluster, record and purpose. The Job therefore exists at most once, however many
//! leaders try to create it (I10). Kubernetes deletes it together with its cluster, or some time after it has finished.

pub(crate) mod diagnostics;
pub(crate) mod options;
pub(crate) mod pod;

use std::{collections::BTreeMap, hash::Hasher};

use k8s_openapi::{
    api::{
        batch::v1::{Job, JobSpec},
        core::v1::{Container, PodSpec, PodTemplateSpec, Volume},
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::{Api, Client, api::DeleteParams};

use self::pod::{Program, Setup};
use super::{
    apply::owned_by,
    conditions::cut,
    deadline::{CallError, within},
};
use crate::{
    core::model::id::ClusterKey,
    k8s::POST,
    v1alpha1::{LABEL_CLUSTER, LABEL_HOOK, LABEL_RECORD},
};

pub use super::names::label;

/// Deadline for each API call about a Job. It is short, because a failover may be waiting for the call.
const BUDGET: std::time::Duration = std::time::Duration::from_secs(2);
/// Maximum length of the readable prefix of a Job's name. With the purpose and the hash, the name stays within 63
/// bytes.
const READABLE_LEN_MAX: usize = 34;

/// Definition of one Job.
#[derive(Debug, Clone)]
pub struct Task<'a> {
    /// Namespace and name of the `MysqlCluster` that owns the Job.
    pub key: &'a ClusterKey,
    /// UID of the `MysqlCluster`.
    pub uid: &'a str,
    /// Deterministic name of the Job. See [`name`].
    pub name: String,
    /// Name of the related `MysqlFailover`, or empty if there is none.
    pub record: &'a str,
    /// Content of the Job's pod.
    pub work: Work,
    /// Name of the hook that the Job runs, if any. A hook's pod can differ each time it is built, so an existing hook
    /// Job is matched by name and owner only.
    pub hook: Option<&'a str>,
    /// `activeDeadlineSeconds` of each pod. With `None`, only the Job has a deadline.
    pub run_s: Option<i64>,
    /// `activeDeadlineSeconds` of the Job.
    pub deadline_s: i64,
    /// `backoffLimit`: the number of retries after a pod has failed.
    pub retries: i32,
    /// `ttlSecondsAfterFinished`: the time until a finished Job is deleted.
    pub keep_s: i32,
}

/// Content of a Job's pod.
#[derive(Debug, Clone)]
pub enum Work {
    /// A subcommand of the operator's image.
    Program(Program),
    /// A user's PodTemplate.
    Owners(Box<PodTemplateSpec>),
    /// The user's container of a `job` hook, in a pod that Baton defines.
    HookContainer(Box<PodSpec>),
}

/// Progress of a Job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// No pod is running.
    Pending,
    /// The Job has an active pod.
    Running,
    /// The Job succeeded.
    Succeeded,
    /// The Job failed permanently, for the given reason.
    Failed(String),
}

/// Returns the deterministic name of a Job. It is unique for each combination of the owner's `uid`, `record` and
/// `purpose`. `purpose` must have at most 10 letters.
pub fn name(uid: &str, record: &str, purpose: &str) -> String {
    let mut number = Fnv(0xcbf2_9ce4_8422_2325);
    for part in [uid, record, purpose] {
        number.write(part.as_bytes());
        number.write(&[0]);
    }
    let readable = cut(record, READABLE_LEN_MAX).replace('.', "-");
    format!("{}-{purpose}-{:016x}", readable.trim_end_matches('-'), number.finish())
}

/// FNV-1a hash. Unlike the standard library's hasher, it gives the same result in every build.
struct Fnv(u64);

impl Hasher for Fnv {
    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

/// Builds the pod that does `work`, with the administrator's settings.
pub(crate) fn template(setup: &Setup, work: &Work) -> PodTemplateSpec {
    let options = setup.options.clone().unwrap_or_default();
    let configured = |pod, resources| PodTemplateSpec { metadata: None, spec: Some(options.configure(pod, resources)) };
    let mut template = match work {
        Work::Program(program) => configured(pod::of(setup, program), options.resources.as_ref()),
        Work::HookContainer(pod) => {
            let mut pod = (**pod).clone();
            pod::add_pull_secrets(setup, &mut pod);
            configured(pod, options.hook_resources.as_ref())
        }
        Work::Owners(template) => (**template).clone(),
    };
    options.placement.apply(template.spec.get_or_insert_default());
    options.add_metadata(template.metadata.get_or_insert_default());
    template
}

/// Describes a failed request about a Job, with the fix for a missing permission.
pub(crate) fn explain(error: &CallError) -> String {
    let fix = if error.is_denied_by_rbac() { "; add this namespace to the chart value jobs.namespaces" } else { "" };
    format!("{error}{fix}")
}

/// Builds the Job object for `task`.
pub fn job(setup: &Setup, task: &Task<'_>) -> Job {
    let labels = [(LABEL_CLUSTER, task.key.name.as_str()), (LABEL_RECORD, task.record)];
    let labels = labels.into_iter().chain(task.hook.map(|hook| (LABEL_HOOK, hook)));
    let labels: BTreeMap<_, _> =
        labels.filter(|(_, text)| !text.is_empty()).map(|(name, text)| (name.to_owned(), label(text))).collect();
    let mut template = template(setup, &task.work);
    template.spec.get_or_insert_default().active_deadline_seconds = task.run_s;
    template.metadata.get_or_insert_default().labels.get_or_insert_default().extend(labels.clone());
    Job {
        metadata: ObjectMeta {
            name: Some(task.name.clone()),
            namespace: Some(task.key.namespace.clone()),
            labels: Some(labels),
            owner_references: Some(vec![owned_by(task.key, task.uid)]),
            ..ObjectMeta::default()
        },
        spec: Some(JobSpec {
            active_deadline_seconds: Some(task.deadline_s),
            backoff_limit: Some(task.retries),
            ttl_seconds_after_finished: Some(task.keep_s),
            template,
            ..JobSpec::default()
        }),
        status: None,
    }
}

/// Creates Jobs.
#[derive(derive_more::Debug, Clone)]
pub struct Jobs {
    #[debug(skip)]
    client: Client,
    setup: Setup,
}

impl Jobs {
    /// Creates a client whose Jobs use the settings in `setup`.
    pub fn new(client: &Client, setup: Setup) -> Self {
        Self { client: client.clone(), setup }
    }

    /// Creates a Job. Returns `false` if a Job with that name already exists.
    ///
    /// # Errors
    /// [`CallError`]. After a timeout the Job may exist.
    pub async fn create(&self, task: &Task<'_>) -> Result<bool, CallError> {
        let api: Api<Job> = Api::namespaced(self.client.clone(), &task.key.namespace);
        match within(BUDGET, "create the Job", api.create(&POST, &job(&self.setup, task))).await {
            Ok(_) => Ok(true),
            Err(error) if error.is_already_exists() => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Deletes a Job. It remains visible until its pods are gone.
    pub(crate) async fn delete(&self, namespace: &str, name: &str) -> Result<(), CallError> {
        let api: Api<Job> = Api::namespaced(self.client.clone(), namespace);
        within(BUDGET, "delete the Job", api.delete(name, &DeleteParams::foreground())).await.map(drop)
    }

    /// Creates the Job if it does not exist, and returns its progress. Idempotent.
    ///
    /// # Errors
    /// [`CallError`]. After a timeout the Job may exist.
    pub async fn ensure(&self, task: &Task<'_>) -> Result<Outcome, CallError> {
        match self.find(task).await? {
            Some((outcome, _)) => Ok(outcome),
            None => self.create(task).await.map(|_| Outcome::Pending),
        }
    }

    /// Returns the progress and the UID of the Job, or `None` if it does not exist. A Job with the right name but
    /// another owner or different work is reported as failed.
    pub async fn find(&self, task: &Task<'_>) -> Result<Option<(Outcome, String)>, CallError> {
        let api: Api<Job> = Api::namespaced(self.client.clone(), &task.key.namespace);
        let found = within(BUDGET, "read the Job", api.get_opt(&task.name)).await?;
        let outcome = |found: &Job| match same(found, &job(&self.setup, task), task.hook.is_some()) {
            true => outcome(found),
            false => {
                Outcome::Failed(format!("Job {} exists, but has another owner or spec than Baton expects", task.name))
            }
        };
        Ok(found.map(|found| (outcome(&found), found.metadata.uid.unwrap_or_default())))
    }
}

/// Checks whether `found` has the same owner, volumes, command and environment as `wanted`. If `varies` is set, only
/// the owner is compared. Image and resources are ignored, because another version of Baton may have created the Job.
fn same(found: &Job, wanted: &Job, varies: bool) -> bool {
    let owners = |job: &Job| {
        let owners = job.metadata.owner_references.iter().flatten();
        owners.map(|owner| (owner.kind.clone(), owner.uid.clone())).collect::<Vec<_>>()
    };
    let pod = |job: &Job| job.spec.as_ref().and_then(|spec| spec.template.spec.clone()).unwrap_or_default();
    let claims = |pod: &PodSpec| {
        let claim = |volume: &Volume| {
            let claim = volume.persistent_volume_claim.as_ref().map(|claim| claim.claim_name.clone());
            (volume.name.clone(), claim)
        };
        pod.volumes.iter().flatten().map(claim).collect::<Vec<_>>()
    };
    let work = |pod: &PodSpec| {
        let work = |one: &Container| {
            // The API server omits empty values.
            let env = one.env.iter().flatten();
            let env: Vec<_> = env.map(|env| (env.name.clone(), env.value.clone().unwrap_or_default())).collect();
            let mounts = one.volume_mounts.iter().flatten();
            let mounts: Vec<_> = mounts.map(|mount| (mount.name.clone(), mount.mount_path.clone())).collect();
            (one.command.clone().unwrap_or_default(), one.args.clone(), env, mounts)
        };
        pod.containers.iter().map(work).collect::<Vec<_>>()
    };
    if varies {
        return owners(found) == owners(wanted);
    }
    let (is, should) = (pod(found), pod(wanted));
    owners(found) == owners(wanted) && claims(&is) == claims(&should) && work(&is) == work(&should)
}

/// Derives the progress of a Job from its status.
pub fn outcome(job: &Job) -> Outcome {
    let Some(status) = &job.status else { return Outcome::Pending };
    let ended = |kind: &str| {
        let mut conditions = status.conditions.iter().flatten();
        conditions.find(|condition| condition.type_ == kind && condition.status == "True")
    };
    if ended("Complete").is_some() {
        return Outcome::Succeeded;
    }
    if let Some(failed) = ended("Failed") {
        let message = failed.message.as_deref().or(failed.reason.as_deref());
        return Outcome::Failed(message.unwrap_or("the Job failed without a message").chars().take(256).collect());
    }
    if status.active.unwrap_or_default() > 0 { Outcome::Running } else { Outcome::Pending }
}

#[cfg(test)]
mod tests;
