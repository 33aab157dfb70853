//! Rollback of an aborted recovery: restarts the stopped receivers, and repoints replicas back to the old primary
//! (design.md, "Failing over", 10).
//!
//! The record is finished only after the rollback. If the leader fails partway, the next leader finds an unfinished
//! record and reaches the same result.

use super::{
    Phase, Recovery, StepRecord,
    machine::{ACTION_MS, Effect, Gate, Machine, RETRY_MS, Stage},
    member::{FAILURES_MAX, Member},
    own_transactions::LateRollback,
    promote::source_side_off,
    select::replaced_choice_step,
};
use crate::{
    model::{
        action::Action,
        durability::source_side_on,
        gtid::GtidSet,
        id::ServerAddr,
        observation::{Channel, Observation, Receiver},
    },
    rules::{Rule, holds},
};

/// Time for which a rollback repeats the steps on an overloaded replica, in milliseconds.
const RESTORE_MS: u64 = 30_000;

impl Machine {
    /// Aborts the recovery for `reason`, with `phase` as the final phase of the `MysqlFailover` record.
    ///
    /// If clients may have written to a chosen server, the recovery is marked as blocked instead. It waits for that
    /// server, which may then be chosen again.
    pub(super) fn abort(&mut self, phase: Phase, reason: String, gate: Gate, effects: &mut Vec<Effect>) {
        let fences = self.in_flight.get(&self.record.old_primary).is_some_and(|(action, _)| *action == Action::Fence);
        if fences && self.forced.is_none() {
            // Wait for the fence in flight. Its result determines whether the old primary must be made writable again.
            return;
        }
        if self.roll_back_late(&reason, gate, effects) {
            return;
        }
        if !self.chosen_servers_unwritten() && holds(Rule::OpenedStays) {
            let members = &self.members;
            self.selection.rejected.retain(|addr, _| members.get(addr).is_none_or(|member| !member.link.stopped));
            self.mark_blocked(
                &format!(
                    "{reason}; cannot roll back, because a server that was being promoted may have accepted writes"
                ),
                effects,
            );
            if gate.now >= self.clock.retry_at {
                // Stop any replica that responds again, so that it can be chosen.
                self.stop_receivers(gate, effects);
            }
            return;
        }
        self.withdraw_after_all(gate, effects);
        self.record.message = self.abort_message(phase, reason);
        let begun = self.past_point_of_no_return();
        for member in self.members.values_mut() {
            member.failures = 0;
            // Repoint back the replicas that were moved to a chosen server, as long as that server cannot have written
            // anything.
            member.changes.needs_restore |=
                (member.link.follows || member.may_be_exempt() || member.changes.repointed) && !begun;
        }
        if self.old_must_be_reopened() {
            self.enter_reopening(phase, gate, effects);
        } else {
            // A previous executor may have persisted its choice of new primary. Clear it for a switchover that is
            // aborted before the point of no return.
            self.record.new_primary =
                self.record.new_primary.take().filter(|_| begun || !self.record.cause.is_switchover());
            self.enter_restoring(phase, gate, effects);
        }
    }

    /// Rolls back a switchover that is past its point of no return and cannot continue for `reason`, if that is safe.
    /// Returns whether the rollback has begun or is being prepared.
    pub(super) fn roll_back_late(&mut self, reason: &str, gate: Gate, effects: &mut Vec<Effect>) -> bool {
        if self.stage != Stage::Fence || !self.past_point_of_no_return() {
            return false;
        }
        let rollback = self.prepare_late_rollback(gate, effects);
        if rollback == LateRollback::Allowed {
            self.forced.iter_mut().for_each(|forced| forced.rolls_back_late = true);
            let failure = self.record.new_primary.as_ref().and_then(|chosen| self.selection.rejected.get(chosen));
            let reason = failure.map_or_else(|| reason.to_owned(), |failure| format!("{failure}; {reason}"));
            // The next executor must know that this server may have an epoch row.
            if let Some(chosen) = self.record.new_primary.clone() {
                self.record.steps.insert(0, replaced_choice_step(chosen, self.elapsed(gate)));
            }
            self.abort(Phase::Failed, reason, gate, effects);
        }
        rollback != LateRollback::Impossible
    }

    /// Rolls back a switchover whose promotion has failed, if writes have been blocked for too long to try again. Returns
    /// whether the rollback has begun or is being prepared.
    pub(super) fn roll_back_overdue_switchover(&mut self, gate: Gate, effects: &mut Vec<Effect>) -> bool {
        let Some((switchover, forced)) = self.record.switchover.as_ref().zip(self.forced.as_ref()) else {
            return false;
        };
        let limit_ms = switchover.max_block_ms;
        let overdue = forced.blocked_since.is_some_and(|since| gate.now.since_ms(since) >= limit_ms);
        let failed = self.record.new_primary.as_ref().is_some_and(|it| self.selection.rejected.contains_key(it));
        let reason = format!("writes were blocked for more than the maximum of {limit_ms} ms");
        overdue && failed && self.roll_back_late(&reason, gate, effects)
    }

