//! Arguments of the commands that search the archive. The plugin passes them on to `baton repository`.

use clap::Args;
use jiff::Timestamp;

use crate::cli::time::parse_past;

/// Arguments of `find-drop`.
#[derive(Debug, Args)]
pub struct Drops {
    /// DATABASE.TABLE, or the name of a table or database. Default: any.
    pub name: Option<String>,
    /// Maximum number of transactions to print.
    #[arg(long, default_value_t = 5)]
    pub limit: usize,
    /// Earliest commit, as a time or as an age such as 2h. Default: the start of the archive.
    #[arg(long, value_parser = parse_past)]
    pub since: Option<Timestamp>,
    /// Latest commit, as a time or as an age. Default: the end of the archive.
    #[arg(long, value_parser = parse_past)]
    pub until: Option<Timestamp>,
}

/// Arguments of `find-changes`.
#[derive(Debug, Args)]
pub struct Changes {
    /// DATABASE.TABLE, or the name of a table or database.
    pub name: String,
    /// Print only the transactions that changed at least this number of its rows, or its definition.
    #[arg(long, default_value_t = 1)]
    pub min_rows: u64,
    /// Maximum number of transactions to print.
    #[arg(long, default_value_t = 20)]
    pub limit: usize,
    /// Earliest commit, as a time or as an age such as 2h. Default: the start of the archive.
    #[arg(long, value_parser = parse_past)]
    pub since: Option<Timestamp>,
    /// Latest commit, as a time or as an age. Default: the end of the archive.
    #[arg(long, value_parser = parse_past)]
    pub until: Option<Timestamp>,
}

impl Drops {
    /// Returns the arguments of `baton repository`.
    pub(super) fn arguments(self) -> Vec<String> {
        let flags = flags(self.limit, self.since, self.until);
        ["find-drop".to_owned()].into_iter().chain(flags).chain(self.name).collect()
    }
}

impl Changes {
    /// Returns the arguments of `baton repository`.
    pub(super) fn arguments(self) -> Vec<String> {
        let start = ["find-changes".to_owned(), format!("--min-rows={}", self.min_rows)];
        start.into_iter().chain(flags(self.limit, self.since, self.until)).chain([self.name]).collect()
    }
}

fn flags(limit: usize, since: Option<Timestamp>, until: Option<Timestamp>) -> impl Iterator<Item = String> {
    let times = [since.map(|time| format!("--since={time}")), until.map(|time| format!("--until={time}"))];
    times.into_iter().flatten().chain([format!("--limit={limit}"), "--".to_owned()])
}
