//! Renders a snapshot as the cluster's status: server roles, problems and condition values. The status contains no
//! timestamps or counters that change on their own, so an idle cluster causes no write to the API server.

mod commits;
mod routing;
mod security;

use std::collections::{BTreeMap, BTreeSet};

use super::facts::Facts;
use baton_core::{
    diagnose::{
        analysis::{Analysis, Code},
        discovery, quarantine,
    },
    failover::{candidate, recovery::Recovery},
    maintain::semi_sync,
    model::{
        durability::Durability,
        id::{self, ServerAddr},
        observation::{Channel, Failure, FailureKind, Observation},
        policy::{Policy, PromotionRule},
        quarantine::Quarantined,
        snapshot::{Reach, ServerState, Snapshot},
        topology::Topology,
    },
    report::{
        failover_time,
        readiness::Readiness,
        reason::Reason,
        receiver_errors,
        status::{AnalysisView, ClusterView, ConditionValue, Reachability, ServerView},
        warnings::warnings,
    },
    rules::{Rule, holds},
};

/// Maximum number of problems reported for one server.
const PROBLEMS_MAX: usize = 8;
/// Maximum number of evidence items reported for one analysis.
const EVIDENCE_MAX: usize = 8;

const NO_PRIMARY: &str = "cannot determine which server is the primary; check status.servers";

/// Builds the cluster's status.
pub(super) fn view(
    snapshot: &Snapshot,
    facts: &Facts<'_>,
    topology: &Topology,
    analyses: &[Analysis],
    readiness: Readiness,
) -> ClusterView {
    let policy = &facts.desired.policy;
    let primary = snapshot.primary.clone();
    let quarantined = quarantine::find(snapshot, analyses, facts.history.last.as_ref());
    let shown = |(addr, state)| server(snapshot, policy, topology, analyses, &quarantined, addr, state);
    let servers: Vec<_> = members(snapshot).map(shown).collect();
    let shown = |analysis: &Analysis| AnalysisView {
        code: analysis.code.name().to_owned(),
        server: analysis.server.clone(),
        message: message(analysis) + &waiting_commit_causes(snapshot, analysis),
    };
    let free = facts.recovering.is_none() && facts.history.unfinished.is_none();
    let held_back = analyses.iter().find(|analysis| analysis.calls_for_failover());
    let held_back = held_back.filter(|_| free && readiness.held_back()).map(shown);
    let writable = writable(snapshot, primary.as_ref(), facts.recovering);
    // A recovery that another process started counts as running even before this process resumes it.
    let unfinished = facts.history.unfinished.as_ref().filter(|_| holds(Rule::UnderWay)).map(|_| facts.epoch);
    let reported = primary.as_ref().and_then(|addr| snapshot.last(addr)).map(|seen| &seen.facts);
    ClusterView {
        name: reported.and_then(|facts| facts.cluster_name.clone()).filter(|name| id::is_cluster_name(name)),
        domain: reported.and_then(|facts| facts.domain.clone()).filter(|name| id::is_domain(name)),
        epoch: facts.epoch,
        analyses: analyses.iter().map(shown).collect(),
        warnings: warnings(policy, analyses),
        held_back,
        replicating: replicating(snapshot, primary.as_ref()),
        durable: semi_sync::durable(snapshot, policy).unwrap_or_else(|| durable(snapshot, primary.as_ref(), analyses)),
        ready: ready(snapshot, &writable, analyses),
        paused: paused(policy),
        tls_verified: security::tls_verified(snapshot, policy),
        recovering: facts.recovering.map(|record| record.epoch).or(unfinished),
        writer: routing::writer(snapshot, facts, primary.as_ref()),
        readers: routing::readers(snapshot, facts, topology, &quarantined),
        primary,
        servers,
        binlog_readers: binlog_readers(snapshot),
        workload: snapshot.workload.recorded(),
        quarantined,
        unjudged: quarantine::not_yet_compared(snapshot),
        expected_failover_s: readiness.would_promote.as_ref().and_then(|to| failover_time::expected_s(snapshot, to)),
        readiness,
        writable: commits::confirming(snapshot, writable),
    }
}

