//! The primary there was becomes the primary of the new reign itself: when a forced recovery comes to nothing
//! after it was fenced (safety.md, "Failing over", 10), and when it came back and refuses writes.
//!
//! The same steps as for any new primary, in the same order, so that a leader that slept can do no harm.

use std::collections::BTreeSet;

use super::{
    Phase,
    force::{Reopen, Step},
    hanging::SHOWS_MS,
    machine::{ACTION_MS, Effect, Gate, Machine, RETRY_MS},
    promoting::{EPOCH_WAIT_MS, MARGIN_MS},
    stage::Stage,
};
use crate::{
    gtid::GtidSet,
    id::ServerAddr,
    observation::{Channel, Observation, Receiver},
    pods::misses,
    rules::{Rule, holds},
    snapshot::hearing::no_connection,
    step::{Action, ActionError},
    time::Mono,
};

/// How long it is tried, in milliseconds.
const REOPEN_MS: u64 = 30_000;
/// A primary that was presumed dead before is so again when it does not answer for this long, in milliseconds.
const SILENCE_MS: u64 = 3000;

impl Machine {
    /// Whether the primary there was is closed by this recovery alone, and can go on: one that was presumed dead, woke up and
    /// was fenced must have all that the others have.
    pub(super) fn old_must_be_reopened(&self) -> bool {
        let fenced = |old: &Observation| self.old_woke || old.settings.offline_mode;
        let woke = || !self.old_refused && self.old_lacks_nothing().is_some_and(fenced);
        self.force.as_ref().map_or_else(woke, |force| force.touched)
    }

    /// Whether that is so, it answered just now with all that it was ever seen to have, and enough replicas are there to
    /// acknowledge for it: then nobody else is needed.
    pub(super) fn old_can_go_on(&self, now: Mono) -> bool {
        let back = self.old_lacks_nothing().is_some_and(|old| now.since_ms(old.at) <= SHOWS_MS && self.is_whole(old));
        let acks = u32::try_from(self.stopped().len()).is_ok_and(|stopped| stopped >= self.record.wait_count);
        let untouched = || self.untouched() && !self.epoch_waits(now);
        self.force.is_none() && back && acks && untouched() && self.old_must_be_reopened()
    }

    pub(super) fn enter_reopening(&mut self, phase: Phase, gate: Gate, effects: &mut Vec<Effect>) {
        let reopens = self.record.cause.reopens();
        self.enter(Stage::Reopen, if reopens { Phase::Promoting } else { Phase::Fencing }, gate);
        self.record.new_primary = None;
        if !reopens {
            self.record.timings.fenced = None;
        }
        // Whoever executed this before may have come to the end.
        let seen = self.old_lives.clone().filter(|_| reopens);
        let done = BTreeSet::new();
        let (step, error, silent_since, gone, told) = (Step::Open, None, None, false, false);
        self.reopen = Some(Reopen { phase, step, seen, error, silent_since, gone, told, done });
        if reopens {
            let due: Vec<_> = self.members.keys().filter(|addr| self.next_start(addr).is_some()).cloned().collect();
            for (addr, member) in &mut self.members {
                member.held |= due.contains(addr);
            }
        }
        self.old_fenced = false;
        effects.push(Effect::Save);
    }

    /// What a replica of a primary that is opened again still needs: it may have booted without replication, and then
    /// it neither applies nor acknowledges. Only who is written down may acknowledge.
    pub(super) fn next_start(&self, addr: &ServerAddr) -> Option<(Action, u64)> {
        let seen = self.members.get(addr)?.seen.as_ref().filter(|_| self.policy.rests(addr).is_none())?;
        // It would acknowledge for a server that was replaced: that it is stopped may be what fences that one.
        if seen.channels.iter().any(|channel| channel.receiver == Receiver::Stopped && !self.is_fed(channel)) {
            return None;
        }
        let was =
            |action: &Action| self.reopen.as_ref().is_some_and(|it| it.done.contains(&(addr.clone(), action.name())));
        let listed = self.kept.as_ref().map(|kept| kept.ackers.contains(addr));
        let wish = match listed {
            Some(true) => !seen.semi_sync.replica_active,
            Some(false) => seen.semi_sync.replica_enabled == Some(true),
            None => false,
        };
        let acknowledge = wish.then_some(Action::Acknowledge { on: listed == Some(true) });
        let idle = |channel: &Channel| !channel.applier_running && channel.applier_error.is_none();
        // A person who asks for it may have stopped some on purpose: only who is to acknowledge is needed.
        let acks = listed.unwrap_or(self.record.wait_count > 0 && seen.semi_sync.replica_enabled == Some(true));
        let start = acks || self.record.cause.reason.is_empty();
        let applier = (start && seen.channels.iter().any(idle)).then_some(Action::StartApplier);
        let receiver = seen.channels.iter().find_map(|channel| self.connects(addr, channel)).filter(|_| start);
        let due = [applier, acknowledge, receiver].into_iter().flatten();
        due.into_iter().find(|action| !was(action)).map(|action| (action, ACTION_MS.saturating_mul(2)))
    }

