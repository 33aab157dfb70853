//! One run of a hook: sees to its Job, and to what became of it. Several are looked at side by side.

use std::{sync::Arc, time::Duration};

use jiff::Timestamp;
use tokio::time::Instant;

use super::{Means, unrecorded::mark};
use crate::{
    core::{
        hook::{self, Run, variables::About},
        id::ServerAddr,
        recovery::Recovery,
    },
    engine::ports::Clock,
    k8s::{
        controller::validate::Desired,
        hooks::{Occasion, outlived, refusal, template},
        jobs::{
            Jobs, Outcome,
            said::{Log, Told},
        },
        records::hooks::Ran,
    },
};

/// Pods of a run that nothing waits for are asked this often.
pub(super) const AGAIN: Duration = Duration::from_secs(2);

/// A run, and what is known of it.
#[derive(Debug, Clone)]
pub(super) struct Known {
    pub(super) ran: Ran,
    /// When its pods were last asked, and why they do not start or failed: they may be gone when the Job has failed.
    asked: Instant,
    why: Option<String>,
    /// Whether it ever had a pod, and why none could be made before.
    had_pod: bool,
    refused: Option<String>,
    /// What it printed when it succeeded and said nothing else, until that is read.
    unread: Option<Log>,
}

impl Known {
    pub(super) fn new(ran: Ran) -> Self {
        Self { ran, asked: Instant::now(), why: None, had_pod: false, refused: None, unread: None }
    }

    /// Whether it succeeded; `None`: it has not ended.
    pub(super) fn ended(&self) -> Option<bool> {
        ended(&self.ran.outcome)
    }

    /// It has failed, for this reason.
    pub(super) fn fail(&mut self, reason: &str) {
        self.ran.outcome = Outcome::Failed(self.because(reason));
    }

    /// A reason with what the pods said, or why there never was one.
    fn because(&self, reason: &str) -> String {
        let why = if self.had_pod { &self.why } else { &self.refused };
        why.as_ref().map_or_else(|| reason.to_owned(), |said| in_short(said, reason))
    }

    /// Reads what it printed, which nobody waits for.
    pub(super) async fn read_log(&mut self, means: &Means) {
        if let (Some(log), Some(settings)) = (&self.unread, &means.shared.jobs) {
            let jobs = Jobs::new(&means.shared.client, settings.setup.clone());
            if let Some(said) = jobs.read(&means.key.namespace, log).await {
                (self.ran.said, self.unread) = (Some(means.desired.borrow().connect.redact(&said)), None);
            }
        }
    }

    /// Sees to it that it has its Job, and how far that is. `news_at`: when Baton was told of what it is for.
    pub(super) async fn look(mut self, means: &Means, recovery: &Recovery, news_at: Instant) -> Self {
        (self.ran.job, self.ran.outcome) = self.find(means, recovery, news_at).await;
        self
    }

    async fn find(&mut self, means: &Means, recovery: &Recovery, news_at: Instant) -> (Option<String>, Outcome) {
        let (desired, run) = (Arc::clone(&means.desired.borrow()), self.ran.run.clone());
        let Some(hook) = desired.hooks.iter().find(|hook| hook.name == run.hook) else {
            return (None, Outcome::Failed("the cluster does not have it any more".to_owned()));
        };
        if let Some(reason) = refusal(hook) {
            return (None, Outcome::Failed(reason));
        }
        let Some(settings) = &means.shared.jobs else {
            let reason =
                "the operator was started without --job-image (jobs.enabled of the chart): it cannot make Jobs";
            return (None, Outcome::Failed(reason.to_owned()));
        };
        let (record, mark) = match (recovery.record.as_str(), &recovery.switchover) {
            ("", Some(asked)) => (asked.name.as_str(), mark(recovery)),
            ("", None) => (means.key.name.as_str(), mark(recovery)),
            (record, _) => (record, recovery.epoch.to_string()),
        };
        let occasion = Occasion { key: &means.key, uid: &desired.uid, record, mark: &mark, run: &run };
        let jobs = Jobs::new(&means.shared.client, settings.setup.clone());
        // It runs once, though its Job may be gone.
        let had = self.ran.job.is_some() || outlived(recovery, run.on, means.shared.clock.wall_ms());
        let made = async || {
            let pod = template(&means.shared.client, &means.key, hook).await?;
            let told = variables(means, &desired, recovery, &run);
            jobs.create(&occasion.task(hook, &told, pod)).await
        };
        // Nobody waits for a look at what most surely is not there yet.
        let made = if had { Ok(false) } else { made().await };
        let found = match made {
            Ok(true) => {
                begins(means, recovery, &run, &occasion.job(), news_at);
                return (Some(occasion.job()), Outcome::Pending);
            }
            // Another leader may have made it, though it could not be made now.
            made => match jobs.find(&occasion.task(hook, &[], None)).await {
                Ok(Some((outcome, uid))) => Ok((outcome, Some(uid))),
                Ok(None) if had => {
                    Ok((Outcome::Failed("its Job was removed before its end was seen".to_owned()), None))
                }
                Ok(None) => made.map(|_| (Outcome::Pending, None)),
                Err(error) => Err(error),
            },
        };
        match found {
            Ok((outcome, uid)) => {
                let gates = hook::gates(&desired.policy.hooks, &run);
                let redacted = |told: Told| Told { said: told.said.map(|said| desired.connect.redact(&said)), ..told };
                let pods = async { Some(jobs.told(&means.key.namespace, uid.as_deref()?).await?.map(redacted)) };
                (Some(occasion.job()), self.explained(outcome, gates, pods).await)
            }
            Err(error) if error.is_refusal() => (None, Outcome::Failed(error.to_string())),
            Err(error) => {
                tracing::warn!(cluster = %means.key, recovery = recovery.record, "hook {} waits: {error}", run.hook);
                (self.ran.job.clone(), Outcome::Pending)
            }
        }
    }

