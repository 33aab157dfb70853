//! Restores a backup on the Job's volume, and copies one table or database from there into the running cluster.

use std::{future::pending, time::Duration};

use baton_backup::{
    Kind, Result, drops,
    format::Backup,
    locate,
    plan::{Plan, Target},
    protocol::{Assignment, PartialRestore},
};
use baton_core::instances::settings::RESTORE_STAGING;
use baton_import::{Error, ErrorKind, Part, Report, Source, Staged};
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

/// Returns the backup that the restore starts from. A later failure goes only to `outcome`, so that Kubernetes does not
/// repeat the download.
pub(super) async fn run(job: &Job<'_>, wanted: &PartialRestore, outcome: &mut Outcome) -> Result<Backup> {
    let (table, keep_replaced_in) = (wanted.table.as_deref(), wanted.keep_replaced_in.as_deref());
    let part = Part { database: &wanted.database, table, into: &wanted.into, keep_replaced_in };
    job.manager.progress.step("checking the primary");
    let request = format!("{} {wanted:?}", job.order.name);
    let primary = writable_primary(job).await?;
    let interrupted = Box::pin(check(job, part, &primary)).await;
    let interrupted = interrupted.map_err(|error| Kind::InvalidSettings.error(error.message))?;
    job.manager.progress.step("reading the repository");
    let (plan, moment) = Box::pin(plan(job, wanted)).await?;
    let restored = match interrupted {
        Some(mut staged) => Box::pin(resume(job, &mut staged, &request)).await,
        None => {
            let backup = assemble::unpack(job.manager, &job.repository, &plan.backup.id, job.version).await?;
            Box::pin(restore(job, (part, request), (&backup, &plan))).await
        }
    };
    let inexact = plan.inexact_after.map(|time| format!("warning: the archive may lack changes after {time}"));
    *outcome = Some(restored.map(|notes| describe([moment].into_iter().chain(notes).chain(inexact).collect())));
    Ok(plan.backup)
}

/// Returns the restore that an earlier Job has left in the middle of its swap, or else checks that `part` can be restored.
async fn check(job: &Job<'_>, part: Part<'_>, primary: &Source) -> baton_import::Result<Option<Box<Staged>>> {
    if let Some(staged) = Box::pin(Staged::interrupted(primary)).await? {
        return Ok(Some(Box::new(staged)));
    }
    Box::pin(part.check(primary)).await?;
    let filters = job.assignment().sources.filters;
    filters.iter().try_for_each(|(server, filters)| part.check_filters(server, filters)).map(|()| None)
}

/// Completes an interrupted restore instead of this one. That is a success only if it was an attempt of the same `request`.
async fn resume(job: &Job<'_>, staged: &mut Staged, request: &str) -> std::result::Result<Vec<String>, String> {
    job.manager.progress.step("completing an interrupted restore");
    let Some(report) = Box::pin(complete(job, staged)).await? else {
        return Err(with_lapse(
            staged,
            "a restore was interrupted before it moved its tables, so restore again".to_owned(),
        ));
    };
    let result = conclude(report);
    if staged.request == request {
        return result;
    }
    let result = result.map_or_else(|failure| failure, |notes| notes.join("; "));
    Err(format!("this restore has only completed an interrupted one, so run it again if you still need it: {result}"))
}

fn conclude(report: Report) -> std::result::Result<Vec<String>, String> {
    match report.failure {
        None => Ok(report.notes),
        Some(failure) => Err(format!("{failure}; {}", report.notes.join("; "))),
    }
}

