//! The `MysqlCluster` controller. Steps that call the API server (reading references, writing the status) are in
//! separate files from the pure steps (validation, rendering the status).

pub mod change;
pub mod claims;
pub mod dereference;
pub mod finalizers;
mod grouped;
pub mod mysql_cluster;
pub mod once;
pub mod ownership;
mod previous_account;
pub mod reconcile;
pub(crate) mod route_claims;
pub mod show;
pub mod status;
pub mod validate;
mod watches;
