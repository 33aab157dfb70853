//! The statements for instances and backups. All but those of the archiver need MySQL 8.0.27 or later.

pub mod accounts;
pub mod archive;
pub mod clone;
pub mod metrics;
pub mod offline;
pub mod privileges;
pub mod server;
pub mod tables;
pub mod variables;
