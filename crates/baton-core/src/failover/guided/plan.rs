//! The plan of a guided recovery: what each server has, which one becomes the primary, and what that discards.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{Situation, candidates::Server, loss};
use crate::{
    failover::{
        candidate,
        request::{Answer, contact_objection, not_gone},
    },
    model::{
        gtid::GtidSet,
        id::ServerAddr,
        observation::{Channel, Observation, Receiver},
        snapshot::ServerState,
    },
};

/// The highest transaction number that MySQL accepts in a GTID set.
const NUMBER_MAX: u64 = 9_223_372_036_854_775_806;

/// The comparison of a cluster's servers, and the effects of promoting one of them.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Plan {
    /// The requested server, or else the eligible one that loses the least. `None` if it cannot be promoted.
    pub primary: Option<ServerAddr>,
    /// All known transactions that the new primary lacks.
    pub loss: GtidSet,
    /// Transactions that every server with known data has.
    pub shared: GtidSet,
    /// Every server, ordered by address.
    pub servers: Vec<ServerPlan>,
    /// Name of the unfinished MysqlFailover that the recovery ends.
    pub supersedes: Option<String>,
    /// Number of ACKs that a commit on the new primary waits for; 0 without semi-sync.
    pub wait_count: u32,
    /// Replicas that send those ACKs.
    pub semi_sync_replicas: BTreeSet<ServerAddr>,
    /// Reasons why the operator would refuse the plan.
    pub objections: Vec<String>,
    /// Consequences that the user should know before confirming.
    pub warnings: Vec<String>,
}

/// One server in a [`Plan`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ServerPlan {
    /// Address of the server.
    pub server: ServerAddr,
    /// Whether the server responds and accepts writes.
    pub status: ServerStatus,
    /// Age of the probe that showed the GTID sets, in milliseconds. `None` if this operator never reached the server.
    pub probe_age_ms: Option<u64>,
    /// Executed transactions, or `None` if they are unknown.
    pub executed: Option<GtidSet>,
    /// Transactions that the server has received and not executed.
    pub unapplied: GtidSet,
    /// Number of transactions that promoting this server would lose. `None` if it cannot be promoted.
    pub loss_if_promoted: Option<u64>,
    /// Reason why a responding server cannot be promoted.
    pub exclusion: Option<String>,
    /// Transactions of this server that the new primary lacks.
    pub discarded: GtidSet,
    /// The part of `discarded` that a client may have seen commit.
    pub possibly_confirmed: GtidSet,
    /// State of the server after the recovery. `None` if the plan has no primary.
    pub fate: Option<Fate>,
    /// Reason for the fate [`Fate::Detached`].
    pub reason: Option<String>,
}

/// The reachability of a server, and whether it accepts writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServerStatus {
    /// Clients can write.
    Writable,
    /// Clients cannot write.
    ReadOnly,
    /// The latest probe failed.
    Unreachable,
    /// The latest probe failed, and the user declared the server permanently gone.
    Gone,
}

/// The state of a server after a guided recovery.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fate {
    /// The only writable server.
    Primary,
    /// A direct replica of the new primary.
    Replica,
    /// Read-only and without replication, because it has transactions that the new primary lacks.
    Quarantined,
    /// Read-only and without replication, for another reason.
    Detached,
    /// Unchanged until it responds. It is then repointed or quarantined.
    Absent,
}

/// Plans a guided recovery. `wanted` is the server that the user asks to promote, and `gone` are the servers that the
/// user declares permanently gone.
pub fn plan(situation: &Situation<'_>, wanted: Option<&ServerAddr>, gone: &[ServerAddr]) -> Plan {
    let members = members(situation);
    let servers: Vec<_> = members.iter().map(|addr| describe(situation, addr, &members, gone)).collect();
    let known = servers.iter().filter_map(|it| Some(it.executed.as_ref()?.union(&it.unapplied)));
    let shared = known.filter(|set| !set.is_empty()).reduce(|shared, set| shared.intersect(&set)).unwrap_or_default();
    let chosen = choose(situation, &servers, wanted);
    let supersedes = situation.open().map(|record| record.record.clone());
    let mut plan = Plan { shared, servers, supersedes, ..Plan::default() };
    if let Some(primary) = working_primary(situation, wanted) {
        plan.objections.push(format!(
            "there is nothing to recover: {primary} is the only writable server, and every server that can follow it \
             does; to replace it, use a switchover or a forced failover"
        ));
        return plan;
    }
    plan.objections = objections(situation, &members, gone);
    match chosen {
        Ok(chosen) => promote(&mut plan, situation, chosen),
        Err(reason) => plan.objections.push(reason),
    }
    plan
}

