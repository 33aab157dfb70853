//! Switchover: a planned change of a healthy primary (safety.md, "Switching over").
//!
//! To keep the write outage short, the candidate catches up and its promotion lock is taken while clients still write.
//! Then the old primary blocks writes; it cancels the attempt itself if a running statement would delay it. The
//! candidate must get the remaining transactions within the time that the user allows.
//!
//! Any failure before the candidate may have an epoch row makes the old primary writable again. If the old primary has
//! died in the meantime, an ordinary failover follows.

use super::{
    Phase,
    forced::{Force, HAND_OVER_SLICE_MS, HandOver},
    machine::{ACTION_MS, Effect, Gate, MARGIN_MS, Machine, RETRY_MS, Stage},
    member::{Exemption, Member},
};
use crate::{
    candidate::cannot_follow,
    gtid::GtidSet,
    id::ServerAddr,
    observation::{Observation, Receiver},
    rules::{Rule, holds},
    step::{Action, ActionError},
    time::Mono,
};

/// Time that the candidate gets to catch up while clients still write, in milliseconds.
const CATCH_UP_MS: u64 = 10_000;
/// Maximum wait for the old primary to block writes, in milliseconds. The server's own timeout is shorter.
const BLOCK_MS: u64 = 1500;
/// Remaining leadership required to block writes and, in the next constant, to keep them blocked, in milliseconds. If
/// the API server becomes unreachable, the leader must still have time to make the old primary writable again. MySQL
/// may need a second of that to process ACKs from replicas that reconnect.
const BLOCK_LEAD_MS: u64 = 1500;
const RETURN_LEAD_MS: u64 = 900;
/// Time that stopping the receivers may take before the read-only old primary is also fenced directly, in milliseconds.
const SPARE_MS: u64 = 500;

impl Machine {
    /// Starts preparing a switchover. Returns false if this is not a switchover, or if the old primary is dead, was
    /// never probed or is already fenced.
    pub(super) fn ask_to_hand_over(&mut self, gate: Gate, effects: &mut Vec<Effect>) -> bool {
        let Some(force) = self.force.as_mut().filter(|force| !force.dead && force.before.is_some()) else {
            return false;
        };
        if !self.record.cause.hands_over() || self.old.down || self.old.fenced {
            return false;
        }
        force.hand_over = HandOver::Prepares;
        self.prepare(gate, effects);
        true
    }

    /// Lets the candidate catch up and takes its promotion lock while clients still write. Then blocks writes on the
    /// old primary.
    pub(super) fn prepare(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        let Some(force) = &self.force else { return };
        let sure_ms = gate.remaining_ms().saturating_sub(MARGIN_MS);
        let candidate = self.record.candidate.clone().filter(|addr| self.members.contains_key(addr));
        // Skip this after a takeover: writes may already be blocked, so clients must not wait for it. On any failure
        // the old primary is made writable again.
        if let Some(candidate) = candidate.filter(|_| !force.resumed && self.promotion.early_lock.is_none()) {
            let seen = self.members.get(&candidate).and_then(|member| member.seen.as_ref());
            // Wait only for the set seen at the start. The candidate gets later transactions after writes are blocked.
            let set = force.before.as_ref().map(|old| old.executed.clone()).unwrap_or_default();
            if !seen.is_some_and(|seen| seen.executed.contains(&set)) {
                let wait = Action::WaitApplied { set, wait_ms: HAND_OVER_SLICE_MS };
                self.act(gate, &candidate, wait, HAND_OVER_SLICE_MS.saturating_add(ACTION_MS), effects);
            } else if sure_ms >= MARGIN_MS {
                let claim = Action::Claim { epoch: self.record.epoch, valid_ms: sure_ms };
                self.act(gate, &candidate, claim, ACTION_MS.min(sure_ms), effects);
            }
            return;
        }
        let since = force.given_back.filter(|_| !force.dead && !self.old.down);
        let serves = force.resumed && !force.dead && !self.old.down && self.old.writable.is_some();
        if let Some(chosen) = since.and_then(|since| self.unsure(since)) {
            self.ask_chosen(&chosen, gate, effects);
            return;
        }
        // After a takeover, the pre-checks may be long outdated. Probe the old primary; if it is writable, the
        // switchover is aborted.
        if serves && !self.has_begun() {
            let old = self.record.old_primary.clone();
            self.act(gate, &old, Action::Look, ACTION_MS, effects);
            return;
        }
        // Block writes only if enough leadership remains to undo the block without renewing the Lease.
        if gate.remaining_ms() >= BLOCK_LEAD_MS {
            self.block_writes(gate, effects);
        }
    }

