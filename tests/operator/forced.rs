//! Tests forced failovers on real servers.

use serde_json::json;

use super::{
    fixture::{API_SERVER, Fixture, request, servers},
    hooks::receiver,
};

#[tokio::test]
async fn forced_failover_succeeds_and_invalid_requests_are_refused() {
    let _shared = API_SERVER.read().await;
    let (topology, (collector, traces)) = (servers(2, &[]).await, receiver().await);
    let fixture = Fixture::with("forced", &["--otlp-endpoint", &collector]).await;
    // `DetectOnly` and `paused` block automatic failovers, but not forced ones.
    let more = json!({ "failover": { "mode": "DetectOnly" }, "paused": true, "discovery": { "follow": false } });
    fixture.kubernetes.apply_cluster("shop", &topology.addresses(), "accounts", &more).await.unwrap();
    fixture.condition("shop", "Writable", "True", "Writable").await;
    fixture.condition("shop", "Replicating", "True", "Replicating").await;
    let [first, second, third] = [0, 1, 2].map(|index| topology.servers[index].addr().to_string());

    for (name, cluster, candidate, why) in [
        ("no-cluster", "nothing", None, "there is no MysqlCluster nothing"),
        ("no-server", "shop", Some("db-9:3306"), "the server is not a direct replica of the primary"),
        ("no-replica", "shop", Some(first.as_str()), "the server is not a direct replica of the primary"),
    ] {
        fixture.kubernetes.apply("MysqlFailover", request(name, cluster, candidate)).await.unwrap();
        let status = fixture.record(name, "Refused", |status| status["phase"] == "Refused").await;
        assert!(status["message"].as_str().unwrap().contains(why), "{status}");
    }
    let writable = "SELECT NOT @@global.super_read_only AND NOT @@global.offline_mode";
    assert_eq!(topology.servers[0].value(writable).await.unwrap(), "1", "the servers must be unchanged");

    let server = &topology.servers[0];
    server.query("CREATE DATABASE IF NOT EXISTS shop").await.unwrap();
    server.query("CREATE TABLE IF NOT EXISTS shop.t (id INT PRIMARY KEY)").await.unwrap();
    for id in 0..50 {
        server.query(&format!("INSERT INTO shop.t VALUES ({id})")).await.unwrap();
    }
    fixture.kubernetes.apply("MysqlFailover", request("drill", "shop", Some(&third))).await.unwrap();
    let done = fixture.record("drill", "Succeeded", |status| status["phase"] == "Succeeded").await;
    assert_eq!((done["oldPrimary"].as_str(), done["newPrimary"].as_str()), (Some(&*first), Some(&*third)), "{done}");
    assert_eq!((done["epoch"].as_i64(), done["lost"]["known"].as_str()), (Some(1), Some("None")), "{done}");
    println!("forced: {}", done["timings"]);
    assert_eq!(topology.servers[2].value("SELECT COUNT(*) FROM shop.t").await.unwrap(), "50");
    assert_eq!(topology.servers[2].value(writable).await.unwrap(), "1");
    assert_eq!(topology.servers[0].value("SELECT @@global.super_read_only").await.unwrap(), "1");
    // The cluster status follows a moment later, because a failover does not wait for informational status updates.
    let shown = async || fixture.cluster("shop").await.data["status"]["primary"] == third.as_str();
    fixture.until("the status shows the new primary", shown).await;

    let received = || {
        traces
            .lock()
            .unwrap()
            .first()
            .map(|(_, received)| received["resourceSpans"][0]["scopeSpans"][0]["spans"].clone())
    };
    let spans = fixture.until("a trace", async || received()).await;
    assert_eq!(spans[0]["name"], format!("Failover {}/shop", fixture.namespace()), "{spans:#}");
    assert!(spans.as_array().unwrap().iter().any(|span| span["name"] == format!("WriteEpoch {third}")), "{spans:#}");

    // These requests were written while the first server was the primary.
    for (kind, name, mut spec) in [
        ("MysqlFailover", "late-failover", request("", "shop", None)["spec"].clone()),
        ("MysqlSwitchover", "late-switchover", json!({ "clusterName": "shop" })),
        ("MysqlOperation", "late-stop", json!({ "clusterName": "shop", "action": "StopReplica", "server": second })),
    ] {
        spec["expected"] = json!({ "primary": first, "epoch": 0 });
        let status = fixture.ask(kind, name, spec).await;
        let change = format!("{third} replaced {first} in drill");
        assert!(status["phase"] == "Refused" && status["message"].as_str().unwrap().contains(&change), "{status}");
    }

    // An immediate second failover gets the next epoch. The cooldown does not apply to forced failovers.
    fixture.kubernetes.apply("MysqlFailover", request("back", "shop", Some(&second))).await.unwrap();
    let done = fixture.record("back", "Succeeded", |status| status["phase"] == "Succeeded").await;
    assert_eq!((done["epoch"].as_i64(), done["newPrimary"].as_str()), (Some(2), Some(&*second)), "{done}");
}
