//! The conditions under which orchestrator refuses to change the primary, with its error messages, which clients match.
//!
//! A `MysqlSwitchover` or `MysqlFailover` accepts more: it chooses a target, moves an indirect replica up and leaves a dead
//! sibling behind. A script written for orchestrator expects an error in these cases. Baton's own checks run afterwards.

use baton_core::{
    failover::{
        candidate::{facts_of, rule_of},
        switchover,
    },
    model::{
        id::ServerAddr,
        observation::Observation,
        policy::{PromotionRule, Within},
        version::Flavor,
    },
};

use super::{cluster::Cluster, downtime::is_downtimed};

/// Maximum replication lag of the server to promote in a graceful takeover, in seconds. Matches orchestrator's
/// `ReasonableMaintenanceReplicationLagSeconds`.
const LAG_MAX_S: u64 = 20;

/// Checks the preconditions of `graceful-master-takeover`. Returns the server to promote, or `None` if Baton is to
/// choose one.
pub(super) fn graceful(cluster: &Cluster, to: Option<&str>, auto: bool) -> Result<Option<ServerAddr>, String> {
    let primary = only_primary(cluster)?;
    let replicas = direct_replicas(cluster, primary);
    let target = match (to, &replicas[..]) {
        (_, []) => return Err(format!("Master {primary} doesn't seem to have replicas")),
        (Some(to), _) => Some(to.parse().ok().filter(|addr| replicas.contains(addr)).ok_or_else(|| {
            format!(
                "GracefulMasterTakeover: indicated designated instance {to} must be directly replicating from the master \
                 {primary}"
            )
        })?),
        (None, [only]) => Some(only.clone()),
        (None, _) if auto => None,
        (None, _) => {
            return Err(format!(
                "GracefulMasterTakeover: target instance not indicated, auto=false, and master {primary} has {} replicas. \
                 Name the target, or use graceful-master-takeover-auto",
                replicas.len()
            ));
        }
    };
    let (snapshot, policy) = (&cluster.picture.snapshot, &cluster.picture.policy);
    let expected = target.clone().or_else(|| switchover::choose(None, snapshot, policy, primary).ok());
    if let Some(expected) = &expected {
        can_take_over(cluster, expected)?;
    }
    let candidates = if expected.is_some() { expected.as_slice() } else { &replicas[..] };
    check_placement(cluster, primary, candidates).map_err(|reason| {
        format!("GracefulMasterTakeover: Recovery attempted yet no replica promoted; err={reason}")
    })?;
    for sibling in replicas.iter().filter(|addr| Some(*addr) != expected.as_ref() && !has_downtime(cluster, addr)) {
        if let Some(reason) = immovable(cluster, sibling, expected.as_ref()) {
            let name = expected.as_ref().map(|addr| format!(" {addr}")).unwrap_or_default();
            // The misspelling is orchestrator's.
            return Err(format!(
                "Desginated instance{name} cannot take over all of its siblings. Error: {sibling} {reason}; \
                 use begin-downtime to continue without that replica"
            ));
        }
    }
    Ok(target)
}

/// Checks the preconditions of `force-master-failover`.
pub(super) fn force_failover(cluster: &Cluster) -> Result<(), String> {
    let primary = only_primary(cluster)?;
    check_placement(cluster, primary, &direct_replicas(cluster, primary))
}

/// Checks the preconditions of `force-master-takeover`, and returns the server to promote.
pub(super) fn force_takeover(cluster: &Cluster, to: &str) -> Result<ServerAddr, String> {
    let (snapshot, topology) = (&cluster.picture.snapshot, cluster.picture.topology());
    let target = to.parse().ok().filter(|addr: &ServerAddr| snapshot.servers.contains_key(addr));
    let target = target.ok_or_else(|| format!("Instance not found: {to}"))?;
    let primary = cluster.primary().ok_or_else(|| no_primary(cluster))?;
    let writable = |addr: &ServerAddr| snapshot.last(addr).is_none_or(|probe| !probe.settings.closed());
    if !writable(primary) || topology.co_primary(primary).is_some_and(writable) {
        return Err(format!("{}: the cluster must have exactly one writable master", no_primary(cluster)));
    }
    if !direct_replicas(cluster, primary).contains(&target) {
        let source = topology.members.get(&target).and_then(|member| member.sources.first());
        let source = source.map_or_else(|| ":0".to_owned(), ToString::to_string);
        return Err(format!(
            "You may only promote a direct child of the master {primary}. The master of {target} is {source}."
        ));
    }
    check_placement(cluster, primary, std::slice::from_ref(&target))?;
    Ok(target)
}

