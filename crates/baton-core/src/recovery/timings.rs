//! When a recovery reached what, whoever executed it.

use serde::{Deserialize, Serialize};

use super::Recovery;

/// When things were reached, in milliseconds since the first sign of the failure.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Timings {
    /// The failure was certain enough to act.
    pub detected: Option<u64>,
    /// The intent was written down.
    pub recorded: Option<u64>,
    /// The old primary could acknowledge nothing any more.
    pub fenced: Option<u64>,
    /// The new primary was chosen.
    pub chosen: Option<u64>,
    /// Clients could write again.
    pub writable: Option<u64>,
    /// Clients were routed to the new primary.
    pub routed: Option<u64>,
    /// Everything was done.
    pub completed: Option<u64>,
}

impl Recovery {
    /// Milliseconds since the first sign of the failure for who goes on with it when the calendar shows `wall_ms`.
    #[must_use]
    pub fn elapsed_ms(&self, wall_ms: u64) -> u64 {
        let Timings { detected, recorded, fenced, chosen, writable, routed, .. } = self.timings;
        let since = self.began_ms.map(|began_ms| wall_ms.saturating_sub(began_ms) + detected.unwrap_or_default());
        // Not every node's calendar is right.
        [since, recorded, fenced, chosen, writable, routed].into_iter().flatten().max().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        id::Epoch,
        recovery::{Cause, Part},
    };

    #[test]
    fn the_time_between_two_executors_counts() {
        let cause = Cause { analysis: String::new(), server: "db-1:3306".parse().unwrap(), reason: String::new() };
        let mut recovery = Recovery::intent(Part::Primary, Epoch(7), "a", cause);
        assert_eq!(recovery.elapsed_ms(9_000), 0);
        recovery.timings = Timings { detected: Some(200), recorded: Some(230), ..Timings::default() };
        recovery.began_ms = Some(1_000);
        assert_eq!(recovery.elapsed_ms(9_000), 8_200);
        // Its node's calendar is behind.
        assert_eq!(recovery.elapsed_ms(900), 230);
    }
}
