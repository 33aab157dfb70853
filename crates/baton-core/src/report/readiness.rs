//! Predicts the failover that would happen if the primary died now, by running the candidate selection on the current
//! snapshot.
//!
//! The prediction is always computed, so that users can see before a failure what Baton would do and what would be lost
//! (I11).

mod detection;
mod network;
mod risks;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use self::risks::Plan;
use super::reason::{Effect, Reason};
use crate::{
    failover::{
        candidate::{self, Chosen, NoCandidate, SelectionInput},
        recovery::{CandidateRecord, Loss, Verdict},
    },
    maintain::semi_sync::{self, selection},
    model::{
        durability::{Durability, trusted_replicas},
        gtid::GtidSet,
        hook::{Event, HookSpec},
        id::ServerAddr,
        observation::{Channel, Observation, Receiver},
        policy::{DataLoss, Mode, Policy},
        snapshot::{ServerState, Snapshot},
    },
    wording::counted,
};

/// Lag from which a replica counts as having a backlog, not just transactions in transit, in seconds.
const LAG_S: u64 = 10;

/// The predicted result of a failover that starts now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Readiness {
    /// Whether the failover would succeed.
    pub ready: bool,
    /// The reason of the condition `FailoverReady`.
    pub reason: Reason,
    /// Human-readable explanation.
    pub message: String,
    /// The part of `message` that describes what would be lost. `None` unless the failover would succeed.
    pub lost: Option<String>,
    /// The server that would be promoted.
    pub would_promote: Option<ServerAddr>,
    /// Every candidate for promotion, with its verdict and reason.
    pub candidates: Vec<CandidateRecord>,
}

impl Readiness {
    fn no(reason: Reason, message: String, candidates: Vec<CandidateRecord>) -> Self {
        Self { ready: false, reason, message, lost: None, would_promote: None, candidates }
    }

    /// Marks the cluster as not ready for failover because no `MysqlFailover` record can be created, unless no failover
    /// would start anyway.
    pub fn barred(self, reason: &str) -> Self {
        if self.begins() { Self::no(Reason::RecordForbidden, reason.to_owned(), self.candidates) } else { self }
    }

    /// Returns the readiness after considering hooks. A mandatory `PreFailover` hook that can never run vetoes every
    /// failover.
    pub fn refused_by(self, hooks: &[HookSpec]) -> Self {
        let refuses = |hook: &&HookSpec| hook.on.contains(&Event::PreFailover) && hook.gates(Event::PreFailover);
        let never = hooks.iter().filter(refuses).find_map(|hook| Some((&hook.name, hook.never.as_ref()?)));
        let Some((name, reason)) = never.filter(|_| self.begins()) else { return self };
        Self::no(
            Reason::HookRefuses,
            format!("the PreFailover hook {name} cannot run, and its failure aborts every failover: {reason}"),
            self.candidates,
        )
    }

    /// Returns whether a failover would start. It might still have to wait before a server is promoted.
    pub fn begins(&self) -> bool {
        self.ready || self.reason.effect() != Effect::Blocks
    }

    /// Returns whether the user's settings or the cooldown block an automatic failover.
    pub fn held_back(&self) -> bool {
        self.unwanted() || self.reason == Reason::Blocked
    }

    /// Returns whether the user has disabled automatic failover, by a pause, `DetectOnly` or maintenance of the
    /// primary.
    pub fn unwanted(&self) -> bool {
        Reason::disables_failover(self.reason.name())
    }
}

/// Predicts a failover from the snapshot. `blocked` is the reason why a cooldown blocks automatic failover, if one
/// does.
pub fn assess(snapshot: &Snapshot, primary: Option<&ServerAddr>, policy: &Policy, blocked: Option<&str>) -> Readiness {
    let Some(primary) = primary else {
        return Readiness::no(Reason::NoPrimary, "Baton has not identified a primary".to_owned(), Vec::new());
    };
    let recovery = predict_recovery(snapshot, primary, policy, blocked);
    if recovery.reason.effect() != Effect::Blocks
        && let Some(message) = detection::obstacle(snapshot, primary, policy)
    {
        return Readiness::no(Reason::NotProven, message, recovery.candidates);
    }
    recovery
}

