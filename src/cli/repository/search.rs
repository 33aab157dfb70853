//! The commands that search the archive.

use baton_plugin::cli::search::{Changes, Drops};

use super::super::print_line;
use crate::{
    backup::{
        Kind, Result,
        repository::Repository,
        search::{self, Hit, Query, Wanted},
    },
    core::report::printable,
    mysql::binlog::changes::RowCounts,
};

pub(super) async fn drops(args: Drops, repository: &Repository) -> Result<()> {
    let what = format!("DROP or TRUNCATE of {}", args.name.as_deref().unwrap_or("any table"));
    let query = Query { wanted: Wanted::Drops(args.name), since: args.since, until: args.until };
    print_all(repository, &query, args.limit, &what).await
}

pub(super) async fn changes(args: Changes, repository: &Repository) -> Result<()> {
    let what = format!("such change of {}", args.name);
    let query = Query { wanted: Wanted::Changes(args.name, args.min_rows), since: args.since, until: args.until };
    print_all(repository, &query, args.limit, &what).await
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
