//! The executor lease: how long a Job may act after it has claimed a `MysqlFailover` record (design.md, "Who executes a
//! failover").
//!
//! The rules are those of the leader's Lease. Validity is counted from before the renewal request was sent. It is
//! shorter than the time that others wait after the last change they saw. An expired executor lease is never renewed.

use super::recovery::JobReservation;
use crate::{
    election::Timing,
    model::time::Mono,
    rules::{Rule, holds},
};

/// The time-limited right of a Job to execute the recovery in a `MysqlFailover` record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExecutorLease {
    until: Option<Mono>,
}

impl ExecutorLease {
    /// Creates the executor lease after a Job has claimed a `MysqlFailover` record. The write was sent at `started` and
    /// answered at `now`.
    pub fn claimed(timing: Timing, started: Mono, now: Mono) -> Self {
        Self { until: Some(Self::valid_until(timing, started)).filter(|until| *until > now) }
    }

    fn valid_until(timing: Timing, started: Mono) -> Mono {
        let from = if holds(Rule::ClaimValidity) { started } else { started.plus_ms(timing.lease_ms()) };
        from.plus_ms(timing.deadline_ms())
    }

    /// Returns the time until which this Job is the only executor of the recovery, or `None` if its executor lease has
    /// ended.
    pub fn until(&self) -> Option<Mono> {
        self.until
    }

    /// Extends the executor lease after a renewal that was sent at `started` and answered at `now`, unless it has
    /// already expired. `timing` has the lease duration that the renewal has stored.
    pub fn renewed(&mut self, timing: Timing, started: Mono, now: Mono) {
        self.until = self.until.filter(|until| now < *until).map(|_| Self::valid_until(timing, started));
        self.pass(now);
    }

    /// Ends the executor lease because another executor has taken over the `MysqlFailover` record.
    pub fn lost(&mut self) {
        self.until = None;
    }

    /// Ends the executor lease if it has expired at `now`. Returns whether the Job may still act.
    pub fn pass(&mut self, now: Mono) -> bool {
        self.until = self.until.filter(|until| now < *until);
        self.until.is_some()
    }
}

/// Checks whether the leader may take over, at `now`, a `MysqlFailover` record that is reserved for a Job and has been
/// unchanged since `since`.
pub fn overdue(hold: &JobReservation, since: Mono, now: Mono) -> bool {
    now.since_ms(since) >= hold.patience_ms || !holds(Rule::ClaimExpires)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn executor_lease_counts_from_the_request_and_ends_before_takeover() {
        let mut right = ExecutorLease::claimed(Timing::FAST, Mono(1000), Mono(1100));
        assert_eq!(right.until(), Some(Mono(3000)));
        right.renewed(Timing::FAST, Mono(1500), Mono(1600));
        assert_eq!(right.until(), Some(Mono(3500)));
        // A leader that saw the renewal of 1500 immediately takes over at 4500.
        assert!(right.until() < Some(Mono(1500).plus_ms(Timing::FAST.lease_ms())));
        assert!(right.pass(Mono(3499)) && !right.pass(Mono(3500)));
    }

    #[test]
    fn ended_executor_lease_is_never_renewed() {
        let mut late = ExecutorLease::claimed(Timing::FAST, Mono(0), Mono(10));
        late.renewed(Timing::FAST, Mono(1900), Mono(2000));
        assert_eq!(late.until(), None, "the response arrived after the lease expired");
        let mut lost = ExecutorLease::claimed(Timing::FAST, Mono(0), Mono(10));
        lost.lost();
        lost.renewed(Timing::FAST, Mono(20), Mono(30));
        assert_eq!(lost.until(), None);
        assert_eq!(
            ExecutorLease::claimed(Timing::FAST, Mono(0), Mono(2000)).until(),
            None,
            "the response to the claim was too late"
        );
    }
}
