//! Handling of user requests for a forced failover or a switchover.

use std::sync::Arc;

use futures::FutureExt;

use super::{Cluster, Done};
use crate::ports::{JournalError, World};
use baton_core::{
    id::ServerAddr,
    recovery::{Cause, FORCED, SWITCHOVER, Switchover, machine::Machine, record_name},
    request::{Answer, Request, not_gone},
    switchover::{self, Checked, Wish},
    time::Mono,
};

impl<W: World> Cluster<W> {
    /// Returns the next request to answer, and its age in milliseconds. A switchover is withheld while a server is
    /// being moved for a switchover, or while an operation is partly done.
    pub(super) fn to_answer(&self, now: Mono) -> Option<(&Request, u64)> {
        let busy = || self.operations.target_moves.is_running() || self.operations.half_done().is_some();
        self.requests.first(now).filter(|(request, _)| request.switchover.is_none() || !busy())
    }

    /// Refuses a switchover whose deadline has passed while it waited for a partly done operation.
    pub(super) fn refuse_late(&mut self, now: Mono) {
        let Some(operation) = self.operations.half_done() else { return };
        let first = self.requests.first(now).and_then(|(request, open_ms)| Some((request.switchover?, open_ms)));
        if first.is_some_and(|(wish, open_ms)| open_ms >= wish.patience_ms) {
            self.refuse(now, format!("an operation is under way: {operation}"));
        }
    }

    pub(super) fn answer(&mut self, now: Mono, answer: Answer) {
        match answer {
            Answer::Wait | Answer::PutOff(_) => {}
            Answer::Refuse(reason) => self.refuse(now, reason),
            Answer::Begin { old_primary, dead } => self.force(now, old_primary, dead),
            Answer::SwitchOver(checked) => self.check(now, *checked),
        }
    }

    /// Starts the forced failover that a user requested.
    fn force(&mut self, now: Mono, old_primary: ServerAddr, dead: bool) {
        let Some(request) = self.requests.take(now) else { return };
        let cause = Cause { analysis: FORCED.to_owned(), server: old_primary, reason: request.reason };
        let epoch = self.next_epoch();
        let policy = &self.desired.policy;
        let mut machine = Machine::new(&self.snapshot, policy, cause, epoch, &self.executor, now);
        machine.record_mut().record = request.record;
        machine.record_mut().candidate = request.candidate;
        if request.skip_hooks {
            machine.record_mut().hooks.clear();
        }
        machine.record_mut().timings.detected = Some(0);
        if dead {
            machine.presume_dead();
        }
        // This must precede the choice of a Job as executor, because a Job could not know that commits are stalled.
        machine.note_stall(&self.snapshot);
        if !request.gone.is_empty() {
            machine.give_up_on(&request.gone, &self.snapshot, policy);
        }
        self.employ(&mut machine, &request.uid);
        self.launch(machine);
    }

    /// Refuses the next request and writes the reason to its status.
    fn refuse(&mut self, now: Mono, reason: String) {
        if let Some(request) = self.requests.take(now) {
            self.refuse_taken(request, reason);
        }
    }

    pub(super) fn refuse_taken(&mut self, request: Request, reason: String) {
        let world = Arc::clone(&self.world);
        let refuse = async move {
            let result = match request.switchover {
                Some(_) => {
                    // Report the request's own failed check only if that is the reason. An invalid request can also be
                    // refused because other work is in progress.
                    let own = request.problem.as_ref().filter(|(_, problem)| *problem == reason);
                    let check = own.map_or(switchover::IDLE, |(check, _)| *check);
                    world.checked(&request, Checked::refused(check, &reason)).await.map(drop)
                }
                None => world.refuse(&request.record, &reason).await,
            };
            Done::Refused(Box::new(request), reason, result)
        };
        self.side.push(refuse.boxed());
    }

    /// Refuses the switchover with this UID, because its target could not be made a direct replica of the primary.
    pub(super) fn refuse_unmoved(&mut self, uid: &str, reason: &str) {
        let request = self.requests.take_this(uid);
        if let Some((to, request)) = request.and_then(|request| Some((request.candidate.clone()?, request))) {
            self.tell_checked(request, Checked::unmoved(&to, reason));
        }
    }

    fn check(&mut self, now: Mono, checked: Checked) {
        if let Some(request) = self.requests.take(now) {
            self.tell_checked(request, checked);
        }
    }

    /// Defers the next switchover until its checks pass, so that it does not block other requests. Reports any new
    /// reason for waiting in its status.
    pub(super) fn put_off(&mut self, now: Mono, checked: Checked) {
        if let Some(request) = self.requests.put_off(now, &checked) {
            self.tell_checked(request, checked);
        }
    }

    /// Persists the outcome of a switchover's checks.
    fn tell_checked(&mut self, request: Request, checked: Checked) {
        let world = Arc::clone(&self.world);
        let write = async move {
            let result = world.checked(&request, checked).await;
            Done::Checked(Box::new(request), Box::new(result))
        };
        self.side.push(write.boxed());
    }

