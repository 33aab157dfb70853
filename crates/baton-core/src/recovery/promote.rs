//! Promotion of the chosen server to a writable primary.
//!
//! With semi-sync, the first semi-sync replicas are repointed in parallel. If the chosen server keeps failing, the
//! recovery returns to fencing and chooses another.

use super::{
    Phase, Verdict,
    machine::{ACTION_MS, Effect, Gate, MARGIN_MS, Machine, RETRY_MS, Stage},
    member::{FAILURES_MAX, Member},
};
use crate::{
    candidate::CatchUp,
    durability::source_side_on,
    id::ServerAddr,
    observation::{Channel, Observation},
    rules::{Rule, holds},
    step::{Action, ActionError},
    time::Mono,
};

/// Duration of one wait for the applier, in milliseconds. Progress is checked after each wait.
pub(super) const DRAIN_SLICE_MS: u64 = 250;
/// Time without progress after which an applier counts as stuck, in milliseconds.
const DRAIN_STUCK_MS: u64 = 10_000;
/// Maximum wait for the epoch row, the first commit on the new primary, in milliseconds.
pub(super) const EPOCH_WAIT_MS: u64 = 1500;
/// Maximum wait for the old primary's direct fence before the new primary is made writable, in milliseconds. Applies
/// with semi-sync, where the old primary can already confirm nothing. A responsive server is fenced within this time,
/// and an unresponsive one cannot be fenced at all.
const FENCE_MS: u64 = 100;

/// State of the promotion of the chosen server.
#[derive(Debug, Clone, Default)]
pub(super) struct Promotion {
    pub(super) step: Winner,
    /// Set while the chosen server must first fetch transactions from another replica.
    pub(super) catch_up: Option<CatchUp>,
    /// Server whose promotion lock a switchover took before blocking writes, and the time until which that lock is
    /// usable.
    pub(super) early_lock: Option<(ServerAddr, Mono)>,
}

/// Next step in the promotion of the chosen server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Winner {
    /// Apply the relay log.
    #[default]
    Drain,
    /// Take the promotion lock.
    Claim,
    /// Enable the source side of semi-sync.
    SemiSync,
    /// Write the epoch row.
    Epoch,
    /// Make the server writable for clients.
    Unfence,
}

impl Machine {
    pub(super) fn enter_promotion(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        self.enter(Stage::Promote, Phase::Promoting, gate);
        self.promotion.step = Winner::Drain;
        effects.push(Effect::Save);
        if !holds(Rule::RouteLast) {
            effects.push(Effect::Route(self.record.new_primary.clone()));
        }
        self.fence_old(gate, effects);
    }

    pub(super) fn advance_promotion(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        if !self.caught_up(gate, effects) {
            return;
        }
        if holds(Rule::AckersFirst) {
            self.attach_ackers(gate, effects);
        }
        let Some(winner) = self.record.new_primary.clone() else {
            return;
        };
        if self.in_flight.contains_key(&winner) || gate.now < self.clock.retry_at {
            return;
        }
        if let Some((action, budget_ms)) = self.next_for_winner(&winner, gate) {
            self.act(gate, &winner, action, budget_ms, effects);
        }
    }

    fn next_for_winner(&mut self, winner: &ServerAddr, gate: Gate) -> Option<(Action, u64)> {
        // If the chosen server restarted in the meantime, it may have received and acknowledged more transactions.
        // Apply them first.
        if self.promotion.step == Winner::Unfence && !self.drained(winner) && holds(Rule::DrainFirst) {
            self.promotion.step = Winner::Drain;
        }
        if self.promotion.step == Winner::Drain {
            if gate.now.since_ms(self.clock.progress_at) >= DRAIN_STUCK_MS && self.has_substitute(winner) {
                // The server is alive and would get stuck again, so it gets no second chance.
                self.members.entry(winner.clone()).and_modify(|member| member.spared = true);
                self.reject_winner(gate, "it makes no progress with what it received");
                return None;
            }
            if let Some(step) = self.drain(winner, gate).filter(|_| holds(Rule::DrainFirst)) {
                return Some(step);
            }
            self.promotion.step = if self.take_claim(winner, gate.now) { self.after_claim() } else { Winner::Claim };
        }
        let sure_ms = gate.remaining_ms().saturating_sub(MARGIN_MS);
        if sure_ms < MARGIN_MS {
            return None;
        }
        match self.promotion.step {
            Winner::Drain => None,
            Winner::Claim => {
                Some((Action::Claim { epoch: self.record.epoch, valid_ms: sure_ms }, ACTION_MS.min(sure_ms)))
            }
            Winner::SemiSync => Some((self.source_side_on(), ACTION_MS.min(sure_ms))),
            // The epoch row is the server's first transaction of its own, so the record must name the server first.
            // Otherwise the next leader would treat that row, and all client writes after it, as errant.
            Winner::Epoch if self.persisted.choice != self.record.new_primary && holds(Rule::ChoiceRecorded) => None,
            Winner::Epoch => Some((
                Action::WriteEpoch {
                    epoch: self.record.epoch,
                    old_primary: Some(self.record.old_primary.clone()),
                    wait_ms: EPOCH_WAIT_MS.min(sure_ms),
                },
                EPOCH_WAIT_MS.min(sure_ms).saturating_add(MARGIN_MS),
            )),
            // Wait until the old primary is removed from routing. If it came back while clients were still routed to
            // it, it could accept their writes and serve stale reads.
            Winner::Unfence if self.still_routed(gate) && holds(Rule::WithdrawFirst) => None,
            Winner::Unfence => {
                let fencing = self.in_flight.contains_key(&self.record.old_primary);
                let patience_ms = if self.record.wait_count > 0 { FENCE_MS } else { MARGIN_MS };
                let fence_gave_up = gate.now.since_ms(self.clock.stage_since) >= patience_ms;
                (!fencing || fence_gave_up).then_some((Action::Unfence, ACTION_MS.min(sure_ms)))
            }
        }
    }

