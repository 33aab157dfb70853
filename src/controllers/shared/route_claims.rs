//! Decides which cluster may change an HAProxy server, ProxySQL hostgroup, DNS name or Consul key that several clusters
//! list.
//!
//! One proxy can have many addresses, so addresses are not compared. The holder of a route is the cluster to whose
//! server the route currently points. That also works across operator restarts. A cluster that loses a route is still
//! managed, and still fails over.

use std::{
    collections::{BTreeMap, BTreeSet},
    iter,
    net::IpAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use hickory_net::proto::rr::Name as DnsName;
use tokio::time::Instant;

use crate::{
    controllers::model::{
        probed_servers,
        routes::{ConsulRoute, DnsRoute, ExternalRoutes, HaProxyRoute, ProxySqlRoute},
    },
    core::{
        model::id::{ClusterKey, ServerAddr},
        report::consul_keys,
    },
    v1alpha1::MysqlCluster,
};

/// Time for which a cluster does not change a route after the route last pointed to another cluster. A restarted proxy
/// forgets its target, and the holder needs a few seconds to restore it.
const GRACE: Duration = Duration::from_secs(60);

/// The kind of external system that routes clients: DNS, HAProxy, ProxySQL or Consul.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Dns,
    HaProxy,
    ProxySql,
    Consul,
}

/// An entry in an external system that points clients to servers: a DNS name, HAProxy server, ProxySQL hostgroup or
/// Consul key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Slot {
    pub(crate) kind: Kind,
    /// The `host:port` of the system, as the spec spells it.
    pub(crate) address: String,
    /// The DNS name, `backend/server`, hostgroup number or key.
    pub(crate) target: String,
}

/// A host to which a route points, with the port if the route has one.
pub(crate) type Destination = (String, Option<u16>);

/// Identifies a DNS name, proxy entry or Consul key without the system's address, which can have several spellings.
type Name = (Kind, String);

impl Slot {
    pub(crate) fn dns(route: &DnsRoute) -> Self {
        // The library that sends the update decodes escapes such as `\s`.
        let name = DnsName::from_ascii(&route.name).map_or_else(|_| route.name.clone(), |name| name.to_ascii());
        let target = name.trim_end_matches('.').to_ascii_lowercase();
        Self { kind: Kind::Dns, address: route.server.clone(), target }
    }

    pub(crate) fn haproxy(route: &HaProxyRoute) -> Self {
        Self { kind: Kind::HaProxy, address: route.address.clone(), target: route.server.clone() }
    }

    pub(crate) fn proxysql(route: &ProxySqlRoute, hostgroup: u32) -> Self {
        Self { kind: Kind::ProxySql, address: route.address.clone(), target: hostgroup.to_string() }
    }

    pub(crate) fn consul(route: &ConsulRoute) -> Self {
        let (scheme, host) = route.url.split_once("://").unwrap_or(("http", &route.url));
        let port = if scheme == "https" { 443 } else { 80 };
        let address = if host.parse::<ServerAddr>().is_ok() { host.to_owned() } else { format!("{host}:{port}") };
        Self { kind: Kind::Consul, address, target: route.key.clone() }
    }

    fn all(routes: &ExternalRoutes) -> impl Iterator<Item = Self> {
        let hostgroups = routes.hostgroups.iter().flat_map(|route| {
            iter::once(route.writer).chain(route.reader).map(move |hostgroup| Self::proxysql(route, hostgroup))
        });
        let dns = routes.dns_names().map(Self::dns);
        dns.chain(routes.proxies.iter().map(Self::haproxy))
            .chain(hostgroups)
            .chain(routes.keys.iter().map(Self::consul))
    }

    fn name(&self) -> Name {
        let target = if self.kind == Kind::Consul { consul_keys::parent(&self.target) } else { &self.target };
        (self.kind, target.to_owned())
    }
}

/// Registry of the DNS names, proxy entries and Consul keys that each cluster lists. Clones share their state.
#[derive(Debug, Clone, Default)]
pub(crate) struct RouteClaims(Arc<Mutex<Registry>>);

#[derive(Debug, Default)]
struct Registry {
    clusters: BTreeMap<ClusterKey, Entry>,
    by_name: BTreeMap<Name, BTreeSet<ClusterKey>>,
}

#[derive(Debug, Default)]
struct Entry {
    /// The servers that have accepted the cluster's login, also before the operator started.
    probed: BTreeSet<ServerAddr>,

    slots: BTreeMap<Slot, State>,
}

