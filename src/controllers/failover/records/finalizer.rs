//! Adds the recovery finalizer when a recovery begins, and removes it when the recovery finishes.
//!
//! The finalizer is in place before the first receiver is stopped, without an additional round trip: a new
//! `MysqlFailover` is created with it, and the `MysqlCluster` is patched concurrently. A failure here never fails a
//! recovery, because `controllers::failover::finalizers` corrects a missing or leftover finalizer.

use std::{fmt::Debug, pin::pin, time::Duration};

use futures::future::{Either, select};
use kube::{Api, Resource, api::Patch, core::ObjectMeta};
use serde::de::DeserializeOwned;
use serde_json::json;
use tokio::time::timeout;

use super::Records;
use crate::{
    engine::recovery_limiter::RecoveryLimiter,
    k8s::{
        PATCH, cache,
        deadline::{CallError, within},
        stored_cluster::StoredCluster,
    },
    v1alpha1::{FINALIZER_RECOVERY, MysqlFailover, mysql_cluster::SemiSyncStatus},
};

/// Longest time by which a slow patch of the `MysqlCluster` delays a recovery.
const PATCH_MARGIN: Duration = Duration::from_millis(100);

/// Number of concurrent recoveries from which finalizer patches are left to the finalizer controller, whose writes have
/// a low priority. Otherwise they would queue at the API server in front of the writes that other failovers wait for.
const BUSY: usize = 4;

/// Checks whether an object has the recovery finalizer.
pub(crate) fn is_set(meta: &ObjectMeta) -> bool {
    meta.finalizers.iter().flatten().any(|finalizer| finalizer == FINALIZER_RECOVERY)
}

/// Adds or removes the recovery finalizer by compare-and-swap, and keeps all other finalizers. Returns the patched object,
/// or `None` if no write is needed or possible: Kubernetes accepts no new finalizer on an object that is being deleted.
pub(crate) async fn set<K>(
    api: &Api<K>,
    meta: &ObjectMeta,
    wanted: bool,
    budget: Duration,
) -> Result<Option<K>, CallError>
where
    K: Clone + DeserializeOwned + Debug,
{
    let name = meta.name.as_deref().unwrap_or_default();
    let stored;
    let meta = if cache::lacks_finalizers(meta) {
        stored = within(budget, "read the finalizers", api.get_metadata(name)).await?.metadata;
        &stored
    } else {
        meta
    };
    if is_set(meta) == wanted || wanted && meta.deletion_timestamp.is_some() {
        return Ok(None);
    }
    let others = meta.finalizers.iter().flatten().map(String::as_str).filter(|name| *name != FINALIZER_RECOVERY);
    let finalizers: Vec<_> = others.chain(wanted.then_some(FINALIZER_RECOVERY)).collect();
    let finalizers = Some(finalizers).filter(|all| !all.is_empty());
    let patch = json!({ "metadata": { "resourceVersion": meta.resource_version, "finalizers": finalizers } });
    within(budget, "update the finalizers", api.patch(name, &PATCH, &Patch::Merge(&patch))).await.map(Some)
}

impl Records {
    /// Makes this store add and remove the recovery finalizer. It makes no patches while `limiter` shows many
    /// concurrent recoveries.
    pub(crate) fn with_finalizers(self, limiter: RecoveryLimiter) -> Self {
        Self { limiter: Some(limiter), ..self }
    }

    fn patches(&self) -> bool {
        self.limiter.as_ref().is_some_and(|limiter| limiter.taken() < BUSY)
    }

    /// Adds the finalizer to the cluster while `call` runs. Returns the patched cluster, if any, and the result of `call`.
    pub(super) async fn protect_during<T>(
        &self,
        cluster: &StoredCluster,
        call: impl Future<Output = T>,
    ) -> (Option<StoredCluster>, T) {
        let patch = pin!(self.try_set(&self.clusters, cluster.meta(), true));
        let call = pin!(call);
        match select(patch, call).await {
            Either::Left((patched, call)) => (patched, call.await),
            Either::Right((result, patch)) => (timeout(PATCH_MARGIN, patch).await.ok().flatten(), result),
        }
    }

    /// Adds the finalizer to a `MysqlFailover` that a user created, and returns the newest known version.
    pub(super) async fn protect_request(&self, record: MysqlFailover) -> MysqlFailover {
        self.try_set(&self.records, record.meta(), true).await.unwrap_or(record)
    }

    /// Removes the finalizer from the `MysqlFailover` that has just finished, and from the `MysqlCluster`.
    pub(super) async fn release(&self) {
        let newest = self.newest.lock().await.take_if(|record| self.patches() && is_set(record.meta()));
        let Some(record) = newest else { return };
        let cluster = async {
            // Leave a cluster that is being deleted to the finalizer controller, which first checks for other running
            // recoveries.
            let cluster = self.cluster().await.ok().filter(|it| it.meta().deletion_timestamp.is_none())?;
            let semi_sync = cluster.status.as_ref().and_then(|status| status.semi_sync.as_ref());
            self.try_set(&self.clusters, cluster.meta(), semi_sync.is_some_and(SemiSyncStatus::has_changes)).await
        };
        tokio::join!(self.try_set(&self.records, record.meta(), false), cluster);
    }

    async fn try_set<K>(&self, api: &Api<K>, meta: &ObjectMeta, wanted: bool) -> Option<K>
    where
        K: Clone + DeserializeOwned + Debug,
    {
        if !self.patches() {
            return None;
        }
        let failed = |error: &CallError| {
            tracing::debug!(%error, "failed to update the recovery finalizer; will retry");
        };
        set(api, meta, wanted, self.budget).await.inspect_err(failed).ok().flatten()
    }
}
