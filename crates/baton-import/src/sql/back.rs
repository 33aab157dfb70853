//! Statements that copy tables from a restored backup to a running primary.

pub(crate) use baton_core::instances::settings::RESTORE_STAGING as STAGING;
use baton_mysql::dialect::identifier;

use super::{join, literal, qualified};
use crate::catalog::{ForeignKey, TableName};

/// The table in [`STAGING`] that has one row once a swap has begun.
pub(crate) const JOURNAL: &str = "baton_restore_journal";
/// Selects 1 if the server's appliers can refuse a definition that InnoDB would otherwise adjust.
pub(crate) const IS_STRICT: &str = "SELECT @@global.innodb_strict_mode";
/// Returns 1 once the session holds the lock.
pub(crate) const LOCK: &str = "SELECT GET_LOCK('baton.restore', 20)";
/// Limits how long a request for table locks queues the application, and how long a granted lock outlives a broken link.
pub(crate) const LIMIT_LOCKS: &str = "SET SESSION lock_wait_timeout = 2, wait_timeout = 15";
/// Creates the savepoint of [`super::locks::then_release`].
pub(crate) const BEGIN: [&str; 2] = ["START TRANSACTION READ ONLY", "SAVEPOINT unlocked"];

/// Makes the session create exactly what a definition states, and replicate it. The binary log has each of these
/// settings that matters to an applier, except `innodb_strict_mode`, for which an applier uses its server's value.
pub(crate) fn prepare(is_strict: bool) -> String {
    format!(
        "SET SESSION sql_log_bin = 1, foreign_key_checks = 0, innodb_strict_mode = {}, explicit_defaults_for_timestamp = 1, \
         sql_require_primary_key = 0, innodb_lock_wait_timeout = 600, wait_timeout = 3600 \
         /*!80030 , sql_generate_invisible_primary_key = 0 */ /*!80400 , restrict_fk_on_non_standard_key = 0 */",
        u8::from(is_strict)
    )
}

pub(crate) fn create_database(name: &str, collation: &str) -> String {
    format!("CREATE DATABASE IF NOT EXISTS {} COLLATE {}", identifier(name), literal(collation))
}

pub(crate) fn find_database(name: &str) -> String {
    format!("SELECT 1 FROM information_schema.SCHEMATA WHERE SCHEMA_NAME = {}", literal(name))
}

pub(crate) fn drop_staging() -> String {
    format!("DROP DATABASE IF EXISTS {}", identifier(STAGING))
}

pub(crate) fn journal() -> TableName {
    TableName { database: STAGING.to_owned(), name: JOURNAL.to_owned() }
}

pub(crate) fn create_journal() -> String {
    format!("CREATE TABLE {} (id INT PRIMARY KEY, state LONGBLOB NOT NULL) ENGINE = InnoDB", qualified(&journal()))
}

pub(crate) fn write_journal(state: &str) -> String {
    format!("REPLACE INTO {} VALUES (1, {})", qualified(&journal()), literal(state))
}

pub(crate) fn read_journal() -> String {
    format!("SELECT state FROM {}", qualified(&journal()))
}

/// Lists a table or view, or with `None` all in the database.
pub(crate) fn find_tables(database: &str, table: Option<&str>) -> String {
    let table = table.map(|name| format!(" AND TABLE_NAME = {}", literal(name))).unwrap_or_default();
    let database = literal(database);
    format!("SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.TABLES WHERE TABLE_SCHEMA = {database}{table}")
}

/// Lists the triggers of a database as [`super::catalog::objects`] does. The fifth column is the table.
pub(crate) fn triggers(database: &str) -> String {
    format!(
        "SELECT TRIGGER_SCHEMA, TRIGGER_NAME, DEFINER, '', EVENT_OBJECT_TABLE FROM information_schema.TRIGGERS \
         WHERE TRIGGER_SCHEMA = {} ORDER BY ACTION_ORDER, TRIGGER_NAME",
        literal(database)
    )
}

/// Fails if the trigger does not exist.
pub(crate) fn drop_trigger(name: &TableName) -> String {
    format!("DROP TRIGGER {}", qualified(name))
}

/// Renames the first table of each pair to the second, all or none.
pub(crate) fn rename(moves: &[(TableName, TableName)]) -> String {
    format!("RENAME TABLE {}", join(moves.iter().map(|(from, to)| format!("{} TO {}", qualified(from), qualified(to)))))
}

pub(crate) fn lock<'a>(tables: impl IntoIterator<Item = &'a TableName>) -> String {
    format!("LOCK TABLES {}", join(tables.into_iter().map(|table| format!("{} WRITE", qualified(table)))))
}

pub(crate) fn set_auto_increment(table: &TableName, next: u64) -> String {
    format!("ALTER TABLE {} AUTO_INCREMENT = {next}, ALGORITHM = INPLACE", qualified(table))
}

