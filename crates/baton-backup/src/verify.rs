//! Reads every object of a history, and compares it with the hash in its manifest. It needs no key.

use futures::{StreamExt, stream};
use jiff::SignedDuration;

use crate::{
    Kind, Result,
    findings::Finding,
    format::{self, BACKUPS, Backup, Segment},
    repository::Repository,
    segments::{self, LAST, Names},
};

/// Number of segments that are read at the same time.
const READS: usize = 8;

/// Passes the description of each damaged backup or segment to `report`, and records a finding for damaged data.
/// Returns the numbers of backups and segments.
pub async fn run(repository: &Repository, mut report: impl FnMut(&str)) -> Result<(u64, u64)> {
    let mut note = |result: Result<()>| match result {
        Err(error) if error.kind == Kind::RepositoryDamaged => {
            report(&error.message);
            Ok(())
        }
        other => other,
    };
    let (mut backups, mut count) = (0, 0);
    for id in repository.directories(BACKUPS).await? {
        let check = async {
            let Some(backup) = repository.read::<Backup>(&format::backup_manifest(&id)).await? else { return Ok(()) };
            backups += 1;
            let checked = repository.check_blob(&format::backup_stem(&id), &backup.data).await;
            record(repository, checked, Finding::Rejected(id.clone())).await
        };
        note(check.await)?;
    }
    let mut names = Names::between(repository, &(0..=LAST));
    while let Some(names) = Some(names.take(1000).await?).filter(|names| !names.is_empty()) {
        count += names.len() as u64;
        let check = async |name: String| {
            let segment = segments::manifest(repository, &name).await?.segment;
            let checked = repository.check_blob(&format::segment_stem(&name), &segment.data).await;
            record(repository, checked, without(&segment)).await
        };
        let mut checks = stream::iter(names).map(check).buffered(READS);
        while let Some(result) = checks.next().await {
            note(result)?;
        }
    }
    Ok((backups, count))
}

/// Returns the break that a damaged segment causes. Backups that start after the segment contain its transactions, and
/// are not affected.
fn without(segment: &Segment) -> Finding {
    let (first, last) = (segment.first_commit, segment.end.until);
    Finding::Break {
        before: format::id_start(last.checked_add(SignedDuration::from_secs(1)).unwrap_or(last)),
        after: first.checked_sub(SignedDuration::from_micros(1)).unwrap_or(first),
        only_on: None,
    }
}

/// Stores `finding` if `checked` reports damage, and returns `checked`. Storing fails if the credentials are read-only.
async fn record(repository: &Repository, checked: Result<()>, finding: Finding) -> Result<()> {
    match checked {
        Err(error) if error.kind == Kind::RepositoryDamaged => match finding
            .store(repository, "an object is damaged")
            .await
        {
            Ok(()) => Err(error),
            Err(unrecorded) => Err(error.kind.error(format!("{error}; the status will not show this: {unrecorded}"))),
        },
        other => other,
    }
}
