//! Findings about a cluster: its problems, its members, its errant transactions and its readable replicas.

pub mod analysis;
pub mod discovery;
pub mod quarantine;
pub mod readers;