    /// Checks whether a server had applied its whole relay log at its last probe.
    pub(super) fn drained(&self, server: &ServerAddr) -> bool {
        let seen = self.members.get(server).and_then(|member| member.seen.as_ref());
        seen.is_none_or(|seen| seen.channels.iter().all(|channel| channel.drained(&seen.executed)))
    }

    /// Checks whether another candidate has every transaction of the chosen server and fewer left to apply. Thread
    /// state is ignored, because an applier on a full disk appears to run while it waits forever.
    fn has_substitute(&self, winner: &ServerAddr) -> bool {
        let left = |seen: &Observation| seen.total().subtract(&seen.executed).count();
        self.fenced_member(winner).is_some_and(|stuck| self.equals(winner).any(|seen| left(seen) < left(stuck)))
    }

    /// Returns the probe of a replica, if it no longer receives from the old primary.
    fn fenced_member(&self, addr: &ServerAddr) -> Option<&Observation> {
        self.members.get(addr).filter(|member| member.left_old())?.seen.as_ref()
    }

    /// Returns the other eligible candidates that have every transaction of the chosen server.
    fn equals(&self, winner: &ServerAddr) -> impl Iterator<Item = &Observation> {
        let wanted = self.fenced_member(winner).map(Observation::total);
        let eligible = self.record.candidates.iter().filter(|judged| judged.verdict == Verdict::Eligible);
        let others = eligible.filter(|judged| !self.selection.rejected.contains_key(&judged.server));
        let others = others.filter_map(|judged| self.fenced_member(&judged.server));
        others.filter(move |seen| wanted.as_ref().is_some_and(|wanted| seen.total().contains(wanted)))
    }

    /// Returns the next action to get a server's relay log applied, or `None` if it is fully applied.
    pub(super) fn drain(&mut self, server: &ServerAddr, gate: Gate) -> Option<(Action, u64)> {
        if self.drained(server) {
            return None;
        }
        let seen = self.members.get(server)?.seen.clone()?;
        if source_side_on(&seen) {
            return Some((source_side_off(&seen), ACTION_MS));
        }
        if seen.channels.iter().any(|channel| !channel.applier_running && channel.applier_error.is_none()) {
            return Some((Action::StartApplier, ACTION_MS));
        }
        if gate.now.since_ms(self.clock.progress_at) >= DRAIN_STUCK_MS {
            self.waits_for(server, gate);
        }
        let set = seen.total();
        Some((Action::WaitApplied { set, wait_ms: DRAIN_SLICE_MS }, DRAIN_SLICE_MS.saturating_add(ACTION_MS)))
    }

    /// Sets the record's message to report a stuck applier. It is persisted immediately only for the chosen server;
    /// other replicas do not delay the promotion.
    fn waits_for(&mut self, server: &ServerAddr, gate: Gate) {
        let chosen = self.record.new_primary.as_ref() == Some(server);
        let lock = self.members.get(server).and_then(|member| member.seen.as_ref()?.setup.lock);
        let cause = lock.map_or_else(|| "no progress".to_owned(), |lock| lock.to_string());
        let message = format!("waiting for {server} to apply what it received: {cause}");
        if self.record.message != message && (chosen || self.record.message.is_empty()) {
            self.record.message = message;
            if chosen {
                self.persisted.retry_at.get_or_insert(gate.now);
            }
        }
    }

    /// Handles the result of an action on the chosen server: advances, retries, or rejects the server and returns to
    /// fencing.
    pub(super) fn winner_acted(&mut self, gate: Gate, action: &Action, error: Option<&ActionError>) {
        match (action, error) {
            // A late result of an action that started before the choice was repeated. Ignore it, because the steps
            // before it must run again.
            (_, None) if !self.is_due(action) => {}
            (_, None) => self.winner_done(gate, action),
            // The server rejected the epoch row, for example for a missing privilege. Continue without it: taking the
            // promotion lock has already ended the sessions of lower epochs.
            (Action::WriteEpoch { .. }, Some(ActionError::Refused { .. })) if self.is_due(action) => {
                self.promotion.step = Winner::Unfence;
            }
            (_, Some(error)) => self.winner_failed(gate, action, error),
        }
    }

