//! The data that decisions are made from: identifiers, GTID sets, probe results, the snapshot of a cluster, its spec,
//! and the actions that can be executed on a server.

pub mod action;
pub mod durability;
pub mod gtid;
pub mod id;
pub mod membership;
pub mod network;
pub mod observation;
pub mod pods;
pub mod policy;
pub mod protection;
pub mod query;
pub mod snapshot;
pub mod time;
pub mod topology;
pub mod version;
