//! Tests the failure of an intermediate source in a replication chain. Its replicas switch to another source within
//! seconds and lose no transactions.
#![allow(clippy::print_stdout, reason = "the test prints timings")]

use std::time::{Duration, Instant};

use baton::{
    core::{
        failover::recovery::Phase,
        model::{id::ServerAddr, policy::Policy},
        report::status::ClusterView,
    },
    on_series,
    testing::{
        series::Series,
        topology::{Options, Topology, channel, eventually},
    },
};

use super::cluster_task::ClusterTask;

/// Starts the chain `primary <- middle <- {a, b}`. Any further servers replicate from the primary.
async fn chain(series: Series, replicas: u32) -> (Options, Topology) {
    let options = Options {
        heartbeat_ms: Some(500),
        connect_retry_s: Some(1),
        durable: false,
        more: vec!["--log-bin=binlog".to_owned()],
        ..Options::new(series, replicas)
    };
    let topology = Topology::start(&options).await.unwrap();
    let middle = topology.servers[1].addr().clone();
    topology.servers[0].query("CREATE TABLE app.t (id INT PRIMARY KEY) ENGINE = InnoDB").await.unwrap();
    for replica in &topology.servers[2..4] {
        topology.caught_up(replica, &topology.servers[0]).await.unwrap();
        replica.query(&series.words("STOP REPLICA")).await.unwrap();
        for statement in channel(&options, &middle) {
            replica.query(&statement).await.unwrap();
        }
        topology.replicating(replica).await.unwrap();
    }
    (options, topology)
}

pub(super) fn policy(topology: &Topology) -> Policy {
    let mut policy = baton::testing::snapshot::policy();
    policy.discovery.follow = false;
    policy.servers = topology.addresses().into_iter().map(|addr| (addr, Default::default())).collect();
    policy
}

fn follow(view: &ClusterView, replicas: &[ServerAddr], source: &ServerAddr) -> bool {
    let follows = |addr: &ServerAddr| {
        view.servers.iter().any(|server| server.addr == *addr && server.source.as_ref() == Some(source))
    };
    replicas.iter().all(follows)
}

async fn replicas_are_relocated_when_an_intermediate_source_dies(series: Series) {
    let (_, mut topology) = chain(series, 3).await;
    let addrs = topology.addresses();
    let task = ClusterTask::start(policy(&topology), &addrs[0], 7);
    task.until("replicating", |view| follow(view, &addrs[2..], &addrs[1]) && view.replicating.value == Some(true))
        .await;
    topology.servers[0].query("INSERT INTO app.t VALUES (1)").await.unwrap();
    topology.servers[1].crash().unwrap();
    let died = Instant::now();
    topology.servers[0].query("INSERT INTO app.t VALUES (2)").await.unwrap();
    for replica in &topology.servers[2..] {
        eventually("the replica has the row that was written after the crash", Duration::from_secs(120), async || {
            Ok(replica.value("SELECT COUNT(*) FROM app.t").await? == "2")
        })
        .await
        .unwrap_or_else(|error| panic!("{error}: {:#?}", task.view.borrow()));
        println!("{series:?}: {} had the row {} ms after the crash", replica.addr(), died.elapsed().as_millis());
    }
    // The two orphaned replicas have no other server close to them, so one replicates from the primary and the other
    // from that replica.
    task.until("regrouped", |view| {
        follow(view, &addrs[2..3], &addrs[0]) && follow(view, &addrs[3..], &addrs[2])
            || follow(view, &addrs[3..], &addrs[0]) && follow(view, &addrs[2..3], &addrs[3])
    })
    .await;
    eventually("the relocation has finished", Duration::from_secs(120), async || {
        Ok(task.world.records.lock().unwrap().iter().all(|record| record.phase.finished()))
    })
    .await
    .unwrap();
    let records = task.world.records.lock().unwrap().clone();
    assert_eq!(records.len(), 1, "{records:?}");
    let record = &records[0];
    assert_eq!((record.record.as_str(), record.phase, record.epoch.0), ("shop-relocation-1", Phase::Succeeded, 7));
    assert_eq!((&record.old_primary, record.message.as_str()), (&addrs[1], ""));
    println!("{series:?}: {:?}", record.timings);
    // When the failed server returns, it still replicates from the primary, and no further relocation starts.
    topology.servers[1].restart().await.unwrap();
    task.until("replicating again", |view| view.replicating.value == Some(true)).await;
    assert_eq!(task.world.records.lock().unwrap().len(), 1);
}

on_series! {
    replicas_are_relocated_when_an_intermediate_source_dies: Mysql56 Mysql57 Mysql80 Mysql97 MariaDb1011;
}
