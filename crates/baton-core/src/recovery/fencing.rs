//! Fencing and candidate selection: stops the replicas' receivers, proves that the old primary can confirm no more
//! commits, and compares the replicas' GTID sets.

use std::collections::BTreeMap;

use super::{
    Outcome, Phase, Recovery, StepRecord, Verdict,
    machine::{ACTION_MS, Effect, Gate, Machine, RETRY_MS},
    member::Member,
    stage::{Stage, Winner},
};
use crate::{
    candidate::{Ballot, Chosen, NoCandidate},
    gtid::GtidSet,
    id::ServerAddr,
    observation::{Channel, Observation, Receiver},
    rules::{Rule, holds},
    step::Action,
};

/// Time to wait for replicas that the fencing quorum does not need, in milliseconds.
const GRACE_MS: u64 = 300;
/// Time to wait for slow replicas without semi-sync, in milliseconds. It is longer because any replica may be the only
/// one with the latest transactions.
const GRACE_ASYNC_MS: u64 = 1000;
/// Time to wait for receivers to stop when a live old primary is fenced directly and needs no quorum, in milliseconds.
const STOP_MS: u64 = 3000;
/// Maximum length of a GTID set quoted in a message, in bytes. For a longer set, the message gives the number of
/// transactions.
const NAMED_LEN_MAX: usize = 1000;

impl Machine {
    pub(super) fn enter_fencing(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        self.enter(Stage::Fence, Phase::Fencing, gate);
        self.winner = Winner::Drain;
        self.members.values_mut().for_each(Member::begin_again);
        // Always stop a server that was chosen earlier and replaced, to find out which transactions it wrote itself.
        for before in self.record.left() {
            self.members.get_mut(before).into_iter().for_each(|member| member.may_stay = false);
        }
        if !self.record.cause.hands_over() {
            self.withdraw(gate, effects);
        }
        if !self.enter_forcing(gate, effects) {
            self.stop_receivers(gate, effects);
        }
    }

    /// Removes the old primary from routing, unless a switchover has not blocked its writes yet.
    pub(super) fn withdraw(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        if !self.withdrawn && !self.routing && gate.now >= self.route_at && !self.still_serves() {
            self.routing = true;
            effects.push(Effect::Route(None));
        }
    }

    /// Checks that no client is routed to a server that was chosen earlier. Its endpoint must be removed before it is
    /// fenced (safety.md, "Failing over", 6).
    pub(super) fn led_away(&self) -> bool {
        self.withdrawn || self.stage == Stage::Complete
    }

    /// Returns to the fencing stage, which stops running receivers and repeats candidate selection.
    pub(super) fn back_to_fence(&mut self, gate: Gate) {
        self.enter(Stage::Fence, Phase::Fencing, gate);
        self.winner = Winner::Drain;
    }

    /// Returns from promotion to the fencing stage, unless the chosen server may already have been made writable.
    pub(super) fn fence_again(&mut self, gate: Gate) {
        let chosen = self.record.new_primary.as_ref().and_then(|addr| self.members.get(addr));
        if self.stage == Stage::Promote && !chosen.is_some_and(|member| member.opened) {
            self.back_to_fence(gate);
        }
    }

    pub(super) fn stop_receivers(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        if !holds(Rule::Connecting) {
            self.members.values_mut().for_each(|member| member.stopped |= connects(member));
        }
        let may_fence = |addr: &ServerAddr| self.rejected.contains_key(addr) && self.led_away();
        let due = |(addr, member): (&ServerAddr, &Member)| match member.left_old() {
            false => Some((addr.clone(), self.leave_old(addr, member, gate))),
            true => (may_fence(addr) && member.open()).then(|| (addr.clone(), (Action::Fence, ACTION_MS))),
        };
        let due: Vec<_> = self.members.iter().filter_map(due).collect();
        for (addr, (action, budget_ms)) in due {
            self.act(gate, &addr, action, budget_ms, effects);
        }
        self.retry_at = gate.now.plus_ms(RETRY_MS);
    }