/// Returns the servers of the cluster. The primaries of the open recovery count even if their pods were deleted,
/// because their processes may still run.
fn members<'a>(situation: &'a Situation<'_>) -> BTreeSet<&'a ServerAddr> {
    let servers = situation.snapshot.servers.iter().filter(|(_, state)| !state.is_binlog_reader());
    let recorded = situation.open().into_iter().flat_map(|it| it.new_primary.iter().chain([&it.old_primary]));
    servers.map(|(addr, _)| addr).chain(recorded).collect()
}

fn responding<'a>(situation: &Situation<'a>, addr: &ServerAddr) -> Option<Server<'a>> {
    let (addr, state) = situation.snapshot.servers.get_key_value(addr)?;
    Some((addr, state.answering()?))
}

fn describe(
    situation: &Situation<'_>,
    addr: &ServerAddr,
    members: &BTreeSet<&ServerAddr>,
    gone: &[ServerAddr],
) -> ServerPlan {
    let (last, server) = (situation.snapshot.last(addr), responding(situation, addr));
    let status = match server {
        Some((_, seen)) if seen.settings.writable() => ServerStatus::Writable,
        Some(_) => ServerStatus::ReadOnly,
        None if gone.contains(addr) => ServerStatus::Gone,
        None => ServerStatus::Unreachable,
    };
    let exclusion = server.and_then(|server| situation.exclusion(server));
    let loss = |server: Server<'_>| {
        members.iter().fold(GtidSet::default(), |all, other| all.union(&situation.discarded(other, server))).count()
    };
    ServerPlan {
        server: addr.clone(),
        status,
        probe_age_ms: last.map(|seen| situation.snapshot.at.since_ms(seen.at)),
        executed: last.map(|seen| &seen.executed).or_else(|| situation.recorded_set(addr)).cloned(),
        unapplied: last.map(|seen| seen.total().subtract(&seen.executed)).unwrap_or_default(),
        loss_if_promoted: server.filter(|_| exclusion.is_none()).map(loss),
        exclusion,
        discarded: GtidSet::default(),
        possibly_confirmed: GtidSet::default(),
        fate: None,
        reason: None,
    }
}

/// Returns the requested server, or else the one that loses the least. Among equals, a server that clients already use
/// comes first, and then the promotion rules decide.
fn choose<'a>(
    situation: &Situation<'a>,
    servers: &[ServerPlan],
    wanted: Option<&ServerAddr>,
) -> Result<Server<'a>, String> {
    if let Some(wanted) = wanted {
        let listed = servers.iter().find(|it| it.server == *wanted);
        let listed = listed.ok_or_else(|| format!("{wanted} is not a server of this cluster"))?;
        let reason = listed.exclusion.as_deref().unwrap_or("the server does not respond");
        let server = responding(situation, wanted).filter(|_| listed.exclusion.is_none());
        return server.ok_or_else(|| format!("{wanted} cannot be promoted: {reason}"));
    }
    let ranked = servers.iter().filter_map(|it| {
        let (addr, seen) = responding(situation, &it.server)?;
        let in_use = (!seen.settings.writable(), situation.primary() != Some(addr));
        let rule = candidate::rule_of(addr, seen, situation.policy);
        Some(((it.loss_if_promoted?, in_use, rule, it.unapplied.count()), (addr, seen)))
    });
    let best = ranked.min_by_key(|(rank, _)| *rank).map(|(_, server)| server);
    best.ok_or_else(|| "no responding server can be promoted".to_owned())
}

/// Returns the primary if the cluster works: no recovery is open, the primary commits and has lost nothing, no other
/// server is writable, and every server that can replicate from the primary does. A user who asks for the other side of a
/// split, `wanted`, has something to recover even then.
fn working_primary<'a>(situation: &Situation<'a>, wanted: Option<&ServerAddr>) -> Option<&'a ServerAddr> {
    let snapshot = situation.snapshot;
    let primary = responding(situation, situation.primary().filter(|_| situation.open().is_none())?)?;
    let others: Vec<_> = situation.responding().filter(|(addr, _)| *addr != primary.0).map(|(_, seen)| seen).collect();
    let diverged = |addr: &ServerAddr| !situation.discarded(addr, primary).is_empty();
    if loss::unexportable(primary.1, &others).is_some() || wanted.is_some_and(diverged) {
        return None;
    }
    let acked = |state: &ServerState| state.stuck_since.is_none();
    let commits = primary.1.settings.writable() && snapshot.servers.get(primary.0).is_some_and(acked);
    let settled = |(addr, seen): Server<'_>| {
        let runs = |channel: &Channel| channel.receiver == Receiver::Running;
        let follows = seen.channels.iter().any(runs) && snapshot.leads_to(addr, primary.0);
        !seen.settings.writable() && (follows || fate(situation, (addr, seen), primary).0 != Fate::Replica)
    };
    (commits && situation.responding().filter(|(addr, _)| *addr != primary.0).all(settled)).then_some(primary.0)
}

