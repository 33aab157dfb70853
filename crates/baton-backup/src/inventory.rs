//! Builds the catalog of a history from one listing and a few manifests.
//!
//! Two weeks of segments are more than 100,000 objects. Consecutive sequence numbers guarantee consecutive transactions,
//! so only the first and the last manifest of each span are read.

use std::collections::BTreeMap;

use baton_core::model::gtid::GtidSet;
use futures::TryStreamExt;

use crate::{
    Kind, Result,
    blob::PART,
    catalog::{Catalog, Entry, Span, Void},
    format::{self, BACKUPS, Backup, Head, MANIFEST, Position, SEGMENTS, Segment},
    repository::Repository,
};

/// Maximum number of unreadable manifests at which a history is still read.
const DAMAGE_MAX: usize = 1000;

/// The objects of one backup or segment.
#[derive(Debug, Default)]
struct Listed {
    has_manifest: bool,
    part_bytes: u64,
    /// Number and size of the last part.
    last_part: (u64, u64),
}

impl Listed {
    /// Checks whether the parts look complete: all are full, except the last.
    fn is_regular(&self) -> bool {
        let ((number, bytes), full) = (self.last_part, PART as u64);
        (1..full).contains(&bytes) && self.part_bytes - bytes == number.saturating_sub(1).saturating_mul(full)
    }
}

/// Reads the end of the archive. Returns `None` if the archiver has never run.
///
/// # Errors
/// The request fails, or the manifest is invalid.
pub async fn head(repository: &Repository) -> Result<Option<Position>> {
    Ok(repository.read::<Head>(format::HEAD).await?.map(|head| head.end))
}

/// Reads the catalog. Damaged objects and those for another key are noted in it.
///
/// # Errors
/// A request fails, or a manifest has a newer format.
pub async fn load(repository: &Repository) -> Result<Catalog> {
    let mut catalog = Catalog::default();
    // The head is read first, so that the listing has every segment before it.
    let head = noting_damage(head(repository).await, &mut catalog)?.flatten();
    let (backups, segments) = list(repository).await?;
    for (id, listed) in backups {
        add_backup(repository, &mut catalog, id, &listed).await?;
    }
    catalog.backups.sort_by_key(|entry| entry.manifest.time);
    let mut complete = Vec::new();
    for (name, listed) in segments.into_iter().filter(|(_, listed)| listed.has_manifest && listed.part_bytes > 0) {
        if listed.is_regular() || has_all_parts(repository, &mut catalog, &name, &listed).await? {
            complete.push(name);
        }
    }
    for names in consecutive(complete) {
        add_span(repository, &mut catalog, &names).await?;
    }
    catalog.spans.extend(head.map(|end| Span { names: Vec::new(), after: end.gtids.clone(), end, flaw: None }));
    Ok(catalog)
}

/// Returns the segments of a span from the first one that has a transaction outside `have`.
pub(crate) async fn beyond<'a>(
    repository: &Repository,
    span: &'a Span,
    void: &Void,
    have: &GtidSet,
) -> Result<&'a [String]> {
    let (mut low, mut high) = (0, span.names.len());
    if have.contains(&void.surviving(&span.end)) {
        return Ok(&[]);
    }
    while low < high {
        let middle = low.midpoint(high);
        match repository.require::<Segment>(&format::segment_manifest(&span.names[middle])).await {
            Ok(segment) if have.contains(&void.surviving(&segment.end)) => low = middle + 1,
            Err(error) if error.kind != Kind::RepositoryDamaged => return Err(error),
            // A damaged segment counts as needed. Its reader reports it, unless the restore ends before it.
            _ => high = middle,
        }
    }
    Ok(&span.names[low..])
}

async fn list(repository: &Repository) -> Result<(BTreeMap<String, Listed>, BTreeMap<String, Listed>)> {
    let (mut backups, mut segments) = (BTreeMap::<_, Listed>::new(), BTreeMap::<_, Listed>::new());
    let mut objects = repository.list("");
    while let Some((name, bytes)) = objects.try_next().await? {
        let (listed, is_manifest) = match name.split_once('/') {
            Some((BACKUPS, rest)) if let Some((id, file)) = rest.split_once('/') => {
                (backups.entry(id.to_owned()).or_default(), file == MANIFEST)
            }
            Some((SEGMENTS, rest)) if let Some((name, extension)) = rest.split_once('.') => {
                (segments.entry(name.to_owned()).or_default(), extension == "json")
            }
            _ => continue,
        };
        listed.has_manifest |= is_manifest;
        if let Some(number) = name.rsplit_once('.').and_then(|(_, number)| number.parse().ok()) {
            (listed.part_bytes, listed.last_part) = (listed.part_bytes + bytes, listed.last_part.max((number, bytes)));
        }
    }
    Ok((backups, segments))
}

