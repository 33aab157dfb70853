//! Fixtures for the plugin's tests: resources in typical states, and a terminal that captures output.

mod every_field;
mod stored;

use std::{
    io::{self, Write},
    sync::{Arc, Mutex},
};

use baton_api::v1alpha1::{MysqlCluster, MysqlFailover};
use baton_client::testing::{self as api_server, ApiServer};
use futures::FutureExt;
use jiff::Timestamp;
use serde_json::{Value, json};

use super::{Access, Output, Session, Terminal, Wait, doctor, maintenance, resolve, status};

/// Returns the fixed current time for rendering these fixtures.
pub(super) fn now() -> Timestamp {
    "2026-12-20T10:18:00Z".parse().unwrap()
}

pub(super) fn server(address: &str, role: &str, source: Option<&str>) -> Value {
    let zone = &address[3..4];
    json!({ "address": address, "role": role, "source": source, "version": "8.4.6", "promotion": "Neutral", "zone": zone,
        "state": "Answering" })
}

fn condition(kind: &str, status: &str, reason: &str, message: &str) -> Value {
    json!({ "type": kind, "status": status, "reason": reason, "message": message, "observedGeneration": 2,
        "lastTransitionTime": "2026-12-18T10:00:00Z" })
}

/// Returns a healthy cluster with three servers, as JSON.
pub(super) fn healthy() -> Value {
    json!({
        "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlCluster",
        "metadata": { "name": "shop", "namespace": "prod", "generation": 2, "uid": "u" },
        "spec": { "credentials": { "secretName": "shop" }, "servers": [{ "host": "db-1" }], "domain": "shop.db.example" },
        "status": {
            "observedGeneration": 2, "clusterName": "shop", "domain": "shop.db.example", "primary": "db-1:3306", "epoch": 6,
            "answering": "3/3",
            "servers": [server("db-1:3306", "Primary", None), server("db-2:3306", "Replica", Some("db-1:3306")),
                server("db-3:3306", "Replica", Some("db-1:3306"))],
            "conditions": [
                condition("Ready", "True", "Healthy", ""),
                condition("FailoverReady", "True", "Ready", "db-2:3306 would be promoted; replication is asynchronous: \
                    writes that no replica has received would be lost"),
                condition("Replicating", "True", "Replicating", ""),
                condition("Durable", "False", "Asynchronous", "commits do not wait for a semi-sync ACK"),
                condition("Writable", "True", "Writable", "db-1:3306 accepts writes"),
                condition("Paused", "False", "Running", ""),
                condition("Reconciling", "False", "Idle", ""),
                condition("Stalled", "False", "Served", ""),
            ],
        },
    })
}

/// Returns a healthy cluster of the instances `shop-1` to `shop-3`, at `10.0.0.1` to `10.0.0.3`.
pub(super) fn managed() -> Value {
    let mut cluster: Value = serde_json::from_str(&healthy().to_string().replace("\"db-", "\"10.0.0.")).unwrap();
    cluster["spec"] = json!({ "instances": { "count": 3, "image": "mysql:8.4", "storage": { "size": "1Gi" } } });
    let instance = |number: u32| {
        json!({ "name": format!("shop-{number}"), "membership": "Member", "state": "Running", "version": "8.4.6",
            "role": if number == 1 { "Primary" } else { "Replica" }, "address": format!("10.0.0.{number}:3306"),
            "volumeUsedPercent": 35 })
    };
    let status = &mut cluster["status"];
    status["instances"] = json!([instance(1), instance(2), instance(3)]);
    status["rollout"] = json!({ "count": 3, "ready": "3/3", "updated": 3, "selector": "", "lastNumber": 3,
        "revision": "a", "revisions": [{ "name": "a", "podHash": "p", "image": "mysql:8.4", "resources": {} }] });
    status["conditions"].as_array_mut().unwrap().push(condition("UpToDate", "True", "UpToDate", ""));
    cluster
}

