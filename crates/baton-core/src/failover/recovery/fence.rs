//! Fencing: stops the replicas' receivers, and proves that the old primary can confirm no more commits.
//!
//! When a new executor resumes the recovery, replicas that already replicate from the chosen server keep their
//! receivers running. Clients may be writing to that server, and it can take up to a second to process ACKs from a
//! replica that reconnects.

use std::collections::BTreeMap;

use super::{
    Phase,
    machine::{ACTION_MS, Effect, Gate, Machine, RETRY_MS, Stage},
    member::Member,
    promote::PromotionStep,
};
use crate::{
    failover::candidate::Chosen,
    model::{
        action::Action,
        gtid::GtidSet,
        id::ServerAddr,
        observation::{Channel, Observation, Receiver},
        time::Mono,
    },
    rules::{Rule, holds},
};

/// Maximum time for which an epoch write that waits for an ACK prevents a return to the old primary, in milliseconds.
const EPOCH_PENDING_MAX_MS: u64 = 30_000;
/// Time after which a blocked fence names the command that gives up on replicas, in milliseconds.
const GONE_HINT_MS: u64 = 30_000;
/// Time to wait for replicas that the fencing quorum does not need, in milliseconds.
const GRACE_MS: u64 = 300;
/// Time to wait for slow replicas without semi-sync, in milliseconds. It is longer because any replica may be the only
/// one with the latest transactions.
const GRACE_ASYNC_MS: u64 = 1000;

impl Machine {
    pub(super) fn enter_fencing(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        self.enter(Stage::Fence, Phase::Fencing, gate);
        self.promotion.step = PromotionStep::Drain;
        self.members.values_mut().for_each(Member::reset_for_fencing);
        // Always stop a server that was chosen earlier and replaced, to find out which transactions it wrote itself.
        for before in self.record.left() {
            self.members.get_mut(before).into_iter().for_each(|member| member.link.exemption.abandon_check());
        }
        if !self.record.cause.is_switchover() {
            self.withdraw_route(gate, effects);
        }
        if !self.enter_forced_fencing(gate, effects) {
            self.stop_receivers(gate, effects);
        }
    }

    /// Returns to the fencing stage, which stops running receivers and repeats candidate selection.
    pub(super) fn return_to_fencing(&mut self, gate: Gate) {
        self.routing.cancel_single_change();
        self.enter(Stage::Fence, Phase::Fencing, gate);
        self.promotion.step = PromotionStep::Drain;
    }

    /// Returns from promotion to the fencing stage, unless the chosen server may already have been made writable.
    pub(super) fn fence_again_unless_writable(&mut self, gate: Gate) {
        let chosen = self.record.new_primary.as_ref().and_then(|addr| self.members.get(addr));
        if self.stage == Stage::Promote && !chosen.is_some_and(|member| member.changes.maybe_writable) {
            self.return_to_fencing(gate);
        }
    }

    pub(super) fn stop_receivers(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        if !holds(Rule::Connecting) {
            self.members.values_mut().for_each(|member| member.link.stopped |= is_connecting(member));
        }
        let may_fence = |addr: &ServerAddr| self.selection.rejected.contains_key(addr) && self.clients_routed_away();
        let due = |(addr, member): (&ServerAddr, &Member)| match member.is_detached_from_old() {
            false => Some((addr.clone(), self.detach_action(addr, member, gate))),
            true => (may_fence(addr) && member.was_made_writable()).then(|| (addr.clone(), (Action::Fence, ACTION_MS))),
        };
        let due: Vec<_> = self.members.iter().filter_map(due).collect();
        for (addr, (action, timeout_ms)) in due {
            self.act(gate, &addr, action, timeout_ms, effects);
        }
        self.clock.retry_at = gate.now.plus_ms(RETRY_MS);
    }

    /// Retries stopping the receivers once the retry delay has passed. The delay avoids a busy loop against a server
    /// that fails immediately.
    pub(super) fn retry_stop_receivers(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        if gate.now >= self.clock.retry_at {
            self.stop_receivers(gate, effects);
        }
    }

    /// Checks whether the stopped replicas form the fencing quorum: the old primary can confirm no more commits, and
    /// they have every commit that it confirmed. Only lossless semi-sync gives that guarantee. With asynchronous
    /// replication the quorum is empty, so the result is always true.
    pub(super) fn has_fencing_quorum(&self) -> bool {
        self.durability.fenced_by(self.quorum_members().into_iter())
    }

