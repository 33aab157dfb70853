//! A `MysqlCluster` or `MysqlFailover` that is deleted during a failover stays until the failover has finished.

use baton::testing::{
    process::Signal,
    series::Series,
    topology::{Topology, eventually},
};
use serde_json::{Value, json};

use super::fixture::{API_SERVER, Fixture, TIMEOUT, as_found, servers_of};

const CLUSTER: (&str, &str) = ("MysqlCluster", "shop");
const RECORD: (&str, &str) = ("MysqlFailover", "shop-epoch-1");

/// Kills the primary, and deletes `objects` while the operator is frozen with a receiver stopped.
async fn delete_during_failover(name: &str, spec: &Value, objects: &[(&str, &str)]) -> (Fixture, Topology) {
    let mut topology = servers_of(Series::Mysql57, 2, &[]).await;
    let mut fixture = Fixture::new(name).await;
    fixture.healthy("shop", &topology, spec).await;
    let has_finalizer = async || fixture.cluster("shop").await.metadata.finalizers.is_some();
    let has_changes = !fixture.cluster("shop").await.data["status"]["semiSync"].is_null();
    fixture.until("a finalizer only for changed servers", async || has_finalizer().await == has_changes).await;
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
    let (_fixture, topology) = delete_during_failover("prune-cluster", &json!({}), &[CLUSTER, RECORD]).await;
    assert_recovered(&topology).await;
}

#[tokio::test]
async fn failover_finishes_before_its_record_is_deleted_and_leaves_no_finalizer() {
    let _shared = API_SERVER.read().await;
    let (fixture, topology) = delete_during_failover("prune-record", &as_found(json!({})), &[RECORD]).await;
    assert_recovered(&topology).await;
    fixture.until("released", async || fixture.cluster("shop").await.metadata.finalizers.is_none()).await;
    assert_eq!(fixture.cluster("shop").await.data["status"]["epoch"], 1, "there is no second failover");
}
