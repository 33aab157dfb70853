//! Routes read traffic through a Service without a selector, whose endpoints are the replicas that are fit for reads.
//!
//! All endpoints of an EndpointSlice share one port, so there is one slice for each combination of address family and
//! port.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::{
    core::v1::Service,
    discovery::v1::{Endpoint, EndpointSlice},
};
use kube::{Api, Client, ResourceExt, api::ListParams};

use super::{
    ProxyFront, RoutingError, ServiceConfig,
    details::Details,
    ensure,
    leftover::remove_one,
    objects::{Family, endpoint, is_of, made_by_baton, owned_by_uid, slice_name, slice_of},
    selector::{self, Selector},
};
use crate::{
    controllers::model::desired::Desired,
    core::model::id::{ClusterKey, ServerAddr},
    k8s::{apply::apply, deadline::call},
};

/// The replica Service of one cluster.
#[derive(Debug)]
pub struct Readers {
    services: Api<Service>,
    slices: Api<EndpointSlice>,
    key: ClusterKey,
    uid: String,
    details: Details,
    /// Whether Baton lists proxies that Kubernetes is about to list.
    pub(crate) is_handing_over: bool,
}

impl Readers {
    /// Creates the router for the `MysqlCluster` with this `key` and `uid`.
    pub fn new(client: &Client, key: ClusterKey, uid: &str) -> Self {
        let services = Api::namespaced(client.clone(), &key.namespace);
        let slices = Api::namespaced(client.clone(), &key.namespace);
        Self { services, slices, key, uid: uid.to_owned(), details: Details::default(), is_handing_over: false }
    }

    /// Takes the servers' pods and the options of `service` from the spec.
    pub(crate) fn update(&mut self, desired: &Desired, service: &str) {
        self.details.update(desired, service);
    }

    /// Points the replica Service to the servers in `to`. Servers in `leaving` are marked as terminating, and get new
    /// connections only if there is no other. Returns whether any EndpointSlice was changed.
    ///
    /// # Errors
    /// [`RoutingError`]. With [`RoutingError::NotAnAddress`], the servers that do have an IP address have been
    /// published.
    pub async fn route_to(
        &self,
        config: &ServiceConfig,
        to: &BTreeSet<ServerAddr>,
        leaving: &BTreeSet<ServerAddr>,
    ) -> Result<bool, RoutingError> {
        let selector = self.ensure(config, None).await?;
        let changed = Box::pin(self.write_slices(config, to, leaving)).await?;
        if selector == Some(Selector::Proxies) {
            self.ensure(config, Some(Selector::Nothing)).await?;
        }
        let unknown = to.iter().find(|addr| Family::of(addr).is_none());
        unknown.map_or(Ok(changed), |addr| Err(RoutingError::NotAnAddress(addr.clone())))
    }

    /// Points the replica Service to pods of Baton's proxy. Returns whether any EndpointSlice was changed.
    pub(crate) async fn route_through(
        &mut self,
        config: &ServiceConfig,
        front: &ProxyFront,
    ) -> Result<bool, RoutingError> {
        self.details.set_proxies(front);
        let (proxies, none) = (front.pods.keys().cloned().collect(), BTreeSet::new());
        self.is_handing_over = false;
        if !front.are_ready {
            return Box::pin(self.route_to(config, &proxies, &none)).await;
        }
        self.ensure(config, Some(Selector::Proxies)).await?;
        self.is_handing_over = !selector::are_listed(&self.slices, &config.service, front).await?;
        Box::pin(self.write_slices(config, if self.is_handing_over { &proxies } else { &none }, &none)).await
    }

    async fn ensure(
        &self,
        config: &ServiceConfig,
        selector: Option<Selector>,
    ) -> Result<Option<Selector>, RoutingError> {
        Box::pin(ensure(&self.services, (&self.key, &self.uid), config, &self.details.options, selector)).await
    }

    async fn write_slices(
        &self,
        config: &ServiceConfig,
        to: &BTreeSet<ServerAddr>,
        leaving: &BTreeSet<ServerAddr>,
    ) -> Result<bool, RoutingError> {
        let params = ListParams::default().labels(&made_by_baton(&self.key));
        let mut found = call("list the EndpointSlices", self.slices.list(&params)).await?.items;
        found.retain(|slice| is_of(slice, config));
        let mut changed = false;
        for (name, wanted) in self.slices(config, to, leaving) {
            let existing =
                found.iter().position(|slice| slice.name_any() == name).map(|index| found.swap_remove(index));
            let same = |existing: &EndpointSlice| {
                let matches = (&existing.endpoints, &existing.ports) == (&wanted.endpoints, &wanted.ports);
                matches && owned_by_uid(existing, &self.uid)
            };
            if !existing.as_ref().is_some_and(same) {
                apply(&self.slices, &name, "apply the EndpointSlice", &wanted).await?;
                changed = true;
            }
        }
        for old in found {
            remove_one(&self.slices, &old).await?;
            changed = true;
        }
        Ok(changed)
    }

