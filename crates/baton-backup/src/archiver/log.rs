//! The archiver's position, and the manifests that record it.

use baton_core::{instances::settings::Config, model::gtid::GtidSet};
use jiff::{SignedDuration, Timestamp};

use super::spool::Spool;
use crate::{
    Result,
    catalog::Catalog,
    findings::Finding,
    format::{self, EpochStart, FORMAT, Position, Segment, StoredSegment},
    head::{self, Checkpoint},
    repository::Repository,
};

/// Number of positions before gaps and losses that the head keeps, and the time within which two count as one incident.
const ENDS_MAX: usize = 8;
const IN_A_ROW: SignedDuration = SignedDuration::from_mins(1);

/// The end of the archive, as one archiver knows it.
#[derive(Debug)]
pub(super) struct Log {
    pub(super) position: Position,
    pub(super) checkpoint: Checkpoint,
    heads: head::Writer,
    /// The transactions that the repository may have. An upload can take effect although its request returned an error.
    attempted: GtidSet,
    /// Whether a gap, a loss or a break has occurred since the position was last stored.
    pub(super) broken: bool,
}

impl Log {
    /// Continues an archive. A new archive starts at the newest backup whose transactions the primary has, or else at
    /// `beginning`.
    pub(super) fn resume(catalog: &Catalog, executed: &GtidSet, beginning: &GtidSet) -> Self {
        let void = catalog.void();
        let backups = catalog.backups.iter().rev().map(|entry| &entry.manifest.gtids);
        let start = || backups.into_iter().find(|gtids| executed.contains(gtids)).unwrap_or(beginning).clone();
        let gtids = catalog.end().map_or_else(start, |end| void.surviving(end));
        let attempted = catalog.spans.iter().fold(gtids.clone(), |all, span| all.union(&void.surviving(&span.end)));
        let (sequence, until) = catalog.end().map(|end| (end.sequence, end.until)).unwrap_or_default();
        let position = Position { sequence, gtids, until, epoch: 0, version: String::new(), void: void.0, start: None };
        let mut log = Self {
            position,
            checkpoint: catalog.checkpoint.clone(),
            heads: head::Writer::default(),
            attempted,
            broken: false,
        };
        // The encryption key may have changed, and all segments of a span must use one key.
        log.end_span();
        log
    }

    /// Skips a sequence number, so that readers do not assume that the next segment continues the last one. An upload
    /// that returned an error may have used the first free number.
    fn end_span(&mut self) {
        self.position.sequence += 2;
        self.broken = true;
    }

    /// Records the primary's time and `gtid_executed` if its epoch is new. A sequence number is skipped to end the
    /// span, because readers see only the last position of each span.
    pub(super) fn enter(&mut self, epoch: u64, time: Timestamp, executed: &GtidSet) {
        let position = &mut self.position;
        if position.start.is_some() && position.epoch == epoch {
            return;
        }
        position.sequence += if position.start.is_some() { 2 } else { 0 };
        (position.epoch, position.start) = (epoch, Some(EpochStart { time, gtids: executed.clone() }));
    }

    /// Returns the archived transactions that the writable primary lacks.
    pub(super) fn lost(&self, executed: &GtidSet) -> GtidSet {
        self.attempted.subtract(executed)
    }

    /// Saves the current position before a gap or a loss. Of several in quick succession the first matters most,
    /// because no backup lies between them.
    fn keep_end(&mut self) {
        let ends = &mut self.checkpoint.earlier_ends;
        ends.push(Position { start: None, ..self.position.clone() });
        if ends.len() > ENDS_MAX {
            let is_close = |pair: &[Position]| pair[1].until.duration_since(pair[0].until) < IN_A_ROW;
            ends.remove(ends.windows(2).position(is_close).map_or(0, |index| index + 1));
        }
    }

    /// Marks the archived transactions that the primary lacks as void. Returns whether there are any.
    pub(super) fn void_lost(&mut self, executed: &GtidSet) -> bool {
        let lost = self.lost(executed);
        if lost.is_empty() {
            return false;
        }
        tracing::warn!(%lost, "the primary lacks archived transactions; restores of later times leave them out");
        self.keep_end();
        (self.position.gtids, self.attempted) = (self.position.gtids.subtract(&lost), self.attempted.subtract(&lost));
        self.position.void.push(lost);
        self.end_span();
        true
    }

    /// Marks all archived transactions as void, and restarts the archive at `executed`. This is for a primary that
    /// reuses GTIDs.
    pub(super) fn start_over(&mut self, executed: &GtidSet) {
        self.keep_end();
        self.position.void.push(std::mem::replace(&mut self.attempted, executed.clone()));
        (self.position.gtids, self.checkpoint.witness) = (executed.clone(), None);
        self.end_span();
    }

    /// Records a finding that the existing backups and the archive do not restore later times exactly.
    pub(super) async fn record_break(
        &mut self,
        repository: &Repository,
        only_on: Option<String>,
        reason: &str,
    ) -> Result<()> {
        Finding::now(self.position.until, only_on).store(repository, reason).await?;
        self.broken = true;
        Ok(())
    }

    /// Records a finding when the primary with the UUID `server` starts or stops filtering its binary log.
    pub(super) async fn note_filter(&mut self, repository: &Repository, filters: bool, server: &str) -> Result<()> {
        if filters != self.checkpoint.filtered_since.is_some() {
            let since = self.checkpoint.filtered_since.unwrap_or(self.position.until);
            Finding::now(since, Some(server.to_owned()))
                .store(repository, "the primary has filtered its binary log")
                .await?;
            (self.checkpoint.filtered_since, self.broken) = (filters.then_some(since), true);
        }
        Ok(())
    }

    /// Records a gap: moves the position past transactions that no server has in its binary log.
    pub(super) fn skip(&mut self, missing: &GtidSet) {
        tracing::error!(%missing, "binary logs were purged before they were archived; the archive has a gap");
        self.keep_end();
        (self.position.gtids, self.attempted) = (self.position.gtids.union(missing), self.attempted.union(missing));
        self.end_span();
    }

    /// Uploads a segment. `now` is the primary's time. It caps the commit times, which may come from another server's
    /// clock.
    pub(super) async fn append(
        &mut self,
        repository: &Repository,
        spool: Spool,
        now: Timestamp,
        options: &Config,
    ) -> Result<()> {
        if spool.needs_its_host {
            self.record_break(repository, None, "a statement has used a keyring, or a file outside the data directory")
                .await?;
        }
        let (witness, bytes) = (spool.witness.clone(), spool.bytes as u64);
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
        let stored = StoredSegment { segment, options: Some(options.clone()) };
        repository.write(&format::segment_manifest(&name), &stored).await?;
        tracing::debug!(name, "archived a segment");
        self.position = stored.segment.end;
        self.checkpoint.witness = witness.or(self.checkpoint.witness.take());
        self.checkpoint.bytes += bytes;
        Ok(())
    }

    /// Stores the position as the head. Returns whether a gap, a loss or a break has occurred since the last call.
    pub(super) async fn store(&mut self, repository: &Repository) -> Result<bool> {
        self.heads.write(repository, &self.position, &self.checkpoint).await?;
        Ok(std::mem::take(&mut self.broken))
    }
}
