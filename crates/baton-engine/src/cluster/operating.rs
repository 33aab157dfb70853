//! What people ask to be done to replication: one thing at a time, when nothing else is to be done.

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

/// How far an operation is.
#[derive(Debug)]
enum Operating {
    /// That it begins is being written down.
    Beginning(Box<Course>),
    /// It is under way, or waits for being begun.
    Acting(Box<Course>),
    /// The server that a switchover is to make the primary is moved below the primary, from this one, or back if that fails. The
    /// switchover's own object tells whoever leads next: nothing more is written down.
    Moving(Box<Course>, Option<ServerAddr>),
    /// What it came to is being written down, again from when. Until it is, nobody can begin another one either.
    Closing(Box<Course>, Option<Mono>),
}

/// What is remembered of them.
#[derive(Debug, Default)]
pub(super) struct Operations {
    now: Option<Operating>,
    /// UIDs of those that ended here, while the objects that were read do not show it.
    ended: BTreeSet<String>,
    not_before: Mono,
    /// UID of the last switchover for which a server was moved.
    moved: Option<String>,
}

impl Operations {
    pub(super) fn idle(&self) -> bool {
        self.now.is_none()
    }

    /// Whether a server is moved for a switchover.
    pub(super) fn moving(&self) -> bool {
        matches!(self.now, Some(Operating::Moving(..)))
    }

    /// Name of the operation that may be half done.
    pub(super) fn half_done(&self) -> Option<String> {
        match &self.now {
            Some(Operating::Beginning(course)) => Some(course.report().name),
            Some(Operating::Acting(course)) if course.begun() => Some(course.report().name),
            _ => None,
        }
    }

    /// The primary that a person wants to be made writable.
    pub(super) fn opening(&self, now: Mono) -> Option<&ServerAddr> {
        match &self.now {
            Some(Operating::Acting(course)) => course.opens(now),
            _ => None,
        }
    }

    /// This process does not lead any more.
    pub(super) fn leave(&mut self) {
        (self.now, self.moved) = (None, None);
    }

    /// An action on a server ended.
    pub(super) fn acted(&mut self, now: Mono, server: &ServerAddr, error: Option<&ActionError>) {
        if let Some(Operating::Acting(course) | Operating::Moving(course, _)) = &mut self.now {
            course.acted(now, server, error);
        }
    }
}

impl<W: World> Cluster<W> {
    /// Does what is due for the oldest. `free`: nothing else is to be done.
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
            // Nobody wants it any more, or something else came first.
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

    /// The move without which the switchover that is asked for cannot be begun, and where that server replicates from.
    fn first_move(&mut self, now: Mono) -> Option<(Operation, Option<ServerAddr>)> {
        let (request, _) = self.requests.first(now)?;
        let other = request.server.is_some() && request.server != self.snapshot.primary;
        if request.problem.is_some() || other {
            // It is refused next.
            return None;
        }
        let to = to_move(request, &self.snapshot, &self.desired.policy)?.clone();
        let (name, uid) = (request.record.clone(), request.uid.clone());
        if self.operations.moved.as_ref() == Some(&uid) {
            // Whoever has moved it back since means it.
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

    /// Goes on with it. Once it is done everything is checked again.
    fn move_first(&mut self, now: Mono, until: Mono, mut course: Box<Course>, from: Option<ServerAddr>) {
        let due = self.due(&mut course);
        if course.finished() {
            let Report { name, uid, phase, message, .. } = course.report();
            match (phase, from) {
                (Phase::Succeeded, Some(_)) => self.requests.renew(&uid, now),
                (_, Some(from)) => {
                    let to = self.requests.candidate(&uid);
                    self.refuse_unmoved(&uid, &message);
                    // It may point at a primary that it cannot reach.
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

    /// How far an operation is was written down, or not.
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

    /// Objects were read.
    pub(super) fn forget_operations(&mut self) {
        let read = || self.history.operations.iter().flatten();
        self.operations.ended.retain(|uid| read().any(|operation| operation.uid == *uid));
    }
}
