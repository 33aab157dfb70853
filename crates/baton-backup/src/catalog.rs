//! The content of one history, and the times to which it can be restored. Performs no IO.
//!
//! Everything is derived from GTID sets. A server can apply a segment if it has executed the segment's `after` set. A
//! gap, a lost object and a second archiver therefore need no special case.

use std::collections::BTreeSet;

use baton_core::model::gtid::GtidSet;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{
    findings::Finding,
    format::{Backup, Position},
    head::Checkpoint,
};

/// The backups and the archive of one history.
#[derive(Debug, Clone, Default)]
pub struct Catalog {
    /// The backups, oldest first.
    pub backups: Vec<Entry>,
    /// The archive, in the order in which it is applied.
    pub spans: Vec<Span>,
    /// IDs of the backup directories that have no manifest.
    pub unfinished: Vec<String>,
    /// Descriptions of the manifests that cannot be read.
    pub damage: Vec<String>,
    /// The findings that restore tests and the archiver have recorded.
    pub findings: Vec<Finding>,
    /// The archiver's state, as stored in the head.
    pub checkpoint: Checkpoint,
}

/// A backup in the catalog.
#[derive(Debug, Clone)]
pub struct Entry {
    /// The manifest, without its list of parts.
    pub manifest: Backup,
    /// Size in the repository.
    pub bytes: u64,
    /// Reason why the backup cannot be read.
    pub flaw: Option<String>,
}

/// Segments with consecutive sequence numbers, or a head, which is a span without segments.
#[derive(Debug, Clone)]
pub struct Span {
    /// Names of the segments.
    pub names: Vec<String>,
    /// The transactions that a server needs before it can apply the first segment.
    pub after: GtidSet,
    /// The position after the last segment.
    pub end: Position,
    /// Reason why the segments cannot be read.
    pub flaw: Option<String>,
}

impl Span {
    /// Returns the span with only the names of its first and last segments.
    pub(crate) fn ends(&self) -> Self {
        let last = self.names.last().filter(|_| self.names.len() > 1);
        let names = self.names.first().into_iter().chain(last).cloned().collect();
        Self { names, after: self.after.clone(), end: self.end.clone(), flaw: self.flaw.clone() }
    }
}

/// A period within which the cluster can be restored to any moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Range {
    /// Earliest time.
    pub from: Timestamp,
    /// Latest time.
    pub until: Timestamp,
}

/// The result of applying as much of the archive as possible to one backup.
#[derive(Debug, Clone)]
pub(crate) struct Reach<'a> {
    pub(crate) backup: &'a Backup,
    pub(crate) spans: Vec<&'a Span>,
    pub(crate) gtids: GtidSet,
    /// The times to which the backup can be restored. `None` until the archive has passed the backup.
    pub(crate) range: Option<Range>,
    /// The last time that the backup restores exactly, if a finding or a binary log filter sets a limit.
    pub(crate) exact_until: Option<Timestamp>,
}

impl Reach<'_> {
    /// Returns the part of the range for which a restore gives exactly the data that the primary had.
    fn exact(&self) -> Option<Range> {
        let Range { from, until } = self.range?;
        let until = self.exact_until.map_or(until, |limit| limit.min(until));
        (from <= until).then_some(Range { from, until })
    }
}

/// The void transactions: for each lossy failover, the archived transactions that the new primary lacked.
#[derive(Debug, Clone, Default)]
pub(crate) struct Void(pub(crate) Vec<GtidSet>);

impl Void {
    /// Returns the transactions that are void for a backup or a segment that was written in `timeline`.
    pub(crate) fn since(&self, timeline: usize) -> GtidSet {
        self.0.iter().skip(timeline).fold(GtidSet::default(), |all, lost| all.union(lost))
    }

    /// Returns the transactions of a position that are not void.
    pub(crate) fn surviving(&self, position: &Position) -> GtidSet {
        position.gtids.subtract(&self.since(position.void.len()))
    }
}

impl Catalog {
    /// Returns the newest position of the archive.
    pub fn end(&self) -> Option<&Position> {
        self.spans.iter().map(|span| &span.end).max_by_key(|end| (end.sequence, end.until))
    }

    /// Merges the `void` lists of all positions. They differ if two archivers have run at the same time.
    pub(crate) fn void(&self) -> Void {
        let mut all: Vec<GtidSet> = Vec::new();
        for (timeline, lost) in self.spans.iter().flat_map(|span| span.end.void.iter().enumerate()) {
            match all.get_mut(timeline) {
                Some(known) => *known = known.union(lost),
                None => all.push(lost.clone()),
            }
        }
        Void(all)
    }

