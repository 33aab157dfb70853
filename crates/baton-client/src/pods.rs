//! Converts pods to MySQL servers, with the zone and region of their nodes.

use std::collections::BTreeMap;

use baton_core::model::{id::ServerAddr, policy::ServerFacts};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;

/// Zone and region of a node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Place {
    /// `topology.kubernetes.io/zone`.
    pub zone: Option<String>,
    /// `topology.kubernetes.io/region`.
    pub region: Option<String>,
}

/// Zone and region by node name.
pub type Places = BTreeMap<String, Place>;

impl Place {
    /// Reads the zone and region from a node's labels.
    pub fn of(labels: &BTreeMap<String, String>) -> Self {
        let label = |name: &str| labels.get(&format!("topology.kubernetes.io/{name}")).cloned();
        Self { zone: label("zone"), region: label("region") }
    }
}

/// A MySQL server that runs in a selected pod.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PodServer {
    /// Zone, region and labels of the server.
    pub facts: ServerFacts,
    /// Stable DNS name of the pod, for verifying its TLS certificate. `None` unless the pod has a hostname and a
    /// subdomain.
    pub tls_name: Option<String>,
    /// UID of the pod if it is being deleted, otherwise `None`.
    pub leaving: Option<String>,
}

/// Converts the selected pods to servers. Skips pods that have terminated or have no IP address yet. A pod that is
/// being deleted still counts as a server.
pub fn servers_of<'a>(
    pods: impl IntoIterator<Item = &'a Pod>,
    places: &Places,
    port: u16,
) -> BTreeMap<ServerAddr, PodServer> {
    let server = |pod: &Pod| {
        let (status, spec) = (pod.status.as_ref()?, pod.spec.as_ref()?);
        let ended = matches!(status.phase.as_deref(), Some("Succeeded" | "Failed"));
        let addr = ServerAddr::new(status.pod_ip.as_deref()?, port).ok().filter(|_| !ended)?;
        let place = spec.node_name.as_ref().and_then(|node| places.get(node)).cloned().unwrap_or_default();
        let (Place { zone, region }, labels, pod_name) = (place, pod.labels().clone(), pod.metadata.name.clone());
        let node_name = spec.node_name.clone();
        let facts = ServerFacts { zone, region, labels, pod: true, pod_name, node_name, ..ServerFacts::default() };
        let named = spec.hostname.as_ref().zip(spec.subdomain.as_ref());
        let tls_name = named.map(|(host, domain)| {
            format!("{host}.{domain}.{}.svc", pod.namespace().unwrap_or_else(|| "default".to_owned()))
        });
        let leaving = pod.metadata.deletion_timestamp.as_ref().and_then(|_| pod.uid());
        Some((addr, PodServer { facts, tls_name, leaving }))
    };
    pods.into_iter().filter_map(server).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod(name: &str, ip: Option<&str>, phase: &str) -> Pod {
        serde_json::from_value(json!({
            "metadata": { "name": name, "namespace": "default", "labels": { "app": "shop" } },
            "spec": { "containers": [], "nodeName": "node-1", "hostname": name, "subdomain": "shop" },
            "status": { "podIP": ip, "phase": phase },
        }))
        .unwrap()
    }

    #[test]
    fn only_running_pods_with_an_ip_are_servers() {
        let pods =
            [pod("a", Some("10.0.0.1"), "Running"), pod("b", None, "Pending"), pod("c", Some("10.0.0.3"), "Failed")];
        let labels = [("topology.kubernetes.io/zone".to_owned(), "z1".to_owned())].into();
        let places = [("node-1".to_owned(), Place::of(&labels))].into();
        let found = servers_of(&pods, &places, 3307);
        assert_eq!(found.keys().map(ToString::to_string).collect::<Vec<_>>(), ["10.0.0.1:3307"]);
        let server = found.values().next().unwrap();
        assert_eq!(server.facts.zone.as_deref(), Some("z1"));
        assert_eq!(server.facts.region, None);
        assert_eq!(server.facts.node_name.as_deref(), Some("node-1"));
        assert_eq!(server.facts.labels["app"], "shop");
        assert_eq!(server.tls_name.as_deref(), Some("a.shop.default.svc"));
    }

    #[test]
    fn pods_have_no_zone_without_node_labels() {
        let found = servers_of(&[pod("a", Some("2001:db8::1"), "Running")], &Places::new(), 3306);
        assert_eq!(found.values().next().unwrap().facts.zone, None);
    }
}
