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
mod failure;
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
mod publish;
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

use futures::{StreamExt, future::ready, stream};
use k8s_openapi::api::core::v1::Pod;
use kube::{
    Api, ResourceExt,
    core::DeserializeGuard,
    runtime::{
        controller::{Action, Config},
        reflector::ObjectRef,
        watcher::{self, Event},
    },
};
use tokio::sync::{mpsc, watch};

use self::reconcile::InstanceController;
use super::{
    control_loop::{self, Reconciler, Triggers},
    model::{ClusterStore, Known, key_of},
    shared::Shared,
    tasks::changes,
};
use crate::{
    core::model::id::ClusterKey,
    k8s::{cache, watches::apis},
    v1alpha1::{LABEL_CLUSTER, MysqlCluster, mysql_cluster::instances::names::LABEL_INSTANCE},
};

pub(crate) use super::model::InstanceSettings;

/// Number of clusters that are reconciled at the same time.
const CONCURRENCY: u16 = 16;
/// Time for which triggers are collected, so that a burst of pod events causes one reconciliation.
const DEBOUNCE: Duration = Duration::from_millis(50);

/// Runs the controller. Without `settings`, it only reports that instances are disabled.
pub(crate) async fn run(
    shared: Shared,
    settings: Option<InstanceSettings>,
    namespaces: Vec<String>,
    reads_nodes: bool,
    own_pod: ObjectRef<Pod>,
    known: watch::Receiver<Known>,
    store: ClusterStore,
) {
    let control_with_nodes = || async {
        let client = (reads_nodes && settings.is_some()).then(|| shared.low_priority_client.clone());
        // The operator may read pods only in the namespaces that it watches.
        let own_namespace = own_pod.namespace.as_ref().filter(|it| namespaces.is_empty() || namespaces.contains(it));
        let pods = client.clone().zip(own_namespace).map(|(client, namespace)| Api::namespaced(client, namespace));
        let listed = watch::Sender::default();
        let nodes = reads_nodes.then(|| listed.subscribe());
        let (due, requested) = control_loop::requests();
        let pod_changes = settings.as_ref().map(|_| changed_pods(&shared, &namespaces));
        let triggers = stream::select_all([requested, changed_clusters(known.clone())].into_iter().chain(pod_changes));
        let (shared, settings, known) = (shared.clone(), settings.clone(), known.clone());
        let reconciler = InstanceReconciler { shared, settings, known, nodes, due };
        let config = Config::default().concurrency(CONCURRENCY).debounce(DEBOUNCE);
        tokio::select! {
            () = control_loop::run(reconciler, store.clone(), triggers.boxed(), config) => {}
            never = nodes::watch(client, &listed) => match never {},
            never = operator_pods::watch(pods, &own_pod.name, &listed) => match never {},
        }
    };
    control_loop::while_leading(&shared, control_with_nodes).await;
}

struct InstanceReconciler {
    shared: Shared,
    settings: Option<InstanceSettings>,
    known: watch::Receiver<Known>,
    nodes: Option<watch::Receiver<nodes::Listed>>,
    /// Lets a controller request its own next reconciliation.
    due: mpsc::Sender<ClusterKey>,
}

impl Reconciler for InstanceReconciler {
    type Object = DeserializeGuard<MysqlCluster>;
    type State = InstanceController;

    /// The controller reads the `MysqlCluster` itself, because it must not act on a stale status.
    async fn reconcile(&self, object: Arc<Self::Object>, controller: &mut Option<InstanceController>) -> Action {
        let key = key_of(&*object);
        if !self.shared.serves(&key) || !self.known.borrow().get(&key).is_some_and(|it| has_or_had_instances(it)) {
            *controller = None;
            return Action::await_change();
        }
        let Self { shared, settings, nodes, due, .. } = self;
        let new = || InstanceController::new(shared.clone(), settings.clone(), nodes.clone(), due.clone(), key);
        Action::requeue(controller.get_or_insert_with(new).reconcile().await)
    }
}

fn has_or_had_instances(cluster: &MysqlCluster) -> bool {
    cluster.spec.instances.is_some() || cluster.status.as_ref().is_some_and(|status| status.rollout.is_some())
}

/// Yields each cluster with instances that is created, changed or deleted.
fn changed_clusters(mut known: watch::Receiver<Known>) -> Triggers {
    known.mark_changed();
    let mut before = Known::new();
    let changed = changes(known).flat_map(move |mut now| {
        now.retain(|_, cluster| has_or_had_instances(cluster));
        let is_same =
            |key: &ClusterKey| before.get(key).zip(now.get(key)).is_some_and(|(old, new)| Arc::ptr_eq(old, new));
        let keys = Vec::from_iter(before.keys().chain(now.keys()).filter(|key| !is_same(key)).cloned());
        before = now;
        stream::iter(keys)
    });
    changed.boxed()
}

/// Yields the cluster of each instance pod that changes.
fn changed_pods(shared: &Shared, namespaces: &[String]) -> Triggers {
    let apis = apis::<Pod>(&shared.low_priority_client, namespaces);
    let watches = apis.into_iter().map(|api| cache::watch(api, watcher::Config::default().labels(LABEL_INSTANCE)));
    // A failed watch restarts by itself, and every cluster is also reconciled periodically.
    let cluster = |event: watcher::Result<Event<Pod>>| {
        let Ok(Event::Apply(pod) | Event::Delete(pod)) = event else { return None };
        Some(ClusterKey { namespace: pod.namespace()?, name: pod.labels().get(LABEL_CLUSTER)?.clone() })
    };
    stream::select_all(watches).filter_map(move |event| ready(cluster(event))).boxed()
}
