//! The texts about single transactions and the binary logs that hold them.

use super::quote;
use baton_core::{gtid::GtidSet, version::Version};

/// Name of the transaction at which an applier stopped; others that were applied beside it stop with 3030.
#[must_use]
pub fn failed(version: Version) -> String {
    let column = if version.tells_what_is_applied() { "APPLYING_TRANSACTION" } else { "LAST_SEEN_TRANSACTION" };
    format!(
        "SELECT {column} AS name FROM performance_schema.replication_applier_status_by_worker \
         WHERE LAST_ERROR_NUMBER NOT IN (0, 3030)"
    )
}

/// Restricts [`failed`] to one channel.
pub(crate) fn failed_in(version: Version, channel: &str) -> String {
    format!("{} AND CHANNEL_NAME = {}", failed(version), quote(channel))
}

/// Number of threads that apply at the same time, before there was a table about them.
pub const WORKERS: &str = "SELECT @@GLOBAL.slave_parallel_workers AS workers";

/// Leaves out the next transaction where there are no names.
pub const SKIP_NEXT: &str = "SET GLOBAL sql_slave_skip_counter = 1";

/// Commits nothing under each of these names.
#[must_use]
pub fn empty(set: &GtidSet) -> String {
    let names = set.runs().flat_map(|(source, first, last)| (first..=last).map(move |number| (source, number)));
    let one =
        |(source, number)| format!("SET SESSION gtid_next = {}; BEGIN; COMMIT; ", quote(&format!("{source}:{number}")));
    let all: String = names.map(one).collect();
    format!("{all}SET SESSION gtid_next = 'AUTOMATIC'")
}

/// Ends what [`empty`] left half done.
pub const EMPTY_NO_MORE: &str = "ROLLBACK; SET SESSION gtid_next = 'AUTOMATIC'";

/// Removes all binary logs and GTIDs, and makes `kept` those that count as executed.
#[must_use]
pub fn reset(version: Version, kept: &GtidSet) -> String {
    let what = if version.has_binary_log_words() { "BINARY LOGS AND GTIDS" } else { "MASTER" };
    format!("RESET {what}; SET GLOBAL gtid_purged = {}", quote(&kept.to_string()))
}

/// 1 in the column `id` where no other session is about to [`reset`].
pub const RESET_LOCK: &str = "SELECT GET_LOCK('baton.reset', 0) AS id";

/// Gives back [`RESET_LOCK`].
pub const RESET_UNLOCK: &str = "SELECT RELEASE_LOCK('baton.reset') AS id";

/// Removes the binary logs before `to`.
#[must_use]
pub fn purge(to: &str) -> String {
    format!("PURGE BINARY LOGS TO {}", quote(to))
}

/// Goes on in a new binary log. Replicas are not to do the same.
pub const FLUSH: &str = "FLUSH NO_WRITE_TO_BINLOG BINARY LOGS";

/// How many binary logs `log` is further than `newest`; `None`: it is older, or none of that server's.
#[must_use]
pub fn ahead(newest: &str, log: &str) -> Option<u32> {
    let (name, number) = newest.rsplit_once('.')?;
    let wanted: u32 = log.strip_prefix(name)?.strip_prefix('.')?.parse().ok()?;
    wanted.checked_sub(number.parse().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_transaction_is_taken_by_name() {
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
    fn binary_logs_are_counted_by_their_numbers() {
        assert_eq!(ahead("db.1.000009", "db.1.000012"), Some(3));
        assert_eq!(ahead("binlog.999999", "binlog.1000000"), Some(1));
        assert_eq!(ahead("binlog.000009", "binlog.000009"), Some(0));
        for other in ["binlog.000008", "binlogs.000010", "binlog000010", "binlog.x"] {
            assert_eq!(ahead("binlog.000009", other), None, "{other}");
        }
    }
}
