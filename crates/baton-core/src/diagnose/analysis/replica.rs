//! Diagnoses a single server: its replication state and settings, and a running server that rejects probes.

use super::{
    Analysis, Context,
    code::Code,
    evidence::{Evidence, receiver},
    intermediate::fails_to_connect,
    witness::HEARTBEAT_MS_MAX,
};
use crate::model::{
    id::ServerAddr,
    observation::{Channel, FailureKind, Observation, SchemaGrant},
    policy::Mode,
    snapshot::ServerState,
    topology::Role,
};

/// Lowest `replica_net_timeout` that is reported, in seconds. With this value, MySQL's default, a receiver waits a
/// minute before it notices a dead source.
const NET_TIMEOUT_S_BAD: u64 = 60;
/// Lowest `SOURCE_CONNECT_RETRY` that is reported, in seconds. With this value, MySQL's default, a replica reconnects
/// up to a minute late.
const CONNECT_RETRY_S_BAD: u64 = 60;
/// Minimum time for which a receiver should keep reconnecting, in seconds. A receiver that gives up sooner stays
/// stopped after an outage.
const RECONNECT_S_MIN: u64 = 3600;

/// Returns the diagnosis for a running server that rejects the probe.
pub(super) fn refusing(addr: &ServerAddr, state: &ServerState) -> Vec<Analysis> {
    let saturated = state.failure.as_ref().is_some_and(|failure| failure.kind == FailureKind::Saturated);
    let code = if saturated { Code::Saturated } else { Code::Unobservable };
    vec![Analysis { since: state.failing_since, ..Analysis::new(code, addr, Evidence::of_failure(addr, state)) }]
}

/// Diagnoses a server that serves existing connections but accepts no new ones.
pub(super) fn rejecting_new_connections(addr: &ServerAddr, seen: &Observation) -> Option<Analysis> {
    let Some(failure) = &seen.refuses_new else {
        // Baton's account can still log in, because MySQL reserves a connection for administrators.
        let evidence = || vec![Evidence::new(addr, seen.at, "has as many connections as max_connections allows")];
        return (seen.setup.free_connections == Some(0)).then(|| Analysis::new(Code::Saturated, addr, evidence()));
    };
    let code = if failure.kind == FailureKind::Saturated { Code::Saturated } else { Code::NoNewConnections };
    Some(Analysis::new(code, addr, vec![Evidence::new_connection(addr, failure)]))
}

/// Diagnoses a server on which Baton's account lacks a privilege that a failover step needs.
pub(super) fn missing_privileges(cx: &Context<'_>, addr: &ServerAddr, seen: &Observation) -> Option<Analysis> {
    // With `DetectOnly`, this shows what turning automatic failover on will need.
    let only_observes = cx.policy.semi_sync.is_none() && cx.policy.failover.mode == Mode::DetectOnly;
    let protects = cx.policy.semi_sync.is_some() || only_observes;
    let lacks_plugin = seen.semi_sync.source.is_none() || seen.semi_sync.replica_enabled.is_none();
    let is_needed = |grant: &&SchemaGrant| match grant {
        SchemaGrant::Plugins => protects && lacks_plugin && seen.identity.version.installs_plugins_safely(),
        SchemaGrant::PersistOnly => protects && seen.settings.writable() && !cx.policy.is_instance(addr),
        SchemaGrant::Role => (cx.policy.may_run_alone() || only_observes) && !cx.policy.is_instance(addr),
        SchemaGrant::PerformanceSchema | SchemaGrant::Baton => true,
    };
    let lacks: Vec<&str> = seen.lacks.iter().chain(&seen.setup.optional_rights).map(String::as_str).collect();
    let schemas = || seen.setup.missing_schemas.iter().filter(is_needed);
    let global = (!lacks.is_empty()).then(|| lacks.join(", "));
    let described = schemas().map(|grant| grant.describe()).map(|(grant, aim)| format!("{grant} {aim}"));
    let names: Vec<_> = global.clone().into_iter().chain(described).collect();
    let statements_for = |account: &str| {
        let global = global.iter().map(|global| format!("GRANT {global} ON *.* TO {account};"));
        global.chain(schemas().map(|grant| grant.statements(account))).flat_map(|it| [" ".to_owned(), it]).collect()
    };
    let statements: String = seen.setup.account.as_deref().map(statements_for).unwrap_or_default();
    let fix = if statements.is_empty() { "" } else { "; on the primary, run" };
    let description =
        || format!("does not grant Baton's account these privileges: {}{fix}{statements}", names.join("; "));
    (!names.is_empty())
        .then(|| Analysis::new(Code::MissingRights, addr, vec![Evidence::new(addr, seen.at, description())]))
}

