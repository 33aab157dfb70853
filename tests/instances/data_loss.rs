//! Lost volumes never turn into an empty primary, or into one that lacks confirmed rows.

use serde_json::json;

use crate::fixture::{Cluster, holds, items, stays, text, until};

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
