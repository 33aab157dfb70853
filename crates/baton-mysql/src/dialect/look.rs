//! The text of a look: several statements in one round trip, each with its place in the answer.

use super::{reign, replica, seconds};
use baton_core::version::{Flavor, Version};

/// What one result of a look holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// Nothing: the wait before the look.
    Pause,
    /// One row of variables.
    Settings,
    /// A row per replication channel.
    Channels,
    /// One row: what is executed by now, and how many threads apply.
    Executed,
    /// Name and value of semi-sync variables.
    SemiSyncVariables,
    /// Name and value of semi-sync and heartbeat status.
    Status,
    /// A row per channel with heartbeats.
    Heartbeats,
    /// A row per channel with the heartbeat interval.
    Intervals,
    /// A row per connected replica with its host.
    Dumps,
    /// Name and value of the count of ackers once more, after they were listed.
    Clients,
    /// A row per connection, where there is no better way to find replicas and commits.
    Processes,
    /// A row per registered replica.
    ReplicaHosts,
    /// One row: commits that take long, and writes to binary logs.
    Commits,
    /// A row per connection that would hold up a server that is to refuse writes.
    Holders,
    /// A row per connection whose transaction would be rolled back then.
    Uncommitted,
    /// A row per global lock, and per applier thread that waits for a lock.
    Locks,
}

/// A look as text, with the meaning of each result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LookText {
    /// The statements.
    pub text: String,
    /// What their results hold, in order.
    pub parts: Vec<Part>,
}

/// What a look is to ask for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ask<'a> {
    /// Of which server.
    pub version: Version,
    /// `performance_schema` is on.
    pub performance_schema: bool,
    /// Also what changes rarely or costs more.
    pub slow: bool,
    /// Also `SHOW REPLICAS`.
    pub replica_hosts: bool,
    /// Also commits under way.
    pub commits: bool,
    /// Also who would hold it up, or lose a transaction, if it were to refuse writes.
    pub holders: bool,
    /// The server waits first, so that the client is always in a read and sees the connection close.
    pub pause_ms: Option<u64>,
    /// Parts that this account may not read.
    pub denied: &'a [Part],
    /// Names of all semi-sync variables there are; empty when they are still to be found out.
    pub semi_sync: &'a [&'a str],
}

impl Part {
    /// Whether a look is worth something without this part.
    #[must_use]
    pub fn optional(self) -> bool {
        !matches!(self, Self::Pause | Self::Settings | Self::Channels)
    }
}

/// The text of a look.
#[must_use]
pub fn look(ask: Ask<'_>) -> LookText {
    let version = ask.version;
    let tables = version.has_replication_tables() && ask.performance_schema;
    let parts = [
        (ask.pause_ms.is_some(), Part::Pause),
        (true, Part::Settings),
        (true, Part::Channels),
        (ask.slow && version.names_half_received(), Part::Executed),
        (tables, Part::Heartbeats),
        // MySQL 5.6 counts heartbeats here; MariaDB does so with the channels.
        (ask.slow || version.flavor == Flavor::MySql && !version.has_replication_tables(), Part::Status),
        (ask.slow, Part::SemiSyncVariables),
        (ask.slow && tables, Part::Intervals),
        (ask.slow && tables, Part::Dumps),
        (ask.slow && tables, Part::Clients),
        (ask.slow && !tables, Part::Processes),
        // MySQL 5.x sends a malformed row for a registered client without a UUID, which ends the connection.
        (ask.slow && (ask.replica_hosts || version.flavor == Flavor::MariaDb), Part::ReplicaHosts),
        (ask.slow && tables && ask.commits, Part::Commits),
        (ask.slow && tables && !ask.commits, Part::Locks),
        (ask.holders, Part::Holders),
        (ask.holders, Part::Uncommitted),
    ];
    let wanted = |(wanted, part): (bool, Part)| (wanted && !ask.denied.contains(&part)).then_some(part);
    let parts: Vec<_> = parts.into_iter().filter_map(wanted).collect();
    let texts: Vec<_> = parts.iter().map(|part| text(*part, ask)).collect();
    LookText { text: texts.join("; "), parts }
}

