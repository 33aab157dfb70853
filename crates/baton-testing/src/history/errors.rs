//! Classifies unconfirmed inserts by whether a change of primary explains them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Attempt, Gap, History, Outcome};

/// Numbers of inserts that were rejected or got no response.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Errors {
    /// Rejected during the gap, that is, between the writer's last confirmed write on the old primary and its first on
    /// the new one.
    pub refused: u64,
    /// Unknown outcome during the gap.
    pub unknown: u64,
    /// Rejected at any other time.
    pub refused_else: u64,
    /// Unknown outcome at any other time.
    pub unknown_else: u64,
}

impl History {
    /// Counts the unconfirmed inserts inside and outside `gap`. Each insert is checked against its own writer's gap,
    /// which is at least as long as `gap`.
    pub fn errors(&self, gap: &Gap) -> Errors {
        let mut gaps: BTreeMap<u32, (u64, u64)> = BTreeMap::new();
        for attempt in self.acknowledged_in_order() {
            let (last_us, first_us) = gaps.entry(attempt.row.writer).or_insert((0, u64::MAX));
            if attempt.end_us <= gap.last_us {
                *last_us = attempt.end_us;
            } else {
                *first_us = attempt.end_us.min(*first_us);
            }
        }
        let within = |attempt: &Attempt| {
            let own = gaps.get(&attempt.row.writer);
            own.is_none_or(|(last_us, first_us)| (*last_us..*first_us).contains(&attempt.end_us))
        };
        let mut errors = Errors::default();
        for attempt in &self.attempts {
            let count = match (attempt.outcome, within(attempt)) {
                (Outcome::Acknowledged, _) => continue,
                (Outcome::Refused(_), true) => &mut errors.refused,
                (Outcome::Unknown, true) => &mut errors.unknown,
                (Outcome::Refused(_), false) => &mut errors.refused_else,
                (Outcome::Unknown, false) => &mut errors.unknown_else,
            };
            *count += 1;
        }
        errors
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::RowId;

    #[test]
    fn errors_outside_a_writers_own_gap_are_counted_separately() {
        use Outcome::{Acknowledged, Refused, Unknown};
        let attempt = |writer, server, end_us, outcome| {
            let row = RowId { writer, seq: end_us };
            Attempt { row, server, start_us: end_us, end_us, outcome }
        };
        let attempts = vec![
            attempt(0, 0, 10, Unknown),
            attempt(0, 0, 20, Acknowledged),
            attempt(1, 0, 25, Acknowledged),
            attempt(0, 0, 30, Refused(1290)),
            attempt(1, 1, 40, Acknowledged),
            // Writer 0 has not found the new primary yet.
            attempt(0, 2, 45, Refused(1290)),
            attempt(0, 1, 50, Acknowledged),
            attempt(1, 1, 60, Refused(1290)),
        ];
        let history = History { servers: vec!["a:1".into(), "b:1".into()], attempts, ..History::default() };
        let errors = history.errors(&history.gaps()[0]);
        assert_eq!(errors, Errors { refused: 2, unknown: 0, refused_else: 1, unknown_else: 1 });
    }
}
