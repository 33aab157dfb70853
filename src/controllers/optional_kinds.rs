//! Watches a kind whose CRD or permissions may be missing.

use std::time::Duration;

use futures::{StreamExt, future::ready, stream};
use kube::{
    Api,
    api::ListParams,
    core::{DeserializeGuard, NamespaceResourceScope},
    runtime::watcher::{self, Event},
};
use tokio::time::sleep;

use super::{control_loop::while_leading, shared::Shared, unreadable};
use crate::{
    k8s::{
        cache::{self, Trim},
        deadline::call,
        watches::{Cached, Events, Watches, apis, status_code},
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

/// Watches a kind in `namespaces`, or in all if the list is empty. Objects that cannot be parsed get the error in their status.
pub(super) fn watches<K: Cached>(
    shared: &Shared,
    namespaces: &[String],
    missing: Missing,
) -> Watches<DeserializeGuard<K>>
where
    DeserializeGuard<K>: Trim<Scope = NamespaceResourceScope>,
{
    Watches::with(apis(&shared.client, namespaces), |api| unreadable::report(shared, watch(api, missing)))
}

/// Reports operations with an unknown action. The cluster controller skips them, and also runs without the Lease.
pub(crate) async fn report_operations(shared: Shared, namespaces: Vec<String>) {
    let report = |api| unreadable::report::<MysqlOperation>(&shared, watch(api, Missing::Warn));
    let all = || stream::select_all(apis(&shared.client, &namespaces).into_iter().map(report)).for_each(|_| ready(()));
    while_leading(&shared, all).await;
}

/// Watches a kind while its CRD and the permissions exist. If only the permission to watch is missing, the objects are polled.
pub(super) fn watch<K: Trim>(api: Api<K>, missing: Missing) -> Events<K> {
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
        Some((stream::iter(events).map(Ok).boxed(), (api, UNAVAILABLE_RETRY)))
    });
    attempts.flatten().boxed()
}

fn watch_while_allowed<K: Trim>(api: Api<K>) -> Events<K> {
    let events = cache::watch(api, watcher::Config::default());
    events.take_while(|event| ready(!matches!(event.as_ref().err().and_then(status_code), Some(403 | 404)))).boxed()
}
