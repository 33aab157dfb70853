//! Delays and counts the requests that the operator and its Jobs send to the API server.

use std::{env, fs, ops::Range, time::Duration};

use anyhow::Context;
use axum::{Json, Router, routing::post};
use baton_http::tls::{Certificates, Clients};
use baton_testing::{folder::Folder, process::run};
use jiff::Timestamp;
use serde_json::{Value, json};
use tokio::{net::TcpListener, time::sleep};

use super::platform::NODE;
use crate::failover::DEADLINE;

const WEBHOOK: &str = "slow-writes";

/// Returns the number of requests that arrived during `period`.
pub(super) fn requests(period: &Range<Timestamp>) -> anyhow::Result<f64> {
    let log = fs::read_to_string(env::var("BATON_AUDIT_LOG").context("BATON_AUDIT_LOG is not set")?)?;
    let arrived =
        |line: &str| serde_json::from_str::<Value>(line).ok()?["requestReceivedTimestamp"].as_str()?.parse().ok();
    Ok(log.lines().filter_map(arrived).map(|at| f64::from(period.contains::<Timestamp>(&at))).sum())
}

pub(super) fn end_delays() -> anyhow::Result<()> {
    Ok(run("kubectl", &["delete", "--ignore-not-found", "validatingwebhookconfiguration", WEBHOOK]).map(drop)?)
}

/// Registers an admission webhook that delays each write of the operator and its Jobs by `delay_ms`.
pub(super) async fn slow_down_writes(delay_ms: fn() -> u64) -> anyhow::Result<()> {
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
                Router::new().route("/", post(move |review| admit(review, delay_ms()))),
                DEADLINE,
                sleep(DEADLINE),
            ));
        }
    });
    let configuration = json!({"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": WEBHOOK}, "webhooks": [webhook]});
    let file = folder.path().join("webhook.json");
    fs::write(&file, configuration.to_string())?;
    run("kubectl", &["apply", "--filename", &file.to_string_lossy()])?;
    Ok(())
}

async fn admit(Json(review): Json<Value>, delay_ms: u64) -> Json<Value> {
    sleep(Duration::from_millis(delay_ms)).await;
    Json(json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview",
        "response": {"uid": review["request"]["uid"], "allowed": true}}))
}
