//! `spec.repair`: automatic repair of replication problems that need no failover.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Settings for automatic repair.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct Repair {
    /// Report (default): Baton only reports replica problems. Repair: Baton starts replication threads that stopped
    /// without an error or after a connection failure, and sets super_read_only on writable replicas. It also moves a
    /// replica to the primary if its source does not receive the primary's writes and its GTID set allows the move.
    /// Servers under maintenance are skipped. Instances are always repaired.
    #[serde(default)]
    pub replicas: RepairMode,
}

/// Whether Baton repairs a problem or only reports it.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum RepairMode {
    /// Baton only reports the problem.
    #[default]
    Report,
    /// Baton repairs the problem.
    Repair,
}
