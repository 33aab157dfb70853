//! Records the outcome of every write that the test clients attempt. From this it derives the write downtime and
//! whether a confirmed write was lost (safety.md I1, I2).
//!
//! This module does no I/O. All times are microseconds since the start of the run, read from one monotonic clock.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

mod errors;

pub use errors::Errors;

/// Identifies a row by its writer and that writer's sequence number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RowId {
    /// Index of the writer, starting at 0.
    pub writer: u32,
    /// Sequence number, starting at 1 and never reused.
    pub seq: u64,
}

/// Result of an insert as the client saw it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The server confirmed the commit. The row must never be lost.
    Acknowledged,
    /// The server rejected the insert with this error number. The row must never appear.
    Refused(u16),
    /// The connection broke or the insert timed out. The row may or may not exist.
    Unknown,
}

/// One attempted insert.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    /// Row that the writer tried to insert.
    pub row: RowId,
    /// The server, as an index into [`History::servers`].
    pub server: u16,
    /// Time at which the insert was sent.
    pub start_us: u64,
    /// Time at which the outcome was known.
    pub end_us: u64,
    /// Result that the client saw.
    pub outcome: Outcome,
}

/// An external event, such as an injected fault.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// Time of the event.
    pub at_us: u64,
    /// Description of the event.
    pub what: String,
}

/// All inserts and events of one run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// Run ID, which separates the rows of runs that share a table.
    pub run: u64,
    /// Names of the servers that responded, in the order of their first response.
    pub servers: Vec<String>,
    /// All inserts, in the order in which their outcomes were known.
    pub attempts: Vec<Attempt>,
    /// External events during the run.
    pub marks: Vec<Mark>,
    /// Whether the writers stopped early because the limit on attempts was reached.
    pub truncated: bool,
}

/// A period in which a single server confirmed all writes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reign {
    /// The server, as an index into [`History::servers`].
    pub server: u16,
    /// Time of the first confirmed write.
    pub first_us: u64,
    /// Time of the last confirmed write.
    pub last_us: u64,
    /// Number of confirmed writes.
    pub rows: u64,
}

/// Write downtime of one failover or switchover, from the last write that one server confirmed to the first write that
/// another confirmed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Gap {
    /// Server that confirmed writes before the gap.
    pub from: String,
    /// Server that confirmed writes after the gap.
    pub to: String,
    /// Time of the last write that the old server confirmed.
    pub last_us: u64,
    /// Time of the first write that the new server confirmed.
    pub first_us: u64,
    /// Length of the gap in fractional milliseconds.
    pub gap_ms: f64,
}

/// Totals of a run, without the individual inserts.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Summary {
    /// Run ID.
    pub run: u64,
    /// Names of the servers that responded.
    pub servers: Vec<String>,
    /// Number of confirmed inserts.
    pub acknowledged: u64,
    /// Number of rejected inserts.
    pub refused: u64,
    /// Number of inserts with an unknown outcome.
    pub unknown: u64,
    /// External events during the run.
    pub marks: Vec<Mark>,
    /// One gap for each change of the server that confirms writes.
    pub gaps: Vec<Gap>,
    /// Whether the writers stopped early.
    pub truncated: bool,
}

/// Result of comparing the rows on the final primary with the outcomes that the writers saw.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verdict {
    /// Number of confirmed inserts.
    pub acknowledged: u64,
    /// Confirmed rows that are missing on the final primary.
    pub lost: Vec<RowId>,
    /// Number of rows with an unknown outcome that exist.
    pub unknown_present: u64,
    /// Number of rows with an unknown outcome that do not exist.
    pub unknown_absent: u64,
    /// Number of rejected inserts.
    pub refused: u64,
    /// Rows that exist although their insert was rejected or never sent.
    pub unexpected: Vec<RowId>,
}

impl History {
    /// Returns the periods in which a single server confirmed writes, in order. More changes of server than the test
    /// caused, or a return to an earlier server, indicate that two servers were writable at once (I3).
    pub fn reigns(&self) -> Vec<Reign> {
        let mut reigns: Vec<Reign> = Vec::new();
        for attempt in self.acknowledged_in_order() {
            match reigns.last_mut() {
                Some(reign) if reign.server == attempt.server => {
                    reign.last_us = attempt.end_us;
                    reign.rows += 1;
                }
                _ => reigns.push(Reign {
                    server: attempt.server,
                    first_us: attempt.end_us,
                    last_us: attempt.end_us,
                    rows: 1,
                }),
            }
        }
        reigns
    }

