//! The commands that search the archive. The plugin takes the same arguments, and passes them on.

use clap::Args;
use jiff::Timestamp;

use super::super::{print_line, time::parse_past};
use crate::{
    backup::{
        Kind, Result,
        repository::Repository,
        search::{self, Hit, Query, Wanted},
    },
    core::report::printable,
    mysql::binlog::changes::RowCounts,
};

/// Arguments of `find-drop`.
#[derive(Debug, Args)]
pub(in crate::cli) struct Drops {
    /// DATABASE.TABLE, or the name of a table or database. Default: any.
    name: Option<String>,
    /// Maximum number of transactions to print.
    #[arg(long, default_value_t = 5)]
    limit: usize,
    /// Earliest commit, as a time or as an age such as 2h. Default: the start of the archive.
    #[arg(long, value_parser = parse_past)]
    since: Option<Timestamp>,
    /// Latest commit, as a time or as an age. Default: the end of the archive.
    #[arg(long, value_parser = parse_past)]
    until: Option<Timestamp>,
}

/// Arguments of `find-changes`.
#[derive(Debug, Args)]
pub(in crate::cli) struct Changes {
    /// DATABASE.TABLE, or the name of a table or database.
    name: String,
    /// Print only the transactions that changed at least this number of its rows, or its definition.
    #[arg(long, default_value_t = 1)]
    min_rows: u64,
    /// Maximum number of transactions to print.
    #[arg(long, default_value_t = 20)]
    limit: usize,
    /// Earliest commit, as a time or as an age such as 2h. Default: the start of the archive.
    #[arg(long, value_parser = parse_past)]
    since: Option<Timestamp>,
    /// Latest commit, as a time or as an age. Default: the end of the archive.
    #[arg(long, value_parser = parse_past)]
    until: Option<Timestamp>,
}

impl Drops {
    /// Returns the arguments of `baton repository`.
    pub(in crate::cli) fn arguments(self) -> Vec<String> {
        let flags = flags(self.limit, self.since, self.until);
        ["find-drop".to_owned()].into_iter().chain(flags).chain(self.name).collect()
    }

    pub(super) async fn run(self, repository: &Repository) -> Result<()> {
        let what = format!("DROP or TRUNCATE of {}", self.name.as_deref().unwrap_or("any table"));
        let query = Query { wanted: Wanted::Drops(self.name), since: self.since, until: self.until };
        print_all(repository, &query, self.limit, &what).await
    }
}

impl Changes {
    /// Returns the arguments of `baton repository`.
    pub(in crate::cli) fn arguments(self) -> Vec<String> {
        let start = ["find-changes".to_owned(), format!("--min-rows={}", self.min_rows)];
        start.into_iter().chain(flags(self.limit, self.since, self.until)).chain([self.name]).collect()
    }

    pub(super) async fn run(self, repository: &Repository) -> Result<()> {
        let what = format!("such change of {}", self.name);
        let query = Query { wanted: Wanted::Changes(self.name, self.min_rows), since: self.since, until: self.until };
        print_all(repository, &query, self.limit, &what).await
    }
}

fn flags(limit: usize, since: Option<Timestamp>, until: Option<Timestamp>) -> impl Iterator<Item = String> {
    let times = [since.map(|time| format!("--since={time}")), until.map(|time| format!("--until={time}"))];
    times.into_iter().flatten().chain([format!("--limit={limit}"), "--".to_owned()])
}

/// Prints each transaction as soon as it is found.
async fn print_all(repository: &Repository, query: &Query, limit: usize, what: &str) -> Result<()> {
    let mut printed = 0;
    let print = |hit: Hit| {
        print_line(&line(&hit));
        printed += 1;
        printed < limit
    };
    search::run(repository, query, print).await?;
    let none = format!("the archive has no {what}; a statement is archived one interval after its commit");
    if printed > 0 { Ok(()) } else { Err(Kind::TargetUnreachable.error(none)) }
}

fn line(Hit { gtid, time, void, changes }: &Hit) -> String {
    let rows = changes.rows.iter().map(|((database, table), RowCounts { inserted, updated, deleted })| {
        format!("{database}.{table}: {inserted} inserted, {updated} updated, {deleted} deleted")
    });
    let statements = changes.statements.iter().map(|(database, text)| match database.as_str() {
        "" => text.clone(),
        _ => format!("USE {database}; {text}"),
    });
    let described = Vec::from_iter(rows.chain(statements).map(|text| printable::line(&text))).join("; ");
    let void = if *void { "  (the primary has lost this GTID since; restore by time)" } else { "" };
    format!("{gtid}  {time:.3}  {described}{void}")
}
