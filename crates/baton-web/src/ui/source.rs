//! The data that the web page shows, and the actions that it requests.

use std::sync::Arc;

use baton_api::v1alpha1::{MysqlCluster, MysqlFailover, MysqlRegistrationSpec, MysqlSwitchover, MysqlSwitchoverSpec};
use baton_client::render::pods::PodNames;
use baton_core::model::id::ClusterKey;
use baton_engine::cluster_state::ClusterState;
use futures::future::BoxFuture;

use super::Change;
use crate::orchestrator::{ActionResult, operations::ActionRequest};

/// Backend of the web page. It supplies the state of the clusters and executes the requested actions.
pub trait Source: Send + Sync + 'static {
    /// Returns the current state of all clusters, sorted by namespace and name.
    fn all(&self) -> BoxFuture<'_, Vec<Cluster>>;

    /// Returns the current state of one cluster, or `None` if it is unknown.
    fn one(&self, key: ClusterKey) -> BoxFuture<'_, Option<Cluster>>;

    /// Submits a dry-run switchover and waits for the results of its checks.
    fn check(&self, key: &ClusterKey, request: MysqlSwitchoverSpec) -> BoxFuture<'_, Result<MysqlSwitchover, String>>;

    /// Requests an operation, switchover or failover on a cluster and waits until it ends.
    fn ask(&self, key: &ClusterKey, request: ActionRequest) -> BoxFuture<'_, ActionResult>;

    /// Persists a pause, a maintenance or an acknowledged recovery.
    fn change(&self, key: &ClusterKey, change: Change) -> BoxFuture<'_, Result<(), String>>;
}

/// The data that the web page has about one cluster.
#[derive(Debug, Clone)]
pub struct Cluster {
    /// Namespace and name.
    pub key: ClusterKey,
    /// The `MysqlCluster` resource.
    pub object: Arc<MysqlCluster>,
    /// Failover records.
    pub records: Arc<Vec<MysqlFailover>>,
    /// `MysqlSwitchover` resources.
    pub switchovers: Arc<Vec<MysqlSwitchover>>,
    /// Spec of the cluster's `MysqlRegistration`, including its audit entries.
    pub registered: Arc<MysqlRegistrationSpec>,
    /// Cached cluster state, or `None` if this operator replica is not probing the cluster.
    pub picture: Option<Arc<ClusterState>>,
}

impl Cluster {
    pub(super) fn pod_names(&self) -> PodNames {
        self.picture
            .as_ref()
            .map(|picture| PodNames::from_cache(&picture.policy, &picture.snapshot))
            .unwrap_or_default()
            .with_instances(&self.object)
    }
}
