//! Decides for each archived transaction whether a restore applies it, and where the restore stops. Performs no IO.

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
    /// The server has the transaction already, or must not get its changes.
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
    skip: GtidSet,
    backup: GtidSet,
    /// The transactions of all planned segments.
    reachable: GtidSet,
    target: Target,
    all_void: Void,
    /// The void transactions of the current segment.
    void: GtidSet,
    /// The primary's GTID set at the current position in the segment.
    seen: GtidSet,
}

impl Cutter {
    pub(crate) fn new(plan: &Plan) -> Self {
        Self {
            planned: plan.backup.gtids.clone(),
            last_commit_us: None,
            stopped: matches!(&plan.target, Target::Gtids(gtids) if *gtids == plan.backup.gtids),
            skip: plan.skip.clone(),
            backup: plan.backup.gtids.clone(),
            reachable: plan
                .spans
                .iter()
                .fold(GtidSet::default(), |all, span| all.union(&plan.void.surviving(&span.end))),
            target: plan.target.clone(),
            all_void: plan.void.clone(),
            void: GtidSet::default(),
            seen: GtidSet::default(),
        }
    }

    /// Starts a segment, and fails if transactions are missing before it. MySQL's applier would not notice the gap.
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
            Target::Gtids(gtids) if self.planned.contains(gtids) => {
                self.stopped = true;
                return Ok(Verdict::Stop);
            }
            Target::Latest | Target::Backup(_) | Target::Gtids(_) => false,
        };
        if beyond && !void {
            self.stopped = true;
            return match self.seen.contains(&self.backup) {
                true => Ok(Verdict::Stop),
                false => Err(Kind::BackupUnusable.error("the backup has transactions from after the target")),
            };
        }
        self.seen.insert(source, *number);
        let unwanted = matches!(&self.target, Target::Gtids(gtids) if !gtids.has(source, *number));
        if void || unwanted || self.planned.has(source, *number) {
            return Ok(Verdict::Skip);
        }
        self.planned.insert(source, *number);
        if self.skip.has(source, *number) {
            return Ok(Verdict::Skip);
        }
        self.last_commit_us = Some(*committed_us);
        Ok(Verdict::Apply)
    }

    /// Checks that a segment that was read to its end had the transactions of its manifest.
    pub(crate) fn end(&mut self, segment: &Segment) -> Result<()> {
        self.stopped |= matches!(&self.target, Target::Gtids(gtids) if self.planned.contains(gtids));
        match self.stopped || self.seen == segment.end.gtids {
            true => Ok(()),
            false => Err(Kind::RepositoryDamaged.error("a segment has other transactions than its manifest lists")),
        }
    }

    /// Checks, after the last segment, that no planned segment has vanished and that a target GTID was found.
    pub(crate) fn finish(&self) -> Result<()> {
        let missing = self.reachable.subtract(&self.planned);
        match &self.target {
            _ if !self.stopped && !missing.is_empty() => {
                Err(Kind::RepositoryDamaged.error(format!("the archive lacks the transactions {missing}")))
            }
            Target::Before(gtid) | Target::Gtids(gtid) if !self.stopped => {
                Err(Kind::TargetUnreachable.error(format!("the archive has no transaction {gtid}")))
            }
            _ => Ok(()),
        }
    }
}