/// Fails if `promotion.within` excludes all `candidates` from replacing `primary`.
pub(super) fn check_placement(
    cluster: &Cluster,
    primary: &ServerAddr,
    candidates: &[ServerAddr],
) -> Result<(), String> {
    let (snapshot, policy) = (&cluster.picture.snapshot, &cluster.picture.policy);
    let (setting, field) = match policy.promotion.within {
        Within::Anywhere => return Ok(()),
        Within::Region => ("PreventCrossRegionMasterFailover", "region"),
        Within::Zone => ("PreventCrossDataCenterMasterFailover", "zone"),
    };
    let place = |addr: &ServerAddr| {
        let facts = facts_of(addr, snapshot.last(addr), policy);
        if policy.promotion.within == Within::Region { facts.region } else { facts.zone }
    };
    let old = place(primary);
    let Some(first) = candidates.first().filter(|_| candidates.iter().all(|addr| place(addr) != old)) else {
        return Ok(());
    };
    let [new, old] = [place(first), old].map(|place| place.unwrap_or_else(|| format!("an unknown {field}")));
    Err(format!(
        "RecoverDeadMaster: failed {first} promotion; {setting}: will not promote server in {new} when failed server in {old}"
    ))
}

pub(super) fn direct_replicas(cluster: &Cluster, primary: &ServerAddr) -> Vec<ServerAddr> {
    cluster.picture.topology().replicas(primary).cloned().collect()
}

fn no_primary(cluster: &Cluster) -> String {
    format!("Cannot deduce cluster master for {}", cluster.name())
}

/// Returns the primary. Fails if it has a co-primary.
fn only_primary(cluster: &Cluster) -> Result<&ServerAddr, String> {
    let primary = cluster.primary().ok_or_else(|| no_primary(cluster))?;
    match cluster.picture.topology().co_primary(primary) {
        Some(_) => Err(format!("{}. Found 2 potential masters", no_primary(cluster))),
        None => Ok(primary),
    }
}

/// Fails if the intended new primary of a graceful takeover must not be promoted, or lags.
fn can_take_over(cluster: &Cluster, target: &ServerAddr) -> Result<(), String> {
    let Some(probe) = cluster.picture.snapshot.last(target) else { return Ok(()) };
    if rule_of(target, probe, &cluster.picture.policy) == PromotionRule::MustNot {
        return Err(format!(
            "GracefulMasterTakeover: designated instance {target} cannot be promoted due to promotion rule"
        ));
    }
    let mut lags =
        probe.channels.iter().map(|channel| channel.seconds_behind.unwrap_or_default().abs_diff(channel.delay_s));
    if lags.any(|lag_s| lag_s > LAG_MAX_S) {
        return Err(format!("Desginated instance {target} seems to be lagging too much for this operation. Aborting."));
    }
    Ok(())
}

/// Checks whether the server has a downtime, which lets orchestrator leave it behind in a takeover. `begin-maintenance`
/// alone does not count, because it locks the server instead.
fn has_downtime(cluster: &Cluster, addr: &ServerAddr) -> bool {
    let name = addr.to_string();
    let registered = cluster.registered.downtimes.iter().any(|window| window.server == name);
    registered || is_downtimed(cluster, addr) && !is_locked(cluster, addr)
}

fn is_locked(cluster: &Cluster, addr: &ServerAddr) -> bool {
    cluster.registered.maintenance.iter().any(|window| window.server == addr.to_string())
}

/// Returns the reason why orchestrator could not move `sibling` below `target`, if any.
fn immovable(cluster: &Cluster, sibling: &ServerAddr, target: Option<&ServerAddr>) -> Option<&'static str> {
    let answering = |addr: &ServerAddr| cluster.picture.snapshot.servers.get(addr)?.answering();
    match answering(sibling) {
        None => Some("is not responding"),
        Some(_) if is_locked(cluster, sibling) => Some("is under maintenance"),
        Some(probe) => incompatible(probe, target.and_then(answering)?),
    }
}

fn incompatible(replica: &Observation, source: &Observation) -> Option<&'static str> {
    let logs = replica.settings.log_bin && replica.settings.log_replica_updates;
    match () {
        () if replica.identity.version.series() < source.identity.version.series() => Some("has an older version"),
        () if logs && replica.settings.binlog_format < source.settings.binlog_format => {
            Some("has an incompatible binlog_format")
        }
        () if replica.identity.server_id == source.identity.server_id => Some("has the same server_id"),
        () if replica.identity.version.flavor == Flavor::MySql && !replica.total().contains(&source.purged) => {
            Some("lacks transactions that the target has purged")
        }
        () => None,
    }
}
