//! Tests `kubectl baton recover` on real servers, in situations that Baton does not resolve by itself.

use std::{collections::BTreeMap, process::Command};

use baton::testing::{
    folder::Folder,
    kubelet::Kubelet,
    process::Signal,
    series::Series,
    servers::Server,
    topology::{Options, channel},
};
use serde_json::{Value, json};
use tokio::time::{Duration, Instant, sleep};

use super::{
    fixture::{API_SERVER, Fixture, TIMEOUT, program, servers},
    prediction::pod,
    quarantine::{claim, entry},
};

const WRITABLE: &str = "SELECT NOT @@global.read_only AND NOT @@global.offline_mode";
const ROWS: &str = "SELECT GROUP_CONCAT(id, ':', origin ORDER BY id) FROM app.t";
const TABLE: &str = "CREATE TABLE app.t (id INT PRIMARY KEY, origin CHAR(1))";

/// Runs `kubectl baton recover shop`, asserts its exit code, and returns its standard output.
fn recover(fixture: &Fixture, args: &[&str], code: i32) -> String {
    let place = ["-n", fixture.namespace(), "--operator-namespace", fixture.namespace(), "--timeout", "2m"];
    let output = Command::new(program()).args(["kubectl", "recover", "shop"]).args(args).args(place).output().unwrap();
    let [out, notes] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    println!("recover {args:?}\n{out}{notes}");
    assert_eq!(output.status.code(), Some(code), "{}", fixture.log_tail());
    out
}

/// Commits a row on `primary`, and waits until each of `replicas` has exactly its rows.
async fn assert_replicates(fixture: &Fixture, primary: &Server, replicas: &[&Server], id: u32) {
    primary.query(&format!("INSERT INTO app.t VALUES ({id}, 'n')")).await.unwrap();
    let rows = primary.value(ROWS).await.unwrap();
    for replica in replicas {
        fixture.until("the replica follows", async || replica.value(ROWS).await.is_ok_and(|it| it == rows)).await;
        assert_eq!(replica.value(WRITABLE).await.unwrap(), "0");
    }
    let routed = async || fixture.cluster("shop").await.data["status"]["primary"] == primary.addr().to_string();
    fixture.until("the status names the primary", routed).await;
}

