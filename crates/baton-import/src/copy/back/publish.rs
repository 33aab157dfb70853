//! Hands the filled tables of a restore to the application, and reports the result.

use super::{
    Filled, STAGE, Staged, connect, drop_staging, obstacle,
    swap::{Locked, Swap},
    within,
};
use crate::{
    catalog::{Catalog, ForeignKey, ObjectKind, Table, TableName, read},
    connection::{Action, Connection, SCAN, SLOW, Source},
    copy::definitions,
    error::{Error, Result},
    sql::back,
    text::list,
};

/// The errors of a view and of a routine whose name is taken.
const EXISTS: &[u16] = &[1050, 1304];

/// The result of a restore whose tables are on the primary.
#[derive(Debug, Default)]
pub struct Report {
    /// A description, followed by notes for the user.
    pub notes: Vec<String>,
    /// The reason why the result is not the one that the user has asked for.
    pub failure: Option<String>,
}

impl Staged {
    /// Moves the tables to their place. If they cannot replace the tables in use, it moves them to `DATABASE_restored`,
    /// so that the user can merge the rows. [`Self::complete`] must follow, even after an error.
    ///
    /// # Errors
    /// A name is taken, or a statement fails.
    pub async fn publish(&mut self, filled: Filled) -> Result<()> {
        let Filled { mut primary, live, rows } = filled;
        let locked = match live {
            Ok(live) => Box::pin(self.lock(&mut primary, &self.into, &live)).await,
            Err(refusal) => Err(refusal),
        };
        (self.rows, self.refusal) = (rows, None);
        let (swap, locked) = match locked {
            Err(refusal) if self.keep_replaced_in.is_some() && !refusal.is_transient() => {
                let beside = Box::pin(self.lock(&mut primary, &self.part().beside(), &[])).await;
                let both = |error| obstacle(format!("nothing was replaced: {refusal}; the copy is dropped: {error}"));
                let beside = beside.map_err(both)?;
                self.refusal = Some(refusal.message);
                beside
            }
            locked => locked?,
        };
        let journal = self.write_journal(&swap)?;
        Box::pin(self.swap.insert(swap).execute(&mut primary, journal, locked)).await?;
        primary.close().await;
        Ok(())
    }

    /// Plans the move to `database`, where the copies replace the tables `live`, and locks the tables.
    async fn lock(&self, primary: &mut Connection, database: &str, live: &[Table]) -> Result<(Swap, Locked)> {
        let names = Vec::from_iter(self.tables.iter().map(|table| within(database, &table.name)));
        let replaced = Vec::from_iter(live.iter().map(|table| table.name.clone()));
        let is_new = |name: &TableName| names.contains(name) && !replaced.contains(name);
        let existing = primary.rows(STAGE, &back::find_tables(database, self.part().table)).await?;
        let taken = list(existing.iter().map(read::name).filter(is_new));
        if !taken.is_empty() {
            return Err(obstacle(format!("the cluster already has {taken}")));
        }
        // The text of a trigger can name the original database, so it returns only to that.
        let returning = Vec::from_iter(self.triggers.iter().filter(|it| is_new(&it.table)).cloned());
        let kept_in = self.part().keep_replaced_in.filter(|_| !live.is_empty());
        let swap = Box::pin(Swap::plan(primary, names, (replaced, kept_in.unwrap_or_default()), returning)).await?;
        for name in [Some(database), kept_in].into_iter().flatten() {
            // Even with `IF NOT EXISTS`, the statement waits for the database's open transactions, and blocks new ones.
            if primary.rows(STAGE, &back::find_database(name)).await?.is_empty() {
                primary.execute(STAGE, back::create_database(name, &self.collation)).await?;
            }
        }
        let locked = Box::pin(swap.lock(primary, live, &self.tables)).await?;
        Ok((swap, locked))
    }

    /// Checks whether [`Self::complete`] has anything to do.
    pub fn is_published(&self) -> bool {
        self.swap.is_some()
    }

    /// Finishes [`Self::publish`] on the server that is the primary now. Returns `None` if that server lacks the restored
    /// tables, and the tables in use are as they were. After an error, the call can be repeated.
    pub async fn complete(&mut self, primary: &Source) -> Result<Option<Report>> {
        let Some(swap) = &self.swap else { return Ok(None) };
        let mut primary = connect(primary, self.is_strict).await?;
        let has_arrived = swap.has_arrived(&mut primary).await?;
        let mut repaired = Box::pin(swap.lock_and_repair(&mut primary, has_arrived)).await?;
        self.lapsed.append(&mut repaired.created);
        if !has_arrived {
            repaired.errors.into_iter().next().map_or(Ok(()), Err)?;
            drop_staging(&mut primary).await?;
            primary.close().await;
            self.swap = None;
            return Ok(None);
        }
        let (mut notes, mut errors) = (self.describe(swap), repaired.errors);
        if self.is_home(swap) {
            errors.extend(Box::pin(self.create_keys(&mut primary, swap)).await?);
            errors.extend(Box::pin(self.create_objects(&mut primary, &mut notes)).await?);
        }
        notes.extend(drop_staging(&mut primary).await.err().map(|error| format!("warning: {error}")));
        primary.close().await;
        let problems =
            Vec::from_iter(self.lapse().into_iter().chain(errors.into_iter().map(|it| it.message))).join("; ");
        let failure = match &self.refusal {
            Some(refusal) => Some(format!(
                "nothing was replaced: {refusal}; correct that and restore again, or merge the restored rows with SQL{}",
                self.lapse().map(|lapse| format!("; {lapse}")).unwrap_or_default()
            )),
            None => (!problems.is_empty()).then(|| format!("the tables are in place, but {problems}")),
        };
        Ok(Some(Report { notes, failure }))
    }

