//! Watches the inputs of the `MysqlCluster` controller, and requests a reconciliation of the clusters that they concern.
//!
//! A cluster that is being deleted is managed until its finalizer is removed (see
//! [`crate::controllers::failover::finalizers`]). While the API server is unavailable, the last reported state stays in
//! force and the watches reconnect automatically.

use std::sync::Arc;

use futures::{StreamExt, stream};
use k8s_openapi::api::core::v1::Node;
use kube::{
    Api, Client, Resource, ResourceExt,
    core::{DeserializeGuard, PartialObjectMeta},
    runtime::controller::Config,
};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::{
    change::{Change, ClusterChange},
    claims::Claims,
    dereference::{Place, Places},
    grouped::{Grouped, log_changes},
    reconcile::ClusterReconciler,
    secrets::SecretCache,
};
use crate::{
    controllers::{
        control_loop,
        failover::finalizers::Finalizers,
        model::{ClusterStore, Known, key_of},
        shared::{ownership::Owners, route_claims::RouteClaims, shards::Shards},
        tasks::send_if_changed,
    },
    core::model::id::ClusterKey,
    k8s::{
        recovery_switch::{Recoveries, RecoverySwitchReceiver},
        watches::{Changed, Watches, apis},
    },
    v1alpha1::{MysqlCluster, MysqlFailover, MysqlOperation, MysqlRegistration, MysqlSwitchover},
};

type ClusterObject = DeserializeGuard<MysqlCluster>;

/// The `MysqlCluster` controller.
#[derive(derive_more::Debug)]
#[debug("ClusterController")]
pub struct ClusterController {
    client: Client,
    namespaces: Vec<String>,
    clusters: Watches<ClusterObject>,
    reads_nodes: bool,
    switch: RecoverySwitchReceiver,
    shards: Option<Shards>,
    changes: mpsc::Sender<ClusterChange>,
    owners: Owners,
    routes: RouteClaims,
    finalizers: Finalizers,
    synced: watch::Sender<bool>,
    known: watch::Sender<Known>,
}

impl ClusterController {
    /// Creates a controller for `namespaces`, or for all if the list is empty. It waits while `changes` is full.
    pub fn new(client: &Client, namespaces: &[String], changes: mpsc::Sender<ClusterChange>) -> Self {
        Self {
            client: client.clone(),
            namespaces: namespaces.to_vec(),
            clusters: Watches::new(apis(client, namespaces)),
            reads_nodes: true,
            switch: watch::channel(Some(Recoveries::Enabled)).1,
            shards: None,
            changes,
            owners: Owners::default(),
            routes: RouteClaims::default(),
            finalizers: Finalizers::default(),
            synced: watch::Sender::default(),
            known: watch::Sender::default(),
        }
    }

