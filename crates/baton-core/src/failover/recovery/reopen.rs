//! Makes the existing primary writable again, in a new epoch. This is needed when a recovery is aborted after fencing
//! it (design.md, "Failing over", 10), and when the primary comes back read-only.
//!
//! The steps and their order are those of a promotion, so a paused leader that resumes late can do no harm.

use std::collections::BTreeSet;

use super::{
    Phase,
    machine::{ACTION_MS, Effect, Gate, MARGIN_MS, Machine, RETRY_MS, Stage},
    old_primary::PROBE_AGE_MAX_MS,
    promote::rejects_epoch_row,
};
use crate::{
    model::{
        action::{Action, ActionError},
        durability::source_side_on,
        gtid::GtidSet,
        id::ServerAddr,
        membership::Membership,
        observation::{Channel, Observation, Receiver},
        pods::misses,
        policy::ReadOnlyPrimary,
        snapshot::contact::no_connection,
        time::Mono,
    },
    rules::{Rule, holds},
};

/// Time after which the attempt to make the primary writable ends or is reported as blocked, in milliseconds.
const REOPEN_MS: u64 = 30_000;
/// Time without a response after which a primary that had come back is presumed dead again, in milliseconds.
const SILENCE_MS: u64 = 3000;

/// Inputs and progress of making the old primary writable again.
#[derive(Debug, Clone)]
pub(super) struct Reopening {
    /// Progress of making the old primary writable again. `None` until the `Reopen` stage has been entered.
    pub(super) attempt: Option<ReopenAttempt>,
    /// Persisted semi-sync membership of the primary, if Baton manages semi-sync.
    pub(super) membership: Option<Membership>,
    /// Reason why the read-only primary must not be made writable again.
    pub(super) objection: Option<String>,
    /// Reason why the switchover was aborted, while the record's message reports that the rollback is blocked.
    pub(super) abort_reason: Option<String>,
}

/// State of making the old primary writable again, after an aborted recovery fenced it or after it came back read-only.
#[derive(Debug, Clone)]
pub(super) struct ReopenAttempt {
    /// Phase in which the recovery ends once the old primary is writable again.
    pub(super) phase: Phase,
    pub(super) step: ReopenStep,
    /// Probe returned by the last action on the old primary.
    pub(super) probe: Option<Observation>,
    pub(super) error: Option<String>,
    /// Time since which the old primary has not responded.
    pub(super) silent_since: Option<Mono>,
    /// The old primary failed while it was being made writable again.
    pub(super) gone: bool,
    /// The epoch write was sent, and may be waiting for a semi-sync ACK.
    pub(super) epoch_sent: bool,
    /// Actions that succeeded, as (replica, action name). Each needs to run only once.
    pub(super) done: BTreeSet<(ServerAddr, &'static str)>,
}

/// Next step in making the old primary writable again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReopenStep {
    /// Turn `offline_mode` off so that replicas and administrators can connect. The server stays read-only.
    Open,
    Claim,
    SemiSync,
    Epoch,
    Unfence,
}

impl Machine {
    /// Checks whether an abort must make the old primary writable again, because this recovery made it read-only. A
    /// primary that was presumed dead, came back and was fenced qualifies only if it has every transaction of the
    /// replicas.
    pub(super) fn old_must_be_reopened(&self) -> bool {
        let fenced = |old: &Observation| self.old.was_writable || old.settings.offline_mode;
        let came_back = || !self.old.down && self.old_covering_replicas().is_some_and(fenced);
        self.forced.as_ref().map_or_else(came_back, |forced| forced.touched)
    }

    /// Checks whether an old primary that came back and was fenced by this recovery can remain the primary. A current
    /// probe must show all its known transactions, enough replicas must be available to send it ACKs, and no chosen
    /// server may have been written to.
    pub(super) fn old_can_remain_primary(&self, now: Mono) -> bool {
        let back = self
            .old_covering_replicas()
            .is_some_and(|old| now.since_ms(old.at) <= PROBE_AGE_MAX_MS && self.has_known_transactions(old));
        let acks = u32::try_from(self.stopped_replicas().len()).is_ok_and(|stopped| stopped >= self.record.wait_count);
        let acks = acks || self.record.starts_alone;
        let untouched = || self.chosen_servers_unwritten() && !self.epoch_write_is_waiting(now);
        self.forced.is_none() && back && acks && untouched() && self.old_must_be_reopened()
    }

