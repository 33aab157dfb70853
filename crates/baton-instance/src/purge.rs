//! Purges the binary logs that are old enough and that every replica has.

use std::{fs, time::Duration};

use baton_core::model::gtid::GtidSet;
use baton_mysql::{
    dialect::{binlog, instance::server::purge_to},
    local::{Sql, SqlError},
};

use super::{files, manager::Manager};

/// Maximum number of files that one request purges, so that it returns quickly.
const FILES_MAX: usize = 200;

/// Purges the oldest files, up to the first that was written within `min_age` or has a transaction outside
/// `replicated`. The active file has no successor and is never purged.
pub(super) async fn run(manager: &Manager, replicated: &GtidSet, min_age: Duration) -> Result<(), SqlError> {
    let mut sql = manager.connect().await?;
    let names: Vec<_> = sql.rows(binlog::LIST).await?.into_iter().filter_map(|row| row.into_iter().next()).collect();
    let mut first_kept = None;
    for (name, next) in names.iter().zip(names.iter().skip(1)).take(FILES_MAX) {
        let path = manager.settings.volume().data().join(name);
        let written = files::blocking(move || {
            fs::metadata(&path).and_then(|it| it.modified()).map_err(files::failed("read", &path))
        });
        let written = written.await.map_err(|error| SqlError::other(error.to_string()))?;
        if written.elapsed().unwrap_or_default() < min_age
            || !replicated.contains(&previous_gtids(&mut sql, next).await?)
        {
            break;
        }
        first_kept = Some(next);
    }
    if let Some(first_kept) = first_kept {
        sql.execute(&purge_to(first_kept)).await?;
        tracing::info!(first_kept, "purged binary logs");
    }
    Ok(())
}

/// Returns the GTIDs of all files before `name`.
async fn previous_gtids(sql: &mut Sql, name: &str) -> Result<GtidSet, SqlError> {
    let events = sql.rows(&binlog::beginning(name)).await?;
    let set = events.iter().find_map(|event| match event.as_slice() {
        [_, _, kind, _, _, info] if kind == "Previous_gtids" => info.parse().ok(),
        _ => None,
    });
    set.ok_or_else(|| SqlError::other(format!("the binary log {name} has no readable Previous_gtids event")))
}
