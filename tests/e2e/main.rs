//! Baton as its users run it: installed by its chart into a Kubernetes with a real node, two replicas in
//! pods, serving MySQL servers that are pods too. `dev/test.sh e2e` starts that node and runs the tests.
//!
//! The tests share one node and one installation, and run one at a time. Each leaves a healthy cluster behind.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs, unreachable_pub)]

mod api;
mod evicted;
mod failover;
mod hooks;
mod installation;
mod place;
mod released;
mod replicas;
