//! Baton keeps MySQL replication clusters available from within Kubernetes.
//!
//! `docs/architecture.md` describes the crates and modules.

#[doc(inline)]
pub use {baton_api as api, baton_backup as backup, baton_core as core, baton_engine as engine, baton_mysql as mysql};

pub mod cli;
mod compat;
pub mod controllers;
pub mod http;
pub mod http_client;
pub mod import;
pub mod jobs;
pub mod k8s;
pub mod operator;
mod password_hash;
pub mod plugin;
pub mod render;
mod sql_script;
pub mod telemetry;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
/// The demo's MySQL clients, without the other test fixtures.
#[cfg(all(feature = "writers", not(any(test, feature = "testing"))))]
pub mod testing {
    pub mod history;
    pub mod writers;
}

#[doc(hidden)]
pub use compat::*;
