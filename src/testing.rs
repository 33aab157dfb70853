//! Fixtures for tests, benchmarks and the demo: cluster snapshots, real MySQL servers, networks that can be
//! partitioned, and clients that record the outcome of every write. Compiled only for unit tests and with the `testing`
//! feature, not into a release of the operator.
pub mod api_proxy;
pub mod argocd;
pub mod bank;
pub mod clock;
pub mod conda;
pub mod consul;
pub mod disk;
pub mod drivers;
pub mod folder;
pub mod history;
pub mod hook_jobs;
pub mod job_runner;
pub mod kubelet;
pub mod kubernetes;
pub mod name_server;
pub mod network;
mod priority;
pub mod process;
pub mod proxy;
pub mod proxy_pods;
pub mod readers;
mod reservation;
pub mod revisions;
pub mod router;
pub mod series;
pub mod servers;

pub mod statistics;
pub mod storage;
pub mod topology;
pub mod trial;
pub mod wait;
pub mod writers;

pub use baton_client::testing as api_server;
pub use baton_core::testing::{record, snapshot};
