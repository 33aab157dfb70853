//! What differs in a switchover: the old primary is well, and goes on as the primary unless everything goes as it should
//! (safety.md, "Switching over").
//!
//! What can be done before clients have to wait is done before: the new one is claimed. Then the old one refuses writes,
//! which the server itself gives up when a statement holds that up. The new one gets what it lacks, within the time that the
//! owner allows. Whatever fails before the new one may have an epoch of its own ends with the old one accepting writes again;
//! if that died meanwhile, the failover of a dead primary follows.

use super::{
    Phase,
    force::{Force, HandOver},
    forcing::HAND_OVER_SLICE_MS,
    machine::{ACTION_MS, Effect, Gate, Machine, RETRY_MS},
    member::Member,
    promoting::MARGIN_MS,
    stage::{Stage, Winner},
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

/// How long the new primary may take to catch up while clients write, in milliseconds.
const CATCH_UP_MS: u64 = 10_000;
/// Longest wait for the old primary to refuse writes, in milliseconds; the server gives up before.
const BLOCK_MS: u64 = 1500;
/// For how long leadership must be sure when the old primary is asked to refuse writes, in milliseconds, and below which it is
/// opened again: the API server may be gone. MySQL may need a second of it to hear replicas that come back.
const BLOCK_LEAD_MS: u64 = 1500;
const RETURN_LEAD_MS: u64 = 900;
/// How long a server that a person named may take to come back before another one is chosen that lacks some of what it had, in
/// milliseconds.
const RETURN_MS: u64 = 30_000;
/// How long stopped receivers may take to prove that the old primary acknowledges nothing, in milliseconds.
const SPARE_MS: u64 = 500;

impl Machine {
    /// Makes ready for the old primary to refuse writes. False: it is no switchover, or there is nothing to be asked.
    pub(super) fn ask_to_hand_over(&mut self, gate: Gate, effects: &mut Vec<Effect>) -> bool {
        let Some(force) = self.force.as_mut().filter(|force| !force.dead && force.before.is_some()) else {
            return false;
        };
        if !self.record.cause.hands_over() || self.old_refused || self.old_fenced {
            return false;
        }
        force.hand_over = HandOver::Prepares;
        self.prepare(gate, effects);
        true
    }

    /// While clients still write, the new primary catches up and is claimed; then the old one refuses writes.
    pub(super) fn prepare(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        let Some(force) = &self.force else { return };
        let sure_ms = gate.remaining_ms().saturating_sub(MARGIN_MS);
        let candidate = self.record.candidate.clone().filter(|addr| self.members.contains_key(addr));
        // One that may refuse writes already is not kept waiting, and is opened again whatever fails.
        if let Some(candidate) = candidate.filter(|_| !force.resumed && self.claimed.is_none()) {
            let seen = self.members.get(&candidate).and_then(|member| member.seen.as_ref());
            // What is written meanwhile it gets when nothing more is.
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
        let since = force.given_back.filter(|_| !force.dead && !self.old_refused);
        let serves = force.resumed && !force.dead && !self.old_refused && self.old_lives.is_some();
        if let Some(chosen) = since.and_then(|since| self.unsure(since)) {
            self.ask_chosen(&chosen, gate, effects);
            return;
        }
        // What was checked may be long ago.
        if serves && !self.has_begun() {
            let old = self.record.old_primary.clone();
            self.act(gate, &old, Action::Look, ACTION_MS, effects);
            return;
        }
        // Nobody could open it again who cannot renew the leadership.
        if gate.remaining_ms() >= BLOCK_LEAD_MS {
            self.block_writes(gate, effects);
        }
    }

    /// The server that whoever executed this before had chosen, while nobody has looked at it since.
    fn unsure(&self, since: Mono) -> Option<ServerAddr> {
        let chosen = self.record.new_primary.as_ref()?;
        let member = self.members.get(chosen)?;
        let known = member.stopped || member.seen.as_ref().is_some_and(|seen| seen.began() >= since);
        (!known).then(|| chosen.clone())
    }

    /// Looks at it. The old primary serves meanwhile, however long it stays away.
    fn ask_chosen(&mut self, chosen: &ServerAddr, gate: Gate, effects: &mut Vec<Effect>) {
        let silent = self.members.get(chosen).is_some_and(|member| member.error.is_some());
        let reason = format!("blocked: {chosen} was to become the primary: it must answer");
        if silent && self.record.message != reason {
            self.record.message = reason;
            effects.push(Effect::Save);
        }
        if gate.now >= self.retry_at {
            self.retry_at = gate.now.plus_ms(RETRY_MS);
            self.act(gate, chosen, Action::Look, ACTION_MS, effects);
        }
    }

    /// The old primary was looked at for whoever took over. If it accepts writes, the one before gave the switchover up, or had not begun.
    pub(super) fn old_looked(&mut self, result: Result<Box<Observation>, ActionError>) {
        let Some(force) = &mut self.force else { return };
        force.error = match result {
            Ok(seen) => {
                self.old_lives = Some(*seen).filter(|seen| seen.settings.writable());
                let serves = self.old_lives.is_some();
                // Whoever executed this before may have closed it, and then it is to be opened again.
                force.touched |= force.resumed && !serves;
                serves.then(|| "leadership changed before the new primary accepted writes".to_owned())
            }
            Err(error) => Some(error.to_string()),
        };
    }

    fn block_writes(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        let Some(force) = &mut self.force else { return };
        (force.hand_over, force.touched, force.blocked_since) = (HandOver::Asked, true, Some(gate.now));
        self.stage_since = gate.now;
        let old = self.record.old_primary.clone();
        self.act(gate, &old, Action::BlockWrites, BLOCK_MS, effects);
    }

    /// Notes what an action tells of the claim that is taken before the old primary refuses writes. Without one that goes on
    /// serving.
    pub(super) fn note_claim(
        &mut self,
        server: &ServerAddr,
        action: &Action,
        began: Mono,
        error: Option<&ActionError>,
    ) {
        if error.is_some() && self.claimed.as_ref().is_some_and(|(claimed, _)| claimed == server) {
            // The session may be gone, and the claim with it.
            self.claimed = None;
        }
        let Action::Claim { valid_ms, .. } = action else { return };
        let Some(force) = self.force.as_mut().filter(|force| force.hand_over == HandOver::Prepares) else { return };
        force.error = error.map(ToString::to_string);
        let until = began.plus_ms(valid_ms.saturating_sub(SPARE_MS));
        self.claimed = error.is_none().then(|| (server.clone(), until));
    }

    /// Uses that claim up. True: the new primary need not be claimed again, there is time left to write its epoch and let clients in.
    pub(super) fn take_claim(&mut self, winner: &ServerAddr, now: Mono) -> bool {
        self.claimed.take().is_some_and(|(server, until)| server == *winner && now < until)
    }

    /// How a replica is kept from acknowledging for the old primary. Where the new one needs its acknowledgements, it goes
    /// there at once, before the choice: to connect takes longer than all else for which clients wait. The old primary refuses
    /// writes by then, and the new one has all that it ever acknowledged.
    pub(super) fn leave_old(&self, addr: &ServerAddr, member: &Member, gate: Gate) -> (Action, u64) {
        if member.may_stay {
            return (Action::Look, ACTION_MS);
        }
        // Nobody else leads before that is over: then it has happened or never will.
        let budget_ms = ACTION_MS.min(gate.remaining_ms().saturating_sub(MARGIN_MS));
        let goes = self.record.new_primary.is_none() && self.has_handed_over() && budget_ms >= MARGIN_MS;
        let next = self.record.candidate.as_ref().filter(|_| goes);
        let join = next.and_then(|next| self.join(addr, member, next));
        join.map_or((Action::StopReceiver, ACTION_MS), |join| (join, budget_ms))
    }

    /// Whether a replica may still be on its way to a server that was to become the new primary. It must not arrive there with
    /// what the old one writes when that goes on.
    pub(super) fn moves_away(&self) -> bool {
        self.busy.values().any(|(action, _)| matches!(action, Action::Join { .. }))
    }

    /// Has a replica that acknowledged for the old primary do so for the next one, if it can change its source without a pause.
    fn join(&self, addr: &ServerAddr, member: &Member, next: &ServerAddr) -> Option<Action> {
        let (replica, source) = (member.seen.as_ref()?, self.members.get(next)?.seen.as_ref()?);
        let [channel] = &replica.channels[..] else { return None };
        let runs = channel.receiver == Receiver::Running && channel.applier_running && channel.auto_position;
        let acks = addr != next && self.durability.ackers.contains(addr) && self.policy.rests(addr).is_none();
        // In which zones those have to be that acknowledge is known with the choice.
        let zoned = self.policy.semi_sync.is_some_and(|wish| wish.zones > 1);
        let live = runs && replica.identity.version.can_repoint_receiver_alone() && member.failures == 0;
        let has = source.total();
        let can = acks && live && !zoned && cannot_follow(replica, source, &has).is_none();
        can.then(|| Action::Join { source: next.clone(), has })
    }

    /// Notes that a replica was moved before the new primary was chosen.
    pub(super) fn note_ahead(&mut self, server: &ServerAddr, action: &Action) {
        let Action::Join { source, .. } = action else { return };
        let ahead = self.record.new_primary.is_none() && self.record.candidate.as_ref() == Some(source);
        let fencing = self.stage == Stage::Fence;
        if let Some(member) = self.members.get_mut(server).filter(|_| ahead) {
            // It may have come to nothing meanwhile: then it goes back.
            (member.ahead, member.follows, member.held) = (fencing, fencing, !fencing);
        }
    }

    /// What follows the claim of the new primary.
    pub(super) fn after_claim(&self) -> Winner {
        match () {
            () if self.keeps_semi_sync() && holds(Rule::SemiSyncFirst) => Winner::SemiSync,
            () if holds(Rule::EpochFirst) => Winner::Epoch,
            () => Winner::Unfence,
        }
    }

    /// Whether the old primary may not refuse writes yet: until then clients stay routed to it.
    pub(super) fn still_serves(&self) -> bool {
        self.force.as_ref().is_some_and(Force::still_serves) && self.record.cause.hands_over()
    }

    /// Whether stopped receivers are proof enough, for a while, that an old primary which refuses writes acknowledges nothing.
    pub(super) fn spares_old(&self, gate: Gate) -> bool {
        self.has_handed_over() && gate.now.since_ms(self.stage_since) < SPARE_MS
    }

    /// Whether the old primary refuses writes as it was asked to, and needs no fence where receivers are stopped: to switch
    /// its semi-sync off can take a second, in which it lets nobody in.
    pub(super) fn has_handed_over(&self) -> bool {
        let blocked = self.force.as_ref().is_some_and(|force| force.blocked_since.is_some() && force.error.is_none());
        let copied = self.durability.lossless && self.durability.wait_count > 0;
        self.record.cause.hands_over() && copied && blocked && self.old_lives.is_none()
    }

    /// The old primary of a switchover was asked to refuse writes.
    pub(super) fn writes_blocked(&mut self, gate: Gate, result: Result<GtidSet, &ActionError>) {
        let Some(force) = &mut self.force else { return };
        match result {
            Ok(set) => force.hand_over = HandOver::Sends(set, gate.now),
            // It is as it was.
            Err(ActionError::Refused { .. } | ActionError::Precondition { .. } | ActionError::Locked { .. }) => {
                force.touched = force.resumed && self.old_lives.is_none();
            }
            Err(ActionError::Contact { .. }) => {}
        }
    }

    /// The only server that may be chosen. When it fails once there is no way back to the old primary, another one will do that
    /// has all it had, and if it stays away any that the owner accepts.
    pub(super) fn wanted(&self, gate: Gate) -> Option<&ServerAddr> {
        let wanted = self.record.candidate.as_ref()?;
        let forward = || if self.record.cause.hands_over() { self.has_begun() } else { !self.untouched() };
        let away = || gate.now.since_ms(self.stage_since) >= RETURN_MS;
        // Whoever takes over knows nothing of why another one gave it up.
        let silent = |member: &Member| !member.stopped && member.error.is_some();
        let failed = self.rejected.contains_key(wanted) || self.members.get(wanted).is_some_and(silent);
        let replaced = failed && forward() && (away() || self.has_equal());
        let left = self.record.left().any(|left| left == wanted);
        (!replaced && !left).then_some(wanted)
    }

    /// Whether a replica has all that the server had which was chosen.
    fn has_equal(&self) -> bool {
        let Some(set) = &self.record.promoted_set else { return false };
        let fit = self.members.iter().filter(|(addr, member)| member.stopped && !self.rejected.contains_key(*addr));
        fit.filter_map(|(_, member)| member.seen.as_ref()).any(|seen| seen.total().contains(set))
    }

    /// Looks tell that the primary of a switchover, or one that is opened again, is lost by now: nobody waits for it.
    pub fn lose_primary(&mut self) {
        if let Some(reopen) = self.reopen.as_mut().filter(|_| self.force.is_none()) {
            reopen.gone = true;
        }
        if self.record.cause.hands_over() && self.force.as_ref().is_some_and(|force| !force.dead) {
            self.presume_dead();
        }
    }

    /// Gives a switchover up where the old primary can still go on.
    pub(super) fn give_up_handing_over(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        if let Some(reason) = self.cannot_hand_over(gate) {
            self.give_up(Phase::Failed, reason, gate, effects);
        }
    }

    /// Whether a server may have transactions of the new reign: there is no way back.
    pub(super) fn has_begun(&self) -> bool {
        let said = self.members.values().any(|member| member.reigned) && holds(Rule::NoWayBack);
        said || !self.untouched()
    }

    fn cannot_hand_over(&self, gate: Gate) -> Option<String> {
        let (switchover, force) = self.record.switchover.as_ref().zip(self.force.as_ref())?;
        if !matches!(self.stage, Stage::Fence | Stage::Promote) || self.has_begun() {
            return None;
        }
        let (old, limit_ms) = (&self.record.old_primary, switchover.max_block_ms);
        if self.old_refused && !force.dead {
            return Some(format!("{old} is gone"));
        }
        if let Some(error) = force.error.as_ref().filter(|_| force.still_serves()) {
            return Some(error.clone());
        }
        // Clients do not wait to see whether it comes back.
        let next = self.record.candidate.as_ref().and_then(|next| self.members.get(next));
        if let Some(error) = next.filter(|_| !force.dead).and_then(|next| next.error.clone()) {
            return Some(error);
        }
        if force.hand_over == HandOver::Prepares && gate.now.since_ms(self.stage_since) >= CATCH_UP_MS {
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
