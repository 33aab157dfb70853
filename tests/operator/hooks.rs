//! Tests hooks with Jobs that really run: their inputs, their order, vetoes, and that each hook runs exactly once.

use std::{
    collections::BTreeMap,
    path::Path,
    sync::{Arc, Mutex},
    time::Duration,
};

use axum::{Router, body::Bytes, extract::State, http::HeaderMap};
use baton::testing::{folder::Folder, kubelet::Kubelet, process::run, topology::Topology};
use serde_json::{Value, json};

use super::{
    fixture::{API_SERVER, Fixture, request, root, servers},
    quarantine::restart_operator,
};

pub const WITH_JOBS: &[&str] = &["--job-image", "localhost/baton:test"];

type Requests = Arc<Mutex<Vec<(HeaderMap, Value)>>>;

/// Starts an HTTP server on 127.0.0.1 that accepts and records every request. Returns its URL and the recorded
/// requests.
pub async fn receiver() -> (String, Requests) {
    async fn record_request(State(requests): State<Requests>, headers: HeaderMap, body: Bytes) -> &'static str {
        requests.lock().unwrap().push((headers, serde_json::from_slice(&body).unwrap_or_default()));
        "ok"
    }
    let requests = Requests::default();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/told", listener.local_addr().unwrap());
    let router = Router::new().fallback(record_request).with_state(Arc::clone(&requests));
    tokio::spawn(async move { axum::serve(listener, router).await });
    (url, requests)
}

pub fn kubelet(fixture: &Fixture, logs: &Folder) -> Kubelet {
    let program = Path::new(env!("CARGO_BIN_EXE_baton"));
    Kubelet::start(fixture.kubernetes.client(), fixture.namespace(), program, BTreeMap::new(), logs.path())
}

/// Returns a hook that runs a shell command.
pub fn shell(name: &str, on: &[&str], policy: &str, line: &str) -> Value {
    let job = json!({ "image": "localhost/tools:test", "command": ["sh", "-c", line] });
    json!({ "name": name, "on": on, "failurePolicy": policy, "timeout": "15s", "job": job })
}

pub async fn secret(fixture: &Fixture, name: &str, data: Value) {
    let secret = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": name }, "stringData": data });
    fixture.kubernetes.apply("Secret", secret).await.unwrap();
}

/// Returns the name, event and outcome of each hook run in a record.
pub fn hook_runs(record: &Value) -> Vec<(String, String, String)> {
    let text = |run: &Value, key: &str| run[key].as_str().unwrap_or_default().to_owned();
    let runs = record["hooks"].as_array().cloned().unwrap_or_default();
    runs.iter().map(|run| (text(run, "name"), text(run, "on"), text(run, "outcome"))).collect()
}

/// Checks whether a record has hook runs and all of them have finished.
pub fn hooks_finished(status: &Value) -> bool {
    let runs = hook_runs(status);
    !runs.is_empty() && runs.iter().all(|(.., outcome)| outcome == "Succeeded" || outcome == "Failed")
}

pub async fn with_hooks(name: &str, topology: &Topology, hooks: &Value) -> Fixture {
    hooked(Fixture::with(name, WITH_JOBS).await, topology, hooks).await
}

pub async fn hooked(fixture: Fixture, topology: &Topology, hooks: &Value) -> Fixture {
    let cluster_spec = json!({ "discovery": { "follow": false }, "domain": "shop.db.example", "hooks": hooks });
    fixture.healthy("shop", topology, &cluster_spec).await;
    fixture
}