    /// Sets whether the controller watches nodes. Without nodes, pods have no zone and no region.
    pub(crate) fn with_nodes(self, reads_nodes: bool) -> Self {
        Self { reads_nodes, ..self }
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
    pub(crate) fn synced(&self) -> watch::Receiver<bool> {
        self.synced.subscribe()
    }

    /// Returns a receiver of all clusters with their latest status, including the rejected ones.
    pub(crate) fn clusters(&self) -> watch::Receiver<Known> {
        self.known.subscribe()
    }

    /// Returns the cache of the clusters, on which the other controllers of that kind run.
    pub(crate) fn store(&self) -> ClusterStore {
        self.clusters.store().clone()
    }

    /// Returns the registry of which `MysqlCluster` owns which replication topology.
    pub(crate) fn owners(&self) -> Owners {
        self.owners.clone()
    }

    /// Returns the registry of the clusters' routes in external systems, such as DNS and proxies.
    pub(crate) fn route_claims(&self) -> RouteClaims {
        self.routes.clone()
    }

    /// Returns the tracker of the recovery finalizers on all clusters and `MysqlFailover` records.
    pub(crate) fn finalizers(&self) -> Finalizers {
        self.finalizers.clone()
    }

    /// Runs the controller until `stop` is cancelled.
    pub async fn run(self, stop: CancellationToken) {
        stop.run_until_cancelled(Box::pin(self.control())).await;
    }

    async fn control(mut self) {
        // Load the registrations and the global recovery switch before any cluster starts, so that maintenance and a
        // global pause apply from the first probe.
        let mut registrations = Watches::new(apis(&self.client, &self.namespaces));
        while !registrations.is_settled() {
            log_changes(&registrations.changed().await);
        }
        drop(self.switch.wait_for(Option::is_some).await);
        let ((due, triggers), places, claims) = (control_loop::requests(), watch::Sender::default(), Claims::default());
        let reconciler = ClusterReconciler {
            client: self.client.clone(),
            known: self.clusters(),
            registrations: registrations.store().clone(),
            places: places.subscribe(),
            recovery_switch: self.switch.clone(),
            claims: claims.clone(),
            secrets: SecretCache::default(),
            shards: self.shards.clone(),
            due: due.clone(),
            changes: self.changes.clone(),
        };
        let store = self.store();
        tokio::select! {
            () = control_loop::run(reconciler, store, triggers, Config::default()) => {}
            () = self.watch(registrations, &places, claims.changes(), &due) => {}
        }
    }

    /// Sends the clusters whose inputs have changed to `due`. Records and requests need no validation, and go straight
    /// to the supervisors.
    async fn watch(
        &mut self,
        mut registrations: Watches<DeserializeGuard<MysqlRegistration>>,
        places: &watch::Sender<Places>,
        mut claims: watch::Receiver<u64>,
        due: &mpsc::Sender<ClusterKey>,
    ) {
        let (client, namespaces) = (&self.client, &self.namespaces);
        let mut records = Grouped::<MysqlFailover>::new(apis(client, namespaces), |it| &it.spec.cluster_name);
        let mut switchovers = Grouped::<MysqlSwitchover>::new(apis(client, namespaces), |it| &it.spec.cluster_name);
        let mut operations = Grouped::<MysqlOperation>::new(apis(client, namespaces), |it| &it.spec.cluster_name);
        let mut nodes = Watches::<PartialObjectMeta<Node>>::new(self.reads_nodes.then(|| Api::all(client.clone())));
        let mut terms = self.shards.as_ref().map_or_else(|| stream::pending().boxed(), Shards::term_changes);
        let mut moved = places.subscribe();
        loop {
            let mut keys = Vec::new();
            tokio::select! {
                changes = self.clusters.changed() => keys = self.publish(&changes),
                changes = registrations.changed() => {
                    log_changes(&changes);
                    keys.extend(changes.iter().flat_map(Changed::versions).map(key_of));
                }
                _ = nodes.changed() => {
                    let nodes = nodes.store().state();
                    send_if_changed(places, nodes.iter().map(|it| (it.name_any(), Place::of(it.labels()))).collect());
                }
                Ok(()) = moved.changed() => keys = self.keys(),
                Ok(()) = self.switch.changed() => keys = self.keys(),
                Ok(()) = claims.changed() => keys = self.keys(),
                Some(shard) = terms.next() => {
                    keys = self.keys();
                    keys.retain(|key| self.shards.as_ref().is_some_and(|shards| shards.of(key) == shard));
                }
                groups = records.changed() => {
                    let all = records.watches.store().state();
                    self.finalizers.track_records(&Vec::from_iter(all.iter().map(Arc::as_ref)));
                    ClusterChange::send_all(groups, Change::Records, &self.changes).await;
                }
                all = switchovers.changed() => ClusterChange::send_all(all, Change::Switchovers, &self.changes).await,
                all = operations.changed() => ClusterChange::send_all(all, Change::Operations, &self.changes).await,
            }
            for key in keys {
                // The control loop runs as long as this function.
                drop(due.send(key).await);
            }
            if self.clusters.is_complete_with(&records.watches) {
                send_if_changed(&self.synced, true);
            }
        }
    }

    fn keys(&self) -> Vec<ClusterKey> {
        self.known.borrow().keys().cloned().collect()
    }

    /// Passes changed clusters to the other controllers, and returns their keys. An object that cannot be parsed keeps
    /// its earlier version there.
    fn publish(&self, changes: &[Changed<ClusterObject>]) -> Vec<ClusterKey> {
        let all = self.clusters.store().state();
        let has_changes = |it: &ClusterObject| it.0.as_ref().is_ok_and(MysqlCluster::has_changed_servers);
        self.finalizers.track_clusters(all.iter().map(|it| (it.meta(), has_changes(it))));
        for Changed { old, new, .. } in changes {
            if let Some(deleted) = old.as_deref().filter(|old| new.as_ref().is_none_or(|new| new.uid() != old.uid())) {
                let key = key_of(deleted);
                self.known.send_modify(|known| drop(known.remove(&key)));
                self.owners.remove(&key);
                self.routes.remove(&key);
            }
            if let Some(DeserializeGuard(Ok(cluster))) = new.as_deref() {
                let (key, cluster) = (key_of(cluster), Arc::new(cluster.clone().with_generated_names()));
                self.owners.register(&key, &cluster);
                self.routes.register(&key, &cluster);
                self.known.send_modify(|known| drop(known.insert(key, cluster)));
            }
        }
        changes.iter().filter_map(|change| change.versions().next()).map(key_of).collect()
    }
}
