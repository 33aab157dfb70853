//! Tests an old primary that returns with errant transactions. It must be fenced and evaluated, a Job must export the
//! transactions, and the status must give instructions.

use std::{collections::BTreeMap, path::Path};

use baton::{
    backup::export::Manifest,
    testing::{
        folder::Folder,
        kubelet::Kubelet,
        process::run,
        series::Series,
        topology::{Options, Topology},
    },
};
use serde_json::{Value, json};

use super::fixture::{API_SERVER, Fixture, as_found, servers};

pub fn quarantined(cluster: &kube::core::DynamicObject, server: &str) -> Option<Value> {
    let all = cluster.data.pointer("/status/quarantined")?.as_array()?;
    all.iter().find(|one| one["address"] == server).cloned()
}

/// Waits until the entry for `server` in `status.quarantined` satisfies `is`, and returns it.
pub async fn entry(fixture: &Fixture, server: &str, what: &str, is: impl Fn(&Value) -> bool) -> Value {
    fixture
        .until(what, async || {
            let found = quarantined(&fixture.cluster("shop").await, server);
            found.is_some_and(|found| is(&found))
        })
        .await;
    quarantined(&fixture.cluster("shop").await, server).unwrap()
}

pub async fn claim(fixture: &Fixture, name: &str) {
    let spec = json!({ "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } });
    let claim =
        json!({ "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": { "name": name }, "spec": spec });
    fixture.kubernetes.apply("PersistentVolumeClaim", claim).await.unwrap();
}

/// Kills the primary with `rows` transactions that its replicas never received, and restarts it after the failover.
/// Returns its address.
pub async fn left_behind(fixture: &Fixture, topology: &mut Topology, rows: u32) -> String {
    let series = topology.servers[0].series();
    topology.servers[0].query("CREATE TABLE app.t (id INT PRIMARY KEY) ENGINE = InnoDB").await.unwrap();
    for index in [1, 2] {
        topology.caught_up(&topology.servers[index], &topology.servers[0]).await.unwrap();
        topology.servers[index].query(&series.words("STOP REPLICA IO_THREAD")).await.unwrap();
    }
    for id in 0..rows {
        topology.servers[0].query(&format!("INSERT INTO app.t VALUES ({id})")).await.unwrap();
    }
    topology.servers[0].crash().unwrap();
    for index in [1, 2] {
        topology.servers[index].query(&series.words("START REPLICA IO_THREAD")).await.unwrap();
    }
    replaced_and_back(fixture, topology).await
}

/// Waits until the first server has been failed over, then restarts it and returns its address.
pub async fn replaced_and_back(fixture: &Fixture, topology: &mut Topology) -> String {
    let old = topology.servers[0].addr().to_string();
    fixture
        .until("failed over", async || {
            let status = fixture.cluster("shop").await.data["status"].clone();
            status["primary"].as_str().is_some_and(|primary| primary != old)
                && status["lastFailover"]["phase"] == "Succeeded"
        })
        .await;
    topology.servers[0].restart().await.unwrap();
    old
}

/// Kills and restarts the operator, and checks that it stays up.
pub async fn restart_operator(fixture: &mut Fixture) {
    fixture.restart();
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    assert!(fixture.operator.is_running(), "the operator failed to start: {}", fixture.log());
}

async fn saved(series: Series, name: &str) {
    let _shared = API_SERVER.read().await;
    let options =
        Options { durable: false, heartbeat_ms: Some(500), connect_retry_s: Some(1), ..Options::new(series, 2) };
    let mut topology = Topology::start(&options).await.unwrap();
    let mut fixture = Fixture::with(name, &["--job-image", "localhost/baton:test"]).await;
    claim(&fixture, "saved").await;
    let (volume, logs) = (Folder::new().unwrap(), Folder::new().unwrap());
    let program = Path::new(env!("CARGO_BIN_EXE_baton"));
    let cluster_spec =
        json!({ "discovery": { "follow": false }, "failover": { "export": { "volumeClaimName": "saved" } } });
    fixture.healthy("shop", &topology, &as_found(cluster_spec)).await;
    let old = left_behind(&fixture, &mut topology, 7).await;

    // Nothing runs Jobs yet. The server must still be fenced and evaluated, and exactly one export Job must be created.
    let found =
        entry(&fixture, &old, "the status shows the quarantine", |found| found["export"]["state"] != Value::Null).await;
    assert_eq!(found["extra"]["count"], 7, "{found}");
    assert_eq!(found["acknowledged"], "Possible", "commits did not wait for a semi-sync ACK: {found}");
    assert_eq!(found["record"], "shop-epoch-1", "{found}");
    let instructions = found["instructions"].to_string();
    assert!(
        instructions.contains("Export the errant transactions: ") && instructions.contains("Rebuild "),
        "{instructions}"
    );
    let problems = fixture.cluster("shop").await.data["status"]["servers"].to_string();
    assert!(problems.contains("quarantined: 7 errant transactions"), "{problems}");

    // Kill the leader. The next leader must not create a second Job.
    restart_operator(&mut fixture).await;
    let claims = BTreeMap::from([("saved".to_owned(), volume.path().to_owned())]);
    let runner = Kubelet::start(fixture.kubernetes.client(), fixture.namespace(), program, claims, logs.path());
    let found = entry(&fixture, &old, "the export succeeds", |found| found["export"]["state"] == "Succeeded").await;
    let jobs = fixture.kubernetes.list("Job").await.unwrap();
    let exports = |job: &kube::core::DynamicObject| {
        job.metadata.name.as_ref().is_some_and(|name| name.starts_with("baton-export-"))
    };
    let jobs: Vec<_> = jobs.into_iter().filter(exports).collect();
    assert_eq!(jobs.len(), 1, "{jobs:?}");
    assert!(jobs[0].data.to_string().contains("secretKeyRef"));
    let job = found["export"]["job"].as_str().unwrap();
    assert_eq!(jobs[0].metadata.name.as_deref(), Some(job));

    // The volume must contain exactly the old primary's errant transactions.
    let place = found["export"]["place"].as_str().unwrap().strip_prefix("saved/").unwrap().to_owned();
    let file = volume.path().join(&place);
    let manifest = std::fs::read(file.with_extension("json")).unwrap();
    let manifest: Manifest = serde_json::from_slice(&manifest).unwrap();
    assert_eq!((manifest.count, manifest.record.as_str(), manifest.file), (7, "shop-epoch-1", place));
    let reader = series.binlog_reader().unwrap();
    let args = ["--base64-output=DECODE-ROWS", "--verbose", &file.to_string_lossy()];
    let text = run(&reader.to_string_lossy(), &args).unwrap();
    assert_eq!(text.matches("### INSERT INTO `app`.`t`").count(), 7, "{text}");
    assert!(
        found["instructions"]
            .to_string()
            .contains(&format!("The errant transactions were exported to saved/{}", manifest_name(&file)))
    );

    // Delete the Job, as its TTL would. The export is recorded in the status, so it must not run again.
    drop(runner);
    fixture.kubernetes.delete("Job", job).await.unwrap();
    restart_operator(&mut fixture).await;
    fixture.until("leading again", async || fixture.metric("baton_leader ") > 0.5).await;
    tokio::time::sleep(std::time::Duration::from_secs(5)).await;
    let left: Vec<_> = fixture.kubernetes.list("Job").await.unwrap().into_iter().filter(exports).collect();
    assert!(left.iter().all(|job| job.metadata.deletion_timestamp.is_some()), "{left:?}");
    let found = quarantined(&fixture.cluster("shop").await, &old).unwrap();
    assert_eq!(found["export"]["state"], "Succeeded");

    // An idle cluster with a quarantined server causes no API server writes.
    fixture.idle(std::time::Duration::from_secs(10)).await;
}

fn manifest_name(file: &Path) -> String {
    file.file_name().unwrap().to_string_lossy().into_owned()
}

#[tokio::test]
async fn errant_transactions_of_old_primary_are_exported_once() {
    saved(Series::Mysql97, "export").await;
}

#[tokio::test]
async fn errant_transactions_of_old_mariadb_primary_are_exported_once() {
    saved(Series::MariaDb1011, "export-mariadb").await;
}

/// Without an export destination, the errant transactions are still reported, but no Job is created.
#[tokio::test]
async fn status_gives_manual_export_instructions_without_a_volume() {
    let _shared = API_SERVER.read().await;
    let mut topology = servers(2, &[]).await;
    let fixture = Fixture::new("no-export").await;
    fixture.healthy("shop", &topology, &as_found(json!({ "discovery": { "follow": false } }))).await;
    let old = left_behind(&fixture, &mut topology, 3).await;
    let found = entry(&fixture, &old, "the status shows the quarantine", |found| found["extra"]["count"] == 3).await;
    assert_eq!(found["export"], Value::Null);
    assert!(found["instructions"].to_string().contains("Export the errant transactions: mysqlbinlog"), "{found}");
    assert!(fixture.kubernetes.list("Job").await.unwrap().is_empty());
    // Events are written independently of the status, so wait for this one.
    let evaluated = async || {
        let events = fixture.kubernetes.list("Event").await.unwrap();
        let mut evaluated = events.iter().map(|event| &event.data).filter(|event| event["action"] == "Judge");
        let note = "3 errant transactions that clients may have seen commit";
        evaluated.any(|event| event["reason"] == "Quarantined" && event["note"].to_string().contains(note))
    };
    fixture.until("a Quarantined Event", evaluated).await;
    // The old primary must be read-only.
    assert_eq!(topology.servers[0].value("SELECT @@global.super_read_only").await.unwrap(), "1");
}
