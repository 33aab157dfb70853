//! Tests of the primary Service and its EndpointSlices against the fake API server.

use serde_json::{Value, json};

use super::*;
use crate::testing::api_server::{ApiServer, Fault, Verb};

fn key() -> ClusterKey {
    ClusterKey { namespace: "default".to_owned(), name: "shop".to_owned() }
}

fn addr(text: &str) -> ServerAddr {
    text.parse().unwrap()
}

fn routing(server: &ApiServer) -> Routing {
    routing_of(server, "uid-1")
}

/// Returns a router for the `MysqlCluster` with this UID.
fn routing_of(server: &ApiServer, uid: &str) -> Routing {
    Routing::new(
        &server.client(),
        key(),
        uid,
        ServiceConfig { service: "shop-primary".to_owned(), port: 3306, part: ServiceRole::Primary },
    )
}

/// Returns the address and port of each endpoint in both slices.
fn endpoints_of(server: &ApiServer) -> Vec<String> {
    let mut found = Vec::new();
    for name in ["shop-primary-baton", "shop-primary-baton-ipv6"] {
        let slice = server.object("endpointslices", "default", name).unwrap_or(Value::Null);
        for endpoint in slice["endpoints"].as_array().into_iter().flatten() {
            found.push(format!("{} {}", endpoint["addresses"][0].as_str().unwrap(), slice["ports"][0]["port"]));
        }
    }
    found
}

#[tokio::test]
async fn changing_the_primary_endpoint_takes_one_write() {
    let server = ApiServer::new();
    let routing = routing(&server);
    routing.ensure().await.unwrap();
    routing.publish_if(Some(&addr("10.0.0.1:3306")), || true).await.unwrap();
    let before = server.writes().len();
    routing.publish_if(Some(&addr("10.0.0.2:3307")), || true).await.unwrap();
    assert_eq!(endpoints_of(&server), ["10.0.0.2 3307"]);
    assert_eq!(server.writes().len() - before, 1);
    routing.publish_if(None, || true).await.unwrap();
    assert_eq!(endpoints_of(&server), Vec::<String>::new());
    let slice = server.object("endpointslices", "default", "shop-primary-baton").unwrap();
    assert_eq!(slice["metadata"]["labels"]["kubernetes.io/service-name"], "shop-primary");
    assert_eq!(slice["metadata"]["labels"]["endpointslice.kubernetes.io/managed-by"], "mysql.baton.dev");
    assert_eq!(slice["metadata"]["ownerReferences"][0]["uid"], "uid-1");
    let service = server.object("services", "default", "shop-primary").unwrap();
    assert_eq!(service["spec"]["selector"], Value::Null);
    assert_eq!(service["metadata"]["labels"]["mysql.baton.dev/role"], "primary");
}

#[tokio::test]
async fn unchanged_service_and_slice_are_not_written_again() {
    let server = ApiServer::new();
    let first = routing(&server);
    first.ensure().await.unwrap();
    first.publish_if(Some(&addr("10.0.0.1:3306")), || true).await.unwrap();
    let before = server.writes().len();
    first.publish_if(Some(&addr("10.0.0.1:3306")), || true).await.unwrap();
    let restarted = routing(&server);
    restarted.ensure().await.unwrap();
    restarted.publish_if(Some(&addr("10.0.0.1:3306")), || true).await.unwrap();
    assert_eq!(server.writes().len(), before);
}

#[tokio::test]
async fn externally_modified_slice_is_restored() {
    let server = ApiServer::new();
    let routing = routing(&server);
    let publish = async || {
        routing.ensure().await.unwrap();
        routing.publish_if(Some(&addr("10.0.0.1:3306")), || true).await.unwrap();
        server.object("endpointslices", "default", "shop-primary-baton").unwrap()
    };
    let wanted = publish().await;
    for (pointer, value) in [("/endpoints/0/conditions/ready", json!(false)), ("/metadata/labels", json!({}))] {
        let mut changed = wanted.clone();
        *changed.pointer_mut(pointer).unwrap() = value;
        server.put("endpointslices", &changed);
        let restored = publish().await;
        assert_eq!(restored.pointer(pointer), wanted.pointer(pointer), "{pointer}");
    }
}

