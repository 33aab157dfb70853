//! The manager's part of the rule: where to cut the last binary log, and whether the cut has had its effect.

use std::collections::VecDeque;

use super::Replacement;
use crate::{
    model::gtid::GtidSet,
    rules::{Rule, holds},
};

/// Largest number of transactions that can be cut. Each waiting commit needs a session.
const TAIL_MAX: usize = 100_000;

/// A complete transaction in a binary log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Logged {
    /// Server UUID of the GTID, followed by its tag if it has one.
    pub source: String,
    /// Sequence number of the GTID.
    pub number: u64,
    /// Position of its first byte in the file.
    pub offset: u64,
    /// Commit time in its GTID event, in microseconds since the Unix epoch.
    pub committed_us: i64,
    /// The kind of its events.
    pub content: Content,
}

/// The kind of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Content {
    /// `BEGIN`, row events, savepoints and `Xid`. Crash recovery rolls such a transaction back whole.
    Rows,
    /// One statement that changes no data, such as Baton's `FLUSH OPTIMIZER_COSTS`. It needs no rollback.
    NoData,
    /// Anything else, such as DDL or XA.
    Other,
}

/// The directory of a database on a crashed server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Database {
    /// Name of the directory.
    pub name: String,
    /// Time at which a file was last created, renamed or deleted in it, in microseconds since the Unix epoch.
    pub changed_us: i64,
    /// A file of a table that does not use InnoDB.
    pub other_engine: Option<String>,
}

impl Database {
    /// Finds a database that has changed after the last write to the binary log, at `written_us`.
    pub fn unlogged(databases: &[Self], written_us: i64) -> Option<&Self> {
        databases.iter().find(|it| it.changed_us > written_us)
    }
}

/// The content of the last binary log of a crashed server.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LastLog {
    all: GtidSet,
    newest: VecDeque<Logged>,
    /// Position of the first transaction.
    pub start: u64,
    /// Position after the last complete transaction.
    pub end: u64,
}

impl LastLog {
    /// Adds the next transaction, which ends at the position `end`.
    pub fn push(&mut self, transaction: Logged, end: u64) {
        if self.newest.is_empty() {
            self.start = transaction.offset;
        }
        self.all.insert(&transaction.source, transaction.number);
        self.newest.push_back(transaction);
        self.newest.drain(..self.newest.len().saturating_sub(TAIL_MAX));
        self.end = end;
    }
}

/// An approved cut.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cut {
    /// The new length of the file.
    pub offset: u64,
    /// The transactions from there on.
    pub dropped: GtidSet,
    /// The transactions of the file before them.
    kept: GtidSet,
    /// Number of the dropped transactions that crash recovery must roll back.
    prepared: u64,
    /// Commit time of the first dropped transaction.
    began_us: i64,
}

impl Cut {
    /// Returns the cut that removes exactly what the new primary lacks, or `None` if it lacks nothing of the file.
    ///
    /// # Errors
    /// The reason why the file must stay as it is.
    pub fn plan(log: &LastLog, replacement: &Replacement) -> Result<Option<Self>, String> {
        let (uuid, on_primary) = (&replacement.replaced.uuid, &replacement.on_primary);
        let dropped = log.all.subtract(on_primary);
        if dropped.is_empty() {
            return Ok(None);
        }
        let count = usize::try_from(dropped.count()).unwrap_or(usize::MAX);
        let tail = Vec::from_iter(log.newest.iter().skip(log.newest.len().saturating_sub(count)));
        let mut in_tail = GtidSet::default();
        tail.iter().for_each(|it| in_tail.insert(&it.source, it.number));
        let Some(first) = tail.first().filter(|_| in_tail == dropped || !holds(Rule::CutIsTail)) else {
            return Err("the transactions that the primary lacks are not the last ones in its binary log".to_owned());
        };
        if holds(Rule::CutIsOwn) && (dropped.of_source(uuid) != dropped || dropped.has_tags()) {
            return Err("the primary lacks transactions that have a tag or another server's UUID".to_owned());
        }
        // A replica skips the events with its own `server_id`, so it could never get one of its own transactions back.
        let own = Vec::from_iter(on_primary.runs().filter(|run| run.0 == uuid).map(|run| (run.1, run.2)));
        if holds(Rule::CutLeavesNoGap) && own != Vec::from_iter((first.number > 1).then(|| (1, first.number - 1))) {
            return Err("the primary does not have exactly its earlier transactions".to_owned());
        }
        if let Some(other) = tail.iter().find(|it| it.content == Content::Other && holds(Rule::CutIsPlain)) {
            return Err(format!("transaction {}:{} is not a plain change of InnoDB rows", other.source, other.number));
        }
        let prepared = tail.iter().filter(|it| it.content != Content::NoData).count() as u64;
        let (offset, began_us) = (first.offset, first.committed_us);
        Ok(Some(Self { offset, kept: log.all.subtract(&dropped), dropped, prepared, began_us }))
    }

