//! Tests the orchestrator-compatible API on real servers: showing the topology, relocating replicas, switching over,
//! and the reasons for refusals.

use std::path::Path;

use baton::testing::{folder::Folder, kubernetes::Operator, series::Series};
use serde_json::Value;

use super::fixture::{API_SERVER, Fixture, curl, free_address, servers, servers_of};

/// Calls the API and parses the JSON response.
fn get(fixture: &Fixture, path: &str) -> Value {
    get_from(&fixture.api, fixture, path)
}

/// Calls the API of the operator replica at the address `api`.
fn get_from(api: &str, fixture: &Fixture, path: &str) -> Value {
    let url = format!("http://{api}/api/{path}");
    let output = curl(&["-s", "-m", "60", &url]).unwrap_or_default();
    serde_json::from_str(&output).unwrap_or_else(|error| panic!("{path}: {error}: {output:?}\n{}", fixture.log_tail()))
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
    let _shared = API_SERVER.read().await;
    let topology = servers(2, &[]).await;
    let fixture = Fixture::new("asked").await;
    fixture.healthy("shop", &topology, &serde_json::json!({})).await;
    let addrs: Vec<_> = topology.addresses().iter().map(ToString::to_string).collect();
    let [primary, one, other] = &addrs[..] else { panic!("{addrs:?}") };
    let tree = || get(&fixture, "topology/shop")["Details"].as_str().unwrap_or_default().to_owned();
    fixture.until("all replicate", async || tree().matches("[0s,ok,").count() == 3).await;
    let tree = tree();
    let lines: Vec<_> = tree.lines().collect();
    assert!(lines[0].starts_with(&**primary) && lines[1].starts_with(&format!("+ {one}")), "{tree}");

    let path = |server: &str| server.replace(':', "/");
    let moved = get(&fixture, &format!("relocate/{}/{}", path(other), path(one)));
    assert_eq!(address(&moved["Details"]["MasterKey"]), *one, "{moved:#}");
    let below = get(&fixture, "topology/shop")["Details"].as_str().unwrap().to_owned();
    assert!(below.lines().last().unwrap().starts_with(&format!("  + {other}")), "{below}");

    let refused = get(&fixture, &format!("relocate/{}/{}", path(one), path(other)));
    assert_eq!(refused["Code"], "ERROR", "a replica cannot replicate from its own replica: {refused:#}");
    let indirect = get(&fixture, &format!("graceful-master-takeover/shop/{}", path(other)));
    assert!(message(&indirect).contains("must be directly replicating from the master"), "{indirect:#}");
    let takeover = get(&fixture, &format!("graceful-master-takeover/shop/{}", path(one)));
    assert_eq!(address(&takeover["Details"]["SuccessorKey"]), *one, "{takeover:#}");
    fixture.until("named after the new primary", async || get(&fixture, "clusters") == serde_json::json!([one])).await;
}

