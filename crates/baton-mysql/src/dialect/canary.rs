//! Statements of the write canary, a periodic test commit on the primary.

/// Takes the canary's lock. Returns 1 on success.
pub const LOCK: &str = "SELECT GET_LOCK('baton.canary', 0) AS answer";

/// Returns 1 if the canary table exists. This is checked first, because `CREATE TABLE IF NOT EXISTS` is written to the
/// binary log even if the table exists.
pub const TABLE: &str = "SELECT COUNT(*) AS answer FROM information_schema.TABLES \
    WHERE TABLE_SCHEMA = 'baton' AND TABLE_NAME = 'canary'";

/// Creates the canary table. See [`create_epoch_table`](super::promotion::create_epoch_table) for the reason for `USE`.
pub(crate) const MAKE: [&str; 2] = [
    "CREATE DATABASE IF NOT EXISTS baton",
    "USE baton; CREATE TABLE IF NOT EXISTS baton.canary (id TINYINT UNSIGNED NOT NULL PRIMARY KEY, \
     beat BIGINT UNSIGNED NOT NULL) ENGINE = InnoDB",
];

/// Returns 1 if `read_only` is off. MariaDB 12.0.1 and newer report the variable as a word, and every word except `OFF`
/// means read-only.
pub const WRITABLE: &str = "SELECT CONCAT(@@global.read_only) IN ('0', 'OFF') AS answer";

/// The canary's write, which increments a counter.
pub const WRITE: &str =
    "USE baton; INSERT INTO baton.canary (id, beat) VALUES (1, 1) ON DUPLICATE KEY UPDATE beat = beat + 1";

/// The start of the canary's write in the process list.
pub(crate) const WRITE_START: &str = "INSERT INTO baton.canary ";

/// Time after which a canary write that has not reached its commit is stuck. A wait for a row lock ends earlier, because
/// Baton's sessions have an `innodb_lock_wait_timeout` of 2 s.
pub(crate) const STUCK_SECONDS: u64 = 5;
