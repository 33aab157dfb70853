//! Reads the repository periodically, applies retention, and summarizes what can be restored.
//!
//! A scan lists all objects, which also detects deleted ones. In a long history that takes minutes. The result, called
//! the outline, is then cached, and only its two ends are updated between scans.

use std::{convert::Infallible, future::pending, time::Duration};

use baton_core::model::version::Version;
use jiff::Timestamp;
use tokio::time::{Instant, sleep};

use super::{Archiver, RETRY};
use crate::{
    Result,
    catalog::{Catalog, Reach},
    estimate::Basis,
    findings::{self, Finding},
    inventory, locate,
    plan::Target,
    protocol::{Assignment, Need, Stored, Summary},
    prune,
    repository::Repository,
};

/// Time between two surveys while nothing changes.
const INTERVAL: Duration = Duration::from_secs(900);
/// Time between two checks for findings that another process has stored, such as `baton repository verify`.
const FINDINGS_INTERVAL: Duration = Duration::from_secs(15);
/// Duration below which a scan is cheap enough to run for every survey.
const QUICK: Duration = Duration::from_secs(3);
/// Pause after a slower scan, as a multiple of that scan's duration.
const SCAN_PAUSE: u32 = 30;
/// Limits of a summary.
const BACKUPS_MAX: usize = 1000;
const RANGES_MAX: usize = 32;
const WARNINGS_MAX: usize = 3;

pub(super) async fn run(archiver: &Archiver, repository: &Repository) -> Infallible {
    let mut survey = Survey { archiver, repository, outline: None };
    loop {
        let (assignment, started) = (archiver.assignment(), Instant::now());
        let meanwhile = async {
            sleep(QUICK).await;
            survey.keep_current(false).await
        };
        let scanned = tokio::select! {
            scanned = Box::pin(scan(repository, &assignment)) => scanned,
            never = Box::pin(meanwhile) => match never {},
        };
        let took = started.elapsed();
        match scanned {
            Ok(outline) if took >= QUICK => {
                survey.outline = Some(outline);
                tokio::select! {
                    () = sleep(INTERVAL.max(took * SCAN_PAUSE)) => {}
                    never = Box::pin(survey.keep_current(true)) => match never {},
                }
            }
            scanned => Box::pin(survey.conclude(scanned, &assignment, true)).await,
        }
    }
}

async fn scan(repository: &Repository, assignment: &Assignment) -> Result<Catalog> {
    repository.renew(&assignment.repository)?;
    inventory::outline(repository).await
}

struct Survey<'a> {
    archiver: &'a Archiver,
    repository: &'a Repository,
    /// The result of the last long scan, with the updates since.
    outline: Option<Catalog>,
}