    /// Handles the result of persisting a switchover's checks, and starts the switchover if all of them passed.
    pub(super) fn checked(&mut self, request: &Request, result: Result<Checked, JournalError>) {
        let now = self.world.now();
        let name = &request.record;
        let checked = match result {
            Ok(checked) => checked,
            Err(error) => {
                tracing::warn!(cluster = %self.key, switchover = name, "{}: {name} waits: {error}", self.key);
                self.requests.again(&request.uid, now);
                return;
            }
        };
        if checked.waits {
            tracing::info!(cluster = %self.key, switchover = name, "{}: {name} waits: {}", self.key, checked.objections());
            return self.requests.give_back(&request.uid);
        }
        let wish = request.switchover.filter(|wish| !wish.dry_run);
        match (checked.servers(), wish) {
            (Some((from, to)), Some(wish)) => {
                tracing::warn!(cluster = %self.key, switchover = name, "{}: {name}: {from} hands over to {to}", self.key);
                self.hand_over(now, request, (from, to), wish);
            }
            (Some((_, to)), None) => {
                tracing::info!(cluster = %self.key, switchover = name, "{}: {name}: {to} could take over", self.key);
            }
            (None, _) => {
                let why = checked.objections();
                tracing::warn!(cluster = %self.key, switchover = name, "{}: {name} is refused: {why}", self.key);
            }
        }
    }

    fn hand_over(&mut self, now: Mono, request: &Request, (from, to): (&ServerAddr, &ServerAddr), wish: Wish) {
        if self.snapshot.primary.as_ref() != Some(from) {
            // The primary was replaced while a hook was running. The request was not meant for the new primary.
            return self.refuse_taken(request.clone(), format!("{from} is not the primary any more"));
        }
        let busy = !self.recovery.is_idle() || self.history.unfinished.is_some();
        let half_done = self.operations.half_done().is_some();
        // Check again. The cluster may have changed while the checks were persisted, for example by another switchover.
        let now_found = switchover::check(Some(to), &self.snapshot, &self.desired.policy);
        if busy || half_done || now_found.as_ref().and_then(Checked::servers) != Some((from, to)) {
            // Requeue the request, so that it is checked again and refused with the reason. Pin it to this primary,
            // because it was not meant for a later one. Extend its deadline, because the hooks may have used up all its
            // time.
            self.requests.means(&request.uid, from);
            self.requests.renew(&request.uid, now);
            self.requests.again(&request.uid, now);
            return;
        }
        let cause = Cause { analysis: SWITCHOVER.to_owned(), server: from.clone(), reason: request.reason.clone() };
        let epoch = self.next_epoch();
        let mut machine = Machine::new(&self.snapshot, &self.desired.policy, cause, epoch, &self.executor, now);
        let record = machine.record_mut();
        record.record = record_name(&self.key.name, epoch);
        record.candidate = Some(to.clone());
        record.switchover = Some(Switchover {
            name: request.record.clone(),
            uid: request.uid.clone(),
            max_block_ms: wish.max_block_ms,
            requested_by: request.requested_by.clone(),
        });
        record.timings.detected = Some(0);
        self.launch(machine);
    }

    /// Refuses the next request while a recovery is running, because only one recovery may run at a time.
    pub(super) fn refuse_others(&mut self, now: Mono) {
        // A finished record is visible before its finalizers are removed. A request that arrives in between waits and
        // is not refused.
        let running = self.recovery.runner().filter(|runner| !runner.record().phase.finished());
        let ours = running.map(|runner| runner.record().record.clone());
        let under_way = ours.or_else(|| self.with_a_job());
        let first = self.requests.first(now).map(|(request, _)| request.uid.clone());
        if let Some((record, uid)) = under_way.zip(first) {
            // Pin the request to the current primary. If writing the refusal is delayed, the request must not apply to
            // a later primary.
            if let Some(primary) = &self.snapshot.primary {
                self.requests.means(&uid, primary);
            }
            let goes_on = self.give_up_on_gone(now);
            self.refuse(now, format!("another recovery is under way: {record}{goes_on}"));
        }
    }

    /// Lets the running recovery proceed without the servers that the next request declares permanently gone
    /// (`goneServers`). Returns the text to append to that request's refusal.
    fn give_up_on_gone(&mut self, now: Mono) -> &'static str {
        let gone = self.requests.first(now).map(|(request, _)| request.gone.clone()).unwrap_or_default();
        let there = gone.is_empty() || not_gone(&gone, &self.snapshot).is_some();
        if there {
            return "";
        }
        let Some(runner) = self.recovery.runner_mut() else { return "; delete its Job, then ask again" };
        match runner.give_up_on(&gone, &self.snapshot, &self.desired.policy) {
            true => "; it goes on without the servers that are gone",
            false => "",
        }
    }

    pub(super) fn refused(&mut self, request: &Request, reason: &str, result: Result<(), JournalError>) {
        let record = &request.record;
        match result {
            Ok(()) => {
                tracing::warn!(cluster = %self.key, recovery = record, "{}: {record} is refused: {reason}", self.key)
            }
            Err(error) => {
                tracing::warn!(cluster = %self.key, recovery = record, "{}: {record} is not refused yet: {error}", self.key);
                self.requests.again(&request.uid, self.world.now());
            }
        }
    }
}