    /// Returns one gap for each change of the server that confirms writes, in order.
    pub fn gaps(&self) -> Vec<Gap> {
        let reigns = self.reigns();
        reigns.iter().zip(reigns.iter().skip(1)).map(|(old, new)| self.gap(old, new)).collect()
    }

    /// Returns the start and end, in microseconds, of each interval between consecutive confirmed writes that ends
    /// after `since_us`.
    pub fn pauses(&self, since_us: u64) -> Vec<(u64, u64)> {
        let times: Vec<u64> = self.acknowledged_in_order().iter().map(|attempt| attempt.end_us).collect();
        let pauses = times.iter().copied().zip(times.iter().copied().skip(1));
        pauses.filter(|(_, end)| *end > since_us).collect()
    }

    /// Returns the longest interval between confirmed writes that ends after `since_us`, in milliseconds. Returns
    /// `None` if no write was confirmed after `since_us`.
    pub fn longest_pause_ms(&self, since_us: u64) -> Option<f64> {
        self.pauses(since_us).into_iter().map(|(start, end)| end - start).max().map(ms)
    }

    /// Returns the time of the first write after `since_us` that a server other than `server` confirmed.
    pub fn first_from_another(&self, server: &str, since_us: u64) -> Option<u64> {
        let name = |attempt: &Attempt| self.servers.get(usize::from(attempt.server));
        let another = |attempt: &&Attempt| name(attempt).is_some_and(|name| name != server);
        let acknowledged = self.attempts.iter().filter(|attempt| attempt.outcome == Outcome::Acknowledged);
        acknowledged.filter(|attempt| attempt.end_us > since_us).filter(another).map(|attempt| attempt.end_us).min()
    }

    /// Returns the numbers of confirmed, rejected and unknown inserts, in that order.
    pub fn counts(&self) -> (u64, u64, u64) {
        self.attempts.iter().fold((0, 0, 0), |(yes, no, unknown), attempt| match attempt.outcome {
            Outcome::Acknowledged => (yes + 1, no, unknown),
            Outcome::Refused(_) => (yes, no + 1, unknown),
            Outcome::Unknown => (yes, no, unknown + 1),
        })
    }

    /// Returns the highest recorded sequence number of each writer.
    pub(crate) fn last_sent(&self) -> BTreeMap<u32, u64> {
        let mut last = BTreeMap::new();
        for Attempt { row, .. } in &self.attempts {
            let seq: &mut u64 = last.entry(row.writer).or_default();
            *seq = row.seq.max(*seq);
        }
        last
    }

    /// Returns the totals of the run.
    pub fn summary(&self) -> Summary {
        let (acknowledged, refused, unknown) = self.counts();
        Summary {
            run: self.run,
            servers: self.servers.clone(),
            acknowledged,
            refused,
            unknown,
            marks: self.marks.clone(),
            gaps: self.gaps(),
            truncated: self.truncated,
        }
    }

    /// Compares the recorded outcomes with the rows that are `present` on the final primary.
    pub fn check(&self, present: &BTreeSet<RowId>) -> Verdict {
        let mut verdict = Verdict::default();
        let mut outcomes = BTreeMap::new();
        for attempt in &self.attempts {
            outcomes.insert(attempt.row, attempt.outcome);
            match (attempt.outcome, present.contains(&attempt.row)) {
                (Outcome::Acknowledged, true) => verdict.acknowledged += 1,
                (Outcome::Acknowledged, false) => {
                    verdict.acknowledged += 1;
                    verdict.lost.push(attempt.row);
                }
                (Outcome::Unknown, true) => verdict.unknown_present += 1,
                (Outcome::Unknown, false) => verdict.unknown_absent += 1,
                (Outcome::Refused(_), _) => verdict.refused += 1,
            }
        }
        let may_be_there = |row: &RowId| matches!(outcomes.get(row), Some(Outcome::Acknowledged | Outcome::Unknown));
        verdict.unexpected = present.iter().filter(|row| !may_be_there(row)).copied().collect();
        verdict
    }

    fn acknowledged_in_order(&self) -> Vec<Attempt> {
        let acknowledged = |attempt: &&Attempt| attempt.outcome == Outcome::Acknowledged;
        let mut attempts: Vec<Attempt> = self.attempts.iter().filter(acknowledged).copied().collect();
        attempts.sort_by_key(|attempt| attempt.end_us);
        attempts
    }

    fn gap(&self, old: &Reign, new: &Reign) -> Gap {
        let name = |server: u16| self.servers.get(usize::from(server)).cloned().unwrap_or_default();
        Gap {
            from: name(old.server),
            to: name(new.server),
            last_us: old.last_us,
            first_us: new.first_us,
            gap_ms: ms(new.first_us.saturating_sub(old.last_us)),
        }
    }
}

