//! Tests of the planner against a deterministic model of its surroundings, which checks the invariants on every plan.

mod controller;
mod engine;
mod invariants;
mod nodes;
mod random;
mod scenarios;
mod standby;
mod world;
