//! Deletes the objects that retention has expired, and the backups and histories that a user asks to delete.

use jiff::{SignedDuration, Timestamp};

use crate::{
    Result,
    catalog::{Catalog, Void},
    findings::Finding,
    format::{self, BACKUPS, FINDINGS, HEAD, HEADS, HISTORY, MANIFEST, SEGMENTS, Segment},
    head,
    repository::Repository,
    retention::{Expired, Retention},
    segments,
};

/// Deletes expired backups and segments. Returns whether there were any. An interrupted call can be repeated. If the
/// store refuses to delete one kind of object, the others are still tried, because a bucket's retention policy releases
/// each object by its own age.
pub(crate) async fn run(repository: &Repository, catalog: &Catalog, retention: Retention) -> Result<bool> {
    let Some(expired) = retention.expired(catalog, Timestamp::now()) else { return Ok(false) };
    let mut result = Ok(());
    for id in &expired.backups {
        result = result.and(backup(repository, id).await);
    }
    let had_segments = old_segments(repository, catalog, &expired).await;
    let newest =
        catalog.end().and_then(|end| end.until.checked_sub(SignedDuration::from_secs(1)).ok()).unwrap_or_default();
    result = result.and(head::prune(repository, expired.oldest.min(newest)).await);
    result = result.and(repository.delete(FINDINGS, old_findings(catalog)).await);
    result.and(had_segments).map(|had_segments| had_segments || !expired.backups.is_empty())
}

async fn old_segments(repository: &Repository, catalog: &Catalog, expired: &Expired) -> Result<bool> {
    // A segment that is being uploaded has a higher number than the end of the archive.
    let mut first_kept = catalog.end().map_or(0, |end| end.sequence.saturating_add(1));
    for (span, numbers) in catalog.spans.iter().filter_map(|span| Some((span, segments::numbers(span)?))) {
        // Void transactions stay for the whole window, because the archive may be their only copy.
        let void = if span.end.until < expired.oldest { catalog.void() } else { Void::default() };
        let is_needed = |end| !expired.transactions.contains(&void.surviving(end));
        if is_needed(&span.end) {
            let needed = |segment: &Segment| !expired.transactions.contains(&void.surviving(&segment.end));
            first_kept = first_kept.min(*segments::bisect(repository, numbers, 0, needed).await?.start());
            break;
        }
    }
    let is_old = |name: &str| format::sequence(name).is_some_and(|sequence| sequence < first_kept);
    let has_old = catalog.spans.iter().filter_map(|span| span.names.first()).any(|name| is_old(name));
    if has_old {
        repository.delete_while(SEGMENTS, &segments::start(0), is_old).await?;
        tracing::info!(first_kept, "deleted the expired segments");
    }
    Ok(has_old)
}

/// Returns the names of the findings that are older than every backup. The last finding that names a server is kept,
/// because it makes backup Jobs clone that server instead of a replica.
fn old_findings(catalog: &Catalog) -> Vec<String> {
    let oldest = catalog.backups.iter().map(|entry| &entry.manifest.id).min();
    let kept = catalog.findings.iter().rfind(|it| matches!(it, Finding::Break { only_on: Some(_), .. }));
    let is_old = |finding: &&Finding| match finding {
        Finding::Rejected(id) => Some(id) < oldest,
        Finding::Break { before, .. } => Some(before) <= oldest && Some(*finding) != kept,
    };
    catalog.findings.iter().filter(is_old).map(Finding::name).collect()
}

/// Deletes a backup, its manifest first.
pub async fn backup(repository: &Repository, id: &str) -> Result<()> {
    let directory = format!("{BACKUPS}/{id}");
    repository.delete(&directory, [MANIFEST.to_owned()]).await?;
    repository.delete_while(&directory, "", |_| true).await?;
    tracing::info!(id, "deleted a backup");
    Ok(())
}

/// Deletes a whole history. The archive goes before the backups and `history.json` goes last, so that a user can still
/// name the history after an interrupted call.
pub async fn history(repository: &Repository) -> Result<()> {
    for directory in [SEGMENTS, FINDINGS] {
        repository.delete_while(directory, "", |_| true).await?;
    }
    for id in repository.directories(BACKUPS).await? {
        backup(repository, &id).await?;
    }
    repository.delete_while(HEADS, "", |_| true).await?;
    repository.delete("", [HEAD, HISTORY].map(str::to_owned)).await
}
