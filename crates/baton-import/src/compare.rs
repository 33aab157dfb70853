//! Compares two snapshots by checksums that the servers compute, so that no rows cross the network.

use std::{collections::BTreeMap, fmt};

use baton_core::model::gtid::GtidSet;
use futures::future::try_join_all;
use serde::{Deserialize, Serialize};

use crate::{
    catalog::{Table, TableName},
    connection::{Action, Connection, SCAN},
    error::{Error, ErrorKind, Result},
    progress::{Progress, Reporter},
    ranges::{Piece, Queue},
    snapshot::Snapshot,
    sql,
    text::list,
};

/// The way in which a table differs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Difference {
    /// The local server lacks the table.
    OnlyOnSource,
    /// The source lacks the table.
    OnlyLocal,
    /// The names, types or collations of the columns, or the primary keys, differ.
    Columns,
    /// The rows differ. Equal counts mean that values differ.
    Rows {
        /// Number of rows on the source.
        source: u64,
        /// Number of rows on the local server.
        local: u64,
    },
}

/// The result of [`compare()`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Differences {
    /// The tables that differ, sorted by name.
    pub tables: Vec<(TableName, Difference)>,
    /// Number of tables whose rows were compared.
    pub compared_tables: u64,
    /// Number of the source's rows in these tables.
    pub compared_rows: u64,
}

impl Differences {
    /// Checks whether both servers have the same tables and rows.
    pub fn is_empty(&self) -> bool {
        self.tables.is_empty()
    }
}

impl fmt::Display for Differences {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_empty() {
            return write!(f, "{} tables with {} rows are equal", self.compared_tables, self.compared_rows);
        }
        let describe = |(name, difference): &(TableName, Difference)| match difference {
            Difference::OnlyOnSource => format!("{name} exists only on the source"),
            Difference::OnlyLocal => format!("{name} does not exist on the source"),
            Difference::Columns => format!("{name} has other columns or another primary key"),
            Difference::Rows { source, local } if source == local => format!("{name} has other values"),
            Difference::Rows { source, local } => format!("{name} has {local} rows instead of {source}"),
        };
        f.write_str(&list(self.tables.iter().map(describe)))
    }
}

/// The row counts of a piece on both servers, and whether its checksums are equal.
pub(crate) struct Outcome {
    source: u64,
    local: u64,
    pub(crate) equal: bool,
}

/// Compares the table lists, the columns and the rows of two snapshots. The applier may run in the meantime.
///
/// # Errors
/// The snapshots are not at the same position, a server is lost, or DDL needs a table that is not yet compared.
pub async fn compare(
    source: Snapshot,
    local: Snapshot,
    progress: impl Fn(Progress) + Send + Sync,
) -> Result<Differences> {
    require_same_position(&source.gtids, &local.gtids)?;
    let (common, mut tables) = match_tables(source.catalog.tables, &local.catalog.tables);
    let (reporter, releasers) = (Reporter::new(&progress), vec![source.guard.releaser(), local.guard.releaser()]);
    for (name, _) in &tables {
        releasers.iter().for_each(|releaser| releaser.release(name));
    }
    let queue = Queue::new(&common, releasers, &reporter);
    let mut workers = Vec::new();
    for (source, local) in source.workers.into_iter().zip(local.workers) {
        workers.push(work(&queue, &reporter, source, local));
    }
    let outcomes = source.guard.protect(local.guard.protect(try_join_all(workers))).await?;
    let mut totals = BTreeMap::new();
    for (name, outcome) in outcomes.into_iter().flatten() {
        let total = totals.entry(name).or_insert(Outcome { source: 0, local: 0, equal: true });
        total.source += outcome.source;
        total.local += outcome.local;
        total.equal &= outcome.equal;
    }
    let compared_rows = totals.values().map(|total| total.source).sum();
    let unequal = totals.into_iter().filter(|(_, total)| !total.equal);
    tables.extend(
        unequal.map(|(name, Outcome { source, local, .. })| (name.clone(), Difference::Rows { source, local })),
    );
    tables.sort_by(|(left, _), (right, _)| left.cmp(right));
    Ok(Differences { tables, compared_tables: common.len() as u64, compared_rows })
}

