//! The programs that run in Jobs and in the archiver's pod: failovers, exports and the archiver. `cli::hook` runs the
//! built-in hooks, and `baton-instance` the backups.

pub(crate) mod archive;
pub mod failover;
pub(crate) mod proxy;
pub(crate) mod waiting;

#[doc(inline)]
pub use baton_backup::export;
