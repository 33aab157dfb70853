//! Splits tables into ranges of their primary keys, and hands the ranges to the workers.
//!
//! Each bound is the key of an actual row, found by skipping rows in the index. Ranges therefore have equal sizes
//! whatever the type and the distribution of the keys.

use tokio::sync::Mutex;

use crate::{
    catalog::{KeyType, Table},
    connection::{Action, Connection, Record, SCAN},
    error::{Error, ErrorKind, Result},
    progress::{Phase, Reporter},
    snapshot::Releaser,
    sql::{self, locks::then_release},
};

/// Intended size of a range, in bytes.
const RANGE_BYTES: u64 = 16 << 20;
/// Limit for tables whose statistics understate the size of a row.
const RANGE_ROWS_MAX: u64 = 200_000;

/// The rows whose key is greater than `after`, and not greater than `through`. `None` is unbounded.
#[derive(Debug, Clone, Default)]
pub(crate) struct Range {
    pub(crate) after: Option<Record>,
    pub(crate) through: Option<Record>,
}

/// Returns the number of rows in each range, or `None` if the table is read in one piece.
fn rows_per_range(table: &Table) -> Option<u64> {
    let row_bytes = (table.data_bytes / table.rows.max(1)).max(1);
    let splits = table.range_key().next().is_some() && table.data_bytes > RANGE_BYTES / 16;
    splits.then(|| (RANGE_BYTES / row_bytes).clamp(100, RANGE_ROWS_MAX))
}

/// A range of one table.
#[derive(Debug)]
pub(crate) struct Piece<'a> {
    index: usize,
    pub(crate) table: &'a Table,
    pub(crate) range: Range,
}

/// The position of the next piece.
#[derive(Default)]
struct Cursor {
    index: usize,
    after: Option<Record>,
}

#[derive(Clone, Copy, Default)]
struct Tally {
    started: u64,
    finished: u64,
    /// Whether the last piece has been started.
    complete: bool,
    rows: u64,
}

/// The pieces that remain to be read from a snapshot.
pub(crate) struct Queue<'a> {
    tables: &'a [Table],
    cursor: Mutex<Cursor>,
    tallies: Mutex<Vec<Tally>>,
    releasers: Vec<Releaser>,
    reporter: &'a Reporter<'a>,
}

impl<'a> Queue<'a> {
    pub(crate) fn new(tables: &'a [Table], releasers: Vec<Releaser>, reporter: &'a Reporter<'a>) -> Self {
        reporter.update(|progress| {
            progress.phase = Phase::Rows;
            progress.tables = tables.len() as u64;
            progress.estimated_rows = tables.iter().map(|table| table.rows).sum();
        });
        let tallies = Mutex::new(vec![Tally::default(); tables.len()]);
        Self { tables, cursor: Mutex::default(), tallies, releasers, reporter }
    }

    /// Returns the next piece. `worker` is a session of the snapshot.
    pub(crate) async fn next(&self, worker: &mut Connection) -> Result<Option<Piece<'a>>> {
        let mut cursor = self.cursor.lock().await;
        let index = cursor.index;
        let Some(table) = self.tables.get(index) else { return Ok(None) };
        let mut through = None;
        if let Some(rows) = rows_per_range(table) {
            let (what, query) =
                (format!("split {}", table.name), sql::rows::next_bound(table, cursor.after.as_ref(), rows));
            through = worker.first(Action::confidential(&what, SCAN), &then_release(&query)).await?;
        }
        if through.is_some() && through == cursor.after {
            return Err(unordered(table));
        }
        let tally = &mut self.tallies.lock().await[index];
        (tally.started, tally.complete) = (tally.started + 1, through.is_none());
        cursor.index += usize::from(through.is_none());
        let after = std::mem::replace(&mut cursor.after, through.clone());
        Ok(Some(Piece { index, table, range: Range { after, through } }))
    }

    /// Records that `worker` has read the `rows` rows of a piece. Releases the table after its last piece.
    pub(crate) async fn finish(&self, worker: &mut Connection, piece: &Piece<'_>, rows: u64) -> Result<()> {
        let tally = {
            let tally = &mut self.tallies.lock().await[piece.index];
            (tally.finished, tally.rows) = (tally.finished + 1, tally.rows + rows);
            *tally
        };
        let (table, done) = (piece.table, tally.complete && tally.finished == tally.started);
        // For some collations and invalid dates, comparisons disagree with the order of the index.
        if done && tally.started > 1 && table.range_key().any(|column| column.key_type() != Some(KeyType::Number)) {
            let what = format!("count the rows of {}", table.name);
            let count = worker.first(Action::new(&what, SCAN), &then_release(&sql::rows::count(table))).await?;
            if count.map(|record| record.number(0)) != Some(tally.rows) {
                return Err(unordered(table));
            }
        }
        if done {
            self.releasers.iter().for_each(|releaser| releaser.release(&table.name));
            self.reporter.update(|progress| progress.tables_done += 1);
        }
        Ok(())
    }
}

fn unordered(table: &Table) -> Error {
    let message = format!(
        "the primary key ranges of {} do not add up to its rows; run CHECK TABLE, and rebuild it with ALTER TABLE ... FORCE",
        table.name
    );
    Error::new(ErrorKind::Statement, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_tables_with_a_usable_key_are_split_by_size() {
        let rows = |key: &[&str], rows, data_bytes| {
            rows_per_range(&Table { rows, data_bytes, ..Table::example(&[("id", "int"), ("f", "float")], key) })
        };
        assert_eq!(rows(&["id"], 1 << 20, 1 << 30), Some(16 << 10));
        assert_eq!(rows(&["id"], 1 << 30, 1 << 30), Some(RANGE_ROWS_MAX));
        assert_eq!(rows(&["id"], 0, 1 << 30), Some(100));
        assert_eq!([rows(&["id"], 10, 16_384), rows(&[], 1 << 20, 1 << 30), rows(&["f"], 1 << 20, 1 << 30)], [None; 3]);
    }
}