#[derive(Debug, Default)]
struct State {
    /// The servers to which the cluster last pointed this DNS name, proxy entry or Consul key. They may have left the
    /// cluster since.
    routed: BTreeSet<ServerAddr>,
    /// The other cluster to whose server this DNS name, proxy entry or Consul key last pointed, and when.
    lost_to: Option<(ClusterKey, Instant)>,
}

impl RouteClaims {
    fn lock(&self) -> MutexGuard<'_, Registry> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers the external routes and the servers of a new or changed `MysqlCluster`.
    pub(crate) fn register(&self, key: &ClusterKey, cluster: &MysqlCluster) {
        let routes = ExternalRoutes::of(cluster);
        let mut registry = self.lock();
        let mut before = registry.remove(key).slots;
        let slots: BTreeMap<_, _> =
            Slot::all(&routes).map(|slot| (slot.clone(), before.remove(&slot).unwrap_or_default())).collect();
        if slots.is_empty() {
            return;
        }
        for slot in slots.keys() {
            registry.by_name.entry(slot.name()).or_default().insert(key.clone());
        }
        let probed = cluster.status.as_ref().map(probed_servers).unwrap_or_default();
        registry.clusters.insert(key.clone(), Entry { probed, slots });
    }

    /// Removes the routes of a deleted `MysqlCluster`.
    pub(crate) fn remove(&self, key: &ClusterKey) {
        self.lock().remove(key);
    }

    /// Checks whether another cluster lists the same DNS name, proxy entry or Consul key, at any address. If none does,
    /// it need not be read before it is changed.
    pub(crate) fn has_rival(&self, key: &ClusterKey, slot: &Slot) -> bool {
        self.lock().by_name.get(&slot.name()).is_some_and(|clusters| clusters.iter().any(|other| other != key))
    }

    /// Returns the other cluster that holds a route, given where the route points now. `None` means that the cluster
    /// `key` may change it.
    pub(crate) fn holder(&self, key: &ClusterKey, slot: &Slot, current: &[Destination]) -> Option<ClusterKey> {
        let (mut registry, name) = (self.lock(), slot.name());
        let Registry { clusters, by_name } = &mut *registry;
        let points_to = |server: &ServerAddr| current.iter().any(|destination| is_server(destination, server));
        let rivals = by_name.get(&name)?;
        let holds = |rival: &&ClusterKey| {
            clusters.get(*rival).is_some_and(|entry| {
                let routed = entry.slots.values().flat_map(|state| &state.routed);
                entry.probed.iter().chain(routed).any(points_to)
            })
        };
        let holder = rivals.iter().filter(|rival| *rival != key).find(holds).cloned();
        let own = clusters.get_mut(key)?;
        // The current spec may no longer list the route while an earlier version of the spec is still in force.
        let mut unlisted = State::default();
        let state = own.slots.get_mut(slot).unwrap_or(&mut unlisted);
        let earlier = state.lost_to.take().filter(|(rival, at)| at.elapsed() < GRACE && rivals.contains(rival));
        if !own.probed.iter().chain(&state.routed).any(points_to) {
            state.lost_to = holder.map(|holder| (holder, Instant::now())).or(earlier);
        }
        state.lost_to.as_ref().map(|(holder, _)| holder.clone())
    }

    /// Records that the cluster has pointed the DNS name, proxy entry or Consul key `slot` to `servers`.
    pub(crate) fn routed(&self, key: &ClusterKey, slot: &Slot, servers: BTreeSet<ServerAddr>) {
        if let Some(state) = self.lock().clusters.get_mut(key).and_then(|entry| entry.slots.get_mut(slot)) {
            state.routed = servers;
        }
    }
}

impl Registry {
    fn remove(&mut self, key: &ClusterKey) -> Entry {
        let entry = self.clusters.remove(key).unwrap_or_default();
        for name in entry.slots.keys().map(Slot::name) {
            if self.by_name.get_mut(&name).is_some_and(|clusters| clusters.remove(key) && clusters.is_empty()) {
                self.by_name.remove(&name);
            }
        }
        entry
    }
}

fn is_server((host, port): &Destination, server: &ServerAddr) -> bool {
    let same_host = match (host.parse::<IpAddr>(), server.host().parse::<IpAddr>()) {
        (Ok(one), Ok(other)) => one == other,
        _ => host.trim_end_matches('.').eq_ignore_ascii_case(server.host().trim_end_matches('.')),
    };
    same_host && port.is_none_or(|port| port == server.port())
}

#[cfg(test)]
mod tests;
