//! The restore test. It restores a backup from the repository and checks its tables. It then restores the previous
//! backup, replays the archive up to exactly the same GTID set, and compares the data of the two.
//!
//! A failure is recorded as a finding, so that the status no longer lists the affected times as restorable.

use std::{future::pending, time::Duration};

use baton_backup::{
    Error, Kind, Result,
    estimate::Measured,
    findings::Finding,
    format::Backup,
    inventory, locate,
    plan::{Plan, Target},
};
use jiff::Timestamp;
use tokio::time::{Instant, sleep, timeout};

use super::{Job, contents::Contents, ms_since};
use crate::{
    assemble::{self, Assembly},
    engines,
};

/// Time for measuring a replay.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(120);

/// The description of a passed test, or the reason why it failed.
pub(super) type Outcome = Option<std::result::Result<String, String>>;

/// Tests a new backup. Fails only if the backup itself is unusable. A broken archive makes the backup more valuable, so
/// that failure goes only to `outcome`.
pub(super) async fn of_backup(
    job: &Job<'_>,
    backup: &Backup,
    measured: &mut Measured,
    outcome: &mut Outcome,
) -> Result<()> {
    let mut test = Test { job, measured: *measured, rejected: None };
    let result = in_time(job, test.backup(backup)).await;
    (*measured, *outcome) = (test.measured, Some(result.clone().map_err(|error| error.message)));
    result.map(drop).or_else(|error| if test.rejected.as_ref() == Some(&backup.id) { Err(error) } else { Ok(()) })
}

/// Tests a restore to `target`, and returns the backup that it starts from. Fails only if there is nothing to test.
pub(super) async fn of_target(job: &Job<'_>, target: &Target, outcome: &mut Outcome) -> Result<Backup> {
    job.manager.progress.step("reading the repository");
    if let Target::Time(time) = target {
        locate::wait(&job.repository, *time, None).await?;
    }
    let plan = locate::plans(&job.repository, target, &[]).await?.swap_remove(0);
    let mut test = Test { job, measured: Measured::default(), rejected: None };
    let result = match target {
        Target::Backup(_) => in_time(job, test.backup(&plan.backup)).await,
        _ => in_time(job, test.moment(&plan)).await,
    };
    *outcome = Some(result.map_err(|error| error.message));
    Ok(plan.backup)
}

/// Measures the replay rate by applying one batch of the archive to the local copy, which has already been uploaded.
pub(super) async fn measure_replay(job: &Job<'_>, backup: &Backup) -> Option<u64> {
    let archived = inventory::head(&job.repository).await.ok()??.gtids;
    assemble::is_substantial(archived.subtract(&backup.gtids).count()).then_some(())?;
    let plans = locate::near(&job.repository, &Target::Latest, &[]).await.ok()?.plans(&Target::Latest).ok()?;
    let (plan, mut assembly) =
        (plans.iter().find(|it| it.backup.id == backup.id)?, Assembly::new(job.manager, backup, job.version));
    if let Ok(Err(error)) = timeout(MEASURE_TIMEOUT, Box::pin(assembly.replay(&job.repository, plan, 1))).await {
        tracing::warn!(%error, "failed to measure the rate of a replay");
    }
    assembly.discard().await;
    assembly.rate()
}

async fn in_time(job: &Job<'_>, test: impl Future<Output = Result<String>>) -> Result<String> {
    let deadline = async {
        let Some(deadline) = job.order.deadline else { return pending().await };
        sleep(deadline.duration_since(Timestamp::now()).try_into().unwrap_or_default()).await;
    };
    tokio::select! {
        result = Box::pin(test) => result,
        () = deadline => Err(Kind::LocalFailure.error("the test did not end within spec.timeout; raise that, or spec.backup.resources")),
    }
}

struct Test<'a> {
    job: &'a Job<'a>,
    measured: Measured,
    /// ID of the backup that has turned out to be damaged.
    rejected: Option<String>,
}

