//! Tests the `kubectl baton` commands that query a running operator: the live topology, the prediction for a server
//! failure, and the diagnostic report. The prediction for a primary must match what happens when it is killed.

use baton::testing::{folder::Folder, process::run, topology::Topology};
use serde_json::{Value, json};

use super::fixture::{API_SERVER, Fixture, servers};

/// kubectl arguments that print the API server's own IP address. The API server does not proxy to pods with loopback
/// addresses.
const NODE: &[&str] =
    &["-n", "default", "get", "endpointslices", "kubernetes", "-o", "jsonpath={.endpoints[0].addresses[0]}"];

/// Creates a pod object that represents the operator process, with an address at which that process listens.
pub async fn pod(fixture: &Fixture) {
    let labels = json!({ "app.kubernetes.io/name": "baton", "app.kubernetes.io/component": "operator" });
    let port = fixture.health.rsplit_once(':').unwrap().1.parse::<u16>().unwrap();
    let container =
        json!({ "name": "operator", "image": "none", "ports": [{ "name": "health", "containerPort": port }] });
    let pod = json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "operator-0", "labels": labels },
        "spec": { "containers": [container] } });
    fixture.kubernetes.apply("Pod", pod).await.unwrap();
    let ip = run("kubectl", NODE).unwrap();
    let status = json!({ "status": { "podIP": ip, "podIPs": [{ "ip": ip }], "phase": "Running" } }).to_string();
    let patch = ["patch", "pod", "operator-0", "--subresource", "status", "--type", "merge", "-p", &status];
    run("kubectl", &[&["-n", fixture.namespace()], &patch[..]].concat()).unwrap();
}

/// Runs the plugin and returns its output.
fn plugin(fixture: &Fixture, args: &[&str]) -> String {
    let place = ["-n", fixture.namespace(), "--operator-namespace", fixture.namespace()];
    let args: Vec<_> = ["kubectl"].iter().chain(args).chain(&place).copied().collect();
    run(env!("CARGO_BIN_EXE_baton"), &args).unwrap_or_else(|error| panic!("{args:?}: {error}\n{}", fixture.log_tail()))
}

/// Predicts the result of a server's failure, kills the server, and compares the failover with the prediction.
async fn kill(fixture: &Fixture, topology: &mut Topology, index: usize) -> Value {
    let server = topology.servers[index].addr().to_string();
    println!("{}", plugin(fixture, &["simulate", "kill", "shop", &server]));
    let prediction: Value =
        serde_json::from_str(&plugin(fixture, &["simulate", "kill", "shop", &server, "-o", "json"])).unwrap();
    assert_eq!((&prediction["does"], &prediction["leads"]), (&json!("FailsOver"), &json!(true)), "{prediction:#}");
    let before = fixture.kubernetes.list("MysqlFailover").await.unwrap().len();
    topology.servers[index].crash().unwrap();
    fixture.until("failed over", async || fixture.kubernetes.list("MysqlFailover").await.unwrap().len() > before).await;
    let record = fixture.kubernetes.failover_of("shop").await.unwrap().unwrap();
    let name = record.metadata.name.unwrap();
    let status = fixture.record(&name, "Succeeded", |status| status["phase"] == "Succeeded").await;
    assert_eq!(status["newPrimary"], prediction["wouldPromote"], "{prediction:#}\n{status:#}");
    let codes: Vec<_> = prediction["analyses"].as_array().unwrap().iter().map(|one| &one["code"]).collect();
    assert!(codes.contains(&&record.data["spec"]["cause"]["analysis"]), "{prediction:#}\n{:#}", record.data);
    let verdicts = |candidates: &Value| {
        let verdicts = candidates.as_array().unwrap().iter().map(|one| format!("{} {}", one["server"], one["verdict"]));
        let mut verdicts: Vec<_> = verdicts.collect();
        verdicts.sort();
        verdicts
    };
    assert_eq!(verdicts(&prediction["candidates"]), verdicts(&status["candidates"]), "{prediction:#}\n{status:#}");
    prediction
}

#[tokio::test]
async fn predicted_failover_matches_the_real_one() {
    let _shared = API_SERVER.read().await;
    let mut topology = servers(2, &[]).await;
    let fixture = Fixture::new("prediction").await;
    pod(&fixture).await;
    fixture.healthy("shop", &topology, &json!({ "discovery": { "follow": false } })).await;

    // With its applier stopped, the replica immediately lacks the primary's next transaction.
    topology.servers[2].query("STOP REPLICA SQL_THREAD").await.unwrap();
    topology.servers[0].query("CREATE DATABASE shop").await.unwrap();
    let behind = topology.servers[2].addr().to_string();
    let drawn = async || {
        let drawn = plugin(&fixture, &["topology", "shop"]);
        assert!(drawn.contains("MISSING"), "{drawn}");
        let row = drawn.lines().find(|line| line.contains(&behind)).unwrap().to_owned();
        println!("{drawn}");
        row.split_whitespace().any(|word| word == "1")
    };
    fixture.until("the topology shows one missing transaction", drawn).await;
    topology.servers[2].query("START REPLICA SQL_THREAD").await.unwrap();
    fixture.condition("shop", "FailoverReady", "True", "Ready").await;

    let prediction = kill(&fixture, &mut topology, 0).await;
    let next =
        topology.servers.iter().position(|server| prediction["wouldPromote"] == server.addr().to_string()).unwrap();

    // Replay the operator's recorded observations offline, and check that they lead to the same primary.
    let folder = Folder::new().unwrap();
    let report = folder.path().join("report");
    plugin(&fixture, &["report", "shop", "--to", &report.to_string_lossy()]);
    let recording = report.join("recording.json");
    let decided = run(env!("CARGO_BIN_EXE_baton"), &["replay", &recording.to_string_lossy()]).unwrap();
    println!("{decided}");
    assert!(decided.contains(&format!("the primary is {}", topology.servers[next].addr())), "{decided}");

    // Repeat with one replica fewer, shortly after the previous failover.
    kill(&fixture, &mut topology, next).await;
}