    /// Retries stopping the receivers once the retry delay has passed. The delay avoids a busy loop against a server
    /// that fails immediately.
    pub(super) fn stop_again(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        if gate.now >= self.retry_at {
            self.stop_receivers(gate, effects);
        }
    }

    /// Checks whether the stopped replicas form the fencing quorum: the old primary can confirm no more commits, and
    /// they have every commit that it confirmed. Only lossless semi-sync gives that guarantee. With asynchronous
    /// replication the quorum is empty, so the result is always true.
    pub(super) fn fenced(&self) -> bool {
        self.durability.fenced_by(self.vouching().into_iter())
    }

    /// Returns the stopped replicas that count toward the fencing quorum. One that lost data counts only if the stopped
    /// replicas together have everything that it may have lost.
    pub(super) fn vouching(&self) -> Vec<&ServerAddr> {
        let stopped = || self.members.iter().filter(|(_, member)| member.left_old());
        if stopped().all(|(_, member)| member.forgot.is_none()) {
            return stopped().map(|(addr, _)| addr).collect();
        }
        let seen = stopped().filter_map(|(_, member)| member.seen.as_ref());
        let all = seen.fold(GtidSet::default(), |all, seen| all.union(&seen.total()));
        let old = [self.record.old_primary_set.as_ref(), self.old.as_ref().map(|old| &old.executed)];
        let nobody = all.is_empty() && old.into_iter().flatten().all(GtidSet::is_empty);
        let vouches = |member: &Member| nobody || member.forgot.as_ref().is_none_or(|forgot| forgot.made_good(&all));
        stopped().filter(|(_, member)| vouches(member)).map(|(addr, _)| addr).collect()
    }

    /// Returns a server that this recovery may have made writable, and that may still confirm commits. No other server
    /// may be chosen while there is one (I3).
    ///
    /// Without semi-sync, only a response from that server or a refused connection proves that it confirms nothing.
    fn unguarded(&self) -> Option<&ServerAddr> {
        let may = |(addr, member): &(&ServerAddr, &Member)| {
            let silent = member.opened && !member.stopped && !member.gone && !self.waits_in_vain(addr, member);
            silent && holds(Rule::SilentWinner) || member.stopped && member.open() && self.rejected.contains_key(*addr)
        };
        self.members.iter().find(may).map(|(addr, _)| addr)
    }

    /// Checks whether commits on `opened`, a server that may have been made writable, need more ACKs than the replicas
    /// that are still running can send. Fencing the old primary does not prove this, because other replicas may send
    /// ACKs to `opened`.
    fn waits_in_vain(&self, opened: &ServerAddr, member: &Member) -> bool {
        // `begun` is set on every replica after a takeover: the previous executor may have repointed any of them after
        // its last write to the record.
        let may =
            |addr: &ServerAddr, other: &Member| self.durability.ackers.contains(addr) || other.moved || other.begun;
        let runs = |(addr, other): &(&ServerAddr, &Member)| *addr != opened && may(addr, other) && !other.stopped;
        let below = member.below.iter().filter(|addr| !self.members.contains_key(*addr)).count();
        let running = self.members.iter().filter(runs).count().saturating_add(below);
        let acks = self.policy.semi_sync.map_or(self.durability.wait_count, |wish| wish.acks);
        self.durability.wait_count > 0
            && !self.accepts_loss()
            && u32::try_from(running).is_ok_and(|running| running < acks)
    }

    /// Checks whether the failover has become unnecessary: the old primary is writable with all its known transactions,
    /// and no server chosen earlier is writable or wrote transactions that the old primary lacks.
    fn needless(&self) -> bool {
        self.old_lives.as_ref().is_some_and(|old| self.is_whole(old)) && self.untouched()
    }

    /// Checks whether the old primary came back during fencing without some transactions that it had. Its clients would
    /// not see commits that were confirmed to them.
    pub(super) fn old_lacks_some(&self) -> bool {
        let back = self.old_lives.as_ref().or(self.shortage.old.as_ref());
        self.stage == Stage::Fence && self.force.is_none() && back.is_some_and(|old| !self.is_whole(old))
    }

