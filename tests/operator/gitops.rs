//! Manages two MysqlClusters as Argo CD and Flux do: with server-side apply, followed by updates and deletion.
//! Failovers in between must not cause drift that such a tool would revert.

use std::{
    fs,
    path::PathBuf,
    process::{Command, Output},
};

use baton::testing::{
    argocd::ArgoCd,
    folder::Folder,
    process::run,
    series::Series,
    topology::{Options, Place, Topology},
};
use serde_json::json;

use super::fixture::{API_SERVER, Fixture, request};

/// Starts a primary and a replica on non-loopback addresses, to which a Service can point.
async fn servers() -> Topology {
    let options = Options {
        durable: false,
        place: Place::Network,
        heartbeat_ms: Some(500),
        connect_retry_s: Some(1),
        ..Options::new(Series::Mysql97, 1)
    };
    Topology::start(&options).await.unwrap()
}

/// Returns a MysqlCluster manifest as a user would write it, with default values omitted.
fn written(name: &str, topology: &Topology, keep_records: u32) -> String {
    let servers = topology.addresses().into_iter().map(|addr| {
        assert_eq!(addr.port(), 3306);
        json!({ "host": addr.host() })
    });
    let object = json!({
        "apiVersion": "mysql.baton.dev/v1alpha1",
        "kind": "MysqlCluster",
        "metadata": { "name": name, "labels": { "team": "databases" } },
        "spec": {
            "servers": servers.collect::<Vec<_>>(),
            "credentials": { "secretName": "accounts" },
            "discovery": { "follow": false },
            "failover": { "keepRecords": keep_records },
            "routing": { "primaryService": format!("{name}-primary") },
        },
    });
    object.to_string()
}

/// A manifest in a repository and the field manager name of the tool that applies it.
struct Tracked {
    name: &'static str,
    tool: &'static str,
    file: PathBuf,
}

impl Tracked {
    /// Writes the cluster's manifest to the file.
    fn write(&self, topology: &Topology, keep_records: u32) {
        fs::write(&self.file, written(self.name, topology, keep_records)).unwrap();
    }

    /// Runs a server-side kubectl command on the file under the tool's field manager. Conflicts are not forced, so they
    /// cause an error.
    fn kubectl(&self, fixture: &Fixture, verb: &str) -> Output {
        let tool = format!("--field-manager={}", self.tool);
        let words = ["--namespace", fixture.namespace(), verb, "--server-side", &tool, "--filename"];
        Command::new("kubectl").args(words).arg(&self.file).output().unwrap()
    }

    fn apply(&self, fixture: &Fixture) {
        let output = self.kubectl(fixture, "apply");
        assert!(output.status.success(), "{output:?}");
    }

    /// Waits until there is no drift. This normally succeeds at once, but a status update between the two reads of
    /// `kubectl diff` shows up as a difference.
    async fn is_as_written(&self, fixture: &Fixture) {
        fixture.until("no drift from the manifest", async || self.drift(fixture).is_empty()).await;
    }

