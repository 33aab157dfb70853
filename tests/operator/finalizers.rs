//! A `MysqlCluster` or `MysqlFailover` that is deleted during a failover stays until the failover has finished.

use baton::testing::{
    process::Signal,
    series::Series,
    topology::{Topology, eventually},
};
use serde_json::json;

use super::fixture::{API_SERVER, Fixture, TIMEOUT, servers_of};

const CLUSTER: (&str, &str) = ("MysqlCluster", "shop");
const RECORD: (&str, &str) = ("MysqlFailover", "shop-epoch-1");

/// Kills the primary, and deletes `objects` while the operator is frozen with a receiver stopped.
async fn delete_during_failover(name: &str, objects: &[(&str, &str)]) -> (Fixture, Topology) {
    let mut topology = servers_of(Series::Mysql57, 2, &[]).await;
    let mut fixture = Fixture::new(name).await;
    fixture.healthy("shop", &topology, &json!({})).await;
    assert_eq!(fixture.cluster("shop").await.metadata.finalizers, None, "an idle cluster has no finalizer");
    fixture.arm_failpoint("STOP after:StopReceiver");
    topology.servers[0].crash().unwrap();
    fixture.until("frozen", async || fixture.frozen_at_failpoint()).await;
    for (kind, name) in objects {
        fixture.kubernetes.delete(kind, name).await.unwrap();
        let object = fixture.kubernetes.get(kind, name).await.unwrap();
        assert!(object.is_some_and(|object| object.metadata.deletion_timestamp.is_some()), "{kind} must stay");
    }
    fixture.operator.signal(Signal::Continue).unwrap();
    for (kind, name) in objects {
        fixture.until("deleted", async || fixture.kubernetes.get(kind, name).await.unwrap().is_none()).await;
    }
    (fixture, topology)
}

/// Asserts that one replica is the primary and that the other one replicates from it.
async fn assert_recovered(topology: &Topology) {
    let (mut primary, mut replica) = (&topology.servers[1], &topology.servers[2]);
    if primary.value("SELECT @@global.read_only").await.unwrap() == "1" {
        (primary, replica) = (replica, primary);
    }
    primary.query("CREATE DATABASE after_failover").await.unwrap();
    let replicated = async || Ok(!replica.query("SHOW DATABASES LIKE 'after_failover'").await?.is_empty());
    eventually("the replica follows the new primary", TIMEOUT, replicated).await.unwrap();
}

#[tokio::test]
async fn failover_finishes_before_its_cluster_and_record_are_deleted() {
    let _shared = API_SERVER.read().await;
    let (_fixture, topology) = delete_during_failover("prune-cluster", &[CLUSTER, RECORD]).await;
    assert_recovered(&topology).await;
}

#[tokio::test]
async fn failover_finishes_before_its_record_is_deleted_and_leaves_no_finalizer() {
    let _shared = API_SERVER.read().await;
    let (fixture, topology) = delete_during_failover("prune-record", &[RECORD]).await;
    assert_recovered(&topology).await;
    fixture.until("released", async || fixture.cluster("shop").await.metadata.finalizers.is_none()).await;
    assert_eq!(fixture.cluster("shop").await.data["status"]["epoch"], 1, "there is no second failover");
}
