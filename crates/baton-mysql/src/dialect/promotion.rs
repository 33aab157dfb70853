//! Statements that fence the old primary and promote the new one: `offline_mode`, `read_only`, the promotion lock, the
//! epoch row and the final unfence (`docs/design.md`, "Failing over", 6 and 7).

use super::{quote, seconds, switch};
use baton_core::{
    model::{
        id::{Epoch, ServerAddr},
        version::{Flavor, Version},
    },
    rules::{Rule, holds},
};

/// Builds `SET GLOBAL offline_mode`. Offline mode disconnects and rejects all clients except administrators. `None` if
/// the version has no offline mode.
pub fn offline(version: Version, on: bool) -> Option<String> {
    version.has_offline_mode().then(|| format!("SET GLOBAL offline_mode = {}", switch(on)))
}

/// Builds the statement that makes a server read-only. It sets `super_read_only`, which also applies to administrators,
/// or `read_only` on versions without that variable.
pub fn read_only(version: Version) -> String {
    let name = if version.has_super_read_only() { "super_read_only" } else { "read_only" };
    format!("SET GLOBAL {name} = ON")
}

/// Makes the server restart read-only. It needs `PERSIST_RO_VARIABLES_ADMIN`.
pub(crate) const PERSIST_READ_ONLY: &str = "SET PERSIST_ONLY super_read_only = ON";
/// The same for a read-only server, without that privilege. A server that has just become writable stays so.
pub(crate) const PERSIST_CURRENT_READ_ONLY: &str = "SET PERSIST super_read_only = @@global.read_only";
/// Lets the option file decide again whether the server restarts read-only.
pub(crate) const UNPERSIST_READ_ONLY: &str = "RESET PERSIST IF EXISTS super_read_only";

/// Counts the XA transactions that have begun since the server started.
pub(crate) const XA_STARTS: &str = "SHOW GLOBAL STATUS LIKE 'Com_xa_start'";
/// Lists the prepared transactions without a session, such as those from before the server's start.
pub(crate) const DETACHED_XA: &str =
    "SELECT trx_id FROM information_schema.INNODB_TRX WHERE trx_mysql_thread_id = 0 AND trx_rows_modified > 0";

/// Like [`read_only`], but lets no write in between. `super_read_only` takes the global read lock twice,
/// and administrators can commit in the gap, unless the session already holds that lock. The server completes the batch even
/// if the caller's deadline has passed.
pub(crate) fn read_only_at_once(version: Version) -> String {
    match version.has_super_read_only() {
        true => format!("FLUSH TABLES WITH READ LOCK; {}; UNLOCK TABLES", read_only(version)),
        false => read_only(version),
    }
}

/// Lists write statements that have been running for more than a second. Setting `read_only` waits for them, and blocks
/// all new writes while it waits. The threshold is 2 because `TIME` is the difference of two whole-second timestamps,
/// so a value of 1 can mean a millisecond.
const LONG_WRITES: &str = "SELECT ID AS id, TIME AS seconds, 0 AS idle FROM information_schema.PROCESSLIST \
    WHERE COMMAND IN ('Query', 'Execute') AND TIME >= 2 AND ID <> CONNECTION_ID() \
    AND INFO IS NOT NULL AND INFO NOT REGEXP '^[[:space:]]*([(]|/[*]|SELECT|SHOW|DO|SET|KILL|EXPLAIN|DESC)' \
    ORDER BY TIME DESC LIMIT 3";

/// Lists sessions that have held the global intention-exclusive metadata lock, which blocks setting `read_only`, for
/// more than a second. Running write statements and `LOCK TABLES` hold this lock. The server's own threads have no user
/// and are excluded.
const LOCKS: &str = "SELECT t.PROCESSLIST_ID AS id, t.PROCESSLIST_TIME AS seconds, t.PROCESSLIST_COMMAND = 'Sleep' AS idle \
    FROM performance_schema.metadata_locks l JOIN performance_schema.threads t ON t.THREAD_ID = l.OWNER_THREAD_ID \
    WHERE l.OBJECT_TYPE = 'GLOBAL' AND l.LOCK_TYPE = 'INTENTION_EXCLUSIVE' AND l.LOCK_STATUS = 'GRANTED' \
    AND t.PROCESSLIST_TIME >= 2 AND t.PROCESSLIST_ID <> CONNECTION_ID() AND t.PROCESSLIST_USER IS NOT NULL \
    ORDER BY seconds DESC LIMIT 3";