    /// Returns the stopped replicas that count toward the fencing quorum. One that lost data counts only if the stopped
    /// replicas together have everything that it may have lost.
    pub(super) fn quorum_members(&self) -> Vec<&ServerAddr> {
        let doubtful = self.doubtful_inherited_choice();
        let stopped =
            || self.members.iter().filter(|(addr, member)| member.is_detached_from_old() && Some(*addr) != doubtful);
        if stopped().all(|(_, member)| member.forgot.is_none()) {
            return stopped().map(|(addr, _)| addr).collect();
        }
        let probes = stopped().filter_map(|(_, member)| member.probe.as_ref());
        let all = probes.fold(GtidSet::default(), |all, probe| all.union(&probe.total()));
        let old = [self.record.old_primary_set.as_ref(), self.old.before_failure.as_ref().map(|old| &old.executed)];
        let no_transactions = all.is_empty() && old.into_iter().flatten().all(GtidSet::is_empty);
        let counts =
            |member: &Member| no_transactions || member.forgot.as_ref().is_none_or(|forgot| forgot.is_covered_by(&all));
        stopped().filter(|(_, member)| counts(member)).map(|(addr, _)| addr).collect()
    }

    /// Returns a server that this recovery may have made writable, and that may still confirm commits. No other server
    /// may be chosen while there is one (I3).
    ///
    /// Without semi-sync, only a response from that server or a refused connection proves that it confirms nothing.
    fn unfenced_candidate(&self) -> Option<&ServerAddr> {
        let may = |(addr, member): &(&ServerAddr, &Member)| {
            let silent = member.changes.maybe_writable
                && !member.link.stopped
                && !member.is_down()
                && !self.cannot_get_acks(addr, member);
            silent && holds(Rule::SilentWinner)
                || self.may_have_only_copy(addr, member)
                || member.link.stopped && member.was_made_writable() && self.selection.rejected.contains_key(*addr)
        };
        self.members.iter().find(may).map(|(addr, _)| addr)
    }

    /// Checks whether the chosen server may have confirmed commits alone, and cannot be compared with the others now.
    fn may_have_only_copy(&self, addr: &ServerAddr, member: &Member) -> bool {
        let is_chosen = self.record.new_primary.as_ref() == Some(addr);
        let was_open = member.changes.unfence_sent || self.selection.inherited;
        let must_keep = self.record.starts_alone && !self.accepts_loss() && holds(Rule::AloneWinner);
        must_keep && is_chosen && was_open && !member.link.stopped
    }

    /// Checks whether commits on `server`, a server that may have been made writable, need more ACKs than the replicas
    /// that are still running can send. Fencing the old primary does not prove this, because other replicas may send
    /// ACKs to `server`.
    pub(super) fn cannot_get_acks(&self, server: &ServerAddr, member: &Member) -> bool {
        // `may_have_writes` holds for every replica after a takeover: the previous executor may have repointed any of
        // them after its last write to the `MysqlFailover` record.
        let may = |addr: &ServerAddr, other: &Member| {
            self.durability.ackers.contains(addr) || other.changes.repointed || other.may_have_writes()
        };
        let runs = |(addr, other): &(&ServerAddr, &Member)| *addr != server && may(addr, other) && !other.link.stopped;
        let downstream = member.downstream.iter().filter(|addr| !self.members.contains_key(*addr)).count();
        let running = self.members.iter().filter(runs).count().saturating_add(downstream);
        let acks = self.policy.semi_sync.map_or(self.durability.wait_count, |spec| spec.acks);
        self.durability.wait_count > 0
            && !self.record.starts_alone
            && !self.accepts_loss()
            && u32::try_from(running).is_ok_and(|running| running < acks)
    }

    /// Checks whether the failover has become unnecessary: the old primary is writable with all its known transactions,
    /// and no server chosen earlier is writable or wrote transactions that the old primary lacks.
    fn failover_is_unnecessary(&self) -> bool {
        self.old.writable.as_ref().is_some_and(|old| self.has_known_transactions(old))
            && self.chosen_servers_unwritten()
    }