    pub(super) fn enter_reopening(&mut self, phase: Phase, gate: Gate, effects: &mut Vec<Effect>) {
        let reopens = self.record.cause.reopens();
        self.enter(Stage::Reopen, if reopens { Phase::Promoting } else { Phase::Fencing }, gate);
        self.record.new_primary = None;
        if !reopens {
            self.record.timings.fenced = None;
        }
        // A previous executor may already have made the primary writable.
        let probe = self.old.writable.clone().filter(|_| reopens);
        let done = BTreeSet::new();
        let (step, error, silent_since, gone, epoch_sent) = (ReopenStep::Open, None, None, false, false);
        self.reopen.attempt = Some(ReopenAttempt { phase, step, probe, error, silent_since, gone, epoch_sent, done });
        if reopens {
            let due: Vec<_> =
                self.members.keys().filter(|addr| self.next_restart_action(addr).is_some()).cloned().collect();
            for (addr, member) in &mut self.members {
                member.changes.needs_restore |= due.contains(addr);
            }
        }
        self.old.fenced = false;
        effects.push(Effect::Save);
    }

    /// Returns the next action that a replica needs while its primary is made writable again. The replica may have
    /// booted with replication stopped, so that it neither applies nor sends ACKs. Only replicas in the persisted
    /// membership may send ACKs.
    pub(super) fn next_restart_action(&self, addr: &ServerAddr) -> Option<(Action, u64)> {
        let probe = self.members.get(addr)?.probe.as_ref().filter(|_| self.policy.exclusion_reason(addr).is_none())?;
        // Do not start a receiver that points at another server. That may be a replaced primary, which only this
        // stopped receiver keeps from confirming commits.
        if probe.has_torn_relay_log()
            || probe
                .channels
                .iter()
                .any(|channel| channel.receiver == Receiver::Stopped && !self.source_is_primary(channel))
        {
            return None;
        }
        let was = |action: &Action| {
            self.reopen.attempt.as_ref().is_some_and(|it| it.done.contains(&(addr.clone(), action.name())))
        };
        let listed = self.reopen.membership.as_ref().map(|membership| membership.ackers.contains(addr));
        let toggle = match listed {
            Some(true) => !probe.semi_sync.replica_active,
            Some(false) => probe.semi_sync.replica_enabled == Some(true),
            None => false,
        };
        let acknowledge = toggle.then_some(Action::Acknowledge { on: listed == Some(true) });
        let idle = |channel: &Channel| !channel.applier_running && channel.applier_error.is_none();
        // In a recovery that a user requested, start only the semi-sync replicas. The user may have stopped the others
        // on purpose.
        let acks = listed.unwrap_or(self.record.wait_count > 0 && probe.semi_sync.replica_enabled == Some(true));
        let has_restarted = probe.channels.iter().any(|channel| channel.setup.awaits_first_connection);
        let starts_all = has_restarted || self.policy.failover.read_only != ReadOnlyPrimary::AfterRestart;
        let start = acks && !self.reopens_alone() || self.record.cause.reason.is_empty() && starts_all;
        let applier = (start && probe.channels.iter().any(idle)).then_some(Action::StartApplier);
        let receiver = probe.channels.iter().find_map(|channel| self.reconnect_action(addr, channel)).filter(|_| start);
        let due = match receiver {
            // `Acknowledge` would start the receiver, whose source address may belong to another instance by now. A
            // repoint is the last action on a replica, so it must also enable the ACKs.
            Some(Action::Repoint { source, .. }) if listed == Some(true) && self.policy.is_instance(addr) => {
                [applier, Some(Action::Repoint { source, semi_sync: listed }), None]
            }
            receiver => [applier, acknowledge, receiver],
        };
        due.into_iter().flatten().find(|action| !was(action)).map(|action| (action, ACTION_MS.saturating_mul(2)))
    }