    /// Checks whether a switchover is being rolled back although the epoch write was sent.
    pub(super) fn rolls_back_late(&self) -> bool {
        self.forced.as_ref().is_some_and(|forced| forced.rolls_back_late)
    }

    pub(super) fn enter_restoring(&mut self, phase: Phase, gate: Gate, effects: &mut Vec<Effect>) {
        self.enter(Stage::Restore(phase), self.record.phase, gate);
        self.advance_restoring(phase, gate, effects);
    }

    /// Starts the next rollback action on each idle replica whose receivers this recovery may have stopped.
    pub(super) fn restore_replicas(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        let needs_restore = self.members.iter().filter(|(_, member)| self.is_restorable(member, gate));
        let needs_restore: Vec<_> = needs_restore.map(|(addr, _)| addr.clone()).collect();
        for addr in &needs_restore {
            let way = if self.record.cause.reopens() {
                self.next_restart_action(addr)
            } else {
                Some(self.next_restore_action(addr))
            };
            match way {
                Some((action, timeout_ms)) => self.act(gate, addr, action, timeout_ms, effects),
                None => self.members.get_mut(addr).into_iter().for_each(|member| member.changes.needs_restore = false),
            }
        }
    }

    /// Checks whether a replica has yet to be restored, and is worth another attempt. An overloaded one gets many, unless
    /// the old primary is down: the open record would then delay the next failover.
    fn is_restorable(&self, member: &Member, gate: Gate) -> bool {
        let patient = gate.now.since_ms(self.clock.stage_since) < RESTORE_MS && !self.old.down;
        member.changes.needs_restore && (member.failures < FAILURES_MAX || member.is_overloaded() && patient)
    }

    /// Checks whether a server replicates from another replica of the old primary, which means that it was repointed to
    /// a candidate.
    pub(super) fn is_repointed(&self, probe: &Observation) -> bool {
        let mut sources = probe.channels.iter().filter_map(|channel| channel.source.as_ref());
        sources.any(|source| self.members.contains_key(source))
    }

    /// Returns the next action that restores a replica.
    ///
    /// A replica that was repointed to a chosen server is repointed back, unless it has transactions that the old
    /// primary may lack. Its receiver is stopped first, so that its GTID set cannot grow after that check. Any other
    /// replica still has its source, and only needs to be started.
    fn next_restore_action(&self, addr: &ServerAddr) -> (Action, u64) {
        let member = self.members.get(addr);
        let probe = member.and_then(|member| member.probe.as_ref());
        // The promotion enabled the source side of semi-sync, which would now block the applier (M10). Leave it on if
        // an epoch write may be waiting, because disabling it would commit that row (M2).
        let row_may_wait = self.may_have_sent_epoch(addr) && !self.rolls_back_late();
        let waits = probe.filter(|probe| source_side_on(probe) && !probe.settings.writable() && !row_may_wait);
        if let Some(probe) = waits {
            return (source_side_off(probe), ACTION_MS);
        }
        if self.rolls_back_late() && member.is_some_and(Member::needs_super_read_only) {
            return (Action::SetReadOnly, ACTION_MS);
        }
        let back = probe.is_some_and(|probe| {
            // The epoch write removes the channel, and so does a change of the candidate.
            let changed = self.record.left().next().is_some() && self.chosen_servers().any(|chosen| chosen == addr);
            let reset = probe.channels.is_empty() && (self.rolls_back_late() || changed);
            (reset || self.is_repointed(probe) || self.points_at_former_addr(probe))
                && self.errant_transactions(probe).is_empty()
        });
        if !back && self.applier_stopped_by_promotion(addr) {
            return (Action::StartApplier, ACTION_MS);
        }
        if !back {
            return (Action::StartReceiver, ACTION_MS);
        }
        if !member.is_some_and(|member| member.link.stopped) {
            return (Action::StopReceiver, ACTION_MS);
        }
        let acks = self.record.wait_count > 0 && self.durability.ackers.contains(addr);
        // If Baton manages semi-sync, restore the recorded setting. The replica may have been enabled for the chosen
        // server, and the next recovery would not count it.
        let semi_sync = if self.policy.semi_sync.is_some() { Some(acks) } else { acks.then_some(true) };
        let source = self.record.old_primary.clone();
        (Action::Repoint { source, semi_sync }, ACTION_MS.saturating_mul(2))
    }

