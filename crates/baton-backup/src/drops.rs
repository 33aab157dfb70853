//! Finds the archived transactions that dropped or truncated a table, so that a user can restore to just before one.

mod statement;

use std::io::{self, BufRead};

use baton_mysql::binlog::transactions::{FileReader, Piece, Transaction};
use futures::{StreamExt, stream};
use jiff::Timestamp;

pub(crate) use self::statement::affected;
use crate::{
    Result,
    catalog::Catalog,
    format::{self, Segment},
    repository::Repository,
};

/// Number of manifests that are read at the same time.
const READS: usize = 32;
/// Maximum length of a statement in a result, in characters.
const STATEMENT_MAX: usize = 200;

/// A statement that dropped or truncated something.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Found {
    /// GTID of its transaction.
    pub gtid: String,
    /// Commit time.
    pub time: Timestamp,
    /// The default database.
    pub database: String,
    /// The start of the statement.
    pub statement: String,
}

/// Returns the newest `limit` statements that affect `wanted`, newest first. `wanted` is `DATABASE.TABLE`, or one name
/// that matches a table or a database. Case is ignored. `None` matches everything.
///
/// # Errors
/// A request fails, or a segment cannot be read.
pub async fn find(
    repository: &Repository,
    catalog: &Catalog,
    wanted: Option<&str>,
    limit: usize,
) -> Result<Vec<Found>> {
    let (void, mut all) = (catalog.void(), Vec::<Found>::new());
    let names = catalog.spans.iter().flat_map(|span| &span.names).rev();
    let read =
        async |name: &String| (name.clone(), repository.require::<Segment>(&format::segment_manifest(name)).await);
    let mut manifests = stream::iter(names).map(read).buffered(READS);
    while all.len() < limit
        && let Some((name, segment)) = manifests.next().await
    {
        let Some(segment) = Some(segment?).filter(|segment| segment.drops > 0) else { continue };
        let (wanted, void) = (wanted.map(str::to_owned), void.since(segment.end.void.len()));
        let scan = move |input: &mut dyn BufRead| scan(input, wanted.as_deref(), |it| !void.has(&it.source, it.number));
        for found in
            repository.read_blob(&format::segment_stem(&name), &segment.data, |_| {}, scan).await?.into_iter().rev()
        {
            if !all.contains(&found) {
                all.push(found);
            }
        }
    }
    all.truncate(limit);
    Ok(all)
}

fn scan(
    input: &mut dyn BufRead,
    wanted: Option<&str>,
    counts: impl Fn(&Transaction) -> bool,
) -> io::Result<Vec<Found>> {
    let (mut reader, mut current, mut found) = (FileReader::new(input)?, None, Vec::new());
    while let Some(piece) = reader.read()? {
        let Piece::Event(event) = piece else { continue };
        current = event.begins.or(current);
        let Some(((database, text), transaction)) = event.statement.zip(current.as_ref()) else { continue };
        if counts(transaction) && affected(&database, &text).iter().any(|it| wanted.is_none_or(|name| it.matches(name)))
        {
            found.push(Found {
                gtid: format!("{}:{}", transaction.source, transaction.number),
                time: Timestamp::from_microsecond(transaction.committed_us).unwrap_or_default(),
                database,
                statement: text.chars().take(STATEMENT_MAX).collect(),
            });
        }
    }
    Ok(found)
}
