//! In-process fake of the Kubernetes API server. Supports storage, resource versions, watches, status subresources,
//! simplified server-side apply, label selectors and fault injection. It needs no socket and no real time, so tests and
//! simulations can run controllers and journals with their production client.
//!
//! Admission, schemas, field manager conflicts, JSON patch, finalizers and pagination are not implemented.
//! `tests/operator/api` checks the important behavior against a real API server.

pub mod request;
mod store;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use axum::{
    Router,
    body::{Body, to_bytes},
    extract::Request,
    http::StatusCode,
    response::{IntoResponse, Response},
};
use futures::{StreamExt, stream};
use kube::Client;
use serde_json::{Value, json};
use tokio::sync::{broadcast, watch};

use request::Parsed;
pub use request::{Call, Key, Verb};
pub use store::Failure;
use store::{Change, Store};

/// Maximum size of a request body, in bytes.
const BODY_MAX: usize = 4 << 20;
/// Number of changes by which a watch may lag before it is closed.
const WATCH_BACKLOG: usize = 4096;

/// A fault to inject into a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// Responds with this HTTP status without executing the request.
    Refuse(u16),
    /// Executes the request, but responds with this HTTP status.
    DoneBut(u16),
    /// Neither executes the request nor responds.
    Hang,
    /// Executes the request, but never responds.
    DoneButHang,
    /// Executes the request after this many milliseconds.
    Delay(u64),
}

/// Chooses the fault, if any, for a request.
type Faults = Box<dyn FnMut(&Call) -> Option<Fault> + Send>;

/// Computes the status of a TokenReview or SubjectAccessReview.
type Reviewer = Box<dyn FnMut(&Value) -> Value + Send>;

/// Handles a GET that is proxied to a pod. Takes the pod name with its port and the path, and returns the HTTP status
/// and body.
type Proxied = Box<dyn FnMut(&str, &str) -> (u16, String) + Send>;

struct State {
    store: Mutex<Store>,
    logs: Mutex<BTreeMap<Key, String>>,
    proxied: Mutex<Proxied>,
    calls: Mutex<Vec<Call>>,
    faults: Mutex<Faults>,
    reviewer: Mutex<Reviewer>,
    changes: broadcast::Sender<Change>,
    cuts: watch::Sender<u64>,
}

/// The fake API server. Clones share the same state.
#[derive(derive_more::Debug, Clone)]
pub struct ApiServer {
    #[debug(skip)]
    state: Arc<State>,
}

