//! Converts `spec.routing` to the desired Services and external routes.

use std::{collections::BTreeSet, iter};

use crate::{
    controllers::{
        model::routes::external_routes,
        routing::{
            external::ExternalRoutes,
            services::{ServiceConfig, ServiceRole},
        },
    },
    core::model::{id::ClusterKey, policy::Reading},
    v1alpha1::MysqlClusterSpec,
};

/// Returns the lag limit and the minimum count for the replicas that receive read traffic.
#[expect(clippy::cast_precision_loss, reason = "a lag limit beyond 2^53 ms is no limit")]
pub(crate) fn reading(spec: &MysqlClusterSpec) -> Reading {
    let routing = spec.routing.clone().unwrap_or_default();
    let default = Reading::default();
    Reading {
        max_lag_s: routing.max_replica_lag.map(|lag| lag.as_ms() as f64 / 1000.0).or(default.max_lag_s),
        min: routing.min_readable.map_or(default.min, |min| min as usize),
        uses_primary: routing.min_readable != Some(0),
    }
}

/// Returns the primary Service that the spec requests, if any.
pub(crate) fn primary_service_config(spec: &MysqlClusterSpec) -> Option<ServiceConfig> {
    let service = spec.routing.as_ref()?.primary_service.clone()?;
    Some(ServiceConfig { service, port: spec.port, part: ServiceRole::Primary })
}

/// Returns a name for each route of the cluster. No two clusters of a namespace may share one of these names.
pub(crate) fn routes(cluster: &ClusterKey, spec: &MysqlClusterSpec) -> BTreeSet<String> {
    route_names(cluster, spec).into_iter().collect()
}

/// Returns the first route that the spec lists twice.
pub(crate) fn first_duplicate(cluster: &ClusterKey, spec: &MysqlClusterSpec) -> Option<String> {
    let mut seen = BTreeSet::new();
    route_names(cluster, spec).into_iter().find(|name| !seen.insert(name.clone()))
}

fn route_names(cluster: &ClusterKey, spec: &MysqlClusterSpec) -> Vec<String> {
    let ExternalRoutes {
        dns,
        other_dns,
        proxies,
        hostgroups,
        keys,
        readers,
        options: _,
        proxy: _,
        has_proxy_status: _,
        queried_domain: _,
    } = external_routes(&cluster.name, spec);
    let services = primary_service_config(spec).into_iter().chain(readers);
    services
        .map(|route| format!("Service {}/{}", cluster.namespace, route.service))
        .chain(
            dns.into_iter()
                .chain(other_dns)
                .map(|dns| format!("DNS name {}", dns.name.trim_end_matches('.').to_ascii_lowercase())),
        )
        .chain(
            proxies
                .iter()
                .map(|proxy| format!("server {} of HAProxy {}", proxy.server, proxy.address.to_ascii_lowercase())),
        )
        .chain(hostgroups.iter().flat_map(|route| {
            let groups = iter::once(route.writer).chain(route.reader);
            groups.map(|group| format!("hostgroup {group} of ProxySQL {}", route.address.to_ascii_lowercase()))
        }))
        .chain(keys.iter().flat_map(|route| {
            let (url, datacenter) =
                (route.url.to_ascii_lowercase(), route.datacenter.as_deref().unwrap_or("the local datacenter"));
            let parts = ["", "/hostname", "/port", "/ipv4", "/ipv6"];
            parts.map(|part| format!("Consul key {}{part} in {datacenter} at {url}", route.key))
        }))
        .collect()
}