    /// Checks whether a channel's source is the primary: by UUID, or else by address, as the snapshot resolves sources.
    fn source_is_primary(&self, channel: &Channel) -> bool {
        let (uuid, source) = (channel.source_uuid.as_ref(), channel.source.as_ref());
        let others = uuid.is_some_and(|uuid| self.record.server_uuids.values().any(|known| known == uuid));
        let reported = self.old.before_failure.as_ref().and_then(|old| old.identity.reported.as_ref());
        let named = source.is_some() && (source == Some(&self.record.old_primary) || source == reported);
        uuid.is_some() && uuid == self.record.old_primary_uuid.as_ref() || !others && named
    }

    /// Returns the action that reconnects a receiver to the primary: a repoint if the primary's pod has a new address,
    /// or a start if the receiver is stopped without an error of its own.
    fn reconnect_action(&self, addr: &ServerAddr, channel: &Channel) -> Option<Action> {
        let old = &self.record.old_primary;
        match channel.source_uuid == self.record.old_primary_uuid && misses(addr, channel, old, &self.policy) {
            true => Some(Action::Repoint { source: old.clone(), semi_sync: None }),
            false => is_stopped_cleanly(channel).then_some(Action::StartReceiver),
        }
    }

    /// Checks a new probe of any server for a reason not to make the primary writable, and records the first such
    /// reason.
    pub(super) fn check_objection(&mut self, server: &ServerAddr, probe: &Observation) {
        let Some(reopen) = self.reopen.attempt.as_ref().filter(|_| self.record.cause.reopens()) else { return };
        // From the epoch write on, replicas may have transactions that the last probe of the primary does not show.
        if reopen.step == ReopenStep::Unfence || reopen.step == ReopenStep::Epoch && reopen.epoch_sent {
            return;
        }
        let primary = reopen.probe.as_ref().or(self.old.before_failure.as_ref());
        // After an earlier attempt at the epoch write, a semi-sync replica may have that row while the primary still
        // waits for the ACK. Ignore the primary's own transactions then.
        let waits = |primary: &Observation, set: GtidSet| match reopen.epoch_sent {
            true => set.subtract(&set.of_source(&primary.identity.uuid)),
            false => set,
        };
        let lacking = primary.map(|primary| waits(primary, probe.total().subtract(&primary.executed)));
        let mut lacking = lacking.unwrap_or_default();
        // An instance has every commit that it confirmed, so transactions from other sources are errant.
        let managed = self.policy.is_instance(&self.record.old_primary) && self.reopen.membership.is_some();
        if let Some(primary) = primary.filter(|_| managed) {
            lacking = lacking.of_source(&primary.identity.uuid);
        }
        if self.record.starts_alone {
            lacking = lacking.subtract(&lacking.of_source(&probe.identity.uuid));
        }
        let objection = match *server == self.record.old_primary {
            true => (!probe.channels.is_empty()).then(|| "the primary has been reconfigured as a replica".to_owned()),
            false if probe.settings.writable() => Some(format!("another server, {server}, has become writable")),
            false => {
                (!lacking.is_empty()).then(|| format!("{server} has transactions that the primary lacks ({lacking})"))
            }
        };
        self.reopen.objection = self.reopen.objection.take().or(objection);
    }

