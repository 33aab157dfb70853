//! Chooses the backups and segments that lead to a target, from the manifests alone. Performs no IO.

use baton_core::model::gtid::GtidSet;
use jiff::{RoundMode, Timestamp, TimestampRound, Unit};
use serde::{Deserialize, Serialize};

use crate::{
    Error, Kind, Result,
    catalog::{Catalog, Range, Reach, Span, Void},
    format::Backup,
};

/// Maximum number of ranges, and of flaws, that a refusal lists.
const LISTED_MAX: usize = 4;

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
}

/// One way to reach a target.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The backup to start from, without its list of parts.
    pub backup: Backup,
    pub(crate) spans: Vec<Span>,
    pub(crate) void: Void,
    pub(crate) target: Target,
}

impl Range {
    /// Returns the whole seconds inside the range, if there are any.
    #[must_use]
    pub fn seconds(self) -> Option<Self> {
        let round = |time: Timestamp, mode| time.round(TimestampRound::new().smallest(Unit::Second).mode(mode)).ok();
        let (from, until) = (round(self.from, RoundMode::Ceil)?, round(self.until, RoundMode::Floor)?);
        (from <= until).then_some(Self { from, until })
    }
}

impl Catalog {
    /// Returns the ways to reach a target, newest backup first. A target is never rounded.
    ///
    /// # Errors
    /// There is no way. The message lists what can be restored.
    pub fn plans(&self, target: &Target) -> Result<Vec<Plan>> {
        let reaches = self.reaches();
        let leads_there = |reach: &&Reach<'_>| match target {
            Target::Latest => self.is_current(reach) && self.knows_its_end(),
            Target::Time(time) => reach.range.is_some_and(|range| (range.from..=range.until).contains(time)),
            Target::Before(gtid) => {
                reach.range.is_some() && reach.gtids.contains(gtid) && !reach.backup.gtids.contains(gtid)
            }
            Target::Backup(_) => false,
        };
        let mut fitting: Vec<_> = reaches.iter().rev().filter(leads_there).collect();
        if let (Target::Latest, Some(newest)) = (target, fitting.first().copied()) {
            fitting.retain(|reach| reach.gtids.contains(&newest.gtids));
        }
        let plan = |backup: &Backup, spans: &[&Span]| Plan {
            backup: backup.clone(),
            spans: spans.iter().copied().cloned().collect(),
            void: self.void(),
            target: target.clone(),
        };
        let plans: Vec<_> = match target {
            Target::Backup(wanted) => self.named(wanted).map(|backup| plan(backup, &[])).into_iter().collect(),
            _ => fitting.iter().map(|reach| plan(reach.backup, &reach.spans)).collect(),
        };
        if plans.is_empty() { Err(self.refusal(target)) } else { Ok(plans) }
    }

    /// Checks that no unreadable manifest can be that of the last segment.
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
        };
        let newest = |all: Vec<String>| all[all.len().saturating_sub(LISTED_MAX)..].join(", ");
        let ranges = self.ranges().into_iter().filter_map(Range::seconds);
        let ranges = ranges.map(|range| format!("{} to {}", range.from, range.until)).collect();
        let readable = self.backups.iter().filter(|entry| entry.flaw.is_none());
        let backups = readable.map(|entry| entry.manifest.id.clone()).collect();
        let mut message = format!("{what} cannot be restored");
        for (heading, text) in [("restorable times", newest(ranges)), ("backups", newest(backups))] {
            message += &format!("; {heading}: {}", if text.is_empty() { "none" } else { &text });
        }
        self.flaws().iter().rev().take(LISTED_MAX).for_each(|flaw| message += &format!("; {flaw}"));
        Kind::TargetUnreachable.error(message)
    }

    /// Describes everything in the history that restores cannot use.
    #[must_use]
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
