//! Reads every object of a history, and compares it with the hash in its manifest. It needs no key.

use futures::{StreamExt, stream};

use crate::{
    Kind, Result,
    format::{self, BACKUPS, Backup},
    repository::Repository,
    segments::{self, LAST, Names},
};

/// Number of segments that are read at the same time.
const READS: usize = 8;

/// Passes the description of each damaged backup or segment to `report`. Returns the numbers of backups and segments.
///
/// # Errors
/// A request fails.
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
            repository.check_blob(&format::backup_stem(&id), &backup.data).await
        };
        note(check.await)?;
    }
    let mut names = Names::between(repository, &(0..=LAST));
    while let Some(names) = Some(names.take(1000).await?).filter(|names| !names.is_empty()) {
        count += names.len() as u64;
        let check = async |name: String| {
            let stored = segments::manifest(repository, &name).await?;
            repository.check_blob(&format::segment_stem(&name), &stored.segment.data).await
        };
        let mut checks = stream::iter(names).map(check).buffered(READS);
        while let Some(result) = checks.next().await {
            note(result)?;
        }
    }
    Ok((backups, count))
}
