//! Promotion of the chosen server to a writable primary.
//!
//! With semi-sync, the first semi-sync replicas are repointed in parallel. A step that fails is repeated on the same
//! server. Only if that server is gone, or keeps failing, does the recovery return to fencing and choose again.

use super::{
    Phase, Verdict,
    backlog::Backlog,
    binlog_rotation::endangers_binlog,
    machine::{ACTION_MS, Effect, Gate, MARGIN_MS, Machine, RETRY_MS, Stage},
    member::{FAILURES_MAX, Member},
};
use crate::{
    failover::candidate::CatchUp,
    model::{
        action::{Action, ActionError},
        durability::source_side_on,
        id::ServerAddr,
        observation::{Channel, Lock, Observation},
        time::Mono,
    },
    rules::{Rule, holds},
};

/// Duration of one wait for the applier, in milliseconds. Progress is checked after each wait.
pub(super) const DRAIN_SLICE_MS: u64 = 250;
/// Time without progress after which an applier counts as stuck, in milliseconds.
const DRAIN_STUCK_MS: u64 = 10_000;
/// Maximum wait for the epoch row, the first commit on the new primary, in milliseconds.
const EPOCH_WAIT_MS: u64 = 1500;
/// Time without progress for which steps are repeated on a chosen server that is alive but overloaded, and for which it
/// waits for its semi-sync replicas, in milliseconds. The replicas are then compared again.
const PATIENCE_MS: u64 = 10_000;
/// Maximum wait for the old primary's direct fence before the new primary is made writable, in milliseconds. Applies
/// with semi-sync, where the old primary can already confirm nothing. A responsive server is fenced within this time,
/// and an unresponsive one cannot be fenced at all.
const FENCE_MS: u64 = 100;

/// State of the promotion of the chosen server.
#[derive(Debug, Clone, Default)]
pub(super) struct Promotion {
    pub(super) step: PromotionStep,
    /// Set while the chosen server must first fetch transactions from another replica.
    pub(super) catch_up: Option<CatchUp>,
    /// Server whose promotion lock a switchover took before blocking writes, and the time until which that lock is
    /// usable.
    pub(super) early_lock: Option<(ServerAddr, Mono)>,
    pub(super) backlog: Backlog,
}

/// Next step in the promotion of the chosen server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum PromotionStep {
    /// Apply the relay log.
    #[default]
    Drain,
    /// Take the promotion lock.
    Claim,
    /// Enable the source side of semi-sync, or disable it on a server that starts alone.
    SemiSync,
    /// Write the epoch row.
    Epoch,
    /// Write the epoch row without waiting for an ACK, because only the old primary can send one, after it has rejoined.
    EpochBeforeSemiSync,
    /// Enable the source side of semi-sync after that row.
    SemiSyncAfterEpoch,
    /// Make the server writable for clients.
    Unfence,
}

impl Machine {
    pub(super) fn enter_promotion(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        self.enter(Stage::Promote, Phase::Promoting, gate);
        self.promotion.step = PromotionStep::Drain;
        effects.push(Effect::Save);
        if !holds(Rule::RouteLast) {
            effects.push(Effect::Route(self.record.new_primary.clone()));
        }
        self.fence_old(gate, effects);
    }

    pub(super) fn advance_promotion(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        if self.choice_is_outdated() && holds(Rule::StillComplete) {
            self.return_to_fencing(gate);
            self.members.values_mut().for_each(Member::reset_link);
            return;
        }
        if !self.advance_catch_up(gate, effects) || self.rotate_chosen_binlog(gate, effects) {
            return;
        }
        if self.detach_from_abandoned_choice(gate, effects) {
            return;
        }
        if holds(Rule::AckersFirst) {
            self.repoint_semi_sync_replicas(gate, effects);
        }
        let Some(new_primary) = self.record.new_primary.clone() else {
            return;
        };
        if self.in_flight.contains_key(&new_primary) || gate.now < self.clock.retry_at {
            return;
        }
        if !self.advance_ack_wait(&new_primary, gate, effects) {
            return;
        }
        if let Some((action, timeout_ms)) = self.next_promotion_action(&new_primary, gate) {
            self.act(gate, &new_primary, action, timeout_ms, effects);
        } else {
            self.replace_route(effects);
        }
    }