fn text(part: Part, ask: Ask<'_>) -> String {
    let version = ask.version;
    match part {
        Part::Pause => format!("DO SLEEP({})", seconds(ask.pause_ms.unwrap_or_default())),
        Part::Settings => settings(version),
        Part::Channels => channels(version),
        Part::Executed => {
            "SELECT @@global.gtid_executed AS gtid_executed, @@global.slave_parallel_workers AS workers".to_owned()
        }
        Part::SemiSyncVariables => semi_sync_variables(ask.semi_sync),
        Part::Status => status(version),
        Part::Heartbeats => {
            "SELECT CHANNEL_NAME, COUNT_RECEIVED_HEARTBEATS FROM performance_schema.replication_connection_status"
                .to_owned()
        }
        Part::Intervals => {
            "SELECT CHANNEL_NAME, HEARTBEAT_INTERVAL FROM performance_schema.replication_connection_configuration"
                .to_owned()
        }
        Part::Dumps => DUMPS.to_owned(),
        Part::Locks => locks(version),
        Part::Clients => CLIENTS.to_owned(),
        Part::Commits => commits(version),
        Part::Holders => reign::holders(version, ask.performance_schema).to_owned(),
        Part::Uncommitted => reign::UNCOMMITTED.to_owned(),
        Part::Processes => PROCESSES.to_owned(),
        Part::ReplicaHosts => if version.has_replica_words() { "SHOW REPLICAS" } else { "SHOW SLAVE HOSTS" }.to_owned(),
    }
}

fn settings(version: Version) -> String {
    let common = "@@server_id AS server_id, @@hostname AS hostname, @@report_host AS report_host, \
                  @@report_port AS report_port, @@global.read_only AS read_only, @@log_bin AS log_bin, \
                  @@global.binlog_format AS binlog_format, @@relay_log_recovery AS relay_log_recovery, \
                  @@global.sync_binlog AS sync_binlog, \
                  @@global.innodb_flush_log_at_trx_commit AS flush_log";
    let renamed = if version.has_replica_variables() {
        "@@log_replica_updates AS log_replica_updates, @@global.replica_net_timeout AS net_timeout"
    } else {
        "@@log_slave_updates AS log_replica_updates, @@global.slave_net_timeout AS net_timeout"
    };
    let own = match version.flavor {
        Flavor::MariaDb => {
            "@@gtid_binlog_pos AS gtid_binlog_pos, @@gtid_slave_pos AS gtid_slave_pos, \
             @@gtid_binlog_state AS gtid_binlog_state"
        }
        Flavor::MySql => {
            "@@server_uuid AS server_uuid, @@global.gtid_mode AS gtid_mode, \
             @@global.gtid_executed AS gtid_executed, @@global.gtid_purged AS gtid_purged"
        }
    };
    let fences = [
        (version.has_super_read_only(), ", @@global.super_read_only AS super_read_only"),
        (version.has_offline_mode(), ", @@global.offline_mode AS offline_mode"),
    ];
    let fences: String = fences.iter().filter(|(has, _)| *has).map(|(_, text)| *text).collect();
    format!("SELECT {common}, {renamed}, {own}{fences}")
}

/// The text that lists replication channels.
#[must_use]
pub fn channels(version: Version) -> String {
    match version.flavor {
        Flavor::MariaDb => "SHOW ALL SLAVES STATUS".to_owned(),
        Flavor::MySql => format!("SHOW {} STATUS", replica(version)),
    }
}

/// To list variables by a pattern costs a server 2.5 ms (9.7), to read those that are known a twentieth of it.
fn semi_sync_variables(known: &[&str]) -> String {
    if known.is_empty() {
        return "SHOW GLOBAL VARIABLES LIKE 'rpl_semi_sync_%'".to_owned();
    }
    let one = |name: &&str| format!("SELECT '{name}', @@global.{name}");
    known.iter().map(one).collect::<Vec<_>>().join(" UNION ALL ")
}

/// Named one by one, which costs half of a pattern, in the words of either generation of plugins.
fn status(version: Version) -> String {
    // Elsewhere they are with the channels.
    let heartbeats =
        if version.has_replication_tables() { "" } else { "'Slave_received_heartbeats', 'Slave_heartbeat_period', " };
    format!(
        "SHOW GLOBAL STATUS WHERE Variable_name IN ({heartbeats}'Rpl_semi_sync_source_status', \
         'Rpl_semi_sync_source_clients', 'Rpl_semi_sync_source_wait_sessions', 'Rpl_semi_sync_replica_status', \
         'Rpl_semi_sync_master_status', 'Rpl_semi_sync_master_clients', 'Rpl_semi_sync_master_wait_sessions', \
         'Rpl_semi_sync_slave_status', 'Uptime')"
    )
}

