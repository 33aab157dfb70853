//! The instance controller, which runs the MySQL servers of `spec.instances` while this process is the leader.
//!
//! It owns pods, PersistentVolumeClaims and Secrets. It never chooses a primary or changes replication. The failover
//! engine does that for every instance that `status.instances` lists as a member. A rolling update changes the primary
//! by creating a `MysqlSwitchover`.
//!
//! ```text
//! observe -> state -> plan (in the core) -> status -> steps -> role labels, repairs, accounts, binary logs
//! ```

mod accounts;
mod admission;
pub(super) mod architecture;
mod binary_logs;
pub(super) mod certificates;
mod claims;
pub(super) mod containers;
pub(super) mod engine_view;
mod healing;
mod init_sql;
pub(crate) mod members;
mod nodes;
mod objects;
pub(super) mod observe;
mod operator_pods;
mod options;
mod origin;
mod placement;
mod pod;
#[cfg(test)]
mod pod_hash_tests;
mod reconcile;
mod repairs;
mod restore;
mod retained;
pub(crate) mod rewind;
mod role_labels;
mod secrets;
mod spec;
pub(super) mod standby;
mod state;
mod status;
mod steps;
mod support;
mod switchover;
pub(super) mod template;
mod upkeep;
mod warnings;

use std::{sync::Arc, time::Duration};

use futures::{
    StreamExt,
    future::{BoxFuture, ready},
    stream,
};
use k8s_openapi::api::core::v1::Pod;
use kube::{
    Api, ResourceExt,
    runtime::{
        controller::Config,
        reflector::ObjectRef,
        watcher::{self, Event},
    },
};
use tokio::sync::{mpsc, watch};

use self::reconcile::InstanceController;
use super::{
    control_loop::{
        self, Triggers,
        per_cluster::{self, ClusterController, Clusters, Queued},
    },
    shared::Shared,
};
use crate::{
    controllers::model::Known,
    core::model::id::ClusterKey,
    k8s::cache,
    v1alpha1::{LABEL_CLUSTER, MysqlCluster, mysql_cluster::instances::names::LABEL_INSTANCE},
};

pub use super::model::InstanceSettings;

/// Number of clusters that are reconciled at the same time.
const CONCURRENCY: u16 = 16;
/// Time for which triggers are collected, so that a burst of pod events causes one reconciliation.
const DEBOUNCE: Duration = Duration::from_millis(50);
/// Number of requests for a reconciliation that can wait.
const DUE_MAX: usize = 64;

/// Runs the controller. Without `settings`, it only reports that instances are disabled.
pub(crate) async fn run(
    shared: Shared,
    settings: Option<InstanceSettings>,
    namespaces: Vec<String>,
    reads_nodes: bool,
    own_pod: ObjectRef<Pod>,
    known: watch::Receiver<Known>,
) {
    let control_with_nodes = || async {
        let client = (reads_nodes && settings.is_some()).then(|| shared.low_priority_client.clone());
        // The operator may read pods only in the namespaces that it watches.
        let own_namespace = own_pod.namespace.as_ref().filter(|it| namespaces.is_empty() || namespaces.contains(it));
        let pods = client.clone().zip(own_namespace).map(|(client, namespace)| Api::namespaced(client, namespace));
        let listed = watch::Sender::default();
        let nodes = reads_nodes.then(|| listed.subscribe());
        tokio::select! {
            () = control(&shared, settings.clone(), &namespaces, nodes, known.clone()) => {}
            never = nodes::watch(client, &listed) => match never {},
            never = operator_pods::watch(pods, &own_pod.name, &listed) => match never {},
        }
    };
    control_loop::while_leading(&shared, control_with_nodes).await;
}