    /// Returns true if the promotion may take its next step. Otherwise it waits for semi-sync replicas to connect.
    fn advance_ack_wait(&mut self, new_primary: &ServerAddr, gate: Gate, effects: &mut Vec<Effect>) -> bool {
        let probe = self.members.get(new_primary).and_then(|member| member.probe.as_ref());
        let Some(probe) = probe.filter(|_| self.promotion.step == PromotionStep::Epoch) else { return true };
        if !self.ack_wait.lacks_replicas(probe) {
            if self.ack_wait.take_stale_lock() {
                self.promotion.step = PromotionStep::Claim;
            }
            return true;
        }
        if gate.now.since_ms(self.clock.progress_at) >= PATIENCE_MS {
            self.postpone_new_primary(gate, &self.describe_missing_replicas(new_primary));
        } else {
            self.await_semi_sync_replicas(gate, (new_primary, &probe.clone()), effects);
        }
        false
    }

    /// Returns the action that writes the epoch row on `server`, and its timeout.
    pub(super) fn epoch_write(&self, server: &ServerAddr, lease_ms: u64) -> (Action, u64) {
        let wait_ms = EPOCH_WAIT_MS.saturating_mul(self.timeout_factor(server)).min(lease_ms);
        let old_primary = Some(self.record.old_primary.clone());
        (Action::WriteEpoch { epoch: self.record.epoch, old_primary, wait_ms }, wait_ms.saturating_add(MARGIN_MS))
    }

    fn next_promotion_action(&mut self, new_primary: &ServerAddr, gate: Gate) -> Option<(Action, u64)> {
        if let Some(action) = self.ack_wait.make_room() {
            return Some((action, ACTION_MS));
        }
        // If the chosen server restarted in the meantime, it may have received and acknowledged more transactions.
        // Apply them first.
        if self.promotion.step == PromotionStep::Unfence && !self.drained(new_primary) && holds(Rule::DrainFirst) {
            self.promotion.step = PromotionStep::Drain;
        }
        if self.promotion.step == PromotionStep::Drain {
            if gate.now.since_ms(self.clock.progress_at) >= DRAIN_STUCK_MS && self.has_substitute(new_primary) {
                // The server is alive and would get stuck again, so it gets no second chance.
                self.members.entry(new_primary.clone()).and_modify(|member| member.last_chance = true);
                self.reject_new_primary(gate, "the applier thread makes no progress on the relay log");
                return None;
            }
            if let Some(step) = self.drain(new_primary, gate).filter(|_| holds(Rule::DrainFirst)) {
                return Some(step);
            }
            self.promotion.step =
                if self.take_early_lock(new_primary, gate.now) { self.step_after_lock() } else { PromotionStep::Claim };
        }
        if let Some(step) = self.restore_binlog_sync(new_primary).filter(|_| holds(Rule::SyncFirst)) {
            return Some(step);
        }
        let lease_ms = gate.remaining_ms().saturating_sub(MARGIN_MS);
        if lease_ms < MARGIN_MS {
            return None;
        }
        match self.promotion.step {
            PromotionStep::Drain => None,
            PromotionStep::Claim => {
                Some((Action::Claim { epoch: self.record.epoch, valid_ms: lease_ms }, ACTION_MS.min(lease_ms)))
            }
            PromotionStep::SemiSync if self.record.starts_alone => {
                Some((Action::SemiSyncSource { on: false, wait_count: 0 }, ACTION_MS.min(lease_ms)))
            }
            PromotionStep::SemiSync | PromotionStep::SemiSyncAfterEpoch => {
                Some((self.source_side_on(), ACTION_MS.min(lease_ms)))
            }
            // The epoch row is the server's first transaction of its own, so the `MysqlFailover` record must name the
            // server first. Otherwise the next leader would treat that row, and all client writes after it, as errant.
            PromotionStep::Epoch | PromotionStep::EpochBeforeSemiSync
                if self.persisted.choice != self.record.new_primary && holds(Rule::ChoiceRecorded) =>
            {
                None
            }
            PromotionStep::Epoch | PromotionStep::EpochBeforeSemiSync => Some(self.epoch_write(new_primary, lease_ms)),
            // Wait until the old primary is removed from routing. If it came back while clients were still routed to
            // it, it could accept their writes and serve stale reads.
            PromotionStep::Unfence if self.old_still_routed(gate) && holds(Rule::WithdrawFirst) => None,
            PromotionStep::Unfence => {
                let fencing = self.in_flight.contains_key(&self.record.old_primary) && self.old_may_respond();
                let patience_ms = if self.record.wait_count > 0 { FENCE_MS } else { MARGIN_MS };
                let fence_gave_up = gate.now.since_ms(self.clock.stage_since) >= patience_ms;
                (!fencing || fence_gave_up).then_some((Action::Unfence, ACTION_MS.min(lease_ms)))
            }
        }
    }

