//! Upgrades an installation of release 0b8b100 with Helm, while it runs a cluster with backups under writers.

use baton::api::mysql_cluster::instances::names::ANNOTATION_RESTART;
use serde_json::json;

use crate::{
    backups::{find_drop, is_protected},
    fixture::{
        Cluster, OPERATOR_NAMESPACE,
        commands::{path, run},
        small_spec, stays, text,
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
    let claim = json!({ "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } });
    cluster.apply(&json!({ "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": { "name": "backups" }, "spec": claim }));
    let volume = json!({ "claimName": "backups" });
    cluster.patch(&json!({ "backup": { "volume": volume, "archive": { "interval": "2s" } } }));
    cluster.wait("an open range", is_protected);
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
    cluster.writes();
    cluster.stop_writers();
    cluster.sql(&cluster.primary(), "DROP TABLE app.writes");
    let (drop, history) = (find_drop(&cluster, "app.writes"), cluster.status()["backup"]["history"].take());
    cluster.kubectl(&["delete", "mysqlcluster", "shop", "--cascade=foreground"]);
    cluster.kubectl(&["delete", "pvc", "--selector=mysql.baton.dev/instance"]);
    let mut spec = small_spec(&json!({ "count": 1 }));
    spec["restore"] = json!({ "volume": volume, "history": history, "to": { "beforeGtid": drop } });
    cluster.create(&spec);
    cluster.wait("the restore", |it| it["status"]["restore"]["phase"] == "Succeeded");
    cluster.settle();
    cluster.assert_no_row_is_lost();
}
