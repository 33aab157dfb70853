//! The task that keeps one pool of waiting Jobs filled, and finds out which of them are ready.
//!
//! Several operator replicas run this task for the same pool. They number new Jobs in the same way, so the API server
//! creates each once.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::join_all;
use jiff::Timestamp;
use k8s_openapi::api::{
    batch::v1::Job,
    core::v1::{Pod, PodTemplateSpec, Secret},
};
use kube::{
    Api, Client, Resource, ResourceExt,
    api::{DeleteParams, ListParams, ObjectMeta},
};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::{
    PoolSpec, PoolState, WaitingJob, pod,
    protocol::{NO_PROGRAM, Status},
};
use crate::{
    controllers::{
        control::{Managers, issuer},
        tasks::send_if_changed,
    },
    core::{instances::protocol::CONTROL_PORT, model::id::ServerAddr},
    k8s::{
        POST,
        deadline::{CallError, call},
        jobs::{self, Jobs, Outcome, diagnostics, pod::Setup},
    },
    v1alpha1::LABEL_WAITING,
};

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
/// Longest interval between two lists of the Jobs. It is shorter for a while after a change.
const LIST_INTERVAL: Duration = Duration::from_secs(60);
/// Time without an answer after which a Job is reported, or replaced if another one answers.
const SILENCE: Duration = Duration::from_secs(30);
/// Age from which a Job that does not work can be deleted, in seconds. A failed Job must stay for a while, because the
/// backoff before the next Job counts it. It must be gone within 15 minutes, when kube-prometheus fires `KubeJobFailed`.
const START_S: i64 = 600;

pub(super) struct Controller {
    api: Api<Job>,
    pods: Api<Pod>,
    secrets: Api<Secret>,
    jobs: Jobs,
    namespace: String,
    id: String,
    size: usize,
    pod: PodTemplateSpec,
    /// The unfinished Jobs, by UID.
    members: BTreeMap<String, Member>,
    /// The reason why the pool cannot be filled.
    problem: Option<String>,
}

struct Member {
    name: String,
    /// Set once the pod runs.
    client: Option<Arc<WaitingJob>>,
    /// The answer to the last heartbeat.
    status: Result<Status, String>,
    /// Time of the last answer, or at which the Job or its running pod was found.
    since: Instant,
    /// The reason why the pod does not start.
    obstacle: Option<String>,
}

impl Member {
    fn is_leaving(&self) -> bool {
        self.status.as_ref().is_ok_and(|status| status.spent || status.closing)
    }

    fn is_open(&self) -> bool {
        self.status.as_ref().is_ok_and(|status| !status.closing)
    }

    fn is_fresh(&self) -> bool {
        self.status.is_ok() && !self.is_leaving()
    }
}

impl Controller {
    pub(super) fn new(client: &Client, setup: &Setup, spec: PoolSpec<'_>, id: String) -> Self {
        Self {
            api: Api::namespaced(client.clone(), spec.namespace),
            pods: Api::namespaced(client.clone(), spec.namespace),
            secrets: Api::namespaced(client.clone(), spec.namespace),
            jobs: Jobs::new(client, setup.clone()),
            namespace: spec.namespace.to_owned(),
            id,
            size: setup.waiting(),
            pod: spec.pod,
            members: BTreeMap::new(),
            problem: None,
        }
    }

    pub(super) async fn run(mut self, state: watch::Sender<Option<PoolState>>) {
        let (mut list_at, mut changed_at) = (Instant::now(), Instant::now());
        loop {
            let before = self.freshness();
            if Instant::now() >= list_at {
                self.problem = Box::pin(self.reconcile()).await.err();
                list_at = Instant::now() + (changed_at.elapsed() / 4).min(LIST_INTERVAL);
            }
            self.send_heartbeats().await;
            if self.freshness() != before {
                (list_at, changed_at) = (Instant::now(), Instant::now());
            }
            self.publish(&state);
            sleep(HEARTBEAT_INTERVAL).await;
        }
    }

    fn publish(&self, state: &watch::Sender<Option<PoolState>>) {
        let (before, now) = (state.borrow().clone().unwrap_or_default(), self.state());
        send_if_changed(state, Some(now.clone()));
        for job in now.ready.iter().filter(|job| !before.ready.contains(job)) {
            tracing::info!(namespace = self.namespace, job = job.name, "a waiting Job is ready");
        }
    }

    /// Returns the state whose change calls for a new list. A Job closes when another replica has found its replacement.
    fn freshness(&self) -> Vec<(String, bool, bool)> {
        self.members.iter().map(|(uid, member)| (uid.clone(), member.is_fresh(), member.is_open())).collect()
    }

