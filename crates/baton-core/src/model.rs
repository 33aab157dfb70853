//! The data that decisions are made from: identifiers, GTID sets, probe results, the snapshot of a cluster, its spec,
//! and the actions that can be executed on a server.
//!
//! This module uses no other group of the core, only `rules` and `wording`. A type that several groups share belongs here.

pub mod action;
pub mod durability;
pub mod gtid;
pub mod hook;
pub mod id;
pub mod membership;
pub mod network;
pub mod observation;
pub mod pods;
pub mod policy;
pub mod protection;
pub mod quarantine;
pub mod query;
pub mod snapshot;
pub mod standby;
pub mod time;
pub mod topology;
pub mod version;
