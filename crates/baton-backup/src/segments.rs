//! Finds segments by their sequence numbers, with a number of requests that hardly grows with the length of the
//! archive.

use std::{collections::VecDeque, ops::RangeInclusive};

use crate::{
    Kind, Result,
    catalog::Span,
    format::{self, SEGMENTS, Segment, StoredSegment},
    repository::{Pages, Repository},
};

/// A number above that of every segment.
pub(crate) const LAST: u64 = 999_999_999_999;

/// Returns a string that sorts just before the objects of the segments with this sequence number.
pub(crate) fn start(sequence: u64) -> String {
    format!("{sequence:012}")
}

pub(crate) async fn manifest(repository: &Repository, name: &str) -> Result<StoredSegment> {
    repository.require(&format::segment_manifest(name)).await
}

/// Returns the number and the name of the first segment from `sequence` on. It may be incomplete.
pub(crate) async fn first(repository: &Repository, sequence: u64) -> Result<Option<(u64, String)>> {
    let page = repository.page(SEGMENTS, &start(sequence), 4).await?;
    Ok(page.iter().find_map(|(name, _)| Some((format::sequence(name)?, name.split('.').next()?.to_owned()))))
}

/// Narrows `range` down to `width` sequence numbers around the first segment for which `reached` is true. `reached`
/// must be true for all later segments too. The result is wider if a manifest cannot be read.
pub(crate) async fn bisect(
    repository: &Repository,
    range: RangeInclusive<u64>,
    width: u64,
    reached: impl Fn(&Segment) -> bool,
) -> Result<RangeInclusive<u64>> {
    let (mut low, mut high) = range.into_inner();
    // The number of unreadable segments after the middle, which the next step passes over.
    let mut unreadable = 0;
    while high.saturating_sub(low) > width && unreadable < (high - low).div_ceil(2).min(8) {
        let middle = low.midpoint(high) + unreadable;
        let Some((sequence, name)) = first(repository, middle).await?.filter(|(sequence, _)| *sequence < high) else {
            (high, unreadable) = (middle, 0);
            continue;
        };
        match manifest(repository, &name).await {
            Ok(stored) if reached(&stored.segment) => (high, unreadable) = (middle, 0),
            Ok(_) => (low, unreadable) = (sequence + 1, 0),
            Err(error) if error.kind == Kind::RepositoryDamaged => unreadable += 1,
            Err(error) => return Err(error),
        }
    }
    // The first such segment can lie beyond numbers that were skipped.
    let end = if high == LAST { None } else { first(repository, high).await? };
    Ok(low..=end.map_or(high, |(sequence, _)| sequence))
}

/// Returns the numbers of a span's segments, or `None` for the head.
pub(crate) fn numbers(span: &Span) -> Option<RangeInclusive<u64>> {
    Some(format::sequence(span.names.first()?)?..=format::sequence(span.names.last()?)?)
}

/// The names of the segments in a range of numbers that have a manifest.
#[derive(Debug)]
pub(crate) struct Names {
    ready: VecDeque<String>,
    /// The rest of the listing, and the last wanted number.
    rest: Option<(Pages, u64)>,
}

impl Names {
    pub(crate) fn between(repository: &Repository, range: &RangeInclusive<u64>) -> Self {
        Self { ready: VecDeque::new(), rest: Some((repository.pages(SEGMENTS, &start(*range.start())), *range.end())) }
    }

    /// Returns the segments of a span from the number `from` on. A span of one segment is not listed by number, because
    /// another segment can have the same number.
    pub(crate) fn of(repository: &Repository, span: &Span, from: u64) -> Self {
        match numbers(span).filter(|_| span.names.len() > 1) {
            Some(range) => Self::between(repository, &(from..=*range.end())),
            None => Self { ready: span.names.clone().into(), rest: None },
        }
    }

    /// Returns up to `count` further names, or none at the end.
    pub(crate) async fn take(&mut self, count: usize) -> Result<Vec<String>> {
        while self.ready.is_empty()
            && let Some((mut pages, last)) = self.rest.take()
            && let Some(page) = pages.next().await?
        {
            let is_wanted = |name: &str| format::sequence(name).is_some_and(|sequence| sequence <= last);
            let manifests = page.iter().filter_map(|(name, _)| name.strip_suffix(".json"));
            self.ready.extend(manifests.filter(|name| is_wanted(name)).map(str::to_owned));
            self.rest = page.last().is_some_and(|(name, _)| is_wanted(name)).then_some((pages, last));
        }
        Ok(self.ready.drain(..count.min(self.ready.len())).collect())
    }
}
