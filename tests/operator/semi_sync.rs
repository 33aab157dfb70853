//! Tests Baton-managed semi-sync on a cluster under load: enabling it, repairing a changed setting, and failing over.

use std::time::{Duration, Instant};

use baton::testing::{
    servers::Server,
    topology::Topology,
    writers::{Config, Writers, check},
};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    fixture::{API_SERVER, Fixture, as_found, servers},
    quarantine::entry,
};

/// Write pause that clients would notice, in milliseconds.
const PAUSE_MS: f64 = 2500.0;
/// Timeout for the operator to revert a manually changed setting. It includes a margin for a busy machine, and the test
/// prints the actual time.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(12);

async fn status(fixture: &Fixture) -> Value {
    fixture.cluster("shop").await.data["status"].clone()
}

async fn semi_sync_status(fixture: &Fixture) -> Value {
    status(fixture).await["semiSync"].clone()
}

/// Changes the primary's semi-sync timeout and checks that the operator reverts it.
async fn assert_timeout_is_reverted(fixture: &Fixture, topology: &Topology) {
    let primary = &topology.servers[0];
    let started = Instant::now();
    primary.query("SET GLOBAL rpl_semi_sync_source_timeout = 1000").await.unwrap();
    while primary.value("SELECT @@global.rpl_semi_sync_source_timeout").await.unwrap() == "1000" {
        assert!(started.elapsed() < Duration::from_secs(20), "{}", fixture.log_tail());
        sleep(Duration::from_millis(10)).await;
    }
    println!("a manually changed semi-sync timeout was reverted after {} ms", started.elapsed().as_millis());
    assert!(started.elapsed() < REPAIR_TIMEOUT);
    // Until the operator has probed the repaired setting, it would report a failover as possibly lossy.
    sleep(Duration::from_secs(2)).await;
    fixture.condition("shop", "Durable", "True", "SemiSync").await;
}

/// Checks that the old primary replicates again, is persisted as a semi-sync replica, and has source-side semi-sync
/// disabled.
async fn assert_rejoined(fixture: &Fixture, old: &Server) {
    fixture.condition("shop", "Replicating", "True", "Replicating").await;
    fixture.condition("shop", "Durable", "True", "SemiSync").await;
    let acknowledges = async || semi_sync_status(fixture).await["ackers"].to_string().contains(&old.addr().to_string());
    fixture.until("the old primary is persisted as a semi-sync replica", acknowledges).await;
    let off = "SELECT @@global.rpl_semi_sync_source_enabled";
    assert_eq!(
        old.value(off).await.unwrap_or_else(|_| "0".to_owned()),
        "0",
        "only the primary may wait for semi-sync ACKs"
    );
}

/// Checks that an old primary that died with commits waiting for an ACK is quarantined and is not a semi-sync replica.
/// The status must show that those commits were never confirmed.
async fn assert_quarantined(fixture: &Fixture, old: &Server, extra: &str) {
    println!("the old primary has errant transactions: {extra}");
    let address = old.addr().to_string();
    let quarantined =
        entry(fixture, &address, "the old primary is quarantined", |found| !found["extra"].is_null()).await;
    assert_eq!(
        (&quarantined["extra"]["set"], &quarantined["acknowledged"]),
        (&json!(extra), &json!("Impossible")),
        "{quarantined:#}"
    );
    assert!(
        !semi_sync_status(fixture).await["ackers"].to_string().contains(&address),
        "a quarantined server must not be a semi-sync replica"
    );
}

#[tokio::test]
async fn semi_sync_is_enabled_repaired_and_survives_a_failover_without_loss() {
    let _shared = API_SERVER.read().await;
    let mut topology = servers(2, &[]).await;
    let fixture = Fixture::new("durable").await;
    fixture.healthy("shop", &topology, &as_found(json!({ "discovery": { "follow": false } }))).await;
    fixture.condition("shop", "Durable", "False", "Asynchronous").await;
    let read_timeout = Duration::from_secs(3);
    let config = Config { writers: 4, rate: 25, read_timeout, ..Config::new(topology.addresses()) };
    let writers = Writers::start(config.clone()).await.unwrap();
    assert!(writers.acknowledged(200, Duration::from_secs(120)).await);

    // Enabling semi-sync on an asynchronous cluster must not noticeably pause writes.
    let since_us = writers.mark("the policy");
    let spec = json!({ "discovery": { "follow": false }, "durability": { "mode": "SemiSync", "acks": 1 } });
    fixture.kubernetes.apply_cluster("shop", &topology.addresses(), "accounts", &spec).await.unwrap();
    fixture.condition("shop", "Durable", "True", "SemiSync").await;
    assert!(writers.acknowledged(100, Duration::from_secs(120)).await);
    let pause_ms = writers.history().longest_pause_ms(since_us).unwrap_or_default();
    println!("the longest pause of all writers while semi-sync was switched on: {pause_ms:.0} ms");
    assert!(pause_ms < PAUSE_MS, "{pause_ms} ms");
    let written = semi_sync_status(&fixture).await;
    assert_eq!(written["source"], topology.servers[0].addr().to_string());
    assert_eq!(written["ackers"].as_array().map(Vec::len), Some(2), "{written}");
    let listed = async || semi_sync_status(&fixture).await["persistedReadOnly"].as_array().map(Vec::len) == Some(3);
    fixture.until("every server restarts read-only", listed).await;
    fixture.idle(Duration::from_secs(8)).await;
    assert_timeout_is_reverted(&fixture, &topology).await;

    let old = topology.servers[0].addr().to_string();
    let at_us = writers.mark("kill");
    topology.servers[0].crash().unwrap();
    let again = writers.written_elsewhere(&old, at_us, Duration::from_secs(120)).await;
    println!("rows on the new primary {:?} ms after the kill", again.map(|again| (again - at_us) / 1000));
    assert!(again.is_some(), "{}", fixture.log_tail());
    let record = fixture.record("shop-epoch-1", "Succeeded", |status| status["phase"] == "Succeeded").await;
    let new = topology.servers.iter().find(|server| record["newPrimary"] == server.addr().to_string()).unwrap();
    assert_eq!(new.value("SELECT @@global.rpl_semi_sync_source_wait_for_replica_count").await.unwrap(), "1");
    let lossless =
        "SELECT @@global.rpl_semi_sync_source_enabled AND @@global.rpl_semi_sync_source_timeout > 1000000000";
    assert_eq!(new.value(lossless).await.unwrap(), "1");
    sleep(Duration::from_millis(500)).await;
    let history = writers.stop().await;
    let verdict = check(&config, new.addr(), &history).await.unwrap();
    println!("confirmed {}, lost {}", history.counts().0, verdict.lost.len());
    assert!(verdict.lost.is_empty(), "{verdict:?}");
    assert_eq!(record["lost"]["known"], "None", "{record}");
    // The crash may have left transactions in the old primary's binary log that were neither sent to a replica nor
    // confirmed to a client.
    let executed = new.value("SELECT @@global.gtid_executed").await.unwrap();
    let extra = format!("SELECT GTID_SUBTRACT(@@global.gtid_executed, '{executed}')");
    topology.servers[0].restart().await.unwrap();
    match topology.servers[0].value(&extra).await.unwrap().as_str() {
        "" => assert_rejoined(&fixture, &topology.servers[0]).await,
        extra => assert_quarantined(&fixture, &topology.servers[0], extra).await,
    }
}
