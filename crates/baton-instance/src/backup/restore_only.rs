//! Restores a backup on the Job's volume, and copies one table or database from there into the running cluster.

use std::time::Duration;

use baton_backup::{
    Kind, Result, drops,
    format::Backup,
    locate,
    plan::{Plan, Target},
    protocol::{Assignment, COPYING_BACK, PartialRestore},
};
use baton_core::instances::settings::RESTORE_STAGING;
use baton_import::{ErrorKind, Part, Source, Staged};
use baton_mysql::local::Login;
use jiff::Timestamp;
use tokio::time::{sleep, timeout};

use super::{Job, test::Outcome};
use crate::assemble::{self, Assembly};

/// Number of attempts to copy the tables. A failover or a switchover ends one.
const ATTEMPTS: u32 = 4;
const RETRY: Duration = Duration::from_secs(5);
/// Time for dropping an unfinished copy. It is shorter than the pod's grace period.
const CLEAN_UP: Duration = Duration::from_secs(25);
/// The errors of a server that has become read-only, has gone offline, or has killed the statement.
const REPLACED: [u16; 4] = [1290, 1836, 3032, 1317];

/// Returns the backup that the restore starts from. A later failure goes only to `outcome`, so that Kubernetes does not
/// repeat the download.
pub(super) async fn run(job: &Job<'_>, wanted: &PartialRestore, outcome: &mut Outcome) -> Result<Backup> {
    let part = Part { database: &wanted.database, table: wanted.table.as_deref(), into: &wanted.into };
    job.manager.progress.step("checking the primary");
    let checked = Box::pin(part.check(&writable_primary(job).await?)).await;
    checked.map_err(|error| Kind::InvalidSettings.error(error.message))?;
    job.manager.progress.step("reading the repository");
    let (plan, moment) = Box::pin(plan(job, wanted)).await?;
    let backup = assemble::unpack(job.manager, &job.repository, &plan.backup.id, job.version).await?;
    let restored = Box::pin(restore(job, part, (&backup, &plan))).await;
    let inexact = plan.inexact_after.map(|time| format!("warning: the archive may lack changes after {time}"));
    *outcome = Some(restored.map(|notes| describe([moment].into_iter().chain(notes).chain(inexact).collect())));
    Ok(plan.backup)
}

/// Logs the notes, and joins them with the warnings first, because a long result is cut.
fn describe(mut notes: Vec<String>) -> String {
    notes.sort_by_key(|note| !note.starts_with("warning"));
    notes.iter().for_each(|note| tracing::info!(note, "the restore has a result"));
    notes.join("; ")
}

/// Replays the archive on the unpacked backup, and copies the tables. Returns notes for the user.
async fn restore(
    job: &Job<'_>,
    part: Part<'_>,
    (backup, plan): (&Backup, &Plan),
) -> std::result::Result<Vec<String>, String> {
    let mut assembly = Assembly::new(job.manager, backup, job.version);
    Box::pin(assembly.replay(&job.repository, plan, usize::MAX)).await.map_err(|error| error.message)?;
    let (mut server, engines, _) = Box::pin(assembly.into_server()).await.map_err(|error| error.message)?;
    let copied = async {
        let converted = engines.finish(&mut server).await.map_err(|error| error.message)?;
        let staged = Box::pin(part.stage(&server.login)).await.map_err(|error| error.message)?;
        let notes = Box::pin(copy(job, &staged, &server.login, part)).await?;
        let own = converted.into_iter().filter(|note| note.contains(&format!("`{}`.", part.database)));
        Ok(notes.into_iter().chain(own).collect())
    };
    let copied = Box::pin(copied).await;
    server.kill().await;
    copied
}

/// Returns the plan, and a description of its moment.
async fn plan(job: &Job<'_>, wanted: &PartialRestore) -> Result<(Plan, String)> {
    let (repository, now) = (&job.repository, Timestamp::now());
    locate::wait(repository, if let Some(Target::Time(time)) = wanted.target { time } else { now }, None).await?;
    let (target, moment) = match wanted.target.clone() {
        Some(target) => (target, None),
        None => {
            let found = drops::last(repository, &wanted.database, wanted.table.as_deref()).await?;
            let gtid = found.gtid.parse().map_err(|error| Kind::RepositoryDamaged.error(format!("{error}")))?;
            (Target::Before(gtid), Some(format!("before {} at {:.0}", found.statement, found.time)))
        }
    };
    let plan = locate::plans(repository, &target, &[]).await?.swap_remove(0);
    let moment = moment.unwrap_or_else(|| format!("from backup {}", plan.backup.id));
    Ok((plan, moment))
}

fn primary(assignment: &Assignment) -> Result<Source> {
    assignment.sources.primary()?.login().map_err(|why| Kind::SourceUnavailable.error(why))
}

async fn writable_primary(job: &Job<'_>) -> Result<Source> {
    job.confirmed().await?;
    primary(&job.assignment())
}

async fn copy(
    job: &Job<'_>,
    staged: &Staged,
    login: &Login,
    part: Part<'_>,
) -> std::result::Result<Vec<String>, String> {
    let (progress, mut attempts) = (&job.manager.progress, 1..ATTEMPTS);
    let primary = async || writable_primary(job).await.map_err(|error| error.message);
    loop {
        progress.step(COPYING_BACK);
        let report = |it: baton_import::Progress| progress.set(it.rows, it.estimated_rows.max(it.rows + 1));
        let error = match Box::pin(staged.copy(login, (&primary().await?, part.into), report)).await {
            Ok(_) if !Box::pin(has_arrived(job, part)).await? => "a failover has lost the tables".to_owned(),
            Ok((notes, errors)) if errors.is_empty() => return Ok(notes),
            Ok((notes, errors)) => {
                let errors = Vec::from_iter(errors.into_iter().map(|error| error.message)).join("; ");
                return Err(format!("the tables are in place, but {errors}; {}", notes.join("; ")));
            }
            Err(error) if is_transient(&error) => error.message,
            Err(error) => return Err(error.message),
        };
        if attempts.next().is_none() {
            return Err(error);
        }
        tracing::warn!(error, "failed to copy the tables; starting again");
        sleep(RETRY).await;
    }
}

/// A fence confirms the waiting commits of Baton's own account, so this asks the primary that is writable now.
async fn has_arrived(job: &Job<'_>, part: Part<'_>) -> std::result::Result<bool, String> {
    let mut attempts = 1..ATTEMPTS;
    loop {
        let primary = writable_primary(job).await.map_err(|error| error.message)?;
        match Box::pin(part.has_arrived(&primary)).await {
            Ok(found) => return Ok(found),
            Err(_) if attempts.next().is_some() => sleep(RETRY).await,
            Err(error) => return Err(format!("the tables were copied, but Baton failed to confirm that: {error}")),
        }
    }
}

fn is_transient(error: &baton_import::Error) -> bool {
    matches!(error.kind, ErrorKind::Connection | ErrorKind::Busy)
        || error.code.is_some_and(|code| REPLACED.contains(&code))
}

/// Drops an unfinished copy from the primary, or else adds a warning to `error`.
pub(super) async fn clean_up(assignment: &Assignment, error: &mut String) {
    let cleaned = async { Box::pin(baton_import::clean_up(&primary(assignment).ok()?)).await.ok() };
    if timeout(CLEAN_UP, cleaned).await.ok().flatten().is_none() {
        *error = format!("{error}; drop the database {RESTORE_STAGING} if it exists");
    }
}
