//! Creates the Job of one hook run and polls it for its outcome. Several runs are polled concurrently.

use std::{sync::Arc, time::Duration};

use jiff::Timestamp;
use tokio::time::Instant;

use super::{HookContext, unrecorded::event_id};
use crate::{
    controllers::{
        failover::records::hooks::HookRunState,
        hooks::job::{HookInvocation, job_may_have_expired, refusal, template},
        model::desired::Desired,
    },
    core::{
        failover::{
            hook::{self, Run, variables::VariableSource},
            recovery::Recovery,
        },
        model::id::ServerAddr,
    },
    engine::ports::Clock,
    k8s::jobs::{
        Jobs, Outcome,
        diagnostics::{Log, PodResult},
    },
};

/// Interval at which the pods of a non-blocking hook are queried.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// State of one hook run.
#[derive(Debug, Clone)]
pub(super) struct RunState {
    pub(super) ran: HookRunState,
    /// Time at which the pods were last queried. `pod_message` keeps the reason why they failed or do not start,
    /// because the pods may be gone by the time the Job fails.
    pods_polled_at: Instant,
    pod_message: Option<String>,
    /// Whether the Job ever had a pod. `refused` holds the reason why pod creation was rejected.
    had_pod: bool,
    refused: Option<String>,
    /// Reference to the log of a successful hook run without a termination message. Set until that log has been read.
    unread: Option<Log>,
}

impl RunState {
    pub(super) fn new(ran: HookRunState) -> Self {
        Self { ran, pods_polled_at: Instant::now(), pod_message: None, had_pod: false, refused: None, unread: None }
    }

    /// Returns whether the hook run succeeded, or `None` if it has not finished.
    pub(super) fn ended(&self) -> Option<bool> {
        ended(&self.ran.outcome)
    }

    /// Marks the hook run as failed.
    pub(super) fn fail(&mut self, reason: &str) {
        self.ran.outcome = Outcome::Failed(self.explain(reason));
    }

    /// Extends a failure reason with the pods' own message, or with the reason why no pod could be created.
    fn explain(&self, reason: &str) -> String {
        let pod_message = if self.had_pod { &self.pod_message } else { &self.refused };
        pod_message.as_ref().map_or_else(|| reason.to_owned(), |said| combine(said, reason))
    }

    /// Reads the output of a successful hook run from its log, with passwords redacted. No recovery waits for this.
    pub(super) async fn read_log(&mut self, context: &HookContext) {
        if let (Some(log), Some(settings)) = (&self.unread, &context.shared.jobs) {
            let jobs = Jobs::new(&context.shared.client, settings.setup.clone());
            if let Some(said) = jobs.read(&context.key.namespace, log).await {
                (self.ran.said, self.unread) = (Some(context.desired.borrow().connect.redact(&said)), None);
            }
        }
    }

    /// Creates the hook run's Job if necessary, and updates the outcome. `updated_at` is the time at which the operator
    /// learned of the hook's event, and is only logged.
    pub(super) async fn poll(mut self, context: &HookContext, recovery: &Recovery, updated_at: Instant) -> Self {
        (self.ran.job, self.ran.outcome) = self.find(context, recovery, updated_at).await;
        self
    }

    async fn find(
        &mut self,
        context: &HookContext,
        recovery: &Recovery,
        updated_at: Instant,
    ) -> (Option<String>, Outcome) {
        let (desired, run) = (Arc::clone(&context.desired.borrow()), self.ran.run.clone());
        let Some(hook) = desired.hooks.iter().find(|hook| hook.name == run.hook) else {
            return (None, Outcome::Failed("the hook was removed from spec.hooks".to_owned()));
        };
        if let Some(reason) = refusal(hook) {
            return (None, Outcome::Failed(reason));
        }
        let Some(settings) = &context.shared.jobs else {
            let reason =
                "Jobs are disabled; set jobs.enabled in the Helm chart, or start the operator with --job-image";
            return (None, Outcome::Failed(reason.to_owned()));
        };
        let (record, event_id) = match (recovery.record.as_str(), &recovery.switchover) {
            ("", Some(request)) => (request.name.as_str(), event_id(recovery)),
            ("", None) => (context.key.name.as_str(), event_id(recovery)),
            (record, _) => (record, recovery.epoch.to_string()),
        };
        let occasion = HookInvocation { key: &context.key, uid: &desired.uid, record, mark: &event_id, run: &run };
        let jobs = Jobs::new(&context.shared.client, settings.setup.clone());
        // A hook runs at most once (I10). Do not create the Job if it is known to have existed, or if the event is so
        // old that the Job may have been deleted.
        let existed = self.ran.job.is_some() || job_may_have_expired(recovery, run.on, context.shared.clock.wall_ms());
        let create = async || {
            let pod = template(&context.shared.client, &context.key, hook).await?;
            let variables = variables(context, &desired, recovery, &run);
            jobs.create(&occasion.task(hook, &variables, pod)).await
        };
        // Create the Job without reading it first. It almost never exists yet, and the read would add latency.
        let created = if existed { Ok(false) } else { create().await };
        let found = match created {
            Ok(true) => {
                log_start(context, recovery, &run, &occasion.job(), updated_at);
                return (Some(occasion.job()), Outcome::Pending);
            }
            // Even if the creation failed now, an earlier leader may have created the Job.
            created => match jobs.find(&occasion.task(hook, &[], None)).await {
                Ok(Some((outcome, uid))) => Ok((outcome, Some(uid))),
                Ok(None) if existed => Ok((
                    Outcome::Failed(
                        "the hook's Job was deleted before its result was read; the hook is not run again".to_owned(),
                    ),
                    None,
                )),
                Ok(None) => created.map(|_| (Outcome::Pending, None)),
                Err(error) => Err(error),
            },
        };
        match found {
            Ok((outcome, uid)) => {
                let blocking = hook::gates(&desired.policy.hooks, &run);
                let redacted =
                    |pods: PodResult| PodResult { said: pods.said.map(|said| desired.connect.redact(&said)), ..pods };
                let pods =
                    async { Some(jobs.pod_result(&context.key.namespace, uid.as_deref()?).await?.map(redacted)) };
                (Some(occasion.job()), self.refine(outcome, blocking, pods).await)
            }
            Err(error) if error.is_refusal() => (None, Outcome::Failed(error.to_string())),
            Err(error) => {
                tracing::warn!(cluster = %context.key, recovery = recovery.record, hook = run.hook, %error, "failed to create or read the Job of a hook; retrying");
                (self.ran.job.clone(), Outcome::Pending)
            }
        }
    }

