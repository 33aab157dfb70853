//! The routes that a cluster's spec requests: Services, a DNS name, proxies and Consul keys.

use serde::{Deserialize, Serialize};

use crate::{
    core::fleet::object_name,
    v1alpha1::{
        MysqlCluster, MysqlClusterSpec,
        mysql_cluster::{Consul, HaProxy, ProxySql, instances::names, proxy::ProxySettings},
    },
};

/// Role of the servers to which a Service points.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServiceRole {
    /// The writable primary.
    Primary,
    /// The replicas that receive read traffic.
    Replica,
}

/// A Service that a cluster's spec requests.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceConfig {
    /// Name of the Service.
    pub service: String,
    /// Port of the Service.
    pub port: u16,
    /// Role of the servers behind the Service.
    pub part: ServiceRole,
}

/// A DNS name that points to the primary.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DnsRoute {
    /// Name server as host:port.
    pub server: String,
    /// DNS zone to update.
    pub zone: String,
    /// DNS name to update.
    pub name: String,
    /// TTL of the record, in seconds.
    pub ttl_s: u32,
    /// Secret with the TSIG key.
    pub secret: Option<String>,
}

/// An HAProxy server entry that points to the primary.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HaProxyRoute {
    /// Name of the proxy in `spec.routing.proxies`.
    pub name: String,
    /// Address of the HAProxy Runtime API, as host:port.
    pub address: String,
    /// Server entry to update, as `backend/server`.
    pub server: String,
}

/// ProxySQL hostgroups that point to the cluster's servers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProxySqlRoute {
    /// Name of the proxy in `spec.routing.proxies`.
    pub name: String,
    /// Address of the ProxySQL admin interface, as host:port.
    pub address: String,
    /// Secret with the ProxySQL admin account.
    pub secret: String,
    /// The hostgroup of the primary.
    pub writer: u32,
    /// The hostgroup of the replicas that receive read traffic.
    pub reader: Option<u32>,
}

/// Consul keys that hold the primary's address, in one datacenter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsulRoute {
    /// URL of the Consul HTTP API.
    pub url: String,
    /// Main key. The keys for the host name, port and IP addresses are below it.
    pub key: String,
    /// Consul datacenter. `None` uses the agent's own.
    pub datacenter: Option<String>,
    /// Secret with a token and certificates.
    pub secret: Option<String>,
}

/// All routes that a cluster's spec requests, except the primary Service.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExternalRoutes {
    /// DNS name of the primary.
    #[serde(skip)]
    pub dns: Option<DnsRoute>,
    /// HAProxy server entries for the primary.
    #[serde(skip)]
    pub proxies: Vec<HaProxyRoute>,
    /// ProxySQL hostgroups.
    #[serde(skip)]
    pub hostgroups: Vec<ProxySqlRoute>,
    /// Consul keys, with one entry per datacenter.
    #[serde(skip)]
    pub keys: Vec<ConsulRoute>,
    /// The Service that points to the replicas.
    pub readers: Option<ServiceConfig>,
    /// The name and the options of each Service.
    pub options: Vec<(String, crate::v1alpha1::mysql_cluster::routing::ServiceOptions)>,
    /// Baton's own proxy.
    pub proxy: Option<ProxyRoute>,
    /// Whether the status has the condition of that proxy, whose objects may therefore exist.
    pub has_proxy_status: bool,
    /// Further DNS names of the primary.
    #[serde(skip)]
    pub other_dns: Vec<DnsRoute>,
    /// The last result of `queries.domain`, if a DNS route may depend on it.
    pub queried_domain: Option<String>,
}

/// Baton's own proxy in front of the primary.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ProxyRoute {
    /// Its settings, with the Secrets that instances supply by default.
    pub(crate) settings: ProxySettings,
    /// The Secret of the instances' administrator.
    pub(crate) admin_secret: Option<String>,
}

// A toleration has no floating-point field.
impl Eq for ProxyRoute {}

impl ProxyRoute {
    fn of(cluster: &str, spec: &MysqlClusterSpec) -> Option<Self> {
        let mut settings = spec.routing.as_ref()?.proxy.clone()?;
        if spec.has_only_instances() {
            settings.certificate_secret_name.get_or_insert_with(|| names::server_secret(cluster));
        }
        Some(Self { settings, admin_secret: spec.has_only_instances().then(|| names::admin_secret(cluster)) })
    }
}

impl ExternalRoutes {
    /// Returns the routes of a cluster. Without `spec.domain`, the last result of `queries.domain` takes its place.
    pub(crate) fn of(cluster: &MysqlCluster) -> Self {
        let name = cluster.metadata.name.as_deref().unwrap_or_default();
        match queried_domain(cluster) {
            None => external_routes(name, &cluster.spec),
            domain => {
                let mut spec = cluster.spec.clone();
                spec.domain.clone_from(&domain);
                let routes = external_routes(name, &spec);
                Self { queried_domain: domain.filter(|_| routes.dns.is_some()), ..routes }
            }
        }
    }

    /// Checks whether the replica Service passes through Baton's proxy.
    pub(crate) fn proxies_readers(&self) -> bool {
        self.proxy.as_ref().is_some_and(|it| it.settings.include_replica_service == Some(true))
    }

    pub(crate) fn dns_names(&self) -> impl Iterator<Item = &DnsRoute> {
        self.dns.iter().chain(&self.other_dns)
    }

    /// Returns a short description of each route that points to the primary, for messages.
    pub fn writers(&self) -> Vec<String> {
        let names = self.dns_names().map(|dns| format!("DNS name {}", dns.name));
        let proxies = self.proxies.iter().map(|proxy| &proxy.name);
        let proxies =
            proxies.chain(self.hostgroups.iter().map(|config| &config.name)).map(|name| format!("proxy {name}"));
        let keys = self.keys.iter().map(|config| match &config.datacenter {
            Some(datacenter) => format!("Consul key {} in datacenter {datacenter}", config.key),
            None => format!("Consul key {}", config.key),
        });
        names.chain(proxies).chain(keys).collect()
    }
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
    let other = |name: &String| Some(DnsRoute { name: name.clone(), ..dns.clone()? });
    let other_dns = spec.other_domains.iter().filter_map(other).collect();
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
    let keys = routing.consul.iter().flat_map(|consul| {
        let alias = alias(cluster, spec).filter(|_| consul.key.is_none());
        [cluster].into_iter().chain(alias).flat_map(|name| keys(name, consul))
    });
    let keys = keys.collect();
    let (proxies, hostgroups, proxy) = (proxies.collect(), hostgroups.collect(), ProxyRoute::of(cluster, spec));
    ExternalRoutes { dns, other_dns, proxies, hostgroups, keys, readers, options, proxy, ..ExternalRoutes::default() }
}

/// Returns the domain that a query has supplied in place of `spec.domain`.
pub(crate) fn queried_domain(cluster: &MysqlCluster) -> Option<String> {
    let is_queried = cluster.spec.domain.is_none() && cluster.spec.queries.as_ref()?.domain.is_some();
    cluster.status.as_ref()?.domain.clone().filter(|_| is_queried)
}

/// Returns the cluster name if the object's name had to be respelled from it, as `pay-15967` from `Pay_15967`. Readers
/// of orchestrator's Consul keys expect the original.
fn alias<'a>(object: &str, spec: &'a MysqlClusterSpec) -> Option<&'a str> {
    spec.cluster_name.as_deref().filter(|name| *name != object && object_name(name).as_deref() == Some(object))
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
