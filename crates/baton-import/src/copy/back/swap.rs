//! Moves filled tables to their names, and gives them the foreign keys and the triggers of the tables that they replace.
//!
//! `RENAME TABLE` takes a table's keys and triggers along, including the keys of its children. A swap therefore drops them,
//! renames, and creates them again. No row changes, so no trigger fires and nothing cascades. `LOCK TABLES` hides those
//! steps from the application.
//!
//! MySQL commits each step alone. All steps travel in one request, so the server does not wait for the client in between.
//! A failover or a lost connection can still cut them short, and [`Swap::repair`] then creates what the primary lacks.

use std::{collections::BTreeSet, time::Duration};

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::{STAGE, obstacle, within};
use crate::{
    catalog::{ForeignKey, Object, Table, TableName, Trigger, read},
    connection::{Action, Connection, SCAN, SLOW},
    copy::definitions::portable,
    error::{Error, ErrorKind, Result},
    sql::{
        self,
        back::{self, STAGING},
        locks::UNLOCK,
        target,
    },
    text::list,
};

/// Number of requests for the table locks, and the pause in which the application catches up after each.
const LOCK_ATTEMPTS: u32 = 12;
const LOCK_PAUSE: Duration = Duration::from_secs(3);
/// Longest search for the orphans of one key, in milliseconds. The application waits for it.
const ORPHANS_LIMIT_MS: u64 = 300_000;
const DUPLICATE_KEY_NAME: u16 = 1826;
const QUERY_TIMEOUT: u16 = 3024;

/// The plan for moving the tables in [`STAGING`] to one database.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Swap {
    /// The names that the tables get.
    pub(super) names: Vec<TableName>,
    /// The existing tables that the restored tables replace. They move to the database `kept_in`.
    pub(super) replaced: Vec<TableName>,
    pub(super) kept_in: String,
    pub(super) attached: Attached,
    /// The backup's triggers of the other tables. The tables stay in place if one cannot be created.
    returning: Vec<Trigger>,
    /// The tables that share a foreign key with a table that is renamed or altered. MySQL locks them for those statements.
    neighbors: BTreeSet<TableName>,
    /// The time for which the tables were locked.
    pub(super) pause: Duration,
}

/// The foreign keys from and to the replaced tables, and their triggers.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Attached {
    pub(super) keys: Vec<ForeignKey>,
    pub(super) triggers: Vec<Trigger>,
}

/// The result of [`Swap::repair`].
#[derive(Default)]
pub(super) struct Repaired {
    /// The keys and triggers that were missing, and now exist.
    pub(super) created: Vec<String>,
    pub(super) errors: Vec<Error>,
}

impl Attached {
    async fn read(primary: &mut Connection, tables: &[TableName]) -> Result<Self> {
        Ok(Self { keys: read::foreign_keys(primary, tables).await?, triggers: read::triggers(primary, tables).await? })
    }
}

impl Swap {
    /// Reads the keys and triggers of the `replaced` tables, and checks what it can without blocking the application.
    pub(super) async fn plan(
        primary: &mut Connection,
        names: Vec<TableName>,
        (replaced, kept_in): (Vec<TableName>, &str),
        returning: Vec<Trigger>,
    ) -> Result<Self> {
        let attached = Attached::read(primary, &replaced).await?;
        let altered = Vec::from_iter(names.iter().chain(attached.keys.iter().map(|key| &key.child)).cloned());
        let related = read::foreign_keys(primary, &altered).await?;
        let ends = related.into_iter().flat_map(|key| [Some(key.child), key.has_parent.then_some(key.parent)]);
        let (neighbors, kept_in) = (ends.flatten().collect(), kept_in.to_owned());
        let swap = Self { names, replaced, kept_in, attached, returning, neighbors, pause: Duration::ZERO };
        swap.require_no_orphans(primary, false).await?;
        for Trigger { object, .. } in &swap.attached.triggers {
            let mut statements = create_trigger(object, STAGING);
            statements.extend([target::LEAVE.into(), back::drop_trigger(&within(STAGING, &object.name)).into()]);
            send(primary, &format!("try to create {object} again"), &statements).await?;
        }
        Ok(swap)
    }

