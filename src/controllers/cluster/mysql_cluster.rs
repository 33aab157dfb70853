//! The `MysqlCluster` controller. Watches the custom resources and the nodes, runs one [`super::reconcile::Reconciler`]
//! per cluster, and sends all changes to the engine on one bounded channel.
//!
//! A cluster that is being deleted is managed until its finalizer is removed (see [`crate::controllers::failover::finalizers`]). While the API
//! server is unavailable, the last reported state stays in force and the watches reconnect automatically.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
    sync::Arc,
    time::Duration,
};

use k8s_openapi::api::core::v1::Node;
use kube::{
    Api, Client, ResourceExt,
    core::{ApiResource, DeserializeGuard, DynamicObject, PartialObjectMeta, Resource},
};
use tokio::{
    sync::{mpsc, watch},
    task::JoinHandle,
    time::timeout,
};
use tokio_util::sync::CancellationToken;

use super::{
    change::{Change, ClusterChange, Refusal},
    claims::Claims,
    dereference::{Place, Places},
    grouped::Grouped,
    reconcile::{Channels, Reconciler},
    secret_cache::SecretCache,
    status::Problem,
};
use crate::{
    controllers::{
        failover::finalizers::Finalizers,
        model::{self, key_of, off::Off},
        shared::{ownership::Owners, route_claims::RouteClaims, shards::Shards},
    },
    core::model::id::ClusterKey,
    k8s::{
        audit::log_change,
        recovery_switch::{Recoveries, RecoverySwitchReceiver},
        watches::Watches,
    },
    v1alpha1::{
        MysqlCluster, MysqlFailover, MysqlOperation, MysqlRegistration, MysqlRegistrationSpec, MysqlSwitchover,
    },
};

/// Timeout for reading an object that cannot be parsed.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The namespaces that the operator watches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Scope {
    /// All namespaces.
    All,
    /// Only the listed namespaces.
    Namespaces(Vec<String>),
}

/// The `MysqlCluster` controller. Clones share their state.
#[derive(Debug, Clone)]
pub struct Controller {
    client: DebugClient,
    scope: Scope,
    nodes: bool,
    switch: RecoverySwitchReceiver,
    changes: mpsc::Sender<ClusterChange>,
    claims: Claims,
    owners: Owners,
    routes: RouteClaims,
    finalizers: Finalizers,
    synced: watch::Sender<bool>,
    known: watch::Sender<model::Known>,
    secret_cache: SecretCache,
    shards: Option<Shards>,
}

/// Wrapper that implements `Debug` for the Kubernetes client.
#[derive(Clone)]
struct DebugClient(Client);

impl Debug for DebugClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Client")
    }
}

/// A running reconciler and the channels that feed it.
struct Task {
    object: watch::Sender<Arc<MysqlCluster>>,
    registered: watch::Sender<Arc<MysqlRegistrationSpec>>,
    handle: JoinHandle<()>,
}

/// State of the controller's main loop.
struct LoopState {
    controller: Controller,
    places: watch::Sender<Places>,
    tasks: BTreeMap<ClusterKey, Task>,
    ending: BTreeMap<ClusterKey, JoinHandle<()>>,
    /// The error and the generation of each object that cannot be parsed.
    unreadable: BTreeMap<ClusterKey, (String, Option<i64>)>,
    records: Grouped,
    switchovers: Grouped,
    operations: Grouped,
    registrations: Grouped,
    registered: BTreeMap<ClusterKey, Arc<MysqlRegistrationSpec>>,
}

impl Controller {
    /// Creates a controller that sends its output to `changes`. The controller waits while that channel is full.
    pub fn new(client: &Client, scope: Scope, changes: mpsc::Sender<ClusterChange>) -> Self {
        let (synced, known) = (watch::Sender::new(false), watch::Sender::new(model::Known::new()));
        let (client, switch) = (DebugClient(client.clone()), watch::Sender::new(Some(Recoveries::Enabled)).subscribe());
        let (claims, owners, routes, finalizers, secret_cache) = Default::default();
        Self {
            client,
            scope,
            nodes: true,
            switch,
            changes,
            claims,
            owners,
            routes,
            finalizers,
            synced,
            known,
            secret_cache,
            shards: None,
        }
    }

