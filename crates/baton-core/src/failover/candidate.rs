//! Candidate selection: picks the replica to promote, and records a verdict for every replica.
//!
//! Replicas are compared by the transactions that they have *received or executed*, because a confirmed commit may
//! still be in a relay log (design.md, "Failing over", 3). The same code predicts the outcome of a failover while the
//! primary is healthy.

mod acked;
mod catch_up;
mod co_primary;
mod errant;
mod login;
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
    catch_up::catch_up_candidate,
    errant::{clean_total, errant},
    loss::{allowed, loss},
    preconditions::{applier_stopped, exclusion, handicap, too_new},
    records::records,
};
pub(crate) use self::{
    login::unverified_login,
    preconditions::{NEWER_THAN_MOST, errant_reason, has_room_for},
};
use super::recovery::{CandidateRecord, Loss};
use crate::{
    model::{
        gtid::{GtidSet, SetOrder},
        id::ServerAddr,
        observation::{Channel, GtidMode, Observation},
        policy::{DataLoss, InstanceRole, Policy, PromotionRule, ServerFacts},
        query::parse_rule,
        snapshot::contact::no_connection,
        version::Flavor,
    },
    rules::{Rule, holds},
    wording::counted,
};

/// Exclusion reason for a server that has no transactions while other servers have some.
pub const EMPTY: &str = "the server has no transactions (empty GTID set), so it is new, was reset or lost its data";

/// Additional downtime that a failover accepts to keep the primary in its zone or region, in milliseconds.
const SLOWER_MS: u64 = 5000;

/// Inputs of candidate selection.
#[derive(Debug, Clone, Copy)]
pub struct SelectionInput<'a> {
    /// Address of the primary to replace.
    pub old_primary: &'a ServerAddr,
    /// The old primary's `server_uuid`, if known. Transactions with this UUID are never errant, even on a replica that
    /// already has another source.
    pub old_uuid: Option<&'a str>,
    /// Last probe of the old primary.
    pub old: Option<&'a Observation>,
    /// GTID set that the old primary is known to have had.
    pub old_set: Option<&'a GtidSet>,
    /// The part of `old_set` that is too old to be lost. If `None`, no known transaction may be lost.
    pub required_set: Option<&'a GtidSet>,
    /// Current state of the old primary's replicas. In a failover, it is read after their receivers were stopped.
    pub replicas: &'a BTreeMap<ServerAddr, Observation>,
    /// Replicas that cannot be probed, with the reason.
    pub absent: &'a BTreeMap<ServerAddr, String>,
    /// Servers whose promotion failed earlier in this recovery, with the reason.
    pub rejected: &'a BTreeMap<ServerAddr, String>,
    /// Server that the user asked to promote. If set, no other server may be chosen.
    pub wanted: Option<&'a ServerAddr>,
    /// UUIDs of the servers that this recovery chose earlier. Their own transactions are not errant: they are epoch
    /// rows, or client writes made after this recovery made the server writable.
    pub chosen_before: &'a BTreeSet<String>,
    /// Policy from the cluster's spec.
    pub policy: &'a Policy,
    /// Whether commits wait for semi-sync ACKs.
    pub semi_sync: bool,
    /// Whether every confirmed commit reached a replica, and `replicas` has enough semi-sync replicas to contain them
    /// all.
    pub lossless: bool,
}

/// The server selected for promotion.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chosen {
    /// Server address.
    pub server: ServerAddr,
    /// All transactions that the chosen server has received or executed, including those that it gets by catching up.
    pub set: GtidSet,
    /// The catch-up to run before the promotion, if the chosen server lacks transactions that another replica has.
    pub catch_up: Option<CatchUp>,
    /// Confirmed commits that the chosen server lacks, as far as that is known.
    pub loss: Loss,
}

