//! Lets Kubernetes maintain the endpoints of a Service that points to Baton's proxy, so that a pod can be replaced while no
//! operator runs.
//!
//! The selector matches the proxy's pods only while exactly the ready ones should get clients. Otherwise Baton lists the
//! endpoints itself, and the selector matches nothing. It is never removed, because Kubernetes would keep its last endpoints.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::{
    api::{core::v1::Service, discovery::v1::EndpointSlice},
    apimachinery::pkg::util::intstr::IntOrString,
};
use kube::{
    Api, Client, ResourceExt,
    api::{ListParams, Patch, PatchParams},
};
use serde_json::json;

use super::{
    BUDGET, Owner, ProxyFront, ServiceConfig, ServiceRole,
    objects::{LABEL_MANAGED_BY, LABEL_SERVICE},
};
use crate::{
    k8s::deadline::{CallError, call, within},
    v1alpha1::{
        LABEL_CLUSTER,
        mysql_cluster::{MYSQL_PORT, proxy::READ_PORT},
    },
};

/// The controller that maintains the EndpointSlices of a Service with a selector. It copies the Service's labels to them.
const CONTROLLER: &str = "endpointslice-controller.k8s.io";

/// The pods that Baton's selector matches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Selector {
    Proxies,
    Nothing,
}

/// Returns the labels of the proxy's pods.
pub(crate) fn proxy_labels(cluster: &str) -> BTreeMap<String, String> {
    Selector::Proxies.labels(cluster)
}

impl Selector {
    fn labels(self, cluster: &str) -> BTreeMap<String, String> {
        let component = if self == Self::Proxies { "proxy" } else { "none" };
        [(LABEL_CLUSTER, cluster), ("mysql.baton.dev/component", component)]
            .map(|(name, it)| (name.into(), it.into()))
            .into()
    }

    /// Returns the selector of a Service, if it is one of Baton's.
    pub(super) fn of(service: &Service) -> Option<Self> {
        let (cluster, found) = (service.labels().get(LABEL_CLUSTER)?, service.spec.as_ref()?.selector.as_ref()?);
        [Self::Proxies, Self::Nothing].into_iter().find(|it| it.labels(cluster) == *found)
    }

    pub(super) fn add_to(self, service: &mut Service, cluster: &str, role: ServiceRole) {
        let spec = service.spec.get_or_insert_default();
        spec.selector = Some(self.labels(cluster));
        let target = if role == ServiceRole::Primary { MYSQL_PORT } else { READ_PORT };
        for port in spec.ports.iter_mut().flatten().filter(|_| self == Self::Proxies) {
            port.target_port = Some(IntOrString::Int(target.into()));
        }
    }
}

/// Checks whether Kubernetes lists all of these proxies as ready endpoints of `service`.
pub(super) async fn are_listed(
    slices: &Api<EndpointSlice>,
    service: &str,
    front: &ProxyFront,
) -> Result<bool, CallError> {
    let labels = format!("{LABEL_SERVICE}={service},{LABEL_MANAGED_BY}={CONTROLLER}");
    let found = within(BUDGET, "list the EndpointSlices", slices.list(&ListParams::default().labels(&labels))).await?;
    let endpoints = found.iter().flat_map(|slice| slice.endpoints.iter().flatten());
    let ready = endpoints.filter(|it| it.conditions.as_ref().is_some_and(|it| it.ready == Some(true)));
    let hosts = BTreeSet::from_iter(ready.flat_map(|endpoint| &endpoint.addresses).map(String::as_str));
    Ok(front.pods.keys().all(|proxy| hosts.contains(proxy.host())))
}

/// Removes the proxies from each Service of the cluster that is not among `configs`.
pub(super) async fn clear_others(
    client: &Client,
    (key, uid): Owner<'_>,
    configs: &[ServiceConfig],
) -> Result<(), CallError> {
    let services: Api<Service> = Api::namespaced(client.clone(), &key.namespace);
    let slices: Api<EndpointSlice> = Api::namespaced(client.clone(), &key.namespace);
    let params = ListParams::default().labels(&format!("{LABEL_CLUSTER}={},{LABEL_MANAGED_BY}={CONTROLLER}", key.name));
    let found = call("list the EndpointSlices", slices.list(&params)).await?;
    let names = BTreeSet::from_iter(found.iter().filter_map(|slice| slice.labels().get(LABEL_SERVICE)));
    let patch = Patch::Merge(json!({ "spec": { "selector": Selector::Nothing.labels(&key.name) } }));
    for name in names.into_iter().filter(|name| configs.iter().all(|config| config.service != **name)) {
        let found = Box::pin(call("read the Service", services.get_opt(name))).await?;
        let own = found.filter(|it| it.owner_references().iter().any(|owner| owner.uid == uid));
        if own.as_ref().and_then(Selector::of) == Some(Selector::Proxies) {
            Box::pin(call("change the Service", services.patch(name, &PatchParams::default(), &patch))).await?;
        }
    }
    Ok(())
}
