//! Decisions about the servers that Baton runs: which pods and PersistentVolumeClaims exist, and when each is created,
//! updated or removed. Nothing here chooses a primary or changes replication. The failover engine does that, as for any
//! other server.

pub mod cause;
pub mod exposure;
pub mod nodes;
pub mod plan;
pub mod protocol;
pub mod rewind;
pub mod role;
pub mod settings;
pub mod state;
pub mod upgrade;