    /// Checks whether `action` matches the current promotion step. True for actions other than taking the lock,
    /// enabling semi-sync and writing the epoch.
    fn is_due(&self, action: &Action) -> bool {
        match action {
            Action::Claim { .. } => self.promotion.step == Winner::Claim,
            Action::SemiSyncSource { on: true, .. } | Action::LosslessSemiSync { .. } => {
                self.promotion.step == Winner::SemiSync
            }
            Action::WriteEpoch { .. } => self.promotion.step == Winner::Epoch,
            _ => true,
        }
    }

    fn winner_done(&mut self, gate: Gate, action: &Action) {
        self.promotion.step =
            match action {
                Action::Claim { .. } => self.after_claim(),
                Action::SemiSyncSource { on: true, .. } | Action::LosslessSemiSync { .. } => {
                    if holds(Rule::EpochFirst) { Winner::Epoch } else { Winner::Unfence }
                }
                Action::WriteEpoch { .. } => Winner::Unfence,
                _ => self.promotion.step,
            };
        if *action == Action::Unfence {
            self.record.timings.writable = Some(self.elapsed(gate));
            self.enter(Stage::Route, Phase::Promoting, gate);
        } else if self.promotion.step == Winner::Drain
            && let Some(code) =
                self.record.new_primary.as_ref().and_then(|winner| self.stuck(self.members.get(winner)?))
        {
            self.reject_winner(gate, &format!("its applier stopped with error {code}"));
        }
    }

    /// Returns the error code of a stopped applier that has unapplied transactions.
    pub(super) fn stuck(&self, member: &Member) -> Option<u32> {
        let seen = member.seen.as_ref()?;
        let stuck = |channel: &&Channel| !channel.applier_running && !channel.drained(&seen.executed);
        seen.channels.iter().find(stuck)?.applier_error.as_ref().map(|error| error.code)
    }

    fn winner_failed(&mut self, gate: Gate, action: &Action, error: &ActionError) {
        let Some(winner) = self.record.new_primary.clone() else {
            return;
        };
        if self.record.message.is_empty() {
            // Persist only the first error. Later ones differ only in their timing.
            self.persisted.retry_at.get_or_insert(gate.now);
        }
        self.record.message = format!("promotion of {winner}: {error}");
        let failures = self.members.get(&winner).map_or(0, |member| member.failures);
        // A failed epoch write usually lacks semi-sync replicas, and an unanswered `Unfence` may have been applied.
        // Neither justifies making another server writable.
        let keep = matches!(action, Action::WriteEpoch { .. } | Action::Unfence);
        if matches!(action, Action::WriteEpoch { .. }) {
            // Retry the replicas that were skipped while unreachable: the epoch write may be waiting for an ACK from
            // one of them.
            let others = self.members.iter_mut().filter(|(addr, _)| **addr != winner);
            others.for_each(|(_, member)| member.failures = 0);
        }
        let locked =
            matches!(error, ActionError::Locked { .. }) && self.equals(&winner).any(|seen| seen.setup.lock.is_none());
        if error.found_no_process() || locked || (failures >= FAILURES_MAX && !keep) {
            self.reject_winner(gate, &error.to_string());
            return;
        }
        if self.promotion.step != Winner::Drain {
            self.promotion.step = Winner::Claim;
        }
        self.clock.retry_at = gate.now.plus_ms(RETRY_MS / 3);
    }

    /// Excludes the chosen server and returns to the fencing stage.
    pub(super) fn reject_winner(&mut self, gate: Gate, reason: &str) {
        if let Some(winner) = self.record.new_primary.clone() {
            self.selection.rejected.insert(winner, format!("it failed while it was promoted: {reason}"));
        }
        self.back_to_fence(gate);
        self.members.values_mut().for_each(Member::begin_anew);
    }

    /// Returns the promotion step that follows taking the promotion lock.
    fn after_claim(&self) -> Winner {
        match () {
            () if self.keeps_semi_sync() && holds(Rule::SemiSyncFirst) => Winner::SemiSync,
            () if holds(Rule::EpochFirst) => Winner::Epoch,
            () => Winner::Unfence,
        }
    }
}

/// Returns the action that disables the source side of semi-sync on a replica. A writable server is fenced instead,
/// which disconnects its clients first. Disabling semi-sync alone would confirm waiting commits that no other server
/// has (M2).
pub(super) fn source_side_off(seen: &Observation) -> Action {
    if seen.settings.writable() { Action::Fence } else { Action::SemiSyncSource { on: false, wait_count: 0 } }
}