pub(super) fn set(cluster: &mut Value, kind: &str, status: &str, reason: &str, message: &str) {
    let conditions = cluster["status"]["conditions"].as_array_mut().unwrap();
    let found = conditions.iter_mut().find(|found| found["type"] == kind).unwrap();
    *found = condition(kind, status, reason, message);
}

/// Returns a writable cluster in which `db-3` has errant transactions and a stopped applier.
pub(super) fn degraded() -> Value {
    let mut cluster = healthy();
    let problem = "applier thread is stopped with error 1062";
    cluster["status"]["servers"][2]["problems"] = json!(["has 2 errant transactions", problem]);
    cluster["status"]["analyses"] = json!([
        { "code": "ErrantTransactions", "server": "db-3:3306", "since": "2026-12-20T10:06:00Z", "message": "has 2 errant transactions" },
        { "code": "DetectionDefeated", "server": "db-2:3306", "since": "2026-12-18T10:06:00Z", "message": "has a net timeout of 60 s" },
        { "code": "DetectionDefeated", "server": "db-3:3306", "since": "2026-12-18T10:06:00Z", "message": "has a net timeout of 60 s" },
    ]);
    set(&mut cluster, "Ready", "True", "Degraded", "ErrantTransactions on db-3:3306");
    set(&mut cluster, "Replicating", "False", "NotReplicating", &format!("db-3:3306: {problem}"));
    set(
        &mut cluster,
        "FailoverReady",
        "True",
        "Ready",
        "db-2:3306 would be promoted; replication is asynchronous: writes that \
        no replica has received would be lost; not candidates: db-3:3306: has errant transactions",
    );
    cluster
}

/// Returns a cluster with a dead primary and a failover in progress.
pub(super) fn failing_over() -> Value {
    let mut cluster = healthy();
    cluster["status"]["answering"] = json!("2/3");
    cluster["status"]["servers"][0]["state"] = json!("Unreachable");
    cluster["status"]["servers"][0]["problems"] = json!(["refuses connections (12 probes)"]);
    cluster["status"]["analyses"] = json!([
        { "code": "DeadPrimary", "server": "db-1:3306", "since": "2026-12-20T10:17:58Z", "message": "no replica receives heartbeats" },
    ]);
    set(&mut cluster, "Ready", "False", "FailingOver", "failover 7 is in progress");
    set(&mut cluster, "Writable", "False", "FailingOver", "failover 7 is in progress");
    set(&mut cluster, "Reconciling", "True", "Recovering", "failover 7 is in progress");
    cluster
}

/// Returns a cluster after an unacknowledged failover from `db-1` to `db-2`. `db-1` is still unreachable.
pub(super) fn after_failover() -> Value {
    let mut cluster = healthy();
    let status = &mut cluster["status"];
    status["primary"] = json!("db-2:3306");
    status["epoch"] = json!(7);
    status["answering"] = json!("2/3");
    status["servers"] = json!([
        server("db-2:3306", "Primary", None),
        server("db-3:3306", "Replica", Some("db-2:3306")),
        server("db-1:3306", "Detached", None)
    ]);
    status["servers"][2]["state"] = json!("Unreachable");
    status["lastFailover"] = json!({ "record": "shop-7", "time": "2026-12-20T10:00:00Z", "phase": "Succeeded",
        "from": "db-1:3306", "to": "db-2:3306" });
    set(
        &mut cluster,
        "FailoverReady",
        "False",
        "Blocked",
        "failover shop-7 started a 1h cooldown; \
        until it ends, a primary is replaced only if its process is gone or its commits hang",
    );
    cluster
}

/// Returns a cluster whose old primary has come back with errant transactions.
pub(super) fn quarantined() -> Value {
    let mut cluster = after_failover();
    cluster["status"]["servers"][2]["state"] = json!("Answering");
    cluster["status"]["quarantined"] = json!([{
        "address": "db-1:3306", "record": "shop-7", "extra": { "count": 3, "set": "0f1e2d3c-0000-0000-0000-000000000001:8-10" },
        "acknowledged": "Possible", "reason": "replication was asynchronous",
        "export": { "state": "Succeeded", "job": "shop-7-export-1", "place": "rescue/shop-7.binlog" },
        "instructions": ["mysqlbinlog --include-gtids=0f1e2d3c-0000-0000-0000-000000000001:8-10 binlog.000004"],
    }]);
    cluster
}

