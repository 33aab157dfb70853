//! Builds the SQL statements of probes, actions and instances in the syntax that each server version supports.
//!
//! Keeping the statements in this module gives quoting a single implementation, and lets snapshot tests show them for
//! each version. Any value that a server reported must go through [`quote`].
//!
//! # Example
//!
//! ```
//! use baton_mysql::dialect::{binlog, quote};
//!
//! assert_eq!(quote("it's"), "'it''s'");
//! assert_eq!(binlog::beginning("bin.000007"), "SHOW BINLOG EVENTS IN 'bin.000007' LIMIT 4");
//! ```

pub mod binlog;
pub mod binlog_sync;
pub mod canary;
pub mod change;
pub mod clone;
pub mod errant;
pub mod events;
pub mod instance;
pub(crate) mod own;
pub mod probe;
pub mod promotion;
pub mod quarantine;
pub mod semi_sync;
pub(crate) mod survey;
pub mod users;

use baton_core::model::version::{Flavor, Version};

/// Selects the server version and whether `performance_schema` is enabled. Works on every version.
pub const VERSION: &str = "SELECT @@version AS version, @@performance_schema AS performance_schema LIMIT 1";

/// Selects the start time of a MariaDB server process. `Uptime` counts to the start of the statement, so the result is
/// constant.
pub(crate) const STARTED: &str = "SELECT CAST(UNIX_TIMESTAMP() - VARIABLE_VALUE AS UNSIGNED) AS started \
    FROM information_schema.GLOBAL_STATUS WHERE VARIABLE_NAME = 'UPTIME'";
/// Shows `max_connections`, and the number of connections.
pub(crate) const CONNECTION_USE: [&str; 2] =
    ["SHOW GLOBAL VARIABLES LIKE 'max_connections'", "SHOW GLOBAL STATUS LIKE 'Threads_connected'"];
/// Selects the CA file that the server uses to verify certificates.
pub(crate) const SSL_CA: &str = "SELECT @@ssl_ca AS ssl_ca";
/// Stores the server's current time in the session, as the reference for statement deadlines. `SYSDATE` returns the
/// time at which the statement executes, not the time at which it arrived.
pub const MARK: &str = "SET @baton_mark = SYSDATE(6)";

/// Builds a deadline guard: a statement that fails if more than `remaining_ms` have passed on the server's clock since
/// [`MARK`]. The server then skips the remaining statements of the batch.
pub(crate) fn deadline_guard(remaining_ms: u64) -> String {
    format!(
        "SET @baton_late = IF(SYSDATE(6) < CAST(@baton_mark AS DATETIME(6)) + INTERVAL {} SECOND_MICROSECOND, 0, \
         (SELECT 1 UNION SELECT 2))",
        quote(&seconds(remaining_ms))
    )
}

/// MySQL error number with which [`deadline_guard`] fails ("Subquery returns more than 1 row").
pub(crate) const TOO_LATE: u16 = 1242;

/// Starts a read-only transaction.
pub(crate) const READ_ONLY_BEGIN: &str = "START TRANSACTION READ ONLY";
/// Ends the read-only transaction.
pub(crate) const READ_ONLY_END: &str = "ROLLBACK";

/// Sets every session variable that Baton's statements depend on, so that no global default or `init_connect` affects them.
pub fn prepare(version: Version) -> String {
    let limit = match version.flavor {
        Flavor::MariaDb => ", max_statement_time = 0",
        Flavor::MySql if version.has_max_execution_time() => ", max_execution_time = 5000",
        Flavor::MySql => "",
    };
    format!(
        "SET NAMES utf8mb4, SESSION sql_mode = 'NO_BACKSLASH_ESCAPES,NO_ENGINE_SUBSTITUTION', autocommit = 1, \
         completion_type = 'NO_CHAIN', lock_wait_timeout = 3, innodb_lock_wait_timeout = 2, time_zone = '+00:00', \
         wait_timeout = 3600, net_read_timeout = 30, net_write_timeout = 60, sql_select_limit = {unlimited}, \
         max_join_size = {unlimited}, sql_big_selects = 1, sql_safe_updates = 0, sql_buffer_result = 0{limit}; \
         SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ, READ WRITE; {MARK}",
        unlimited = u64::MAX
    )
}

/// Quotes a name as an SQL identifier.
pub fn identifier(name: &str) -> String {
    format!("`{}`", name.replace('\0', "").replace('`', "``"))
}

/// Quotes a user and a host as an SQL account name. It means the same in every `sql_mode`, so a message can print it.
pub fn account_name(user: &str, host: &str) -> String {
    [user, host].map(|part| if part.contains('\\') { identifier(part) } else { quote(part) }).join("@")
}

