//! Detects that a client has bypassed or reset the primary's binary log, and records that by adding to `gtid_purged`.
//!
//! MySQL persists `gtid_purged`, and it means that the server has transactions that its binary logs lack. The replicas
//! lack the added GTIDs, so the operator reports and replaces them, and the archive needs a new backup.

use std::{
    convert::Infallible,
    fs::{self, File},
    io::{self, ErrorKind},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::Duration,
};

use baton_core::model::gtid::GtidSet;
use baton_mysql::{
    dialect::instance::server,
    local::{self, SqlError},
    unlogged::{Rows, Watch},
};
use tokio::time::sleep;

use super::{files, manager::Manager};

const INTERVAL: Duration = Duration::from_secs(2);
/// Source UUID of the GTIDs that stand for changes which bypassed the binary log. No server has this UUID.
const UNLOGGED: &str = "ba70ba70-0000-0000-0000-000000000000";
/// Number of GTIDs that are marked as purged after a reset, beyond the last one that the manager saw. Replicas may have
/// later GTIDs, which the primary must not reuse.
const RESERVED: u64 = 10_000_000;

/// The observations of the last round.
#[derive(Debug, Default)]
struct Seen {
    executed: GtidSet,
    /// The binary log that was active after `executed` had been read.
    log: Option<OpenLog>,
    watch: Watch,
    /// The user whose write with `sql_log_bin = 0` has not been recorded yet.
    writer: Option<String>,
}

/// A binary log, and its inode. The file stays open, so that no new file gets that inode.
#[derive(Debug)]
struct OpenLog {
    path: PathBuf,
    inode: u64,
    _file: File,
}

impl OpenLog {
    /// Opens the active binary log of a data directory.
    fn active(data: &Path) -> io::Result<Self> {
        let index = fs::read_to_string(data.join("binlog.index"))?;
        let path = data.join(index.lines().next_back().ok_or(ErrorKind::NotFound)?);
        let file = File::open(&path)?;
        Ok(Self { inode: file.metadata()?.ino(), path, _file: file })
    }
}

impl Rows for &Manager {
    type Error = SqlError;

    async fn rows(&mut self, text: &str) -> Result<Vec<Vec<String>>, SqlError> {
        self.query(text).await
    }
}

/// Watches the running server.
pub(super) async fn watch(manager: &Manager) -> Infallible {
    let mut seen = Seen::default();
    loop {
        if let Err(error) = round(manager, &mut seen).await {
            tracing::debug!(%error, "failed to check for changes without the binary log");
        }
        sleep(INTERVAL).await;
    }
}

async fn round(mut manager: &Manager, seen: &mut Seen) -> Result<(), SqlError> {
    let [primary, uuid, executed] = local::first(manager.query(server::GTID_STATE).await?)?;
    let (primary, executed, data) = (primary == "1", parse(&executed)?, manager.settings.volume().data());
    let log = files::blocking(move || OpenLog::active(&data)).await.map_err(|it| SqlError::other(it.to_string()))?;
    if primary && (!executed.contains(&seen.executed) || log_was_replaced(manager, seen).await?) {
        mark_purged(manager, &format!("{},{uuid}:1-{}", seen.executed, last(&seen.executed, &uuid) + RESERVED)).await?;
        let message = "the binary logs and GTIDs were reset, so the replicas cannot follow; they must be cloned again";
        manager.notice("BinaryLogBypassed", message.to_owned());
    }
    (seen.executed, seen.log) = (executed, Some(log));
    seen.writer = seen.watch.check(&mut manager, primary).await?.or(seen.writer.take()).filter(|_| primary);
    if let Some(user) = &seen.writer {
        mark_purged(manager, &format!("{UNLOGGED}:{}", last(&seen.executed, UNLOGGED) + 1)).await?;
        let message =
            format!("{user} set sql_log_bin and changed data that the replicas may lack; they must be cloned again");
        manager.notice("BinaryLogBypassed", message);
    }
    seen.writer = None;
    Ok(())
}

/// Checks whether the log of the last round was deleted without being purged. New transactions can reuse all GTIDs before
/// the next round, so `gtid_executed` does not show every reset.
async fn log_was_replaced(manager: &Manager, seen: &Seen) -> Result<bool, SqlError> {
    let Some((path, inode)) = seen.log.as_ref().map(|log| (log.path.clone(), log.inode)) else { return Ok(false) };
    match files::blocking(move || fs::metadata(path)).await {
        Ok(found) if found.ino() == inode => return Ok(false),
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(SqlError::other(error.to_string())),
        _ => {}
    }
    // A purge extends `gtid_purged` before it deletes a file.
    Ok(!parse(&manager.query(server::PURGED).await?.concat().concat())?.contains(&seen.executed))
}

fn parse(set: &str) -> Result<GtidSet, SqlError> {
    set.parse().map_err(|error| SqlError::other(format!("{error}")))
}

/// Returns the highest transaction number of `source`, or 0.
fn last(set: &GtidSet, source: &str) -> u64 {
    set.runs().filter(|(found, ..)| *found == source).map(|(.., last)| last).max().unwrap_or_default()
}

/// Adds the GTIDs of `set` to `gtid_purged`, except those that the server has executed or is committing.
async fn mark_purged(manager: &Manager, set: &str) -> Result<(), SqlError> {
    manager.query(&server::mark_purged(set)).await.map(drop)
}
