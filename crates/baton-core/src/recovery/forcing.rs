//! Forced failover. The old primary may be alive, so it is fenced before a candidate is chosen. The recovery is refused
//! if the fence cannot be proven.
//!
//! A responsive primary without semi-sync is first made read-only, and the replicas get time to receive its last
//! transactions. Forcing the failover of a healthy primary therefore loses nothing. If its commits hang, `read_only`
//! would block behind them. The executor then waits only for the transactions that are already committed, and fences
//! the primary.

use super::{
    Evidence, Phase,
    force::HandOver,
    machine::{ACTION_MS, Effect, Gate, Machine, RETRY_MS},
    promoting::FAILURES_MAX,
    stage::Stage,
};
use crate::{
    gtid::GtidSet,
    id::ServerAddr,
    observation::Observation,
    rules::{Rule, holds},
    snapshot::Snapshot,
    step::{Action, ActionError},
    time::Mono,
};

/// Maximum wait for proof that the old primary is fenced, in milliseconds.
const PROOF_MS: u64 = 10_000;
/// Maximum wait for a replica to receive the old primary's last transactions, in milliseconds.
const HAND_OVER_MS: u64 = 3000;
/// Duration of one wait for an applier, in milliseconds. The GTID sets are checked after each wait.
pub(super) const HAND_OVER_SLICE_MS: u64 = 250;

impl Machine {
    /// Records that probes show the old primary of a forced failover or switchover to be dead.
    pub fn presume_dead(&mut self) {
        if let Some(force) = &mut self.force {
            (force.dead, self.record.old_primary_dead) = (true, true);
        }
    }

    /// Records whether probes show that commits hang on a responsive old primary.
    pub fn note_stall(&mut self, snapshot: &Snapshot) {
        let old = &self.record.old_primary;
        let sure = |seen: &Observation| snapshot.servers.get(old)?.stall.map(|stall| stall.is_sure(seen.at));
        let hangs = snapshot.servers.get(old).and_then(|state| sure(state.answering()?)).unwrap_or_default();
        let Some(force) = &mut self.force else { return };
        force.hangs = hangs;
        if hangs && self.record.evidence.is_empty() {
            let saw = "commits hang: it is fenced at once, and not asked to refuse writes first".to_owned();
            self.record.evidence.push(Evidence { server: old.clone(), saw, at_ms: 0 });
        }
    }

    /// Withdraws the presumption that the old primary is dead, because it has responded. The change is persisted so
    /// that a later executor does not rely on the presumption either.
    pub(super) fn presume_alive(&mut self, effects: &mut Vec<Effect>) {
        if self.record.old_primary_dead && !matches!(self.stage, Stage::Begin | Stage::Leave | Stage::Done) {
            effects.push(Effect::Save);
        }
        if let Some(force) = &mut self.force {
            (force.dead, self.record.old_primary_dead) = (false, false);
        }
    }

    /// Starts fencing an old primary that may be alive. Returns true if the receivers must keep running for now, to get
    /// its last transactions.
    pub(super) fn enter_forcing(&mut self, gate: Gate, effects: &mut Vec<Effect>) -> bool {
        if self.ask_to_hand_over(gate, effects) {
            return true;
        }
        let may_have_more = !self.old_refused && !self.old_fenced;
        let Some(force) = &mut self.force else { return false };
        let waits_for_nobody = self.durability.wait_count == 0 && self.record.cause.is_forced();
        if let Some(before) = force.before.as_ref().filter(|_| may_have_more && !force.dead && waits_for_nobody) {
            if !force.hangs {
                force.hand_over = HandOver::Asked;
                self.touch(gate, Action::SetReadOnly, effects);
                return true;
            }
            // Setting `read_only` would block behind the hung commits. Wait only for the transactions that are already
            // committed.
            force.hand_over = HandOver::Sends(before.executed.clone(), gate.now);
            return true;
        }
        self.fence_forced(gate, effects);
        false
    }

