//! Copies a table or a database from a restored backup to a running primary, through its binary log.
//!
//! The tables are filled in the database [`STAGING`] and compared, and one `RENAME TABLE` then moves them to their place.
//! That statement fails if a name is taken, so nothing is overwritten and no client sees a partial table. The restored
//! server is discarded afterward, so its tables first move to the same database, where both sides have the same names.

use baton_mysql::local::Login;
use tokio::sync::mpsc;

use super::{batch::Batch, definitions, rows};
use crate::{
    catalog::{Catalog, Object, ObjectKind, TableName, read},
    compare::compare_piece,
    connection::{Action, Connection, Endpoint, QUICK, SCAN, SLOW, Source},
    error::{Error, ErrorKind, Result},
    progress::{Progress, Reporter},
    ranges::Queue,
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
}

/// The tables of a `Part`, ready to be copied from the restored server.
#[derive(Debug)]
pub struct Staged {
    /// Has no databases, so that creating a stored program does not alter one.
    catalog: Catalog,
    collation: String,
    notes: Vec<String>,
}

fn obstacle(message: String) -> Error {
    Error::new(ErrorKind::Obstacle, message)
}

/// Connects to the primary, takes the lock that guards [`STAGING`], and drops what an earlier attempt has left there.
async fn connect(primary: &Source) -> Result<Connection> {
    let renamed = |error: Error| Error { message: error.message.replace("the source", "the primary"), ..error };
    let mut connection = Endpoint::source(primary).connect().await.map_err(renamed)?;
    connection.side = "the primary";
    if connection.last(Action::new("take the lock of restores", SLOW), &[back::PREPARE, back::LOCK]).await?.number(0)
        != 1
    {
        return Err(Error::new(ErrorKind::Busy, "another restore is writing to the primary"));
    }
    if !connection.rows(STAGE, &back::find_staging()).await?.is_empty() {
        connection.execute(Action::new("drop the tables of an unfinished restore", SCAN), back::drop_staging()).await?;
    }
    Ok(connection)
}

/// Removes the tables of an unfinished copy from the primary.
///
/// # Errors
/// A statement fails.
pub async fn clean_up(primary: &Source) -> Result<()> {
    Box::pin(connect(primary)).await?.close().await;
    Ok(())
}

impl Part<'_> {
    /// Checks that the names are allowed and free, and that the account can write, before a long restore begins.
    ///
    /// # Errors
    /// One of those does not hold.
    pub async fn check(self, primary: &Source) -> Result<()> {
        let is_reserved = |name: &&str| !Selection::without([STAGING]).includes(&name.to_lowercase());
        if let Some(name) = [self.database, self.into].into_iter().find(is_reserved) {
            return Err(obstacle(format!("the database {name} belongs to MySQL or Baton")));
        }
        let mut primary = Box::pin(connect(primary)).await?;
        let taken = primary.rows(STAGE, &back::find_tables(self.into, self.table)).await?;
        if !taken.is_empty() {
            let names = list(taken.iter().map(read::name));
            return Err(obstacle(format!("the cluster already has {names}; restore into another database")));
        }
        primary.batch(STAGE, &[back::create_database(STAGING, "binary"), back::drop_staging()]).await?;
        primary.close().await;
        Ok(())
    }

    /// Checks whether the primary has a table of the part.
    ///
    /// # Errors
    /// The query fails.
    pub async fn has_arrived(self, primary: &Source) -> Result<bool> {
        let mut primary = Box::pin(connect(primary)).await?;
        let found = primary.rows(STAGE, &back::find_tables(self.into, self.table)).await?;
        primary.close().await;
        Ok(!found.is_empty())
    }

    /// Prepares the restored server for `Staged::copy`, which makes it useless for anything else.
    ///
    /// # Errors
    /// The server lacks the table or the database.
    pub async fn stage(self, restored: &Login) -> Result<Staged> {
        let mut local = Endpoint::Local(restored).connect().await?;
        // The backup can be from the time of another restore.
        local.batch(STAGE, &[target::prepare(local.version), back::drop_staging()]).await?;
        let all = read::databases(&mut local, &Selection::default()).await?;
        let only = |name: &str| Selection::without(all.iter().map(|it| &it.name).filter(|other| *other != name));
        let collation = all.iter().find(|it| it.name == self.database).map(|it| it.collation.clone());
        let tables = self.find(&mut local, &only(self.database)).await?;
        let objects = read::objects(&mut local, &only(self.database)).await?;
        let (objects, mut notes) = self.select_objects(&mut local, objects).await?;
        let collation = collation.unwrap_or_default();
        local.batch(STAGE, &[back::create_database(STAGING, &collation), back::rename(&tables, STAGING)]).await?;
        notes.extend(drop_foreign_keys(&mut local).await?);
        let tables = read::tables(&mut local, &only(STAGING)).await?;
        local.close().await;
        Ok(Staged { catalog: Catalog { tables, objects, ..Catalog::default() }, collation, notes })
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

    /// Returns the objects to create, and a note about the others. Their text can name the original database, so they
    /// return only to that. Events never do, because they would run at once. Drops the triggers, which prevent the move.
    async fn select_objects(self, local: &mut Connection, mut all: Vec<Object>) -> Result<(Vec<Object>, Vec<String>)> {
        let triggers = local.rows(STAGE, &back::triggers(self.database, self.table)).await?;
        let triggers = Vec::from_iter(triggers.iter().map(read::name));
        local.batch(STAGE, &Vec::from_iter(triggers.iter().map(target::drop_trigger))).await?;
        all.retain(|it| self.table.is_none() || it.kind == ObjectKind::Trigger && triggers.contains(&it.name));
        let (kept, left): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|it| self.into == self.database && it.kind != ObjectKind::Event);
        Ok((kept, Vec::from_iter((!left.is_empty()).then(|| format!("left out {}", list(&left))))))
    }
}