/// Predicts the failover that would follow once the primary's death is detected.
fn predict_recovery(snapshot: &Snapshot, primary: &ServerAddr, policy: &Policy, blocked: Option<&str>) -> Readiness {
    let durability = Durability::found(snapshot, primary);
    let old = snapshot.last(primary);
    let replicas = arrived(snapshot, primary);
    let input = SelectionInput {
        old_primary: primary,
        old_uuid: old.map(|seen| seen.identity.uuid.as_str()),
        old,
        old_set: old.map(|seen| &seen.executed),
        required_set: snapshot.required_set(primary),
        replicas: &replicas,
        absent: &snapshot.absent_replicas_of(primary),
        rejected: &BTreeMap::new(),
        chosen_before: &BTreeSet::new(),
        wanted: None,
        policy,
        semi_sync: durability.wait_count > 0 || policy.semi_sync.is_some(),
        lossless: durability.lossless,
    };
    let hangs = |chosen: &Chosen| too_few(chosen, snapshot, &replicas, &durability, policy).is_some();
    let (decision, _) = candidate::decide_acked(&input, hangs);
    let trusted = trusted_replicas(snapshot, replicas.keys());
    let lost: Vec<_> = replicas.keys().filter(|addr| !trusted.contains(addr)).collect();
    let fence = durability.fenced_by(trusted.iter().copied());
    let responds = snapshot.answering(primary).is_some();
    let candidates = with_stable_reasons(decision.candidates, &replicas, policy);
    let plan = |chosen: &Chosen| {
        Some(Plan {
            snapshot,
            old: old.map(|seen| (primary, seen)),
            chosen: replicas.get_key_value(&chosen.server)?,
            set: chosen.set.clone(),
            replicas: &replicas,
            durability: &durability,
            policy,
        })
    };
    match decision.outcome {
        _ if let Some((reason, message)) = disabled(primary, policy) => Readiness::no(reason, message, candidates),
        _ if let Some((server, connection)) = snapshot.other_owner() => {
            Readiness::no(Reason::OtherOwner, candidate::other_owner(server, connection), candidates)
        }
        _ if let Some(message) = blocked => Readiness::no(Reason::Blocked, message.to_owned(), candidates),
        Ok(_) | Err(NoCandidate::KnownLoss(_) | NoCandidate::MayLose)
            if let Some(message) = semi_sync::unproven(snapshot, policy, primary) =>
        {
            Readiness::no(Reason::MayLose, message + &missing(snapshot, primary, &candidates), candidates)
        }
        Ok(_) | Err(NoCandidate::KnownLoss(_)) if !fence => {
            Readiness::no(Reason::CannotFence, cannot_fence_message(&durability, &trusted, &lost), candidates)
        }
        // The primary is failing right now, so probes from before the failure are not conclusive. The recovery will
        // determine the loss.
        Err(NoCandidate::KnownLoss(_)) if !responds => with_choice(None, None, ready(&durability, None, candidates)),
        Err(NoCandidate::KnownLoss(_) | NoCandidate::OldLoss(_)) => {
            let message = incomplete_message(old, &replicas) + &missing(snapshot, primary, &candidates);
            Readiness::no(Reason::NoCandidate, message, candidates)
        }
        Err(reason @ NoCandidate::MayLose) => Readiness::no(Reason::MayLose, reason.to_string(), candidates),
        Err(reason) => Readiness::no(Reason::NoCandidate, reason.to_string(), candidates),
        Ok(chosen) => {
            let shortage = too_few(&chosen, snapshot, &replicas, &durability, policy);
            with_choice(plan(&chosen).as_ref(), shortage, ready(&durability, Some(chosen), candidates))
        }
    }
}

/// Formats the message for a failover that is refused because every eligible replica lacks transactions.
fn incomplete_message(old: Option<&Observation>, replicas: &BTreeMap<ServerAddr, Observation>) -> String {
    let message =
        "a failover would be refused, because no eligible replica has received all of the primary's transactions";
    let purged = old.is_some_and(|old| replicas.values().all(|seen| candidate::lacks_logs(seen, old)));
    let cause = "; some are not in its binary logs (gtid_purged), so the replicas must be cloned again";
    [message, if purged { cause } else { "" }].concat()
}

/// Returns a message suffix with the number of transactions that every eligible replica lacks, and the servers that have
/// them. It is empty while the primary responds, because the number then changes with every commit.
fn missing(snapshot: &Snapshot, primary: &ServerAddr, candidates: &[CandidateRecord]) -> String {
    let totals = |servers: &mut dyn Iterator<Item = &ServerAddr>| {
        servers.filter_map(|addr| snapshot.last(addr)).fold(GtidSet::default(), |all, seen| all.union(&seen.total()))
    };
    let eligible = candidates.iter().filter(|it| it.verdict != Verdict::Excluded).map(|it| &it.server);
    let all = totals(&mut candidates.iter().map(|it| &it.server).chain([primary]));
    let missing = all.subtract(&totals(&mut eligible.into_iter()));
    if missing.is_empty() || snapshot.answering(primary).is_some() {
        return String::new();
    }
    let has_them =
        |addr: &&ServerAddr| snapshot.last(addr).is_some_and(|seen| seen.total().subtract(&missing) != seen.total());
    let holders: Vec<_> = snapshot.servers.keys().filter(has_them).map(ToString::to_string).collect();
    format!(
        "; every eligible replica lacks {}, found on {}",
        counted(missing.count(), "transaction"),
        holders.join(", ")
    )
}

