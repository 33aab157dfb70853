//! Replacement of a primary: automatic and forced failover, switchover, and making a read-only primary writable again.
//!
//! One state machine executes all of them. Start reading at [`recovery::machine`].

pub mod candidate;
pub mod cooldown;
pub mod executor_lease;
pub mod guided;
pub mod hook;
pub mod recovery;
pub mod reopen;
pub mod request;
pub mod seen;
pub mod switchover;
