//! Messages from the controller to the supervisors, one for each change to a cluster.

use std::{collections::BTreeMap, sync::Arc};

use tokio::sync::mpsc;

pub use crate::controllers::model::resources::Refusal;
use crate::{
    controllers::model::desired::Desired,
    core::model::id::ClusterKey,
    v1alpha1::{MysqlFailover, MysqlOperation, MysqlSwitchover},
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
    /// A new result of the reconciliation.
    Spec(InForce),
    /// All `MysqlFailover` records of the cluster. Sent whenever one of them changes.
    Records(Vec<MysqlFailover>),
    /// All `MysqlSwitchover` objects of the cluster. Sent whenever one of them changes.
    Switchovers(Vec<MysqlSwitchover>),
    /// All `MysqlOperation` objects of the cluster. Sent whenever one of them changes.
    Operations(Vec<MysqlOperation>),
    /// The `MysqlCluster` was deleted.
    Gone,
}

/// The result of reconciling a `MysqlCluster`.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct InForce {
    /// The last valid version, without what a later, rejected one turns off. With `None`, the engine must not run.
    pub desired: Option<Arc<Desired>>,
    /// The reason why the current version is rejected.
    pub refusal: Option<Refusal>,
}

impl ClusterChange {
    pub(super) async fn send(self, changes: &mpsc::Sender<Self>) {
        if changes.send(self).await.is_err() {
            tracing::debug!("dropping a cluster change because the supervisors have stopped");
        }
    }

    pub(super) async fn send_all<T>(all: BTreeMap<ClusterKey, T>, what: fn(T) -> Change, changes: &mpsc::Sender<Self>) {
        for (key, value) in all {
            Self { key, what: what(value) }.send(changes).await;
        }
    }
}
