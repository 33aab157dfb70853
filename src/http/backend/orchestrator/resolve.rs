//! Resolves an exact cluster name, server address or alias to clusters. Resolution uses cached data and happens before
//! any cluster task is queried. It therefore also finds clusters that are busy or unmanaged, and never returns another
//! cluster in their place.

use std::sync::Arc;

use super::ApiBackend;
use crate::{
    controllers::cluster::validation::{cluster_name, listed_addresses},
    core::{
        model::id::{ClusterKey, ServerAddr},
        report::reason::Reason,
    },
    http::orchestrator::{
        Clusters,
        cluster::{Cluster, NameMatch, ambiguous},
    },
};

impl ApiBackend {
    /// Returns the current state of the clusters that exactly match `name`. Fails if one of them does not respond or is
    /// unmanaged. If none matches exactly, returns all clusters that respond.
    pub(super) async fn named(&self, name: &str) -> Result<Vec<Cluster>, String> {
        let Some((by, keys)) = self.matching(name) else { return Ok(Clusters::all(self).await) };
        let (unserved, managed): (Vec<_>, Vec<_>) =
            keys.into_iter().partition(|key| self.is_rejected(key, self.known.borrow().get(key)));
        if let Some(key) =
            unserved.iter().find(|key| managed.is_empty() || !self.is_overridden(key, by, name, &managed))
        {
            if managed.iter().any(|other| other.namespace != key.namespace) {
                return Err(ambiguous(name, managed.iter().chain([key])));
            }
            return Err(format!(
                "the operator has rejected MysqlCluster {key}; for the reason, run: kubectl -n {} describe mysqlcluster {}",
                key.namespace, key.name
            ));
        }
        let handles = managed.iter().filter_map(|key| Some((key.clone(), self.registry.handle(key)?))).collect();
        let clusters = self.query_all(handles, false).await;
        match managed.iter().find(|key| clusters.iter().all(|one| one.key != **key)) {
            Some(key) => Err(format!("the operator has no current state of MysqlCluster {key}; retry shortly")),
            None => Ok(clusters),
        }
    }

    /// Checks whether `name` should resolve to the `managed` clusters instead of the unmanaged one. That is the case if
    /// the name is a server address, if the unmanaged cluster was rejected for a duplicate name, or if an older managed
    /// cluster has that name.
    fn is_overridden(&self, unserved: &ClusterKey, by: NameMatch, name: &str, managed: &[ClusterKey]) -> bool {
        let refusal = self.registry.refused(unserved).and_then(|resources| resources.refusal);
        let duplicate = refusal.is_some_and(|refusal| Reason::DuplicateClusterName.is(&refusal.problem.category));
        let known = self.known.borrow();
        let created = |key| known.get(key).and_then(|object| object.metadata.creation_timestamp.as_ref());
        let has_name = |key| known.get(key).is_some_and(|object| cluster_name(object) == name);
        let older = |key| created(key).zip(created(unserved)).is_some_and(|(managed, other)| managed.0 < other.0);
        by == NameMatch::Server || duplicate || managed.iter().any(|key| has_name(key) && older(key))
    }

    /// Returns the most specific kind of match for `name`, with the clusters that match in that way. `None` if no
    /// cluster matches.
    fn matching(&self, name: &str) -> Option<(NameMatch, Vec<ClusterKey>)> {
        let known = self.known.borrow();
        let by = |key: &ClusterKey, object| {
            self.match_kind(key, cluster_name(object) == name, || listed_addresses(object), name)
        };
        let named = known.iter().filter_map(|(key, object)| Some((by(key, object)?, key.clone())));
        // A MysqlCluster that cannot be parsed can only match by its object name.
        let unreadable = self.unserved().into_iter().map(|(key, ..)| key);
        let unreadable = unreadable.filter(|key| key.name == name && !known.contains_key(key));
        let mut found: Vec<_> = named.chain(unreadable.map(|key| (NameMatch::Name, key))).collect();
        // A MysqlCluster that has never been managed does not compete for a name with a managed cluster of another
        // namespace. One that was managed before keeps the name ambiguous. Otherwise scripts written for it would
        // suddenly act on the other cluster.
        let was_managed = |key: &ClusterKey| {
            known.get(key).is_some_and(|it| it.status.as_ref().is_some_and(|it| it.primary.is_some()))
        };
        let is_managed = |key: &ClusterKey| self.registry.refused(key).is_none();
        let managed: Vec<_> =
            found.iter().filter(|(_, key)| is_managed(key)).map(|(_, key)| key.namespace.clone()).collect();
        found.retain(|(_, key)| is_managed(key) || was_managed(key) || managed.iter().all(|it| *it == key.namespace));
        let best = found.iter().map(|(by, _)| *by).min()?;
        Some((best, found.into_iter().filter(|(by, _)| *by == best).map(|(_, key)| key).collect()))
    }

    /// Removes a cluster's alias if it is the name of another managed cluster, so that API lists do not show that
    /// alias.
    pub(super) fn drop_taken_alias(&self, cluster: &mut Cluster) {
        let Some(alias) = cluster.registered.alias.as_deref() else { return };
        let taken = self.known.borrow().iter().any(|(key, object)| {
            *key != cluster.key && cluster_name(object) == alias && self.registry.refused(key).is_none()
        });
        if taken {
            Arc::make_mut(&mut cluster.registered).alias = None;
        }
    }

    /// Returns how `name` matches one cluster. `has_name` is whether the MysqlCluster has that cluster name.
    /// `listed_servers` returns the servers in its spec and status, which are used if the cluster has not published a
    /// `ClusterView` yet.
    fn match_kind(
        &self,
        key: &ClusterKey,
        has_name: bool,
        listed_servers: impl FnOnce() -> Vec<ServerAddr>,
        name: &str,
    ) -> Option<NameMatch> {
        let handle = self.registry.handle(key);
        let desired = handle.as_ref().and_then(|handle| handle.resources.borrow().desired.clone());
        let has_name = has_name || desired.as_ref().is_some_and(|desired| desired.policy.cluster_name == name);
        let names = (key, desired.as_ref().and_then(|desired| desired.registered.alias.as_deref()));
        let view = handle.as_ref().map(|handle| handle.view.borrow());
        match view.as_deref() {
            Some(Some(view)) => NameMatch::of_cluster(
                name,
                names,
                has_name,
                view.servers.iter().map(|one| &one.addr).chain(&view.primary),
            ),
            _ => NameMatch::of_cluster(name, names, has_name, &listed_servers()),
        }
    }
}
