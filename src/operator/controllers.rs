//! Starts the controllers that are outside the failover path.

use kube::runtime::reflector::ObjectRef;
use tokio::sync::watch;

use super::Settings;
use crate::controllers::{
    backups,
    cluster::ClusterController,
    failover::finalizers::Finalizers,
    fleet, instances,
    model::{ClusterStore, Known},
    optional_kinds,
    shared::Shared,
    tasks::{Task, spawn},
    users,
};

/// The inputs of the controllers.
#[derive(Clone)]
pub(super) struct Controllers {
    settings: Settings,
    pub(super) known: watch::Receiver<Known>,
    store: ClusterStore,
    finalizers: Finalizers,
}

impl Controllers {
    pub(super) fn new(settings: &Settings, clusters: &ClusterController) -> Self {
        Self {
            settings: settings.clone(),
            known: clusters.clusters(),
            store: clusters.store(),
            finalizers: clusters.finalizers(),
        }
    }

    /// Starts the controllers for the clusters that `shared` serves. Fleets and finalizers belong to the first shard.
    pub(super) fn start(&self, shared: &Shared) -> Vec<Task> {
        let (settings, namespaces, known) =
            (&self.settings, || self.settings.namespaces.clone(), || self.known.clone());
        let own_pod = ObjectRef::new(&settings.pod_name).within(&settings.lease_namespace);
        let mut tasks = vec![
            spawn(instances::run(
                shared.clone(),
                settings.instances.clone(),
                namespaces(),
                settings.nodes,
                own_pod,
                known(),
                self.store.clone(),
            )),
            spawn(backups::run(shared.clone(), settings.backups.clone(), namespaces(), known(), self.store.clone())),
        ];
        tasks.extend(settings.users.then(|| spawn(users::run(shared.clone(), namespaces(), known()))));
        if shared.shard.is_none_or(|shard| shard == 0) {
            let leading = shared.clone();
            // Only the holder of the Lease writes, and it has listed all objects and records before it took the Lease.
            let may_write = move || leading.leads() && !leading.limiter.is_burst();
            tasks.push(spawn(self.finalizers.clone().run(shared.low_priority_client.clone(), may_write)));
            tasks.push(spawn(optional_kinds::report_operations(shared.clone(), namespaces())));
            tasks.push(spawn(fleet::run(shared.clone(), namespaces())));
        }
        tasks
    }
}