/// Returns the servers, without the addresses that turned out to be binlog readers. An address that may be one is
/// omitted until its first probe ends, because a restarted operator also takes the cluster's servers from the status.
fn members(snapshot: &Snapshot) -> impl Iterator<Item = (&ServerAddr, &ServerState)> + Clone {
    let unprobed = |state: &ServerState| state.listed && !state.named && state.reach() == Reach::Unknown;
    let admitted = snapshot.servers.iter().filter(|(addr, _)| !snapshot.is_unadmitted_name(addr));
    admitted.filter(move |(_, state)| !state.is_binlog_reader() && !unprobed(state))
}

fn binlog_readers(snapshot: &Snapshot) -> BTreeSet<String> {
    let probed = snapshot.servers.iter().filter(|(_, state)| state.is_binlog_reader());
    let answering = || snapshot.servers.values().filter_map(ServerState::answering);
    let listed = answering().flat_map(|seen| &seen.setup.binlog_readers);
    let unregistered = answering().flat_map(|seen| discovery::readers::unregistered(snapshot, seen));
    probed.map(|(addr, _)| addr.host().to_owned()).chain(listed.cloned()).chain(unregistered).collect()
}

/// Adds the reasons why servers are not moved, repaired or made writable to their lists of problems.
pub(super) fn explain(view: &mut ClusterView, reasons: &BTreeMap<ServerAddr, String>) {
    for server in &mut view.servers {
        let room = server.problems.len() < PROBLEMS_MAX;
        server.problems.extend(reasons.get(&server.addr).filter(|_| room).cloned());
    }
}

/// Returns the status message for an analysis. Evidence is included only if it is stable between probes. Other evidence
/// appears only in a MysqlFailover record.
fn message(analysis: &Analysis) -> String {
    let about = analysis.code.description();
    if !has_stable_evidence(analysis) {
        return about.to_owned();
    }
    let saw = analysis.evidence.iter().take(EVIDENCE_MAX).map(|seen| format!("{} {}", seen.server, seen.saw));
    format!("{} ({})", about.trim_end_matches('.'), saw.collect::<Vec<_>>().join("; "))
}

/// Returns the errors of the receivers as a suffix, if the analysis reports missing semi-sync ACKs.
fn waiting_commit_causes(snapshot: &Snapshot, analysis: &Analysis) -> String {
    match analysis.code {
        Code::LockedSemiSyncPrimary | Code::LockedSemiSyncPrimaryHypothesis | Code::NotEnoughValidSemiSyncReplicas => {
            receiver_errors::suffix(snapshot, Some(&analysis.server))
        }
        _ => String::new(),
    }
}

/// Checks whether the evidence of an analysis stays the same while the cluster does not change. Settings and thread
/// states do. Counts of probes or transactions, and durations, do not.
fn has_stable_evidence(analysis: &Analysis) -> bool {
    let states = matches!(
        analysis.code,
        Code::NoWritablePrimary
            | Code::StalledPrimary
            | Code::NoNewConnections
            | Code::AllPrimaryReplicasNotReplicating
            | Code::AllPrimaryReplicasNotReplicatingOrDead
            | Code::PrimarySingleReplicaNotReplicating
            | Code::PrimarySingleReplicaDead
            | Code::AllCoPrimaryReplicasNotReplicating
            | Code::AllIntermediatePrimaryReplicasFailingToConnectOrDead
            | Code::AllIntermediatePrimaryReplicasNotReplicating
            | Code::FirstTierReplicaFailingToConnectToPrimary
    );
    states || (analysis.structure && analysis.code != Code::ErrantTransactions)
}

