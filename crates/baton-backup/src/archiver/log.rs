//! The archiver's position, and the manifests that record it.

use baton_core::model::gtid::GtidSet;
use jiff::Timestamp;

use super::spool::Spool;
use crate::{
    Result,
    catalog::Catalog,
    format::{self, EpochStart, FORMAT, Head, Position, Segment},
    repository::Repository,
};

/// The end of the archive, as one archiver knows it.
#[derive(Debug)]
pub(super) struct Log {
    pub(super) position: Position,
    /// The transactions that the repository may have. An upload can succeed although its request has failed.
    attempted: GtidSet,
    /// Whether the position has jumped since it was last stored.
    broken: bool,
}

impl Log {
    /// Continues an archive. A new one starts at the newest backup that the primary has, or else at the present.
    pub(super) fn resume(catalog: &Catalog, executed: &GtidSet) -> Self {
        let void = catalog.void();
        let backups = catalog.backups.iter().rev().map(|entry| &entry.manifest.gtids);
        let start = || backups.into_iter().find(|gtids| executed.contains(gtids)).unwrap_or(executed).clone();
        let gtids = catalog.end().map_or_else(start, |end| void.surviving(end));
        let attempted = catalog.spans.iter().fold(gtids.clone(), |all, span| all.union(&void.surviving(&span.end)));
        let (sequence, until) = catalog.end().map(|end| (end.sequence, end.until)).unwrap_or_default();
        let position = Position { sequence, gtids, until, epoch: 0, version: String::new(), void: void.0, start: None };
        let mut log = Self { position, attempted, broken: false };
        // The key may have changed.
        log.end_span();
        log
    }

    /// Leaves out a sequence number, which tells readers not to assume that the next segment continues the last. An upload
    /// that seemed to fail may have taken the first free number.
    fn end_span(&mut self) {
        self.position.sequence += 2;
        self.broken = true;
    }

    /// Records the primary's state if its epoch is new. The sequence skips a number, because readers see only the last
    /// position of a span.
    pub(super) fn enter(&mut self, epoch: u64, time: Timestamp, executed: &GtidSet) {
        let position = &mut self.position;
        if position.start.is_some() && position.epoch == epoch {
            return;
        }
        position.sequence += if position.start.is_some() { 2 } else { 0 };
        (position.epoch, position.start) = (epoch, Some(EpochStart { time, gtids: executed.clone() }));
    }

    /// Marks the archived transactions that the writable primary lacks as void. Returns whether there are any.
    pub(super) fn void_lost(&mut self, executed: &GtidSet) -> bool {
        let lost = self.attempted.subtract(executed);
        if lost.is_empty() {
            return false;
        }
        tracing::warn!(%lost, "the primary lacks archived transactions; restores will leave them out");
        (self.position.gtids, self.attempted) = (self.position.gtids.subtract(&lost), self.attempted.subtract(&lost));
        self.position.void.push(lost);
        self.end_span();
        true
    }

    /// Continues after transactions that no server has in its binary log.
    pub(super) fn skip(&mut self, missing: &GtidSet) {
        tracing::error!(%missing, "binary logs were purged before they were archived; the archive has a gap");
        (self.position.gtids, self.attempted) = (self.position.gtids.union(missing), self.attempted.union(missing));
        self.end_span();
    }

    /// Uploads a segment. `now` is the primary's time, beyond which a commit time from another server does not count.
    pub(super) async fn append(&mut self, repository: &Repository, spool: Spool, now: Timestamp) -> Result<()> {
        let end = Position {
            sequence: self.position.sequence + 1,
            gtids: self.position.gtids.union(&spool.gtids),
            until: self.position.until.max(spool.last_commit.min(now)),
            ..self.position.clone()
        };
        let (name, first_commit, drops) = (format::segment_name(end.sequence), spool.first_commit, spool.drops);
        let mut file = spool.finish()?;
        let copy = move |output: &mut dyn std::io::Write| std::io::copy(&mut file, output).map(drop);
        let data = repository.write_blob(&format::segment_stem(&name), copy).await?;
        let segment = Segment { format: FORMAT, after: self.position.gtids.clone(), end, first_commit, drops, data };
        self.attempted = self.attempted.union(&segment.end.gtids);
        repository.write(&format::segment_manifest(&name), &segment).await?;
        tracing::debug!(name, "archived a segment");
        self.position = segment.end;
        Ok(())
    }

    /// Stores the position as the head. Returns whether it has jumped since the last call.
    pub(super) async fn store(&mut self, repository: &Repository) -> Result<bool> {
        repository.write(format::HEAD, &Head { format: FORMAT, end: self.position.clone() }).await?;
        Ok(std::mem::take(&mut self.broken))
    }
}
