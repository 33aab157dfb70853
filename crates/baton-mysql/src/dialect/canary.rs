//! The texts of the write canary.

/// Takes the canary's lock; 1: taken.
pub const LOCK: &str = "SELECT GET_LOCK('baton.canary', 0) AS answer";

/// Whether there is a table; making one that exists would be logged.
pub const TABLE: &str = "SELECT COUNT(*) AS answer FROM information_schema.TABLES \
    WHERE TABLE_SCHEMA = 'baton' AND TABLE_NAME = 'canary'";

/// Creates the table. See [`epoch_table_make`](super::reign::epoch_table_make) for the `USE`.
pub const MAKE: [&str; 2] = [
    "CREATE DATABASE IF NOT EXISTS baton",
    "USE baton; CREATE TABLE IF NOT EXISTS baton.canary (id TINYINT UNSIGNED NOT NULL PRIMARY KEY, \
     beat BIGINT UNSIGNED NOT NULL) ENGINE = InnoDB",
];

/// Whether ordinary clients may write; 1: they may. Since 12.0.1 MariaDB answers with words, and all but one refuse it.
pub const WRITABLE: &str = "SELECT CONCAT(@@global.read_only) IN ('0', 'OFF') AS answer";

/// What is committed.
pub const WRITE: &str =
    "USE baton; INSERT INTO baton.canary (id, beat) VALUES (1, 1) ON DUPLICATE KEY UPDATE beat = beat + 1";
