//! Upgrades an installation of a release with Helm, while it runs a cluster with backups under writers.

use baton::api::mysql_cluster::instances::names::ANNOTATION_RESTART;
use serde_json::json;

use crate::{
    backups::{back_up_to_a_volume, is_protected, restore_to_before_a_drop},
    fixture::{
        Cluster, OPERATOR_NAMESPACE,
        commands::{path, run},
        stays, text,
    },
};

fn manager_image(cluster: &Cluster, instance: &str) -> String {
    text(&cluster.get("pods", instance).unwrap()["spec"]["initContainers"][0]["image"])
}

fn upgrade() {
    let upgrade =
        ["upgrade", "baton", &path("charts/baton"), "--namespace", OPERATOR_NAMESPACE, "--reset-then-reuse-values"];
    run("helm", &[&upgrade[..], &["--set=image.tag=dev", "--wait", "--timeout=240s"]].concat(), "");
}

/// Kills a primary with unconfirmed commits. Its manager is frozen until the failover, so that it cannot restart the server.
fn fail_over(cluster: &Cluster) {
    let old = cluster.primary();
    cluster.with_waiting_commits(|| {
        cluster.signal("STOP", &old, "baton");
        cluster.signal("KILL", &old, "mysqld");
    });
    cluster.wait_for_other_primary(&old);
    cluster.signal("CONT", &old, "baton");
    cluster.settle();
    let files = cluster.on_volume(&old, &["find", ".", "-maxdepth", "2", "-name", "*rewind*"]);
    assert!(cluster.last_cut().is_some() && !files.is_empty(), "{files}");
    cluster.stop_writers();
    cluster.assert_equal_tables();
    cluster.start_writers();
}

#[test]
#[ignore = "needs the released commit: dev/test.sh upgrade_instances"]
fn upgrade_restarts_no_database_and_keeps_failovers_and_backups_working() {
    // Only the last release may run beside this one. Of an earlier one, only the stored data counts.
    let is_last_release = std::env::var("BATON_RELEASE").unwrap() == "dc66a1c";
    let cluster = Cluster::start("released", &json!({}));
    cluster.case("the release backs the cluster up");
    back_up_to_a_volume(&cluster);
    assert_eq!(manager_image(&cluster, "shop-1"), "localhost/baton:released");

    cluster.case("the upgrade restarts no database");
    let (processes, primary) = (cluster.processes(), cluster.primary());
    upgrade();
    let image = ["get", "deployment", "shop-archiver", "--output=jsonpath={.spec.template.spec.containers[0].image}"];
    cluster.wait_equal("the archiver's image", &"localhost/baton:dev".to_owned(), || cluster.kubectl(&image));
    cluster.settle();
    stays(|| assert_eq!((cluster.processes(), cluster.primary()), (processes.clone(), primary.clone())));
    cluster.writes();

    if is_last_release {
        cluster.case("a failover among the instance managers of the release");
        fail_over(&cluster);
        assert_eq!(manager_image(&cluster, &cluster.primary()), "localhost/baton:released");
    }

    cluster.case("the new instance managers open the volumes of the release");
    cluster.assert_rolls(|| cluster.request(ANNOTATION_RESTART));
    assert_eq!(manager_image(&cluster, &cluster.primary()), "localhost/baton:dev");
    cluster.wait("the same range", is_protected);

    if is_last_release {
        cluster.case("a failover with the operator of the release and new instance managers");
        cluster.wait_for_mark();
        run("helm", &["rollback", "baton", "--namespace", OPERATOR_NAMESPACE, "--wait", "--timeout=240s"], "");
        cluster.settle();
        fail_over(&cluster);
        upgrade();
        cluster.wait("the same range", is_protected);
    }

    cluster.case("the backup of the release and the archive of both versions restore every confirmed row");
    restore_to_before_a_drop(&cluster);
}