    /// Refines the Job's outcome with the state of its pods, which finish about a second before the Job reports it.
    /// `blocking` is true for a blocking hook, whose pods are queried on every poll while it runs.
    async fn refine(
        &mut self,
        outcome: Outcome,
        blocking: bool,
        pods: impl Future<Output = Option<Result<PodResult, String>>>,
    ) -> Outcome {
        // A running Job has a pod, even if that pod is deleted before it is queried.
        self.had_pod |= outcome == Outcome::Running;
        let soon = blocking && outcome == Outcome::Running;
        if ended(&outcome).is_none() && !soon && self.pods_polled_at.elapsed() < POLL_INTERVAL {
            return outcome;
        }
        self.pods_polled_at = Instant::now();
        match pods.await {
            Some(Ok(PodResult { succeeded: true, said, log })) if ended(&outcome) != Some(false) => {
                self.unread = log.filter(|_| said.is_none());
                self.ran.said = said;
                return Outcome::Succeeded;
            }
            Some(Ok(PodResult { said, .. })) => {
                self.had_pod = true;
                self.pod_message = said.or(self.pod_message.take());
            }
            Some(Err(refused)) => self.refused = Some(refused),
            None => {}
        }
        match outcome {
            Outcome::Failed(reason) => Outcome::Failed(self.explain(&reason)),
            outcome => outcome,
        }
    }
}

fn log_start(context: &HookContext, recovery: &Recovery, run: &Run, job: &str, updated_at: Instant) {
    let (cluster, after_ms) = (&context.key, u64::try_from(updated_at.elapsed().as_millis()).unwrap_or(u64::MAX));
    let (record, Run { hook, on }) = (&recovery.record, run);
    tracing::info!(%cluster, recovery = record, hook, job, on = ?on, after_ms, "created the Job of a hook");
}

/// Combines the pods' message with the Job's failure reason. "Backoff limit" is omitted, because it only means that the
/// pods failed.
fn combine(message: &str, reason: &str) -> String {
    let message = message.trim_start_matches("error: ");
    if reason.contains("backoff limit") { message.to_owned() } else { format!("{message} ({reason})") }
}

fn ended(outcome: &Outcome) -> Option<bool> {
    match outcome {
        Outcome::Pending | Outcome::Running => None,
        Outcome::Succeeded => Some(true),
        Outcome::Failed(_) => Some(false),
    }
}

/// Returns the variables for one hook run, from the current state of the cluster.
fn variables(context: &HookContext, desired: &Desired, recovery: &Recovery, run: &Run) -> Vec<(&'static str, String)> {
    let view = context.view.borrow();
    let view = view.as_ref();
    let servers = || view.iter().flat_map(|view| &view.servers);
    let replicas = servers().filter(|server| server.source.as_ref() == Some(&recovery.old_primary));
    let replicas: Vec<ServerAddr> = replicas.map(|server| server.addr.clone()).collect();
    let new = recovery.new_primary.as_ref().or(recovery.candidate.as_ref());
    let successor = servers().find(|server| Some(&server.addr) == new).and_then(|server| server.alias.clone());
    let queried = view.and_then(|view| view.domain.as_deref());
    let about = VariableSource {
        namespace: &context.key.namespace,
        cluster: &context.key.name,
        domain: desired.domain.as_deref().or(queried).unwrap_or_default(),
        policy: &desired.policy,
        operator: &context.shared.identity,
        replicas: &replicas,
        successor: successor.as_deref().unwrap_or_default(),
        requested_by: recovery.switchover.as_ref().map_or("", |request| &request.requested_by),
        time: &Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string(),
    };
    hook::variables::variables(&about, recovery, run)
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    /// Kubernetes keeps the Event about a rejected pod for an hour, and deletes the pods of a Job that times out. That
    /// Event without any pod therefore does not prove that the Job never had one.
    #[tokio::test]
    async fn pod_creation_error_is_reported_only_if_the_job_never_had_a_pod() {
        let late = || Outcome::Failed("too late".to_owned());
        let pod =
            |said: Option<&str>| Some(Ok(PodResult { succeeded: false, said: said.map(str::to_owned), log: None }));
        for (job, pod, expected) in [
            (Outcome::Pending, None, "exceeded quota (too late)"),
            (Outcome::Running, None, "too late"),
            (late(), pod(None), "too late"),
            (late(), pod(Some("no such host")), "no such host (too late)"),
        ] {
            let run = Run { hook: "ask".to_owned(), on: hook::Event::PreFailover };
            let mut state = RunState::new(HookRunState::fresh(run));
            state.refine(job.clone(), true, ready(pod.clone())).await;
            let refused = ready(Some(Err("exceeded quota".to_owned())));
            let outcome = state.refine(late(), true, refused).await;
            assert_eq!(outcome, Outcome::Failed(expected.to_owned()), "{job:?} {pod:?}");
        }
    }
}