#[tokio::test]
async fn failover_runs_each_hook_once_and_in_order() {
    let _shared = API_SERVER.read().await;
    let (mut topology, platform, (url, requests)) = (servers(1, &[]).await, servers(0, &[]).await, receiver().await);
    let platform = &platform.servers[0];
    platform.query("CREATE TABLE app.jobs (record VARCHAR(64), old VARCHAR(64), new VARCHAR(64))").await.unwrap();
    let http_hook = json!({ "url": format!("{url}?to=$(BATON_NEW_PRIMARY)"), "headers": { "X-Epoch": "$(BATON_EPOCH)" }, "secretName": "key" });
    let insert = json!({ "secretName": "platform", "statement": "INSERT INTO jobs VALUES (?, ?, ?)",
        "params": ["BATON_RECORD", "BATON_OLD_PRIMARY", "BATON_NEW_PRIMARY"] });
    let hooks = json!([
        shell("ask", &["PreFailover"], "Abort", "test \"$ORC_FAILURE_TYPE\" = DeadMaster"),
        { "name": "tell", "on": ["OnFailureDetection", "PostPrimaryFailover"], "http": http_hook },
        { "name": "job-row", "on": ["PostFailover", "PostUnsuccessfulFailover"], "sql": insert },
        shell("ticket", &["PostFailover"], "Ignore", "echo \"no such ticket: $BATON_RECORD\"; exit 3"),
        shell("last", &["PostFailover"], "Ignore", "true"),
    ]);
    // The next leader must take over before the hooks time out.
    let mut fixture = Fixture::with("hooks", &[WITH_JOBS, &["--lease-tier", "Standard"][..]].concat()).await;
    secret(&fixture, "key", json!({ "Authorization": "Bearer abc\n" })).await;
    // The values end in newlines, as they do when `kubectl create secret --from-file` reads files saved by an editor.
    let (host, port) = (format!("{}\n", platform.addr().host()), format!("{}\n", platform.addr().port()));
    let account =
        json!({ "username": "baton\n", "password": "baton\n", "database": "app\n", "host": host, "port": port });
    secret(&fixture, "platform", account).await;
    let cluster_spec = json!({ "discovery": { "follow": false }, "domain": "shop.db.example", "hooks": hooks });
    fixture.healthy("shop", &topology, &cluster_spec).await;
    let logs = Folder::new().unwrap();
    let _kubelet = kubelet(&fixture, &logs);
    let (old, new) = (topology.servers[0].addr().to_string(), topology.servers[1].addr().to_string());
    topology.servers[0].crash().unwrap();
    fixture.record("shop-epoch-1", "Succeeded", |status| status["phase"] == "Succeeded").await;
    // Kill the leader while the hooks run. The next leader must not create their Jobs again.
    restart_operator(&mut fixture).await;
    let record = fixture.record("shop-epoch-1", "finished running its hooks", hooks_finished).await;
    let wanted = [
        ("ask", "PreFailover", "Succeeded"),
        ("tell", "OnFailureDetection", "Succeeded"),
        ("tell", "PostPrimaryFailover", "Succeeded"),
        ("job-row", "PostFailover", "Succeeded"),
        ("ticket", "PostFailover", "Failed"),
        ("last", "PostFailover", "Succeeded"),
    ];
    let wanted = wanted.map(|(name, on, outcome)| (name.to_owned(), on.to_owned(), outcome.to_owned()));
    assert_eq!(hook_runs(&record), wanted, "{record:#}");
    assert!(record["hooks"][4]["message"].as_str().unwrap().starts_with("no such ticket: shop-epoch-1"), "{record:#}");
    let jobs = fixture.kubernetes.list("Job").await.unwrap();
    let hooks = jobs.iter().filter(|job| job.metadata.name.as_ref().unwrap().contains("-hook-"));
    assert_eq!(hooks.count(), wanted.len(), "each hook must have exactly one Job");
    let requests = requests.lock().unwrap().clone();
    assert_eq!(requests.len(), 2, "{requests:?}");
    // Hooks for different events run concurrently, so the requests can arrive in any order.
    let (headers, payload) =
        requests.iter().find(|(_, payload)| payload["BATON_EVENT"] == "PostPrimaryFailover").unwrap();
    assert_eq!((headers["x-epoch"].to_str().unwrap(), headers["authorization"].to_str().unwrap()), ("1", "Bearer abc"));
    assert_eq!(
        (payload["BATON_OLD_PRIMARY"].as_str(), payload["BATON_NEW_PRIMARY"].as_str()),
        (Some(&*old), Some(&*new))
    );
    assert_eq!(payload["ORC_FAILURE_CLUSTER_DOMAIN"], "shop.db.example");
    let rows = platform.value("SELECT GROUP_CONCAT(record, ' ', old, ' ', new) FROM app.jobs").await.unwrap();
    assert_eq!(rows, format!("shop-epoch-1 {old} {new}"));
}

