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
    old_primary::SHOWS_MS,
};
use crate::{
    candidate::{Ballot, Chosen, Decision, NoCandidate, decide_acked},
    gtid::GtidSet,
    id::ServerAddr,
    observation::Observation,
    policy::Mode,
    step::Action,
    time::Mono,
};

/// Interval at which candidate selection is retried while nothing changes, in milliseconds.
const AGAIN_MS: u64 = 1000;
/// Time to wait for a failed requested candidate before choosing a server that lacks some of its transactions, in
/// milliseconds.
const RETURN_MS: u64 = 30_000;
/// Time to wait for receivers to stop when a live old primary is fenced directly and needs no quorum, in milliseconds.
const STOP_MS: u64 = 3000;
/// Maximum length of a GTID set quoted in a message, in bytes. For a longer set, the message gives the number of
/// transactions.
const NAMED_LEN_MAX: usize = 1000;
const REASON: &str = "its replication is filtered, and it sends no semi-sync ACKs";

/// State that candidate selection keeps between attempts.
#[derive(Debug, Clone, Default)]
pub(super) struct Selection {
    /// Servers whose promotion failed, with the reason.
    pub(super) rejected: BTreeMap<ServerAddr, String>,
    /// Set while too few semi-sync replicas remain. Holds the number of stopped replicas at the last selection, and the
    /// time of the next one.
    pub(super) retry: Option<(usize, Mono)>,
}

impl Selection {
    /// Checks whether to run candidate selection: it has not failed yet, the number of stopped replicas has changed, or
    /// the retry time has come.
    pub(super) fn choice_due(&self, stopped: usize, now: Mono) -> bool {
        self.retry.is_none_or(|(before, until)| stopped != before || now >= until)
    }
}

