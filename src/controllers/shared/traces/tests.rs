//! Tests of trace delivery to a local HTTP collector that hangs, is overloaded, rejects requests or is down.

use std::{collections::VecDeque, sync::Mutex};

use axum::{
    Router,
    body::Bytes,
    extract::State,
    http::{HeaderMap, StatusCode},
    routing::post,
};
use baton_client::records::translate::{cause_of, status_of};
use serde_json::json;

use super::*;
use crate::{
    core::failover::recovery::Phase,
    testing::record,
    v1alpha1::{MysqlFailoverSpec, mysql_failover::LostRole},
};

/// Fake collector that records the requests it receives.
#[derive(Clone, Default)]
struct Collector {
    /// Status codes of the next responses. `None` makes the request hang. When the list is empty, the collector returns
    /// 200.
    responses: Arc<Mutex<VecDeque<Option<StatusCode>>>>,
    received: Arc<Mutex<Vec<(HeaderMap, Value)>>>,
}

impl Collector {
    async fn start(responses: &[Option<StatusCode>]) -> (Self, Settings) {
        async fn receive(State(this): State<Collector>, headers: HeaderMap, body: Bytes) -> StatusCode {
            this.received.lock().unwrap().push((headers, serde_json::from_slice(&body).unwrap()));
            let response = this.responses.lock().unwrap().pop_front();
            match response.unwrap_or(Some(StatusCode::OK)) {
                Some(status) => status,
                None => std::future::pending().await,
            }
        }
        let collector = Self { responses: Arc::new(Mutex::new(responses.to_vec().into())), ..Self::default() };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let settings = settings(&listener.local_addr().unwrap().to_string());
        let router = Router::new().route("/v1/traces", post(receive)).with_state(collector.clone());
        tokio::spawn(async move { axum::serve(listener, router).await });
        (collector, settings)
    }
}

fn settings(address: &str) -> Settings {
    Settings {
        url: format!("http://{address}/v1/traces"),
        headers: [("x-scope".to_owned(), "databases".into())].into(),
        resource: json!({ "service.name": "baton" }),
        timeout: Duration::from_secs(1),
    }
}

fn record() -> MysqlFailover {
    let mut recovery = record::recovery(5, "baton-0", &"db-1:3306".parse().unwrap());
    (recovery.phase, recovery.message) = (Phase::Failed, "it says $(nothing)".to_owned());
    let spec = MysqlFailoverSpec {
        cluster_name: "shop".to_owned(),
        cause: cause_of(&recovery.cause),
        role: LostRole::Primary,
        candidate: None,
        skip_hooks: false,
        gone_servers: Vec::new(),
        expected: None,
    };
    let mut record = MysqlFailover::new(&recovery.record, spec);
    record.metadata.uid = Some("0b7e0a6c-5f3d-4f0e-9d5c-2f1f7b8a9c01".to_owned());
    record.metadata.creation_timestamp = serde_json::from_value(json!("2026-12-20T10:00:00Z")).unwrap();
    record.status = Some(status_of(&recovery));
    record
}

/// Queues `count` traces. Returns the lost trace counter before any delivery, and after all deliveries.
async fn lost_counts(settings: Settings, count: usize) -> (String, String) {
    let metrics = Arc::new(Metrics::new("0").unwrap());
    let lost = || {
        let text = metrics.text().unwrap();
        text.lines().find_map(|line| line.strip_prefix("baton_traces_lost_total ")).unwrap().to_owned()
    };
    let cluster = ClusterKey { namespace: "prod".to_owned(), name: "shop".to_owned() };
    let (traces, work) = Traces::new(Some(settings), &metrics);
    for _ in 0..count {
        traces.ended(&cluster, &record(), &metrics);
    }
    drop(traces);
    let before = lost();
    // Skip the delivery for an overflowing queue, because it would take too long.
    if count <= QUEUE {
        work.await;
    }
    (before, lost())
}

#[tokio::test]
async fn trace_is_retried_until_the_collector_recovers() {
    let (collector, settings) = Collector::start(&[None, Some(StatusCode::SERVICE_UNAVAILABLE)]).await;
    assert_eq!(lost_counts(settings, 1).await, ("0".to_owned(), "0".to_owned()));
    let received = collector.received.lock().unwrap().clone();
    assert!(received.len() > 2, "{received:?}");
    let (headers, sent) = received.last().unwrap();
    assert_eq!([&headers["content-type"], &headers["x-scope"]], ["application/json", "databases"]);
    let span = &sent["resourceSpans"][0]["scopeSpans"][0]["spans"][0];
    assert_eq!(
        (&span["name"], &span["status"]["message"]),
        (&json!("Failover prod/shop"), &json!("it says $(nothing)"))
    );
}

#[tokio::test]
async fn undelivered_traces_are_counted_as_lost() {
    let (collector, settings_of_refuser) = Collector::start(&[Some(StatusCode::BAD_REQUEST)]).await;
    assert_eq!(lost_counts(settings_of_refuser, 1).await.1, "1");
    assert_eq!(collector.received.lock().unwrap().len(), 1, "a rejected trace is not retried");
    let address = crate::testing::topology::free_port().unwrap().to_string();
    let away = Settings { timeout: Duration::from_millis(10), ..settings(&address) };
    assert_eq!(lost_counts(away, 1).await.1, "1");
    assert_eq!(
        lost_counts(settings(&address), QUEUE + 3).await.0,
        "3",
        "queuing never blocks, and the queue is bounded"
    );
}