/// How many replicas acknowledge, in the words of either generation of plugins.
const CLIENTS: &str =
    "SHOW GLOBAL STATUS WHERE Variable_name IN ('Rpl_semi_sync_source_clients', 'Rpl_semi_sync_master_clients')";

/// The threads table takes no lock that connecting clients need, so it is asked where there is one. A
/// replica says its UUID, and that it acknowledges, by variables of its session. What Baton itself reads is no replica.
/// MySQL 8.4 sets both semi-sync variables, which gives two rows for one thread. Only a server names its channel when it connects.
const DUMPS: &str = "SELECT t.PROCESSLIST_HOST AS host, u.VARIABLE_VALUE AS uuid, a.VARIABLE_VALUE AS acknowledges, \
    t.THREAD_ID AS thread, @@performance_schema_session_connect_attrs_size BETWEEN 0 AND 255 \
    OR EXISTS (SELECT 1 FROM performance_schema.session_connect_attrs c \
    WHERE c.PROCESSLIST_ID = t.PROCESSLIST_ID AND c.ATTR_NAME = '_client_replication_channel_name') AS is_server \
    FROM performance_schema.threads t \
    LEFT JOIN performance_schema.user_variables_by_thread u \
    ON u.THREAD_ID = t.THREAD_ID AND u.VARIABLE_NAME = 'slave_uuid' \
    LEFT JOIN performance_schema.user_variables_by_thread a \
    ON a.THREAD_ID = t.THREAD_ID AND a.VARIABLE_NAME IN ('rpl_semi_sync_slave', 'rpl_semi_sync_replica') \
    WHERE t.PROCESSLIST_COMMAND LIKE 'Binlog Dump%' \
    AND NOT EXISTS (SELECT 1 FROM performance_schema.session_connect_attrs c \
    WHERE c.PROCESSLIST_ID = t.PROCESSLIST_ID AND c.ATTR_NAME = 'program_name' AND c.ATTR_VALUE = 'baton/export')";

/// Locks that keep a replica from committing. Before MySQL 8.0 only their effect on the applier is visible.
fn locks(version: Version) -> String {
    let waiting = "SELECT PROCESSLIST_STATE AS what, NULL AS id FROM performance_schema.threads \
        WHERE (NAME LIKE 'thread/sql/slave%' OR NAME LIKE 'thread/sql/replica%') AND PROCESSLIST_STATE LIKE 'Waiting for % lock'";
    let held = "SELECT l.OBJECT_TYPE AS what, t.PROCESSLIST_ID AS id FROM performance_schema.metadata_locks l \
        JOIN performance_schema.threads t ON t.THREAD_ID = l.OWNER_THREAD_ID \
        WHERE l.OBJECT_TYPE IN ('GLOBAL', 'BACKUP LOCK') AND l.LOCK_TYPE = 'SHARED' AND l.LOCK_STATUS = 'GRANTED'";
    if version.shows_locks() { format!("{held} UNION ALL {waiting}") } else { waiting.to_owned() }
}

/// Every connection, with the beginning of what it runs.
pub const PROCESSES: &str = "SHOW PROCESSLIST";

/// Statements of at least a second that are in their commit; those that wait for an acknowledgement or a lock are in
/// other states. A table that goes is committed before its file is removed. Writes to binary logs are counted when
/// they end; a sum of 0 says that nobody counts them. Before 8.0 an explicit commit is still `starting`, and any other
/// one is at its `query end`, as a rollback is: where there is nothing else, that no write ends says nothing either.
fn commits(version: Version) -> String {
    let unsure = if version.series() >= (8, 0) { "" } else { ", 'query end'" };
    format!(
        "SELECT COUNT(*) AS waiting, IF(SUM(PROCESSLIST_STATE <> 'query end') > 0, \
         (SELECT NULLIF(SUM(COUNT_WRITE), 0) FROM performance_schema.file_summary_by_event_name \
         WHERE EVENT_NAME = 'wait/io/file/sql/binlog'), NULL) AS writes FROM performance_schema.threads \
         WHERE PROCESSLIST_COMMAND IN ('Query', 'Execute', 'Killed') AND PROCESSLIST_TIME >= 1 \
         AND (PROCESSLIST_INFO IS NULL OR PROCESSLIST_INFO NOT REGEXP '^(DROP|TRUNCATE|ALTER|OPTIMIZE)') \
         AND (PROCESSLIST_STATE IN ('waiting for handler commit'{unsure}) \
         OR PROCESSLIST_STATE = 'starting' AND PROCESSLIST_INFO LIKE 'commit%')"
    )
}
