//! Handling of servers with errant transactions: exports the transactions, and rebuilds the server from a clone.

pub mod export_job;
pub(crate) mod exports;
pub(crate) mod rebuild;