#[tokio::test]
async fn intermediate_primary_failover_runs_intermediate_hooks() {
    let _shared = API_SERVER.read().await;
    let (mut topology, (url, requests)) = (servers(2, &[]).await, receiver().await);
    let on = ["PostPrimaryFailover", "PostIntermediateFailover", "PostFailover"];
    let fixture =
        with_hooks("between", &topology, &json!([{ "name": "tell", "on": on, "http": { "url": url } }])).await;
    let logs = Folder::new().unwrap();
    let _kubelet = kubelet(&fixture, &logs);
    let [primary, between, below] = [0, 1, 2].map(|index| topology.servers[index].addr().to_string());
    let spec = json!({ "clusterName": "shop", "action": "Relocate", "server": below, "source": between });
    assert_eq!(fixture.ask("MysqlOperation", "below", spec).await["phase"], "Succeeded");
    topology.servers[1].crash().unwrap();
    fixture.until("both hook requests arrive", async || requests.lock().unwrap().len() == 2).await;
    let mut payload: Vec<_> = requests.lock().unwrap().iter().map(|(_, payload)| payload.clone()).collect();
    payload.sort_by_key(|payload| payload["BATON_EVENT"].to_string());
    let events: Vec<_> = payload.iter().map(|payload| payload["BATON_EVENT"].as_str().unwrap()).collect();
    assert_eq!(events, ["PostFailover", "PostIntermediateFailover"]);
    let of = |side: &str| {
        format!(
            "{}:{}",
            payload[1][format!("ORC_{side}_HOST")].as_str().unwrap(),
            payload[1][format!("ORC_{side}_PORT")].as_str().unwrap()
        )
    };
    assert_eq!((of("FAILED"), of("SUCCESSOR")), (between, primary), "{:#}", payload[1]);
    let record = fixture
        .record(payload[1]["BATON_RECORD"].as_str().unwrap(), "finished running its hooks", hooks_finished)
        .await;
    assert!(hook_runs(&record).iter().map(|(.., outcome)| outcome).eq(["Succeeded"; 2]), "{record:#}");
}

#[tokio::test]
async fn hook_can_veto_a_failover_and_a_switchover() {
    let _shared = API_SERVER.read().await;
    let topology = servers(1, &[]).await;
    let refuse = |name: &str, on: &str| shell(name, &[on], "Abort", "echo \"frozen until monday\"; exit 1");
    let hooks = json!([refuse("calendar", "PreFailover"), refuse("board", "PreSwitchover")]);
    let fixture = with_hooks("veto", &topology, &hooks).await;
    let logs = Folder::new().unwrap();
    let _kubelet = kubelet(&fixture, &logs);
    let ended = |status: &Value| status["phase"] == "Refused" || status["phase"] == "Succeeded";
    fixture.kubernetes.apply("MysqlFailover", request("drill", "shop", None)).await.unwrap();
    let record = fixture.record("drill", "ended", ended).await;
    let message = record["message"].as_str().unwrap();
    assert!(message.starts_with("vetoed by hook calendar: frozen until monday"), "{record:#}");
    assert_eq!(record["steps"], Value::Null, "the servers must be unchanged: {record:#}");

    let status = fixture.try_switchover("tonight").await;
    assert_eq!(status["phase"], "Refused", "{status:#}");
    let checks = status["checks"].as_array().unwrap();
    let failed: Vec<_> = checks.iter().filter(|check| check["passed"] == false).collect();
    assert_eq!(failed.len(), 1, "{status:#}");
    assert!(failed[0]["detail"].as_str().unwrap().contains("vetoed by hook board: frozen until monday"), "{status:#}");
    assert_eq!(topology.servers[0].value("SELECT @@global.read_only").await.unwrap(), "0");

    let mut anyway = request("anyway", "shop", None);
    anyway["spec"]["skipHooks"] = json!(true);
    fixture.kubernetes.apply("MysqlFailover", anyway).await.unwrap();
    let record = fixture.record("anyway", "ended", ended).await;
    assert_eq!((&record["phase"], &record["hooks"]), (&json!("Succeeded"), &Value::Null), "{record:#}");
}

