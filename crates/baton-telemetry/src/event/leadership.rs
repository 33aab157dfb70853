//! Telemetry events for gaining, renewing and losing leadership.

use crate::{
    event::Event,
    metrics::{Metrics, WriteOutcome},
};

/// This process became the leader.
#[derive(Debug, Clone, Copy)]
pub struct LeadershipGained<'a> {
    /// Identity of this process as the holder of the leader Lease.
    pub identity: &'a str,
    /// Lease as `namespace/name`.
    pub lease: &'a str,
}

impl Event for LeadershipGained<'_> {
    fn emit(&self, metrics: &Metrics) {
        let Self { identity, lease } = self;
        metrics.leading(true);
        tracing::info!(identity, lease, "acquired the Lease; this operator replica is now the leader");
    }
}

/// This process is no longer the leader.
#[derive(Debug, Clone, Copy)]
pub struct LeadershipLost<'a> {
    /// Identity of this process as the former holder of the leader Lease.
    pub identity: &'a str,
    /// Lease as `namespace/name`.
    pub lease: &'a str,
    /// Human-readable reason why leadership was lost.
    pub reason: &'a str,
}

impl Event for LeadershipLost<'_> {
    fn emit(&self, metrics: &Metrics) {
        let Self { identity, lease, reason } = self;
        metrics.leading(false);
        tracing::warn!(identity, lease, reason, "this operator replica is no longer the leader");
    }
}

/// A write of the Lease succeeded or failed.
#[derive(Debug, Clone, Copy)]
pub struct LeaseWritten<'a> {
    /// Lease as `namespace/name`.
    pub lease: &'a str,
    /// Outcome of the Lease write.
    pub outcome: WriteOutcome,
    /// Duration of the Lease write, in milliseconds.
    pub took_ms: u64,
    /// Start time of the Lease write, in milliseconds since the Unix epoch.
    pub at_unix_ms: u64,
    /// Error message. Empty if the write was applied.
    pub error: &'a str,
}

impl Event for LeaseWritten<'_> {
    fn emit(&self, metrics: &Metrics) {
        let Self { lease, outcome, took_ms, at_unix_ms, error } = *self;
        metrics.lease_renewal(outcome, took_ms, at_unix_ms);
        if outcome == WriteOutcome::Applied {
            tracing::trace!(lease, took_ms, "wrote the leader election Lease");
        } else if outcome == WriteOutcome::Conflict {
            tracing::debug!(lease, took_ms, "another operator replica wrote the Lease first");
        } else {
            tracing::warn!(lease, took_ms, error, "failed to write the leader election Lease");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::logging::testing::Lines;

    #[test]
    fn leadership_changes_are_logged_and_counted() {
        let metrics = Metrics::new("1").unwrap();
        let (identity, lease) = ("baton-0_1f", "baton/baton");
        let lines = Lines::of("info", |_| {
            LeadershipGained { identity, lease }.emit(&metrics);
            LeadershipLost { identity, lease, reason: "no renewal in time" }.emit(&metrics);
        });
        let levels: Vec<_> = lines.iter().map(|line| line["level"].as_str().unwrap()).collect();
        assert_eq!(levels, ["INFO", "WARN"]);
        let text = metrics.text().unwrap();
        assert!(text.contains("\nbaton_leader 0\n"));
        assert!(text.contains(r#"baton_leader_transitions_total{to="standby"} 1"#));
    }

    #[test]
    fn renewals_are_silent_and_failures_are_not() {
        let metrics = Metrics::new("1").unwrap();
        let write =
            |outcome, error| LeaseWritten { lease: "baton/baton", outcome, took_ms: 7, at_unix_ms: 1500, error };
        let lines = Lines::of("info", |_| {
            write(WriteOutcome::Applied, "").emit(&metrics);
            write(WriteOutcome::Failed, "timed out").emit(&metrics);
        });
        assert_eq!(lines.len(), 1);
        assert_eq!(
            Lines::fields(&lines[0], &["message", "lease", "error"]),
            "failed to write the leader election Lease|baton/baton|timed out"
        );
    }
}
