//! The operator's only watch cache: the objects of one kind, from one watch per namespace, in one kube-runtime [`Store`].

use std::{collections::HashSet, fmt::Debug, sync::Arc, time::Duration};

use backon::ExponentialBuilder;
use futures::{
    StreamExt,
    future::ready,
    stream::{BoxStream, ReadyChunks, select_all},
};
use kube::{
    Api, Client, Resource, ResourceExt,
    core::{NamespaceResourceScope, Status},
    runtime::{
        WatchStreamExt,
        reflector::{ObjectRef, Store, store::Writer},
        watcher::{self, Event, ExponentialBackoff},
    },
};
use serde::de::DeserializeOwned;

use super::{
    cache::{self, Trim},
    deadline::WATCH,
};

/// Largest number of waiting events that are applied at once.
const BATCH_MAX: usize = 128;
/// Pauses before a watch restarts. They are short, because the operator sees no changes in the meantime.
const RESTART: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(200))
    .with_max_delay(Duration::from_secs(5))
    .without_max_times();

/// An endless watch. It yields its errors, and restarts by itself.
pub(crate) type Events<K> = BoxStream<'static, watcher::Result<Event<K>>>;

/// A kind whose objects can be cached.
pub(crate) trait Cached:
    Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + Sync + 'static
{
}

impl<K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + Sync + 'static> Cached for K {}

/// Returns an API for each of `namespaces`. An empty list means all namespaces.
pub(crate) fn apis<K>(client: &Client, namespaces: &[String]) -> Vec<Api<K>>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
{
    match namespaces {
        [] => vec![Api::all(client.clone())],
        names => names.iter().map(|name| Api::namespaced(client.clone(), name)).collect(),
    }
}

/// Starts a watch of complete objects. [`cache::watch`] trims them.
pub(crate) fn events<K: Cached>(api: Api<K>, config: watcher::Config) -> Events<K> {
    let seconds = u32::try_from(WATCH.as_secs()).unwrap_or(u32::MAX);
    // Each attempt to list starts with `Init`, which would reset the pause. After a failed attempt, it says nothing new.
    let mut is_list_empty = false;
    let is_news = move |event: &watcher::Result<Event<K>>| {
        let is_init = matches!(event, Ok(Event::Init));
        ready(event.is_err() || !(std::mem::replace(&mut is_list_empty, is_init) && is_init))
    };
    watcher::watcher(api, config.timeout(seconds)).filter(is_news).backoff(ExponentialBackoff::from(RESTART)).boxed()
}

/// Returns the HTTP status of a failed list or watch, if the API server responded.
pub(crate) fn status_code(error: &watcher::Error) -> Option<u16> {
    use watcher::Error::{InitialListFailed, WatchError, WatchFailed, WatchStartFailed};
    match error {
        InitialListFailed(kube::Error::Api(status))
        | WatchStartFailed(kube::Error::Api(status))
        | WatchFailed(kube::Error::Api(status))
        | WatchError(status) => Some(status.code),
        _ => None,
    }
}

/// Two consecutive versions of an object. `None` means that it does not exist.
pub(crate) struct Changed<K> {
    pub(crate) old: Option<Arc<K>>,
    pub(crate) new: Option<Arc<K>>,
    /// The object is part of the first list, so it may have existed for a long time.
    pub(crate) is_first_list: bool,
}

impl<K> Changed<K> {
    /// Returns the versions that exist, the old one first.
    pub(crate) fn versions(&self) -> impl Iterator<Item = &K> {
        self.old.iter().chain(&self.new).map(Arc::as_ref)
    }

    /// Checks whether the object was created or deleted, or its `part` has changed.
    pub(crate) fn differs<T: PartialEq>(&self, part: impl Fn(&K) -> T) -> bool {
        self.old.as_deref().map(&part) != self.new.as_deref().map(&part)
    }
}

/// The state of one namespace's watch.
struct List<K> {
    /// `None` for all namespaces.
    namespace: Option<String>,
    /// The objects of a list in progress. The previous ones stay visible until it is complete.
    coming: Vec<K>,
    is_complete: bool,
    /// The client error, such as 403, with which the last list failed.
    refusal: Option<Status>,
    /// The watch has failed, which has been logged.
    is_failing: bool,
}

/// The watched objects of one kind. They are updated only while [`Self::changed`] is awaited.
pub(crate) struct Watches<K: Cached> {
    /// The events of all watches, each with the index of its list.
    events: ReadyChunks<BoxStream<'static, (usize, watcher::Result<Event<K>>)>>,
    lists: Vec<List<K>>,
    writer: Writer<K>,
    store: Store<K>,
}

impl<K: Cached> Watches<K> {
    /// Watches all objects of `apis`, trimmed.
    pub(crate) fn new(apis: impl IntoIterator<Item = Api<K>>) -> Self
    where
        K: Trim,
    {
        Self::with(apis, |api| cache::watch(api, watcher::Config::default()))
    }

