//! Execution of the replication operations that users request with `MysqlOperation`. They run one at a time, and only
//! when no recovery is running or starting.

use std::{collections::BTreeSet, sync::Arc};

use futures::{FutureExt, future::BoxFuture};

use super::{
    Cluster, Completion,
    maintenance::{Driver, Exit, MaintenanceTask, Stage, Write},
    target_move::TargetMoves,
};
use crate::ports::{ClusterPorts, JournalError};
use baton_core::{
    maintain::operation::OperationRun,
    model::{
        action::{Action, ActionError, PlannedAction},
        id::ServerAddr,
        time::Mono,
        topology::Topology,
    },
};

impl MaintenanceTask for OperationRun {
    /// Writing the outcome is retried without limit, because no other `MysqlOperation` can start until it is persisted.
    const OUTCOME_RETRY_MS: u64 = u64::MAX;

    fn driver<W>(cluster: &mut Cluster<W>) -> &mut Driver<Self> {
        &mut cluster.operations.driver
    }

    fn persist<W: ClusterPorts>(&self, _: Write, ports: Arc<W>) -> BoxFuture<'static, Completion> {
        let report = self.report();
        async move { Completion::Operation(ports.report(&report).await) }.boxed()
    }

    fn required_write(&self, planned: &[PlannedAction]) -> Option<Write> {
        if self.finished() { Some(Write::Outcome) } else { self.needs_record(planned).then_some(Write::Start) }
    }

    fn start_persisted(&mut self, _: Mono) {
        self.record();
    }

    fn action_started(&mut self, now: Mono, server: &ServerAddr, action: Action) {
        self.started(now, server, action);
    }

    fn action_finished(&mut self, now: Mono, server: &ServerAddr, error: Option<&ActionError>) {
        self.acted(now, server, error);
    }
}

/// In-memory state of a cluster's `MysqlOperation`s. An operation and a move of a switchover's target never run at the
/// same time.
#[derive(Debug, Default)]
pub(super) struct Operations {
    driver: Driver<OperationRun>,
    pub(super) target_moves: TargetMoves,
    /// UIDs of the `MysqlOperation`s that this process finished, kept until reads no longer list them as open.
    ended: BTreeSet<String>,
}

impl Operations {
    pub(super) fn is_idle(&self) -> bool {
        self.driver.is_idle() && !self.target_moves.is_running()
    }

    /// Returns the name of the `MysqlOperation` that may be partly done.
    pub(super) fn partly_done(&self) -> Option<String> {
        match &self.driver.stage {
            Stage::Starting(task) => Some(task.report().name),
            Stage::Running(task) if task.begun() => Some(task.report().name),
            _ => None,
        }
    }

    /// Returns the primary that the current `MysqlOperation` asks to make writable.
    pub(super) fn primary_to_reopen(&self, now: Mono) -> Option<&ServerAddr> {
        match &self.driver.stage {
            Stage::Running(task) => task.opens(now),
            _ => None,
        }
    }

    /// Drops the current `MysqlOperation`, because this process is no longer the leader.
    pub(super) fn abandon(&mut self) {
        (self.driver.stage, self.target_moves) = (Stage::Idle, TargetMoves::default());
    }

    /// Passes the result of an action on a server to the current `MysqlOperation`.
    pub(super) fn action_finished(&mut self, now: Mono, server: &ServerAddr, error: Option<&ActionError>) {
        self.driver.action_finished(now, server, error);
        self.target_moves.action_finished(now, server, error);
    }
}

impl<W: ClusterPorts> Cluster<W> {
    /// Advances the current `MysqlOperation`, or starts the oldest open one. Moving a switchover's target comes before
    /// a new operation. `free` is true if no more urgent work is pending.
    pub(super) fn operate(&mut self, now: Mono, until: Mono, free: bool) {
        self.refuse_expired_switchover(now);
        if self.operations.target_moves.is_running() {
            return self.resume_target_move(now, until, free);
        }
        if free && self.operations.driver.may_start(now) {
            if let Some(target_move) = self.plan_target_move(now) {
                return self.advance_target_move(now, until, target_move);
            }
            let ended = &self.operations.ended;
            let open = self.history.operations.iter().flatten().find(|operation| !ended.contains(&operation.uid));
            if let Some(operation) = open.cloned() {
                // The start is persisted only once the `MysqlOperation` has an action to run.
                self.operations.driver.stage = Stage::Running(Box::new(OperationRun::new(operation, now)));
            }
        }
        self.advance_task(now, until, free, Self::plan_operation);
    }

    pub(super) fn plan_operation(&self, task: &mut OperationRun) -> Vec<PlannedAction> {
        let topology = Topology::of(&self.snapshot);
        task.pass(&self.snapshot, &topology, &self.desired.policy, self.history.last.as_ref())
    }

    /// Handles the result of writing a `MysqlOperation`'s progress to its status.
    pub(super) fn operation_persisted(&mut self, now: Mono, result: Result<(), JournalError>) {
        let driver = &mut self.operations.driver;
        // The start and the outcome of an operation are the same kind of status write, so the current stage shows which
        // one finished.
        let write = if matches!(driver.stage, Stage::Starting(_)) { Write::Start } else { Write::Outcome };
        match driver.persisted(now, write, result) {
            Some(Exit::NotStarted(task, error)) => {
                driver.back_off(now);
                if matches!(error, JournalError::Lost(_)) {
                    self.operations.ended.insert(task.report().uid);
                }
                tracing::warn!(
                    operation = task.report().name,
                    %error,
                    "did not start the MysqlOperation: failed to write its status"
                );
            }
            Some(Exit::Finished(task)) => {
                let report = task.report();
                tracing::info!(
                    operation = report.name,
                    phase = ?report.phase,
                    detail = report.message,
                    "MysqlOperation finished"
                );
                self.operations.ended.insert(report.uid);
            }
            None => {}
        }
    }

    /// Forgets finished `MysqlOperation`s that the latest read no longer lists as open.
    pub(super) fn forget_operations(&mut self) {
        let read = || self.history.operations.iter().flatten();
        self.operations.ended.retain(|uid| read().any(|operation| operation.uid == *uid));
    }
}
