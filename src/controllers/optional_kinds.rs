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

use super::{
    control_loop::while_leading,
    shared::Shared,
    unreadable::{self, Events},
};
use crate::{
    k8s::{
        cache::{self, Trim},
        deadline::call,
    },
    v1alpha1::MysqlOperation,
};

/// Pause before the next attempt when the CRD or a permission is missing.
pub(super) const UNAVAILABLE_RETRY: Duration = Duration::from_secs(30);
/// Interval between lists when the operator may list a kind but not watch it.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// What a watch does while its kind cannot be listed.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Missing {
    /// Logs once and reports nothing, because the installation has enabled the kind.
    Warn,
    /// Reports an empty list, because the installation does not use the kind.
    Empty,
}

/// Starts one endless watch for each namespace, or a single one for all namespaces.
pub(super) fn start<K>(shared: &Shared, namespaces: &[String]) -> Vec<Events<K>>
where
    K: Resource<DynamicType = ()> + Send + Sync + 'static,
    DeserializeGuard<K>: Trim<Scope = NamespaceResourceScope>,
{
    let start = |api| unreadable::report(shared, watch(api, Missing::Warn));
    match namespaces {
        [] => vec![start(Api::all(shared.client.clone()))],
        names => names.iter().map(|name| start(Api::namespaced(shared.client.clone(), name))).collect(),
    }
}

/// Reports operations with an unknown action. The cluster controller skips them, and also runs without the Lease.
pub(crate) async fn report_operations(shared: Shared, namespaces: Vec<String>) {
    let watch = || stream::select_all(start::<MysqlOperation>(&shared, &namespaces)).for_each(|_| ready(()));
    while_leading(&shared, watch).await;
}

/// Watches a kind and handles all errors. If only the permission to watch is missing, the objects are polled.
pub(super) fn watch<K: Trim>(api: Api<K>, missing: Missing) -> BoxStream<'static, Event<K>> {
    let attempts = stream::unfold((api, Duration::ZERO), move |(api, pause)| async move {
        sleep(pause).await;
        // kube's watcher would log every forbidden list.
        let listed = call("list the objects", api.list_metadata(&ListParams::default().limit(1))).await;
        let Some(error) = listed.err().filter(|error| error.is_forbidden() || error.is_not_found()) else {
            return Some((watch_while_allowed(api.clone()), (api, POLL_INTERVAL)));
        };
        let was_missing = pause == UNAVAILABLE_RETRY;
        if missing == Missing::Warn && !was_missing {
            let kind = K::kind(&());
            tracing::warn!(%kind, %error, "failed to list a kind; install the CRD and grant the permission");
        }
        let events = if missing == Missing::Empty { vec![Event::Init, Event::InitDone] } else { Vec::new() };
        Some((stream::iter(events).boxed(), (api, UNAVAILABLE_RETRY)))
    });
    attempts.flatten().boxed()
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
fn code(error: &watcher::Error) -> Option<u16> {
    use watcher::Error::{InitialListFailed, WatchError, WatchFailed, WatchStartFailed};
    match error {
        InitialListFailed(kube::Error::Api(status))
        | WatchStartFailed(kube::Error::Api(status))
        | WatchFailed(kube::Error::Api(status))
        | WatchError(status) => Some(status.code),
        _ => None,
    }
}