    /// Returns the changes that the tool would apply now.
    fn drift(&self, fixture: &Fixture) -> String {
        let output = self.kubectl(fixture, "diff");
        assert!(matches!(output.status.code(), Some(0 | 1)), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }
}

/// Forces a failover of `cluster` and waits until the cluster is replicating again.
async fn fail_over(fixture: &Fixture, cluster: &str, record: &str) {
    fixture.kubernetes.apply("MysqlFailover", request(record, cluster, None)).await.unwrap();
    let done = fixture.record(record, "Succeeded", |status| status["phase"] == "Succeeded").await;
    let shown = async || fixture.cluster(cluster).await.data["status"]["primary"] == done["newPrimary"];
    fixture.until("the status shows the new primary", shown).await;
    fixture.condition(cluster, "Replicating", "True", "Replicating").await;
}

fn has_service(fixture: &Fixture, cluster: &str) -> bool {
    let name = format!("{cluster}-primary");
    let words = ["--namespace", fixture.namespace(), "get", "service", &name, "--ignore-not-found", "--output=name"];
    !run("kubectl", &words).unwrap().is_empty()
}

/// Deletes a MysqlCluster as its tool would. Checks that its Service is deleted too and that its primary stays
/// writable.
async fn remove(fixture: &Fixture, cluster: &Tracked, topology: &Topology) {
    let file = cluster.file.to_string_lossy();
    run("kubectl", &["--namespace", fixture.namespace(), "delete", "--filename", &file, "--timeout=20s"]).unwrap();
    fixture.until("without the Service of the removed cluster", async || !has_service(fixture, cluster.name)).await;
    let mut writable = 0;
    for server in &topology.servers {
        writable += u32::from(server.value("SELECT @@global.super_read_only").await.unwrap() == "0");
    }
    assert_eq!(writable, 1, "the primary of {} must stay writable", cluster.name);
}

#[tokio::test]
async fn failovers_cause_no_gitops_drift() {
    let _shared = API_SERVER.read().await;
    let topologies = [servers().await, servers().await];
    let fixture = Fixture::new("gitops").await;
    let folder = Folder::new().unwrap();
    let tracked = [("shop", "argocd-controller"), ("garden", "kustomize-controller")].map(|(name, tool)| Tracked {
        name,
        tool,
        file: folder.path().join(format!("{name}.json")),
    });

    for (cluster, topology) in tracked.iter().zip(&topologies) {
        cluster.write(topology, 20);
        cluster.apply(&fixture);
        fixture.condition(cluster.name, "FailoverReady", "True", "Ready").await;
    }
    for cluster in &tracked {
        fail_over(&fixture, cluster.name, &format!("{}-first", cluster.name)).await;
        cluster.is_as_written(&fixture).await;
    }

    // Change both manifests. One cluster fails over before the tool applies the change, and the other afterwards.
    for (cluster, topology) in tracked.iter().zip(&topologies) {
        cluster.write(topology, 7);
        let drift = cluster.drift(&fixture);
        assert!(drift.contains("keepRecords: 7"), "the diff must show the changed manifest: {drift}");
    }
    fail_over(&fixture, "shop", "shop-second").await;
    for cluster in &tracked {
        cluster.apply(&fixture);
    }
    fail_over(&fixture, "garden", "garden-second").await;
    for cluster in &tracked {
        cluster.is_as_written(&fixture).await;
        assert_eq!(fixture.cluster(cluster.name).await.data["spec"]["failover"]["keepRecords"], 7);
    }

    // Deleting one cluster must not affect the other.
    remove(&fixture, &tracked[1], &topologies[1]).await;
    assert!(has_service(&fixture, "shop"));
    fail_over(&fixture, "shop", "shop-third").await;
    tracked[0].is_as_written(&fixture).await;
    remove(&fixture, &tracked[0], &topologies[0]).await;
}

#[tokio::test]
async fn argo_cd_stays_synced_across_failovers() {
    let _shared = API_SERVER.read().await;
    let fixture = Fixture::new("argocd").await;
    let argo = ArgoCd::start(fixture.namespace()).unwrap().expect("Argo CD needs micromamba");
    let topology = servers().await;
    let finds = async |wanted: &str| {
        let is = async || {
            argo.refresh().unwrap();
            argo.state().unwrap() == wanted
        };
        fixture.until(&format!("{wanted} by Argo CD"), is).await;
    };
    argo.commit("shop.yaml", &written("shop", &topology, 20)).unwrap();
    finds("Synced Healthy 1").await;
    fail_over(&fixture, "shop", "shop-first").await;
    finds("Synced Healthy 1").await;
    argo.commit("shop.yaml", &written("shop", &topology, 7)).unwrap();
    finds("Synced Healthy 2").await;
    assert_eq!(fixture.cluster("shop").await.data["spec"]["failover"]["keepRecords"], 7);
    fail_over(&fixture, "shop", "shop-second").await;
    finds("Synced Healthy 2").await;
}
