//! The programs that run in Jobs and Deployments: failovers, waiting Jobs, the archiver and the proxy. `cli::hook` runs
//! the built-in hooks, `baton-backup` the exports, and `baton-instance` the backups.

pub(crate) mod archive;
pub(crate) mod failover;
pub(crate) mod proxy;
pub(crate) mod waiting;
