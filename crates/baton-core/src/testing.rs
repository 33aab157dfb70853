//! Builders of snapshots and records for tests.

pub mod record;
pub mod snapshot;
