//! The response of `replication-analysis`: one entry for each server with a problem. A failure has orchestrator's
//! analysis code if one exists. Structural warnings are listed in a separate field.

use std::collections::{BTreeMap, BTreeSet};

use baton_core::{
    diagnose::analysis::{self, Analysis},
    model::{
        id::ServerAddr,
        observation::{BinlogFormat, GtidMode, Observation, Receiver},
        version::Flavor,
    },
};
use schemars::JsonSchema;
use serde::Serialize;

use super::{
    cluster::{Cluster, ClusterInfo, Key},
    downtime::{downtime, is_downtimed},
    fields::{Coordinates, Identity},
    instance::{between_s, format_name, instance},
    timestamps::rfc3339_stamp,
};

/// orchestrator's analysis code for a server that has only structural warnings.
const NO_PROBLEM: &str = "NoProblem";

/// Analysis of one server that has a failure or a structural warning.
#[derive(Debug, Clone, Serialize, JsonSchema, Default)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Entry {
    pub(super) analyzed_instance_key: Key,
    analyzed_instance_master_key: Key,
    cluster_details: ClusterInfo,
    analyzed_instance_data_center: String,
    analyzed_instance_region: String,
    analyzed_instance_physical_environment: String,
    analyzed_instance_binlog_coordinates: Coordinates,
    is_master: bool,
    is_replication_group_member: bool,
    is_co_master: bool,
    last_check_valid: bool,
    last_check_partial_success: bool,
    replication_depth: u32,
    is_failing_to_connect_to_master: bool,
    /// Analysis code, for example DeadMaster. Baton's own code is used if orchestrator has no equivalent.
    pub(super) analysis: String,
    description: String,
    structure_analysis: Vec<&'static str>,
    is_downtimed: bool,
    is_replicas_downtimed: bool,
    downtime_end_timestamp: String,
    downtime_remaining_seconds: u64,
    is_binlog_server: bool,
    is_actionable_recovery: bool,
    processing_node_hostname: String,
    processing_node_token: String,
    count_additional_agreeing_nodes: u32,
    start_active_period: String,
    skippable_due_to_downtime: bool,
    command_hint: String,
    is_read_only: bool,
    #[serde(rename = "GTIDMode")]
    gtid_mode: String,
    #[serde(rename = "SemiSyncMasterEnabled")]
    semi_sync_enabled: bool,
    #[serde(rename = "SemiSyncMasterStatus")]
    semi_sync_status: bool,
    #[serde(rename = "SemiSyncMasterWaitForReplicaCount")]
    semi_sync_wait_count: u32,
    #[serde(rename = "SemiSyncMasterClients")]
    semi_sync_clients: u32,
    #[serde(flatten)]
    replicas: Replicas,
}

/// Counts and summaries of the analyzed server's replicas.
#[derive(Debug, Clone, Serialize, JsonSchema, Default)]
#[serde(rename_all = "PascalCase")]
struct Replicas {
    count_replicas: usize,
    count_valid_replicas: usize,
    count_valid_replicating_replicas: usize,
    count_replicas_failing_to_connect_to_master: usize,
    count_downtimed_replicas: usize,
    replicas: Vec<Key>,
    slave_hosts: Vec<Key>,
    #[serde(rename = "PseudoGTIDImmediateTopology")]
    by_pseudo_gtid: bool,
    #[serde(rename = "OracleGTIDImmediateTopology")]
    by_gtid: bool,
    #[serde(rename = "MariaDBGTIDImmediateTopology")]
    by_mariadb_gtid: bool,
    binlog_server_immediate_topology: bool,
    count_semi_sync_replicas_enabled: usize,
    count_logging_replicas: usize,
    count_statement_based_logging_replicas: usize,
    count_mixed_based_logging_replicas: usize,
    count_row_based_logging_replicas: usize,
    count_distinct_major_versions_logging_replicas: usize,
    count_delayed_replicas: usize,
    count_lagging_replicas: usize,
    #[serde(rename = "MinReplicaGTIDMode")]
    min_gtid_mode: String,
    #[serde(rename = "MaxReplicaGTIDMode")]
    max_gtid_mode: String,
    #[serde(rename = "MaxReplicaGTIDErrant")]
    max_errant: String,
}