/// The local server may have transactions of its own, but no more and no fewer of the source's.
fn require_same_position(source: &GtidSet, local: &GtidSet) -> Result<()> {
    let (missing, extra) = (source.subtract(local), local.subtract(source));
    let ahead = extra.runs().any(|(origin, ..)| source.runs().any(|(known, ..)| known == origin));
    if missing.is_empty() && !ahead {
        return Ok(());
    }
    let message = format!(
        "the snapshots are at different positions: the local one lacks {} transactions and has {} others; stop the \
         applier at the position of the source's snapshot",
        missing.count(),
        extra.count()
    );
    Err(Error::new(ErrorKind::Precondition, message))
}

/// Returns the source's tables whose rows can be compared, and the differences of the other tables.
pub(crate) fn match_tables(source: Vec<Table>, local: &[Table]) -> (Vec<Table>, Vec<(TableName, Difference)>) {
    let mut unmatched = BTreeMap::from_iter(local.iter().map(|table| (&table.name, table)));
    let (mut common, mut differences) = (Vec::new(), Vec::new());
    let key = |table: &Table| Vec::from_iter(table.primary_key.iter().map(|(name, _)| name.to_lowercase()));
    for table in source {
        match unmatched.remove(&table.name) {
            Some(other) if table.has_columns_of(other) && key(&table) == key(other) => common.push(table),
            Some(_) => differences.push((table.name, Difference::Columns)),
            None => differences.push((table.name, Difference::OnlyOnSource)),
        }
    }
    differences.extend(unmatched.into_keys().map(|name| (name.clone(), Difference::OnlyLocal)));
    (common, differences)
}

async fn work<'a>(
    queue: &Queue<'a>,
    reporter: &Reporter<'_>,
    mut source: Connection,
    mut local: Connection,
) -> Result<Vec<(&'a TableName, Outcome)>> {
    let mut outcomes = Vec::new();
    while let Some(piece) = queue.next(&mut source).await? {
        let outcome = compare_piece(&mut source, &mut local, &piece, true).await?;
        reporter.update(|progress| progress.rows += outcome.source);
        queue.finish(&mut source, &piece, outcome.source).await?;
        outcomes.push((&piece.table.name, outcome));
    }
    tokio::join!(source.close(), local.close());
    Ok(outcomes)
}

/// `source` is a session of a snapshot. `local_is_snapshot` states whether `local` is one too.
pub(crate) async fn compare_piece(
    source: &mut Connection,
    local: &mut Connection,
    piece: &Piece<'_>,
    local_is_snapshot: bool,
) -> Result<Outcome> {
    let query = sql::rows::checksum(piece.table, &piece.range, source.is_57());
    let (what, releasing) = (format!("compute a checksum of {}", piece.table.name), sql::locks::then_release(&query));
    let (action, local_query) =
        (Action::confidential(&what, SCAN), if local_is_snapshot { &releasing } else { &query });
    let (source, local) = tokio::try_join!(source.first(action, &releasing), local.first(action, local_query))?;
    let (is_read, source, local) = (source.is_some(), source.unwrap_or_default(), local.unwrap_or_default());
    Ok(Outcome { source: source.number(0), local: local.number(0), equal: is_read && source == local })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_snapshot_may_only_add_transactions_of_another_server() {
        let set = |text: &str| {
            let text = text.replace('S', "11111111-1111-1111-1111-111111111111");
            text.replace('L', "22222222-2222-2222-2222-222222222222").parse::<GtidSet>().unwrap()
        };
        let accepted =
            ["S:1-5", "S:1-5,L:1", "S:1-4", "S:1-6"].map(|it| require_same_position(&set("S:1-5"), &set(it)).is_ok());
        assert_eq!(accepted, [true, true, false, false]);
    }
}
