//! Execution of the replication operations that users request with `MysqlOperation`. They run one at a time, and only
//! when no recovery is running or starting.

use std::{collections::BTreeSet, sync::Arc};

use futures::FutureExt;

use super::{Cluster, Done};
use crate::{
    calm::GAP_MS,
    ports::{JournalError, World},
};
use baton_core::{
    id::ServerAddr,
    operation::{Course, Operation, Phase, Report, Task},
    request::to_move,
    step::{ActionError, Duty},
    time::Mono,
    topology::Topology,
};

/// Stage of the current operation.
#[derive(Debug)]
enum Operating {
    /// The start of the operation is being persisted.
    Beginning(Box<Course>),
    /// The operation is running, or waiting until it can start.
    Acting(Box<Course>),
    /// A switchover's target is being moved directly below the primary. The address is its previous source, or `None`
    /// while it is moved back after a failure. Nothing is persisted, because the next leader can tell what to do from
    /// the switchover resource.
    Moving(Box<Course>, Option<ServerAddr>),
    /// The outcome is being persisted. The time is that of the next attempt, if a write failed. No other operation can
    /// start until then.
    Closing(Box<Course>, Option<Mono>),
}

/// In-memory state of a cluster's operations.
#[derive(Debug, Default)]
pub(super) struct Operations {
    now: Option<Operating>,
    /// UIDs of the operations that this process finished, kept until reads no longer list them as open.
    ended: BTreeSet<String>,
    not_before: Mono,
    /// UID of the last switchover whose target was moved.
    moved: Option<String>,
}

impl Operations {
    pub(super) fn idle(&self) -> bool {
        self.now.is_none()
    }

    /// Returns whether a switchover's target is being moved.
    pub(super) fn moving(&self) -> bool {
        matches!(self.now, Some(Operating::Moving(..)))
    }

    /// Returns the name of the operation that may be partly done.
    pub(super) fn half_done(&self) -> Option<String> {
        match &self.now {
            Some(Operating::Beginning(course)) => Some(course.report().name),
            Some(Operating::Acting(course)) if course.begun() => Some(course.report().name),
            _ => None,
        }
    }

    /// Returns the primary that the current operation asks to make writable.
    pub(super) fn opening(&self, now: Mono) -> Option<&ServerAddr> {
        match &self.now {
            Some(Operating::Acting(course)) => course.opens(now),
            _ => None,
        }
    }

    /// Drops the current operation, because this process is no longer the leader.
    pub(super) fn leave(&mut self) {
        (self.now, self.moved) = (None, None);
    }

    /// Passes the result of an action on a server to the current operation.
    pub(super) fn acted(&mut self, now: Mono, server: &ServerAddr, error: Option<&ActionError>) {
        if let Some(Operating::Acting(course) | Operating::Moving(course, _)) = &mut self.now {
            course.acted(now, server, error);
        }
    }
}

impl<W: World> Cluster<W> {
    /// Advances the current operation, or starts the oldest open one. `free` is true if no more urgent work is pending.
    pub(super) fn operate(&mut self, now: Mono, until: Mono, free: bool) {
        self.refuse_late(now);
        match self.operations.now.take() {
            None if !free || now < self.operations.not_before => {}
            None => {
                if let Some((operation, from)) = self.first_move(now) {
                    return self.move_first(now, until, Box::new(Course::hurried(operation, now)), from);
                }
                let ended = &self.operations.ended;
                let open = self.history.operations.iter().flatten().find(|operation| !ended.contains(&operation.uid));
                if let Some(operation) = open.cloned() {
                    self.carry_out(now, until, Box::new(Course::new(operation, now)));
                }
            }
            Some(Operating::Acting(course)) if free => self.carry_out(now, until, course),
            // The switchover was deleted or already answered, so stop moving its target.
            Some(Operating::Moving(course, Some(_))) if !self.requests.is_open(&course.report().uid) => {}
            Some(Operating::Moving(course, from)) if free => self.move_first(now, until, course, from),
            Some(Operating::Closing(course, Some(at))) if now >= at => self.tell_end(course),
            other => self.operations.now = other,
        }
    }

    fn carry_out(&mut self, now: Mono, until: Mono, mut course: Box<Course>) {
        let due = self.due(&mut course);
        if course.finished() {
            return self.tell_end(course);
        }
        if course.needs_record(&due) {
            let (world, report) = (Arc::clone(&self.world), course.report());
            self.operations.now = Some(Operating::Beginning(course));
            return self.side.push(async move { Done::Reported(world.report(&report).await) }.boxed());
        }
        self.begin_due(now, until, &mut course, due);
        self.operations.now = Some(Operating::Acting(course));
    }

