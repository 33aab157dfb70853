//! Runs the attempts of one hook run in waiting Jobs. The operator starts each retry, so a Job that has lost contact
//! makes no further call.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::join_all;
use k8s_openapi::api::core::v1::{EnvVar, Secret};
use kube::Api;
use tokio::time::Instant;

use super::{
    job::literal,
    poll::{Call, GIVEN_UP, Purpose, without_prefix},
};
use crate::{
    controllers::{
        failover::records::hooks::HookRunState,
        waiting::{
            Pool, WaitingJob,
            protocol::{Attempt, Command, HOOK, Progress},
        },
    },
    k8s::{
        deadline::{allowance_ms, extended},
        jobs::{
            self, Outcome, Work,
            pod::{Setup, own_container},
        },
        secrets::RecentSecret,
    },
    v1alpha1::mysql_cluster::Hook,
};

/// Time within which a Job must have started an attempt, in milliseconds.
const START_MS: u64 = 2000;
/// Time without an answer after which a veto is asked again elsewhere.
const SILENCE: Duration = Duration::from_secs(2);
/// First and longest pause before a retry, like those of a Job.
const BACKOFF: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(60));
/// Pause before a retry that something waits for.
const SHORT_BACKOFF: Duration = Duration::from_secs(1);
/// Longest value of an environment variable that Linux accepts, in bytes, less room for the name.
const VALUE_LEN_MAX: usize = 127 * 1024;

#[derive(Debug, Clone)]
pub(super) struct Dispatch {
    /// Whether an earlier leader may have started the next attempt.
    may_exist: bool,
    failures: u32,
    /// The end and the message of the last failed attempt.
    failed: Option<(Instant, String)>,
    /// The Job of the current attempt, and the time of its last answer.
    running: Option<(Arc<WaitingJob>, Instant)>,
    has_answered: bool,
    /// The number of Jobs that were lost during an attempt.
    losses: u32,
    /// The time of the first offer that the Jobs have declined for lack of room.
    declined_since: Option<Instant>,
}

/// The next step of a run that has no attempt in progress.
enum Start {
    Later,
    OwnJob,
    /// Start the attempt, or without a command, follow it.
    In(Arc<WaitingJob>, Option<Command>),
}

impl Dispatch {
    pub(super) fn new(is_new: bool) -> Self {
        let (failed, running, declined_since) = Default::default();
        Self { may_exist: !is_new, failures: 0, failed, running, has_answered: false, losses: 0, declined_since }
    }

    pub(super) fn is_long_polled(&self) -> bool {
        self.running.is_some() && self.has_answered
    }

    fn attempt(&self, call: &Call<'_>, command: Option<Command>) -> Attempt {
        Attempt { id: format!("{}/{}", call.invocation.job(), self.failures), command }
    }

    /// Advances the run. Returns false if it needs a Job of its own.
    pub(super) async fn poll(&mut self, call: &Call<'_>, ran: &mut HookRunState) -> bool {
        let (job, answered_at, command) = match self.running.take() {
            Some((job, answered_at)) => (job, answered_at, None),
            None if call.must_end => {
                let reason = self.failed.as_ref().map(|(_, message)| format!("{message} ({GIVEN_UP})"));
                ran.outcome = Outcome::Failed(reason.unwrap_or_else(|| GIVEN_UP.to_owned()));
                return true;
            }
            None => match self.start(call).await {
                Start::Later => return true,
                Start::OwnJob => return false,
                Start::In(job, command) => (job, Instant::now(), command),
            },
        };
        if command.is_some() && self.declined_since.is_none() {
            call.log_start(&job.name, "started a hook in a waiting Job");
        }
        (ran.job, ran.outcome) = (Some(job.name.clone()), Outcome::Running);
        let progress = job.post(HOOK, &self.attempt(call, command)).await;
        self.has_answered = progress.is_ok();
        let declined_since = self.declined_since.take();
        match progress {
            Ok(Progress::Unknown) => self.declined_since = declined_since.or(Some(answered_at)),
            Ok(Progress::Running) => self.running = Some((job, Instant::now())),
            Ok(Progress::Succeeded(said)) => {
                ran.said = Some(call.desired.connect.redact(&said)).filter(|said| !said.is_empty());
                ran.outcome = Outcome::Succeeded;
            }
            Ok(Progress::Failed(said)) => self.on_failure(call, ran, &said),
            Err(error) => self.on_silence(call, (job, answered_at), &error),
        }
        true
    }

    fn on_failure(&mut self, call: &Call<'_>, ran: &mut HookRunState, said: &str) {
        let message = call.desired.connect.redact(without_prefix(said));
        self.failures += 1;
        if self.failures > call.retries() {
            ran.outcome = Outcome::Failed(message.clone());
        }
        self.failed = Some((Instant::now(), message));
    }

    /// Gives the attempt up for lost after a while. Unless it is a veto, its timeout must pass first, because the Job
    /// may still be calling.
    fn on_silence(&mut self, call: &Call<'_>, (job, answered_at): (Arc<WaitingJob>, Instant), error: &str) {
        let timeout = Duration::from_millis(if call.is_blocking() { 0 } else { call.hook.timeout.as_ms() });
        if answered_at.elapsed() < extended(SILENCE).saturating_add(timeout) {
            self.running = Some((job, answered_at));
        } else {
            tracing::warn!(hook = call.hook.name, error, "lost the Job of a hook; running the hook again");
            self.losses += 1;
        }
    }

