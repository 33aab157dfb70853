//! Converts the tables whose rows do not survive a restart or a clone, and warns about objects that only Baton's account
//! can manage.

use std::time::Duration;

use super::super::{
    accounts::MANAGER,
    manager::Manager,
    sql::{self, Sql, SqlError, within},
};
use crate::{
    api::mysql_cluster::instances::names::ADMINISTRATOR, core::report::printable, mysql::dialect::quote,
    sql_script::identifier,
};

pub(super) const DEFINERS_TOPIC: &str = "definers";
/// Time for a scan of the data dictionary.
const SCAN_TIMEOUT: Duration = Duration::from_secs(120);
/// Time for converting one table.
const CONVERT_TIMEOUT: Duration = Duration::from_secs(3600);
/// Names of the tables that exist only during a conversion.
const COPY: &str = "_baton_innodb_copy";
const ORIGINAL: &str = "_baton_memory_original";
const INNODB: &str = "ENGINE = InnoDB, ROW_FORMAT = DEFAULT";

const VOLATILE: &str = "SELECT /*+ MAX_EXECUTION_TIME(120000) */ TABLE_SCHEMA, TABLE_NAME, ENGINE \
    FROM information_schema.TABLES WHERE (ENGINE IN ('MEMORY', 'CSV') \
    OR TABLE_NAME IN ('_baton_innodb_copy', '_baton_memory_original')) AND TABLE_TYPE = 'BASE TABLE' \
    AND TABLE_SCHEMA <> 'mysql' LIMIT 100";
/// The session must accept whatever the table holds, and must not make clients queue behind its lock for long.
const SESSION: &str = "SET SESSION lock_wait_timeout = 1, sql_require_primary_key = 0, information_schema_stats_expiry = 0, \
    sql_mode = 'NO_AUTO_VALUE_ON_ZERO,NO_BACKSLASH_ESCAPES,NO_ENGINE_SUBSTITUTION'";

/// A table to convert.
pub(super) struct Table {
    schema: String,
    name: String,
    engine: String,
}

impl Table {
    /// Returns the quoted name of the table `name` in this table's schema.
    fn beside(&self, name: &str) -> String {
        format!("{}.{}", identifier(&self.schema), identifier(name))
    }

    /// Returns the clause that selects this table in a view of `information_schema`.
    fn filter(&self, prefix: &str, column: &str) -> String {
        format!("WHERE {prefix}_SCHEMA = {} AND {prefix}_{column} = {}", quote(&self.schema), quote(&self.name))
    }
}

/// Updates the warning about definers, and returns the tables to convert.
pub(super) async fn scan(manager: &Manager, sql: &mut Sql) -> Result<Vec<Table>, SqlError> {
    let of_manager = |(view, kind): (&str, &str)| {
        format!(
            "SELECT CONCAT({kind}_SCHEMA, '.', {kind}_NAME) COLLATE utf8mb3_bin FROM information_schema.{view} \
             WHERE DEFINER = '{MANAGER}@localhost'"
        )
    };
    let views = [("VIEWS", "TABLE"), ("ROUTINES", "ROUTINE"), ("TRIGGERS", "TRIGGER"), ("EVENTS", "EVENT")];
    let query = format!("{} ORDER BY 1 LIMIT 3", views.map(of_manager).join(" UNION "));
    let names = printable::line(&sql.rows_within(&query, SCAN_TIMEOUT).await?.concat().join(", "));
    let warning = format!(
        "views or stored programs such as {names} have the definer {MANAGER}, so they run with every privilege and no \
         application can change them; create them again with DEFINER = {ADMINISTRATOR}"
    );
    manager.warn(DEFINERS_TOPIC, (!names.is_empty()).then_some(warning));
    let rows = sql.rows_within(VOLATILE, SCAN_TIMEOUT).await?.into_iter().filter_map(|row| row.try_into().ok());
    Ok(rows.map(|[schema, name, engine]: [String; 3]| Table { schema, name, engine }).collect())
}

