//! The settings for routing reads.

use serde::{Deserialize, Serialize};

/// Settings for choosing the replicas that serve reads.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Reading {
    /// Lag above which a replica serves no reads, in seconds. `None` allows any lag. Delayed replicas never serve
    /// reads.
    pub max_lag_s: Option<f64>,
    /// Minimum number of read replicas to keep, regardless of their lag.
    pub min: usize,
    /// Whether the primary serves reads while no replica does.
    #[serde(default)]
    pub uses_primary: bool,
}

impl Default for Reading {
    fn default() -> Self {
        Self { max_lag_s: Some(60.0), min: 0, uses_primary: true }
    }
}
