//! The controller of `MysqlCluster`: watches objects, records and nodes, keeps one
//! [`super::reconcile::Reconciler`] per object, and tells the engine what changed on one bounded channel.
//!
//! An object that is being deleted is served until its finalizer is removed (see [`super::finalizers`]). While the API
//! server is unavailable, the last reported state stays in force and the watches reconnect by themselves.

use std::{collections::BTreeMap, fmt::Debug, sync::Arc};

use k8s_openapi::api::core::v1::Node;
use kube::{
    Api, Client, ResourceExt,
    core::{DeserializeGuard, PartialObjectMeta, Resource},
};
use tokio::{
    sync::{broadcast, mpsc, watch},
    task::JoinHandle,
};
use tokio_util::sync::CancellationToken;

use super::{
    change::{Change, ClusterChange, Refusal},
    claims::Claims,
    dereference::{Place, Places, key_of},
    finalizers::Finalizers,
    grouped::Grouped,
    ownership::Owners,
    reconcile::{Inputs, Reconciler},
    route_claims::RouteClaims,
    status::Problem,
    watches::Watches,
};
use crate::{
    api::{MysqlCluster, MysqlFailover, MysqlOperation, MysqlRegistration, MysqlRegistrationSpec, MysqlSwitchover},
    core::id::ClusterKey,
    k8s::{
        audit::log_change,
        switch::{Acts, Recoveries},
    },
};

/// Requests to read Secrets again that may wait.
const REREADS_MAX: usize = 64;

/// Where the operator looks for objects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Scope {
    /// In every namespace.
    All,
    /// In these.
    Namespaces(Vec<String>),
}

/// The controller. Clones are handles of the same one.
#[derive(Debug, Clone)]
pub struct Controller {
    client: Handle,
    scope: Scope,
    nodes: bool,
    acts: Acts,
    changes: mpsc::Sender<ClusterChange>,
    claims: Claims,
    owners: Owners,
    routes: RouteClaims,
    finalizers: Finalizers,
    reread: broadcast::Sender<ClusterKey>,
    synced: watch::Sender<bool>,
    known: watch::Sender<Known>,
}

/// All clusters as they were last read.
pub type Known = BTreeMap<ClusterKey, Arc<MysqlCluster>>;

/// A client, which by itself cannot be printed.
#[derive(Clone)]
struct Handle(Client);

impl Debug for Handle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Client")
    }
}

/// A reconciler under way.
struct Task {
    object: watch::Sender<Arc<MysqlCluster>>,
    registered: watch::Sender<Arc<MysqlRegistrationSpec>>,
    handle: JoinHandle<()>,
}

/// What the running controller knows.
struct Running {
    controller: Controller,
    places: watch::Sender<Places>,
    tasks: BTreeMap<ClusterKey, Task>,
    ending: BTreeMap<ClusterKey, JoinHandle<()>>,
    unreadable: BTreeMap<ClusterKey, String>,
    records: Grouped,
    switchovers: Grouped,
    operations: Grouped,
    registrations: Grouped,
    registered: BTreeMap<ClusterKey, Arc<MysqlRegistrationSpec>>,
}

impl Controller {
    /// A controller that tells `changes`; the channel is bounded, and a full one is waited for.
    #[must_use]
    pub fn new(client: &Client, scope: Scope, changes: mpsc::Sender<ClusterChange>) -> Self {
        let reread = broadcast::Sender::new(REREADS_MAX);
        let (synced, known) = (watch::Sender::new(false), watch::Sender::new(Known::new()));
        let (client, acts) = (Handle(client.clone()), watch::Sender::new(Some(Recoveries::Enabled)).subscribe());
        let (claims, owners, routes, finalizers) = Default::default();
        Self { client, scope, nodes: true, acts, changes, claims, owners, routes, finalizers, reread, synced, known }
    }

    /// Whether nodes may be read. Without them pods have no zone and no region.
    #[must_use]
    pub fn with_nodes(self, nodes: bool) -> Self {
        Self { nodes, ..self }
    }

    /// By what it is known whether Baton acts by itself; without it does.
    #[must_use]
    pub fn with_switch(self, acts: Acts) -> Self {
        Self { acts, ..self }
    }

