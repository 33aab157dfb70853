//! The released signatures of [`crate::http::ui`].

use std::sync::Arc;

use futures::{FutureExt, future::BoxFuture};
use tokio_util::sync::CancellationToken;

use super::convert;
use crate::{
    api::{MysqlCluster, MysqlFailover, MysqlRegistrationSpec, MysqlSwitchover, MysqlSwitchoverSpec},
    core::model::id::ClusterKey,
    engine::cluster_state::ClusterState,
    http::{
        orchestrator::{ActionResult, Clusters, health::Node, operations::ActionRequest},
        ui::{Change, pages, source},
    },
};

/// Backend of the web page. It supplies the state of the clusters and executes the requested actions.
pub trait Source: Send + Sync + 'static {
    /// Returns the current state of all clusters, sorted by namespace and name.
    fn all(&self) -> BoxFuture<'_, Vec<Cluster>>;

    /// Returns the current state of one cluster, or `None` if it is unknown.
    fn one(&self, key: ClusterKey) -> BoxFuture<'_, Option<Cluster>>;

    /// Returns the identity and leadership state of this operator replica.
    fn node(&self) -> Node;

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

fn complete(Cluster { key, object, records, switchovers, registered, picture }: Cluster) -> source::Cluster {
    source::Cluster { key, object: Arc::new(convert(&*object)), records, switchovers, registered, picture }
}

impl<T: Source> source::Source for T {
    fn all(&self) -> BoxFuture<'_, Vec<source::Cluster>> {
        Source::all(self).map(|all| all.into_iter().map(complete).collect()).boxed()
    }

    fn one(&self, key: ClusterKey) -> BoxFuture<'_, Option<source::Cluster>> {
        Source::one(self, key).map(|found| found.map(complete)).boxed()
    }

    fn node(&self) -> Node {
        Source::node(self)
    }

    fn check(&self, key: &ClusterKey, request: MysqlSwitchoverSpec) -> BoxFuture<'_, Result<MysqlSwitchover, String>> {
        Source::check(self, key, request)
    }

    fn ask(&self, key: &ClusterKey, request: ActionRequest) -> BoxFuture<'_, ActionResult> {
        Source::ask(self, key, request)
    }

    fn change(&self, key: &ClusterKey, change: Change) -> BoxFuture<'_, Result<(), String>> {
        Source::change(self, key, change)
    }
}

/// Returns the routes of the web page. Its live updates end with `stop`.
pub fn router<W: Source + Clusters>(shared: Arc<W>, stop: CancellationToken) -> axum::Router {
    pages(shared, stop)
}
