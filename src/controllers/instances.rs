//! The instance controller, which runs the MySQL servers of `spec.instances` while this process is the leader.
//!
//! It owns pods, claims and Secrets. It never chooses a primary or changes replication: the engine does that for every
//! instance that `status.instances` lists as a member, and a rolling update asks for a `MysqlSwitchover`.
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
pub(crate) mod manager;
pub(crate) mod members;
mod nodes;
mod objects;
pub(super) mod observe;
mod operator_pods;
mod options;
mod placement;
mod pod;
mod reconcile;
mod repairs;
mod restore;
mod retained;
mod role_labels;
mod secrets;
mod spec;
mod state;
mod status;
mod steps;
mod support;
mod switchover;
mod template;
mod upkeep;
mod warnings;

use std::{
    collections::BTreeMap,
    convert::Infallible,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use futures::{
    StreamExt,
    future::ready,
    stream::{self, BoxStream},
};
use k8s_openapi::api::core::v1::Pod;
use kube::{
    Api, ResourceExt,
    core::{ObjectMeta, PartialObjectMeta, PartialObjectMetaExt},
    runtime::{
        applier,
        controller::{Action, Config},
        reflector::{ObjectRef, store, store::Writer},
        watcher::{self, Event},
    },
};
use sha2::{Digest, Sha256};
use tokio::{sync::watch, task::JoinError};

use self::reconcile::InstanceController;
use super::{cluster::mysql_cluster::Known, shared::Shared, tasks::spawn};
use crate::{
    api::{LABEL_CLUSTER, MysqlCluster, mysql_cluster::instances::names::LABEL_INSTANCE},
    core::model::id::ClusterKey,
    k8s::cache,
};

/// Number of clusters that are reconciled at the same time.
const CONCURRENCY: u16 = 16;
/// Time for which triggers are collected, so that a burst of pod events causes one reconciliation.
const DEBOUNCE: Duration = Duration::from_millis(50);
/// Pause after a reconciliation panicked.
const ERROR_RETRY: Duration = Duration::from_secs(10);

/// Operator settings for the pods of instances.
#[derive(Debug, Clone)]
pub struct InstanceSettings {
    /// The operator's own image, from which an init container copies the instance manager.
    pub image: String,
    /// `imagePullPolicy` of that image. `None` uses the Kubernetes default.
    pub pull_policy: Option<String>,
    /// Names of the image pull Secrets.
    pub pull_secrets: Vec<String>,
    /// Whether the platform assigns the user and group of pods, as OpenShift does.
    pub platform_user: bool,
}

/// A cluster in the queue. A reconciliation reads the object itself, because it must not act on a stale status.
type Queued = PartialObjectMeta<MysqlCluster>;
type Controllers = BTreeMap<ClusterKey, Arc<tokio::sync::Mutex<InstanceController>>>;

/// Runs the controller. Without `settings`, it only reports that instances are disabled.
pub(crate) async fn run(
    shared: Shared,
    settings: Option<InstanceSettings>,
    namespaces: Vec<String>,
    reads_nodes: bool,
    own_pod: ObjectRef<Pod>,
    known: watch::Receiver<Known>,
) {
    loop {
        shared.wait_until_leads(true).await;
        let client = (reads_nodes && settings.is_some()).then(|| shared.low_priority_client.clone());
        // The operator may read pods only in the namespaces that it watches.
        let own_namespace = own_pod.namespace.as_ref().filter(|it| namespaces.is_empty() || namespaces.contains(it));
        let pods = client.clone().zip(own_namespace).map(|(client, namespace)| Api::namespaced(client, namespace));
        let listed = watch::Sender::default();
        let nodes = reads_nodes.then(|| listed.subscribe());
        tokio::select! {
            () = control(&shared, settings.clone(), &namespaces, nodes, known.clone()) => return,
            never = nodes::watch(client, &listed) => match never {},
            never = operator_pods::watch(pods, &own_pod.name, &listed) => match never {},
            () = shared.wait_until_leads(false) => {}
        }
    }
}

async fn control(
    shared: &Shared,
    settings: Option<InstanceSettings>,
    namespaces: &[String],
    nodes: Option<watch::Receiver<nodes::Listed>>,
    mut known: watch::Receiver<Known>,
) {
    let (store, mut writer) = store();
    writer.apply_watcher_event(&Event::InitDone);
    let pods = if settings.is_some() { pod_triggers(shared, namespaces) } else { stream::empty().boxed() };
    let controllers = Arc::new(Mutex::new(Controllers::new()));
    let (shared, controllers_of_tracker) = (shared.clone(), Arc::clone(&controllers));
    let tracker = Tracker { shared, settings, nodes, writer, seen: Known::new(), controllers: controllers_of_tracker };
    known.mark_changed();
    let clusters = stream::unfold((known, tracker), async |(mut known, mut tracker)| {
        known.changed().await.ok()?;
        let changed = tracker.update(&known.borrow_and_update());
        Some((stream::iter(changed), (known, tracker)))
    });
    let queue = stream::select(clusters.flatten(), pods).map(Ok::<_, Infallible>).boxed();
    let config = Config::default().concurrency(CONCURRENCY).debounce(DEBOUNCE);
    let spawned = |object, controllers| spawn(reconcile(object, controllers));
    // The only errors are panics, which `error_policy` logs, and triggers for clusters that have been deleted.
    applier(spawned, error_policy, controllers, store, queue, config).boxed().for_each(|_| ready(())).await;
}

/// Yields the cluster of each instance pod that changes.
fn pod_triggers(shared: &Shared, namespaces: &[String]) -> BoxStream<'static, ObjectRef<Queued>> {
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

/// Keeps a controller and a store entry for each cluster that has or had instances.
struct Tracker {
    shared: Shared,
    settings: Option<InstanceSettings>,
    nodes: Option<watch::Receiver<nodes::Listed>>,
    writer: Writer<Queued>,
    seen: Known,
    controllers: Arc<Mutex<Controllers>>,
}

impl Tracker {
    /// Returns the clusters that are new or have changed.
    fn update(&mut self, known: &Known) -> Vec<ObjectRef<Queued>> {
        let concerned = |cluster: &MysqlCluster| {
            cluster.spec.instances.is_some() || cluster.status.as_ref().is_some_and(|status| status.rollout.is_some())
        };
        let now = known.iter().filter(|(key, cluster)| concerned(cluster) && self.shared.serves(key));
        let before = std::mem::replace(&mut self.seen, now.map(|(key, it)| (key.clone(), Arc::clone(it))).collect());
        let mut controllers = self.controllers.lock().unwrap_or_else(PoisonError::into_inner);
        for (key, old) in &before {
            if self.seen.get(key).is_none_or(|new| new.uid() != old.uid()) {
                controllers.remove(key);
                self.writer.apply_watcher_event(&Event::Delete(queued(key)));
            }
        }
        let changed = self.seen.iter().filter(|(key, new)| before.get(*key).is_none_or(|old| !Arc::ptr_eq(old, new)));
        let mut triggers = Vec::new();
        for (key, _) in changed {
            let new =
                || InstanceController::new(self.shared.clone(), self.settings.clone(), self.nodes.clone(), key.clone());
            controllers.entry(key.clone()).or_insert_with(|| Arc::new(new().into()));
            self.writer.apply_watcher_event(&Event::Apply(queued(key)));
            triggers.push(ObjectRef::new(&key.name).within(&key.namespace));
        }
        triggers
    }
}

fn queued(key: &ClusterKey) -> Queued {
    let (name, namespace) = (Some(key.name.clone()), Some(key.namespace.clone()));
    ObjectMeta { name, namespace, ..ObjectMeta::default() }.into_response_partial()
}

async fn reconcile(object: Arc<Queued>, controllers: Arc<Mutex<Controllers>>) -> Action {
    let key = ClusterKey { namespace: object.namespace().unwrap_or_default(), name: object.name_any() };
    let controller = controllers.lock().unwrap_or_else(PoisonError::into_inner).get(&key).cloned();
    let Some(controller) = controller else { return Action::await_change() };
    Action::requeue(Box::pin(controller.lock().await.reconcile()).await)
}

#[expect(clippy::needless_pass_by_value, reason = "kube-runtime requires this signature")]
fn error_policy(object: Arc<Queued>, error: &JoinError, _: Arc<Mutex<Controllers>>) -> Action {
    let cluster = format!("{}/{}", object.namespace().unwrap_or_default(), object.name_any());
    tracing::error!(%cluster, %error, "the reconciliation of the instances panicked; retrying");
    Action::requeue(ERROR_RETRY)
}

/// Returns ten hexadecimal digits that identify a value. The result must not change between versions of Baton, or an
/// upgrade of the operator would restart the servers.
pub(super) fn digest(value: &serde_json::Value) -> String {
    let mut value = value.clone();
    value.sort_all_objects();
    data_encoding::HEXLOWER.encode(&Sha256::digest(value.to_string())[..5])
}