/// Lists the sessions that hold `LOCK TABLES baton.epoch READ`, as a dump of all databases can.
pub(crate) const EPOCH_LOCK_HOLDERS: &str = "SELECT t.PROCESSLIST_ID AS id \
    FROM performance_schema.metadata_locks l JOIN performance_schema.threads t ON t.THREAD_ID = l.OWNER_THREAD_ID \
    WHERE l.OBJECT_SCHEMA = 'baton' AND l.OBJECT_NAME = 'epoch' AND l.LOCK_TYPE = 'SHARED_READ_ONLY' \
    AND l.LOCK_STATUS = 'GRANTED'";

/// Lists transactions that have modified rows and have been open for at least 5 s. Making the server read-only would
/// roll them back. Shorter transactions are ignored, because clients have to retry those anyway.
///
/// `trx_started` is in the system time zone, regardless of the session's time zone. Prepared XA transactions whose
/// client has disconnected are not rolled back, and are excluded because they have no connection.
pub(crate) const UNCOMMITTED: &str = "SELECT trx_mysql_thread_id AS id, \
    TIMESTAMPDIFF(SECOND, trx_started, CONVERT_TZ(UTC_TIMESTAMP(), '+00:00', 'SYSTEM')) AS seconds \
    FROM information_schema.INNODB_TRX WHERE trx_rows_modified > 0 AND trx_mysql_thread_id > 0 \
    HAVING seconds >= 5 ORDER BY seconds DESC LIMIT 3";

/// Returns the query for the sessions that would block setting `read_only`, longest-running first.
pub fn holders(version: Version, performance_schema: bool) -> &'static str {
    if performance_schema && version.shows_locks() { LOCKS } else { LONG_WRITES }
}

/// Lowers the session's lock wait timeout to the minimum of one second.
pub(crate) const LOCK_WAIT_SHORT: &str = "SET SESSION lock_wait_timeout = 1";

/// Restores the lock wait timeout that all of Baton's sessions use.
pub(crate) const LOCK_WAIT_USUAL: &str = "SET SESSION lock_wait_timeout = 3";

/// Returns the statement that lets only administrators write: `read_only` on, `super_read_only` off.
pub(crate) fn administrators_only(version: Version) -> &'static str {
    if version.has_super_read_only() {
        "SET GLOBAL read_only = ON, GLOBAL super_read_only = OFF"
    } else {
        "SET GLOBAL read_only = ON"
    }
}

/// Stores the server's current time in the session, as the reference for the promotion or clone deadline. `SYSDATE`
/// returns the time at which the statement executes, not the time at which it arrived.
pub const MARK_NOW: &str = "SET @baton_now = SYSDATE(6)";

/// Builds the statement that stores the deadline for [`unfence`] in the session: `valid_ms` after [`MARK_NOW`].
pub fn set_deadline(valid_ms: u64) -> String {
    format!(
        "SET @baton_deadline = CAST(@baton_now AS DATETIME(6)) + INTERVAL {} SECOND_MICROSECOND",
        quote(&seconds(valid_ms))
    )
}

/// Builds the one statement that makes a promoted server writable.
///
/// The server compares its own clock with the deadline stored in the same session. If the deadline is missing or has
/// passed, the server stays read-only. An operator that was paused therefore cannot promote a server late (M8).
pub fn unfence(version: Version) -> String {
    let in_time =
        if holds(Rule::ServerDeadline) { "SYSDATE(6) < CAST(@baton_deadline AS DATETIME(6))" } else { "TRUE" };
    if version.flavor == Flavor::MariaDb {
        // MariaDB 12.0.1 and newer accept only words such as 'OFF' here. Older versions accept words too, but report
        // the value as a number.
        let writable = "CONCAT(@@global.read_only) IN ('0', 'OFF')";
        return format!("SET GLOBAL read_only = IF({in_time} OR {writable}, 'OFF', 'ON')");
    }
    let set = |name: &&str| format!("GLOBAL {name} = IF({in_time}, 0, @@global.{name})");
    let names: &[&str] = if version.has_offline_mode() { &["offline_mode", "read_only"] } else { &["read_only"] };
    format!("SET {}", names.iter().map(set).collect::<Vec<_>>().join(", "))
}