    /// Becomes true when objects and records were listed for the first time.
    #[must_use]
    pub fn synced(&self) -> watch::Receiver<bool> {
        self.synced.subscribe()
    }

    /// All clusters, served or not, with their newest status.
    #[must_use]
    pub fn known(&self) -> watch::Receiver<Known> {
        self.known.subscribe()
    }

    /// The ownership of the topologies of all objects.
    #[must_use]
    pub fn owners(&self) -> Owners {
        self.owners.clone()
    }

    /// The routes that all objects list in external systems.
    pub(crate) fn route_claims(&self) -> RouteClaims {
        self.routes.clone()
    }

    /// The finalizers of all objects and records, as the watches report them.
    #[must_use]
    pub fn finalizers(&self) -> Finalizers {
        self.finalizers.clone()
    }

    /// Reads the cluster's Secrets now, because a server refused the account.
    pub fn reread_secrets(&self, key: &ClusterKey) {
        // Without a reconciler there is nothing to read.
        drop(self.reread.send(key.clone()));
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

    /// Runs until `stop`.
    pub async fn run(self, stop: CancellationToken) {
        let mut clusters = Watches::<DeserializeGuard<MysqlCluster>>::new(self.apis());
        let mut records = Watches::<DeserializeGuard<MysqlFailover>>::new(self.apis()).observed(log_change);
        let mut switchovers = Watches::<DeserializeGuard<MysqlSwitchover>>::new(self.apis()).observed(log_change);
        let mut operations = Watches::<DeserializeGuard<MysqlOperation>>::new(self.apis()).observed(log_change);
        let mut registrations = Watches::<DeserializeGuard<MysqlRegistration>>::new(self.apis()).observed(log_change);
        let nodes = self.nodes.then(|| Api::all(self.client.0.clone()));
        let mut nodes = Watches::<PartialObjectMeta<Node>>::new(nodes.into_iter().collect());
        let mut running = Running {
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
        // What is to be left alone is so from the first look on.
        let mut acts = running.controller.acts.clone();
        tokio::select! {
            () = stop.cancelled() => return,
            () = registrations.listed("registrations") => running.take_registrations(registrations.objects()),
        }
        tokio::select! {
            () = stop.cancelled() => return,
            _known = acts.wait_for(Option::is_some) => {}
        }
        loop {
            tokio::select! {
                () = stop.cancelled() => break,
                () = clusters.changed("clusters") => running.take_clusters(clusters.objects()).await,
                () = records.changed("records") => running.take_records(records.objects()).await,
                () = switchovers.changed("switchovers") => running.take_switchovers(switchovers.objects()).await,
                () = operations.changed("operations") => running.take_operations(operations.objects()).await,
                () = registrations.changed("registrations") => running.take_registrations(registrations.objects()),
                () = running.records.due() => running.take_records(records.objects()).await,
                () = running.switchovers.due() => running.take_switchovers(switchovers.objects()).await,
                () = running.operations.due() => running.take_operations(operations.objects()).await,
                () = nodes.changed("nodes") => running.take_nodes(nodes.objects()),
            }
            let synced = clusters.complete_with(&records);
            running.controller.synced.send_if_modified(|old| !std::mem::replace(old, *old || synced) && synced);
        }
        for task in running.tasks.into_values() {
            task.handle.abort();
        }
    }
}

impl Running {
    async fn tell(&self, key: ClusterKey, what: Change) {
        if self.controller.changes.send(ClusterChange { key, what }).await.is_err() {
            tracing::debug!("nobody listens to the controller any more");
        }
    }

    async fn take_clusters(&mut self, found: impl Iterator<Item = &DeserializeGuard<MysqlCluster>>) {
        let found: Vec<_> = found.collect();
        self.controller.finalizers.track_clusters(found.iter().map(|guard| guard.meta()));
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
            self.take_cluster(key, cluster);
        }
        let gone: Vec<_> = self
            .tasks
            .keys()
            .filter(|key| !present.contains_key(*key) && !unreadable.contains_key(*key))
            .cloned()
            .collect();
        for key in gone {
            if let Some(task) = self.tasks.remove(&key) {
                // Its sender goes with `task`, and the reconciler with its sender.
                self.controller.known.send_modify(|known| drop(known.remove(&key)));
                self.controller.owners.remove(&key);
                self.controller.routes.remove(&key);
                self.ending.insert(key, task.handle);
            }
        }
        self.ending.retain(|_, handle| !handle.is_finished());
        for (key, (error, generation)) in &unreadable {
            if self.unreadable.get(key) != Some(error) {
                let problem = Problem { category: "Unreadable".to_owned(), message: error.clone() };
                let changes = self.registered.get(key).map(|registered| registered.changes.clone()).unwrap_or_default();
                let (generation, cluster_name) = (*generation, key.name.clone());
                let refusal = Refusal { generation, cluster_name, problem, stop: false, changes };
                self.tell(key.clone(), Change::Invalid(refusal)).await;
            }
        }
        // Nobody else says so of one that was never readable.
        let removed = |key: &&ClusterKey| {
            !present.contains_key(*key) && !unreadable.contains_key(*key) && !self.ending.contains_key(*key)
        };
        for key in self.unreadable.keys().filter(removed).cloned().collect::<Vec<_>>() {
            self.tell(key, Change::Gone).await;
        }
        self.unreadable = unreadable.into_iter().map(|(key, (error, _))| (key, error)).collect();
    }

    fn take_cluster(&mut self, key: &ClusterKey, cluster: &MysqlCluster) {
        if let Some(task) = self.tasks.get(key) {
            task.object.send_if_modified(|old| {
                let new = **old != *cluster;
                if new {
                    *old = Arc::new(cluster.clone());
                    self.know(key, old);
                }
                new
            });
            return;
        }
        let object = Arc::new(cluster.clone());
        self.know(key, &object);
        let object = watch::Sender::new(object);
        let registered = watch::Sender::new(self.registered.get(key).cloned().unwrap_or_default());
        let inputs = Inputs {
            object: object.subscribe(),
            places: self.places.subscribe(),
            acts: self.controller.acts.clone(),
            registered: registered.subscribe(),
            reread: self.controller.reread.subscribe(),
            claims: self.controller.claims.clone(),
            changes: self.controller.changes.clone(),
        };
        let reconciler = Reconciler::new(&self.controller.client.0, key.clone(), inputs);
        let before = self.ending.remove(key);
        let handle = tokio::spawn(async move {
            // An object of the same name that went before has to be told as gone first.
            if let Some(before) = before {
                drop(before.await);
            }
            Box::pin(reconciler.run()).await;
        });
        self.tasks.insert(key.clone(), Task { object, registered, handle });
    }

    fn know(&self, key: &ClusterKey, object: &Arc<MysqlCluster>) {
        self.controller.owners.register(key, object);
        self.controller.routes.register(key, object);
        self.controller.known.send_modify(|known| drop(known.insert(key.clone(), Arc::clone(object))));
    }

    async fn take_records(&mut self, found: impl Iterator<Item = &DeserializeGuard<MysqlFailover>>) {
        let found: Vec<_> = found.collect();
        self.controller.finalizers.track_records(&found);
        for (key, now) in self.records.changes(found.into_iter(), |record| &record.spec.cluster_name) {
            self.tell(key, Change::Records(now)).await;
        }
    }

    async fn take_switchovers(&mut self, found: impl Iterator<Item = &DeserializeGuard<MysqlSwitchover>>) {
        for (key, now) in self.switchovers.changes(found, |asked| &asked.spec.cluster_name) {
            self.tell(key, Change::Switchovers(now)).await;
        }
    }

    async fn take_operations(&mut self, found: impl Iterator<Item = &DeserializeGuard<MysqlOperation>>) {
        for (key, now) in self.operations.changes(found, |asked| &asked.spec.cluster_name) {
            self.tell(key, Change::Operations(now)).await;
        }
    }

    fn take_registrations<'a>(&mut self, found: impl Iterator<Item = &'a DeserializeGuard<MysqlRegistration>>) {
        // A registration has the name of its cluster.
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

    fn take_nodes<'a>(&mut self, found: impl Iterator<Item = &'a PartialObjectMeta<Node>>) {
        let places: Places = found.map(|node| (node.name_any(), Place::of(node.labels()))).collect();
        self.places.send_if_modified(|old| {
            let new = *old != places;
            *old = places;
            new
        });
    }
}

#[cfg(test)]
mod tests;
