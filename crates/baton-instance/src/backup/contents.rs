//! Checks the tables of an offline server, and reduces its data to checksums that can be compared with another's.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::{AtomicUsize, Ordering},
};

use baton_backup::{Error, Kind, Progress, Result};
use baton_mysql::{
    dialect::{
        identifier,
        instance::offline::{INNODB_TABLES, check, checksum, definition_checksums},
    },
    local::Sql,
};
use futures::future::try_join_all;

use super::super::offline::{LONG, Offline};

/// Number of tables that are read at the same time.
const SESSIONS: usize = 4;
/// The schemas that differ between the servers of a cluster.
const LOCAL: [&str; 4] = ["mysql", "sys", "information_schema", "performance_schema"];

/// Checksums of the definition and the rows of each object, by name.
#[derive(Debug, Default)]
pub(super) struct Contents {
    checksums: BTreeMap<String, Vec<String>>,
    /// Number of InnoDB tables.
    pub(super) tables: usize,
}

impl Contents {
    /// Computes the checksums of all tables. With `checks`, also runs `CHECK TABLE`, because a server starts even with
    /// a corrupt index page.
    pub(super) async fn read(server: &mut Offline, checks: bool, progress: &Progress) -> Result<Self> {
        let tables = server.sql.rows_within(INNODB_TABLES, LONG).await?;
        let (mut contents, next) = (Self { tables: tables.len(), ..Self::default() }, AtomicUsize::new(0));
        for query in definition_checksums() {
            contents.add(server.sql.rows_within(&query, LONG).await?);
        }
        let mut readers = Vec::new();
        for _ in 0..SESSIONS {
            readers.push(read_tables(server.connect().await?, (&tables, &next), checks, progress));
        }
        match try_join_all(readers).await {
            Ok(rows) => contents.add(rows.concat()),
            Err(error) => return Err(blame(server.explain(error).await)),
        }
        Ok(contents)
    }

    fn add(&mut self, rows: Vec<Vec<String>>) {
        for [schema, name, checksum] in rows.into_iter().filter_map(|row| <[String; 3]>::try_from(row).ok()) {
            if !LOCAL.contains(&schema.as_str()) {
                self.checksums.entry(format!("{schema}.{name}")).or_default().push(checksum);
            }
        }
    }

    /// Returns the names of the objects that differ, or that only one side has.
    pub(super) fn differences(&self, other: &Self) -> Vec<String> {
        let names = BTreeSet::from_iter(self.checksums.keys().chain(other.checksums.keys()));
        names.into_iter().filter(|name| self.checksums.get(*name) != other.checksums.get(*name)).cloned().collect()
    }
}

/// Takes tables from a shared list until none is left, and returns each with its checksum.
async fn read_tables(
    mut sql: Sql,
    (tables, next): (&[Vec<String>], &AtomicUsize),
    checks: bool,
    progress: &Progress,
) -> Result<Vec<Vec<String>>> {
    let mut all = Vec::new();
    loop {
        let index = next.fetch_add(1, Ordering::Relaxed);
        let Some(table) = tables.get(index) else { return Ok(all) };
        progress.set(index as u64, tables.len() as u64);
        let name = Vec::from_iter(table.iter().map(|part| identifier(part))).join(".");
        let mut last_value = async |statement: String| {
            let rows = sql.rows_within(&statement, LONG).await;
            rows.map(|rows| rows.concat().pop().unwrap_or_default())
                .map_err(|error| Kind::LocalFailure.error(format!("{statement} failed: {error}")))
        };
        if checks {
            judge(&name, &last_value(check(&name)).await?)?;
        }
        all.push([table.clone(), vec![last_value(checksum(&name)).await?]].concat());
    }
}

/// Fails unless `verdict`, the last line of `CHECK TABLE`, says that the table is intact.
fn judge(table: &str, verdict: &str) -> Result<()> {
    match verdict {
        "OK" => Ok(()),
        _ => Err(Kind::BackupUnusable.error(format!("{} failed: {verdict}", check(table)))),
    }
}

/// Blames the backup for a failed statement only if MySQL says "corrupt". A lack of memory can crash the server too.
fn blame(error: Error) -> Error {
    if error.message.to_lowercase().contains("corrupt") { Kind::BackupUnusable.error(error.message) } else { error }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_failed_check_or_corruption_makes_a_backup_unusable() {
        assert!(judge("`a`.`b`", "OK").is_ok());
        assert_eq!(blame(judge("`a`.`b`", "Operation failed").unwrap_err()).kind, Kind::BackupUnusable);
        let kind = |message: &str| blame(Kind::LocalFailure.error(message)).kind;
        assert_eq!(kind("lost the connection; the log says: Database page corruption on disk"), Kind::BackupUnusable);
        assert_eq!(kind("lost the connection; the log says: Cannot allocate memory"), Kind::LocalFailure);
    }
}
