//! Reads the transactions with uncommitted changes from `SHOW ENGINE INNODB STATUS`.
//!
//! `information_schema.INNODB_TRX` has the same data, but MySQL refreshes it only after 100 ms without a read. Another
//! reader can therefore hide a new transaction there, or keep an ended one listed.

/// The start of the list. MySQL leaves it out, with the first entries, if the status exceeds 1 MB.
const START: &str = "LIST OF TRANSACTIONS FOR EACH SESSION:\n";
/// The end of the status. It can be missing without an error, for example if `tmpdir` is full.
const END: &str = "END OF INNODB MONITOR OUTPUT";
const ENTRY: &str = "\n---TRANSACTION ";
/// The first of a transaction's locks, which `innodb_status_output_locks` lists. While MySQL prints the row locks that
/// follow, other transactions can end, and it then skips as many entries.
const LOCKS: &str = "\nTABLE LOCK table ";

/// An open or prepared transaction that has changed rows.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Transaction<'a> {
    pub(crate) id: &'a str,
    /// The connection ID. A prepared XA transaction can have none.
    pub(crate) session: Option<&'a str>,
}

/// Returns the transactions with uncommitted changes, or `None` if MySQL may have left some out.
pub(crate) fn uncommitted(status: &str) -> Option<Vec<Transaction<'_>>> {
    let entries = || status.split(ENTRY).skip(1);
    // The sessions without a transaction come first, so the list is complete from any of them on.
    let starts_idle = entries().flat_map(str::lines).next().is_some_and(|line| line.contains(", not started"));
    let lists_locks = entries().any(|entry| entry.contains(LOCKS));
    let is_complete = (starts_idle || status.contains(START)) && status.contains(END) && !lists_locks;
    is_complete.then(|| entries().filter_map(parse).collect())
}

fn parse(entry: &str) -> Option<Transaction<'_>> {
    // The text of the client's statement follows the connection ID.
    let (counters, rest) = entry.split_once("\nMySQL thread id ").unwrap_or((entry, ""));
    let (id, session) = (counters.split_once(',')?.0, rest.split_once(',').map(|(session, _)| session));
    counters.contains(", undo log entries ").then_some(Transaction { id, session })
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDLE: &str = "---TRANSACTION 421, not started\n0 lock struct(s), heap size 1128, 0 row lock(s)\n";
    const ACTIVE: &str = "---TRANSACTION 12, ACTIVE 3 sec\n\
        1 lock struct(s), heap size 1128, 0 row lock(s), undo log entries 1\n\
        MySQL thread id 9, OS thread handle 140, query id 21 localhost app\n\
        ---TRANSACTION 11, ACTIVE 5 sec\n2 lock struct(s), heap size 1128, 1 row lock(s)\n\
        MySQL thread id 8, OS thread handle 141, query id 20 localhost app\n\
        SELECT ', undo log entries 1' FROM t FOR UPDATE\n\
        ---TRANSACTION 10, ACTIVE (PREPARED) 7 sec recovered trx\n\
        1 lock struct(s), heap size 1128, 0 row lock(s), undo log entries 2\n--------\nFILE I/O\n";

    #[test]
    fn only_transactions_with_changes_are_listed() {
        let status = format!("{START}{IDLE}{ACTIVE}{END}");
        let expected = [Transaction { id: "12", session: Some("9") }, Transaction { id: "10", session: None }];
        assert_eq!(uncommitted(&status).unwrap(), expected);
    }

    #[test]
    fn truncated_list_is_complete_only_if_it_starts_with_an_idle_session() {
        assert_eq!(uncommitted(&format!("... truncated...\nock(s)\n{IDLE}{ACTIVE}{END}")).unwrap().len(), 2);
        assert_eq!(uncommitted(&format!("... truncated...\nock(s)\n{ACTIVE}{END}")), None);
    }

    #[test]
    fn locks_count_in_the_list_but_not_in_the_last_deadlock() {
        let lock = "TABLE LOCK table `app`.`t` trx id 10 lock mode IX\n";
        assert_eq!(uncommitted(&format!("{START}{ACTIVE}{lock}{END}")), None);
        assert_eq!(uncommitted(&format!("LATEST DETECTED DEADLOCK\n{lock}{START}{ACTIVE}{END}")).unwrap().len(), 2);
    }

    #[test]
    fn status_without_its_end_proves_nothing() {
        assert_eq!(uncommitted(""), None);
        assert_eq!(uncommitted(&format!("{START}{IDLE}")), None);
        assert_eq!(uncommitted(&format!("{START}{END}")), Some(Vec::new()));
    }
}
