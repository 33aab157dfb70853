//! Starts one hook run and polls it for its outcome. Several runs are polled concurrently.

use std::{sync::Arc, time::Duration};

use tokio::time::Instant;

use super::{
    HookContext, NO_JOBS, dispatch::Dispatch, order::Position, sidecars, unrecorded::event_id, variables::variables,
};
use crate::{
    controllers::{
        failover::records::hooks::HookRunState,
        hooks::job::{HookInvocation, job_may_have_expired, template},
        model::desired::Desired,
        waiting,
    },
    core::{
        failover::{hook, recovery::Recovery},
        model::{self, hook::Run},
    },
    engine::ports::Clock,
    k8s::{
        deadline::CallError,
        jobs,
        jobs::{
            Jobs, Outcome, Task, Work,
            diagnostics::{Log, PodResult, exit_code, has_only_sidecars, pod_result},
            pod::{Setup, text},
        },
    },
    v1alpha1::mysql_cluster::Hook,
};

/// Interval at which the pods of a non-blocking hook are queried.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Shortest time that a run still gets once a run for a later epoch waits for it. It covers Kubernetes' first retry.
const GRACE_MIN: Duration = Duration::from_secs(20);
/// Longest time for which `PostSwitchover` hooks wait for the old primary to become a replica.
const REJOIN: Duration = Duration::from_secs(5);
pub(super) const GIVEN_UP: &str = "given up, because this hook had to run for a later change of the primary";
const DELETED: &str = "the hook's Job was deleted before its result was read; the hook is not run again";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Real,
    /// A test that calls the hook.
    Test,
    /// A test that does everything except the call.
    DryRun,
}

/// The inputs of one poll of a hook run.
pub(super) struct Call<'a> {
    pub(super) context: &'a HookContext,
    pub(super) desired: &'a Desired,
    pub(super) hook: &'a Hook,
    pub(super) setup: &'a Setup,
    pub(super) invocation: HookInvocation<'a>,
    pub(super) purpose: Purpose,
    /// A run for a later epoch waits for this one.
    pub(super) is_awaited: bool,
    /// The run for the later epoch has reached its wait limit, so this one must end.
    pub(super) must_end: bool,
    recovery: &'a Recovery,
    updated_at: Instant,
}

impl Call<'_> {
    fn jobs(&self) -> Jobs {
        Jobs::new(&self.context.shared.client, self.setup.clone())
    }

    /// Checks whether a recovery waits for the hook.
    pub(super) fn is_blocking(&self) -> bool {
        hook::gates(&self.desired.policy.hooks, self.invocation.run)
    }

    pub(super) fn retries(&self) -> u32 {
        if self.purpose == Purpose::Real { self.hook.retries } else { 0 }
    }

    /// Returns the progress and the UID of the run's own Job, if that exists.
    pub(super) async fn own_job(&self) -> Result<Option<(Outcome, String)>, CallError> {
        self.jobs().find(&self.invocation.build(self.hook, &[], None)).await
    }

    pub(super) async fn task(&self) -> Result<Task<'_>, CallError> {
        let pod = template(&self.context.shared.client, &self.context.key, self.hook).await?;
        let variables = variables(self.context, self.desired, self.recovery, self.invocation.run, self.purpose);
        let mut task = self.invocation.build(&Hook { retries: self.retries(), ..self.hook.clone() }, &variables, pod);
        match &mut task.work {
            _ if self.purpose != Purpose::DryRun => {}
            Work::Program(program) => program.env.push(text("BATON_DRY_RUN", "true")),
            work => {
                let mut pod = jobs::template(self.setup, work);
                waiting::pod::replace_command(self.setup, &mut pod, &["hook", "started"]);
                *work = Work::Owners(Box::new(pod));
            }
        }
        Ok(task)
    }

    pub(super) fn log_start(&self, job: &str, message: &'static str) {
        let after_ms = u64::try_from(self.updated_at.elapsed().as_millis()).unwrap_or(u64::MAX);
        let Run { hook, on } = self.invocation.run;
        tracing::info!(recovery = self.recovery.record, hook, job, on = ?on, after_ms, "{message}");
    }
}

/// State of one hook run.
#[derive(Debug, Clone)]
pub(super) struct RunState {
    pub(super) ran: HookRunState,
    pub(super) purpose: Purpose,
    /// The number of earlier runs for the same event, which a user has had repeated.
    repetition: usize,
    /// The attempts in waiting Jobs. `None` once the run has a Job of its own.
    dispatch: Option<Dispatch>,
    /// Time since which a run for a later epoch has waited for this one.
    awaited_since: Option<Instant>,
    /// Time at which the pods were last queried. `pod_message` keeps the reason why they failed or do not start,
    /// because the pods may be gone by the time the Job fails.
    pods_polled_at: Instant,
    pod_message: Option<String>,
    /// Whether the Job ever had a pod. `refused` holds the reason why pod creation was rejected.
    had_pod: bool,
    refused: Option<String>,
    /// Reference to the log of a successful hook run without a termination message. Set until that log has been read.
    unread: Option<Log>,
    /// UID of the run's own Job, if only a sidecar still ran in its pod at the last poll.
    lingering: Option<String>,
}