/// The terminating primary is still the only writable server, so a proxy that checks only `ready` must still find it.
#[tokio::test]
async fn primary_whose_pod_is_being_deleted_is_marked_terminating_and_ready() {
    let server = ApiServer::new();
    let routing = routing(&server);
    routing.ensure().await.unwrap();
    let conditions = async || {
        routing.publish_if(Some(&addr("10.0.0.1:3306")), || true).await.unwrap();
        let slice = server.object("endpointslices", "default", "shop-primary-baton").unwrap();
        slice["endpoints"][0]["conditions"].clone()
    };
    let expected = |leaving: bool| json!({ "ready": true, "serving": true, "terminating": leaving });
    assert_eq!(conditions().await, expected(false));
    routing.set_leaving([addr("10.0.0.1:3306")]);
    assert_eq!(conditions().await, expected(true));
    let before = server.writes().len();
    routing.ensure().await.unwrap();
    assert_eq!(conditions().await, expected(true));
    assert_eq!(server.writes().len(), before, "the slice is already correct");
    routing.set_leaving([addr("10.0.0.2:3306")]);
    assert_eq!(conditions().await, expected(false));
}

#[tokio::test]
async fn withdraw_removes_the_endpoint_without_cached_state() {
    let server = ApiServer::new();
    routing(&server).publish_if(Some(&addr("10.0.0.1:3306")), || true).await.unwrap();
    routing(&server).publish_if(None, || true).await.unwrap();
    assert_eq!(endpoints_of(&server), Vec::<String>::new());
}

#[tokio::test]
async fn ipv4_and_ipv6_slices_never_point_to_two_servers() {
    let server = ApiServer::new();
    let routing = routing(&server);
    routing.publish_if(Some(&addr("10.0.0.1:3306")), || true).await.unwrap();
    server.set_faults(|call| (call.verb == Verb::Patch && call.name.ends_with("-baton")).then_some(Fault::Refuse(503)));
    routing.publish_if(Some(&addr("[2001:db8::1]:3306")), || true).await.unwrap_err();
    assert_eq!(endpoints_of(&server), ["10.0.0.1 3306"], "the old endpoint must be removed first");
    server.clear_faults();
    routing.publish_if(Some(&addr("[2001:db8::1]:3306")), || true).await.unwrap();
    assert_eq!(endpoints_of(&server), ["2001:db8::1 3306"]);
    let slice = server.object("endpointslices", "default", "shop-primary-baton-ipv6").unwrap();
    assert_eq!(slice["addressType"], "IPv6");
}

#[tokio::test]
async fn primary_with_a_host_name_clears_the_endpoint_and_returns_an_error() {
    let server = ApiServer::new();
    let routing = routing(&server);
    routing.publish_if(Some(&addr("10.0.0.1:3306")), || true).await.unwrap();
    let error = routing.publish_if(Some(&addr("db-1.example:3306")), || true).await.unwrap_err();
    assert_eq!(error.category(), "RoutingUnavailable");
    assert_eq!(endpoints_of(&server), Vec::<String>::new());
}

#[tokio::test]
async fn endpoint_is_withdrawn_after_a_write_with_an_unknown_result() {
    let server = ApiServer::new();
    let routing = routing(&server);
    server.set_faults(|call| (call.verb == Verb::Patch).then_some(Fault::DoneBut(504)));
    routing.publish_if(Some(&addr("10.0.0.1:3306")), || true).await.unwrap_err();
    server.clear_faults();
    routing.publish_if(None, || true).await.unwrap();
    assert_eq!(endpoints_of(&server), Vec::<String>::new());
}

