//! Tests that a primary whose pod is being deleted is switched over while it is still running, and that the replica
//! Service points only to servers that are replicating.

use std::collections::BTreeMap;

use baton::testing::{
    process::run,
    series::Series,
    servers::Server,
    topology::{Options, Place, Topology},
    wait::equal,
};
use k8s_openapi::api::core::v1::Node;
use kube::{
    Api,
    api::{Patch, PatchParams},
    core::DynamicObject,
};
use serde_json::{Value, json};

use super::fixture::{API_SERVER, Fixture, TIMEOUT};

/// Name of the Service for reads.
const READERS: &str = "shop-replicas";
/// Fake node of the pods. When a pod has no node, Kubernetes terminates it as soon as it is deleted, even if it has
/// finalizers.
const NODE: &str = "shop-node";

async fn node(fixture: &Fixture) {
    let node =
        json!({ "apiVersion": "v1", "kind": "Node", "metadata": { "name": NODE }, "spec": { "unschedulable": true } });
    let nodes: Api<Node> = Api::all(fixture.kubernetes.client().clone());
    nodes.patch(NODE, &PatchParams::apply("test").force(), &Patch::Apply(node)).await.unwrap();
}

/// Creates a pod object with a server's IP address. Nothing runs the pod. A finalizer stands in for a `preStop` hook
/// that waits.
async fn pod(fixture: &Fixture, name: &str, ip: &str) {
    let labels = json!({ "app": "shop", "mysql.baton.dev/on-deletion": "SwitchOver" });
    let metadata = json!({ "name": name, "labels": labels, "finalizers": ["example.com/waits"] });
    let spec = json!({ "nodeName": NODE, "containers": [{ "name": "mysql", "image": "none" }] });
    let pod = json!({ "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec });
    fixture.kubernetes.apply("Pod", pod).await.unwrap();
    let status = json!({ "status": { "podIP": ip, "podIPs": [{ "ip": ip }], "phase": "Running" } }).to_string();
    let args =
        ["-n", fixture.namespace(), "patch", "pod", name, "--subresource", "status", "--type", "merge", "-p", &status];
    run("kubectl", &args).unwrap();
}

/// Waits until the replica Service points to exactly these servers. The flag marks a server whose pod is terminating,
/// which gets new clients only if no other endpoint is ready.
async fn are_read(fixture: &Fixture, servers: &[(&Server, bool)]) {
    let endpoint = |(server, leaving): &(&Server, bool)| {
        let conditions = json!({ "ready": !leaving, "serving": true, "terminating": leaving });
        (server.addr().host().to_owned(), conditions)
    };
    let wanted: BTreeMap<_, _> = servers.iter().map(endpoint).collect();
    fixture.until("the endpoints for reads", async || equal(&endpoints(fixture).await, &wanted)).await;
}

/// Returns the endpoints of the replica Service with their conditions.
async fn endpoints(fixture: &Fixture) -> BTreeMap<String, Value> {
    let mut found = BTreeMap::new();
    for slice in fixture.kubernetes.list("EndpointSlice").await.unwrap() {
        let service = slice.metadata.labels.as_ref().and_then(|labels| labels.get("kubernetes.io/service-name"));
        for endpoint in slice.data["endpoints"].as_array().into_iter().flatten() {
            assert_eq!(service.map(String::as_str), Some(READERS), "{slice:?}");
            let host = endpoint["addresses"][0].as_str().unwrap().to_owned();
            found.insert(host, endpoint["conditions"].clone());
        }
    }
    found
}

#[tokio::test]
async fn pod_deletion_triggers_switchover_and_reads_go_to_healthy_replicas() {
    let _shared = API_SERVER.read().await;
    let options = Options {
        durable: false,
        place: Place::Network,
        heartbeat_ms: Some(500),
        connect_retry_s: Some(1),
        ..Options::new(Series::Mysql97, 2)
    };
    let topology = Topology::start(&options).await.unwrap();
    let fixture = Fixture::new("evicted").await;
    node(&fixture).await;
    for (index, server) in topology.servers.iter().enumerate() {
        pod(&fixture, &format!("shop-{index}"), server.addr().host()).await;
    }
    let spec = json!({ "podSelector": { "matchLabels": { "app": "shop" } }, "credentials": { "secretName": "accounts" },
        "routing": { "replicaService": READERS } });
    let cluster = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlCluster", "metadata": { "name": "shop" }, "spec": spec });
    fixture.kubernetes.apply("MysqlCluster", cluster).await.unwrap();
    fixture.condition("shop", "FailoverReady", "True", "Ready").await;

    let [first, second, third] = [0, 1, 2].map(|index| &topology.servers[index]);
    are_read(&fixture, &[(second, false), (third, false)]).await;
    third.query("STOP REPLICA").await.unwrap();
    are_read(&fixture, &[(second, false)]).await;
    third.query("START REPLICA").await.unwrap();
    are_read(&fixture, &[(second, false), (third, false)]).await;

    run("kubectl", &["-n", fixture.namespace(), "delete", "pod", "shop-0", "--wait=false"]).unwrap();
    let over = |object: &DynamicObject| object.data["status"]["phase"] == "Succeeded";
    let uid =
        run("kubectl", &["-n", fixture.namespace(), "get", "pod", "shop-0", "-o", "jsonpath={.metadata.uid}"]).unwrap();
    let name = format!("shop-deletion-{}", &uid[..8]);
    let waited = fixture.kubernetes.wait("MysqlSwitchover", &name, "finished", TIMEOUT, over).await;
    let status = waited.unwrap_or_else(|error| panic!("{error}\n{}", fixture.log_tail())).data["status"].clone();
    assert_eq!(status["from"], json!(first.addr().to_string()), "{status:#}");
    assert_eq!(first.value("SELECT @@global.super_read_only").await.unwrap(), "1");

    let record = status["record"].as_str().unwrap();
    fixture.record(record, "Succeeded", |status| status["phase"] == "Succeeded").await;
    let other = if status["to"] == second.addr().to_string() { third } else { second };
    are_read(&fixture, &[(first, true), (other, false)]).await;
    // An errant transaction quarantines the replica, which removes it from the Service.
    for statement in ["SET GLOBAL super_read_only = OFF", "CREATE DATABASE stray", "SET GLOBAL super_read_only = ON"] {
        other.query(statement).await.unwrap();
    }
    are_read(&fixture, &[(first, true)]).await;
}
