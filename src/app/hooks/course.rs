//! Task that drives all hook runs of one recovery to completion.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::{
    FutureExt, StreamExt,
    future::{BoxFuture, join_all},
    stream::FuturesUnordered,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::{
    ANSWER, LATE, Means,
    look::{AGAIN, Known},
};
use crate::{
    core::{
        hook::{self, Run},
        recovery::Recovery,
    },
    engine::ports::JournalError,
    k8s::{jobs::Outcome, records::hooks::Ran},
    telemetry::event::{Event, hook::HookEnded},
};

/// Polling interval for Jobs just after one was created, and while a blocking hook is unfinished.
const AGAIN_SOON: Duration = Duration::from_millis(200);

/// State of the hook task of one recovery.
pub(super) struct Course {
    means: Arc<Means>,
    news: watch::Receiver<Recovery>,
    outcomes: watch::Sender<Vec<Outcome>>,
    runs: Vec<Known>,
    /// Runs that are being polled now or are in the pause after a poll.
    looked_at: BTreeSet<usize>,
    /// Time of the latest update to the recovery.
    news_at: Instant,
    /// Time at which the latest Job was created.
    made_at: Instant,
    /// Time at which this task first ran as the leader. The timeout of blocking hooks counts from here.
    begun: Option<Instant>,
}

impl Course {
    pub(super) fn new(
        means: Arc<Means>,
        news: watch::Receiver<Recovery>,
        outcomes: watch::Sender<Vec<Outcome>>,
        runs: Vec<Ran>,
    ) -> Self {
        let now = Instant::now();
        let runs = runs.into_iter().map(Known::new).collect();
        Self { means, news, outcomes, runs, looked_at: BTreeSet::new(), news_at: now, made_at: now, begun: None }
    }

    /// Runs until the hooks of all events that occurred have finished and their outcomes are persisted.
    pub(super) async fn run(mut self) {
        // Each run has its own poll and its own pause. A slow poll of one Job therefore delays neither the creation of
        // other Jobs nor the detection that they have finished.
        let mut looks = FuturesUnordered::new();
        let mut pauses = FuturesUnordered::<BoxFuture<'static, usize>>::new();
        loop {
            let recovery = Arc::new(self.news.borrow_and_update().clone());
            if self.means.shared.leads() {
                self.begun.get_or_insert_with(Instant::now);
                looks.extend(self.looks(&recovery));
                if looks.is_empty() && self.over(&recovery).await {
                    return;
                }
            }
            let pause = self.pause();
            tokio::select! {
                changed = self.news.changed() => match changed {
                    Ok(()) => self.news_at = Instant::now(),
                    Err(_) => return,
                },
                Some((index, known)) = looks.next() => {
                    self.note(&recovery, index, known);
                    pauses.push(sleep(self.pause()).map(move |()| index).boxed());
                }
                Some(index) = pauses.next() => {
                    self.looked_at.remove(&index);
                }
                // Retry later: this process may have become the leader, or a failed write of the outcomes may succeed.
                () = sleep(pause), if looks.is_empty() && pauses.is_empty() => {}
            }
        }
    }

    /// Returns the pause before a run is polled again.
    fn pause(&self) -> Duration {
        let gated = self.runs.iter().any(|known| self.gates(&known.ran.run) && known.ended().is_none());
        // Poll young Jobs more often, because most hooks are short and the next hook may be waiting for this one.
        if gated { AGAIN_SOON } else { (self.made_at.elapsed() / 4).clamp(AGAIN_SOON, AGAIN) }
    }

    fn gates(&self, run: &Run) -> bool {
        hook::gates(&self.means.desired.borrow().policy.hooks, run)
    }

    /// Returns all runs, and for each whether it succeeded. `None` means that it has not finished.
    fn ends(&self) -> (Vec<Run>, Vec<Option<bool>>) {
        self.runs.iter().map(|known| (known.ran.run.clone(), known.ended())).unzip()
    }

