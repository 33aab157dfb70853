//! Finds the archived transactions that dropped or truncated a table, so that a user can restore to just before one.

use jiff::Timestamp;

use crate::{
    Kind, Result,
    repository::Repository,
    search::{self, Query, Wanted},
    statement,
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

/// Returns the newest statement that dropped or truncated a table, or with `None` dropped the whole database.
///
/// # Errors
/// The archive has none, or cannot be read.
pub async fn last(repository: &Repository, database: &str, table: Option<&str>) -> Result<Found> {
    let name = table.map_or_else(|| database.to_owned(), |table| format!("{database}.{table}"));
    let (query, mut found) = (Query { wanted: Wanted::Drops(Some(name.clone())), since: None, until: None }, None);
    let fits = |(default, text): &(String, String)| {
        statement::affected(default, text).iter().any(|it| it.includes(database, table))
    };
    let take = |hit: search::Hit| {
        let statement = hit.changes.statements.into_iter().filter(|_| !hit.void).find(fits);
        found = statement.map(|(database, statement)| Found { gtid: hit.gtid, time: hit.time, database, statement });
        found.is_none()
    };
    search::run(repository, &query, take).await?;
    let message = format!("the archive has no drop of {name}; name the time or the transaction to restore");
    found.ok_or_else(|| Kind::TargetUnreachable.error(message))
}