    /// Checks that no client can have written to any server that this recovery chose.
    ///
    /// For each such server, either the recovery never wrote to it, or it is confirmed read-only and no server has a
    /// transaction with its UUID that the old primary lacks. All servers are checked, because a commit that waits for
    /// an ACK is visible only on the semi-sync replicas.
    pub(super) fn chosen_servers_unwritten(&self) -> bool {
        if self.rolls_back_late() {
            return true;
        }
        let old = self.old.writable.as_ref().map(|old| &old.executed).or_else(|| self.old_set());
        let old = old.cloned().unwrap_or_default();
        let writable_at_takeover = self.forced.as_ref().and_then(|forced| forced.writable_at_takeover);
        let unwritten = |member: &Member| {
            let fresh = |probe: &&Observation| writable_at_takeover.is_some_and(|since| probe.began() >= since);
            let probe = member.probe.as_ref().filter(|probe| member.link.stopped || fresh(probe));
            probe.is_some_and(|probe| {
                let mut probes = self.members.values().filter_map(|other| other.probe.as_ref());
                let uuid = &probe.identity.uuid;
                let known = |probe: &Observation| old.contains(&probe.total().of_source(uuid));
                !probe.settings.writable() && probes.all(known)
            })
        };
        let unwritten = |member: &Member| !member.may_have_writes() || unwritten(member);
        self.chosen_servers().all(|addr| self.members.get(addr).is_some_and(unwritten))
    }

    /// Returns every server that this recovery has chosen, including the current choice.
    pub(super) fn chosen_servers(&self) -> impl Iterator<Item = &ServerAddr> {
        self.selection.rejected.keys().chain(&self.record.new_primary).chain(self.record.left())
    }

    pub(super) fn advance_fence(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        if let Some(server) = self.already_writable() {
            if self.booted_without_promoted_set(&server) {
                self.reject_new_primary(gate, "the server restarted writable and lacks transactions");
                return;
            }
            self.record.timings.writable.get_or_insert(gate.now.since_ms(self.clock.first_sign));
            // A switchover persists the fencing time late, so the `MysqlFailover` record may lack it.
            self.record.timings.fenced = self.record.timings.fenced.or(self.record.timings.chosen);
            self.correct_outdated_choice(&server);
            self.record.new_primary = Some(server);
            self.enter(Stage::Route, Phase::Promoting, gate);
            self.advance_routing(gate, effects);
            return;
        }
        if self.forced.is_none() && self.failover_is_unnecessary() && !self.epoch_write_is_waiting(gate.now) {
            let reason = "failover aborted: the old primary is writable again with all its transactions";
            self.abort(Phase::Failed, reason.to_owned(), gate, effects);
            return;
        }
        if !self.advance_forced_fencing(gate, effects) {
            return;
        }
        self.stop_remaining_receivers(gate, effects);
        let stopped = self.members.values().filter(|member| member.is_detached_from_old()).count();
        let waiting = self.members.keys().any(|addr| self.in_flight.contains_key(addr));
        let fenced = stopped > 0 && self.old_is_fenced() && self.unfenced_candidate().is_none();
        let grace_ms = if self.durability.wait_count == 0 { GRACE_ASYNC_MS } else { GRACE_MS };
        let waited = gate.now.since_ms(self.clock.stage_since) >= grace_ms;
        if fenced && (!waiting || waited) {
            if self.selection.is_due(stopped, gate.now) {
                let fenced = Some(self.elapsed(gate));
                match self.forced.as_mut().filter(|forced| forced.blocked_since.is_some() && !forced.dead) {
                    _ if self.selection.retry.is_some() => {}
                    Some(forced) => forced.detached_at = fenced,
                    None => self.record.timings.fenced = fenced,
                }
                self.select_candidate(gate, effects);
            }
        } else if !waiting && gate.now >= self.clock.retry_at {
            if waited && self.old_can_remain_primary(gate.now) {
                let reason = "the old primary is back with all its transactions and stays the primary, because too few \
                              replicas respond for a safe failover";
                self.abort(Phase::Failed, reason.to_owned(), gate, effects);
                return;
            }
            if waited && self.old_is_fenced() && self.roll_back_late("too few replicas respond", gate, effects) {
                return;
            }
            self.report_fence_blocked(stopped, gate, effects);
            self.stop_receivers(gate, effects);
        }
    }

    /// Returns the chosen server if it is already writable, for example because a previous executor promoted it.
    fn already_writable(&self) -> Option<ServerAddr> {
        let chosen = self.record.new_primary.as_ref()?;
        let member = self.members.get(chosen)?;
        let probe = member.probe.as_ref().filter(|_| member.link.stopped)?;
        let done = probe.channels.iter().all(|channel| !channel.applier_running && channel.drained(&probe.executed));
        (member.was_made_writable() && done && !self.selection.rejected.contains_key(chosen)).then(|| chosen.clone())
    }