    fn state(&self) -> PoolState {
        let open = self.members.values().filter(|member| member.is_open());
        let (broken, open): (Vec<_>, Vec<_>) = open.partition(|it| it.status.as_ref().is_ok_and(|it| it.lacks_program));
        let (fresh, spent): (Vec<_>, Vec<_>) = open.into_iter().partition(|member| member.is_fresh());
        let ready: Vec<_> = fresh.into_iter().chain(spent).filter_map(|member| member.client.clone()).collect();
        if !ready.is_empty() {
            return PoolState { ready, ..PoolState::default() };
        }
        if !broken.is_empty() {
            return PoolState { ready, blocks_pods: true, problem: Some(NO_PROGRAM.to_owned()) };
        }
        let obstacle = self.members.values().find_map(|member| member.obstacle.clone());
        let mut silent = self.members.values().filter(|member| member.since.elapsed() >= SILENCE);
        let problem = self.problem.clone().or_else(|| silent.find_map(|member| member.status.clone().err()));
        let blocks_pods = obstacle.is_some() && self.members.values().all(|member| member.client.is_none());
        PoolState { ready, blocks_pods, problem: obstacle.or(problem) }
    }

    /// Sends each Job a heartbeat. Each fresh Job lets a spent one end, so that a quota needs room for only one more pod.
    async fn send_heartbeats(&mut self) {
        let mut open = Vec::from_iter(self.members.values().filter(|member| member.is_open()));
        open.sort_by_key(|member| !member.is_fresh());
        let kept: Vec<_> = open.into_iter().take(self.size).map(|member| member.name.clone()).collect();
        let mut requests = Vec::new();
        for member in self.members.values_mut() {
            let Some(client) = member.client.clone() else { continue };
            let retire = kept.len() == self.size && member.status.is_ok() && !kept.contains(&member.name);
            requests.push(async move {
                member.status = client.heartbeat(retire).await;
                if member.status.is_ok() {
                    member.since = Instant::now();
                }
            });
        }
        join_all(requests).await;
    }

    async fn reconcile(&mut self) -> Result<(), String> {
        let list = ListParams::default().labels(LABEL_WAITING);
        let all = call("list the waiting Jobs", self.api.list(&list)).await.map_err(|error| jobs::explain(&error))?;
        Box::pin(self.delete_useless(&all.items)).await?;
        let own: Vec<_> = all.items.iter().filter(|job| job.labels().get(LABEL_WAITING) == Some(&self.id)).collect();
        self.members.retain(|uid, _| own.iter().any(|job| job.uid().as_ref() == Some(uid) && is_unfinished(job)));
        for job in &own {
            if is_unfinished(job) {
                self.observe(job).await?;
            }
        }
        Box::pin(self.fill(&own)).await
    }

    /// Deletes this pool's silent Jobs, and the leftovers of all pools in the namespace.
    async fn delete_useless(&self, all: &[Job]) -> Result<(), String> {
        let mut pods = None;
        if all.iter().any(may_be_leftover) {
            let list = ListParams::default().labels(LABEL_WAITING);
            pods = call("list the pods of the waiting Jobs", self.pods.list(&list)).await.ok();
        }
        let leftover = |job: &Job| pods.as_ref().is_some_and(|pods| is_leftover(job, &pods.items));
        for job in all.iter().filter(|job| leftover(job) || self.is_silent(job)) {
            let name = job.name_any();
            tracing::info!(namespace = self.namespace, job = name, "deleting a waiting Job that does not work");
            let deleted = call("delete the Job", self.api.delete(&name, &DeleteParams::background())).await;
            unless(deleted, CallError::is_not_found)?;
        }
        Ok(())
    }

    /// Checks whether a Job has stopped answering. Silence counts only while another Job answers, because this replica's
    /// own network may be at fault.
    fn is_silent(&self, job: &Job) -> bool {
        let member = job.uid().and_then(|uid| self.members.get(&uid)).filter(|_| is_unfinished(job));
        member.is_some_and(|it| it.client.is_some() && it.status.is_err() && it.since.elapsed() >= SILENCE)
            && self.members.values().any(Member::is_fresh)
    }

    /// Adds a Job to the members, and connects to its pod once that runs.
    async fn observe(&mut self, job: &Job) -> Result<(), String> {
        let (uid, name) = (job.uid().unwrap_or_default(), job.name_any());
        if self.members.get(&uid).is_some_and(|member| member.client.is_some()) {
            return Ok(());
        }
        let (identity, pod) = (self.identity(job).await?, self.jobs.newest_pod(&self.namespace, &uid).await);
        let status = Err(format!("the pod of the waiting Job {name} has not started"));
        let new = Member { name: name.clone(), client: None, status, since: Instant::now(), obstacle: None };
        let member = self.members.entry(uid).or_insert(new);
        let running =
            pod.iter().flatten().flat_map(|pod| &pod.status).find(|it| it.phase.as_deref() == Some("Running"));
        if let Some(ip) = running.and_then(|status| status.pod_ip.as_ref()) {
            let client = identity.client(&ServerAddr::new(ip, CONTROL_PORT).map_err(|error| error.to_string())?)?;
            (member.client, member.obstacle) = (Some(Arc::new(WaitingJob { name, client })), None);
            member.since = Instant::now();
        } else {
            let obstacle = pod.and_then(|pod| pod.map_or_else(Some, |pod| diagnostics::pod_result(&pod).said));
            member.obstacle = obstacle.map(|it| format!("the pod of the waiting Job {name} does not start: {it}"));
        }
        Ok(())
    }

