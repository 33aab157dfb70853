//! Detects that a client has bypassed or reset the primary's binary log, and records that by adding to `gtid_purged`.
//!
//! MySQL persists `gtid_purged`, and it means that the server has transactions that its binary logs lack. The replicas
//! lack the added GTIDs, so the operator reports and replaces them, and the archive needs a new backup.

use std::{convert::Infallible, time::Duration};

use baton_core::model::gtid::GtidSet;
use baton_mysql::{
    dialect::instance::server,
    local::{self, SqlError},
    unlogged::{Rows, Watch},
};
use tokio::time::sleep;

use super::manager::Manager;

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
    watch: Watch,
    /// The user whose write with `sql_log_bin = 0` has not been recorded yet.
    writer: Option<String>,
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
    let executed: GtidSet = executed.parse().map_err(|error| SqlError::other(format!("{error}")))?;
    let primary = primary == "1";
    if primary && !executed.contains(&seen.executed) {
        mark_purged(manager, &format!("{},{uuid}:1-{}", seen.executed, last(&seen.executed, &uuid) + RESERVED)).await?;
        let message = "the binary logs and GTIDs were reset, so the replicas cannot follow; they must be cloned again";
        manager.notice("BinaryLogBypassed", message.to_owned());
    }
    seen.writer = seen.watch.check(&mut manager, primary).await?.or(seen.writer.take()).filter(|_| primary);
    if let Some(user) = &seen.writer {
        mark_purged(manager, &format!("{UNLOGGED}:{}", last(&executed, UNLOGGED) + 1)).await?;
        let message =
            format!("{user} set sql_log_bin and changed data that the replicas may lack; they must be cloned again");
        manager.notice("BinaryLogBypassed", message);
    }
    (seen.executed, seen.writer) = (executed, None);
    Ok(())
}

/// Returns the highest transaction number of `source`, or 0.
fn last(set: &GtidSet, source: &str) -> u64 {
    set.runs().filter(|(found, ..)| *found == source).map(|(.., last)| last).max().unwrap_or_default()
}

/// Adds the GTIDs of `set` to `gtid_purged`, except those that the server has executed or is committing.
async fn mark_purged(manager: &Manager, set: &str) -> Result<(), SqlError> {
    manager.query(&server::mark_purged(set)).await.map(drop)
}
