//! Copies a table or a database from a restored backup to a running primary, through its binary log.
//!
//! The tables are filled in the database [`STAGING`] and compared, and a [`Swap`] then moves them to their place, so no
//! client sees a partial table. The restored server is discarded afterward, so its tables first move to the same database,
//! where both sides have the same names.
//!
//! ```text
//! Part::check -> Part::stage -> Staged::fill -> Staged::publish -> Staged::complete
//!                                    ^--------- after a failover ---------'
//! ```
//!
//! The first statement of a swap writes the [`Staged`] restore to a journal in [`STAGING`]. A server that has applied any
//! part of the swap therefore has the journal, and another Job can continue with `Staged::interrupted` and `Staged::complete`.

mod fill;
mod publish;
mod swap;

use baton_core::model::observation::{FilterKind, Filters};
use baton_mysql::local::Login;
use regex::Regex;
use serde::{Deserialize, Serialize};

use self::swap::Swap;
pub use self::{fill::Filled, publish::Report};
use crate::{
    catalog::{ForeignKey, Object, ObjectKind, Table, TableName, Trigger, read},
    connection::{Action, Connection, Endpoint, SCAN, SLOW, Source},
    error::{Error, ErrorKind, Result},
    selection::Selection,
    sql::{
        self,
        back::{self, STAGING},
        target,
    },
    text::list,
};

const STAGE: Action<'static> = Action::new("prepare the tables", SLOW);

/// A table or a database, and the database that gets it.
#[derive(Debug, Clone, Copy)]
pub struct Part<'a> {
    /// The database in the backup.
    pub database: &'a str,
    /// The table, or `None` for all.
    pub table: Option<&'a str>,
    /// The database on the primary.
    pub into: &'a str,
    /// The database that gets the tables whose names are taken in `into`. `None` refuses such a name.
    pub keep_replaced_in: Option<&'a str>,
}

/// The tables of a `Part` on the restored server, and the state of their copy.
#[derive(Debug, Serialize, Deserialize)]
pub struct Staged {
    /// The caller's ID of the restore.
    pub request: String,
    // The fields of the `Part`.
    database: String,
    table: Option<String>,
    into: String,
    keep_replaced_in: Option<String>,
    /// The tables in [`STAGING`], with only the foreign keys among them.
    #[serde(skip)]
    tables: Vec<Table>,
    /// The foreign keys from and to the tables, under the names in the backup.
    keys: Vec<ForeignKey>,
    triggers: Vec<Trigger>,
    /// The views, routines and events of a whole database.
    objects: Vec<Object>,
    collation: String,
    /// Whether a server of the cluster has `innodb_strict_mode`.
    is_strict: bool,
    /// The swap that may have begun.
    #[serde(skip)]
    swap: Option<Swap>,
    /// Number of the rows in that swap.
    rows: u64,
    /// The reason why that swap puts the tables beside those that they should replace.
    refusal: Option<String>,
    /// The keys and triggers that the application had to do without after an interrupted swap.
    lapsed: Vec<String>,
}

fn obstacle(message: String) -> Error {
    Error::new(ErrorKind::Obstacle, message)
}

/// Returns the name that `table` would have in `database`.
fn within(database: &str, table: &TableName) -> TableName {
    TableName { database: database.to_owned(), name: table.name.clone() }
}

/// Connects to the primary, and takes the lock that guards [`STAGING`].
async fn connect(primary: &Source, is_strict: bool) -> Result<Connection> {
    let renamed = |error: Error| Error { message: error.message.replace("the source", "the primary"), ..error };
    let mut connection = Box::pin(Endpoint::source(primary).connect()).await.map_err(renamed)?;
    connection.side = "the primary";
    let statements = [back::prepare(is_strict), back::LOCK.to_owned()];
    if connection.last(Action::new("take the lock of restores", SLOW), &statements).await?.number(0) != 1 {
        return Err(Error::new(ErrorKind::Busy, "another restore is writing to the primary"));
    }
    Ok(connection)
}