    /// Checks that no client can have written to any server that this recovery chose.
    ///
    /// For each such server, either the recovery never wrote to it, or it is confirmed read-only and no server has a
    /// transaction with its UUID that the old primary lacks. All servers are checked, because a commit that waits for
    /// an ACK is visible only on the semi-sync replicas.
    pub(super) fn untouched(&self) -> bool {
        let old = self.old_lives.as_ref().map(|old| &old.executed).or_else(|| self.old_set());
        let old = old.cloned().unwrap_or_default();
        let given_back = self.force.as_ref().and_then(|force| force.given_back);
        let untouched = |member: &Member| {
            let told = |seen: &&Observation| given_back.is_some_and(|since| seen.began() >= since);
            let seen = member.seen.as_ref().filter(|seen| member.stopped || told(seen));
            seen.is_some_and(|seen| {
                let mut looks = self.members.values().filter_map(|other| other.seen.as_ref());
                let uuid = &seen.identity.uuid;
                let known = |look: &Observation| old.contains(&look.total().of_source(uuid));
                !seen.settings.writable() && looks.all(known)
            })
        };
        let untouched = |member: &Member| !member.begun || untouched(member);
        self.chosen_before().all(|addr| self.members.get(addr).is_some_and(untouched))
    }

    /// Returns every server that this recovery has chosen, including the current choice.
    pub(super) fn chosen_before(&self) -> impl Iterator<Item = &ServerAddr> {
        self.rejected.keys().chain(&self.record.new_primary).chain(self.record.left())
    }

    pub(super) fn advance_fence(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        if let Some(server) = self.already_writable() {
            self.record.timings.writable.get_or_insert(gate.now.since_ms(self.first_sign));
            // A switchover persists the fencing time late, so the record may lack it.
            self.record.timings.fenced = self.record.timings.fenced.or(self.record.timings.chosen);
            self.record.new_primary = Some(server);
            self.enter(Stage::Route, Phase::Promoting, gate);
            self.advance_routing(gate, effects);
            return;
        }
        if self.force.is_none() && self.needless() && !self.epoch_waits(gate.now) {
            self.give_up(Phase::Failed, "the old primary answers again".to_owned(), gate, effects);
            return;
        }
        if !self.advance_forcing(gate, effects) {
            return;
        }
        self.stop_the_rest(gate, effects);
        let stopped = self.members.values().filter(|member| member.left_old()).count();
        let waiting = self.members.keys().any(|addr| self.busy.contains_key(addr));
        let fenced = stopped > 0 && self.fence_holds() && self.unguarded().is_none();
        let grace_ms = if self.durability.wait_count == 0 { GRACE_ASYNC_MS } else { GRACE_MS };
        let waited = gate.now.since_ms(self.stage_since) >= grace_ms;
        if fenced && (!waiting || waited) {
            if self.shortage.choice_due(stopped, gate.now) {
                let fenced = Some(self.elapsed(gate));
                match self.force.as_mut().filter(|force| force.blocked_since.is_some() && !force.dead) {
                    _ if self.shortage.tried.is_some() => {}
                    Some(force) => force.left_at = fenced,
                    None => self.record.timings.fenced = fenced,
                }
                self.choose(gate, effects);
            }
        } else if !waiting && gate.now >= self.retry_at {
            if waited && self.old_can_go_on(gate.now) {
                let reason = "the old primary is back with everything, and too few replicas are left to replace it";
                self.give_up(Phase::Failed, reason.to_owned(), gate, effects);
                return;
            }
            self.blocked(stopped, gate, effects);
            self.stop_receivers(gate, effects);
        }
    }

    /// Returns the chosen server if it is already writable, for example because a previous executor promoted it.
    fn already_writable(&self) -> Option<ServerAddr> {
        let chosen = self.record.new_primary.as_ref()?;
        let member = self.members.get(chosen)?;
        let seen = member.seen.as_ref().filter(|_| member.stopped)?;
        let done = seen.channels.iter().all(|channel| !channel.applier_running && channel.drained(&seen.executed));
        (member.open() && done && !self.rejected.contains_key(chosen)).then(|| chosen.clone())
    }

