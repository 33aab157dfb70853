//! Milestone times of a recovery, across all its executors.

use serde::{Deserialize, Serialize};

use super::Recovery;

/// Milestone times, in milliseconds since the first sign of the failure.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Timings {
    /// Time at which the failure was certain enough to act.
    pub detected: Option<u64>,
    /// Time at which the `MysqlFailover` record was persisted.
    pub recorded: Option<u64>,
    /// Time from which the old primary could confirm no more commits.
    pub fenced: Option<u64>,
    /// Time at which the new primary was chosen.
    pub chosen: Option<u64>,
    /// Time from which clients could write again.
    pub writable: Option<u64>,
    /// Time at which clients were routed to the new primary.
    pub routed: Option<u64>,
    /// Time at which the recovery completed.
    pub completed: Option<u64>,
}

impl Recovery {
    /// Returns the milliseconds since the first sign of the failure, for an executor that resumes at Unix time
    /// `wall_ms`.
    pub fn elapsed_ms(&self, wall_ms: u64) -> u64 {
        let Timings { detected, recorded, fenced, chosen, writable, routed, .. } = self.timings;
        let since = self.began_ms.map(|began_ms| wall_ms.saturating_sub(began_ms) + detected.unwrap_or_default());
        // The node's wall clock may be wrong, so never return less than a recorded milestone.
        [since, recorded, fenced, chosen, writable, routed].into_iter().flatten().max().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        failover::recovery::{Cause, FailedRole},
        model::id::Epoch,
    };

    #[test]
    fn elapsed_time_includes_the_gap_between_executors() {
        let cause = Cause { analysis: String::new(), server: "db-1:3306".parse().unwrap(), reason: String::new() };
        let mut recovery = Recovery::intent(FailedRole::Primary, Epoch(7), "a", cause);
        assert_eq!(recovery.elapsed_ms(9_000), 0);
        recovery.timings = Timings { detected: Some(200), recorded: Some(230), ..Timings::default() };
        recovery.began_ms = Some(1_000);
        assert_eq!(recovery.elapsed_ms(9_000), 8_200);
        // The wall clock of the new executor's node is behind.
        assert_eq!(recovery.elapsed_ms(900), 230);
    }
}
