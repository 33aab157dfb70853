//! Builds the desired Services and EndpointSlices, and checks the ownership of existing ones. Performs no IO.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use k8s_openapi::{
    api::{
        core::v1::{Service, ServicePort, ServiceSpec},
        discovery::v1::{Endpoint, EndpointConditions, EndpointPort, EndpointSlice},
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::ResourceExt;

use super::{ServiceConfig, ServiceRole, selector::Selector};
use crate::{
    core::model::id::{ClusterKey, ServerAddr},
    k8s::{
        apply::owned_by,
        restored::{LABEL_EXCLUDE, is_orphan},
    },
    v1alpha1::{GROUP, LABEL_CLUSTER, LABEL_ROLE},
};

/// Port name in the Service and in its slices. Kubernetes matches the ports by this name.
const PORT_NAME: &str = "mysql";
/// Label that links an EndpointSlice to its Service.
pub(super) const LABEL_SERVICE: &str = "kubernetes.io/service-name";
/// Label that names a slice's controller, so that other controllers do not modify the slice.
pub(super) const LABEL_MANAGED_BY: &str = "endpointslice.kubernetes.io/managed-by";
/// Label of a slice whose endpoints are pods of Baton's proxy.
const LABEL_PROXIED: &str = "mysql.baton.dev/proxied";

/// IP address family. The family of an EndpointSlice is immutable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Family {
    /// IPv4.
    Ipv4,
    /// IPv6.
    Ipv6,
}

impl Family {
    /// Returns the family of an IP address, or `None` for a host name.
    pub(crate) fn of(addr: &ServerAddr) -> Option<Self> {
        match addr.host().parse().ok()? {
            IpAddr::V4(_) => Some(Self::Ipv4),
            IpAddr::V6(_) => Some(Self::Ipv6),
        }
    }

    fn address_type(self) -> &'static str {
        match self {
            Self::Ipv4 => "IPv4",
            Self::Ipv6 => "IPv6",
        }
    }
}

/// Returns the name of a Service's EndpointSlice for one address family.
pub(crate) fn slice_name(service: &str, family: Family) -> String {
    match family {
        Family::Ipv4 => format!("{service}-baton"),
        Family::Ipv6 => format!("{service}-baton-ipv6"),
    }
}

fn role(part: ServiceRole) -> &'static str {
    match part {
        ServiceRole::Primary => "primary",
        ServiceRole::Replica => "replica",
    }
}

fn metadata(key: &ClusterKey, uid: &str, part: ServiceRole, name: String, labels: &[(&str, &str)]) -> ObjectMeta {
    let common = [(LABEL_CLUSTER, key.name.as_str()), (LABEL_ROLE, role(part))];
    let labels = common.iter().chain(labels).map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    ObjectMeta {
        name: Some(name),
        namespace: Some(key.namespace.clone()),
        labels: Some(labels.collect()),
        owner_references: Some(vec![owned_by(key, uid)]),
        ..ObjectMeta::default()
    }
}

/// Builds the desired Service, which has no selector.
pub(crate) fn service(key: &ClusterKey, uid: &str, config: &ServiceConfig) -> Service {
    let port = ServicePort {
        name: Some(PORT_NAME.to_owned()),
        port: i32::from(config.port),
        protocol: Some("TCP".to_owned()),
        ..ServicePort::default()
    };
    Service {
        metadata: metadata(key, uid, config.part, config.service.clone(), &[("app.kubernetes.io/managed-by", "baton")]),
        // Servers can have IPv4 or IPv6 addresses.
        spec: Some(ServiceSpec {
            ports: Some(vec![port]),
            ip_family_policy: Some("PreferDualStack".to_owned()),
            ..ServiceSpec::default()
        }),
        status: None,
    }
}

/// Builds the EndpointSlice that points to `primary`, or has no endpoint for `None`. `leaving` means that the primary's
/// pod is being deleted.
pub(crate) fn slice(
    key: &ClusterKey,
    uid: &str,
    config: &ServiceConfig,
    family: Family,
    primary: Option<&ServerAddr>,
    leaving: bool,
) -> EndpointSlice {
    let endpoints = primary.map(|addr| endpoint(addr, config.part, leaving)).into_iter().collect();
    let port = primary.map_or(config.port, ServerAddr::port);
    slice_of(key, uid, config, slice_name(&config.service, family), family, port, endpoints)
}

/// Builds the EndpointSlice that points to the pods of Baton's proxy. It has none while the Service selects them.
pub(super) fn proxy_slice(
    key: &ClusterKey,
    uid: &str,
    config: &ServiceConfig,
    family: Family,
    proxies: &BTreeSet<ServerAddr>,
) -> EndpointSlice {
    let mut built = slice(key, uid, config, family, proxies.first(), false);
    built.endpoints = Some(proxies.iter().map(|proxy| endpoint(proxy, config.part, false)).collect());
    built.labels_mut().insert(LABEL_PROXIED.to_owned(), "true".to_owned());
    built
}

/// Returns the proxies to which a slice points, or `None` if it does not point to proxies.
pub(super) fn proxies_of(slice: &EndpointSlice) -> Option<BTreeSet<ServerAddr>> {
    let port = slice.ports.as_ref().filter(|_| slice.labels().contains_key(LABEL_PROXIED))?.first()?.port?;
    let addresses = slice.endpoints.iter().flatten().flat_map(|endpoint| &endpoint.addresses);
    addresses.map(|address| ServerAddr::new(address, port.try_into().ok()?).ok()).collect()
}

