//! Lost volumes never turn into an empty primary, or into one that lacks confirmed rows.

use serde_json::json;

use crate::{
    backups::is_protected,
    fixture::{Cluster, holds, items, small_spec, stays, text, until},
};

#[test]
fn nothing_is_promoted_or_initialized_while_the_data_is_lost() {
    // Two of the three replicas are semi-sync replicas.
    let cluster = Cluster::start("data-loss", &json!({ "count": 4 }));
    let instances = cluster.instances();

    cluster.case("the volumes of the primary and of all semi-sync replicas are lost");
    let object = cluster.wait("two semi-sync replicas", |it| items(&it["status"]["semiSync"]["ackers"]).len() == 2);
    let ackers = items(&object["status"]["semiSync"]["ackers"]).iter();
    let lost: Vec<_> = ackers.map(|address| cluster.instance_at(&text(address))).chain([cluster.primary()]).collect();
    let survivor = instances.iter().find(|instance| !lost.contains(instance)).unwrap();
    hide_data(&cluster, &lost);
    stays(|| {
        assert_eq!(cluster.sql(survivor, "SELECT @@super_read_only"), "1");
        assert_nothing_is_initialized(&cluster, &lost);
    });

    cluster.case("all volumes are lost");
    hide_data(&cluster, std::slice::from_ref(survivor));
    let all = Vec::from_iter(instances.clone());
    stays(|| assert_nothing_is_initialized(&cluster, &all));
    assert_eq!(cluster.instances(), instances);

    cluster.case("the volumes are restored");
    all.iter().for_each(|instance| drop(cluster.on_volume(instance, &["mv", "hidden", "data"])));
    all.iter().for_each(|instance| cluster.signal("KILL", instance, "baton"));
    cluster.settle();
    cluster.assert_no_row_is_lost();

    cluster.case("all claims are deleted while the cluster is stopped");
    cluster.change(&json!({ "stopped": true }));
    cluster.reason("Stopped");
    cluster.kubectl(&["delete", "pvc", "--all"]);
    cluster.change(&json!({ "stopped": false }));
    assert!(cluster.reason("DataLost").contains("does not replace it with an empty database"));
    stays(|| {
        assert!(!holds(&cluster.object(), "Ready"));
        assert!(cluster.list("persistentvolumeclaims").is_empty() && cluster.list("pods").is_empty());
    });
}

#[test]
fn recreated_cluster_serves_only_the_data_that_its_manifest_asks_for() {
    let cluster = Cluster::namespace("recreated");
    let claim = json!({ "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } });
    cluster.apply(&json!({ "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": { "name": "backups" }, "spec": claim }));
    let (mut plain, volume) = (small_spec(&json!({ "count": 1 })), json!({ "claimName": "backups" }));
    let mut restoring = plain.clone();
    (plain["backup"], restoring["restore"]) = (json!({ "volume": volume }), json!({ "volume": volume }));
    let delete = || drop(cluster.kubectl(&["delete", "mysqlcluster", "shop", "--cascade=foreground"]));
    let delete_claims = || drop(cluster.kubectl(&["delete", "pvc", "--selector=mysql.baton.dev/instance"]));

    cluster.case("an empty repository lets the cluster start, and its pod does not keep the volume");
    cluster.create(&plain);
    cluster.settle();
    assert!(!cluster.get("pods", "shop-1").unwrap()["spec"]["volumes"].to_string().contains("backups"));
    let identity = || cluster.sql(&cluster.primary(), "SELECT @@server_uuid");
    let first = identity();
    cluster.wait("a backup", is_protected);

    cluster.case("a restore starts no server on the retained claim, and runs when that is deleted");
    delete();
    cluster.create(&restoring);
    assert!(cluster.reason("RestoreFailed").contains("remove spec.restore") && cluster.pods().is_empty());
    delete_claims();
    cluster.wait("the restore", |it| it["status"]["restore"]["phase"] == "Succeeded");
    cluster.settle();
    assert!(cluster.sql(&cluster.primary(), "SELECT @@gtid_executed").contains(&first));

    cluster.case("the deletion of the restored cluster is reverted");
    let restored = identity();
    delete();
    cluster.create(&restoring);
    cluster.settle();
    assert_eq!(identity(), restored);

    cluster.case("the claims are lost, and the first manifest is applied again");
    delete();
    delete_claims();
    cluster.create(&plain);
    assert!(cluster.reason("RestoreFailed").contains("spec.backup.autoRestore"));
    assert_nothing_is_initialized(&cluster, &["shop-1".to_owned()]);
}

#[test]
fn primary_side_stays_read_only_after_a_long_stop_while_the_other_side_is_silent() {
    let cluster = Cluster::namespace("silent");
    cluster.create(&small_spec(&json!({ "count": 1 })));
    cluster.settle();
    let login = json!({ "username": "standby", "password": "Both-sides-1" });
    cluster
        .apply(&json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "link" }, "stringData": login }));
    // Nothing listens on this port of the instance's own pod.
    let server = json!({ "host": "127.0.0.1", "port": 1, "secretName": "link" });
    cluster.patch(&json!({ "standby": { "role": "Primary", "server": server } }));
    cluster.settle();

    cluster.case("the side returns after an hour");
    cluster.change(&json!({ "stopped": true }));
    cluster.reason("Stopped");
    cluster.on_volume("shop-1", &["touch", "--no-create", "--date=1 hour ago", "standby.served"]);
    cluster.change(&json!({ "stopped": false }));
    until("the server", || cluster.try_sql("shop-1", "DO 1"));
    stays(|| assert_eq!(cluster.sql("shop-1", "SELECT @@super_read_only"), "1"));
    assert!(cluster.wait_for_reason("StandbyReady", "SourceUnavailable").contains("acceptDataLoss to 1"));

    cluster.case("the user overrides that");
    cluster.patch(&json!({ "standby": { "acceptDataLoss": 1 } }));
    cluster.wait("writes", |it| holds(it, "Writable") && it["status"]["standby"]["term"] == 2);
}

/// Crashes the instances at once, and restarts them without their data directories. The directories are only renamed,
/// so that the test can restore them.
fn hide_data(cluster: &Cluster, instances: &[String]) {
    instances.iter().for_each(|instance| cluster.signal("STOP", instance, "mysqld"));
    for instance in instances {
        cluster.on_volume(instance, &["mv", "data", "hidden"]);
        cluster.signal("KILL", instance, "baton");
    }
    instances.iter().for_each(|instance| drop(cluster.problem(instance, "DataLost")));
    cluster.reason("DataLost");
    // Only now could the managers accept an order to initialize or to clone.
    for instance in instances {
        until("the scratch server", || cluster.try_scratch_sql(instance, "SELECT 1"));
    }
    cluster.wait("the loss of the primary", |object| !holds(object, "Ready"));
}

#[track_caller]
fn assert_nothing_is_initialized(cluster: &Cluster, instances: &[String]) {
    assert!(!holds(&cluster.object(), "Ready"));
    for instance in instances {
        assert!(!cluster.volume_has(instance, "data"), "{instance} has a new data directory");
    }
}