    pub(super) fn advance_reopening(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        let Some(reopen) = self.reopen.attempt.clone() else { return };
        let old = self.record.old_primary.clone();
        let writable = reopen.probe.as_ref().is_some_and(|probe| probe.settings.writable());
        if self.reopening_has_failed(&reopen, gate, effects) {
            let error = reopen.error.unwrap_or_else(|| "no response".to_owned());
            let left = format!(
                "failed to make {old} writable again, so super_read_only and offline_mode may still be on: {error}"
            );
            let begun = self.reopen.abort_reason.take().unwrap_or_else(|| std::mem::take(&mut self.record.message));
            self.record.message = if begun.is_empty() { left } else { format!("{begun}; {left}") };
            self.enter_restoring(Phase::Failed, gate, effects);
            return;
        }
        if let Some(objection) =
            self.reopen.objection.clone().filter(|_| !writable && !self.in_flight.contains_key(&old))
        {
            self.record.message = objection;
            for member in self.members.values_mut() {
                member.changes.needs_restore = false;
            }
            self.enter_restoring(Phase::Failed, gate, effects);
            return;
        }
        let lease_ms = gate.remaining_ms().saturating_sub(MARGIN_MS);
        if self.early_repoint_in_flight() || gate.now < self.clock.retry_at || lease_ms < MARGIN_MS {
            return;
        }
        if reopen.step != ReopenStep::Open && !writable {
            // Replicas can connect only now that `offline_mode` is off. The epoch write may need their ACKs.
            self.restore_replicas(gate, effects);
        }
        if self.in_flight.contains_key(&old) {
            return;
        }
        if writable {
            self.finish_reopening(reopen.phase, gate, effects);
            return;
        }
        // Wait until the persisted `MysqlFailover` record no longer states that the old primary is fenced or dead. A
        // next executor that cannot reach it would rely on that and promote a second writable server.
        let recorded_as_fenced = self.persisted.old_fenced_or_dead && holds(Rule::TakenBackFirst);
        if reopen.step == ReopenStep::Claim && recorded_as_fenced && !self.record.cause.reopens() {
            return;
        }
        self.take_reopen_step(&reopen, lease_ms, gate, effects);
    }

    /// Checks whether to stop trying to make the old primary writable.
    ///
    /// The rollback of a switchover goes on for as long as that server responds, unless another recovery would take over
    /// (`failover.readOnlyPrimary: Automatic`). The record then reports it as blocked.
    fn reopening_has_failed(&mut self, reopen: &ReopenAttempt, gate: Gate, effects: &mut Vec<Effect>) -> bool {
        let silent_for = |ms| reopen.silent_since.is_some_and(|since| gate.now.since_ms(since) >= ms);
        let silent = silent_for(SILENCE_MS) && self.forced.is_none() && !self.record.cause.reopens();
        let dead = reopen.gone || silent || self.forced.as_ref().is_some_and(|forced| forced.dead);
        let died = dead && (self.forced.is_none() || self.record.cause.is_switchover());
        let late = gate.now.since_ms(self.clock.stage_since) >= REOPEN_MS;
        let persists =
            self.record.cause.is_switchover() && self.policy.failover.read_only != ReadOnlyPrimary::Automatic;
        let failed = died || late && (!persists || silent_for(REOPEN_MS));
        if late && !failed && self.reopen.abort_reason.is_none() {
            let (reason, old) = (self.record.message.clone(), &self.record.old_primary);
            let obstacle = match reopen.error.as_ref().filter(|_| reopen.step != ReopenStep::Epoch) {
                Some(error) => format!("failed to make {old} writable again: {error}"),
                None => self.describe_missing_replicas(old),
            };
            self.mark_blocked(&format!("{reason}; {obstacle}"), effects);
            self.reopen.abort_reason = Some(reason);
        }
        failed
    }

    /// Starts the next action on the old primary. `lease_ms` is the time for which the executor may still act.
    fn take_reopen_step(&mut self, reopen: &ReopenAttempt, lease_ms: u64, gate: Gate, effects: &mut Vec<Effect>) {
        let (old, mut step) = (self.record.old_primary.clone(), reopen.step);
        if let Some(probe) = reopen.probe.as_ref().filter(|_| step == ReopenStep::Epoch) {
            // Clients are let in without the epoch row. Their commits wait until the protection has been lowered.
            if self.record.starts_alone && source_side_on(probe) && (reopen.epoch_sent || self.ack_wait.has_lasted()) {
                step = ReopenStep::Unfence;
            } else if self.ack_wait.lacks_replicas(probe) {
                return self.await_semi_sync_replicas(gate, (&old, probe), effects);
            }
            if self.ack_wait.take_stale_lock() {
                step = ReopenStep::Claim;
            }
        }
        if let Some(action) = self.ack_wait.make_room() {
            return self.act(gate, &old, action, ACTION_MS, effects);
        }
        if let Some(known) = &mut self.reopen.attempt {
            (known.step, known.epoch_sent) = (step, known.epoch_sent || step == ReopenStep::Epoch);
        }
        let (action, timeout_ms) = match step {
            ReopenStep::Open => (Action::SetReadOnly, ACTION_MS),
            ReopenStep::Claim => (Action::Claim { epoch: self.record.epoch, valid_ms: lease_ms }, ACTION_MS),
            ReopenStep::SemiSync => (self.reopen_semi_sync_action(), ACTION_MS),
            ReopenStep::Epoch => self.epoch_write(&old, lease_ms),
            ReopenStep::Unfence => (Action::Unfence, ACTION_MS),
        };
        self.act(gate, &old, action, timeout_ms.min(lease_ms), effects);
    }