    /// Checks whether a server had applied its whole relay log at its last probe.
    pub(super) fn drained(&self, server: &ServerAddr) -> bool {
        let probe = self.members.get(server).and_then(|member| member.probe.as_ref());
        probe.is_none_or(|probe| probe.channels.iter().all(|channel| channel.drained(&probe.executed)))
    }

    /// Checks whether another candidate has every transaction of the chosen server and fewer left to apply. Thread
    /// state is ignored, because an applier on a full disk appears to run while it waits forever.
    fn has_substitute(&self, new_primary: &ServerAddr) -> bool {
        self.detached_probe(new_primary).is_some_and(|stuck| {
            self.equivalent_candidates(new_primary).any(|probe| probe.unapplied() < stuck.unapplied())
        })
    }

    /// Returns the probe of a replica, if it no longer receives from the old primary.
    fn detached_probe(&self, addr: &ServerAddr) -> Option<&Observation> {
        self.members.get(addr).filter(|member| member.is_detached_from_old())?.probe.as_ref()
    }

    /// Returns the other eligible candidates that have every transaction of the chosen server.
    fn equivalent_candidates(&self, new_primary: &ServerAddr) -> impl Iterator<Item = &Observation> {
        let wanted = self.detached_probe(new_primary).map(Observation::total);
        let eligible = self.record.candidates.iter().filter(|evaluated| evaluated.verdict == Verdict::Eligible);
        let others = eligible.filter(|evaluated| !self.selection.rejected.contains_key(&evaluated.server));
        let others = others.filter_map(|evaluated| self.detached_probe(&evaluated.server));
        others.filter(move |probe| wanted.as_ref().is_some_and(|wanted| probe.total().contains(wanted)))
    }

    /// Returns the next action to get a server's relay log applied, or `None` if it is fully applied.
    pub(super) fn drain(&mut self, server: &ServerAddr, gate: Gate) -> Option<(Action, u64)> {
        if self.drained(server) {
            return None;
        }
        let probe = self.members.get(server)?.probe.clone()?;
        if source_side_on(&probe) {
            return Some((source_side_off(&probe), ACTION_MS));
        }
        if probe.channels.iter().any(|channel| !channel.applier_running && channel.applier_error.is_none()) {
            return Some((Action::StartApplier, ACTION_MS));
        }
        if let Some(step) = self.defer_binlog_sync(server) {
            return Some(step);
        }
        if gate.now.since_ms(self.clock.progress_at) >= DRAIN_STUCK_MS {
            self.report_stuck_applier(server, gate);
        }
        let set = probe.total();
        Some((Action::WaitApplied { set, wait_ms: DRAIN_SLICE_MS }, DRAIN_SLICE_MS.saturating_add(ACTION_MS)))
    }

    /// Reports a stuck applier in the message of the `MysqlFailover` record. The message is persisted immediately only
    /// for the chosen server; other replicas do not delay the promotion.
    fn report_stuck_applier(&mut self, server: &ServerAddr, gate: Gate) {
        let chosen = self.record.new_primary.as_ref() == Some(server);
        let lock = self.members.get(server).and_then(|member| member.probe.as_ref()?.setup.lock);
        let cause = lock.map_or_else(|| "the applier thread makes no progress".to_owned(), |lock| lock.to_string());
        let message = format!("waiting for {server} to apply its relay log: {cause}");
        if self.record.message != message && (chosen || self.record.message.is_empty()) {
            self.record.message = message;
            if chosen {
                self.persisted.retry_at.get_or_insert(gate.now);
            }
        }
    }

