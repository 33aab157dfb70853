//! Applies the archive to an offline server, through a replication channel that has only an applier.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{files, manager::Manager, offline::Offline};
use crate::{
    backup::{Kind, Result, replay::Replay},
    core::model::gtid::GtidSet,
};

/// Base name of the channel's relay logs.
const RELAY_LOG: &str = "relay-restore";
const START: &str = "CHANGE REPLICATION SOURCE TO SOURCE_HOST = 'localhost', RELAY_LOG_FILE = './relay-restore.000001', \
    RELAY_LOG_POS = 4 FOR CHANNEL 'restore'; START REPLICA SQL_THREAD FOR CHANNEL 'restore'";
/// `RESET REPLICA` also deletes the relay logs.
const STOP: &str = "STOP REPLICA FOR CHANNEL 'restore'; RESET REPLICA ALL FOR CHANNEL 'restore'";

/// Selects whether the applier runs, whether it has nothing left to do, and its error.
const STATE: &str = "SELECT (SELECT SERVICE_STATE FROM performance_schema.replication_applier_status), \
    EXISTS (SELECT 1 FROM performance_schema.threads WHERE PROCESSLIST_STATE LIKE '%has read all relay log%') \
    AND NOT EXISTS (SELECT 1 FROM performance_schema.replication_applier_status_by_worker WHERE APPLYING_TRANSACTION <> ''), \
    (SELECT MAX(LAST_ERROR_MESSAGE) FROM performance_schema.replication_applier_status_by_worker), \
    (SELECT MAX(LAST_ERROR_MESSAGE) FROM performance_schema.replication_applier_status_by_coordinator)";

const POLL: Duration = Duration::from_millis(50);
/// Time for which the applier must be idle before missing transactions count as skipped.
const IDLE: Duration = Duration::from_secs(30);
/// Time for one transaction, which can be an `ALTER TABLE`.
const STALL: Duration = Duration::from_secs(24 * 3600);
/// Time for starting or stopping the channel.
const CHANNEL_TIMEOUT: Duration = Duration::from_secs(300);

/// Applies all batches, and checks that the server then has exactly the planned transactions. The applier reports no
/// error for transactions that it skips.
pub(super) async fn apply(manager: &Manager, server: &mut Offline, replay: &mut Replay) -> Result<()> {
    let data = manager.settings.volume().partial_clone();
    loop {
        let names = replay.next_batch(&data, RELAY_LOG, &manager.progress).await?;
        if names.is_empty() {
            return compare(&server.gtids().await?, replay.planned());
        }
        let index: String = names.iter().map(|name| format!("./{name}\n")).collect();
        files::write(&data.join(format!("{RELAY_LOG}.index")), &index)?;
        let applied = async {
            server.sql.rows_within(START, CHANNEL_TIMEOUT).await?;
            wait(server, replay.planned()).await?;
            Ok(server.sql.rows_within(STOP, CHANNEL_TIMEOUT).await?)
        };
        if let Err(error) = applied.await {
            return Err(server.explain(error).await);
        }
    }
}

async fn wait(server: &mut Offline, planned: &GtidSet) -> Result<()> {
    let (mut last, mut progressed, mut busy) = (GtidSet::default(), Instant::now(), Instant::now());
    loop {
        let [state, idle, of_worker, of_coordinator] = super::sql::first(server.sql.rows(STATE).await?)?;
        let executed = server.gtids().await?;
        if executed.contains(planned) {
            return Ok(());
        }
        if state != "ON" {
            let error = if of_worker.is_empty() { of_coordinator } else { of_worker };
            return Err(Kind::LocalFailure.error(format!("failed to apply the archive: {error}")));
        }
        if executed != last {
            (last, progressed, busy) = (executed, Instant::now(), Instant::now());
        } else if idle != "1" {
            busy = Instant::now();
        }
        if busy.elapsed() >= IDLE || progressed.elapsed() >= STALL {
            return compare(&last, planned);
        }
        sleep(POLL).await;
    }
}

/// Fails unless both sets are equal.
pub(super) fn compare(executed: &GtidSet, planned: &GtidSet) -> Result<()> {
    let (missing, extra) = (planned.subtract(executed), executed.subtract(planned));
    match missing.is_empty() && extra.is_empty() {
        true => Ok(()),
        false => Err(Kind::LocalFailure.error(format!(
            "the restored server's GTID set is not the planned one (missing: '{missing}', extra: '{extra}')"
        ))),
    }
}