    /// Caches what `watch` yields for each of `apis`.
    pub(crate) fn with(apis: impl IntoIterator<Item = Api<K>>, watch: impl Fn(Api<K>) -> Events<K>) -> Self {
        let (mut lists, mut streams) = (Vec::new(), Vec::new());
        for (index, api) in apis.into_iter().enumerate() {
            let namespace = api.namespace().map(str::to_owned);
            lists.push(List { namespace, coming: Vec::new(), is_complete: false, refusal: None, is_failing: false });
            streams.push(watch(api).map(move |event| (index, event)));
        }
        // Each namespace has its own list, so the store is ready at once, and receives only single objects.
        let mut writer = Writer::default();
        writer.apply_watcher_event(&Event::InitDone);
        let events = select_all(streams).boxed().ready_chunks(BATCH_MAX);
        Self { events, lists, store: writer.as_reader(), writer }
    }

    /// Returns the cache, which other tasks can read.
    pub(crate) fn store(&self) -> &Store<K> {
        &self.store
    }

    /// Returns the objects, ordered by namespace and name.
    pub(crate) fn objects(&self) -> Vec<Arc<K>> {
        let mut all = self.store.state();
        all.sort_by(|a, b| (&a.meta().namespace, &a.meta().name).cmp(&(&b.meta().namespace, &b.meta().name)));
        all
    }

    /// Waits until objects have changed, or a list has completed or been refused. Cancelling the wait loses nothing.
    pub(crate) async fn changed(&mut self) -> Vec<Changed<K>> {
        let (mut changes, mut is_news) = (Vec::new(), false);
        while !is_news {
            let Some(batch) = self.events.next().await else { return std::future::pending().await };
            for (index, event) in batch {
                is_news |= self.apply(index, event, &mut changes);
            }
        }
        changes
    }

    /// Applies one watch event. Returns whether it ends the wait of [`Self::changed`].
    fn apply(&mut self, index: usize, event: watcher::Result<Event<K>>, changes: &mut Vec<Changed<K>>) -> bool {
        let Some(list) = self.lists.get_mut(index) else { return false };
        match event {
            Err(error) => return list.fail(&K::kind(&()), error),
            Ok(Event::Init) => list.coming.clear(),
            Ok(Event::InitApply(object)) => list.coming.push(object),
            Ok(Event::InitDone) => {
                let is_first_list = !std::mem::replace(&mut list.is_complete, true);
                (list.refusal, list.is_failing) = (None, false);
                for event in list.differences(&self.store) {
                    changes.extend(self.write(&event).map(|change| Changed { is_first_list, ..change }));
                }
                return true;
            }
            Ok(event) => {
                list.is_failing = false;
                changes.extend(self.write(&event));
                return true;
            }
        }
        false
    }

    fn write(&mut self, event: &Event<K>) -> Option<Changed<K>> {
        let (Event::Apply(object) | Event::Delete(object)) = event else { return None };
        let name = ObjectRef::from_obj(object);
        let old = self.store.get(&name);
        self.writer.apply_watcher_event(event);
        Some(Changed { old, new: self.store.get(&name), is_first_list: false })
    }

    /// Checks whether every namespace has been listed. Before that, the absence of an object means nothing.
    pub(crate) fn is_complete(&self) -> bool {
        self.lists.iter().all(|list| list.is_complete)
    }

    /// Checks whether every namespace has been listed, or has refused the list, for example because the CRD is missing.
    pub(crate) fn is_settled(&self) -> bool {
        self.lists.iter().all(|list| list.is_complete || list.refusal.is_some())
    }

    /// Returns the client error that keeps a namespace from being listed for the first time.
    pub(crate) fn refusal(&self) -> Option<&Status> {
        self.lists.iter().filter(|list| !list.is_complete).find_map(|list| list.refusal.as_ref())
    }

    /// Checks whether both this watch and `other` have listed every namespace, and at least one.
    ///
    /// A namespace in which both lists are forbidden is skipped. Deleting a namespace also deletes the operator's
    /// permissions in it, and that must not stop the other namespaces.
    pub(crate) fn is_complete_with<O: Cached>(&self, other: &Watches<O>) -> bool {
        let pairs = || self.lists.iter().zip(&other.lists);
        let listed = |(one, other): (&List<K>, &List<O>)| one.is_complete && other.is_complete;
        pairs().any(listed) && pairs().all(|pair| listed(pair) || pair.0.is_forbidden() && pair.1.is_forbidden())
    }
}

impl<K: Cached> List<K> {
    fn is_forbidden(&self) -> bool {
        self.refusal.as_ref().is_some_and(|status| status.code == 403)
    }

