//! Lease duration, renew deadline and retry period of the election, validated at startup.

/// Longest lease duration accepted in the configuration or honored in a Lease, in milliseconds. A larger value is
/// assumed to be a mistake: an abandoned Lease would block every operator replica for that long.
pub const LEASE_MS_MAX: u64 = 600_000;

/// Validated lease duration, renew deadline and retry period, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Timing {
    lease_ms: u64,
    deadline_ms: u64,
    retry_ms: u64,
}

/// An invalid combination of election durations.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TimingError {
    /// The lease duration is out of range, or is not a whole number of seconds as the Lease resource requires.
    #[error("the lease duration is {0} ms, but must be a whole number of seconds from 1 to 600")]
    Lease(u64),
    /// The renew deadline is not shorter than the lease duration, so a leader could still act after another has taken
    /// over.
    #[error("the renew deadline ({deadline_ms} ms) must be shorter than the lease duration ({lease_ms} ms)")]
    Deadline {
        /// Renew deadline, in milliseconds.
        deadline_ms: u64,
        /// Lease duration, in milliseconds.
        lease_ms: u64,
    },
    /// The retry period is zero, or so long that one slow response would cost the leadership.
    #[error(
        "the retry period ({retry_ms} ms) must be above 0, and 1.2 times the period must be shorter than the renew \
         deadline ({deadline_ms} ms)"
    )]
    Retry {
        /// Retry period, in milliseconds.
        retry_ms: u64,
        /// Renew deadline, in milliseconds.
        deadline_ms: u64,
    },
}

impl Timing {
    /// The default election timing. A failed leader is replaced within 3.4 s.
    pub const FAST: Self = Self { lease_ms: 3_000, deadline_ms: 2_000, retry_ms: 400 };
    /// Election timing for API servers that are slow or far away.
    pub const MEDIUM: Self = Self { lease_ms: 6_000, deadline_ms: 4_000, retry_ms: 1_000 };
    /// The defaults of client-go's leader election, which most controllers use.
    pub const SLOW: Self = Self { lease_ms: 15_000, deadline_ms: 10_000, retry_ms: 2_000 };

    /// Validates that `lease_ms > deadline_ms > 1.2 * retry_ms > 0` (client-go's rule) and that the lease duration is a
    /// whole number of seconds.
    ///
    /// # Errors
    /// [`TimingError`] names the first invalid value.
    pub fn new(lease_ms: u64, deadline_ms: u64, retry_ms: u64) -> Result<Self, TimingError> {
        if lease_ms == 0 || !lease_ms.is_multiple_of(1_000) || lease_ms > LEASE_MS_MAX {
            return Err(TimingError::Lease(lease_ms));
        }
        if deadline_ms >= lease_ms {
            return Err(TimingError::Deadline { deadline_ms, lease_ms });
        }
        if retry_ms == 0 || retry_ms.saturating_mul(12) >= deadline_ms.saturating_mul(10) {
            return Err(TimingError::Retry { retry_ms, deadline_ms });
        }
        Ok(Self { lease_ms, deadline_ms, retry_ms })
    }

    /// Returns the lease duration: how long other processes wait after the last change they saw, in milliseconds.
    pub fn lease_ms(self) -> u64 {
        self.lease_ms
    }

    /// Returns the lease duration in seconds, for `leaseDurationSeconds`.
    pub fn lease_s(self) -> u32 {
        u32::try_from(self.lease_ms / 1_000).unwrap_or(u32::MAX)
    }

    /// Returns the renew deadline: how long a renewal is valid, counted from when it was sent, in milliseconds.
    pub fn deadline_ms(self) -> u64 {
        self.deadline_ms
    }

    /// Returns the retry period: the interval between attempts and the shortest timeout of a request, in milliseconds.
    pub fn retry_ms(self) -> u64 {
        self.retry_ms
    }

    /// Returns the timing for an API server whose slow responses need `allowance_ms`. The renew deadline is long enough
    /// for them and for the default deadline, and the lease duration keeps its ratio to it.
    pub fn extended(self, allowance_ms: u64) -> Self {
        let deadline_ms = Self::FAST.deadline_ms.saturating_add(allowance_ms);
        if allowance_ms == 0 || deadline_ms <= self.deadline_ms {
            return self;
        }
        Self { lease_ms: u64::from(self.covering_s(deadline_ms)).saturating_mul(1_000), deadline_ms, ..self }
    }

    /// Returns the allowance for which another process has extended the Lease to `duration_s`, in milliseconds.
    pub(super) fn allowance_ms(self, duration_s: u32) -> u64 {
        let extended = duration_s > self.lease_s();
        if extended { self.validity_ms(duration_s).saturating_sub(Self::FAST.deadline_ms) } else { 0 }
    }

    /// Returns the shortest lease duration under which a leader may act for `validity_ms`, in seconds.
    pub(super) fn covering_s(self, validity_ms: u64) -> u32 {
        let lease_ms = validity_ms.saturating_mul(self.lease_ms).div_ceil(self.deadline_ms).min(LEASE_MS_MAX);
        u32::try_from(lease_ms.div_ceil(1_000)).unwrap_or(u32::MAX)
    }

    /// Returns the longest time for which a leader may act under a lease duration of `duration_s`, in milliseconds.
    pub(super) fn validity_ms(self, duration_s: u32) -> u64 {
        let lease_ms = u64::from(duration_s).saturating_mul(1_000).min(LEASE_MS_MAX);
        lease_ms.saturating_mul(self.deadline_ms).checked_div(self.lease_ms).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn preset_timings_are_valid() {
        for tier in [Timing::FAST, Timing::MEDIUM, Timing::SLOW] {
            assert_eq!(Timing::new(tier.lease_ms, tier.deadline_ms, tier.retry_ms), Ok(tier));
        }
        assert_eq!(Timing::FAST.lease_s(), 3);
    }

    #[test]
    fn invalid_durations_are_rejected() {
        let lease = |ms| Err(TimingError::Lease(ms));
        assert_eq!(Timing::new(0, 500, 100), lease(0));
        assert_eq!(Timing::new(1_500, 500, 100), lease(1_500));
        assert_eq!(Timing::new(601_000, 500, 100), lease(601_000));
        assert_eq!(Timing::new(3_000, 3_000, 400), Err(TimingError::Deadline { deadline_ms: 3_000, lease_ms: 3_000 }));
        for retry_ms in [0, 1_000, 2_000, u64::MAX] {
            assert_eq!(Timing::new(2_000, 1_200, retry_ms), Err(TimingError::Retry { retry_ms, deadline_ms: 1_200 }));
        }
        assert!(Timing::new(2_000, 1_201, 1_000).is_ok());
    }

    #[test]
    fn errors_state_the_valid_range() {
        let text = Timing::new(2_500, 2_000, 400).unwrap_err().to_string();
        assert_eq!(text, "the lease duration is 2500 ms, but must be a whole number of seconds from 1 to 600");
        let text = Timing::new(2_000, 2_000, 400).unwrap_err().to_string();
        assert_eq!(text, "the renew deadline (2000 ms) must be shorter than the lease duration (2000 ms)");
    }
}
