//! Describes a cluster's backups, from `status.backup`.

use baton_api::v1alpha1::{
    MysqlCluster,
    mysql_cluster::backup::status::{BackupStatus, TimeRange},
};

/// Returns `status.backup`.
pub fn status(cluster: &MysqlCluster) -> Option<&BackupStatus> {
    cluster.status.as_ref()?.backup.as_ref()
}

/// Formats the times to which a cluster can be restored, for example `2027-01-05T02:00:00Z to now`.
pub fn ranges(status: &BackupStatus) -> String {
    let range = |TimeRange { from, until }: &TimeRange| {
        format!("{} to {}", from.0, until.as_ref().map_or_else(|| "now".to_owned(), |until| until.0.to_string()))
    };
    let all: Vec<_> = status.recoverable.iter().map(range).collect();
    if all.is_empty() { "none".to_owned() } else { all.join(", ") }
}

/// Formats a size in MiB or GiB.
pub fn size(bytes: i64) -> String {
    match bytes.unsigned_abs().div_ceil(1 << 20) {
        mib @ ..10_240 => format!("{mib} MiB"),
        mib => format!("{} GiB", mib.div_ceil(1024)),
    }
}