fn server(
    snapshot: &Snapshot,
    policy: &Policy,
    topology: &Topology,
    analyses: &[Analysis],
    quarantined: &[Quarantined],
    addr: &ServerAddr,
    state: &ServerState,
) -> ServerView {
    let seen = state.last.as_ref();
    let source = seen.and_then(|seen| snapshot.source_of(seen.channels.first()?)).cloned();
    let place = candidate::facts_of(addr, seen, policy);
    let mut problems: Vec<String> = analyses.iter().filter(|analysis| analysis.server == *addr).map(message).collect();
    let refuses_new = state.answering().and_then(|seen| seen.refuses_new.as_ref());
    problems.extend(
        state
            .failure
            .as_ref()
            .or(refuses_new)
            .map(|failure| format!("{}; hint: {}", failure.shown(), hint(policy, addr, failure))),
    );
    problems.extend(state.answering().and_then(receiver_errors::of_server));
    problems.extend(quarantined.iter().filter(|one| one.server == *addr).map(quarantine));
    problems.extend(is_empty(snapshot, addr, state).then(|| candidate::EMPTY.to_owned()));
    problems.extend(security::outside_networks(snapshot, policy, addr));
    problems.truncate(PROBLEMS_MAX);
    ServerView {
        addr: addr.clone(),
        discovered: !policy.servers.contains_key(addr),
        role: topology.role_of(addr),
        source,
        version: seen.map(|seen| seen.identity.version.to_string()),
        promotion: seen.map_or(PromotionRule::Neutral, |seen| candidate::rule_of(addr, seen, policy)),
        alias: seen.and_then(|seen| seen.facts.server_alias.clone()),
        environment: seen.and_then(|seen| seen.facts.environment.clone()),
        zone: place.zone,
        region: place.region,
        state: match state.reach() {
            Reach::Unknown => Reachability::Unknown,
            Reach::Answering(_) => Reachability::Answering,
            Reach::Failing(_) => Reachability::Unreachable,
        },
        writable: state.answering().is_some_and(|seen| seen.settings.writable()),
        not_replicating: is_not_replicating(snapshot, addr, state),
        maintenance: policy.maintenance.contains(addr),
        rebuilding: policy.rebuilding.contains(addr),
        tls: seen.is_some_and(|seen| seen.setup.tls),
        problems,
    }
}

/// Returns the advice for a failed probe. Baton sets the address, the accounts and the options of an instance itself.
fn hint(policy: &Policy, addr: &ServerAddr, failure: &Failure) -> &'static str {
    let is_instance = policy.servers.get(addr).is_some_and(|facts| facts.instance.is_some());
    match is_instance && failure.kind != FailureKind::Saturated {
        true => "check the pod's log and its node",
        false => failure.kind.hint(),
    }
}

/// Checks whether a responding server has an empty GTID set although the primary's is not empty.
fn is_empty(snapshot: &Snapshot, addr: &ServerAddr, state: &ServerState) -> bool {
    let primary = snapshot.primary.as_ref().filter(|primary| *primary != addr);
    let wrote = primary.and_then(|primary| snapshot.last(primary)).is_some_and(|seen| !seen.executed.is_empty());
    wrote && state.answering().is_some_and(|seen| seen.total().is_empty())
}

/// Describes why a server is quarantined: it has errant transactions. The result of one pair of probes (this server's
/// and the primary's) is reported until another pair proves something else.
fn quarantine(one: &Quarantined) -> String {
    let count = one.extra.as_ref().map_or(String::new(), |extra| format!("{} ", extra.count()));
    let growing = if one.extra.is_none() { " (the set may still grow)" } else { "" };
    format!("quarantined: {count}errant transactions are not on the primary{growing}; see status.quarantined")
}