    /// Advances the fencing of an old primary that may be alive. Returns true if stopping the receivers may proceed.
    pub(super) fn advance_forcing(&mut self, gate: Gate, effects: &mut Vec<Effect>) -> bool {
        let Some(force) = &self.force else { return true };
        // Refuse the recovery if the fence is not proven in time. If a chosen server may have been written to, aborting
        // is unsafe, so keep retrying the fence.
        if gate.now.since_ms(self.stage_since) >= PROOF_MS && !self.fence_holds() && self.untouched() {
            self.give_up(Phase::Refused, self.unproven(), gate, effects);
            return false;
        }
        match force.hand_over.clone() {
            HandOver::Prepares => {
                self.prepare(gate, effects);
                false
            }
            HandOver::Asked => {
                // Blocking writes failed, and the switchover could not be aborted. Continue by fencing.
                let declined = force.error.is_some() && !self.busy.contains_key(&self.record.old_primary);
                if declined || !holds(Rule::WritesStopFirst) {
                    self.end_hand_over(gate, effects);
                }
                false
            }
            HandOver::Sends(set, since) => {
                let returns = self.record.cause.hands_over() && !self.has_begun();
                let received = self.received(&set) || !holds(Rule::HandsOverAll);
                // A switchover also needs a response from the candidate after writes were blocked. If the replicas
                // moved to a dead candidate and back, the old primary could take a second to process their ACKs again.
                let ready = received && (!returns || self.answered_since(since));
                if !ready && (returns || gate.now.since_ms(since) < HAND_OVER_MS) {
                    self.wait_for_replicas(gate, &set, effects);
                } else {
                    self.end_hand_over(gate, effects);
                }
                false
            }
            HandOver::Over => {
                if gate.now >= self.retry_at && !self.spares_old(gate) {
                    self.fence_forced(gate, effects);
                }
                true
            }
        }
    }

    fn end_hand_over(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        // Every replica must be stopped next, and a server runs one action at a time, so wait until none is busy.
        if self.members.keys().any(|addr| self.busy.contains_key(addr)) {
            return;
        }
        if let Some(force) = &mut self.force {
            force.hand_over = HandOver::Over;
        }
        self.stage_since = gate.now;
        self.stop_receivers(gate, effects);
        if !self.spares_old(gate) {
            self.fence_forced(gate, effects);
        }
    }

    fn wait_for_replicas(&mut self, gate: Gate, set: &GtidSet, effects: &mut Vec<Effect>) {
        let wanted = |addr: &&ServerAddr| self.record.candidate.as_ref().is_none_or(|candidate| candidate == *addr);
        let open = self.members.iter().filter(|(_, member)| member.failures < FAILURES_MAX).map(|(addr, _)| addr);
        let open = open.filter(|addr| !self.busy.contains_key(*addr)).filter(wanted);
        let open: Vec<_> = open.cloned().collect();
        for addr in open.iter().filter(|_| gate.now >= self.retry_at).collect::<Vec<_>>() {
            let wait = Action::WaitApplied { set: set.clone(), wait_ms: HAND_OVER_SLICE_MS };
            self.act(gate, addr, wait, HAND_OVER_SLICE_MS.saturating_add(ACTION_MS), effects);
        }
    }

    /// Checks whether `set` was received by the requested candidate or, if there is none, by any replica.
    fn received(&self, set: &GtidSet) -> bool {
        let has = |addr: &ServerAddr| {
            let seen = self.members.get(addr).and_then(|member| member.seen.as_ref());
            seen.is_some_and(|seen| seen.total().contains(set))
        };
        match &self.record.candidate {
            Some(candidate) => has(candidate),
            None => self.members.keys().any(has),
        }
    }

    /// Checks whether the requested candidate has responded to a probe started at or after `since`.
    fn answered_since(&self, since: Mono) -> bool {
        let next = self.record.candidate.as_ref().and_then(|next| self.members.get(next)?.seen.as_ref());
        next.is_none_or(|seen| seen.began() >= since)
    }

    fn fence_forced(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        if !self.old_fenced && !self.old_refused && !self.busy.contains_key(&self.record.old_primary) {
            self.touch(gate, Action::Fence, effects);
        }
    }

    fn touch(&mut self, gate: Gate, action: Action, effects: &mut Vec<Effect>) {
        if let Some(force) = &mut self.force {
            force.touched = true;
        }
        let old = self.record.old_primary.clone();
        self.act(gate, &old, action, ACTION_MS, effects);
    }

    /// Checks whether the old primary can confirm no more commits.
    ///
    /// For a dead primary, the quorum of stopped replicas suffices. One that may be alive must be fenced directly,
    /// unless the quorum is stopped and semi-sync is lossless.
    pub(super) fn fence_holds(&self) -> bool {
        let quorum = self.fenced();
        match &self.force {
            None => quorum,
            Some(_) if !holds(Rule::ForcedProof) => true,
            Some(force) => self.old_fenced || quorum && (force.dead || self.durability.lossless),
        }
    }

