//! Estimates the time of a restore from the rates that backups have measured.

use baton_core::model::gtid::GtidSet;
use serde::{Deserialize, Serialize};

use crate::{
    Kind, Result,
    catalog::Entry,
    format::{BACKUPS, FORMAT, MEASURED},
    repository::Repository,
};

/// Number of bytes of the archive that take about as long to apply as one transaction.
const BYTES_PER_UNIT: u64 = 1024;
/// The rates per second that are assumed until a backup has measured them.
const ASSUMED_UNITS: u64 = 4000;
const ASSUMED_BYTES: u64 = 50 << 20;
/// Number of backups, newest first, that are searched for a measured replay rate.
const SEARCHED: usize = 8;

/// Returns the work of a replay in units: one for each transaction, and one for each KiB.
pub fn units(transactions: u64, bytes: u64) -> u64 {
    transactions.saturating_add(bytes / BYTES_PER_UNIT)
}

/// Checks whether a new backup is due because a restore, of which `replay_s` replay the archive, has reached 80 % of its
/// limit. The backup must save a tenth of the time, or a database that is too large for the limit would be copied without end.
pub fn needs_backup(restore_s: u64, replay_s: u64, limit_s: u64) -> bool {
    restore_s.saturating_mul(5) >= limit_s.saturating_mul(4) && replay_s > restore_s.div_ceil(10)
}

/// The measurements of one backup Job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Measured {
    /// Total size of the archive when the copy was complete.
    pub archive_bytes: u64,
    /// Duration of the download if the Job ran a restore test, and otherwise of the upload, in milliseconds.
    pub transfer_ms: u64,
    /// Time that `mysqld` took to start on the copy, in milliseconds.
    pub start_ms: u64,
    /// The [`units`] that a server replayed per second. `None` if the archive had too little to measure.
    pub units_per_second: Option<u64>,
}

impl Measured {
    /// Stores the measurements beside the backup.
    pub async fn store(self, repository: &Repository, id: &str) -> Result<()> {
        #[derive(Serialize)]
        struct Stored {
            format: u32,
            #[serde(flatten)]
            measured: Measured,
        }
        repository.write(&format!("{BACKUPS}/{id}/{MEASURED}"), &Stored { format: FORMAT, measured: self }).await
    }
}

/// The inputs of an estimate that come from the newest backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Basis {
    gtids: GtidSet,
    archive_bytes: Option<u64>,
    backup_ms: u64,
    units_per_second: u64,
}

impl Basis {
    /// Reads the measurements of `backups`, which are ordered oldest first.
    pub(crate) async fn read(repository: &Repository, backups: &[&Entry]) -> Result<Option<Self>> {
        let mut all = Vec::new();
        for entry in backups.iter().rev().take(SEARCHED) {
            let measured =
                match repository.read::<Measured>(&format!("{BACKUPS}/{}/{MEASURED}", entry.manifest.id)).await {
                    Err(error) if error.kind == Kind::RepositoryDamaged => None,
                    measured => measured?,
                };
            all.push(measured);
            if measured.is_some_and(|it| it.units_per_second.is_some()) {
                break;
            }
        }
        Ok(backups.last().map(|newest| Self::new(newest, &all)))
    }

    /// Creates the basis from `measured`, which is ordered newest first.
    fn new(newest: &Entry, measured: &[Option<Measured>]) -> Self {
        let own = measured.first().copied().flatten();
        Self {
            gtids: newest.manifest.gtids.clone(),
            archive_bytes: own.map(|it| it.archive_bytes),
            // A restore starts `mysqld` twice: for the replay, and for the clients.
            backup_ms: own.map_or(newest.manifest.data_bytes / (ASSUMED_BYTES / 1000), |it| {
                it.start_ms.saturating_mul(2).saturating_add(it.transfer_ms)
            }),
            units_per_second: measured
                .iter()
                .flatten()
                .find_map(|it| it.units_per_second)
                .unwrap_or(ASSUMED_UNITS)
                .max(1),
        }
    }

    /// Returns the estimated seconds for restoring to the end of an archive with this GTID set and this total size.
    pub(crate) fn seconds(&self, archived: &GtidSet, bytes: u64) -> u64 {
        self.backup_ms.div_ceil(1000).saturating_add(self.replay_seconds(archived, bytes))
    }

    /// Returns the part of [`Self::seconds`] for replaying the archive.
    pub(crate) fn replay_seconds(&self, archived: &GtidSet, bytes: u64) -> u64 {
        let work =
            units(archived.subtract(&self.gtids).count(), bytes.saturating_sub(self.archive_bytes.unwrap_or(bytes)));
        work.div_ceil(self.units_per_second)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{backup, set};

    #[test]
    fn estimate_grows_with_the_archive_at_the_last_measured_rate() {
        let entry = Entry { manifest: backup(10, "1-10"), bytes: 1, flaw: None };
        let newest = Measured { archive_bytes: 5000, transfer_ms: 50_000, start_ms: 5000, units_per_second: None };
        let basis = Basis::new(&entry, &[Some(newest), None, Some(Measured { units_per_second: Some(100), ..newest })]);
        assert_eq!(basis.seconds(&set("1-10"), 5000), 60);
        assert_eq!(basis.seconds(&set("1-1010"), 5000 + 2000 * 1024), 90);
        assert_eq!(Basis::new(&entry, &[None]).seconds(&set("1-40010"), 1 << 40), 10);
    }

    #[test]
    fn backup_is_needed_near_the_limit_if_it_shortens_the_restore() {
        assert!(!needs_backup(2800, 2000, 3600) && needs_backup(2900, 2000, 3600));
        assert!(!needs_backup(7200, 600, 3600) && needs_backup(7200, 800, 3600));
        assert!(!needs_backup(2, 1, 1), "any transaction is rounded up to a second");
    }
}
