//! The fencing stage of a guided recovery, which replaces those of `fence` and `select`. The promotion and the later
//! stages are those of any failover.
//!
//! The user has chosen the server, and any server may be writable. Every server is therefore a member, including the
//! old primary, which may also be the chosen one. The stage has two rounds, and each ends by comparing the loss with
//! the one that the user accepted:
//!
//! 1. Phase `Fencing` fences the other servers that can still commit. The chosen server keeps its clients and its
//!    source, so it receives the last transactions of a co-primary, and keeps serving if the recovery ends here.
//! 2. Phase `Choosing` fences the chosen server and stops all receivers. No GTID set can grow after that.
//!
//! A failure undoes nothing, because the earlier state did not work. The sets are then stable for the next attempt.

use super::{
    CandidateRecord, Cause, Evidence, FORCED, Loss, Outcome, Phase, Recovery, StepRecord, Verdict,
    blocked::with_remedy,
    machine::{ACTION_MS, Effect, Gate, Machine, RETRY_MS, Stage},
    member::{FAILURES_MAX, Member},
    old_primary::OldPrimaryState,
};
use crate::{
    failover::{
        guided::{Consent, Plan, ServerStatus, Situation, loss},
        request::Request,
    },
    model::{
        action::Action,
        durability::source_side_on,
        gtid::GtidSet,
        id::{Epoch, ServerAddr},
        observation::{Channel, Observation},
        snapshot::Snapshot,
    },
};

/// Maximum duration of one round of a guided recovery, in milliseconds.
const ROUND_MS: u64 = 20_000;
/// Maximum wait for the chosen server to receive the last transactions of its source, in milliseconds.
const RECEIVE_MS: u64 = 5000;

impl Recovery {
    /// Checks whether this is a guided recovery that promoted the old primary itself.
    pub fn kept_primary(&self) -> bool {
        self.consent.is_some() && self.new_primary.as_ref() == Some(&self.old_primary)
    }

    /// Checks whether this recovery took the primary role from a server.
    pub fn replaced(&self, server: &ServerAddr) -> bool {
        self.phase.promoted() && self.old_primary == *server && !self.kept_primary()
    }
}

impl Machine {
    /// Creates the machine that executes `plan` for a request that accepts the loss of `accepted`. Returns `None` if
    /// the plan has no primary.
    pub fn guided(
        situation: &Situation<'_>,
        plan: &Plan,
        (request, accepted): (&Request, &GtidSet),
        (epoch, executor): (Epoch, &str),
    ) -> Option<Self> {
        let (snapshot, chosen) = (situation.snapshot, plan.primary.as_ref()?);
        let old = situation.primary().unwrap_or(chosen);
        let cause = Cause { analysis: FORCED.to_owned(), server: old.clone(), reason: request.reason.clone() };
        let mut machine = Self::new(snapshot, situation.policy, cause, epoch, executor, snapshot.at);
        let record = &mut machine.record;
        (record.record, record.candidate) = (request.record.clone(), Some(chosen.clone()));
        record.consent = Some(Consent { loss: accepted.clone(), gone: request.gone.clone() });
        record.old_primary_set = record.old_primary_set.take().or_else(|| situation.recorded_set(old).cloned());
        record.timings.detected = Some(0);
        record.hooks.retain(|_| !request.skip_hooks);
        // Direct fences replace the quorum, so these fields describe the new primary.
        record.ackers = plan.semi_sync_replicas.iter().cloned().collect();
        (record.wait_count, record.unknown_ackers, record.lossless) = (plan.wait_count, 0, false);
        (record.revision, record.required_set) = (None, None);
        let ended = plan.supersedes.iter().map(|name| format!("this recovery supersedes MysqlFailover {name}"));
        let notes = ended.chain(plan.warnings.iter().cloned());
        record.evidence = notes.map(|saw| Evidence { server: chosen.clone(), saw, at_ms: 0 }).collect();
        for it in &plan.servers {
            let (verdict, reason) = match (it.loss_if_promoted, &it.exclusion) {
                _ if it.server == *chosen => (Verdict::Chosen, "named by the user".to_owned()),
                (Some(_), _) => (Verdict::Excluded, "the user named another server".to_owned()),
                (None, Some(reason)) => (Verdict::Excluded, reason.clone()),
                (None, None) if it.status == ServerStatus::Gone => (Verdict::Excluded, "declared gone".to_owned()),
                (None, None) => (Verdict::Excluded, "the server does not respond".to_owned()),
            };
            record.candidates.push(CandidateRecord { server: it.server.clone(), verdict, reason });
            // This step makes housekeeping fence and rejoin the server like the old primary, whenever it returns.
            if it.server != *chosen && it.server != *old && situation.may_accept_writes(&it.server) {
                let (step, server) = (Recovery::LEFT.to_owned(), it.server.clone());
                record.steps.push(StepRecord { step, server, started_ms: 0, took_ms: 0, outcome: Outcome::Done });
            }
        }
        machine.durability = machine.record.durability();
        machine.include_all_servers(snapshot);
        machine.note_stopped_for_maintenance();
        Some(machine)
    }