    /// Returns the server that a previous executor chose, if it has not been probed since the takeover at `since`.
    fn unsure(&self, since: Mono) -> Option<ServerAddr> {
        let chosen = self.record.new_primary.as_ref()?;
        let member = self.members.get(chosen)?;
        let known = member.link.stopped || member.seen.as_ref().is_some_and(|seen| seen.began() >= since);
        (!known).then(|| chosen.clone())
    }

    /// Probes the server that a previous executor chose. The old primary stays writable meanwhile, however long that
    /// server is unreachable.
    fn ask_chosen(&mut self, chosen: &ServerAddr, gate: Gate, effects: &mut Vec<Effect>) {
        let silent = self.members.get(chosen).is_some_and(|member| member.error.is_some());
        if silent {
            self.mark_blocked(&format!("{chosen} was to become the primary: it must answer"), effects);
        }
        if gate.now >= self.clock.retry_at {
            self.clock.retry_at = gate.now.plus_ms(RETRY_MS);
            self.act(gate, chosen, Action::Look, ACTION_MS, effects);
        }
    }

    /// Handles the probe of the old primary after a takeover. If it is writable, the previous executor either aborted
    /// the switchover or had not blocked writes yet, and this executor aborts it.
    pub(super) fn old_looked(&mut self, result: Result<Box<Observation>, ActionError>) {
        let Some(force) = &mut self.force else { return };
        force.error = match result {
            Ok(seen) => {
                self.old.writable = Some(*seen).filter(|seen| seen.settings.writable());
                let serves = self.old.writable.is_some();
                // The previous executor may have made it read-only, in which case an abort must make it writable again.
                force.touched |= force.resumed && !serves;
                serves.then(|| "leadership changed before the new primary accepted writes".to_owned())
            }
            Err(error) => Some(error.to_string()),
        };
    }

    fn block_writes(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        let Some(force) = &mut self.force else { return };
        (force.hand_over, force.touched, force.blocked_since) = (HandOver::Asked, true, Some(gate.now));
        self.clock.stage_since = gate.now;
        let old = self.record.old_primary.clone();
        self.act(gate, &old, Action::BlockWrites, BLOCK_MS, effects);
    }

    /// Tracks the promotion lock that is taken before writes are blocked. If taking it fails, the switchover is aborted
    /// and the old primary stays writable.
    pub(super) fn note_claim(
        &mut self,
        server: &ServerAddr,
        action: &Action,
        began: Mono,
        error: Option<&ActionError>,
    ) {
        if error.is_some() && self.promotion.early_lock.as_ref().is_some_and(|(claimed, _)| claimed == server) {
            // The error may have closed the session, which releases the promotion lock.
            self.promotion.early_lock = None;
        }
        let Action::Claim { valid_ms, .. } = action else { return };
        let Some(force) = self.force.as_mut().filter(|force| force.hand_over == HandOver::Prepares) else { return };
        force.error = error.map(ToString::to_string);
        let until = began.plus_ms(valid_ms.saturating_sub(SPARE_MS));
        self.promotion.early_lock = error.is_none().then(|| (server.clone(), until));
    }

    /// Consumes the promotion lock that was taken early. Returns true if it is on `winner` and stays valid long enough
    /// to write the epoch and make the server writable.
    pub(super) fn take_claim(&mut self, winner: &ServerAddr, now: Mono) -> bool {
        self.promotion.early_lock.take().is_some_and(|(server, until)| server == *winner && now < until)
    }