/// Builds the statement that tags a session with an epoch, so that [`epoch_sessions`] finds it.
pub fn mark(epoch: Epoch) -> String {
    format!("SET @baton_epoch = {epoch}")
}

/// Returns the query that lists the other sessions that are tagged with an epoch.
///
/// On MySQL 5.7 and newer the tag is the user variable `@baton_epoch`, and running this query tags an untagged session
/// with epoch 0. Standby sessions for actions run it when they are created, so that a promotion kills them too.
/// Otherwise a statement sent on such a session while the server was unreachable could arrive after the promotion.
///
/// MySQL 5.6 and MariaDB offer only the connection attribute `program_name`. That attribute is lost on TLS connections,
/// because the driver announces it too late.
pub fn epoch_sessions(version: Version) -> &'static str {
    if version.has_replication_tables() {
        "SELECT t.PROCESSLIST_ID AS id, v.VARIABLE_VALUE AS epoch FROM performance_schema.user_variables_by_thread v \
         JOIN performance_schema.threads t ON t.THREAD_ID = v.THREAD_ID \
         WHERE v.VARIABLE_NAME = 'baton_epoch' AND t.PROCESSLIST_ID <> CONNECTION_ID(); \
         SET @baton_epoch = IFNULL(@baton_epoch, 0)"
    } else {
        "SELECT PROCESSLIST_ID AS id, SUBSTRING_INDEX(ATTR_VALUE, '=', -1) AS epoch \
         FROM performance_schema.session_connect_attrs \
         WHERE ATTR_NAME = 'program_name' AND ATTR_VALUE LIKE 'baton/epoch=%' AND PROCESSLIST_ID <> CONNECTION_ID()"
    }
}

/// Takes the promotion lock, and returns 1 on success. It waits up to a second for a killed session to release the
/// lock.
pub const LOCK: &str = "SELECT GET_LOCK('baton.claim', 1) AS locked";

/// Releases the promotion lock.
pub const UNLOCK: &str = "DO RELEASE_LOCK('baton.claim')";

/// Selects the connection ID of the promotion lock's holder (`id`) and that of the current session (`me`).
pub(crate) const LOCK_HOLDER: &str = "SELECT IS_USED_LOCK('baton.claim') AS id, CONNECTION_ID() AS me";

/// Returns 1 if the table `baton.epoch` exists.
pub const EPOCH_TABLE: &str =
    "SELECT COUNT(*) AS answer FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'baton' AND TABLE_NAME = 'epoch'";

/// Takes the lock that lets only one session create the epoch table. Returns 1 on success.
pub(crate) const EPOCH_TABLE_LOCK: &str = "SELECT GET_LOCK('baton.epochs', 0) AS answer";

/// Selects the highest epoch stored on the server.
pub const EPOCH_NEWEST: &str = "SELECT MAX(epoch) AS answer FROM baton.epoch";

/// Creates Baton's schema. The statement is written to the binary log even if the schema exists.
pub(crate) const CREATE_SCHEMA: &str = "CREATE DATABASE IF NOT EXISTS baton";

/// Creates the epoch table.
///
/// `binlog-do-db` and `replicate-do-db` filter a statement by the session's default schema, and pass it if there is
/// none. With `USE`, they filter `CREATE TABLE` like `CREATE DATABASE`, so a replica gets both statements or neither.
pub fn create_epoch_table() -> [&'static str; 2] {
    [
        CREATE_SCHEMA,
        "USE baton; CREATE TABLE IF NOT EXISTS baton.epoch (epoch BIGINT UNSIGNED NOT NULL PRIMARY KEY, \
         server_uuid VARCHAR(64) NOT NULL, old_primary VARCHAR(300) NOT NULL, written_at DATETIME NOT NULL) ENGINE = InnoDB",
    ]
}

/// Builds the `INSERT` of the epoch row. `server` is the UUID of the new primary.
pub fn epoch_write(epoch: Epoch, server: &str, old_primary: Option<&ServerAddr>) -> String {
    let old = old_primary.map(ToString::to_string).unwrap_or_default();
    format!(
        "USE baton; INSERT INTO baton.epoch (epoch, server_uuid, old_primary, written_at) VALUES ({epoch}, {}, {}, UTC_TIMESTAMP())",
        quote(server),
        quote(&old)
    )
}

/// Builds the `KILL` statement for a connection.
pub fn kill(id: u64) -> String {
    format!("KILL {id}")
}
