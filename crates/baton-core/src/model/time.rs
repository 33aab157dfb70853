//! Monotonic time for the decision logic.
//!
//! Wall clocks can jump, so every duration that a decision depends on is the difference of two [`Mono`] values from one
//! process. The adapters read the clock, and the core only subtracts.

use serde::{Deserialize, Serialize};

/// A point on the process' monotonic clock, in milliseconds since an arbitrary start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct Mono(pub u64);

impl Mono {
    /// Returns the milliseconds from `earlier` to `self`, or 0 if `earlier` is later.
    pub fn since_ms(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }

    /// Returns the time `ms` milliseconds later.
    pub fn plus_ms(self, ms: u64) -> Self {
        Self(self.0.saturating_add(ms))
    }
}
