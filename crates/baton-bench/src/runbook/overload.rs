//! Counts the failovers that a Job completes in the overload mode of tests/faults/overload.rs: saturated cores, 1 to 3 s
//! for each write to the API server, and servers at `max_connections`.

use std::{fs, time::Duration};

use anyhow::Context;
use axum::{Json, Router, routing::post};
use baton_http::tls::{Certificates, Clients};
use baton_testing::{
    folder::Folder, kubernetes::Kubernetes, process::run, series::Series, servers::Account, statistics::Sample,
    topology::Options, writers::Config,
};
use futures::future::try_join_all;
use serde_json::{Value, json};
use tokio::{net::TcpListener, time::sleep};

use super::{
    Cluster, SETTLE,
    platform::{NODE, Platform},
    pods::{self, Hooks},
};
use crate::{
    failover::DEADLINE,
    overload::{saturate_cores, write_delay_ms},
    table::Table,
};

pub(super) const NAME: &str = "runbook-overload";
const MAX_CONNECTIONS: usize = 60;
/// Number of failovers.
const CLUSTERS: usize = 20;
/// Number of clusters that run at once.
const BATCH: usize = 4;
/// Time between two faults. A failover takes longer, so several overlap.
const INTERVAL: Duration = Duration::from_secs(4);

pub(super) async fn measure(kubernetes: &Kubernetes, platform: &Platform, table: &mut Table) -> anyhow::Result<()> {
    let (mut pauses, mut by_job) = (Vec::new(), 0.0);
    for _ in 0..CLUSTERS / BATCH {
        for (pause_ms, record) in Box::pin(fail_batch(kubernetes, platform)).await? {
            eprintln!("{NAME}: {pause_ms:.0} ms, {}", record["job"]);
            pauses.push(pause_ms);
            by_job += f64::from(pods::is_by_job(&record));
        }
    }
    table.add("Overload: failovers that the Job completed".to_owned(), "of 20", [("Baton", by_job)].into());
    let median = Sample::of(pauses).context("no failovers")?.median;
    table.add("Overload: primary killed, runbook".to_owned(), "ms", [("Baton", median)].into());
    Ok(())
}

/// Fails new clusters over, and returns the pause and the record of each.
async fn fail_batch(kubernetes: &Kubernetes, platform: &Platform) -> anyhow::Result<Vec<(f64, Value)>> {
    let more = vec![format!("--max-connections={MAX_CONNECTIONS}")];
    let options = Options { semi_sync_acks: Some(1), more, ..Options::new(Series::Mysql57, 2) };
    let (mut clusters, timeout) = (Vec::new(), Duration::from_secs(5));
    for _ in 0..BATCH {
        let config = |config| Config { writers: 1, rate: 2, connect_timeout: timeout, read_timeout: timeout, ..config };
        clusters.push(Cluster::start(&options, config).await?);
    }
    platform.list(&clusters).await?;
    pods::protect(kubernetes, platform, &clusters, Hooks::Runbook).await?;
    sleep(SETTLE).await;
    slow_down_writes().await?;
    let busy = saturate_cores()?;
    let pauses =
        try_join_all(clusters.iter_mut().zip(2..).map(|(cluster, turn)| fail(cluster, INTERVAL * turn))).await?;
    platform.await_job_rows(BATCH).await?;
    drop(busy);
    run("kubectl", &["delete", "validatingwebhookconfiguration", NAME])?;
    Ok(pauses.into_iter().zip(pods::finish(kubernetes, &clusters).await?).collect())
}

/// After `delay`, uses up the servers' connections and kills the primary. Returns the milliseconds to the first write.
async fn fail(cluster: &mut Cluster, delay: Duration) -> anyhow::Result<f64> {
    sleep(delay).await;
    let mut idle = Vec::new();
    for server in &cluster.topology.servers {
        for _ in 0..MAX_CONNECTIONS {
            idle.extend(server.connect(Account::App).await);
        }
    }
    let fault_us = cluster.writers.now_us();
    cluster.kill_primary()?;
    let pause_ms = cluster.first_write_ms(fault_us).await;
    drop(idle);
    pause_ms
}

/// Registers an admission webhook that delays each write of the operator and its Jobs.
async fn slow_down_writes() -> anyhow::Result<()> {
    let (folder, identity) = (Folder::new()?, rcgen::generate_simple_self_signed([NODE.to_owned()])?);
    fs::write(folder.path().join("tls.crt"), identity.cert.pem())?;
    fs::write(folder.path().join("tls.key"), identity.signing_key.serialize_pem())?;
    let acceptor = Certificates::new(folder.path().to_owned(), Clients::Anonymous, DEADLINE)
        .acceptor()
        .context("no certificate")?;
    let listener = TcpListener::bind((NODE, 0)).await?;
    let own = format!("request.userInfo.username.startsWith('system:serviceaccount:{}:')", crate::NAME);
    let webhook = json!({
        "name": "slow.bench.example", "admissionReviewVersions": ["v1"], "sideEffects": "None",
        "clientConfig": {"url": format!("https://{}/", listener.local_addr()?),
            "caBundle": data_encoding::BASE64.encode(identity.cert.pem().as_bytes())},
        "rules": [{"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], "resources": ["*/*"]}],
        "matchConditions": [{"name": "own", "expression": own}],
    });
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let Ok(stream) = acceptor.accept(stream).await else { continue };
            tokio::spawn(baton_http::serve_connection(
                stream,
                Router::new().route("/", post(admit)),
                DEADLINE,
                sleep(DEADLINE),
            ));
        }
    });
    let configuration = json!({"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": NAME}, "webhooks": [webhook]});
    let file = folder.path().join("webhook.json");
    fs::write(&file, configuration.to_string())?;
    run("kubectl", &["apply", "--filename", &file.to_string_lossy()])?;
    Ok(())
}

async fn admit(Json(review): Json<Value>) -> Json<Value> {
    sleep(Duration::from_millis(write_delay_ms())).await;
    Json(json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview",
        "response": {"uid": review["request"]["uid"], "allowed": true}}))
}
