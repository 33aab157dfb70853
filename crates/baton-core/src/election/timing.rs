//! Lease duration, renew deadline and retry period of the election.

#[cfg(any(test, feature = "testing"))]
mod testing;

/// Longest lease duration accepted in the configuration or honored in a Lease, in milliseconds. A larger value is
/// assumed to be a mistake: an abandoned Lease would block every operator replica for that long.
pub const LEASE_MS_MAX: u64 = 600_000;

/// Lease duration, renew deadline and retry period, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Timing {
    lease_ms: u64,
    deadline_ms: u64,
    retry_ms: u64,
}

impl Timing {
    /// The default election timing. A failed leader is replaced within 3.4 s.
    pub const FAST: Self = Self { lease_ms: 3_000, deadline_ms: 2_000, retry_ms: 400 };
    /// Election timing for API servers that are slow or far away.
    pub const MEDIUM: Self = Self { lease_ms: 6_000, deadline_ms: 4_000, retry_ms: 1_000 };
    /// The defaults of client-go's leader election, which most controllers use.
    pub const SLOW: Self = Self { lease_ms: 15_000, deadline_ms: 10_000, retry_ms: 2_000 };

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
