//! Tests scheduled switchovers: a start time, two switchovers for the same time, a dry run and an expired deadline.

use baton::testing::topology::Topology;
use jiff::Timestamp;
use serde_json::{Value, json};

use super::fixture::{API_SERVER, Fixture, condition, servers};

/// Returns the time `in_s` seconds from now, truncated to whole seconds like a `creationTimestamp`.
fn time(in_s: i64) -> Timestamp {
    Timestamp::from_second(Timestamp::now().as_second() + in_s).unwrap()
}

/// Returns `gtid_executed` of each server.
async fn executed(topology: &Topology) -> Vec<String> {
    let mut sets = Vec::new();
    for server in &topology.servers {
        sets.push(server.value("SELECT @@global.gtid_executed").await.unwrap());
    }
    sets
}

/// Waits until a switchover has fully completed and all servers have caught up. A new request would be refused before
/// that.
async fn wait_until_finished(fixture: &Fixture, topology: &Topology, to: &Value) {
    let idle = async || {
        let cluster = fixture.cluster("shop").await;
        let idle = condition(&cluster, "Reconciling").is_some_and(|found| found["status"] == "False");
        idle && cluster.data["status"]["lastFailover"]["phase"] == "Succeeded"
    };
    fixture.until("finished", idle).await;
    let new = topology.servers.iter().find(|server| *to == server.addr().to_string()).unwrap();
    for server in &topology.servers {
        topology.caught_up(server, new).await.unwrap();
    }
}

#[tokio::test]
async fn one_of_two_scheduled_switchovers_runs_and_dry_run_changes_nothing() {
    let _shared = API_SERVER.read().await;
    let topology = servers(2, &[]).await;
    let fixture = Fixture::new("planned").await;
    fixture.healthy("shop", &topology, &json!({ "discovery": { "follow": false } })).await;

    // Create both switchovers before either is allowed to start.
    let (at, deadline) = (time(5), time(35).to_string());
    let planned = |to: usize| {
        let to = topology.servers[to].addr().to_string();
        json!({ "clusterName": "shop", "to": to, "notBefore": at.to_string(), "deadline": deadline })
    };
    let (one, other, nowhere) = tokio::join!(
        fixture.ask("MysqlSwitchover", "one", planned(1)),
        fixture.ask("MysqlSwitchover", "other", planned(2)),
        fixture.ask("MysqlSwitchover", "nowhere", json!({ "clusterName": "nothing" })),
    );
    let (done, refused) = if one["phase"] == "Succeeded" { (one, other) } else { (other, one) };
    let phases = [&done, &refused, &nowhere].map(|status| &status["phase"]);
    assert_eq!(phases, ["Succeeded", "Refused", "Refused"], "{done:#}\n{refused:#}\n{nowhere:#}");
    // The reason depends on whether the first switchover was still running or had already finished.
    let why = refused["message"].as_str().unwrap();
    assert!(why.contains("in progress") || why.contains("the primary has changed"), "{why}");
    let why = nowhere["message"].as_str().unwrap();
    assert!(why.starts_with("there is no MysqlCluster nothing"), "{why}");
    assert_eq!(nowhere["checks"][0]["name"], "ClusterServed", "{nowhere:#}");
    let record = fixture.kubernetes.get("MysqlFailover", done["record"].as_str().unwrap()).await.unwrap().unwrap();
    assert!(record.metadata.creation_timestamp.unwrap().0 >= at, "the switchover started before {at}");

    wait_until_finished(&fixture, &topology, &done["to"]).await;
    let before = executed(&topology).await;
    let spec = json!({ "clusterName": "shop", "dryRun": true, "deadline": time(90).to_string() });
    let tried = fixture.ask("MysqlSwitchover", "tried", spec).await;
    assert_eq!((&tried["phase"], &tried["from"]), (&json!("Succeeded"), &done["to"]), "{tried:#}");
    let checks = tried["checks"].as_array().unwrap();
    assert!(checks.len() > 1 && checks.iter().all(|check| check["passed"] == true), "{tried:#}");
    assert!(done["writeBlockMs"].is_i64(), "{done:#}");
    assert_eq!(tried["expectedWriteBlockMs"], done["writeBlockMs"], "{tried:#}");

    // If the dry run had started a switchover, this request would be refused for that reason instead of its deadline.
    let late = json!({ "clusterName": "shop", "deadline": time(-60).to_string() });
    let late = fixture.ask("MysqlSwitchover", "late", late).await;
    assert_eq!(
        (&late["phase"], &late["message"]),
        (&json!("Refused"), &json!("spec.deadline passed before the switchover could start")),
        "{late:#}"
    );
    assert_eq!(executed(&topology).await, before, "the servers must be unchanged");
    assert_eq!(
        fixture.kubernetes.list("MysqlFailover").await.unwrap().len(),
        1,
        "only the first switchover creates a MysqlFailover"
    );

    let newest = fixture.cluster("shop").await.data["status"]["lastSwitchover"].clone();
    assert_eq!(newest["to"], done["to"], "the newest switchover is shown: {newest}");
}

#[tokio::test]
async fn scheduled_switchover_is_refused_after_a_failover_unless_it_expects_the_new_primary() {
    let _shared = API_SERVER.read().await;
    let topology = servers(2, &[]).await;
    let fixture = Fixture::new("outdated").await;
    fixture.healthy("shop", &topology, &json!({ "discovery": { "follow": false } })).await;
    let [second, third] = [1, 2].map(|index| topology.servers[index].addr().to_string());

    let scheduled = |start| {
        json!({ "clusterName": "shop", "to": third, "notBefore": time(start).to_string(),
            "deadline": time(60).to_string() })
    };
    let mut for_second = scheduled(14);
    for_second["expected"] = json!({ "primary": second });
    let fail_over = async {
        let is_pending = async || {
            let object = fixture.kubernetes.get("MysqlSwitchover", "tonight").await.unwrap();
            object.is_some_and(|object| object.data["status"]["phase"] == "Pending")
        };
        fixture.until("the switchover is scheduled", is_pending).await;
        let forced = super::fixture::request("", "shop", Some(&second));
        fixture.ask("MysqlFailover", "drill", forced["spec"].clone()).await
    };
    let (failover, outdated, intended) = tokio::join!(
        fail_over,
        fixture.ask("MysqlSwitchover", "tonight", scheduled(12)),
        fixture.ask("MysqlSwitchover", "afterward", for_second),
    );
    assert_eq!(failover["phase"], "Succeeded", "{failover:#}");
    assert_eq!([&outdated["phase"], &outdated["checks"][0]["name"]], ["Refused", "PrimaryUnchanged"], "{outdated:#}");
    assert_eq!([&intended["phase"], &intended["from"]], ["Succeeded", &second], "{intended:#}");
}
