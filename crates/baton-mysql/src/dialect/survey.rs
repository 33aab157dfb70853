//! Statements that read a server's configuration, and that manage the owner lock, the named lock that marks a server as
//! belonging to one `MysqlCluster`.

use super::quote;
use baton_core::model::version::{Flavor, Version};

/// Reads the global variables for TLS, the event scheduler, skipped errors and replication filters. A server omits
/// those that it does not have.
pub(crate) const VARIABLES: &str = "SHOW GLOBAL VARIABLES \
    WHERE Variable_name IN ('have_ssl', 'require_secure_transport', 'event_scheduler', 'replica_skip_errors', \
    'slave_skip_errors', 'replica_exec_mode', 'slave_exec_mode') OR Variable_name LIKE 'replicate_%'";

/// Expiry of the server's certificate, which is empty without one. MySQL 8.4 removed `have_ssl`.
pub(crate) const CERTIFICATE: &str = "SHOW GLOBAL STATUS LIKE 'Ssl_server_not_after'";

/// Server-wide replication filters of MySQL 8.0 and newer.
pub(crate) const GLOBAL_FILTERS: &str =
    "SELECT FILTER_NAME, FILTER_RULE FROM performance_schema.replication_applier_global_filters";

/// Channel options that `SHOW REPLICA STATUS` does not show. The columns differ by version.
pub(crate) const CHANNEL_OPTIONS: &str = "SELECT * FROM performance_schema.replication_connection_configuration \
    JOIN performance_schema.replication_applier_configuration USING (CHANNEL_NAME)";

/// Selects the stored replication account of each channel. The password is selected only on an encrypted connection.
pub(crate) fn stored_accounts(version: Version, encrypted: bool) -> String {
    let channel = if version.has_channels() { "Channel_name" } else { "''" };
    let password = if encrypted { "User_password" } else { "NULL" };
    format!("SELECT {channel} AS channel, User_name AS user, {password} AS password FROM mysql.slave_master_info")
}

/// Shows the definition of the session's own account, which needs no privilege.
pub(crate) const OWN_DEFINITION: &str = "SHOW CREATE USER CURRENT_USER()";

/// Selects the accounts with `REPLICATION SLAVE`. `age` is the age of the password in seconds, and `lifetime` its limit
/// in days. The password hash does not leave the server. `None` for MySQL 5.6, which does not record the age.
pub(crate) fn replication_accounts(version: Version) -> Option<&'static str> {
    match version.flavor {
        // MariaDB marks a password as expired by a change time of 0. The bit of `access` is `REPLICATION SLAVE`.
        Flavor::MariaDb => Some(
            "SELECT User AS user, CRC32(CONCAT_WS(',', HEX(Host), HEX(JSON_VALUE(Priv, '$.plugin')), \
             HEX(JSON_VALUE(Priv, '$.authentication_string')))) % 65536 AS checksum, \
             JSON_VALUE(Priv, '$.account_locked') AS locked, \
             JSON_VALUE(Priv, '$.password_last_changed') = 0 AS expired, JSON_VALUE(Priv, '$.ssl_type') > 0 AS tls, \
             IF(JSON_VALUE(Priv, '$.password_lifetime') >= 0, JSON_VALUE(Priv, '$.password_lifetime'), \
             @@default_password_lifetime) AS lifetime, \
             UNIX_TIMESTAMP() - CAST(JSON_VALUE(Priv, '$.password_last_changed') AS SIGNED) AS age \
             FROM mysql.global_priv WHERE CAST(JSON_VALUE(Priv, '$.access') AS UNSIGNED) & 524288 LIMIT 64",
        ),
        Flavor::MySql if version.mysql_since((5, 7, 6)) => Some(
            "SELECT User AS user, CRC32(CONCAT_WS(',', HEX(Host), HEX(plugin), HEX(authentication_string))) % 65536 \
             AS checksum, account_locked = 'Y' AS locked, password_expired = 'Y' AS expired, ssl_type <> '' AS tls, \
             IFNULL(password_lifetime, @@default_password_lifetime) AS lifetime, \
             UNIX_TIMESTAMP() - UNIX_TIMESTAMP(password_last_changed) AS age \
             FROM mysql.user WHERE Repl_slave_priv = 'Y' LIMIT 64",
        ),
        Flavor::MySql => None,
    }
}

