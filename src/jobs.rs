//! The programs that run in Job pods: failovers and exports. `cli::hook` runs the built-in hooks.

pub mod export;
pub mod failover;