    /// Sets whether the controller watches nodes. Without nodes, pods have no zone and no region.
    pub(crate) fn with_nodes(self, nodes: bool) -> Self {
        Self { nodes, ..self }
    }

    /// Sets the shards, so that the controller does less for the clusters of other replicas.
    pub(crate) fn with_shards(self, shards: Option<Shards>) -> Self {
        Self { shards, ..self }
    }

    /// Sets the channel that carries the global switch for automatic recoveries. Without it, recoveries are enabled.
    pub(crate) fn with_switch(self, switch: RecoverySwitchReceiver) -> Self {
        Self { switch, ..self }
    }

    /// Returns a receiver that becomes true after the first list of clusters and of `MysqlFailover` records.
    pub fn synced(&self) -> watch::Receiver<bool> {
        self.synced.subscribe()
    }

    /// Returns a receiver of all clusters with their latest status, including the rejected ones.
    pub(crate) fn clusters(&self) -> watch::Receiver<model::Known> {
        self.known.subscribe()
    }

    /// Returns the registry of which `MysqlCluster` owns which replication topology.
    pub fn owners(&self) -> Owners {
        self.owners.clone()
    }

    /// Returns the registry of the clusters' routes in external systems, such as DNS and proxies.
    pub(crate) fn route_claims(&self) -> RouteClaims {
        self.routes.clone()
    }

    /// Returns the tracker of the recovery finalizers on all clusters and `MysqlFailover` records.
    pub fn finalizers(&self) -> Finalizers {
        self.finalizers.clone()
    }

    fn apis<K>(&self) -> Vec<Api<K>>
    where
        K: Resource<DynamicType = (), Scope = kube::core::NamespaceResourceScope>,
    {
        let client = || self.client.0.clone();
        match &self.scope {
            Scope::All => vec![Api::all(client())],
            Scope::Namespaces(names) => names.iter().map(|name| Api::namespaced(client(), name)).collect(),
        }
    }

    /// Runs the controller until `stop` is cancelled.
    pub async fn run(self, stop: CancellationToken) {
        let mut clusters = Watches::<DeserializeGuard<MysqlCluster>>::new(self.apis());
        let mut records = Watches::<DeserializeGuard<MysqlFailover>>::new(self.apis()).observed(log_change);
        let mut switchovers = Watches::<DeserializeGuard<MysqlSwitchover>>::new(self.apis()).observed(log_change);
        let mut operations = Watches::<DeserializeGuard<MysqlOperation>>::new(self.apis()).observed(log_change);
        let mut registrations = Watches::<DeserializeGuard<MysqlRegistration>>::new(self.apis()).observed(log_change);
        let nodes = self.nodes.then(|| Api::all(self.client.0.clone()));
        let mut nodes = Watches::<PartialObjectMeta<Node>>::new(nodes.into_iter().collect());
        let mut state = LoopState {
            controller: self,
            places: watch::Sender::new(Places::new()),
            tasks: BTreeMap::new(),
            ending: BTreeMap::new(),
            unreadable: BTreeMap::new(),
            records: Grouped::default(),
            switchovers: Grouped::default(),
            operations: Grouped::default(),
            registrations: Grouped::default(),
            registered: BTreeMap::new(),
        };
        // Load the registrations and the global recovery switch before any cluster starts, so that maintenance and a
        // global pause apply from the first probe.
        let mut switch = state.controller.switch.clone();
        tokio::select! {
            () = stop.cancelled() => return,
            () = registrations.listed("MysqlRegistration") => state.update_registrations(registrations.objects()),
        }
        tokio::select! {
            () = stop.cancelled() => return,
            _known = switch.wait_for(Option::is_some) => {}
        }
        loop {
            tokio::select! {
                () = stop.cancelled() => break,
                () = clusters.changed("MysqlCluster") => state.update_clusters(clusters.objects()).await,
                () = records.changed("MysqlFailover") => state.update_records(records.objects()).await,
                () = switchovers.changed("MysqlSwitchover") => state.update_switchovers(switchovers.objects()).await,
                () = operations.changed("MysqlOperation") => state.update_operations(operations.objects()).await,
                () = registrations.changed("MysqlRegistration") => state.update_registrations(registrations.objects()),
                () = state.records.due() => state.update_records(records.objects()).await,
                () = state.switchovers.due() => state.update_switchovers(switchovers.objects()).await,
                () = state.operations.due() => state.update_operations(operations.objects()).await,
                () = nodes.changed("Node") => state.update_nodes(nodes.objects()),
            }
            let synced = clusters.complete_with(&records);
            state.controller.synced.send_if_modified(|old| !std::mem::replace(old, *old || synced) && synced);
        }
        for task in state.tasks.into_values() {
            task.handle.abort();
        }
    }
}

