//! Tests the operator from an administrator's point of view: metrics, log level, Events, an idle cluster, shutdown and
//! an API server outage.

use std::time::Duration;

use baton::testing::process::{Signal, run};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::fixture::{API_SERVER, Fixture, curl, request, root, servers};

#[tokio::test]
async fn metrics_logs_and_events_work_and_idle_cluster_causes_no_writes() {
    let _shared = API_SERVER.read().await;
    let mut topology = servers(1, &[]).await;
    let mut fixture = Fixture::new("operated").await;
    fixture.healthy("shop", &topology, &json!({ "discovery": { "follow": false } })).await;
    for line in [
        "baton_leader ",
        "baton_probe_duration_seconds_count",
        "baton_cluster_servers",
        "baton_cluster_condition",
        "baton_lease_renewal_seconds_count{outcome=\"applied\"}",
        "baton_lease_renewed_timestamp_seconds",
        "baton_api_write_seconds_count{kind=\"MysqlCluster\",outcome=\"applied\"}",
    ] {
        assert!(fixture.metric(line) > 0.0, "{line}");
    }
    for path in ["healthz", "readyz"] {
        let url = format!("http://{}/{path}", fixture.health);
        assert_eq!(curl(&["-sf", &url]).as_deref(), Some("ok\n"));
    }

    // An idle cluster causes no API server writes except Lease renewals.
    let leases = "baton_lease_renewal_seconds_count";
    let before = fixture.metric(leases);
    fixture.idle(Duration::from_secs(15)).await;
    // The Lease is renewed every 2 s.
    assert!(fixture.metric(leases) > before + 6.0);

    // The log level can be changed at runtime, but only on the admin port.
    let level = format!("http://{}/log-level", fixture.admin);
    assert!(!fixture.log().contains("\"TRACE\""));
    assert_eq!(
        curl(&["-s", "-X", "PUT", "-d", "trace", &level]).as_deref(),
        Some("warn,kube_client::client::builder=off,baton=trace\n")
    );
    assert_eq!(
        curl(&["-s", "-X", "PUT", "-d", "baton=loud", "-o", "/dev/null", "-w", "%{http_code}", &level]).as_deref(),
        Some("400")
    );
    assert_eq!(curl(&["-s", &level]).as_deref(), Some("kube_client::client::builder=off,baton=trace,warn\n"));
    for header in ["Host: elsewhere.example", "Origin: http://elsewhere.example"] {
        let put = ["-s", "-X", "PUT", "-d", "info", "-H", header, "-o", "/dev/null", "-w", "%{http_code}", &level];
        assert_eq!(curl(&put).as_deref(), Some("403"), "{header}");
    }
    for address in [&fixture.health, &fixture.metrics] {
        let url = format!("http://{address}/log-level");
        assert_eq!(curl(&["-s", "-o", "/dev/null", "-w", "%{http_code}", &url]).as_deref(), Some("404"));
    }
    fixture.until("trace lines", async || fixture.log().contains("\"TRACE\"")).await;
    assert!(curl(&["-s", "-X", "PUT", "-d", "info", &level]).is_some());

    // A server failure emits an Event.
    let has_event = async |reason: &str| {
        let events = fixture.kubernetes.list("Event").await.unwrap();
        events.iter().any(|event| event.data["reason"] == reason && event.data["regarding"]["kind"] == "MysqlCluster")
    };
    topology.servers[1].crash().unwrap();
    fixture.until("an Event for the dead replica", async || has_event("PrimarySingleReplicaDead").await).await;
    assert!(fixture.metric("baton_analysis{") > 0.0 && fixture.metric("baton_probe_failures_total") > 0.0);
    topology.servers[1].restart().await.unwrap();
    fixture.condition("shop", "Replicating", "True", "Replicating").await;

    // A failover emits Events for both the MysqlCluster and the MysqlFailover.
    fixture.kubernetes.apply("MysqlFailover", request("drill", "shop", None)).await.unwrap();
    fixture.record("drill", "Succeeded", |status| status["phase"] == "Succeeded").await;
    fixture.until("an Event for the failover", async || has_event("FailoverSucceeded").await).await;
    let events = fixture.kubernetes.list("Event").await.unwrap();
    assert!(events.iter().any(|event| event.data["regarding"]["name"] == "drill"), "{events:?}");
    for line in ["baton_recovery_phase_seconds_count", "baton_recovery_step_seconds_count", "baton_recoveries_total"] {
        assert!(fixture.metric(line) > 0.0, "{line}");
    }
    assert!((fixture.metric("baton_cluster_epoch") - 1.0).abs() < 0.1);

    // Deleting a cluster removes its metric series, and a graceful shutdown releases the Lease.
    fixture.kubernetes.delete("MysqlCluster", "shop").await.unwrap();
    fixture.until("the cluster's metrics are removed", async || fixture.metric("baton_cluster_servers") < 0.5).await;
    fixture.operator.signal(Signal::Terminate).unwrap();
    assert_eq!(fixture.operator.ended(Duration::from_secs(120)).await, Some(0), "{}", fixture.log());
    let leases = fixture.kubernetes.list("Lease").await.unwrap();
    let holder = leases[0].data.pointer("/spec/holderIdentity").and_then(Value::as_str).unwrap_or_default();
    assert_eq!(holder, "", "a graceful shutdown must release the Lease");
}