#[tokio::test]
async fn clients_get_orchestrators_answers_through_a_switchover_and_a_failover() {
    let _shared = API_SERVER.read().await;
    let mut topology = servers_of(Series::Mysql57, 2, &[]).await;
    let fixture = Fixture::new("clients").await;
    fixture.healthy("shop", &topology, &serde_json::json!({})).await;
    let [first, second, third] = [0, 1, 2].map(|index| topology.servers[index].addr().to_string());
    let call = |name: &str, servers: &[&String]| {
        let servers: String = servers.iter().map(|server| format!("/{}", server.replace(':', "/"))).collect();
        get(&fixture, &format!("{name}{servers}"))
    };
    let succeeds = |name: &str, servers: &[&String]| {
        let response = call(name, servers);
        assert_eq!(response["Code"], "OK", "{name}: {response:#}");
    };
    let fails = |name: &str, servers: &[&String], text: &str| {
        let response = call(name, servers);
        assert!(response["Code"] == "ERROR" && message(&response).contains(text), "{name}: {response:#}");
    };
    let uptime = || get(&fixture, "master/shop")["Uptime"].as_u64().unwrap_or_default();
    let before = uptime();
    fixture.until("Uptime grows", async || uptime() > before).await;

    fails("graceful-master-takeover/shop", &[], "target instance not indicated");
    fails("gtid-errant-reset-master", &[&third], "no errant GTID is found");
    // The call follows the transaction at once, before a regular probe has seen it.
    let errant = "SET GLOBAL super_read_only = 0; CREATE DATABASE errant; SET GLOBAL super_read_only = 1";
    topology.servers[2].value(errant).await.unwrap();
    succeeds("gtid-errant-inject-empty", &[&third]);
    fails("gtid-errant-inject-empty", &[&third], "no errant GTID is found");

    succeeds("graceful-master-takeover/shop", &[&second]);
    assert_eq!(address(&get(&fixture, "master/shop")["Key"]), second);
    succeeds("relocate", &[&first, &third]);
    succeeds("make-co-master", &[&third]);
    fails("make-co-master", &[&third], "is already co master of");
    succeeds("reset-replica", &[&second]);
    assert_eq!(
        address(&call("instance", &[&first])["MasterKey"]),
        third,
        "the former primary stays where it was moved"
    );
    assert_eq!(get(&fixture, "downtimed"), serde_json::json!([]));

    topology.servers[1].crash().unwrap();
    let lost = async || {
        let downtimed = get(&fixture, "downtimed");
        let is_lost = |one: &Value| address(&one["Key"]) == second && one["DowntimeReason"] == "lost-in-recovery";
        downtimed.as_array().is_some_and(|all| all.len() == 1 && all.iter().all(is_lost))
    };
    fixture.until("the dead primary is downtimed", lost).await;
}

#[tokio::test]
async fn candidates_downtimes_and_global_pause_take_effect_immediately() {
    let _shared = API_SERVER.read().await;
    let topology = servers(2, &[]).await;
    let fixture = Fixture::new("registered").await;
    fixture.healthy("shop", &topology, &serde_json::json!({})).await;
    let addrs: Vec<_> = topology.addresses().iter().map(ToString::to_string).collect();
    let [_, one, other] = &addrs[..] else { panic!("{addrs:?}") };
    let path = |server: &str| server.replace(':', "/");

    get(&fixture, &format!("register-candidate/{}/must_not", path(one)));
    let takeover = get(&fixture, "graceful-master-takeover-auto/shop");
    assert_eq!(address(&takeover["Details"]["SuccessorKey"]), *other, "{takeover:#}");

    get(&fixture, &format!("begin-downtime/{}/ada/new%20disk/1h", path(one)));
    fixture.until("in downtime", async || get(&fixture, "downtimed")[0]["DowntimeReason"] == "new disk").await;
    let stored = fixture.kubernetes.get("MysqlRegistration", "shop").await.unwrap().unwrap();
    assert_eq!(stored.data["spec"]["downtimes"][0]["server"], **one, "{stored:#?}");
    assert_eq!(stored.metadata.owner_references.unwrap()[0].kind, "MysqlCluster");
    get(&fixture, &format!("end-downtime/{}", path(one)));
    fixture.until("out of downtime", async || get(&fixture, "downtimed") == serde_json::json!([])).await;

    get(&fixture, "disable-global-recoveries");
    let paused = fixture.condition("shop", "Paused", "True", "AllPaused").await;
    assert!(paused["message"].as_str().unwrap().contains(" by anonymous: "), "{paused}");
    assert_eq!(get(&fixture, "check-global-recoveries")["Details"], "disabled");
    get(&fixture, "enable-global-recoveries");
    fixture.until("enabled", async || get(&fixture, "check-global-recoveries")["Details"] == "enabled").await;

    let output = get(&fixture, "audit");
    for (what, prefix) in [
        ("register-candidate", "MustNot; requested by anonymous at 127.0.0.1"),
        ("begin-downtime", "owner: ada, reason: new disk, until "),
        ("end-downtime", "requested by anonymous at 127.0.0.1"),
        ("disable-global-recoveries", "all clusters; requested by anonymous at 127.0.0.1"),
        ("enable-global-recoveries", "all clusters; requested by anonymous at 127.0.0.1"),
    ] {
        let entries = output.as_array().unwrap().iter();
        let found =
            entries.filter(|one| one["AuditType"] == what && one["Message"].as_str().unwrap().starts_with(prefix));
        assert_eq!(found.count(), 1, "{what}: {output:#}");
    }
}

