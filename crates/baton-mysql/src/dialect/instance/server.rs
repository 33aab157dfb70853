//! Statements that start, observe and stop the server of an instance.

use crate::dialect::{identifier, quote};

/// Selects the state of InnoDB's load of the buffer pool.
pub const BUFFER_POOL_LOAD: &str = "SELECT VARIABLE_VALUE FROM performance_schema.global_status \
    WHERE VARIABLE_NAME = 'Innodb_buffer_pool_load_status'";

/// Saves the list of the buffer pool's pages in the background, unless the user has turned that off for shutdowns.
pub const DUMP_BUFFER_POOL: &str =
    "SET GLOBAL innodb_buffer_pool_dump_now = @@global.innodb_buffer_pool_dump_at_shutdown";

/// Selects `read_only`, `offline_mode`, and whether the server replicates and has a channel.
pub const ROLE: &str = "SELECT @@global.read_only, @@global.offline_mode, \
    EXISTS (SELECT 1 FROM performance_schema.replication_connection_status c \
    JOIN performance_schema.replication_applier_status a USING (CHANNEL_NAME) \
    WHERE c.SERVICE_STATE = 'ON' AND a.SERVICE_STATE = 'ON'), \
    EXISTS (SELECT 1 FROM performance_schema.replication_connection_configuration \
    WHERE CHANNEL_NAME NOT IN ('baton_source_test', 'baton_standby'))";

/// Selects whether a replica is connected. The archiver does not count, because it sets no `@replica_uuid`. Neither does
/// the head of a standby, which cannot take over in a switchover.
pub const HAS_REPLICAS: &str = "SELECT EXISTS (SELECT 1 FROM performance_schema.threads \
    JOIN performance_schema.user_variables_by_thread USING (THREAD_ID) \
    WHERE PROCESSLIST_COMMAND LIKE 'Binlog Dump%' AND VARIABLE_NAME IN ('slave_uuid', 'replica_uuid') \
    AND PROCESSLIST_ID NOT IN (SELECT PROCESSLIST_ID FROM performance_schema.session_connect_attrs \
    WHERE ATTR_NAME = '_client_replication_channel_name' AND ATTR_VALUE = 'baton_standby'))";

/// Selects whether the server is a writable primary, and its GTIDs.
pub const GTID_STATE: &str = "SELECT NOT @@global.read_only, @@global.server_uuid, @@global.gtid_executed";

/// Selects the transactions that the server has, but its binary logs lack.
pub const PURGED: &str = "SELECT @@global.gtid_purged";

/// Selects the lines of the error log about crash recovery. They need `log_error_verbosity = 3`.
pub const RECOVERY_LOG: &str =
    "SELECT DATA FROM performance_schema.error_log WHERE DATA LIKE 'Crash recovery finished in InnoDB engine%'";

/// Selects whether commits wait for more semi-sync replicas than are connected.
pub const COMMITS_HANG: &str = "SELECT SUM(IF(VARIABLE_NAME LIKE '%sessions', VARIABLE_VALUE > 0, \
    VARIABLE_VALUE < @@global.rpl_semi_sync_source_wait_for_replica_count)) = 2 FROM performance_schema.global_status \
    WHERE VARIABLE_NAME IN ('Rpl_semi_sync_source_wait_sessions', 'Rpl_semi_sync_source_clients')";

/// Selects the number of commits that wait for an ACK.
pub const WAITING_COMMITS: &str = "SELECT VARIABLE_VALUE FROM performance_schema.global_status \
    WHERE VARIABLE_NAME = 'Rpl_semi_sync_source_wait_sessions'";

/// Selects whether an account statement holds the ACL cache lock, which every login needs.
pub const LOGINS_WAIT: &str = "SELECT COUNT(*) > 0 FROM performance_schema.metadata_locks \
    WHERE OBJECT_TYPE = 'ACL CACHE' AND LOCK_TYPE = 'EXCLUSIVE' AND LOCK_STATUS = 'GRANTED'";

/// Deletes from `mysql.plugin` the plugins that the option file loads, because a clone copies its donor's entries. If
/// the donor had the semi-sync plugins under their old names, neither the old nor the new ones load until the next
/// start.
pub const UNINSTALL_PLUGINS: &str = "DELETE FROM mysql.plugin WHERE name IN ('clone', 'rpl_semi_sync_master', \
    'rpl_semi_sync_slave', 'rpl_semi_sync_source', 'rpl_semi_sync_replica');\n";

/// Selects those of Baton's plugins that are active.
pub const ACTIVE_PLUGINS: &str = "SELECT PLUGIN_NAME FROM information_schema.PLUGINS WHERE PLUGIN_STATUS = 'ACTIVE' \
    AND PLUGIN_NAME IN ('clone', 'rpl_semi_sync_source', 'rpl_semi_sync_replica')";

