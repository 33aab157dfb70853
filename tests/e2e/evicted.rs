//! The pod of a primary is evicted, as `kubectl drain` does it, and its label asks for a switchover (docs/switchover.md): Baton
//! hands over while the server still serves, and clients notice that and no crash.

use std::time::Duration;

use baton::core::id::ServerAddr;
use serde_json::{Value, json};

use super::{
    failover::{read_only, whole, writers},
    place::{NAMESPACE, Node, endpoints, get, holds, kubectl, run, until},
};

/// Two servers of its own: a pod that is evicted takes its data along here, and must not come back as an empty primary.
const CLUSTER: &str = "vase";
/// Service of its primary.
const SERVICE: &str = "vase-primary";
/// The pod that is evicted: who has nobody to replicate from starts as the primary.
const OLD: &str = "vase-0";
const SELECTOR: &str = "app=vase";
/// How long the server goes on after that, in seconds.
const STAYS_S: u64 = 20;
/// Longest time until both servers are started and followed, and until a pod has ended.
const PATIENCE: Duration = Duration::from_secs(120);
/// Longest time in which nobody can write, in milliseconds: 3 s are what a switchover may take, the rest is the way of the
/// clients to the new primary.
const PAUSE_MS: f64 = 5000.0;

/// A pod like those of the StatefulSet, with what docs/switchover.md says that it needs.
fn pod(like: &Value, name: &str) -> Value {
    let mut spec = like.clone();
    spec["hostname"] = json!(name);
    spec["subdomain"] = json!(CLUSTER);
    spec["terminationGracePeriodSeconds"] = json!(60);
    // No semi-sync: nobody is left to acknowledge for the one that is left.
    let source = format!("{OLD}.{CLUSTER}");
    spec["containers"][0]["env"] =
        json!([{ "name": "SERVICE", "value": CLUSTER }, { "name": "SOURCE_HOST", "value": source }]);
    spec["containers"][0]["lifecycle"] = json!({ "preStop": { "sleep": { "seconds": STAYS_S } } });
    let labels = json!({ "app": CLUSTER, "mysql.baton.dev/on-deletion": "SwitchOver" });
    json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name, "labels": labels }, "spec": spec })
}

async fn start() {
    let like = get(&["statefulset", "db"]).await["spec"]["template"]["spec"].clone();
    let names = json!({ "clusterIP": "None", "publishNotReadyAddresses": true, "selector": { "app": CLUSTER },
        "ports": [{ "name": "mysql", "port": 3306 }] });
    let wishes = json!({ "podSelector": { "matchLabels": { "app": CLUSTER } }, "credentials": { "secretName": "shop-baton" },
        "detection": { "tier": "Fast", "replicationSettings": "Enforce" }, "routing": { "primaryService": SERVICE } });
    let items = json!([
        { "apiVersion": "v1", "kind": "Service", "metadata": { "name": CLUSTER }, "spec": names },
        pod(&like, OLD),
        pod(&like, "vase-1"),
        { "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlCluster", "metadata": { "name": CLUSTER }, "spec": wishes },
    ]);
    let list = json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string();
    run("kubectl", &["--namespace", NAMESPACE, "apply", "--server-side", "-f", "-"], &list).await;
}

/// Removes all of it, the cluster first: nobody is to hand over then.
async fn remove() {
    kubectl(&["delete", "mysqlclusters,services", CLUSTER, "--ignore-not-found"]).await;
    kubectl(&["delete", "pods", "--selector", SELECTOR, "--grace-period=1"]).await;
}

/// The status of the cluster, once clients are led to its primary and the other server could take over.
async fn ready() -> Result<Value, String> {
    let (cluster, led_to) = (get(&["mysqlcluster", CLUSTER]).await, endpoints(SERVICE).await);
    let status = cluster["status"].clone();
    let led = led_to.iter().map(|ip| format!("{ip}:3306")).eq(status["primary"].as_str());
    let instead = format!("clients are led to {led_to:?}, {status}");
    if led && holds(&cluster, "FailoverReady") { Ok(status) } else { Err(instead) }
}

/// The status of the switchover of that name, once it has succeeded.
async fn handed_over(name: &str) -> Result<Value, String> {
    let all = get(&["mysqlswitchovers"]).await;
    let asked = all["items"].as_array().unwrap().iter().find(|one| one["metadata"]["name"] == name);
    let status = asked.map(|asked| asked["status"].clone()).unwrap_or_default();
    if status["phase"] == "Succeeded" { Ok(status) } else { Err(format!("{name}: {status}")) }
}

async fn ended() -> Result<(), String> {
    let pods = get(&["pods", "--selector", SELECTOR]).await;
    let old = pods["items"].as_array().unwrap().iter().find(|pod| pod["metadata"]["name"] == OLD);
    old.map_or(Ok(()), |pod| Err(pod["status"].to_string()))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_primary_whose_pod_is_evicted_hands_over_first() {
    let _node = Node::take().await;
    remove().await;
    start().await;
    let before = until("a cluster of two servers", PATIENCE, ready).await;
    let pod = get(&["pod", OLD]).await;
    assert_eq!(before["primary"], format!("{}:3306", pod["status"]["podIP"].as_str().unwrap()), "{before}");
    let (writers, config) = writers(SERVICE).await;

    let evicted_us = writers.mark("evicted");
    let eviction = json!({ "apiVersion": "policy/v1", "kind": "Eviction", "metadata": { "name": OLD } }).to_string();
    let path = format!("/api/v1/namespaces/{NAMESPACE}/pods/{OLD}/eviction");
    run("kubectl", &["create", "--raw", &path, "-f", "-"], &eviction).await;
    let uid = pod["metadata"]["uid"].as_str().unwrap();
    let name = format!("{CLUSTER}-deletion-{}", uid.split('-').next().unwrap());
    let status = until("the switchover", Duration::from_secs(30), || handed_over(&name)).await;
    assert_eq!(read_only(OLD).await, "1", "it serves still, and refuses writes: {status}");

    until("the end of the pod", PATIENCE, ended).await;
    assert!(writers.acknowledged(200, Duration::from_secs(20)).await, "clients go on without it");
    let after = get(&["mysqlcluster", CLUSTER]).await["status"].clone();
    let reign = |status: &Value| status["epoch"].as_u64().unwrap_or_default();
    assert_eq!(reign(&after), reign(&before) + 1, "the switchover, and no failover after it: {after}");
    let history = writers.stop().await;
    let new: ServerAddr = status["to"].as_str().unwrap().parse().unwrap();
    whole(&history, &config, &new).await;
    let pause_ms = history.longest_pause_ms(evicted_us).unwrap();
    println!("evicted: nobody could write for {pause_ms:.0} ms, Baton tells {}", status["writeBlockMs"]);
    assert!(pause_ms < PAUSE_MS, "nobody could write for {pause_ms:.0} ms: {status}");
    remove().await;
}