/// Returns a paused cluster with one active and one expired maintenance window.
pub(super) fn paused() -> Value {
    let mut cluster = healthy();
    cluster["spec"]["paused"] = json!(true);
    cluster["spec"]["maintenance"] = json!([
        { "servers": ["db-3:3306"], "until": "2026-12-20T12:00:00Z", "reason": "new disk", "owner": "ada" },
        { "servers": ["db-2:3306"], "until": "2026-12-20T09:00:00Z", "reason": "expired" },
    ]);
    cluster["metadata"]["annotations"] =
        json!({ "mysql.baton.dev/pause": "paused by ada at 2026-12-20T10:00:00Z: move" });
    set(&mut cluster, "FailoverReady", "False", "Paused", "the cluster is paused");
    set(&mut cluster, "Paused", "True", "Paused", "spec.paused is true");
    cluster
}

/// Returns the record of a successful failover, as JSON.
pub(super) fn succeeded() -> Value {
    let step = |step: &str, server: &str, started: i64, took: i64| json!({ "step": step, "server": server, "startedMs": started, "tookMs": took, "outcome": "Done" });
    let mut failed = step("Repoint", "db-3:3306", 1302, 12);
    failed["outcome"] = json!("Failed");
    failed["reason"] = json!("lost connection");
    json!({
        "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlFailover",
        "metadata": { "name": "shop-7", "namespace": "prod", "labels": { "mysql.baton.dev/cluster": "shop" },
            "creationTimestamp": "2026-12-20T10:00:00Z" },
        "spec": { "clusterName": "shop", "cause": { "analysis": "DeadPrimary", "server": "db-1:3306" } },
        "status": {
            "phase": "Succeeded", "epoch": 7, "startedAt": "2026-12-20T10:00:00Z", "executor": "baton-0",
            "evidence": [
                { "server": "db-2:3306", "saw": "receiver thread is reconnecting after error 2003", "atMs": -480 },
                { "server": "db-1:3306", "saw": "refuses connections (3 probes)", "atMs": 0 },
            ],
            "candidates": [
                { "server": "db-2:3306", "verdict": "Chosen", "reason": "rule Neutral, has all known transactions" },
                { "server": "db-3:3306", "verdict": "Eligible", "reason": "rule Neutral, lacks 4 transactions" },
                { "server": "db-4:3306", "verdict": "Excluded", "reason": "rule MustNot" },
            ],
            "oldPrimary": "db-1:3306", "newPrimary": "db-2:3306", "lost": { "known": "Unknown" }, "lostReplicas": ["db-4:3306"],
            "steps": [step("StopReceiver", "db-2:3306", 512, 8), step("Claim", "db-2:3306", 530, 5),
                step("Unfence", "db-2:3306", 1190, 50), failed, step("Repoint", "db-3:3306", 1400, 20)],
            "timings": { "detected": 500, "recorded": 510, "fenced": 521, "chosen": 522, "writable": 1240, "routed": 1262,
                "completed": 1500 },
            "hooks": [{ "name": "tell", "on": "PostFailover", "job": "shop-7-hook-1", "outcome": "Failed",
                "message": "status 500" }],
        },
    })
}

/// Returns the record of a failover that was refused because no replica could be promoted.
pub(super) fn refused() -> Value {
    let mut record = succeeded();
    record["status"] = json!({
        "phase": "Refused", "epoch": 7, "startedAt": "2026-12-20T10:17:00Z", "oldPrimary": "db-1:3306",
        "evidence": [{ "server": "db-1:3306", "saw": "does not respond in time (9 probes)", "atMs": 0 }],
        "candidates": [{ "server": "db-2:3306", "verdict": "Excluded", "reason": "binary logging is disabled" }],
        "message": "no replica can become the primary",
    });
    record
}

