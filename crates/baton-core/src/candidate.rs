//! Who may become primary, who does, and why each of the others does not.
//!
//! Compared is what each server has *received or executed*, never only what it executed: the
//! transaction that was acknowledged may still wait in a relay log (safety.md, "Failing over", 3).
//! The same function answers "what would happen if the primary died now".

mod acked;
mod catch_up;
mod co_primary;
mod errant;
mod loss;
mod preconditions;
mod records;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

pub use self::{
    acked::decide_acked,
    preconditions::{incompatibility, other_owner},
};
use self::{
    catch_up::catcher,
    errant::{clean_total, errant},
    loss::{allowed, loss},
    preconditions::{exclusion, handicap, too_new},
    records::records,
};
use super::{
    gtid::{GtidSet, SetOrder},
    id::ServerAddr,
    observation::{Channel, GtidMode, Observation},
    policy::{DataLoss, Policy, PromotionRule, ServerFacts},
    query::parse_rule,
    recovery::{CandidateRecord, Loss},
    rules::{Rule, holds},
    snapshot::hearing::no_connection,
    version::Flavor,
};

/// What is said of a server without any transaction, where somebody has written some.
pub const EMPTY: &str = "it has no transactions: new, reset or emptied";

/// Everything the choice depends on.
#[derive(Debug, Clone, Copy)]
pub struct Ballot<'a> {
    /// The primary to be replaced.
    pub old_primary: &'a ServerAddr,
    /// Its UUID, where known: what it wrote is nobody's stray, wherever replicas point by now.
    pub old_uuid: Option<&'a str>,
    /// What was last seen of it.
    pub old: Option<&'a Observation>,
    /// What it is known to have had.
    pub old_set: Option<&'a GtidSet>,
    /// Its replicas with what they have now (after their receivers were stopped, in a failover).
    pub replicas: &'a BTreeMap<ServerAddr, Observation>,
    /// Replicas that cannot be asked, with the reason.
    pub absent: &'a BTreeMap<ServerAddr, String>,
    /// Servers that failed as the new primary in this recovery, with the reason.
    pub rejected: &'a BTreeMap<ServerAddr, String>,
    /// The only server that may be chosen, when a person named one.
    pub wanted: Option<&'a ServerAddr>,
    /// UUIDs of servers that this recovery had chosen before: their own transactions are those of its
    /// epochs and of clients that it let in.
    pub chosen_before: &'a BTreeSet<String>,
    /// The owner's wishes.
    pub policy: &'a Policy,
    /// Commits waited for acknowledgements.
    pub semi_sync: bool,
    /// Nothing was acknowledged without a copy, and enough copies are among `replicas`.
    pub lossless: bool,
}

/// The server that becomes primary.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chosen {
    /// The server.
    pub server: ServerAddr,
    /// All it has received or executed, or will have once it has caught up.
    pub set: GtidSet,
    /// Where it gets what it lacks first.
    pub catch_up: Option<CatchUp>,
    /// What is known about acknowledged transactions that it lacks.
    pub loss: Loss,
}

/// Whom the chosen server catches up from before it is promoted (safety.md, "Failing over", 5).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CatchUp {
    /// The most advanced server.
    pub from: ServerAddr,
    /// How long that may take, in milliseconds; `None`: nobody else can be promoted.
    pub patience_ms: Option<u64>,
}

/// Why nobody can become primary.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoCandidate {
    /// No replica answers.
    #[error("no replica answers")]
    NobodyAnswers,
    /// Every replica is excluded.
    #[error("every replica is excluded")]
    NobodyEligible,
    /// Two replicas each have transactions that the other lacks.
    #[error("split-brain suspicion: {0} and {1} each have transactions that the other lacks")]
    SplitBrain(ServerAddr, ServerAddr),
    /// Transactions seen on the old primary are on no replica that could be promoted.
    #[error("{0} transactions that the old primary committed are on no replica that can be promoted")]
    KnownLoss(u64),
    /// Nothing is known to be lost, nothing proves that nothing is, and the owner refuses that.
    #[error("nothing proves that no acknowledged transaction would be lost, and failover.dataLoss is Refuse")]
    MayLose,
    /// Only excluded servers have everything that may have been acknowledged.
    #[error("only {0} has every transaction that may have been acknowledged, and it is excluded")]
    WouldLose(ServerAddr),
    /// The co-primary of the lost one accepts writes, and is excluded, lacks something or was not asked for.
    #[error("{0} accepts writes too and cannot become the only primary")]
    CoPrimary(ServerAddr),
    /// The server that was asked for cannot become primary.
    #[error("{0} was asked for and cannot become primary: {1}")]
    Unfit(ServerAddr, String),
}

