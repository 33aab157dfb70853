//! Tests the rebuild of an old primary whose errant transactions were never confirmed to a client. The transactions are
//! exported, and the server is cloned from a replica and then becomes a replica. Also covers crashes of the leader and
//! of the server during the clone.

use std::{collections::BTreeMap, path::Path, time::Duration};

use baton::testing::{
    folder::Folder,
    kubelet::Kubelet,
    series::Series,
    servers::Account,
    storage::{KEY, KEY_ID, Storage},
    topology::{Options, Topology, eventually},
    wait::Wait,
};
use mysql_async::prelude::Queryable;
use serde_json::{Value, json};

use super::{
    fixture::{API_SERVER, Fixture, as_found},
    quarantine::{claim, entry, quarantined, replaced_and_back, restart_operator},
};

const TIMEOUT: Duration = Duration::from_secs(120);

/// Server options that make a clone take several seconds.
const SLOW: [&str; 4] = [
    "--skip-replica-start=ON",
    "--clone-max-data-bandwidth=8",
    "--clone-autotune-concurrency=OFF",
    "--clone-max-concurrency=1",
];

async fn servers(semi_sync_acks: Option<u32>, more: &[&str]) -> Topology {
    let more = more.iter().chain(&["--plugin-load-add=mysql_clone.so"]).map(|option| (*option).to_owned()).collect();
    let options = Options {
        durable: false,
        semi_sync_acks,
        more,
        heartbeat_ms: Some(500),
        connect_retry_s: Some(1),
        ..Options::new(Series::Mysql97, 2)
    };
    Topology::start(&options).await.unwrap()
}

fn spec(export: &Value) -> Value {
    json!({ "discovery": { "follow": false }, "failover": { "export": export, "rebuild": "Clone" } })
}

/// Kills the primary while a commit that no replica has received is waiting for a semi-sync ACK, and restarts it after
/// the failover. Returns its address.
async fn left_behind(fixture: &Fixture, topology: &mut Topology) -> String {
    let primary = &topology.servers[0];
    primary.query("CREATE TABLE app.t (id INT PRIMARY KEY) ENGINE = InnoDB").await.unwrap();
    primary.query("INSERT INTO app.t VALUES (1)").await.unwrap();
    for replica in &topology.servers[1..] {
        topology.caught_up(replica, primary).await.unwrap();
    }
    // A replica that was empty when first probed may have lost transactions for which it sent an ACK. Wait until the
    // operator has seen that the replicas have everything that the primary has.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let ready = async || {
        let conditions = fixture.cluster("shop").await.data["status"]["conditions"].clone();
        let all = conditions.as_array().cloned().unwrap_or_default();
        all.iter().any(|condition| condition["type"] == "FailoverReady" && condition["status"] == "True")
    };
    fixture.until("ready to fail over", ready).await;
    for replica in &topology.servers[1..] {
        replica.query("STOP REPLICA IO_THREAD").await.unwrap();
    }
    let mut writer = primary.connect(Account::Baton).await.unwrap();
    let commit = tokio::spawn(async move { writer.query_drop("INSERT INTO app.t VALUES (100)").await });
    let written = async || {
        let waits = "SELECT COUNT(*) FROM performance_schema.processlist WHERE STATE LIKE 'Waiting for semi-sync%'";
        Ok(topology.servers[0].value(waits).await? == "1")
    };
    let waiting = eventually("the commit waits for a semi-sync ACK", Duration::from_secs(120), written).await;
    topology.servers[0].crash().unwrap();
    for replica in &topology.servers[1..] {
        replica.query("START REPLICA IO_THREAD").await.unwrap();
    }
    waiting.unwrap();
    assert!(commit.await.unwrap().is_err(), "the write must not be confirmed to the client");
    let old = replaced_and_back(fixture, topology).await;
    let row = topology.servers[0].value("SELECT COUNT(*) FROM app.t WHERE id = 100").await.unwrap();
    assert_eq!(row, "1", "the row must survive the crash");
    old
}

async fn new_primary(fixture: &Fixture, topology: &Topology) -> usize {
    let primary = fixture.cluster("shop").await.data["status"]["primary"].as_str().unwrap().to_owned();
    topology.servers.iter().position(|server| server.addr().to_string() == primary).unwrap()
}