    /// Handles the result of an action on the chosen server: advances, retries, or rejects the server and returns to
    /// fencing.
    pub(super) fn on_promotion_result(&mut self, gate: Gate, action: &Action, error: Option<&ActionError>) {
        match (action, error) {
            // A late result of an action that started before candidate selection was repeated. Ignore it, because the
            // promotion steps before it must run again.
            (_, None) if !self.is_current_step(action) => {}
            (_, None) => self.on_promotion_step_done(gate, action),
            // The server rejected the epoch row, for example for a missing privilege. Continue without it: taking the
            // promotion lock has already ended the sessions of lower epochs.
            (_, Some(error)) if rejects_epoch_row(action, error) && self.is_current_step(action) => {
                self.routing.cancel_single_change();
                self.on_promotion_step_done(gate, action);
            }
            // More connections are only a help. The step that lacked one is repeated anyway.
            (Action::AllowConnections { .. }, Some(ActionError::Refused { .. })) => {}
            (Action::FlushBinaryLogs { .. }, Some(error)) if endangers_binlog(action, error) => {
                // A second chance would skip the rotation, and so promote the server.
                let chosen = self.record.new_primary.as_ref().and_then(|addr| self.members.get_mut(addr));
                chosen.into_iter().for_each(|member| member.last_chance = true);
                self.reject_new_primary(gate, &error.to_string());
            }
            (Action::FlushBinaryLogs { .. }, Some(_)) => {}
            (_, Some(error)) => self.on_promotion_step_failed(gate, action, error),
        }
    }

    /// Checks whether `action` matches the current promotion step. True for actions other than taking the lock,
    /// enabling semi-sync and writing the epoch.
    fn is_current_step(&self, action: &Action) -> bool {
        match action {
            Action::Claim { .. } => self.promotion.step == PromotionStep::Claim,
            Action::SemiSyncSource { on: true, .. } | Action::LosslessSemiSync { .. } => {
                matches!(self.promotion.step, PromotionStep::SemiSync | PromotionStep::SemiSyncAfterEpoch)
            }
            Action::WriteEpoch { .. } => {
                matches!(self.promotion.step, PromotionStep::Epoch | PromotionStep::EpochBeforeSemiSync)
            }
            _ => true,
        }
    }

    fn on_promotion_step_done(&mut self, gate: Gate, action: &Action) {
        self.promotion.step = match action {
            Action::Claim { .. } => self.step_after_lock(),
            Action::SemiSyncSource { on: false, .. } if self.promotion.step == PromotionStep::SemiSync => {
                self.step_after_lock()
            }
            Action::SemiSyncSource { on: true, .. } | Action::LosslessSemiSync { .. } => {
                let written = self.promotion.step == PromotionStep::SemiSyncAfterEpoch;
                if !written && holds(Rule::EpochFirst) { PromotionStep::Epoch } else { PromotionStep::Unfence }
            }
            Action::WriteEpoch { .. } if self.promotion.step == PromotionStep::EpochBeforeSemiSync => {
                PromotionStep::SemiSyncAfterEpoch
            }
            Action::WriteEpoch { .. } => PromotionStep::Unfence,
            _ => self.promotion.step,
        };
        if *action == Action::Unfence {
            self.record.timings.writable = Some(self.elapsed(gate));
            self.enter(Stage::Route, Phase::Promoting, gate);
        } else if self.promotion.step == PromotionStep::Drain
            && let Some(code) = self
                .record
                .new_primary
                .as_ref()
                .and_then(|new_primary| self.applier_error(self.members.get(new_primary)?))
        {
            self.reject_new_primary(gate, &format!("the applier thread stopped with error {code}"));
        }
    }

    /// Returns the error code of a stopped applier that has unapplied transactions.
    pub(super) fn applier_error(&self, member: &Member) -> Option<u32> {
        let probe = member.probe.as_ref()?;
        let stuck = |channel: &&Channel| !channel.applier_running && !channel.drained(&probe.executed);
        probe.channels.iter().find(stuck)?.applier_error.as_ref().map(|error| error.code)
    }

