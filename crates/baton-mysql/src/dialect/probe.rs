//! Builds the SQL of a probe: a batch of statements that takes one round trip and returns one result set per statement.

use super::{canary, instance::accounts::MANAGER, promotion, quote, replica, seconds};
use baton_core::model::version::{Flavor, Version};

/// Builds two statements that keep a session out of the slow log and of `Slow_queries`. The first covers the pause
/// between probes, and the second `log_queries_not_using_indexes`. Only the second needs a privilege, from MySQL 8.0 on,
/// so its failure must be ignored.
///
/// The first also stores `program` for [`uninstrument`]. The connection attribute is lost on TLS connections.
pub(crate) fn never_slow(program: &str) -> String {
    format!(
        "SET @baton_program = {}, SESSION long_query_time = 31536000; SET SESSION min_examined_row_limit = 4294967295",
        quote(program)
    )
}

/// Builds the statement that keeps the current session, and those in which the operator and the instance manager poll,
/// out of the statistics of `performance_schema`. Their locks, states and user variables stay visible.
///
/// The statement waits for the global read lock, and for a pending `SET GLOBAL read_only`, so it must not be part of a
/// probe. The write canary stays instrumented, because [`Part::Commits`] counts its writes to the binary log. Any
/// client can set `@baton_program`, so the user is compared too.
pub(crate) fn uninstrument() -> String {
    format!(
        "UPDATE /*+ SET_VAR(lock_wait_timeout = 1) */ performance_schema.threads t SET INSTRUMENTED = 'NO' \
         WHERE INSTRUMENTED = 'YES' AND PROCESSLIST_USER IN (SUBSTRING_INDEX(CURRENT_USER(), '@', 1), '{MANAGER}') \
         AND (PROCESSLIST_ID = CONNECTION_ID() OR EXISTS (SELECT 1 FROM performance_schema.user_variables_by_thread v \
         WHERE v.THREAD_ID = t.THREAD_ID AND v.VARIABLE_NAME = 'baton_program' \
         AND v.VARIABLE_VALUE IN ('baton/watch', 'baton/survey', 'baton/queries', 'baton/archive', 'baton/instance')))"
    )
}

/// One statement of a probe, named after the content of its result set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// The `DO SLEEP` before the probe. It returns no rows.
    Pause,
    /// One row of global variables.
    Settings,
    /// One row per replication channel (`SHOW REPLICA STATUS`).
    Channels,
    /// One row with `gtid_executed`, read again after the channels, and the number of applier workers.
    Executed,
    /// Names and values of the semi-sync system variables.
    SemiSyncVariables,
    /// Names and values of the status variables for semi-sync, heartbeats, uptime, connections and binary log writes.
    Status,
    /// One row per channel with the number of heartbeats received.
    Heartbeats,
    /// One row per channel with the heartbeat interval.
    Intervals,
    /// The binlog dump threads, with the host and UUID of each connected replica.
    Dumps,
    /// The number of semi-sync replicas, read again after the dump threads were listed.
    Clients,
    /// `SHOW PROCESSLIST`, which shows replicas and slow commits when the `performance_schema` tables are unavailable.
    Processes,
    /// One row per registered replica (`SHOW REPLICAS`).
    ReplicaHosts,
    /// One row with the number of slow commits and the number of binary log writes.
    Commits,
    /// One row per connection that would block setting `read_only`.
    Holders,
    /// One row per connection whose open transaction would be rolled back if the server became read-only.
    Uncommitted,
    /// One row per global lock, and per applier thread that waits for a lock.
    Locks,
}

/// The SQL of a probe, with the meaning of each result set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ProbeSql {
    /// The statements, separated by semicolons.
    pub text: String,
    /// The content of each result set, in order.
    pub parts: Vec<Part>,
}

/// Parameters that select the statements of a probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ProbeRequest<'a> {
    /// Server version.
    pub version: Version,
    /// Whether `performance_schema` is enabled.
    pub performance_schema: bool,
    /// Whether this is a full probe, which also reads values that change rarely or are expensive to read.
    pub slow: bool,
    /// Whether to include `SHOW REPLICAS`.
    pub replica_hosts: bool,
    /// Whether to count slow commits.
    pub commits: bool,
    /// Whether to list the sessions that would block setting `read_only` or would lose an open transaction.
    pub holders: bool,
    /// Time that the server sleeps before the probe, in milliseconds. The client then always has a read pending, and
    /// notices immediately when the connection closes.
    pub pause_ms: Option<u64>,
    /// Parts of the probe to omit because the account lacks the privilege to read them.
    pub denied: &'a [Part],
    /// Names of all semi-sync variables on the server. Empty if they are not known yet.
    pub semi_sync: &'a [&'a str],
}

impl Part {
    /// Returns whether a probe is still usable without this part.
    pub fn optional(self) -> bool {
        !matches!(self, Self::Pause | Self::Settings | Self::Channels)
    }
}

