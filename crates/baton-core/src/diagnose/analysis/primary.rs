//! Diagnoses the primary: dead, unreachable, read-only, or without a working replica. Also detects other servers that
//! accept writes like a primary.

use super::{
    Analysis, Context,
    code::{Act, Code},
    evidence::{Evidence, not_replicating},
    liveness,
    unresponsive::{self, Finding, Outcome},
};
use crate::{
    model::{id::ServerAddr, observation::Observation},
    wording::counted,
};

/// Returns the problems of a server that has no source. Only the cluster's primary gets an action, because failing over
/// any other server would not make the cluster writable.
pub(super) fn analyse(cx: &Context<'_>, addr: &ServerAddr) -> Vec<Analysis> {
    let is_primary = cx.topology.primary.as_ref() == Some(addr);
    let mut found = match unresponsive::examine(cx, addr) {
        Some(finding) if is_primary || finding.replicas > 0 => vec![dead(cx, addr, finding)],
        Some(_) => Vec::new(),
        None => cx.answering(addr).map(|seen| answering(cx, addr, seen, is_primary)).unwrap_or_default(),
    };
    if !is_primary {
        found.iter_mut().for_each(|analysis| disable_action(cx, analysis));
    }
    found
}

/// Disables the automatic action of a diagnosis about a server that is not the primary. A server that was never seen
/// alive is not taken for the primary: it may still be starting, or its replicas may point to a server that is long
/// gone.
fn disable_action(cx: &Context<'_>, analysis: &mut Analysis) {
    let seen_alive = cx.snapshot.servers.get(&analysis.server).is_some_and(|state| state.alive_at.is_some());
    if analysis.act == Act::Failover && cx.topology.primary.is_none() && !seen_alive {
        let description = "has never responded to this operator, so Baton does not fail it over automatically";
        analysis.evidence.push(Evidence::new(&analysis.server, cx.snapshot.at, description));
    }
    analysis.act = Act::Nothing;
}

fn dead(cx: &Context<'_>, addr: &ServerAddr, finding: Finding) -> Analysis {
    let code = match finding.outcome {
        Outcome::NoReplicas => Code::DeadPrimaryWithoutReplicas,
        Outcome::NoReplicaResponds => Code::DeadPrimaryAndReplicas,
        Outcome::Dead => Code::DeadPrimary,
        Outcome::DeadWithUnreachableReplicas => Code::DeadPrimaryAndSomeReplicas,
        Outcome::NoHeartbeats => Code::UnreachablePrimaryWithLaggingReplicas,
        Outcome::Unconfirmed | Outcome::InContact | Outcome::NoEvidence => Code::UnreachablePrimary,
    };
    unless_replaced(cx, unless_isolated(cx, Analysis::of(finding, code, addr)))
}

/// Suppresses the failover if a user or another tool has already promoted another server. Such a server is writable and
/// has no source, and it either has replicas or has transactions of the lost primary. A replica that still points to
/// the lost primary must not be promoted to a second primary.
fn unless_replaced(cx: &Context<'_>, mut analysis: Analysis) -> Analysis {
    let lost = cx.snapshot.last(&analysis.server).map(|seen| seen.identity.uuid.as_str());
    let succeeds = |addr: &&ServerAddr| {
        let inherits = |seen: &Observation| lost.is_some_and(|uuid| !seen.executed.of_source(uuid).is_empty());
        let followed = cx.topology.replicas(addr).next().is_some();
        cx.topology.co_primary(addr).is_none() && (followed || cx.answering(addr).is_some_and(inherits))
    };
    if analysis.act == Act::Failover
        && let Some(rival) = cx.topology.rivals.iter().find(succeeds)
    {
        let description =
            "is already writable in place of the failed primary, so Baton does not promote another server";
        analysis.evidence.push(Evidence::new(rival, cx.snapshot.at, description));
        analysis.act = Act::Nothing;
    }
    analysis
}

/// Suppresses the action for a dead server if a network partition of the operator would explain the failure as well
/// (design.md, "Deciding", 4).
pub(super) fn unless_isolated(cx: &Context<'_>, mut analysis: Analysis) -> Analysis {
    let no_replica_responds = matches!(analysis.code, Code::DeadPrimaryWithoutReplicas | Code::DeadPrimaryAndReplicas);
    if !no_replica_responds && analysis.act == Act::Nothing {
        return analysis;
    }
    let replica_states: Vec<_> = cx.snapshot.servers.values().filter(|state| !state.is_binlog_reader()).collect();
    let unseen = replica_states.iter().filter(|state| state.last.is_none()).count();
    if unseen.saturating_mul(2) > replica_states.len() {
        // The servers that never responded may be starting, or unreachable for this operator only. Their evidence is
        // missing.
        let description = format!(
            "is not recovered automatically, because {unseen} of {} servers have never responded to this operator",
            replica_states.len()
        );
        analysis.evidence.push(Evidence::new(&analysis.server, cx.snapshot.at, description));
        analysis.act = Act::Nothing;
        return analysis;
    }
    let Some(silent) = liveness::isolated(cx, &analysis.server) else { return analysis };
    if no_replica_responds {
        return Analysis { evidence: silent, ..Analysis { since: analysis.since, ..isolated(&analysis.server) } };
    }
    // A minority of the servers responds and has also lost contact with the unresponsive server. That minority may be
    // on the operator's side of a network partition.
    let known = cx.snapshot.servers.len();
    let description = format!(
        "is not recovered automatically, because {} of {known} servers stopped responding at once and the operator \
         itself may be cut off",
        silent.len()
    );
    analysis.evidence.push(Evidence::new(&analysis.server, cx.snapshot.at, description));
    analysis.act = Act::Nothing;
    analysis
}