/// Diagnoses a running server whose statements fail because a disk or a table is full.
pub(super) fn disk_full(addr: &ServerAddr, seen: &Observation) -> Option<Analysis> {
    let description = "reported a full disk or table within the last few minutes";
    seen.full.then(|| Analysis::new(Code::DiskFull, addr, vec![Evidence::new(addr, seen.at, description)]))
}

/// Diagnoses a server that would become writable, or start replicating, by itself after a restart.
///
/// A setting is reported only if Baton is configured to perform that step itself. Otherwise, following the advice would
/// leave the server read-only or stopped. `skip_replica_start` matters only on a semi-sync replica, which could send
/// ACKs to an old primary.
pub(super) fn unsafe_after_restart(cx: &Context<'_>, addr: &ServerAddr, seen: &Observation) -> Option<Analysis> {
    let matters = |name: &&String| match name.as_str() {
        "skip_replica_start" => cx.policy.repair_replicas && seen.semi_sync.acknowledges(),
        _ => cx.policy.failover.mode == Mode::Automatic,
    };
    let off: Vec<_> = seen.open_at_start.iter().filter(matters).map(String::as_str).collect();
    let description = || format!("would restart with {} disabled", off.join(" and "));
    (!off.is_empty()).then(|| Analysis::new(Code::OpenAtStart, addr, vec![Evidence::new(addr, seen.at, description())]))
}

/// Returns the problems of a server that has a replication channel.
pub(super) fn analyse(cx: &Context<'_>, addr: &ServerAddr, seen: &Observation) -> Vec<Analysis> {
    if seen.channels.is_empty() {
        return Vec::new();
    }
    let diagnose =
        |code, description: String| Analysis::new(code, addr, vec![Evidence::new(addr, seen.at, description)]);
    let is_replica = !matches!(cx.topology.role_of(addr), Role::Primary | Role::CoPrimary);
    let writable = (is_replica && seen.settings.writable())
        .then(|| diagnose(Code::ReplicaWritable, "is a replica but is writable".to_owned()));
    let acks = seen.semi_sync.replica_active || seen.semi_sync.replica_enabled == Some(true);
    let recovery = (acks && seen.settings.relay_log_recovery).then(|| {
        diagnose(Code::RelayLogRecoveryOnAcker, "sends semi-sync ACKs and has relay_log_recovery=ON".to_owned())
    });
    let first_tier = first_tier(cx, addr, seen)
        .map(|description| diagnose(Code::FirstTierReplicaFailingToConnectToPrimary, description));
    let slow_detection_settings =
        slow_detection_settings(seen).map(|description| diagnose(Code::DetectionDefeated, description));
    [writable, recovery, first_tier, slow_detection_settings].into_iter().flatten().collect()
}

fn first_tier(cx: &Context<'_>, addr: &ServerAddr, seen: &Observation) -> Option<String> {
    let primary = cx.topology.primary.as_ref().filter(|primary| *primary != addr)?;
    cx.answering(primary)?;
    cx.channels_to(seen, primary).find(|channel| fails_to_connect(channel)).map(receiver)
}

/// Describes the settings that hide the death of a source or delay the reconnect afterwards. Returns `None` if there
/// are none.
fn slow_detection_settings(seen: &Observation) -> Option<String> {
    let net_timeout = (seen.settings.net_timeout_s >= NET_TIMEOUT_S_BAD)
        .then(|| format!("has a replica_net_timeout of {} s", seen.settings.net_timeout_s));
    let of_channels = seen.channels.iter().flat_map(of_channel);
    let found: Vec<_> = net_timeout.into_iter().chain(of_channels).collect();
    (!found.is_empty()).then(|| found.join(", "))
}

fn of_channel(channel: &Channel) -> Vec<String> {
    let heartbeat = match channel.heartbeat_interval_ms {
        Some(0) => Some("has replication heartbeats disabled (SOURCE_HEARTBEAT_PERIOD=0)".to_owned()),
        Some(interval_ms) if interval_ms > HEARTBEAT_MS_MAX => {
            Some(format!("requests a heartbeat only every {interval_ms} ms (SOURCE_HEARTBEAT_PERIOD)"))
        }
        Some(_) | None => None,
    };
    let retry_s = channel.connect_retry_s;
    let retry = (retry_s >= CONNECT_RETRY_S_BAD)
        .then(|| format!("tries to reconnect only every {retry_s} s (SOURCE_CONNECT_RETRY)"));
    // A retry count of 0 means unlimited retries.
    let reconnect_s = channel.retry_count.saturating_mul(retry_s);
    let gives_up = (channel.retry_count > 0 && reconnect_s < RECONNECT_S_MIN)
        .then(|| format!("stops reconnecting to its source after {reconnect_s} s (SOURCE_RETRY_COUNT)"));
    [heartbeat, retry, gives_up].into_iter().flatten().collect()
}