    fn blocked(&mut self, stopped: usize, gate: Gate, effects: &mut Vec<Effect>) {
        let needs = self.durability.fence_needs().max(1);
        let lost = stopped.saturating_sub(self.vouching().len());
        let reason = match self.unguarded() {
            Some(open) => format!("{open} was to become the primary and may accept writes: it must answer"),
            None if lost > 0 => format!(
                "of the {needs} replicas that must be stopped to fence the old primary {stopped} answer, and \
                 {lost} of them lost data: what those acknowledged may be nowhere else"
            ),
            None => format!("{stopped} of the {needs} replicas that must be stopped to fence the old primary answer"),
        };
        let reason = match self.old_lacks_some() {
            true => format!("{reason}; {} is back and lacks transactions that it had", self.record.old_primary),
            false => reason,
        };
        if gate.now.since_ms(self.stage_since) >= ACTION_MS {
            self.mark_blocked(&reason, effects);
        }
    }

    /// Returns the replicas that no longer receive from the old primary, each with a probe taken after it stopped
    /// receiving.
    pub(super) fn stopped(&self) -> BTreeMap<ServerAddr, Observation> {
        let stopped = self.members.iter().filter(|(_, member)| member.left_old());
        stopped.filter_map(|(addr, member)| Some((addr.clone(), member.seen.clone()?))).collect()
    }

    fn choose(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        self.record.phase = Phase::Choosing;
        let replicas = self.stopped();
        let unreachable =
            |member: &Member| member.error.clone().unwrap_or_else(|| "it did not answer in time".to_owned());
        let absent = self.members.iter().filter(|(addr, _)| !replicas.contains_key(*addr));
        let absent: BTreeMap<_, _> = absent.map(|(addr, member)| (addr.clone(), unreachable(member))).collect();
        let seen = self.chosen_before().filter_map(|addr| self.members.get(addr)?.seen.as_ref());
        // After a takeover, this executor may never have probed a chosen server that has since failed. Its UUID is in
        // the record.
        let known = self.chosen_before().filter_map(|addr| self.record.server_uuids.get(addr));
        let chosen_before = seen.map(|seen| &seen.identity.uuid).chain(known).cloned().collect();
        let (old, lossless) = self.old_known();
        let known_uuid = self.record.old_primary_uuid.as_deref();
        let mut trial = None;
        // Each candidate is tried on a clone of the machine. Without semi-sync no commit can hang, so skip the clone.
        let waits = self.record.wait_count > 0;
        let hangs = |chosen: &Chosen| {
            if !waits {
                return false;
            }
            let trial = trial.get_or_insert_with(|| self.clone());
            let (server, set) = (Some(chosen.server.clone()), Some(chosen.set.clone()));
            (trial.record.new_primary, trial.record.promoted_set) = (server, set);
            trial.would_hang()
        };
        let ballot = Ballot {
            old_primary: &self.record.old_primary,
            old_uuid: known_uuid.or(old.map(|seen| seen.identity.uuid.as_str())),
            old,
            old_set: self.old_set(),
            replicas: &replicas,
            absent: &absent,
            rejected: &self.rejected,
            chosen_before: &chosen_before,
            wanted: self.wanted(gate),
            policy: &self.policy,
            semi_sync: self.durability.wait_count > 0 || self.policy.semi_sync.is_some(),
            lossless,
        };
        let (decision, hang) = self.decide(&ballot, hangs);
        self.record.candidates = decision.candidates;
        if self.leaves_followers(decision.outcome.as_ref().ok()) {
            self.stop_receivers(gate, effects);
            return;
        }
        match decision.outcome {
            Ok(_) if hang => self.lack_ackers(gate, effects),
            // All semi-sync replicas were declared gone, so any other replica may be the most advanced. Wait for those
            // that are still stopping.
            Ok(_) if waits && self.durability.fence_needs() == 0 && self.somebody_stops(gate) => {
                self.stop_again(gate, effects);
            }
            Ok(chosen) => self.promote(chosen, gate, effects),
            Err(NoCandidate::Unfit(wanted, _)) if self.still_stops(gate, &wanted) => self.stop_again(gate, effects),
            // Keep waiting instead of aborting: a replica with the needed transactions may come back.
            Err(NoCandidate::NobodyAnswers) => {}
            Err(_) if self.force.is_none() && self.spare_returned() => self.choose(gate, effects),
            Err(reason) => {
                let reason = format!("{reason}{}", self.out_of_reach(&reason, &replicas));
                self.give_up(Phase::Refused, reason, gate, effects);
            }
        }
    }