    /// Checks whether a replica still points at the former address of another replica's recreated pod, and can be
    /// repointed right away because the old primary responds.
    fn points_at_former_addr(&self, probe: &Observation) -> bool {
        let [channel] = &probe.channels[..] else { return false };
        let back =
            self.old.writable.is_some() || self.reopen.attempt.as_ref().is_some_and(|reopen| reopen.probe.is_some());
        let keeps = channel.auto_position && (channel.drained(&probe.executed) || probe.moves_undrained());
        let left = |it: &ServerAddr| *it != self.record.old_primary && self.former_addrs.contains(it);
        back && keeps && channel.receiver != Receiver::Running && channel.source.as_ref().is_some_and(left)
    }

    /// Checks whether any executor of this recovery may have sent the epoch write to a server.
    fn may_have_sent_epoch(&self, addr: &ServerAddr) -> bool {
        let may = [Action::WRITE_EPOCH, Recovery::LEFT];
        let epoch_sent = |step: &StepRecord| step.server == *addr && may.contains(&&*step.step);
        self.record.steps.iter().any(epoch_sent)
            || self.members.get(addr).is_some_and(|it| it.epoch_sent() || it.changes.maybe_writable)
    }

    /// Checks whether a server's applier is stopped because its promotion stopped it.
    fn applier_stopped_by_promotion(&self, addr: &ServerAddr) -> bool {
        let probe = self.members.get(addr).and_then(|member| member.probe.as_ref());
        let idle = |channel: &Channel| !channel.applier_running && channel.applier_error.is_none();
        probe.is_some_and(|probe| probe.channels.iter().any(idle)) && self.may_have_sent_epoch(addr)
    }

    /// Marks a replica as still to be restored if a successful action shows that it does not replicate from the old
    /// primary. There are three cases:
    ///
    /// - The probe after starting its receiver reveals that it had been repointed.
    /// - It was repointed temporarily, to catch up.
    /// - A repoint that was in flight when the recovery was aborted has completed.
    pub(super) fn note_late_repoint(&mut self, addr: &ServerAddr, action: &Action, done: bool) {
        let from = self.promotion.catch_up.as_ref().map(|catch_up| &catch_up.from);
        let late = matches!(self.stage, Stage::Reopen | Stage::Restore(_)) && !self.past_point_of_no_return();
        let back = done
            && match action {
                Action::StartReceiver => self.next_restore_action(addr).0 != Action::StartReceiver,
                Action::Repoint { source, .. } if late => *source != self.record.old_primary,
                Action::Repoint { source, .. } => self.stage == Stage::Promote && from == Some(source),
                _ => false,
            };
        if let Some(member) = self.members.get_mut(addr).filter(|_| back) {
            // After a repoint that completes during the rollback, the receiver is running again.
            (member.changes.needs_restore, member.link.stopped) = (true, member.link.stopped && !late);
        }
    }

    /// Returns the transactions of a server that neither originated on the old primary nor were seen on it.
    fn errant_transactions(&self, probe: &Observation) -> GtidSet {
        let total = probe.total();
        let old_uuid = self.record.old_primary_uuid.as_deref().unwrap_or_default();
        let old = self.old.writable.as_ref().or(self.old.before_failure.as_ref());
        // An old primary that is writable again may have lost transactions, so use only its current set.
        let lost = self.old.writable.is_some();
        let recorded = self.record.old_primary_set.as_ref().filter(|_| !lost);
        let closed = self.forced.as_ref().and_then(|forced| forced.after.as_ref()).filter(|_| !lost);
        let own = total.subtract(&total.of_source(old_uuid));
        let own = old.map_or(own.clone(), |old| old.not_originated(&own));
        let known = recorded.into_iter().chain(old.into_iter().chain(closed).map(|probe| &probe.executed));
        known.fold(own, |own, known| own.subtract(known))
    }

    pub(super) fn advance_restoring(&mut self, phase: Phase, gate: Gate, effects: &mut Vec<Effect>) {
        self.route_back(gate, effects);
        let done = !self.members.values().any(|member| self.is_restorable(member, gate) && holds(Rule::GiveUpRestores));
        if gate.now >= self.clock.retry_at && holds(Rule::GiveUpRestores) {
            self.clock.retry_at = gate.now.plus_ms(RETRY_MS);
            self.restore_replicas(gate, effects);
        }
        if !done || self.members.keys().any(|addr| self.in_flight.contains_key(addr)) {
            return;
        }
        let left = self.members.iter().filter(|(_, member)| member.changes.needs_restore);
        let left: Vec<_> = left.map(|(addr, _)| addr.to_string()).collect();
        if !left.is_empty() {
            let servers = left.join(", ");
            let left = format!("the receiver thread may still be stopped on {servers}; check SHOW REPLICA STATUS");
            let before = std::mem::take(&mut self.record.message);
            self.record.message = if before.is_empty() { left } else { format!("{before}; {left}") };
        }
        self.enter(Stage::Done, phase, gate);
        effects.push(Effect::Save);
        effects.push(Effect::Finish);
    }
}
