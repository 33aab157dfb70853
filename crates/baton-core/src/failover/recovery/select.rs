//! Candidate selection after fencing: compares the stopped replicas, and then promotes one, waits, or refuses.
//!
//! If too few semi-sync replicas remain for any new primary to commit, no server is promoted, because its pending epoch
//! row would keep it from replicating from the old primary again. If the old primary comes back with every transaction
//! in the meantime, it remains the primary.

use std::collections::BTreeMap;

use super::{
    Outcome, Phase, Recovery, StepRecord, Verdict,
    machine::{ACTION_MS, Effect, Gate, Machine},
    member::Member,
    old_primary::PROBE_AGE_MAX_MS,
};
use crate::{
    failover::candidate::{Chosen, Decision, NoCandidate, SelectionInput, decide_acked},
    model::{
        action::Action, gtid::GtidSet, id::ServerAddr, observation::Observation, policy::ReadOnlyPrimary, time::Mono,
    },
};

/// Interval at which candidate selection is retried while nothing changes, in milliseconds.
const RESELECT_MS: u64 = 1000;
/// Time to wait for a failed requested candidate before choosing a server that lacks some of its transactions, in
/// milliseconds.
const CANDIDATE_WAIT_MS: u64 = 30_000;
/// Time to wait for receivers to stop when a live old primary is fenced directly and needs no quorum, in milliseconds.
const STOP_MS: u64 = 3000;
/// Maximum length of a GTID set quoted in a message, in bytes. For a longer set, the message gives the number of
/// transactions.
const QUOTED_SET_LEN_MAX: usize = 1000;
const FILTERED_REASON: &str = "replication is filtered, and the replica sends no semi-sync ACKs";

/// State that candidate selection keeps between attempts.
#[derive(Debug, Clone, Default)]
pub(super) struct Selection {
    /// Servers whose promotion failed, with the reason.
    pub(super) rejected: BTreeMap<ServerAddr, String>,
    /// Set while too few semi-sync replicas remain. Holds the number of stopped replicas at the last selection, and the
    /// time of the next one.
    pub(super) retry: Option<(usize, Mono)>,
    /// The record's choice was made by an earlier executor.
    pub(super) inherited: bool,
    /// Adoptions of Baton's own transactions that need no further attempt, with the server that ran each.
    pub(super) adoptions: Vec<(ServerAddr, Action)>,
    /// Earliest time of the next step of an adoption.
    pub(super) adopt_at: Mono,
}

impl Selection {
    /// Checks whether to run candidate selection: it has not failed yet, the number of stopped replicas has changed, or
    /// the retry time has come.
    pub(super) fn is_due(&self, stopped: usize, now: Mono) -> bool {
        self.retry.is_none_or(|(before, until)| stopped != before || now >= until)
    }
}

impl Machine {
    pub(super) fn select_candidate(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        if self.roll_back_overdue_switchover(gate, effects) {
            return;
        }
        self.record.phase = Phase::Choosing;
        self.readmit_servers_with_epoch_row();
        let replicas = self.stopped_replicas();
        let unreachable = |member: &Member| member.error_message().unwrap_or_else(|| "no response in time".to_owned());
        let absent = self.members.iter().filter(|(addr, _)| !replicas.contains_key(*addr));
        let absent: BTreeMap<_, _> = absent.map(|(addr, member)| (addr.clone(), unreachable(member))).collect();
        let probes = self.chosen_servers().filter_map(|addr| self.members.get(addr)?.probe.as_ref());
        // After a takeover, this executor may never have probed a chosen server that has since failed. Its UUID is in
        // the `MysqlFailover` record.
        let known = self.chosen_servers().filter_map(|addr| self.record.server_uuids.get(addr));
        let chosen_before = probes.map(|probe| &probe.identity.uuid).chain(known).cloned().collect();
        let (old, lossless) = self.old_probe_for_selection();
        let known_uuid = self.record.old_primary_uuid.as_deref();
        let mut trial = None;
        // Each candidate is tried on a copy of the state machine. Without semi-sync no commit can hang, so skip the
        // copy.
        let waits = self.record.wait_count > 0;
        let hangs = |chosen: &Chosen| {
            if !waits {
                return false;
            }
            let trial = trial.get_or_insert_with(|| self.clone());
            let (server, set) = (Some(chosen.server.clone()), Some(chosen.set.clone()));
            (trial.record.new_primary, trial.record.promoted_set) = (server, set);
            trial.commits_would_hang()
        };
        let input = SelectionInput {
            old_primary: &self.record.old_primary,
            old_uuid: known_uuid.or(old.map(|probe| probe.identity.uuid.as_str())),
            old,
            old_set: self.old_set(),
            required_set: self.record.required_set.as_ref(),
            replicas: &replicas,
            absent: &absent,
            rejected: &self.selection.rejected,
            chosen_before: &chosen_before,
            wanted: self.required_candidate(gate),
            policy: &self.policy,
            semi_sync: self.durability.wait_count > 0 || self.policy.semi_sync.is_some(),
            lossless,
        };
        let (decision, hang) = self.run_selection(&input, hangs);
        self.record.candidates = decision.candidates;
        if self.revoke_exemptions_if_choice_changed(decision.outcome.as_ref().ok()) {
            self.stop_receivers(gate, effects);
            return;
        }
        self.conclude_selection((decision.outcome, hang), &replicas, gate, effects);
    }