impl Machine {
    pub(super) fn choose(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        self.record.phase = Phase::Choosing;
        let replicas = self.stopped();
        let unreachable =
            |member: &Member| member.error_message().unwrap_or_else(|| "it did not answer in time".to_owned());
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
            rejected: &self.selection.rejected,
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

    /// Runs [`decide_acked`], and repeats it without the filtered replicas if only their unconfirmed transactions
    /// prevent a choice.
    ///
    /// No server can catch up from a filtered replica, because it lacks the rows that its filters dropped. If it sends
    /// no semi-sync ACKs, and the stopped semi-sync replicas have every confirmed commit, its additional transactions
    /// were never confirmed. It then counts as a replica that does not respond.
    pub(super) fn decide(&self, ballot: &Ballot<'_>, mut hangs: impl FnMut(&Chosen) -> bool) -> (Decision, bool) {
        let first = decide_acked(ballot, &mut hangs);
        // A replica that lost its relay log counts toward the quorum if another replica has what it lost. That could be
        // the filtered replica, so require that none lost data.
        let intact = self.members.values().all(|member| member.forgot.is_none());
        let proven = intact && self.durability.lossless && self.durability.fence_needs() > 0 && self.fenced();
        if !proven || !matches!(first.0.outcome, Err(NoCandidate::WouldLose(_))) {
            return first;
        }
        let ignorable = |(addr, seen): &(ServerAddr, Observation)| {
            let acknowledges = self.durability.ackers.contains(addr) || seen.semi_sync.acknowledges();
            // A writable server must stay in the ballot, so that no second one is made writable beside it.
            !acknowledges && !seen.settings.writable() && seen.channels.iter().any(|channel| channel.filtered)
        };
        let (ignored, replicas): (BTreeMap<_, _>, _) = ballot.replicas.clone().into_iter().partition(ignorable);
        let mut absent = ballot.absent.clone();
        absent.extend(ignored.into_keys().map(|addr| (addr, REASON.to_owned())));
        let second = decide_acked(&Ballot { replicas: &replicas, absent: &absent, ..*ballot }, hangs);
        if second.0.outcome.is_ok() { second } else { first }
    }

    /// Returns the requested candidate as long as it is the only server that may be chosen.
    ///
    /// The restriction is lifted if the candidate fails after the point of no return. That happens immediately if
    /// another replica has all its transactions, and otherwise after `RETURN_MS`, subject to the data loss policy.
    fn wanted(&self, gate: Gate) -> Option<&ServerAddr> {
        let wanted = self.record.candidate.as_ref()?;
        let forward = || if self.record.cause.hands_over() { self.has_begun() } else { !self.untouched() };
        let away = || gate.now.since_ms(self.clock.stage_since) >= RETURN_MS;
        // Rejections are not persisted, so after a takeover an unresponsive candidate also counts as failed.
        let silent = |member: &Member| !member.link.stopped && member.error.is_some();
        let failed = self.selection.rejected.contains_key(wanted) || self.members.get(wanted).is_some_and(silent);
        let replaced = failed && forward() && (away() || self.has_equal());
        let left = self.record.left().any(|left| left == wanted);
        (!replaced && !left).then_some(wanted)
    }

    /// Checks whether a stopped replica that was not rejected has every transaction of the chosen server.
    fn has_equal(&self) -> bool {
        let Some(set) = &self.record.promoted_set else { return false };
        let fit = self
            .members
            .iter()
            .filter(|(addr, member)| member.link.stopped && !self.selection.rejected.contains_key(*addr));
        fit.filter_map(|(_, member)| member.seen.as_ref()).any(|seen| seen.total().contains(set))
    }

    /// Gives a second chance to each server whose promotion failed and that responds again, because it may be the only
    /// one with every transaction. Returns whether there was such a server.
    fn spare_returned(&mut self) -> bool {
        let before = self.selection.rejected.len();
        for (addr, member) in self.members.iter_mut().filter(|(_, member)| member.link.stopped && !member.spared) {
            member.spared = self.selection.rejected.remove(addr).is_some();
        }
        self.selection.rejected.len() < before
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
        let early = self.force.is_some() && gate.now.since_ms(self.clock.stage_since) < STOP_MS;
        let gone = self.durability.gone.contains(replica);
        early && !gone && self.members.get(replica).is_some_and(|member| !member.left_old() && !member.is_down())
    }

    fn somebody_stops(&self, gate: Gate) -> bool {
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
        (self.promotion.catch_up, self.selection.retry) = (chosen.catch_up, None);
        self.record.message = String::new();
        self.enter_promotion(gate, effects);
    }

    /// Checks whether commits on the chosen server would need more ACKs than the remaining replicas can send.
    fn would_hang(&self) -> bool {
        self.record.wait_count > 0 && !self.has_ackers() && !self.accepts_loss()
    }

    /// Handles a selection in which commits would hang on every candidate.
    fn lack_ackers(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        if self.somebody_stops(gate) {
            self.stop_again(gate, effects);
        } else if self.force.is_some() {
            let reason = "too few replicas are left to acknowledge what the new primary commits";
            self.give_up(Phase::Refused, reason.to_owned(), gate, effects);
        } else {
            self.wait_for_ackers(gate, effects);
        }
    }

    /// Waits for more semi-sync replicas, or aborts if the old primary can continue. `StopReceiver` is repeated on
    /// every replica: a missing one is stopped as soon as it responds, and a stopped one is probed again in case a user
    /// has fixed it.
    fn wait_for_ackers(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        let back = self.old_has_all(gate.now);
        if back.is_some_and(|old| self.will_be_opened(old)) || self.old_can_go_on(gate.now) {
            let reason = "the old primary is back, and too few replicas are left to acknowledge for another";
            self.give_up(Phase::Failed, reason.to_owned(), gate, effects);
            return;
        }
        let mut reason = "too few replicas are left to acknowledge what a new primary commits".to_owned();
        if back.is_some() {
            let old = &self.record.old_primary;
            reason =
                format!("{reason}; {old} is back, lacks nothing and refuses writes: open it, or wait for a replica");
        }
        if self.old.writable.is_some() && self.chosen_before().next().is_some() {
            self.fence_old(gate, effects);
        }
        self.mark_blocked(&reason, effects);
        self.selection.retry = Some((self.stopped().len(), gate.now.plus_ms(AGAIN_MS)));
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
    fn old_has_all(&self, now: Mono) -> Option<&Observation> {
        let untouched = |old: &&Observation| self.chosen_before().next().is_none() && !old.settings.offline_mode;
        self.old_lacks_nothing().filter(|old| now.since_ms(old.at) <= SHOWS_MS).filter(untouched)
    }

    /// Checks whether a primary that came back read-only will be made writable automatically, with semi-sync in force
    /// as before.
    fn will_be_opened(&self, old: &Observation) -> bool {
        let waits = old.semi_sync.source.as_ref();
        let waits = waits.is_some_and(|source| source.enabled && source.wait_count >= self.record.wait_count);
        self.policy.failover.read_only == Mode::Automatic && (waits || self.policy.semi_sync.is_some())
    }
}

fn left_for_another(server: ServerAddr, started_ms: u64) -> StepRecord {
    let outcome = Outcome::Failed("another server was chosen after it".to_owned());
    StepRecord { step: Recovery::LEFT.to_owned(), server, started_ms, took_ms: 0, outcome }
}
