//! Converts `spec.routing` to the desired Services and external routes.

use std::{collections::BTreeSet, iter};

use crate::{
    api::{
        MysqlClusterSpec,
        mysql_cluster::{Consul, HaProxy, ProxySql},
    },
    controllers::routing::{
        external::{ConsulRoute, DnsRoute, ExternalRoutes, HaProxyRoute, ProxySqlRoute},
        services::{ServiceConfig, ServiceRole},
    },
    core::model::{id::ClusterKey, policy::Reading},
};

/// Returns the lag limit and the minimum count for the replicas that receive read traffic.
#[expect(clippy::cast_precision_loss, reason = "a lag limit beyond 2^53 ms is no limit")]
pub(crate) fn reading(spec: &MysqlClusterSpec) -> Reading {
    let routing = spec.routing.clone().unwrap_or_default();
    let min = routing.min_readable.map_or(Reading::default().min, |min| min as usize);
    Reading { max_lag_s: routing.max_replica_lag.map(|lag| lag.as_ms() as f64 / 1000.0), min }
}

/// Returns the primary Service that the spec requests, if any.
#[must_use]
pub fn primary_service_config(spec: &MysqlClusterSpec) -> Option<ServiceConfig> {
    let service = spec.routing.as_ref()?.primary_service.clone()?;
    Some(ServiceConfig { service, port: spec.port, part: ServiceRole::Primary })
}

/// Returns all routes other than the primary Service: DNS name, proxies, Consul keys and the replica Service. `cluster`
/// is the name of the object, which is used in default names.
pub(crate) fn external_routes(cluster: &str, spec: &MysqlClusterSpec) -> ExternalRoutes {
    let routing = spec.routing.clone().unwrap_or_default();
    let name = routing.dns.as_ref().and_then(|zone| zone.name.clone().or_else(|| spec.domain.clone()));
    let dns = routing.dns.zip(name).map(|(zone, name)| DnsRoute {
        server: zone.server,
        zone: zone.zone,
        name,
        ttl_s: u32::try_from(zone.ttl.as_ms().div_ceil(1000)).unwrap_or(u32::MAX),
        secret: zone.tsig_secret_name,
    });
    let proxies = routing.proxies.iter().filter_map(|proxy| {
        let HaProxy { address, server } = proxy.haproxy.clone()?;
        let server = server.unwrap_or_else(|| format!("{cluster}/primary"));
        Some(HaProxyRoute { name: proxy.name.clone(), address, server })
    });
    let hostgroups = routing.proxies.iter().filter_map(|proxy| {
        let ProxySql { address, secret_name: secret, writer_hostgroup: writer, reader_hostgroup: reader } =
            proxy.proxysql.clone()?;
        Some(ProxySqlRoute { name: proxy.name.clone(), address, secret, writer, reader })
    });
    let services = [
        (routing.primary_service, routing.primary_service_options),
        (routing.replica_service.clone(), routing.replica_service_options),
    ];
    let options =
        services.into_iter().filter_map(|(name, options)| Some((name?, options.unwrap_or_default()))).collect();
    let readers =
        routing.replica_service.map(|service| ServiceConfig { service, port: spec.port, part: ServiceRole::Replica });
    let keys = routing.consul.iter().flat_map(|consul| keys(cluster, consul)).collect();
    ExternalRoutes { dns, proxies: proxies.collect(), hostgroups: hostgroups.collect(), keys, readers, options }
}

fn keys(cluster: &str, consul: &Consul) -> Vec<ConsulRoute> {
    let route = ConsulRoute {
        url: consul.url.trim_end_matches('/').to_owned(),
        key: consul.key.clone().unwrap_or_else(|| format!("mysql/master/{cluster}")),
        datacenter: None,
        secret: consul.secret_name.clone(),
    };
    let of = |name: &String| ConsulRoute { datacenter: Some(name.clone()), ..route.clone() };
    if consul.datacenters.is_empty() { vec![route] } else { consul.datacenters.iter().map(of).collect() }
}

/// Returns a name for each route of the cluster. No two clusters of a namespace may share one of these names.
#[must_use]
pub fn routes(cluster: &ClusterKey, spec: &MysqlClusterSpec) -> BTreeSet<String> {
    route_names(cluster, spec).into_iter().collect()
}

/// Returns the first route that the spec lists twice.
pub(crate) fn first_duplicate(cluster: &ClusterKey, spec: &MysqlClusterSpec) -> Option<String> {
    let mut seen = BTreeSet::new();
    route_names(cluster, spec).into_iter().find(|name| !seen.insert(name.clone()))
}

fn route_names(cluster: &ClusterKey, spec: &MysqlClusterSpec) -> Vec<String> {
    let ExternalRoutes { dns, proxies, hostgroups, keys, readers, options: _ } = external_routes(&cluster.name, spec);
    let services = primary_service_config(spec).into_iter().chain(readers);
    services
        .map(|route| format!("Service {}/{}", cluster.namespace, route.service))
        .chain(dns.map(|dns| format!("DNS name {}", dns.name.trim_end_matches('.').to_ascii_lowercase())))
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
