//! What clouds and service meshes need to know about a Service, beyond its name and addresses. Performs no IO.

use std::collections::BTreeMap;

use k8s_openapi::api::{core::v1::ObjectReference, discovery::v1::EndpointSlice};

use crate::{controllers::model::desired::Desired, v1alpha1::mysql_cluster::routing::ServiceOptions};

#[derive(Debug, Default)]
pub(super) struct Details {
    /// The options with which the Service is created.
    pub(super) options: ServiceOptions,
    /// Names of the servers' pods, by IP address.
    servers: BTreeMap<String, String>,
    /// Names of the proxy's pods, by IP address.
    pub(super) proxies: BTreeMap<String, String>,
}

impl Details {
    pub(super) fn update(&mut self, desired: &Desired, service: &str) {
        let options = desired.routes.options.iter().find(|(name, _)| name == service);
        self.options = options.map(|(_, options)| options.clone()).unwrap_or_default();
        let servers = desired.policy.servers.iter();
        self.servers = servers.filter_map(|(addr, it)| Some((addr.host().to_owned(), it.pod_name.clone()?))).collect();
    }

    /// Adds a `targetRef` to each endpoint that is a pod. Without one, AWS's load balancers skip the endpoint, and Linkerd
    /// gives it no identity.
    pub(super) fn name_pods(&self, mut slice: EndpointSlice) -> EndpointSlice {
        for endpoint in slice.endpoints.iter_mut().flatten() {
            let pod = endpoint.addresses.first().and_then(|ip| self.servers.get(ip).or_else(|| self.proxies.get(ip)));
            endpoint.target_ref = pod.map(|name| ObjectReference {
                kind: Some("Pod".to_owned()),
                namespace: slice.metadata.namespace.clone(),
                name: Some(name.clone()),
                ..ObjectReference::default()
            });
        }
        slice
    }
}
