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

#[test]
#[ignore = "needs the released commit: dev/test.sh upgrade_instances"]
fn upgrade_restarts_no_database_and_keeps_failovers_and_backups_working() {
    let cluster = Cluster::start("released", &json!({}));
    cluster.case("the release backs the cluster up");
    back_up_to_a_volume(&cluster);
    assert_eq!(manager_image(&cluster, "shop-1"), "localhost/baton:released");

    cluster.case("the upgrade restarts no database");
    let (processes, primary) = (cluster.processes(), cluster.primary());
    let upgrade =
        ["upgrade", "baton", &path("charts/baton"), "--namespace", OPERATOR_NAMESPACE, "--reset-then-reuse-values"];
    run("helm", &[&upgrade[..], &["--set=image.tag=dev", "--wait", "--timeout=240s"]].concat(), "");
    let image = ["get", "deployment", "shop-archiver", "--output=jsonpath={.spec.template.spec.containers[0].image}"];
    cluster.wait_equal("the archiver's image", &"localhost/baton:dev".to_owned(), || cluster.kubectl(&image));
    cluster.settle();
    stays(|| assert_eq!((cluster.processes(), cluster.primary()), (processes.clone(), primary.clone())));
    cluster.writes();

    cluster.case("a failover among the instance managers of the release");
    cluster.crash_primary();
    cluster.settle();
    assert_eq!(manager_image(&cluster, &cluster.primary()), "localhost/baton:released");

    cluster.case("the new instance managers open the volumes of the release");
    cluster.assert_rolls(|| cluster.request(ANNOTATION_RESTART));
    assert_eq!(manager_image(&cluster, &cluster.primary()), "localhost/baton:dev");
    cluster.wait("the same range", is_protected);

    cluster.case("the backup of the release and the archive of both versions restore every confirmed row");
    restore_to_before_a_drop(&cluster);
}
