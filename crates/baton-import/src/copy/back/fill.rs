//! Creates the tables of a restore in [`STAGING`] on the primary, and copies and compares their rows.

use baton_mysql::local::Login;
use baton_script::find_unquoted;
use tokio::sync::mpsc;

use super::{STAGE, Staged, connect, drop_staging, obstacle, only, within};
use crate::{
    catalog::{Table, read},
    compare::{Difference, compare_piece, match_tables},
    connection::{Action, Connection, Endpoint, QUICK, SCAN, SLOW, Source},
    copy::{batch::Batch, rows},
    error::{Error, Result},
    progress::{Progress, Reporter},
    ranges::Queue,
    sql::{
        back::{self, STAGING},
        target,
    },
    text::{list, replace},
};

/// The errors of a definition that InnoDB accepts only without `innodb_strict_mode`.
const TOO_STRICT: &[u16] = &[1031, 1118, 1478];

/// A complete copy in the staging database. It holds the lock of restores.
#[derive(Debug)]
pub struct Filled {
    pub(super) primary: Connection,
    /// The tables in use whose definitions the copies have, or the reason why the copies cannot replace them.
    pub(super) live: Result<Vec<Table>>,
    pub(super) rows: u64,
}

impl Staged {
    /// Copies the tables to the primary, where no client uses them yet. After an error, or if the future is dropped, the
    /// call can be repeated, and `clean_up` removes what it has written.
    ///
    /// # Errors
    /// A statement fails, or the copy differs.
    pub async fn fill(
        &self,
        restored: &Login,
        primary: &Source,
        progress: impl Fn(Progress) + Send + Sync,
    ) -> Result<Filled> {
        let mut connection = connect(primary, self.is_strict).await?;
        let live = self.read_live(&mut connection).await?;
        let live = self.require_same_columns(&live).map(|()| live);
        let is_replacing = live.as_ref().is_ok_and(|live| !live.is_empty());
        match Box::pin(self.load(restored, connection, live, &progress)).await {
            // A narrower column or a new constraint shows only in the rows. The backup's definitions fit them.
            Err(error) if is_replacing && !error.is_transient() => {
                let refusal = obstacle(format!("the restored rows do not fit the current definition: {error}"));
                let connection = connect(primary, self.is_strict).await?;
                Box::pin(self.load(restored, connection, Err(refusal), &progress)).await
            }
            filled => filled,
        }
    }

    /// Creates the tables, with their definitions in `live` or else in the backup, and copies the rows.
    async fn load(
        &self,
        restored: &Login,
        mut primary: Connection,
        live: Result<Vec<Table>>,
        progress: &(dyn Fn(Progress) + Sync),
    ) -> Result<Filled> {
        let mut local = Endpoint::Local(restored).connect().await?;
        drop_staging(&mut primary).await?;
        let statements =
            [back::create_database(STAGING, &self.collation), target::use_database(STAGING), back::create_journal()];
        primary.batch(STAGE, &statements).await?;
        let mut statistics = Vec::new();
        for table in &self.tables {
            // A replacement keeps the indexes, constraints and options that the table has got since the backup.
            let model = live.iter().flatten().find(|it| it.name.name == table.name.name).map_or_else(
                || table.clone(),
                |it| Table { name: table.name.clone(), definition: without_foreign_keys(&it.definition), ..it.clone() },
            );
            create(&mut primary, &model).await?;
            statistics.extend(target::analyze(&model));
        }
        let reporter = Reporter::new(progress);
        Box::pin(copy_rows(&mut local, &mut primary, &self.tables, &reporter)).await?;
        primary.batch(Action::new("compute the statistics", SCAN), &statistics).await?;
        local.close().await;
        Ok(Filled { primary, live, rows: reporter.update(|_| {}).rows })
    }

    /// Returns the tables that the restore should replace.
    async fn read_live(&self, primary: &mut Connection) -> Result<Vec<Table>> {
        if self.keep_replaced_in.is_none() {
            return Ok(Vec::new());
        }
        let selection = only(primary, &self.into).await?;
        let mut live = read::tables(primary, &selection).await?;
        live.retain(|it| self.tables.iter().any(|table| within(&self.into, &table.name) == it.name));
        read::add_histograms(primary, &mut live).await?;
        Ok(live)
    }

