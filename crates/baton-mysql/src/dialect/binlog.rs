//! Statements that inspect binary logs. They are the same for all server versions.

use super::quote;

/// Lists the binary logs, oldest first.
pub const LIST: &str = "SHOW BINARY LOGS";

/// Makes MariaDB send its own event types, including GTID events, to a binlog reader.
pub(crate) const MARIADB_READS_GTIDS: &str = "SET @mariadb_slave_capability = 4";

/// Builds the query for the first events of a binary log. One of them lists the GTIDs that were written before this
/// file.
pub fn beginning(file: &str) -> String {
    format!("SHOW BINLOG EVENTS IN {} LIMIT 4", quote(file))
}

/// Builds the query for the event at `position` in a binary log. The query fails if no event starts there.
pub fn at(file: &str, position: u64) -> String {
    format!("SHOW BINLOG EVENTS IN {} FROM {position} LIMIT 1", quote(file))
}

/// Reads the server's clock, then its GTID sets, and then its role. The order matters: a fenced primary releases the
/// commits that wait for an ACK, so the set holds only confirmed transactions if the server is writable afterwards.
pub(crate) const POSITION: &str = "SET time_zone = '+00:00'; \
    SELECT CAST(UNIX_TIMESTAMP(NOW(6)) * 1000000 AS UNSIGNED) AS now_us; \
    SELECT @@global.gtid_executed AS executed, @@global.gtid_purged AS purged, @@global.gtid_mode AS gtid_mode; \
    SELECT @@global.read_only OR @@global.offline_mode AS fenced";

/// Prepares a session for following the binary log. The reader accepts checksums, and may pause for an hour. It gets a
/// heartbeat every 10 s, without which the server would not notice that an idle reader is gone.
pub(crate) const FOLLOWER: &str = "SET @source_binlog_checksum = 'ALL', @master_binlog_checksum = 'ALL', \
    @source_heartbeat_period = 10000000000, @master_heartbeat_period = 10000000000, SESSION net_write_timeout = 3600";
