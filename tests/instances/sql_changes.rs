//! SQL that would leave a cluster unsafe or stuck.

use baton::api::mysql_cluster::instances::names::ANNOTATION_RESTART;
use serde_json::json;

use crate::fixture::{Cluster, condition, holds, until};

/// Waits until all replicas have been replaced, and no claim of theirs remains.
fn replicas_are_cloned(cluster: &Cluster, change: impl FnOnce(&str)) {
    let (primary, replicas) = (cluster.primary(), cluster.replicas());
    change(&primary);
    cluster.wait("new replicas", |_| replicas.iter().all(|old| cluster.instance(old).is_null()));
    cluster.settle();
    assert_eq!((cluster.primary(), cluster.retained()), (primary, [].into()));
}

fn conditions_turn_false(cluster: &Cluster) {
    let object =
        cluster.wait("the conditions", |object| condition(object, "Durable")["reason"] == "PurgedTransactions");
    assert!(!holds(&object, "FailoverReady"), "{object}");
}

#[test]
fn changes_without_the_binary_log_reach_new_replicas() {
    let cluster = Cluster::start("unlogged", &json!({}));
    cluster.sql(&cluster.primary(), "CREATE TABLE app.notes (id INT PRIMARY KEY)");

    cluster.case("a write with sql_log_bin off");
    replicas_are_cloned(&cluster, |primary| {
        cluster.sql(primary, "SET sql_log_bin = 0; INSERT INTO app.notes VALUES (1)");
        conditions_turn_false(&cluster);
    });
    cluster.wait_for_event("BinaryLogBypassed", "set sql_log_bin");
    cluster.assert_everywhere("SELECT COUNT(*) FROM app.notes", "1");

    cluster.case("the GTIDs of a dump, and then a crash");
    replicas_are_cloned(&cluster, |primary| {
        cluster.sql(primary, "SET GLOBAL gtid_purged = '+3e11fa47-71ca-11e1-9e33-c80aa9429562:1-9'");
        conditions_turn_false(&cluster);
        cluster.signal("KILL", primary, "mysqld");
    });

    cluster.case("the primary's binary logs are reset");
    replicas_are_cloned(&cluster, |primary| drop(cluster.sql(primary, "RESET BINARY LOGS AND GTIDS")));

    cluster.case("a replica's binary logs are reset");
    let replica = cluster.replicas().remove(0);
    cluster.sql(&replica, "RESET BINARY LOGS AND GTIDS");
    cluster.wait_for_replacement(&replica);
    cluster.assert_no_row_is_lost();
}

#[test]
fn writes_resume_after_an_account_statement_has_locked_out_the_replicas() {
    let cluster = Cluster::start("lockout", &json!({}));
    let (primary, replicas) = (cluster.primary(), cluster.replicas());
    cluster.patch(&json!({ "paused": true }));
    cluster.wait("the pause", |object| condition(object, "FailoverReady")["reason"] == "Paused");
    replicas.iter().for_each(|replica| drop(cluster.sql(replica, "STOP REPLICA IO_THREAD")));
    let create = "mysql --defaults-file=/run/baton/client.cnf -e 'CREATE USER late' >/dev/null 2>&1 & sleep 2";
    cluster.kubectl(&["exec", &primary, "--container=mysql", "--", "sh", "-c", create]);
    replicas.iter().for_each(|replica| drop(cluster.sql(replica, "START REPLICA IO_THREAD")));
    cluster.patch(&json!({ "paused": false }));

    cluster.wait_for_event("ServerRestarted", "from logging in");
    cluster.writes();
    cluster.settle();
    cluster.assert_no_row_is_lost();
}

#[test]
fn tables_and_accounts_are_repaired() {
    let cluster = Cluster::start("repairs", &json!({}));
    let (instances, admin, operator) =
        (cluster.instances(), cluster.secret("shop-admin"), cluster.secret("shop-operator"));

    cluster.case("a replica restarts before a MEMORY table is converted");
    cluster.patch(&json!({ "paused": true }));
    cluster.wait("the pause", |object| condition(object, "FailoverReady")["reason"] == "Paused");
    let create =
        "CREATE TABLE app.visits (id SERIAL, page INT) ENGINE = MEMORY; INSERT INTO app.visits (page) VALUES (1), (2)";
    cluster.sql(&cluster.primary(), create);
    let (count, replica) = ("SELECT COUNT(*) FROM app.visits", cluster.replicas().remove(0));
    cluster.wait_everywhere(count, "2");
    cluster.signal("KILL", &replica, "mysqld");
    cluster.wait_equal("the emptied table", &Ok("0".to_owned()), || cluster.try_sql(&replica, count));
    cluster.patch(&json!({ "paused": false }));
    cluster.wait_for_event("TableConverted", "app.visits");
    cluster.settle();
    cluster.wait_everywhere(count, "2");
    cluster.assert_rolls(|| cluster.request(ANNOTATION_RESTART));
    cluster.assert_everywhere(count, "2");

    cluster.case("the administrator's password is changed, and the manager's account is dropped");
    let processes = cluster.processes();
    cluster.sql(&cluster.primary(), "ALTER USER baton_admin IDENTIFIED BY 'other'; DROP USER baton_manager@localhost");
    cluster.wait_for_event("AccountRepaired", "baton_admin, because its password was changed");
    assert_eq!(cluster.log_in(&admin).unwrap(), "baton_admin@%");
    cluster.wait_everywhere("SELECT 1", "1");
    assert_eq!(cluster.processes(), processes);

    cluster.case("Baton's accounts are dropped, and then every server crashes");
    cluster.patch(&json!({ "paused": true }));
    cluster.wait("the pause", |object| condition(object, "FailoverReady")["reason"] == "Paused");
    let accounts = format!("DROP USER {}, {}", operator["username"], operator["replication-username"]);
    cluster.sql(&cluster.primary(), &accounts);
    for instance in &instances {
        until("the dropped account", || cluster.try_sql(instance, "DO 1").err().ok_or_else(|| "it works".to_owned()));
    }
    instances.iter().for_each(|instance| cluster.signal("KILL", instance, "mysqld"));
    cluster.patch(&json!({ "paused": false }));
    cluster.wait_for_event("ServerRestarted", "must be reset");
    cluster.settle();
    assert_eq!(cluster.instances(), instances);
    cluster.assert_no_row_is_lost();
}