/// Lists each column of the foreign keys from and to `tables`: the child, the parent, the key's name, the column in the
/// child and in the parent, the two rules, and whether the parent exists. The account sees only the children on which it
/// has a privilege.
pub(crate) fn foreign_keys(tables: &[TableName]) -> String {
    let names = join(tables.iter().map(|it| format!("({}, {})", literal(&it.database), literal(&it.name))));
    format!(
        "SELECT r.CONSTRAINT_SCHEMA, r.TABLE_NAME, r.UNIQUE_CONSTRAINT_SCHEMA, r.REFERENCED_TABLE_NAME, r.CONSTRAINT_NAME, \
         k.COLUMN_NAME, k.REFERENCED_COLUMN_NAME, r.DELETE_RULE, r.UPDATE_RULE, EXISTS (SELECT 1 FROM information_schema.TABLES t \
         WHERE t.TABLE_SCHEMA = r.UNIQUE_CONSTRAINT_SCHEMA AND t.TABLE_NAME = r.REFERENCED_TABLE_NAME) \
         FROM information_schema.REFERENTIAL_CONSTRAINTS r JOIN information_schema.KEY_COLUMN_USAGE k \
         ON k.TABLE_SCHEMA = r.CONSTRAINT_SCHEMA AND k.TABLE_NAME = r.TABLE_NAME AND k.CONSTRAINT_NAME = r.CONSTRAINT_NAME \
         WHERE k.REFERENCED_TABLE_NAME IS NOT NULL AND ((r.CONSTRAINT_SCHEMA, r.TABLE_NAME) IN ({names}) \
         OR (r.UNIQUE_CONSTRAINT_SCHEMA, r.REFERENCED_TABLE_NAME) IN ({names})) ORDER BY 1, 2, 5, k.ORDINAL_POSITION"
    )
}

/// Lists the child of each foreign key to `tables`, whatever the privileges on it.
pub(crate) fn children(tables: &[TableName]) -> String {
    let names = join(tables.iter().map(|it| literal(&format!("{}/{}", it.database, it.name))));
    format!("SELECT FOR_NAME FROM information_schema.INNODB_FOREIGN WHERE REF_NAME IN ({names})")
}

/// Lists the indexes that MySQL may have created for a foreign key.
pub(crate) fn indexes(key: &ForeignKey) -> String {
    format!(
        "SELECT INDEX_NAME FROM information_schema.STATISTICS WHERE TABLE_SCHEMA = {} AND TABLE_NAME = {} \
         AND COLUMN_NAME = {} AND SEQ_IN_INDEX = 1 AND NON_UNIQUE = 1",
        literal(&key.child.database),
        literal(&key.child.name),
        literal(key.columns.first().map_or("", String::as_str))
    )
}

/// Also renames `indexes` to their own names. MySQL then no longer counts them as its own, and does not build them again
/// under another name when the key returns.
pub(crate) fn drop_foreign_key(key: &ForeignKey, indexes: &[String]) -> String {
    let renames = String::from_iter(indexes.iter().map(|it| format!("RENAME INDEX {0} TO {0}, ", identifier(it))));
    format!(
        "ALTER TABLE {} {renames}DROP FOREIGN KEY {}, ALGORITHM = INPLACE",
        qualified(&key.child),
        identifier(&key.name)
    )
}

/// Neither checks nor copies the rows, because the session has `foreign_key_checks = 0`.
pub(crate) fn add_foreign_key(key: &ForeignKey) -> String {
    let rule = |rule: &str| String::from_iter(rule.chars().filter(|c| c.is_ascii_uppercase() || *c == ' '));
    format!(
        "ALTER TABLE {} ADD CONSTRAINT {} FOREIGN KEY ({}) REFERENCES {} ({}) ON DELETE {} ON UPDATE {}, ALGORITHM = INPLACE",
        qualified(&key.child),
        identifier(&key.name),
        names(&key.columns),
        qualified(&key.parent),
        names(&key.parent_columns),
        rule(&key.on_delete),
        rule(&key.on_update)
    )
}

fn names(columns: &[String]) -> String {
    join(columns.iter().map(|column| identifier(column)))
}

fn not_null(columns: &[String]) -> String {
    Vec::from_iter(columns.iter().map(|column| format!("{} IS NOT NULL", identifier(column)))).join(" AND ")
}

/// Counts the orphans of `key`: the rows of `child` that refer to no row of `parent`. The query fails after `limit_ms`, or
/// never if that is 0.
///
/// Each of the two tables is either the key's own, or the copy that will replace it. If one is a copy, the query counts only
/// the orphans that the replacement would add. An application that uses `foreign_key_checks = 0` can already have others.
///
/// `LOCK TABLES` would need a lock for each alias, so the query has none.
pub(crate) fn count_orphans(key: &ForeignKey, (child, parent): (&TableName, &TableName), limit_ms: u64) -> String {
    let among = |operator: &str, table: &TableName, columns: &[String]| {
        let (own, table) = (names(&key.columns), qualified(table));
        format!("({own}) {operator} (SELECT {} FROM {table} WHERE {})", names(columns), not_null(columns))
    };
    let is_new = [
        (*child != key.child).then(|| among("NOT IN", &key.child, &key.columns)),
        (*parent != key.parent).then(|| among("IN", &key.parent, &key.parent_columns)),
    ];
    let is_new = Vec::from_iter(is_new.into_iter().flatten()).join(" OR ");
    format!(
        "SELECT /*+ MAX_EXECUTION_TIME({limit_ms}) */ COUNT(*) FROM {} WHERE {} AND {} AND ({})",
        qualified(child),
        not_null(&key.columns),
        among("NOT IN", parent, &key.parent_columns),
        if is_new.is_empty() { "TRUE" } else { &is_new }
    )
}