    /// Checks whether a guided recovery may replace this recovery now. That is so while no server has been promoted,
    /// and no statement that makes a server writable is in flight.
    pub fn can_be_superseded(&self) -> bool {
        matches!(self.stage, Stage::Fence | Stage::Promote | Stage::Reopen | Stage::Restore(_))
            && self.in_flight.values().all(|(action, _)| *action != Action::Unfence)
    }

    pub(super) fn is_guided(&self) -> bool {
        self.record.consent.is_some()
    }

    /// Checks whether `server` gets the special treatment of an old primary, instead of that of a member.
    pub(super) fn is_old_primary(&self, server: &ServerAddr) -> bool {
        *server == self.record.old_primary && !self.is_guided()
    }

    /// Makes every server a member if this is a guided recovery, and ends the special treatment of the old primary.
    pub(super) fn include_all_servers(&mut self, snapshot: &Snapshot) {
        if !self.is_guided() {
            return;
        }
        (self.forced, self.old) = (None, OldPrimaryState { down: true, ..OldPrimaryState::default() });
        let servers = snapshot.servers.iter().filter(|(_, state)| !state.is_binlog_reader());
        for (addr, _) in servers.filter(|(addr, _)| !self.policy.rebuilding.contains(*addr)) {
            let member = || Member::from_snapshot(snapshot, addr, self.record.new_primary.as_ref());
            self.members.entry(addr.clone()).or_insert_with(member);
        }
    }

    pub(super) fn advance_guided(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        let Some(chosen) = self.record.candidate.clone() else {
            return self.fail_guided("the record names no candidate", gate, effects);
        };
        if let Some(reason) = self.selection.rejected.remove(&chosen) {
            return self.fail_guided(&format!("{chosen}: {reason}"), gate, effects);
        }
        let retries = gate.now >= self.clock.retry_at;
        if retries {
            self.clock.retry_at = gate.now.plus_ms(RETRY_MS);
        }
        let due = self.members.iter().filter(|(_, member)| retries || member.error.is_none());
        let due = due.filter_map(|(addr, member)| Some((addr.clone(), self.next_guided_action(addr, member)?)));
        for (addr, action) in due.collect::<Vec<_>>() {
            self.act(gate, &addr, action, ACTION_MS, effects);
        }
        let late = gate.now.since_ms(self.clock.stage_since) >= ROUND_MS;
        let unsettled = self.members.iter().find(|(addr, member)| self.holds_up_round(addr, member));
        let problem = match unsettled.map(|(addr, _)| addr.clone()) {
            Some(addr) => late.then(|| format!("{addr} could not be fenced or stopped")),
            None => self.end_round(&chosen, late, gate, effects),
        };
        if let Some(problem) = problem {
            self.fail_guided(&problem, gate, effects);
        }
    }