/// Starts a standby operator replica. Returns the process and its API address.
fn standby(fixture: &Fixture, logs: &Folder) -> (Operator, String) {
    let [health, metrics, admin, api] = [(); 4].map(|()| free_address());
    let args = ["operator", "--lease-tier", "Standard", "--namespace", fixture.namespace(), "--admin-address", &admin];
    let more = ["--health-address", &health, "--metrics-address", &metrics, "--api-address", &api];
    let args: Vec<_> = args.into_iter().chain(more).map(str::to_owned).collect();
    let environment = [format!("POD_NAMESPACE={}", fixture.namespace()), "POD_NAME=operator-1".to_owned()];
    let (program, log) = (Path::new(env!("CARGO_BIN_EXE_baton")), logs.path().join("standby.log"));
    (Operator::start_on(None, program, &args, &environment, &log).unwrap(), api)
}

#[tokio::test]
async fn requests_to_a_standby_operator_are_executed_by_the_leader() {
    let _shared = API_SERVER.read().await;
    let (topology, logs) = (servers(2, &[]).await, Folder::new().unwrap());
    let fixture = Fixture::new("standby").await;
    fixture.healthy("shop", &topology, &serde_json::json!({})).await;
    let [primary, replica, other] = [0, 1, 2].map(|index| topology.servers[index].addr().to_string());
    let (_standby, api) = standby(&fixture, &logs);
    let responds_with = |path: &str, what: &str| {
        let output = curl(&["-s", "-m", "5", &format!("http://{api}/api/{path}")]);
        output.is_some_and(|output| output.contains(what))
    };
    fixture
        .until("standing by", async || {
            responds_with("raft-leader", "operator-0") && responds_with("clusters", &primary)
        })
        .await;
    let has_done = |path: &str| {
        let output = get_from(&api, &fixture, path);
        assert_eq!(output["Code"], "OK", "{path}: {output:#}");
    };

    let server = replica.replace(':', "/");
    has_done(&format!("begin-downtime/{server}/ada/new%20disk/1h"));
    fixture.until("in downtime", async || get(&fixture, "downtimed")[0]["DowntimeReason"] == "new disk").await;
    has_done(&format!("end-downtime/{server}"));
    fixture.until("out of downtime", async || get(&fixture, "downtimed") == serde_json::json!([])).await;
    let same = async || {
        let output = get(&fixture, "audit");
        output.to_string().contains("end-downtime") && output == get_from(&api, &fixture, "audit")
    };
    fixture.until("both operator replicas return the same audit log", same).await;

    let [first, last] = [&primary, &other].map(|server| server.replace(':', "/"));
    // Poll for the new source. On a busy machine, the API can respond before the next probe has observed the change.
    let follows = |source: &str| address(&get_from(&api, &fixture, &format!("instance/{last}"))["MasterKey"]) == source;
    has_done(&format!("relocate/{last}/{server}"));
    fixture.until("replicating from the replica", async || follows(&replica)).await;
    has_done(&format!("relocate-replicas/{server}/{first}"));
    fixture.until("replicating from the primary", async || follows(&primary)).await;

    has_done(&format!("graceful-master-takeover-auto/shop/{server}"));
    assert_eq!(topology.servers[1].value("SELECT @@global.super_read_only").await.unwrap(), "0");
    let record = fixture.kubernetes.failover_of("shop").await.unwrap().unwrap().data;
    let executor = record["status"]["executor"].as_str().unwrap();
    assert!(executor.starts_with("operator-0_"), "the leader must be the executor: {record:#}");
}
