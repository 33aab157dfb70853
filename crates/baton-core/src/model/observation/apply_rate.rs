//! Measures how fast a replica applies transactions, and estimates the time that it needs for its relay log.

use serde::{Deserialize, Serialize};

use super::Observation;

/// Length of the measurement, in milliseconds. Beyond it, the older part loses half of its weight.
const WINDOW_MS: u64 = 10_000;
/// Shortest measurement that is used, in milliseconds.
const MEASURED_MS: u64 = 500;
/// Fewest transactions whose rate is kept for the next backlog. One long statement says nothing about later ones.
const KEPT_MIN: u64 = 20;
/// The rate that is assumed until one is measured: one transaction per millisecond.
const ASSUMED: ApplyRate = ApplyRate { transactions: 1, ms: 1 };

/// The transactions that a replica applied while it had a backlog, and the time that this took. Time without a backlog
/// does not count, because the replica then only follows the rate of the clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ApplyRate {
    transactions: u64,
    ms: u64,
}

impl ApplyRate {
    /// Returns the rate of a server after the probe `now`. `last` is its previous probe.
    pub fn after(last: Option<&Observation>, now: &Observation) -> Self {
        let Some(last) = last.filter(|last| last.identity.uuid == now.identity.uuid) else { return Self::default() };
        if !is_busy(last) || !is_busy(now) {
            return Some(last.apply_rate).filter(|rate| rate.transactions >= KEPT_MIN).unwrap_or_default();
        }
        let applied = now.executed.count().saturating_sub(last.executed.count());
        let mut rate = Self {
            transactions: last.apply_rate.transactions.saturating_add(applied),
            ms: last.apply_rate.ms.saturating_add(now.at.since_ms(last.at)),
        };
        while rate.ms > WINDOW_MS {
            rate = Self { transactions: rate.transactions / 2, ms: rate.ms / 2 };
        }
        rate
    }

    pub(super) fn is_unmeasured(&self) -> bool {
        *self == Self::default()
    }
}

fn is_busy(seen: &Observation) -> bool {
    seen.channels.iter().any(|channel| channel.applier_running && !channel.drained(&seen.executed))
}

impl Observation {
    /// Returns the number of transactions that the server has received and not yet applied.
    pub fn unapplied(&self) -> u64 {
        self.total().subtract(&self.executed).count()
    }

    /// Estimates the time that the server needs to apply its relay log, in milliseconds.
    pub(crate) fn apply_ms(&self) -> u64 {
        let rate = if self.apply_rate.ms >= MEASURED_MS { self.apply_rate } else { ASSUMED };
        self.unapplied().saturating_mul(rate.ms).checked_div(rate.transactions.max(1)).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::snapshot::{Cluster, addr, transactions};

    /// Probes a replica once per second. Each pair is its executed and its received transactions.
    fn apply_ms(probes: &[(u64, u64)]) -> u64 {
        let mut cluster = Cluster::primary_and_replicas(1);
        for (executed, received) in probes {
            let seen = &mut cluster.server("r1").observation;
            (seen.executed, seen.channels[0].received) = (transactions(1, *executed), transactions(1, *received));
            cluster.advance(1000);
            cluster.look_at("r1");
        }
        cluster.snapshot.last(&addr("r1")).unwrap().apply_ms()
    }

    #[test]
    fn backlog_is_divided_by_the_measured_rate() {
        assert_eq!(apply_ms(&[(100, 2300), (200, 2300), (300, 2300)]), 20_000);
    }

    #[test]
    fn rate_of_an_idle_replica_is_not_its_capacity() {
        assert_eq!(apply_ms(&[(100, 100), (101, 101), (102, 2102)]), 2000);
    }

    #[test]
    fn rate_is_kept_for_the_next_backlog() {
        assert_eq!(apply_ms(&[(100, 300), (200, 300), (300, 300), (300, 300), (300, 1300)]), 10_000);
    }

    #[test]
    fn one_long_statement_does_not_set_the_rate() {
        assert_eq!(apply_ms(&[(100, 101), (100, 101), (100, 101), (101, 101), (101, 103)]), 2);
    }

    #[test]
    fn old_measurements_fade() {
        let fast = (0..60).map(|second| (1 + second * 1000, 100_000));
        let slow = (0..60).map(|second| (60_000 + second * 100, 75_900));
        let estimate = apply_ms(&fast.chain(slow).collect::<Vec<_>>());
        assert!((95_000..=105_000).contains(&estimate), "{estimate}");
    }

    #[test]
    fn applier_without_progress_has_a_finite_estimate() {
        assert_eq!(apply_ms(&[(100, 103), (100, 103), (100, 103)]), 6000);
    }
}