    /// Acts on the outcome of candidate selection. `hang` is whether commits on the chosen server would lack ACKs.
    fn conclude_selection(
        &mut self,
        (outcome, hang): (Result<Chosen, NoCandidate>, bool),
        replicas: &BTreeMap<ServerAddr, Observation>,
        gate: Gate,
        effects: &mut Vec<Effect>,
    ) {
        let waits = self.record.wait_count > 0;
        // Before the point of no return, a live old primary is better kept than another attempt awaited.
        let retries = self.forced.is_none() || self.past_point_of_no_return();
        match outcome {
            Ok(_) if hang && retries && self.grant_second_chances() => self.select_candidate(gate, effects),
            Ok(_) if hang => self.handle_ack_shortage(gate, effects),
            // All semi-sync replicas were declared gone, so any other replica may be the most advanced. Wait for those
            // that are still stopping.
            Ok(_) if waits && self.durability.fence_needs() == 0 && self.any_still_stopping(gate) => {
                self.retry_stop_receivers(gate, effects);
            }
            Ok(chosen) if self.reveal_epoch_rows(Some(&chosen.server), gate, effects) => {}
            Ok(chosen) => self.accept_choice(chosen, gate, effects),
            Err(NoCandidate::Unfit(wanted, _)) if self.is_still_stopping(gate, &wanted) => {
                self.retry_stop_receivers(gate, effects)
            }
            // Keep waiting instead of aborting: a replica with the needed transactions may come back.
            Err(NoCandidate::NobodyAnswers) => {}
            Err(_) if retries && self.grant_second_chances() => self.select_candidate(gate, effects),
            Err(NoCandidate::SplitBrain(..) | NoCandidate::WouldLose(_)) if self.share_epoch_rows(gate, effects) => {}
            Err(reason) => {
                let reason = format!("{reason}{}", self.describe_stranded_transactions(&reason, replicas));
                self.abort(Phase::Refused, reason, gate, effects);
            }
        }
    }

    /// Runs [`decide_acked`], and repeats it without the filtered replicas if only their unconfirmed transactions
    /// prevent a choice.
    ///
    /// No server can catch up from a filtered replica, because it lacks the rows that its filters dropped. If it sends
    /// no semi-sync ACKs, and the stopped semi-sync replicas have every confirmed commit, its additional transactions
    /// were never confirmed. It then counts as a replica that does not respond.
    pub(super) fn run_selection(
        &self,
        input: &SelectionInput<'_>,
        mut hangs: impl FnMut(&Chosen) -> bool,
    ) -> (Decision, bool) {
        let first = decide_acked(input, &mut hangs);
        // A replica that lost its relay log counts toward the quorum if another replica has what it lost. That could be
        // the filtered replica, so require that none lost data.
        let intact = self.members.values().all(|member| member.forgot.is_none());
        let proven =
            intact && self.durability.lossless && self.durability.fence_needs() > 0 && self.has_fencing_quorum();
        if !proven || !matches!(first.0.outcome, Err(NoCandidate::WouldLose(_))) {
            return first;
        }
        let ignorable = |(addr, probe): &(ServerAddr, Observation)| {
            let acknowledges = self.durability.ackers.contains(addr) || probe.semi_sync.acknowledges();
            // A writable server must stay among the candidates, so that no second server is made writable beside it.
            !acknowledges && !probe.settings.writable() && probe.channels.iter().any(|channel| channel.filtered)
        };
        let (ignored, replicas): (BTreeMap<_, _>, _) = input.replicas.clone().into_iter().partition(ignorable);
        let mut absent = input.absent.clone();
        absent.extend(ignored.into_keys().map(|addr| (addr, FILTERED_REASON.to_owned())));
        let second = decide_acked(&SelectionInput { replicas: &replicas, absent: &absent, ..*input }, hangs);
        if second.0.outcome.is_ok() { second } else { first }
    }

