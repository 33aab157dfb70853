//! The Kubernetes side of recoveries: `MysqlFailover` records, switchover and operation requests, failover Jobs, and
//! the reporting and garbage collection of all of these.

pub(crate) mod evictions;
pub mod finalizers;
pub mod garbage_collection;
pub(super) mod history;
pub(crate) mod jobs;
pub mod operations;
pub(crate) mod orphans;
pub mod records;
pub(crate) mod reporter;
pub mod retention;
pub mod switchovers;

pub use super::shared::traces;
