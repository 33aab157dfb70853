//! Resolves an exact cluster name, server address or alias to clusters. Resolution uses cached data and happens before
//! any cluster task is queried. It therefore also finds clusters that are busy or unmanaged, and never returns another
//! cluster in their place.

use std::sync::Arc;

use super::Served;
use crate::{
    core::{
        id::{ClusterKey, ServerAddr},
        reason::Reason,
    },
    http::orchestrator::{
        Clusters,
        cluster::{By, Cluster, ambiguous},
    },
    k8s::controller::validate::{cluster_name, told},
};

impl Served {
    /// Returns the current state of the clusters that exactly match `name`. Fails if one of them does not respond or is
    /// unmanaged. If none matches exactly, returns all clusters that respond.
    pub(super) async fn named(&self, name: &str) -> Result<Vec<Cluster>, String> {
        let Some((by, meant)) = self.meant(name) else { return Ok(Clusters::all(self).await) };
        let (unserved, served): (Vec<_>, Vec<_>) =
            meant.into_iter().partition(|key| self.pictures.refused(key).is_some());
        if let Some(key) = unserved.iter().find(|key| served.is_empty() || !self.yields(key, by, name, &served)) {
            if served.iter().any(|other| other.namespace != key.namespace) {
                return Err(ambiguous(name, served.iter().chain([key])));
            }
            return Err(format!("the MysqlCluster {key} is not served: its conditions tell why"));
        }
        let doors = served.iter().filter_map(|key| Some((key.clone(), self.pictures.door(key)?))).collect();
        let clusters = self.ask_all(doors, false).await;
        match served.iter().find(|key| clusters.iter().all(|one| one.key != **key)) {
            Some(key) => Err(format!("{key} does not answer now: ask again")),
            None => Ok(clusters),
        }
    }

    /// Checks whether `name` should resolve to the `served` clusters instead of the unmanaged one. That is the case if
    /// the name is a server address, if the unmanaged cluster was rejected for a duplicate name, or if an older managed
    /// cluster has that name.
    fn yields(&self, unserved: &ClusterKey, by: By, name: &str, served: &[ClusterKey]) -> bool {
        let refusal = self.pictures.refused(unserved).and_then(|wanted| wanted.refusal);
        let duplicate = refusal.is_some_and(|refusal| Reason::DuplicateClusterName.is(&refusal.problem.category));
        let known = self.known.borrow();
        let created = |key| known.get(key).and_then(|object| object.metadata.creation_timestamp.as_ref());
        let is_called = |key| known.get(key).is_some_and(|object| cluster_name(object) == name);
        let older = |key| created(key).zip(created(unserved)).is_some_and(|(served, other)| served.0 < other.0);
        by == By::Server || duplicate || served.iter().any(|key| is_called(key) && older(key))
    }

    /// Returns the most specific kind of match for `name`, with the clusters that match in that way. `None` if no
    /// cluster matches.
    fn meant(&self, name: &str) -> Option<(By, Vec<ClusterKey>)> {
        let known = self.known.borrow();
        let by = |key: &ClusterKey, object| self.named_by(key, cluster_name(object) == name, || told(object), name);
        let named = known.iter().filter_map(|(key, object)| Some((by(key, object)?, key.clone())));
        // A MysqlCluster that cannot be parsed can only match by its object name.
        let unreadable = self.unserved().into_iter().map(|(key, ..)| key);
        let unreadable = unreadable.filter(|key| key.name == name && !known.contains_key(key));
        let mut found: Vec<_> = named.chain(unreadable.map(|key| (By::Name, key))).collect();
        // An object that has never been served takes no name from a cluster of another namespace. One that has been served
        // keeps the name ambiguous, or its scripts would suddenly act on the other cluster.
        let has_run = |key: &ClusterKey| {
            known.get(key).is_some_and(|it| it.status.as_ref().is_some_and(|it| it.primary.is_some()))
        };
        let is_served = |key: &ClusterKey| self.pictures.refused(key).is_none();
        let served: Vec<_> =
            found.iter().filter(|(_, key)| is_served(key)).map(|(_, key)| key.namespace.clone()).collect();
        found.retain(|(_, key)| is_served(key) || has_run(key) || served.iter().all(|it| *it == key.namespace));
        let best = found.iter().map(|(by, _)| *by).min()?;
        Some((best, found.into_iter().filter(|(by, _)| *by == best).map(|(_, key)| key).collect()))
    }

    /// Removes the alias of a cluster if it is the name of another cluster that is served, so that lists do not show it.
    pub(super) fn drop_taken_alias(&self, cluster: &mut Cluster) {
        let Some(alias) = cluster.registered.alias.as_deref() else { return };
        let taken = self.known.borrow().iter().any(|(key, object)| {
            *key != cluster.key && cluster_name(object) == alias && self.pictures.refused(key).is_none()
        });
        if taken {
            Arc::make_mut(&mut cluster.registered).alias = None;
        }
    }

    /// Returns how `name` matches one cluster. `called` is whether the MysqlCluster has that cluster name. `told`
    /// returns the servers in its spec and status, which are used if the cluster has no view yet.
    fn named_by(
        &self,
        key: &ClusterKey,
        called: bool,
        told: impl FnOnce() -> Vec<ServerAddr>,
        name: &str,
    ) -> Option<By> {
        let door = self.pictures.door(key);
        let desired = door.as_ref().and_then(|door| door.wanted.borrow().desired.clone());
        let called = called || desired.as_ref().is_some_and(|desired| desired.policy.cluster_name == name);
        let names = (key, desired.as_ref().and_then(|desired| desired.registered.alias.as_deref()));
        let view = door.as_ref().map(|door| door.view.borrow());
        match view.as_deref() {
            Some(Some(view)) => {
                By::of_cluster(name, names, called, view.servers.iter().map(|one| &one.addr).chain(&view.primary))
            }
            _ => By::of_cluster(name, names, called, &told()),
        }
    }
}