    /// How far it is, with what its pods tell: they end a second before their Job does. `gates`: something waits for it.
    async fn explained(
        &mut self,
        outcome: Outcome,
        gates: bool,
        pods: impl Future<Output = Option<Result<Told, String>>>,
    ) -> Outcome {
        // Its pod may be gone before it is asked.
        self.had_pod |= outcome == Outcome::Running;
        let soon = gates && outcome == Outcome::Running;
        if ended(&outcome).is_none() && !soon && self.asked.elapsed() < AGAIN {
            return outcome;
        }
        self.asked = Instant::now();
        match pods.await {
            Some(Ok(Told { succeeded: true, said, log })) if ended(&outcome) != Some(false) => {
                self.unread = log.filter(|_| said.is_none());
                self.ran.said = said;
                return Outcome::Succeeded;
            }
            Some(Ok(Told { said, .. })) => {
                self.had_pod = true;
                self.why = said.or(self.why.take());
            }
            Some(Err(refused)) => self.refused = Some(refused),
            None => {}
        }
        match outcome {
            Outcome::Failed(reason) => Outcome::Failed(self.because(&reason)),
            outcome => outcome,
        }
    }
}

fn begins(means: &Means, recovery: &Recovery, run: &Run, job: &str, news_at: Instant) {
    let (cluster, after_ms) = (&means.key, news_at.elapsed().as_millis());
    let (record, Run { hook, on }) = (&recovery.record, run);
    tracing::info!(%cluster, recovery = record, hook, job, "{cluster}: hook {hook} for {on:?} begins, {after_ms} ms after the news");
}

/// What the pods said, and how the Job ended where that is more than that they failed.
fn in_short(said: &str, reason: &str) -> String {
    let said = said.trim_start_matches("error: ");
    if reason.contains("backoff limit") { said.to_owned() } else { format!("{said} ({reason})") }
}

fn ended(outcome: &Outcome) -> Option<bool> {
    match outcome {
        Outcome::Pending | Outcome::Running => None,
        Outcome::Succeeded => Some(true),
        Outcome::Failed(_) => Some(false),
    }
}

/// What a run is told now.
fn variables(means: &Means, desired: &Desired, recovery: &Recovery, run: &Run) -> Vec<(&'static str, String)> {
    let view = means.view.borrow();
    let view = view.as_ref();
    let servers = || view.iter().flat_map(|view| &view.servers);
    let replicas = servers().filter(|server| server.source.as_ref() == Some(&recovery.old_primary));
    let replicas: Vec<ServerAddr> = replicas.map(|server| server.addr.clone()).collect();
    let new = recovery.new_primary.as_ref().or(recovery.candidate.as_ref());
    let successor = servers().find(|server| Some(&server.addr) == new).and_then(|server| server.alias.clone());
    let asked = view.and_then(|view| view.domain.as_deref());
    let about = About {
        namespace: &means.key.namespace,
        cluster: &means.key.name,
        domain: desired.domain.as_deref().or(asked).unwrap_or_default(),
        policy: &desired.policy,
        operator: &means.shared.identity,
        replicas: &replicas,
        successor: successor.as_deref().unwrap_or_default(),
        requested_by: recovery.switchover.as_ref().map_or("", |asked| &asked.requested_by),
        time: &Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string(),
    };
    hook::variables::variables(&about, recovery, run)
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    /// Kubernetes keeps the Event for an hour, and removes the pods of a Job that takes too long.
    #[tokio::test]
    async fn why_no_pod_could_be_made_is_told_only_where_there_never_was_one() {
        let late = || Outcome::Failed("too late".to_owned());
        let pod = |said: Option<&str>| Some(Ok(Told { succeeded: false, said: said.map(str::to_owned), log: None }));
        for (job, pod, wanted) in [
            (Outcome::Pending, None, "exceeded quota (too late)"),
            (Outcome::Running, None, "too late"),
            (late(), pod(None), "too late"),
            (late(), pod(Some("no such host")), "no such host (too late)"),
        ] {
            let run = Run { hook: "ask".to_owned(), on: hook::Event::PreFailover };
            let mut known = Known::new(Ran::fresh(run));
            known.explained(job.clone(), true, ready(pod.clone())).await;
            let refused = ready(Some(Err("exceeded quota".to_owned())));
            let outcome = known.explained(late(), true, refused).await;
            assert_eq!(outcome, Outcome::Failed(wanted.to_owned()), "{job:?} {pod:?}");
        }
    }
}
