//! Keeps the recovery finalizer on a `MysqlCluster` and its `MysqlFailover` while the recovery runs. A
//! `MysqlCluster` also keeps it while Baton would have to restore settings of its servers.
//!
//! A recovery only adds the finalizer to its record. This task makes all other changes, so that no failover waits for them.
//! It works from the watches, and makes no API call while every finalizer is correct.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use baton_client::records::translate::read_phase;
use futures::{StreamExt, stream};
use jiff::{SignedDuration, Timestamp};
use kube::{
    Api, Client, Resource,
    core::{ApiResource, DeserializeGuard, DynamicObject, ObjectMeta},
};
use tokio::time::{Instant, sleep};

use crate::{
    controllers::failover::records::finalizer,
    core::{failover::recovery::blocked_reason, model::id::ClusterKey},
    k8s::deadline::CALL,
    v1alpha1::{MysqlCluster, MysqlFailover},
};

/// Time between two checks of the recovery finalizers.
const INTERVAL: Duration = Duration::from_millis(500);
/// How long a finalizer must be wrong before it is corrected. The two watches are not ordered with each other, and a patch
/// must not conflict with the executor's writes at the start of a recovery.
const SETTLE: Duration = Duration::from_secs(2);
/// Longest time by which the finalizer delays a deletion while the recovery is blocked, or settings are restored.
const BLOCKED_LIMIT: SignedDuration = SignedDuration::from_secs(30);
/// Longest time by which the recovery finalizer delays a deletion in any case.
const LIMIT: SignedDuration = SignedDuration::from_mins(5);
/// Maximum number of concurrent finalizer patches.
const PATCHES: usize = 8;

/// Tracker of the recovery finalizers on all `MysqlCluster` and `MysqlFailover` objects. Clones share their state.
#[derive(Debug, Clone, Default)]
pub(crate) struct Finalizers(Arc<Mutex<Tracked>>);

#[derive(Debug, Default)]
struct Tracked {
    /// Each cluster, and whether Baton has changed settings of its servers.
    clusters: BTreeMap<ClusterKey, (ObjectMeta, bool)>,
    /// The `MysqlFailover` records whose recovery is running or that have the finalizer.
    records: Vec<Record>,
}

#[derive(Debug)]
struct Record {
    meta: ObjectMeta,
    /// The cluster of a running recovery, and how long a deletion may wait for it. `None` if the recovery is not running.
    running: Option<(ClusterKey, SignedDuration)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Cluster,
    Record,
}

/// A change of one object's finalizer.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Correction {
    kind: Kind,
    object: ClusterKey,
    add: bool,
    /// The recovery is still running, and the deletion has reached its time limit.
    expired: bool,
}

fn key(meta: &ObjectMeta) -> ClusterKey {
    ClusterKey { namespace: meta.namespace.clone().unwrap_or_default(), name: meta.name.clone().unwrap_or_default() }
}

/// Copies only the metadata that a patch of the finalizers needs.
fn trimmed(meta: &ObjectMeta) -> ObjectMeta {
    ObjectMeta {
        name: meta.name.clone(),
        namespace: meta.namespace.clone(),
        resource_version: meta.resource_version.clone(),
        finalizers: meta.finalizers.clone(),
        deletion_timestamp: meta.deletion_timestamp.clone(),
        ..ObjectMeta::default()
    }
}

fn running(record: &MysqlFailover) -> Option<(ClusterKey, SignedDuration)> {
    let status = record.status.as_ref().filter(|it| it.phase.is_some_and(|phase| !read_phase(phase).finished()))?;
    let blocked = status.message.as_deref().and_then(blocked_reason).is_some();
    let cluster = ClusterKey { name: record.spec.cluster_name.clone(), ..key(record.meta()) };
    Some((cluster, if blocked { BLOCKED_LIMIT } else { LIMIT }))
}