    fn on_promotion_step_failed(&mut self, gate: Gate, action: &Action, error: &ActionError) {
        let Some(new_primary) = self.record.new_primary.clone() else {
            return;
        };
        if self.record.message.is_empty() {
            // Persist only the first promotion error. Later ones differ only in their timing.
            self.persisted.retry_at.get_or_insert(gate.now);
        }
        // The error starts with the server's address.
        self.record.message = format!("failed to promote {error}");
        self.ack_wait.note_error(error);
        let Some(member) = self.members.get(&new_primary) else { return };
        let transient = error.is_transient(action);
        let patient = gate.now.since_ms(self.clock.progress_at) < PATIENCE_MS;
        // A failed epoch write usually lacks semi-sync replicas, and an unanswered `Unfence` may have been applied.
        // Neither justifies making another server writable.
        let keep = match action {
            Action::Unfence => true,
            Action::WriteEpoch { .. } => patient,
            _ => member.failures < FAILURES_MAX || member.is_overloaded() && patient,
        };
        if matches!(action, Action::WriteEpoch { .. }) {
            // Retry the replicas that were skipped while unreachable: the epoch write may be waiting for an ACK from
            // one of them.
            let others = self.members.iter_mut().filter(|(addr, _)| **addr != new_primary);
            others.for_each(|(_, member)| member.failures = 0);
        }
        // A switchover waits for a table lock, and is rolled back if that lasts.
        let leaves = |lock: &Lock| *lock != Lock::Table || !self.record.cause.is_switchover();
        let locked = matches!(error, ActionError::Locked { lock, .. } if leaves(lock))
            && self.equivalent_candidates(&new_primary).any(|probe| probe.setup.lock.is_none());
        if error.found_no_process() || locked || !keep {
            match transient {
                true => self.postpone_new_primary(gate, &error.to_string()),
                false => self.reject_new_primary(gate, &error.to_string()),
            }
            return;
        }
        if self.promotion.step != PromotionStep::Drain {
            self.promotion.step = PromotionStep::Claim;
        }
        self.clock.retry_at = gate.now.plus_ms(RETRY_MS / 3);
    }

    /// Excludes the chosen server and returns to the fencing stage.
    pub(super) fn reject_new_primary(&mut self, gate: Gate, reason: &str) {
        if let Some(new_primary) = self.record.new_primary.clone() {
            self.members.entry(new_primary.clone()).and_modify(|member| member.retriable = false);
            self.selection.rejected.insert(new_primary, format!("promotion failed: {reason}"));
        }
        self.return_to_fencing(gate);
        self.members.values_mut().for_each(Member::reset_link);
    }

    /// Rejects the chosen server for a cause that may pass. It can be chosen again any number of times.
    fn postpone_new_primary(&mut self, gate: Gate, reason: &str) {
        self.reject_new_primary(gate, reason);
        let chosen = self.record.new_primary.as_ref().and_then(|addr| self.members.get_mut(addr));
        chosen.into_iter().for_each(|member| member.retriable = true);
    }

    /// Returns the promotion step that follows taking the promotion lock.
    fn step_after_lock(&self) -> PromotionStep {
        match () {
            // The option file may enable semi-sync on every server. The epoch row would wait for an ACK.
            () if self.record.starts_alone && self.new_primary_probe().is_some_and(source_side_on) => {
                PromotionStep::SemiSync
            }
            // If semi-sync is on, an earlier attempt has written the row. Writing it again would wait for an ACK.
            () if self.keeps_semi_sync() && self.swaps_roles() => {
                match self.new_primary_probe().is_some_and(source_side_on) {
                    true => PromotionStep::SemiSyncAfterEpoch,
                    false => PromotionStep::EpochBeforeSemiSync,
                }
            }
            () if self.keeps_semi_sync() && holds(Rule::SemiSyncFirst) => PromotionStep::SemiSync,
            () if holds(Rule::EpochFirst) => PromotionStep::Epoch,
            () => PromotionStep::Unfence,
        }
    }
}

/// Checks whether a server has rejected the epoch row for a lasting reason, such as a missing privilege.
pub(super) fn rejects_epoch_row(action: &Action, error: &ActionError) -> bool {
    matches!((action, error), (Action::WriteEpoch { .. }, ActionError::Refused { .. })) && !error.is_transient(action)
}

/// Returns the action that disables the source side of semi-sync on a replica. A writable server is fenced instead,
/// which disconnects its clients first. Disabling semi-sync alone would confirm waiting commits that no other server
/// has (M2).
pub(super) fn source_side_off(probe: &Observation) -> Action {
    if probe.settings.writable() { Action::Fence } else { Action::SemiSyncSource { on: false, wait_count: 0 } }
}
