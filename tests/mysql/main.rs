//! Tests of the MySQL adapter against real servers of each release series: probes, actions and failure classification.
#![allow(clippy::print_stdout, reason = "the tests print timings")]
#![allow(missing_docs, clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)]

mod account;
mod actions;
mod admin;
mod backlog;
mod backup;
mod checkup;
mod clone;
mod cluster_task;
mod contract;
mod deadlines;
mod discovery;
#[path = "../support/account.rs"]
mod documented;
mod epochs;
mod export;
mod export_s3;
mod failures;
mod fixtures;
mod grants;
mod hung;
mod import;
mod installations;
mod instance;
mod last_commits;
mod limits;
mod long_binlog;
mod network;
mod operations;
mod own_transactions;
mod probes;
mod promotion;
mod relocation;
mod repair;
mod repoint;
mod semi_sync;
mod setup;
mod source_test;
mod stall;
