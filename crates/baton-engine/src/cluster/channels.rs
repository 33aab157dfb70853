//! Input and output channels of a cluster's task.

use std::sync::Arc;

use tokio::sync::{mpsc, watch};

use crate::{
    cluster_state::{ClusterState, StateRequest},
    facts::{Desired, History},
    probe_schedule::ClusterProbeSchedule,
};
use baton_core::{
    model::{id::ServerAddr, observation::ProbeResult},
    report::status::ClusterView,
};

/// Input channels of a cluster's task.
#[derive(Debug)]
pub struct Inputs {
    /// Bounded queue of probe results.
    pub probe_results: mpsc::Receiver<(ServerAddr, ProbeResult)>,
    /// The spec and persisted status of the cluster.
    pub desired: watch::Receiver<Desired>,
    /// The cluster's MysqlFailover records, and the user requests that are still open.
    pub history: watch::Receiver<History>,
    /// Requests for a copy of the cluster state.
    pub state_requests: mpsc::Receiver<StateRequest>,
}

/// Output channels of a cluster's task.
#[derive(Debug)]
pub struct Outputs {
    /// The cluster's status as shown to users.
    pub view: watch::Sender<Option<ClusterView>>,
    /// The probe schedule for the cluster's servers.
    pub watching: watch::Sender<ClusterProbeSchedule>,
    /// The cluster state at the last reconcile pass. It is published immediately after a change, and otherwise every
    /// one or two seconds. No copy is made while the channel has no receiver.
    pub picture: watch::Sender<Option<Arc<ClusterState>>>,
}