    /// Checks that no statement can have taken effect without being logged. `written_us` is the time of the last write to
    /// the binary log, on the volume's clock.
    ///
    /// `CREATE DATABASE`, and statements on tables of other engines than InnoDB, change files first and are logged then.
    /// A rotation that waits for the waiting commits holds them between these steps, and leaves no trace itself (M16). A
    /// comparison with the primary would not show every such change, and clients may have repeated it there.
    ///
    /// # Errors
    /// The reason why the file must stay as it is.
    pub fn check_files(&self, written_us: i64, databases: &[Database]) -> Result<(), String> {
        if let Some(file) =
            databases.iter().find_map(|it| it.other_engine.as_ref()).filter(|_| holds(Rule::CutNeedsInnodb))
        {
            return Err(format!(
                "{file} is a CSV table, a MEMORY table or another one outside InnoDB, whose last changes may not be in \
                 the binary log"
            ));
        }
        // The volume's clock can be behind the server's, and is coarser.
        let since_us = self.began_us.min(written_us);
        match databases.iter().find(|it| it.changed_us >= since_us && holds(Rule::CutFollowsDdl)) {
            Some(Database { name, .. }) => Err(format!(
                "the directory of the database {name} has changed while commits waited, and that change may not be in \
                 the binary log"
            )),
            None => Ok(()),
        }
    }

