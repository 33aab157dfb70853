//! Sessions that all see a server's tables as of one proven GTID set.

mod guard;
mod position;

use std::{collections::BTreeMap, time::Duration};

use baton_core::model::{gtid::GtidSet, version::Version};
use baton_mysql::local::Login;
use tokio::time::sleep;

pub(crate) use self::{
    guard::{Guard, Releaser},
    position::lock_time_max,
};
use crate::{
    catalog::{
        Catalog,
        read::{self, Scope},
    },
    check::require_innodb,
    connection::{Action, Connection, Endpoint, Record, SLOW, Source, is_supported},
    error::{Error, ErrorKind, Result, code},
    selection::Selection,
    sql,
};

/// Largest number of workers. Each needs a connection to both servers.
pub const WORKERS_MAX: usize = 64;

/// Number of attempts to find a moment without DDL.
const ATTEMPTS: u32 = 5;
const PAUSE: Duration = Duration::from_millis(500);

/// A consistent view of the selected tables of a server.
///
/// It holds the tables' metadata locks until it is dropped, and gives up as soon as they have delayed another session
/// for a second. The server closes a snapshot that is unused for a week.
#[derive(Debug)]
pub struct Snapshot {
    pub(crate) gtids: GtidSet,
    pub(crate) version: Version,
    pub(crate) catalog: Catalog,
    pub(crate) workers: Vec<Connection>,
    pub(crate) guard: Guard,
    pub(crate) blocked: Duration,
}

impl Snapshot {
    /// Takes a snapshot of the source with `workers` sessions. Can block the source's writers for a moment.
    ///
    /// # Errors
    /// The source is unreachable, has a table that is not InnoDB, or stays busy with long transactions or DDL.
    pub async fn of_source(source: &Source, selection: &Selection, workers: usize) -> Result<Self> {
        Box::pin(Self::open(&Endpoint::source(source), selection, workers, Scope::Tables)).await
    }

    /// Takes a snapshot of the local server. The applier must be stopped until this function returns.
    ///
    /// # Errors
    /// As [`Self::of_source`].
    pub async fn of_local(login: &Login, selection: &Selection, workers: usize) -> Result<Self> {
        Box::pin(Self::open(&Endpoint::Local(login), selection, workers, Scope::Tables)).await
    }

    /// Returns the transactions that the snapshot contains.
    pub fn gtids(&self) -> &GtidSet {
        &self.gtids
    }

    pub(crate) async fn open(
        endpoint: &Endpoint<'_>,
        selection: &Selection,
        count: usize,
        scope: Scope,
    ) -> Result<Self> {
        if !(1..=WORKERS_MAX).contains(&count) {
            let message = format!("the number of workers is {count}, and must be between 1 and {WORKERS_MAX}");
            return Err(Error::new(ErrorKind::Precondition, message));
        }
        let mut attempt = 1;
        loop {
            match Self::try_open(endpoint, selection, count, scope).await {
                Err(error) if error.kind == ErrorKind::SchemaChanged && attempt < ATTEMPTS => {
                    tracing::info!(%error, attempt, "DDL interrupted a snapshot; trying again");
                    sleep(PAUSE * attempt).await;
                    attempt += 1;
                }
                result => return result,
            }
        }
    }

    /// The definitions are not part of a snapshot, so they are read before and after the position. If nothing has
    /// changed, they are those of the position.
    async fn try_open(endpoint: &Endpoint<'_>, selection: &Selection, count: usize, scope: Scope) -> Result<Self> {
        let mut control = endpoint.connect().await?;
        let version = control.version;
        if !is_supported(version) {
            let message = format!("{} runs {version}, and an import needs MySQL 5.7 or later", control.side);
            return Err(Error::new(ErrorKind::Obstacle, message));
        }
        let traces = ddl_traces(&mut control, selection).await?;
        let before = read::catalog(&mut control, selection, scope).await.map_err(as_schema_change)?;
        require_innodb(&before, version)?;
        let mut workers = Vec::new();
        for _ in 0..count {
            workers.push(endpoint.connect_beside(&control.server_uuid).await?);
        }
        let position = position::prove(endpoint, &mut control, &mut workers, &before.tables).await;
        let position = position.map_err(as_schema_change)?;
        let needs_logs_after = (scope == Scope::Everything).then(|| position.gtids.clone());
        let guard = Guard::hold(endpoint, &control.server_uuid, &before.tables, &workers, needs_logs_after).await;
        let guard = guard.map_err(as_schema_change)?;
        let mut catalog = read::catalog(&mut control, selection, scope).await.map_err(as_schema_change)?;
        if let Some(changed) = before.first_change(&catalog) {
            return Err(schema_changed(&format!("{changed} has changed on {}", control.side)));
        }
        if traces != ddl_traces(&mut control, selection).await? {
            return Err(schema_changed(&format!("DDL or an account statement ran on {}", control.side)));
        }
        control.close().await;
        // The guard releases the tables in the first order, and the sizes may have changed since.
        let order = BTreeMap::from_iter(before.tables.iter().map(|table| &table.name).zip(0_usize..));
        catalog.tables.sort_by_key(|table| order.get(&table.name).copied());
        Ok(Self { gtids: position.gtids, version, catalog, workers, guard, blocked: position.blocked })
    }
}

/// Returns values that change with DDL which leaves the definitions as they were, such as a swap of two equal tables.
async fn ddl_traces(control: &mut Connection, selection: &Selection) -> Result<Vec<Record>> {
    let statements = [sql::catalog::DDL_COUNTERS, &sql::catalog::table_ids(control.version)];
    let results = control.batch(Action::new("read the table IDs", SLOW), &statements).await?;
    let selected = |record: &Record| record.text(0).split_once('/').is_none_or(|(name, _)| selection.includes(name));
    Ok(results.into_iter().flatten().filter(selected).collect())
}

fn schema_changed(cause: &str) -> Error {
    let message = format!("{cause} while the snapshot was taken; pause schema and account changes, then try again");
    Error::new(ErrorKind::SchemaChanged, message)
}

/// Reclassifies the errors that concurrent DDL causes.
fn as_schema_change(error: Error) -> Error {
    let is_ddl = error.is(code::GONE) || error.is(&[code::LOCK_TIMEOUT, code::DEADLOCK]);
    if is_ddl { schema_changed(&error.message) } else { error }
}
