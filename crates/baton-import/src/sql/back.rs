//! Statements that copy tables from a restored backup to a running primary.

pub(crate) use baton_core::instances::settings::RESTORE_STAGING as STAGING;
use baton_mysql::dialect::identifier;

use super::{join, literal, qualified};
use crate::catalog::TableName;

/// Makes the session create exactly what a definition states, and replicate it.
pub(crate) const PREPARE: &str = "SET SESSION sql_log_bin = 1, foreign_key_checks = 0, innodb_strict_mode = 0, \
    explicit_defaults_for_timestamp = 1, sql_require_primary_key = 0, innodb_lock_wait_timeout = 600, wait_timeout = 3600 \
    /*!80030 , sql_generate_invisible_primary_key = 0 */ /*!80400 , restrict_fk_on_non_standard_key = 0 */";
/// Returns 1 once the session holds the lock.
pub(crate) const LOCK: &str = "SELECT GET_LOCK('baton.restore', 20)";
/// Creates the savepoint of [`super::locks::then_release`].
pub(crate) const BEGIN: [&str; 2] = ["START TRANSACTION READ ONLY", "SAVEPOINT unlocked"];

pub(crate) fn create_database(name: &str, collation: &str) -> String {
    format!("CREATE DATABASE IF NOT EXISTS {} COLLATE {}", identifier(name), literal(collation))
}

pub(crate) fn find_staging() -> String {
    format!("SELECT 1 FROM information_schema.SCHEMATA WHERE SCHEMA_NAME = {}", literal(STAGING))
}

pub(crate) fn drop_staging() -> String {
    format!("DROP DATABASE IF EXISTS {}", identifier(STAGING))
}

fn named(column: &str, name: Option<&str>) -> String {
    name.map(|name| format!(" AND {column} = {}", literal(name))).unwrap_or_default()
}

/// Lists a table or view, or with `None` all in the database.
pub(crate) fn find_tables(database: &str, table: Option<&str>) -> String {
    let (database, table) = (literal(database), named("TABLE_NAME", table));
    format!("SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.TABLES WHERE TABLE_SCHEMA = {database}{table}")
}

/// Lists the triggers of a table, or with `None` all in the database.
pub(crate) fn triggers(database: &str, table: Option<&str>) -> String {
    let (database, table) = (literal(database), named("EVENT_OBJECT_TABLE", table));
    format!(
        "SELECT TRIGGER_SCHEMA, TRIGGER_NAME FROM information_schema.TRIGGERS WHERE TRIGGER_SCHEMA = {database}{table}"
    )
}

/// Moves the tables to another database, all or none.
pub(crate) fn rename(tables: &[TableName], database: &str) -> String {
    let step =
        |table: &TableName| format!("{} TO {}.{}", qualified(table), identifier(database), identifier(&table.name));
    format!("RENAME TABLE {}", join(tables.iter().map(step)))
}

/// Lists the table, the name and the definition of each foreign key that leaves [`STAGING`].
pub(crate) fn outside_keys() -> String {
    format!(
        "SELECT r.TABLE_NAME, CONSTRAINT_NAME, CONCAT('(', GROUP_CONCAT(COLUMN_NAME ORDER BY ORDINAL_POSITION), ') REFERENCES ', \
         UNIQUE_CONSTRAINT_SCHEMA, '.', r.REFERENCED_TABLE_NAME, ' (', GROUP_CONCAT(REFERENCED_COLUMN_NAME ORDER BY ORDINAL_POSITION), \
         ') ON DELETE ', DELETE_RULE, ' ON UPDATE ', UPDATE_RULE) FROM information_schema.REFERENTIAL_CONSTRAINTS r \
         JOIN information_schema.KEY_COLUMN_USAGE k USING (CONSTRAINT_SCHEMA, CONSTRAINT_NAME) \
         WHERE CONSTRAINT_SCHEMA = {0} AND UNIQUE_CONSTRAINT_SCHEMA <> {0} AND k.REFERENCED_TABLE_NAME IS NOT NULL \
         GROUP BY 1, 2, UNIQUE_CONSTRAINT_SCHEMA, r.REFERENCED_TABLE_NAME, DELETE_RULE, UPDATE_RULE",
        literal(STAGING)
    )
}

pub(crate) fn drop_foreign_key(table: &str, key: &str) -> String {
    format!("ALTER TABLE {}.{} DROP FOREIGN KEY {}", identifier(STAGING), identifier(table), identifier(key))
}