    /// Returns the probe of the old primary to use in candidate selection, and whether it is proven that no other
    /// commit was confirmed.
    ///
    /// With lossless semi-sync and a stopped quorum, the probe from before fencing is used: a later commit that reached
    /// no replica was never confirmed, so it is no loss. Otherwise the probe taken after a direct fence is the proof.
    pub(super) fn old_known(&self) -> (Option<&Observation>, bool) {
        let copied = self.durability.lossless && self.fenced();
        match &self.force {
            None => (self.old.as_ref(), self.durability.lossless),
            Some(force) if copied => (force.before.as_ref(), true),
            Some(force) => (force.after.as_ref().or(self.old.as_ref()), self.old_fenced),
        }
    }

    /// Returns the GTID set that the old primary is known to have had.
    ///
    /// This is its set after it was fenced directly, unless lossless semi-sync and the quorum make that irrelevant.
    /// Otherwise it is the set that the first executor saw before the recovery began.
    pub(super) fn old_set(&self) -> Option<&GtidSet> {
        let copied = self.durability.lossless && self.fenced();
        let after = self.force.as_ref().filter(|_| !copied).and_then(|force| force.after.as_ref());
        let (old, _) = self.old_known();
        let seen = || old.map(|seen| &seen.executed);
        after.map(|seen| &seen.executed).or(self.record.old_primary_set.as_ref()).or_else(seen)
    }

    /// Checks whether the old primary still has every transaction that it is known to have had. A server restored from
    /// a backup may not.
    pub(super) fn is_whole(&self, old: &Observation) -> bool {
        self.old_set().is_none_or(|known| old.executed.contains(known))
    }

    fn unproven(&self) -> String {
        let (old, stopped) = (&self.record.old_primary, self.stopped());
        let why = match self.force.as_ref().and_then(|force| force.error.as_ref()) {
            Some(error) => format!("fencing it failed: {error}"),
            None => "it does not answer".to_owned(),
        };
        if stopped.is_empty() {
            return format!("no replica answers, and {old} was not fenced: {why}");
        }
        let dead = self.force.as_ref().is_some_and(|force| force.dead);
        match self.durability.fence_needs() {
            needs if dead => {
                let acked = |addr: &&&ServerAddr| self.durability.ackers.contains(**addr);
                let stopped = self.vouching().iter().filter(acked).count();
                format!(
                    "{stopped} of the {needs} replicas answer that must be stopped: {old} may have acknowledged more"
                )
            }
            0 => format!("{old} could still accept writes: {why}, and its commits wait for no acknowledgement"),
            needs => format!(
                "{old} could still accept writes: {why}, and {} of the {needs} replicas that must be stopped are",
                stopped.len()
            ),
        }
    }

    /// Checks whether a probe of the old primary is stale: it started before the fence, or a switchover's write block,
    /// was confirmed.
    pub(super) fn was_before_fence(&self, seen: &Observation) -> bool {
        let closed = self.old_fenced || self.record.cause.hands_over();
        let fenced_at = self.force.as_ref().and_then(|force| force.fenced_at).filter(|_| closed);
        fenced_at.is_some_and(|fenced_at| seen.at.0.saturating_sub(seen.took_ms) <= fenced_at.0)
    }

    /// Handles the result of an action on the old primary.
    pub(super) fn old_acted(&mut self, gate: Gate, action: &Action, result: Result<Box<Observation>, ActionError>) {
        if *action == Action::Look {
            self.old_looked(result);
            return;
        }
        if *action == Action::Fence {
            self.old_fenced = result.is_ok();
            if let Some(closed) = result.as_deref().ok().filter(|seen| !seen.settings.writable()) {
                (self.old_lives, self.shortage.old) = (None, Some(closed.clone()));
            }
        }
        if self.stage == Stage::Reopen {
            self.reopen_acted(gate, action, result.as_deref().ok(), result.as_ref().err());
            return;
        }
        if *action == Action::BlockWrites {
            self.writes_blocked(gate, result.as_ref().map(|seen| seen.executed.clone()));
        }
        if self.record.cause.hands_over() && result.as_ref().is_err_and(ActionError::found_no_process) {
            self.presume_dead();
        }
        let error = result.as_ref().err().map(ToString::to_string);
        let Some(force) = &mut self.force else { return };
        if error.is_some() {
            self.retry_at = gate.now.plus_ms(RETRY_MS);
        }
        force.error = error;
        let seen = result.ok();
        if *action == Action::SetReadOnly && force.hand_over == HandOver::Asked {
            // If setting `read_only` failed, the set is empty, so the recovery goes straight on to fencing.
            let set = seen.as_ref().map(|seen| seen.executed.clone()).unwrap_or_default();
            force.hand_over = HandOver::Sends(set, gate.now);
        }
        if let Some(seen) = seen {
            force.fenced_at = matches!(action, Action::Fence | Action::BlockWrites).then_some(seen.at);
            force.after = Some(*seen);
            self.old_lives = None;
        }
    }
}