    fn staged(&self) -> impl Iterator<Item = TableName> {
        self.names.iter().map(|name| within(STAGING, name))
    }

    /// Fails if the swap would leave a row without its parent. Under the locks, only the keys with a table that the
    /// application can have changed are checked again.
    async fn require_no_orphans(&self, primary: &mut Connection, is_locked: bool) -> Result<()> {
        let mut found = Vec::new();
        for key in self.attached.keys.iter().filter(|key| key.has_parent) {
            let is_replaced = |table: &TableName| self.replaced.contains(table);
            if is_locked && is_replaced(&key.child) && is_replaced(&key.parent) {
                continue;
            }
            let after = |table: &TableName| if is_replaced(table) { within(STAGING, table) } else { table.clone() };
            let query = back::count_orphans(key, (&after(&key.child), &after(&key.parent)), ORPHANS_LIMIT_MS);
            let count = match primary.last(Action::new(&format!("check {key}"), SCAN), &[query]).await {
                Err(error) if error.is(&[QUERY_TIMEOUT]) => {
                    return Err(obstacle(format!("the check of {key} would block the application for over 5 minutes")));
                }
                result => result?.number(0),
            };
            found.extend(
                (count > 0).then(|| format!("{count} rows of {} would have no parent in {}", key.child, key.parent)),
            );
        }
        if found.is_empty() { Ok(()) } else { Err(obstacle(list(found))) }
    }

    /// Locks the tables, and returns the statements of the swap. `live` has the definitions that the copies were created
    /// with, and `restored` those in the backup. After an error, nothing is locked or changed.
    pub(super) async fn lock(&self, primary: &mut Connection, live: &[Table], restored: &[Table]) -> Result<Locked> {
        let own = self.staged().chain([back::journal()]);
        lock(primary, own.chain(self.replaced.clone()).chain(self.neighbors.clone()).collect()).await?;
        let since = Instant::now();
        let checked = async {
            let counters = self.check_unchanged(primary, live, restored).await?;
            self.check_keys(primary).await?;
            self.require_no_orphans(primary, true).await?;
            self.statements(primary, counters).await
        };
        let statements = checked.await;
        if statements.as_ref().is_err_and(|error| error.kind != ErrorKind::Connection) {
            primary.execute(STAGE, UNLOCK).await?;
        }
        Ok(Locked { statements: statements?, since })
    }

    /// Fails if DDL has changed a replaced table. Returns the statements that keep new rows from reusing an ID.
    async fn check_unchanged(
        &self,
        primary: &mut Connection,
        live: &[Table],
        restored: &[Table],
    ) -> Result<Vec<String>> {
        let (mut counters, mut is_same) = (Vec::new(), Attached::read(primary, &self.replaced).await? == self.attached);
        for table in live {
            let shown = primary.last(STAGE, &[sql::catalog::show_create("TABLE", &table.name)]).await?;
            let (definition, next) =
                Table { definition: shown.bytes(1).to_vec(), ..Table::default() }.split_definition();
            is_same &= definition == table.split_definition().0;
            let former =
                restored.iter().find(|it| it.name.name == table.name.name).and_then(|it| it.split_definition().1);
            counters.extend(next.max(former).map(|next| back::set_auto_increment(&within(STAGING, &table.name), next)));
        }
        match is_same {
            true => Ok(counters),
            false => Err(Error::new(ErrorKind::SchemaChanged, "DDL has changed the tables during the restore")),
        }
    }

    /// Checks that the account sees all children, and can create each key. MySQL checks the privileges before the name.
    async fn check_keys(&self, primary: &mut Connection) -> Result<()> {
        if self.replaced.is_empty() {
            return Ok(());
        }
        let children = primary.rows(STAGE, &back::children(&self.replaced)).await?;
        if children.len() > self.attached.keys.iter().filter(|key| self.replaced.contains(&key.parent)).count() {
            let names = list(children.iter().map(|it| it.text(0).replacen('/', ".", 1)));
            return Err(obstacle(format!("Baton's account needs ALL on each table that refers to them: {names}")));
        }
        for key in &self.attached.keys {
            let tried = primary
                .execute(Action::new(&format!("try to create {key} again"), SLOW), back::add_foreign_key(key))
                .await;
            tried.err().filter(|error| !error.is(&[DUPLICATE_KEY_NAME])).map_or(Ok(()), Err)?;
        }
        Ok(())
    }

