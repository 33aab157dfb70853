//! Event handlers of the state machine: results of effects, and periodic probes.

use super::{
    Outcome, Phase, StepRecord, Stored,
    following::only_from,
    machine::{ACTION_MS, Effect, Gate, Machine, RETRY_MS},
    member::{Member, receivers_stopped},
    stage::Stage,
};
use crate::{
    id::ServerAddr,
    observation::Observation,
    policy::OldPrimary,
    rules::{Rule, holds},
    snapshot::forgot::Forgot,
    step::{Action, ActionError},
    time::Mono,
};

/// Time for which the rest of the failover waits for routing, in milliseconds. Routing never succeeds if the operator
/// lacks the permission.
const ROUTE_MS: u64 = 3000;
/// Time for which the final write of the record is retried, in milliseconds.
const CLOSE_MS: u64 = 10_000;

impl Machine {
    pub(super) fn begin(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        self.closed_stored = self.record.stored().closed;
        effects.push(Effect::Begin);
        if !holds(Rule::IntentFirst) {
            self.enter_fencing(gate, effects);
        }
    }

    pub(super) fn on_begun(&mut self, gate: Gate, result: Result<(), String>, effects: &mut Vec<Effect>) {
        match result {
            Ok(()) => {
                self.record.timings.recorded = Some(self.elapsed(gate));
                self.start_job(effects);
                if self.leaves_at_once() {
                    self.enter(Stage::Leave, Phase::Pending, gate);
                } else {
                    self.enter_first(gate, effects);
                }
            }
            // No server was changed, so there is nothing to restore.
            Err(reason) => {
                self.record.message = reason;
                self.stage = Stage::Done;
                effects.push(Effect::Finish);
            }
        }
    }

    /// Refuses the recovery after a hook's veto. No server has been changed.
    pub(super) fn on_vetoed(&mut self, gate: Gate, reason: String, effects: &mut Vec<Effect>) {
        self.record.message = reason;
        self.enter(Stage::Done, Phase::Refused, gate);
        effects.extend([Effect::Save, Effect::Finish]);
    }

    pub(super) fn on_saved(&mut self, gate: Gate, stored: Stored, done: bool) {
        // Retry the final write too: a record that stays unfinished would be resumed by the next executor that reads
        // it.
        let closing = self.stage == Stage::Done && gate.now.since_ms(self.stage_since) < CLOSE_MS;
        // A failed write may or may not have been applied, so either version of the record may be the persisted one.
        self.closed_stored = stored.closed || self.closed_stored && !done;
        if done {
            self.saved_choice = stored.choice;
        } else if self.stage != Stage::Done || closing {
            self.save_again_at = Some(gate.now.plus_ms(RETRY_MS));
        }
    }

    pub(super) fn on_routed(
        &mut self,
        gate: Gate,
        target: Option<&ServerAddr>,
        result: Result<(), String>,
        effects: &mut Vec<Effect>,
    ) {
        self.routing = false;
        match (target, result) {
            (None, Ok(())) => self.withdrawn = true,
            (None, Err(_)) => self.route_at = gate.now.plus_ms(RETRY_MS),
            (Some(_), Ok(())) if matches!(self.stage, Stage::Route | Stage::Complete) => {
                // An executor that takes over routes again. Keep the time of the first success.
                let routed = self.elapsed(gate);
                self.record.timings.routed.get_or_insert(routed);
                if self.stage == Stage::Route {
                    self.enter_completing(gate, effects);
                }
            }
            (Some(_), Ok(())) => {}
            // Routing is still retried during completion. The other replicas and the next failover do not wait for it.
            (Some(_), Err(_)) if self.stage == Stage::Route && gate.now.since_ms(self.stage_since) >= ROUTE_MS => {
                self.enter_completing(gate, effects);
            }
            (Some(_), Err(reason)) => {
                self.record.message = format!("routing: {reason}");
                self.route_at = gate.now.plus_ms(RETRY_MS);
            }
        }
    }

    /// Handles a probe of the old primary. Before a candidate is chosen, it is fenced only if it has lost transactions.
    /// After that, it is fenced every time it comes back writable.
    pub(super) fn old_answers(&mut self, gate: Gate, seen: Observation, effects: &mut Vec<Effect>) {
        if self.stage == Stage::Reopen {
            let old = self.record.old_primary.clone();
            self.object(&old, &seen);
        }
        if self.was_before_fence(&seen) {
            return;
        }
        self.old_refused = false;
        // A replica that lost data counts again once the old primary's set is covered. That no longer holds if a chosen
        // server was writable, because the old primary lacks the commits made there.
        if !self.members.values().any(|member| member.opened) {
            self.members
                .values_mut()
                .filter_map(|member| member.forgot.as_mut())
                .for_each(|forgot| forgot.owe(&seen, false));
        }
        self.presume_alive(effects);
        // A hung server may execute half of a fence when it resumes. With only `offline_mode` on it is not writable,
        // but commits in progress continue, so it still needs fencing.
        let (open, closed, began) = (seen.settings.writable(), seen.settings.closed(), seen.began());
        self.shortage.old = Some(&seen).filter(|_| !open && began >= self.first_sign).cloned();
        self.old_lives = Some(seen).filter(|_| open);
        let promoting = matches!(self.stage, Stage::Promote | Stage::Route | Stage::Complete);
        if !closed && (promoting || self.may_still_fence() || self.old_lacks_some()) {
            self.old_fenced = false;
            self.fence_old(gate, effects);
        } else if self.old_lives.is_some() && self.stage == Stage::Fence {
            self.old_fenced = false;
        }
    }

