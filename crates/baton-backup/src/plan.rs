//! Chooses the backups and segments that restore a target, from the manifests alone. Performs no IO.

use baton_core::model::gtid::GtidSet;
use jiff::{RoundMode, Timestamp, TimestampRound, Unit};
use serde::{Deserialize, Serialize};

use crate::{
    Error, Kind, Result,
    catalog::{Catalog, Entry, Range, Reach, Span, Void},
    format::Backup,
};

/// Maximum number of ranges, and of flaws, that a refusal lists.
const LISTED_MAX: usize = 4;
/// Maximum number of plans for one target.
const PLANS_MAX: usize = 8;

/// The moment to restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Target {
    /// The end of the archive.
    Latest,
    /// Everything before the first commit after this time.
    Time(Timestamp),
    /// Everything before this transaction.
    Before(GtidSet),
    /// The backup with this ID or name, without the archive.
    Backup(String),
    /// Exactly these transactions.
    Gtids(GtidSet),
}

/// One way to restore a target: a backup, and the spans of the archive to replay on it.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The backup to start from, without its list of parts.
    pub backup: Backup,
    pub(crate) spans: Vec<Span>,
    pub(crate) void: Void,
    pub(crate) target: Target,
    /// The time after which the restored data may differ from the primary's. `None` if the target is not affected.
    pub inexact_after: Option<Timestamp>,
    /// The transactions that the replay records as executed without applying them.
    pub skip: GtidSet,
}

impl Plan {
    fn new(backup: &Backup, spans: Vec<Span>, void: Void, target: &Target, inexact_after: Option<Timestamp>) -> Self {
        Self { backup: backup.clone(), spans, void, target: target.clone(), inexact_after, skip: GtidSet::default() }
    }
}

impl Range {
    /// Returns the whole seconds inside the range, if there are any.
    pub fn seconds(self) -> Option<Self> {
        let round = |time: Timestamp, mode| time.round(TimestampRound::new().smallest(Unit::Second).mode(mode)).ok();
        let (from, until) = (round(self.from, RoundMode::Ceil)?, round(self.until, RoundMode::Floor)?);
        (from <= until).then_some(Self { from, until })
    }
}

impl Catalog {
    /// Returns the plans that reach a target, newest backup first. A target is never rounded.
    ///
    /// # Errors
    /// No plan reaches the target. The message lists what can be restored.
    pub fn plans(&self, target: &Target) -> Result<Vec<Plan>> {
        let earlier = || self.before_losses().map(|earlier| earlier.ways(target)).filter(|ways| !ways.is_empty());
        let plans = match target {
            Target::Time(_) => earlier().next().unwrap_or_else(|| self.ways(target)),
            Target::Before(_) => {
                Some(self.ways(target)).filter(|it| !it.is_empty()).or_else(|| earlier().last()).unwrap_or_default()
            }
            Target::Latest | Target::Gtids(_) => self.ways(target),
            Target::Backup(wanted) => {
                let plan = |backup: &Backup| Plan::new(backup, Vec::new(), self.void(), target, None);
                self.named(wanted).map(plan).into_iter().collect()
            }
        };
        if plans.is_empty() { Err(self.refusal(target)) } else { Ok(plans) }
    }

