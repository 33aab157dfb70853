//! Tests hooks whose Job or pod cannot be created. The record must state the reason, and only hooks that can veto may
//! delay a failover.

use std::time::Duration;

use baton::testing::{
    process::{Signal, run},
    topology::Topology,
};
use jiff::Timestamp;
use kube::core::DynamicObject;
use serde_json::{Value, json};

use super::{
    fixture::{API_SERVER, Fixture, request, servers},
    hooks::{WITH_JOBS, hook_runs, hooked, hooks_finished, shell, with_hooks},
    quarantine::restart_operator,
};

/// Checks whether the message of every hook run contains `text`.
fn all_messages_contain(status: &Value, text: &str) -> bool {
    let contains_text = |run: &Value| run["message"].as_str().is_some_and(|message| message.contains(text));
    status["hooks"].as_array().is_some_and(|runs| runs.iter().all(contains_text))
}

/// Creates a ResourceQuota of zero for the resource `what` and waits until it is active.
async fn set_zero_quota(fixture: &Fixture, what: &str) {
    let kubectl = |args: &[&str]| run("kubectl", &[&["-n", fixture.namespace()][..], args].concat()).unwrap();
    kubectl(&["create", "quota", "none", &format!("--hard={what}=0")]);
    let holds = async || !kubectl(&["get", "quota", "none", "-o", "jsonpath={.status.hard}"]).trim().is_empty();
    fixture.until("the quota is active", holds).await;
}

#[tokio::test]
async fn hook_rejected_by_quota_is_reported_and_does_not_block_failover() {
    let _shared = API_SERVER.read().await;
    let mut topology = servers(1, &[]).await;
    let hooks = json!([shell("note", &["OnFailureDetection", "PostFailover"], "Ignore", "true")]);
    let fixture = with_hooks("quota", &topology, &hooks).await;
    set_zero_quota(&fixture, "count/jobs.batch").await;
    topology.servers[0].crash().unwrap();
    let record = fixture.record("shop-epoch-1", "finished running its hooks", hooks_finished).await;
    assert_eq!(record["phase"], "Succeeded", "{record:#}");
    assert!(all_messages_contain(&record, "exceeded quota: none"), "{record:#}");
}

#[tokio::test]
async fn veto_hook_reports_why_its_pod_cannot_be_created() {
    let _shared = API_SERVER.read().await;
    let topology = servers(1, &[]).await;
    let mut ask = shell("ask", &["PreFailover"], "Abort", "true");
    ask["timeout"] = json!("8s");
    let fixture = with_hooks("no-pod", &topology, &json!([ask])).await;
    set_zero_quota(&fixture, "pods").await;
    fixture.kubernetes.apply("MysqlFailover", request("drill", "shop", None)).await.unwrap();
    let record = fixture.record("drill", "Refused", |status| status["phase"] == "Refused").await;
    assert!(record["message"].as_str().unwrap().starts_with("vetoed by hook ask: "), "{record:#}");
    let reported = async || {
        let record = fixture.record("drill", "Refused", |status| status["phase"] == "Refused").await;
        record["hooks"].to_string().contains("exceeded quota: none")
    };
    fixture.until("the hook's status shows the quota error", reported).await;
}

/// Part of the API server's error for creating an object in a namespace that is being deleted.
const TERMINATED: &str = "because it is being terminated";

/// Starts an operator that keeps its Lease in another namespace, so that the cluster's namespace can be deleted while
/// it runs.
async fn in_a_namespace_of_its_own(name: &str, topology: &Topology, hooks: &Value) -> Fixture {
    let lease = format!("{name}-{}", std::process::id());
    let elsewhere = ["--lease-namespace", "default", "--lease-name", &lease];
    hooked(Fixture::with(name, &[WITH_JOBS, &elsewhere[..]].concat()).await, topology, hooks).await
}

/// Starts deleting the namespace. Kubernetes deletes pods first, so a pod with a finalizer, which simulates a slow
/// shutdown, keeps all other objects in place.
async fn delete_namespace(fixture: &Fixture) {
    let metadata = json!({ "name": "slow", "finalizers": ["example.com/waits"] });
    let pod = json!({ "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": { "containers": [{ "name": "slow", "image": "none" }] } });
    fixture.kubernetes.apply("Pod", pod).await.unwrap();
    run("kubectl", &["delete", "namespace", fixture.namespace(), "--wait=false"]).unwrap();
}