/// A catch-up of the chosen server from a more advanced replica, before its promotion (design.md, "Failing over", 5).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CatchUp {
    /// The most advanced replica, used as the chosen server's temporary replication source.
    pub from: ServerAddr,
    /// Time limit of the catch-up, in milliseconds. `None` (no limit) if no other server can be promoted instead.
    pub patience_ms: Option<u64>,
}

/// Reason why no server can be promoted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoCandidate {
    /// No replica of the old primary responds.
    #[error("the primary has no replica that responds")]
    NobodyAnswers,
    /// Every replica is excluded from promotion.
    #[error("every replica is excluded from promotion")]
    NobodyEligible,
    /// Two replicas each have transactions that the other lacks.
    #[error("suspected split brain: {0} and {1} each have transactions that the other lacks; compare their GTID sets")]
    SplitBrain(ServerAddr, ServerAddr),
    /// The old primary was seen to have transactions that no eligible replica has.
    #[error("no eligible replica has all of the old primary's committed transactions ({0} missing)")]
    KnownLoss(u64),
    /// Every eligible replica lacks transactions that the old primary had long before it failed.
    #[error(
        "every eligible replica lacks transactions of the old primary that may be older than its last 10 s ({0} \
         missing); to accept that, set failover.dataLoss to Accept"
    )]
    OldLoss(u64),
    /// Data loss is neither known nor ruled out, and `failover.dataLoss` is `Refuse`.
    #[error("confirmed writes could be lost, and failover.dataLoss is Refuse")]
    MayLose,
    /// Only servers that are excluded from promotion have every transaction that may have been confirmed to a client.
    #[error(
        "the most advanced replica {0} is excluded from promotion, and the eligible replicas lack transactions that \
         may be confirmed writes"
    )]
    WouldLose(ServerAddr),
    /// The old primary's co-primary is writable, but it is excluded, lacks transactions, or is not the requested
    /// server.
    #[error("the co-primary {0} is writable, so no other server may be promoted, but it cannot be chosen itself")]
    CoPrimary(ServerAddr),
    /// The server that the user requested cannot be promoted.
    #[error("the requested server {0} cannot be promoted: {1}")]
    Unfit(ServerAddr, String),
}

/// Result of candidate selection, with the reasons.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    /// Verdict on every replica as a promotion candidate, best first.
    pub candidates: Vec<CandidateRecord>,
    /// The chosen server, or the reason why there is none.
    pub outcome: Result<Chosen, NoCandidate>,
}

/// Returns the spec's facts about a server, such as its zone and promotion rule. A missing zone or region is filled in
/// from the results of the user-defined queries on that server.
pub fn facts_of(addr: &ServerAddr, seen: Option<&Observation>, policy: &Policy) -> ServerFacts {
    let mut facts = policy.servers.get(addr).cloned().unwrap_or_default();
    if let Some(seen) = seen {
        facts.zone = facts.zone.or_else(|| seen.facts.zone.clone());
        facts.region = facts.region.or_else(|| seen.facts.region.clone());
    }
    facts
}

/// Returns the promotion rule of a server.
///
/// The first of these applies: a temporarily registered rule, the server's own rule in the spec, the first matching
/// rule in the spec, the result of the promotion rule query, `Neutral`. A registered rule never overrides `MustNot` in
/// the spec, because servers register themselves, including backup servers.
pub fn rule_of(addr: &ServerAddr, seen: &Observation, policy: &Policy) -> PromotionRule {
    let facts = facts_of(addr, Some(seen), policy);
    let matching = || {
        let rules = policy.promotion.rules.iter();
        rules.clone().find(|(matcher, _)| matcher.matches(addr, &facts, Some(&seen.identity))).map(|(_, rule)| *rule)
    };
    let from_query = || seen.facts.promotion_rule.as_deref().and_then(parse_rule);
    let from_spec = facts.promotion.or_else(matching);
    let registered =
        policy.promotion.registered.get(addr).copied().filter(|_| from_spec != Some(PromotionRule::MustNot));
    // An instance with this role and without a rule is loading its buffer pool.
    let is_cold = policy.servers.get(addr).is_some_and(|it| it.instance == Some(InstanceRole::JoiningOrLeaving));
    let default = if is_cold { PromotionRule::PreferNot } else { PromotionRule::Neutral };
    registered.or(from_spec).or_else(from_query).unwrap_or(default)
}