async fn drop_staging(primary: &mut Connection) -> Result<()> {
    if !primary.rows(STAGE, &back::find_database(STAGING)).await?.is_empty() {
        primary.execute(Action::new(&format!("drop the database {STAGING}"), SCAN), back::drop_staging()).await?;
    }
    Ok(())
}

/// Selects one database.
async fn only(connection: &mut Connection, database: &str) -> Result<Selection> {
    let all = connection.rows(STAGE, &sql::catalog::databases(&Selection::default())).await?;
    Ok(Selection::without(all.iter().map(|it| it.text(0)).filter(|other| other != database)))
}

/// Removes the tables of an unfinished copy from the primary, and returns true. If a swap has begun, it only gives the
/// application its keys and triggers back, leaves the journal for the next Job, and returns false.
pub async fn clean_up(primary: &Source) -> Result<bool> {
    let mut primary = connect(primary, true).await?;
    let Some((mut staged, swap)) = read_journal(&mut primary).await? else {
        drop_staging(&mut primary).await?;
        primary.close().await;
        return Ok(true);
    };
    primary.execute(STAGE, back::prepare(staged.is_strict)).await?;
    let has_arrived = swap.has_arrived(&mut primary).await?;
    let repaired = Box::pin(swap.lock_and_repair(&mut primary, has_arrived)).await?;
    staged.lapsed.extend(repaired.created);
    primary.execute(STAGE, staged.write_journal(&swap)?).await?;
    primary.close().await;
    Ok(false)
}

async fn read_journal(primary: &mut Connection) -> Result<Option<(Staged, Swap)>> {
    if primary.rows(STAGE, &back::find_tables(STAGING, Some(back::JOURNAL))).await?.is_empty() {
        return Ok(None);
    }
    let Some(row) = primary.rows(STAGE, &back::read_journal()).await?.pop() else { return Ok(None) };
    serde_json::from_slice(row.bytes(0)).map(Some).map_err(|error| {
        obstacle(format!(
            "failed to read the journal of an interrupted restore: {error}; check the foreign keys and triggers of its tables, \
             and drop the database {STAGING}"
        ))
    })
}

impl Staged {
    /// Returns the restore of an earlier Job whose swap has begun. Only [`Self::complete`] can continue it.
    ///
    /// # Errors
    /// A statement fails, or the journal is unreadable.
    pub async fn interrupted(primary: &Source) -> Result<Option<Self>> {
        let mut primary = connect(primary, true).await?;
        let journal = read_journal(&mut primary).await?;
        primary.close().await;
        Ok(journal.map(|(staged, swap)| Self { swap: Some(swap), ..staged }))
    }

    /// Builds the statement that writes the journal.
    fn write_journal(&self, swap: &Swap) -> Result<String> {
        let state = serde_json::to_string(&(self, swap));
        Ok(back::write_journal(&state.map_err(|error| obstacle(format!("failed to encode the journal: {error}")))?))
    }

    fn part(&self) -> Part<'_> {
        let (table, keep_replaced_in) = (self.table.as_deref(), self.keep_replaced_in.as_deref());
        Part { database: &self.database, table, into: &self.into, keep_replaced_in }
    }
}

/// Checks whether one of `servers` has `innodb_strict_mode`, or does not report it.
async fn is_strict(servers: &[Source]) -> bool {
    for server in servers {
        let Ok(mut connection) = Box::pin(Endpoint::source(server).connect()).await else { return true };
        let value = connection.last(STAGE, &[back::IS_STRICT]).await;
        connection.close().await;
        if !value.is_ok_and(|it| it.bytes(0) == b"0") {
            return true;
        }
    }
    false
}

