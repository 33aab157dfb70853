//! End-to-end tests. The Helm chart installs two operator replicas into a Kubernetes cluster with a real node, and the
//! MySQL servers also run as pods. `dev/test.sh e2e` starts the node and runs the tests.
//!
//! The tests share one node and one installation and run one at a time. Each test must leave the MySQL cluster healthy.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs, unreachable_pub)]

mod api;
mod environment;
mod evicted;
mod failover;
mod hooks;
mod installation;
mod released;
mod replicas;
