//! Decides for each archived transaction whether a restore applies it, and where the restore ends. Performs no IO.

use baton_core::model::gtid::GtidSet;
use baton_mysql::binlog::transactions::Transaction;

use crate::{
    Kind, Result,
    catalog::Void,
    format::Segment,
    plan::{Plan, Target},
};

/// The handling of one transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    Apply,
    /// The server has the transaction already, or it is void.
    Skip,
    /// The target is reached.
    Stop,
}

/// The state of a replay between two transactions.
#[derive(Debug, Clone)]
pub(crate) struct Cutter {
    /// The GTID set that the server must have after it has applied everything so far.
    pub(crate) planned: GtidSet,
    /// Commit time of the last applied transaction.
    pub(crate) last_commit_us: Option<i64>,
    pub(crate) stopped: bool,
    backup: GtidSet,
    target: Target,
    all_void: Void,
    /// The void transactions of the current segment.
    void: GtidSet,
    /// The primary's transactions at the current place in the segment.
    seen: GtidSet,
}

impl Cutter {
    pub(crate) fn new(plan: &Plan) -> Self {
        Self {
            planned: plan.backup.gtids.clone(),
            last_commit_us: None,
            stopped: false,
            backup: plan.backup.gtids.clone(),
            target: plan.target.clone(),
            all_void: plan.void.clone(),
            void: GtidSet::default(),
            seen: GtidSet::default(),
        }
    }

    /// Starts a segment. The applier itself would not notice missing transactions.
    pub(crate) fn begin(&mut self, segment: &Segment) -> Result<()> {
        (self.void, self.seen) = (self.all_void.since(segment.end.void.len()), segment.after.clone());
        let missing = segment.after.subtract(&self.void).subtract(&self.planned);
        match missing.is_empty() {
            true => Ok(()),
            false => Err(Kind::RepositoryDamaged.error(format!("the archive lacks the transactions {missing}"))),
        }
    }

    pub(crate) fn decide(&mut self, transaction: &Transaction) -> Result<Verdict> {
        let Transaction { source, number, committed_us } = transaction;
        let void = self.void.has(source, *number);
        let beyond = match &self.target {
            Target::Time(time) => *committed_us > time.as_microsecond(),
            Target::Before(gtid) => gtid.has(source, *number),
            Target::Latest | Target::Backup(_) => false,
        };
        if beyond && !void {
            self.stopped = true;
            return match self.seen.contains(&self.backup) {
                true => Ok(Verdict::Stop),
                false => Err(Kind::BackupUnusable.error("the backup has transactions from after the target")),
            };
        }
        self.seen.insert(source, *number);
        if void || self.planned.has(source, *number) {
            return Ok(Verdict::Skip);
        }
        self.planned.insert(source, *number);
        self.last_commit_us = Some(*committed_us);
        Ok(Verdict::Apply)
    }

    /// Checks that a segment that was read to its end had the transactions of its manifest.
    pub(crate) fn end(&self, segment: &Segment) -> Result<()> {
        match self.stopped || self.seen == segment.end.gtids {
            true => Ok(()),
            false => Err(Kind::RepositoryDamaged.error("a segment has other transactions than its manifest lists")),
        }
    }

    /// Checks, after the last segment, that a target GTID was found.
    pub(crate) fn finish(&self) -> Result<()> {
        match &self.target {
            Target::Before(gtid) if !self.stopped => {
                Err(Kind::TargetUnreachable.error(format!("the archive has no transaction {gtid}")))
            }
            _ => Ok(()),
        }
    }
}
