//! Builds the catalog of a history from listings and a few manifests, and keeps it current.

mod spans;

use std::ops::RangeInclusive;

use futures::{StreamExt, TryStreamExt, stream};

use crate::{
    Kind, Result,
    catalog::{Catalog, Entry, Span},
    findings,
    format::{self, BACKUPS, Backup, MANIFEST, Position},
    head,
    repository::Repository,
    segments::{self, LAST},
};

/// Maximum number of unreadable manifests that are tolerated in a history.
const DAMAGE_MAX: usize = 1000;
/// Number of backups or spans that are read at the same time.
pub(crate) const READS: usize = 8;

/// Reads the end of the archive. Returns `None` if the archiver has never run.
///
/// # Errors
/// The request fails, or the manifest is invalid.
pub async fn head(repository: &Repository) -> Result<Option<Position>> {
    Ok(head::read(repository).await?.map(|head| head.end))
}

/// Reads the catalog. A span names only its first and last segments, so that memory does not grow with the archive.
/// Damaged objects, and those encrypted for another key, are recorded in the catalog and are not an error.
///
/// # Errors
/// A request fails, or a manifest has a newer format.
pub async fn outline(repository: &Repository) -> Result<Catalog> {
    let mut catalog = start(repository).await?;
    add_backups(repository, &mut catalog, &backup_ids(repository).await?).await?;
    add_spans(repository, &mut catalog, 0..=LAST).await?;
    Ok(catalog)
}

/// Lists the IDs of all backups, also of those that are damaged or unfinished.
pub async fn backup_ids(repository: &Repository) -> Result<Vec<String>> {
    repository.directories(BACKUPS).await
}

/// Returns a catalog with only the head and the findings. The head is read before the segments are listed, so that the
/// listing includes every segment that the head covers.
pub(crate) async fn start(repository: &Repository) -> Result<Catalog> {
    let (head, findings) = tokio::join!(head::read(repository), findings::list(repository));
    let mut catalog = Catalog { findings: findings?, ..Catalog::default() };
    if let Some(head) = noting_damage(head, &mut catalog.damage)?.flatten() {
        let span = |end: Position| Span { names: Vec::new(), after: end.gtids.clone(), end, flaw: None };
        catalog.spans.extend(head.checkpoint.earlier_ends.iter().cloned().chain([head.end]).map(span));
        catalog.checkpoint = head.checkpoint;
    }
    Ok(catalog)
}

/// Adds the spans of the segments with these sequence numbers, after the catalog's other segments and before its heads.
pub(crate) async fn add_spans(
    repository: &Repository,
    catalog: &mut Catalog,
    numbers: RangeInclusive<u64>,
) -> Result<()> {
    let found = spans::scan(repository, numbers, &mut catalog.damage).await?;
    let heads = catalog.spans.iter().take_while(|span| !span.names.is_empty()).count();
    catalog.spans.splice(heads..heads, found);
    Ok(())
}

/// Updates an outline with the objects that were added at its end or deleted at its start. It does not detect the loss
/// of any other object.
pub(crate) async fn refresh(repository: &Repository, known: &Catalog) -> Result<Catalog> {
    let mut catalog = start(repository).await?;
    let mut ids = backup_ids(repository).await?;
    catalog.backups = known.backups.iter().filter(|entry| ids.contains(&entry.manifest.id)).cloned().collect();
    ids.retain(|id| catalog.backups.iter().all(|entry| entry.manifest.id != *id));
    add_backups(repository, &mut catalog, &ids).await?;

    let oldest = segments::first(repository, 0).await?.map_or(LAST, |(sequence, _)| sequence);
    let (mut kept, mut next) = (Vec::new(), oldest);
    for (span, numbers) in known.spans.iter().filter_map(|span| Some((span, segments::numbers(span)?))) {
        next = next.max(*numbers.end());
        if *numbers.start() >= oldest {
            kept.push(span.clone());
        } else if *numbers.end() >= oldest {
            let start = spans::scan(repository, oldest..=oldest + 1, &mut catalog.damage).await?;
            kept.extend(start.into_iter().next().map(|start| spans::join(start, span.clone())));
        }
    }
    // The scan starts at the last known segment, which shows whether the new ones continue it.
    let mut added = spans::scan(repository, next..=LAST, &mut catalog.damage).await?.into_iter().peekable();
    if let Some(last) = kept.pop() {
        let continued = added.next_if(|first| first.names.first() == last.names.last());
        kept.push(continued.map_or_else(|| last.clone(), |continued| spans::join(last.clone(), continued)));
    }
    let added = Vec::from_iter(added.filter(|span| kept.iter().all(|known| known.names != span.names)));
    catalog.spans.splice(..0, kept.into_iter().chain(added));
    catalog.damage.extend(known.damage.iter().filter(|it| !catalog.damage.contains(it)).cloned().collect::<Vec<_>>());
    Ok(catalog)
}

pub(crate) async fn add_backups(repository: &Repository, catalog: &mut Catalog, ids: &[String]) -> Result<()> {
    let reads =
        Vec::from_iter(ids.iter().map(|id| async move { Ok::<_, crate::Error>((id, backup(repository, id).await)) }));
    let mut reads = stream::iter(reads).buffered(READS);
    while let Some((id, entry)) = reads.try_next().await? {
        match noting_damage(entry, &mut catalog.damage)? {
            Some(Some(entry)) => catalog.backups.push(entry),
            Some(None) => catalog.unfinished.push(id.clone()),
            None => {}
        }
    }
    catalog.backups.sort_by_key(|entry| entry.manifest.time);
    Ok(())
}

/// Reads a backup, and checks that it has its parts. Returns `None` if it has no manifest.
async fn backup(repository: &Repository, id: &str) -> Result<Option<Entry>> {
    let directory = format!("{BACKUPS}/{id}");
    let Some(mut manifest) = repository.read::<Backup>(&format!("{directory}/{MANIFEST}")).await? else {
        return Ok(None);
    };
    let bytes = manifest.data.bytes();
    (manifest.id, manifest.data.parts) = (id.to_owned(), Vec::new());
    let (mut listed, mut pages) = (0, repository.pages(&directory, ""));
    while let Some(page) = pages.next().await? {
        listed += page.iter().filter(|(name, _)| format::part_number(name).is_some()).map(|it| it.1).sum::<u64>();
    }
    let incomplete = (listed < bytes).then(|| "some of its objects are missing or truncated".to_owned());
    let flaw = incomplete.or_else(|| repository.keys.missing(manifest.data.recipient.as_deref()));
    Ok(Some(Entry { manifest, bytes, flaw }))
}

fn noting_damage<T>(result: Result<T>, damage: &mut Vec<String>) -> Result<Option<T>> {
    match result {
        Err(error) if error.kind == Kind::RepositoryDamaged && damage.len() < DAMAGE_MAX => {
            damage.push(error.message);
            Ok(None)
        }
        other => other.map(Some),
    }
}
