//! Kills all servers of a cluster at once and restarts them read-only, as recommended. The previous primary must be
//! made writable again without choosing a new one, and no confirmed write may be lost.

use std::time::{Duration, Instant};

use baton::testing::{
    topology::Topology,
    writers::{Config, Writers, check},
};
use futures::future::join_all;
use serde_json::{Value, json};

use super::fixture::{API_SERVER, Fixture, servers};

async fn all_restart(topology: &mut Topology) {
    for server in &mut topology.servers {
        server.crash().unwrap();
    }
    let restarted = join_all(topology.servers.iter_mut().map(|server| server.restart())).await;
    restarted.into_iter().for_each(Result::unwrap);
}

fn problems(status: &Value, server: &str) -> String {
    let servers = status["servers"].as_array().unwrap();
    servers.iter().find(|found| found["address"] == server).unwrap()["problems"].to_string()
}

#[tokio::test]
async fn primary_is_made_writable_after_a_restart_of_all_servers() {
    let _shared = API_SERVER.read().await;
    // Start the servers without replication, as docs/mysql.md recommends.
    let mut topology = servers(2, &["--skip-replica-start=ON"]).await;
    let fixture = Fixture::new("restarted").await;
    let kept = json!({ "mode": "SemiSync", "acks": 1 });
    let spec = json!({
        "discovery": { "follow": false }, "durability": kept, "failover": { "readOnlyPrimary": "DetectOnly" },
    });
    fixture.healthy("shop", &topology, &spec).await;
    fixture.condition("shop", "Durable", "True", "SemiSync").await;
    let config = Config { writers: 4, rate: 25, ..Config::new(topology.addresses()) };
    let writers = Writers::start(config.clone()).await.unwrap();
    assert!(writers.acknowledged(100, Duration::from_secs(120)).await);

    // With `readOnlyPrimary: DetectOnly`, the operator only reports the read-only primary.
    all_restart(&mut topology).await;
    let primary = topology.servers[0].addr().to_string();
    fixture.condition("shop", "Writable", "False", "ReadOnly").await;
    let reported = async || {
        let status = fixture.cluster("shop").await.data["status"].clone();
        problems(&status, &primary).contains("failover.readOnlyPrimary is DetectOnly")
    };
    fixture.until("the status shows the reason", reported).await;
    assert!(fixture.kubernetes.list("MysqlFailover").await.unwrap().is_empty());

    let spec = json!({
        "discovery": { "follow": false }, "durability": kept, "failover": { "readOnlyPrimary": "Automatic" },
    });
    fixture.kubernetes.apply_cluster("shop", &topology.addresses(), "accounts", &spec).await.unwrap();
    let (asked, at_us) = (Instant::now(), writers.mark("asked"));
    let record = fixture.record("shop-epoch-1", "Succeeded", |status| status["phase"] == "Succeeded").await;
    println!("writable {} ms after the spec change; {}", asked.elapsed().as_millis(), record["timings"]);
    assert_eq!((&record["oldPrimary"], &record["newPrimary"]), (&json!(primary), &json!(primary)), "{record}");
    fixture.condition("shop", "Writable", "True", "Writable").await;
    fixture.condition("shop", "Durable", "True", "SemiSync").await;
    fixture.condition("shop", "Replicating", "True", "Replicating").await;
    for replica in &topology.servers[1..] {
        let threads = "SELECT COUNT(*) FROM performance_schema.replication_connection_status AS c \
                       JOIN performance_schema.replication_applier_status AS a USING (channel_name) \
                       WHERE c.service_state = 'ON' AND a.service_state = 'ON'";
        // Poll, because a replica's receiver reconnects when semi-sync is enabled on it.
        fixture.until("receiver and applier run", async || replica.value(threads).await.unwrap() == "1").await;
    }
    let acknowledged = async || writers.history().longest_pause_ms(at_us).is_some();
    fixture.until("clients write again", acknowledged).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let history = writers.stop().await;
    let verdict = check(&config, topology.servers[0].addr(), &history).await.unwrap();
    println!("confirmed {}, lost {}", history.counts().0, verdict.lost.len());
    assert!(verdict.lost.is_empty(), "{verdict:?}");

    // The operator does this only once per cooldown period. A primary that becomes read-only again was either set so on
    // purpose or needs a user's attention.
    topology.servers[0].query("SET GLOBAL super_read_only = ON").await.unwrap();
    let reported = async || {
        let status = fixture.cluster("shop").await.data["status"].clone();
        problems(&status, &primary).contains("MysqlFailover shop-epoch-1 recently tried to make the primary writable")
    };
    fixture.until("the status shows the reason", reported).await;
}
