//! Election timings other than the presets, for tests.

use super::{LEASE_MS_MAX, Timing};

impl Timing {
    /// Returns `None` unless `lease_ms > deadline_ms > 1.2 * retry_ms > 0` (client-go's rule) and the lease duration is a
    /// whole number of seconds, as the Lease resource requires.
    pub fn new(lease_ms: u64, deadline_ms: u64, retry_ms: u64) -> Option<Self> {
        let fits_lease = lease_ms.is_multiple_of(1_000) && lease_ms <= LEASE_MS_MAX;
        let can_retry = retry_ms > 0 && retry_ms.saturating_mul(12) < deadline_ms.saturating_mul(10);
        (fits_lease && deadline_ms < lease_ms && can_retry).then_some(Self { lease_ms, deadline_ms, retry_ms })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn preset_timings_are_valid() {
        for tier in [Timing::FAST, Timing::MEDIUM, Timing::SLOW] {
            assert_eq!(Timing::new(tier.lease_ms, tier.deadline_ms, tier.retry_ms), Some(tier));
        }
        assert_eq!(Timing::FAST.lease_s(), 3);
    }

    #[test]
    fn invalid_durations_are_rejected() {
        for lease_ms in [0, 1_500, 601_000] {
            assert_eq!(Timing::new(lease_ms, 500, 100), None);
        }
        assert_eq!(Timing::new(3_000, 3_000, 400), None);
        for retry_ms in [0, 1_000, 2_000, u64::MAX] {
            assert_eq!(Timing::new(2_000, 1_200, retry_ms), None);
        }
        assert!(Timing::new(2_000, 1_201, 1_000).is_some());
    }
}
