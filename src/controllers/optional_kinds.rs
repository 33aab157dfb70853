//! Watches a kind whose CRD or permissions may be missing.

use std::time::Duration;

use futures::{
    StreamExt,
    future::ready,
    stream::{self, BoxStream},
};
use kube::{
    Api, Client,
    api::ListParams,
    core::{DeserializeGuard, NamespaceResourceScope},
    runtime::watcher::{self, Event},
};
use tokio::time::sleep;

use crate::k8s::{
    cache::{self, Trim},
    deadline::call,
};

/// Pause before the next attempt when the CRD or a permission is missing.
const UNAVAILABLE_RETRY: Duration = Duration::from_secs(30);

/// An endless watch of objects that may have failed to parse.
pub(super) type Events<K> = BoxStream<'static, Event<DeserializeGuard<K>>>;

/// Starts one endless watch for each namespace, or a single one for all namespaces.
pub(super) fn start<K: Trim<Scope = NamespaceResourceScope>>(
    client: &Client,
    namespaces: &[String],
) -> Vec<BoxStream<'static, Event<K>>> {
    match namespaces {
        [] => vec![watch(Api::all(client.clone()))],
        names => names.iter().map(|name| watch(Api::namespaced(client.clone(), name))).collect(),
    }
}

fn watch<K: Trim>(api: Api<K>) -> BoxStream<'static, Event<K>> {
    let attempts = stream::unfold((api, Duration::ZERO), |(api, pause)| async move {
        sleep(pause).await;
        wait_until_listable(api.clone()).await;
        Some((watch_while_allowed(api.clone()), (api, UNAVAILABLE_RETRY)))
    });
    attempts.flatten().boxed()
}

/// Waits until the kind can be listed, and logs once if it cannot. kube's watcher would log every forbidden list.
async fn wait_until_listable<K: Trim>(api: Api<K>) {
    let mut logged = false;
    loop {
        match call("list the objects", api.list_metadata(&ListParams::default().limit(1))).await {
            Err(error) if error.is_forbidden() || error.is_not_found() => {
                if !std::mem::replace(&mut logged, true) {
                    let kind = K::kind(&());
                    tracing::warn!(%kind, %error, "failed to list a kind; install the CRD and grant the permission");
                }
            }
            _ => return,
        }
        sleep(UNAVAILABLE_RETRY).await;
    }
}

/// Watches until the CRD or a permission is missing. Logs only the first of consecutive errors.
fn watch_while_allowed<K: Trim>(api: Api<K>) -> BoxStream<'static, Event<K>> {
    let mut failing = false;
    let events = cache::watch(api, watcher::Config::default());
    let allowed = events.take_while(|event| ready(!matches!(event.as_ref().err().and_then(code), Some(403 | 404))));
    let events = allowed.filter_map(move |event| {
        match &event {
            Ok(event) => failing &= matches!(event, Event::Init | Event::InitApply(_)),
            // An expired resource version is routine. The watch lists again.
            Err(error) if failing || code(error) == Some(410) => {}
            Err(error) => {
                tracing::warn!(kind = %K::kind(&()), %error, "failed to watch a kind; retrying");
                failing = true;
            }
        }
        ready(event.ok())
    });
    events.boxed()
}

/// Returns the HTTP status of a failed list or watch, if the API server responded.
pub(super) fn code(error: &watcher::Error) -> Option<u16> {
    use watcher::Error::{InitialListFailed, WatchError, WatchFailed, WatchStartFailed};
    match error {
        InitialListFailed(kube::Error::Api(status))
        | WatchStartFailed(kube::Error::Api(status))
        | WatchFailed(kube::Error::Api(status))
        | WatchError(status) => Some(status.code),
        _ => None,
    }
}
