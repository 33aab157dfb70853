//! The Kubernetes side of recoveries: `MysqlFailover` records, switchover and operation requests, failover Jobs, and
//! the reporting and garbage collection of all of these.

pub(crate) mod evictions;
pub(crate) mod finalizers;
pub mod garbage_collection;
pub(super) mod history;
pub(crate) mod jobs;
pub(crate) mod operations;
pub(crate) mod orphans;
pub mod records;
pub(crate) mod reporter;
pub(crate) mod retention;
pub(crate) mod switchovers;