impl Survey<'_> {
    async fn keep_current(&mut self, prunes: bool) -> Infallible {
        loop {
            let assignment = self.archiver.assignment();
            let catalog = match &self.outline {
                Some(outline) => Box::pin(inventory::refresh(self.repository, outline)).await,
                None => Box::pin(locate::near(self.repository, &Target::Latest, &[])).await,
            };
            Box::pin(self.conclude(catalog, &assignment, prunes)).await;
        }
    }

    /// Reports a catalog, and waits until the next survey is due.
    async fn conclude(&mut self, catalog: Result<Catalog>, assignment: &Assignment, prunes: bool) {
        let known = catalog.as_ref().map(|catalog| catalog.findings.clone()).unwrap_or_default();
        let reported = async { self.report(catalog?, assignment, prunes).await };
        let (pause, unpassed) = match reported.await {
            Ok(unpassed) => (INTERVAL, unpassed),
            Err(error) => {
                self.archiver.state().survey_problem = Some(error);
                (RETRY, None)
            }
        };
        tokio::select! {
            () = sleep(pause) => {}
            () = self.archiver.changed.notified() => {}
            () = self.archiver.until(|new| new.revision != assignment.revision) => {}
            () = passes(self.archiver, unpassed) => {}
            () = Box::pin(new_finding(self.repository, &known)) => {}
        }
    }

    /// Applies retention if `prunes`, and publishes the summary. Returns the time that the archive must pass before the
    /// summary can change: that of the newest backup if the archive ends before it, or the present if it has no end.
    async fn report(
        &mut self,
        mut catalog: Catalog,
        assignment: &Assignment,
        prunes: bool,
    ) -> Result<Option<Timestamp>> {
        let pruned = if prunes {
            Box::pin(prune::run(self.repository, &catalog, assignment.retention)).await
        } else {
            Ok(false)
        };
        if pruned != Ok(false) {
            // Some stores keep listing an empty directory, so the expired backups are read again.
            let expired =
                assignment.retention.expired(&catalog, Timestamp::now()).map(|it| it.backups).unwrap_or_default();
            catalog.backups.retain(|entry| !expired.contains(&entry.manifest.id));
            catalog = Box::pin(inventory::refresh(self.repository, &catalog)).await?;
        }
        let partial = !prunes && self.outline.is_none();
        let mut summary = Summary { revision: assignment.revision.clone(), partial, ..summarize(&catalog) };
        if let Err(error) = pruned {
            tracing::warn!(%error, "failed to apply the retention rules");
            summary.warnings.insert(0, format!("retention failed: {error}"));
        }
        let usable = Vec::from_iter(catalog.backups.iter().filter(|entry| catalog.problem(entry).is_none()));
        let basis = Basis::read(self.repository, &usable).await?;
        let mut state = self.archiver.state();
        (state.report.summary, state.survey_problem, state.basis) = (Some(summary), None, basis);
        if state.report.archived.is_none() {
            state.report.sealed = catalog.checkpoint.sealed;
        }
        let newest = catalog.backups.last().map(|entry| entry.manifest.time);
        let unpassed = match catalog.end() {
            Some(end) => newest.filter(|time| end.until < *time),
            None => Some(Timestamp::now()),
        };
        self.outline = self.outline.is_some().then_some(catalog);
        Ok(unpassed)
    }
}

/// Waits until the repository has a finding that is not among the `known` ones.
async fn new_finding(repository: &Repository, known: &[Finding]) {
    loop {
        sleep(FINDINGS_INTERVAL).await;
        if findings::list(repository).await.is_ok_and(|all| all.iter().any(|it| !known.contains(it))) {
            return;
        }
    }
}

/// Waits until the archive has passed the time of a backup. Only then does the backup add a restorable range.
async fn passes(archiver: &Archiver, time: Option<Timestamp>) {
    if time.is_none() {
        return pending().await;
    }
    loop {
        sleep(Duration::from_millis(500)).await;
        if archiver.state().report.until >= time {
            return;
        }
    }
}

fn summarize(catalog: &Catalog) -> Summary {
    let reaches = catalog.reaches();
    let is_exact = |reach: &&Reach<'_>| catalog.is_current(reach) && reach.exact_until.is_none();
    let current: Vec<_> = reaches.iter().filter(is_exact).collect();
    let series = |version: &str| version.parse::<Version>().ok().map(|version| version.series());
    // Request a backup only once the archive exists, so that the first backup cannot lie before its start.
    let need = catalog.end().and_then(|end| match current.last() {
        None if catalog.backups.iter().all(|entry| catalog.flaw(entry).is_some()) => Some(Need::NoBackup),
        // A new backup would not help while the primary filters its binary log.
        None if catalog.checkpoint.filtered_since.is_some() && reaches.iter().any(|it| catalog.is_current(it)) => None,
        None => Some(Need::Gap),
        Some(newest) => (series(&newest.backup.version) < series(&end.version)).then_some(Need::Upgraded),
    });
    let stored = catalog.backups.iter().map(|entry| Stored {
        id: entry.manifest.id.clone(),
        name: entry.manifest.name.clone(),
        time: entry.manifest.time,
        bytes: entry.bytes,
        problem: catalog.problem(entry),
    });
    Summary {
        revision: String::new(),
        ranges: last(catalog.ranges(), RANGES_MAX),
        open: current.iter().any(|reach| reach.range.is_some()),
        need,
        backups: last(stored.collect(), BACKUPS_MAX),
        void: catalog.void().since(0),
        warnings: last(catalog.flaws(), WARNINGS_MAX),
        partial: false,
    }
}

fn last<T>(mut all: Vec<T>, count: usize) -> Vec<T> {
    all.split_off(all.len().saturating_sub(count))
}