    /// Handles the result of an action on the primary: advances to the next step or, after an error, restarts from the
    /// promotion lock.
    pub(super) fn on_reopen_acted(
        &mut self,
        gate: Gate,
        action: &Action,
        probe: Option<&Observation>,
        error: Option<&ActionError>,
    ) {
        let membership =
            self.reopen.membership.is_some() && probe.is_some_and(|probe| probe.semi_sync.source.is_some());
        let waits = match self.reopens_alone() {
            true => probe.is_some_and(source_side_on),
            false => self.record.wait_count > 0 || membership,
        };
        let Some(reopen) = &mut self.reopen.attempt else { return };
        reopen.step = match (action, error) {
            (Action::SetReadOnly, None) => ReopenStep::Claim,
            (Action::Claim { .. }, None) if waits => ReopenStep::SemiSync,
            (Action::Claim { .. } | Action::SemiSyncSource { .. } | Action::LosslessSemiSync { .. }, None) => {
                ReopenStep::Epoch
            }
            // The server may reject the epoch row, for example for a missing privilege. Continue without it: taking the
            // promotion lock has already ended the sessions of lower epochs.
            (_, Some(error)) if rejects_epoch_row(action, error) => ReopenStep::Unfence,
            (Action::WriteEpoch { .. }, None) => ReopenStep::Unfence,
            (_, None) => reopen.step,
            (_, Some(_)) if reopen.step == ReopenStep::Open || *action == Action::Fence => ReopenStep::Open,
            (_, Some(_)) => ReopenStep::Claim,
        };
        reopen.probe = probe.cloned();
        let silent = matches!(error, Some(ActionError::Contact { .. }));
        reopen.silent_since = silent.then(|| reopen.silent_since.unwrap_or(gate.now));
        if let Some(error) = error {
            self.ack_wait.note_error(error);
            reopen.gone = error.found_no_process();
            reopen.error = Some(error.to_string());
            self.clock.retry_at = gate.now.plus_ms(RETRY_MS);
        }
    }

    /// Checks whether a read-only primary is made writable without semi-sync. A rollback keeps it, because the primary may
    /// still be recorded as protected.
    fn reopens_alone(&self) -> bool {
        self.record.starts_alone && self.record.cause.reopens()
    }

    /// Returns the action that sets the source side of semi-sync on the primary.
    fn reopen_semi_sync_action(&self) -> Action {
        match &self.reopen.membership {
            _ if self.reopens_alone() => Action::SemiSyncSource { on: false, wait_count: 0 },
            Some(membership) => Action::LosslessSemiSync { acks: membership.acks, on: true },
            // A primary that has restarted since has MySQL's default timeout, after which it commits without ACKs.
            None if self.policy.semi_sync.is_some() => {
                Action::LosslessSemiSync { acks: self.record.wait_count, on: true }
            }
            None => Action::SemiSyncSource { on: true, wait_count: self.record.wait_count },
        }
    }

    /// Moves on to restarting the replicas, now that the primary is writable. That ends the recovery.
    fn finish_reopening(&mut self, phase: Phase, gate: Gate, effects: &mut Vec<Effect>) {
        if let Some(reason) = self.reopen.abort_reason.take() {
            self.record.message = reason;
        }
        if phase == Phase::Succeeded {
            self.record.message.clear();
            self.record.new_primary = Some(self.record.old_primary.clone());
            let now = Some(self.elapsed(gate));
            (self.record.timings.writable, self.record.timings.completed) = (now, now);
        }
        self.enter_restoring(phase, gate, effects);
    }
}

