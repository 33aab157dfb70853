//! Selection of the semi-sync replicas. They must be promotable, and any W of them (the number of ACKs that a commit
//! waits for) together with the primary must span the configured number of zones.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    failover::candidate,
    model::{
        id::ServerAddr,
        observation::{GtidMode, Observation, SchemaGrant},
        policy::{Policy, PromotionRule, SemiSync, ServerFacts},
        snapshot::{ServerState, Snapshot},
    },
    report::reason::Reason,
};

/// Semi-sync priority of a server for which `queries.semiSyncPriority` returns none. Higher priorities are selected
/// first, and 0 is never selected.
const PRIORITY: u32 = 1;

/// Reason why the semi-sync settings in the spec cannot be met.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unmet {
    /// The primary's version can wait for only one ACK.
    #[error("the version of the primary {0} cannot wait for more than one semi-sync ACK; set durability.acks to 1")]
    OneAckOnly(ServerAddr),
    /// The primary's zone is unknown, so zones cannot be counted.
    #[error(
        "the zone of the primary {0} is unknown, and durability.zones requires it; set it in spec.servers or with \
         queries.zone"
    )]
    ZoneUnknown(ServerAddr),
    /// A co-primary confirms commits too.
    #[error("the co-primary {0} is writable, and semi-sync cannot protect its commits; make it read-only")]
    CoPrimary(ServerAddr),
    /// Too few replicas can send ACKs.
    #[error("too few replicas can send semi-sync ACKs (required: {acks}, eligible: {can})")]
    TooFew {
        /// Number of replicas that can send ACKs.
        can: usize,
        /// Number of ACKs required.
        acks: u32,
    },
    /// There are enough replicas, but in too few zones.
    #[error(
        "the eligible semi-sync replicas are in too few zones to guarantee that a confirmed write is in {zones} \
         zones, including the primary's (durability.acks is {acks})"
    )]
    TooFewZones {
        /// Number of ACKs required.
        acks: u32,
        /// Number of zones required.
        zones: u32,
    },
}

impl Unmet {
    /// Returns the reason to use in a status condition.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::OneAckOnly(_) => "OneAckOnly",
            Self::ZoneUnknown(_) => "ZoneUnknown",
            Self::CoPrimary(_) => Reason::Asynchronous.name(),
            Self::TooFew { .. } => Reason::TooFewAckers.name(),
            Self::TooFewZones { .. } => "TooFewZones",
        }
    }

    /// Checks whether the problem is with the primary, so that more or different replicas would not help.
    pub fn hopeless(&self) -> bool {
        matches!(self, Self::OneAckOnly(_) | Self::ZoneUnknown(_) | Self::CoPrimary(_))
    }
}

/// Result of selecting the semi-sync replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Choice {
    /// Replicas selected to send semi-sync ACKs. There may be too few if `unmet` is set.
    pub ackers: BTreeSet<ServerAddr>,
    /// Reason why the semi-sync settings in the spec cannot be met, if any.
    pub unmet: Option<Unmet>,
}

/// Returns why a replica must not be a semi-sync replica, or `None` if it may be one.
///
/// An ACK is worthless if the replica cannot be promoted.
pub fn exclusion(addr: &ServerAddr, seen: &Observation, policy: &Policy) -> Option<&'static str> {
    let channel = seen.channels.first();
    match () {
        () if candidate::rule_of(addr, seen, policy) == PromotionRule::MustNot => Some("the promotion rule is MustNot"),
        () if seen.facts.semi_sync_priority == Some(0) => Some("queries.semiSyncPriority returns 0"),
        () if !seen.settings.log_bin || !seen.settings.log_replica_updates => {
            Some("log_bin or log_replica_updates is disabled")
        }
        () if seen.settings.gtid_mode != GtidMode::On || channel.is_some_and(|channel| !channel.auto_position) => {
            Some("replication does not use GTID auto-positioning")
        }
        () if channel.is_some_and(|channel| channel.filtered) => Some("replication filters are set"),
        () if channel.is_some_and(|channel| channel.delay_s > 0) => {
            Some("replication is delayed (SOURCE_DELAY is set)")
        }
        () if seen.channels.len() > 1 || seen.is_multi_source() => {
            Some("the server has more than one replication source")
        }
        () => None,
    }
}

/// Checks whether the primary `old` alone could send the ACKs after a switchover to `new`.
pub(crate) fn can_swap(old: (&ServerAddr, &Observation), new: (&ServerAddr, &Observation), policy: &Policy) -> bool {
    let (addr, seen) = old;
    let follows = candidate::cannot_follow(seen, new.1, &new.1.total().union(&seen.total())).is_none();
    let able = follows && seen.semi_sync.replica_enabled.is_some() && policy.exclusion_reason(addr).is_none();
    able && policy
        .semi_sync
        .is_some_and(|spec| choose(new, &[old].into(), &BTreeSet::new(), policy, spec).unmet.is_none())
}

/// Returns the reachable replicas that currently send ACKs to `source`.
pub fn below(snapshot: &Snapshot, source: &ServerAddr) -> BTreeSet<ServerAddr> {
    let acks = |state: &ServerState| state.answering().is_some_and(|seen| seen.semi_sync.acknowledges());
    let replicas = snapshot.replicas_of(source).into_iter().filter(|(_, state)| acks(state));
    replicas.map(|(addr, _)| addr.clone()).collect()
}

