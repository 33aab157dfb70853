//! The `MysqlCluster` controller. Start at [`reconcile`].
//!
//! ```text
//! watches -> reconcile -> supervisors -> supervisor -> engine -> status -> status_writer
//! ```
//!
//! [`validation`] converts the spec to the engine's desired state, and [`ports`] is the engine's way to MySQL and Kubernetes.

pub mod change;
pub(crate) mod claims;
mod defaults;
pub(crate) mod dereference;
pub(crate) mod failpoint;
mod grouped;
pub(crate) mod inputs;
pub(crate) mod leadership;
pub(crate) mod once;
mod pods;
pub(crate) mod ports;
mod previous_account;
mod reconcile;
mod registration;
mod secrets;
pub mod status;
pub mod status_writer;
pub(crate) mod supervisor;
pub(crate) mod supervisors;
#[cfg(test)]
mod tests;
pub(crate) mod validation;
mod watches;

pub use self::watches::ClusterController;
