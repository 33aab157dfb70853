//! Sends the trace of each finished recovery to a collector, using OTLP over HTTP. Nothing waits for the delivery. A
//! trace is counted as lost and dropped if the queue is full or several attempts fail. The recovery's MysqlFailover
//! holds the same information.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use backon::{ExponentialBuilder, Retryable};
use baton_client::records::translate::recovery_of;
use kube::ResourceExt;
use secrecy::{ExposeSecret, SecretString};
use serde_json::Value;
use tokio::sync::mpsc;

use crate::{
    core::model::id::ClusterKey,
    http_client::{Request, exchange},
    telemetry::{
        event::{Event, trace::TraceLost},
        metrics::Metrics,
        trace::FinishedRecovery,
    },
    v1alpha1::MysqlFailover,
};

/// Capacity of the trace queue. A zone failure can cause this many failovers at once.
const QUEUE: usize = 256;
/// Maximum number of delivery attempts per trace.
const ATTEMPTS: usize = 5;
/// Maximum size of a response, in bytes.
const RESPONSE_MAX: usize = 1 << 16;
/// HTTP status codes that OTLP defines as retryable.
const RETRYABLE: [u16; 4] = [429, 502, 503, 504];

/// Configuration of the trace collector.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    /// URL of the OTLP traces endpoint.
    pub url: String,
    /// Additional request headers, for example for authentication.
    pub headers: BTreeMap<String, SecretString>,
    /// OTLP resource attributes that identify the sender, as a JSON object of strings.
    pub resource: Value,
    /// Timeout of one attempt. The pause between attempts starts at a tenth of it and then doubles.
    pub timeout: Duration,
}

/// Queue for the traces of finished recoveries. The default value discards them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Traces(Option<mpsc::Sender<FinishedRecovery>>);

impl Traces {
    /// Returns the queue and the future that sends its traces. The future completes once all clones of the queue are
    /// dropped and the queue is empty.
    pub(crate) fn new(settings: Option<Settings>, metrics: &Arc<Metrics>) -> (Self, impl Future<Output = ()> + use<>) {
        let (queue, mut waiting) = mpsc::channel::<FinishedRecovery>(QUEUE);
        let (traces, metrics) = (Self(settings.is_some().then_some(queue)), Arc::clone(metrics));
        let work = async move {
            let Some(settings) = settings else { return };
            while let Some(ended) = waiting.recv().await {
                if let Err(reason) = settings.deliver(&ended).await {
                    lost(&ended, &reason, &metrics);
                }
            }
        };
        (traces, work)
    }

    /// Queues the trace of the finished recovery in `record`.
    pub(crate) fn ended(&self, cluster: &ClusterKey, record: &MysqlFailover, metrics: &Metrics) {
        let Some(queue) = &self.0 else { return };
        // A recovery that was refused before it started has no trace.
        let (Some(uid), Some(began), Ok(recovery)) = (record.uid(), record.began(), recovery_of(record)) else {
            return;
        };
        if let Err(error) = queue.try_send(FinishedRecovery { cluster: cluster.clone(), uid, began, recovery }) {
            lost(&error.into_inner(), "the queue of traces for the collector is full", metrics);
        }
    }
}

fn lost(FinishedRecovery { cluster, recovery, .. }: &FinishedRecovery, reason: &str, metrics: &Metrics) {
    TraceLost { cluster, record: &recovery.record, reason }.emit(metrics);
}

impl Settings {
    async fn deliver(&self, ended: &FinishedRecovery) -> Result<(), String> {
        // Escape `$(`, which may occur in a server's error message. The HTTP client would treat it as a hook variable.
        let body = ended.request(&self.resource).to_string().replace("$(", "\\u0024(");
        let secret = |(name, value): (&String, &SecretString)| (name.clone(), value.expose_secret().to_owned());
        let request = Request {
            url: self.url.clone(),
            method: "POST".to_owned(),
            headers: [("User-Agent".to_owned(), concat!("baton/", env!("CARGO_PKG_VERSION")).to_owned())].into(),
            secret_headers: self.headers.iter().map(secret).collect(),
            body: Some(body),
            ca: None,
            timeout: self.timeout,
        };
        let backoff = ExponentialBuilder::new().with_min_delay(self.timeout / 10).without_max_delay();
        let attempts = (|| post(&request)).retry(backoff.with_max_times(ATTEMPTS - 1));
        attempts.when(|failure| failure.retryable).await.map_err(|failure| failure.message)
    }
}

/// Failed attempt to deliver a trace.
struct Failure {
    message: String,
    retryable: bool,
}

async fn post(request: &Request) -> Result<(), Failure> {
    let (status, body) =
        exchange(request, RESPONSE_MAX).await.map_err(|message| Failure { message, retryable: true })?;
    if status.is_success() {
        return Ok(());
    }
    let body: String = String::from_utf8_lossy(&body).trim().chars().take(200).collect();
    Err(Failure {
        message: format!("the collector responded with {status}: {body}"),
        retryable: RETRYABLE.contains(&status.as_u16()),
    })
}

#[cfg(test)]
mod tests;
