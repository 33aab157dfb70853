//! Jobs that Baton runs: how their pods are confined, named and cleaned up, the same for every purpose.
//!
//! The name follows from cluster, record and purpose, so a Job exists once whoever asks for it and however
//! often (I10). It goes with its cluster, and some time after its end by itself.

pub mod options;
pub mod pod;
pub mod said;

use std::{collections::BTreeMap, hash::Hasher};

use k8s_openapi::{
    api::{
        batch::v1::{Job, JobSpec},
        core::v1::{Container, PodSpec, PodTemplateSpec, Volume},
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::{Api, Client, api::PostParams};

use self::pod::{Program, Setup};
use super::{
    apply::owned_by,
    conditions::cut,
    deadline::{CallError, within},
};
use crate::{
    api::{FIELD_MANAGER, LABEL_CLUSTER, LABEL_HOOK, LABEL_RECORD},
    core::id::ClusterKey,
};

/// Longest wait for the creation of a Job: a failover may wait for it.
const BUDGET: std::time::Duration = std::time::Duration::from_secs(2);
/// Longest label value.
const LABEL_LEN_MAX: usize = 63;
/// Of a Job's name the part that people read; with purpose and number it stays below 63 bytes.
const READABLE_LEN_MAX: usize = 34;

/// One Job.
#[derive(Debug, Clone)]
pub struct Task<'a> {
    /// The cluster that it is about.
    pub key: &'a ClusterKey,
    /// Its UID.
    pub uid: &'a str,
    /// Its name: the same for the same purpose, see [`name`].
    pub name: String,
    /// The record that it is about; empty: none.
    pub record: &'a str,
    /// What its pod does.
    pub work: Work,
    /// The hook that it runs. What that does may be something else each time: name and owner alone tell the Job.
    pub hook: Option<&'a str>,
    /// Each pod is ended after so many seconds; `None`: only the Job is.
    pub run_s: Option<i64>,
    /// The whole Job is ended after so many seconds.
    pub deadline_s: i64,
    /// Pods that are started after one failed.
    pub retries: i32,
    /// It is removed so many seconds after its end.
    pub keep_s: i32,
}

/// What the pod of a Job does.
#[derive(Debug, Clone)]
pub enum Work {
    /// The operator's image does something.
    Program(Program),
    /// Whatever the owner of the cluster wants.
    Owners(Box<PodTemplateSpec>),
    /// The user's container of a `job` hook, in a pod that Baton defines.
    HookContainer(Box<PodSpec>),
}

/// How far a Job is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// No pod runs yet.
    Pending,
    /// It runs.
    Running,
    /// It succeeded.
    Succeeded,
    /// It failed for good, with the reason that Kubernetes gives.
    Failed(String),
}

/// The name of a Job: the same for everybody, another for each object with UID `uid`, record and purpose, which has at
/// most 10 letters.
#[must_use]
pub fn name(uid: &str, record: &str, purpose: &str) -> String {
    let mut number = Fnv(0xcbf2_9ce4_8422_2325);
    for part in [uid, record, purpose] {
        number.write(part.as_bytes());
        number.write(&[0]);
    }
    let readable = cut(record, READABLE_LEN_MAX).replace('.', "-");
    format!("{}-{purpose}-{:016x}", readable.trim_end_matches('-'), number.finish())
}

/// FNV-1a: unlike the standard library's hash it is the same in every version of the program.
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

/// The value of a label that says `text`.
#[must_use]
pub fn label(text: &str) -> String {
    cut(text, LABEL_LEN_MAX).trim_end_matches(['.', '-']).to_owned()
}

/// The object.
#[must_use]
pub fn job(setup: &Setup, task: &Task<'_>) -> Job {
    let labels = [(LABEL_CLUSTER, task.key.name.as_str()), (LABEL_RECORD, task.record)];
    let labels = labels.into_iter().chain(task.hook.map(|hook| (LABEL_HOOK, hook)));
    let labels: BTreeMap<_, _> =
        labels.filter(|(_, text)| !text.is_empty()).map(|(name, text)| (name.to_owned(), label(text))).collect();
    let options = setup.options.clone().unwrap_or_default();
    let configured = |pod, resources| PodTemplateSpec { metadata: None, spec: Some(options.configure(pod, resources)) };
    let mut template = match &task.work {
        Work::Program(program) => configured(pod::of(setup, program), options.resources.as_ref()),
        Work::HookContainer(pod) => configured((**pod).clone(), options.hook_resources.as_ref()),
        Work::Owners(template) => (**template).clone(),
    };
    template.spec.get_or_insert_default().active_deadline_seconds = task.run_s;
    let metadata = template.metadata.get_or_insert_default();
    metadata.labels.get_or_insert_default().extend(labels.clone());
    options.add_metadata(metadata);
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
#[derive(Clone)]
pub struct Jobs {
    client: Client,
    setup: Setup,
}

impl std::fmt::Debug for Jobs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Jobs").field("setup", &self.setup).finish_non_exhaustive()
    }
}

impl Jobs {
    /// Jobs that are set up so.
    #[must_use]
    pub fn new(client: &Client, setup: Setup) -> Self {
        Self { client: client.clone(), setup }
    }

    /// Creates a Job; that it is there already is as good. Whether it was not.
    ///
    /// # Errors
    /// [`CallError`]; after a timeout it may be there.
    pub async fn create(&self, task: &Task<'_>) -> Result<bool, CallError> {
        let api: Api<Job> = Api::namespaced(self.client.clone(), &task.key.namespace);
        let params = PostParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PostParams::default() };
        match within(BUDGET, "create the Job", api.create(&params, &job(&self.setup, task))).await {
            Ok(_) => Ok(true),
            Err(error) if error.is_already_exists() => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Sees to it that a Job is there and tells how far it is. Doing it twice is doing it once.
    ///
    /// # Errors
    /// [`CallError`]; after a timeout it may be there.
    pub async fn ensure(&self, task: &Task<'_>) -> Result<Outcome, CallError> {
        match self.find(task).await? {
            Some((outcome, _)) => Ok(outcome),
            None => self.create(task).await.map(|_| Outcome::Pending),
        }
    }

    /// How far a Job is, with its UID; `None`: there is none. One of the name that belongs to another object, or does something
    /// else, has failed.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn find(&self, task: &Task<'_>) -> Result<Option<(Outcome, String)>, CallError> {
        let api: Api<Job> = Api::namespaced(self.client.clone(), &task.key.namespace);
        let found = within(BUDGET, "read the Job", api.get_opt(&task.name)).await?;
        let outcome = |found: &Job| match same(found, &job(&self.setup, task), task.hook.is_some()) {
            true => outcome(found),
            false => Outcome::Failed(format!("the Job {} is not what Baton makes: somebody else made it", task.name)),
        };
        Ok(found.map(|found| (outcome(&found), found.metadata.uid.unwrap_or_default())))
    }
}

/// Whether a Job belongs to whom it should and does what it should, where it should. Image and resources may be those of
/// another version of Baton.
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
            // The API server leaves out what is empty.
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

/// How far a Job is.
#[must_use]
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
        return Outcome::Failed(message.unwrap_or("it failed").chars().take(256).collect());
    }
    if status.active.unwrap_or_default() > 0 { Outcome::Running } else { Outcome::Pending }
}

#[cfg(test)]
mod tests;