/// The decision with its reasons.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    /// Every replica with the decision about it, best first.
    pub candidates: Vec<CandidateRecord>,
    /// Who becomes primary.
    pub outcome: Result<Chosen, NoCandidate>,
}

/// Outside knowledge about a server, completed by what its own queries say.
#[must_use]
pub fn facts_of(addr: &ServerAddr, seen: Option<&Observation>, policy: &Policy) -> ServerFacts {
    let mut facts = policy.servers.get(addr).cloned().unwrap_or_default();
    if let Some(seen) = seen {
        facts.zone = facts.zone.or_else(|| seen.facts.zone.clone());
        facts.region = facts.region.or_else(|| seen.facts.region.clone());
    }
    facts
}

/// The promotion rule of a server: the owner's, which is its own or else the first that matches, else its query's, else none.
/// One that is registered comes before, unless the owner says `MustNot`: servers register themselves, backup servers too.
#[must_use]
pub fn rule_of(addr: &ServerAddr, seen: &Observation, policy: &Policy) -> PromotionRule {
    let facts = facts_of(addr, Some(seen), policy);
    let matching = || {
        let rules = policy.promotion.rules.iter();
        rules.clone().find(|(matcher, _)| matcher.matches(addr, &facts, Some(&seen.identity))).map(|(_, rule)| *rule)
    };
    let asked = || seen.facts.promotion_rule.as_deref().and_then(parse_rule);
    let owners = facts.promotion.or_else(matching);
    let registered = policy.promotion.registered.get(addr).copied().filter(|_| owners != Some(PromotionRule::MustNot));
    registered.or(owners).or_else(asked).unwrap_or(PromotionRule::Neutral)
}

/// Decides.
#[must_use]
pub fn decide(ballot: &Ballot<'_>) -> Decision {
    let mut exclusions: BTreeMap<_, _> = ballot
        .replicas
        .iter()
        .filter_map(|(addr, seen)| exclusion(ballot, addr, seen).map(|reason| (addr.clone(), reason)))
        .collect();
    exclusions.extend(replaceable(ballot, &exclusions));
    let outcome = choose(ballot, &exclusions);
    let candidates = records(ballot, &exclusions, outcome.as_ref().ok().map(|chosen| &chosen.server));
    Decision { candidates, outcome }
}

/// Servers that most replicas could not follow, where a server without that fault has all their transactions. Having the data
/// outranks the direction of an upgrade.
fn replaceable(ballot: &Ballot<'_>, excluded: &BTreeMap<ServerAddr, String>) -> Vec<(ServerAddr, String)> {
    let eligible = ballot.replicas.iter().filter(|(addr, _)| !excluded.contains_key(*addr));
    let (new, others): (Vec<_>, Vec<_>) =
        eligible.map(|(addr, seen)| (addr, seen, too_new(ballot, addr, seen))).partition(|(.., why)| why.is_some());
    let has_equal = |seen: &Observation| others.iter().any(|(_, other, _)| other.total().contains(&seen.total()));
    let new = new.into_iter().filter(|(_, seen, _)| has_equal(seen));
    new.filter_map(|(addr, _, why)| Some((addr.clone(), why?.to_owned()))).collect()
}