    async fn start(&mut self, call: &Call<'_>) -> Start {
        let starts_pod = call.purpose == Purpose::DryRun && call.hook.prestart == Some(true);
        let is_crowded = self.declined_since.is_some_and(|since| since.elapsed() >= extended(SILENCE));
        if call.setup.waiting() == 0 || starts_pod || is_crowded || self.losses > 1 {
            return Start::OwnJob;
        }
        let Some(check) = call.context.check(&call.hook.name) else {
            return if self.may_exist { Start::Later } else { Start::OwnJob };
        };
        let Some(pool) = check.pool else { return Start::OwnJob };
        if self.may_exist
            && let Some(found) = self.find(call, &pool).await
        {
            return found;
        }
        self.may_exist = false;
        if self.failed.as_ref().is_some_and(|(at, _)| at.elapsed() < self.backoff(call)) {
            return Start::Later;
        }
        let Ok(task) = call.task().await else { return Start::OwnJob };
        let secrets = Api::namespaced(call.context.shared.client.clone(), &call.context.key.namespace);
        let Some(command) = command(call.setup, call.hook, task.work, &secrets, &check.secret).await else {
            return Start::OwnJob;
        };
        let Some((job, status)) = pool.fastest().await else { return Start::OwnJob };
        let start_by_ms = status.now_ms + START_MS + allowance_ms();
        if call.context.shared.leads() {
            Start::In(job, Some(Command { start_by_ms, ..command }))
        } else {
            Start::Later
        }
    }

    fn backoff(&self, call: &Call<'_>) -> Duration {
        let doubled = BACKOFF.0 * (1 << self.failures.saturating_sub(1).min(3));
        if call.is_blocking() || call.is_awaited { SHORT_BACKOFF } else { doubled.min(BACKOFF.1) }
    }

    /// Finds the place at which an earlier leader has started the next attempt.
    async fn find(&self, call: &Call<'_>, pool: &Pool) -> Option<Start> {
        let attempt = &self.attempt(call, None);
        let ask = |job: Arc<WaitingJob>| async move {
            job.post::<Progress>(HOOK, attempt).await.map(|it| (it != Progress::Unknown).then_some(job))
        };
        match tokio::join!(call.own_job(), join_all(pool.state().ready.into_iter().map(ask))) {
            (Ok(None), known) => {
                // A Job that stays silent is soon no longer ready.
                let later = (!call.is_blocking() && known.iter().any(Result::is_err)).then_some(Start::Later);
                known.into_iter().flatten().flatten().next().map(|job| Start::In(job, None)).or(later)
            }
            (Err(error), _) if !error.is_refusal() => Some(Start::Later),
            _ => Some(Start::OwnJob),
        }
    }
}

/// Returns the process that the hook's own container would run. Returns `None` if only a pod of its own can do that, or
/// can show why not.
pub(super) async fn command(
    setup: &Setup,
    hook: &Hook,
    work: Work,
    secrets: &Api<Secret>,
    recent: &RecentSecret,
) -> Option<Command> {
    let container = own_container(jobs::template(setup, &work).spec.as_mut()?)?.clone();
    let declared = container.env.unwrap_or_default();
    let (command, mut env) = match work {
        Work::Program(_) => (Vec::new(), secret_values(hook, secrets, recent, &declared).await?),
        // The kubelet has given a prestarted pod its Secrets.
        _ => (container.command?, Vec::new()),
    };
    env.extend(declared.into_iter().filter_map(|variable| Some((variable.name, variable.value?))));
    let (args, timeout_ms) = (container.args.unwrap_or_default(), hook.timeout.as_ms());
    let fits = env.iter().all(|(_, value)| value.len() <= VALUE_LEN_MAX);
    fits.then_some(Command { command, args, env, timeout_ms, start_by_ms: 0 })
}

/// Reads the one Secret of a built-in hook, and returns the variables that hold its values.
async fn secret_values(
    hook: &Hook,
    secrets: &Api<Secret>,
    recent: &RecentSecret,
    declared: &[EnvVar],
) -> Option<Vec<(String, String)>> {
    let keys = declared.iter().filter_map(|it| Some((&it.name, it.value_from.as_ref()?.secret_key_ref.as_ref()?)));
    let keys: Vec<_> = keys.collect();
    let mounted = hook.http.as_ref().and_then(|http| http.secret_name.as_ref());
    let Some(name) = mounted.or(keys.first().map(|(_, key)| &key.name)) else { return Some(Vec::new()) };
    let values: BTreeMap<_, _> = recent.get(secrets, name).await?.texts().collect();
    let whole =
        mounted.map(|_| ("BATON_HTTP_SECRET_VALUES".to_owned(), literal(&serde_json::json!(values).to_string())));
    let needed = keys.into_iter().filter(|(_, key)| key.optional != Some(true) || values.contains_key(&key.key));
    needed.map(|(name, key)| Some((name.clone(), literal(values.get(&key.key)?)))).chain(whole.map(Some)).collect()
}