impl Default for ApiServer {
    fn default() -> Self {
        Self::new()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl ApiServer {
    /// Creates a server without objects.
    pub fn new() -> Self {
        let state = State {
            store: Mutex::new(Store::default()),
            logs: Mutex::new(BTreeMap::new()),
            proxied: Mutex::new(Box::new(|_, _| (502, String::new()))),
            calls: Mutex::new(Vec::new()),
            faults: Mutex::new(Box::new(|_| None)),
            reviewer: Mutex::new(Box::new(|_| Value::Null)),
            changes: broadcast::Sender::new(WATCH_BACKLOG),
            cuts: watch::Sender::new(0),
        };
        Self { state: Arc::new(state) }
    }

    /// Returns a client for this server, with the default namespace `default`.
    pub fn client(&self) -> Client {
        let server = self.clone();
        let serve = move |request: Request| {
            let server = server.clone();
            async move { server.serve(request).await }
        };
        Client::new(Router::new().fallback(serve), "default")
    }

    /// Sets the function that chooses the fault, if any, for each later request.
    pub fn set_faults(&self, faults: impl FnMut(&Call) -> Option<Fault> + Send + 'static) {
        *lock(&self.state.faults) = Box::new(faults);
    }

    /// Sets the function that answers TokenReviews and SubjectAccessReviews. By default no token is valid and nothing
    /// is allowed.
    pub fn set_reviewer(&self, reviewer: impl FnMut(&Value) -> Value + Send + 'static) {
        *lock(&self.state.reviewer) = Box::new(reviewer);
    }

    /// Stops injecting faults.
    pub fn clear_faults(&self) {
        self.set_faults(|_| None);
    }

    /// Closes all open watches.
    pub fn cut_watches(&self) {
        self.state.cuts.send_modify(|cuts| *cuts += 1);
    }

    /// Discards the change history. A watch from an earlier resource version then gets 410 Gone.
    pub fn compact(&self) {
        lock(&self.state.store).compact();
    }

    /// Returns all requests so far, oldest first, including those with an injected fault.
    pub fn calls(&self) -> Vec<Call> {
        lock(&self.state.calls).clone()
    }

    /// Returns all write requests so far.
    pub fn writes(&self) -> Vec<Call> {
        self.calls().into_iter().filter(Call::writes).collect()
    }

    /// Returns a stored object.
    pub fn object(&self, resource: &str, namespace: &str, name: &str) -> Option<Value> {
        lock(&self.state.store).get(&Key::new(resource, namespace, name))
    }

    /// Stores an object, including its status, as if another client had written it.
    pub fn put(&self, resource: &str, object: &Value) -> Value {
        let text = |path: &str| object.pointer(path).and_then(Value::as_str).unwrap_or_default().to_owned();
        let key = Key::new(resource, &text("/metadata/namespace"), &text("/metadata/name"));
        let (stored, change) = lock(&self.state.store).put(key, object.clone());
        self.notify(change);
        stored
    }

    /// Deletes an object, as if another client had deleted it.
    pub fn remove(&self, resource: &str, namespace: &str, name: &str) {
        let removed = lock(&self.state.store).delete(&Key::new(resource, namespace, name), &Value::Null);
        if let Ok((_, change)) = removed {
            self.notify(change);
        }
    }

    /// Sets the log of a pod. Each line should start with a timestamp. Every log request gets the whole text,
    /// regardless of its parameters.
    pub fn set_log(&self, namespace: &str, pod: &str, log: &str) {
        lock(&self.state.logs).insert(Key::new("pods", namespace, pod), log.to_owned());
    }

    /// Sets the function that answers requests to the `proxy` subresource of pods.
    pub fn set_proxied(&self, proxied: impl FnMut(&str, &str) -> (u16, String) + Send + 'static) {
        *lock(&self.state.proxied) = Box::new(proxied);
    }

    fn notify(&self, change: Change) {
        // Sending fails only if no watch is open, which is harmless.
        drop(self.state.changes.send(change));
    }

    async fn serve(&self, request: Request) -> Response {
        let (head, body) = request.into_parts();
        let Some(parsed) = request::parse(&head) else {
            return failure(&Failure::new(404, "NotFound", "no such path"));
        };
        let Ok(body) = to_bytes(body, BODY_MAX).await else {
            return failure(&Failure::new(413, "RequestEntityTooLarge", "body too large"));
        };
        let body = serde_json::from_slice(&body).unwrap_or(Value::Null);
        let call = parsed.call(&body);
        lock(&self.state.calls).push(call.clone());
        let fault = lock(&self.state.faults)(&call);
        match fault {
            None => self.respond(&parsed, body),
            Some(Fault::Refuse(code)) => failure(&Failure::injected(code, "injected fault")),
            Some(Fault::DoneBut(code)) => {
                drop(self.respond(&parsed, body));
                failure(&Failure::injected(code, "injected fault after the request was executed"))
            }
            Some(Fault::Hang) => std::future::pending().await,
            Some(Fault::DoneButHang) => {
                drop(self.respond(&parsed, body));
                std::future::pending().await
            }
            Some(Fault::Delay(ms)) => {
                tokio::time::sleep(Duration::from_millis(ms)).await;
                self.respond(&parsed, body)
            }
        }
    }

    fn respond(&self, parsed: &Parsed, mut body: Value) -> Response {
        match parsed.verb {
            // Reviews are answered, but not stored.
            Verb::Create if matches!(&*parsed.resource, "tokenreviews" | "subjectaccessreviews") => {
                let status = lock(&self.state.reviewer)(&body);
                body["status"] = status;
                json_response(StatusCode::CREATED, &body)
            }
            Verb::Watch => self.watch(parsed),
            Verb::List => json_response(StatusCode::OK, &self.list(parsed)),
            Verb::Get if parsed.subresource.as_deref() == Some("log") => {
                let log = lock(&self.state.logs).get(&parsed.key(&body)).cloned();
                log.map_or_else(|| failure(&Failure::not_found(&parsed.key(&body))), IntoResponse::into_response)
            }
            Verb::Get if parsed.subresource.as_deref() == Some("proxy") => {
                let (code, text) = lock(&self.state.proxied)(&parsed.name, &parsed.beyond);
                (StatusCode::from_u16(code).unwrap_or(StatusCode::BAD_GATEWAY), text).into_response()
            }
            _ => match self.change(parsed, body) {
                Ok((code, object)) => json_response(code, &object),
                Err(refusal) => failure(&refusal),
            },
        }
    }

    fn list(&self, parsed: &Parsed) -> Value {
        let store = lock(&self.state.store);
        let items: Vec<_> = store.list(parsed).collect();
        json!({
            "kind": "List", "apiVersion": parsed.api_version,
            "metadata": { "resourceVersion": store.version().to_string() }, "items": items,
        })
    }

    fn change(&self, parsed: &Parsed, body: Value) -> Result<(StatusCode, Value), Failure> {
        let mut store = lock(&self.state.store);
        let key = parsed.key(&body);
        let status_only = parsed.subresource.as_deref() == Some("status");
        let before = store.version();
        let (object, change) = match parsed.verb {
            Verb::Get => {
                let found = store.get(&key).ok_or_else(|| Failure::not_found(&key))?;
                return Ok((StatusCode::OK, found));
            }
            Verb::Create => store.create(key, body)?,
            Verb::Replace => store.replace(&key, &body, status_only)?,
            Verb::Patch if parsed.apply => store.apply(&key, &body, status_only, &parsed.manager)?,
            Verb::Patch => store.merge(&key, &body, status_only)?,
            Verb::Delete | Verb::List | Verb::Watch => store.delete(&key, &body)?,
        };
        let changed = store.version() != before;
        drop(store);
        if changed {
            self.notify(change);
        }
        let code = if parsed.verb == Verb::Create { StatusCode::CREATED } else { StatusCode::OK };
        Ok((code, object))
    }

    fn watch(&self, parsed: &Parsed) -> Response {
        let store = lock(&self.state.store);
        let live = self.state.changes.subscribe();
        let Some(missed) = store.since(parsed.resource_version) else {
            let gone = Failure::new(410, "Expired", "too old resource version");
            let event = json!({ "type": "ERROR", "object": gone.status() });
            return Body::from(format!("{event}\n")).into_response();
        };
        drop(store);
        let (request, cut) = (parsed.clone(), self.state.cuts.subscribe());
        let live = stream::unfold((live, cut), |(mut live, mut cut)| async move {
            tokio::select! {
                change = live.recv() => change.ok().map(|change| (change, (live, cut))),
                _ = cut.changed() => None,
            }
        });
        let events = stream::iter(missed).chain(live).filter_map(move |change| {
            // Like the real API server, send the type first: the client can then parse the object without buffering it.
            let text = |event: Value| format!("{{\"type\":{},\"object\":{}}}\n", event["type"], event["object"]);
            let line = change.event(&request).map(|event| Ok::<_, std::io::Error>(text(event)));
            std::future::ready(line)
        });
        Body::from_stream(events).into_response()
    }
}

fn json_response(code: StatusCode, value: &Value) -> Response {
    (code, axum::Json(value.clone())).into_response()
}

fn failure(refusal: &Failure) -> Response {
    let code = StatusCode::from_u16(refusal.code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    json_response(code, &refusal.status())
}

/// Returns the labels of an object.
fn labels(object: &Value) -> BTreeMap<&str, &str> {
    let labels = object.pointer("/metadata/labels").and_then(Value::as_object);
    labels.into_iter().flatten().filter_map(|(key, value)| Some((key.as_str(), value.as_str()?))).collect()
}

#[cfg(test)]
mod tests;