/// Adds what the application had to do without to the `error` of a restore that has moved no table.
fn with_lapse(staged: &Staged, error: String) -> String {
    staged.lapse().map(|lapse| format!("{error}; the old tables are in place, but {lapse}")).unwrap_or(error)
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
    (part, request): (Part<'_>, String),
    (backup, plan): (&Backup, &Plan),
) -> std::result::Result<Vec<String>, String> {
    let mut assembly = Assembly::new(job.manager, backup, job.version);
    Box::pin(assembly.replay(&job.repository, plan, usize::MAX)).await.map_err(|error| error.message)?;
    let (mut server, engines, _) = Box::pin(assembly.into_server()).await.map_err(|error| error.message)?;
    let copied = async {
        let converted = engines.finish(&mut server).await.map_err(|error| error.message)?;
        let sources = job.assignment().sources;
        let servers = Vec::from_iter(sources.primary.iter().chain(&sources.replicas).filter_map(|it| it.login().ok()));
        let mut staged = Box::pin(part.stage(&server.login, &servers, request)).await.map_err(|error| error.message)?;
        let notes = Box::pin(copy(job, &mut staged, &server.login)).await?;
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

async fn copy(job: &Job<'_>, staged: &mut Staged, login: &Login) -> std::result::Result<Vec<String>, String> {
    let mut attempts = 1..ATTEMPTS;
    loop {
        let primary = writable_primary(job).await.map_err(|error| error.message)?;
        let copied = Box::pin(copy_once(job, staged, login, &primary)).await;
        if let Some(report) = Box::pin(complete(job, staged)).await? {
            return conclude(report);
        }
        let is_transient = copied.as_ref().err().is_none_or(Error::is_transient);
        let error = copied.map_or_else(|error| error.message, |()| "a failover has lost the tables".to_owned());
        if !is_transient || attempts.next().is_none() {
            return Err(with_lapse(staged, error));
        }
        tracing::warn!(error, "failed to copy the tables; starting again");
        sleep(RETRY).await;
    }
}

/// A full volume stops only the rows. Moving the tables to their place takes no room.
async fn copy_once(job: &Job<'_>, staged: &mut Staged, login: &Login, primary: &Source) -> baton_import::Result<()> {
    let progress = &job.manager.progress;
    progress.step("copying the tables to the primary");
    let report = |it: baton_import::Progress| progress.set(it.rows, it.estimated_rows.max(it.rows + 1));
    let filled = tokio::select! {
        biased;
        message = lack_of_room(job) => return Err(Error { kind: ErrorKind::Obstacle, code: None, message }),
        filled = Box::pin(staged.fill(login, primary, report)) => filled?,
    };
    progress.step("moving the tables to their place");
    Box::pin(staged.publish(filled)).await
}

/// Waits until a volume is almost full, and describes that.
async fn lack_of_room(job: &Job<'_>) -> String {
    let mut assignments = job.assignments.clone();
    loop {
        let lack = assignments.borrow_and_update().sources.lack_of_room();
        match lack {
            Some(lack) => return lack,
            None if assignments.changed().await.is_err() => return pending().await,
            None => {}
        }
    }
}

/// A fence confirms the waiting commits of Baton's own account, so only the primary that is writable now shows the outcome.
async fn complete(job: &Job<'_>, staged: &mut Staged) -> std::result::Result<Option<Report>, String> {
    let unknown = |error: String| {
        format!(
            "the tables may be in place, but Baton failed to confirm that: {error}; if that happens again, check their \
             foreign keys and triggers, and drop the database {RESTORE_STAGING}"
        )
    };
    let mut attempts = 1..ATTEMPTS;
    while staged.is_published() {
        let primary = writable_primary(job).await.map_err(|error| unknown(error.message))?;
        match Box::pin(staged.complete(&primary)).await {
            Ok(report) => return Ok(report),
            Err(_) if attempts.next().is_some() => sleep(RETRY).await,
            Err(error) => return Err(unknown(error.message)),
        }
    }
    Ok(None)
}

/// Drops an unfinished copy from the primary, or else adds to `error` what the user should do.
pub(super) async fn clean_up(assignment: &Assignment, error: &mut String) {
    let cleaned = async { Box::pin(baton_import::clean_up(&primary(assignment).ok()?)).await.ok() };
    if timeout(CLEAN_UP, cleaned).await.ok().flatten() != Some(true) {
        *error = format!(
            "{error}; run the same command again: it completes an interrupted swap, whose tables can lack foreign keys and \
             triggers, and drops the database {RESTORE_STAGING}"
        );
    }
}