impl RunState {
    /// `is_new` is true if no earlier leader can have started the run.
    pub(super) fn new(ran: HookRunState, purpose: Purpose, repetition: usize, is_new: bool) -> Self {
        Self {
            ran,
            purpose,
            repetition,
            dispatch: Some(Dispatch::new(is_new)),
            awaited_since: None,
            pods_polled_at: Instant::now(),
            pod_message: None,
            had_pod: false,
            refused: None,
            unread: None,
            lingering: None,
        }
    }

    /// Checks whether the run must be followed to its end, whatever the recovery does: it has started, or is a test.
    pub(super) fn is_committed(&self) -> bool {
        self.ran.job.is_some() || self.purpose != Purpose::Real
    }

    /// Checks whether the last poll has itself waited for the run's end.
    pub(super) fn is_long_polled(&self) -> bool {
        self.dispatch.as_ref().is_some_and(Dispatch::is_long_polled)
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

    /// Arranges the end of a finished run's Job, if a sidecar keeps it running.
    pub(super) fn end_sidecars(&mut self, context: &HookContext, record: &str) {
        if let Some((name, uid)) = self.ran.job.clone().zip(self.lingering.take()) {
            sidecars::delete_later(context, record, name, uid);
        }
    }

    /// Starts the hook run if necessary, and updates the outcome. `updated_at` is the time at which the operator
    /// learned of the hook's event.
    pub(super) async fn poll(
        mut self,
        context: &HookContext,
        recovery: &Recovery,
        position: Position,
        updated_at: Instant,
    ) -> Self {
        let is_early = self.ran.run.on == model::hook::Event::PostSwitchover
            && self.purpose == Purpose::Real
            && updated_at.elapsed() < REJOIN
            && is_rejoining(context, recovery);
        if (position.waits || is_early) && self.ran.job.is_none() {
            return self;
        }
        let (desired, run) = (Arc::clone(&context.desired.borrow()), self.ran.run.clone());
        let (hook, setup) = match runnable(context, &desired, &run.hook) {
            Ok(found) => found,
            Err(reason) => {
                (self.ran.job, self.ran.outcome) = (None, Outcome::Failed(reason));
                return self;
            }
        };
        let (record, mark) = match (recovery.record.as_str(), &recovery.switchover) {
            ("", Some(request)) => (request.name.as_str(), event_id(recovery)),
            ("", None) => (context.key.name.as_str(), event_id(recovery)),
            (record, _) => (record, format!("{}{}", recovery.epoch, "+".repeat(self.repetition))),
        };
        self.awaited_since = self.awaited_since.or(position.is_awaited.then(Instant::now));
        let grace = Duration::from_millis(hook.timeout.as_ms()).max(GRACE_MIN);
        let call = Call {
            context,
            desired: &desired,
            recovery,
            hook,
            setup,
            invocation: HookInvocation { key: &context.key, uid: &desired.uid, record, mark: &mark, run: &run },
            purpose: self.purpose,
            is_awaited: position.is_awaited,
            must_end: self.awaited_since.is_some_and(|since| since.elapsed() >= grace),
            updated_at,
        };
        self.advance(&call).await;
        self
    }

    /// Runs the hook in a waiting Job, or else in a Job of its own.
    async fn advance(&mut self, call: &Call<'_>) {
        // A hook runs at most once (I10). Do not start it if its Job is known to have existed, or if the event is so
        // old that the Job may have been deleted.
        let now_ms = call.context.shared.clock.wall_ms();
        let existed = self.ran.job == Some(call.invocation.job())
            || self.repetition == 0 && job_may_have_expired(call.recovery, self.ran.run.on, now_ms);
        if let Some(dispatch) = self.dispatch.as_mut().filter(|_| !existed)
            && Box::pin(dispatch.poll(call, &mut self.ran)).await
        {
            return;
        }
        self.dispatch = None;
        (self.ran.job, self.ran.outcome) = Box::pin(self.poll_own_job(call, existed)).await;
        if call.must_end
            && self.ended().is_none()
            && let Err(error) = call.jobs().delete(&call.context.key.namespace, &call.invocation.job()).await
        {
            tracing::debug!(hook = call.hook.name, %error, "failed to end the Job of a hook");
        }
    }

    async fn poll_own_job(&mut self, call: &Call<'_>, existed: bool) -> (Option<String>, Outcome) {
        let (jobs, name) = (call.jobs(), call.invocation.job());
        // Create the Job without reading it first. It almost never exists yet, and the read would add latency.
        let created = if existed { Ok(false) } else { async { jobs.create(&call.task().await?).await }.await };
        if matches!(created, Ok(true)) {
            call.log_start(&name, "created the Job of a hook");
            return (Some(name), Outcome::Pending);
        }
        // Even if the creation failed now, an earlier leader may have created the Job.
        let found = call.own_job().await.and_then(|found| match found {
            Some((outcome, uid)) => Ok((outcome, Some(uid))),
            None if existed => Ok((Outcome::Failed(if call.must_end { GIVEN_UP } else { DELETED }.to_owned()), None)),
            None => created.map(|_| (Outcome::Pending, None)),
        });
        match found {
            Ok((outcome, uid)) => (Some(name), self.read_pod(call, outcome, uid.as_deref()).await),
            Err(error) if error.is_refusal() => (None, Outcome::Failed(jobs::explain(&error))),
            Err(error) => {
                tracing::warn!(recovery = call.recovery.record, hook = call.hook.name, %error, "failed to create or read the Job of a hook; retrying");
                (self.ran.job.clone(), Outcome::Pending)
            }
        }
    }

    /// Returns the outcome of the Job `uid` as its newest pod shows it.
    async fn read_pod(&mut self, call: &Call<'_>, outcome: Outcome, uid: Option<&str>) -> Outcome {
        let (mut code, mut lingers) = (None, false);
        let redacted = |it: PodResult| PodResult { said: it.said.map(|said| call.desired.connect.redact(&said)), ..it };
        let pods = async {
            let pod = call.jobs().newest_pod(&call.context.key.namespace, uid?).await?;
            code = pod.as_ref().ok().and_then(exit_code);
            lingers = pod.as_ref().is_ok_and(has_only_sidecars);
            Some(pod.map(|pod| redacted(pod_result(&pod))))
        };
        let outcome = self.refine(outcome, call.is_blocking(), pods).await;
        self.lingering = uid.filter(|_| lingers).map(str::to_owned);
        // A sidecar can keep the pod, and so the Job, from ever failing. The Job explains a kill by a signal better.
        match (code.filter(|_| ended(&outcome).is_none() && call.retries() == 0), &self.pod_message) {
            (Some(1..128), Some(message)) => Outcome::Failed(without_prefix(message).to_owned()),
            (Some(code @ 1..128), None) => Outcome::Failed(format!("the command ended with exit code {code}")),
            _ => outcome,
        }
    }

    /// Refines the Job's outcome with the state of its pods, which finish about a second before the Job reports it.
    /// The pods of a blocking hook are queried on every poll while it runs.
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

/// Checks whether the old primary of `recovery` still has no source. It gets one just after the record has finished.
fn is_rejoining(context: &HookContext, recovery: &Recovery) -> bool {
    let view = context.view.borrow();
    let mut servers = view.iter().filter(|view| view.epoch <= recovery.epoch).flat_map(|view| &view.servers);
    servers.any(|server| server.addr == recovery.old_primary && server.source.is_none())
}

/// Returns a hook and the settings of Jobs, or the reason why it must not run.
fn runnable<'a>(context: &'a HookContext, desired: &'a Desired, name: &str) -> Result<(&'a Hook, &'a Setup), String> {
    let hook = desired.hook(name).ok_or("the hook was removed from spec.hooks")?;
    match desired.policy.hooks.iter().find(|hook| hook.name == name).and_then(|hook| hook.never.clone()) {
        Some(reason) => Err(reason),
        None => Ok((hook, &context.shared.jobs.as_ref().ok_or(NO_JOBS)?.setup)),
    }
}

/// Combines the pods' message with the Job's failure reason. "Backoff limit" is omitted, because it only means that the
/// pods failed.
fn combine(message: &str, reason: &str) -> String {
    let message = without_prefix(message);
    if reason.contains("backoff limit") { message.to_owned() } else { format!("{message} ({reason})") }
}

pub(super) fn without_prefix(message: &str) -> &str {
    message.trim_start_matches("error: ")
}

pub(super) fn ended(outcome: &Outcome) -> Option<bool> {
    match outcome {
        Outcome::Pending | Outcome::Running => None,
        Outcome::Succeeded => Some(true),
        Outcome::Failed(_) => Some(false),
    }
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
            let run = Run { hook: "ask".to_owned(), on: model::hook::Event::PreFailover };
            let mut state = RunState::new(HookRunState::fresh(run), Purpose::Real, 0, true);
            state.refine(job.clone(), true, ready(pod.clone())).await;
            let refused = ready(Some(Err("exceeded quota".to_owned())));
            let outcome = state.refine(late(), true, refused).await;
            assert_eq!(outcome, Outcome::Failed(expected.to_owned()), "{job:?} {pod:?}");
        }
    }
}
