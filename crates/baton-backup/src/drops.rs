//! Finds the archived transactions that dropped or truncated a table, so that a user can restore to just before one.

use jiff::Timestamp;

use crate::{
    Result,
    catalog::Catalog,
    repository::Repository,
    search::{self, Query, Wanted},
};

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
    let (query, mut all) =
        (Query { wanted: Wanted::Drops(wanted.map(str::to_owned)), since: None, until: None }, Vec::new());
    let collect = |hit: search::Hit| {
        let found = |(database, statement)| Found { gtid: hit.gtid.clone(), time: hit.time, database, statement };
        all.extend(hit.changes.statements.clone().into_iter().filter(|_| !hit.void).map(found));
        all.len() < limit
    };
    search::within(repository, catalog, &query, collect).await?;
    all.truncate(limit);
    Ok(all)
}
