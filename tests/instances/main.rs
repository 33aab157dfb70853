//! Tests of the servers that Baton runs, on real pods and volumes. `dev/test.sh instances` starts a node, installs the
//! operator and runs them. The gate runs only `essentials`.
//!
//! Each test has its own namespace and cluster. Starting a cluster is expensive, so a test is a chain of cases.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout, missing_docs, unreachable_pub)]

mod access;
mod adoption;
mod applications;
mod backups;
mod bad_input;
mod benchmark;
mod crashes;
mod data_loss;
mod essentials;
mod everyday;
mod fixture;
mod lifecycle;
mod loading;
mod long_clone;
mod monitoring;
mod nodes;
mod operator;
mod proxy;
mod released;
mod replacement;
mod scaling;
mod smoke;
mod sql_changes;
mod standby;
mod storage;
mod throughput;
mod updates;
mod upgrades;
