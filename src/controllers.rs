//! The operator's control loops, one module per feature. They connect Kubernetes resources to the engine. None of them
//! decides which server is promoted.

pub(crate) mod backups;
pub mod cluster;
pub(crate) mod control;
mod control_loop;
pub mod failover;
pub mod fleet;
pub(crate) mod hooks;
pub(crate) mod instances;
pub(crate) mod model;
pub(crate) mod optional_kinds;
pub(crate) mod proxy;
pub mod quarantine;
pub mod routing;
pub(crate) mod shared;
pub(crate) mod tasks;
mod unreadable;
pub(crate) mod users;
pub(crate) mod waiting;
