//! The `MysqlCluster` controller. Steps that call the API server (reading references, writing the status) are in
//! separate files from the pure steps (validation, rendering the status).

pub mod change;
pub mod claims;
mod defaults;
pub mod dereference;
pub(crate) mod failpoint;
mod grouped;
pub(crate) mod inputs;
pub(crate) mod leadership;
pub mod mysql_cluster;
pub mod once;
pub(crate) mod ports;
mod previous_account;
pub mod reconcile;
pub mod registration;
mod secret_cache;
pub mod status;
pub mod status_writer;
pub(crate) mod supervisor;
pub(crate) mod supervisors;
pub(crate) mod validation;

pub use super::shared::ownership;
