//! Checks that a cluster may change a route in an external system: the installation allows it, and no other cluster
//! holds it.

use std::{collections::BTreeSet, sync::Arc};

use crate::{
    controllers::{
        model::Problem,
        shared::{
            allowed_routes::AllowedRoutes,
            route_claims::{Destination, RouteClaims, Slot},
        },
    },
    core::model::id::{ClusterKey, ServerAddr},
};

/// Decides which DNS names, proxy entries and Consul keys each cluster may change. Clones share their state.
#[derive(Debug, Clone, Default)]
pub(crate) struct RouteAccess {
    claims: RouteClaims,
    allowed: Arc<AllowedRoutes>,
}

impl RouteAccess {
    pub(crate) fn new(claims: RouteClaims, allowed: AllowedRoutes) -> Self {
        Self { claims, allowed: Arc::new(allowed) }
    }

    /// Checks that `--allowed-routes` permits the DNS name, proxy entry or Consul key `slot`. Must be called before the
    /// first connection to its address.
    pub(crate) fn check_allowed(&self, cluster: &ClusterKey, slot: &Slot) -> Result<(), Problem> {
        let (namespace, Slot { address, target, .. }) = (&cluster.namespace, slot);
        if self.allowed.allows(namespace, slot) {
            return Ok(());
        }
        let message = format!(
            "namespace {namespace} may not use {address}/{target}: remove it from spec.routing, or ask the administrator \
             of Baton to add it to allowedRoutes"
        );
        Err(Problem { category: "RouteNotAllowed".to_owned(), message })
    }

    /// Checks that no other cluster holds the DNS name, proxy entry or Consul key `slot`. `current` reads where it
    /// points, and is awaited only if another cluster lists the same name, entry or key.
    pub(crate) async fn check_free(
        &self,
        cluster: &ClusterKey,
        slot: &Slot,
        current: impl Future<Output = Result<Vec<Destination>, Problem>>,
    ) -> Result<(), Problem> {
        if !self.claims.has_rival(cluster, slot) {
            return Ok(());
        }
        let current = current.await?;
        let Some(holder) = self.claims.holder(cluster, slot, &current) else { return Ok(()) };
        let Slot { address, target, .. } = slot;
        let message = format!(
            "{target} at {address} points to a server of MysqlCluster {holder}, so this cluster does not change it: \
             remove it from spec.routing of one of the two objects"
        );
        Err(Problem { category: "DuplicateRoute".to_owned(), message })
    }

    /// Records that the cluster has pointed the DNS name, proxy entry or Consul key `slot` to `servers`.
    pub(crate) fn routed(&self, cluster: &ClusterKey, slot: &Slot, servers: BTreeSet<ServerAddr>) {
        self.claims.routed(cluster, slot, servers);
    }
}