/// Checks whether a rule of a filter covers a table in `database`. A rule that ignores tables must cover all of them.
fn covers(kind: FilterKind, rule: &str, database: &str) -> bool {
    match kind {
        FilterKind::DoTable => rule.strip_prefix(database).is_some_and(|rest| rest.starts_with('.')),
        FilterKind::WildIgnoreTable if !rule.ends_with(".%") => false,
        FilterKind::WildDoTable | FilterKind::WildIgnoreTable => {
            let pattern = regex::escape(&rule.split('.').next().unwrap_or_default().replace('\\', ""));
            Regex::new(&format!("^{}$", pattern.replace('_', ".").replace('%', ".*")))
                .is_ok_and(|it| it.is_match(database))
        }
        _ => rule == database,
    }
}

impl Part<'_> {
    /// Checks that the filters of `server` treat all databases that the restore can write to alike.
    ///
    /// # Errors
    /// They do not, so a rename would stop its applier or leave it with the old table.
    pub fn check_filters(self, server: &str, filters: &Filters) -> Result<()> {
        use FilterKind::{BinlogDoDb, BinlogIgnoreDb, DoDb, DoTable, IgnoreDb, WildDoTable, WildIgnoreTable};
        let beside = self.keep_replaced_in.map(|_| self.beside());
        let others = [Some(self.into), self.keep_replaced_in, beside.as_deref()].into_iter().flatten();
        let kinds = [DoDb, DoTable, WildDoTable, BinlogDoDb, IgnoreDb, WildIgnoreTable, BinlogIgnoreDb];
        let lists = |kind, database| filters.rules(kind).any(|rule| covers(kind, rule, database));
        let mut pairs = others.flat_map(|database| kinds.map(|kind| (kind, database)));
        let Some((kind, other)) = pairs.find(|(kind, other)| lists(*kind, other) != lists(*kind, STAGING)) else {
            return Ok(());
        };
        let (listed, missing) = if lists(kind, other) { (other, STAGING) } else { (STAGING, other) };
        Err(obstacle(format!(
            "{server} has {} for the database {listed}, but not for {missing}, so it could not apply the restore; add \
             {missing} to that filter, or restore into another database",
            kind.name()
        )))
    }

    /// Returns the database that gets the tables if they cannot replace those in use.
    fn beside(self) -> String {
        format!("{}_restored", self.database)
    }

    /// Checks that the names are allowed and free, and that the account can write, before a long restore begins. It drops
    /// an unfinished copy, so `Staged::interrupted` must come first.
    ///
    /// # Errors
    /// One of those does not hold.
    pub async fn check(self, primary: &Source) -> Result<()> {
        let is_reserved = |name: &&str| !Selection::without([STAGING]).includes(&name.to_lowercase());
        if let Some(name) = [self.database, self.into].into_iter().chain(self.keep_replaced_in).find(is_reserved) {
            return Err(obstacle(format!("the database {name} belongs to MySQL or Baton")));
        }
        if self.keep_replaced_in.is_some_and(|kept| kept.eq_ignore_ascii_case(self.into)) {
            return Err(obstacle(format!("the replaced tables cannot stay in {}; name another database", self.into)));
        }
        let mut primary = connect(primary, true).await?;
        drop_staging(&mut primary).await?;
        let taken =
            primary.rows(STAGE, &back::find_tables(self.keep_replaced_in.unwrap_or(self.into), self.table)).await?;
        if !taken.is_empty() {
            let fix = match self.keep_replaced_in {
                Some(_) => {
                    "if a restore has replaced the table, that is the only copy of its newer rows; to replace it again, name \
                     another database with --keep-replaced-in"
                }
                None => "restore into another database, or use --replace",
            };
            return Err(obstacle(format!("the cluster already has {}; {fix}", list(taken.iter().map(read::name)))));
        }
        primary.batch(STAGE, &[back::create_database(STAGING, "binary"), back::drop_staging()]).await?;
        primary.close().await;
        Ok(())
    }

    /// Prepares the restored server for `Staged::fill`, which makes it useless for anything else. `servers` are those of
    /// the cluster.
    ///
    /// # Errors
    /// The server lacks the table or the database.
    pub async fn stage(self, restored: &Login, servers: &[Source], request: String) -> Result<Staged> {
        let mut local = Endpoint::Local(restored).connect().await?;
        // The backup can be from the time of another restore.
        local.batch(STAGE, &[target::prepare(local.version), back::drop_staging()]).await?;
        let selection = only(&mut local, self.database).await?;
        let names = self.find(&mut local, &selection).await?;
        let collation = read::databases(&mut local, &selection).await?.pop().unwrap_or_default().collation;
        let (keys, triggers) =
            (read::foreign_keys(&mut local, &names).await?, read::triggers(&mut local, &names).await?);
        let mut objects = if self.table.is_none() { read::objects(&mut local, &selection).await? } else { Vec::new() };
        objects.retain(|object| object.kind != ObjectKind::Trigger);

        // Triggers prevent the move. On the primary, a key to another table would constrain one that is in use.
        let mut statements = Vec::from_iter(triggers.iter().map(|it| back::drop_trigger(&it.object.name)));
        let outside = keys.iter().filter(|key| !names.contains(&key.parent));
        statements.extend(outside.map(|key| back::drop_foreign_key(key, &[])));
        let moves = Vec::from_iter(names.iter().map(|name| (name.clone(), within(STAGING, name))));
        statements.extend([back::create_database(STAGING, &collation), back::rename(&moves)]);
        local.batch(STAGE, &statements).await?;
        let selection = only(&mut local, STAGING).await?;
        let tables = read::tables(&mut local, &selection).await?;
        local.close().await;
        let is_strict = is_strict(servers).await;
        Ok(Staged {
            request,
            database: self.database.to_owned(),
            table: self.table.map(str::to_owned),
            into: self.into.to_owned(),
            keep_replaced_in: self.keep_replaced_in.map(str::to_owned),
            tables,
            keys,
            triggers,
            objects,
            collation,
            is_strict,
            swap: None,
            rows: 0,
            refusal: None,
            lapsed: Vec::new(),
        })
    }

    async fn find(self, local: &mut Connection, selection: &Selection) -> Result<Vec<TableName>> {
        let mut names =
            Vec::from_iter(local.rows(STAGE, &sql::catalog::tables(selection)).await?.iter().map(read::name));
        let known = list(&names);
        names.retain(|it| self.table.is_none_or(|table| it.name == table));
        match self.table.filter(|_| !known.is_empty()) {
            _ if !names.is_empty() => Ok(names),
            Some(table) => Err(obstacle(format!("at that moment there was no table {table}, but only {known}"))),
            None => Err(obstacle(format!("at that moment there was no database {} with tables", self.database))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filter_that_keeps_the_destination_must_keep_the_staging_database() {
        let passes = |kind, rules: &str, into| {
            let mut filters = Filters::default();
            filters.add(kind, rules);
            Part { database: "app", table: None, into, keep_replaced_in: None }.check_filters("db2", &filters).is_ok()
        };
        for (kind, rules) in
            [(FilterKind::DoDb, "app"), (FilterKind::DoTable, "app.t"), (FilterKind::WildDoTable, "a_p.%")]
        {
            assert!(!passes(kind, rules, "app") && passes(kind, rules, "app_restored"), "{rules}");
        }
        assert!(passes(FilterKind::WildDoTable, r"app%.%,baton\_%.%", "app"));
        assert!(!passes(FilterKind::DoDb, "app,baton_restore_staging", "app_restored"));
        assert!(!passes(FilterKind::IgnoreDb, "app", "app") && passes(FilterKind::IgnoreDb, "app", "app_restored"));
        assert!(
            !passes(FilterKind::WildIgnoreTable, "app.%", "app")
                && passes(FilterKind::WildIgnoreTable, "app.t%", "app")
        );
    }
}
