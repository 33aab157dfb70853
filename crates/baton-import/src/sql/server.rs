//! Statements that prepare a session and read the server's configuration.

use baton_core::model::version::Version;
use baton_mysql::dialect::quote;

/// Makes results independent of the server's configuration, and turns off their conversion to another character set.
/// Without `information_schema_stats_expiry = 0`, reading table sizes would write to the server's statistics cache.
/// `net_write_timeout` limits how long a query keeps its metadata lock after the link has broken. A worker is idle while
/// the definitions are created.
pub(crate) const PREPARE: &str = "SET SESSION sql_mode = 'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES,NO_ENGINE_SUBSTITUTION', \
    character_set_results = binary, max_execution_time = 0, net_write_timeout = 300, net_read_timeout = 900, wait_timeout = 604800, \
    sql_quote_show_create = 1, sql_auto_is_null = 0, lock_wait_timeout = 10, group_concat_max_len = 4294967295 \
    /*!80003 , information_schema_stats_expiry = 0 */ /*!80017 , print_identified_with_as_hex = 1 */ \
    /*!80030 , show_gipk_in_create_table_and_information_schema = 1 */";

pub(crate) const IDENTITY: &str = "SELECT CONNECTION_ID(), @@global.server_uuid";

/// Three statements, so that the server reads the values in this order.
pub(crate) const STATE: &str = "SELECT @@global.read_only OR @@global.innodb_read_only, @@global.super_read_only; \
    SELECT @@global.gtid_owned; SELECT @@global.gtid_executed, @@global.gtid_purged";

pub(crate) const NOTHING: &str = "DO 0";
pub(crate) const ONE_MEGABYTE: &str = "SELECT REPEAT('x', 1000000)";

pub(crate) const VARIABLES: &str = "SHOW GLOBAL VARIABLES";
/// Lists the privileges of the session, including those of its active roles.
pub(crate) const OWN_GRANTS: &str = "SHOW GRANTS";
pub(crate) const ALL_DATABASES: &str = "SHOW DATABASES";
pub(crate) const LOADABLE_FUNCTIONS: &str = "SELECT name FROM mysql.func ORDER BY name";
/// Lists the spatial reference systems that MySQL does not come with. Fails on MySQL 5.7, which has none.
pub(crate) const CUSTOM_REFERENCE_SYSTEMS: &str = "SELECT SRS_ID FROM information_schema.ST_SPATIAL_REFERENCE_SYSTEMS \
    WHERE SRS_ID <> 0 AND NOT ORGANIZATION <=> 'EPSG' ORDER BY SRS_ID";
/// Fails on a server that is not on RDS. The value is NULL until a retention is set.
pub(crate) const RDS_RETENTION: &str =
    "SELECT value FROM mysql.rds_configuration WHERE name = 'binlog retention hours'";

/// The third and fourth columns are `binlog_do_db` and `binlog_ignore_db`.
pub(crate) fn binary_log_status(version: Version) -> &'static str {
    if version.has_binary_log_words() { "SHOW BINARY LOG STATUS" } else { "SHOW MASTER STATUS" }
}

/// Three statements, of which the second returns the server's uptime at a fixed time.
pub(crate) const FIXED_UPTIME: &str =
    "SET timestamp = 2147483647; SHOW GLOBAL STATUS WHERE Variable_name = 'Uptime'; SET timestamp = DEFAULT";
pub(crate) const BINARY_LOGS: &str = "SHOW BINARY LOGS";

/// Two statements: the server's UUID and transactions, and then its active binary log.
pub(crate) fn log_end(version: Version) -> String {
    format!("SELECT @@global.server_uuid, @@global.gtid_executed; {}", binary_log_status(version))
}

pub(crate) fn replica_status(version: Version) -> &'static str {
    if version.has_replica_words() { "SHOW REPLICA STATUS" } else { "SHOW SLAVE STATUS" }
}

/// Marks a session that only watches the source. The application may use the same account.
pub(crate) const MARK_SESSION: &str = "DO GET_LOCK(CONCAT('baton.import.', CONNECTION_ID()), 0)";

/// Three statements: the replication channels, whether anything else shows another writable server, and the number of
/// Galera nodes. `performance_schema` is empty if it is off, but only it shows every channel of Group Replication.
pub(crate) fn upstream(version: Version) -> String {
    format!(
        "{}; SELECT @@global.innodb_read_only OR EXISTS (SELECT 1 FROM \
         performance_schema.replication_connection_configuration WHERE HOST <> ''); \
         SHOW GLOBAL STATUS WHERE Variable_name = 'wsrep_cluster_size'",
        replica_status(version)
    )
}

/// Three statements: the users of the clients' sessions, and those with whose privileges routines and events run;
/// each account with whether it is locked, may write despite `read_only`, and is a mandatory role; and each
/// granted role with its grantee. Cloud SQL's own sessions are those of `root` on the server's machine.
pub(crate) fn privileged(version: Version) -> String {
    let (dynamic, mandatory, roles) = match version.series() {
        (5, 7) => ("0", "0", "SELECT 1 FROM DUAL WHERE 0"),
        _ => (
            "(User, Host) IN (SELECT USER, HOST FROM mysql.global_grants WHERE PRIV = 'CONNECTION_ADMIN')",
            "User <> '' AND LOCATE(CAST(User AS BINARY), CAST(@@global.mandatory_roles AS BINARY)) > 0",
            "SELECT FROM_USER, FROM_HOST, TO_USER, TO_HOST FROM mysql.role_edges",
        ),
    };
    let definer = "CAST(LEFT(DEFINER, CHAR_LENGTH(DEFINER) - LOCATE('@', REVERSE(DEFINER))) AS BINARY)";
    format!(
        "SELECT CAST(USER AS BINARY) FROM information_schema.PROCESSLIST WHERE COMMAND NOT LIKE 'Binlog Dump%' \
         AND NOT IS_USED_LOCK(CONCAT('baton.import.', ID)) <=> ID \
         AND NOT (USER = 'root' AND (SUBSTRING_INDEX(HOST, ':', 1) IN ('localhost', '127.0.0.1') OR HOST LIKE '::1:%') \
         AND EXISTS (SELECT 1 FROM mysql.user WHERE User = 'cloudsqlreplica')) \
         UNION SELECT {definer} FROM information_schema.ROUTINES WHERE SECURITY_TYPE = 'DEFINER' \
         AND ROUTINE_SCHEMA NOT IN ('mysql', 'sys') \
         UNION SELECT {definer} FROM information_schema.EVENTS WHERE STATUS = 'ENABLED' AND @@global.event_scheduler = 'ON'; \
         SELECT User, Host, account_locked = 'Y', Super_priv = 'Y' OR {dynamic}, {mandatory} FROM mysql.user; {roles}"
    )
}

/// Lists events as file, position, type, server ID, end position and description. The session must have
/// `NO_BACKSLASH_ESCAPES`.
pub(crate) fn events(file: &str, position: u64, limit: usize) -> String {
    format!("SHOW BINLOG EVENTS IN {} FROM {position} LIMIT {limit}", quote(file))
}
