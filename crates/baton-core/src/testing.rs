//! Builders of cluster snapshots and recovery records for tests.

pub mod record;
pub mod snapshot;
