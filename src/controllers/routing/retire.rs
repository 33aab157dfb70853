//! Deletes the DNS names and Consul keys of a cluster that its fleet retires.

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
    v1alpha1::MysqlCluster,
};

/// Deletes the routes if `routing.deleteWhenPruned` asks for it. A route that points elsewhere stays, and so does one that
/// `is_used` by another cluster, whose primary may be on the same host.
pub(crate) async fn delete_routes(
    shared: &Shared,
    cluster: &MysqlCluster,
    is_used: impl Fn(&str) -> bool,
) -> Result<(), String> {
    if cluster.spec.routing.as_ref().is_none_or(|routing| routing.delete_when_pruned != Some(true)) {
        return Ok(());
    }
    let (key, routes) = (key_of(cluster), ExternalRoutes::of(cluster));
    let mut secret = RouteSecret::new(&shared.client, &key.namespace);
    let is_allowed = |slot| shared.routes.check_allowed(&key, &slot).is_ok();
    let deleted: Result<(), Box<dyn std::error::Error + Send + Sync>> = async {
        for spec in routes.dns_names() {
            let name = secret.dns(spec).await?;
            if is_allowed(Slot::dns(spec))
                && !is_used(&spec.name)
                && points_to(&hosts(name.current(CALL_TIMEOUT).await?), cluster)
            {
                name.delete(CALL_TIMEOUT).await?;
            }
        }
        for spec in &routes.keys {
            let keys = secret.consul(spec).await?;
            if is_allowed(Slot::consul(spec)) && points_to(&destinations(keys.current(CALL_TIMEOUT).await?), cluster) {
                keys.delete(CALL_TIMEOUT).await?;
            }
        }
        Ok(())
    }
    .await;
    deleted.map_err(|error| secret.redact(&error.to_string()))
}