    /// Returns the requested candidate as long as it is the only server that may be chosen.
    ///
    /// The restriction is lifted if the candidate fails after the point of no return. That happens immediately if
    /// another replica has all its transactions, and otherwise after `CANDIDATE_WAIT_MS`, subject to the data loss
    /// policy.
    fn required_candidate(&self, gate: Gate) -> Option<&ServerAddr> {
        let wanted = self.record.candidate.as_ref()?;
        let forward = || {
            if self.record.cause.is_switchover() {
                self.past_point_of_no_return()
            } else {
                !self.chosen_servers_unwritten()
            }
        };
        let timed_out = || gate.now.since_ms(self.clock.stage_since) >= CANDIDATE_WAIT_MS;
        // Failed promotions are not persisted, so after a takeover an unresponsive candidate also counts as failed.
        let silent = |member: &Member| !member.link.stopped && member.error.is_some();
        let failed = self.selection.rejected.contains_key(wanted) || self.members.get(wanted).is_some_and(silent);
        let replaced = failed && forward() && (timed_out() || self.has_equivalent_replica());
        let left = self.record.left().any(|left| left == wanted);
        (!replaced && !left).then_some(wanted)
    }

    /// Checks whether a stopped replica that was not rejected has every transaction of the chosen server.
    fn has_equivalent_replica(&self) -> bool {
        let Some(set) = &self.record.promoted_set else { return false };
        let fit = self
            .members
            .iter()
            .filter(|(addr, member)| member.link.stopped && !self.selection.rejected.contains_key(*addr));
        fit.filter_map(|(_, member)| member.probe.as_ref()).any(|probe| probe.total().contains(set))
    }

    /// Gives a second chance to each server whose promotion failed and that responds again, because it may be the only
    /// one with every transaction. A failure whose cause may pass does not use that chance up. Returns whether there
    /// was such a server.
    fn grant_second_chances(&mut self) -> bool {
        let before = self.selection.rejected.len();
        for (addr, member) in self.members.iter_mut().filter(|(_, member)| member.link.stopped && !member.last_chance) {
            member.last_chance = self.selection.rejected.remove(addr).is_some() && !member.retriable;
        }
        self.selection.rejected.len() < before
    }

    /// Makes a server eligible again if it responds, may have the epoch row, and failed for a cause that may pass. Any
    /// other choice would leave that row behind.
    fn readmit_servers_with_epoch_row(&mut self) {
        let readmitted = |member: &Member| member.link.stopped && member.retriable && member.epoch_sent();
        self.selection.rejected.retain(|addr, _| !self.members.get(addr).is_some_and(readmitted));
    }

    /// Returns a message suffix that names the transactions which prevent any promotion.
    fn describe_stranded_transactions(
        &self,
        why: &NoCandidate,
        replicas: &BTreeMap<ServerAddr, Observation>,
    ) -> String {
        let sets = |of: fn(&Observation) -> GtidSet, eligible: bool| {
            let excluded = |addr: &ServerAddr| {
                let mut evaluated = self.record.candidates.iter();
                evaluated.any(|evaluated| evaluated.server == *addr && evaluated.verdict == Verdict::Excluded)
            };
            let sets = replicas.iter().filter(|(addr, _)| !eligible || !excluded(addr)).map(|(_, probe)| of(probe));
            sets.fold(GtidSet::default(), |all, set| all.union(&set))
        };
        let all = sets(Observation::total, false);
        let (missing, label) = match why {
            NoCandidate::WouldLose(_) | NoCandidate::OldLoss(_) => {
                (all.subtract(&sets(Observation::total, true)), "transactions missing on every promotable replica")
            }
            NoCandidate::NobodyEligible => (
                all.subtract(&sets(|probe| probe.executed.clone(), false)),
                "unapplied transactions in the relay logs of excluded replicas",
            ),
            _ => return String::new(),
        };
        if missing.is_empty() {
            return String::new();
        }
        let named = missing.to_string();
        let named = if named.len() <= QUOTED_SET_LEN_MAX { named } else { format!("{} transactions", missing.count()) };
        format!("; {label}: {named}")
    }

    /// Checks whether to keep waiting for a replica's receiver to stop, which can take a second or two. Applies only if
    /// the old primary may be alive. The failover of a dead primary waits for the fencing quorum anyway.
    fn is_still_stopping(&self, gate: Gate, replica: &ServerAddr) -> bool {
        let early = self.forced.is_some() && gate.now.since_ms(self.clock.stage_since) < STOP_MS;
        let gone = self.durability.gone.contains(replica);
        early
            && !gone
            && self.members.get(replica).is_some_and(|member| !member.is_detached_from_old() && !member.is_down())
    }