/// Returns the condition `Writable`. It is false while a recovery has not yet promoted a server, even if the old
/// primary still accepts writes, because clients are routed nowhere then.
fn writable(snapshot: &Snapshot, primary: Option<&ServerAddr>, recovering: Option<&Recovery>) -> ConditionValue {
    let Some(addr) = primary else { return ConditionValue::new(Some(false), "NoPrimary", NO_PRIMARY) };
    match recovering.filter(|record| !record.phase.promoted()) {
        Some(record) if !record.message.is_empty() => {
            // The first commit on the new primary may be waiting for a replica that cannot connect.
            let errors = record.new_primary.as_ref().map(|new| receiver_errors::suffix(snapshot, Some(new)));
            let message = record.message.clone() + &errors.unwrap_or_default();
            return ConditionValue::new(Some(false), Reason::Blocked.name(), message);
        }
        Some(record) if record.cause.reopens() => {
            return ConditionValue::new(
                Some(false),
                "ReadOnly",
                format!("primary {addr} is read-only and is being made writable"),
            );
        }
        Some(record) => {
            let kind = if record.cause.is_switchover() { "switchover" } else { "failover" };
            // The probes can show the new primary before the record of a Job shows its promotion.
            let message = format!("a {kind} is replacing primary {}", record.old_primary);
            return ConditionValue::new(Some(false), "FailingOver", message);
        }
        None => {}
    }
    let addr = recovering.and_then(|record| record.new_primary.as_ref()).unwrap_or(addr);
    let condition = |value, reason, what| ConditionValue::new(value, reason, format!("primary {addr} {what}"));
    let state = snapshot.servers.get(addr);
    match (state.and_then(|state| state.answering()), state.map(|state| state.reach())) {
        (Some(seen), _) if seen.settings.writable() => condition(Some(true), "Writable", "accepts writes"),
        (Some(_), _) => condition(Some(false), "ReadOnly", "is read-only"),
        // The server is alive and rejects only Baton's connection. Clients may still be able to write.
        (None, Some(Reach::Failing(failure))) if failure.kind.alive() => failing(None, addr, failure),
        (None, _) => condition(None, Reason::Unreachable.name(), "does not respond to probes"),
    }
}

/// Returns a condition value that explains why probes of a server fail.
fn failing(value: Option<bool>, addr: &ServerAddr, failure: &Failure) -> ConditionValue {
    let (reason, hint) = (failure.kind.reason(), failure.kind.hint());
    ConditionValue::new(value, reason, format!("failed to probe {addr}: {}; hint: {hint}", failure.shown()))
}

fn replicating(snapshot: &Snapshot, primary: Option<&ServerAddr>) -> ConditionValue {
    let Some(primary) = primary else {
        return ConditionValue::new(None, "NoPrimary", NO_PRIMARY);
    };
    let replicas = members(snapshot).filter(|(addr, _)| *addr != primary);
    let broken = replicas.clone().filter(|(addr, state)| is_not_replicating(snapshot, addr, state));
    let broken: Vec<_> = broken.map(|(addr, _)| addr.to_string()).collect();
    match (replicas.count(), broken.is_empty()) {
        (0, _) => ConditionValue::new(Some(false), "NoReplicas", format!("primary {primary} has no replicas")),
        (count, true) => {
            ConditionValue::new(Some(true), "Replicating", format!("replication is running on all replicas ({count})"))
        }
        (_, false) => ConditionValue::new(
            Some(false),
            Reason::NotReplicating.name(),
            format!(
                "not replicating or not responding: {}{}",
                broken.join(", "),
                receiver_errors::suffix(snapshot, None)
            ),
        ),
    }
}

/// Checks whether a server should replicate from the primary, but does not or does not respond.
fn is_not_replicating(snapshot: &Snapshot, addr: &ServerAddr, state: &ServerState) -> bool {
    let is_replica = snapshot.primary.as_ref().is_some_and(|primary| primary != addr);
    is_replica && (!state.answering().is_some_and(replicates) || receiver_errors::is_stalled(snapshot, addr))
}

fn replicates(seen: &Observation) -> bool {
    !seen.channels.is_empty() && seen.channels.iter().all(Channel::replicates)
}

