//! Broken replicas are replaced, and their claims are kept for inspection.

use serde_json::json;

use crate::fixture::{
    API_VERSION, Cluster,
    commands::{RUNTIME, record},
    ensure, items, stays, until,
};

#[test]
fn broken_replicas_are_replaced_and_their_claims_retained() {
    let cluster = Cluster::start("broken", &json!({}));
    let primary = cluster.primary();
    // This also halves the time for which the faults below must last.
    cluster.change(&json!({ "replaceAfter": "15s" }));

    cluster.case("a replica with an errant transaction");
    let errant = cluster.replicas().remove(0);
    // The operator may make the replica read-only again between the two statements.
    let write = "SET GLOBAL super_read_only = OFF; CREATE DATABASE errant; SET GLOBAL super_read_only = ON";
    let revisions = record(&cluster.namespace, API_VERSION, "MysqlCluster", "shop");
    until("the errant transaction", || cluster.try_sql(&errant, write));
    cluster.wait_for_replacement(&errant);
    let shown = RUNTIME.block_on(revisions.values("/status/instances")).unwrap();
    let mut entries = shown.iter().flat_map(items).filter(|it| it["name"] == errant);
    assert!(entries.any(|it| it["problem"]["reason"] == "ErrantTransactions"), "{shown:?}");
    cluster.assert_retained(&errant, "ErrantTransactions");
    cluster.on_volume(&errant, &["test", "-d", "data/errant"]);

    cluster.case("a replica with corrupt files");
    let corrupt = cluster.replicas().remove(0);
    // This replica and the next are frozen for a while, and must not be replaced for that.
    cluster.change(&json!({ "replaceAfter": "10m" }));
    // Otherwise the replacement can begin before the status has shown the cause.
    cluster.patch(&json!({ "paused": true }));
    cluster.signal("STOP", &corrupt, "mysqld");
    cluster.on_volume(&corrupt, &["shred", "--iterations=1", "data/ibdata1", "data/mysql.ibd"]);
    cluster.signal("KILL", &corrupt, "mysqld");
    cluster.problem(&corrupt, "StartFailed");
    cluster.patch(&json!({ "paused": false }));
    cluster.wait_for_replacement(&corrupt);
    cluster.assert_retained(&corrupt, "StartFailed");

    cluster
        .case("a replica that needs purged binary logs leaves no claim, because it has nothing that the primary lacks");
    let behind = cluster.replicas().remove(0);
    purge_logs_needed_by(&cluster, &behind);
    cluster.problem(&behind, "ReplicationFailed");
    cluster.change(&json!({ "replaceAfter": "15s" }));
    cluster.wait_for_replacement(&behind);
    assert_eq!(cluster.retained().len(), 2);

    cluster.case("retained claims do not stop a further replacement, and only those without confirmed commits expire");
    let third = cluster.replicas().remove(0);
    until("the errant transaction", || cluster.try_sql(&third, write));
    cluster.wait_for_replacement(&third);
    cluster.assert_retained(&third, "ErrantTransactions");
    let expires = [&errant, &corrupt, &third].map(|claim| cluster.retained()[claim].contains("is deleted by"));
    assert_eq!(expires, [false, true, false]);
    assert_eq!(cluster.primary(), primary);
    cluster.assert_no_row_is_lost();
}

/// Freezes and disconnects a replica, and purges the transactions that it misses from all other servers.
fn purge_logs_needed_by(cluster: &Cluster, replica: &str) {
    let (primary, host) = (cluster.primary(), cluster.address(replica).replace(":3306", ":%"));
    let session = format!(
        "SELECT ID FROM information_schema.PROCESSLIST WHERE COMMAND LIKE 'Binlog Dump%' AND HOST LIKE '{host}'"
    );
    let session = cluster.sql(&primary, &session);
    cluster.signal("STOP", replica, "mysqld");
    cluster.sql(&primary, &format!("KILL {session}"));
    cluster.writes();
    for instance in cluster.instances().iter().filter(|instance| *instance != replica) {
        cluster.sql(instance, "FLUSH BINARY LOGS");
        until("the purge", || {
            let logs = cluster.sql(instance, "PURGE BINARY LOGS BEFORE NOW() + INTERVAL 1 DAY; SHOW BINARY LOGS");
            ensure(logs.lines().count() == 1, "a file is still in use")
        });
    }
    cluster.signal("CONT", replica, "mysqld");
}

#[test]
fn replicas_that_lose_their_volume_or_hang_are_replaced() {
    let cluster = Cluster::start("lost", &json!({}));
    let primary = cluster.primary();

    cluster.case("a replica's claim and pod are deleted");
    let deleted = cluster.replicas().remove(0);
    cluster.kubectl(&["delete", &format!("pvc/{deleted}"), &format!("pod/{deleted}"), "--wait=false"]);
    cluster.wait_for_replacement(&deleted);
    cluster.wait_for_no_other_claims();

    cluster.case("a replica's volume is wiped");
    let wiped = cluster.replicas().remove(0);
    cluster.signal("STOP", &wiped, "mysqld");
    cluster.on_volume(&wiped, &["find", ".", "-mindepth", "1", "-delete"]);
    cluster.signal("KILL", &wiped, "baton");
    cluster.problem(&wiped, "DataLost");
    cluster.wait_for_replacement(&wiped);
    cluster.assert_retained(&wiped, "DataLost");
    assert!(!cluster.volume_has(&wiped, "data"), "a wiped volume must not be initialized");

    cluster.case("a replica that does not respond is replaced only after replaceAfter");
    let hung = cluster.replicas().remove(0);
    cluster.signal("STOP", &hung, "mysqld");
    cluster.problem(&hung, "Unreachable");
    stays(|| {
        assert_eq!(cluster.instance(&hung)["membership"], "Member");
        cluster.writes();
    });
    cluster.change(&json!({ "replaceAfter": "10s" }));
    cluster.wait_for_replacement(&hung);
    cluster.assert_retained(&hung, "Unreachable");
    assert!(cluster.volume_has(&hung, "data"));
    assert_eq!(cluster.primary(), primary);
    cluster.assert_no_row_is_lost();
}
