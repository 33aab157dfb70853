//! Tests the orchestrator-compatible API on real servers: showing the topology, relocating replicas, switching over,
//! and the reasons for refusals.

use std::path::Path;

use baton::testing::{folder::Folder, kubernetes::Operator, series::Series};
use serde_json::Value;

use super::scene::{API_SERVER, Scene, curl, free_address, servers, servers_of};

/// Calls the API and parses the JSON response.
fn get(scene: &Scene, path: &str) -> Value {
    get_from(&scene.api, scene, path)
}

/// Calls the API of the operator replica at the address `api`.
fn get_from(api: &str, scene: &Scene, path: &str) -> Value {
    let url = format!("http://{api}/api/{path}");
    let told = curl(&["-s", "-m", "60", &url]).unwrap_or_default();
    serde_json::from_str(&told).unwrap_or_else(|error| panic!("{path}: {error}: {told:?}\n{}", scene.log_tail()))
}

/// Formats an instance key from a response as `host:port`.
fn address(key: &Value) -> String {
    format!("{}:{}", key["Hostname"].as_str().unwrap_or_default(), key["Port"])
}

fn message(response: &Value) -> &str {
    response["Message"].as_str().unwrap_or_default()
}

#[tokio::test]
async fn orchestrator_api_shows_topology_relocates_and_switches_over() {
    let _calm = API_SERVER.read().await;
    let topology = servers(2, &[]).await;
    let scene = Scene::new("asked").await;
    scene.healthy("shop", &topology, &serde_json::json!({})).await;
    let addrs: Vec<_> = topology.addresses().iter().map(ToString::to_string).collect();
    let [primary, one, other] = &addrs[..] else { panic!("{addrs:?}") };
    let tree = || get(&scene, "topology/shop")["Details"].as_str().unwrap_or_default().to_owned();
    scene.until("all replicate", async || tree().matches("[0s,ok,").count() == 3).await;
    let tree = tree();
    let lines: Vec<_> = tree.lines().collect();
    assert!(lines[0].starts_with(&**primary) && lines[1].starts_with(&format!("+ {one}")), "{tree}");

    let path = |server: &str| server.replace(':', "/");
    let moved = get(&scene, &format!("relocate/{}/{}", path(other), path(one)));
    assert_eq!(address(&moved["Details"]["MasterKey"]), *one, "{moved:#}");
    let below = get(&scene, "topology/shop")["Details"].as_str().unwrap().to_owned();
    assert!(below.lines().last().unwrap().starts_with(&format!("  + {other}")), "{below}");

    let refused = get(&scene, &format!("relocate/{}/{}", path(one), path(other)));
    assert_eq!(refused["Code"], "ERROR", "a replica cannot replicate from its own replica: {refused:#}");
    let indirect = get(&scene, &format!("graceful-master-takeover/shop/{}", path(other)));
    assert!(message(&indirect).contains("must be directly replicating from the master"), "{indirect:#}");
    let handed = get(&scene, &format!("graceful-master-takeover/shop/{}", path(one)));
    assert_eq!(address(&handed["Details"]["SuccessorKey"]), *one, "{handed:#}");
    scene.until("named after the new primary", async || get(&scene, "clusters") == serde_json::json!([one])).await;
}

