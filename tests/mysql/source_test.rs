//! Tests source tests on servers with MySQL's default heartbeat (M12).

use std::time::Duration;

use baton::{
    core::model::{action::Action, policy::ServerFacts},
    on_series,
    testing::{
        series::Series,
        servers::Server,
        snapshot::policy,
        topology::{Options, Topology, eventually},
    },
};

use super::{
    account::check_discovered_account,
    cluster_task::ClusterTask,
    setup::{Acts, options},
};

const DEADLINE: Duration = Duration::from_secs(60);

async fn channels(server: &Server) -> String {
    let names =
        "SELECT GROUP_CONCAT(CONCAT('(', CHANNEL_NAME, ')')) FROM performance_schema.replication_connection_status";
    server.value(names).await.unwrap()
}

async fn running_source_rejects_the_test_and_replication_continues(series: Series) {
    let topology = Topology::start(&Options::new(series, 1)).await.unwrap();
    let (acts, [primary, replica]) = (Acts::new(options()), &topology.servers[..]) else { panic!("not two servers") };
    let dump_thread = "SELECT ID FROM information_schema.PROCESSLIST WHERE COMMAND LIKE 'Binlog Dump%'";
    eventually("the replica is connected", DEADLINE, async || Ok(!primary.value(dump_thread).await?.is_empty()))
        .await
        .unwrap();
    let before = primary.value(dump_thread).await.unwrap();

    let seen = acts.act(replica.addr(), Action::StartSourceTest { source: primary.addr().clone() }).await;
    assert!(seen.setup.tests_source && seen.channels.len() == 1, "{seen:?}");
    let answered = async || Ok(acts.act(replica.addr(), Action::Look).await.setup.source_test.unwrap().answered());
    eventually("the source rejects the login", DEADLINE, answered).await.unwrap();
    check_discovered_account(series, replica).await;
    for _ in 0..2 {
        assert_eq!(acts.act(replica.addr(), Action::RemoveSourceTest).await.setup.source_test, None);
    }
    assert_eq!((channels(replica).await.as_str(), primary.value(dump_thread).await.unwrap()), ("()", before));
}

/// This is why Baton makes no test in a cluster with semi-sync replicas.
async fn end_of_a_test_stops_the_acks_of_all_channels(series: Series) {
    let topology = Topology::start(&Options { semi_sync_acks: Some(1), ..Options::new(series, 1) }).await.unwrap();
    let (acts, [primary, replica]) = (Acts::new(options()), &topology.servers[..]) else { panic!("not two servers") };
    let sends_acks = async || acts.act(replica.addr(), Action::Look).await.semi_sync.replica_active;
    eventually("the replica sends ACKs", DEADLINE, async || Ok(sends_acks().await)).await.unwrap();
    acts.act(replica.addr(), Action::StartSourceTest { source: primary.addr().clone() }).await;
    eventually("the replica sends no ACKs", DEADLINE, async || Ok(!sends_acks().await)).await.unwrap();

    let seen = acts.act(replica.addr(), Action::SemiSyncReplica { on: true }).await;
    assert_eq!(seen.setup.source_test, None, "a test is removed before semi-sync is enabled");
}

async fn frozen_primary_is_replaced_without_a_restart_of_the_receivers(series: Series) {
    let mut topology = Topology::start(&Options::new(series, 2)).await.unwrap();
    let (old, mut policy) = (topology.servers[0].addr().clone(), policy());
    policy.servers = topology.addresses().into_iter().map(|addr| (addr, ServerFacts::default())).collect();
    // A longer timeout than the default leaves a busy machine the time to start the tests.
    policy.detection.answer_ms = 2000;
    let task = ClusterTask::start(policy, &old, 0);
    task.until("ready", |view| view.readiness.ready && view.expected_failover_s == Some(1)).await;

    topology.servers[0].freeze().unwrap();
    task.until("failed over", |view| view.writer.as_ref().is_some_and(|it| it.sure && it.server != old)).await;
    let acts = task.world.acts.lock().unwrap().clone();
    assert!(acts.iter().all(|(_, action)| *action != Action::RestartReceiver), "{acts:?}");
    let cleaned = async || {
        let mut left = [channels(&topology.servers[1]).await, channels(&topology.servers[2]).await];
        left.sort();
        Ok(left == ["", "()"])
    };
    eventually("the test channels are removed", DEADLINE, cleaned).await.unwrap();
    let (one, other) = (&topology.servers[1], &topology.servers[2]);
    let (new, replica) = if channels(one).await.is_empty() { (one, other) } else { (other, one) };
    new.query("CREATE TABLE app.later (id INT PRIMARY KEY)").await.unwrap();
    topology.caught_up(replica, new).await.unwrap();
}

on_series! {
    end_of_a_test_stops_the_acks_of_all_channels: Mysql80 Mysql97;
    running_source_rejects_the_test_and_replication_continues: Mysql80 Mysql97;
    frozen_primary_is_replaced_without_a_restart_of_the_receivers: Mysql80 Mysql97;
}