/// Lets the frozen operator continue, and returns the name of the record whose message then points to the command.
async fn continue_until_blocked(fixture: &mut Fixture) -> String {
    let started = Instant::now();
    loop {
        // The operator may not have frozen itself yet, so one signal is not enough.
        fixture.operator.signal(Signal::Continue).unwrap();
        for record in fixture.kubernetes.list("MysqlFailover").await.unwrap() {
            if record.data["status"]["message"].as_str().is_some_and(|it| it.contains("kubectl baton recover")) {
                return record.metadata.name.unwrap();
            }
        }
        assert!(started.elapsed() < TIMEOUT, "no failover is blocked\n{}", fixture.log_tail());
        sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test]
async fn conflicting_co_primaries_end_with_one_writable_server_and_an_export() {
    let _shared = API_SERVER.read().await;
    let topology = servers(2, &[]).await;
    let fixture = Fixture::with("recover-two", &["--job-image", "localhost/baton:test"]).await;
    pod(&fixture).await;
    claim(&fixture, "saved").await;
    let spec = json!({ "discovery": { "follow": false }, "failover": { "export": { "volumeClaimName": "saved" } } });
    fixture.healthy("shop", &topology, &spec).await;
    let [a, b, c] = [0, 1, 2].map(|index| &topology.servers[index]);
    assert!(recover(&fixture, &["--yes"], 3).contains("there is nothing to recover"));

    // Both servers write the same key, which stops both appliers.
    a.query(TABLE).await.unwrap();
    topology.caught_up(b, a).await.unwrap();
    b.query("STOP REPLICA; SET GLOBAL read_only = OFF; INSERT INTO app.t VALUES (1, 'b')").await.unwrap();
    a.query("INSERT INTO app.t VALUES (1, 'a'); INSERT INTO app.t VALUES (2, 'a')").await.unwrap();
    b.query("START REPLICA").await.unwrap();
    for statement in channel(&Options::new(Series::Mysql97, 2), b.addr()) {
        a.query(&statement).await.unwrap();
    }
    let failed =
        "SELECT COUNT(*) > 0 FROM performance_schema.replication_applier_status_by_coordinator WHERE LAST_ERROR_NUMBER";
    for server in [a, b] {
        fixture.until("the applier fails", async || server.value(failed).await.unwrap() == "1").await;
    }
    let uuid = b.value("SELECT @@server_uuid").await.unwrap();
    let plan: Value = serde_json::from_str(&recover(&fixture, &["--dry-run", "-o", "json"], 0)).unwrap();
    assert_eq!((&plan["primary"], &plan["loss"]), (&json!(a.addr().to_string()), &json!(format!("{uuid}:1"))));

    // The operator holds a request to the loss that it names.
    b.query("INSERT INTO app.t VALUES (9, 'b')").await.unwrap();
    let mut outdated = plan["request"].clone();
    outdated["metadata"] = json!({ "name": "outdated", "annotations": outdated["metadata"]["annotations"] });
    fixture.kubernetes.apply("MysqlFailover", outdated).await.unwrap();
    let refused = fixture.record("outdated", "Refused", |status| status["phase"] == "Refused").await;
    assert!(refused["message"].as_str().unwrap().contains("beyond the accepted loss"), "{refused}");
    assert_eq!(b.value(WRITABLE).await.unwrap(), "1");

    let (to, loss) = (a.addr().to_string(), format!("{uuid}:1-2"));
    let done = recover(&fixture, &["--to", &to, "--accept-loss", &loss, "-o", "json"], 0);
    let done: Value = serde_json::from_str(&done).unwrap();
    assert_eq!((&done["status"]["acceptedLoss"], &done["status"]["lost"]["set"]), (&json!(loss), &json!(loss)));
    assert_replicates(&fixture, a, &[c], 3).await;
    assert_eq!([b.value(WRITABLE).await.unwrap(), b.value(ROWS).await.unwrap()], ["0", "1:b,9:b"]);

    let (volume, logs) = (Folder::new().unwrap(), Folder::new().unwrap());
    let claims = BTreeMap::from([("saved".to_owned(), volume.path().to_owned())]);
    let _jobs = Kubelet::start(fixture.kubernetes.client(), fixture.namespace(), &program(), claims, logs.path());
    let exported = |found: &Value| found["export"]["state"] == "Succeeded" && found["extra"]["set"] == loss;
    entry(&fixture, &b.addr().to_string(), "the discarded transactions are exported", exported).await;
}

#[tokio::test]
async fn blocked_failover_and_read_only_servers_are_recovered() {
    let _shared = API_SERVER.read().await;
    let mut topology = servers(2, &[]).await;
    let mut fixture = Fixture::new("recover-blocked").await;
    pod(&fixture).await;
    let spec = json!({ "discovery": { "follow": false }, "durability": { "mode": "SemiSync", "acks": 1 } });
    fixture.healthy("shop", &topology, &spec).await;
    fixture.condition("shop", "Durable", "True", "SemiSync").await;
    topology.servers[0].query(TABLE).await.unwrap();

    // All servers are read-only. The primary keeps its role, and its commits wait for an ACK again.
    topology.servers[0].query("SET GLOBAL super_read_only = ON").await.unwrap();
    assert!(recover(&fixture, &["--yes"], 0).contains("no confirmed write was lost"));
    let [a, b, c] = [0, 1, 2].map(|index| &topology.servers[index]);
    assert_eq!(a.value("SELECT @@global.rpl_semi_sync_source_enabled").await.unwrap(), "1");
    assert_replicates(&fixture, a, &[b, c], 1).await;
    fixture.condition("shop", "Durable", "True", "SemiSync").await;

    // The primary dies, and so does a replica before the failover has stopped it.
    let [old, new, lost] = [a, b, c].map(|server| server.addr().to_string());
    let first = fixture.kubernetes.list("MysqlFailover").await.unwrap().remove(0).metadata.name.unwrap();
    let acknowledge = ["kubectl", "ack", &first, "--wait", "-n", fixture.namespace()];
    assert!(Command::new(program()).args(acknowledge).status().unwrap().success());
    fixture.condition("shop", "FailoverReady", "True", "Ready").await;
    fixture.arm_failpoint("STOP before:StopReceiver");
    topology.servers[0].crash().unwrap();
    fixture.until("the failover has begun", async || fixture.frozen_at_failpoint()).await;
    topology.servers[2].crash().unwrap();
    let record = continue_until_blocked(&mut fixture).await;

    assert!(recover(&fixture, &["--yes"], 3).contains(&format!("{old} cannot be probed or fenced")));
    let printed = recover(&fixture, &["--gone", &old, "--gone", &lost, "--yes"], 0);
    assert!(printed.contains("too few replicas can send semi-sync ACKs") && printed.contains(&new), "{printed}");
    let ended = fixture.record(&record, "Failed", |status| status["phase"] == "Failed").await;
    assert!(ended["message"].as_str().unwrap().starts_with("superseded"), "{ended}");
    assert_replicates(&fixture, &topology.servers[1], &[], 2).await;

    // The old primary returns after all, and has nothing that the new one lacks.
    topology.servers[0].restart().await.unwrap();
    assert_replicates(&fixture, &topology.servers[1], &[&topology.servers[0]], 3).await;
}