#[tokio::test]
async fn clients_get_orchestrators_answers_through_a_switchover_and_a_failover() {
    let _calm = API_SERVER.read().await;
    let mut topology = servers_of(Series::Mysql57, 2, &[]).await;
    let scene = Scene::new("clients").await;
    scene.healthy("shop", &topology, &serde_json::json!({})).await;
    let [first, second, third] = [0, 1, 2].map(|index| topology.servers[index].addr().to_string());
    let call = |name: &str, servers: &[&String]| {
        let servers: String = servers.iter().map(|server| format!("/{}", server.replace(':', "/"))).collect();
        get(&scene, &format!("{name}{servers}"))
    };
    let succeeds = |name: &str, servers: &[&String]| {
        let response = call(name, servers);
        assert_eq!(response["Code"], "OK", "{name}: {response:#}");
    };
    let fails = |name: &str, servers: &[&String], text: &str| {
        let response = call(name, servers);
        assert!(response["Code"] == "ERROR" && message(&response).contains(text), "{name}: {response:#}");
    };
    let uptime = || get(&scene, "master/shop")["Uptime"].as_u64().unwrap_or_default();
    let before = uptime();
    scene.until("Uptime grows", async || uptime() > before).await;

    fails("graceful-master-takeover/shop", &[], "target instance not indicated");
    fails("gtid-errant-reset-master", &[&third], "no errant GTID is found");
    // The call follows the transaction at once, before a regular probe has seen it.
    let errant = "SET GLOBAL super_read_only = 0; CREATE DATABASE errant; SET GLOBAL super_read_only = 1";
    topology.servers[2].value(errant).await.unwrap();
    succeeds("gtid-errant-inject-empty", &[&third]);
    fails("gtid-errant-inject-empty", &[&third], "no errant GTID is found");

    succeeds("graceful-master-takeover/shop", &[&second]);
    assert_eq!(address(&get(&scene, "master/shop")["Key"]), second);
    succeeds("relocate", &[&first, &third]);
    succeeds("make-co-master", &[&third]);
    fails("make-co-master", &[&third], "is already co master of");
    succeeds("reset-replica", &[&second]);
    assert_eq!(
        address(&call("instance", &[&first])["MasterKey"]),
        third,
        "the former primary stays where it was moved"
    );
    assert_eq!(get(&scene, "downtimed"), serde_json::json!([]));

    topology.servers[1].crash().unwrap();
    let lost = async || {
        let downtimed = get(&scene, "downtimed");
        let is_lost = |one: &Value| address(&one["Key"]) == second && one["DowntimeReason"] == "lost-in-recovery";
        downtimed.as_array().is_some_and(|all| all.len() == 1 && all.iter().all(is_lost))
    };
    scene.until("the dead primary is downtimed", lost).await;
}

#[tokio::test]
async fn candidates_downtimes_and_global_pause_take_effect_immediately() {
    let _calm = API_SERVER.read().await;
    let topology = servers(2, &[]).await;
    let scene = Scene::new("registered").await;
    scene.healthy("shop", &topology, &serde_json::json!({})).await;
    let addrs: Vec<_> = topology.addresses().iter().map(ToString::to_string).collect();
    let [_, one, other] = &addrs[..] else { panic!("{addrs:?}") };
    let path = |server: &str| server.replace(':', "/");

    get(&scene, &format!("register-candidate/{}/must_not", path(one)));
    let handed = get(&scene, "graceful-master-takeover-auto/shop");
    assert_eq!(address(&handed["Details"]["SuccessorKey"]), *other, "{handed:#}");

    get(&scene, &format!("begin-downtime/{}/ada/new%20disk/1h", path(one)));
    scene.until("in downtime", async || get(&scene, "downtimed")[0]["DowntimeReason"] == "new disk").await;
    let stored = scene.kubernetes.get("MysqlRegistration", "shop").await.unwrap().unwrap();
    assert_eq!(stored.data["spec"]["downtimes"][0]["server"], **one, "{stored:#?}");
    assert_eq!(stored.metadata.owner_references.unwrap()[0].kind, "MysqlCluster");
    get(&scene, &format!("end-downtime/{}", path(one)));
    scene.until("out of downtime", async || get(&scene, "downtimed") == serde_json::json!([])).await;

    get(&scene, "disable-global-recoveries");
    let paused = scene.condition("shop", "Paused", "True", "AllPaused").await;
    assert!(paused["message"].as_str().unwrap().contains(" by anonymous: "), "{paused}");
    assert_eq!(get(&scene, "check-global-recoveries")["Details"], "disabled");
    get(&scene, "enable-global-recoveries");
    scene.until("enabled", async || get(&scene, "check-global-recoveries")["Details"] == "enabled").await;

    let told = get(&scene, "audit");
    for (what, said) in [
        ("register-candidate", "MustNot; requested by anonymous at 127.0.0.1"),
        ("begin-downtime", "owner: ada, reason: new disk, until "),
        ("end-downtime", "requested by anonymous at 127.0.0.1"),
        ("disable-global-recoveries", "all clusters; requested by anonymous at 127.0.0.1"),
        ("enable-global-recoveries", "all clusters; requested by anonymous at 127.0.0.1"),
    ] {
        let entries = told.as_array().unwrap().iter();
        let found =
            entries.filter(|one| one["AuditType"] == what && one["Message"].as_str().unwrap().starts_with(said));
        assert_eq!(found.count(), 1, "{what}: {told:#}");
    }
}

