//! Client layer that counts every write of this process to the API server. The metric shows whether an idle cluster
//! causes no writes (safety.md, I12).

use std::{
    sync::Arc,
    task::{Context, Poll},
    time::Instant,
};

use axum::http::{Method, Request, Response};
use futures::{FutureExt, future::BoxFuture};
use kube::{Client, Config, client::ClientBuilder};
use tower::{Service, buffer::BufferLayer, layer::layer_fn};

use super::priority::PriorityLayer;
use crate::{
    engine::{clock::SystemClock, ports::Clock},
    telemetry::{
        event::{Event, api::ApiWritten, leadership::LeaseWritten},
        metrics::{Metrics, OTHER_KIND, WRITTEN_KINDS, WriteOutcome},
    },
};

/// Capacity of the buffer for requests that have been admitted but not sent yet.
const BUFFERED: usize = 1024;

/// Creates an API client whose requests are prioritized and whose writes are counted.
///
/// # Errors
/// [`kube::Error`] when certificates or credentials in `config` cannot be used.
pub(crate) fn client(config: Config, counter: &Counter) -> Result<Client, kube::Error> {
    let counting = layer_fn(|inner| Counted { inner, counter: counter.clone() });
    let counted = ClientBuilder::try_from(config)?.with_layer(&counting);
    Ok(counted.with_layer(&BufferLayer::new(BUFFERED)).with_layer(&PriorityLayer::default()).build())
}

/// The metrics and the clock with which writes are counted.
#[derive(Debug, Clone)]
pub(crate) struct Counter {
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) clock: SystemClock,
}

/// Service that counts the writes it passes to the inner service.
#[derive(Debug, Clone)]
pub(crate) struct Counted<S> {
    inner: S,
    counter: Counter,
}

impl<S, B, R> Service<Request<B>> for Counted<S>
where
    S: Service<Request<B>, Response = Response<R>>,
    S::Future: Send + 'static,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<S::Response, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let reads = request.method() == Method::GET || request.uri().query().is_some_and(|it| it.contains("dryRun="));
        let write = (!reads).then(|| Write::new(&self.counter, request.uri().path()));
        let response = self.inner.call(request);
        async move {
            let result = response.await;
            if let (Some(mut write), Ok(response)) = (write, &result) {
                write.outcome = match response.status().as_u16() {
                    200..300 => WriteOutcome::Applied,
                    409 => WriteOutcome::Conflict,
                    400..500 if response.status().as_u16() != 429 => WriteOutcome::Refused,
                    _ => WriteOutcome::Failed,
                };
                write.response_text = format!("the API server responded with {}", response.status());
            }
            result
        }
        .boxed()
    }
}

/// Write in flight. It is reported when dropped, so a canceled request is counted too.
struct Write {
    counter: Counter,
    kind: &'static str,
    object: String,
    started: Instant,
    at_unix_ms: u64,
    outcome: WriteOutcome,
    response_text: String,
}

impl Write {
    fn new(counter: &Counter, path: &str) -> Self {
        let (kind, object) = kind_and_name(path);
        let (at_unix_ms, response_text) = (counter.clock.wall_ms(), "no response from the API server".to_owned());
        let started = Instant::now();
        Self {
            counter: counter.clone(),
            kind,
            object,
            started,
            at_unix_ms,
            outcome: WriteOutcome::Failed,
            response_text,
        }
    }
}

impl Drop for Write {
    fn drop(&mut self) {
        let Self { kind, object, outcome, at_unix_ms, .. } = &*self;
        let took_ms = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        let error = if *outcome == WriteOutcome::Applied { "" } else { &self.response_text };
        let (outcome, at_unix_ms) = (*outcome, *at_unix_ms);
        if *kind == "Lease" {
            LeaseWritten { lease: object, outcome, took_ms, at_unix_ms, error }.emit(&self.counter.metrics);
        } else {
            ApiWritten { kind, object, outcome, took_ms, error }.emit(&self.counter.metrics);
        }
    }
}

/// Returns the kind and `namespace/name` of the object in a request path. Unlisted kinds are reported as `Other`.
fn kind_and_name(path: &str) -> (&'static str, String) {
    let mut segments = path.split('/').skip_while(|segment| *segment != "namespaces").skip(1);
    let (namespace, plural, name) = (segments.next(), segments.next(), segments.next());
    let known = WRITTEN_KINDS.into_iter().chain([("leases", "Lease")]).find(|(known, _)| plural == Some(*known));
    let kind = known.map_or(OTHER_KIND, |(_, kind)| kind);
    (kind, format!("{}/{}", namespace.unwrap_or_default(), name.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use tower::service_fn;

    use super::*;

    #[test]
    fn kind_and_name_are_parsed_from_the_path() {
        for (path, kind, object) in [
            ("/apis/mysql.baton.dev/v1alpha1/namespaces/prod/mysqlclusters/shop/status", "MysqlCluster", "prod/shop"),
            ("/apis/events.k8s.io/v1/namespaces/prod/events", "Event", "prod/"),
            ("/apis/coordination.k8s.io/v1/namespaces/baton/leases/baton", "Lease", "baton/baton"),
            ("/apis/batch/v1/namespaces/prod/jobs", "Job", "prod/"),
            ("/api/v1/nodes/a", "Other", "/"),
        ] {
            assert_eq!(kind_and_name(path), (kind, object.to_owned()), "{path}");
        }
    }

    #[tokio::test]
    async fn only_writes_are_counted_including_canceled_ones() {
        let metrics = Arc::new(Metrics::new("1").unwrap());
        let counter = Counter { metrics: Arc::clone(&metrics), clock: SystemClock::start() };
        let response = |request: Request<()>| async move {
            if request.method() == Method::DELETE {
                std::future::pending::<()>().await;
            }
            let status = if request.method() == Method::PUT { 409 } else { 200 };
            Ok::<_, Infallible>(Response::builder().status(status).body(()).unwrap())
        };
        let mut service = Counted { inner: service_fn(response), counter: counter.clone() };
        let path = "/apis/mysql.baton.dev/v1alpha1/namespaces/prod/mysqlclusters/shop";
        for method in [Method::GET, Method::PATCH, Method::PUT, Method::DELETE] {
            let request = Request::builder().method(method).uri(path).body(()).unwrap();
            let _late = tokio::time::timeout(std::time::Duration::from_millis(20), service.call(request)).await;
        }
        let text = metrics.text().unwrap();
        for outcome in ["applied", "conflict", "failed"] {
            let count = format!(r#"baton_api_write_seconds_count{{kind="MysqlCluster",outcome="{outcome}"}} 1"#);
            assert!(text.contains(&count), "{outcome}: {text}");
        }
    }
}