/// Builds the SQL of a probe.
pub(crate) fn probe_sql(request: ProbeRequest<'_>) -> ProbeSql {
    let version = request.version;
    let tables = version.has_replication_tables() && request.performance_schema;
    // Without SELECT on `performance_schema`, the process list still shows the replicas.
    let has_dumps = tables && !request.denied.contains(&Part::Dumps);
    let parts = [
        (request.pause_ms.is_some(), Part::Pause),
        (true, Part::Settings),
        (true, Part::Channels),
        (request.slow && version.names_half_received(), Part::Executed),
        (tables, Part::Heartbeats),
        // MySQL 5.6 reports heartbeats in the global status, so every probe reads it. MariaDB reports them per channel.
        (request.slow || version.flavor == Flavor::MySql && !version.has_replication_tables(), Part::Status),
        (request.slow, Part::SemiSyncVariables),
        (request.slow && tables, Part::Intervals),
        (request.slow && tables, Part::Dumps),
        (request.slow && tables, Part::Clients),
        (request.slow && !has_dumps, Part::Processes),
        // MySQL 5.x sends a malformed row for a registered client without a UUID, which ends the connection.
        (request.slow && (request.replica_hosts || version.flavor == Flavor::MariaDb), Part::ReplicaHosts),
        (request.slow && tables && request.commits, Part::Commits),
        (request.slow && tables && !request.commits, Part::Locks),
        (request.holders, Part::Holders),
        (request.holders, Part::Uncommitted),
    ];
    let wanted = |(wanted, part): (bool, Part)| (wanted && !request.denied.contains(&part)).then_some(part);
    let statements = |part| match (part, version.flavor) {
        (Part::Status, Flavor::MariaDb) => {
            MARIADB_STATUS.map(|name| (part, format!("SHOW GLOBAL STATUS LIKE '{name}'"))).into()
        }
        _ => vec![(part, text(part, request))],
    };
    let (parts, texts): (Vec<_>, Vec<_>) = parts.into_iter().filter_map(wanted).flat_map(statements).unzip();
    ProbeSql { text: texts.join("; "), parts }
}

fn text(part: Part, request: ProbeRequest<'_>) -> String {
    let version = request.version;
    match part {
        Part::Pause => format!("DO SLEEP({})", seconds(request.pause_ms.unwrap_or_default())),
        Part::Settings => settings(version),
        Part::Channels => channels(version),
        Part::Executed => {
            "SELECT @@global.gtid_executed AS gtid_executed, @@global.slave_parallel_workers AS workers".to_owned()
        }
        Part::SemiSyncVariables => semi_sync_variables(request.semi_sync),
        Part::Status => status(request),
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
        Part::Holders => {
            promotion::holders(version, request.performance_schema && !request.denied.contains(&Part::Dumps)).to_owned()
        }
        Part::Uncommitted => promotion::UNCOMMITTED.to_owned(),
        Part::Processes => PROCESSES.to_owned(),
        Part::ReplicaHosts => if version.has_replica_words() { "SHOW REPLICAS" } else { "SHOW SLAVE HOSTS" }.to_owned(),
    }
}