    /// Returns the next action that the current round requires on a server.
    fn next_guided_action(&self, addr: &ServerAddr, member: &Member) -> Option<Action> {
        let Some(probe) = member.probe.as_ref().filter(|probe| probe.at > self.clock.stage_since) else {
            return Some(Action::Look);
        };
        // The fence of a server whose commits hang leaves only `offline_mode` on, and MySQL 5.6 has no
        // `super_read_only`. One fence is therefore enough unless clients can write again.
        let fence = |needed: bool| probe.settings.writable() || needed && !member.changes.fenced;
        let chosen = self.record.candidate.as_ref() == Some(addr);
        if self.record.phase == Phase::Fencing {
            return (!chosen && fence(!probe.settings.closed() || loss::waiting(probe) > 0)).then_some(Action::Fence);
        }
        let idle = |channel: &Channel| {
            !channel.applier_running && channel.applier_error.is_none() && !channel.drained(&probe.executed)
        };
        match () {
            () if fence(!probe.settings.super_read_only || source_side_on(probe)) => Some(Action::Fence),
            () if !member.link.stopped => Some(Action::StopReceiver),
            // `offline_mode` would also reject the replicas, whose ACKs the promotion needs.
            () if chosen && probe.settings.offline_mode => Some(Action::SetReadOnly),
            // Only executed transactions are exported, so apply the relay logs of the servers to be quarantined too.
            () if !member.in_maintenance && probe.channels.iter().any(idle) => Some(Action::StartApplier),
            () => None,
        }
    }

    /// Checks whether the round must wait for a server. One that fails is skipped if it was declared gone, or if it
    /// cannot have clients that write.
    fn holds_up_round(&self, addr: &ServerAddr, member: &Member) -> bool {
        if !self.in_flight.contains_key(addr) && self.next_guided_action(addr, member).is_none() {
            return false;
        }
        let fresh = member.probe.as_ref().filter(|probe| probe.at > self.clock.stage_since);
        let gone = self.record.consent.as_ref().is_some_and(|consent| consent.gone.contains(addr));
        let required = match (fresh, &member.probe) {
            (Some(probe), _) => !probe.settings.closed(),
            _ if gone || !self.record.candidates.iter().any(|it| it.server == *addr) => return false,
            (None, last) => self.was_writer(addr) || last.as_ref().is_none_or(|last| !last.settings.closed()),
        };
        required || member.error.is_none() || self.record.candidate.as_ref() == Some(addr)
    }

    fn was_writer(&self, addr: &ServerAddr) -> bool {
        *addr == self.record.old_primary || self.record.left().any(|left| left == addr)
    }

    /// Ends a round that has settled all servers, unless it is worth waiting and not `late`. Returns the reason if the
    /// recovery cannot go on.
    fn end_round(&mut self, chosen: &ServerAddr, late: bool, gate: Gate, effects: &mut Vec<Effect>) -> Option<String> {
        let Some(probe) = self.members.get(chosen).and_then(|member| member.probe.clone()) else {
            return Some(format!("{chosen} has left the cluster"));
        };
        let lost = self.missing_on_chosen(chosen, &probe);
        if let Some(objection) = self.loss_objection(chosen, &probe, &lost) {
            if gate.now.since_ms(self.clock.stage_since) >= RECEIVE_MS
                || !probe.channels.iter().any(Channel::replicates)
            {
                return Some(objection);
            }
            // The chosen server may still receive the missing transactions.
            if gate.now.since_ms(probe.at) >= RETRY_MS {
                self.act(gate, chosen, Action::Look, ACTION_MS, effects);
            }
        } else if self.record.phase == Phase::Fencing {
            self.members.values_mut().for_each(Member::reset_link);
            self.enter(Stage::Fence, Phase::Choosing, gate);
            self.advance_guided(gate, effects);
        } else if loss::has_failed_applier(&probe) {
            if self.members.get(chosen).is_some_and(|member| member.failures >= FAILURES_MAX) {
                return Some(format!("the relay log of {chosen} could not be discarded"));
            }
            self.act(gate, chosen, Action::DiscardRelayLog, ACTION_MS, effects);
        } else if !self.accept_guided_choice(chosen, &probe, lost, gate, effects) && late {
            return Some(format!("too few replicas responded that can send semi-sync ACKs to {chosen}"));
        }
        None
    }