/// Selects the server to promote and gives every replica a verdict.
pub fn decide(input: &SelectionInput<'_>) -> Decision {
    let mut exclusions: BTreeMap<_, _> = input
        .replicas
        .iter()
        .filter_map(|(addr, seen)| exclusion(input, addr, seen).map(|reason| (addr.clone(), reason)))
        .collect();
    exclusions.extend(replaceable(input, &exclusions));
    let outcome = choose(input, &exclusions);
    let candidates = records(input, &exclusions, outcome.as_ref().ok());
    Decision { candidates, outcome }
}

/// Returns the servers to exclude because most replicas could not replicate from them (newer version or incompatible
/// binary log format). Such a server is excluded only if one without that problem has all its transactions: keeping the
/// data matters more than the upgrade order.
fn replaceable(input: &SelectionInput<'_>, excluded: &BTreeMap<ServerAddr, String>) -> Vec<(ServerAddr, String)> {
    let eligible = input.replicas.iter().filter(|(addr, _)| !excluded.contains_key(*addr));
    let (new, others): (Vec<_>, Vec<_>) =
        eligible.map(|(addr, seen)| (addr, seen, too_new(input, addr, seen))).partition(|(.., why)| why.is_some());
    let has_equal = |seen: &Observation| others.iter().any(|(_, other, _)| other.total().contains(&seen.total()));
    let new = new.into_iter().filter(|(_, seen, _)| has_equal(seen));
    new.filter_map(|(addr, _, why)| Some((addr.clone(), why?.to_owned()))).collect()
}

fn choose(input: &SelectionInput<'_>, exclusions: &BTreeMap<ServerAddr, String>) -> Result<Chosen, NoCandidate> {
    if input.replicas.is_empty() {
        return Err(NoCandidate::NobodyAnswers);
    }
    if let Some((wanted, reason)) = input.wanted.and_then(|wanted| Some((wanted, unfit(input, exclusions, wanted)?))) {
        return Err(NoCandidate::Unfit(wanted.clone(), reason));
    }
    let all: BTreeMap<_, _> =
        input.replicas.iter().map(|(addr, seen)| (addr, clean_total(input, addr, seen))).collect();
    let eligible: BTreeSet<_> = all.keys().copied().filter(|addr| !exclusions.contains_key(*addr)).collect();
    let leading = most_advanced(&all, &eligible)?;
    let complete = eligible
        .iter()
        .copied()
        .filter(|addr| !holds(Rule::LargestWins) || all.get(addr).is_some_and(|set| set.contains(leading.1)));
    let accept = match input.policy.failover.data_loss {
        Some(choice) => choice == DataLoss::Accept,
        None => !input.semi_sync,
    };
    let pool: Vec<_> = complete.collect();
    let catch_up_candidate = catch_up_candidate(input, &all, &eligible, &pool, leading);
    if let Some(chosen) = catch_up_candidate.filter(|chosen| co_primary::allows(input, &chosen.server)) {
        return allowed(input, chosen, accept);
    }
    let pool = match (pool.is_empty(), accept) {
        (false, _) => pool,
        (true, _) if eligible.is_empty() => return Err(NoCandidate::NobodyEligible),
        (true, false) => return Err(NoCandidate::WouldLose(leading.0.clone())),
        (true, true) => most_advanced_eligible(&all, &eligible),
    };
    let pool = co_primary::narrow(input, pool)?;
    let pool = match input.wanted {
        Some(wanted) if !pool.contains(&wanted) => {
            let reason = format!("the replica lacks transactions that {} has", leading.0);
            return Err(NoCandidate::Unfit(wanted.clone(), reason));
        }
        Some(wanted) => vec![wanted],
        None => pool,
    };
    let server = best(input, &pool).ok_or(NoCandidate::NobodyEligible)?;
    let set = all.get(server).cloned().unwrap_or_default();
    let loss = loss(input, &set, leading.1);
    allowed(input, Chosen { server: server.clone(), set, catch_up: None, loss }, accept)
}

