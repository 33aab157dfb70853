//! Statements that inspect binary logs. They are the same for all server versions.

use super::quote;

/// Lists the binary logs, oldest first.
pub const LIST: &str = "SHOW BINARY LOGS";

/// Makes MariaDB send its own event types, including GTID events, to a binlog reader.
pub const MARIADB_READS_GTIDS: &str = "SET @mariadb_slave_capability = 4";

/// Builds the query for the first events of a binary log. One of them lists the GTIDs that were written before this
/// file.
#[must_use]
pub fn beginning(file: &str) -> String {
    format!("SHOW BINLOG EVENTS IN {} LIMIT 4", quote(file))
}

/// Builds the query for the event at `position` in a binary log. The query fails if no event starts there.
#[must_use]
pub fn at(file: &str, position: u64) -> String {
    format!("SHOW BINLOG EVENTS IN {} FROM {position} LIMIT 1", quote(file))
}
