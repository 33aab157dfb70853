//! The part of `kubectl baton status` about backups and the restore.

use baton_api::v1alpha1::{MysqlCluster, mysql_cluster::backup::status::StoredBackup};
use baton_client::render::{backups, times};
use jiff::Timestamp;

use crate::table::table;

/// Number of backups that are listed.
const LISTED_MAX: usize = 5;

/// Formats the outcome of the restore, the restorable times, the last test and the newest backups.
pub(super) fn summary(cluster: &MysqlCluster, now: Timestamp) -> String {
    let restore = cluster.status.as_ref().and_then(|status| status.restore.as_ref());
    let mut text = restore.map(|it| format!("Restore: {:?}: {}\n", it.phase, it.message)).unwrap_or_default();
    let Some(status) = backups::status(cluster) else { return text };
    text += &format!("Backups: history {}\n  restorable times: {}\n", status.history, backups::ranges(status));
    text.extend(status.expected_restore_time.map(|time| format!("  expected time of a restore: {time}\n")));
    if let Some(test) = &status.last_test {
        text += &format!("  restore test {} ago: {:?}: {}\n", times::age(test.time.0, now), test.result, test.message);
    }
    let row = |one: &StoredBackup| {
        let (age, size) = (times::age(one.time.0, now), backups::size(one.bytes));
        vec![one.id.clone(), one.name.clone(), age, size, one.problem.clone().unwrap_or_default()]
    };
    let rows: Vec<_> = status.backups.iter().rev().take(LISTED_MAX).map(row).collect();
    if !rows.is_empty() {
        text += &format!("\n{}", table(&["BACKUP", "NAME", "AGE", "SIZE", "PROBLEM"], &rows));
    }
    text
}
