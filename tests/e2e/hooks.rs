//! Tests hooks on a real kubelet. A hook whose image cannot be pulled must delay nothing beyond its timeout. The record
//! must contain the hook's output or the reason for its failure.

use std::time::Duration;

use baton::testing::wait::until_within;
use serde_json::{Value, json};

use super::{
    environment::{NAMESPACE, Node, attempt, chart, get, install, kubectl, run},
    replicas::{LEADER_DEADLINE, two_operators},
};

/// Image that cannot be pulled, because no registry listens on localhost.
const IMAGE: &str = "localhost/missing:1";
/// Label that selects the pods and Jobs of hooks.
const HOOKS: &str = "mysql.baton.dev/hook";
/// Hook timeout in seconds.
const TIMEOUT_S: u64 = 20;
/// Timeout for a switchover: the timeout of a hook that can veto it (docs/hooks.md), plus a margin for a busy machine.
const OVER: Duration = Duration::from_secs(TIMEOUT_S + 10);
/// Timeout for a Job's result to be persisted and for an admission policy change to take effect.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Sets a single hook on the cluster and waits until the operator has observed it.
async fn set_hook(node: &Node, on: &str, policy: &str, job: Value) {
    let hook = json!({ "name": "hook", "on": [on], "failurePolicy": policy, "timeout": format!("{TIMEOUT_S}s"),
        "job": job });
    let patch = json!({ "spec": { "hooks": [hook] } }).to_string();
    let words = ["--namespace", NAMESPACE, "patch", "mysqlcluster", "shop", "--type=merge", "--patch", &patch];
    let written = || async {
        let output = attempt("kubectl", &words, "").await;
        if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).into_owned()) }
    };
    // The chart's admission policy rejects hooks while Jobs are disabled, and for a moment after they are enabled.
    until_within("the admission policy to accept the hook", TIMEOUT, written).await;
    node.healthy().await;
}

/// Requests a switchover and returns its final status.
async fn switch_over() -> Value {
    let asked = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlSwitchover",
        "metadata": { "generateName": "shop-hook-" }, "spec": { "clusterName": "shop", "reason": "a test" } });
    let words = ["--namespace", NAMESPACE, "create", "--output", "jsonpath={.metadata.name}", "-f", "-"];
    let name = run("kubectl", &words, &asked.to_string()).await;
    let over = || async {
        let status = get(&["mysqlswitchover", &name]).await["status"].clone();
        let ended = ["Succeeded", "Refused", "RolledBack", "Failed"].iter().any(|end| status["phase"] == *end);
        if ended { Ok(status) } else { Err(status.to_string()) }
    };
    until_within("the switchover to finish", OVER, over).await
}

/// Returns the record's first hook run if the status field at the JSON pointer `place` equals `end`.
async fn ran(record: &str, place: &str, end: &str) -> Result<Value, String> {
    let status = get(&["mysqlfailover", record]).await["status"].clone();
    let ended = status.pointer(place).is_some_and(|found| found == end);
    if ended { Ok(status["hooks"][0].clone()) } else { Err(status.to_string()) }
}

/// Checks that all remaining hook pods have failed, so that none is running or waiting for its image.
async fn no_hook_pod_running() -> Result<(), String> {
    let pods = get(&["pods", "--selector", HOOKS]).await;
    let open = pods["items"].as_array().unwrap().iter().find(|pod| pod["status"]["phase"] != "Failed");
    open.map_or(Ok(()), |pod| Err(pod["status"].to_string()))
}

fn names_the_image(hook_run: &Value) -> bool {
    hook_run["message"].as_str().is_some_and(|message| message.contains(IMAGE))
}

#[tokio::test(flavor = "multi_thread")]
async fn hook_with_missing_image_times_out_and_reports_the_image() {
    let node = Node::take().await;
    install(&chart(), &["jobs.enabled=true"]).await;
    // Wait for the rollout, because a leader from before the upgrade cannot create Jobs.
    until_within("two operator replicas, one of them the leader", LEADER_DEADLINE, two_operators).await;

    let missing = json!({ "image": IMAGE });
    set_hook(&node, "PostPrimaryFailover", "Ignore", missing.clone()).await;
    let status = switch_over().await;
    assert_eq!(status["phase"], "Succeeded", "{status}");
    let record = status["record"].as_str().unwrap();
    let hook_run = until_within("the MysqlFailover to succeed", TIMEOUT, || ran(record, "/phase", "Succeeded")).await;
    assert_ne!(hook_run["outcome"], "Failed", "the MysqlFailover must not wait for the hook: {hook_run}");
    let hook_run = until_within("the hook to finish", TIMEOUT, || ran(record, "/hooks/0/outcome", "Failed")).await;
    assert!(names_the_image(&hook_run), "the hook's message does not name the image: {hook_run}");

    set_hook(&node, "PreSwitchover", "Abort", missing).await;
    let status = switch_over().await;
    assert_eq!(status["phase"], "Refused", "{status}");
    assert!(names_the_image(&status), "the MysqlSwitchover's message does not name the image: {status}");

    until_within("all hook pods to stop", TIMEOUT, no_hook_pod_running).await;
    remove_hooks(&node).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hook_output_is_stored_in_the_record() {
    let node = Node::take().await;
    install(&chart(), &["jobs.enabled=true"]).await;
    until_within("two operator replicas, one of them the leader", LEADER_DEADLINE, two_operators).await;

    let job = json!({ "image": "localhost/baton:dev", "args": ["--version"] });
    set_hook(&node, "PostPrimaryFailover", "Ignore", job).await;
    let status = switch_over().await;
    let record = status["record"].as_str().unwrap();
    let hook_run = until_within("the hook to finish", TIMEOUT, || ran(record, "/hooks/0/outcome", "Succeeded")).await;
    let printed = hook_run["message"].as_str().unwrap_or_default();
    assert!(printed.starts_with("baton ") && printed.contains(env!("CARGO_PKG_VERSION")), "{hook_run}");
    remove_hooks(&node).await;
}

async fn remove_hooks(node: &Node) {
    kubectl(&["patch", "mysqlcluster", "shop", "--type=merge", "--patch", r#"{"spec":{"hooks":null}}"#]).await;
    kubectl(&["delete", "jobs", "--selector", HOOKS]).await;
    node.healthy().await;
}
