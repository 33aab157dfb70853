//! Tests of the Jobs that a pool creates and deletes.

use serde_json::{Value, json};

use super::*;
use crate::{
    k8s::jobs::options::PodOptions,
    testing::api_server::{ApiServer, Fault},
};

fn controller(server: &ApiServer, pod: &Value) -> Controller {
    let setup = Setup {
        image: "baton".to_owned(),
        pull_policy: None,
        pull_secrets: Vec::new(),
        service_account: String::new(),
        cpu: "100m".to_owned(),
        memory: "64Mi".to_owned(),
        memory_limit: "256Mi".to_owned(),
        options: Some(PodOptions { waiting: 2, ..PodOptions::default() }),
    };
    let spec = PoolSpec { namespace: "prod", name: "pool", pod: serde_json::from_value(pod.clone()).unwrap() };
    Controller::new(&server.client(), &setup, spec, "pool".to_owned())
}

/// Stores an old Job of an outdated pool, and its pod unless `pod` is null.
fn put(server: &ApiServer, name: &str, status: &Value, pod: &Value) {
    let labels = json!({ LABEL_WAITING: "outdated", "batch.kubernetes.io/controller-uid": name });
    let metadata = json!({ "name": name, "namespace": "prod", "uid": name, "labels": labels });
    server.put("jobs", &json!({ "apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "status": status }));
    if !pod.is_null() {
        let spec = json!({ "containers": [{ "name": "proxy" }, { "name": "hook" }] });
        server.put(
            "pods",
            &json!({ "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec, "status": pod }),
        );
    }
}

/// Runs one pass, and returns the Jobs of the outdated pool that remain.
async fn remaining(server: &ApiServer) -> Vec<String> {
    let mut controller = controller(server, &json!({}));
    controller.size = 0;
    Box::pin(controller.reconcile()).await.unwrap();
    controller.api.list(&ListParams::default()).await.unwrap().iter().map(ResourceExt::name_any).collect()
}

#[tokio::test]
async fn job_that_failed_by_an_eviction_is_deleted_and_one_that_crashed_stays() {
    let server = ApiServer::new();
    let ended = |kind| json!({ "conditions": [{ "type": kind, "status": "True" }] });
    put(&server, "drained", &ended("Failed"), &Value::Null);
    put(&server, "evicted", &ended("Failed"), &ended("DisruptionTarget"));
    put(&server, "crashed", &ended("Failed"), &json!({ "phase": "Failed" }));
    put(&server, "replaced", &ended("Complete"), &Value::Null);
    server.set_faults(|call| (call.resource == "pods").then_some(Fault::Refuse(403)));
    assert_eq!(remaining(&server).await.len(), 4, "an unknown pod is not a missing one");
    server.clear_faults();
    assert_eq!(remaining(&server).await, ["crashed", "replaced"]);
}

#[tokio::test]
async fn job_that_only_a_sidecar_keeps_running_is_deleted() {
    let server = ApiServer::new();
    let (running, ended) = (json!({ "running": {} }), json!({ "terminated": { "exitCode": 0 } }));
    let pod = |hook: &Value, proxy: &Value| {
        let containers = json!([{ "name": "proxy", "state": proxy }, { "name": "hook", "state": hook }]);
        json!({ "phase": "Running", "containerStatuses": containers })
    };
    let active = json!({ "active": 1, "ready": 0 });
    put(&server, "sidecar", &active, &pod(&ended, &running));
    put(&server, "ending", &active, &pod(&ended, &ended));
    put(&server, "working", &active, &pod(&running, &ended));
    put(&server, "unscheduled", &active, &json!({ "phase": "Pending" }));
    assert_eq!(remaining(&server).await, ["ending", "working"]);
}

#[test]
fn autoscaler_may_evict_the_pod_unless_the_user_forbids_it() {
    let key = "cluster-autoscaler.kubernetes.io/safe-to-evict";
    let annotation = |template: Value| {
        let job = pod::job("pool", "pool-1", &[], serde_json::from_value(template).unwrap());
        json!(job)["spec"]["template"]["metadata"]["annotations"][key].clone()
    };
    assert_eq!(annotation(json!({})), "true");
    assert_eq!(annotation(json!({ "metadata": { "annotations": { key: "false" } } })), "false");
}

#[tokio::test]
async fn replacement_avoids_only_the_nodes_of_the_jobs_that_stay() {
    let server = ApiServer::new();
    let mut controller = controller(&server, &json!({}));
    for (name, spent) in [("old", true), ("fresh", false)] {
        let status = Ok(Status { now_ms: 0, spent, closing: false, lacks_program: false });
        let member = Member { name: name.to_owned(), client: None, status, since: Instant::now(), obstacle: None };
        controller.members.insert(name.to_owned(), member);
    }
    server.set_faults(|call| (call.resource == "secrets").then_some(Fault::Refuse(403)));
    Box::pin(controller.fill(&[])).await.unwrap_err();
    let job = server.object("jobs", "prod", "pool-1").unwrap();
    let apart = &job["spec"]["template"]["spec"]["affinity"]["podAntiAffinity"];
    let selector = &apart["preferredDuringSchedulingIgnoredDuringExecution"][0]["podAffinityTerm"]["labelSelector"];
    let others = json!([{ "key": "batch.kubernetes.io/job-name", "operator": "NotIn", "values": ["old"] }]);
    assert_eq!(selector, &json!({ "matchLabels": { LABEL_WAITING: "pool" }, "matchExpressions": others }));
}
