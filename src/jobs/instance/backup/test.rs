//! The restore test: restores a new backup from the repository, checks its tables, and replays the archive.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::Job;
use crate::{
    backup::{Kind, Result, data, format::Backup, inventory, plan::Target, replay::Replay},
    jobs::instance::{offline::Offline, replay, restore},
};

/// Time for the archive to pass the backup, in addition to two of its intervals.
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_secs(1);

/// Tests a backup, writes its manifest if it is intact, and stores the result in `outcome`. A failure of the archive
/// fails only the test, because the backup is then all the more valuable.
pub(super) async fn run(
    job: &Job<'_>,
    backup: &Backup,
    outcome: &mut Option<std::result::Result<String, String>>,
) -> Result<()> {
    let checked = async {
        let mut server = restore::open(job.manager, &job.repository, backup, &backup.settings).await?;
        job.manager.progress.step("checking the tables");
        Ok::<_, crate::backup::Error>((server.check_tables(&job.manager.progress).await?, server))
    };
    let (tables, mut server) = Box::pin(checked).await.inspect_err(|error| *outcome = Some(Err(error.to_string())))?;
    data::commit(&job.repository, backup).await?;
    job.manager.progress.step("replaying the archive");
    let replayed = Box::pin(replay_archive(job, backup, &mut server)).await;
    server.kill().await;
    let passed =
        |count| format!("restored backup {}, checked {tables} tables and replayed {count} transactions", backup.id);
    *outcome = Some(replayed.map(passed).map_err(|error| error.message));
    Ok(())
}

/// Returns the number of replayed transactions.
async fn replay_archive(job: &Job<'_>, backup: &Backup, server: &mut Offline) -> Result<u64> {
    let deadline = Instant::now() + ARCHIVE_TIMEOUT + 2 * Duration::from_millis(job.assignment().interval_ms);
    while inventory::head(&job.repository).await?.is_none_or(|end| end.until < backup.time) {
        if Instant::now() >= deadline {
            return Err(Kind::TargetUnreachable.error("the backup is intact, but the archive has stalled before it"));
        }
        sleep(POLL).await;
    }
    let plans = inventory::load(&job.repository).await?.plans(&Target::Latest)?;
    let plan = plans.iter().find(|plan| plan.backup.id == backup.id);
    let plan = plan.ok_or_else(|| Kind::TargetUnreachable.error("the archive does not continue the backup"))?;
    let mut replay = Replay::new(&job.repository, plan, job.version).await?;
    replay::apply(job.manager, server, &mut replay).await?;
    Ok(replay.planned().subtract(&backup.gtids).count())
}