/// Returns the query for the admin address and port, which accept administrators when `max_connections` is reached.
/// `None` if the version has no admin port.
pub fn admin(version: Version) -> Option<&'static str> {
    match version.flavor {
        Flavor::MariaDb => Some("SELECT '*' AS address, @@extra_port AS port"),
        Flavor::MySql => version.has_admin_port().then_some("SELECT @@admin_address AS address, @@admin_port AS port"),
    }
}

/// Quotes a string literal. The session must use `NO_BACKSLASH_ESCAPES`, so that the single quote is the only special
/// character. NUL characters cannot be sent and are removed.
pub fn quote(text: &str) -> String {
    format!("'{}'", text.replace('\0', "").replace('\'', "''"))
}

/// Checks whether a user-defined query is read-only. The read-only transaction around the query already rejects data
/// changes. This check also rejects what a transaction does not prevent: changing settings, administrative statements,
/// named locks and writing files.
pub(crate) fn only_reads(query: &str) -> bool {
    let mut words = query.split(|c: char| !(c.is_ascii_alphanumeric() || c == '_')).filter(|word| !word.is_empty());
    let first = words.next().unwrap_or_default().to_ascii_uppercase();
    // A comment or other text before the first keyword could hide another statement.
    let plain_start = query.trim_start().get(..first.len()).is_some_and(|start| start.eq_ignore_ascii_case(&first));
    let reads = matches!(first.as_str(), "SELECT" | "SHOW" | "WITH" | "TABLE" | "VALUES");
    let changes = |word: &str| {
        let banned = ["INTO", "UPDATE", "DELETE", "GET_LOCK", "RELEASE_LOCK", "RELEASE_ALL_LOCKS"];
        banned.iter().any(|banned| word.eq_ignore_ascii_case(banned))
    };
    plain_start && reads && !words.any(changes)
}

/// Returns the keyword that the version uses: `REPLICA` or `SLAVE`.
fn replica(version: Version) -> &'static str {
    if version.has_replica_words() { "REPLICA" } else { "SLAVE" }
}

/// Formats milliseconds as fractional seconds.
fn seconds(ms: u64) -> String {
    format!("{}.{:03}", ms / 1000, ms % 1000)
}

fn switch(on: bool) -> &'static str {
    if on { "ON" } else { "OFF" }
}

/// Variable naming scheme of a server's semi-sync plugins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SemiSyncNaming {
    /// `rpl_semi_sync_source_*`, `rpl_semi_sync_replica_*`.
    SourceReplica,
    /// `rpl_semi_sync_master_*`, `rpl_semi_sync_slave_*`.
    MasterSlave,
}

impl SemiSyncNaming {
    fn source(self) -> &'static str {
        match self {
            Self::SourceReplica => "rpl_semi_sync_source",
            Self::MasterSlave => "rpl_semi_sync_master",
        }
    }

    /// Returns the suffix of the variable that sets how many semi-sync ACKs a commit waits for.
    fn wait_count(self) -> &'static str {
        match self {
            Self::SourceReplica => "wait_for_replica_count",
            Self::MasterSlave => "wait_for_slave_count",
        }
    }

    fn replica(self) -> &'static str {
        match self {
            Self::SourceReplica => "rpl_semi_sync_replica",
            Self::MasterSlave => "rpl_semi_sync_slave",
        }
    }
}

#[cfg(test)]
mod texts;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_queries_only_read() {
        for query in [
            "SELECT zone FROM meta.facts LIMIT 1",
            " select 1",
            "SHOW GLOBAL STATUS",
            "WITH t AS (SELECT 1) SELECT * FROM t",
            "SELECT (SELECT 1)",
        ] {
            assert!(only_reads(query), "{query}");
        }
        for query in [
            "",
            "SET GLOBAL read_only = 0",
            "/* SELECT */ SET GLOBAL read_only = 0",
            "/*!50000 SET */ GLOBAL read_only = 0",
            "SELECT 1 INTO OUTFILE '/tmp/x'",
            "select x from t for update",
            "KILL 1",
            "CALL p()",
            "SELECT GET_LOCK('baton.claim', 0)",
            "(SELECT 1)",
            "DO SLEEP(9)",
        ] {
            assert!(!only_reads(query), "{query}");
        }
    }

    #[test]
    fn quote_doubles_single_quotes_and_removes_nul() {
        assert_eq!(quote("a'b"), "'a''b'");
        assert_eq!(quote("a\\' OR 1=1 -- $(x)\n\0"), "'a\\'' OR 1=1 -- $(x)\n'");
    }
}
