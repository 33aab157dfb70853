//! Messages from the controller to the engine, one for each change to a cluster.

use super::{status::Problem, validate::Desired};
use crate::{
    api::{MysqlFailover, MysqlOperation, MysqlSwitchover, mysql_registration::AuditEntry},
    core::model::id::ClusterKey,
};

/// A change to one cluster.
#[derive(Debug)]
pub struct ClusterChange {
    /// Namespace and name of the cluster.
    pub key: ClusterKey,
    /// Content of the change.
    pub what: Change,
}

/// Content of a change to a cluster.
#[derive(Debug)]
pub enum Change {
    /// New desired state for the engine.
    Desired(Box<Desired>),
    /// The current version of the `MysqlCluster` is rejected, and its status must report the reason. The previous
    /// desired state, if any, stays in force unless the refusal sets `stop`.
    Invalid(Refusal),
    /// All `MysqlFailover` records of the cluster. Sent whenever one of them changes.
    Records(Vec<MysqlFailover>),
    /// All `MysqlSwitchover` objects of the cluster. Sent whenever one of them changes.
    Switchovers(Vec<MysqlSwitchover>),
    /// All `MysqlOperation` objects of the cluster. Sent whenever one of them changes.
    Operations(Vec<MysqlOperation>),
    /// The `MysqlCluster` was deleted.
    Gone,
}

/// Rejection of one version of a `MysqlCluster`.
#[derive(Debug, Clone, PartialEq)]
pub struct Refusal {
    /// The rejected `metadata.generation`.
    pub generation: Option<i64>,
    /// Display name of the cluster.
    pub cluster_name: String,
    /// Reason for the rejection.
    pub problem: Problem,
    /// Whether the previous desired state must be dropped too. True if another `MysqlCluster` owns the cluster name, a
    /// server or a route.
    pub stop: bool,
    /// Audit entries from the cluster's `MysqlRegistration`. The audit trail includes them even while the cluster is
    /// rejected.
    pub changes: Vec<AuditEntry>,
}
