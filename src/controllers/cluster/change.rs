//! Messages from the controller to the engine, one for each change to a cluster.

use crate::{
    controllers::cluster::validation::Desired,
    core::model::id::ClusterKey,
    v1alpha1::{MysqlFailover, MysqlOperation, MysqlSwitchover},
};

pub use crate::controllers::model::resources::Refusal;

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
