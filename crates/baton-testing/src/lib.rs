//! Fixtures for tests, benchmarks and the demo: cluster snapshots, real MySQL servers, networks that can be
//! partitioned, and clients that record the outcome of every write. They are not part of the operator.
//!
//! Without the feature `testing`, the crate has only those clients, which the demo runs as `baton-writers`.

#[cfg(feature = "testing")]
pub mod api_proxy;
#[cfg(feature = "testing")]
pub mod argocd;
#[cfg(feature = "testing")]
pub mod bank;
#[cfg(feature = "testing")]
pub mod clock;
#[cfg(feature = "testing")]
pub mod conda;
#[cfg(feature = "testing")]
pub mod consul;
#[cfg(feature = "testing")]
pub mod disk;
#[cfg(feature = "testing")]
pub mod drivers;
#[cfg(feature = "testing")]
pub mod folder;
pub mod history;
#[cfg(feature = "testing")]
pub mod hook_jobs;
#[cfg(feature = "testing")]
pub mod job_runner;
#[cfg(feature = "testing")]
pub mod kubelet;
#[cfg(feature = "testing")]
pub mod kubernetes;
#[cfg(feature = "testing")]
pub mod name_server;
#[cfg(feature = "testing")]
pub mod network;
#[cfg(feature = "testing")]
mod priority;
#[cfg(feature = "testing")]
pub mod process;
#[cfg(feature = "testing")]
pub mod proxy;
#[cfg(feature = "testing")]
pub mod proxy_pods;
#[cfg(feature = "testing")]
pub mod readers;
#[cfg(feature = "testing")]
mod reservation;
#[cfg(feature = "testing")]
pub mod revisions;
#[cfg(feature = "testing")]
pub mod router;
#[cfg(feature = "testing")]
pub mod series;
#[cfg(feature = "testing")]
pub mod servers;
#[cfg(feature = "testing")]
pub mod statistics;
#[cfg(feature = "testing")]
pub mod storage;
#[cfg(feature = "testing")]
pub mod topology;
#[cfg(feature = "testing")]
pub mod trial;
#[cfg(feature = "testing")]
pub mod wait;
pub mod writers;

#[cfg(feature = "testing")]
pub use baton_client::testing as api_server;
#[cfg(feature = "testing")]
pub use baton_core::testing::{record, snapshot};