    /// Gives a second chance to each server whose promotion failed and that responds again, because it may be the only
    /// one with every transaction. Returns whether there was such a server.
    fn spare_returned(&mut self) -> bool {
        let before = self.rejected.len();
        for (addr, member) in self.members.iter_mut().filter(|(_, member)| member.stopped && !member.spared) {
            member.spared = self.rejected.remove(addr).is_some();
        }
        self.rejected.len() < before
    }

    /// Returns a message suffix that names the transactions which prevent any promotion.
    fn out_of_reach(&self, why: &NoCandidate, replicas: &BTreeMap<ServerAddr, Observation>) -> String {
        let sets = |of: fn(&Observation) -> GtidSet, eligible: bool| {
            let excluded = |addr: &ServerAddr| {
                let mut judged = self.record.candidates.iter();
                judged.any(|judged| judged.server == *addr && judged.verdict == Verdict::Excluded)
            };
            let sets = replicas.iter().filter(|(addr, _)| !eligible || !excluded(addr)).map(|(_, seen)| of(seen));
            sets.fold(GtidSet::default(), |all, set| all.union(&set))
        };
        let all = sets(Observation::total, false);
        let (missing, where_not) = match why {
            NoCandidate::WouldLose(_) => (all.subtract(&sets(Observation::total, true)), "on no server that can be"),
            NoCandidate::NobodyEligible => (
                all.subtract(&sets(|seen| seen.executed.clone(), false)),
                "in relay logs alone, of servers that cannot be",
            ),
            _ => return String::new(),
        };
        if missing.is_empty() {
            return String::new();
        }
        let named = missing.to_string();
        let named = if named.len() <= NAMED_LEN_MAX { named } else { format!("{} transactions", missing.count()) };
        format!("; {where_not} promoted: {named}")
    }

    /// Checks whether to keep waiting for a replica's receiver to stop, which can take a second or two. Applies only if
    /// the old primary may be alive. The failover of a dead primary waits for the fencing quorum anyway.
    fn still_stops(&self, gate: Gate, replica: &ServerAddr) -> bool {
        let early = self.force.is_some() && gate.now.since_ms(self.stage_since) < STOP_MS;
        let gone = self.durability.gone.contains(replica);
        early && !gone && self.members.get(replica).is_some_and(|member| !member.left_old() && !member.gone)
    }

    pub(super) fn somebody_stops(&self, gate: Gate) -> bool {
        self.members.keys().any(|addr| self.still_stops(gate, addr))
    }

    fn promote(&mut self, chosen: Chosen, gate: Gate, effects: &mut Vec<Effect>) {
        if let Some(before) = self.record.new_primary.take().filter(|before| *before != chosen.server) {
            self.record.steps.insert(0, left_for_another(before, self.elapsed(gate)));
        }
        self.note_uuid(&chosen.server);
        self.record.new_primary = Some(chosen.server);
        self.record.promoted_set = Some(chosen.set);
        self.record.lost = Some(chosen.loss);
        self.record.timings.chosen = Some(self.elapsed(gate));
        (self.catch_up, self.shortage.tried) = (chosen.catch_up, None);
        self.record.message = String::new();
        self.enter_promotion(gate, effects);
    }
}

fn connects(member: &Member) -> bool {
    let connects = |channel: &Channel| channel.receiver == Receiver::Connecting;
    member.seen.as_ref().is_some_and(|seen| seen.channels.iter().all(connects))
}

fn left_for_another(server: ServerAddr, started_ms: u64) -> StepRecord {
    let outcome = Outcome::Failed("another server was chosen after it".to_owned());
    StepRecord { step: Recovery::LEFT.to_owned(), server, started_ms, took_ms: 0, outcome }
}
