//! Tracks how slowly the API server has responded lately, and derives the extra time that requests and the Lease get.

use crate::model::time::Mono;

/// Response time from which the API server counts as slow, in milliseconds.
const SLOW_MS: u64 = 400;
/// Longest response time that is allowed for, in milliseconds.
const SLOWEST_MS: u64 = 5_000;
/// Number of slow responses that the allowance covers: a renewal, the next one, and one that fails.
const RESPONSES: u64 = 3;
/// Largest allowance, in milliseconds.
pub(super) const ALLOWANCE_MAX_MS: u64 = SLOWEST_MS * RESPONSES;
/// A slow response counts for one to two of these periods, in milliseconds.
const PERIOD_MS: u64 = 20_000;

/// The slowest recent response time.
#[derive(Debug, Clone, Copy, Default)]
pub struct Latency {
    /// Start of the current period.
    since: Mono,
    current_ms: u64,
    previous_ms: u64,
}

impl Latency {
    /// Records a response time. A request that timed out counts with its timeout, so repeated timeouts grow.
    pub fn observe(&mut self, now: Mono, took_ms: u64) {
        *self = self.at(now);
        self.current_ms = self.current_ms.max(took_ms.min(SLOWEST_MS));
    }

    /// Records the response time for which another process has chosen the allowance `allowance_ms`.
    pub fn adopt(&mut self, now: Mono, allowance_ms: u64) {
        self.observe(now, allowance_ms / RESPONSES);
    }

    /// Returns the time to add to a timeout, in milliseconds. It is zero unless a recent response was slow.
    #[must_use]
    pub fn allowance_ms(&self, now: Mono) -> u64 {
        let Self { current_ms, previous_ms, .. } = self.at(now);
        let slowest_ms = current_ms.max(previous_ms);
        if slowest_ms < SLOW_MS { 0 } else { slowest_ms.saturating_mul(RESPONSES) }
    }

    fn at(self, now: Mono) -> Self {
        match now.since_ms(self.since) / PERIOD_MS {
            0 => self,
            1 => Self { since: self.since.plus_ms(PERIOD_MS), current_ms: 0, previous_ms: self.current_ms },
            _ => Self { since: now, ..Self::default() },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allowance_grows_with_timeouts_up_to_a_limit_and_ends_after_them() {
        let mut latency = Latency::default();
        latency.observe(Mono(0), 399);
        let timeouts = [1_000, 2_000, 8_000, 19_000].map(|now| {
            let timeout_ms = 400 + latency.allowance_ms(Mono(now));
            latency.observe(Mono(now), timeout_ms);
            timeout_ms
        });
        assert_eq!(timeouts, [400, 1_600, 5_200, 15_400]);
        latency.observe(Mono(30_000), 5);
        assert_eq!([39_999, 40_000, 900_000].map(|now| latency.allowance_ms(Mono(now))), [15_000, 0, 0]);
    }
}