/// Converts the tables to InnoDB, and returns the first failure.
pub(super) async fn convert_all(manager: &Manager, tables: Vec<Table>) -> Result<(), SqlError> {
    let mut result = Ok(());
    for table in tables {
        if [COPY, ORIGINAL].contains(&table.name.as_str()) {
            // An interrupted conversion has left it behind.
            manager.connect().await?.execute(&format!("DROP TABLE IF EXISTS {}", table.beside(&table.name))).await?;
            continue;
        }
        let shown = printable::line(&format!("the {} table {}.{}", table.engine, table.schema, table.name));
        // Each table has its own session, whose end releases the lock.
        let converted = within(CONVERT_TIMEOUT, async { convert(&mut manager.connect().await?, &table).await }).await;
        match converted {
            Ok(note) => manager.notice(
                "TableConverted",
                format!("converted {shown} to InnoDB, because a restarted or cloned replica would lose its rows{note}"),
            ),
            Err(error) => {
                let message = format!("failed to convert {shown} to InnoDB, which replicas need: {error}");
                result = result.and(Err(SqlError { message, ..error }));
            }
        }
    }
    result
}

/// Converts one table. Returns a remark for the notice.
///
/// A replica that has restarted has lost the rows of a MEMORY table, and would keep that difference for good. Such a table is
/// therefore replaced by a copy, whose rows go through the binary log.
async fn convert(sql: &mut Sql, table: &Table) -> Result<&'static str, SqlError> {
    let name = table.beside(&table.name);
    sql.execute(&format!("{SESSION}; LOCK TABLES {name} WRITE")).await?;
    let definition = Definition::read(sql, table).await?;
    if table.engine == "MEMORY" && !definition.has_dependents {
        return replace_by_copy(sql, table, &definition).await.map(|()| "");
    }
    sql.execute_unbounded(&format!("ALTER TABLE {name} {INNODB}")).await?;
    let remark = "; it has triggers or checks, so compare it on the replicas that have restarted since it was filled";
    Ok(if table.engine == "MEMORY" { remark } else { "" })
}

/// Fills a copy and swaps it in with one statement, so that an interruption loses no row.
async fn replace_by_copy(sql: &mut Sql, table: &Table, before: &Definition) -> Result<(), SqlError> {
    let [name, copy, original] = [table.name.as_str(), COPY, ORIGINAL].map(|name| table.beside(name));
    // With GTIDs, MySQL refuses to lock a MEMORY table together with an InnoDB table, so the copy changes its engine later.
    sql.execute(&format!(
        "UNLOCK TABLES; DROP TABLE IF EXISTS {copy}, {original}; CREATE TABLE {copy} LIKE {name}; \
         LOCK TABLES {name} WRITE, {copy} WRITE"
    ))
    .await?;
    if Definition::read(sql, table).await? != *before {
        return Err(SqlError::other("it was altered meanwhile"));
    }
    // `SELECT *` would leave out invisible columns.
    let query = format!("SELECT COLUMN_NAME FROM information_schema.COLUMNS {}", table.filter("TABLE", "NAME"));
    let columns = Vec::from_iter(sql.rows(&query).await?.concat().iter().map(|it| identifier(it))).join(", ");
    let query =
        format!("SELECT IFNULL(AUTO_INCREMENT, 0) FROM information_schema.TABLES {}", table.filter("TABLE", "NAME"));
    let [next_id] = sql::first(sql.rows(&query).await?)?;
    // While a MEMORY table is locked too, MySQL logs the rows in a way that replicas skip silently.
    sql.execute_unbounded(&format!(
        "ALTER TABLE {name} {INNODB}; ALTER TABLE {copy} {INNODB}, AUTO_INCREMENT = {next_id}; \
         INSERT INTO {copy} ({columns}) SELECT {columns} FROM {name}; \
         RENAME TABLE {name} TO {original}, {copy} TO {name}; DROP TABLE {original}"
    ))
    .await
}

/// The definition of a table.
#[derive(PartialEq, Eq)]
struct Definition {
    /// The words of `SHOW CREATE TABLE`, without the next value of `AUTO_INCREMENT`.
    words: Vec<String>,
    /// Whether the table has triggers or checks. A copy would lose the former, and rename the latter.
    has_dependents: bool,
}

impl Definition {
    async fn read(sql: &mut Sql, table: &Table) -> Result<Self, SqlError> {
        let [_, text] = sql::first(sql.rows(&format!("SHOW CREATE TABLE {}", table.beside(&table.name))).await?)?;
        let words = text.split(' ').filter(|word| !word.starts_with("AUTO_INCREMENT=")).map(str::to_owned).collect();
        let query = format!(
            "SELECT 1 FROM information_schema.TRIGGERS {} UNION \
             SELECT 1 FROM information_schema.TABLE_CONSTRAINTS {} AND CONSTRAINT_TYPE = 'CHECK'",
            table.filter("EVENT_OBJECT", "TABLE"),
            table.filter("TABLE", "NAME")
        );
        Ok(Self { words, has_dependents: !sql.rows(&query).await?.is_empty() })
    }
}