/// Selects the IDs of all client sessions, including those of replicas, except the current one.
pub const CLIENTS: &str = "SELECT PROCESSLIST_ID FROM performance_schema.threads WHERE TYPE = 'FOREGROUND' \
    AND CONNECTION_TYPE IS NOT NULL AND PROCESSLIST_ID <> CONNECTION_ID()";
/// Selects the number of logins and logouts of applications so far, and whether one of them has a statement or a transaction running.
pub const READERS: &str = "SELECT (SELECT IFNULL(SUM(2 * TOTAL_CONNECTIONS - CURRENT_CONNECTIONS), 0) \
    FROM performance_schema.accounts WHERE USER NOT LIKE 'baton%' AND HOST <> 'localhost'), EXISTS (SELECT 1 FROM performance_schema.threads t \
    WHERE CONNECTION_TYPE IN ('TCP/IP', 'SSL/TLS') AND PROCESSLIST_USER NOT LIKE 'baton%' \
    AND PROCESSLIST_COMMAND NOT LIKE 'Binlog Dump%' AND (PROCESSLIST_COMMAND <> 'Sleep' OR EXISTS (SELECT 1 \
    FROM performance_schema.events_transactions_current WHERE THREAD_ID = t.THREAD_ID AND STATE = 'ACTIVE')))";
/// Disconnects the clients without `CONNECTION_ADMIN`, and confirms none of their waiting commits (M3).
pub const GO_OFFLINE: &str = "SET GLOBAL offline_mode = ON";
/// Blocks all writes. It succeeds only when no commit waits for an ACK (M4).
pub const BLOCK_WRITES: &str = "SET GLOBAL super_read_only = ON";
/// Lets the server commit without semi-sync ACKs.
pub const STOP_AWAITING_ACKS: &str = "SET GLOBAL rpl_semi_sync_source_enabled = OFF";

/// The first line of an `--init-file`. It overrides the user's options, and turns the binary log off.
pub const INIT_SESSION: &str = "SET SESSION sql_log_bin = 0, autocommit = 1, transaction_read_only = 0;\n";
/// Keeps the session's changes out of the binary log.
pub const UNLOGGED_SESSION: &str = "SET SESSION sql_log_bin = 0";
/// Removes all replication channels.
pub const RESET_CHANNELS: &str = "RESET REPLICA ALL";
/// Loads the server's certificate files again.
pub const RELOAD_TLS: &str = "ALTER INSTANCE RELOAD TLS";
/// Reopens the slow log. Without `LOCAL`, it would be an errant transaction.
pub const REOPEN_SLOW_LOG: &str = "FLUSH LOCAL SLOW LOGS";
/// Reopens the general log.
pub const REOPEN_GENERAL_LOG: &str = "FLUSH LOCAL GENERAL LOGS";
/// Runs before the output of `mysql_tzinfo_to_sql`.
pub const BEGIN_TIME_ZONES: &str = "USE mysql";
/// Runs after the output of `mysql_tzinfo_to_sql`.
pub const END_TIME_ZONES: &str = "COMMIT";
/// Selects the server's UUID.
pub const UUID: &str = "SELECT @@server_uuid";

/// Builds the statement that ends a session.
pub fn kill(id: &str) -> String {
    format!("KILL {id}")
}

/// Builds the statement that creates a database unless it exists.
pub fn create_database(name: &str) -> String {
    format!("CREATE DATABASE IF NOT EXISTS {}", identifier(name))
}

/// Builds the query that waits until the server has executed `gtids`. It returns 0, or 1 after the timeout.
pub fn wait_for(gtids: &str, timeout_s: u64) -> String {
    format!("SELECT WAIT_FOR_EXECUTED_GTID_SET({}, {timeout_s})", quote(gtids))
}

/// Builds the statement that deletes the binary logs before `first_kept`.
pub fn purge_to(first_kept: &str) -> String {
    format!("PURGE BINARY LOGS TO {}", quote(first_kept))
}

/// Builds the statement that adds `gtids` to `gtid_purged`, except those that the server has executed or is committing.
pub fn mark_purged(gtids: &str) -> String {
    // `gtid_owned` has a thread ID after each GTID, and nothing between that and the next UUID.
    let separated = "REGEXP_REPLACE(@@global.gtid_owned, '([0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12})', ',$1')";
    let used = format!("CONCAT_WS(',', @@global.gtid_executed, REGEXP_REPLACE({separated}, '#[0-9]+', ''))");
    format!("SET GLOBAL gtid_purged = CONCAT('+', GTID_SUBTRACT({}, {used}))", quote(gtids))
}

/// Builds the query for whether the server knows a time zone.
pub fn knows_time_zone(name: &str) -> String {
    format!("SELECT CONVERT_TZ('2020-01-01', '+00:00', {}) IS NOT NULL", quote(name))
}