    /// Returns the action, and its timeout, that stops a replica from sending ACKs to the old primary.
    ///
    /// Normally this stops the receiver. In a switchover, a semi-sync replica is instead repointed straight to the
    /// candidate, before the choice is made, because connecting is the slowest part of the write outage. This is safe
    /// because the old primary is read-only by then and the candidate has all its confirmed commits.
    pub(super) fn leave_old(&self, addr: &ServerAddr, member: &Member, gate: Gate) -> (Action, u64) {
        if member.may_be_exempt() {
            return (Action::Look, ACTION_MS);
        }
        // The action must end before leadership does, so that it has either happened or never will when the next leader
        // starts.
        let budget_ms = ACTION_MS.min(gate.remaining_ms().saturating_sub(MARGIN_MS));
        let goes = self.record.new_primary.is_none() && self.has_handed_over() && budget_ms >= MARGIN_MS;
        let next = self.record.candidate.as_ref().filter(|_| goes);
        let join = next.and_then(|next| self.join(addr, member, next));
        join.map_or((Action::StopReceiver, ACTION_MS), |join| (join, budget_ms))
    }

    /// Checks whether a replica is still being repointed to the candidate. The old primary must stay read-only until
    /// that ends, or the replica could bring new transactions of the old primary to the candidate.
    pub(super) fn moves_away(&self) -> bool {
        self.in_flight.values().any(|(action, _)| matches!(action, Action::Join { .. }))
    }

    /// Returns the action that repoints a semi-sync replica to `next`, if the replica can change its source while its
    /// applier runs.
    fn join(&self, addr: &ServerAddr, member: &Member, next: &ServerAddr) -> Option<Action> {
        let (replica, source) = (member.seen.as_ref()?, self.members.get(next)?.seen.as_ref()?);
        let [channel] = &replica.channels[..] else { return None };
        let runs = channel.receiver == Receiver::Running && channel.applier_running && channel.auto_position;
        let acks = addr != next && self.durability.ackers.contains(addr) && self.policy.rests(addr).is_none();
        // With a zone requirement, the semi-sync replicas can be selected only after the new primary is chosen.
        let zoned = self.policy.semi_sync.is_some_and(|wish| wish.zones > 1);
        let live = runs && replica.identity.version.can_repoint_receiver_alone() && member.failures == 0;
        let has = source.total();
        let can = acks && live && !zoned && cannot_follow(replica, source, &has).is_none();
        can.then(|| Action::Join { source: next.clone(), has })
    }

    /// Records that a replica was repointed to the candidate before the choice was made.
    pub(super) fn note_ahead(&mut self, server: &ServerAddr, action: &Action) {
        let Action::Join { source, .. } = action else { return };
        let ahead = self.record.new_primary.is_none() && self.record.candidate.as_ref() == Some(source);
        let fencing = self.stage == Stage::Fence;
        if let Some(member) = self.members.get_mut(server).filter(|_| ahead) {
            // If the switchover was aborted in the meantime, mark the replica to be repointed back.
            (member.link.follows, member.changes.held) = (fencing, !fencing);
            match fencing {
                true => member.link.exemption = Exemption::Granted,
                false => member.link.exemption.revoke(),
            }
        }
    }

    /// Checks whether the old primary of a switchover may still be writable. Clients stay routed to it until writes are
    /// blocked.
    pub(super) fn still_serves(&self) -> bool {
        self.force.as_ref().is_some_and(Force::still_serves) && self.record.cause.hands_over()
    }

    /// Checks whether to postpone fencing the read-only old primary directly, because stopping the receivers may soon
    /// prove that it confirms nothing.
    pub(super) fn spares_old(&self, gate: Gate) -> bool {
        self.has_handed_over() && gate.now.since_ms(self.clock.stage_since) < SPARE_MS
    }