    fn any_still_stopping(&self, gate: Gate) -> bool {
        self.members.keys().any(|addr| self.is_still_stopping(gate, addr))
    }

    fn accept_choice(&mut self, chosen: Chosen, gate: Gate, effects: &mut Vec<Effect>) {
        if let Some(before) = self.record.new_primary.take().filter(|before| *before != chosen.server) {
            self.record.steps.insert(0, replaced_choice_step(before, self.elapsed(gate)));
        }
        self.note_uuid(&chosen.server);
        self.record.new_primary = Some(chosen.server);
        self.record.promoted_set = Some(chosen.set);
        self.record.lost = Some(chosen.loss);
        self.selection.inherited = false;
        self.record.timings.chosen = Some(self.elapsed(gate));
        (self.promotion.catch_up, self.selection.retry) = (chosen.catch_up, None);
        self.record.message = String::new();
        self.enter_promotion(gate, effects);
    }

    /// Checks whether commits on the chosen server would need more ACKs than the remaining replicas can send.
    fn commits_would_hang(&self) -> bool {
        self.record.wait_count > 0 && !self.has_enough_acks() && !self.accepts_loss() && !self.swaps_roles()
    }

    /// Handles a candidate selection in which commits would hang on every candidate, for lack of semi-sync ACKs.
    fn handle_ack_shortage(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        if self.any_still_stopping(gate) {
            self.retry_stop_receivers(gate, effects);
        } else if self.forced.is_some() {
            let reason = "too few semi-sync replicas remain, so commits on a new primary would hang";
            self.abort(Phase::Refused, reason.to_owned(), gate, effects);
        } else {
            self.wait_for_semi_sync_replicas(gate, effects);
        }
    }

    /// Waits for more semi-sync replicas, or aborts if the old primary can continue. `StopReceiver` is repeated on
    /// every replica: a missing one is stopped as soon as it responds, and a stopped one is probed again in case a user
    /// has fixed it.
    fn wait_for_semi_sync_replicas(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        let back = self.old_read_only_and_complete(gate.now);
        if back.is_some_and(|old| self.will_be_reopened(old)) || self.old_can_remain_primary(gate.now) {
            let reason = "the old primary is back and stays the primary, because too few semi-sync replicas remain \
                          for a new one";
            self.abort(Phase::Failed, reason.to_owned(), gate, effects);
            return;
        }
        let mut reason = "too few semi-sync replicas remain for a new primary to commit".to_owned();
        if back.is_some() {
            let old = &self.record.old_primary;
            reason = format!(
                "{reason}; old primary {old} is back, read-only and has every transaction: make it writable, or bring \
                 a replica back"
            );
        }
        if self.old.writable.is_some() && self.chosen_servers().next().is_some() {
            self.fence_old(gate, effects);
        }
        self.mark_blocked(&reason, effects);
        self.selection.retry = Some((self.stopped_replicas().len(), gate.now.plus_ms(RESELECT_MS)));
        let all: Vec<_> = self.members.keys().cloned().collect();
        for addr in all {
            self.act(gate, &addr, Action::StopReceiver, ACTION_MS, effects);
        }
    }

    /// Returns the current probe of the old primary if it is back, read-only, and has every transaction of the
    /// replicas.
    ///
    /// Returns `None` if this recovery may have fenced it, which is possible once a server was chosen and certain if
    /// `offline_mode` is on.
    fn old_read_only_and_complete(&self, now: Mono) -> Option<&Observation> {
        let untouched = |old: &&Observation| self.chosen_servers().next().is_none() && !old.settings.offline_mode;
        self.old_covering_replicas().filter(|old| now.since_ms(old.at) <= PROBE_AGE_MAX_MS).filter(untouched)
    }

    /// Checks whether a primary that came back read-only will be made writable automatically, with semi-sync in force
    /// as before.
    fn will_be_reopened(&self, old: &Observation) -> bool {
        let waits = old.semi_sync.source.as_ref();
        let waits = waits.is_some_and(|source| source.enabled && source.wait_count >= self.record.wait_count);
        self.policy.failover.read_only != ReadOnlyPrimary::DetectOnly && (waits || self.policy.semi_sync.is_some())
    }
}

pub(super) fn replaced_choice_step(server: ServerAddr, started_ms: u64) -> StepRecord {
    let outcome = Outcome::Failed("promotion abandoned in favor of another server".to_owned());
    StepRecord { step: Recovery::LEFT.to_owned(), server, started_ms, took_ms: 0, outcome }
}