impl Entry {
    /// Builds the analysis entry for a past failure from its MysqlFailover record. `replicas` lists the replicas of the
    /// failed primary, and is `None` if the failed server was not the primary.
    pub(super) fn past(
        server: Key,
        cluster_details: ClusterInfo,
        (analysis, description): (String, String),
        start_active_period: String,
        replicas: Option<Vec<Key>>,
    ) -> Self {
        let is_master = replicas.is_some();
        let replicas = replicas.unwrap_or_default();
        let (count_replicas, slave_hosts) = (replicas.len(), replicas.clone());
        Self {
            analyzed_instance_key: server,
            cluster_details,
            is_master,
            analysis,
            description,
            start_active_period,
            replicas: Replicas { count_replicas, replicas, slave_hosts, ..Replicas::default() },
            ..Self::default()
        }
    }
}

/// Returns the analysis entries of a cluster, most urgent first.
pub(super) fn entries(cluster: &Cluster) -> Vec<Entry> {
    let mut by_server: BTreeMap<&ServerAddr, Vec<&Analysis>> = BTreeMap::new();
    let found = analysis::analyse(&cluster.picture.snapshot, &cluster.picture.policy);
    let mut order = Vec::new();
    for one in &found {
        let known = by_server.entry(&one.server).or_default();
        if known.is_empty() {
            order.push(&one.server);
        }
        known.push(one);
    }
    let entry = |server: &&ServerAddr| Some(entry(cluster, server, by_server.get(server)?));
    order.iter().filter_map(entry).collect()
}

fn entry(cluster: &Cluster, server: &ServerAddr, found: &[&Analysis]) -> Entry {
    let snapshot = &cluster.picture.snapshot;
    let state = snapshot.servers.get(server);
    let probe = state.and_then(|state| state.last.as_ref());
    let name = |analysis: &Analysis| analysis.code.row().orchestrator.unwrap_or_else(|| analysis.code.name());
    let failure = found.iter().find(|analysis| !analysis.structure);
    let first = failure.or(found.first());
    let channel = probe.and_then(|probe| probe.channels.first());
    let source = probe.and_then(|probe| probe.semi_sync.source.as_ref());
    let head = cluster.primary() == Some(server);
    let downtimed = is_downtimed(cluster, server);
    let until = downtime(cluster, server).map(|window| window.until.0);
    let member = cluster.picture.topology().members.get(server);
    let hint = failure.filter(|analysis| analysis.calls_for_failover()).map(|_| format!("recover -i {server}"));
    let analyzed = instance(cluster, server);
    let place =
        |of: fn(&Identity) -> &String| analyzed.as_ref().map(|one| of(&one.identity).clone()).unwrap_or_default();
    let replicas = replicas(cluster, server);
    let all_downtimed = replicas.count_replicas > 0 && replicas.count_downtimed_replicas == replicas.count_replicas;
    Entry {
        analyzed_instance_key: server.into(),
        analyzed_instance_master_key: channel.and_then(|channel| snapshot.source_of(channel)).into(),
        cluster_details: cluster.info(),
        analyzed_instance_data_center: place(|server| &server.data_center),
        analyzed_instance_region: place(|server| &server.region),
        analyzed_instance_physical_environment: place(|server| &server.physical_environment),
        analyzed_instance_binlog_coordinates: Coordinates::default(),
        is_master: head,
        is_replication_group_member: false,
        is_co_master: cluster.picture.topology().co_primary(server).is_some(),
        last_check_valid: state.is_some_and(|state| state.answering().is_some()),
        last_check_partial_success: false,
        replication_depth: member.and_then(|member| member.depth).unwrap_or_default(),
        is_failing_to_connect_to_master: channel.is_some_and(|channel| channel.receiver == Receiver::Connecting),
        analysis: failure.map_or(NO_PROBLEM, |analysis| name(analysis)).to_owned(),
        description: first.map_or("", |analysis| analysis.code.description()).to_owned(),
        structure_analysis: found.iter().filter(|analysis| analysis.structure).map(|analysis| name(analysis)).collect(),
        is_downtimed: downtimed,
        is_replicas_downtimed: all_downtimed && failure.is_some_and(|analysis| analysis.skipped),
        downtime_end_timestamp: until.map(rfc3339_stamp).unwrap_or_default(),
        downtime_remaining_seconds: until.map_or(0, |until| between_s(cluster.seen_at, until)),
        is_binlog_server: false,
        is_actionable_recovery: found.iter().any(|analysis| analysis.actionable()),
        processing_node_hostname: String::new(),
        processing_node_token: String::new(),
        count_additional_agreeing_nodes: 0,
        start_active_period: String::new(),
        skippable_due_to_downtime: found.iter().any(|analysis| analysis.skipped),
        command_hint: hint.unwrap_or_default(),
        is_read_only: probe.is_some_and(|probe| probe.settings.read_only),
        gtid_mode: probe.map_or_else(String::new, |probe| probe.settings.gtid_mode.name().to_owned()),
        semi_sync_enabled: source.is_some_and(|source| source.enabled),
        semi_sync_status: source.is_some_and(|source| source.active),
        semi_sync_wait_count: source.map_or(0, |source| source.wait_count),
        semi_sync_clients: source.map_or(0, |source| source.clients),
        replicas,
    }
}