/// Builds an EndpointSlice with the given name, port and endpoints.
pub(super) fn slice_of(
    key: &ClusterKey,
    uid: &str,
    config: &ServiceConfig,
    name: String,
    family: Family,
    port: u16,
    endpoints: Vec<Endpoint>,
) -> EndpointSlice {
    let port = EndpointPort {
        name: Some(PORT_NAME.to_owned()),
        port: Some(i32::from(port)),
        protocol: Some("TCP".to_owned()),
        app_protocol: None,
    };
    // In a restored copy of the namespace, the slice would route clients to the original servers.
    let labels = [(LABEL_SERVICE, config.service.as_str()), (LABEL_MANAGED_BY, GROUP), (LABEL_EXCLUDE, "true")];
    EndpointSlice {
        metadata: metadata(key, uid, config.part, name, &labels),
        address_type: family.address_type().to_owned(),
        endpoints: Some(endpoints),
        ports: Some(vec![port]),
    }
}

/// Builds the endpoint of a server. `leaving` means that its pod is being deleted.
///
/// Such a replica is marked as terminating and not ready, so it gets new connections only if there is no other replica.
/// Such a primary stays ready, because there is no other primary and ingress-nginx checks only `ready`.
pub(super) fn endpoint(addr: &ServerAddr, part: ServiceRole, leaving: bool) -> Endpoint {
    let ready = !leaving || part == ServiceRole::Primary;
    Endpoint {
        addresses: vec![addr.host().to_owned()],
        conditions: Some(EndpointConditions { ready: Some(ready), serving: Some(true), terminating: Some(leaving) }),
        ..Endpoint::default()
    }
}

/// Returns the label selector for the EndpointSlices that Baton created for a cluster.
pub(super) fn made_by_baton(key: &ClusterKey) -> String {
    format!("{LABEL_CLUSTER}={},{LABEL_MANAGED_BY}={GROUP}", key.name)
}

/// Checks whether a slice has the Service name and the role of `config`.
pub(super) fn is_of(slice: &EndpointSlice, config: &ServiceConfig) -> bool {
    let label = |name: &str| slice.labels().get(name).map(String::as_str);
    label(LABEL_SERVICE) == Some(&config.service) && label(LABEL_ROLE) == Some(role(config.part))
}

/// Returns the single server to which a slice points, or `Some(None)` if it has no endpoint. Returns `None` if the
/// slice has a form that Baton does not write.
pub(crate) fn endpoint_of(slice: &EndpointSlice) -> Option<Option<ServerAddr>> {
    let endpoints = slice.endpoints.as_deref().unwrap_or_default();
    let port = match slice.ports.as_deref().unwrap_or_default() {
        [port] if port.name.as_deref() == Some(PORT_NAME) => u16::try_from(port.port?).ok()?,
        _ => return None,
    };
    match endpoints {
        [] => Some(None),
        [only] => match only.addresses.as_slice() {
            [address] => ServerAddr::new(address, port).ok().map(Some),
            _ => None,
        },
        _ => None,
    }
}

/// Checks whether a slice has an owner reference to the `MysqlCluster` with this UID.
pub(crate) fn owned_by_uid(slice: &EndpointSlice, uid: &str) -> bool {
    slice.owner_references().iter().any(|owner| owner.uid == uid)
}

/// Ownership and state of an existing Service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Claim {
    /// The Service does not exist.
    Missing,
    /// The Service is not this cluster's, for a reason such as "has a selector".
    Foreign(String),
    /// The cluster owns the Service, but its ports or labels need an update.
    Differs,
    /// The cluster owns the Service, and it is up to date.
    AsWanted,
}

/// Checks whether the `MysqlCluster` with this `uid` owns the Service `found`, and whether the Service matches
/// `wanted`.
pub(crate) fn claim(found: Option<&Service>, uid: &str, wanted: &Service) -> Claim {
    let Some(found) = found else { return Claim::Missing };
    let owner = found.owner_references().iter().find(|owner| owner.controller == Some(true));
    let spec = found.spec.clone().unwrap_or_default();
    let restored = wanted.labels().get(LABEL_CLUSTER).is_some_and(|cluster| is_orphan(found, cluster));
    if !restored && owner.is_none_or(|owner| owner.uid != uid) {
        let reason = owner.map(|owner| format!("is owned by {} {} (UID {})", owner.kind, owner.name, owner.uid));
        return Claim::Foreign(reason.unwrap_or_else(|| "is not owned by this MysqlCluster".to_owned()));
    }
    if spec.selector.is_some_and(|selector| !selector.is_empty()) && Selector::of(found).is_none() {
        return Claim::Foreign("has a selector".to_owned());
    }
    let ports = |spec: &ServiceSpec| {
        let ports = spec.ports.iter().flatten();
        ports.map(|port| (port.name.clone(), port.port)).collect::<Vec<_>>()
    };
    let labelled =
        |labels: &BTreeMap<String, String>| wanted.labels().iter().all(|(key, value)| labels.get(key) == Some(value));
    let same = wanted.spec.as_ref().map(ports) == found.spec.as_ref().map(ports) && labelled(found.labels());
    if same && !restored && Selector::of(found) == Selector::of(wanted) { Claim::AsWanted } else { Claim::Differs }
}