/// Restarts the old primary whenever it exits, like a process supervisor, until `done` returns true. Returns the
/// successive values of its `rebuild` status.
async fn supervised(
    fixture: &Fixture,
    topology: &mut Topology,
    old: &str,
    done: impl AsyncFn(&Fixture, &Topology) -> bool,
) -> Vec<Value> {
    let revisions = fixture.kubernetes.revisions("MysqlCluster", "shop").await.unwrap();
    let is_done = async || {
        let is_done = done(fixture, topology).await;
        if !is_done && topology.servers[0].has_ended() {
            topology.servers[0].restart().await.unwrap();
        }
        is_done
    };
    let waited = Wait::new("the rebuild", TIMEOUT).every(Duration::from_millis(50)).until(is_done).await;
    let rebuild =
        |cluster| quarantined(&serde_json::from_value(cluster).unwrap(), old).unwrap_or_default()["rebuild"].take();
    let mut seen: Vec<_> = revisions.values("").await.unwrap().into_iter().map(rebuild).collect();
    seen.dedup();
    waited.unwrap_or_else(|late| panic!("{late}: {seen:#?}\n{}", fixture.log_tail()));
    seen
}

/// Checks whether the old primary has left quarantine and replicates from the current primary.
async fn rejoined(fixture: &Fixture, topology: &Topology) -> bool {
    let cluster = fixture.cluster("shop").await;
    let old = topology.servers[0].addr().to_string();
    let primary = cluster.data["status"]["primary"].clone();
    let servers = cluster.data["status"]["servers"].as_array().cloned().unwrap_or_default();
    let found = servers.iter().find(|server| server["address"] == old.as_str());
    quarantined(&cluster, &old).is_none()
        && found.is_some_and(|server| server["source"] == primary && server["role"] == "Replica")
}

async fn converged(fixture: &Fixture, topology: &Topology) {
    let primary = new_primary(fixture, topology).await;
    topology.servers[primary].query("INSERT INTO app.t VALUES (3)").await.unwrap();
    for server in topology.servers.iter().filter(|server| server.addr() != topology.servers[primary].addr()) {
        topology.caught_up(server, &topology.servers[primary]).await.unwrap();
        assert_eq!(server.value("SELECT GROUP_CONCAT(id) FROM app.t").await.unwrap(), "1,2,3");
        assert_eq!(server.value("SELECT @@super_read_only + 2 * @@offline_mode").await.unwrap(), "1");
    }
}

/// Checks whether a clone is copying files to the old primary.
async fn copying(_: &Fixture, topology: &Topology) -> bool {
    let state = "SELECT STATE FROM performance_schema.clone_progress WHERE STAGE = 'FILE COPY'";
    topology.servers[0].value(state).await.is_ok_and(|state| state == "In Progress")
}

/// Counts how often a clone has discarded the old primary's data, according to its error log.
fn discarded(topology: &Topology) -> usize {
    let log = std::fs::read_to_string(topology.servers[0].log()).unwrap();
    log.matches("Clone removing all user data for provisioning: Started").count()
}

fn volume() -> Value {
    json!({ "volumeClaimName": "saved" })
}

async fn stage(name: &str, more: &[&str], export: &Value) -> (Topology, Fixture, Folder, Folder, Kubelet) {
    let topology = servers(Some(1), more).await;
    let fixture = Fixture::with(name, &["--job-image", "localhost/baton:test"]).await;
    claim(&fixture, "saved").await;
    let (volume, logs) = (Folder::new().unwrap(), Folder::new().unwrap());
    let claims = BTreeMap::from([("saved".to_owned(), volume.path().to_owned())]);
    let program = Path::new(env!("CARGO_BIN_EXE_baton"));
    let runner = Kubelet::start(fixture.kubernetes.client(), fixture.namespace(), program, claims, logs.path());
    fixture.healthy("shop", &topology, &spec(export)).await;
    (topology, fixture, volume, logs, runner)
}