    /// Checks whether a switchover has blocked writes on an old primary with lossless semi-sync. Stopped receivers then
    /// suffice to fence it. A direct fence is avoided because disabling semi-sync can take a second, during which the
    /// server accepts no connections.
    pub(super) fn has_handed_over(&self) -> bool {
        let blocked = self.force.as_ref().is_some_and(|force| force.blocked_since.is_some() && force.error.is_none());
        let copied = self.durability.lossless && self.durability.wait_count > 0;
        self.record.cause.hands_over() && copied && blocked && self.old.writable.is_none()
    }

    /// Handles the result of blocking writes on the old primary.
    pub(super) fn writes_blocked(&mut self, gate: Gate, result: Result<GtidSet, &ActionError>) {
        let Some(force) = &mut self.force else { return };
        match result {
            Ok(set) => force.hand_over = HandOver::Sends(set, gate.now),
            // The statement had no effect, so there is nothing to undo unless a previous executor blocked writes.
            Err(ActionError::Refused { .. } | ActionError::Precondition { .. } | ActionError::Locked { .. }) => {
                force.touched = force.resumed && self.old.writable.is_none();
            }
            Err(ActionError::Contact { .. }) => {}
        }
    }

    /// Records that probes show the primary to be dead during a switchover, or while it is being made writable again.
    /// The recovery stops waiting for it.
    pub fn lose_primary(&mut self) {
        if let Some(reopen) = self.reopen.attempt.as_mut().filter(|_| self.force.is_none()) {
            reopen.gone = true;
        }
        if self.record.cause.hands_over() && self.force.as_ref().is_some_and(|force| !force.dead) {
            self.presume_dead();
        }
    }

    /// Aborts a switchover that cannot proceed, if the point of no return has not been passed.
    pub(super) fn give_up_handing_over(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        if let Some(reason) = self.cannot_hand_over(gate) {
            self.give_up(Phase::Failed, reason, gate, effects);
        }
    }

    /// Checks whether any server may have transactions of the new epoch. This is the point of no return.
    pub(super) fn has_begun(&self) -> bool {
        let said = self.members.values().any(|member| member.epoch_sent()) && holds(Rule::NoWayBack);
        said || !self.untouched()
    }

    fn cannot_hand_over(&self, gate: Gate) -> Option<String> {
        let (switchover, force) = self.record.switchover.as_ref().zip(self.force.as_ref())?;
        if !matches!(self.stage, Stage::Fence | Stage::Promote) || self.has_begun() {
            return None;
        }
        let (old, limit_ms) = (&self.record.old_primary, switchover.max_block_ms);
        if self.old.down && !force.dead {
            return Some(format!("{old} is gone"));
        }
        if let Some(error) = force.error.as_ref().filter(|_| force.still_serves()) {
            return Some(error.clone());
        }
        // Abort at the candidate's first error, instead of keeping clients waiting for it to recover.
        let next = self.record.candidate.as_ref().and_then(|next| self.members.get(next));
        if let Some(error) = next.filter(|_| !force.dead).and_then(Member::error_message) {
            return Some(error);
        }
        if force.hand_over == HandOver::Prepares && gate.now.since_ms(self.clock.stage_since) >= CATCH_UP_MS {
            return Some(
                "the new primary does not catch up; the old one has not been asked to refuse writes".to_owned(),
            );
        }
        if force.blocked_since.is_some() && gate.remaining_ms() < RETURN_LEAD_MS {
            return Some("leadership could not be renewed while nobody could write".to_owned());
        }
        let too_long = force.blocked_since.is_some_and(|since| gate.now.since_ms(since) >= limit_ms);
        let waits = match &force.hand_over {
            HandOver::Prepares | HandOver::Asked => format!("{old} still accepts writes"),
            HandOver::Sends(..) => "the new primary still lacked some of its transactions".to_owned(),
            HandOver::Over => "the new primary was not ready".to_owned(),
        };
        too_long.then(|| format!("nobody could write for {limit_ms} ms, and {waits}"))
    }
}
