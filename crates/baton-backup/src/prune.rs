//! Deletes what retention has expired.

use jiff::Timestamp;

use crate::{
    Result,
    catalog::{Catalog, Void},
    format::{self, BACKUPS, MANIFEST, SEGMENTS},
    inventory,
    repository::Repository,
    retention::Retention,
};

/// Deletes expired backups and segments. Returns whether there were any. An interrupted call can be repeated.
pub(crate) async fn run(repository: &Repository, catalog: &Catalog, retention: Retention) -> Result<bool> {
    let Some(expired) = retention.expired(catalog, Timestamp::now()) else { return Ok(false) };
    for id in &expired.backups {
        let directory = format!("{BACKUPS}/{id}");
        repository.delete(&directory, |name| name == MANIFEST).await?;
        repository.delete(&directory, |_| true).await?;
        tracing::info!(id, "deleted an expired or unfinished backup");
    }
    // A segment that is being uploaded has a higher number than the end of the archive.
    let mut first_kept = catalog.end().map_or(0, |end| end.sequence.saturating_add(1));
    for span in &catalog.spans {
        // Void transactions stay for the whole window, because the archive may be their only copy.
        let void = if span.end.until < expired.oldest { catalog.void() } else { Void::default() };
        let needed = inventory::beyond(repository, span, &void, &expired.transactions).await?;
        first_kept = needed.first().and_then(|name| format::sequence(name)).map_or(first_kept, |it| it.min(first_kept));
    }
    let is_old = |name: &str| format::sequence(name).is_some_and(|sequence| sequence < first_kept);
    let has_old = catalog.spans.iter().filter_map(|span| span.names.first()).any(|name| is_old(name));
    if has_old {
        repository.delete(SEGMENTS, is_old).await?;
        tracing::info!(first_kept, "deleted the expired segments");
    }
    Ok(has_old || !expired.backups.is_empty())
}
