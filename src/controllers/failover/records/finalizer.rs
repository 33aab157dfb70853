//! Reads and patches the recovery finalizer.
//!
//! The operator creates its records with it, and adds it to a user's. `controllers::failover::finalizers` does the rest.

use std::{fmt::Debug, time::Duration};

use kube::{Api, Resource, api::Patch, core::ObjectMeta};
use serde::de::DeserializeOwned;
use serde_json::json;

use super::Records;
use crate::{
    k8s::{
        PATCH, cache,
        deadline::{CallError, within},
    },
    v1alpha1::{FINALIZER_RECOVERY, MysqlFailover},
};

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
    /// Adds the finalizer to a `MysqlFailover` that a user created, and returns the newest known version. A failure does
    /// not fail the recovery.
    pub(super) async fn protect_request(&self, record: MysqlFailover) -> MysqlFailover {
        if self.watched.is_none() {
            return record;
        }
        let failed = |error: &CallError| tracing::debug!(%error, "failed to add the recovery finalizer; will retry");
        let patched = set(&self.records, record.meta(), true, self.budget).await;
        patched.inspect_err(failed).ok().flatten().unwrap_or(record)
    }
}