/// Selects the accounts and roles that `read_only` does not stop. It omits Baton's user, locked accounts, and the local
/// accounts that an installation creates. `None` if the version has `super_read_only`.
pub(crate) fn administrators(version: Version) -> Option<String> {
    let accounts = match version.flavor {
        _ if version.has_super_read_only() => return None,
        Flavor::MySql => "mysql.user WHERE Super_priv = 'Y'",
        // The bits of `access` are `READ_ONLY ADMIN`, and `SUPER`, which implies it if it was granted before 10.11.
        Flavor::MariaDb => {
            "mysql.global_priv WHERE CAST(JSON_VALUE(Priv, '$.access') AS UNSIGNED) \
             & IF(JSON_VALUE(Priv, '$.version_id') >= 101100, 8589934592, 8589967360) \
             AND JSON_CONTAINS(Priv, 'true', '$.account_locked') IS NOT TRUE"
        }
    };
    Some(format!(
        "SELECT CONCAT(QUOTE(User), IF(Host = '', '', CONCAT('@', QUOTE(Host)))) AS account FROM {accounts} \
         AND User <> SUBSTRING_INDEX(CURRENT_USER(), '@', 1) AND NOT (User IN ('root', 'mysql', 'debian-sys-maint') \
         AND Host IN ('localhost', '127.0.0.1', '::1', LOWER(@@hostname))) ORDER BY 1 LIMIT 10"
    ))
}

/// Shows `binlog-do-db` and `binlog-ignore-db`. It waits while a commit writes the binary log.
pub(crate) fn binlog_filters(version: Version) -> &'static str {
    if version.has_binary_log_words() { "SHOW BINARY LOG STATUS" } else { "SHOW MASTER STATUS" }
}

/// Selects the size of the binary log's current file, which the running process has written from its start. Unlike
/// [`binlog_filters`], it never waits for a commit. With very many files it gives up before the session times out.
pub(crate) const BINLOG_SIZE: &str = "SELECT /*+ MAX_EXECUTION_TIME(300) */ SUM_NUMBER_OF_BYTES_WRITE AS size \
    FROM performance_schema.file_summary_by_instance \
    WHERE EVENT_NAME = 'wait/io/file/sql/binlog' ORDER BY LENGTH(FILE_NAME) DESC, FILE_NAME DESC LIMIT 1";

/// Selects the current number of connections, then `max_connections`.
pub(crate) const CONNECTIONS: &str = "SHOW GLOBAL STATUS LIKE 'Threads_connected'; SELECT @@max_connections AS Value";

/// Shortens the idle timeout, so that the server releases the owner lock soon after the operator hangs or loses its
/// network.
pub(crate) const SHORT_IDLE: &str = "SET SESSION wait_timeout = 30";

/// Returns the quoted name of the lock that identifies an owner (its signature). A named lock cannot be shared or carry
/// a value, so the owner holds two locks in one session: `baton.owner` and the signature.
fn signature(owner: &str) -> String {
    quote(&format!("baton.owner.{owner}"))
}

/// Selects the connections that hold the owner lock (`holder`) and the signature of `owner` (`ours`).
pub(crate) fn owner_lock(owner: &str) -> String {
    format!("SELECT IS_USED_LOCK('baton.owner') AS holder, IS_USED_LOCK({}) AS ours", signature(owner))
}

/// Takes the owner lock without waiting. The answer is 1 on success; otherwise neither lock is held.
pub(crate) fn take_owner_lock(owner: &str) -> String {
    let signature = signature(owner);
    format!(
        "SELECT IF(GET_LOCK({signature}, 0), IF(GET_LOCK('baton.owner', 0), 1, RELEASE_LOCK({signature}) - 1), 0) AS answer"
    )
}

/// Releases the owner lock, and then the lock that identifies its owner (the signature).
pub(crate) fn release_owner_lock(owner: &str) -> String {
    format!("DO RELEASE_LOCK('baton.owner'), RELEASE_LOCK({})", signature(owner))
}
