//! Tests of the root package that need no server and no root: `make test-fast`.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing, reason = "a test")]
#![allow(missing_docs, unreachable_pub, reason = "a test")]

mod architecture;
mod documented;
mod examples;
mod golden;
mod import;
mod program;
mod released;
#[path = "../support/rules.rs"]
mod schema;