#[tokio::test]
async fn service_that_baton_does_not_own_is_not_modified() {
    let owner = |uid: &str| json!([{ "apiVersion": "v1", "kind": "MysqlCluster", "name": "o", "uid": uid, "controller": true }]);
    for (owners, selector) in
        [(json!([]), Value::Null), (owner("uid-2"), Value::Null), (owner("uid-1"), json!({ "app": "shop" }))]
    {
        let server = ApiServer::new();
        let foreign = json!({
            "apiVersion": "v1", "kind": "Service",
            "metadata": { "name": "shop-primary", "namespace": "default", "ownerReferences": owners },
            "spec": { "selector": selector, "ports": [{ "port": 80 }] },
        });
        let before = server.put("services", &foreign);
        let error = routing(&server).ensure().await.unwrap_err();
        assert_eq!(error.category(), "ServiceNotOurs", "{error}");
        let error = routing(&server).publish_if(Some(&addr("10.0.0.1:3306")), || true).await.unwrap_err();
        assert_eq!(error.category(), "ServiceNotOurs", "{error}");
        assert_eq!(server.object("services", "default", "shop-primary").unwrap(), before);
        assert_eq!(server.writes().len(), 0);
    }
}

#[tokio::test]
async fn a_changed_port_is_applied() {
    let server = ApiServer::new();
    routing(&server).ensure().await.unwrap();
    let config = ServiceConfig { service: "shop-primary".to_owned(), port: 3399, part: ServiceRole::Primary };
    Routing::new(&server.client(), key(), "uid-1", config).ensure().await.unwrap();
    assert_eq!(server.object("services", "default", "shop-primary").unwrap()["spec"]["ports"][0]["port"], 3399);
}

#[tokio::test]
async fn endpoint_made_obsolete_by_a_failover_is_not_published() {
    let server = ApiServer::new();
    let routing = routing(&server);
    routing.ensure().await.unwrap();
    let (old, new) = (addr("10.0.0.1:3306"), addr("10.0.0.2:3306"));
    routing.publish_if(Some(&new), || true).await.unwrap();
    assert!(!routing.publish_if(Some(&old), || false).await.unwrap(), "nothing was published");
    assert_eq!(endpoints_of(&server), ["10.0.0.2 3306"]);
}

/// Kubernetes garbage-collects the slice of a deleted cluster with the same name, even if its content is correct.
#[tokio::test]
async fn slice_of_a_deleted_cluster_is_rewritten_with_the_new_owner() {
    let server = ApiServer::new();
    let before = routing(&server);
    before.ensure().await.unwrap();
    before.publish_if(Some(&addr("10.0.0.1:3306")), || true).await.unwrap();
    server.remove("services", "default", "shop-primary");
    let after = routing_of(&server, "uid-2");
    after.ensure().await.unwrap();
    after.publish_if(Some(&addr("10.0.0.1:3306")), || true).await.unwrap();
    let slice = server.object("endpointslices", "default", "shop-primary-baton").unwrap();
    assert_eq!(slice["metadata"]["ownerReferences"][0]["uid"], "uid-2");
}

/// AWS's `ip` targets need the pod: <https://github.com/kubernetes-sigs/aws-load-balancer-controller/blob/main/pkg/backend/endpoint_resolver.go>.
/// The traffic policy `Local` needs the node: <https://kubernetes.io/docs/reference/networking/virtual-ips/#traffic-policies>.
#[tokio::test]
async fn endpoint_names_its_pod_and_node_and_a_new_leader_keeps_them() {
    let (server, proxy, primary) = (ApiServer::new(), addr("10.0.0.9:3306"), addr("10.0.0.1:3306"));
    let (first, next) = (routing(&server), routing(&server));
    let pod = EndpointPod { name: "shop-proxy-a".to_owned(), node: Some("node-1".to_owned()) };
    first.set_front(Front::Proxies(ProxyFront { pods: [(proxy, pod)].into(), are_ready: false }));
    next.set_front(Front::Unchanged);
    for routing in [first, next] {
        routing.ensure().await.unwrap();
        routing.publish_if(Some(&primary), || true).await.unwrap();
        let slice = server.object("endpointslices", "default", "shop-primary-baton").unwrap();
        let pod = json!({ "kind": "Pod", "namespace": "default", "name": "shop-proxy-a" });
        assert_eq!(slice["endpoints"][0]["targetRef"], pod);
        assert_eq!(slice["endpoints"][0]["nodeName"], "node-1");
    }
}
