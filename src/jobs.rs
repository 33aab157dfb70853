//! The programs that run in other pods than the operator's: failovers, exports and the instance manager. `cli::hook`
//! runs the built-in hooks.

pub mod export;
pub mod failover;
pub(crate) mod instance;
