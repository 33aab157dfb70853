//! Makes the target of a switchover a direct replica of the primary before the switchover starts. Nothing is persisted,
//! because the next leader can derive the move from the `MysqlSwitchover`.

use super::Cluster;
use crate::ports::ClusterPorts;
use baton_core::{
    failover::request::to_move,
    maintain::operation::{Operation, OperationRun, Phase, Report, Task},
    model::{action::ActionError, id::ServerAddr, time::Mono},
};

/// In-memory state of the moves of switchover targets.
#[derive(Debug, Default)]
pub(super) struct TargetMoves {
    current: Option<TargetMove>,
    /// UID of the last switchover whose target was moved.
    last_uid: Option<String>,
}

/// One move of a switchover's target.
#[derive(Debug)]
pub(super) struct TargetMove {
    task: Box<OperationRun>,
    /// The switchover target's previous source, or `None` while the target is moved back after a failure.
    from: Option<ServerAddr>,
}

impl TargetMove {
    fn new(now: Mono, operation: Operation, from: Option<ServerAddr>) -> Self {
        Self { task: Box::new(OperationRun::hurried(operation, now)), from }
    }
}

impl TargetMoves {
    pub(super) fn is_running(&self) -> bool {
        self.current.is_some()
    }

    /// Passes the result of an action on a server to the current move of a switchover's target.
    pub(super) fn action_finished(&mut self, now: Mono, server: &ServerAddr, error: Option<&ActionError>) {
        if let Some(current) = &mut self.current {
            current.task.acted(now, server, error);
        }
    }
}

impl<W: ClusterPorts> Cluster<W> {
    /// Returns the move that makes the next switchover's target a direct replica of the primary, if one is needed.
    pub(super) fn plan_target_move(&mut self, now: Mono) -> Option<TargetMove> {
        let (request, _) = self.requests.first(now)?;
        if request.problem.is_some() {
            // The switchover request is about to be refused, so its target is not moved.
            return None;
        }
        let to = to_move(request, &self.snapshot, &self.desired.policy)?.clone();
        let (name, uid) = (request.record.clone(), request.uid.clone());
        if self.operations.target_moves.last_uid.as_ref() == Some(&uid) {
            // The target was already moved once. If it is no longer below the primary, assume that it was moved back on
            // purpose.
            self.refuse_unmoved(&uid, "the server was already moved once for this switchover");
            return None;
        }
        tracing::info!(
            switchover = name,
            server = %to,
            "making the switchover target a direct replica of the primary"
        );
        self.operations.target_moves.last_uid = Some(uid.clone());
        let channel = self.snapshot.last(&to).and_then(|seen| seen.channels.first());
        let from = channel.and_then(|channel| self.snapshot.source_of(channel)).cloned();
        Some(TargetMove::new(now, Operation::new(name, uid, to, Task::Relocate(None)), from))
    }

    /// Continues the current move of a switchover's target. It pauses unless `free` is set.
    pub(super) fn resume_target_move(&mut self, now: Mono, until: Mono, free: bool) {
        match self.operations.target_moves.current.take() {
            // The switchover was deleted or already answered, so stop moving its target.
            Some(current) if current.from.is_some() && !self.requests.is_open(&current.task.report().uid) => {}
            Some(current) if free => self.advance_target_move(now, until, current),
            paused => self.operations.target_moves.current = paused,
        }
    }

    /// Advances the move of a switchover's target. After the move succeeds, all checks of the switchover run again.
    pub(super) fn advance_target_move(&mut self, now: Mono, until: Mono, TargetMove { mut task, from }: TargetMove) {
        let planned = self.plan_operation(&mut task);
        if task.finished() {
            let Report { name, uid, phase, message, .. } = task.report();
            match (phase, from) {
                (Phase::Succeeded, Some(_)) => self.requests.extend_deadline(&uid, now),
                (_, Some(from)) => {
                    let to = self.requests.candidate(&uid);
                    self.refuse_unmoved(&uid, &message);
                    // Move the target back, because it may now point to a primary that it cannot reach.
                    let back = to.map(|to| Operation::new(name, uid, to, Task::Relocate(Some(from))));
                    self.operations.target_moves.current = back.map(|back| TargetMove::new(now, back, None));
                }
                (_, None) => {}
            }
            return;
        }
        if task.needs_record(&planned) {
            task.record();
        }
        self.start_planned(now, until, task.as_mut(), planned);
        self.operations.target_moves.current = Some(TargetMove { task, from });
    }
}