    /// Handles a periodic probe of a replica.
    ///
    /// A user or a server restart may have started a receiver that this recovery stopped. The replica can then send
    /// ACKs to the old primary again, and its known GTID set is incomplete, so it must be stopped again.
    pub(super) fn looked(&mut self, gate: Gate, server: &ServerAddr, seen: &Observation) {
        if *server == self.record.old_primary {
            self.old_displaced();
            return;
        }
        let winner = self.record.new_primary.clone();
        if self.stage == Stage::Reopen {
            self.object(server, seen);
        }
        if seen.channels.iter().any(|channel| self.catches_up(server, channel)) {
            return;
        }
        let stage = self.stage;
        let Some(member) = self.members.get_mut(server) else { return };
        member.settle(seen, winner.as_ref());
        let newer = member.seen.as_ref().is_none_or(|known| seen.began() > known.at);
        if newer && member.follows && stage == Stage::Promote && receivers_stopped(seen) {
            // The replica restarted with its receiver stopped. Repoint it again: nothing else will, and the new primary
            // may be waiting for its ACK.
            (member.follows, member.stopped, member.failures) = (false, true, 0);
            member.seen = Some(seen.clone());
        }
        let chosen = winner.is_some() && matches!(stage, Stage::Fence | Stage::Promote);
        let left = member.stopped && !member.follows || member.ahead && chosen;
        if newer && left && !only_from(seen, winner.as_ref()) {
            member.begin_anew();
            if !self.fenced() {
                self.fence_again(gate);
            }
        }
    }

    /// Records that another server now has the old primary's address, so that no action is sent there.
    fn old_displaced(&mut self) {
        (self.old_refused, self.old_lives, self.shortage.old) = (true, None, None);
        if let Some(reopen) = &mut self.reopen {
            reopen.gone = true;
        }
    }

    pub(super) fn fence_old(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        let due = !self.old_refused && !self.old_fenced && !self.has_handed_over();
        if due && self.policy.failover.old_primary != OldPrimary::Leave {
            let old = self.record.old_primary.clone();
            self.old_woke |= self.old_lives.is_some();
            self.act(gate, &old, Action::Fence, ACTION_MS, effects);
        }
    }

    pub(super) fn on_acted(&mut self, gate: Gate, server: &ServerAddr, result: Result<Box<Observation>, ActionError>) {
        let Some((action, started)) = self.busy.remove(server) else {
            return;
        };
        let result = match result {
            Ok(seen) if *server == self.record.old_primary && !self.record.is_old(&seen) => {
                let reason = "another server has its address by now".to_owned();
                Err(ActionError::Precondition { server: server.clone(), reason })
            }
            result => result,
        };
        let outcome = match &result {
            Ok(_) => Outcome::Done,
            Err(error) => Outcome::Failed(error.to_string()),
        };
        let step = StepRecord {
            step: action.name().to_owned(),
            server: server.clone(),
            started_ms: started.since_ms(self.first_sign),
            took_ms: gate.now.since_ms(started),
            outcome,
        };
        self.record.note_attempt(step, result.as_ref().err());
        if *server == self.record.old_primary {
            self.old_acted(gate, &action, result);
            return;
        }
        self.member_acted(gate, server, (&action, started), result);
    }

    fn member_acted(
        &mut self,
        gate: Gate,
        server: &ServerAddr,
        (action, began): (&Action, Mono),
        result: Result<Box<Observation>, ActionError>,
    ) {
        let winner = self.record.new_primary.clone();
        let Some(member) = self.members.get_mut(server) else {
            return;
        };
        match &result {
            Ok(seen) => {
                let before = member.seen.as_ref().map_or(0, |seen| seen.executed.count());
                if seen.executed.count() != before {
                    self.progress_at = gate.now;
                }
                let returned = member.error.is_some();
                let displaced = displaced(member, seen, self.record.server_uuids.get(server));
                member.forgot = Forgot::fold(member.forgot.take(), member.seen.as_ref(), seen, returned).or(displaced);
                member.seen = Some((**seen).clone());
                member.error = None;
                member.failures = 0;
                member.gone = false;
                member.done(action, seen, winner.as_ref());
            }
            Err(error) => {
                member.gone = error.found_no_process();
                member.error = Some(error.to_string());
                member.may_stay = false;
                member.failures = member.failures.saturating_add(1);
            }
        }
        if let Some(reopen) = self.reopen.as_mut().filter(|_| result.is_ok()) {
            reopen.done.insert((server.clone(), action.name()));
        }
        self.note_claim(server, action, began, result.as_ref().err());
        if result.is_ok() {
            self.note_ahead(server, action);
        }
        self.moved_after_all(server, action, result.is_ok());
        if self.stage == Stage::Promote && winner.as_ref() == Some(server) {
            self.winner_acted(gate, action, result.err().as_ref());
        }
    }
}

/// Returns a data loss marker if a replica's UUID differs from the recorded one and this process never probed the
/// recorded server. The replica was replaced or lost its data, so it may lack commits that were acknowledged from that
/// address.
fn displaced(member: &Member, seen: &Observation, known: Option<&String>) -> Option<Forgot> {
    let other = |seen: &Observation| known.is_some_and(|uuid| *uuid != seen.identity.uuid);
    let displaced = !member.stopped && other(seen) && member.seen.as_ref().is_none_or(other);
    displaced.then(|| Forgot { since: seen.at, acked: true, owed: None, was: known.cloned() })
}
