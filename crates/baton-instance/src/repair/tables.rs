//! Converts MEMORY and CSV tables to InnoDB, because their rows do not survive a restart or a clone. Also warns about
//! views and stored programs whose definer is the manager's account.

use std::time::Duration;

use baton_api::v1alpha1::mysql_cluster::instances::names::ADMINISTRATOR;
use baton_core::report::printable;
use baton_mysql::{
    dialect::instance::tables::{Table, VOLATILE, defined_by_manager, to_innodb},
    local::{self, Sql, SqlError, within},
};

use super::super::{accounts::MANAGER, manager::Manager};

pub(super) const DEFINERS_TOPIC: &str = "definers";
/// Time for a scan of the data dictionary.
const SCAN_TIMEOUT: Duration = Duration::from_secs(120);
/// Time for converting one table.
const CONVERT_TIMEOUT: Duration = Duration::from_secs(3600);

/// Updates the warning about definers, and returns the tables to convert.
pub(super) async fn scan(manager: &Manager, sql: &mut Sql) -> Result<Vec<Table>, SqlError> {
    let names = printable::line(&sql.rows_within(&defined_by_manager(), SCAN_TIMEOUT).await?.concat().join(", "));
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
        if let Some(statement) = table.drop_leftover() {
            manager.connect().await?.execute(&statement).await?;
            let message = format!(
                "the conversion of a MEMORY table in {} was interrupted; compare its rows on the replicas that have restarted \
                 since it was filled",
                table.schema
            );
            manager.notice("TableConverted", printable::line(&message));
            continue;
        }
        let shown = printable::line(&format!("the {} table {}.{}", table.engine, table.schema, table.name));
        // Each table gets its own session, so that closing the session releases the table lock.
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
/// A replica that has restarted has lost the rows of a MEMORY table, and `ALTER TABLE` would make that difference
/// permanent. Such a table is therefore replaced by a copy, whose rows go through the binary log.
async fn convert(sql: &mut Sql, table: &Table) -> Result<&'static str, SqlError> {
    sql.execute(&table.lock()).await?;
    let definition = Definition::read(sql, table).await?;
    if table.engine == "MEMORY" && !definition.has_dependents {
        return replace_by_copy(sql, table, &definition).await.map(|()| "");
    }
    sql.execute_unbounded(&to_innodb(&table.quoted())).await?;
    let remark = "; it has triggers or checks, so compare it on the replicas that have restarted since it was filled";
    Ok(if table.engine == "MEMORY" { remark } else { "" })
}

/// Fills a copy and swaps it in with one statement, so that an interruption loses no row.
async fn replace_by_copy(sql: &mut Sql, table: &Table, before: &Definition) -> Result<(), SqlError> {
    sql.execute(&table.create_copy()).await?;
    if Definition::read(sql, table).await? != *before {
        return Err(SqlError::other("it was altered meanwhile"));
    }
    let columns = sql.rows(&table.columns()).await?.concat();
    let [next_id] = local::first(sql.rows(&table.next_id()).await?)?;
    sql.execute_unbounded(&table.replace_by_copy(&columns, &next_id)).await
}

/// The definition of a table.
#[derive(PartialEq, Eq)]
struct Definition {
    /// The words of `SHOW CREATE TABLE`, without the next value of `AUTO_INCREMENT`.
    words: Vec<String>,
    /// Whether the table has triggers or `CHECK` constraints. A copy would lose the triggers and rename the
    /// constraints.
    has_dependents: bool,
}

impl Definition {
    async fn read(sql: &mut Sql, table: &Table) -> Result<Self, SqlError> {
        let [_, text] = local::first(sql.rows(&table.definition()).await?)?;
        let words = text.split(' ').filter(|word| !word.starts_with("AUTO_INCREMENT=")).map(str::to_owned).collect();
        Ok(Self { words, has_dependents: !sql.rows(&table.dependents()).await?.is_empty() })
    }
}