    /// Returns the TLS identity of a Job, and creates it if it is missing. Each Job has its own, so that a hook cannot
    /// give work to another Job.
    async fn identity(&self, job: &Job) -> Result<Managers, String> {
        let (name, explain) = (job.name_any(), |error| jobs::explain(&error));
        if call("read the Job's Secret", self.secrets.get_opt(&name)).await.map_err(explain)?.is_none() {
            let owner_references = job.owner_ref(&()).map(|owner| vec![owner]);
            let metadata = ObjectMeta { name: Some(name.clone()), owner_references, ..ObjectMeta::default() };
            let string_data = Some(issuer::new_identity().map_err(|error| error.to_string())?);
            let secret = Secret { metadata, string_data, ..Secret::default() };
            let created = call("create the Job's Secret", self.secrets.create(&POST, &secret)).await;
            unless(created, CallError::is_already_exists)?;
        }
        Managers::read(&self.secrets, &name).await
    }

    /// Creates the missing Jobs. The more have failed, the longer is the pause after the creation of the last.
    async fn fill(&mut self, own: &[&Job]) -> Result<(), String> {
        let leaving = Vec::from_iter(self.members.values().filter(|it| it.is_leaving()).map(|it| it.name.clone()));
        let missing = (self.size + leaving.len()).saturating_sub(self.members.len());
        let failed: Vec<_> = own.iter().filter(|job| matches!(jobs::outcome(job), Outcome::Failed(_))).collect();
        if let Some(last) = failed.iter().min_by_key(|job| age_s(job))
            && missing > 0
            && age_s(last) < 2 << failed.len().min(9)
        {
            return Err(format!("the waiting Job {0} has failed; see `kubectl logs job/{0}`", last.name_any()));
        }
        let number = |job: &&Job| job.name_any().rsplit('-').next()?.parse::<u32>().ok();
        let first = u64::from(own.iter().filter_map(number).max().unwrap_or_default()) + 1;
        for number in (first..).take(missing) {
            let job = pod::job(&self.id, &format!("{}-{number}", self.id), &leaving, self.pod.clone());
            let created = call("create the waiting Job", self.api.create(&POST, &job)).await;
            if let Some(job) = unless(created, CallError::is_already_exists)? {
                tracing::info!(namespace = self.namespace, job = job.name_any(), "created a waiting Job");
                self.observe(&job).await?;
            }
        }
        Ok(())
    }
}

/// Ignores the error that means that another replica has made the same change.
fn unless<T>(result: Result<T, CallError>, is_done: fn(&CallError) -> bool) -> Result<Option<T>, String> {
    result.map(Some).or_else(|error| if is_done(&error) { Ok(None) } else { Err(jobs::explain(&error)) })
}

/// Checks the Job's part of [`is_leftover`].
fn may_be_leftover(job: &Job) -> bool {
    age_s(job) >= START_S
        && job.metadata.deletion_timestamp.is_none()
        && jobs::outcome(job) != Outcome::Succeeded
        && job.status.as_ref().is_none_or(|status| status.ready < Some(1))
}

/// Checks whether a Job would never end, or has failed only because its pod was evicted. A Job whose program has failed
/// stays, so that its log can be read.
fn is_leftover(job: &Job, pods: &[Pod]) -> bool {
    let is_useless = |pod: &Pod| {
        let status = pod.status.clone().unwrap_or_default();
        if !is_unfinished(job) {
            return status.conditions.iter().flatten().any(|it| it.type_ == "DisruptionTarget" && it.status == "True");
        }
        diagnostics::has_only_sidecars(pod) || status.phase.is_none_or(|phase| phase == "Pending")
    };
    let is_own = |pod: &&Pod| pod.labels().get("batch.kubernetes.io/controller-uid") == job.metadata.uid.as_ref();
    may_be_leftover(job) && pods.iter().filter(is_own).all(is_useless)
}

fn is_unfinished(job: &Job) -> bool {
    job.metadata.deletion_timestamp.is_none() && matches!(jobs::outcome(job), Outcome::Pending | Outcome::Running)
}

fn age_s(job: &Job) -> i64 {
    job.creation_timestamp().map_or(0, |created| Timestamp::now().as_second() - created.0.as_second())
}

#[cfg(test)]
mod tests;