#[tokio::test]
async fn old_primary_is_rebuilt_by_clone_and_becomes_a_replica() {
    let _shared = API_SERVER.read().await;
    let storage = Storage::start().await.unwrap();
    let bucket = storage.bucket("saved").unwrap();
    let endpoint = format!("https://127.0.0.1:{}", storage.port());
    let export = json!({ "s3": { "bucket": "saved", "endpoint": endpoint, "prefix": "mysql", "secretName": "storage" }, "unencrypted": true });
    let (mut topology, fixture, volume, _logs, _runner) = stage("rebuild", &["--skip-replica-start=ON"], &export).await;
    let keys = json!({ "access-key-id": KEY_ID, "secret-access-key": KEY, "ca.crt": storage.certificate().unwrap() });
    let secret = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "storage" }, "stringData": keys });
    fixture.kubernetes.apply("Secret", secret).await.unwrap();
    let old = left_behind(&fixture, &mut topology).await;
    let primary = new_primary(&fixture, &topology).await;
    topology.servers[primary].query("INSERT INTO app.t VALUES (2)").await.unwrap();
    let began = std::time::Instant::now();
    let seen = supervised(&fixture, &mut topology, &old, rejoined).await;
    println!("a replica again {} ms after its return", began.elapsed().as_millis());
    let running: Vec<_> = seen.iter().filter(|rebuild| rebuild["state"] == "Running").collect();
    assert!(!running.is_empty() && seen.iter().all(|rebuild| rebuild["state"] != "Failed"), "{seen:#?}");
    let donor = topology.servers[3 - primary].addr().to_string();
    assert!(
        running.iter().all(|rebuild| rebuild["donor"] == donor.as_str() && rebuild["began"] != Value::Null),
        "{seen:#?}"
    );
    converged(&fixture, &topology).await;
    assert_eq!(discarded(&topology), 1);
    let files = |folder: &Path| std::fs::read_dir(folder).unwrap().map(|file| file.unwrap().file_name()).collect();
    let (saved, volume): (Vec<_>, Vec<_>) = (files(&bucket.join("mysql")), files(volume.path()));
    assert!(saved.len() == 2 && volume.is_empty(), "a binary log and its manifest: {saved:?} {volume:?}");
    assert!(!fixture.log().contains("'baton'@"), "no statement with a password is logged");
}

#[tokio::test]
async fn next_leader_tracks_a_running_clone_without_restarting_it() {
    let _shared = API_SERVER.read().await;
    let (mut topology, mut fixture, _volume, _logs, _runner) = stage("rebuild-killed", &SLOW, &volume()).await;
    let old = left_behind(&fixture, &mut topology).await;
    let primary = new_primary(&fixture, &topology).await;
    topology.servers[primary].query("INSERT INTO app.t VALUES (2)").await.unwrap();
    supervised(&fixture, &mut topology, &old, copying).await;
    let secret = topology.servers[0]
        .value("SELECT COUNT(*) FROM performance_schema.processlist WHERE INFO LIKE '%IDENTIFIED BY ''baton''%'")
        .await
        .unwrap();
    assert_eq!(secret, "0", "the server shows no password");
    // The clone continues on the server without the operator.
    restart_operator(&mut fixture).await;
    let seen = supervised(&fixture, &mut topology, &old, rejoined).await;
    assert!(seen.iter().all(|rebuild| rebuild["state"] != "Failed"), "{seen:#?}");
    assert_eq!(discarded(&topology), 1, "the clone must not be repeated");
    converged(&fixture, &topology).await;
}

/// Kills the server during the clone, which leaves it empty and apparently free of errant transactions. The operator
/// must leave it alone until a user has rebuilt it manually.
#[tokio::test]
async fn interrupted_clone_requires_a_manual_rebuild() {
    let _shared = API_SERVER.read().await;
    let (mut topology, fixture, _volume, _logs, _runner) = stage("rebuild-broken", &SLOW, &volume()).await;
    let old = left_behind(&fixture, &mut topology).await;
    let primary = new_primary(&fixture, &topology).await;
    topology.servers[primary].query("INSERT INTO app.t VALUES (2)").await.unwrap();
    supervised(&fixture, &mut topology, &old, copying).await;
    topology.servers[0].crash().unwrap();
    let failed = async |fixture: &Fixture, _: &Topology| {
        let found = quarantined(&fixture.cluster("shop").await, &old);
        found.is_some_and(|found| found["rebuild"]["state"] == "Failed" && found["rebuild"]["began"] != Value::Null)
    };
    supervised(&fixture, &mut topology, &old, failed).await;
    assert_eq!(
        topology.servers[0].value("SELECT @@gtid_executed").await.unwrap(),
        "",
        "the interrupted clone discarded the data"
    );
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert!(failed(&fixture, &topology).await, "{}", fixture.log_tail());
    let channels = "SELECT COUNT(*) FROM performance_schema.replication_connection_configuration";
    assert_eq!(topology.servers[0].value(channels).await.unwrap(), "0", "the empty server must not become a replica");
    assert_eq!(discarded(&topology), 1);

    // Rebuild the server manually as the status instructs, with the other replica as the donor.
    let donor = topology.servers[3 - primary].addr().clone();
    let statements = [
        "SET GLOBAL offline_mode = ON; SET GLOBAL read_only = ON; SET GLOBAL super_read_only = OFF".to_owned(),
        format!("SET GLOBAL clone_valid_donor_list = '{donor}'; SET GLOBAL clone_max_data_bandwidth = 0"),
        format!("CLONE INSTANCE FROM 'baton'@'{}':{} IDENTIFIED BY 'baton'", donor.host(), donor.port()),
    ];
    let mut person = topology.servers[0].connect(Account::Baton).await.unwrap();
    for statement in &statements {
        // The last statement fails because the server shuts down after the clone.
        let _restarts = person.query_drop(statement).await;
    }
    supervised(&fixture, &mut topology, &old, rejoined).await;
    converged(&fixture, &topology).await;
}

