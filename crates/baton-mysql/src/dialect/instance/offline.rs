//! Statements for the offline server, which has no network and no binary log. It opens the copy of the data when a
//! backup is taken, tested or restored.

use baton_core::model::gtid::GtidSet;

use crate::dialect::quote;

/// Prepares a session that accepts any existing rows and table definitions, and has no time limits.
pub const SESSION: &str = "SET SESSION max_execution_time = 0, sql_require_primary_key = 0, wait_timeout = 31536000, \
    sql_mode = 'NO_AUTO_VALUE_ON_ZERO,NO_BACKSLASH_ESCAPES,NO_ENGINE_SUBSTITUTION'";
/// Selects whether the redo log is `ON`.
pub const REDO_LOG: &str = "SHOW GLOBAL STATUS LIKE 'Innodb_redo_log_enabled'";

/// Base name of the relay logs of a replay.
pub const RELAY_LOG: &str = "relay-restore";

/// Starts a replication channel whose applier reads the relay logs of a replay. It has no receiver.
pub const REPLAY_START: &str = "CHANGE REPLICATION SOURCE TO SOURCE_HOST = 'localhost', RELAY_LOG_FILE = './relay-restore.000001', \
    RELAY_LOG_POS = 4 FOR CHANNEL 'restore'; START REPLICA SQL_THREAD FOR CHANNEL 'restore'";

/// Removes the replay's channel with its relay logs.
pub const REPLAY_STOP: &str = "STOP REPLICA FOR CHANNEL 'restore'; RESET REPLICA ALL FOR CHANNEL 'restore'";

/// Selects whether the applier runs, and whether it has nothing left to do.
pub const REPLAY_STATE: &str = "SELECT (SELECT SERVICE_STATE FROM performance_schema.replication_applier_status), \
    EXISTS (SELECT 1 FROM performance_schema.threads WHERE PROCESSLIST_STATE LIKE '%has read all relay log%') \
    AND NOT EXISTS (SELECT 1 FROM performance_schema.replication_applier_status_by_worker WHERE APPLYING_TRANSACTION <> '')";

/// Selects the applier's first error, and its transaction.
pub const REPLAY_ERROR: &str = "SELECT LAST_ERROR_NUMBER, LAST_ERROR_MESSAGE, APPLYING_TRANSACTION, LAST_ERROR_TIMESTAMP \
    FROM performance_schema.replication_applier_status_by_worker WHERE LAST_ERROR_NUMBER <> 0 UNION ALL \
    SELECT LAST_ERROR_NUMBER, LAST_ERROR_MESSAGE, PROCESSING_TRANSACTION, NOW(6) \
    FROM performance_schema.replication_applier_status_by_coordinator WHERE LAST_ERROR_NUMBER <> 0 ORDER BY 4 LIMIT 1";

/// Selects the schema, name and engine of each table that does not use InnoDB.
pub const OTHER_TABLES: &str = "SELECT TABLE_SCHEMA, TABLE_NAME, ENGINE FROM information_schema.TABLES \
    WHERE TABLE_TYPE = 'BASE TABLE' AND ENGINE IN ('MEMORY', 'BLACKHOLE', 'MyISAM', 'ARCHIVE', 'CSV') \
    AND TABLE_SCHEMA <> 'mysql' ORDER BY 1, 2";
/// Selects the schema and name of each InnoDB table.
pub const INNODB_TABLES: &str = "SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.TABLES \
    WHERE TABLE_TYPE = 'BASE TABLE' AND ENGINE = 'InnoDB'";
/// The views of `information_schema` that define objects, with the columns for the schema, the name and the definition.
/// BLACKHOLE counts as MEMORY, because a replay converts MEMORY tables to it.
const DEFINITIONS: [[&str; 3]; 7] = [
    ["TABLES", "TABLE_SCHEMA, TABLE_NAME", "REPLACE(ENGINE, 'BLACKHOLE', 'MEMORY')"],
    [
        "COLUMNS",
        "TABLE_SCHEMA, TABLE_NAME",
        "ORDINAL_POSITION, COLUMN_NAME, COLUMN_TYPE, IS_NULLABLE, COLLATION_NAME, HEX(COLUMN_DEFAULT)",
    ],
    ["STATISTICS", "TABLE_SCHEMA, TABLE_NAME", "INDEX_NAME, SEQ_IN_INDEX, COLUMN_NAME, NON_UNIQUE"],
    ["VIEWS", "TABLE_SCHEMA, TABLE_NAME", "VIEW_DEFINITION"],
    ["ROUTINES", "ROUTINE_SCHEMA, ROUTINE_NAME", "ROUTINE_DEFINITION"],
    ["TRIGGERS", "TRIGGER_SCHEMA, TRIGGER_NAME", "ACTION_STATEMENT"],
    ["EVENTS", "EVENT_SCHEMA, EVENT_NAME", "EVENT_DEFINITION"],
];

/// The first line of the server's `--init-file`.
pub const INIT_SESSION: &str = "SET SESSION autocommit = 1, transaction_read_only = 0;\n";
/// Selects the executed GTIDs.
pub const EXECUTED: &str = "SELECT @@global.gtid_executed";
/// Turns the redo log off. A crash then destroys the data directory.
pub const DISABLE_REDO_LOG: &str = "ALTER INSTANCE DISABLE INNODB REDO_LOG";
/// Turns the redo log on again.
pub const ENABLE_REDO_LOG: &str = "ALTER INSTANCE ENABLE INNODB REDO_LOG";
/// Lists the prepared XA transactions, with their IDs in hexadecimal.
pub const PREPARED: &str = "XA RECOVER CONVERT XID";

/// Builds the statement that records transactions as executed.
pub fn mark_executed(gtids: &GtidSet) -> String {
    format!("SET GLOBAL gtid_purged = {}", quote(&format!("+{gtids}")))
}

/// Builds the queries for the schema, the name and a checksum of the definition of every object.
pub fn definition_checksums() -> [String; DEFINITIONS.len()] {
    DEFINITIONS.map(|[view, name, definition]| {
        format!("SELECT {name}, SUM(CRC32(CONCAT_WS('|', {definition}))) FROM information_schema.{view} GROUP BY 1, 2")
    })
}

/// Builds `CHECK TABLE` for a quoted table name. The last value of the result is `OK` or an error.
pub fn check(table: &str) -> String {
    format!("CHECK TABLE {table}")
}

/// Builds `CHECKSUM TABLE` for a quoted table name. The last value of the result is the checksum.
pub fn checksum(table: &str) -> String {
    format!("CHECKSUM TABLE {table}")
}

/// Builds the statement that makes a table discard its rows and accept every change.
pub fn to_blackhole(table: &str) -> String {
    format!("ALTER TABLE {table} ENGINE = BLACKHOLE")
}
