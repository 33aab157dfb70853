//! Contract tests that compare the simulated server with real ones. The same scripts of actions, writes, crashes and
//! freezes run on both, and the results are compared line by line.
//!
//! The simulation's results are only valid if the two agree (see `docs/testing.md`). M1 to M10 are behaviors that were
//! measured on MySQL 9.7.4 (`docs/mysql-behavior.md`).
#![allow(
    missing_docs,
    unreachable_pub,
    dead_code,
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::print_stdout
)]

mod real;
mod script;
mod scripts;
mod simulated;
#[path = "../../crates/baton-engine/tests/simulation/world.rs"]
mod world;