impl Test<'_> {
    async fn backup(&mut self, backup: &Backup) -> Result<String> {
        let (repository, id) = (&self.job.repository, &backup.id);
        let own = locate::plans(repository, &Target::Backup(id.clone()), &[]).await?.swap_remove(0);
        let (contents, _) = Box::pin(self.restore(&own, true)).await?;
        let checked = format!("restored backup {id} and checked {} tables", contents.tables);

        self.job.manager.progress.step("waiting for the archive");
        if !locate::wait(repository, backup.time, None).await? {
            return Err(Kind::TargetUnreachable.error("the backup is intact, but the archive has stalled before it"));
        }
        let earlier =
            match locate::plans(repository, &Target::Gtids(backup.gtids.clone()), std::slice::from_ref(id)).await {
                Err(error) if error.kind == Kind::TargetUnreachable => Vec::new(),
                plans => plans?,
            };
        let Some(plan) = earlier.iter().find(|plan| plan.backup.id < *id && plan.inexact_after.is_none()) else {
            return Ok(format!("{checked}; no earlier backup leads to it, so nothing was compared"));
        };
        let (replayed, count) = Box::pin(self.restore(plan, false)).await?;
        let way = format!("backup {} and {count} archived transactions", plan.backup.id);
        let Some(names) = engines::list("other data in", &contents.differences(&replayed)) else {
            return Ok(format!("{checked}; {way} give the same data"));
        };
        self.record_break(plan, "the archive does not lead to the data of the next backup").await?;
        Err(Kind::TargetUnreachable.error(format!(
            "compared with backup {id}, {way} give {names}; a change has bypassed the binary log, or a replica differs \
             from the primary"
        )))
    }

    async fn moment(&mut self, plan: &Plan) -> Result<String> {
        let (contents, count) = Box::pin(self.restore(plan, true)).await?;
        Ok(format!(
            "restored backup {} and {count} archived transactions, and checked {} tables",
            plan.backup.id, contents.tables
        ))
    }

    /// Restores a plan. Returns the checksums of the data, and the number of replayed transactions.
    async fn restore(&mut self, plan: &Plan, checks: bool) -> Result<(Contents, u64)> {
        let (Job { manager, repository, version, .. }, started) = (self.job, Instant::now());
        let backup = match assemble::unpack(manager, repository, &plan.backup.id, *version).await {
            Ok(backup) => backup,
            Err(error) => return Err(self.reject(plan, error).await),
        };
        self.measured.transfer_ms = if checks { ms_since(started) } else { self.measured.transfer_ms };
        let mut assembly = Assembly::new(manager, &backup, *version);
        let mut has_damaged_table = false;
        let read = async {
            if let Err(error) = Box::pin(assembly.replay(repository, plan, usize::MAX)).await {
                if matches!(error.kind, Kind::RepositoryDamaged | Kind::TargetUnreachable) {
                    self.record_break(plan, "the archive after a backup cannot be replayed").await?;
                }
                return Err(error);
            }
            manager.progress.step(if checks { "checking the tables" } else { "comparing the tables" });
            let contents = Box::pin(Contents::read(assembly.server().await?, checks, &manager.progress)).await;
            has_damaged_table = contents.as_ref().is_err_and(|error| error.kind == Kind::BackupUnusable);
            contents
        };
        let contents = Box::pin(read).await;
        assembly.discard().await;
        self.measured.units_per_second = assembly.rate().or(self.measured.units_per_second);
        // The kind of the error is no proof of damage, because a backup can be unusable for only one target.
        let contents = match contents {
            Err(error) if assembly.is_damaged || has_damaged_table => Err(self.reject(plan, error).await),
            contents => contents,
        };
        Ok((contents?, assembly.gtids.subtract(&backup.gtids).count()))
    }

    /// Records the backup as rejected if `error` shows that it is damaged. Returns the error.
    async fn reject(&mut self, plan: &Plan, error: Error) -> Error {
        if error.kind != Kind::BackupUnusable {
            return error;
        }
        self.rejected = Some(plan.backup.id.clone());
        let stored =
            Finding::Rejected(plan.backup.id.clone()).store(&self.job.repository, "the backup is damaged").await;
        stored.err().unwrap_or(error)
    }

    async fn record_break(&self, plan: &Plan, reason: &str) -> Result<()> {
        let finding = Finding::Break { before: format!("{}.", plan.backup.id), after: plan.backup.time, only_on: None };
        finding.store(&self.job.repository, reason).await
    }
}