    /// Describes what the application had to do without after an interrupted swap, if anything.
    pub fn lapse(&self) -> Option<String> {
        let names = Some(list(&self.lapsed)).filter(|names| !names.is_empty())?;
        Some(format!(
            "an interrupted swap left them without {names} for a while, so check the rows that were written since the swap"
        ))
    }

    /// Checks whether the tables get the names that they had in the backup.
    fn is_home(&self, swap: &Swap) -> bool {
        swap.names.iter().all(|name| name.database == self.database)
    }

    /// Returns the backup's keys from the tables that replace none to the tables that were not restored.
    fn outside_keys(&self, swap: &Swap) -> impl Iterator<Item = &ForeignKey> {
        let originals = |names: &[TableName]| Vec::from_iter(names.iter().map(|it| within(&self.database, it)));
        let (restored, replaced) = (originals(&swap.names), originals(&swap.replaced));
        self.keys.iter().filter(move |key| !restored.contains(&key.parent) && !replaced.contains(&key.child))
    }

    fn describe(&self, swap: &Swap) -> Vec<String> {
        let (mut notes, is_home) =
            (vec![format!("restored {} with {} rows", list(&swap.names), self.rows)], self.is_home(swap));
        let mut note = |text: &str, names: String| notes.extend((!names.is_empty()).then(|| format!("{text} {names}")));
        let (keys, triggers) = (&swap.attached.keys, &swap.attached.triggers);
        let kept =
            format!("kept {} foreign keys and {} triggers; the replaced rows stay in", keys.len(), triggers.len());
        note(&kept, list(swap.replaced.iter().map(|name| within(&swap.kept_in, name))));
        let is_timed = !swap.replaced.is_empty() && !swap.pause.is_zero();
        note("the tables were locked for", list(is_timed.then(|| format!("{:.1?}", swap.pause))));

        let is_replaced = |table: &TableName| swap.replaced.contains(table);
        let former_keys = self.keys.iter().filter(|key| is_replaced(&key.child) || is_replaced(&key.parent));
        let former_keys = former_keys.filter(|key| !keys.iter().any(|it| it.is(key)));
        let former_keys = former_keys.filter(|key| is_replaced(&key.child) || !swap.names.contains(&key.child));
        let former = self.triggers.iter().filter(|it| is_replaced(&it.table)).map(|it| &it.object);
        let former = former.filter(|object| !triggers.iter().any(|it| it.object.name == object.name));
        let gone = former_keys.map(ToString::to_string).chain(former.map(ToString::to_string));
        note("warning: the replaced tables no longer had", list(gone));

        // An event would run at once.
        let objects = self.objects.iter().filter(|it| !is_home || it.kind == ObjectKind::Event);
        note("left out", list(self.triggers.iter().filter(|_| !is_home).map(|it| &it.object).chain(objects)));
        note(
            "left out the foreign keys to other tables:",
            list(self.outside_keys(swap).filter(|_| !is_home).map(ForeignKey::outline)),
        );
        notes
    }

    /// Creates the [`Self::outside_keys`] that hold. Each is created before its check, so that no parent is deleted in between.
    async fn create_keys(&self, primary: &mut Connection, swap: &Swap) -> Result<Vec<Error>> {
        let (present, mut errors) = (read::foreign_keys(primary, &swap.names).await?, Vec::new());
        for key in self.outside_keys(swap) {
            let what = format!("create the foreign key {}", key.outline());
            let created = async {
                if primary
                    .rows(STAGE, &back::find_tables(&key.parent.database, Some(&key.parent.name)))
                    .await?
                    .is_empty()
                {
                    return Err(obstacle(format!("failed to {what}: {} does not exist", key.parent)));
                }
                if !present.iter().any(|it| it.is(key)) {
                    primary.execute(Action::new(&what, SLOW), back::add_foreign_key(key)).await?;
                }
                let query = back::count_orphans(key, (&key.child, &key.parent), 0);
                let orphans = primary.last(Action::new(&what, SCAN), &[query]).await?.number(0);
                if orphans == 0 {
                    return Ok(());
                }
                primary.execute(Action::new(&what, SLOW), back::drop_foreign_key(key, &[])).await?;
                Err(obstacle(format!("failed to {what}: {orphans} rows have no parent")))
            };
            match created.await {
                Err(error) if error.is_transient() => return Err(error),
                result => errors.extend(result.err()),
            }
        }
        Ok(errors)
    }

    /// Creates the views and routines that the database lacks. A view can depend on another.
    async fn create_objects(&self, primary: &mut Connection, notes: &mut Vec<String>) -> Result<Vec<Error>> {
        let mut pending = Vec::from_iter(self.objects.iter().filter(|it| it.kind != ObjectKind::Event));
        // A catalog without databases keeps `create_object` from altering one.
        let (catalog, mut existing) = (Catalog::default(), Vec::new());
        loop {
            let (count, mut errors) = (pending.len(), Vec::new());
            for object in std::mem::take(&mut pending) {
                match definitions::create_object(primary, &catalog, object).await {
                    Ok(()) => {}
                    Err(error) if error.is(EXISTS) => existing.push(object),
                    Err(error) if error.is_transient() => return Err(error),
                    Err(error) => {
                        pending.push(object);
                        errors.push(error);
                    }
                }
            }
            if pending.len() == count {
                notes.extend((!existing.is_empty()).then(|| format!("kept the existing {}", list(existing))));
                return Ok(errors);
            }
        }
    }
}
