//! Feeds the head from the source's archive, one batch of relay logs at a time.

use baton_backup::{Progress, Result, histories::Opened, replay::Replay, standby::archive};
use baton_core::model::{gtid::GtidSet, version::Version};
use baton_mysql::dialect::instance::standby::{APPLY_FILES, RELAY_LOG};

use super::super::{files, manager::Manager};

/// Downloads the next transactions, and starts to apply them. Returns the GTID set that the server will then have, or
/// `None` if the archive lacks the next transactions. The server has all segments before the number `from`.
pub(super) async fn start(
    manager: &Manager,
    (history, from): (&Opened, u64),
    executed: &GtidSet,
    version: Version,
) -> Result<Option<GtidSet>> {
    let Some(plan) = archive::plan(&history.repository, executed, from).await? else { return Ok(None) };
    let (folder, data) = (manager.settings.volume().source_logs(), manager.settings.volume().data());
    let emptied = folder.clone();
    files::blocking(move || files::remove(&emptied).and_then(|()| files::create_dir(&emptied))).await?;
    let mut replay = Replay::new(&history.repository, &plan, version).await?;
    let Some(batch) = replay.next(&folder, RELAY_LOG, &Progress::default()).await? else { return Ok(None) };
    let planned = batch.planned().clone();
    files::blocking(move || files::place_relay_logs(&batch.files, &data, RELAY_LOG)).await?;
    manager.connect().await?.execute(APPLY_FILES).await?;
    Ok(Some(planned))
}