    fn require_same_columns(&self, live: &[Table]) -> Result<()> {
        let moved = self.tables.iter().map(|it| Table { name: within(&self.into, &it.name), ..it.clone() });
        let (_, mut changed) = match_tables(moved.collect(), live);
        changed.retain(|(_, difference)| *difference == Difference::Columns);
        if changed.is_empty() {
            return Ok(());
        }
        let names = list(changed.into_iter().map(|(name, _)| name));
        Err(obstacle(format!("the columns or the primary key of {names} have changed since that moment")))
    }
}

async fn create(primary: &mut Connection, table: &Table) -> Result<()> {
    // InnoDB has no such row format. It uses DYNAMIC instead, but keeps the option of a partitioned table.
    let (text, option) = (&table.definition, " ROW_FORMAT=FIXED");
    let fixed = find_unquoted(text, option).filter(|_| table.engine == "InnoDB");
    let definition =
        fixed.map_or_else(|| text.clone(), |at| replace(text, at..at + option.len(), " ROW_FORMAT=DYNAMIC"));
    let explain = |error: Error| match error.is(TOO_STRICT) {
        true => {
            error.with_fix("a replica would stop at this definition; turn innodb_strict_mode off on every server first")
        }
        false => error,
    };
    let what = format!("create table {}", table.name.name);
    primary.execute(Action::new(&what, SLOW), definition).await.map(drop).map_err(explain)
}

/// Removes the foreign keys from the output of `SHOW CREATE TABLE`, which has one line for each.
fn without_foreign_keys(mut rest: &[u8]) -> Vec<u8> {
    let mut kept = Vec::new();
    while let Some(end) = find_unquoted(rest, "\n") {
        let line = &rest[..end];
        if find_unquoted(line, " FOREIGN KEY (").is_none() {
            kept.extend_from_slice(&rest[..=end]);
        } else if !line.ends_with(b",") {
            kept.truncate(kept.len().saturating_sub(",\n".len()));
            kept.push(b'\n');
        }
        rest = &rest[end + 1..];
    }
    [&kept[..], rest].concat()
}

async fn copy_rows(
    local: &mut Connection,
    primary: &mut Connection,
    tables: &[Table],
    reporter: &Reporter<'_>,
) -> Result<()> {
    let queue = Queue::new(tables, Vec::new(), reporter);
    local.batch(Action::new("begin to read", QUICK), &back::BEGIN).await?;
    while let Some(piece) = queue.next(local).await? {
        let (batches, inbox) = mpsc::channel(1);
        let ((), loaded) = tokio::try_join!(
            rows::read(local, &piece, batches, Batch::of_tuples),
            rows::write(primary, piece.table, inbox, reporter)
        )?;
        if !compare_piece(local, primary, &piece, false).await?.equal {
            let hint = match loaded.has_typed_json {
                true => {
                    "; if its JSON has a time or a binary string that SQL cannot build, restore a copy of the cluster"
                }
                false => "",
            };
            return Err(obstacle(format!("the primary has stored other values in {}{hint}", piece.table.name.name)));
        }
        queue.finish(local, &piece, loaded.rows).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_lines_of_foreign_keys_are_removed() {
        let (column, check) = ("  `a\n FOREIGN KEY (` int COMMENT '\\' FOREIGN KEY ('", "  CONSTRAINT `c` CHECK (1)");
        let key = "  CONSTRAINT `k\n` FOREIGN KEY (`a`) REFERENCES `p` (`a`)";
        let table = |lines: &[&str]| format!("CREATE TABLE `t` (\n{}\n) ENGINE=InnoDB", lines.join(",\n")).into_bytes();
        assert_eq!(without_foreign_keys(&table(&[column, key, key])), table(&[column]));
        assert_eq!(without_foreign_keys(&table(&[column, key, check])), table(&[column, check]));
    }
}
