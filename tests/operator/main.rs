//! Tests the operator as a separate process with a real API server and real MySQL servers. Covers configuration
//! mistakes, user requests and what the operator reports about them. A faulty cluster must not affect a healthy one.
//!
//! Run `dev/kubernetes/up.sh --control-plane`, then
//! `dev/kubernetes/enter.sh cargo test --features testing --test operator`.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing, reason = "a test")]
#![allow(missing_docs, unreachable_pub, clippy::print_stdout, reason = "a test; how long things took is printed")]

mod administration;
mod api;
mod bind;
mod client;
mod defaults;
mod dns_hook;
mod evicted;
mod examples;
mod finalizers;
mod fixture;
mod fleet;
mod forced;
mod gitops;
mod hook_creation;
mod hooks;
mod installations;
mod jobs;
mod krew;
mod limits;
mod load_balancer;
mod misconfigured;
mod orchestrator;
mod ownership;
mod page;
mod planned;
mod platform;
mod prediction;
mod proxy;
mod quarantine;
mod rebuild;
mod recover;
mod recreated;
mod released;
mod replication;
mod restarted;
mod routed;
mod runbook;
mod semi_sync;
mod shards;
mod tenancy;
mod users;
