//! Driver of maintenance tasks: relocations and `MysqlOperation`s. A task changes no server before its start is
//! persisted, and the next task of its kind starts only after the outcome is persisted.
//!
//! ```text
//! Idle -> (Claiming) -> Starting <-> Running -> Finishing -> Idle
//! ```

use std::sync::Arc;

use futures::future::BoxFuture;

use super::{Cluster, Completion};
use crate::{
    ports::{ActionError, ClusterPorts, JournalError},
    scheduler::GAP_MS,
};
use baton_core::model::{
    action::{Action, PlannedAction},
    id::ServerAddr,
    time::Mono,
};

/// Behavior that differs between the kinds of maintenance task: replica relocations and `MysqlOperation`s.
pub(super) trait MaintenanceTask: Sized {
    /// Time for which a failed write of a maintenance task's outcome is retried, in milliseconds.
    const OUTCOME_RETRY_MS: u64;

    /// Returns the cluster's driver for this kind of maintenance task.
    fn driver<W>(cluster: &mut Cluster<W>) -> &mut Driver<Self>;

    /// Returns a future that persists the maintenance task's current state. Its result must reach
    /// [`Driver::persisted`].
    fn persist<W: ClusterPorts>(&self, write: Write, ports: Arc<W>) -> BoxFuture<'static, Completion>;

    /// Returns the status write that must precede the `planned` actions, if any. That is the outcome if the maintenance
    /// task has finished.
    fn required_write(&self, planned: &[PlannedAction]) -> Option<Write>;

    /// Notes that the start of the maintenance task is persisted, so that its actions may run.
    fn start_persisted(&mut self, now: Mono);

    fn action_started(&mut self, now: Mono, server: &ServerAddr, action: Action);

    fn action_finished(&mut self, now: Mono, server: &ServerAddr, error: Option<&ActionError>);
}

/// The event of a maintenance task that a status write persists: its start or its outcome.
#[derive(Debug, Clone, Copy)]
pub(super) enum Write {
    Start,
    Outcome,
}

/// Stage of the current maintenance task.
#[derive(Debug)]
pub(super) enum Stage<T> {
    Idle,
    /// A maintenance task that another process started is being taken over.
    Claiming,
    /// The start of the maintenance task is being persisted.
    Starting(Box<T>),
    /// The maintenance task is planning and running its actions.
    Running(Box<T>),
    /// The maintenance task's outcome is being persisted. `since` is the time of the first attempt. `retry_at` is set
    /// after a failed one.
    Finishing {
        task: Box<T>,
        since: Mono,
        retry_at: Option<Mono>,
    },
}

/// A maintenance task that has ended or failed to start.
pub(super) enum Exit<T> {
    /// The start of the maintenance task could not be persisted.
    NotStarted(Box<T>, JournalError),
    /// The maintenance task's outcome was persisted, or the write is no longer retried.
    Finished(Box<T>),
}

/// State of the maintenance tasks of one kind. They run one at a time.
#[derive(Debug)]
pub(super) struct Driver<T> {
    pub(super) stage: Stage<T>,
    /// Earliest time at which the next maintenance task may start.
    not_before: Mono,
}

impl<T> Default for Driver<T> {
    fn default() -> Self {
        Self { stage: Stage::Idle, not_before: Mono::default() }
    }
}

impl<T: MaintenanceTask> Driver<T> {
    pub(super) fn is_idle(&self) -> bool {
        matches!(self.stage, Stage::Idle)
    }

    pub(super) fn may_start(&self, now: Mono) -> bool {
        self.is_idle() && now >= self.not_before
    }

    /// Delays the next maintenance task after one failed to start.
    pub(super) fn back_off(&mut self, now: Mono) {
        self.not_before = now.plus_ms(GAP_MS);
    }

    /// Passes the result of an action on a server to the running maintenance task.
    pub(super) fn action_finished(&mut self, now: Mono, server: &ServerAddr, error: Option<&ActionError>) {
        if let Stage::Running(task) = &mut self.stage {
            task.action_finished(now, server, error);
        }
    }

    /// Handles the result of a status write, and returns the maintenance task if it has ended or failed to start. A
    /// result that does not match the stage belongs to a task that was dropped, and is ignored.
    pub(super) fn persisted(&mut self, now: Mono, write: Write, result: Result<(), JournalError>) -> Option<Exit<T>> {
        self.stage = match (self.take(), write, result) {
            (Stage::Starting(mut task), Write::Start, Ok(())) => {
                task.start_persisted(now);
                Stage::Running(task)
            }
            (Stage::Starting(task), Write::Start, Err(error)) => return Some(Exit::NotStarted(task, error)),
            (Stage::Finishing { task, since, .. }, Write::Outcome, Err(JournalError::Unavailable(_)))
                if now.since_ms(since) < T::OUTCOME_RETRY_MS =>
            {
                Stage::Finishing { task, since, retry_at: Some(now.plus_ms(GAP_MS)) }
            }
            (Stage::Finishing { task, .. }, Write::Outcome, _) => return Some(Exit::Finished(task)),
            (stage, ..) => stage,
        };
        None
    }

    fn take(&mut self) -> Stage<T> {
        std::mem::replace(&mut self.stage, Stage::Idle)
    }
}

impl<W: ClusterPorts> Cluster<W> {
    /// Advances the current maintenance task, whose next actions `plan` returns. A running task pauses unless `may_act`
    /// is set. A failed write of the outcome is retried regardless, because it changes no server.
    pub(super) fn advance_task<T: MaintenanceTask>(
        &mut self,
        now: Mono,
        until: Mono,
        may_act: bool,
        plan: impl FnOnce(&Self, &mut T) -> Vec<PlannedAction>,
    ) {
        match T::driver(self).take() {
            Stage::Running(mut task) if may_act => {
                let planned = plan(self, &mut task);
                match task.required_write(&planned) {
                    Some(Write::Start) => self.persist_start(task),
                    Some(Write::Outcome) => self.persist_outcome(task, now),
                    None => {
                        self.start_planned(now, until, task.as_mut(), planned);
                        T::driver(self).stage = Stage::Running(task);
                    }
                }
            }
            Stage::Finishing { task, since, retry_at: Some(at) } if now >= at => self.persist_outcome(task, since),
            stage => T::driver(self).stage = stage,
        }
    }

    /// Starts those `planned` actions whose server is free. The maintenance task plans the others again in the next
    /// reconcile pass.
    pub(super) fn start_planned(
        &mut self,
        now: Mono,
        until: Mono,
        task: &mut impl MaintenanceTask,
        planned: Vec<PlannedAction>,
    ) {
        for action in planned {
            if self.is_free(&action.server, now) {
                task.action_started(now, &action.server, action.action.clone());
                self.start_action(now, until, action);
            }
        }
    }

    pub(super) fn persist_start<T: MaintenanceTask>(&mut self, task: Box<T>) {
        self.background.push(task.persist(Write::Start, Arc::clone(&self.ports)));
        T::driver(self).stage = Stage::Starting(task);
    }

    /// Persists the outcome of a maintenance task. `since` is the time of the first attempt.
    pub(super) fn persist_outcome<T: MaintenanceTask>(&mut self, task: Box<T>, since: Mono) {
        self.background.push(task.persist(Write::Outcome, Arc::clone(&self.ports)));
        T::driver(self).stage = Stage::Finishing { task, since, retry_at: None };
    }
}