fn choose(ballot: &Ballot<'_>, exclusions: &BTreeMap<ServerAddr, String>) -> Result<Chosen, NoCandidate> {
    if ballot.replicas.is_empty() {
        return Err(NoCandidate::NobodyAnswers);
    }
    if let Some((wanted, reason)) = ballot.wanted.and_then(|wanted| Some((wanted, unfit(ballot, exclusions, wanted)?)))
    {
        return Err(NoCandidate::Unfit(wanted.clone(), reason));
    }
    let all: BTreeMap<_, _> =
        ballot.replicas.iter().map(|(addr, seen)| (addr, clean_total(ballot, addr, seen))).collect();
    let eligible: BTreeSet<_> = all.keys().copied().filter(|addr| !exclusions.contains_key(*addr)).collect();
    let front = most_advanced(&all, &eligible)?;
    let complete = eligible
        .iter()
        .copied()
        .filter(|addr| !holds(Rule::LargestWins) || all.get(addr).is_some_and(|set| set.contains(front.1)));
    let accept = match ballot.policy.failover.data_loss {
        Some(choice) => choice == DataLoss::Accept,
        None => !ballot.semi_sync,
    };
    let pool: Vec<_> = complete.collect();
    let catcher = catcher(ballot, &all, &eligible, &pool, front);
    if let Some(chosen) = catcher.filter(|chosen| co_primary::allows(ballot, &chosen.server)) {
        return allowed(ballot, chosen, accept);
    }
    let pool = match (pool.is_empty(), accept) {
        (false, _) => pool,
        (true, _) if eligible.is_empty() => return Err(NoCandidate::NobodyEligible),
        (true, false) => return Err(NoCandidate::WouldLose(front.0.clone())),
        (true, true) => furthest(&all, &eligible),
    };
    let pool = co_primary::narrow(ballot, pool)?;
    let pool = match ballot.wanted {
        Some(wanted) if !pool.contains(&wanted) => {
            let reason = format!("it lacks transactions that {} has", front.0);
            return Err(NoCandidate::Unfit(wanted.clone(), reason));
        }
        Some(wanted) => vec![wanted],
        None => pool,
    };
    let best = pool.into_iter().filter_map(|addr| Some((rank(ballot, addr)?, addr))).min();
    let (_, server) = best.ok_or(NoCandidate::NobodyEligible)?;
    let set = all.get(server).cloned().unwrap_or_default();
    let loss = loss(ballot, &set, front.1);
    allowed(ballot, Chosen { server: server.clone(), set, catch_up: None, loss }, accept)
}

/// Why a server that was asked for cannot become primary, whatever the others have.
fn unfit(ballot: &Ballot<'_>, exclusions: &BTreeMap<ServerAddr, String>, wanted: &ServerAddr) -> Option<String> {
    let absent =
        || ballot.absent.get(wanted).cloned().unwrap_or_else(|| "it is no replica of the old primary".to_owned());
    exclusions.get(wanted).cloned().or_else(|| (!ballot.replicas.contains_key(wanted)).then(absent))
}

/// The server with the largest set. Two that are incomparable are a split brain. Among equals an
/// eligible one stands for the set.
fn most_advanced<'a>(
    all: &'a BTreeMap<&'a ServerAddr, GtidSet>,
    eligible: &BTreeSet<&'a ServerAddr>,
) -> Result<(&'a ServerAddr, &'a GtidSet), NoCandidate> {
    let mut front: Option<(&ServerAddr, &GtidSet)> = None;
    for (addr, set) in all {
        let Some((leader, largest)) = front else {
            front = Some((addr, set));
            continue;
        };
        match set.compare(largest) {
            SetOrder::Superset => front = Some((addr, set)),
            SetOrder::Equal if eligible.contains(addr) && !eligible.contains(leader) => front = Some((addr, set)),
            SetOrder::Equal | SetOrder::Subset => {}
            SetOrder::Incomparable if !holds(Rule::Incomparable) => {}
            SetOrder::Incomparable => return Err(NoCandidate::SplitBrain(leader.clone(), (*addr).clone())),
        }
    }
    front.ok_or(NoCandidate::NobodyAnswers)
}