    /// Whether a channel leads to the primary: by UUID, else by address, as a snapshot resolves it.
    fn is_fed(&self, channel: &Channel) -> bool {
        let (uuid, source) = (channel.source_uuid.as_ref(), channel.source.as_ref());
        let others = uuid.is_some_and(|uuid| self.record.server_uuids.values().any(|known| known == uuid));
        let reported = self.old.as_ref().and_then(|old| old.identity.reported.as_ref());
        let named = source.is_some() && (source == Some(&self.record.old_primary) || source == reported);
        uuid.is_some() && uuid == self.record.old_primary_uuid.as_ref() || !others && named
    }

    /// What has a receiver connect to the primary that does not for no reason of its own. A pod has another address by now.
    fn connects(&self, addr: &ServerAddr, channel: &Channel) -> Option<Action> {
        let old = &self.record.old_primary;
        match channel.source_uuid == self.record.old_primary_uuid && misses(addr, channel, old, &self.policy) {
            true => Some(Action::Repoint { source: old.clone(), semi_sync: None }),
            false => rests(channel).then_some(Action::StartReceiver),
        }
    }

    /// A look at another server, or at the primary itself, may tell that it is not to be opened after all.
    pub(super) fn object(&mut self, server: &ServerAddr, seen: &Observation) {
        let Some(reopen) = self.reopen.as_ref().filter(|_| self.record.cause.reopens()) else { return };
        // From the epoch on others may have what an older look at the primary does not show.
        if !matches!(reopen.step, Step::Open | Step::Claim | Step::SemiSync) {
            return;
        }
        let primary = reopen.seen.as_ref().or(self.old.as_ref());
        // Once the epoch was said there, an acker may have it while it still waits to be acknowledged.
        let waits = |primary: &Observation, set: GtidSet| match reopen.told {
            true => set.subtract(&set.of_source(&primary.identity.uuid)),
            false => set,
        };
        let lacking = primary.map(|primary| waits(primary, seen.total().subtract(&primary.executed)));
        let lacking = lacking.unwrap_or_default();
        let objection = match *server == self.record.old_primary {
            true => (!seen.channels.is_empty()).then(|| "it is a replica by now".to_owned()),
            false if seen.settings.writable() => Some(format!("{server} accepts writes by now")),
            false => (!lacking.is_empty()).then(|| format!("{server} has transactions that it lacks ({lacking})")),
        };
        self.objection = self.objection.take().or(objection);
    }

    pub(super) fn advance_reopening(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        let Some(reopen) = self.reopen.clone() else { return };
        let old = self.record.old_primary.clone();
        let opened = reopen.seen.as_ref().is_some_and(|seen| seen.settings.writable());
        let silent = reopen.silent_since.is_some_and(|since| gate.now.since_ms(since) >= SILENCE_MS);
        let silent = silent && self.force.is_none() && !self.record.cause.reopens();
        let dead = reopen.gone || silent || self.force.as_ref().is_some_and(|force| force.dead);
        let died = dead && (self.force.is_none() || self.record.cause.hands_over());
        if gate.now.since_ms(self.stage_since) >= REOPEN_MS || died {
            let error = reopen.error.unwrap_or_else(|| "it does not answer".to_owned());
            let left = format!("{old} may be left fenced: {error}");
            let begun = std::mem::take(&mut self.record.message);
            self.record.message = if begun.is_empty() { left } else { format!("{begun}; {left}") };
            self.enter_restoring(Phase::Failed, gate, effects);
            return;
        }
        if let Some(objection) = self.objection.clone().filter(|_| !opened && !self.busy.contains_key(&old)) {
            self.record.message = objection;
            for member in self.members.values_mut() {
                member.held = false;
            }
            self.enter_restoring(Phase::Failed, gate, effects);
            return;
        }
        let sure_ms = gate.remaining_ms().saturating_sub(MARGIN_MS);
        if self.moves_away() || gate.now < self.retry_at || sure_ms < MARGIN_MS {
            return;
        }
        if reopen.step != Step::Open && !opened {
            // Only now can they connect; the epoch may need their acknowledgements.
            self.start_held(gate, effects);
        }
        if self.busy.contains_key(&old) {
            return;
        }
        if opened {
            self.reopened(reopen.phase, gate, effects);
            return;
        }
        // Whoever cannot reach it would believe that.
        let believed = self.closed_stored && holds(Rule::TakenBackFirst);
        if reopen.step == Step::Claim && believed && !self.record.cause.reopens() {
            return;
        }
        if let Some(known) = self.reopen.as_mut().filter(|known| known.step == Step::Epoch) {
            known.told = true;
        }
        let (action, budget_ms) = match reopen.step {
            Step::Open => (Action::SetReadOnly, ACTION_MS),
            Step::Claim => (Action::Claim { epoch: self.record.epoch, valid_ms: sure_ms }, ACTION_MS),
            Step::SemiSync => (self.waits(), ACTION_MS),
            Step::Epoch => (
                Action::WriteEpoch {
                    epoch: self.record.epoch,
                    old_primary: Some(old.clone()),
                    wait_ms: EPOCH_WAIT_MS.min(sure_ms),
                },
                EPOCH_WAIT_MS.saturating_add(MARGIN_MS),
            ),
            Step::Unfence => (Action::Unfence, ACTION_MS),
        };
        self.act(gate, &old, action, budget_ms.min(sure_ms), effects);
    }