    fn slices(
        &self,
        config: &ServiceConfig,
        to: &BTreeSet<ServerAddr>,
        leaving: &BTreeSet<ServerAddr>,
    ) -> BTreeMap<String, EndpointSlice> {
        let mut groups: BTreeMap<(Family, u16), Vec<Endpoint>> = BTreeMap::new();
        for (addr, family) in to.iter().filter_map(|addr| Some((addr, Family::of(addr)?))) {
            groups.entry((family, addr.port())).or_default().push(endpoint(addr, config.part, leaving.contains(addr)));
        }
        let slice = |((family, port), endpoints)| {
            let name = format!("{}-{port}", slice_name(&config.service, family));
            (
                name.clone(),
                self.details.name_pods(slice_of(&self.key, &self.uid, config, name, family, port, endpoints)),
            )
        };
        groups.into_iter().map(slice).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::{controllers::routing::services::ServiceRole, testing::api_server::ApiServer};

    fn readers(server: &ApiServer) -> Readers {
        let key = ClusterKey { namespace: "default".to_owned(), name: "shop".to_owned() };
        Readers::new(&server.client(), key, "uid-1")
    }

    fn config() -> ServiceConfig {
        ServiceConfig { service: "shop-replicas".to_owned(), port: 3306, part: ServiceRole::Replica }
    }

    fn set(addrs: &[&str]) -> BTreeSet<ServerAddr> {
        addrs.iter().map(|addr| addr.parse().unwrap()).collect()
    }

    /// Returns `address ready terminating` for each endpoint of a slice, and the slice's port.
    fn endpoints_of(server: &ApiServer, slice: &str) -> Option<(Vec<String>, Value)> {
        let slice = server.object("endpointslices", "default", slice)?;
        let shown = |endpoint: &Value| {
            let conditions = &endpoint["conditions"];
            format!(
                "{} {} {}",
                endpoint["addresses"][0].as_str().unwrap(),
                conditions["ready"],
                conditions["terminating"]
            )
        };
        let endpoints = slice["endpoints"].as_array().into_iter().flatten().map(shown).collect();
        Some((endpoints, slice["ports"][0]["port"].clone()))
    }

    #[tokio::test]
    async fn replica_service_points_to_exactly_the_given_replicas() {
        let server = ApiServer::new();
        let readers = readers(&server);
        let to = set(&["10.0.0.2:3306", "10.0.0.3:3306", "10.0.0.4:3307", "[2001:db8::1]:3306"]);
        assert!(readers.route_to(&config(), &to, &set(&["10.0.0.3:3306"])).await.unwrap());
        let both = vec!["10.0.0.2 true false".to_owned(), "10.0.0.3 false true".to_owned()];
        assert_eq!(endpoints_of(&server, "shop-replicas-baton-3306"), Some((both, json!(3306))));
        let other = |addr: &str, port: u16| Some((vec![format!("{addr} true false")], json!(port)));
        assert_eq!(endpoints_of(&server, "shop-replicas-baton-3307"), other("10.0.0.4", 3307));
        assert_eq!(endpoints_of(&server, "shop-replicas-baton-ipv6-3306"), other("2001:db8::1", 3306));
        let service = server.object("services", "default", "shop-replicas").unwrap();
        assert_eq!(service["metadata"]["labels"]["mysql.baton.dev/role"], "replica");

        let before = server.writes().len();
        assert!(!readers.route_to(&config(), &to, &set(&["10.0.0.3:3306"])).await.unwrap());
        assert_eq!(server.writes().len(), before, "unchanged slices are not written again");
        assert!(readers.route_to(&config(), &set(&["10.0.0.2:3306"]), &set(&[])).await.unwrap());
        assert_eq!(endpoints_of(&server, "shop-replicas-baton-3306"), other("10.0.0.2", 3306));
        assert_eq!(endpoints_of(&server, "shop-replicas-baton-3307"), None);
        assert_eq!(endpoints_of(&server, "shop-replicas-baton-ipv6-3306"), None);
    }

    #[tokio::test]
    async fn replica_with_a_host_name_does_not_block_the_other_endpoints() {
        let server = ApiServer::new();
        let error =
            readers(&server).route_to(&config(), &set(&["10.0.0.2:3306", "db-3:3306"]), &set(&[])).await.unwrap_err();
        assert_eq!(error.category(), "RoutingUnavailable");
        assert!(endpoints_of(&server, "shop-replicas-baton-3306").is_some());
    }

    #[tokio::test]
    async fn service_that_baton_does_not_own_gets_no_endpoint() {
        let server = ApiServer::new();
        server.put(
            "services",
            &json!({ "apiVersion": "v1", "kind": "Service", "metadata": { "name": "shop-replicas", "namespace": "default" } }),
        );
        let error = readers(&server).route_to(&config(), &set(&["10.0.0.2:3306"]), &set(&[])).await.unwrap_err();
        assert_eq!((error.category(), server.writes().len()), ("ServiceNotOurs", 0));
    }
}
