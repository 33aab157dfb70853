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

    cluster.case("the restore of a table does not start on a volume that is almost full");
    fill_after_the_purge(&cluster, &primary);
    let error =
        plugin(&cluster, &["restore-table", "shop", "app.ballast", "--time", &jiff::Timestamp::now().to_string()]);
    let is_refusal = |error: &String| error.contains("is almost full") && !error.contains("starting the Job");
    assert!(error.as_ref().is_err_and(is_refusal), "{error:?}");
    cluster.wait_everywhere("SHOW DATABASES LIKE '%restore%'", "");
}

/// Fills the volume once so that Baton purges the large binary logs, and then again so that it stays full.
fn fill_after_the_purge(cluster: &Cluster, name: &str) {
    let is_full = || cluster.instance(name)["volumeUsedPercent"].as_u64() >= Some(95);
    let log_bytes = || -> u64 {
        let logs = cluster.sql(name, "SHOW BINARY LOGS");
        logs.lines().map(|log| log.split('\t').nth(1).unwrap().parse::<u64>().unwrap()).sum()
    };
    cluster.on_volume(name, &["rm", "filler"]);
    fill(cluster, name, 96);
    until("the purge", || ensure(log_bytes() < 8 << 20, "large binary logs exist"));
    cluster.on_volume(name, &["rm", "filler"]);
    cluster.wait_equal("free space", &false, is_full);
    fill(cluster, name, 97);
    cluster.wait_equal("a full volume", &true, is_full);
}
