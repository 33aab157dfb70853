//! The texts that begin and end a reign: fence, claim, epoch, unfence (safety.md, "Failing over", 6
//! and 7).

use super::{quote, seconds, switch};
use baton_core::{
    id::{Epoch, ServerAddr},
    rules::{Rule, holds},
    version::{Flavor, Version},
};

/// Refuses all clients but administrators; `None` where a server cannot.
#[must_use]
pub fn offline(version: Version, on: bool) -> Option<String> {
    version.has_offline_mode().then(|| format!("SET GLOBAL offline_mode = {}", switch(on)))
}

/// Refuses writes, of administrators too where a server can.
#[must_use]
pub fn read_only(version: Version) -> String {
    let name = if version.has_super_read_only() { "super_read_only" } else { "read_only" };
    format!("SET GLOBAL {name} = ON")
}

/// Statements that have been changing something for more than a second: refusing writes waits for them, and meanwhile
/// nobody else can begin to write. `TIME` is the difference of two whole seconds: 1 may be a millisecond.
const LONG_WRITES: &str = "SELECT ID AS id, TIME AS seconds, 0 AS idle FROM information_schema.PROCESSLIST \
    WHERE COMMAND IN ('Query', 'Execute') AND TIME >= 2 AND ID <> CONNECTION_ID() \
    AND INFO IS NOT NULL AND INFO NOT REGEXP '^[[:space:]]*([(]|/[*]|SELECT|SHOW|DO|SET|KILL|EXPLAIN|DESC)' \
    ORDER BY TIME DESC LIMIT 3";

/// The lock for which refusing writes waits, as the server shows it: whoever writes has it, and whoever said `LOCK TABLES`.
/// Threads of the server itself have no user.
const LOCKS: &str = "SELECT t.PROCESSLIST_ID AS id, t.PROCESSLIST_TIME AS seconds, t.PROCESSLIST_COMMAND = 'Sleep' AS idle \
    FROM performance_schema.metadata_locks l JOIN performance_schema.threads t ON t.THREAD_ID = l.OWNER_THREAD_ID \
    WHERE l.OBJECT_TYPE = 'GLOBAL' AND l.LOCK_TYPE = 'INTENTION_EXCLUSIVE' AND l.LOCK_STATUS = 'GRANTED' \
    AND t.PROCESSLIST_TIME >= 2 AND t.PROCESSLIST_ID <> CONNECTION_ID() AND t.PROCESSLIST_USER IS NOT NULL \
    ORDER BY seconds DESC LIMIT 3";

/// Transactions that would be rolled back: they have changed something and are still open. Clients have to try short ones
/// again anyway. `trx_started` is in the time zone of the machine, whatever that of the session. What was prepared by a
/// client that is gone (XA) has no connection, and stays.
pub const UNCOMMITTED: &str = "SELECT trx_mysql_thread_id AS id, \
    TIMESTAMPDIFF(SECOND, trx_started, CONVERT_TZ(UTC_TIMESTAMP(), '+00:00', 'SYSTEM')) AS seconds \
    FROM information_schema.INNODB_TRX WHERE trx_rows_modified > 0 AND trx_mysql_thread_id > 0 \
    HAVING seconds >= 5 ORDER BY seconds DESC LIMIT 3";

/// Who would hold up a server that is to refuse writes, the longest first.
#[must_use]
pub fn holders(version: Version, performance_schema: bool) -> &'static str {
    if performance_schema && version.shows_locks() { LOCKS } else { LONG_WRITES }
}

/// Gives up on a lock after a second, the least there is.
pub const LOCK_WAIT_SHORT: &str = "SET SESSION lock_wait_timeout = 1";

/// Waits for locks as every session of Baton does.
pub const LOCK_WAIT_USUAL: &str = "SET SESSION lock_wait_timeout = 3";

/// Lets administrators write and nobody else.
#[must_use]
pub fn administrators_only(version: Version) -> &'static str {
    if version.has_super_read_only() {
        "SET GLOBAL read_only = ON, GLOBAL super_read_only = OFF"
    } else {
        "SET GLOBAL read_only = ON"
    }
}

/// Remembers the server's clock in the session, when the statement runs and not when it arrived.
pub const MARK_NOW: &str = "SET @baton_now = SYSDATE(6)";