    async fn statements(&self, primary: &mut Connection, mut all: Vec<String>) -> Result<Vec<Vec<u8>>> {
        let Attached { keys, triggers } = &self.attached;
        let indexes = primary.batch(STAGE, &Vec::from_iter(keys.iter().map(back::indexes))).await?;
        for (key, indexes) in keys.iter().zip(indexes) {
            all.push(back::drop_foreign_key(key, &Vec::from_iter(indexes.iter().map(|it| it.text(0)))));
        }
        all.extend(triggers.iter().map(|it| back::drop_trigger(&it.object.name)));
        let away = self.replaced.iter().map(|name| (name.clone(), within(&self.kept_in, name)));
        all.push(back::rename(&Vec::from_iter(away.chain(self.staged().zip(self.names.clone())))));
        all.extend(keys.iter().map(back::add_foreign_key));
        let creations =
            triggers.iter().chain(&self.returning).flat_map(|it| create_trigger(&it.object, &it.table.database));
        Ok(all.into_iter().map(String::into_bytes).chain(creations).collect())
    }

    /// Runs the statement `journal` and then those of the swap, and unlocks the tables. Only [`Self::has_arrived`] shows the
    /// outcome after an error.
    pub(super) async fn execute(
        &mut self,
        primary: &mut Connection,
        journal: String,
        mut locked: Locked,
    ) -> Result<()> {
        locked.statements.insert(0, journal.into_bytes());
        let (keys, triggers) = (&self.attached.keys, &self.attached.triggers);
        let attached = Vec::from_iter(
            keys.iter().map(back::add_foreign_key).chain(triggers.iter().map(|it| it.object.to_string())),
        );
        tracing::info!(tables = list(&self.names), ?attached, "moving the tables to their place");
        let sent = send(primary, "move the tables to their place", &locked.statements).await;
        if sent.as_ref().is_err_and(|error| error.kind == ErrorKind::Connection) {
            return sent;
        }
        // This also removes the semicolon that MySQL keeps in a trigger if another statement follows in the request.
        let has_arrived = self.has_arrived(primary).await?;
        self.repair(primary, has_arrived).await?;
        primary.execute(STAGE, UNLOCK).await?;
        self.pause = locked.since.elapsed();
        sent
    }

    /// Checks whether the server has executed the rename. The application can have created a table with such a name too.
    pub(super) async fn has_arrived(&self, primary: &mut Connection) -> Result<bool> {
        let kept = self.replaced.first().map(|name| within(&self.kept_in, name));
        let names = self.staged().take(1).chain(kept.or_else(|| self.names.first().cloned()));
        let queries = Vec::from_iter(names.map(|it| back::find_tables(&it.database, Some(&it.name))));
        Ok(primary.batch(STAGE, &queries).await?.iter().map(Vec::is_empty).eq([true, false]))
    }

    /// Like [`Self::repair`], for a session without table locks. It takes them only if something is missing.
    pub(super) async fn lock_and_repair(&self, primary: &mut Connection, has_arrived: bool) -> Result<Repaired> {
        let (tables, triggers) = self.expected(has_arrived);
        let Attached { keys, triggers: present } = Attached::read(primary, tables).await?;
        let has_keys = self.attached.keys.iter().all(|key| keys.iter().any(|it| it.is(key)));
        // A trigger that still has the semicolon of the swap's request would be a syntax error in a dump.
        let has_semicolon = |trigger: &Trigger| trigger.object.definition.ends_with(b";");
        let is_present = |wanted: &Trigger| {
            present.iter().any(|it| it.object.name == wanted.object.name && has_semicolon(it) == has_semicolon(wanted))
        };
        if has_keys && triggers.into_iter().all(is_present) {
            return Ok(Repaired::default());
        }
        lock(primary, tables.iter().chain(&self.neighbors).cloned().collect()).await?;
        let repaired = self.repair(primary, has_arrived).await?;
        primary.execute(STAGE, UNLOCK).await.map(|_| repaired)
    }

