//! A short manifest gives a cluster that an application can use, and that survives the loss of a node.

use std::collections::BTreeSet;

use baton::testing::{wait::equal, writers::Config};
use serde_json::json;

use crate::fixture::{Cluster, ensure, holds, items, nodes::worker, small_spec, text, until};

#[test]
fn short_manifest_gives_a_cluster_that_survives_the_loss_of_a_node() {
    let cluster = Cluster::on_workers("smoke");
    cluster.case("three durable servers with verified TLS");
    cluster.create(&small_spec(&json!({ "storage": { "className": "node" } })));
    declare_account(&cluster);
    cluster.settle();
    cluster.wait("three zones", |object| holds(object, "SurvivesNodeLoss") && holds(object, "SurvivesZoneLoss"));
    cluster.wait("TlsVerified", |object| holds(object, "TlsVerified"));
    let instances = cluster.instances();
    assert_eq!(instances, ["shop-1", "shop-2", "shop-3"].map(str::to_owned).into());

    cluster.case("Services and a disruption budget");
    wait_for_routing(&cluster);
    assert_eq!(cluster.get("services", "shop-instances").unwrap()["spec"]["clusterIP"], "None");
    cluster.wait_equal("the disruption budget", &json!([2, 1]), || {
        let budget = cluster.get("poddisruptionbudgets", "shop").unwrap();
        json!([budget["spec"]["minAvailable"], budget["status"]["disruptionsAllowed"]])
    });

    cluster.case("the Secret of a MysqlUser logs in");
    start_writers_with_declared_account(&cluster);

    cluster.case("the primary's node loses power, and the primary returns as a replica");
    // A busy machine may have caused a failover, whose cooldown would block the next one.
    cluster.settle();
    let old = cluster.primary();
    let node = cluster.node(&old);
    worker("power-off", &[&node]);
    cluster.wait_for_other_primary(&old);
    worker("power-on", &[&node]);
    cluster.settle();
    assert_eq!(cluster.instances(), instances);
    assert_eq!(cluster.instance(&old)["role"], "Replica");
    assert_eq!(cluster.sql(&old, "SELECT @@super_read_only"), "1");
    wait_for_routing(&cluster);
    cluster.assert_no_row_is_lost();
}

/// Applies the `MysqlDatabase` and the `MysqlUser` of the writers.
pub fn declare_account(cluster: &Cluster) {
    cluster.apply_resource("MysqlDatabase", "app", &json!({ "clusterName": "shop" }));
    let grant = json!({ "database": "app", "privileges": ["SELECT", "INSERT", "DELETE", "CREATE"] });
    cluster.apply_resource(
        "MysqlUser",
        "app",
        &json!({ "clusterName": "shop", "secretName": "app", "grants": [grant] }),
    );
}

/// Checks that the Secret of that user logs in with verified TLS, and starts the writers with it.
pub fn start_writers_with_declared_account(cluster: &Cluster) {
    for plural in ["mysqldatabases", "mysqlusers"] {
        until(plural, || {
            cluster.get(plural, "app").and_then(|it| ensure(holds(&it, "Ready"), it["status"].to_string()))
        });
    }
    let secret = cluster.secret("app");
    assert_eq!(secret["host"], format!("shop.{}.svc", cluster.namespace));
    assert_eq!(until("the login", || cluster.log_in(&secret)), "app@%");
    cluster.start_writers_with(Config { password: secret["password"].clone(), ..cluster.light_load() });
}

/// Waits until `shop` routes to the primary, and `shop-replicas` to the replicas.
pub fn wait_for_routing(cluster: &Cluster) {
    until("the endpoints of the Services", || {
        let status = cluster.status();
        let addresses = items(&status["instances"]).iter().map(|it| text(&it["address"]));
        let (primary, replicas): (BTreeSet<_>, _) = addresses.partition(|address| status["primary"] == *address);
        ensure(primary.len() == 1, "no instance is the primary")?;
        equal(&cluster.endpoints("shop"), &primary)?;
        equal(&cluster.endpoints("shop-replicas"), &replicas)
    });
}