/// Removes the pod's finalizer, so that the namespace deletion can finish.
fn end_namespace(fixture: &Fixture) {
    let none = r#"{"metadata":{"finalizers":null}}"#;
    run("kubectl", &["-n", fixture.namespace(), "patch", "pod", "slow", "--type=merge", "-p", none]).unwrap();
}

#[tokio::test]
async fn terminating_namespace_fails_veto_hooks_and_prevents_new_failovers() {
    let _shared = API_SERVER.read().await;
    let mut topology = servers(1, &[]).await;
    let hooks = json!([
        shell("board", &["PreSwitchover"], "Abort", "true"),
        shell("note", &["PostUnsuccessfulFailover"], "Ignore", "true"),
    ]);
    let fixture = in_a_namespace_of_its_own("deleted", &topology, &hooks).await;
    // Schedule the switchover in advance, because no object can be created once the namespace is terminating.
    let due = Timestamp::from_second(Timestamp::now().as_second() + 8).unwrap();
    let spec = json!({ "clusterName": "shop", "notBefore": due.to_string() });
    let asked = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlSwitchover", "metadata": { "name": "tonight" }, "spec": spec });
    fixture.kubernetes.apply("MysqlSwitchover", asked).await.unwrap();
    delete_namespace(&fixture).await;
    let reported =
        |object: &DynamicObject| hook_runs(&object.data["status"]).len() == 2 && hooks_finished(&object.data["status"]);
    let bound = Duration::from_secs(120);
    let asked = fixture
        .kubernetes
        .wait("MysqlSwitchover", "tonight", "refused, with both hooks finished", bound, reported)
        .await;
    let status = asked.unwrap_or_else(|error| panic!("{error}\n{}", fixture.log_tail())).data["status"].clone();
    assert_eq!(status["phase"], "Refused", "{status:#}");
    let why = status["message"].as_str().unwrap();
    assert!(why.starts_with("vetoed by hook board: failed to create the Job: ") && why.contains(TERMINATED), "{why}");
    assert!(all_messages_contain(&status, TERMINATED), "{status:#}");
    assert_eq!(topology.servers[0].value("SELECT @@global.read_only").await.unwrap(), "0");

    topology.servers[0].crash().unwrap();
    let found = fixture.condition("shop", "FailoverReady", "False", "RecordForbidden").await;
    assert!(found["message"].as_str().unwrap().contains(TERMINATED), "{found:#}");
    assert_eq!(fixture.kubernetes.list("MysqlFailover").await.unwrap().len(), 0);
    assert_eq!(
        topology.servers[1].value("SELECT @@global.read_only").await.unwrap(),
        "1",
        "the replica must stay read-only"
    );
    end_namespace(&fixture);
}

#[tokio::test]
async fn requested_failover_completes_without_hooks_in_terminating_namespace() {
    let _shared = API_SERVER.read().await;
    let topology = servers(1, &[]).await;
    let hooks = json!([shell("note", &["PreFailover", "PostFailover"], "Ignore", "true")]);
    let mut fixture = in_a_namespace_of_its_own("deleted-later", &topology, &hooks).await;
    // Freeze the leader, so that the next leader finds the request only after the namespace has started terminating.
    fixture.operator.signal(Signal::Stop).unwrap();
    fixture.kubernetes.apply("MysqlFailover", request("drill", "shop", None)).await.unwrap();
    delete_namespace(&fixture).await;
    restart_operator(&mut fixture).await;
    let record = fixture.record("drill", "finished running its hooks", hooks_finished).await;
    assert_eq!((&record["phase"], hook_runs(&record).len()), (&json!("Succeeded"), 2), "{record:#}");
    assert!(all_messages_contain(&record, TERMINATED), "{record:#}");
    assert_eq!(topology.servers[1].value("SELECT @@global.read_only").await.unwrap(), "0");
    end_namespace(&fixture);
}
