//! Baton as its users run it: installed by its chart into a Kubernetes with a real node, two replicas in
//! pods, serving MySQL servers that are pods too. Needs that node and the images: `dev/test-node.sh`.
//!
//! The tests share one node and one installation and take turns; each leaves a healthy cluster behind,
//! so any of them runs alone: `dev/test-node.sh NAME`.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs, unreachable_pub)]

mod api;
mod evicted;
mod failover;
mod hooks;
mod installation;
mod place;
mod replicas;