    /// Checks the server after its first start on the cut file. `rolled_back` is the number in its error log.
    ///
    /// # Errors
    /// The reason why its data must not be used.
    pub fn verify(&self, replacement: &Replacement, executed: &GtidSet, rolled_back: u64) -> Result<(), String> {
        let (uuid, on_primary) = (&replacement.replaced.uuid, &replacement.on_primary);
        let extra = executed.subtract(on_primary);
        let missing = self.kept.union(&on_primary.of_source(uuid)).subtract(executed);
        match self.prepared {
            _ if !extra.is_empty() && holds(Rule::CutWasUncommitted) => {
                Err(format!("it had committed {extra}, which clients may have seen"))
            }
            _ if !missing.is_empty() && holds(Rule::CutKeepsRest) => Err(format!("it lacks {missing}")),
            // A commit by an earlier crash recovery leaves no GTID behind.
            count if rolled_back < count && holds(Rule::CutRolledBack) => {
                Err(format!("crash recovery rolled back {rolled_back} of {count} transactions"))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::Marked, *};

    const OWN: &str = "11111111-1111-1111-1111-111111111111";
    const OTHER: &str = "22222222-2222-2222-2222-222222222222";

    fn set(text: &str) -> GtidSet {
        text.replace('A', OWN).replace('B', OTHER).parse().unwrap()
    }

    fn replacement(on_primary: &str) -> Replacement {
        Replacement {
            replaced: Marked { uuid: OWN.to_owned(), epoch: 1 },
            record: String::new(),
            server: String::new(),
            on_primary: set(on_primary),
        }
    }

    /// Plans the cut of a file with transactions of 100 bytes. One that ends with `!` is not plain, and one with `-` changes no data.
    /// The commit time of each is its position.
    fn plan(file: &str, on_primary: &str) -> Result<Option<Cut>, String> {
        let mut log = LastLog::default();
        for (word, offset) in file.split(' ').zip((100..).step_by(100)) {
            let (source, number) = word.trim_end_matches(['!', '-']).rsplit_once(':').unwrap();
            let (source, number) = (source.replace('A', OWN).replace('B', OTHER), number.parse().unwrap());
            let content = match word.chars().last() {
                Some('!') => Content::Other,
                Some('-') => Content::NoData,
                _ => Content::Rows,
            };
            log.push(Logged { source, number, offset, committed_us: offset.cast_signed(), content }, offset + 100);
        }
        Cut::plan(&log, &replacement(on_primary))
    }

    #[test]
    fn cut_begins_with_the_first_transaction_that_the_primary_lacks() {
        let cut = plan("B:9 A:3! A:4 A:5", "A:1-3,B:1-20").unwrap().unwrap();
        assert_eq!((cut.offset, cut.dropped), (300, set("A:4-5")));
        assert_eq!(plan("B:9 A:1", "B:1-20").unwrap().unwrap().offset, 200);
        assert_eq!(plan("A:3 A:4", "A:1-4"), Ok(None));
    }

    #[test]
    fn each_condition_alone_prevents_a_cut() {
        for (file, on_primary, reason) in [
            ("A:3 A:4 B:9", "A:1-3,B:1-9", "not the last ones"),
            ("A:3 A:4 B:9", "A:1-3", "another server's UUID"),
            ("A:3 A:4 A:tag:1", "A:1-3", "a tag"),
            ("A:3 A:4", "A:1", "its earlier transactions"),
            ("A:3 A:4", "A:1-3:5", "its earlier transactions"),
            ("A:3 A:4 A:5! A:6", "A:1-3", ":5 is not a plain change"),
        ] {
            let result = plan(file, on_primary);
            assert!(result.as_ref().is_err_and(|why| why.contains(reason)), "{file} and {on_primary}: {result:?}");
        }
    }

    #[test]
    fn statement_that_changes_no_data_is_cut_and_needs_no_rollback() {
        let cut = plan("A:3 A:4- A:5 A:6-", "A:1-3").unwrap().unwrap();
        assert_eq!((cut.offset, &cut.dropped), (200, &set("A:4-6")));
        let passes = |rolled_back| cut.verify(&replacement("A:1-3"), &set("A:1-3"), rolled_back).is_ok();
        assert!(passes(1) && !passes(0));
    }

    #[test]
    fn directory_must_be_older_than_the_first_cut_transaction_and_the_last_write() {
        let cut = plan("A:3 A:4 A:5", "A:1-3").unwrap().unwrap();
        let passes = |written_us, changed_us| {
            cut.check_files(written_us, &[Database { name: "app".into(), changed_us, other_engine: None }]).is_ok()
        };
        assert!(passes(300, 199) && !passes(300, 200) && passes(150, 149) && !passes(150, 150));
    }

    #[test]
    fn each_condition_alone_fails_the_check() {
        let (cut, replacement) =
            (plan("B:9 A:3 A:4 A:5", "A:1-3,B:1-20").unwrap().unwrap(), replacement("A:1-3,B:1-20"));
        assert_eq!(cut.verify(&replacement, &set("A:1-3,B:1-9"), 3), Ok(()));
        for (executed, rolled_back, reason) in [
            ("A:1-4,B:1-9", 2, "had committed"),
            ("A:1-3,B:1-8", 2, "lacks"),
            ("A:2-3,B:1-9", 2, "lacks"),
            ("A:1-3,B:1-9", 1, "1 of 2"),
        ] {
            assert!(cut.verify(&replacement, &set(executed), rolled_back).unwrap_err().contains(reason), "{executed}");
        }
    }

    #[test]
    fn directory_that_changed_after_the_last_logged_statement_shows_an_unlogged_one() {
        let databases = [Database { name: "app".into(), changed_us: 5, other_engine: None }];
        assert_eq!([4, 5].map(|written_us| Database::unlogged(&databases, written_us).is_some()), [true, false]);
    }
}