/// A hung hook with `failurePolicy: Abort` delays a failover until its timeout. One with `Ignore` does not delay it at
/// all.
#[tokio::test]
async fn hung_hook_is_terminated_at_its_timeout() {
    let _shared = API_SERVER.read().await;
    let mut topology = servers(1, &[]).await;
    let slow = |on: &[&str], policy: &str, timeout: &str| {
        let mut hook = shell("slow", on, policy, "sleep 60");
        hook["timeout"] = json!(timeout);
        json!([hook])
    };
    let hooks = slow(&["PreFailover", "PostFailover"], "Ignore", "12s");
    let fixture = with_hooks("hangs", &topology, &hooks).await;
    let logs = Folder::new().unwrap();
    let _kubelet = kubelet(&fixture, &logs);
    topology.servers[0].crash().unwrap();
    let record = fixture.record("shop-epoch-1", "Succeeded", |status| status["phase"] == "Succeeded").await;
    let ended = |outcome: &str| ["Succeeded", "Failed"].contains(&outcome);
    assert!(
        hook_runs(&record).iter().all(|(.., outcome)| !ended(outcome)),
        "the failover must not wait for a hook: {record:#}"
    );
    let hooks_finished =
        |status: &Value| hook_runs(status).iter().filter(|(.., outcome)| outcome == "Failed").count() == 2;
    fixture.record("shop-epoch-1", "finished running its hooks", hooks_finished).await;

    let cluster_spec = json!({ "discovery": { "follow": false }, "hooks": slow(&["PreFailover"], "Abort", "3s") });
    fixture.kubernetes.apply_cluster("shop", &topology.addresses(), "accounts", &cluster_spec).await.unwrap();
    topology.servers[0].restart().await.unwrap();
    fixture.condition("shop", "Replicating", "True", "Replicating").await;
    let began = std::time::Instant::now();
    fixture.kubernetes.apply("MysqlFailover", request("drill", "shop", None)).await.unwrap();
    let record = fixture.record("drill", "Refused", |status| status["phase"] == "Refused").await;
    let took = began.elapsed();
    println!("refused after {} ms: {}", took.as_millis(), record["message"]);
    // The hook would sleep for a minute. Its timeout is 3 s, but a busy machine needs a margin.
    assert!(took < Duration::from_secs(15), "{took:?}");
    assert!(record["message"].as_str().unwrap().starts_with("vetoed by hook slow: "), "{record:#}");
}

