//! Statements that skip or inject transactions, reset GTIDs, and purge or flush binary logs.

use super::quote;
use baton_core::model::{gtid::GtidSet, version::Version};

/// Builds the query for the GTID of the transaction at which the applier failed. Workers with error 3030 are excluded,
/// because they only stopped as a result of another worker's failure.
pub fn failed(version: Version) -> String {
    let column = if version.shows_applying_transaction() { "APPLYING_TRANSACTION" } else { "LAST_SEEN_TRANSACTION" };
    format!(
        "SELECT {column} AS name FROM performance_schema.replication_applier_status_by_worker \
         WHERE LAST_ERROR_NUMBER NOT IN (0, 3030)"
    )
}

/// Restricts [`failed`] to one channel.
pub(crate) fn failed_in(version: Version, channel: &str) -> String {
    format!("{} AND CHANNEL_NAME = {}", failed(version), quote(channel))
}

/// Selects the number of parallel applier workers, for versions without the worker status table.
pub const WORKERS: &str = "SELECT @@GLOBAL.slave_parallel_workers AS workers";

/// Skips the next transaction on a replica that cannot skip by GTID.
pub(crate) const SKIP_NEXT: &str = "SET GLOBAL sql_slave_skip_counter = 1";

/// Builds the statements that commit an empty transaction for each GTID in `set`.
pub fn empty(set: &GtidSet) -> String {
    let names = set.runs().flat_map(|(source, first, last)| (first..=last).map(move |number| (source, number)));
    let one =
        |(source, number)| format!("SET SESSION gtid_next = {}; BEGIN; COMMIT; ", quote(&format!("{source}:{number}")));
    let all: String = names.map(one).collect();
    format!("{all}SET SESSION gtid_next = 'AUTOMATIC'")
}

/// Cleans up the session after the statements of [`empty`] failed partway.
pub(crate) const ABORT_INJECTION: &str = "ROLLBACK; SET SESSION gtid_next = 'AUTOMATIC'";

/// Builds the statements that delete all binary logs and GTIDs, and then set `gtid_purged` to `kept`.
pub fn reset(version: Version, kept: &GtidSet) -> String {
    let target = if version.has_binary_log_words() { "BINARY LOGS AND GTIDS" } else { "MASTER" };
    format!("RESET {target}; SET GLOBAL gtid_purged = {}", quote(&kept.to_string()))
}

/// Takes the lock that serializes [`reset`]. Returns 1 in the column `id` on success.
pub(crate) const RESET_LOCK: &str = "SELECT GET_LOCK('baton.reset', 0) AS id";

/// Releases [`RESET_LOCK`].
pub(crate) const RESET_UNLOCK: &str = "SELECT RELEASE_LOCK('baton.reset') AS id";

/// Removes the binary logs before `to`.
pub fn purge(to: &str) -> String {
    format!("PURGE BINARY LOGS TO {}", quote(to))
}

/// Rotates the binary log. The statement is not logged, so that replicas do not rotate theirs.
pub const FLUSH: &str = "FLUSH NO_WRITE_TO_BINLOG BINARY LOGS";

/// Returns how many rotations lead from the binary log `newest` to `log`. `None` if `log` is older or has another base
/// name.
pub fn ahead(newest: &str, log: &str) -> Option<u32> {
    let (name, number) = newest.rsplit_once('.')?;
    let wanted: u32 = log.strip_prefix(name)?.strip_prefix('.')?.parse().ok()?;
    wanted.checked_sub(number.parse().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_transaction_is_injected_for_each_gtid() {
        let set: GtidSet = "3e11fa47-71ca-11e1-9e33-c80aa9429562:5-6".parse().unwrap();
        let name = "3e11fa47-71ca-11e1-9e33-c80aa9429562";
        assert_eq!(
            empty(&set),
            format!(
                "SET SESSION gtid_next = '{name}:5'; BEGIN; COMMIT; SET SESSION gtid_next = '{name}:6'; BEGIN; COMMIT; \
                 SET SESSION gtid_next = 'AUTOMATIC'"
            )
        );
        assert_eq!(purge("binlog.000007"), "PURGE BINARY LOGS TO 'binlog.000007'");
    }

    #[test]
    fn binary_log_distance_uses_the_numeric_suffix() {
        assert_eq!(ahead("db.1.000009", "db.1.000012"), Some(3));
        assert_eq!(ahead("binlog.999999", "binlog.1000000"), Some(1));
        assert_eq!(ahead("binlog.000009", "binlog.000009"), Some(0));
        for other in ["binlog.000008", "binlogs.000010", "binlog000010", "binlog.x"] {
            assert_eq!(ahead("binlog.000009", other), None, "{other}");
        }
    }
}
