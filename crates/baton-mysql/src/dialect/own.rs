//! Recognizes the statements and tables of Baton's own transactions: the epoch row, the canary and the empty commit.

use super::{canary, promotion, semi_sync};
use baton_core::model::version::Version;

/// Selects the executed GTID set.
pub(crate) const EXECUTED: &str = "SELECT @@global.gtid_executed AS executed";

/// Selects the messages of the applier workers that have failed. With parallel workers, `SHOW REPLICA STATUS` does not
/// name the table.
pub(crate) const WORKER_ERRORS: &str = "SELECT LAST_ERROR_MESSAGE AS message \
    FROM performance_schema.replication_applier_status_by_worker WHERE LAST_ERROR_NUMBER NOT IN (0, 3030)";

const TABLES: [&str; 2] = ["epoch", "canary"];
const EPOCH_INSERT: &str = "INSERT INTO baton.epoch (epoch, server_uuid, old_primary, written_at) VALUES (";

/// Checks whether a table is one that only Baton writes.
pub(crate) fn is_table(schema: &str, table: &str) -> bool {
    schema == "baton" && TABLES.contains(&table)
}

/// Checks whether a statement in a binary log is one that Baton executes for its own purposes.
pub(crate) fn is_statement(text: &str) -> bool {
    let empty_commits = [Version::mysql(5, 6, 0), Version::mysql(5, 7, 0)].map(semi_sync::empty_commit);
    let batches = promotion::create_epoch_table().into_iter().chain(canary::MAKE).chain([canary::WRITE]);
    let mut fixed = batches.chain(empty_commits.into_iter().flatten()).map(|it| it.trim_start_matches("USE baton; "));
    let text = text.trim();
    fixed.any(|own| own == text) || text.starts_with(EPOCH_INSERT) && text.ends_with("', UTC_TIMESTAMP())")
}

/// Checks whether an applier's error message reports a duplicate key in one of Baton's tables.
pub(crate) fn is_duplicate_row(message: &str) -> bool {
    // Only the first occurrence counts. A later one can be part of the duplicate value.
    let event = message.split_once("Could not execute ").map(|(_, event)| event);
    let of_table = |table: &str| format!("Write_rows event on table baton.{table}; Duplicate entry ");
    let row = event.is_some_and(|event| TABLES.iter().any(|table| event.starts_with(&of_table(table))));
    let query = message.split_once("Default database: 'baton'. Query: '").map(|(_, query)| query);
    row || event.is_none() && query.is_some_and(|query| query.trim_start().starts_with(EPOCH_INSERT))
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_core::model::id::Epoch;

    #[test]
    fn only_the_statements_of_baton_are_its_own() {
        let insert = promotion::epoch_write(Epoch(7), "uuid", None);
        assert!(is_statement(insert.trim_start_matches("USE baton;")));
        assert!(is_statement("FLUSH OPTIMIZER_COSTS") && is_statement("CREATE DATABASE IF NOT EXISTS baton"));
        for other in ["FLUSH PRIVILEGES", "CREATE DATABASE IF NOT EXISTS baton2", "DELETE FROM baton.epoch", ""] {
            assert!(!is_statement(other), "{other}");
        }
    }

    #[test]
    fn duplicate_in_another_table_is_not_skipped_whatever_its_value() {
        let error = |table: &str, value: &str| {
            format!("Worker 1 failed; Could not execute Write_rows event on table {table}; Duplicate entry '{value}'")
        };
        assert!(is_duplicate_row(&error("baton.epoch", "7")));
        assert!(!is_duplicate_row(&error("baton.epochs", "7")));
        assert!(!is_duplicate_row(&error("shop.notes", &error("baton.epoch", "7"))));
    }
}