/// Starts a standby operator replica. Returns the process and its API address.
fn standby(scene: &Scene, logs: &Folder) -> (Operator, String) {
    let [health, metrics, admin, api] = [(); 4].map(|()| free_address());
    let args = ["operator", "--lease-tier", "Standard", "--namespace", scene.namespace(), "--admin-address", &admin];
    let more = ["--health-address", &health, "--metrics-address", &metrics, "--api-address", &api];
    let args: Vec<_> = args.into_iter().chain(more).map(str::to_owned).collect();
    let environment = [format!("POD_NAMESPACE={}", scene.namespace()), "POD_NAME=operator-1".to_owned()];
    let (program, log) = (Path::new(env!("CARGO_BIN_EXE_baton")), logs.path().join("standby.log"));
    (Operator::start_on(None, program, &args, &environment, &log).unwrap(), api)
}

#[tokio::test]
async fn requests_to_a_standby_operator_are_executed_by_the_leader() {
    let _calm = API_SERVER.read().await;
    let (topology, logs) = (servers(2, &[]).await, Folder::new().unwrap());
    let scene = Scene::new("standby").await;
    scene.healthy("shop", &topology, &serde_json::json!({})).await;
    let [primary, replica, other] = [0, 1, 2].map(|index| topology.servers[index].addr().to_string());
    let (_standby, api) = standby(&scene, &logs);
    let tells = |path: &str, what: &str| {
        let told = curl(&["-s", "-m", "5", &format!("http://{api}/api/{path}")]);
        told.is_some_and(|told| told.contains(what))
    };
    scene.until("standing by", async || tells("raft-leader", "operator-0") && tells("clusters", &primary)).await;
    let has_done = |path: &str| {
        let told = get_from(&api, &scene, path);
        assert_eq!(told["Code"], "OK", "{path}: {told:#}");
    };

    let server = replica.replace(':', "/");
    has_done(&format!("begin-downtime/{server}/ada/new%20disk/1h"));
    scene.until("in downtime", async || get(&scene, "downtimed")[0]["DowntimeReason"] == "new disk").await;
    has_done(&format!("end-downtime/{server}"));
    scene.until("out of downtime", async || get(&scene, "downtimed") == serde_json::json!([])).await;
    let same = async || {
        let told = get(&scene, "audit");
        told.to_string().contains("end-downtime") && told == get_from(&api, &scene, "audit")
    };
    scene.until("both operator replicas return the same audit log", same).await;

    let [first, last] = [&primary, &other].map(|server| server.replace(':', "/"));
    // Poll for the new source. On a busy machine, the API can respond before the next probe has observed the change.
    let follows = |source: &str| address(&get_from(&api, &scene, &format!("instance/{last}"))["MasterKey"]) == source;
    has_done(&format!("relocate/{last}/{server}"));
    scene.until("replicating from the replica", async || follows(&replica)).await;
    has_done(&format!("relocate-replicas/{server}/{first}"));
    scene.until("replicating from the primary", async || follows(&primary)).await;

    has_done(&format!("graceful-master-takeover-auto/shop/{server}"));
    assert_eq!(topology.servers[1].value("SELECT @@global.super_read_only").await.unwrap(), "0");
    let record = scene.kubernetes.failover_of("shop").await.unwrap().unwrap().data;
    let executor = record["status"]["executor"].as_str().unwrap();
    assert!(executor.starts_with("operator-0_"), "the leader must be the executor: {record:#}");
}
