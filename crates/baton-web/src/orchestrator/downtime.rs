//! Downtimes as clients see them: those that a user began, and orchestrator's `lost-in-recovery`.
//!
//! orchestrator puts a replaced primary, and each replica that could not follow the new one, under downtime until it replicates
//! again. Scripts that configure proxies rely on that. Baton derives this downtime from the failover records and does not store
//! it, because a stored downtime would keep Baton from fencing and rejoining the server.

use baton_api::v1alpha1::{
    MysqlFailover,
    mysql_failover::{LostRole, MysqlFailoverStatus},
    mysql_registration::MaintenanceWindow,
};
use baton_core::{
    diagnose::analysis::Code,
    model::{
        gtid::GtidSet,
        id::ServerAddr,
        observation::{Channel, Observation, Receiver},
        snapshot::ServerState,
        version::Flavor,
    },
};
use jiff::{SignedDuration, Timestamp};

use super::cluster::Cluster;

const REASON: &str = "lost-in-recovery";
const OWNER: &str = "baton";
/// Remaining time of a `lost-in-recovery` downtime. orchestrator keeps renewing it for a year.
const REMAINING: SignedDuration = SignedDuration::from_hours(365 * 24);
/// Allowance for a record's start time, which may be stored in whole seconds and come from another clock.
const PRECISION: SignedDuration = SignedDuration::from_secs(2);

/// Checks whether the API reports the server as downtimed.
pub(super) fn is_downtimed(cluster: &Cluster, addr: &ServerAddr) -> bool {
    cluster.picture.policy.exclusion_reason(addr).is_some() || lost_in(cluster, addr).is_some()
}

/// Returns the owner, reason and times of the server's downtime. A downtime that a user began takes precedence over
/// `lost-in-recovery`.
pub(super) fn downtime(cluster: &Cluster, addr: &ServerAddr) -> Option<MaintenanceWindow> {
    cluster.maintenance_window(addr).or_else(|| {
        let since = lost_in(cluster, addr)?.began().unwrap_or(cluster.seen_at);
        let until = cluster.seen_at.checked_add(REMAINING).unwrap_or(Timestamp::MAX);
        Some(MaintenanceWindow::new(addr.to_string(), since, until, OWNER.to_owned(), REASON.to_owned()))
    })
}

/// Returns the recovery that left the server behind, if the server has not rejoined since.
fn lost_in<'a>(cluster: &'a Cluster, addr: &ServerAddr) -> Option<&'a MysqlFailover> {
    let snapshot = &cluster.picture.snapshot;
    let primary = cluster.primary().filter(|primary| *primary != addr)?;
    let state = snapshot.servers.get(addr)?;
    let attached =
        |channel: &&Channel| snapshot.source_of(channel).is_some_and(|source| snapshot.leads_to(source, primary));
    let replica = state.last.as_ref().filter(|probe| probe.settings.closed() && !probe.settings.offline_mode);
    let channel = replica.and_then(|probe| probe.channels.iter().find(attached));
    let running = channel.is_some_and(|channel| channel.receiver == Receiver::Running && channel.applier_running);
    if running && state.answering().is_some() {
        return None;
    }
    let name = addr.to_string();
    if let Some(record) = cluster.records.iter().find(|record| lost_co_primary(cluster, record, &name, state)) {
        return Some(record);
    }
    let (record, status) = cluster.records.iter().find_map(|record| {
        let status = record.status.as_ref().filter(|_| record.spec.role == LostRole::Primary)?;
        leaves_behind(status, &name, state.last.as_ref()).then_some((record, status))
    })?;
    let rejoined = match &state.last {
        // A server that rejoined, and failed or was stopped later, is an ordinary problem.
        Some(probe) => channel.is_some() && has_newer_transactions(status, probe),
        // The server has not been probed successfully since the operator started. Assume that it rejoined only after a
        // switchover, where the old primary rejoins immediately.
        None => status.switchover.is_some(),
    };
    (!rejoined).then_some(record)
}

/// Checks whether the record relocated the replicas of a passive co-primary that has not responded since. orchestrator
/// treats that as a failover.
fn lost_co_primary(cluster: &Cluster, record: &MysqlFailover, name: &str, state: &ServerState) -> bool {
    let cause = &record.spec.cause;
    let dead = [Code::DeadCoPrimary, Code::DeadCoPrimaryAndSomeReplicas].iter().any(|it| it.name() == cause.analysis);
    let responded_since = |probe: &Observation| {
        let age_ms = i64::try_from(cluster.picture.snapshot.at.since_ms(probe.at)).unwrap_or(i64::MAX);
        let probed = cluster.seen_at.checked_sub(SignedDuration::from_millis(age_ms).saturating_add(PRECISION));
        probed.ok() > record.began()
    };
    dead && record.spec.role == LostRole::IntermediatePrimary
        && cause.server.as_deref() == Some(name)
        && state.answering().is_none()
        && !state.last.as_ref().is_some_and(responded_since)
}

/// Checks whether a recovery replaced the server or could not repoint it.
fn leaves_behind(status: &MysqlFailoverStatus, name: &str, probe: Option<&Observation>) -> bool {
    let promoted = status.phase.is_some_and(|phase| phase.promoted()) && status.new_primary != status.old_primary;
    // Also match by `server_uuid`, because a recreated pod has a new address.
    let same_uuid = probe.is_some_and(|probe| status.old_primary_uuid.as_ref() == Some(&probe.identity.uuid));
    let mut named = status.old_primary.iter().chain(&status.lost_replicas).chain(&status.pending_replicas);
    promoted && (same_uuid || named.any(|server| server == name))
}

/// Checks whether the server has replicated any transaction that was written after the promotion.
fn has_newer_transactions(status: &MysqlFailoverStatus, probe: &Observation) -> bool {
    let promoted = status.promoted_set.clone().and_then(|text| GtidSet::try_from(text).ok());
    let replicated = match probe.identity.version.flavor {
        Flavor::MySql => probe.executed.subtract(&probe.executed.of_source(&probe.identity.uuid)),
        Flavor::MariaDb => probe.executed.clone(),
    };
    promoted.is_some_and(|promoted| !promoted.contains(&replicated))
}
