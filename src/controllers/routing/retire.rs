//! Deletes the DNS names and Consul keys of a cluster that its fleet retires.

use std::collections::BTreeSet;

use kube::{Api, core::DeserializeGuard};

use super::{
    CALL_TIMEOUT, destinations,
    external::{ExternalRoutes, RouteSecret},
    hosts, points_to,
};
use crate::{
    controllers::{
        model::key_of,
        shared::{Shared, route_claims::Slot},
    },
    core::model::id::ClusterKey,
    k8s::{
        cache,
        deadline::{CallError, LIST, within},
    },
    v1alpha1::MysqlCluster,
};

/// Deletes the routes if `routing.deleteWhenPruned` asks for it. A route that points elsewhere stays, and so does one that
/// another cluster of the namespace lists: that can be the same servers under a new name.
pub(crate) async fn delete_routes(shared: &Shared, cluster: &MysqlCluster) -> Result<(), String> {
    if cluster.spec.routing.as_ref().is_none_or(|routing| routing.delete_when_pruned != Some(true)) {
        return Ok(());
    }
    let (key, routes) = (key_of(cluster), ExternalRoutes::of(cluster));
    let mut secret = RouteSecret::new(&shared.client, &key.namespace);
    let used = used_by_others(shared, &key).await.map_err(|error| error.to_string())?;
    if !shared.leads() {
        return Err("its routes were not deleted, because this operator is no longer the leader".to_owned());
    }
    let is_own = |slot| !used.contains(&slot) && shared.routes.check_allowed(&key, &slot).is_ok();
    let deleted: Result<(), Box<dyn std::error::Error + Send + Sync>> = async {
        for spec in routes.dns_names() {
            let name = secret.dns(spec).await?;
            if is_own(Slot::dns(spec)) && points_to(&hosts(name.current(CALL_TIMEOUT).await?), cluster) {
                name.delete(CALL_TIMEOUT).await?;
            }
        }
        for spec in &routes.keys {
            let keys = secret.consul(spec).await?;
            if is_own(Slot::consul(spec)) && points_to(&destinations(keys.current(CALL_TIMEOUT).await?), cluster) {
                keys.delete(CALL_TIMEOUT).await?;
            }
        }
        Ok(())
    }
    .await;
    deleted.map_err(|error| secret.redact(&error.to_string()))
}

async fn used_by_others(shared: &Shared, key: &ClusterKey) -> Result<BTreeSet<Slot>, CallError> {
    let api = Api::<DeserializeGuard<MysqlCluster>>::namespaced(shared.client.clone(), &key.namespace);
    let clusters = within(LIST, "list the MysqlClusters", Box::pin(cache::list(&api))).await?;
    let mut used = BTreeSet::new();
    for other in clusters.into_iter().filter_map(|guard| guard.0.ok()).filter(|other| key_of(other) != *key) {
        let routes = ExternalRoutes::of(&other);
        used.extend(routes.dns_names().map(Slot::dns).chain(routes.keys.iter().map(Slot::consul)));
    }
    Ok(used)
}