async fn control(
    shared: &Shared,
    settings: Option<InstanceSettings>,
    namespaces: &[String],
    nodes: Option<watch::Receiver<nodes::Listed>>,
    mut known: watch::Receiver<Known>,
) {
    let pods = if settings.is_some() { pod_triggers(shared, namespaces) } else { stream::empty().boxed() };
    known.mark_changed();
    let (due, mut requests) = mpsc::channel::<ClusterKey>(DUE_MAX);
    let requested = stream::poll_fn(move |context| requests.poll_recv(context));
    let requested = requested.map(|key| ObjectRef::new(&key.name).within(&key.namespace));
    let track = |clusters| {
        let tracker = Tracker { shared: shared.clone(), settings, nodes, due, clusters, seen: Known::new() };
        let changed = stream::unfold((known, tracker), async |(mut known, mut tracker)| {
            known.changed().await.ok()?;
            let changed = tracker.update(&known.borrow_and_update());
            Some((stream::iter(changed), (known, tracker)))
        });
        stream::select(changed.flatten(), stream::select(pods, requested)).boxed()
    };
    per_cluster::run("instances", Config::default().concurrency(CONCURRENCY).debounce(DEBOUNCE), track).await;
}

/// Yields the cluster of each instance pod that changes.
fn pod_triggers(shared: &Shared, namespaces: &[String]) -> Triggers<Queued> {
    let client = || shared.low_priority_client.clone();
    let apis: Vec<Api<Pod>> = match namespaces {
        [] => vec![Api::all(client())],
        names => names.iter().map(|name| Api::namespaced(client(), name)).collect(),
    };
    let watches = apis.into_iter().map(|api| cache::watch(api, watcher::Config::default().labels(LABEL_INSTANCE)));
    // A failed watch restarts by itself, and every cluster is also reconciled periodically.
    let cluster = |event: watcher::Result<Event<Pod>>| {
        let Ok(Event::Apply(pod) | Event::Delete(pod)) = event else { return None };
        Some(ObjectRef::new(pod.labels().get(LABEL_CLUSTER)?).within(&pod.namespace()?))
    };
    stream::select_all(watches).filter_map(move |event| ready(cluster(event))).boxed()
}

/// Keeps a controller for each cluster that has or had instances.
struct Tracker {
    shared: Shared,
    settings: Option<InstanceSettings>,
    nodes: Option<watch::Receiver<nodes::Listed>>,
    /// Lets a controller request its own next reconciliation.
    due: mpsc::Sender<ClusterKey>,
    clusters: Clusters,
    seen: Known,
}

impl Tracker {
    /// Returns the clusters that are new or have changed.
    fn update(&mut self, known: &Known) -> Vec<ObjectRef<Queued>> {
        let concerned = |cluster: &MysqlCluster| {
            cluster.spec.instances.is_some() || cluster.status.as_ref().is_some_and(|status| status.rollout.is_some())
        };
        let now = known.iter().filter(|(key, cluster)| concerned(cluster) && self.shared.serves(key));
        let before = std::mem::replace(&mut self.seen, now.map(|(key, it)| (key.clone(), Arc::clone(it))).collect());
        for (key, old) in &before {
            if self.seen.get(key).is_none_or(|new| new.uid() != old.uid()) {
                self.clusters.remove(key);
            }
        }
        let changed = self.seen.iter().filter(|(key, new)| before.get(*key).is_none_or(|old| !Arc::ptr_eq(old, new)));
        let mut triggers = Vec::new();
        for (key, _) in changed {
            let (shared, settings, nodes, due, own) =
                (self.shared.clone(), self.settings.clone(), self.nodes.clone(), self.due.clone(), key.clone());
            let new = move || {
                InstanceController::new(shared.clone(), settings.clone(), nodes.clone(), due.clone(), own.clone())
            };
            triggers.push(self.clusters.add(key, new));
        }
        triggers
    }
}

impl ClusterController for InstanceController {
    /// The reconciliation reads the `MysqlCluster` itself, because it must not act on a stale status.
    fn run_once(&mut self) -> BoxFuture<'_, Duration> {
        Box::pin(self.reconcile())
    }
}
