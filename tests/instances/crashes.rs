//! Servers that crash in a commit, in a clone, or as one of a pair.

mod slow_api;

use baton::api::mysql_cluster::instances::names::ANNOTATION_RESTART;
use serde_json::json;

use crate::fixture::{Cluster, ensure, holds, text, until};

#[test]
fn crashes_in_a_commit_or_a_clone_lose_nothing() {
    let cluster = Cluster::start("crashes", &json!({ "rewind": false }));
    primary_with_unconfirmed_transactions(&cluster);
    interrupted_clones(&cluster);
    cluster.assert_no_row_is_lost();
}

#[test]
fn pair_with_default_settings_survives_the_loss_of_either_server() {
    let cluster = Cluster::start("pair", &json!({ "count": 2 }));
    let protected = || cluster.wait("a protected primary", |it| holds(it, "Durable") && holds(it, "FailoverReady"));
    protected();

    cluster.case("the replica hangs, and writes go on");
    let replica = cluster.replicas().remove(0);
    cluster.signal("STOP", &replica, "mysqld");
    cluster.wait("a primary that is alone", |it| it["status"]["semiSync"]["auto"]["protected"] != true);
    cluster.writes();
    cluster.signal("CONT", &replica, "mysqld");
    protected();

    cluster.case("the primary crashes, and the replica replaces it");
    cluster.crash_primary();
    assert_eq!(cluster.primary(), replica);
    cluster.settle();
    protected();

    cluster.case("both restart in turn");
    cluster.assert_rolls(|| cluster.request(ANNOTATION_RESTART));
    protected();
    cluster.assert_no_row_is_lost();
}

fn primary_with_unconfirmed_transactions(cluster: &Cluster) {
    cluster.case("the primary crashes with unconfirmed transactions, which are exported before it is rebuilt");
    let (primary, instances, claims) = (cluster.primary(), cluster.instances(), cluster.uids("persistentvolumeclaims"));
    // A replica that sends no ACKs could receive every waiting commit before it is locked out.
    let acking = "SELECT VARIABLE_VALUE FROM performance_schema.global_status \
        WHERE VARIABLE_NAME = 'Rpl_semi_sync_source_clients'";
    until("two semi-sync replicas", || ensure(cluster.sql(&primary, acking) == "2", "fewer are connected"));
    // With the replicas locked out, the writers' next commits reach only the primary's binary log.
    // Baton would repair the account itself, so the password is wrong on their side.
    let lock_out =
        "STOP REPLICA IO_THREAD; CHANGE REPLICATION SOURCE TO SOURCE_PASSWORD = 'wrong'; START REPLICA IO_THREAD";
    cluster.replicas().iter().for_each(|replica| drop(until("the change", || cluster.try_sql(replica, lock_out))));
    let kills = "SELECT CONCAT('KILL ', ID, ';') FROM information_schema.PROCESSLIST WHERE COMMAND LIKE 'Binlog Dump%'";
    // The statement fails if a listed thread has ended by itself.
    until("the end of the dump threads", || {
        cluster.try_sql(&primary, &format!("DO 0; {}", cluster.sql(&primary, kills)))
    });
    let waiting = "SELECT COUNT(*) >= 2 FROM information_schema.PROCESSLIST WHERE USER = 'app' AND INFO LIKE 'INSERT%'";
    until("commits that wait for an ACK", || ensure(cluster.sql(&primary, waiting) == "1", "fewer than two"));
    assert_eq!(cluster.crash_primary(), primary);

    // The manifest is written last.
    let manifest = until("the export", || cluster.try_on_volume(&primary, &["sh", "-c", "cat exports/*.json"]));
    let manifest: serde_json::Value = serde_json::from_str(&manifest).unwrap();
    assert!(manifest["count"].as_u64() > Some(0), "{manifest}");
    cluster.settle();
    cluster.wait("the end of the quarantine", |object| object["status"]["quarantined"].is_null());
    cluster.on_volume(&primary, &["sh", "-c", "test -s exports/*.binlog"]);
    assert_eq!(cluster.instance(&primary)["role"], "Replica");
    assert_eq!((cluster.instances(), cluster.uids("persistentvolumeclaims")), (instances, claims));
}

fn interrupted_clones(cluster: &Cluster) {
    cluster.case("the recipient dies in a clone");
    let recipient = add_paused_recipient(cluster);
    let first = start_slow_clone(cluster, recipient);
    cluster.patch(&json!({ "paused": true }));
    cluster.signal("KILL", recipient, "mysqld");
    assert!(cluster.problem(recipient, "CloneFailed").contains(&first));
    until("the removal of the partial copy", || ensure(!cluster.volume_has(recipient, "clone"), "it exists"));
    assert!(!cluster.volume_has(recipient, "data"));

    cluster.case("the next donor dies in the clone");
    let second = start_slow_clone(cluster, recipient);
    assert_ne!(second, first, "the clone must be retried with another donor");
    let donor = cluster.instance_at(&second);
    assert_ne!(donor, cluster.primary(), "a replica must be preferred as the donor");
    cluster.signal("KILL", &donor, "mysqld");
    until("the failure of the clone", || {
        let message = text(&cluster.instance(recipient)["problem"]["message"]);
        ensure(message.contains(&second), message)
    });
    // The manager may have replaced its scratch server, and the new one has no limit.
    until("an unlimited clone", || match cluster.instance(recipient)["version"].is_string() {
        true => Ok(String::new()),
        false => cluster.try_scratch_sql(recipient, "SET GLOBAL clone_max_data_bandwidth = 0"),
    });
    cluster.settle();
    assert_eq!(cluster.instances().len(), 4);
    assert!(!cluster.volume_has(recipient, "clone") && !cluster.volume_has(recipient, "scratch"));
    cluster.assert_everywhere("SELECT COUNT(*) FROM app.ballast", "16");
}

/// Stores 16 MiB, adds a fourth instance, pauses the cluster before that is cloned, and returns its name.
pub fn add_paused_recipient(cluster: &Cluster) -> &'static str {
    let rows = "INSERT INTO app.ballast (filler) SELECT REPEAT(RANDOM_BYTES(1024), 1024) \
                FROM information_schema.COLLATIONS LIMIT 8;";
    let table = "CREATE TABLE app.ballast (id SERIAL, filler LONGBLOB);";
    cluster.sql(&cluster.primary(), &format!("{table} {}", rows.repeat(2)));
    cluster.scale(4);
    cluster.wait("the new instance", |object| object["status"]["rollout"]["count"] == 4);
    // No clone starts while the cluster is paused. The new instance needs several seconds before it could.
    cluster.patch(&json!({ "paused": true }));
    "shop-4"
}

/// Limits the recipient of a paused cluster to 1 MiB/s, resumes the cluster, and returns the address of the donor once
/// data arrives.
pub fn start_slow_clone(cluster: &Cluster, recipient: &str) -> String {
    until("the scratch server", || cluster.try_scratch_sql(recipient, "SET GLOBAL clone_max_data_bandwidth = 1"));
    cluster.patch(&json!({ "paused": false }));
    let copying = "SELECT @@clone_valid_donor_list FROM performance_schema.clone_progress \
                   WHERE STAGE = 'FILE COPY' AND STATE = 'In Progress'";
    let donor = until("the clone", || {
        let donor = cluster.try_scratch_sql(recipient, copying)?;
        ensure(!donor.is_empty(), "no files are being copied").map(|()| donor)
    });
    cluster
        .wait_equal("the state of the recipient", &json!("Cloning"), || cluster.instance(recipient)["state"].clone());
    assert!(cluster.volume_has(recipient, "clone"));
    donor
}