/// Drops the foreign keys to tables that are not copied. On the primary, they would constrain the tables that are in use.
async fn drop_foreign_keys(local: &mut Connection) -> Result<Option<String>> {
    let keys = local.rows(STAGE, &back::outside_keys()).await?;
    let statements = keys.iter().map(|key| back::drop_foreign_key(&key.text(0), &key.text(1)));
    local.batch(STAGE, &Vec::from_iter(statements)).await?;
    let names = list(keys.iter().map(|key| format!("{} of {} {}", key.text(1), key.text(0), key.text(2))));
    Ok((!keys.is_empty()).then(|| format!("left out the foreign keys to other tables: {names}")))
}

impl Staged {
    /// Copies the tables into the database `into`. Returns a description, followed by notes for the user, and the errors of
    /// the views and stored programs that could not be created. After an error, the
    /// call can be repeated, and `clean_up` removes what it has written.
    ///
    /// # Errors
    /// A statement fails, or the copy differs.
    pub async fn copy(
        &self,
        restored: &Login,
        (primary, into): (&Source, &str),
        progress: impl Fn(Progress) + Send + Sync,
    ) -> Result<(Vec<String>, Vec<Error>)> {
        let (mut local, mut primary) = (Endpoint::Local(restored).connect().await?, Box::pin(connect(primary)).await?);
        let (tables, reporter) = (&self.catalog.tables, Reporter::new(&progress));
        primary.batch(STAGE, &[back::create_database(STAGING, &self.collation), target::use_database(STAGING)]).await?;
        for table in tables {
            primary.execute(Action::new(&format!("create table {}", table.name.name), SLOW), &table.definition).await?;
        }
        let retyped =
            Box::pin(fill(&mut local, &mut primary, &Queue::new(tables, Vec::new(), &reporter), &reporter)).await?;
        primary
            .batch(
                Action::new("compute the statistics", SCAN),
                &Vec::from_iter(tables.iter().flat_map(target::analyze)),
            )
            .await?;
        let names = Vec::from_iter(tables.iter().map(|table| table.name.clone()));
        let publish = [back::create_database(into, &self.collation), back::rename(&names, into)];
        primary.batch(Action::new(&format!("move the tables to {into}"), SLOW), &publish).await?;

        let names = list(names.iter().map(|it| format!("{into}.{}", it.name)));
        let mut notes = vec![format!("restored {names} with {} rows", reporter.update(|_| {}).rows)];
        notes.extend(self.notes.iter().cloned());
        notes.extend(
            retyped.then(|| "warning: dates and other typed values inside JSON have become strings".to_owned()),
        );
        notes.extend(primary.execute(STAGE, back::drop_staging()).await.err().map(|error| format!("warning: {error}")));
        let errors = self.create_objects(&mut primary).await;
        tokio::join!(local.close(), primary.close());
        Ok((notes, errors))
    }

    /// Creates the views and stored programs. A view can depend on another.
    async fn create_objects(&self, primary: &mut Connection) -> Vec<Error> {
        let mut pending = Vec::from_iter(&self.catalog.objects);
        loop {
            let (count, mut errors) = (pending.len(), Vec::new());
            for object in std::mem::take(&mut pending) {
                if let Err(error) = definitions::create_object(primary, &self.catalog, object).await {
                    pending.push(object);
                    errors.push(error);
                }
            }
            if pending.len() == count {
                return errors;
            }
        }
    }
}

/// Copies and compares all rows. Returns whether a JSON value has lost a type.
async fn fill(
    local: &mut Connection,
    primary: &mut Connection,
    queue: &Queue<'_>,
    reporter: &Reporter<'_>,
) -> Result<bool> {
    local.batch(Action::new("begin to read", QUICK), &back::BEGIN).await?;
    let mut retyped = false;
    while let Some(piece) = queue.next(local).await? {
        let (batches, inbox) = mpsc::channel(1);
        let ((), (count, _)) = tokio::try_join!(
            rows::read(local, &piece, batches, Batch::of_tuples),
            rows::write(primary, piece.table, inbox, reporter)
        )?;
        let outcome = compare_piece(local, primary, &piece, false).await?;
        if !outcome.equal {
            return Err(obstacle(format!("the primary has stored other values in {}", piece.table.name.name)));
        }
        retyped |= outcome.retyped;
        queue.finish(local, &piece, count).await?;
    }
    Ok(retyped)
}
