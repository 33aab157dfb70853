//! Statements that prepare the local server, and create objects and accounts on it.

use baton_core::model::version::Version;
use baton_mysql::dialect::identifier;

use super::{account, join, literal, qualified};
use crate::{
    accounts::AccountName,
    catalog::{Context, Table, TableName},
};

/// A crash while the redo log is off makes the data directory unusable. An interrupted copy is discarded anyway.
pub(crate) const DISABLE_REDO_LOG: &str = "ALTER INSTANCE DISABLE INNODB REDO_LOG";
/// Also writes all changed pages to disk.
pub(crate) const ENABLE_REDO_LOG: &str = "ALTER INSTANCE ENABLE INNODB REDO_LOG";
pub(crate) const SETTINGS: &str = "SELECT @@global.local_infile, @@global.max_allowed_packet, \
    @@global.lower_case_table_names, @@global.event_scheduler";
pub(crate) const ALLOW_PARTIAL_REVOKES: &str = "SET GLOBAL partial_revokes = ON";
pub(crate) const PRIVILEGES: &str = "SHOW PRIVILEGES";
/// The second column is the error number.
pub(crate) const FIRST_WARNING: &str = "SHOW WARNINGS LIMIT 1";

/// Makes the session accept whatever the source has stored, and create exactly what a definition states. In a
/// definition from MySQL 5.7, `utf8mb4` without a collation means `utf8mb4_general_ci`.
pub(crate) fn prepare(source: Version) -> String {
    let collation = if source.series() == (5, 7) { "utf8mb4_general_ci" } else { "utf8mb4_0900_ai_ci" };
    format!(
        "SET SESSION sql_log_bin = 0, foreign_key_checks = 0, unique_checks = 0, innodb_strict_mode = 0, sql_notes = 0, \
         explicit_defaults_for_timestamp = 1, sql_require_primary_key = 0, lock_wait_timeout = 600, \
         innodb_lock_wait_timeout = 600, default_collation_for_utf8mb4 = {collation} \
         /*!80030 , sql_generate_invisible_primary_key = 0 */ /*!80400 , restrict_fk_on_non_standard_key = 0 */"
    )
}

pub(crate) fn use_database(name: &str) -> String {
    format!("USE {}", identifier(name))
}

pub(crate) fn set_database_collation(name: &str, collation: &str) -> String {
    format!("ALTER DATABASE {} COLLATE {}", identifier(name), literal(collation))
}

/// Sets the variables that MySQL stores with a view or a stored program.
pub(crate) fn enter(context: &Context) -> String {
    format!(
        "SET SESSION sql_mode = {}, time_zone = {}, character_set_client = {}, collation_connection = {}",
        literal(&context.sql_mode),
        literal(&context.time_zone),
        literal(&context.charset),
        literal(&context.collation)
    )
}

/// Sets the session's clock to 1970. MySQL would otherwise drop a new event that is already due.
pub(crate) const STOP_CLOCK: &str = "SET SESSION timestamp = 172800";
/// Undoes [`enter`] and [`STOP_CLOCK`], together with [`super::server::PREPARE`].
pub(crate) const LEAVE: &str = "SET NAMES utf8mb4, SESSION time_zone = '+00:00', timestamp = DEFAULT";

/// Creates an account that stays unusable until it gets a new password, even if it is unlocked.
pub(crate) fn create_locked_user(name: &AccountName) -> String {
    format!("CREATE USER {} IDENTIFIED WITH caching_sha2_password BY RANDOM PASSWORD ACCOUNT LOCK", account(name))
}

pub(crate) fn set_default_roles(name: &AccountName, roles: &[&AccountName]) -> String {
    format!("ALTER USER {} DEFAULT ROLE {}", account(name), join(roles.iter().map(|role| account(role))))
}

pub(crate) fn lock_user(name: &AccountName) -> String {
    format!("ALTER USER {} ACCOUNT LOCK", account(name))
}

/// Grants the privileges in two values of MySQL's grant tables: those on the column, and those on its whole table.
/// Each gets its own statement, because MySQL keeps the privileges of a dropped column.
pub(crate) fn grant_on_column(to: &AccountName, table: &TableName, column: &str, privileges: [&str; 2]) -> Vec<String> {
    let [on_column, on_table] = privileges.map(|set| {
        let is_name = |name: &&str| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphabetic() || c == ' ');
        Vec::from_iter(set.split(',').filter(is_name).map(str::to_uppercase))
    });
    let on_column = on_column.into_iter().map(|name| format!("{name} ({})", identifier(column)));
    let on_table = on_table.into_iter().map(|name| if name == "GRANT" { "GRANT OPTION".to_owned() } else { name });
    let lists = [join(on_column), join(on_table)].into_iter().filter(|list| !list.is_empty());
    lists.map(|list| format!("GRANT {list} ON {} TO {}", qualified(table), account(to))).collect()
}

pub(crate) fn drop_trigger(name: &TableName) -> String {
    format!("DROP TRIGGER IF EXISTS {}", qualified(name))
}

/// Builds the statements that compute the index statistics and the histograms of a table.
pub(crate) fn analyze(table: &Table) -> impl Iterator<Item = String> {
    let statement = format!("ANALYZE TABLE {}", qualified(&table.name));
    let histogram = |(column, buckets): &(String, u64)| {
        format!("{statement} UPDATE HISTOGRAM ON {} WITH {} BUCKETS", identifier(column), (*buckets).clamp(1, 1024))
    };
    Vec::from_iter(table.histograms.iter().map(histogram)).into_iter().chain([statement])
}
