//! Evicts the primary's pod as `kubectl drain` does. The pod's label requests a switchover on deletion
//! (docs/switchover.md). Baton must switch over while the server is still running, so that clients see a switchover
//! instead of a crash.

use std::time::Duration;

use baton::core::model::id::ServerAddr;
use baton::testing::wait::until_within;
use serde_json::{Value, json};

use super::{
    environment::{NAMESPACE, Node, endpoints, get, holds, kubectl, run},
    failover::{assert_no_lost_writes, read_only, writers},
};

/// Separate two-server cluster for this test. An evicted pod loses its data here, so it must not be recreated as an
/// empty primary.
const CLUSTER: &str = "vase";
/// Name of the Service that points to the primary.
const SERVICE: &str = "vase-primary";
/// Pod to evict. It starts as the primary because it has no source to replicate from.
const OLD: &str = "vase-0";
const SELECTOR: &str = "app=vase";
/// Duration of the `preStop` sleep, for which the server keeps running after the eviction, in seconds.
const STAYS_S: u64 = 20;
/// Timeout for the cluster to become ready and for a pod to terminate.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum write downtime in milliseconds: 3 s for the switchover, plus time for clients to reach the new primary.
const PAUSE_MS: f64 = 5000.0;

/// Builds a pod from the StatefulSet's template, with the settings that docs/switchover.md requires.
fn pod(like: &Value, name: &str) -> Value {
    let mut spec = like.clone();
    spec["hostname"] = json!(name);
    spec["subdomain"] = json!(CLUSTER);
    spec["terminationGracePeriodSeconds"] = json!(60);
    // Do not use semi-sync, because the surviving server would have no replica to send ACKs.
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
    let cluster_spec = json!({ "podSelector": { "matchLabels": { "app": CLUSTER } }, "credentials": { "secretName": "shop-baton" },
        "detection": { "tier": "Fast", "replicationSettings": "Enforce" }, "routing": { "primaryService": SERVICE } });
    let items = json!([
        { "apiVersion": "v1", "kind": "Service", "metadata": { "name": CLUSTER }, "spec": names },
        pod(&like, OLD),
        pod(&like, "vase-1"),
        { "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlCluster", "metadata": { "name": CLUSTER }, "spec": cluster_spec },
    ]);
    let list = json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string();
    run("kubectl", &["--namespace", NAMESPACE, "apply", "--server-side", "-f", "-"], &list).await;
}

/// Deletes the test's objects. The MysqlCluster goes first, so that deleting the pods does not trigger a switchover.
async fn remove() {
    kubectl(&["delete", "mysqlclusters,services", CLUSTER, "--ignore-not-found"]).await;
    kubectl(&["delete", "pods", "--selector", SELECTOR, "--grace-period=1"]).await;
}

/// Returns the cluster status if the Service points to the primary and `FailoverReady` is True.
async fn ready() -> Result<Value, String> {
    let (cluster, routed_to) = (get(&["mysqlcluster", CLUSTER]).await, endpoints(SERVICE).await);
    let status = cluster["status"].clone();
    let routed = routed_to.iter().map(|ip| format!("{ip}:3306")).eq(status["primary"].as_str());
    let instead = format!("the Service points to {routed_to:?}, status {status}");
    if routed && holds(&cluster, "FailoverReady") { Ok(status) } else { Err(instead) }
}

/// Returns the status of the MysqlSwitchover `name` if it has succeeded.
async fn switchover_succeeded(name: &str) -> Result<Value, String> {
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
async fn evicting_the_primary_pod_triggers_a_switchover() {
    let _node = Node::take().await;
    remove().await;
    start().await;
    let before = until_within("a cluster of two servers", TIMEOUT, ready).await;
    let pod = get(&["pod", OLD]).await;
    assert_eq!(before["primary"], format!("{}:3306", pod["status"]["podIP"].as_str().unwrap()), "{before}");
    let (writers, config) = writers(SERVICE).await;

    let evicted_us = writers.mark("evicted");
    let eviction = json!({ "apiVersion": "policy/v1", "kind": "Eviction", "metadata": { "name": OLD } }).to_string();
    let path = format!("/api/v1/namespaces/{NAMESPACE}/pods/{OLD}/eviction");
    run("kubectl", &["create", "--raw", &path, "-f", "-"], &eviction).await;
    let uid = pod["metadata"]["uid"].as_str().unwrap();
    let name = format!("{CLUSTER}-deletion-{}", uid.split('-').next().unwrap());
    let status = until_within("the switchover", TIMEOUT, || switchover_succeeded(&name)).await;
    assert_eq!(read_only(OLD).await, "1", "the old primary must be running and read-only: {status}");

    until_within("the evicted pod to terminate", TIMEOUT, ended).await;
    assert!(writers.acknowledged(200, TIMEOUT).await, "writes must continue without the evicted pod");
    let after = get(&["mysqlcluster", CLUSTER]).await["status"].clone();
    let epoch = |status: &Value| status["epoch"].as_u64().unwrap_or_default();
    assert_eq!(epoch(&after), epoch(&before) + 1, "expected one switchover and no failover: {after}");
    let history = writers.stop().await;
    let new: ServerAddr = status["to"].as_str().unwrap().parse().unwrap();
    assert_no_lost_writes(&history, &config, &new).await;
    let pause_ms = history.longest_pause_ms(evicted_us).unwrap();
    println!("evicted: writes paused for {pause_ms:.0} ms, writeBlockMs is {}", status["writeBlockMs"]);
    assert!(pause_ms < PAUSE_MS, "writes paused for {pause_ms:.0} ms: {status}");
    remove().await;
}
