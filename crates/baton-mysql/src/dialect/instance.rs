//! The SQL of the instance manager, backup Jobs and the archiver. All but the archiver's needs MySQL 8.0.27 or later.

pub mod accounts;
pub mod archive;
pub mod clone;
pub mod metrics;
pub mod offline;
pub mod privileges;
pub mod server;
pub mod standby;
pub mod tables;
pub mod variables;