impl Finalizers {
    fn lock(&self) -> MutexGuard<'_, Tracked> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn track_clusters<'a>(&self, all: impl Iterator<Item = (&'a ObjectMeta, bool)>) {
        self.lock().clusters = all.map(|(meta, has_changes)| (key(meta), (trimmed(meta), has_changes))).collect();
    }

    pub(crate) fn track_records(&self, all: &[&DeserializeGuard<MysqlFailover>]) {
        let tracked = all.iter().filter_map(|guard| {
            let running = guard.0.as_ref().ok().and_then(running);
            (running.is_some() || finalizer::is_set(guard.meta()))
                .then(|| Record { meta: trimmed(guard.meta()), running })
        });
        self.lock().records = tracked.collect();
    }

    /// Corrects finalizers while `may_write` returns true. Runs until it is dropped.
    pub(crate) async fn run(self, client: Client, may_write: impl Fn() -> bool + Send + Sync) {
        let mut since: BTreeMap<Correction, Instant> = BTreeMap::new();
        loop {
            sleep(INTERVAL).await;
            let mut due = if may_write() { self.lock().corrections(Timestamp::now()) } else { BTreeMap::new() };
            since.retain(|correction, _| due.contains_key(correction));
            due.retain(|correction, _| {
                since.entry(correction.clone()).or_insert_with(Instant::now).elapsed() >= SETTLE
            });
            // A failed finalizer patch is retried after another `SETTLE`.
            since.retain(|correction, _| !due.contains_key(correction));
            let patches = stream::iter(due).map(|(correction, meta)| correction.apply(client.clone(), meta));
            patches.buffer_unordered(PATCHES).collect::<()>().await;
        }
    }
}

impl Tracked {
    /// Returns the objects whose recovery finalizer must be added or removed at `now`.
    fn corrections(&self, now: Timestamp) -> BTreeMap<Correction, ObjectMeta> {
        let mut found = BTreeMap::new();
        let mut check = |kind, meta: &ObjectMeta, limit: Option<SignedDuration>| {
            let waited = meta.deletion_timestamp.as_ref().map(|time| now.duration_since(time.0));
            let expired = limit.zip(waited).is_some_and(|(limit, waited)| waited >= limit);
            let add = limit.is_some() && !expired;
            if finalizer::is_set(meta) != add && !(add && waited.is_some()) {
                found.insert(Correction { kind, object: key(meta), add, expired }, meta.clone());
            }
        };
        let mut limits: BTreeMap<&ClusterKey, BTreeSet<SignedDuration>> = BTreeMap::new();
        for record in &self.records {
            // A recovery cannot continue without its cluster.
            let running = record.running.as_ref().filter(|(cluster, _)| self.clusters.contains_key(cluster));
            check(Kind::Record, &record.meta, running.map(|(_, limit)| *limit));
            if let Some((cluster, limit)) = running {
                limits.entry(cluster).or_default().insert(*limit);
            }
        }
        for (cluster, (meta, has_changes)) in &self.clusters {
            let recovery = limits.get(cluster).and_then(BTreeSet::last).copied();
            check(Kind::Cluster, meta, recovery.max(has_changes.then_some(BLOCKED_LIMIT)));
        }
        found
    }
}

impl Correction {
    async fn apply(self, client: Client, meta: ObjectMeta) {
        let resource = match self.kind {
            Kind::Cluster => ApiResource::erase::<MysqlCluster>(&()),
            Kind::Record => ApiResource::erase::<MysqlFailover>(&()),
        };
        let api: Api<DynamicObject> = Api::namespaced_with(client, &self.object.namespace, &resource);
        let (kind, object) = (&resource.kind, &self.object);
        match finalizer::set(&api, &meta, self.add, CALL).await {
            Ok(_) if self.expired => {
                tracing::warn!(
                    kind, %object,
                    "allowing deletion before a recovery has ended or the servers' settings are restored; check the \
                     receiver threads, and semi-sync on the primary"
                );
            }
            Err(error) if !error.is_conflict() && !error.is_not_found() => {
                tracing::warn!(kind, %object, %error, "failed to update the recovery finalizer");
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests;