fn replicas(cluster: &Cluster, server: &ServerAddr) -> Replicas {
    let snapshot = &cluster.picture.snapshot;
    let addrs: Vec<_> = cluster.picture.topology().replicas(server).collect();
    let keys: Vec<Key> = addrs.iter().map(|addr| Key::from(*addr)).collect();
    let valid: Vec<&Observation> = addrs.iter().filter_map(|addr| snapshot.servers.get(*addr)?.answering()).collect();
    let count = |holds: &dyn Fn(&Observation) -> bool| valid.iter().filter(|probe| holds(probe)).count();
    let receives = |probe: &Observation, how| probe.channels.iter().any(|channel| channel.receiver == how);
    let replicates = |probe: &Observation| {
        receives(probe, Receiver::Running) && probe.channels.iter().all(|channel| channel.applier_running)
    };
    let logs = |probe: &Observation| probe.settings.log_bin && probe.settings.log_replica_updates;
    let by = |format: BinlogFormat| {
        count(&|probe| logs(probe) && format_name(probe.settings.binlog_format) == format_name(format))
    };
    let series: BTreeSet<_> =
        valid.iter().filter(|probe| logs(probe)).map(|probe| probe.identity.version.series()).collect();
    let modes = || valid.iter().map(|probe| probe.settings.gtid_mode);
    let by_gtid = |flavor: Flavor| {
        let uses = |probe: &&Observation| {
            probe.identity.version.flavor == flavor && probe.channels.iter().all(|it| it.auto_position)
        };
        !valid.is_empty() && valid.iter().all(uses)
    };
    let errant = addrs.iter().filter_map(|addr| snapshot.servers.get(*addr)).map(|state| state.errant.to_string());
    let downtimed = addrs.iter().filter(|addr| is_downtimed(cluster, addr)).count();
    Replicas {
        count_replicas: addrs.len(),
        count_valid_replicas: valid.len(),
        count_valid_replicating_replicas: count(&replicates),
        count_replicas_failing_to_connect_to_master: count(&|probe| receives(probe, Receiver::Connecting)),
        count_downtimed_replicas: downtimed,
        slave_hosts: keys.clone(),
        replicas: keys,
        by_pseudo_gtid: false,
        by_gtid: by_gtid(Flavor::MySql),
        by_mariadb_gtid: by_gtid(Flavor::MariaDb),
        binlog_server_immediate_topology: false,
        count_semi_sync_replicas_enabled: count(&|probe| probe.semi_sync.replica_enabled == Some(true)),
        count_logging_replicas: count(&logs),
        count_statement_based_logging_replicas: by(BinlogFormat::Statement),
        count_mixed_based_logging_replicas: by(BinlogFormat::Mixed),
        count_row_based_logging_replicas: by(BinlogFormat::Row),
        count_distinct_major_versions_logging_replicas: series.len(),
        count_delayed_replicas: count(&|probe| probe.channels.iter().any(|channel| channel.delay_s > 0)),
        count_lagging_replicas: count(&|probe| super::cluster::lags(probe)),
        min_gtid_mode: modes().min().map_or("", GtidMode::name).to_owned(),
        max_gtid_mode: modes().max().map_or("", GtidMode::name).to_owned(),
        max_errant: errant.max().unwrap_or_default(),
    }
}
