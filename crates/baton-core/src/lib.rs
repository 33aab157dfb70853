//! Baton's decision logic: pure functions from observed state to planned actions.
//!
//! This crate has no clock, no network access, and no knowledge of Kubernetes or the MySQL protocol. Time is passed in
//! as [`time::Mono`], identifiers are passed as arguments, and all maps are ordered. The same input therefore always
//! gives the same decision, so every decision can be tested, replayed and explained.
#![deny(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing
)]

pub mod analysis;
pub mod candidate;
pub mod claim;
mod compat;
pub mod death;
pub mod discovery;
pub mod durability;
pub mod election;
pub mod fleet;
pub mod gtid;
pub mod hook;
pub mod housekeeping;
pub mod id;
pub mod keys;
pub mod live;
pub mod membership;
pub mod network;
pub mod observation;
pub mod operation;
pub mod pods;
pub mod policy;
#[doc(hidden)]
pub mod printable;
pub mod prognosis;
pub mod quarantine;
pub mod query;
pub mod readers;
pub mod readiness;
pub mod reason;
pub mod rebuild;
pub mod recovery;
#[doc(hidden)]
pub mod redact;
pub mod relocation;
pub mod reopen;
pub mod repair;
pub mod request;
pub mod rules;
pub mod semi_sync;
pub mod snapshot;
pub mod status;
pub mod step;
pub mod switchover;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod throttle;
pub mod time;
pub mod topology;
pub mod version;
#[doc(hidden)]
pub mod warnings;
mod wording;
