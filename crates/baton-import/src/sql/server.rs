//! Statements that prepare a session and read the server's configuration.

use baton_core::model::version::Version;

/// Makes results independent of the server's configuration, and turns off their conversion to another character set.
/// Without `information_schema_stats_expiry = 0`, reading table sizes would write to the server's statistics cache.
/// `net_write_timeout` limits how long a query keeps its metadata lock after the link has broken.
pub(crate) const PREPARE: &str = "SET SESSION sql_mode = 'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES,NO_ENGINE_SUBSTITUTION', \
    character_set_results = binary, max_execution_time = 0, net_write_timeout = 120, net_read_timeout = 900, \
    sql_quote_show_create = 1, sql_auto_is_null = 0, lock_wait_timeout = 10 \
    /*!80003 , information_schema_stats_expiry = 0 */ /*!80017 , print_identified_with_as_hex = 1 */ \
    /*!80030 , show_gipk_in_create_table_and_information_schema = 1 */";

pub(crate) const IDENTITY: &str = "SELECT CONNECTION_ID(), @@global.server_uuid";

/// Three statements, so that the server reads the values in this order.
pub(crate) const STATE: &str = "SELECT @@global.read_only OR @@global.innodb_read_only, @@global.super_read_only; \
    SELECT @@global.gtid_owned; SELECT @@global.gtid_executed, @@global.gtid_purged";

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

pub(crate) fn replica_status(version: Version) -> &'static str {
    if version.has_replica_words() { "SHOW REPLICA STATUS" } else { "SHOW SLAVE STATUS" }
}
