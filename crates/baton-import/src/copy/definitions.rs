//! Creates the databases, tables, views and stored programs on the target.

use std::collections::BTreeSet;

use baton_script::find_unquoted;

use super::accounts::{self, Grants};
use crate::{
    catalog::{Catalog, Context, Object, ObjectKind, portable_sql_mode, read},
    compare::{Differences, match_tables},
    connection::{Action, Connection, SLOW},
    error::{Error, ErrorKind, Result, code},
    selection::Selection,
    sql::{self, target},
    text::replace,
};

/// The errors of a view whose tables do not exist yet, or whose definer lacks a privilege on them.
const UNRESOLVED: &[u16] = &[code::NO_SUCH_TABLE, 1142, 1143, 1356, 1370];
const MIXED_COLLATIONS: u16 = 1267;
const FIX: &str = "change it on the source so that the target's version accepts it, or exclude its database";
/// Maximum number of rejected definitions that an error names.
const SHOWN_MAX: usize = 10;

/// The definitions that the target has rejected, so that one attempt names them all.
#[derive(Default)]
pub(super) struct Rejected(Vec<Error>);

impl Rejected {
    /// Keeps the error of a rejected statement, and returns any other. Returns whether the statement succeeded.
    pub(super) fn note<T>(&mut self, result: Result<T>) -> Result<bool> {
        match result {
            Ok(_) => Ok(true),
            Err(error) if matches!(error.kind, ErrorKind::Statement | ErrorKind::Obstacle) => {
                self.0.push(error);
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    fn require_none(&self) -> Result<()> {
        if self.0.is_empty() {
            return Ok(());
        }
        let shown = self.0.iter().take(SHOWN_MAX).zip(1..).map(|(error, number)| format!("({number}) {error}"));
        let (count, shown) = (self.0.len(), Vec::from_iter(shown).join(" "));
        Err(Error::new(ErrorKind::Statement, format!("the target rejects {count} of the source's statements: {shown}")))
    }
}

/// Creates the accounts and all objects, and then drops the triggers, which must not act on the copied rows. Returns
/// notes for the user.
pub(super) async fn create_all(
    local: &mut Connection,
    catalog: &Catalog,
    selection: &Selection,
) -> Result<Vec<String>> {
    let rejected = &mut Rejected::default();
    let mut notes = accounts::create(local, &catalog.accounts, rejected).await?;
    create_tables(local, catalog, rejected).await?;
    for object in of_kinds(catalog, &[ObjectKind::Function, ObjectKind::Procedure]) {
        rejected.note(create(local, catalog, object).await)?;
    }
    let mut grants = Grants::plan(local, &catalog.accounts).await?;
    create_views(local, catalog, &mut grants, rejected).await?;
    for object in of_kinds(catalog, &[ObjectKind::Trigger, ObjectKind::Event]) {
        rejected.note(create(local, catalog, object).await)?;
    }
    rejected.require_none()?;
    notes.extend(grants.finish(local).await?);
    require_same_tables(local, catalog, selection).await?;
    require_all_objects(local, catalog, selection).await?;
    let drops =
        Vec::from_iter(of_kinds(catalog, &[ObjectKind::Trigger]).iter().map(|it| target::drop_trigger(&it.name)));
    local.batch(Action::new("drop the triggers for the time of the copy", SLOW), &drops).await?;
    Ok(notes)
}

pub(super) async fn create_triggers(local: &mut Connection, catalog: &Catalog) -> Result<()> {
    for object in of_kinds(catalog, &[ObjectKind::Trigger]) {
        create(local, catalog, object).await?;
    }
    Ok(())
}

async fn create_tables(local: &mut Connection, catalog: &Catalog, rejected: &mut Rejected) -> Result<()> {
    for database in &catalog.databases {
        let what = format!("create database {}", database.name);
        rejected.note(local.execute(Action::new(&what, SLOW), &database.definition).await.map_err(with_fix))?;
    }
    for table in &catalog.tables {
        let what = format!("create table {}", table.name);
        let statements = [target::use_database(&table.name.database).as_bytes(), b"; ", &table.definition].concat();
        rejected.note(local.execute(Action::new(&what, SLOW), statements).await.map_err(with_fix))?;
    }
    Ok(())
}

fn with_fix(error: Error) -> Error {
    let collations = "the target has another default collation for utf8mb4; name a collation on the source, as in \
        CONVERT(... USING utf8mb4) COLLATE utf8mb4_general_ci";
    let fix = if error.is(&[MIXED_COLLATIONS]) { collations } else { FIX };
    error.with_fix(fix)
}

async fn require_same_tables(local: &mut Connection, catalog: &Catalog, selection: &Selection) -> Result<()> {
    let (_, tables) = match_tables(catalog.tables.clone(), &read::tables(local, selection).await?);
    if !tables.is_empty() {
        let differences = Differences { tables, ..Differences::default() };
        let message = format!("the target interprets definitions differently: {differences}; {FIX}");
        return Err(Error::new(ErrorKind::Statement, message));
    }
    Ok(())
}

fn of_kinds<'a>(catalog: &'a Catalog, kinds: &[ObjectKind]) -> Vec<&'a Object> {
    catalog.objects.iter().filter(|object| kinds.contains(&object.kind)).collect()
}

/// Views and grants depend on each other, so each pass executes those whose dependencies exist.
async fn create_views(
    local: &mut Connection,
    catalog: &Catalog,
    grants: &mut Grants<'_>,
    rejected: &mut Rejected,
) -> Result<()> {
    let mut pending = of_kinds(catalog, &[ObjectKind::View]);
    loop {
        let (granted, count, mut errors) = (grants.execute(local, rejected).await?, pending.len(), Vec::new());
        if pending.is_empty() {
            return Ok(());
        }
        for view in std::mem::take(&mut pending) {
            match create(local, catalog, view).await {
                Err(error) if error.is(UNRESOLVED) => {
                    pending.push(view);
                    errors.push(error);
                }
                result => drop(rejected.note(result)?),
            }
        }
        if !granted && pending.len() == count {
            // A missing view is only the consequence of another error.
            errors.sort_by_key(|error| error.is(&[code::NO_SUCH_TABLE]));
            rejected.0.extend(errors);
            return Ok(());
        }
    }
}

/// Fails if an object is missing, which happens if its character set cannot represent its name.
async fn require_all_objects(local: &mut Connection, catalog: &Catalog, selection: &Selection) -> Result<()> {
    for kind in ObjectKind::ALL {
        let created = BTreeSet::from_iter(read::list(local, selection, kind).await?.iter().map(read::name));
        if let Some(object) = of_kinds(catalog, &[kind]).into_iter().find(|object| !created.contains(&object.name)) {
            let message =
                format!("{object} got another name on the target; recreate it on the source in a utf8mb4 session");
            return Err(Error::new(ErrorKind::Statement, message));
        }
    }
    Ok(())
}

async fn create(local: &mut Connection, catalog: &Catalog, object: &Object) -> Result<()> {
    create_object(local, catalog, object).await.map_err(with_fix)
}

/// Creates a view or a stored program. Its errors have no advice.
pub(super) async fn create_object(local: &mut Connection, catalog: &Catalog, object: &Object) -> Result<()> {
    let (what, name) = (format!("create {object}"), &object.name.database);
    let (mut before, mut after) =
        (vec![target::use_database(name)], vec![target::LEAVE.to_owned(), sql::server::PREPARE.to_owned()]);
    // A stored program keeps the collation that its database had at the time.
    let former = &object.context.database_collation;
    let changed = catalog.databases.iter().find(|it| it.name == *name && !former.is_empty() && it.collation != *former);
    if let Some(database) = changed {
        before.push(target::set_database_collation(name, former));
        after.push(target::set_database_collation(name, &database.collation));
    }
    let mut definition = object.definition.clone();
    if object.kind == ObjectKind::Event {
        let unexpected = || Error::new(ErrorKind::Statement, format!("failed to find the status in {object}"));
        definition = disabled_on_replica(&definition).ok_or_else(unexpected)?;
        let can_expire =
            [" ON SCHEDULE AT ", " ENDS "].iter().any(|clause| find_unquoted(&definition, clause).is_some());
        before.extend(can_expire.then(|| target::STOP_CLOCK.to_owned()));
    }
    before.push(target::enter(&portable(&object.context)));
    let action = Action::new(&what, SLOW);
    local.batch(action, &before).await?;
    let created = local.execute(action, definition).await;
    // The character set must be restored before a statement with a name is sent.
    for statement in after.iter().filter(|_| !created.as_ref().is_err_and(|error| error.code.is_none())) {
        local.execute(action, statement).await?;
    }
    created.map(drop)
}

/// Removes the SQL modes that the target lacks. UTC, the default of RDS, then needs no time zone tables.
pub(super) fn portable(context: &Context) -> Context {
    let time_zone = if context.time_zone == "UTC" { "+00:00" } else { &context.time_zone };
    Context { sql_mode: portable_sql_mode(&context.sql_mode), time_zone: time_zone.to_owned(), ..context.clone() }
}

/// Replaces the status in the output of `SHOW CREATE EVENT`.
fn disabled_on_replica(definition: &[u8]) -> Option<Vec<u8>> {
    let start = find_unquoted(definition, " PRESERVE ")? + " PRESERVE ".len();
    let statuses = ["ENABLE", "DISABLE ON SLAVE", "DISABLE ON REPLICA", "DISABLE"];
    let status = statuses.iter().find(|status| definition[start..].starts_with(status.as_bytes()))?;
    Some(replace(definition, start..start + status.len(), "DISABLE ON SLAVE"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_event_status_becomes_that_of_a_replica() {
        let event =
            |status: &str| format!("CREATE EVENT ` PRESERVE ENABLE` ON COMPLETION NOT PRESERVE {status} DO SELECT 1");
        for status in ["ENABLE", "DISABLE", "DISABLE ON REPLICA"] {
            assert_eq!(disabled_on_replica(event(status).as_bytes()), Some(event("DISABLE ON SLAVE").into_bytes()));
        }
    }
}