    /// Returns the events that bring `store` up to date with the list that has just completed.
    fn differences(&mut self, store: &Store<K>) -> Vec<Event<K>> {
        let listed = std::mem::take(&mut self.coming);
        let names: HashSet<_> = listed.iter().map(ObjectRef::from_obj).collect();
        let is_own = |object: &K| self.namespace.is_none() || object.meta().namespace == self.namespace;
        let deleted = store.state_filter(|object| is_own(object) && !names.contains(&ObjectRef::from_obj(object)));
        let is_new = |object: &K| {
            store
                .get(&ObjectRef::from_obj(object))
                .is_none_or(|old| old.resource_version() != object.resource_version())
        };
        let deleted = deleted.into_iter().map(|object| Event::Delete(Arc::unwrap_or_clone(object)));
        deleted.chain(listed.into_iter().filter(is_new).map(Event::Apply)).collect()
    }

    /// Logs the first of consecutive errors. Returns whether the list has been refused for a new reason.
    fn fail(&mut self, kind: &str, error: watcher::Error) -> bool {
        // An expired resource version is routine. The watch lists again.
        if status_code(&error) == Some(410) {
            return false;
        }
        match std::mem::replace(&mut self.is_failing, true) {
            true => tracing::debug!(kind, %error, "watch is still failing"),
            false => tracing::warn!(kind, %error, "failed to watch resources; retrying"),
        }
        match error {
            watcher::Error::InitialListFailed(kube::Error::Api(status)) if status.code < 429 => {
                let code = status.code;
                self.refusal.replace(*status).is_none_or(|before| before.code != code)
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, channel::mpsc};
    use k8s_openapi::api::core::v1::ConfigMap;
    use serde_json::json;

    use super::*;
    use crate::testing::api_server::{ApiServer, Fault};

    /// Parses `namespace/name/version`.
    fn object(text: &str) -> ConfigMap {
        let [namespace, name, version] = Vec::from_iter(text.split('/'))[..] else { panic!("{text}") };
        let metadata = json!({ "namespace": namespace, "name": name, "resourceVersion": version });
        serde_json::from_value(json!({ "metadata": metadata })).unwrap()
    }

    fn text(object: Option<&Arc<ConfigMap>>) -> String {
        object.map_or("-".to_owned(), |it| format!("{}{}", it.name_any(), it.resource_version().unwrap()))
    }

    #[tokio::test(start_paused = true)]
    async fn failing_list_is_retried_ever_more_slowly() {
        let server = ApiServer::new();
        server.set_faults(|_| Some(Fault::Refuse(503)));
        let events = events(Api::<ConfigMap>::all(server.client()), watcher::Config::default());
        events.take_until(tokio::time::sleep(Duration::from_secs(20))).count().await;
        assert_eq!(server.calls().len(), 8, "after 0, 0.2, 0.6, 1.4, 3, 6.2, 11.2 and 16.2 s");
    }

    #[tokio::test]
    async fn list_replaces_only_its_own_namespace_and_only_when_it_is_complete() {
        let (senders, receivers): (Vec<_>, Vec<_>) = (0..2).map(|_| mpsc::unbounded::<Event<ConfigMap>>()).unzip();
        let receivers = std::sync::Mutex::new(receivers);
        let apis = apis(&ApiServer::new().client(), &["one".to_owned(), "two".to_owned()]);
        let mut watches = Watches::with(apis, |_| receivers.lock().unwrap().remove(0).map(Ok).boxed());
        let mut send = |index: usize, events: Vec<Event<ConfigMap>>| {
            events.into_iter().for_each(|event| senders[index].unbounded_send(event).unwrap());
            let changes = watches.changed().now_or_never().unwrap_or_default();
            let change = |it: &Changed<_>| format!("{}>{}", text(it.old.as_ref()), text(it.new.as_ref()));
            let (changes, all) = (changes.iter().map(change), watches.objects());
            let all = all.iter().map(|it| text(Some(it)));
            (Vec::from_iter(changes).join(" "), Vec::from_iter(all).join(" "), watches.is_complete())
        };
        let listed = |text| Event::InitApply(object(text));
        let step = |changes: &str, all: &str, is_complete| (changes.to_owned(), all.to_owned(), is_complete);
        assert_eq!(send(0, vec![Event::Init, listed("one/a/1"), listed("one/b/1")]), step("", "", false));
        assert_eq!(send(0, vec![Event::InitDone]), step("->a1 ->b1", "a1 b1", false));
        assert_eq!(send(1, vec![Event::Init, listed("two/x/1"), Event::InitDone]), step("->x1", "a1 b1 x1", true));
        assert_eq!(send(0, vec![Event::Apply(object("one/c/1"))]), step("->c1", "a1 b1 c1 x1", true));
        assert_eq!(send(0, vec![Event::Init, listed("one/b/1"), listed("one/c/2")]), step("", "a1 b1 c1 x1", true));
        assert_eq!(send(0, vec![Event::InitDone]), step("a1>- c1>c2", "b1 c2 x1", true));
        assert_eq!(send(1, vec![Event::Delete(object("two/x/2"))]), step("x1>-", "b1 c2", true));
    }
}