/// Returns the reason and the message if the user has disabled automatic failover.
fn disabled(primary: &ServerAddr, policy: &Policy) -> Option<(Reason, String)> {
    let (reason, cause) = match () {
        () if policy.paused => (Reason::Paused, "the cluster is paused".to_owned()),
        () if policy.failover.mode == Mode::DetectOnly => {
            (Reason::DetectOnly, "failover.mode is DetectOnly".to_owned())
        }
        () if policy.maintenance.contains(primary) => {
            (Reason::Maintenance, format!("the primary {primary} is under maintenance"))
        }
        () => return None,
    };
    Some((reason, format!("automatic failover is disabled, because {cause}")))
}

/// Reduces the reason of each eligible candidate to its promotion rule, because the number of unapplied transactions
/// changes with every probe.
fn with_stable_reasons(
    mut candidates: Vec<CandidateRecord>,
    replicas: &BTreeMap<ServerAddr, Observation>,
    policy: &Policy,
) -> Vec<CandidateRecord> {
    for record in &mut candidates {
        if let Some(seen) = replicas.get(&record.server).filter(|_| record.verdict != Verdict::Excluded) {
            // The best candidate is named even if no failover would start, so the reason does not promise a promotion.
            let standing = if record.verdict == Verdict::Chosen { "best candidate, with " } else { "" };
            record.reason = format!("{standing}promotion rule {:?}", candidate::rule_of(&record.server, seen, policy));
        }
    }
    candidates
}

/// Turns `ready` into a not-ready result if the plan has a risk, or if there are too few semi-sync replicas
/// (`shortage`).
fn with_choice(plan: Option<&Plan<'_>>, shortage: Option<String>, mut ready: Readiness) -> Readiness {
    if let Some(shortage) = shortage {
        let cause = plan.and_then(Plan::stranded).map(|cause| format!("; {cause}")).unwrap_or_default();
        return Readiness::no(Reason::TooFewAckers, shortage + &cause, ready.candidates);
    }
    let Some(plan) = plan else { return ready };
    if let Some((reason, message)) = plan.risk() {
        return Readiness { ready: false, reason, message, lost: None, ..ready };
    }
    let filters = plan.chosen.1.filters();
    if !filters.is_empty() {
        let exception = format!(", apart from rows that the new primary's replication filters drop ({filters})");
        ready.message += &exception;
        ready.lost = ready.lost.map(|lost| lost + &exception);
    }
    ready
}

/// Returns the reason why commits on the chosen server would wait forever for ACKs. Returns `None` if enough other
/// replicas can send ACKs or if none are needed. A recovery makes the same check after choosing.
fn too_few(
    chosen: &Chosen,
    snapshot: &Snapshot,
    replicas: &BTreeMap<ServerAddr, Observation>,
    durability: &Durability,
    policy: &Policy,
) -> Option<String> {
    if durability.wait_count == 0 || policy.may_run_alone() || policy.failover.data_loss == Some(DataLoss::Accept) {
        return None;
    }
    let seen = replicas.get(&chosen.server)?;
    let have = seen.total().union(&chosen.set);
    let follows = |(addr, replica): &(&ServerAddr, &Observation)| {
        let other = **addr != chosen.server && !policy.rebuilding.contains(*addr);
        let blank = policy.exclusion_reason(addr).is_some() && replica.blank(&have);
        // A replica is repointed only after it has applied its relay log.
        let stuck = |channel: &Channel| {
            !channel.applier_running && channel.applier_error.is_some() && !channel.drained(&replica.executed)
        };
        let applies = !replica.channels.iter().any(stuck);
        other && !blank && applies && candidate::cannot_follow(replica, seen, &have).is_none()
    };
    let others: BTreeMap<_, _> = replicas.iter().filter(follows).collect();
    let (must, can) = match policy.semi_sync {
        Some(spec) => {
            let spec = spec.on(seen.identity.version);
            let fit = others.into_iter().filter(|(addr, seen)| {
                policy.exclusion_reason(addr).is_none() && seen.semi_sync.replica_enabled.is_some()
            });
            let choice = selection::choose((&chosen.server, seen), &fit.collect(), &durability.ackers, policy, spec);
            (spec.acks, choice.ackers.len())
        }
        None => {
            let below = selection::below(snapshot, &chosen.server);
            let there = below.iter().filter(|addr| !replicas.contains_key(*addr)).count();
            let known = others.keys().filter(|addr| durability.ackers.contains(**addr)).count();
            (durability.wait_count, known.saturating_add(there))
        }
    };
    let missing = usize::try_from(must).is_ok_and(|must| can < must);
    missing.then(|| {
        format!(
            "a failover would choose {} and then wait, because too few other replicas could send it semi-sync \
             ACKs (required: {must}, available: {can})",
            chosen.server
        )
    })
}