    /// Returns why a backup cannot be restored at all.
    pub(crate) fn flaw(&self, entry: &Entry) -> Option<String> {
        let rejected = self.findings.iter().any(|it| matches!(it, Finding::Rejected(id) if *id == entry.manifest.id));
        entry.flaw.clone().or_else(|| rejected.then(|| "it has failed its restore test".to_owned()))
    }

    /// Returns why restores of the latest state do not use a backup.
    pub fn problem(&self, entry: &Entry) -> Option<String> {
        let backup = &entry.manifest;
        let void = self.void().since(backup.timeline).intersect(&backup.gtids);
        // A failover can also lose transactions of a backup before they are archived.
        let later = self.spans.iter().filter(|span| span.end.epoch > backup.epoch);
        let mut starts = later.filter_map(|span| span.end.start.as_ref()).filter(|start| start.time > backup.time);
        let lost = !void.is_empty() || starts.any(|start| !start.gtids.contains(&backup.gtids));
        let lost = lost.then(|| "it has transactions that the primary has lost since".to_owned());
        self.flaw(entry).or(lost)
    }

    /// Returns the reach of each usable backup, oldest first.
    pub(crate) fn reaches(&self) -> Vec<Reach<'_>> {
        let void = self.void();
        let usable = self.backups.iter().filter(|entry| self.problem(entry).is_none());
        usable.map(|entry| self.reach(&entry.manifest, &void)).collect()
    }

    fn reach<'a>(&'a self, backup: &'a Backup, void: &Void) -> Reach<'a> {
        let limit = |finding: &Finding| match finding {
            Finding::Break { before, after, .. } if backup.id < *before => Some(*after),
            _ => None,
        };
        let exact_until = self.findings.iter().filter_map(limit).chain(self.checkpoint.filtered_since).min();
        let mut reach = Reach { backup, spans: Vec::new(), gtids: backup.gtids.clone(), range: None, exact_until };
        for span in self.spans.iter().filter(|span| span.flaw.is_none()) {
            if !reach.gtids.contains(&span.after.subtract(&void.since(span.end.void.len()))) {
                continue;
            }
            let end = void.surviving(&span.end);
            // If the archive never contains the backup's GTID set, a failover lost some of it before it was archived.
            if end.contains(&backup.gtids) && span.end.until >= backup.time {
                let until = reach.range.map_or(span.end.until, |range| range.until.max(span.end.until));
                reach.range = Some(Range { from: backup.time, until });
            }
            reach.gtids = reach.gtids.union(&end);
            reach.spans.push(span);
        }
        reach
    }

    /// Checks whether a backup and the archive restore the latest known state of the cluster.
    pub(crate) fn is_current(&self, reach: &Reach<'_>) -> bool {
        self.end().is_none_or(|end| {
            let archived = self.void().surviving(end);
            let ahead_of_archive = reach.backup.time > end.until;
            reach.gtids.contains(&archived) && (ahead_of_archive || archived.contains(&reach.backup.gtids))
        })
    }

    /// Returns the catalog as it was before each loss of transactions, oldest first. A restore to a time before a loss
    /// must include the transactions that were lost later.
    pub(crate) fn before_losses(&self) -> impl Iterator<Item = Self> {
        let mut timelines = BTreeSet::from_iter(self.spans.iter().map(|span| span.end.void.len()));
        timelines.pop_last();
        timelines.into_iter().map(|timeline| Self {
            backups: self.backups.iter().filter(|entry| entry.manifest.timeline <= timeline).cloned().collect(),
            spans: self.spans.iter().filter(|span| span.end.void.len() <= timeline).map(Span::ends).collect(),
            findings: self.findings.clone(),
            checkpoint: Checkpoint { filtered_since: self.checkpoint.filtered_since, ..Checkpoint::default() },
            ..Self::default()
        })
    }

    /// Returns the times to which the cluster can be restored exactly, oldest first.
    pub fn ranges(&self) -> Vec<Range> {
        let exact = |catalog: &Self| Vec::from_iter(catalog.reaches().iter().filter_map(Reach::exact));
        let mut all = Vec::from_iter(self.before_losses().flat_map(|earlier| exact(&earlier)).chain(exact(self)));
        all.sort_by_key(|range| range.from);
        let mut merged: Vec<Range> = Vec::new();
        for range in all {
            match merged.last_mut() {
                Some(last) if range.from <= last.until => last.until = last.until.max(range.until),
                _ => merged.push(range),
            }
        }
        merged
    }
}
