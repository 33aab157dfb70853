//! What clouds and service meshes need to know about a Service, beyond its name and addresses. Performs no IO.

use std::collections::BTreeMap;

use k8s_openapi::api::{core::v1::ObjectReference, discovery::v1::EndpointSlice};

use super::ProxyFront;
use crate::{
    controllers::model::desired::Desired, core::model::policy::ServerFacts,
    v1alpha1::mysql_cluster::routing::ServiceOptions,
};

/// The pod behind an endpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EndpointPod {
    pub(crate) name: String,
    pub(crate) node: Option<String>,
}

#[derive(Debug, Default)]
pub(super) struct Details {
    /// The options with which the Service is created.
    pub(super) options: ServiceOptions,
    /// The servers' pods, by IP address.
    servers: BTreeMap<String, EndpointPod>,
    /// The proxy's pods, by IP address.
    proxies: BTreeMap<String, EndpointPod>,
}

impl Details {
    pub(super) fn update(&mut self, desired: &Desired, service: &str) {
        let options = desired.routes.options.iter().find(|(name, _)| name == service);
        self.options = options.map(|(_, options)| options.clone()).unwrap_or_default();
        let servers = desired.policy.servers.iter();
        let pod = |it: &ServerFacts| Some(EndpointPod { name: it.pod_name.clone()?, node: it.node_name.clone() });
        self.servers = servers.filter_map(|(addr, facts)| Some((addr.host().to_owned(), pod(facts)?))).collect();
    }

    pub(super) fn set_proxies(&mut self, front: &ProxyFront) {
        self.proxies = front.pods.iter().map(|(addr, pod)| (addr.host().to_owned(), pod.clone())).collect();
    }

    /// Adds `targetRef` and `nodeName` to each endpoint that is a pod. Without the first, AWS's load balancers skip the
    /// endpoint, and Linkerd gives it no identity. Without the second, the traffic policy `Local` drops all connections.
    pub(super) fn name_pods(&self, mut slice: EndpointSlice) -> EndpointSlice {
        for endpoint in slice.endpoints.iter_mut().flatten() {
            let pod = endpoint.addresses.first().and_then(|ip| self.servers.get(ip).or_else(|| self.proxies.get(ip)));
            endpoint.node_name = pod.and_then(|pod| pod.node.clone());
            endpoint.target_ref = pod.map(|pod| ObjectReference {
                kind: Some("Pod".to_owned()),
                namespace: slice.metadata.namespace.clone(),
                name: Some(pod.name.clone()),
                ..ObjectReference::default()
            });
        }
        slice
    }
}