fn isolated(addr: &ServerAddr) -> Analysis {
    Analysis::new(Code::OperatorIsolated, addr, Vec::new())
}

fn answering(cx: &Context<'_>, addr: &ServerAddr, seen: &Observation, is_primary: bool) -> Vec<Analysis> {
    let mut found = Vec::new();
    let replicas = cx.topology.replicas(addr).count();
    // An instance starts read-only, even if it is the only server.
    if is_primary && (replicas > 0 || cx.policy.is_instance(addr)) && !seen.settings.writable() {
        found.push(read_only(addr, seen));
    }
    let responding = cx.responding_replicas(addr);
    if responding.iter().any(|(_, _, channel)| channel.replicates()) {
        return found;
    }
    let code = match (replicas, responding.len()) {
        (0, _) => return found,
        (1, 0) => Code::PrimarySingleReplicaDead,
        (1, _) => Code::PrimarySingleReplicaNotReplicating,
        (all, some) if some == all => Code::AllPrimaryReplicasNotReplicating,
        _ => Code::AllPrimaryReplicasNotReplicatingOrDead,
    };
    found.push(Analysis::new(code, addr, replica_states(cx, addr)));
    found
}

/// Returns the diagnosis for a primary that is read-only or in offline mode.
pub(super) fn read_only(addr: &ServerAddr, seen: &Observation) -> Analysis {
    let description = if seen.settings.offline_mode { "has offline_mode=ON" } else { "is read-only" };
    Analysis::new(Code::NoWritablePrimary, addr, vec![Evidence::new(addr, seen.at, description)])
}

/// Describes the replication state of each direct replica.
pub(super) fn replica_states(cx: &Context<'_>, addr: &ServerAddr) -> Vec<Evidence> {
    let describe = |replica: &ServerAddr| {
        let state = cx.snapshot.servers.get(replica)?;
        let Some(seen) = state.answering() else {
            return state.failure.as_ref().map(|failure| Evidence::of_one_failure(replica, failure));
        };
        let broken = cx.channels_to(seen, addr).find_map(not_replicating);
        Some(Evidence::new(replica, seen.at, broken.unwrap_or_else(|| "is replicating".to_owned())))
    };
    cx.topology.replicas(addr).filter_map(describe).collect()
}

/// Diagnoses writable servers other than the primary, and a cluster in which no primary can be identified.
pub(super) fn rivals(cx: &Context<'_>) -> Vec<Analysis> {
    let topology = cx.topology;
    let (first, rest) = match (&topology.primary, topology.rivals.split_first()) {
        (Some(primary), Some(_)) => (primary, topology.rivals.as_slice()),
        (None, Some((first, rest))) => (first, rest),
        (None, None) => return no_primary(cx).into_iter().collect(),
        (Some(_), None) => return Vec::new(),
    };
    let Some(seen) = cx.answering(first).filter(|seen| seen.settings.writable()) else { return Vec::new() };
    let others = rest.iter().filter_map(|addr| Some((addr, cx.answering(addr)?)));
    others.map(|(addr, other)| two_writable(cx, (first, seen), (addr, other))).collect()
}

fn two_writable(
    cx: &Context<'_>,
    (first, seen): (&ServerAddr, &Observation),
    (addr, other): (&ServerAddr, &Observation),
) -> Analysis {
    let differ = !seen.executed.contains(&other.executed) && !other.executed.contains(&seen.executed);
    // Active co-primaries always have transactions in transit, so their differing GTID sets do not indicate a split
    // brain.
    let apart = cx.topology.co_primary(first) != Some(addr);
    let code = if differ && apart { Code::SplitBrainSuspected } else { Code::TwoWritable };
    let description = |addr: &ServerAddr, seen: &Observation, other: &Observation| {
        let own = seen.executed.subtract(&other.executed).count();
        Evidence::new(
            addr,
            seen.at,
            format!("is writable and has {} that the other writable server lacks", counted(own, "transaction")),
        )
    };
    Analysis::new(code, addr, vec![description(first, seen, other), description(addr, other, seen)])
}

fn no_primary(cx: &Context<'_>) -> Option<Analysis> {
    let answering = cx.snapshot.servers.iter().filter_map(|(addr, state)| Some((addr, state.answering()?)));
    let evidence: Vec<_> = answering
        .map(|(addr, seen)| Evidence::new(addr, seen.at, "responds but cannot be identified as the primary"))
        .collect();
    let first = evidence.first()?.server.clone();
    Some(Analysis::new(Code::NoWritablePrimary, &first, evidence))
}