/// Returns why the requested server cannot be promoted, regardless of what the other replicas have.
fn unfit(input: &SelectionInput<'_>, exclusions: &BTreeMap<ServerAddr, String>, wanted: &ServerAddr) -> Option<String> {
    let absent = || {
        input
            .absent
            .get(wanted)
            .cloned()
            .unwrap_or_else(|| "the server is not a direct replica of the old primary".to_owned())
    };
    exclusions.get(wanted).cloned().or_else(|| (!input.replicas.contains_key(wanted)).then(absent))
}

/// Returns the server with the largest GTID set, preferring an eligible server among equal sets. Fails with a suspected
/// split brain if a server and the most advanced one so far each have transactions that the other lacks.
fn most_advanced<'a>(
    all: &'a BTreeMap<&'a ServerAddr, GtidSet>,
    eligible: &BTreeSet<&'a ServerAddr>,
) -> Result<(&'a ServerAddr, &'a GtidSet), NoCandidate> {
    let mut leading: Option<(&ServerAddr, &GtidSet)> = None;
    for (addr, set) in all {
        let Some((leader, largest)) = leading else {
            leading = Some((addr, set));
            continue;
        };
        match set.compare(largest) {
            SetOrder::Superset => leading = Some((addr, set)),
            SetOrder::Equal if eligible.contains(addr) && !eligible.contains(leader) => leading = Some((addr, set)),
            SetOrder::Equal | SetOrder::Subset => {}
            SetOrder::Incomparable if !holds(Rule::Incomparable) => {}
            SetOrder::Incomparable => return Err(NoCandidate::SplitBrain(leader.clone(), (*addr).clone())),
        }
    }
    leading.ok_or(NoCandidate::NobodyAnswers)
}

/// Returns the eligible servers that no other eligible server is ahead of.
fn most_advanced_eligible<'a>(
    all: &BTreeMap<&'a ServerAddr, GtidSet>,
    eligible: &BTreeSet<&'a ServerAddr>,
) -> Vec<&'a ServerAddr> {
    let set_of = |addr: &ServerAddr| all.get(addr).cloned().unwrap_or_default();
    let behind =
        |addr: &&ServerAddr| eligible.iter().any(|other| set_of(other).compare(&set_of(addr)) == SetOrder::Superset);
    eligible.iter().copied().filter(|addr| !behind(addr)).collect()
}

