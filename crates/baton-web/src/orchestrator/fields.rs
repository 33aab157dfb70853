//! The JSON fields of a server in orchestrator's API. The names are orchestrator's, including its misspellings.

use schemars::JsonSchema;
use serde::Serialize;

use super::cluster::Key;

/// An optional integer. Int64 holds the value if Valid is true.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub(super) struct NullInt {
    pub(super) int64: u64,
    pub(super) valid: bool,
}

impl From<Option<u64>> for NullInt {
    fn from(number: Option<u64>) -> Self {
        Self { int64: number.unwrap_or_default(), valid: number.is_some() }
    }
}

/// A position in a binary log or relay log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema, Default)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Coordinates {
    pub(super) log_file: String,
    pub(super) log_pos: u64,
    /// Kind of log: 0 for a binary log, 1 for a relay log.
    #[serde(rename = "Type")]
    pub(super) kind: u8,
}

impl Coordinates {
    pub(super) fn of((file, position): &(String, u64)) -> Self {
        Self { log_file: file.clone(), log_pos: *position, kind: 0 }
    }
}

/// State of a MySQL server.
#[derive(Debug, Clone, Serialize, JsonSchema)]
pub(super) struct Instance {
    #[serde(flatten)]
    pub(super) identity: Identity,
    #[serde(flatten)]
    pub(super) logs: Logs,
    #[serde(flatten)]
    pub(super) replication: Replication,
    #[serde(flatten)]
    pub(super) gtids: Gtids,
    #[serde(flatten)]
    pub(super) semi_sync: SemiSync,
    #[serde(flatten)]
    pub(super) check: Check,
    #[serde(flatten)]
    pub(super) group: Group,
}

/// Identity and location of the server.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Identity {
    pub(super) key: Key,
    pub(super) instance_alias: String,
    pub(super) uptime: u64,
    #[serde(rename = "ServerID")]
    pub(super) server_id: u32,
    #[serde(rename = "ServerUUID")]
    pub(super) server_uuid: String,
    pub(super) version: String,
    pub(super) version_comment: String,
    pub(super) flavor_name: &'static str,
    pub(super) read_only: bool,
    pub(super) cluster_name: String,
    pub(super) suggested_cluster_alias: String,
    pub(super) data_center: String,
    pub(super) region: String,
    pub(super) physical_environment: String,
}

/// Binary log settings.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Logs {
    #[serde(rename = "Binlog_format")]
    pub(super) binlog_format: &'static str,
    pub(super) binlog_row_image: &'static str,
    pub(super) log_bin_enabled: bool,
    pub(super) log_slave_updates_enabled: bool,
    pub(super) log_replication_updates_enabled: bool,
    pub(super) self_binlog_coordinates: Coordinates,
}

/// Replication state, source and replicas.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Replication {
    pub(super) master_key: Key,
    #[serde(rename = "MasterUUID")]
    pub(super) master_uuid: String,
    #[serde(rename = "AncestryUUID")]
    pub(super) ancestry_uuid: String,
    pub(super) is_detached_master: bool,
    #[serde(rename = "Slave_SQL_Running")]
    pub(super) slave_sql_running: bool,
    #[serde(rename = "ReplicationSQLThreadRuning")]
    pub(super) sql_thread_running: bool,
    #[serde(rename = "Slave_IO_Running")]
    pub(super) slave_io_running: bool,
    #[serde(rename = "ReplicationIOThreadRuning")]
    pub(super) io_thread_running: bool,
    #[serde(rename = "ReplicationSQLThreadState")]
    pub(super) sql_thread_state: i8,
    #[serde(rename = "ReplicationIOThreadState")]
    pub(super) io_thread_state: i8,
    pub(super) has_replication_filters: bool,
    pub(super) read_binlog_coordinates: Coordinates,
    pub(super) exec_binlog_coordinates: Coordinates,
    pub(super) is_detached: bool,
    pub(super) relaylog_coordinates: Coordinates,
    #[serde(rename = "LastSQLError")]
    pub(super) last_sql_error: String,
    #[serde(rename = "LastIOError")]
    pub(super) last_io_error: String,
    pub(super) seconds_behind_master: NullInt,
    #[serde(rename = "SQLDelay")]
    pub(super) sql_delay: u64,
    pub(super) slave_lag_seconds: NullInt,
    pub(super) replication_lag_seconds: NullInt,
    pub(super) slave_hosts: Vec<Key>,
    pub(super) replicas: Vec<Key>,
    pub(super) replication_depth: u32,
    pub(super) is_co_master: bool,
    pub(super) has_replication_credentials: bool,
    pub(super) replication_credentials_available: bool,
}

/// GTID settings and sets.
#[derive(Debug, Clone, Serialize, JsonSchema)]
pub(super) struct Gtids {
    #[serde(rename = "GTIDMode")]
    pub(super) mode: &'static str,
    #[serde(rename = "SupportsOracleGTID")]
    pub(super) supports_oracle: bool,
    #[serde(rename = "UsingOracleGTID")]
    pub(super) uses_oracle: bool,
    #[serde(rename = "UsingMariaDBGTID")]
    pub(super) uses_mariadb: bool,
    #[serde(rename = "UsingPseudoGTID")]
    pub(super) uses_pseudo: bool,
    #[serde(rename = "ExecutedGtidSet")]
    pub(super) executed: String,
    #[serde(rename = "GtidPurged")]
    pub(super) purged: String,
    #[serde(rename = "GtidErrant")]
    pub(super) errant: String,
}

/// Semi-sync state, as a source and as a replica.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub(super) struct SemiSync {
    pub(super) semi_sync_available: bool,
    pub(super) semi_sync_priority: u32,
    pub(super) semi_sync_master_enabled: bool,
    pub(super) semi_sync_replica_enabled: bool,
    pub(super) semi_sync_master_timeout: u64,
    pub(super) semi_sync_master_wait_for_replica_count: u32,
    pub(super) semi_sync_master_status: bool,
    pub(super) semi_sync_master_clients: u32,
    pub(super) semi_sync_replica_status: bool,
}

/// Result of the last probe, promotion rule and downtime.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Check {
    pub(super) last_seen_timestamp: String,
    pub(super) is_last_check_valid: bool,
    pub(super) is_up_to_date: bool,
    pub(super) is_recently_checked: bool,
    pub(super) seconds_since_last_seen: NullInt,
    #[serde(rename = "CountMySQLSnapshots")]
    pub(super) count_snapshots: u32,
    /// Duration of the last successful probe, in nanoseconds.
    pub(super) last_discovery_latency: u64,
    pub(super) problems: Vec<&'static str>,
    pub(super) is_candidate: bool,
    pub(super) promotion_rule: &'static str,
    pub(super) is_downtimed: bool,
    pub(super) downtime_reason: String,
    pub(super) downtime_owner: String,
    pub(super) downtime_end_timestamp: String,
    /// Time since the downtime began, in nanoseconds.
    pub(super) elapsed_downtime: u64,
    pub(super) unresolved_hostname: String,
    #[serde(rename = "AllowTLS")]
    pub(super) allow_tls: bool,
}

/// Group Replication fields. They are always empty, because Baton does not manage Group Replication.
#[derive(Debug, Clone, Serialize, JsonSchema, Default)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Group {
    pub(super) replication_group_name: String,
    pub(super) replication_group_is_single_primary: bool,
    pub(super) replication_group_member_state: String,
    pub(super) replication_group_member_role: String,
    pub(super) replication_group_members: Vec<Key>,
    pub(super) replication_group_primary_instance_key: Key,
}