/// Returns the condition `Durable` for semi-sync that Baton does not manage.
fn durable(snapshot: &Snapshot, primary: Option<&ServerAddr>, analyses: &[Analysis]) -> ConditionValue {
    let durability = primary.map(|addr| Durability::found(snapshot, addr)).unwrap_or_default();
    let found = |code| analyses.iter().any(|analysis| analysis.code == code);
    let source = primary.and_then(|addr| snapshot.answering(addr)?.semi_sync.source.as_ref());
    match (durability.wait_count, durability.lossless) {
        (0, _) => ConditionValue::new(
            Some(false),
            Reason::Asynchronous.name(),
            "replication is asynchronous, so a failover can lose confirmed writes",
        ),
        (count, true) if let Some(source) = source.filter(|source| source.clients < count) => ConditionValue::new(
            Some(false),
            Reason::TooFewAckers.name(),
            format!(
                "commits hang, because too few semi-sync replicas are connected (required: {count}, connected: {}){}",
                source.clients,
                receiver_errors::suffix(snapshot, primary)
            ),
        ),
        (_, true) if found(Code::PrimaryWithTooManySemiSyncReplicas) => ConditionValue::new(
            Some(false),
            "StrayAcker",
            "a client that Baton does not know sends semi-sync ACKs, so a confirmed write may be on no known replica; \
             check SHOW PROCESSLIST on the primary",
        ),
        (count, true) => ConditionValue::new(
            Some(true),
            "SemiSync",
            format!("a commit is confirmed to the client only after a semi-sync ACK from {count} replica(s)"),
        ),
        (_, false) if primary.is_some_and(|addr| snapshot.last(addr).is_none()) => ConditionValue::new(
            Some(false),
            "MayFallBack",
            "Baton has not been able to probe the primary, so it cannot tell whether semi-sync is lossless",
        ),
        (_, false) => ConditionValue::new(
            Some(false),
            "MayFallBack",
            "semi-sync is not lossless, so a failover can lose confirmed writes; check the primary's \
             rpl_semi_sync_source_* status and variables, in particular the timeout and the wait point",
        ),
    }
}

fn ready(snapshot: &Snapshot, writable: &ConditionValue, analyses: &[Analysis]) -> ConditionValue {
    let waiting: Vec<_> = snapshot
        .servers
        .iter()
        .filter(|(_, state)| state.reach() == Reach::Unknown)
        .map(|(addr, _)| addr.to_string())
        .collect();
    if snapshot.servers.is_empty() {
        return ConditionValue::new(
            Some(false),
            "NoServers",
            "the cluster has no servers; check spec.servers, or spec.podSelector and the pod labels",
        );
    }
    if snapshot.servers.values().all(|state| state.last.is_none()) {
        let failure = snapshot.servers.iter().find_map(|(addr, state)| Some((addr, state.failure.as_ref()?)));
        return match failure {
            Some((addr, failure)) => failing(Some(false), addr, failure),
            None => {
                ConditionValue::new(None, "Observing", format!("waiting for the first probe of {}", waiting.join(", ")))
            }
        };
    }
    let describe = |analysis: &Analysis| format!("{}: {}", analysis.server, analysis.code.description());
    let broken = analyses.iter().find(|analysis| !analysis.structure);
    let split = analyses.iter().find(|analysis| analysis.code == Code::SplitBrainSuspected);
    match (writable.value, broken, analyses.first()) {
        (Some(true), ..) if let Some(split) = split => {
            ConditionValue::new(Some(false), split.code.name(), describe(split))
        }
        (Some(true), Some(broken), _) => {
            ConditionValue::new(Some(true), "Degraded", format!("{}: {}", broken.code.name(), describe(broken)))
        }
        // Nothing is broken, but a structural weakness would make a failover worse.
        (Some(true), None, Some(weak)) => ConditionValue::new(Some(true), weak.code.name(), describe(weak)),
        (Some(true), None, None) => ConditionValue::new(Some(true), "Healthy", "the primary accepts writes"),
        (_, _, Some(first)) => {
            let message = format!("{}; {}: {}", writable.message, first.code.name(), describe(first));
            ConditionValue::new(Some(false), writable.reason, message)
        }
        (_, _, None) => ConditionValue::new(Some(false), writable.reason, writable.message.clone()),
    }
}

fn paused(policy: &Policy) -> ConditionValue {
    if let Some(all) = &policy.all_paused {
        return ConditionValue::new(Some(true), Reason::AllPaused.name(), all);
    }
    let servers: Vec<_> = policy.maintenance.iter().map(ToString::to_string).collect();
    match (policy.paused, servers.is_empty()) {
        (true, _) => ConditionValue::new(
            Some(true),
            Reason::Paused.name(),
            "automatic actions, including failover, are paused by spec.paused",
        ),
        (false, true) => ConditionValue::new(Some(false), "Running", "automatic actions are not paused"),
        (false, false) => {
            let message = format!("automatic actions skip the servers under maintenance: {}", servers.join(", "));
            ConditionValue::new(Some(false), Reason::Maintenance.name(), message)
        }
    }
}

#[cfg(test)]
mod tests;
