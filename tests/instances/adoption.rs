//! Moves a cluster from servers that Baton does not run to instances, and back.

use std::collections::BTreeSet;

use serde_json::json;

use crate::fixture::{Cluster, MYSQL_9_7, commands::path, holds, items, small_instances, text, until};

/// Starts three of the servers of `tests/e2e`, which have the writers' account, and a `MysqlCluster` for them.
pub fn start_outside_servers(cluster: &Cluster, tier: &str) {
    let servers = std::fs::read_to_string(path("dev/test/e2e/servers.yaml")).unwrap();
    assert!(servers.contains("replicas: 4"));
    cluster.apply(&servers.replace("replicas: 4", "replicas: 3"));
    cluster.kubectl(&["rollout", "status", "statefulset/db", "--timeout=280s"]);
    let accounts = json!({
        "username": "baton", "password": "baton-password",
        "replication-username": "replication", "replication-password": "replication-password",
    });
    cluster.apply(
        &json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "outside" }, "stringData": accounts }),
    );
    cluster.create(&json!({
        "podSelector": { "matchLabels": { "app": "shop" } },
        "credentials": { "secretName": "outside" },
        "detection": { "tier": tier, "replicationSettings": "Enforce" },
        "durability": { "mode": "SemiSync" },
        "routing": { "primaryService": "shop" },
    }));
    cluster.wait("the outside servers", |it| ["Ready", "Durable", "FailoverReady"].iter().all(|kind| holds(it, kind)));
    until("the Service", || cluster.get("services", "shop"));
}

/// Removes the outside servers from the spec, and waits until commits no longer depend on them.
pub fn release_outside_servers(cluster: &Cluster) {
    cluster.patch(&json!({ "podSelector": null, "credentials": null }));
    cluster.settle();
    let addresses: BTreeSet<_> = cluster.replicas().iter().map(|replica| cluster.address(replica)).collect();
    cluster.wait_equal("the semi-sync replicas", &addresses, || {
        items(&cluster.status()["semiSync"]["ackers"]).iter().map(text).collect()
    });
}

#[test]
fn switchovers_move_a_cluster_in_and_out() {
    let cluster = Cluster::namespace("adoption");
    cluster.case("create the outside servers");
    start_outside_servers(&cluster, "Standard");
    cluster.start_writers();
    let outside = text(&cluster.status()["primary"]);

    cluster.case("instances clone the outside servers and follow their primary");
    cluster.change(&small_instances(MYSQL_9_7));
    cluster.settle();
    assert_eq!(cluster.instances(), ["shop-101", "shop-102", "shop-103"].map(str::to_owned).into());
    assert_eq!(cluster.status()["primary"], outside);

    let inside = cluster.address("shop-101");
    for (name, to) in [("in", &inside), ("back", &outside), ("in-again", &inside)] {
        cluster.case(&format!("the switchover {name}"));
        cluster.switch_over(name, to);
        cluster.settle();
        cluster.wait("all servers to follow the new primary", |object| {
            items(&object["status"]["servers"]).iter().filter(|server| server["source"] == *to).count() == 5
        });
        cluster.wait_equal("the Service", &BTreeSet::from([to.clone()]), || cluster.endpoints("shop"));
    }

    cluster.case("without podSelector and credentials, the instances stand alone");
    let processes = cluster.processes();
    release_outside_servers(&cluster);
    cluster.wait("TlsVerified", |object| holds(object, "TlsVerified"));
    let user = &cluster.secret("shop-operator")["replication-username"];
    for replica in cluster.replicas() {
        let query = "SELECT USER FROM performance_schema.replication_connection_configuration";
        cluster.wait_equal("the replication account", user, || cluster.sql(&replica, query));
    }
    assert_eq!(until("the login", || cluster.log_in(&cluster.secret("shop-admin"))), "baton_admin@%");
    cluster.kubectl(&["delete", "statefulset/db", "secret/outside", "--cascade=foreground"]);
    cluster.settle();
    assert_eq!(cluster.processes(), processes);
    assert_eq!(cluster.history().gaps().len(), 3, "{:?}", cluster.history().gaps());
    cluster.assert_no_row_is_lost();
}