impl LoopState {
    async fn send(&self, key: ClusterKey, what: Change) {
        if self.controller.changes.send(ClusterChange { key, what }).await.is_err() {
            tracing::debug!("dropping a cluster change because the engine has stopped");
        }
    }

    async fn update_clusters(&mut self, found: impl Iterator<Item = &DeserializeGuard<MysqlCluster>>) {
        let found: Vec<_> = found.collect();
        let has_changes =
            |it: &DeserializeGuard<MysqlCluster>| it.0.as_ref().is_ok_and(MysqlCluster::has_changed_servers);
        self.controller.finalizers.track_clusters(found.iter().map(|it| (it.meta(), has_changes(it))));
        let (mut present, mut unreadable) = (BTreeMap::new(), BTreeMap::new());
        for guard in found {
            match &guard.0 {
                Ok(cluster) => drop(present.insert(key_of(cluster), cluster)),
                Err(invalid) => {
                    let key = ClusterKey { namespace: guard.namespace().unwrap_or_default(), name: guard.name_any() };
                    unreadable.insert(key, (invalid.error.clone(), invalid.metadata.generation));
                }
            }
        }
        for (key, cluster) in &present {
            self.update_cluster(key, cluster);
        }
        let gone: Vec<_> = self
            .tasks
            .keys()
            .filter(|key| !present.contains_key(*key) && !unreadable.contains_key(*key))
            .cloned()
            .collect();
        for key in gone {
            if let Some(task) = self.tasks.remove(&key) {
                // Dropping `task` closes the object's channel, which ends its reconciler.
                self.controller.known.send_modify(|known| drop(known.remove(&key)));
                self.controller.owners.remove(&key);
                self.controller.routes.remove(&key);
                self.ending.insert(key, task.handle);
            }
        }
        self.ending.retain(|_, handle| !handle.is_finished());
        for (key, found @ (error, generation)) in &unreadable {
            if self.unreadable.get(key) != Some(found) {
                let problem = Problem { category: "Unreadable".to_owned(), message: error.clone() };
                let changes = self.registered.get(key).map(|registered| registered.changes.clone()).unwrap_or_default();
                let (generation, cluster_name) = (*generation, key.name.clone());
                let off = if self.tasks.contains_key(key) { Some(self.read_switches(key).await) } else { None };
                let refusal = Refusal { generation, cluster_name, problem, stop: false, changes, off };
                self.send(key.clone(), Change::Invalid(refusal)).await;
            }
        }
        // An object that could never be parsed has no reconciler to report its deletion, so report it here.
        let removed = |key: &&ClusterKey| {
            !present.contains_key(*key) && !unreadable.contains_key(*key) && !self.ending.contains_key(*key)
        };
        for key in self.unreadable.keys().filter(removed).cloned().collect::<Vec<_>>() {
            self.send(key, Change::Gone).await;
        }
        self.unreadable = unreadable;
    }

    /// Reads what an object that cannot be parsed turns off. If that fails, the cluster counts as paused.
    async fn read_switches(&self, key: &ClusterKey) -> Off {
        let (client, resource) = (self.controller.client.0.clone(), ApiResource::erase::<MysqlCluster>(&()));
        let api = Api::<DynamicObject>::namespaced_with(client, &key.namespace, &resource);
        let spec = match timeout(READ_TIMEOUT, api.get(&key.name)).await {
            Ok(Ok(mut object)) => object.data["spec"].take(),
            _ => {
                tracing::warn!(cluster = %key, "pausing the cluster, because its spec could not be read");
                serde_json::json!({ "paused": true })
            }
        };
        Off::new(&spec, None, BTreeSet::new())
    }

