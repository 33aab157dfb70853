//! Plans a restore by reading only the part of a history that is near its target.

use std::time::Duration;

use baton_core::model::gtid::GtidSet;
use jiff::{SignedDuration, Timestamp};
use tokio::time::{Instant, sleep};

use crate::{
    Kind, Result,
    catalog::{Catalog, Entry},
    format::{self, BACKUPS, Segment},
    head,
    inventory::{self, READS},
    plan::{Plan, Target},
    repository::Repository,
    segments::{self, LAST},
};

/// Number of backups before the target that are considered.
const CANDIDATES: usize = 3;
/// Number of segments below which listing them all is cheaper than a further bisection.
const WIDTH: u64 = 400;
/// Time by which an upload may be late, and by which two clocks may differ.
const SLACK: SignedDuration = SignedDuration::from_secs(30);
/// The upload interval that is assumed if the head does not record one.
const INTERVAL_MS: u64 = 10_000;
const POLL: Duration = Duration::from_secs(1);

/// Returns the plans that reach a target, newest backup first, without the backups `except`.
///
/// # Errors
/// A request fails, or no plan reaches the target. The message lists what can be restored.
pub async fn plans(repository: &Repository, target: &Target, except: &[String]) -> Result<Vec<Plan>> {
    if let Ok(plans) = near(repository, target, except).await?.plans(target) {
        return Ok(plans);
    }
    let mut catalog = inventory::outline(repository).await?;
    catalog.backups.retain(|entry| !except.contains(&entry.manifest.id));
    catalog.plans(target)
}

/// Reads the newest backups before a target, and the archive from them to it.
///
/// # Errors
/// A request fails, or a manifest has a newer format.
pub async fn near(repository: &Repository, target: &Target, except: &[String]) -> Result<Catalog> {
    let (mut catalog, mut ids) = (inventory::start(repository).await?, repository.directories(BACKUPS).await?);
    ids.retain(|id| !except.contains(id) && may_precede(id, target));
    if let Target::Backup(wanted) = target {
        ids = if ids.contains(wanted) { vec![wanted.clone()] } else { ids };
    }
    let wanted = if matches!(target, Target::Backup(_)) { 1 } else { CANDIDATES };
    let mut oldest = None;
    for ids in ids.rchunks(READS) {
        inventory::add_backups(repository, &mut catalog, ids).await?;
        let usable = |entry: &&Entry| catalog.flaw(entry).is_none() && precedes(entry, target);
        let found = Vec::from_iter(catalog.backups.iter().rev().filter(usable).take(wanted));
        oldest = found.last().map(|entry| entry.manifest.clone());
        if found.len() == wanted {
            break;
        }
    }
    if matches!(target, Target::Backup(_)) {
        return Ok(catalog);
    }
    catalog.backups.retain(|entry| oldest.as_ref().is_none_or(|oldest| entry.manifest.time >= oldest.time));
    let (void, end) = (catalog.void(), catalog.end().map_or(LAST, |end| end.sequence));
    let follows = |segment: &Segment| {
        oldest
            .as_ref()
            .is_none_or(|it| segment.end.until >= it.time || !it.gtids.contains(&void.surviving(&segment.end)))
    };
    // Include one earlier segment. It shows the archive's end time if the backup already has all archived transactions.
    let from = segments::bisect(repository, 0..=end, WIDTH, follows).await?.start().saturating_sub(1);
    let passes = |segment: &Segment| match target {
        Target::Time(time) => segment.end.until > *time,
        Target::Before(gtids) | Target::Gtids(gtids) => void.surviving(&segment.end).contains(gtids),
        Target::Latest | Target::Backup(_) => false,
    };
    let to = if *target == Target::Latest {
        end
    } else {
        *segments::bisect(repository, from..=end, WIDTH, passes).await?.end()
    };
    let to = if to.saturating_add(WIDTH) >= end { LAST } else { to + WIDTH };
    inventory::add_spans(repository, &mut catalog, from..=to).await?;
    Ok(catalog)
}

/// Checks by its ID alone whether a backup can lie before the target.
fn may_precede(id: &str, target: &Target) -> bool {
    let Target::Time(time) = target else { return true };
    time.checked_add(SLACK).map_or(true, |latest| *id < *format::id_start(latest) || !id.starts_with(char::is_numeric))
}

fn precedes(Entry { manifest, .. }: &Entry, target: &Target) -> bool {
    match target {
        Target::Latest => true,
        Target::Time(time) => manifest.time <= *time,
        Target::Before(gtid) => !manifest.gtids.contains(gtid),
        Target::Gtids(gtids) => gtids.contains(&manifest.gtids),
        Target::Backup(wanted) => manifest.id == *wanted || manifest.name == *wanted,
    }
}

/// Reads the head and the last segments, from which an archiver continues. Without a head, reads the newest backups.
pub(crate) async fn end(repository: &Repository) -> Result<Catalog> {
    let mut catalog = inventory::start(repository).await?;
    let Some(last) = catalog.end().map(|end| end.sequence) else { return near(repository, &Target::Latest, &[]).await };
    inventory::add_spans(repository, &mut catalog, last..=LAST).await?;
    Ok(catalog)
}

/// Waits until the archive has passed `time`, or has the transactions `gtids`. Returns `false` if the archiver has
/// stopped, or if `time` lies in the future.
pub async fn wait(repository: &Repository, time: Timestamp, gtids: Option<&GtidSet>) -> Result<bool> {
    let (mut last, mut deadline) = (None, Instant::now());
    loop {
        let head = match head::read(repository).await {
            Err(error) if error.kind == Kind::RepositoryDamaged => None,
            head => head?,
        };
        let Some(head::End { end, checkpoint, .. }) = head else { return Ok(false) };
        if end.until >= time || gtids.is_some_and(|gtids| end.gtids.contains(gtids)) {
            return Ok(true);
        }
        let interval = Duration::from_millis(checkpoint.interval_ms.unwrap_or(INTERVAL_MS).min(600_000));
        let (patience, now) = (interval + SLACK.unsigned_abs(), Timestamp::now());
        match last.replace((end.until, end.sequence)) {
            // The first head that is read may already be old. Each change of the head shows that the archiver runs.
            None => deadline += patience.saturating_sub(now.duration_since(end.until).try_into().unwrap_or_default()),
            Some(before) if Some(before) != last => deadline = Instant::now() + patience,
            Some(_) => {}
        }
        if checkpoint.sealed || time > now + SLACK || Instant::now() >= deadline {
            return Ok(false);
        }
        sleep(POLL).await;
    }
}
