//! Conversion of a server's state to orchestrator's `Instance` format. Fields that Baton does not read from servers,
//! such as the server's own binary log coordinates, are present but empty.

use baton_api::v1alpha1::mysql_cluster::PromotionRule as Registered;
use baton_core::{
    failover::candidate,
    model::{
        gtid::GtidSet,
        id::ServerAddr,
        observation::{BinlogFormat, Channel, GtidMode, Observation, Receiver, SemiSyncSource},
        policy::PromotionRule,
        snapshot::ServerState,
        version::Flavor,
    },
    report::live::lag_s,
};
use jiff::Timestamp;

use super::{
    cluster::{Cluster, Key, lags},
    downtime::{downtime, is_downtimed},
    fields::{Check, Coordinates, Group, Gtids, Identity, Instance, Logs, NullInt, Replication, SemiSync},
    timestamps::{self, Timestamps, rfc3339_stamp},
};

/// Maximum age of the last probe, in milliseconds, for a server to count as recently checked.
const RECENT_MS: u64 = 10_000;

/// Nanoseconds per second. orchestrator reports durations in nanoseconds.
const NANOSECONDS: u64 = 1_000_000_000;

/// Formats a timestamp for an API response, by default in MySQL's format (`2026-01-02 03:04:05`).
pub(super) fn stamp(at: Timestamp) -> String {
    timestamps::format(at, Timestamps::Mysql)
}

/// Returns the whole seconds from `from` to `to`, or 0 if `to` is earlier.
pub(super) fn between_s(from: Timestamp, to: Timestamp) -> u64 {
    u64::try_from(to.as_second().saturating_sub(from.as_second())).unwrap_or_default()
}

/// Builds the API representation of a server, or returns `None` if the server is not in the cluster.
pub(super) fn instance(cluster: &Cluster, addr: &ServerAddr) -> Option<Instance> {
    let state = cluster.picture.snapshot.servers.get(addr)?;
    let probe = state.last.as_ref();
    let replication = replication(cluster, addr, probe);
    Some(Instance {
        identity: identity(cluster, addr, probe),
        logs: logs(probe),
        gtids: gtids(state),
        semi_sync: semi_sync(probe),
        check: check(cluster, addr, state),
        group: Group::default(),
        replication,
    })
}

fn identity(cluster: &Cluster, addr: &ServerAddr, probe: Option<&Observation>) -> Identity {
    let place = candidate::facts_of(addr, probe, &cluster.picture.policy);
    let facts = probe.map(|probe| probe.facts.clone()).unwrap_or_default();
    let maria = probe.is_some_and(|probe| probe.identity.version.flavor == Flavor::MariaDb);
    Identity {
        key: addr.into(),
        instance_alias: facts.server_alias.unwrap_or_default(),
        uptime: probe.and_then(|probe| probe.setup.uptime_s(probe.at)).unwrap_or_default(),
        server_id: probe.map_or(0, |probe| probe.identity.server_id),
        server_uuid: probe.map_or_else(String::new, |probe| probe.identity.uuid.clone()),
        version: probe.map_or_else(String::new, |probe| probe.identity.version.to_string()),
        version_comment: String::new(),
        flavor_name: if maria { "MariaDB" } else { "MySQL" },
        read_only: probe.is_some_and(|probe| probe.settings.read_only),
        cluster_name: cluster.name(),
        suggested_cluster_alias: cluster.alias().to_owned(),
        data_center: place.zone.unwrap_or_default(),
        region: place.region.unwrap_or_default(),
        physical_environment: facts.environment.unwrap_or_default(),
    }
}

fn logs(probe: Option<&Observation>) -> Logs {
    let settings = probe.map(|probe| &probe.settings);
    let updates = settings.is_some_and(|settings| settings.log_replica_updates);
    Logs {
        binlog_format: settings.map_or("", |settings| format_name(settings.binlog_format)),
        binlog_row_image: "",
        log_bin_enabled: settings.is_some_and(|settings| settings.log_bin),
        log_slave_updates_enabled: updates,
        log_replication_updates_enabled: updates,
        self_binlog_coordinates: Coordinates::default(),
    }
}

/// Returns MySQL's name for a `binlog_format` value.
pub(super) fn format_name(format: BinlogFormat) -> &'static str {
    match format {
        BinlogFormat::Statement => "STATEMENT",
        BinlogFormat::Mixed => "MIXED",
        BinlogFormat::Row => "ROW",
    }
}

/// Returns orchestrator's state codes for the receiver and applier threads: -1 if the server is not a replica, 0 for
/// stopped, 1 for running and 2 for connecting.
fn threads(channel: Option<&Channel>) -> (i8, i8) {
    let Some(channel) = channel else { return (-1, -1) };
    let receiver = match channel.receiver {
        Receiver::Running => 1,
        Receiver::Connecting => 2,
        Receiver::Stopped => 0,
    };
    (receiver, i8::from(channel.applier_running))
}

