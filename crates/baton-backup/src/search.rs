//! Searches the archive backwards for the transactions that changed a table.

use std::{
    collections::VecDeque,
    io::{self, BufRead},
    ops::RangeInclusive,
};

use baton_core::model::gtid::GtidSet;
use baton_mysql::binlog::{
    changes::{Changes, Counter},
    transactions::{FileReader, Piece, Transaction},
};
use futures::{StreamExt, TryStreamExt, stream};
use jiff::Timestamp;

use crate::{
    Result,
    catalog::{Catalog, Void},
    format::{self, Segment},
    locate,
    repository::Repository,
    segments::{self, Names},
    statement::{self, Affected},
};

/// Number of segments that are listed at once, of manifests that are read in parallel, and of segments that are scanned
/// in parallel.
const CHUNK: u64 = 450;
const MANIFESTS: usize = 32;
const SCANS: usize = 4;
/// Maximum length of a statement in a result, in characters.
const STATEMENT_MAX: usize = 200;
/// Number of recent results that are remembered to suppress duplicates, because segments can overlap.
const REMEMBERED: usize = 1000;

/// The transactions to find. A name is `DATABASE.TABLE`, or one name that matches a table or a database. Case is
/// ignored.
#[derive(Debug, Clone)]
pub enum Wanted {
    /// Transactions that drop or truncate this table or database. `None` matches any.
    Drops(Option<String>),
    /// Transactions that have a statement on this name, or change at least this number of its rows.
    Changes(String, u64),
}

/// A search.
#[derive(Debug, Clone)]
pub struct Query {
    /// The kind of transaction.
    pub wanted: Wanted,
    /// The earliest commit time.
    pub since: Option<Timestamp>,
    /// The latest commit time.
    pub until: Option<Timestamp>,
}

/// A transaction that was found.
#[derive(Debug)]
pub struct Hit {
    /// Its GTID.
    pub gtid: String,
    /// Its commit time.
    pub time: Timestamp,
    /// Whether a later failover has lost the transaction.
    pub void: bool,
    /// The rows and the start of the statements that match.
    pub changes: Changes,
}

/// Passes the results to `found`, newest first, for as long as it returns `true`.
///
/// # Errors
/// A request fails, or a segment cannot be read.
pub async fn run(repository: &Repository, query: &Query, mut found: impl FnMut(Hit) -> bool) -> Result<()> {
    let catalog = &locate::end(repository).await?;
    let Some(numbers) = numbers(repository, catalog, query).await? else { return Ok(()) };
    let (void, mut shown) = (&catalog.void(), VecDeque::new());
    for last in numbers.clone().rev().step_by(CHUNK as usize) {
        let mut listing = Names::between(repository, &(last.saturating_sub(CHUNK - 1).max(*numbers.start())..=last));
        let mut names = Vec::new();
        while let Some(more) = Some(listing.take(usize::MAX).await?).filter(|more| !more.is_empty()) {
            names.extend(more);
        }
        let read = async |name: String| Ok((segments::manifest(repository, &name).await?.segment, name));
        let manifests = stream::iter(names.into_iter().rev()).map(read).buffered(MANIFESTS);
        let mut scans =
            manifests.map_ok(|(segment, name)| scan(repository, segment, name, query, void)).try_buffered(SCANS);
        while let Some(hits) = scans.try_next().await? {
            for hit in hits.into_iter().rev() {
                let key = (hit.gtid.clone(), hit.time);
                if !shown.contains(&key) && !found(hit) {
                    return Ok(());
                }
                shown.push_front(key);
                shown.truncate(REMEMBERED);
            }
        }
    }
    Ok(())
}

/// Returns the numbers of the segments that can have commits of the period.
async fn numbers(repository: &Repository, catalog: &Catalog, query: &Query) -> Result<Option<RangeInclusive<u64>>> {
    let Some(((mut first, _), end)) = segments::first(repository, 0).await?.zip(catalog.end()) else { return Ok(None) };
    let mut last = end.sequence;
    if let Some(since) = query.since {
        first = *segments::bisect(repository, first..=last, 16, |it| it.end.until >= since).await?.start();
    }
    if let Some(until) = query.until {
        last = *segments::bisect(repository, first..=last, 16, |it| it.end.until > until).await?.end();
    }
    Ok(Some(first..=last))
}

async fn scan(repository: &Repository, segment: Segment, name: String, query: &Query, void: &Void) -> Result<Vec<Hit>> {
    if segment.drops == 0 && matches!(query.wanted, Wanted::Drops(_)) {
        return Ok(Vec::new());
    }
    let (query, void) = (query.clone(), void.since(segment.end.void.len()));
    let read = move |input: &mut dyn BufRead| hits(input, &query, &void);
    repository.read_blob(&format::segment_stem(&name), &segment.data, |_| {}, read).await
}

fn hits(input: &mut dyn BufRead, query: &Query, void: &GtidSet) -> io::Result<Vec<Hit>> {
    let (mut reader, mut counter, mut current, mut all) = (FileReader::new(input)?, None, None, Vec::new());
    let counts = |database: &str, table: &str| matches!(&query.wanted, Wanted::Changes(name, _) if Affected::table(database, table).matches(name));
    while let Some(piece) = reader.read()? {
        let event = match piece {
            Piece::Event(event) => event,
            Piece::Format(format) => {
                counter = Some(Counter::new(&format)?);
                continue;
            }
        };
        if let Some(Transaction { source, number, committed_us }) = &event.begins {
            let (time, void) =
                (Timestamp::from_microsecond(*committed_us).unwrap_or_default(), void.has(source, *number));
            let inside = query.since.is_none_or(|since| since <= time) && query.until.is_none_or(|until| time <= until);
            current =
                inside.then(|| Hit { gtid: format!("{source}:{number}"), time, void, changes: Changes::default() });
        }
        if let (Some(hit), Some(counter)) = (&mut current, &mut counter) {
            counter.add(&event.bytes, &counts, &mut hit.changes)?;
        }
        all.extend(current.take_if(|_| event.ends).and_then(|hit| query.wanted.select(hit)));
    }
    Ok(all)
}

impl Wanted {
    /// Removes the statements that do not match. Returns `None` if the transaction does not match at all.
    fn select(&self, mut hit: Hit) -> Option<Hit> {
        let Changes { rows, statements } = &mut hit.changes;
        statements.retain(|(database, text)| match self {
            Self::Drops(name) => {
                statement::affected(database, text).iter().any(|it| name.as_ref().is_none_or(|name| it.matches(name)))
            }
            Self::Changes(name, _) => statement::may_change(database, text, name),
        });
        statements.iter_mut().for_each(|(_, text)| *text = text.chars().take(STATEMENT_MAX).collect());
        let changed: u64 = rows.values().map(|it| it.inserted + it.updated + it.deleted).sum();
        let enough = matches!(self, Self::Changes(_, least) if changed >= (*least).max(1));
        (enough || !statements.is_empty()).then_some(hit)
    }
}