fn settings(version: Version) -> String {
    let common = "@@server_id AS server_id, @@hostname AS hostname, @@report_host AS report_host, \
                  @@report_port AS report_port, @@global.read_only AS read_only, @@log_bin AS log_bin, \
                  @@global.binlog_format AS binlog_format, @@relay_log_recovery AS relay_log_recovery, \
                  @@global.sync_binlog AS sync_binlog, @@global.max_connections AS max_connections, \
                  @@global.sync_relay_log AS sync_relay_log, \
                  @@global.innodb_flush_log_at_trx_commit AS flush_log";
    let renamed = if version.has_replica_variables() {
        "@@log_replica_updates AS log_replica_updates, @@global.replica_net_timeout AS net_timeout"
    } else {
        "@@log_slave_updates AS log_replica_updates, @@global.slave_net_timeout AS net_timeout"
    };
    let gtids = match version.flavor {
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
    format!("SELECT {common}, {renamed}, {gtids}{fences}")
}

/// Builds the statement that lists the replication channels.
pub fn channels(version: Version) -> String {
    match version.flavor {
        Flavor::MariaDb => "SHOW ALL SLAVES STATUS".to_owned(),
        Flavor::MySql => format!("SHOW {} STATUS", replica(version)),
    }
}

/// Builds the query for the semi-sync variables, by name if the names are known. On MySQL 9.7, listing them by pattern
/// takes 2.5 ms, and reading them by name takes a twentieth of that.
fn semi_sync_variables(known: &[&str]) -> String {
    if known.is_empty() {
        return "SHOW GLOBAL VARIABLES LIKE 'rpl_semi_sync_%'".to_owned();
    }
    let one = |name: &&str| format!("SELECT '{name}', @@global.{name}");
    known.iter().map(one).collect::<Vec<_>>().join(" UNION ALL ")
}

/// Builds the query for the status variables of both semi-sync plugin generations. Listing the names costs half as much
/// as a pattern, and the table half as much as `SHOW`, which copies every variable into a temporary table.
fn status(ProbeRequest { version, performance_schema, denied, .. }: ProbeRequest<'_>) -> String {
    let has_table = version.has_replication_tables() && performance_schema && !denied.contains(&Part::Heartbeats);
    let list = if has_table { "SELECT * FROM performance_schema.global_status" } else { "SHOW GLOBAL STATUS" };
    // Versions with the replication tables report heartbeats per channel.
    let heartbeats =
        if version.has_replication_tables() { "" } else { "'Slave_received_heartbeats', 'Slave_heartbeat_period', " };
    format!(
        "{list} WHERE Variable_name IN ({heartbeats}'Rpl_semi_sync_source_status', \
         'Rpl_semi_sync_source_clients', 'Rpl_semi_sync_source_wait_sessions', 'Rpl_semi_sync_replica_status', \
         'Rpl_semi_sync_master_status', 'Rpl_semi_sync_master_clients', 'Rpl_semi_sync_master_wait_sessions', \
         'Rpl_semi_sync_slave_status', 'Uptime', 'Threads_connected', 'Binlog_cache_use', 'Binlog_stmt_cache_use')"
    )
}

/// The same variables on MariaDB. With `WHERE`, it would also count the grants, and so wait for a `GRANT` (M13).
const MARIADB_STATUS: [&str; 4] = ["Rpl_semi_sync_%", "Uptime", "Threads_connected", "Binlog_%cache_use"];

/// Selects the number of connected semi-sync replicas, for either plugin generation.
const CLIENTS: &str = "SELECT * FROM performance_schema.global_status \
    WHERE Variable_name IN ('Rpl_semi_sync_source_clients', 'Rpl_semi_sync_master_clients')";

/// Lists the binlog dump threads. It reads `performance_schema.threads`, which takes no lock that connecting clients
/// need.
///
/// A replica announces its UUID and its use of semi-sync in user variables of its session. MySQL 8.4 sets both
/// semi-sync variables, which gives two rows for one thread. `is_server` separates replicas from other binlog readers,
/// because only a server sends its channel name as a connection attribute. Baton's own export connections are excluded.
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

/// Lists all connections, each with the start of its current statement.
pub(crate) const PROCESSES: &str = "SHOW PROCESSLIST";

/// Builds the query that detects stalled commits.
///
/// `waiting` counts statements that have run for at least a second and are in a commit state. Statements that wait for
/// a semi-sync ACK or for a lock are in other states. DDL that removes a table file is excluded, because the file is
/// removed after the commit.
///
/// `writes` is the number of completed binary log writes. It is NULL if the sum is 0, which means that the instrument
/// is disabled.
///
/// Before MySQL 8.0, an explicit `COMMIT` stays in the state `starting`. Other commits are in `query end`, but so are
/// rollbacks, which write nothing. If all counted statements are in `query end`, a lack of writes proves nothing, so
/// `writes` is NULL.
///
/// The write canary also counts if it is stuck before its commit. It then waits for a page that InnoDB cannot finish
/// writing. That can also happen on a disk that is only slow, so the canary alone gives a NULL in `writes` too.
fn commits(version: Version) -> String {
    let ambiguous = if version.series() >= (8, 0) { "" } else { ", 'query end'" };
    let (canary, stuck) = (canary::WRITE_START, canary::STUCK_SECONDS);
    format!(
        "SELECT COUNT(*) AS waiting, IF(SUM(PROCESSLIST_STATE NOT IN ('query end', 'update')) > 0, \
         (SELECT NULLIF(SUM(COUNT_WRITE), 0) FROM performance_schema.file_summary_by_event_name \
         WHERE EVENT_NAME = 'wait/io/file/sql/binlog'), NULL) AS writes FROM performance_schema.threads \
         WHERE PROCESSLIST_COMMAND IN ('Query', 'Execute', 'Killed') AND PROCESSLIST_TIME >= 1 \
         AND (PROCESSLIST_INFO IS NULL OR PROCESSLIST_INFO NOT REGEXP '^(DROP|TRUNCATE|ALTER|OPTIMIZE)') \
         AND (PROCESSLIST_STATE IN ('waiting for handler commit'{ambiguous}) \
         OR PROCESSLIST_STATE = 'starting' AND PROCESSLIST_INFO LIKE 'commit%' \
         OR PROCESSLIST_STATE = 'update' AND PROCESSLIST_TIME >= {stuck} AND PROCESSLIST_INFO LIKE '{canary}%')"
    )
}
