//! What `kubectl baton` asks a running operator: how the servers are at the moment, what the death of one would lead to, and
//! all that it saw. What is foretold of a primary has to happen when it is killed.

use baton::testing::{folder::Folder, process::run, topology::Topology};
use serde_json::{Value, json};

use super::scene::{API_SERVER, Scene, servers};

/// The API server's own address; whom it leads to must not be on the loopback.
const NODE: &[&str] =
    &["-n", "default", "get", "endpointslices", "kubernetes", "-o", "jsonpath={.endpoints[0].addresses[0]}"];

/// A pod that stands for the operator: it has the address where that answers.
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

/// What the plugin says.
fn told(scene: &Scene, words: &[&str]) -> String {
    let place = ["-n", scene.namespace(), "--operator-namespace", scene.namespace()];
    let words: Vec<_> = ["kubectl"].iter().chain(words).chain(&place).copied().collect();
    run(env!("CARGO_BIN_EXE_baton"), &words).unwrap_or_else(|error| panic!("{words:?}: {error}\n{}", scene.log_tail()))
}

/// Foretells the death of a server, kills it, and compares.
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
async fn what_is_foretold_of_a_server_happens_when_it_dies() {
    let _calm = API_SERVER.read().await;
    let mut topology = servers(2, &[]).await;
    let scene = Scene::new("foretold").await;
    pod(&scene).await;
    scene.healthy("shop", &topology, &json!({ "discovery": { "follow": false } })).await;

    // A replica that applies nothing lacks at once what the primary wrote.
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
    scene.until("seen to lack a transaction", drawn).await;
    topology.servers[2].query("START REPLICA SQL_THREAD").await.unwrap();
    scene.condition("shop", "FailoverReady", "True", "Ready").await;

    let foretold = kill(&scene, &mut topology, 0).await;
    let next =
        topology.servers.iter().position(|server| foretold["wouldPromote"] == server.addr().to_string()).unwrap();

    // All that it saw, decided on anew.
    let folder = Folder::new().unwrap();
    let report = folder.path().join("report");
    told(&scene, &["report", "shop", "--to", &report.to_string_lossy()]);
    let recording = report.join("recording.json");
    let decided = run(env!("CARGO_BIN_EXE_baton"), &["replay", &recording.to_string_lossy()]).unwrap();
    println!("{decided}");
    assert!(decided.contains(&format!("the primary is {}", topology.servers[next].addr())), "{decided}");

    // With one replica less, and soon after the last one.
    kill(&scene, &mut topology, next).await;
}
