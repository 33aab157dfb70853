//! Registry of the running cluster tasks, through which other parts of the operator read a cluster's current state.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use tokio::{
    sync::{mpsc, oneshot, watch},
    time::timeout,
};

use super::remote::Remote;
use crate::{
    controllers::model::resources::ClusterResources,
    core::{
        model::{gtid::GtidSet, id::ClusterKey, time::Mono},
        report::status::ClusterView,
    },
    engine::cluster_state::{ClusterState, StateRequest},
};

/// Timeout for a response from a cluster's task.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);
/// Maximum age of a cached cluster state in a list, in milliseconds.
pub(crate) const CACHE_AGE_MAX_MS: u64 = 5000;

/// Handle for querying the task of one cluster.
#[derive(Debug, Clone)]
pub(crate) struct ClusterHandle {
    /// Current view of the cluster. The channel closes when the cluster's task ends.
    pub(crate) view: watch::Receiver<Option<ClusterView>>,
    queries: mpsc::Sender<StateRequest>,
    pub(crate) resources: watch::Receiver<ClusterResources>,
    /// Cluster state that the cluster's task published after its latest reconcile pass.
    pub(crate) published: watch::Receiver<Option<Arc<ClusterState>>>,
    /// Set if other operator replicas monitor the cluster. `view` and `published` then stay empty.
    remote: Option<Arc<Remote>>,
}

/// Registry of the handles of all clusters.
#[derive(Debug, Clone, Default)]
pub(crate) struct ClusterRegistry {
    handles: Arc<Mutex<BTreeMap<ClusterKey, ClusterHandle>>>,
    /// Clusters that this process has rejected and does not manage, with their last known resources.
    pub(crate) refused: Arc<Mutex<BTreeMap<ClusterKey, ClusterResources>>>,
    /// The transactions that the archive of each cluster no longer needs from its servers.
    archived: Arc<Mutex<BTreeMap<ClusterKey, GtidSet>>>,
}

impl ClusterRegistry {
    pub(crate) fn handles(&self) -> BTreeMap<ClusterKey, ClusterHandle> {
        self.handles.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Registers the handle of a cluster, and removes the handles of tasks that have ended.
    pub(crate) fn open(&self, key: &ClusterKey, handle: ClusterHandle) {
        let mut handles = self.handles.lock().unwrap_or_else(PoisonError::into_inner);
        handles.retain(|_, handle| handle.view.has_changed().is_ok());
        handles.insert(key.clone(), handle);
    }

    /// Removes a cluster's handle, so that the HTTP API no longer lists it as managed.
    pub(crate) fn close(&self, key: &ClusterKey) {
        self.handles.lock().unwrap_or_else(PoisonError::into_inner).remove(key);
    }

    /// Returns the handle of a cluster, or `None` if the cluster is not managed.
    pub(crate) fn handle(&self, key: &ClusterKey) -> Option<ClusterHandle> {
        let handles = self.handles.lock().unwrap_or_else(PoisonError::into_inner);
        handles.get(key).filter(|handle| handle.view.has_changed().is_ok()).cloned()
    }

    /// Marks a cluster as rejected, so that the HTTP API's cluster lists count as complete without it, and stores its
    /// last known resources. `None` removes the mark.
    pub(crate) fn refuse(&self, key: &ClusterKey, refused: Option<ClusterResources>) {
        let mut all = self.refused.lock().unwrap_or_else(PoisonError::into_inner);
        match refused {
            Some(resources) => drop(all.insert(key.clone(), resources)),
            None => drop(all.remove(key)),
        }
    }

    pub(crate) fn refused(&self, key: &ClusterKey) -> Option<ClusterResources> {
        self.refused.lock().unwrap_or_else(PoisonError::into_inner).get(key).cloned()
    }

    /// Returns the last known resources of a cluster, whether it is managed or rejected.
    pub(crate) fn resources(&self, key: &ClusterKey) -> ClusterResources {
        let managed = self.handle(key).map(|handle| handle.resources.borrow().clone());
        managed.or_else(|| self.refused(key)).unwrap_or_default()
    }

    /// Returns the transactions that a cluster's archiver has reported as archived. Empty if it has reported none.
    pub(crate) fn archived(&self, key: &ClusterKey) -> GtidSet {
        self.archived.lock().unwrap_or_else(PoisonError::into_inner).get(key).cloned().unwrap_or_default()
    }

    /// Stores the last report of a cluster's archiver. `None` removes it.
    pub(crate) fn set_archived(&self, key: &ClusterKey, archived: Option<GtidSet>) {
        let mut all = self.archived.lock().unwrap_or_else(PoisonError::into_inner);
        all.remove(key);
        all.extend(archived.map(|gtids| (key.clone(), gtids)));
    }

    /// Returns the clusters in which a failover or switchover is running.
    pub(crate) fn recovering(&self) -> Vec<ClusterKey> {
        let handles = self.handles.lock().unwrap_or_else(PoisonError::into_inner);
        let runs = |handle: &ClusterHandle| handle.view.borrow().as_ref().is_some_and(|view| view.recovering.is_some());
        handles.iter().filter(|(_, handle)| runs(handle)).map(|(key, _)| key.clone()).collect()
    }

    /// Returns the current view of a cluster, or `None` if the cluster is not managed or has no view yet.
    pub(crate) fn view(&self, key: &ClusterKey) -> Option<ClusterView> {
        self.handle(key)?.view.borrow().clone()
    }
}

impl ClusterHandle {
    /// Creates a handle without a cached state, so that every read queries the task.
    pub(crate) fn new(
        view: watch::Receiver<Option<ClusterView>>,
        queries: mpsc::Sender<StateRequest>,
        resources: watch::Receiver<ClusterResources>,
    ) -> Self {
        Self { view, queries, resources, published: watch::channel(None).1, remote: None }
    }

    /// Adds the channel on which the cluster's task publishes the cluster state.
    pub(crate) fn publishing(self, published: watch::Receiver<Option<Arc<ClusterState>>>) -> Self {
        Self { published, ..self }
    }

    /// Makes the handle fetch the cluster state from other operator replicas.
    pub(crate) fn with_remote(self, remote: Remote) -> Self {
        Self { remote: Some(Arc::new(remote)), ..self }
    }

    /// Checks whether the cluster state comes from another process. Its times are then on that process's clock.
    pub(crate) fn is_remote(&self) -> bool {
        self.remote.is_some()
    }

    /// Requests the current cluster state from the task. Returns `None` if the task does not respond in time.
    pub(crate) async fn query(&self) -> Option<Arc<ClusterState>> {
        if let Some(remote) = &self.remote {
            return Box::pin(remote.query()).await;
        }
        let (sender, response) = oneshot::channel();
        let exchange = async {
            // Wait for channel capacity, so that many concurrent requests are served in turn instead of failing.
            self.queries.send(sender).await.ok()?;
            response.await.ok()
        };
        timeout(RESPONSE_TIMEOUT, exchange).await.ok().flatten()
    }

    /// Returns the published cluster state if it is recent at `now` and the task is still running. Otherwise queries
    /// the task.
    pub(crate) async fn recent(&self, now: Mono) -> Option<Arc<ClusterState>> {
        if let Some(remote) = &self.remote {
            return Box::pin(remote.recent()).await;
        }
        let last = self.published.borrow().clone();
        match last.filter(|last| now.since_ms(last.snapshot.at) < CACHE_AGE_MAX_MS && self.view.has_changed().is_ok()) {
            Some(last) => Some(last),
            None => self.query().await,
        }
    }
}