/// Formats the message for a primary that could not be fenced. Of the responding replicas, those in `trusted` count if
/// they are semi-sync replicas, and those in `lost` do not count because they lost data.
fn cannot_fence_message(durability: &Durability, trusted: &[&ServerAddr], lost: &[&ServerAddr]) -> String {
    let need = durability.fence_needs();
    let have = trusted.iter().filter(|addr| durability.ackers.contains(**addr)).count();
    let unknown = Some(durability.unknown_ackers).filter(|unknown| *unknown > 0);
    let unknown = unknown.map(|count| format!("; its semi-sync replicas include {count} that Baton does not know"));
    let message = format!(
        "the primary could not be fenced, because too few of its semi-sync replicas respond (required: {need}, \
         responding: {have}){}",
        unknown.unwrap_or_default()
    );
    if lost.is_empty() {
        return message;
    }
    let lost: Vec<_> = lost.iter().map(ToString::to_string).collect();
    format!(
        "{message}; not counted because of lost transactions that no other replica is known to have: {}",
        lost.join(", ")
    )
}

/// Returns the responding direct replicas of a server, in the state that they will have once the transactions in
/// transit have arrived.
pub(crate) fn arrived(snapshot: &Snapshot, source: &ServerAddr) -> BTreeMap<ServerAddr, Observation> {
    let sent = snapshot.last(source).map(|seen| sent(snapshot, source, seen));
    let answering = |state: &ServerState| Some(caught_up(snapshot, state.answering()?, (source, sent.as_ref()?)));
    let answering = |state: &ServerState| answering(state).or_else(|| state.answering().cloned());
    let replicas = snapshot.replicas_of(source).into_iter();
    replicas.filter_map(|(addr, state)| Some((addr.clone(), answering(state)?))).collect()
}

/// Returns all transactions that the primary is known to have in its binary logs: its executed set without the purged
/// one, plus transactions originating on it that its replicas showed in later probes.
fn sent(snapshot: &Snapshot, primary: &ServerAddr, old: &Observation) -> GtidSet {
    let members = snapshot.replicas_of(primary);
    let seen = members.iter().filter_map(|(_, state)| state.answering());
    let shown = seen.flat_map(|seen| seen.channels.iter().map(|channel| &channel.received).chain([&seen.executed]));
    shown.fold(old.executed.subtract(&old.purged), |sent, set| sent.union(&old.originated(set)))
}

/// Returns the observation of a replica as it will be once the transactions in transit have arrived. Those transactions
/// are irrelevant to the prediction, and would change it with every commit.
fn caught_up(snapshot: &Snapshot, seen: &Observation, (primary, sent): (&ServerAddr, &GtidSet)) -> Observation {
    let mut seen = seen.clone();
    let of_primary = |channel: &&mut Channel| snapshot.source_of(channel) == Some(primary);
    let Some(channel) = seen.channels.iter_mut().find(of_primary) else { return seen };
    if channel.receiver == Receiver::Running {
        channel.received = channel.received.union(sent);
    }
    if channel.applier_running && channel.seconds_behind.is_none_or(|lag_s| lag_s < LAG_S) {
        channel.read_position.clone_from(&channel.applied_position);
        seen.executed = seen.executed.union(&channel.received);
        channel.applied = channel.applied.take().map(|applied| applied.union(&channel.received));
    }
    seen
}

fn ready(durability: &Durability, chosen: Option<Chosen>, candidates: Vec<CandidateRecord>) -> Readiness {
    let (best, loss) = chosen.map(|chosen| (chosen.server, chosen.loss)).unzip();
    let successor = best.as_ref().map_or_else(|| "the most advanced replica".to_owned(), ToString::to_string);
    let lost = match (loss, durability.wait_count, durability.lossless) {
        (Some(Loss::AtLeast(_)), ..) => "transactions that this replica has not received would be lost",
        (_, 0, _) => "replication is asynchronous, so transactions that no replica has received would be lost",
        (Some(Loss::Unknown), _, true) => {
            "the primary does not show whether it has the same replication filters as its replicas; no confirmed \
             write would be lost"
        }
        (_, _, true) => "no confirmed write would be lost",
        (_, _, false) => {
            "no confirmed write would be lost, unless semi-sync has fallen back to asynchronous replication by then"
        }
    };
    Readiness {
        ready: true,
        reason: Reason::Ready,
        message: format!("{successor} would be promoted; {lost}"),
        lost: Some(lost.to_owned()),
        would_promote: best,
        candidates,
    }
}
