//! The operator as a process of its own, with a real API server and real MySQL servers: what people get
//! wrong, what they force, and what they see of it. A healthy cluster beside each case stays healthy.
//!
//! `dev/kubernetes/up.sh --control-plane`, then
//! `dev/kubernetes/enter.sh cargo test --features testing --test input`.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing, reason = "a test")]
#![allow(missing_docs, unreachable_pub, clippy::print_stdout, reason = "a test; how long things took is printed")]

#[path = "input/anew.rs"]
mod anew;
#[path = "input/asked.rs"]
mod asked;
#[path = "input/bad.rs"]
mod bad;
#[path = "input/client.rs"]
mod client;
#[path = "input/durable.rs"]
mod durable;
#[path = "input/evicted.rs"]
mod evicted;
#[path = "input/examples.rs"]
mod examples;
#[path = "input/finalizers.rs"]
mod finalizers;
#[path = "input/fleet.rs"]
mod fleet;
#[path = "input/forced.rs"]
mod forced;
#[path = "input/foretold.rs"]
mod foretold;
#[path = "input/gitops.rs"]
mod gitops;
#[path = "input/hooks.rs"]
mod hooks;
#[path = "input/installations.rs"]
mod installations;
#[path = "input/jobs.rs"]
mod jobs;
#[path = "input/limits.rs"]
mod limits;
#[path = "input/operated.rs"]
mod operated;
#[path = "input/ownership.rs"]
mod ownership;
#[path = "input/page.rs"]
mod page;
#[path = "input/planned.rs"]
mod planned;
#[path = "input/platform.rs"]
mod platform;
#[path = "input/quarantine.rs"]
mod quarantine;
#[path = "input/rebuild.rs"]
mod rebuild;
#[path = "input/replication.rs"]
mod replication;
#[path = "input/restarted.rs"]
mod restarted;
#[path = "input/routed.rs"]
mod routed;
#[path = "input/scene.rs"]
mod scene;
#[path = "input/tenancy.rs"]
mod tenancy;
#[path = "input/unmade.rs"]
mod unmade;
