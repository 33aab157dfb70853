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

/// The slowness for which the Lease is extended. An outage causes timeouts and then one late response, so a response counts
/// only as far as an earlier one was slow too.
#[derive(Debug, Clone, Copy, Default)]
pub struct Slowness {
    answered: Latency,
    lasting: Latency,
}

impl Slowness {
    /// Records the time of a request, and whether it has got a response.
    pub fn observe(&mut self, now: Mono, took_ms: u64, is_answered: bool) {
        let earlier_ms = self.answered.allowance_ms(now) / RESPONSES;
        self.lasting.observe(now, took_ms.min(earlier_ms.max(SLOW_MS)));
        if is_answered {
            self.answered.observe(now, took_ms);
        }
    }

    /// Records the slowness for which another process has chosen the allowance `allowance_ms`.
    pub fn adopt(&mut self, now: Mono, allowance_ms: u64) {
        self.answered.adopt(now, allowance_ms);
        self.lasting.adopt(now, allowance_ms);
    }

    /// Returns the time to add to the validity of a renewal, in milliseconds.
    pub fn allowance_ms(&self, now: Mono) -> u64 {
        self.lasting.allowance_ms(now)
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

    #[test]
    fn one_outage_is_not_a_slow_api_server() {
        let mut slowness = Slowness::default();
        for (took_ms, is_answered) in [(400, false), (1_600, false), (5_200, false), (9_000, true), (5, true)] {
            slowness.observe(Mono(17_000), took_ms, is_answered);
        }
        assert_eq!(slowness.allowance_ms(Mono(17_000)), 1_200);
        slowness.observe(Mono(20_000), 3_000, true);
        assert_eq!(slowness.allowance_ms(Mono(20_000)), 9_000);
    }
}
