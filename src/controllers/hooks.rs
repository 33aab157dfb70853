//! Runs the hooks of one cluster. Each recovery with hooks has its own task, which starts a hook as soon as its
//! event occurs. A failover waits only for hooks that can veto it.

mod check;
mod dispatch;
mod findings;
pub(crate) mod job;
mod order;
mod outage;
mod poll;
mod runner;
mod sidecars;
pub(crate) mod spec;
mod unrecorded;
mod variables;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};

use self::{
    order::Order,
    poll::{Purpose, RunState, ended},
    runner::HookRunner,
};
use super::tasks::{Published, Task, spawn};
use crate::{
    controllers::{
        failover::{
            records,
            records::{Records, hooks::HookRunState},
            switchovers::Switchovers,
        },
        model::{desired::Desired, resources::Objects},
        shared::{HookCheck, Shared},
    },
    core::{
        failover::{
            hook,
            recovery::{FailedRole, Recovery},
        },
        model::{
            hook::{Event, Run},
            id::ClusterKey,
        },
        report::status::ClusterView,
    },
    k8s::jobs::Outcome,
};

/// Margin by which the hook task times out before the caller that waits for it, so that the task can still report why a
/// hook is late.
const REPORT_MARGIN: Duration = Duration::from_millis(500);

/// Failure reason of a blocking hook that timed out.
pub(crate) const TIMED_OUT: &str = "the hook did not finish within its timeout";
/// Start of the error of a dry run that does not show whether the hook would fail.
pub(crate) const INCONCLUSIVE: &str = "the server is unavailable: ";
const NO_JOBS: &str = "Jobs are disabled; set jobs.enabled in the Helm chart, or start the operator with --job-image";

/// Inputs and clients for running the hooks of one cluster.
pub(crate) struct HookContext {
    pub(crate) shared: Shared,
    pub(crate) key: ClusterKey,
    pub(crate) records: Records,
    pub(crate) switchovers: Switchovers,
    pub(crate) desired: watch::Receiver<Arc<Desired>>,
    pub(crate) view: watch::Receiver<Option<ClusterView>>,
    /// The check of each valid hook, by name.
    pub(crate) checks: Mutex<BTreeMap<String, Arc<Published<HookCheck>>>>,
    pub(crate) attempts: Mutex<Attempts>,
}

/// The results of the automatic failovers in the current outage.
#[derive(Default)]
pub(crate) struct Attempts {
    /// The veto of the last one.
    veto: Option<String>,
    /// The hooks whose last run has succeeded.
    succeeded: Vec<Run>,
}

impl HookContext {
    /// Returns the latest check of a hook, or `None` until its first has ended.
    fn check(&self, hook: &str) -> Option<HookCheck> {
        lock(&self.checks).get(hook).map_or_else(|| Some(HookCheck::default()), |check| check.latest.borrow().clone())
    }
}

fn lock<T>(value: &Mutex<T>) -> MutexGuard<'_, T> {
    value.lock().unwrap_or_else(PoisonError::into_inner)
}

type Tasks = Mutex<BTreeMap<String, HookTask>>;

/// Task that runs the hooks of one recovery, or of one event that has no MysqlFailover record.
struct HookTask {
    updates: watch::Sender<Recovery>,
    runs: Vec<Run>,
    /// Current outcome of each hook run.
    outcomes: watch::Receiver<Vec<Outcome>>,
    /// Whether the recovery's MysqlFailover has appeared in the watch cache.
    listed: bool,
    task: Task,
}

impl HookTask {
    /// Checks whether the record has a result that another leader has stored, or a further run of a hook.
    fn is_behind(&self, recorded: &[HookRunState]) -> bool {
        let outcomes = self.outcomes.borrow();
        recorded.iter().enumerate().any(|(index, stored)| {
            let mut own = self.runs.iter().zip(&*outcomes).filter(|(run, _)| **run == stored.run);
            let own = own.nth(repetition(recorded, index));
            own.map_or_else(
                || self.task.is_finished(),
                |(_, own)| ended(own).is_none() && ended(&stored.outcome).is_some(),
            )
        })
    }
}

/// Returns how often the hook of `runs[index]` has run before for the same event.
fn repetition(runs: &[HookRunState], index: usize) -> usize {
    runs.iter().take(index).filter(|earlier| runs.get(index).is_some_and(|own| own.run == earlier.run)).count()
}

