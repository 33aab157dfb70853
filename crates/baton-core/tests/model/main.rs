//! Model checking: exhaustive searches over every order of events in small models, running the production state
//! machines.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::print_stdout,
    missing_docs,
    unreachable_pub,
    dead_code,
    reason = "a test"
)]

mod election;
mod protection;
mod recovery;