/// Notes until when, counted from [`MARK_NOW`], [`unfence`] may take effect.
#[must_use]
pub fn note_deadline(valid_ms: u64) -> String {
    format!(
        "SET @baton_deadline = CAST(@baton_now AS DATETIME(6)) + INTERVAL {} SECOND_MICROSECOND",
        quote(&seconds(valid_ms))
    )
}

/// The one statement that lets clients write. The server compares its clock with the deadline that
/// this very session noted; without one, or too late, everything stays as it is (M8).
#[must_use]
pub fn unfence(version: Version) -> String {
    let in_time =
        if holds(Rule::ServerDeadline) { "SYSDATE(6) < CAST(@baton_deadline AS DATETIME(6))" } else { "TRUE" };
    if version.flavor == Flavor::MariaDb {
        // Since 12.0.1 it takes words alone; those before take them too, and answer with numbers.
        let open = "CONCAT(@@global.read_only) IN ('0', 'OFF')";
        return format!("SET GLOBAL read_only = IF({in_time} OR {open}, 'OFF', 'ON')");
    }
    let set = |name: &&str| format!("GLOBAL {name} = IF({in_time}, 0, @@global.{name})");
    let names: &[&str] = if version.has_offline_mode() { &["offline_mode", "read_only"] } else { &["read_only"] };
    format!("SET {}", names.iter().map(set).collect::<Vec<_>>().join(", "))
}

/// Marks a session as one of a reign, for [`claimants`].
#[must_use]
pub fn mark(epoch: Epoch) -> String {
    format!("SET @baton_epoch = {epoch}")
}

/// Other sessions of some reign, and those that asked this before, as all do that are kept ready for actions: what one
/// of them said while the server was out of reach would arrive there later. What a client says about itself when it
/// connects, which is all that there is before 5.7 and in MariaDB, is lost with TLS: the driver announces it too late.
#[must_use]
pub fn claimants(version: Version) -> &'static str {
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

/// Takes the server's claim lock, waiting up to a second for a session that was ended; 1: taken.
pub const LOCK: &str = "SELECT GET_LOCK('baton.claim', 1) AS locked";

/// Gives the claim lock back.
pub const UNLOCK: &str = "DO RELEASE_LOCK('baton.claim')";

/// Who holds the claim lock, and who asks.
pub const LOCK_HOLDER: &str = "SELECT IS_USED_LOCK('baton.claim') AS id, CONNECTION_ID() AS me";

/// Whether there is a table of epochs.
pub const EPOCH_TABLE: &str =
    "SELECT COUNT(*) AS answer FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'baton' AND TABLE_NAME = 'epoch'";

/// Lets one session at a time make the table; 1: this one may.
pub const EPOCH_TABLE_LOCK: &str = "SELECT GET_LOCK('baton.epochs', 0) AS answer";

/// The newest epoch written.
pub const EPOCH_NEWEST: &str = "SELECT MAX(epoch) AS answer FROM baton.epoch";

/// Creates the epoch table.
///
/// `binlog-do-db` and `replicate-do-db` judge a statement by the session's default schema, and let one without a default schema
/// through. `USE` makes them treat the table as they treat `CREATE DATABASE`: replicas get both or neither.
#[must_use]
pub fn epoch_table_make() -> [&'static str; 2] {
    [
        "CREATE DATABASE IF NOT EXISTS baton",
        "USE baton; CREATE TABLE IF NOT EXISTS baton.epoch (epoch BIGINT UNSIGNED NOT NULL PRIMARY KEY, \
         server_uuid VARCHAR(64) NOT NULL, old_primary VARCHAR(300) NOT NULL, written_at DATETIME NOT NULL) ENGINE = InnoDB",
    ]
}

/// Writes the epoch of a reign; `server` is its primary's UUID.
#[must_use]
pub fn epoch_write(epoch: Epoch, server: &str, old_primary: Option<&ServerAddr>) -> String {
    let old = old_primary.map(ToString::to_string).unwrap_or_default();
    format!(
        "USE baton; INSERT INTO baton.epoch (epoch, server_uuid, old_primary, written_at) VALUES ({epoch}, {}, {}, UTC_TIMESTAMP())",
        quote(server),
        quote(&old)
    )
}

/// Ends a connection.
#[must_use]
pub fn kill(id: u64) -> String {
    format!("KILL {id}")
}
