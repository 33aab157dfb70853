//! Groups the listed segments into spans.
//!
//! Consecutive sequence numbers guarantee consecutive transactions, so only the first and the last manifest of each
//! span are read.

use std::{collections::BTreeMap, ops::RangeInclusive};

use futures::{StreamExt, stream};

use super::{READS, noting_damage};
use crate::{
    Result,
    blob::PART,
    catalog::Span,
    format::{self, SEGMENTS},
    repository::Repository,
    segments,
};

/// Number of segment names that are kept at each end of a span. The outermost readable ones become its ends.
const ENDS: usize = 8;

/// The objects of one segment.
#[derive(Debug, Default)]
struct Listed {
    has_manifest: bool,
    part_bytes: u64,
    /// Number and size of the last part.
    last_part: (u64, u64),
}

impl Listed {
    fn add(&mut self, name: &str, bytes: u64) {
        self.has_manifest |= name.ends_with(".json");
        if let Some(number) = format::part_number(name) {
            (self.part_bytes, self.last_part) = (self.part_bytes + bytes, self.last_part.max((number, bytes)));
        }
    }

    /// Checks whether the parts look complete: all are full, except the last.
    fn is_regular(&self) -> bool {
        let ((number, bytes), full) = (self.last_part, PART as u64);
        (1..full).contains(&bytes) && self.part_bytes - bytes == number.saturating_sub(1).saturating_mul(full)
    }
}

/// Names, grouped by consecutive sequence numbers.
#[derive(Debug, Default)]
struct Groups {
    all: Vec<Vec<String>>,
    expected: Option<u64>,
}

impl Groups {
    /// Adds the segments with one sequence number. Two archivers or two attempts can produce several, and each of those
    /// becomes a span of its own.
    fn add(&mut self, sequence: u64, mut names: Vec<String>) {
        let single = names.len() == 1;
        match self.all.last_mut().filter(|_| single && self.expected == Some(sequence)) {
            Some(group) => {
                group.append(&mut names);
                if group.len() > 2 * ENDS {
                    group.remove(ENDS);
                }
            }
            None => self.all.extend(names.into_iter().map(|name| vec![name])),
        }
        self.expected = sequence.checked_add(1).filter(|_| single);
    }
}

/// Returns the spans of the segments with these numbers, and adds the unreadable manifests to `damage`.
pub(super) async fn scan(
    repository: &Repository,
    numbers: RangeInclusive<u64>,
    damage: &mut Vec<String>,
) -> Result<Vec<Span>> {
    let (mut groups, mut pages) = (Groups::default(), repository.pages(SEGMENTS, &segments::start(*numbers.start())));
    let (mut current, mut listed) = (0, BTreeMap::<String, Listed>::new());
    'listing: while let Some(page) = pages.next().await? {
        for (name, bytes) in page {
            let Some((sequence, (stem, _))) = format::sequence(&name).zip(name.split_once('.')) else { continue };
            if sequence > *numbers.end() {
                break 'listing;
            }
            if sequence != current {
                groups.add(current, complete(repository, std::mem::take(&mut listed), damage).await?);
                current = sequence;
            }
            listed.entry(stem.to_owned()).or_default().add(&name, bytes);
        }
    }
    groups.add(current, complete(repository, listed, damage).await?);
    let reads = Vec::from_iter(groups.all.iter().map(|names| span(repository, names)));
    let (mut reads, mut spans) = (stream::iter(reads).buffered(READS), Vec::new());
    while let Some(read) = reads.next().await {
        let (span, unreadable) = read?;
        spans.extend(span);
        damage.extend(unreadable.into_iter().take(super::DAMAGE_MAX.saturating_sub(damage.len())));
    }
    Ok(spans)
}

/// Returns the names of the segments that have a manifest and all their parts.
async fn complete(
    repository: &Repository,
    listed: BTreeMap<String, Listed>,
    damage: &mut Vec<String>,
) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for (name, listed) in listed.into_iter().filter(|(_, listed)| listed.has_manifest && listed.part_bytes > 0) {
        let fits = |stored: format::StoredSegment| listed.part_bytes >= stored.segment.data.bytes();
        if listed.is_regular() || noting_damage(segments::manifest(repository, &name).await, damage)?.is_some_and(fits)
        {
            names.push(name);
        }
    }
    Ok(names)
}

/// Returns the span of these segments, trimmed at both ends to readable manifests, and the errors of the unreadable
/// ones.
async fn span(repository: &Repository, mut names: &[String]) -> Result<(Option<Span>, Vec<String>)> {
    let mut damage = Vec::new();
    while let ([first, ..], [.., last]) = (names, names) {
        let Some(first) = noting_damage(segments::manifest(repository, first).await, &mut damage)? else {
            names = &names[1..];
            continue;
        };
        let Some(last) = noting_damage(segments::manifest(repository, last).await, &mut damage)? else {
            names = &names[..names.len() - 1];
            continue;
        };
        let flaw = repository.keys.missing(first.segment.data.recipient.as_deref());
        return Ok((
            Some(Span { names: names.to_vec(), after: first.segment.after, end: last.segment.end, flaw }),
            damage,
        ));
    }
    Ok((None, damage))
}

/// Returns the span from the first segment of `start` to the last segment of `end`.
pub(super) fn join(start: Span, end: Span) -> Span {
    let mut names = Vec::from_iter(start.names.first().into_iter().chain(end.names.last()).cloned());
    names.sort();
    names.dedup();
    Span { names, after: start.after, ..end }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_end_at_missing_and_at_repeated_numbers() {
        let mut groups = Groups::default();
        for (sequence, names) in [(1, "1-a"), (2, "2-a"), (3, ""), (4, "4-a"), (5, "5-a 5-b"), (6, "6-a"), (7, "7-a")] {
            groups.add(sequence, names.split_whitespace().map(str::to_owned).collect());
        }
        assert_eq!(
            Vec::from_iter(groups.all.iter().map(|it| it.join(" "))),
            ["1-a 2-a", "4-a", "5-a", "5-b", "6-a 7-a"]
        );
        (8..1000).for_each(|sequence| groups.add(sequence, vec![sequence.to_string()]));
        assert!(
            matches!(&groups.all[4][..], [first, middle @ .., last] if first == "6-a" && last == "999" && middle.len() < 20)
        );
    }
}