/// There is no standby in this test, so the same process acquires the Lease again under a new holder identity.
#[tokio::test]
async fn leader_releases_lease_on_yield_request_and_rejoins_election() {
    let _shared = API_SERVER.read().await;
    let mut fixture = Fixture::unsupervised("unwanted", &[]).await;
    let holder = async || {
        let leases = fixture.kubernetes.list("Lease").await.unwrap();
        let holder = leases.first().and_then(|lease| lease.data.pointer("/spec/holderIdentity")?.as_str());
        holder.unwrap_or_default().to_owned()
    };
    fixture.until("leading", async || !holder().await.is_empty()).await;
    let first = holder().await;
    let response = curl(&["-sf", &format!("http://{}/api/raft-yield-hint/another", fixture.api)]);
    assert!(response.as_ref().is_some_and(|response| response.contains("\"Details\":\"another\"")), "{response:?}");
    fixture.until("leading again", async || !["", &*first].contains(&&*holder().await)).await;
    let state = format!("http://{}/api/raft-state", fixture.api);
    fixture
        .until("the API reports leadership again", async || curl(&["-sf", &state]).as_deref() == Some("\"Leader\""))
        .await;
    assert!(fixture.operator.is_running());
}

/// Guard that freezes the API server and resumes it when dropped.
struct Frozen;

impl Frozen {
    fn now() -> Self {
        apiserver("pause");
        Self
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        apiserver("resume");
    }
}

fn apiserver(what: &str) {
    let script = root().join("dev/kubernetes/apiserver.sh");
    run(&script.to_string_lossy(), &[what]).unwrap();
}

#[tokio::test]
async fn without_the_api_server_primary_stays_writable_and_operator_recovers() {
    let _alone = API_SERVER.write().await;
    let topology = servers(1, &[]).await;
    let mut fixture = Fixture::unsupervised("frozen", &["--lease-tier", "Standard"]).await;
    fixture.healthy("shop", &topology, &json!({ "discovery": { "follow": false } })).await;
    let writable = "SELECT NOT @@global.super_read_only AND NOT @@global.read_only AND NOT @@global.offline_mode";
    let frozen = Frozen::now();
    fixture.until("no longer leading", async || fixture.metric("baton_leader ") < 0.5).await;
    for _ in 0..15 {
        sleep(Duration::from_secs(1)).await;
        assert_eq!(topology.servers[0].value(writable).await.unwrap(), "1");
        assert!(fixture.operator.is_running(), "the operator must stay a standby: {}", fixture.log_tail());
    }
    drop(frozen);
    fixture.until("leading again", async || fixture.metric("baton_leader ") > 0.5).await;

    let holder = json!({ "spec": { "holderIdentity": "other", "leaseDurationSeconds": 6 } }).to_string();
    run("kubectl", &["-n", fixture.namespace(), "patch", "lease", "baton", "--type", "merge", "-p", &holder]).unwrap();
    let standby = async || !fixture.logged("lost leadership; continuing as a standby", "reason").is_empty();
    fixture.until("a standby", standby).await;
    fixture.until("leading after the other holder", async || fixture.metric("baton_leader ") > 0.5).await;

    let frozen = Frozen::now();
    // A second SIGTERM must end the process without waiting for the unreachable API server.
    fixture.operator.signal(Signal::Terminate).unwrap();
    sleep(Duration::from_millis(100)).await;
    if fixture.operator.is_running() {
        fixture.operator.signal(Signal::Terminate).unwrap();
        // The graceful shutdown may have finished just before the second signal.
        assert!(matches!(fixture.operator.ended(Duration::from_secs(5)).await, Some(0 | 143)));
    }
    fixture.restart();
    drop(frozen);
    fixture.until("leading again", async || fixture.metric("baton_leader ") > 0.5).await;
    fixture.condition("shop", "FailoverReady", "True", "Ready").await;
    assert!(fixture.kubernetes.list("MysqlFailover").await.unwrap().is_empty(), "there must be no failover");
    fixture.kubernetes.apply("MysqlFailover", request("drill", "shop", None)).await.unwrap();
    fixture.record("drill", "Succeeded", |status| status["phase"] == "Succeeded").await;
}