    /// Checks whether the recovery has finished and all its hooks have run. Once the recovery has finished, also
    /// persists the hook outcomes.
    async fn over(&mut self, recovery: &Recovery) -> bool {
        let recorded = !recovery.record.is_empty();
        if !recovery.phase.finished() && recorded {
            return false;
        }
        let wanted = self.means.desired.borrow().policy.hooks.clone();
        let (runs, done) = self.ends();
        let called_for =
            |index: &usize| hook::happened(recovery, runs[*index].on) && !hook::moot(&wanted, &runs, &done, *index);
        let called_for: Vec<_> = (0..runs.len()).filter(called_for).collect();
        let all = called_for.iter().all(|index| done[*index].is_some());
        if all {
            // Read the logs only after all runs have finished, so that reading them delays no other hook.
            join_all(self.runs.iter_mut().map(|known| known.read_log(&self.means))).await;
        }
        let ran: Vec<_> = called_for.iter().map(|index| self.runs[*index].ran.clone()).collect();
        let written = match &recovery.switchover {
            _ if recorded => self.means.records.ran(recovery, &ran).await,
            // Write to the MysqlSwitchover only after all runs have finished. The switchover may be waiting for the
            // next hook, which the write must not delay.
            Some(asked) if all => self.means.switchovers.ran(asked, &ran).await,
            _ => Ok(()),
        };
        match written {
            Ok(()) => all,
            Err(JournalError::Unavailable(error)) => {
                tracing::warn!(cluster = %self.means.key, recovery = recovery.record, "{error}");
                false
            }
            Err(_) => true,
        }
    }

    /// Starts a poll for each run that is due and not in `looked_at`, in the order of the spec. The first poll of a run
    /// creates its Job.
    fn looks(&mut self, recovery: &Arc<Recovery>) -> Vec<BoxFuture<'static, (usize, Known)>> {
        let wanted = self.means.desired.borrow().policy.hooks.clone();
        let (all, done) = self.ends();
        let looked_at = &mut self.looked_at;
        let due = |(index, known): &(usize, &Known)| {
            known.ended().is_none() && hook::due(recovery, &wanted, &all, &done, *index) && looked_at.insert(*index)
        };
        let look = |(index, known): (usize, &Known)| {
            let (means, recovery) = (Arc::clone(&self.means), Arc::clone(recovery));
            let (known, news_at) = (known.clone(), self.news_at);
            async move { (index, known.look(&means, &recovery, news_at).await) }.boxed()
        };
        self.runs.iter().enumerate().filter(due).map(look).collect()
    }

    /// Stores the result of a poll and publishes the updated outcomes.
    fn note(&mut self, recovery: &Recovery, index: usize, mut known: Known) {
        if known.ended().is_none() && self.is_late(recovery, &known.ran.run) {
            known.fail(LATE);
        }
        if known.ended().is_some() {
            self.tell(recovery, &known.ran);
        }
        if let Some(before) = self.runs.get_mut(index) {
            if before.ran.job.is_none() && known.ran.job.is_some() {
                self.made_at = Instant::now();
            }
            *before = known;
        }
        self.outcomes.send_replace(self.runs.iter().map(|known| known.ran.outcome.clone()).collect());
    }

    /// Checks whether a blocking hook has timed out, which counts as a veto.
    fn is_late(&self, recovery: &Recovery, run: &Run) -> bool {
        let patience = || super::patience(&self.means.desired.borrow(), &recovery.hooks, run.on);
        self.gates(run) && self.begun.is_some_and(|begun| begun.elapsed() + ANSWER >= patience())
    }

    fn tell(&self, recovery: &Recovery, ran: &Ran) {
        let Means { shared, key, desired, .. } = &*self.means;
        let result = match &ran.outcome {
            Outcome::Failed(reason) => Err(reason.as_str()),
            _ => Ok(ran.said.as_deref().unwrap_or_default()),
        };
        let fact = HookEnded { cluster: key, record: &recovery.record, run: &ran.run, job: ran.job.as_deref(), result };
        fact.emit(&shared.metrics);
        let uid = desired.borrow().uid.clone();
        for event in fact.kubernetes() {
            match recovery.record.as_str() {
                "" => shared.events.cluster(key, &uid, &event),
                record => shared.events.recovery(key, &uid, record, &event),
            }
        }
    }
}
