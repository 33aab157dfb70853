//! Prioritizes requests to the API server under load. Writes that a failover waits for go before informational writes
//! such as status and Events. When a zone fails, all clusters write at once, and no failover should wait for another
//! cluster's Events.
//!
//! At most [`ALL`] writes are in flight, of which at most [`CALM`] have low priority. Each class is served in arrival
//! order. After a 429 response, low-priority writes pause. Lease requests and the reads of failovers are never delayed.
//! At most [`READS`] background reads are in flight, because each needs its own connection. A request that is queued
//! for too long fails by its own deadline. [`crate::engine::turns`] limits the number of concurrent failovers, so that
//! they do not delay each other too much.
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
const ALL: usize = 40;
/// Maximum number of concurrent low-priority writes. They also count toward `ALL`.
const CALM: usize = 8;
/// Maximum number of concurrent writes for one namespace.
const PER_NAMESPACE: usize = 32;
/// Maximum number of concurrent background reads.
const READS: usize = 16;
/// Pause after a 429 response: the default without a `Retry-After` header, and the maximum.
const PATIENCE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(10));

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
    Calm,
}

/// Request extension that marks a request as low priority.
#[derive(Debug, Clone, Copy)]
struct Shows;

/// Wraps a client so that its requests have low priority. The path alone cannot identify them: the epoch and the set of
/// semi-sync replicas, which are urgent, are written to the same status subresource as informational updates.
pub(super) fn showing(client: &Client) -> Client {
    let namespace = client.default_namespace().to_owned();
    let client = client.clone();
    let mark = move |mut request: Request<Body>| {
        request.extensions_mut().insert(Shows);
        let client = client.clone();
        async move { client.send(request).await }
    };
    Client::new(service_fn(mark), namespace)
}

impl Class {
    fn of<B>(request: &Request<B>) -> Self {
        let plural = request.uri().path().split('/').skip_while(|word| *word != "namespaces").nth(2);
        let shows = request.extensions().get::<Shows>().is_some();
        match plural {
            Some("secrets") if *request.method() == Method::GET => Self::Background,
            Some("endpointslices") if *request.method() == Method::GET && shows => Self::Background,
            _ if *request.method() == Method::GET => Self::Free,
            Some("leases") => Self::Free,
            _ if shows => Self::Calm,
            Some("mysqlclusters" | "mysqlfailovers" | "mysqlswitchovers" | "services" | "endpointslices" | "jobs") => {
                Self::Urgent
            }
            _ => Self::Calm,
        }
    }
}

/// The permits of one namespace.
#[derive(Debug)]
struct Share {
    writes: Semaphore,
    calm: Semaphore,
    reads: Semaphore,
}

/// Tower layer that queues API requests by priority.
#[derive(Debug, Clone)]
pub(super) struct Order {
    all: Arc<Semaphore>,
    calm: Arc<Semaphore>,
    reads: Arc<Semaphore>,
    rest_until: Arc<Mutex<Option<Instant>>>,
    /// The namespaces that have requests in flight.
    shares: Arc<Mutex<BTreeMap<String, Weak<Share>>>>,
}

impl Default for Order {
    fn default() -> Self {
        let [all, calm, reads] = [ALL, CALM, READS].map(|permits| Arc::new(Semaphore::new(permits)));
        Self { all, calm, reads, rest_until: Arc::default(), shares: Arc::default() }
    }
}

impl Order {
    /// The permits of the namespace in a request path.
    fn share(&self, path: &str) -> Arc<Share> {
        let namespace = path.split('/').skip_while(|word| *word != "namespaces").nth(1).unwrap_or_default();
        let mut shares = self.shares.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(share) = shares.get(namespace).and_then(Weak::upgrade) {
            return share;
        }
        shares.retain(|_, share| share.strong_count() > 0);
        let [writes, calm, reads] = [PER_NAMESPACE, CALM, READS].map(Semaphore::new);
        let share = Arc::new(Share { writes, calm, reads });
        shares.insert(namespace.to_owned(), Arc::downgrade(&share));
        share
    }

    async fn rest(&self) {
        loop {
            let until = *self.rest_until.lock().unwrap_or_else(PoisonError::into_inner);
            match until.filter(|until| *until > Instant::now()) {
                Some(until) => sleep_until(until).await,
                None => return,
            }
        }
    }

    fn learn<R>(&self, response: &Response<R>) {
        if response.status() == StatusCode::TOO_MANY_REQUESTS {
            let asked = response.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
            let patience = asked.map_or(PATIENCE.0, Duration::from_secs).min(PATIENCE.1);
            *self.rest_until.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now() + patience);
        }
    }
}

impl<S> Layer<S> for Order {
    type Service = Ordered<S>;

    fn layer(&self, inner: S) -> Ordered<S> {
        Ordered { inner, order: self.clone() }
    }
}

/// Service that queues requests by priority before passing them to the inner service.
#[derive(Debug, Clone)]
pub(super) struct Ordered<S> {
    inner: S,
    order: Order,
}

impl<S, B, R> Service<Request<B>> for Ordered<S>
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
        let (order, inner) = (self.order.clone(), self.inner.clone());
        let share = order.share(request.uri().path());
        async move {
            // The semaphores are never closed, so acquiring cannot fail.
            let _calm = match class {
                Class::Calm => {
                    let permits = (share.calm.acquire().await.ok(), order.calm.acquire().await.ok());
                    order.rest().await;
                    Some(permits)
                }
                Class::Background => {
                    let _permits = (share.reads.acquire().await.ok(), order.reads.acquire().await.ok());
                    return inner.oneshot(request).await;
                }
                Class::Free | Class::Urgent => None,
            };
            let _share = share.writes.acquire().await.ok();
            let _turn = order.all.acquire().await.ok();
            let response = inner.oneshot(request).await?;
            order.learn(&response);
            Ok(response)
        }
        .boxed()
    }
}

#[cfg(test)]
mod tests;
