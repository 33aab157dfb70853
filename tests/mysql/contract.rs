//! The simulated server against real ones: the same scripts of actions, writes, crashes and freezes are
//! played on both, and what is answered and seen is compared line by line. What the simulation proves rests
//! on this (docs/safety.md, "How it is shown"; the rules M1-M10 are what was measured on 9.7.4).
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