fn replication(cluster: &Cluster, addr: &ServerAddr, probe: Option<&Observation>) -> Replication {
    let channel = probe.and_then(|probe| probe.channels.first());
    let snapshot = &cluster.picture.snapshot;
    let source = channel.and_then(|channel| snapshot.source_of(channel).or(channel.source.as_ref()));
    let member = cluster.picture.topology().members.get(addr);
    let replicas: Vec<Key> = cluster.picture.topology().replicas(addr).map(Key::from).collect();
    let (receiver, applier) = threads(channel);
    let lag = NullInt::from(probe.filter(|_| channel.is_some()).and_then(lag_s));
    let error = |of: fn(&Channel) -> Option<&baton_core::model::observation::ThreadError>| {
        channel.and_then(of).map_or_else(String::new, |error| error.message.clone())
    };
    let uuid = |addr: &ServerAddr| snapshot.last(addr).map(|probe| probe.identity.uuid.as_str());
    let above = channel.and_then(|channel| channel.source_uuid.clone()).unwrap_or_default();
    let own = uuid(addr).unwrap_or_default();
    let place =
        |of: fn(&Channel) -> &(String, u64)| channel.map(|channel| Coordinates::of(of(channel))).unwrap_or_default();
    Replication {
        master_key: source.into(),
        ancestry_uuid: [above.as_str(), own].into_iter().filter(|uuid| !uuid.is_empty()).collect::<Vec<_>>().join(","),
        master_uuid: above,
        is_detached_master: false,
        slave_sql_running: applier == 1,
        sql_thread_running: applier == 1,
        slave_io_running: receiver == 1,
        io_thread_running: receiver == 1,
        sql_thread_state: applier,
        io_thread_state: receiver,
        has_replication_filters: channel.is_some_and(|channel| channel.filtered),
        read_binlog_coordinates: place(|channel| &channel.read_position),
        exec_binlog_coordinates: place(|channel| &channel.applied_position),
        // orchestrator detaches a replica by giving it a binary log name that starts with `//`, which no real log has.
        is_detached: channel.is_some_and(|channel| channel.applied_position.0.starts_with("//")),
        relaylog_coordinates: Coordinates { kind: 1, ..Coordinates::default() },
        last_sql_error: error(|channel| channel.applier_error.as_ref()),
        last_io_error: error(|channel| channel.receiver_error.as_ref()),
        seconds_behind_master: channel.and_then(|channel| channel.seconds_behind).into(),
        sql_delay: channel.map_or(0, |channel| channel.delay_s),
        slave_lag_seconds: lag,
        replication_lag_seconds: lag,
        slave_hosts: replicas.clone(),
        replicas,
        replication_depth: member.and_then(|member| member.depth).unwrap_or_default(),
        is_co_master: cluster.picture.topology().co_primary(addr).is_some(),
        has_replication_credentials: channel.is_some(),
        replication_credentials_available: channel.is_some(),
    }
}

fn gtids(state: &ServerState) -> Gtids {
    let probe = state.last.as_ref();
    let maria = probe.is_some_and(|probe| probe.identity.version.flavor == Flavor::MariaDb);
    let mode = probe.map(|probe| probe.settings.gtid_mode).filter(|_| !maria);
    let by_gtid = probe.is_some_and(|probe| probe.channels.iter().any(|channel| channel.auto_position));
    let text = |of: fn(&Observation) -> &GtidSet| probe.map_or_else(String::new, |probe| of(probe).to_string());
    Gtids {
        mode: mode.map_or("", GtidMode::name),
        supports_oracle: mode.is_some_and(|mode| mode != GtidMode::Off),
        uses_oracle: by_gtid && !maria,
        uses_mariadb: by_gtid && maria,
        uses_pseudo: false,
        executed: text(|probe| &probe.executed),
        purged: text(|probe| &probe.purged),
        errant: state.errant.to_string(),
    }
}

fn semi_sync(probe: Option<&Observation>) -> SemiSync {
    let both = probe.map(|probe| probe.semi_sync.clone()).unwrap_or_default();
    let source = |of: fn(&SemiSyncSource) -> bool| both.source.as_ref().is_some_and(of);
    SemiSync {
        semi_sync_available: both.source.is_some() || both.replica_enabled.is_some(),
        semi_sync_priority: probe.and_then(|probe| probe.facts.semi_sync_priority).unwrap_or_default(),
        semi_sync_master_enabled: source(|source| source.enabled),
        semi_sync_replica_enabled: both.replica_enabled == Some(true),
        semi_sync_master_timeout: both.source.as_ref().map_or(0, |source| source.timeout_ms),
        semi_sync_master_wait_for_replica_count: both.source.as_ref().map_or(0, |source| source.wait_count),
        semi_sync_master_status: source(|source| source.active),
        semi_sync_master_clients: both.source.as_ref().map_or(0, |source| source.clients),
        semi_sync_replica_status: both.replica_active,
    }
}