    fn due(&self, course: &mut Course) -> Vec<Duty> {
        let topology = Topology::of(&self.snapshot);
        course.pass(&self.snapshot, &topology, &self.desired.policy, self.history.last.as_ref())
    }

    fn begin_due(&mut self, now: Mono, until: Mono, course: &mut Course, due: Vec<Duty>) {
        for duty in due {
            if self.free_at(&duty.server, now) {
                course.started(now, &duty.server, duty.action.clone());
                self.start(now, until, duty);
            }
        }
    }

    /// Returns the move that the next switchover needs before it can start, and the current source of its target.
    fn first_move(&mut self, now: Mono) -> Option<(Operation, Option<ServerAddr>)> {
        let (request, _) = self.requests.first(now)?;
        let other = request.server.is_some() && request.server != self.snapshot.primary;
        if request.problem.is_some() || other {
            // The request will be refused next.
            return None;
        }
        let to = to_move(request, &self.snapshot, &self.desired.policy)?.clone();
        let (name, uid) = (request.record.clone(), request.uid.clone());
        if self.operations.moved.as_ref() == Some(&uid) {
            // The target was already moved once. If it is no longer below the primary, assume that it was moved back on
            // purpose.
            self.refuse_unmoved(&uid, "that was tried before");
            return None;
        }
        if let Some(primary) = &self.snapshot.primary {
            self.requests.means(&uid, primary);
        }
        tracing::info!(cluster = %self.key, switchover = name, "{}: {name}: {to} is moved below the primary first", self.key);
        self.operations.moved = Some(uid.clone());
        let channel = self.snapshot.last(&to).and_then(|seen| seen.channels.first());
        let from = channel.and_then(|channel| self.snapshot.source_of(channel)).cloned();
        Some((Operation::new(name, uid, to, Task::Relocate(None)), from))
    }

    /// Advances the move of a switchover's target. After the move succeeds, all checks of the switchover run again.
    fn move_first(&mut self, now: Mono, until: Mono, mut course: Box<Course>, from: Option<ServerAddr>) {
        let due = self.due(&mut course);
        if course.finished() {
            let Report { name, uid, phase, message, .. } = course.report();
            match (phase, from) {
                (Phase::Succeeded, Some(_)) => self.requests.renew(&uid, now),
                (_, Some(from)) => {
                    let to = self.requests.candidate(&uid);
                    self.refuse_unmoved(&uid, &message);
                    // Move the target back, because it may now point to a primary that it cannot reach.
                    self.operations.now = to.map(|to| {
                        let back = Operation::new(name, uid, to, Task::Relocate(Some(from)));
                        Operating::Moving(Box::new(Course::hurried(back, now)), None)
                    });
                }
                (_, None) => {}
            }
            return;
        }
        if course.needs_record(&due) {
            course.record();
        }
        self.begin_due(now, until, &mut course, due);
        self.operations.now = Some(Operating::Moving(course, from));
    }

    fn tell_end(&mut self, course: Box<Course>) {
        let (world, report) = (Arc::clone(&self.world), course.report());
        self.operations.now = Some(Operating::Closing(course, None));
        self.side.push(async move { Done::Reported(world.report(&report).await) }.boxed());
    }

    /// Handles the result of writing an operation's progress to its status.
    pub(super) fn reported(&mut self, now: Mono, result: Result<(), JournalError>) {
        match (self.operations.now.take(), result) {
            (Some(Operating::Beginning(mut course)), Ok(())) => {
                course.record();
                self.operations.now = Some(Operating::Acting(course));
            }
            (Some(Operating::Beginning(course)), Err(error)) => {
                self.operations.not_before = now.plus_ms(GAP_MS);
                if matches!(error, JournalError::Lost(_)) {
                    self.operations.ended.insert(course.report().uid);
                }
                tracing::warn!(cluster = %self.key, "{}: {} is not carried out now: {error}", self.key, course.report().name);
            }
            (Some(Operating::Closing(course, _)), Err(JournalError::Unavailable(_))) => {
                self.operations.now = Some(Operating::Closing(course, Some(now.plus_ms(GAP_MS))));
            }
            (Some(Operating::Closing(course, _)), _) => {
                let report = course.report();
                let (key, name, phase, message) = (&self.key, &report.name, report.phase, &report.message);
                tracing::info!(cluster = %key, operation = name, "{key}: {name}: {phase:?} {message}");
                self.operations.ended.insert(report.uid);
            }
            (other, _) => self.operations.now = other,
        }
    }

    /// Forgets finished operations that the latest read no longer lists as open.
    pub(super) fn forget_operations(&mut self) {
        let read = || self.history.operations.iter().flatten();
        self.operations.ended.retain(|uid| read().any(|operation| operation.uid == *uid));
    }
}