/// Returns the reasons why a promotion could leave two servers that confirm commits.
fn objections(situation: &Situation<'_>, members: &BTreeSet<&ServerAddr>, gone: &[ServerAddr]) -> Vec<String> {
    let Situation { snapshot, policy, .. } = situation;
    let alive = |addr: &ServerAddr| {
        let deleted = members.contains(addr) && !snapshot.servers.contains_key(addr);
        let heard = || match contact_objection(addr, snapshot, policy) {
            Some(Answer::Refuse(reason)) => Some(reason),
            _ => None,
        };
        not_gone(std::slice::from_ref(addr), snapshot).filter(|_| !deleted).or_else(heard)
    };
    let unfenced = |addr: &&&ServerAddr| {
        responding(situation, addr).is_none() && !gone.contains(addr) && situation.may_accept_writes(addr)
    };
    let unfenced = members.iter().filter(unfenced).map(|addr| {
        format!(
            "{addr} cannot be probed or fenced, and may still confirm writes; bring it back, or shut it down for good \
             and declare it gone (--gone, spec.goneServers)"
        )
    });
    let owned = situation.responding().filter(|(_, seen)| seen.outside.channels.is_empty());
    let owned = owned.filter_map(|(addr, seen)| Some(candidate::other_owner(addr, seen.setup.other_owner?)));
    gone.iter().filter_map(alive).chain(unfenced).chain(owned).collect()
}

fn fate(situation: &Situation<'_>, server: Server<'_>, chosen: Server<'_>) -> (Fate, Option<String>) {
    match () {
        () if server.0 == chosen.0 => (Fate::Primary, None),
        () if !situation.discarded(server.0, chosen).is_empty() => (Fate::Quarantined, None),
        () => match situation.cannot_follow(server, chosen.1) {
            Some(reason) => (Fate::Detached, Some(reason)),
            None => (Fate::Replica, None),
        },
    }
}

/// Fills in the effects of promoting `chosen`.
fn promote(plan: &mut Plan, situation: &Situation<'_>, chosen: Server<'_>) {
    let mut followers = Vec::new();
    for it in &mut plan.servers {
        let server = responding(situation, &it.server);
        let (fate, reason) = server.map_or((Fate::Absent, None), |server| fate(situation, server, chosen));
        let never_confirmed = server.map(|server| situation.never_confirmed(server)).unwrap_or_default();
        it.discarded = situation.discarded(&it.server, chosen);
        it.possibly_confirmed = it.discarded.subtract(&never_confirmed);
        (it.fate, it.reason) = (Some(fate), reason);
        plan.loss = plan.loss.union(&it.discarded);
        followers.extend(server.filter(|_| fate == Fate::Replica));
        match server {
            Some((addr, seen)) if fate == Fate::Quarantined && seen.settings.writable() => {
                plan.warnings.push(still_writable(addr, seen));
            }
            None if situation.may_accept_writes(&it.server) => plan.warnings.push(format!(
                "{} may have confirmed transactions that no probe has shown; they are lost too",
                it.server
            )),
            _ => {}
        }
    }
    plan.primary = Some(chosen.0.clone());
    plan.semi_sync_replicas = situation.semi_sync_replicas(chosen, &followers);
    match situation.wanted_acks(chosen) {
        0 => {}
        _ if plan.semi_sync_replicas.is_empty() => plan.warnings.push(format!(
            "too few replicas can send semi-sync ACKs, so {} will confirm commits that no other server has",
            chosen.0
        )),
        acks => plan.wait_count = acks,
    }
}

fn still_writable(addr: &ServerAddr, seen: &Observation) -> String {
    let (uuid, next) = (&seen.identity.uuid, loss::next_number(seen));
    format!(
        "{addr} still accepts writes, and the operator refuses if it commits more; stop its clients, or add \
         {uuid}:{next}-{NUMBER_MAX} to the accepted loss"
    )
}