/// Returns the candidate with the lowest [`Rank`].
fn best<'a>(input: &SelectionInput<'_>, pool: &[&'a ServerAddr]) -> Option<&'a ServerAddr> {
    let fastest_ms = pool.iter().filter_map(|addr| input.replicas.get(*addr)).map(Observation::apply_ms).min()?;
    pool.iter().filter_map(|addr| Some((rank(input, addr, fastest_ms)?, *addr))).min().map(|(_, addr)| addr)
}

/// Sort key of a candidate. Lower is better. The criteria, in order:
///
/// 1. Chosen earlier in this recovery. Such a server may hold an epoch row that waits for a semi-sync ACK, and could
///    then not replicate from another new primary. Among several, the one with a waiting commit comes first.
/// 2. No handicap (a lock, a replication error, skipped errors, missing privileges or no free connections).
/// 3. Promotion rule, then a running applier.
/// 4. Number of replicas whose configuration keeps them from replicating from the candidate.
/// 5. Expected to apply its relay log at most `SLOWER_MS` later than the fastest candidate, which takes `fastest_ms`.
/// 6. Same zone as the old primary, then same region.
/// 7. Expected time to apply its relay log, then the number of unapplied transactions.
/// 8. Number of replicas that need binary logs which the candidate has purged. This ranks below 7 because clients wait
///    for the applier, and one transaction can take long, whereas a lost replica can be cloned again.
/// 9. Server version, oldest first.
type Rank = ((bool, bool), bool, (PromotionRule, bool), usize, bool, (bool, bool), (u64, u64), usize, (u16, u16, u16));

fn rank(input: &SelectionInput<'_>, addr: &ServerAddr, fastest_ms: u64) -> Option<Rank> {
    let seen = input.replicas.get(addr)?;
    let old = facts_of(input.old_primary, input.old, input.policy);
    let own = facts_of(addr, Some(seen), input.policy);
    let unapplied = seen.unapplied();
    let rule = rule_of(addr, seen, input.policy);
    let fresh = !input.chosen_before.contains(&seen.identity.uuid);
    let idle = fresh || seen.semi_sync.source.as_ref().is_none_or(|source| source.waiting == 0);
    let (zone, region) = (own.zone != old.zone, own.region != old.region);
    let is_lost = |(other, replica): &(&ServerAddr, &Observation)| {
        lacks_logs(replica, seen) && works(input.policy, other, replica)
    };
    let lost = input.replicas.iter().filter(is_lost).count();
    let strands =
        |(other, replica): &(&ServerAddr, &Observation)| *other != addr && incompatibility(replica, seen).is_some();
    let stranded = input.replicas.iter().filter(strands).count();
    let slow = seen.apply_ms() > fastest_ms.saturating_add(SLOWER_MS);
    Some((
        (idle, fresh),
        handicap(input, seen).is_some(),
        (rule, applier_stopped(seen)),
        stranded,
        slow,
        (zone, region),
        (seen.apply_ms(), unapplied),
        lost,
        seen.identity.version.number,
    ))
}

/// Checks whether a replica was replicating until the primary failed. If it was not, it is lost whichever server is
/// promoted.
fn works(policy: &Policy, addr: &ServerAddr, seen: &Observation) -> bool {
    // The failover may have stopped the receiver, so its state is no evidence. Its last error survives the stop.
    let broken = |channel: &Channel| {
        let refused = channel.receiver_error.as_ref().is_some_and(|error| !no_connection(error));
        refused || !channel.applier_running
    };
    let excluded = policy.exclusion_reason(addr).is_some();
    !excluded && !seen.channels.is_empty() && !seen.channels.iter().any(broken) && !seen.total().is_empty()
}

/// Checks whether `replica` lacks transactions that `source` has purged from its binary logs. Always false on MariaDB,
/// which does not report purged transactions.
pub(crate) fn lacks_logs(replica: &Observation, source: &Observation) -> bool {
    replica.identity.version.flavor == Flavor::MySql && !replica.total().contains(&source.purged)
}

/// Returns why `replica` could not replicate from `source`, or `None` if it could. `have` is the full GTID set of
/// `source`.
pub fn cannot_follow(replica: &Observation, source: &Observation, have: &GtidSet) -> Option<String> {
    let own = replica.total();
    // Ignore transactions that originate on the source: a semi-sync replica receives them before the source commits
    // them.
    let extra = source.not_originated(&own.subtract(have));
    if !extra.is_empty() && replica.identity.version.flavor == Flavor::MySql {
        Some(format!("the replica has {} that the new primary lacks", counted(extra.count(), "transaction")))
    } else if lacks_logs(replica, source) {
        Some("the replica needs transactions that the new primary has purged from its binary logs".to_owned())
    } else if replica.identity.version.series() < source.identity.version.series() {
        Some("the replica runs an older version than the new primary".to_owned())
    } else if replica.settings.gtid_mode != GtidMode::On {
        Some("GTIDs are not enabled (gtid_mode is not ON)".to_owned())
    } else {
        incompatibility(replica, source)
    }
}