/// Compares the listed parts of a segment with its manifest.
async fn has_all_parts(repository: &Repository, catalog: &mut Catalog, name: &str, listed: &Listed) -> Result<bool> {
    let segment = repository.read::<Segment>(&format::segment_manifest(name)).await;
    Ok(noting_damage(segment, catalog)?.flatten().is_some_and(|segment| listed.part_bytes >= segment.data.bytes()))
}

/// Groups sorted names by consecutive sequence numbers. A number that occurs twice comes from two archivers or two
/// attempts, and each of its segments stands alone.
fn consecutive(names: Vec<String>) -> Vec<Vec<String>> {
    let numbered: Vec<_> = names.into_iter().filter_map(|name| Some((format::sequence(&name)?, name))).collect();
    let (mut groups, mut expected) = (Vec::<Vec<String>>::new(), None);
    for same in numbered.chunk_by(|a, b| a.0 == b.0) {
        match (same, groups.last_mut()) {
            ([(sequence, name)], Some(group)) if expected == Some(*sequence) => group.push(name.clone()),
            _ => groups.extend(same.iter().map(|(_, name)| vec![name.clone()])),
        }
        expected = if let [(sequence, _)] = same { sequence.checked_add(1) } else { None };
    }
    groups
}

async fn add_backup(repository: &Repository, catalog: &mut Catalog, id: String, listed: &Listed) -> Result<()> {
    if !listed.has_manifest {
        catalog.unfinished.push(id);
        return Ok(());
    }
    let manifest = repository.read::<Backup>(&format::backup_manifest(&id)).await;
    let Some(mut manifest) = noting_damage(manifest, catalog)?.flatten() else { return Ok(()) };
    let bytes = manifest.data.bytes();
    let incomplete = (listed.part_bytes < bytes).then(|| "some of its objects are missing or truncated".to_owned());
    let flaw = incomplete.or_else(|| repository.keys.missing(manifest.data.recipient.as_deref()));
    (manifest.id, manifest.data.parts) = (id, Vec::new());
    catalog.backups.push(Entry { manifest, bytes, flaw });
    Ok(())
}

/// Adds the span of these segments, without those at either end whose manifests cannot be read.
async fn add_span(repository: &Repository, catalog: &mut Catalog, mut names: &[String]) -> Result<()> {
    while let ([first, ..], [.., last]) = (names, names) {
        let first = repository.require::<Segment>(&format::segment_manifest(first)).await;
        let Some(first) = noting_damage(first, catalog)? else {
            names = &names[1..];
            continue;
        };
        let last = repository.require::<Segment>(&format::segment_manifest(last)).await;
        let Some(last) = noting_damage(last, catalog)? else {
            names = &names[..names.len() - 1];
            continue;
        };
        let flaw = repository.keys.missing(first.data.recipient.as_deref());
        catalog.spans.push(Span { names: names.to_vec(), after: first.after, end: last.end, flaw });
        break;
    }
    Ok(())
}

fn noting_damage<T>(result: Result<T>, catalog: &mut Catalog) -> Result<Option<T>> {
    match result {
        Err(error) if error.kind == Kind::RepositoryDamaged && catalog.damage.len() < DAMAGE_MAX => {
            catalog.damage.push(error.message);
            Ok(None)
        }
        other => other.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_end_at_missing_and_at_repeated_numbers() {
        let names = ["1-a", "2-a", "4-a", "5-a", "5-b", "6-a", "7-a", "other"].map(str::to_owned);
        let groups: Vec<_> = consecutive(names.into()).iter().map(|group| group.join(" ")).collect();
        assert_eq!(groups, ["1-a 2-a", "4-a", "5-a", "5-b", "6-a 7-a"]);
    }
}
