//! Decides which backups and transactions a history no longer needs. Performs no IO.

use baton_core::model::gtid::GtidSet;
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use crate::catalog::{Catalog, Reach};

/// The rules of `spec.backup.retention`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Retention {
    /// Time before the newest backup within which every moment stays restorable, in milliseconds.
    pub window_ms: u64,
    /// Number of the newest usable backups that are kept.
    pub min_backups: usize,
}

/// The part of a history that may be deleted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Expired {
    /// IDs of old backups, and of the leftovers of failed ones.
    pub(crate) backups: Vec<String>,
    /// The transactions that every backup of the window has, so that no restore reads them from the archive.
    pub(crate) transactions: GtidSet,
    /// The earliest time that must stay restorable.
    pub(crate) oldest: Timestamp,
}

impl Retention {
    /// Returns what may be deleted, or `None` if there is no usable backup. The window ends at the newest backup and
    /// not at the present, so nothing expires while backups fail. It ends at `now` if a wrong clock has dated that
    /// backup in the future.
    pub(crate) fn expired(self, catalog: &Catalog, now: Timestamp) -> Option<Expired> {
        let reaches = catalog.reaches();
        let newest = reaches.last()?.backup;
        let window = SignedDuration::from_millis(self.window_ms.try_into().unwrap_or(i64::MAX));
        let start = newest.time.min(now).checked_sub(window).unwrap_or(Timestamp::MIN);
        // The start of the window needs an earlier backup. Keep the one whose restorable range ends latest.
        let earlier = reaches.iter().filter(|reach| reach.backup.time <= start);
        let base = earlier.max_by_key(|reach| (reach.range.map(|range| range.until), reach.backup.time));
        let counted = reaches.iter().rev().take(self.min_backups.max(1));
        let oldest = base.into_iter().chain(counted).map(|reach| reach.backup.time).fold(start, Timestamp::min);
        // Restoring a time before a lossy failover needs a backup from before that failover.
        let covers = |reach: &&Reach<'_>| reach.range.is_some_and(|range| (range.from..=range.until).contains(&start));
        let base_of = |earlier: Catalog| earlier.reaches().iter().rfind(covers).map(|reach| reach.backup.time);
        let intact = catalog.backups.iter().rev().filter(|entry| catalog.flaw(entry).is_none()).take(self.min_backups);
        let oldest = catalog
            .before_losses()
            .filter_map(base_of)
            .chain(intact.map(|it| it.manifest.time))
            .fold(oldest, Timestamp::min);

        let (kept, old): (Vec<_>, Vec<_>) =
            catalog.backups.iter().map(|entry| &entry.manifest).partition(|backup| backup.time >= oldest);
        // Backups run one at a time, so an earlier one without a manifest has failed.
        let failed = catalog.unfinished.iter().filter(|id| **id < newest.id);
        // The other side of a standby may still need the transactions before the first backup of a new history.
        let is_new =
            catalog.checkpoint.side.is_some() && catalog.backups.iter().all(|entry| entry.manifest.time > start);
        let common = kept.iter().fold(newest.gtids.clone(), |common, backup| common.intersect(&backup.gtids));
        Some(Expired {
            backups: old
                .into_iter()
                .filter(|backup| !backup.keep)
                .map(|backup| &backup.id)
                .chain(failed)
                .cloned()
                .collect(),
            transactions: if is_new { GtidSet::default() } else { common },
            oldest,
        })
    }
}