/// Checks whether a receiver is stopped and has no error other than a connection failure.
fn is_stopped_cleanly(channel: &Channel) -> bool {
    let reason = channel.receiver_error.as_ref().is_some_and(|error| !no_connection(error));
    channel.receiver == Receiver::Stopped && !reason
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        diagnose::analysis::Code,
        failover::recovery::Cause,
        model::{
            id::Epoch,
            policy::{InstanceRole, SemiSync, ServerFacts},
        },
        testing::snapshot::{Cluster, addr, policy, transactions},
    };

    #[test]
    fn restarted_instance_is_repointed_with_its_acks_enabled() {
        let mut cluster = Cluster::primary_and_replicas(1);
        let channel = &mut cluster.server("r1").observation.channels[0];
        (channel.source, channel.receiver) = (Some(addr("10.0.0.9")), Receiver::Stopped);
        let facts = ServerFacts { pod: true, instance: Some(InstanceRole::Member), ..ServerFacts::default() };
        let mut policy = policy();
        policy.servers = ["p", "r1"].map(|name| (addr(name), facts.clone())).into();
        let cause =
            Cause { analysis: Code::NoWritablePrimary.name().to_owned(), server: addr("p"), reason: String::new() };
        let mut machine = Machine::new(&cluster.look(), &policy, cause, Epoch(7), "a", Mono(0));
        let membership = Membership {
            source: addr("p"),
            acks: 1,
            ackers: [addr("r1")].into(),
            uuids: [].into(),
            persisted_read_only: Default::default(),
            protection: None,
        };
        machine.reopen.membership = Some(membership);
        let action = machine.next_restart_action(&addr("r1")).map(|(action, _)| action);
        assert_eq!(action, Some(Action::Repoint { source: addr("p"), semi_sync: Some(true) }));
    }

    /// A semi-sync replica has the epoch row before the primary shows it as executed. Any other additional transaction
    /// keeps the primary read-only.
    #[test]
    fn waiting_epoch_row_on_a_replica_does_not_keep_the_primary_read_only() {
        let mut cluster = Cluster::primary_and_replicas(2);
        let snapshot = cluster.look();
        let objects = |epoch_sent: bool, number: u32, last: u64| {
            let analysis = Code::NoWritablePrimary.name().to_owned();
            let cause = Cause { analysis, server: addr("p"), reason: String::new() };
            let mut machine = Machine::new(&snapshot, &policy(), cause, Epoch(7), "a", Mono(0));
            let (phase, done) = (Phase::Failed, BTreeSet::new());
            let (step, probe, error, silent_since, gone) = (ReopenStep::Claim, None, None, None, false);
            let reopen = ReopenAttempt { phase, step, probe, error, silent_since, gone, epoch_sent, done };
            (machine.reopen.attempt, machine.reopen.objection) = (Some(reopen), None);
            let mut probe = snapshot.last(&addr("r1")).cloned().unwrap();
            probe.executed = probe.executed.union(&transactions(number, last));
            machine.check_objection(&addr("r1"), &probe);
            machine.reopen.objection.is_some()
        };
        assert!(objects(false, 1, 101) && !objects(true, 1, 101), "a transaction that originated on the primary");
        assert!(objects(true, 3, 1), "a transaction from another server");
        assert!(!objects(false, 1, 100), "no additional transaction");
    }

    #[test]
    fn rollback_restores_lossless_semi_sync_if_baton_manages_it() {
        let mut cluster = Cluster::primary_and_replicas(2);
        cluster.semi_sync(1);
        let (snapshot, mut policy) = (cluster.look(), policy());
        let mut action = |semi_sync| {
            policy.semi_sync = semi_sync;
            let cause = Cause { analysis: "Switchover".to_owned(), server: addr("p"), reason: String::new() };
            Machine::new(&snapshot, &policy, cause, Epoch(7), "a", Mono(0)).reopen_semi_sync_action()
        };
        assert_eq!(action(None), Action::SemiSyncSource { on: true, wait_count: 1 });
        assert_eq!(
            action(Some(SemiSync { acks: 1, zones: 1, lowers: false })),
            Action::LosslessSemiSync { acks: 1, on: true }
        );
    }
}