/// Hook runner of one cluster.
#[derive(Clone)]
pub(crate) struct Hooks {
    context: Arc<HookContext>,
    tasks: Arc<Tasks>,
}

impl Hooks {
    pub(crate) fn new(context: HookContext) -> Self {
        Self { context: Arc::new(context), tasks: Arc::default() }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, HookTask>> {
        lock(&self.tasks)
    }

    pub(crate) fn desired(&self) -> Arc<Desired> {
        Arc::clone(&self.context.desired.borrow())
    }

    /// Notifies the hook task that this process has just persisted `recovery`.
    pub(crate) fn recorded(&self, recovery: &Recovery) {
        // The watch can be faster than the response to the write, so the task of a finished recovery may already have
        // ended. If it has not begun, `observe` starts it from the stored results.
        let may_have_run = recovery.phase.finished() && !self.lock().contains_key(&recovery.record);
        if !recovery.hooks.is_empty() && !may_have_run {
            self.follow(&recovery.record, recovery, None);
        }
    }

    /// Runs the hooks of the MysqlFailover records in the watch cache. Another process may have written them, or left
    /// hook runs unfinished.
    pub(crate) fn observe(&self, objects: &Objects) {
        let mut open = records::hooks::open(&objects.records, &self.context.key.name);
        // A task waits only for the older ones that exist when it starts.
        open.sort_by_key(|(recovery, _)| recovery.epoch);
        // Skip recoveries that this process is executing. Its own state is newer than the watch cache.
        let is_ours =
            |recovery: &Recovery| recovery.executor == self.context.shared.identity && !recovery.phase.finished();
        for (recovery, runs) in open.iter().filter(|(recovery, _)| !is_ours(recovery)) {
            self.follow(&recovery.record, recovery, Some(runs));
        }
        let refused = &self.refused(objects) | &self.tested(objects);
        let mut tasks = self.lock();
        tasks.retain(|record, hook_task| {
            let open = open.iter().any(|(recovery, _)| recovery.record == *record);
            let done = hook_task.listed || hook_task.task.is_finished() && !refused.contains(record);
            hook_task.listed |= open;
            open || !done
        });
    }

    /// Passes `recovery` to the hook task `name`, and starts that task if necessary. `recorded` holds the persisted
    /// state of the runs if `recovery` was read from the watch cache.
    fn follow(
        &self,
        name: &str,
        recovery: &Recovery,
        recorded: Option<&[HookRunState]>,
    ) -> watch::Receiver<Vec<Outcome>> {
        self.follow_as(name, recovery, recorded, |_| Purpose::Real)
    }

    fn follow_as(
        &self,
        name: &str,
        recovery: &Recovery,
        recorded: Option<&[HookRunState]>,
        purpose: impl Fn(&Run) -> Purpose,
    ) -> watch::Receiver<Vec<Outcome>> {
        let mut tasks = self.lock();
        let same = |hook_task: &&mut HookTask| {
            hook_task.updates.borrow().epoch == recovery.epoch
                && !recorded.is_some_and(|runs| hook_task.is_behind(runs))
        };
        if let Some(hook_task) = tasks.get_mut(name).filter(same) {
            hook_task.updates.send_if_modified(|old| {
                // The watch cache can lag, so it must not overwrite a recovery that is known to have finished.
                let newer = *old != *recovery && (recorded.is_none() || !old.phase.finished());
                if newer {
                    old.clone_from(recovery);
                }
                newer
            });
            return hook_task.outcomes.clone();
        }
        let (updates, receiver) = watch::channel(recovery.clone());
        let fresh = || recovery.hooks.iter().cloned().map(HookRunState::fresh).collect();
        let runs = recorded.map_or_else(fresh, <[_]>::to_vec);
        let (sender, outcomes) = watch::channel(runs.iter().map(|ran| ran.outcome.clone()).collect());
        // A recovery that was read from its record has a start time.
        let is_new = recorded.is_none() && !recovery.record.is_empty() && recovery.began_ms.is_none();
        let state = |(index, ran): (usize, &HookRunState)| {
            RunState::new(ran.clone(), purpose(&ran.run), repetition(&runs, index), is_new)
        };
        let (states, order) = (runs.iter().enumerate().map(state).collect(), Order(Arc::downgrade(&self.tasks)));
        let task = spawn(HookRunner::new(Arc::clone(&self.context), order, receiver, sender, states).run());
        let runs = runs.into_iter().map(|ran| ran.run).collect();
        let hook_task = HookTask { updates, runs, outcomes: outcomes.clone(), listed: recorded.is_some(), task };
        tasks.insert(name.to_owned(), hook_task);
        outcomes
    }

    /// Starts to read the Secrets of the `PreFailover` hooks that can veto `recovery`, so that the reads overlap with
    /// the creation of its record.
    pub(crate) fn prepare(&self, recovery: &Recovery) {
        let desired = self.desired();
        let blocking = blocking_runs(&desired, &recovery.hooks, Event::PreFailover);
        for hook in blocking.iter().filter_map(|index| desired.hook(&recovery.hooks.get(*index)?.hook)) {
            let of_sql = hook.sql.as_ref().map(|sql| sql.secret_name.clone());
            let name = of_sql.or_else(|| hook.http.as_ref()?.secret_name.clone());
            if let Some((name, check)) = name.zip(self.context.check(&hook.name).filter(|it| it.pool.is_some())) {
                let api = kube::Api::namespaced(self.context.shared.client.clone(), &self.context.key.namespace);
                tokio::spawn(async move { check.secret.get(&api, &name).await });
            }
        }
    }

    /// Waits for the `PreFailover` hooks that can veto a failover. The failover's record must already exist.
    ///
    /// # Errors
    /// The failure reason of the first hook that vetoes it.
    pub(crate) async fn await_pre_failover(&self, recovery: &Recovery) -> Result<(), String> {
        let result = self.await_blocking(&recovery.record, recovery, Event::PreFailover).await;
        if is_retried(recovery) {
            // The outage may have ended while the hook ran.
            let view = self.context.view.borrow();
            let lasts = view.as_ref().is_some_and(|view| view.writable.value != Some(true));
            lock(&self.context.attempts).veto = result.clone().err().filter(|_| lasts);
        }
        result
    }

    async fn await_blocking(&self, name: &str, recovery: &Recovery, on: Event) -> Result<(), String> {
        if recovery.hooks.is_empty() {
            return Ok(());
        }
        let mut outcomes = self.follow(name, recovery, None);
        let desired = self.desired();
        let blocking = blocking_runs(&desired, &recovery.hooks, on);
        let until = Instant::now() + blocking_timeout(&desired, &recovery.hooks, on);
        loop {
            let now = outcomes.borrow_and_update().clone();
            let mut open = None;
            for index in &blocking {
                let run = recovery.hooks.get(*index).map_or("", |run| run.hook.as_str());
                match now.get(*index) {
                    Some(Outcome::Failed(reason)) => return Err(format!("vetoed by hook {run}: {reason}")),
                    Some(Outcome::Succeeded) => {}
                    _ => open = open.or(Some(run)),
                }
            }
            let Some(run) = open else { return Ok(()) };
            if !matches!(timeout_at(until, outcomes.changed()).await, Ok(Ok(()))) {
                return Err(format!("vetoed by hook {run}: {TIMED_OUT}"));
            }
        }
    }
}

/// Checks whether `recovery` is an automatic failover, which Baton attempts again after a veto.
fn is_retried(recovery: &Recovery) -> bool {
    !recovery.record.is_empty() && recovery.part == FailedRole::Primary && !recovery.cause.kind().is_requested()
}

/// Returns the indexes of the hook runs for the event `on` that block the recovery and can veto it.
fn blocking_runs(desired: &Desired, runs: &[Run], on: Event) -> Vec<usize> {
    let blocks = |(_, run): &(usize, &Run)| run.on == on && hook::gates(&desired.policy.hooks, run);
    runs.iter().enumerate().filter(blocks).map(|(index, _)| index).collect()
}

/// Returns the total timeout of the blocking hooks for the event `on`. It includes the startup time of their pods.
fn blocking_timeout(desired: &Desired, runs: &[Run], on: Event) -> Duration {
    let of = |index: usize| desired.hook(&runs.get(index)?.hook);
    let timeouts = blocking_runs(desired, runs, on).into_iter().filter_map(of).map(|hook| hook.timeout.as_ms());
    Duration::from_millis(timeouts.sum())
}

#[cfg(test)]
mod tests;