/// Converts microseconds to fractional milliseconds.
pub fn ms(us: u64) -> f64 {
    let us = u32::try_from(us).unwrap_or(u32::MAX);
    f64::from(us) / 1000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attempt(writer: u32, seq: u64, server: u16, end_us: u64, outcome: Outcome) -> Attempt {
        Attempt { row: RowId { writer, seq }, server, start_us: end_us - 10, end_us, outcome }
    }

    fn history(attempts: Vec<Attempt>) -> History {
        History { run: 1, servers: vec!["a:1".into(), "b:1".into()], attempts, ..History::default() }
    }

    fn failover() -> History {
        use Outcome::{Acknowledged, Refused, Unknown};
        history(vec![
            attempt(0, 1, 0, 1_000, Acknowledged),
            attempt(1, 1, 0, 2_500, Acknowledged),
            attempt(0, 2, 0, 2_000, Acknowledged),
            attempt(0, 3, 0, 600_000, Unknown),
            attempt(1, 2, 1, 300_000, Refused(1290)),
            attempt(1, 3, 1, 802_500, Acknowledged),
            attempt(0, 4, 1, 803_000, Acknowledged),
        ])
    }

    fn rows(present: &[(u32, u64)]) -> BTreeSet<RowId> {
        present.iter().map(|(writer, seq)| RowId { writer: *writer, seq: *seq }).collect()
    }

    #[test]
    fn gap_spans_last_write_on_old_primary_to_first_write_on_new() {
        let gaps = failover().gaps();
        assert_eq!(gaps.len(), 1);
        assert_eq!((gaps[0].from.as_str(), gaps[0].to.as_str()), ("a:1", "b:1"));
        assert_eq!((gaps[0].last_us, gaps[0].first_us), (2_500, 802_500));
        assert!((gaps[0].gap_ms - 800.0).abs() < 1e-9);
        assert_eq!(failover().longest_pause_ms(0), Some(800.0));
        assert_eq!(failover().longest_pause_ms(802_500), Some(0.5));
        assert_eq!(failover().longest_pause_ms(900_000), None);
        assert_eq!(failover().first_from_another("a:1", 100), Some(802_500));
        assert_eq!(failover().first_from_another("b:1", 3_000), None);
    }

    #[test]
    fn unchanged_primary_has_one_period_and_no_gap() {
        let steady = history(vec![
            attempt(0, 1, 0, 1_000, Outcome::Acknowledged),
            attempt(0, 2, 0, 9_000, Outcome::Acknowledged),
        ]);
        assert_eq!(steady.reigns(), [Reign { server: 0, first_us: 1_000, last_us: 9_000, rows: 2 }]);
        assert_eq!(steady.gaps(), []);
    }

    #[test]
    fn two_writable_servers_produce_multiple_gaps() {
        let split = history(vec![
            attempt(0, 1, 0, 1_000, Outcome::Acknowledged),
            attempt(1, 1, 1, 2_000, Outcome::Acknowledged),
            attempt(0, 2, 0, 3_000, Outcome::Acknowledged),
        ]);
        assert_eq!(split.gaps().len(), 2);
    }

    #[test]
    fn check_passes_if_all_confirmed_rows_exist() {
        let verdict = failover().check(&rows(&[(0, 1), (1, 1), (0, 2), (1, 3), (0, 4)]));
        assert_eq!(verdict, Verdict { acknowledged: 5, unknown_absent: 1, refused: 1, ..Verdict::default() });
    }

    #[test]
    fn summary_includes_counts_and_gaps() {
        let summary = failover().summary();
        assert_eq!((summary.acknowledged, summary.refused, summary.unknown), (5, 1, 1));
        assert_eq!(summary.gaps, failover().gaps());
        assert_eq!(failover().last_sent(), BTreeMap::from([(0, 4), (1, 3)]));
    }

    #[test]
    fn lost_and_unexpected_rows_are_found() {
        let verdict = failover().check(&rows(&[(0, 1), (0, 2), (0, 3), (1, 2), (1, 3), (0, 4), (7, 1)]));
        assert_eq!(verdict.lost, [RowId { writer: 1, seq: 1 }]);
        assert_eq!((verdict.unknown_present, verdict.unknown_absent), (1, 0));
        assert_eq!(verdict.unexpected, [RowId { writer: 1, seq: 2 }, RowId { writer: 7, seq: 1 }]);
    }
}
