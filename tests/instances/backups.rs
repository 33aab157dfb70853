//! Backups and restores on real pods, with a real S3 service.

use std::fs;

use baton::testing::{
    folder::Folder,
    storage::{KEY, KEY_ID, Storage},
};
use serde_json::{Value, json};

use crate::fixture::{
    API_VERSION, Cluster, MYSQL_8_4, MYSQL_9_7, OPERATOR_NAMESPACE,
    commands::{RUNTIME, attempt, path, run},
    condition, ensure, holds, items, small_spec, text, until,
};

pub use crate::fixture::sites::NODE;

/// Runs `kubectl baton`.
pub fn plugin(cluster: &Cluster, words: &[&str]) -> Result<String, String> {
    attempt(env!("CARGO_BIN_EXE_baton"), &[&["kubectl", "--namespace", &cluster.namespace], words].concat(), "")
}

/// Creates the Secrets of the repository, and returns its part of a spec.
pub fn repository(cluster: &Cluster, storage: &Storage, secret_key: &str) -> Value {
    let identity = fs::read_to_string(path("crates/baton-backup/tests/format-1/key.txt")).unwrap();
    let s3 =
        json!({ "access-key-id": KEY_ID, "secret-access-key": secret_key, "ca.crt": storage.certificate().unwrap() });
    for (name, data) in [("s3", s3), ("backup-key", json!({ "identity": identity }))] {
        cluster
            .apply(&json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": name }, "stringData": data }));
    }
    let endpoint = format!("https://{NODE}:{}", storage.port());
    let s3 = json!({ "bucket": "backups", "prefix": "shop", "endpoint": endpoint, "secretName": "s3" });
    json!({ "s3": s3, "encryption": { "secretName": "backup-key" } })
}

/// Checks whether a cluster can be restored to any time since its first backup.
pub fn is_protected(cluster: &Value) -> bool {
    let ranges = items(&cluster["status"]["backup"]["recoverable"]);
    holds(cluster, "BackedUp") && holds(cluster, "Archiving") && ranges.len() == 1 && ranges[0]["until"].is_null()
}

/// Waits until the `DROP` of a table is archived, and returns its GTID.
pub fn find_drop(cluster: &Cluster, name: &str) -> String {
    let found = until("the archived DROP", || plugin(cluster, &["find-drop", "shop", name]));
    println!("   {found}");
    found.split(' ').next().unwrap().to_owned()
}

/// Gives the cluster a repository on a volume, and waits until it can be restored.
pub fn back_up_to_a_volume(cluster: &Cluster) {
    let claim = json!({ "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } });
    cluster.apply(&json!({ "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": { "name": "backups" }, "spec": claim }));
    let volume = json!({ "claimName": "backups" });
    cluster.patch(&json!({ "backup": { "volume": volume, "archive": { "interval": "2s" } } }));
    cluster.wait("an open range", is_protected);
}

/// Drops the writers' table and deletes the cluster. Asserts that the volume alone restores every confirmed row.
pub fn restore_to_before_a_drop(cluster: &Cluster) {
    cluster.writes();
    cluster.stop_writers();
    cluster.sql(&cluster.primary(), "DROP TABLE app.writes");
    let (drop, history) = (find_drop(cluster, "app.writes"), cluster.status()["backup"]["history"].take());
    cluster.kubectl(&["delete", "mysqlcluster", "shop", "--cascade=foreground"]);
    cluster.kubectl(&["delete", "pvc", "--selector=mysql.baton.dev/instance"]);
    let mut spec = small_spec(&json!({ "count": 1 }));
    spec["restore"] = json!({ "volume": { "claimName": "backups" }, "history": history, "to": { "beforeGtid": drop } });
    cluster.create(&spec);
    cluster.wait("the restore", |it| it["status"]["restore"]["phase"] == "Succeeded");
    cluster.settle();
    cluster.assert_no_row_is_lost();
}

#[test]
fn bucket_alone_restores_the_confirmed_rows_from_just_before_a_drop() {
    let storage = RUNTIME.block_on(Storage::start_at(NODE)).unwrap();
    storage.bucket("backups").unwrap();
    let cluster = Cluster::start("backups", &json!({}));
    cluster.case("wrong credentials show in a condition, and commits continue");
    let mut backup = repository(&cluster, &storage, "wrong");
    backup["archive"] = json!({ "interval": "2s" });
    cluster.patch(&json!({ "backup": backup }));
    assert!(cluster.wait_for_reason("Archiving", "RepositoryUnavailable").contains("SignatureDoesNotMatch"));
    cluster.writes();

    cluster.case("the first backup starts by itself, and survives the loss of its pod and of the operator");
    repository(&cluster, &storage, KEY);
    until("the clone", || {
        let messages: Vec<_> =
            cluster.list("mysqlbackups").iter().map(|it| it["status"]["message"].to_string()).collect();
        ensure(messages.iter().any(|it| it.contains("temporary server") || it.contains("cloning")), messages.concat())
    });
    cluster.kubectl(&["delete", "pods", "--selector=mysql.baton.dev/component=backup", "--wait=false"]);
    run("kubectl", &["--namespace", OPERATOR_NAMESPACE, "delete", "pods", "--all", "--wait=false"], "");
    cluster.wait("an open range", is_protected);
    schedules_a_restore_test(&cluster);

    for round in ["first", "second"] {
        cluster.case(&format!("the {round} failover"));
        cluster.acknowledge_failovers().unwrap();
        cluster.crash_primary();
        cluster.kubectl(&["delete", "pods", "--selector=mysql.baton.dev/component=archiver", "--wait=false"]);
        cluster.settle();
    }
    cluster.wait("the same range", is_protected);

    cluster.case("drop the table, and find the transaction");
    cluster.writes();
    cluster.stop_writers();
    cluster.sql(&cluster.primary(), "DROP TABLE app.writes");
    let drop = find_drop(&cluster, "app.writes");
    println!("{}", plugin(&cluster, &["status", "shop"]).unwrap());
    let load = cluster.take_load();
    cluster.kubectl(&["delete", "namespace", &cluster.namespace]);

    let cluster = Cluster::namespace("restored");
    cluster.case("a time before the first backup is refused with the ranges");
    let mut spec = small_spec(&json!({}));
    (spec["restore"], spec["backup"]) = (repository(&cluster, &storage, KEY), backup);
    spec["restore"]["to"] = json!({ "time": "2020-01-01T00:00:00Z" });
    cluster.create(&spec);
    assert!(cluster.reason("RestoreFailed").contains("cannot be restored; restorable times: 20"));
    assert!(cluster.status()["primary"].is_null());

    let remove = ["patch", "mysqlcluster", "shop", "--type=merge", r#"--patch={"spec":{"restore":null}}"#];
    assert!(cluster.try_kubectl(&remove).unwrap_err().contains("before it has finished"));

    cluster.case("a changed target ends the earlier attempt, and restores to just before the drop");
    let first_pod = || cluster.get("pods", "shop-1").unwrap()["metadata"]["uid"].take();
    let earlier = first_pod();
    cluster.patch(&json!({ "restore": { "to": { "time": null, "beforeGtid": drop } } }));
    cluster.wait("the restore", |it| it["status"]["restore"]["phase"] == "Succeeded");
    assert_ne!(first_pod(), earlier);
    cluster.kubectl(&remove);
    cluster.settle();
    cluster.give_load(load);
    cluster.assert_no_row_is_lost();
    cluster.start_writers();
    cluster.wait("a history of its own", is_protected);
    assert_eq!(fs::read_dir(storage.bucket("backups").unwrap().join("shop")).unwrap().count(), 2);
}

fn schedules_a_restore_test(cluster: &Cluster) {
    cluster.case("invalid schedules, and a scheduled restore test");
    let schedule = |expression: &str| {
        let spec = json!({ "clusterName": "shop", "schedule": expression, "verify": "Restore" });
        json!({ "apiVersion": API_VERSION, "kind": "MysqlBackupSchedule", "metadata": { "name": "often" }, "spec": spec })
    };
    cluster.apply(&schedule("61 * * * *"));
    until("the schedule's problem", || {
        let found = cluster.get("mysqlbackupschedules", "often")?;
        ensure(condition(&found, "Stalled")["reason"] == "InvalidSchedule", found["status"].to_string())
    });
    assert!(cluster.wait_for_reason("BackedUp", "BackupLate").contains("spec.schedule is invalid"));
    cluster.apply(&schedule("* * * * *"));
    until("the scheduled backup", || ensure(cluster.list("mysqlbackups").len() == 2, "it does not exist"));
    cluster.kubectl(&["patch", "mysqlbackupschedule", "often", "--type=merge", r#"--patch={"spec":{"suspend":true}}"#]);
    let tested = cluster.wait("the restore test", |it| it["status"]["backup"]["lastTest"].is_object());
    let status = &tested["status"]["backup"];
    assert!(text(&status["lastTest"]["message"]).ends_with("give the same data"), "{status}");
    assert!(status["lastTest"]["result"] == "Passed" && status["expectedRestoreTime"].is_string(), "{status}");
    println!("{}", cluster.kubectl(&["get", "mysqlbackups,mysqlbackupschedules"]));
}

#[test]
fn existing_servers_are_backed_up_to_a_volume_and_restored_by_the_plugin() {
    let cluster = Cluster::namespace("volume");
    cluster.case("back up servers that Baton does not run");
    crate::adoption::start_outside_servers(&cluster, "Relaxed");
    cluster.start_writers();
    let claim = json!({ "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } });
    cluster.apply(&json!({ "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": { "name": "backups" }, "spec": claim }));
    let retention = json!({ "window": "0s", "minBackups": 1 });
    let backup = json!({ "volume": { "claimName": "backups" }, "image": MYSQL_9_7, "retention": retention });
    cluster.patch(&json!({ "backup": backup }));
    let first = cluster.wait("the first backup", |it| holds(it, "BackedUp"))["status"]["backup"]["backups"].take();

    cluster.case("a failed backup keeps one pod with its volume, until the next backup starts");
    let pods = || {
        cluster
            .kubectl(&["get", "pods", "--selector=mysql.baton.dev/component=backup", "--output=name"])
            .lines()
            .count()
    };
    cluster.patch(&json!({ "backup": { "image": MYSQL_8_4 } }));
    assert!(plugin(&cluster, &["backup", "shop"]).unwrap_err().contains("cannot clone"));
    assert_eq!(pods(), 1);
    cluster.patch(&json!({ "backup": { "image": MYSQL_9_7 } }));

    cluster.case("a second backup expires the first");
    cluster.writes();
    cluster.stop_writers();
    println!("{}", plugin(&cluster, &["backup", "shop"]).unwrap());
    cluster.wait("the retention", |it| {
        let backups = items(&it["status"]["backup"]["backups"]);
        backups.len() == 1 && backups[0] != first[0]
    });
    until("the removal of its MysqlBackup", || {
        ensure(cluster.list("mysqlbackups").len() == 2 && pods() == 0, "it exists")
    });

    cluster.case("restore into a new cluster");
    println!("{}", plugin(&cluster, &["restore", "shop", "copy", "--count=1", "--size=1Gi"]).unwrap());
    let (confirmed, _) = cluster.count_rows();
    let restored: u64 = cluster.sql("copy-1", "SELECT COUNT(*) FROM app.writes").parse().unwrap();
    assert!(confirmed > 0 && restored >= confirmed, "{restored} of {confirmed}");

    cluster.case("removing spec.backup removes the archiver and the status");
    cluster.patch(&json!({ "backup": null }));
    cluster.wait("no backup status", |it| it["status"]["backup"].is_null());
    assert!(cluster.try_kubectl(&["get", "deployment", "shop-archiver"]).is_err());
}

/// Applies the manifests that a team has in Git.
fn apply_from_git(storage: &Storage, secret_key: &str) -> Cluster {
    let cluster = Cluster::namespace("git");
    let mut spec = small_spec(&json!({ "image": MYSQL_9_7 }));
    spec["backup"] = repository(&cluster, storage, secret_key);
    (spec["backup"]["autoRestore"], spec["backup"]["archive"]) = (json!(true), json!({ "interval": "20s" }));
    cluster.create(&spec);
    let grants = json!([{ "database": "app", "privileges": ["ALL"] }]);
    cluster.apply_resource("MysqlUser", "store", &json!({ "clusterName": "shop", "grants": grants }));
    cluster
}

#[test]
fn manifests_from_git_create_the_cluster_and_bring_it_back() {
    let storage = RUNTIME.block_on(Storage::start_at(NODE)).unwrap();
    storage.bucket("backups").unwrap();
    let cluster = apply_from_git(&storage, "wrong");
    cluster.case("a bucket that cannot be read does not count as empty");
    assert!(cluster.reason("RestoreFailed").contains("SignatureDoesNotMatch"));
    repository(&cluster, &storage, KEY);
    cluster.settle();
    assert_eq!(cluster.status()["restore"]["phase"], "Skipped");
    cluster.wait_for_user("store");
    let schema = "CREATE DATABASE IF NOT EXISTS app; CREATE TABLE app.orders (id INT PRIMARY KEY, price INT); \
        INSERT INTO app.orders VALUES (1, 10), (2, 20); CREATE EVENT app.daily ON SCHEDULE EVERY 1 DAY DO DO 1";
    cluster.sql(&cluster.primary(), schema);
    cluster.wait("the first backup", |it| holds(it, "BackedUp") && holds(it, "Archiving"));
    copies_a_table_back(&cluster);

    cluster.case("a stop waits for the archive");
    cluster.change(&json!({ "stopped": true }));
    cluster.wait("the last upload", |it| {
        text(&condition(it, "Archiving")["message"]).ends_with("has all its transactions")
    });
    cluster.change(&json!({ "stopped": false }));
    cluster.settle();
    cluster.wait("the same range", |it| {
        holds(it, "Archiving") && items(&it["status"]["backup"]["recoverable"]).len() == 1
    });

    cluster.case("the namespace is lost just after a commit");
    cluster.sql(&cluster.primary(), "INSERT INTO app.orders VALUES (3, 30)");
    cluster.kubectl(&["delete", "namespace", &cluster.namespace]);
    let cluster = apply_from_git(&storage, KEY);
    cluster.settle();
    let restore = cluster.status()["restore"].take();
    assert!(restore["phase"] == "Succeeded" && !text(&restore["message"]).contains("warning"), "{restore}");
    cluster.assert_everywhere("SELECT SUM(price) FROM app.orders", "60");
    assert_eq!(
        cluster.sql(&cluster.primary(), "SELECT CONCAT(STATUS, @@event_scheduler) FROM information_schema.EVENTS"),
        "ENABLEDON"
    );
    cluster.wait_for_user("store");
    assert_eq!(cluster.log_in(&cluster.secret("store")).unwrap(), "store@%");
}

/// Runs the commands of the manual.
fn copies_a_table_back(cluster: &Cluster) {
    cluster.case("undo an UPDATE, and test a restore");
    cluster.sql(&cluster.primary(), "UPDATE app.orders SET price = 0");
    let search = || plugin(cluster, &["find-changes", "shop", "app.orders", "--since=1h", "--limit=1"]);
    let found =
        until("the archived UPDATE", || search().and_then(|it| ensure(it.contains("2 updated"), &it).map(|()| it)));
    let (gtid, folder) = (found.split(' ').next().unwrap(), Folder::new().unwrap());
    let manual = fs::read_to_string(path("docs/restore.md")).unwrap();
    let commands = manual.split("```sh\n").nth(1).unwrap().split("```").next().unwrap();
    let kubectl = format!(
        "kubectl() {{ if [ $1 = baton ]; then {} kubectl --namespace {1} \"${{@:2}}\"; else command kubectl --namespace {1} \"$@\"; fi; }}",
        env!("CARGO_BIN_EXE_baton"),
        cluster.namespace
    );
    let output =
        run("bash", &["-euc", &format!("{kubectl}; cd {}; gtid={gtid}\n{commands}", folder.path().display())], "");
    assert!(output.contains("restored app_restored.orders with 2 rows"), "{output}");
    cluster.assert_everywhere("SELECT SUM(price) FROM app_restored.orders", "30");
    cluster.sql(&cluster.primary(), "DROP TABLE app.orders; RENAME TABLE app_restored.orders TO app.orders");
    let tested = plugin(cluster, &["test-restore", "shop", "--before-gtid", gtid]).unwrap();
    assert!(tested.contains("restore test Passed"), "{tested}");
    assert!(plugin(cluster, &["repository", "shop", "verify"]).unwrap().contains("all are intact"));
}