/// The eligible servers that no other eligible server is ahead of.
fn furthest<'a>(all: &BTreeMap<&'a ServerAddr, GtidSet>, eligible: &BTreeSet<&'a ServerAddr>) -> Vec<&'a ServerAddr> {
    let set_of = |addr: &ServerAddr| all.get(addr).cloned().unwrap_or_default();
    let behind =
        |addr: &&ServerAddr| eligible.iter().any(|other| set_of(other).compare(&set_of(addr)) == SetOrder::Superset);
    eligible.iter().copied().filter(|addr| !behind(addr)).collect()
}

/// Sort key of a candidate, best first: chosen before, handicap, rule, replicas that cannot follow it, zone, region, what is left to apply, replicas that would be lost,
/// version. Whoever was chosen before may hold an epoch that waits for its acknowledgement: left for another, it could not
/// follow that; of several such, the one where a commit waits. Clients wait for what is left to apply, one transaction perhaps for long; a lost replica is copied anew.
type Rank = ((bool, bool), bool, PromotionRule, usize, bool, bool, u64, usize, (u16, u16, u16));

fn rank(ballot: &Ballot<'_>, addr: &ServerAddr) -> Option<Rank> {
    let seen = ballot.replicas.get(addr)?;
    let old = facts_of(ballot.old_primary, ballot.old, ballot.policy);
    let own = facts_of(addr, Some(seen), ballot.policy);
    let unapplied = seen.total().subtract(&seen.executed).count();
    let rule = rule_of(addr, seen, ballot.policy);
    let fresh = !ballot.chosen_before.contains(&seen.identity.uuid);
    let idle = fresh || seen.semi_sync.source.as_ref().is_none_or(|source| source.waiting == 0);
    let (zone, region) = (own.zone != old.zone, own.region != old.region);
    let is_lost = |(other, replica): &(&ServerAddr, &Observation)| {
        lacks_logs(replica, seen) && works(ballot.policy, other, replica)
    };
    let lost = ballot.replicas.iter().filter(is_lost).count();
    let strands =
        |(other, replica): &(&ServerAddr, &Observation)| *other != addr && incompatibility(replica, seen).is_some();
    let stranded = ballot.replicas.iter().filter(strands).count();
    Some(((idle, fresh), handicap(seen), rule, stranded, zone, region, unapplied, lost, seen.identity.version.number))
}

/// Whether a replica replicated until now: one that did not is lost already, whoever is chosen.
pub(super) fn works(policy: &Policy, addr: &ServerAddr, seen: &Observation) -> bool {
    // Its receiver may have been stopped for the choice, which leaves the error.
    let broken = |channel: &Channel| {
        let refused = channel.receiver_error.as_ref().is_some_and(|error| !no_connection(error));
        refused || !channel.applier_running
    };
    let rests = policy.rests(addr).is_some();
    !rests && !seen.channels.is_empty() && !seen.channels.iter().any(broken) && !seen.total().is_empty()
}

/// Whether `replica` lacks transactions whose binary logs `source` no longer has. MariaDB does not tell.
fn lacks_logs(replica: &Observation, source: &Observation) -> bool {
    replica.identity.version.flavor == Flavor::MySql && !replica.total().contains(&source.purged)
}

/// Why `replica` could not replicate from `source`; `None`: it can. `have` is all that `source` has.
#[must_use]
pub fn cannot_follow(replica: &Observation, source: &Observation, have: &GtidSet) -> Option<String> {
    let own = replica.total();
    // An acker has what the source still waits to commit.
    let extra = source.not_originated(&own.subtract(have));
    if !extra.is_empty() && replica.identity.version.flavor == Flavor::MySql {
        Some(format!("it has {} transactions that the new primary lacks", extra.count()))
    } else if lacks_logs(replica, source) {
        Some("it lacks transactions whose binary logs the new primary no longer has".to_owned())
    } else if replica.identity.version.series() < source.identity.version.series() {
        Some("its version is older than the new primary's".to_owned())
    } else if replica.settings.gtid_mode != GtidMode::On {
        Some("it does not use GTIDs".to_owned())
    } else {
        incompatibility(replica, source)
    }
}