    /// Returns the tables that the application uses, and the triggers that they must have.
    fn expected(&self, has_arrived: bool) -> (&[TableName], Vec<&Trigger>) {
        let returning = self.returning.iter().filter(|_| has_arrived);
        (
            if has_arrived { &self.names } else { &self.replaced },
            self.attached.triggers.iter().chain(returning).collect(),
        )
    }

    /// Gives the tables that the application uses their keys and triggers. The session must hold the table locks.
    async fn repair(&self, primary: &mut Connection, has_arrived: bool) -> Result<Repaired> {
        let ((tables, triggers), mut repaired) = (self.expected(has_arrived), Repaired::default());
        let present = Attached::read(primary, tables).await?;
        for key in self.attached.keys.iter().filter(|key| !present.keys.iter().any(|it| it.is(key))) {
            let result = send(primary, &format!("create {key}"), &[back::add_foreign_key(key).into()]).await;
            repaired.note(result, Some(key.to_string()))?;
        }
        for table in tables {
            let wanted = Vec::from_iter(triggers.iter().filter(|it| it.table == *table).map(|it| &it.object));
            let actual = Vec::from_iter(present.triggers.iter().filter(|it| it.table == *table).map(|it| &it.object));
            if wanted.iter().map(|it| &it.definition).eq(actual.iter().map(|it| &it.definition)) {
                continue;
            }
            // Triggers fire in the order of their creation, so all of them are created again.
            for object in wanted {
                let exists = actual.iter().any(|it| it.name == object.name);
                let mut statements = Vec::from_iter(exists.then(|| back::drop_trigger(&object.name).into_bytes()));
                statements.extend(create_trigger(object, &table.database));
                let result = send(primary, &format!("create {object}"), &statements).await;
                repaired.note(result, (!exists).then(|| object.to_string()))?;
            }
        }
        Ok(repaired)
    }
}

/// The statements of a swap whose tables are locked.
pub(super) struct Locked {
    statements: Vec<Vec<u8>>,
    since: Instant,
}

impl Repaired {
    fn note(&mut self, result: Result<()>, missing: Option<String>) -> Result<()> {
        match result {
            Ok(()) => self.created.extend(missing),
            Err(error) if error.is_transient() => return Err(error),
            Err(error) => self.errors.push(error),
        }
        Ok(())
    }
}

async fn lock(primary: &mut Connection, tables: BTreeSet<TableName>) -> Result<()> {
    let statements = [back::LIMIT_LOCKS.to_owned(), back::lock(&tables)];
    for _ in 0..LOCK_ATTEMPTS {
        match primary.batch(Action::new("lock the tables", SLOW), &statements).await {
            Err(error) if error.kind == ErrorKind::Busy => sleep(LOCK_PAUSE).await,
            result => return result.map(drop),
        }
    }
    let names = list(tables.iter().filter(|it| it.database != STAGING));
    Err(obstacle(format!("open transactions or long queries kept Baton from locking {names} for a minute")))
}

/// Builds the statements that create a trigger in `database`. They leave the session in the trigger's context.
fn create_trigger(trigger: &Object, database: &str) -> Vec<Vec<u8>> {
    let before = [target::LEAVE.to_owned(), target::use_database(database), target::enter(&portable(&trigger.context))];
    before.into_iter().map(String::into_bytes).chain([trigger.definition.clone()]).collect()
}

/// Sends the statements in one request, and then restores the session's settings.
async fn send(primary: &mut Connection, what: &str, statements: &[Vec<u8>]) -> Result<()> {
    // The definition of a trigger can end with a comment or a semicolon. MySQL would strip one from the end of a request.
    let mut text = Vec::new();
    for statement in statements {
        let separator: &[u8] = match text.last() {
            None => b"",
            Some(b';') => b"\n",
            Some(_) => b"\n;",
        };
        text.extend([separator, statement].concat());
    }
    if text.ends_with(b";") {
        text.extend(b"\nDO 0");
    }
    let action = Action::new(what, SLOW);
    let sent = primary.execute(action, text).await;
    if !sent.as_ref().is_err_and(|error| error.kind == ErrorKind::Connection) {
        primary.batch(action, &[target::LEAVE, sql::server::PREPARE, back::LIMIT_LOCKS]).await?;
    }
    sent.map(drop)
}