    /// Returns all known transactions that the chosen server would lack as the primary.
    fn missing_on_chosen(&self, chosen: &ServerAddr, probe: &Observation) -> GtidSet {
        let old = self.members.get(&self.record.old_primary).and_then(|member| member.probe.as_ref());
        let recorded = self.record.old_primary_set.clone().filter(|_| old.is_none()).unwrap_or_default();
        let others = self.members.iter().filter(|(addr, _)| *addr != chosen);
        let others = others.filter_map(|(_, member)| member.probe.as_ref());
        let known = recorded.union(&probe.total()).subtract(&loss::kept(probe));
        others.fold(known, |all, other| all.union(&loss::missing_on(probe, other)))
    }

    /// Returns why the user's consent does not cover a promotion that loses `lost`.
    fn loss_objection(&self, chosen: &ServerAddr, probe: &Observation, lost: &GtidSet) -> Option<String> {
        // Clients may have written since an earlier choice. A server that has returned meanwhile is quarantined.
        if self.record.promoted_set.as_ref().is_some_and(|set| loss::kept(probe).contains(set)) {
            return None;
        }
        let others = self.members.iter().filter(|(addr, member)| *addr != chosen && member.error.is_none());
        let others: Vec<_> = others.filter_map(|(_, member)| member.probe.as_ref()).collect();
        let excess = || loss::excess(chosen, lost, &self.record.consent.as_ref()?.loss);
        loss::unexportable(probe, &others).map(|reason| format!("{chosen}: {reason}")).or_else(excess)
    }

    /// Records the choice and starts the promotion. Returns false if too few of the planned semi-sync replicas respond.
    fn accept_guided_choice(
        &mut self,
        chosen: &ServerAddr,
        probe: &Observation,
        lost: GtidSet,
        gate: Gate,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let set = loss::kept(probe);
        let before = (self.record.new_primary.replace(chosen.clone()), self.record.promoted_set.replace(set.clone()));
        if self.record.wait_count > 0 && !self.has_enough_acks() {
            (self.record.new_primary, self.record.promoted_set) = before;
            return false;
        }
        for member in self.members.values_mut() {
            let Some(probe) = &member.probe else { continue };
            // An earlier recovery may have left `offline_mode` on, which must end when the server becomes a replica.
            member.changes.fenced |= probe.settings.offline_mode;
            // An empty server has lost its data. Like one under maintenance, it is not given a source.
            member.in_maintenance |= probe.channels.is_empty() && probe.blank(&set);
        }
        let unseen = |addr: &ServerAddr| self.members.get(addr).is_none_or(|member| !member.link.stopped);
        let unknown = self.record.left().chain([&self.record.old_primary]).any(unseen);
        self.record.lost = Some(match lost {
            lost if !lost.is_empty() => Loss::AtLeast(lost),
            _ if unknown => Loss::Unknown,
            _ => Loss::None,
        });
        self.note_uuid(chosen);
        let elapsed = Some(self.elapsed(gate));
        (self.record.timings.fenced, self.record.timings.chosen) = (elapsed, elapsed);
        (self.record.message, self.selection.inherited) = (String::new(), false);
        self.enter_promotion(gate, effects);
        true
    }

    /// Ends the recovery as failed. If the chosen server may have been made writable, the recovery is blocked instead,
    /// and goes on as soon as it can.
    fn fail_guided(&mut self, reason: &str, gate: Gate, effects: &mut Vec<Effect>) {
        if self.members.values().any(|member| member.changes.maybe_writable) {
            return self.mark_blocked(reason, effects);
        }
        self.record.message = with_remedy(&format!("{reason}; the servers that were fenced stay read-only"));
        self.enter(Stage::Done, Phase::Failed, gate);
        effects.extend([Effect::Save, Effect::Finish]);
    }
}