    fn ways(&self, target: &Target) -> Vec<Plan> {
        let (reaches, void) = (self.reaches(), self.void());
        let leads_there = |reach: &&Reach<'_>| match target {
            Target::Latest => self.is_current(reach) && self.knows_its_end(),
            Target::Time(time) => reach.range.is_some_and(|range| (range.from..=range.until).contains(time)),
            Target::Before(gtid) => {
                reach.range.is_some() && reach.gtids.contains(gtid) && !reach.backup.gtids.contains(gtid)
            }
            Target::Gtids(gtids) => reach.gtids.contains(gtids) && gtids.contains(&reach.backup.gtids),
            Target::Backup(_) => false,
        };
        let mut fitting: Vec<_> = reaches.iter().rev().filter(leads_there).collect();
        if let (Target::Latest, Some(newest)) = (target, fitting.first().copied()) {
            fitting.retain(|reach| reach.gtids.contains(&newest.gtids));
        }
        let plan = |reach: &&Reach<'_>| {
            let needed = reach.spans.iter().filter(|span| !reach.backup.gtids.contains(&void.surviving(&span.end)));
            let inexact = reach.exact_until.filter(|limit| !matches!(target, Target::Time(time) if time <= limit));
            Plan::new(reach.backup, needed.map(|span| span.ends()).collect(), void.clone(), target, inexact)
        };
        fitting.iter().take(PLANS_MAX).map(plan).collect()
    }

    /// Returns the GTID set that a server needs before it can apply the start of the archive.
    pub fn beginning(&self) -> Option<&GtidSet> {
        self.spans.first().map(|span| &span.after)
    }

    /// Plans to replay this archive on `backup` from another history, which has been rolled forward to this archive's
    /// start.
    ///
    /// # Errors
    /// The archive does not reach the target from its start.
    pub fn continuation(&self, backup: &Backup, target: &Target) -> Result<Plan> {
        let gtids = self.beginning().cloned().unwrap_or_default();
        let manifest = Backup { gtids, time: Timestamp::MIN, epoch: u64::MAX, timeline: 0, ..backup.clone() };
        let catalog = Self { backups: vec![Entry { manifest, bytes: 0, flaw: None }], ..self.clone() };
        catalog.ways(target).pop().ok_or_else(|| self.refusal(target))
    }

    /// Checks that the end of the archive is known. Without a head, an unreadable manifest could be the last segment's.
    fn knows_its_end(&self) -> bool {
        self.damage.is_empty() || self.spans.iter().any(|span| span.names.is_empty())
    }

    fn named(&self, wanted: &str) -> Option<&Backup> {
        let newest = self.backups.iter().rfind(|entry| entry.manifest.id == wanted || entry.manifest.name == wanted)?;
        newest.flaw.is_none().then_some(&newest.manifest)
    }

    fn refusal(&self, target: &Target) -> Error {
        let what = match target {
            Target::Latest => "the latest state".to_owned(),
            Target::Time(time) => format!("the time {time}"),
            Target::Before(gtid) => format!("the state before {gtid}"),
            Target::Backup(name) => format!("the backup {name}"),
            Target::Gtids(gtids) => format!("the state with {gtids}"),
        };
        let newest = |all: Vec<String>| all[all.len().saturating_sub(LISTED_MAX)..].join(", ");
        let ranges = self.ranges().into_iter().filter_map(Range::seconds);
        let ranges = ranges.map(|range| format!("{} to {}", range.from, range.until)).collect();
        let readable = self.backups.iter().filter(|entry| self.flaw(entry).is_none());
        let backups = readable.map(|entry| entry.manifest.id.clone()).collect();
        let mut message = format!("{what} cannot be restored");
        for (heading, text) in [("restorable times", newest(ranges)), ("backups", newest(backups))] {
            message += &format!("; {heading}: {}", if text.is_empty() { "none" } else { &text });
        }
        message.extend(self.first_gap());
        self.flaws().iter().rev().take(LISTED_MAX).for_each(|flaw| message += &format!("; {flaw}"));
        Kind::TargetUnreachable.error(message)
    }

    /// Describes the first transactions that are missing after the newest backup.
    fn first_gap(&self) -> Option<String> {
        let (newest, void) = (self.reaches().pop()?, self.void());
        let missing = |span: &Span| span.after.subtract(&void.since(span.end.void.len())).subtract(&newest.gtids);
        let gap = self.spans.iter().map(missing).find(|gap| !gap.is_empty())?;
        Some(format!("; after backup {}, the archive lacks {gap}", newest.backup.id))
    }

    /// Describes everything in the history that restores cannot use.
    pub fn flaws(&self) -> Vec<String> {
        let spans = self.spans.iter().filter_map(|span| {
            Some(format!("the archive from segment {} is unusable: {}", span.names.first()?, span.flaw.as_ref()?))
        });
        let backups = self
            .backups
            .iter()
            .filter_map(|entry| Some(format!("backup {} is unusable: {}", entry.manifest.id, self.problem(entry)?)));
        self.damage.iter().cloned().chain(spans).chain(backups).collect()
    }
}
