//! The part of a cluster's page about backups: a timeline of the restorable times, and the newest backups.

use askama::Template;
use baton_api::v1alpha1::{
    MysqlCluster,
    mysql_cluster::backup::status::{BackupStatus, StoredBackup, TimeRange},
};
use baton_client::render::backups;
use jiff::Timestamp;

use super::{Part, text};

/// ID of the part.
const ID: &str = "backups";
/// Number of backups in the table.
const LISTED_MAX: usize = 5;
/// Width of the timeline in its own units.
const WIDTH: i64 = 1000;

#[derive(Template)]
#[template(path = "backups.html")]
struct Backups<'a> {
    status: &'a BackupStatus,
    /// Left end of the timeline.
    start: Timestamp,
    now: Timestamp,
}

impl Backups<'_> {
    fn x(&self, time: Timestamp) -> i64 {
        let span = (self.now.as_second() - self.start.as_second()).max(1);
        ((time.as_second() - self.start.as_second()) * WIDTH / span).clamp(0, WIDTH)
    }

    /// Returns the left edge and the width of a range.
    fn bar(&self, range: &TimeRange) -> (i64, i64) {
        let left = self.x(range.from.0);
        (left, (range.until.as_ref().map_or(WIDTH, |until| self.x(until.0)) - left).max(1))
    }

    fn mark(&self, backup: &StoredBackup) -> i64 {
        self.x(backup.time.0)
    }

    fn newest(&self) -> impl Iterator<Item = &StoredBackup> {
        self.status.backups.iter().rev().take(LISTED_MAX)
    }

    fn ago(&self, time: &Timestamp) -> String {
        text::ago(Some(*time), self.now)
    }

    fn size(&self, backup: &StoredBackup) -> String {
        backups::size(backup.bytes)
    }

    fn ranges(&self) -> String {
        backups::ranges(self.status)
    }
}

pub(super) fn part(cluster: &MysqlCluster, now: Timestamp) -> Part {
    let Some(status) = backups::status(cluster) else { return Part::hidden(ID) };
    let first = status.recoverable.first().map(|range| &range.from).or(status.backups.first().map(|it| &it.time));
    Part::new(ID, &Backups { status, start: first.map_or(now, |time| time.0), now })
}