    fn report_fence_blocked(&mut self, stopped: usize, gate: Gate, effects: &mut Vec<Effect>) {
        let needs = self.durability.fence_needs().max(1);
        let lost = stopped.saturating_sub(self.quorum_members().len());
        let hint = match gate.now.since_ms(self.clock.stage_since) {
            ..GONE_HINT_MS => "",
            _ => "; only if they are lost for good, use `kubectl baton failover --gone`",
        };
        let reason = match self.unfenced_candidate() {
            Some(open) => format!(
                "{open} was being promoted and may be writable; no other server can be promoted until it responds"
            ),
            None if lost > 0 => format!(
                "fencing the old primary requires stopping replication on {needs} replicas; {stopped} are stopped, but \
                 {lost} of them lost data, so confirmed writes may be missing"
            ),
            None => format!(
                "{stopped} of the {needs} replicas needed to fence the old primary have stopped replicating; Baton \
                 waits for the others{hint}"
            ),
        };
        let reason = match self.old_lost_transactions() {
            true => format!("{reason}; old primary {} is back but has lost transactions", self.record.old_primary),
            false => reason,
        };
        if gate.now.since_ms(self.clock.stage_since) >= ACTION_MS {
            self.mark_blocked(&reason, effects);
        }
    }

    /// Returns the replicas that no longer receive from the old primary, each with a probe taken after it stopped
    /// receiving.
    pub(super) fn stopped_replicas(&self) -> BTreeMap<ServerAddr, Observation> {
        let stopped = self.members.iter().filter(|(_, member)| member.is_detached_from_old());
        stopped.filter_map(|(addr, member)| Some((addr.clone(), member.probe.clone()?))).collect()
    }

    /// Checks whether the old primary can confirm no more commits.
    ///
    /// For a dead primary, the quorum of stopped replicas suffices. One that may be alive must be fenced directly,
    /// unless the quorum is stopped and semi-sync is lossless.
    pub(super) fn old_is_fenced(&self) -> bool {
        let quorum = self.has_fencing_quorum();
        match &self.forced {
            None => quorum,
            Some(_) if !holds(Rule::ForcedProof) => true,
            Some(forced) => self.old.fenced || quorum && (forced.dead || self.durability.lossless),
        }
    }

    /// Checks whether the epoch write is waiting for an ACK on the chosen server, for at most `EPOCH_PENDING_MAX_MS`.
    ///
    /// An unreachable replica may already have that transaction. Neither it nor the chosen server could then replicate
    /// from the old primary.
    pub(super) fn epoch_write_is_waiting(&self, now: Mono) -> bool {
        let Some(chosen) = &self.record.new_primary else { return false };
        let source = self.members.get(chosen).and_then(|member| member.probe.as_ref()?.semi_sync.source.as_ref());
        // A blocked applier also counts as a waiting session (M10), so require an applied relay log.
        let waits = source.is_some_and(|source| source.waiting > 0) && self.drained(chosen);
        waits && now.since_ms(self.clock.stage_since) < EPOCH_PENDING_MAX_MS
    }

    /// Stops, without the retry delay, the replicas that were only probed so far, and those that replicate from a
    /// chosen server that failed to respond.
    fn stop_remaining_receivers(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        let chosen = self.record.new_primary.as_ref().and_then(|addr| self.members.get(addr));
        let left =
            chosen.is_some_and(|member| !member.link.stopped && member.error.is_some()) && self.revoke_exemptions();
        let not_yet_tried = |(addr, member): (&ServerAddr, &Member)| {
            !member.is_detached_from_old() && member.error.is_none() && !self.in_flight.contains_key(addr)
        };
        if left || self.members.iter().any(not_yet_tried) {
            self.stop_receivers(gate, effects);
        }
    }

    /// Marks the replicas of the previously chosen server as still to be stopped, unless `chosen` is that same server
    /// and needs no catch-up. Returns whether there are any; they must stop before the choice takes effect.
    pub(super) fn revoke_exemptions_if_choice_changed(&mut self, chosen: Option<&Chosen>) -> bool {
        let Some(before) = &self.record.new_primary else { return false };
        let same = chosen.is_some_and(|chosen| chosen.server == *before && chosen.catch_up.is_none());
        !same && self.revoke_exemptions()
    }

    fn revoke_exemptions(&mut self) -> bool {
        let mut following = self.members.values_mut().filter(|member| member.is_exempt()).peekable();
        let any = following.peek().is_some();
        following.for_each(Member::mark_for_stop);
        any
    }
}

fn is_connecting(member: &Member) -> bool {
    let is_connecting = |channel: &Channel| channel.receiver == Receiver::Connecting;
    member.probe.as_ref().is_some_and(|probe| probe.channels.iter().all(is_connecting))
}
