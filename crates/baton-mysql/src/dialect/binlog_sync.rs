//! Statements that defer and restore the syncing of the binary log (`docs/design.md`, "Failing over", 13).

use baton_core::{
    model::{observation::BinlogSync, version::Version},
    rules::{Rule, holds},
};

/// The value of `sync_binlog` while syncing is deferred. No user would choose it, so it also shows that Baton changed
/// the variable from 1.
const DEFERRED: u32 = 1_000_003;

/// Classifies a server by its `sync_binlog` and its `innodb_flush_log_at_trx_commit`.
pub fn state(version: Version, sync_binlog: u32, flush_log: u32) -> BinlogSync {
    // Since 8.0.17, InnoDB stores the GTID with the transaction. Before, a lost binary log would lose the GTID, and the
    // transaction would be applied twice.
    let crash_safe = version.mysql_since((8, 0, 17)) && flush_log == 1;
    match sync_binlog {
        DEFERRED => BinlogSync::Deferred,
        1 if crash_safe || !holds(Rule::CrashSafeDefer) => BinlogSync::Deferrable,
        _ => BinlogSync::Fixed,
    }
}

/// Builds the statement that defers syncing. It keeps any value that a user has set in the meantime.
pub(crate) fn defer() -> String {
    replace(1, DEFERRED)
}

/// Builds the statement that undoes [`defer`].
pub(crate) fn restore() -> String {
    replace(DEFERRED, 1)
}

fn replace(from: u32, to: u32) -> String {
    format!("SET GLOBAL sync_binlog = CAST(IF(@@global.sync_binlog = {from}, {to}, @@global.sync_binlog) AS UNSIGNED)")
}
