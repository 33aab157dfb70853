//! Watches a kind whose CRD or permissions may be missing.

use std::time::Duration;

use futures::{
    StreamExt,
    future::ready,
    stream::{self, BoxStream},
};
use kube::{
    Api, Resource,
    api::ListParams,
    core::{DeserializeGuard, NamespaceResourceScope},
    runtime::watcher::{self, Event},
};
use tokio::time::sleep;

use super::shared::Shared;
use crate::k8s::{
    cache::{self, Trim},
    deadline::call,
    status::report_unreadable,
};

/// Pause before the next attempt when the CRD or a permission is missing.
const UNAVAILABLE_RETRY: Duration = Duration::from_secs(30);

/// An endless watch of objects that may have failed to parse.
pub(super) type Events<K> = BoxStream<'static, Event<DeserializeGuard<K>>>;

/// Starts one endless watch for each namespace, or a single one for all namespaces.
pub(super) fn start<K>(shared: &Shared, namespaces: &[String]) -> Vec<Events<K>>
where
    K: Resource<DynamicType = ()> + Send + Sync + 'static,
    DeserializeGuard<K>: Trim<Scope = NamespaceResourceScope>,
{
    let start = |api| {
        let shared = shared.clone();
        watch(api).then(move |event| report_if_unreadable(shared.clone(), event)).boxed()
    };
    match namespaces {
        [] => vec![start(Api::all(shared.client.clone()))],
        names => names.iter().map(|name| start(Api::namespaced(shared.client.clone(), name))).collect(),
    }
}

/// Writes the error of an object that cannot be parsed to its status, and passes the event on.
async fn report_if_unreadable<K: Resource<DynamicType = ()>>(
    shared: Shared,
    event: Event<DeserializeGuard<K>>,
) -> Event<DeserializeGuard<K>> {
    if let Event::Apply(DeserializeGuard(Err(invalid))) | Event::InitApply(DeserializeGuard(Err(invalid))) = &event
        && shared.leads()
        && let Err(error) = call("write the status", report_unreadable::<K>(&shared.low_priority_client, invalid)).await
    {
        tracing::warn!(name = invalid.metadata.name, %error, "failed to report an object that cannot be parsed");
    }
    event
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