    /// An action on the old primary ended while it is opened again: on to the next, or again from the claim.
    pub(super) fn reopen_acted(
        &mut self,
        gate: Gate,
        action: &Action,
        seen: Option<&Observation>,
        error: Option<&ActionError>,
    ) {
        let kept = self.kept.is_some() && seen.is_some_and(|seen| seen.semi_sync.source.is_some());
        let waits = self.record.wait_count > 0 || kept;
        let Some(reopen) = &mut self.reopen else { return };
        reopen.step = match (action, error) {
            (Action::SetReadOnly, None) => Step::Claim,
            (Action::Claim { .. }, None) if waits => Step::SemiSync,
            (Action::Claim { .. } | Action::SemiSyncSource { .. } | Action::LosslessSemiSync { .. }, None) => {
                Step::Epoch
            }
            // Without the privilege the row is left out; the claim has stopped lower epochs all the same.
            (Action::WriteEpoch { .. }, None | Some(ActionError::Refused { .. })) => Step::Unfence,
            (_, None) => reopen.step,
            (Action::SetReadOnly | Action::Fence, Some(_)) => Step::Open,
            (_, Some(_)) => Step::Claim,
        };
        reopen.seen = seen.cloned();
        let silent = matches!(error, Some(ActionError::Contact { .. }));
        reopen.silent_since = silent.then(|| reopen.silent_since.unwrap_or(gate.now));
        if let Some(error) = error {
            reopen.gone = error.found_no_process();
            reopen.error = Some(error.to_string());
            self.retry_at = gate.now.plus_ms(RETRY_MS);
        }
    }

    /// Switches on what its commits wait for.
    fn waits(&self) -> Action {
        match &self.kept {
            Some(kept) => Action::LosslessSemiSync { acks: kept.acks, on: true },
            None => Action::SemiSyncSource { on: true, wait_count: self.record.wait_count },
        }
    }

    /// It accepts writes; its replicas follow it again, and that is the end.
    fn reopened(&mut self, phase: Phase, gate: Gate, effects: &mut Vec<Effect>) {
        if phase == Phase::Succeeded {
            self.record.new_primary = Some(self.record.old_primary.clone());
            let now = Some(self.elapsed(gate));
            (self.record.timings.writable, self.record.timings.completed) = (now, now);
        }
        self.enter_restoring(phase, gate, effects);
    }
}

/// Whether a receiver is stopped, and for no reason of its own.
fn rests(channel: &Channel) -> bool {
    let reason = channel.receiver_error.as_ref().is_some_and(|error| !no_connection(error));
    channel.receiver == Receiver::Stopped && !reason
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        analysis::Code,
        id::Epoch,
        recovery::Cause,
        testing::snapshot::{Cluster, addr, policy, transactions},
        time::Mono,
    };

    /// An acker has the epoch before the primary shows it; what else it has more speaks against opening the primary.
    #[test]
    fn an_epoch_that_waits_is_no_objection() {
        let mut cluster = Cluster::primary_and_replicas(2);
        let snapshot = cluster.look();
        let objects = |told: bool, number: u32, last: u64| {
            let analysis = Code::NoWritablePrimary.name().to_owned();
            let cause = Cause { analysis, server: addr("p"), reason: String::new() };
            let mut machine = Machine::new(&snapshot, &policy(), cause, Epoch(7), "a", Mono(0));
            let (phase, done) = (Phase::Failed, BTreeSet::new());
            let (step, seen, error, silent_since, gone) = (Step::Claim, None, None, None, false);
            let reopen = Reopen { phase, step, seen, error, silent_since, gone, told, done };
            (machine.reopen, machine.objection) = (Some(reopen), None);
            let mut seen = snapshot.last(&addr("r1")).cloned().unwrap();
            seen.executed = seen.executed.union(&transactions(number, last));
            machine.object(&addr("r1"), &seen);
            machine.objection.is_some()
        };
        assert!(objects(false, 1, 101) && !objects(true, 1, 101), "the primary's own");
        assert!(objects(true, 3, 1), "another one's");
        assert!(!objects(false, 1, 100), "nothing more");
    }
}