/// Builds the fields for a server's probe results, promotion rule and downtime.
pub(super) fn check(cluster: &Cluster, addr: &ServerAddr, state: &ServerState) -> Check {
    let probe = state.last.as_ref();
    let now = cluster.picture.snapshot.at;
    let probe_age_ms = state.probed_at().map(|at| now.since_ms(at));
    let (valid, recent) = (state.answering().is_some(), probe_age_ms.is_some_and(|ago_ms| ago_ms <= RECENT_MS));
    let policy = &cluster.picture.policy;
    let rule = probe.map_or(PromotionRule::Neutral, |probe| candidate::rule_of(addr, probe, policy));
    let (maintenance_reason, window) = (policy.exclusion_reason(addr), downtime(cluster, addr));
    let window = window.as_ref();
    Check {
        last_seen_timestamp: probe.map_or_else(String::new, |probe| stamp(cluster.time(probe.at))),
        is_last_check_valid: valid,
        is_up_to_date: valid && recent,
        is_recently_checked: recent,
        seconds_since_last_seen: probe.map(|probe| now.since_ms(probe.at) / 1000).into(),
        count_snapshots: 0,
        last_discovery_latency: probe.map_or(0, |probe| probe.took_ms.saturating_mul(1_000_000)),
        problems: problems(state, valid, recent),
        is_candidate: matches!(rule, PromotionRule::Must | PromotionRule::Prefer),
        promotion_rule: rule_name(rule),
        is_downtimed: is_downtimed(cluster, addr),
        downtime_reason: window
            .map_or_else(|| maintenance_reason.unwrap_or_default().to_owned(), |window| window.reason.clone()),
        downtime_owner: window.map(|window| window.owner.clone()).unwrap_or_default(),
        downtime_end_timestamp: window.map(|window| rfc3339_stamp(window.until.0)).unwrap_or_default(),
        elapsed_downtime: window
            .map_or(0, |window| between_s(window.since.0, cluster.seen_at).saturating_mul(NANOSECONDS)),
        unresolved_hostname: String::new(),
        allow_tls: probe.is_some_and(|probe| probe.channels.iter().any(|channel| channel.tls)),
    }
}

/// Each promotion rule in three forms: its value in a `MysqlRegistration`, its value in the cluster's policy, and its
/// name in orchestrator.
pub(super) const RULES: [(Registered, PromotionRule, &str); 5] = [
    (Registered::Must, PromotionRule::Must, "must"),
    (Registered::Prefer, PromotionRule::Prefer, "prefer"),
    (Registered::Neutral, PromotionRule::Neutral, "neutral"),
    (Registered::PreferNot, PromotionRule::PreferNot, "prefer_not"),
    (Registered::MustNot, PromotionRule::MustNot, "must_not"),
];

fn rule_name(rule: PromotionRule) -> &'static str {
    RULES.iter().find(|(_, one, _)| *one == rule).map_or("neutral", |(.., name)| *name)
}

/// Returns orchestrator's problem codes for a server. All codes except `errant_gtid` are mutually exclusive.
fn problems(state: &ServerState, valid: bool, recent: bool) -> Vec<&'static str> {
    let probe = state.last.as_ref();
    let threads = probe.and_then(|probe| probe.channels.first()).map(|channel| threads(Some(channel)));
    let first = match () {
        () if !valid => Some("last_check_invalid"),
        () if !recent => Some("not_recently_checked"),
        () if threads.is_some_and(|threads| threads != (1, 1)) => Some("not_replicating"),
        () if probe.is_some_and(lags) => Some("replication_lag"),
        () => None,
    };
    first.into_iter().chain((!state.errant.is_empty()).then_some("errant_gtid")).collect()
}

impl Instance {
    /// Returns the replication lag in seconds, or `None` if the server is not a replica or its lag is unknown.
    pub(super) fn lag_s(&self) -> Option<u64> {
        let lag = self.replication.replication_lag_seconds;
        lag.valid.then_some(lag.int64)
    }

    /// Checks whether the receiver and applier threads are both running.
    pub(super) fn replicates(&self) -> bool {
        (self.replication.io_thread_state, self.replication.sql_thread_state) == (1, 1)
    }

    /// Checks whether the server has a replication source configured.
    pub(super) fn is_replica(&self) -> bool {
        self.replication.sql_thread_state >= 0
    }

    /// Checks whether the server was probed recently, regardless of whether the probe succeeded.
    pub(super) fn recently_checked(&self) -> bool {
        self.check.is_recently_checked
    }

    /// Returns the flags that `topology` prints after the server's state, in orchestrator's order.
    pub(super) fn marks(&self) -> Vec<&'static str> {
        let errant = !self.gtids.errant.is_empty();
        let by_gtid = self.gtids.supports_oracle || self.gtids.uses_mariadb;
        [
            (self.logs.log_slave_updates_enabled && self.logs.log_bin_enabled, ">>"),
            (by_gtid && errant, "GTID:errant"),
            (by_gtid && !errant, "GTID"),
            (self.semi_sync.semi_sync_master_status, "semi:master"),
            (self.semi_sync.semi_sync_replica_status, "semi:replica"),
            (self.check.is_downtimed, "downtimed"),
        ]
        .into_iter()
        .filter_map(|(holds, mark)| holds.then_some(mark))
        .collect()
    }

    /// Returns the binary log format, or `nobinlog` if binary logging is disabled.
    pub(super) fn binlog(&self) -> &'static str {
        if self.logs.log_bin_enabled { self.logs.binlog_format } else { "nobinlog" }
    }
}
