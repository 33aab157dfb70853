//! Work that must go on while a clone runs for longer than every timeout of the spec.

use serde_json::json;

use crate::{
    backups::{back_up_to_a_volume, is_protected, plugin},
    crashes::{add_paused_recipient, start_slow_clone},
    fixture::{Cluster, ensure, stays, until},
    storage::fill,
};

#[test]
fn purges_and_backups_go_on_during_a_throttled_clone() {
    let cluster = Cluster::start("long-clone", &json!({ "replaceAfter": "20s" }));
    back_up_to_a_volume(&cluster);
    let (primary, recipient) = (cluster.primary(), add_paused_recipient(&cluster));
    let rows = "INSERT INTO app.ballast (filler) SELECT filler FROM app.ballast;";
    cluster.sql(&primary, &format!("{} FLUSH BINARY LOGS", rows.repeat(3)));
    for replica in ["shop-1", "shop-2", "shop-3"] {
        cluster.wait_equal("the rows", &"128".to_owned(), || cluster.sql(replica, "SELECT COUNT(*) FROM app.ballast"));
    }
    start_slow_clone(&cluster, recipient);
    let is_cloning = || assert_eq!(cluster.instance(recipient)["state"], "Cloning");

    cluster.case("the primary's volume is nearly full, so the binary logs from before the clone are purged");
    let oldest_log = || cluster.sql(&primary, "SHOW BINARY LOGS").split('\t').next().unwrap().to_owned();
    let oldest = oldest_log();
    fill(&cluster, &primary, 96);
    until("the purge", || ensure(oldest_log() != oldest, format!("{oldest} exists")));
    is_cloning();

    cluster.case("a backup is due, and uses the other replica");
    cluster.apply_resource("MysqlBackup", "due", &json!({ "clusterName": "shop" }));
    cluster.wait_equal("the backup", &json!("Succeeded"), || {
        cluster.get("mysqlbackups", "due").unwrap()["status"]["phase"].take()
    });
    stays(is_cloning);

    cluster.case("the clone ends, and its instance can follow the primary");
    cluster.settle();
    assert!(cluster.instances().contains(recipient));
    cluster.wait("the same range", is_protected);
    cluster.assert_no_row_is_lost();

    cluster.case("the restore of a table gives up on a volume that is almost full, and cleans up");
    cluster.on_volume(&primary, &["rm", "filler"]);
    fill(&cluster, &primary, 96);
    let error =
        plugin(&cluster, &["restore-table", "shop", "app.ballast", "--time", &jiff::Timestamp::now().to_string()]);
    assert!(error.as_ref().is_err_and(|error| error.contains("is almost full")), "{error:?}");
    cluster.wait_everywhere("SHOW DATABASES LIKE '%restore%'", "");
}