/// Selects the semi-sync replicas of `source` from `replicas`. Among replicas of equal rank, the current semi-sync
/// replicas (`kept`) are preferred.
pub fn choose(
    (source, seen): (&ServerAddr, &Observation),
    replicas: &BTreeMap<&ServerAddr, &Observation>,
    kept: &BTreeSet<ServerAddr>,
    policy: &Policy,
    spec: SemiSync,
) -> Choice {
    let none = |unmet| Choice { ackers: BTreeSet::new(), unmet: Some(unmet) };
    if spec.acks > 1 && !seen.identity.version.has_semi_sync_count() {
        return none(Unmet::OneAckOnly(source.clone()));
    }
    let ServerFacts { zone: own, region, .. } = candidate::facts_of(source, Some(seen), policy);
    if spec.zones > 1 && own.is_none() {
        return none(Unmet::ZoneUnknown(source.clone()));
    }
    let zoned = spec.zones > 1;
    let fit = replicas.iter().filter(|(addr, seen)| exclusion(addr, seen, policy).is_none());
    let placed = fit.filter_map(|(addr, seen)| {
        let ServerFacts { zone, region: theirs, .. } = candidate::facts_of(addr, Some(seen), policy);
        let rank = rank((addr, seen), spec.lowers && theirs != region, kept, policy);
        (!zoned || zone.is_some()).then_some(Eligible { addr, rank, zone })
    });
    let mut eligible: Vec<_> = placed.collect();
    eligible.sort_by(|left, right| left.rank.cmp(&right.rank));
    if zoned {
        spread(&mut eligible, own.as_deref());
    }
    let target = usize::try_from(spec.acks).unwrap_or(usize::MAX).saturating_add(1);
    let mut chosen: Vec<&Eligible<'_>> = Vec::new();
    for replica in &eligible {
        chosen.push(replica);
        if chosen.len() > target || !cover(chosen.iter().map(|replica| replica.zone.as_deref()), own.as_deref(), spec) {
            chosen.pop();
        }
    }
    let enough = |count: usize| u32::try_from(count).unwrap_or(u32::MAX) >= spec.acks;
    let unmet = match () {
        () if enough(chosen.len()) => None,
        () if enough(eligible.len()) => Some(Unmet::TooFewZones { acks: spec.acks, zones: spec.zones }),
        () => Some(Unmet::TooFew { can: eligible.len(), acks: spec.acks }),
    };
    Choice { ackers: chosen.into_iter().map(|replica| replica.addr.clone()).collect(), unmet }
}

/// Checks whether the primary and any `spec.acks` of the semi-sync replicas span enough zones. `ackers` yields each
/// replica's zone.
///
/// The worst case takes its ACKs first from the primary's zone `own`, and then from whole zones in order of decreasing
/// size.
pub fn cover<'a>(ackers: impl Iterator<Item = Option<&'a str>>, own: Option<&str>, spec: SemiSync) -> bool {
    if spec.zones <= 1 {
        return true;
    }
    let (mut in_own_zone, mut by_zone) = (0_u32, BTreeMap::<Option<&str>, u32>::new());
    for zone in ackers {
        let count = if zone.is_none() || zone == own { &mut in_own_zone } else { by_zone.entry(zone).or_default() };
        *count = count.saturating_add(1);
    }
    let mut fullest: Vec<_> = by_zone.into_values().collect();
    fullest.sort_unstable();
    let few = usize::try_from(spec.zones.saturating_sub(2)).unwrap_or(usize::MAX);
    in_own_zone.saturating_add(fullest.into_iter().rev().take(few).sum()) < spec.acks
}

/// A replica that is eligible to send ACKs.
struct Eligible<'a> {
    addr: &'a ServerAddr,
    rank: Rank<'a>,
    zone: Option<String>,
}

/// Sort key, best first: able to send ACKs, priority (inverted), promotion rule, the primary's region, a relay log that
/// survives a restart, already a semi-sync replica, address.
type Rank<'a> = (bool, u32, PromotionRule, bool, bool, bool, &'a ServerAddr);

fn rank<'a>(
    (addr, seen): (&'a ServerAddr, &Observation),
    is_distant: bool,
    kept: &BTreeSet<ServerAddr>,
    policy: &Policy,
) -> Rank<'a> {
    let priority = u32::MAX - seen.facts.semi_sync_priority.unwrap_or(PRIORITY);
    let rule = candidate::rule_of(addr, seen, policy);
    (cannot_begin(seen), priority, rule, is_distant, seen.settings.relay_log_recovery, !kept.contains(addr), addr)
}

/// Checks whether a replica sends no ACKs, and Baton cannot load its plugin or restart its receiver.
fn cannot_begin(seen: &Observation) -> bool {
    let may_load = !seen.setup.missing_schemas.contains(&SchemaGrant::Plugins);
    let has_plugin =
        seen.semi_sync.replica_enabled.is_some() || may_load && seen.identity.version.installs_plugins_safely();
    !seen.semi_sync.replica_active && (!has_plugin || seen.setup.restart_risk.is_some())
}

/// Sorts the replicas round-robin by zone, with the primary's zone last. Greedy selection in this order then yields the
/// largest valid set.
fn spread(eligible: &mut [Eligible<'_>], own: Option<&str>) {
    let mut filled = BTreeMap::<Option<String>, usize>::new();
    let mut level = |zone: &Option<String>| {
        let count = filled.entry(zone.clone()).or_default();
        *count = count.saturating_add(1);
        *count
    };
    let levels: BTreeMap<ServerAddr, usize> =
        eligible.iter().map(|replica| (replica.addr.clone(), level(&replica.zone))).collect();
    eligible.sort_by_key(|replica| (replica.zone.as_deref() == own, levels.get(replica.addr).copied()));
}

#[cfg(test)]
mod tests;
