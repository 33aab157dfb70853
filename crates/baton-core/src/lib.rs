//! Baton's decision logic: pure functions from observed state to planned actions.
//!
//! This crate has no clock, no network access, and no knowledge of Kubernetes or the MySQL protocol. Time is passed in
//! as [`model::time::Mono`], identifiers are passed as arguments, and all maps are ordered. The same input therefore
//! always gives the same decision, so every decision can be tested, replayed and explained.
#![deny(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing
)]

pub mod diagnose;
pub mod election;
pub mod failover;
pub mod fleet;
pub mod instances;
pub mod maintain;
pub mod model;
pub mod report;
pub mod rules;
pub mod shards;
pub mod standby;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod wording;
