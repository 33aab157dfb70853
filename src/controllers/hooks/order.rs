//! Keeps the calls of one hook in the order of their epochs. A late retry could otherwise point a load balancer at a
//! former primary.

use std::sync::Weak;

use super::{HookTask, Tasks, lock, poll::ended};
use crate::core::{
    failover::{hook, recovery::Recovery},
    model::{
        hook::{HookSpec, Run},
        id::Epoch,
    },
};

/// The position of a hook run among the unfinished runs of the same hook.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Position {
    /// A run for an earlier epoch must end first.
    pub(super) waits: bool,
    /// A run for a later epoch waits for this one.
    pub(super) is_awaited: bool,
}

/// A hook task's view of the cluster's other hook tasks.
pub(super) struct Order(pub(super) Weak<Tasks>);

impl Order {
    /// A veto neither waits nor is awaited, because an old message must not delay a failover.
    pub(super) fn position(&self, hooks: &[HookSpec], recovery: &Recovery, run: &Run) -> Position {
        let Some(tasks) = self.0.upgrade().filter(|_| !hook::gates(hooks, run)) else { return Position::default() };
        let others: Vec<_> = lock(&tasks).values().filter_map(|task| unfinished(task, hooks, &run.hook)).collect();
        let own = rank(recovery);
        Position {
            waits: others.iter().any(|other| *other < own),
            is_awaited: others.iter().any(|other| other.0 > own.0),
        }
    }
}

/// An event without a record comes after the recovery that started its epoch.
fn rank(recovery: &Recovery) -> (Epoch, bool) {
    (recovery.epoch, recovery.record.is_empty())
}

/// Returns the rank of a task in which the hook `name` has yet to finish a run for an event that has occurred.
fn unfinished(task: &HookTask, hooks: &[HookSpec], name: &str) -> Option<(Epoch, bool)> {
    let (recovery, done) = (task.updates.borrow(), task.outcomes.borrow().iter().map(ended).collect::<Vec<_>>());
    let is_open = |(index, run): (usize, &Run)| {
        run.hook == name
            && done.get(index) == Some(&None)
            && hook::happened(&recovery, run.on)
            && !hook::gates(hooks, run)
            && !hook::is_canceled(hooks, &task.runs, &done, index)
    };
    (!task.task.is_finished() && task.runs.iter().enumerate().any(is_open)).then(|| rank(&recovery))
}