#[tokio::test]
async fn user_input_cannot_inject_into_http_sql_or_shell_hooks() {
    let _shared = API_SERVER.read().await;
    let (topology, platform, (url, requests)) = (servers(1, &[]).await, servers(0, &[]).await, receiver().await);
    let platform = &platform.servers[0];
    platform.query("CREATE TABLE app.jobs (why VARCHAR(256))").await.unwrap();
    let who = r#"ann "o'neil"; $(BATON_CLUSTER) $HOME `id` \"#;
    let why = format!("{who}'); DROP TABLE jobs; --\nX-Admin: yes");
    // Kubernetes expands `$$` in environment values to `$`.
    let wanted = json!({ "name": "WANTED", "value": why.replace('$', "$$") });
    let mut script = shell("script", &["PostSwitchover"], "Ignore", r#"test "$BATON_REASON" = "$WANTED""#);
    script["job"]["env"] = json!([wanted]);
    let (named, reasoned) = (json!({ "X-Who": "$(BATON_REQUESTED_BY)" }), json!({ "X-Why": "$(BATON_REASON)" }));
    let insert =
        json!({ "secretName": "platform", "statement": "INSERT INTO jobs VALUES (?)", "params": ["BATON_REASON"] });
    let hooks = json!([
        { "name": "who", "on": ["PostSwitchover"], "http": { "url": url, "headers": named } },
        { "name": "why", "on": ["PostSwitchover"], "http": { "url": url, "headers": reasoned } },
        { "name": "row", "on": ["PostSwitchover"], "sql": insert },
        script,
    ]);
    let fixture = with_hooks("hostile", &topology, &hooks).await;
    let (host, port) = (platform.addr().host(), platform.addr().port().to_string());
    let account = json!({ "username": "baton", "password": "baton", "database": "app", "host": host, "port": port });
    secret(&fixture, "platform", account).await;
    let logs = Folder::new().unwrap();
    let _kubelet = kubelet(&fixture, &logs);
    let asked = json!({ "clusterName": "shop", "requestedBy": who, "reason": why });
    fixture.switch_over("tonight", asked).await;
    let record = fixture.record("shop-epoch-1", "finished running its hooks", hooks_finished).await;
    let outcomes: Vec<_> =
        hook_runs(&record).into_iter().map(|(name, _, outcome)| format!("{name} {outcome}")).collect();
    assert_eq!(outcomes, ["who Succeeded", "why Failed", "row Succeeded", "script Succeeded"], "{record:#}");
    let message = record["hooks"][1]["message"].as_str().unwrap();
    assert!(
        message.contains("the value of HTTP header X-Why contains an invalid character"),
        "a line break would inject a header: {message}"
    );
    let requests = requests.lock().unwrap().clone();
    let [(headers, payload)] = &requests[..] else { panic!("{requests:?}") };
    assert_eq!((headers["x-who"].to_str().unwrap(), payload["BATON_REASON"].as_str()), (who, Some(&*why)));
    assert_eq!(platform.value("SELECT why FROM app.jobs").await.unwrap(), why);
}

/// The chart's admission policy must reject hooks from a user who may write MysqlClusters but may not create Jobs.
#[tokio::test]
async fn configuring_hooks_requires_permission_to_create_jobs() {
    let _shared = API_SERVER.read().await;
    let fixture = Fixture::new("hooks-policy").await;
    let folder = Folder::new().unwrap();
    let helm = run(&root().join("dev/kubernetes/build.sh").to_string_lossy(), &["helm"]).unwrap();
    let (helm, chart) = (format!("{}/helm", helm.trim()), root().join("charts/baton"));
    let args = ["template", "baton", &chart.to_string_lossy(), "--show-only", "templates/hooks-policy.yaml"];
    let file = |name: &str, text: &str| {
        let path = folder.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.to_string_lossy().into_owned()
    };
    let without_jobs = run(&helm, &args).unwrap();
    assert!(without_jobs.contains("upgrade the chart with jobs.enabled=true"), "{without_jobs}");
    let policy = run(&helm, &[&args[..], &["--set", "jobs.enabled=true"]].concat()).unwrap();
    assert!(!policy.contains("upgrade the chart"), "{policy}");
    run("kubectl", &["apply", "-f", &file("policy.yaml", &policy)]).unwrap();
    let namespace = ["-n", fixture.namespace()];
    let verbs = ["create", "role", "owner", "--verb=get,create,patch", "--resource=mysqlclusters.mysql.baton.dev"];
    run("kubectl", &[&namespace[..], &verbs].concat()).unwrap();
    run("kubectl", &[&namespace[..], &["create", "rolebinding", "owner", "--role=owner", "--user=ada"]].concat())
        .unwrap();
    let cluster = |hooks: Value| {
        let spec =
            json!({ "servers": [{ "host": "192.0.2.1" }], "credentials": { "secretName": "none" }, "hooks": hooks });
        let cluster = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlCluster", "metadata": { "name": "hers" }, "spec": spec });
        file("cluster.json", &cluster.to_string())
    };
    let apply = |path: &str, user: &str| {
        run("kubectl", &[&namespace[..], &["apply", "--as", user, "-f", path]].concat())
            .map_err(|error| error.to_string())
    };
    let hooks = json!([shell("mine", &["PostFailover"], "Ignore", "id")]);
    let refused = async || {
        // The policy takes a moment to become active. Use a dry run: if a real apply succeeded before then, kubectl
        // would not send the unchanged object again.
        let trial = ["apply", "--dry-run=server", "--as", "ada", "-f", &cluster(hooks.clone())];
        let refused = run("kubectl", &[&namespace[..], &trial].concat()).err().map(|error| error.to_string());
        refused.is_some_and(|error| error.contains("changing one requires permission to create Jobs"))
    };
    fixture.until("refused", refused).await;
    apply(&cluster(json!([])), "ada").unwrap();
    run("kubectl", &[&namespace[..], &["create", "role", "jobs", "--verb=create", "--resource=jobs.batch"]].concat())
        .unwrap();
    run("kubectl", &[&namespace[..], &["create", "rolebinding", "jobs", "--role=jobs", "--user=ada"]].concat())
        .unwrap();
    fixture.until("allowed", async || apply(&cluster(hooks.clone()), "ada").is_ok()).await;
}
