//! Prioritizes requests to the API server under load. Writes that a failover waits for go before informational writes
//! such as status and Events. When a zone fails, all clusters write at once, and no failover should wait for another
//! cluster's Events.
//!
//! At most [`WRITES_MAX`] writes are in flight, of which at most [`LOW_PRIORITY_MAX`] have low priority. Each class is
//! served in arrival order. After a 429 response, low-priority writes pause. Lease requests and the reads of failovers
//! are never delayed. At most [`READS_MAX`] background reads are in flight, because each needs its own connection. A
//! request that is queued for too long fails by its own deadline. [`crate::engine::recovery_limiter`] limits the number of
//! concurrent failovers, so that they do not delay each other too much.
//!
//! A request first takes a permit of its namespace, so the backlog of one namespace never enters the common queues. At
//! most [`PER_NAMESPACE`] writes are for one namespace, which leaves room for the failovers of the others.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError, Weak},
    task::{Context, Poll},
    time::Duration,
};

use axum::http::{Method, Request, Response, StatusCode, header::RETRY_AFTER};
use futures::{FutureExt, future::BoxFuture};
use kube::{Client, client::Body};
use tokio::{
    sync::Semaphore,
    time::{Instant, sleep_until},
};
use tower::{Layer, Service, ServiceExt, service_fn};

/// Maximum number of concurrent writes.
const WRITES_MAX: usize = 40;
/// Maximum number of concurrent low-priority writes. They also count toward `WRITES_MAX`.
const LOW_PRIORITY_MAX: usize = 8;
/// Maximum number of concurrent writes for one namespace.
const PER_NAMESPACE: usize = 32;
/// Maximum number of concurrent background reads.
const READS_MAX: usize = 16;
/// Pause after a 429 response: the default without a `Retry-After` header, and the maximum.
const BACKOFF: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(10));

/// Priority class of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Class {
    /// A read that a failover may wait for, or a request for the Lease. Never queued.
    Free,
    /// A read that every cluster makes, to refresh a Secret or to find leftover EndpointSlices.
    Background,
    /// A write that a failover may wait for.
    Urgent,
    /// A low-priority, informational write, such as a status update or an Event.
    Informational,
}

/// Request extension that marks a request as low priority.
#[derive(Debug, Clone, Copy)]
struct LowPriority;

/// Wraps a client so that its requests have low priority. The path alone cannot identify them: the epoch and the set of
/// semi-sync replicas, which are urgent, are written to the same status subresource as informational updates.
pub(crate) fn low_priority_client(client: &Client) -> Client {
    let namespace = client.default_namespace().to_owned();
    let client = client.clone();
    let mark = move |mut request: Request<Body>| {
        request.extensions_mut().insert(LowPriority);
        let client = client.clone();
        async move { client.send(request).await }
    };
    Client::new(service_fn(mark), namespace)
}

impl Class {
    fn of<B>(request: &Request<B>) -> Self {
        let plural = request.uri().path().split('/').skip_while(|segment| *segment != "namespaces").nth(2);
        let marked = request.extensions().get::<LowPriority>().is_some();
        match plural {
            Some("secrets") if *request.method() == Method::GET => Self::Background,
            Some("endpointslices") if *request.method() == Method::GET && marked => Self::Background,
            _ if *request.method() == Method::GET => Self::Free,
            Some("leases") => Self::Free,
            _ if marked => Self::Informational,
            Some("mysqlclusters" | "mysqlfailovers" | "mysqlswitchovers" | "services" | "endpointslices" | "jobs") => {
                Self::Urgent
            }
            _ => Self::Informational,
        }
    }
}

/// Permits that limit the concurrent API requests for one namespace.
#[derive(Debug)]
struct Share {
    writes: Semaphore,
    low_priority: Semaphore,
    reads: Semaphore,
}

/// Tower layer that queues API requests by priority.
#[derive(Debug, Clone)]
pub(crate) struct PriorityLayer {
    all: Arc<Semaphore>,
    low_priority: Arc<Semaphore>,
    reads: Arc<Semaphore>,
    backoff_until: Arc<Mutex<Option<Instant>>>,
    /// The namespaces that have requests in flight.
    shares: Arc<Mutex<BTreeMap<String, Weak<Share>>>>,
}

impl Default for PriorityLayer {
    fn default() -> Self {
        let [all, low_priority, reads] =
            [WRITES_MAX, LOW_PRIORITY_MAX, READS_MAX].map(|permits| Arc::new(Semaphore::new(permits)));
        Self { all, low_priority, reads, backoff_until: Arc::default(), shares: Arc::default() }
    }
}

impl PriorityLayer {
    /// Returns the request permits of the namespace that the URL path names.
    fn share(&self, path: &str) -> Arc<Share> {
        let namespace = path.split('/').skip_while(|segment| *segment != "namespaces").nth(1).unwrap_or_default();
        let mut shares = self.shares.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(share) = shares.get(namespace).and_then(Weak::upgrade) {
            return share;
        }
        shares.retain(|_, share| share.strong_count() > 0);
        let [writes, low_priority, reads] = [PER_NAMESPACE, LOW_PRIORITY_MAX, READS_MAX].map(Semaphore::new);
        let share = Arc::new(Share { writes, low_priority, reads });
        shares.insert(namespace.to_owned(), Arc::downgrade(&share));
        share
    }

    async fn wait_out_backoff(&self) {
        loop {
            let until = *self.backoff_until.lock().unwrap_or_else(PoisonError::into_inner);
            match until.filter(|until| *until > Instant::now()) {
                Some(until) => sleep_until(until).await,
                None => return,
            }
        }
    }

    fn note_throttling<R>(&self, response: &Response<R>) {
        if response.status() == StatusCode::TOO_MANY_REQUESTS {
            let retry_after = response.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
            let backoff = retry_after.map_or(BACKOFF.0, Duration::from_secs).min(BACKOFF.1);
            *self.backoff_until.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now() + backoff);
        }
    }
}

impl<S> Layer<S> for PriorityLayer {
    type Service = Prioritized<S>;

    fn layer(&self, inner: S) -> Prioritized<S> {
        Prioritized { inner, layer: self.clone() }
    }
}

/// Service that queues requests by priority before passing them to the inner service.
#[derive(Debug, Clone)]
pub(crate) struct Prioritized<S> {
    inner: S,
    layer: PriorityLayer,
}

impl<S, B, R> Service<Request<B>> for Prioritized<S>
where
    S: Service<Request<B>, Response = Response<R>> + Clone + Send + 'static,
    S::Future: Send + 'static,
    S::Error: Send,
    B: Send + 'static,
    R: Send,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<S::Response, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let class = Class::of(&request);
        if class == Class::Free {
            return self.inner.call(request).boxed();
        }
        let (layer, inner) = (self.layer.clone(), self.inner.clone());
        let share = layer.share(request.uri().path());
        async move {
            // The semaphores are never closed, so acquiring cannot fail.
            let _low_priority = match class {
                Class::Informational => {
                    let permits = (share.low_priority.acquire().await.ok(), layer.low_priority.acquire().await.ok());
                    layer.wait_out_backoff().await;
                    Some(permits)
                }
                Class::Background => {
                    let _permits = (share.reads.acquire().await.ok(), layer.reads.acquire().await.ok());
                    return inner.oneshot(request).await;
                }
                Class::Free | Class::Urgent => None,
            };
            let _share = share.writes.acquire().await.ok();
            let _permit = layer.all.acquire().await.ok();
            let response = inner.oneshot(request).await?;
            layer.note_throttling(&response);
            Ok(response)
        }
        .boxed()
    }
}

#[cfg(test)]
mod tests;
