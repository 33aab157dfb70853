//! The MySQL shell: sessions with deadlines, looks, and the SQL behind every action.
//!
//! Everything a server says is data; everything Baton says to a server is made in [`dialect`].

pub mod account;
pub mod binlog;
pub mod canary;
pub mod checkup;
pub mod clone;
mod definition;
pub mod dialect;
pub mod epochs;
pub mod error;
mod events;
pub mod execute;
pub mod login;
pub mod look;
pub mod options;
mod passwords;
pub mod rights;
mod rows;
pub mod session;
pub mod statement;
mod stopped;
pub mod survey;
pub mod watch;