/// During the clone, a server with a different UUID takes over the old primary's address.
#[tokio::test]
async fn different_server_at_the_same_address_is_not_rebuilt() {
    let _shared = API_SERVER.read().await;
    let (mut topology, fixture, _volume, _logs, _runner) = stage("rebuild-strange", &SLOW, &volume()).await;
    let old = left_behind(&fixture, &mut topology).await;
    supervised(&fixture, &mut topology, &old, copying).await;
    let folder = topology.servers[0].value("SELECT @@datadir").await.unwrap();
    topology.servers[0].crash().unwrap();
    std::fs::remove_file(Path::new(&folder).join("auto.cnf")).unwrap();
    let strange = async |fixture: &Fixture, _: &Topology| {
        let found = quarantined(&fixture.cluster("shop").await, &old).unwrap_or_default();
        let message = found["rebuild"]["message"].as_str().unwrap_or_default();
        found["rebuild"]["state"] == "Failed"
            && message == format!("the primary or a server with another server_uuid now responds at {old}")
    };
    supervised(&fixture, &mut topology, &old, strange).await;
    let its_own = "SET GLOBAL super_read_only = OFF; CREATE DATABASE other; SET GLOBAL super_read_only = ON";
    topology.servers[0].query(its_own).await.unwrap();
    tokio::time::sleep(Duration::from_secs(7)).await;
    assert!(strange(&fixture, &topology).await, "{}", fixture.log_tail());
    assert_eq!(topology.servers[0].value("SHOW DATABASES LIKE 'other'").await.unwrap(), "other");
    assert_eq!(topology.servers[0].value("SELECT @@super_read_only + 2 * @@offline_mode").await.unwrap(), "1");

    // Disabling rebuilds in the spec must clear the `rebuild` status.
    let never = json!({ "discovery": { "follow": false }, "failover": { "export": { "volumeClaimName": "saved" } } });
    fixture.kubernetes.apply_cluster("shop", &topology.addresses(), "accounts", &never).await.unwrap();
    let ended = async |fixture: &Fixture, _: &Topology| {
        quarantined(&fixture.cluster("shop").await, &old).unwrap_or_default()["rebuild"] == Value::Null
    };
    supervised(&fixture, &mut topology, &old, ended).await;
    assert_eq!(discarded(&topology), 1);
}

/// Without semi-sync, the old primary's errant transactions were confirmed to clients, so it must not be rebuilt
/// automatically.
#[tokio::test]
async fn server_with_possibly_confirmed_writes_is_not_rebuilt() {
    let _shared = API_SERVER.read().await;
    let mut topology = servers(None, &[]).await;
    let fixture = Fixture::with("rebuild-possible", &["--job-image", "localhost/baton:test"]).await;
    claim(&fixture, "saved").await;
    fixture.healthy("shop", &topology, &as_found(spec(&volume()))).await;
    let old = super::quarantine::left_behind(&fixture, &mut topology, 3).await;
    let found = entry(&fixture, &old, "the status shows why the rebuild waits", |found| {
        found["rebuild"]["message"] != Value::Null
    })
    .await;
    assert_eq!((&found["rebuild"]["state"], &found["rebuild"]["began"]), (&json!("Waiting"), &Value::Null), "{found}");
    let message = found["rebuild"]["message"].as_str().unwrap();
    let expected =
        format!("review and rebuild {old} manually, because its errant transactions may be confirmed writes");
    assert!(message.starts_with(&expected), "{found}");
    assert_eq!(topology.servers[0].value("SELECT COUNT(*) FROM app.t").await.unwrap(), "3");
    assert_eq!(discarded(&topology), 0);
}
