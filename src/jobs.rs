//! The programs that run in other pods than the operator's: failovers, exports, the archiver, and the instance manager
//! with its backups and restores. `cli::hook` runs the built-in hooks.

pub(crate) mod archive;
mod assignments;
pub mod export;
pub mod failover;
pub(crate) mod instance;
mod listener;
