//! `baton proxy`: a MySQL proxy that keeps client connections through a change of primary.
//!
//! Each client connection has one server connection. When the primary changes, a connection that is outside a transaction
//! logs in to the new primary and gets its state back. Any other connection is closed. No statement is ever sent twice.
//!
//! | Module | Work | I/O |
//! | --- | --- | --- |
//! | `protocol` | packets | no |
//! | `scan` | the effects of SQL text | no |
//! | `session` | the state of a session, and the SQL that reads and restores it | no |
//! | `decide` | what a connection does next | no |
//! | [`control`], `plan`, `registry` | the operator's instruction, and the report | no |
//! | `pace` | the order and the rate of logins | timers |
//! | `channel`, `upstream` | sockets | yes |
//! | `connection` | the task of one client | yes |
//!
//! This crate is a part of the `baton` program, and has no stable interface.
#![deny(clippy::indexing_slicing)]

mod channel;
mod connection;
pub mod control;
mod decide;
mod pace;
mod plan;
mod protocol;
mod proxy;
mod registry;
mod scan;
mod session;
#[cfg(feature = "testing")]
pub mod testing;
mod upstream;

pub use proxy::{Peers, Proxy};
