//! Reads the repository now and then, applies retention, and summarizes what can be restored.

use std::{convert::Infallible, future::pending, time::Duration};

use baton_core::model::version::Version;
use jiff::Timestamp;
use tokio::time::sleep;

use super::{Archiver, RETRY};
use crate::{
    Result,
    catalog::Catalog,
    inventory,
    protocol::{Assignment, Need, Stored, Summary},
    prune,
    repository::Repository,
};

/// Time between two surveys while nothing changes. A survey lists all objects, and finds those that were deleted.
const INTERVAL: Duration = Duration::from_secs(900);
/// Limits of a summary.
const BACKUPS_MAX: usize = 1000;
const RANGES_MAX: usize = 32;
const WARNINGS_MAX: usize = 3;

pub(super) async fn run(archiver: &Archiver, repository: &Repository) -> Infallible {
    loop {
        let assignment = archiver.assignment();
        let (pause, unpassed) = match Box::pin(survey(archiver, repository, &assignment)).await {
            Ok(catalog) => {
                let newest = catalog.backups.last().map(|entry| entry.manifest.time);
                (INTERVAL, newest.filter(|time| catalog.end().is_none_or(|end| end.until < *time)))
            }
            Err(error) => {
                archiver.state().survey_problem = Some(error);
                (RETRY, None)
            }
        };
        tokio::select! {
            () = sleep(pause) => {}
            () = archiver.changed.notified() => {}
            () = archiver.until(|new| new.revision != assignment.revision) => {}
            () = passes(archiver, unpassed) => {}
        }
    }
}

/// Waits until the archive has passed the time of a backup, whose range begins only then.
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

async fn survey(archiver: &Archiver, repository: &Repository, assignment: &Assignment) -> Result<Catalog> {
    let mut catalog = inventory::load(repository).await?;
    let pruned = prune::run(repository, &catalog, assignment.retention).await;
    if pruned != Ok(false) {
        catalog = inventory::load(repository).await?;
    }
    let mut summary = Summary { revision: assignment.revision.clone(), ..summarize(&catalog) };
    if let Err(error) = pruned {
        tracing::warn!(%error, "failed to apply the retention rules");
        summary.warnings.insert(0, format!("retention failed: {error}"));
    }
    let mut state = archiver.state();
    (state.report.summary, state.survey_problem) = (Some(summary), None);
    Ok(catalog)
}

fn summarize(catalog: &Catalog) -> Summary {
    let reaches = catalog.reaches();
    let current: Vec<_> = reaches.iter().filter(|reach| catalog.is_current(reach)).collect();
    let series = |version: &str| version.parse::<Version>().ok().map(|version| version.series());
    // The first backup waits for the archive, so that it cannot lie before the archive's start.
    let need = catalog.end().and_then(|end| match current.last() {
        None if reaches.is_empty() => Some(Need::NoBackup),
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
    }
}

fn last<T>(mut all: Vec<T>, count: usize) -> Vec<T> {
    all.split_off(all.len().saturating_sub(count))
}
