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

const VOLATILE: &str = "SELECT /*+ MAX_EXECUTION_TIME(120000) */ TABLE_SCHEMA, TABLE_NAME, ENGINE \
    FROM information_schema.TABLES WHERE ENGINE IN ('MEMORY', 'CSV') AND TABLE_TYPE = 'BASE TABLE' \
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
/// A replica that has restarted has lost the rows of a MEMORY table, and would keep that difference for good. The rows are
/// therefore written again, unless that would fire a trigger.
async fn convert(sql: &mut Sql, table: &Table) -> Result<&'static str, SqlError> {
    let [name, copy] =
        [&table.name, "baton_rows"].map(|it| format!("{}.{}", identifier(&table.schema), identifier(it)));
    let filter = |prefix: &str, column: &str| {
        format!("WHERE {prefix}_SCHEMA = {} AND {prefix}_{column} = {}", quote(&table.schema), quote(&table.name))
    };
    sql.execute(&format!("{SESSION}; LOCK TABLES {name} WRITE")).await?;
    let query = format!(
        "SELECT ENGINE, IFNULL(AUTO_INCREMENT, 0), EXISTS (SELECT 1 FROM information_schema.TRIGGERS {} \
         AND EVENT_MANIPULATION = 'INSERT') FROM information_schema.TABLES {}",
        filter("EVENT_OBJECT", "TABLE"),
        filter("TABLE", "NAME")
    );
    let [engine, next_id, triggers] = sql::first(sql.rows(&query).await?)?;
    sql.execute_unbounded(&format!("ALTER TABLE {name} ENGINE = InnoDB, ROW_FORMAT = DEFAULT")).await?;
    match (engine.as_str(), triggers.as_str()) {
        ("MEMORY", "0") => {}
        ("MEMORY", _) => {
            return Ok("; it has triggers, so compare it on the replicas that have restarted since it was filled");
        }
        _ => return Ok(""),
    }
    // `SELECT *` would leave out invisible columns.
    let query = format!("SELECT COLUMN_NAME FROM information_schema.COLUMNS {}", filter("TABLE", "NAME"));
    let columns = Vec::from_iter(sql.rows(&query).await?.concat().iter().map(|it| identifier(it))).join(", ");
    sql.execute_unbounded(&format!(
        "CREATE TEMPORARY TABLE {copy} ENGINE = InnoDB AS SELECT {columns} FROM {name}; TRUNCATE TABLE {name}; \
         INSERT INTO {name} ({columns}) SELECT {columns} FROM {copy}; ALTER TABLE {name} AUTO_INCREMENT = {next_id}"
    ))
    .await?;
    Ok("")
}