/// Returns the record of a new cluster's first start.
pub(super) fn first_start() -> Value {
    let mut record = succeeded();
    record["metadata"]["labels"] = json!({ "mysql.baton.dev/first-start": "true" });
    record["spec"]["cause"]["analysis"] = json!("NoWritablePrimary");
    record
}

/// Returns the record of a successful switchover.
pub(super) fn switched_over() -> Value {
    let mut record = succeeded();
    record["metadata"]["name"] = json!("shop-6");
    record["metadata"]["creationTimestamp"] = json!("2026-12-18T10:00:00Z");
    record["spec"]["cause"] = json!({ "analysis": "Switchover", "server": "db-9:3306", "reason": "replace a disk" });
    let status = &mut record["status"];
    status["startedAt"] = json!("2026-12-18T10:00:00Z");
    status["epoch"] = json!(6);
    status["oldPrimary"] = json!("db-9:3306");
    status["newPrimary"] = json!("db-1:3306");
    status["lost"] = json!({ "known": "None", "count": 0 });
    status["steps"] = json!([
        { "step": "BlockWrites", "server": "db-9:3306", "startedMs": 20, "tookMs": 9, "outcome": "Done" },
        { "step": "Unfence", "server": "db-1:3306", "startedMs": 94, "tookMs": 10, "outcome": "Done" },
    ]);
    record
}

pub(super) fn cluster(value: Value) -> MysqlCluster {
    serde_json::from_value(value).unwrap()
}

pub(super) fn record(value: Value) -> MysqlFailover {
    serde_json::from_value(value).unwrap()
}

/// Buffer that captures terminal output.
#[derive(Debug, Clone, Default)]
pub(super) struct Screen(Arc<Mutex<Vec<u8>>>);

impl Screen {
    pub(super) fn text(&self) -> String {
        String::from_utf8(self.0.lock().unwrap().clone()).unwrap()
    }
}

