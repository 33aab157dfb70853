//! Tests the deferred syncing of the binary log on replicas that apply a backlog (M11).

use std::{fs::File, path::Path, time::Duration};

use baton::{
    core::model::{action::Action, observation::BinlogSync, policy::ServerFacts},
    on_series,
    testing::{
        series::Series,
        servers::{Account, Server},
        snapshot::policy,
        topology::{Options, Topology, eventually},
    },
};
use mysql_async::prelude::Queryable;

use super::{
    cluster_task::ClusterTask,
    setup::{Acts, options},
};

const ROWS: u32 = 1500;
const DEADLINE: Duration = Duration::from_secs(120);
/// The table has no key, so a transaction that is applied twice shows in the count.
const COUNT: &str = "SELECT CONCAT(COUNT(*), '/', COUNT(DISTINCT n)) FROM app.numbers";

/// Returns a semi-sync cluster whose replicas have received `ROWS` transactions, with their appliers stopped.
async fn with_backlog(series: Series, replicas: u32) -> Topology {
    let more = vec!["--skip-replica-start".to_owned()];
    let topology =
        Topology::start(&Options { semi_sync_acks: Some(1), more, ..Options::new(series, replicas) }).await.unwrap();
    let primary = &topology.servers[0];
    primary.query("CREATE TABLE app.numbers (n INT)").await.unwrap();
    for replica in &topology.servers[1..] {
        topology.caught_up(replica, primary).await.unwrap();
        replica.query("STOP REPLICA SQL_THREAD").await.unwrap();
    }
    let mut client = primary.connect(Account::App).await.unwrap();
    for n in 0..ROWS {
        client.query_drop(format!("INSERT INTO app.numbers VALUES ({n})")).await.unwrap();
    }
    topology
}

async fn sync_binlog(server: &Server) -> String {
    server.value("SELECT @@global.sync_binlog").await.unwrap()
}

async fn has_all_rows(server: &Server) {
    let all = async || Ok(server.value(COUNT).await? == format!("{ROWS}/{ROWS}"));
    let result = eventually("every row is there once", DEADLINE, all).await;
    assert!(result.is_ok(), "{:?}", server.value(COUNT).await);
}

/// A host crash loses the part of the binary log that was not synced. The test cuts that part off.
async fn host_crash_with_deferred_syncing_loses_and_repeats_no_row(series: Series) {
    let mut topology = with_backlog(series, 1).await;
    topology.servers[0].crash().unwrap();
    let (acts, replica) = (Acts::new(options()), &mut topology.servers[1]);
    let name = replica.query("SHOW BINARY LOGS").await.unwrap().last().unwrap().get::<String, _>(0).unwrap();
    let log = Path::new(&replica.value("SELECT @@datadir").await.unwrap()).join(name);
    let synced = log.metadata().unwrap().len();
    assert_eq!(acts.act(replica.addr(), Action::DeferBinlogSync).await.setup.binlog_sync, BinlogSync::Deferred);

    acts.act(replica.addr(), Action::StartApplier).await;
    let applying = async || Ok(replica.value("SELECT COUNT(*) > 100 FROM app.numbers").await? == "1");
    eventually("the replica applies the backlog", DEADLINE, applying).await.unwrap();
    replica.crash().unwrap();
    while !replica.has_ended() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert!(log.metadata().unwrap().len() > synced);
    File::options().write(true).open(&log).unwrap().set_len(synced).unwrap();

    replica.restart().await.unwrap();
    assert_eq!(sync_binlog(replica).await, "1");
    replica.query("START REPLICA SQL_THREAD").await.unwrap();
    has_all_rows(replica).await;
}

async fn failover_defers_syncing_and_restores_it_before_the_first_write(series: Series) {
    let mut topology = with_backlog(series, 2).await;
    let (old, mut policy) = (topology.servers[0].addr().clone(), policy());
    policy.servers = topology.addresses().into_iter().map(|addr| (addr, ServerFacts::default())).collect();
    let task = ClusterTask::start(policy, &old, 0);
    task.until("expecting a longer failover", |view| view.expected_failover_s == Some(2)).await;

    topology.servers[0].crash().unwrap();
    task.until("failed over", |view| view.writer.as_ref().is_some_and(|it| it.sure && it.server != old)).await;
    let acts = task.world.acts.lock().unwrap().clone();
    let (new, _) = acts.iter().find(|(_, action)| *action == Action::Unfence).unwrap();
    let at = |wanted| acts.iter().position(|(server, action)| server == new && *action == wanted).unwrap();
    let order = [Action::DeferBinlogSync, Action::RestoreBinlogSync, Action::Unfence].map(at);
    assert!(order.is_sorted(), "{acts:?}");
    for server in &topology.servers[1..] {
        has_all_rows(server).await;
        assert_eq!(sync_binlog(server).await, "1");
    }
}

#[tokio::test]
async fn next_leader_restores_syncing_and_keeps_a_value_of_the_user() {
    let topology = Topology::start(&Options::new(Series::Mysql97, 2)).await.unwrap();
    let acts = Acts::new(options());
    topology.servers[2].query("SET GLOBAL sync_binlog = 100").await.unwrap();
    for replica in &topology.servers[1..] {
        acts.act(replica.addr(), Action::DeferBinlogSync).await;
    }
    assert_ne!(sync_binlog(&topology.servers[1]).await, "1");

    let mut policy = policy();
    policy.servers = topology.addresses().into_iter().map(|addr| (addr, ServerFacts::default())).collect();
    let _task = ClusterTask::start(policy, topology.servers[0].addr(), 0);
    eventually("syncing is restored", DEADLINE, async || Ok(sync_binlog(&topology.servers[1]).await == "1"))
        .await
        .unwrap();
    acts.act(topology.servers[2].addr(), Action::RestoreBinlogSync).await;
    assert_eq!(sync_binlog(&topology.servers[2]).await, "100");
}

on_series! {
    host_crash_with_deferred_syncing_loses_and_repeats_no_row: Mysql80 Mysql97;
    failover_defers_syncing_and_restores_it_before_the_first_write: Mysql97;
}
