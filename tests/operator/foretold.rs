//! Tests the `kubectl baton` commands that query a running operator: the live topology, the prediction for a server
//! failure, and the diagnostic report. The prediction for a primary must match what happens when it is killed.

use baton::testing::{folder::Folder, process::run, topology::Topology};
use serde_json::{Value, json};

use super::scene::{API_SERVER, Scene, servers};

/// kubectl arguments that print the API server's own IP address. The API server does not proxy to pods with loopback
/// addresses.
const NODE: &[&str] =
    &["-n", "default", "get", "endpointslices", "kubernetes", "-o", "jsonpath={.endpoints[0].addresses[0]}"];

/// Creates a pod object that represents the operator process, with an address at which that process listens.
async fn pod(scene: &Scene) {
    let labels = json!({ "app.kubernetes.io/name": "baton", "app.kubernetes.io/component": "operator" });
    let port = scene.health.rsplit_once(':').unwrap().1.parse::<u16>().unwrap();
    let container =
        json!({ "name": "operator", "image": "none", "ports": [{ "name": "health", "containerPort": port }] });
    let pod = json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "operator-0", "labels": labels },
        "spec": { "containers": [container] } });
    scene.kubernetes.apply("Pod", pod).await.unwrap();
    let ip = run("kubectl", NODE).unwrap();
    let status = json!({ "status": { "podIP": ip, "podIPs": [{ "ip": ip }], "phase": "Running" } }).to_string();
    let patch = ["patch", "pod", "operator-0", "--subresource", "status", "--type", "merge", "-p", &status];
    run("kubectl", &[&["-n", scene.namespace()], &patch[..]].concat()).unwrap();
}

/// Runs the plugin and returns its output.
fn told(scene: &Scene, words: &[&str]) -> String {
    let place = ["-n", scene.namespace(), "--operator-namespace", scene.namespace()];
    let words: Vec<_> = ["kubectl"].iter().chain(words).chain(&place).copied().collect();
    run(env!("CARGO_BIN_EXE_baton"), &words).unwrap_or_else(|error| panic!("{words:?}: {error}\n{}", scene.log_tail()))
}

/// Predicts the result of a server's failure, kills the server, and compares the failover with the prediction.
async fn kill(scene: &Scene, topology: &mut Topology, index: usize) -> Value {
    let server = topology.servers[index].addr().to_string();
    println!("{}", told(scene, &["simulate", "kill", "shop", &server]));
    let foretold: Value =
        serde_json::from_str(&told(scene, &["simulate", "kill", "shop", &server, "-o", "json"])).unwrap();
    assert_eq!((&foretold["does"], &foretold["leads"]), (&json!("FailsOver"), &json!(true)), "{foretold:#}");
    let before = scene.kubernetes.list("MysqlFailover").await.unwrap().len();
    topology.servers[index].crash().unwrap();
    scene.until("failed over", async || scene.kubernetes.list("MysqlFailover").await.unwrap().len() > before).await;
    let record = scene.kubernetes.failover_of("shop").await.unwrap().unwrap();
    let name = record.metadata.name.unwrap();
    let status = scene.record(&name, "Succeeded", |status| status["phase"] == "Succeeded").await;
    assert_eq!(status["newPrimary"], foretold["wouldPromote"], "{foretold:#}\n{status:#}");
    let codes: Vec<_> = foretold["analyses"].as_array().unwrap().iter().map(|one| &one["code"]).collect();
    assert!(codes.contains(&&record.data["spec"]["cause"]["analysis"]), "{foretold:#}\n{:#}", record.data);
    let judged = |candidates: &Value| {
        let judged = candidates.as_array().unwrap().iter().map(|one| format!("{} {}", one["server"], one["verdict"]));
        let mut judged: Vec<_> = judged.collect();
        judged.sort();
        judged
    };
    assert_eq!(judged(&foretold["candidates"]), judged(&status["candidates"]), "{foretold:#}\n{status:#}");
    foretold
}

#[tokio::test]
async fn predicted_failover_matches_the_real_one() {
    let _calm = API_SERVER.read().await;
    let mut topology = servers(2, &[]).await;
    let scene = Scene::new("prediction").await;
    pod(&scene).await;
    scene.healthy("shop", &topology, &json!({ "discovery": { "follow": false } })).await;

    // With its applier stopped, the replica immediately lacks the primary's next transaction.
    topology.servers[2].query("STOP REPLICA SQL_THREAD").await.unwrap();
    topology.servers[0].query("CREATE DATABASE shop").await.unwrap();
    let behind = topology.servers[2].addr().to_string();
    let drawn = async || {
        let drawn = told(&scene, &["topology", "shop"]);
        assert!(drawn.contains("MISSING"), "{drawn}");
        let row = drawn.lines().find(|line| line.contains(&behind)).unwrap().to_owned();
        println!("{drawn}");
        row.split_whitespace().any(|word| word == "1")
    };
    scene.until("the topology shows one missing transaction", drawn).await;
    topology.servers[2].query("START REPLICA SQL_THREAD").await.unwrap();
    scene.condition("shop", "FailoverReady", "True", "Ready").await;

    let foretold = kill(&scene, &mut topology, 0).await;
    let next =
        topology.servers.iter().position(|server| foretold["wouldPromote"] == server.addr().to_string()).unwrap();

    // Replay the operator's recorded observations offline, and check that they lead to the same primary.
    let folder = Folder::new().unwrap();
    let report = folder.path().join("report");
    told(&scene, &["report", "shop", "--to", &report.to_string_lossy()]);
    let recording = report.join("recording.json");
    let decided = run(env!("CARGO_BIN_EXE_baton"), &["replay", &recording.to_string_lossy()]).unwrap();
    println!("{decided}");
    assert!(decided.contains(&format!("the primary is {}", topology.servers[next].addr())), "{decided}");

    // Repeat with one replica fewer, shortly after the previous failover.
    kill(&scene, &mut topology, next).await;
}