impl Write for Screen {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns a session of the user `ada` in the namespace `prod`, and a buffer with its standard output and standard
/// error.
pub(super) fn session(server: &ApiServer) -> (Session, Screen) {
    let screen = Screen::default();
    let terminal = Terminal {
        out: Box::new(screen.clone()),
        notes: Box::new(screen.clone()),
        // The fake API server timestamps new objects at the start of 2026, so this is just after their creation.
        now: || "2026-01-01T00:00:02Z".parse().unwrap(),
        interrupted: || std::future::pending().boxed(),
        confirm: |_| None,
        user: "ada".to_owned(),
    };
    let access = Access { client: server.client(), namespace: "prod".to_owned() };
    (Session { access, terminal }, screen)
}

/// Returns a fake API server that contains `cluster`.
pub(super) fn with(cluster: &Value) -> ApiServer {
    let server = ApiServer::new();
    server.put("mysqlclusters", cluster);
    server
}

/// Returns a fake API server with a cluster of the pods `shop-1` to `shop-3`, at `10.0.0.1` to `10.0.0.3`, and a
/// failover record. `shop-1` was created after the failover.
fn with_pods() -> ApiServer {
    let by_ip =
        |object: Value| serde_json::from_str::<Value>(&object.to_string().replace("\"db-", "\"10.0.0.")).unwrap();
    let mut cluster = by_ip(healthy());
    cluster["spec"] =
        json!({ "credentials": { "secretName": "shop" }, "podSelector": { "matchLabels": { "app": "shop" } } });
    let server = with(&cluster);
    server.put("mysqlfailovers", &by_ip(succeeded()));
    for (number, started) in [(1, "2026-12-20T10:05:00Z"), (2, "2026-12-01T00:00:00Z"), (3, "2026-12-01T00:00:00Z")] {
        let pod = json!({ "apiVersion": "v1", "kind": "Pod", "spec": { "containers": [] },
            "metadata": { "name": format!("shop-{number}"), "namespace": "prod", "labels": { "app": "shop" } },
            "status": { "podIP": format!("10.0.0.{number}"), "phase": "Running", "startTime": started } });
        server.put("pods", &pod);
    }
    server
}

async fn status_text(server: &ApiServer, output: Output) -> String {
    let (mut session, screen) = session(server);
    let args = status::StatusArgs { cluster: Some("shop".to_owned()), everywhere: false, output };
    status::run(&mut session, &args).await.unwrap();
    screen.text()
}

#[tokio::test]
async fn text_shows_pod_names_and_json_keeps_addresses() {
    let server = with_pods();
    let text = status_text(&server, Output::Text).await;
    for wanted in ["primary shop-1 (10.0.0.1:3306),", "\nshop-3 (10.0.0.3:3306) ", " shop-2 would be promoted"] {
        assert!(text.contains(wanted), "{wanted}: {text}");
    }
    let last = text.lines().last().unwrap();
    assert!(last.contains(" 10.0.0.1:3306") && last.contains(" shop-2 "), "only older pods are named: {last}");
    assert!(!status_text(&server, Output::Json).await.contains("shop-2"));
}

#[tokio::test]
async fn servers_are_shown_by_address_if_pods_cannot_be_listed() {
    let server = with_pods();
    server.set_faults(|call| (call.resource == "pods").then_some(api_server::Fault::Refuse(403)));
    assert!(status_text(&server, Output::Text).await.starts_with("shop in prod: primary 10.0.0.1:3306,"));
}

#[tokio::test]
async fn pod_name_argument_is_stored_as_an_address() {
    let server = with_pods();
    let args = maintenance::MaintenanceArgs {
        cluster: "shop".to_owned(),
        server: "shop-2".to_owned(),
        rest: Some(("2h".parse().unwrap(), "new disk".to_owned())),
        wait: Wait { wait: false, timeout: None },
        output: Output::Text,
    };
    maintenance::run(&mut session(&server).0, &args).await.unwrap();
    let stored = server.object("mysqlclusters", "prod", "shop").unwrap();
    assert_eq!(stored["spec"]["maintenance"][0]["servers"], json!(["10.0.0.2:3306"]));
}

#[tokio::test]
async fn status_shows_instances_the_rollout_and_retained_claims() {
    let mut cluster = managed();
    let cloning = json!({ "name": "shop-5", "membership": "Pending", "state": "Cloning", "clonePercent": 40 });
    cluster["status"]["instances"].as_array_mut().unwrap().push(cloning);
    let rollout = &mut cluster["status"]["rollout"];
    rollout["progress"] = json!("cloning shop-5: 40%");
    rollout["problem"] = json!({ "reason": "QuotaExceeded", "message": "no pods", "since": "2026-01-01T00:00:00Z" });
    rollout["retainedClaims"] = json!([{ "name": "shop-4", "reason": "has errant transactions" }]);
    let text = status_text(&with(&cluster), Output::Text).await;
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    for wanted in [
        "primary shop-1 (10.0.0.1:3306),",
        "shop-2 Replica Running 8.4.6 - 35% -",
        "shop-5 - Cloning - 40% - -",
        "Rollout: 3/3 ready, 3 up to date progress: cloning shop-5: 40%",
        "Problems: QuotaExceeded, for 2s: no pods",
        "Services: shop (writes), shop-replicas (reads)",
        "shop-4: has errant transactions",
    ] {
        assert!(text.contains(wanted), "{wanted}: {text}");
    }
}

#[tokio::test]
async fn instance_that_the_pod_selector_also_selects_is_resolved_by_its_pod() {
    let mut object = managed();
    object["spec"]["podSelector"] = json!({ "matchLabels": { "app": "shop" } });
    object["status"]["instances"] = json!([]);
    let server = with(&object);
    for (number, app) in [(2, "shop"), (3, "other")] {
        let name = format!("shop-{number}");
        let labels = json!({ "app": app, "mysql.baton.dev/cluster": "shop", "mysql.baton.dev/instance": name });
        let pod = json!({ "apiVersion": "v1", "kind": "Pod", "spec": { "containers": [] },
            "metadata": { "name": name, "namespace": "prod", "labels": labels },
            "status": { "podIP": format!("10.0.0.{number}"), "phase": "Running" } });
        server.put("pods", &pod);
    }
    let object = cluster(object);
    let pods = session(&server).0.access.pod_names(&object).await;
    let found = ["shop-2", "shop-3"].map(|name| resolve::server(&object, &pods, name).unwrap());
    assert_eq!(found, ["10.0.0.2:3306", "10.0.0.3:3306"]);
}

#[tokio::test]
async fn doctor_accepts_a_new_cluster_unless_its_creation_is_blocked() {
    let mut cluster = managed();
    set(&mut cluster, "Ready", "False", "Creating", "");
    set(&mut cluster, "FailoverReady", "False", "Creating", "");
    set(&mut cluster, "UpToDate", "False", "ClaimPending", "no volume");
    let problem = json!({ "reason": "ClaimPending", "message": "no volume", "since": "2026-01-01T00:00:00Z" });
    for (problem, expected) in [
        (Value::Null, "shop: no problems found\n"),
        (problem, "shop:\n  UpToDate is False (ClaimPending):\n    no volume\n"),
    ] {
        cluster["status"]["rollout"]["problem"] = problem;
        let server = with(&cluster);
        let (mut session, screen) = session(&server);
        doctor::run(&mut session, None, Output::Text).await.unwrap();
        assert_eq!(screen.text(), expected);
    }
}

/// Checks that the JSON output of `command` has the keys that it had in a release.
pub(super) fn assert_released_keys(command: &str, printed: &Value) {
    let lines = include_str!("../../../tests/released/fe3853c/plugin-keys.txt").lines();
    let released = Vec::from_iter(lines.filter_map(|line| line.strip_prefix(command)?.strip_prefix(' ')));
    let found = keys("", printed);
    assert!(!released.is_empty(), "{command}");
    for key in released {
        assert!(found.iter().any(|it| it == key), "{command} lacks {key}");
    }
}

fn keys(path: &str, value: &Value) -> Vec<String> {
    let below = match value {
        Value::Object(fields) => {
            fields.iter().flat_map(|(name, field)| keys(&format!("{path}.{name}"), field)).collect()
        }
        Value::Array(items) => items.iter().flat_map(|item| keys(&format!("{path}[]"), item)).collect(),
        _ => Vec::new(),
    };
    [vec![path.to_owned()], below].concat()
}

#[tokio::test]
async fn commands_accept_both_names_of_a_record() {
    for (stored, typed) in [("shop-7", "shop-epoch-7"), ("shop-epoch-7", "shop-7"), ("shop-epoch-7", "myf/shop-7")] {
        let (server, mut record) = (with(&healthy()), succeeded());
        record["metadata"]["name"] = json!(stored);
        server.put("mysqlfailovers", &record);
        let (mut session, screen) = session(&server);
        crate::history::run(&mut session, typed, Output::Name).await.unwrap();
        assert_eq!(screen.text().trim(), format!("mysqlfailover.mysql.baton.dev/{stored}"));
        let wait = Wait { wait: false, timeout: None };
        let args = crate::ack::AckArgs { target: typed.to_owned(), comment: None, wait, output: Output::Text };
        crate::ack::run(&mut session, &args).await.unwrap();
        assert!(session.access.get::<MysqlFailover>(stored).await.unwrap().acknowledger().is_some());
    }
}

#[tokio::test]
async fn closed_pipe_does_not_hide_the_outcome() {
    let server = with(&degraded());
    let (mut session, _) = session(&server);
    session.terminal.out = Box::new(io::pipe().unwrap().1);
    assert_eq!(doctor::run(&mut session, None, Output::Text).await.unwrap(), crate::CommandOutcome::Failed);
}