    fn update_cluster(&mut self, key: &ClusterKey, cluster: &MysqlCluster) {
        if let Some(task) = self.tasks.get(key) {
            task.object.send_if_modified(|old| {
                let cluster = with_generated_names(cluster);
                let new = **old != *cluster;
                if new {
                    *old = Arc::new(cluster.into_owned());
                    self.publish(key, old);
                }
                new
            });
            return;
        }
        let object = Arc::new(with_generated_names(cluster).into_owned());
        self.publish(key, &object);
        let object = watch::Sender::new(object);
        let registered = watch::Sender::new(self.registered.get(key).cloned().unwrap_or_default());
        let inputs = Channels {
            object: object.subscribe(),
            places: self.places.subscribe(),
            recovery_switch: self.controller.switch.clone(),
            registered: registered.subscribe(),
            claims: self.controller.claims.clone(),
            changes: self.controller.changes.clone(),
        };
        let reconciler = Reconciler::with_channels(&self.controller.client.0, key.clone(), inputs)
            .sharing(self.controller.secret_cache.clone(), self.controller.shards.as_ref());
        let before = self.ending.remove(key);
        let handle = tokio::spawn(async move {
            // If an earlier object had the same name, its reconciler must report the deletion first.
            if let Some(before) = before {
                drop(before.await);
            }
            Box::pin(reconciler.run()).await;
        });
        self.tasks.insert(key.clone(), Task { object, registered, handle });
    }

    fn publish(&self, key: &ClusterKey, object: &Arc<MysqlCluster>) {
        self.controller.owners.register(key, object);
        self.controller.routes.register(key, object);
        self.controller.known.send_modify(|known| drop(known.insert(key.clone(), Arc::clone(object))));
    }

    async fn update_records(&mut self, found: impl Iterator<Item = &DeserializeGuard<MysqlFailover>>) {
        let found: Vec<_> = found.collect();
        self.controller.finalizers.track_records(&found);
        for (key, now) in self.records.changes(found.into_iter(), |record| &record.spec.cluster_name) {
            self.send(key, Change::Records(now)).await;
        }
    }

    async fn update_switchovers(&mut self, found: impl Iterator<Item = &DeserializeGuard<MysqlSwitchover>>) {
        for (key, now) in self.switchovers.changes(found, |request| &request.spec.cluster_name) {
            self.send(key, Change::Switchovers(now)).await;
        }
    }

    async fn update_operations(&mut self, found: impl Iterator<Item = &DeserializeGuard<MysqlOperation>>) {
        for (key, now) in self.operations.changes(found, |request| &request.spec.cluster_name) {
            self.send(key, Change::Operations(now)).await;
        }
    }

    fn update_registrations<'a>(&mut self, found: impl Iterator<Item = &'a DeserializeGuard<MysqlRegistration>>) {
        // A `MysqlRegistration` has the same name as its `MysqlCluster`.
        for (key, group) in self.registrations.changes(found, |one| one.metadata.name.as_deref().unwrap_or_default()) {
            match group.into_iter().next() {
                Some(one) => drop(self.registered.insert(key.clone(), Arc::new(one.spec))),
                None => drop(self.registered.remove(&key)),
            }
            let Some(task) = self.tasks.get(&key) else { continue };
            let now = self.registered.get(&key).cloned().unwrap_or_default();
            task.registered.send_if_modified(|old| std::mem::replace(old, Arc::clone(&now)) != now);
        }
    }

    fn update_nodes<'a>(&mut self, found: impl Iterator<Item = &'a PartialObjectMeta<Node>>) {
        let places: Places = found.map(|node| (node.name_any(), Place::of(node.labels()))).collect();
        self.places.send_if_modified(|old| {
            let new = *old != places;
            *old = places;
            new
        });
    }
}

/// Avoids a copy of the clusters that have no generated names, because every change of one cluster compares all.
fn with_generated_names(cluster: &MysqlCluster) -> Cow<'_, MysqlCluster> {
    match cluster.spec.has_only_instances() {
        true => Cow::Owned(cluster.clone().with_generated_names()),
        false => Cow::Borrowed(cluster),
    }
}

#[cfg(test)]
mod tests;
