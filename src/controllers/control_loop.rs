//! Runs a [`Reconciler`] on kube-runtime's [`Controller`], and keeps a state for each object.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    panic::AssertUnwindSafe,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use futures::{
    FutureExt, StreamExt,
    future::{BoxFuture, ready},
    stream::{self, BoxStream},
};
use kube::{
    Resource, ResourceExt,
    runtime::{
        Controller,
        controller::{Action, Config},
        reflector::{ObjectRef, Store},
    },
};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tracing::{Instrument, Span};

use super::{model::key_of, shared::Shared};
use crate::{
    core::model::id::ClusterKey,
    k8s::watches::{Cached, Changed, Watches},
    v1alpha1::MysqlCluster,
};

/// Pause before an object is reconciled again after its reconciliation panicked.
const AFTER_PANIC: Duration = Duration::from_secs(10);
/// Number of requests for a reconciliation that can wait.
const REQUESTS_MAX: usize = 64;

/// The namespaces and names of the objects that are due for a reconciliation.
pub(super) type Triggers = BoxStream<'static, ClusterKey>;

/// The work of one controller.
pub(super) trait Reconciler: Send + Sync + 'static {
    /// The kind that is reconciled.
    type Object: Cached;
    /// The state of one object between its reconciliations.
    type State: Send + 'static;

    /// Reconciles one object, and returns when to do so again. `state` is `None` the first time, and after a panic.
    ///
    /// Each call has its own task, so a slow one delays no other object. The calls for one name never overlap. A call is
    /// cancelled when its object is deleted.
    fn reconcile(
        &self,
        object: Arc<Self::Object>,
        state: &mut Option<Self::State>,
    ) -> impl Future<Output = Action> + Send;

    /// Runs after the last reconciliation of a deleted object, and before the first one of a new object with its name.
    fn deleted(&self, _key: &ClusterKey) -> impl Future<Output = ()> + Send {
        ready(())
    }
}

/// Runs a new `control` future in each period of leadership, until one of them returns. The future is dropped with all
/// its state when leadership ends, because another leader may then change the objects.
pub(super) async fn while_leading<F: Future<Output = ()>>(shared: &Shared, mut control: impl FnMut() -> F) {
    loop {
        shared.wait_until_leads(true).await;
        tokio::select! {
            () = control() => return,
            () = shared.wait_until_leads(false) => {}
        }
    }
}

/// Returns a channel through which other tasks request reconciliations.
pub(super) fn requests() -> (mpsc::Sender<ClusterKey>, Triggers) {
    let (sender, mut receiver) = mpsc::channel(REQUESTS_MAX);
    (sender, stream::poll_fn(move |context| receiver.poll_recv(context)).boxed())
}

/// Keeps `watches` up to date, and yields the objects that `due` selects for each change.
pub(super) fn triggers<K: Cached>(watches: Watches<K>, due: fn(&Changed<K>, &Store<K>) -> Vec<ClusterKey>) -> Triggers {
    let batches = stream::unfold(watches, move |mut watches| async move {
        let changes = watches.changed().await;
        let keys = Vec::from_iter(changes.iter().flat_map(|change| due(change, watches.store())));
        Some((stream::iter(keys), watches))
    });
    batches.flatten().boxed()
}

/// Reconciles an object of `store` when `triggers` names it, and again when its last [`Action`] says so. `triggers` must
/// name an object after its creation and after its deletion.
pub(super) async fn run<R: Reconciler>(reconciler: R, store: Store<R::Object>, triggers: Triggers, config: Config) {
    let control = Arc::new(Control { reconciler, store: store.clone(), slots: Mutex::default() });
    let tracker = Arc::clone(&control);
    let triggers = triggers.then(move |key| Arc::clone(&tracker).track(key)).boxed();
    let reconcile = Box::new(move |object| Arc::clone(&control).reconcile(object).boxed());
    run_controller(store, triggers, config, reconcile).await;
}

/// Is generic only over the kind, so that the reconcilers of a kind share the code of [`Controller`].
async fn run_controller<K: Cached>(
    store: Store<K>,
    triggers: BoxStream<'static, ObjectRef<K>>,
    config: Config,
    reconcile: Box<dyn Fn(Arc<K>) -> BoxFuture<'static, Action> + Send>,
) {
    // The controller's own watch would cache objects of unbounded size, so all triggers come from Baton's.
    let controller = Controller::for_stream(stream::empty(), store).reconcile_on(triggers).with_config(config);
    let reconcile = move |object: Arc<K>, _: Arc<()>| reconcile(object).map(Ok::<_, Infallible>);
    let results = controller.run(reconcile, |_, never, _| match *never {}, Arc::new(()));
    // The only errors are triggers for objects that have been deleted.
    results.boxed().for_each(|_| ready(())).await;
}

/// The state of one object.
struct Slot<S> {
    uid: Option<String>,
    state: tokio::sync::Mutex<Option<S>>,
    deleted: CancellationToken,
}

type Slots<S> = BTreeMap<ClusterKey, Arc<Slot<S>>>;

struct Control<R: Reconciler> {
    reconciler: R,
    store: Store<R::Object>,
    slots: Mutex<Slots<R::State>>,
}

impl<R: Reconciler> Control<R> {
    fn slots(&self) -> MutexGuard<'_, Slots<R::State>> {
        self.slots.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Ends the slot of a deleted object, and creates that of a new one. Only the stream of triggers does so, in its order.
    async fn track(self: Arc<Self>, key: ClusterKey) -> ObjectRef<R::Object> {
        let name = ObjectRef::new(&key.name).within(&key.namespace);
        let uid = self.store.get(&name).map(|object| object.uid());
        let ended = self.slots().get(&key).filter(|slot| Some(&slot.uid) != uid.as_ref()).cloned();
        if let Some(ended) = ended {
            self.slots().remove(&key);
            ended.deleted.cancel();
            drop(ended.state.lock().await.take());
            self.reconciler.deleted(&key).await;
        }
        if let Some(uid) = uid {
            let slot = || Arc::new(Slot { uid, state: None.into(), deleted: CancellationToken::new() });
            self.slots().entry(key).or_insert_with(slot);
        }
        name
    }

    async fn reconcile(self: Arc<Self>, object: Arc<R::Object>) -> Action {
        let key = key_of(&*object);
        // Without a slot, the object's trigger is still on its way.
        let slot = self.slots().get(&key).filter(|slot| slot.uid == object.meta().uid).cloned();
        let Some(slot) = slot else { return Action::await_change() };
        let mut state = slot.state.lock().await;
        if slot.deleted.is_cancelled() {
            return Action::await_change();
        }
        let span = span(&R::Object::kind(&()), &key);
        let reconciled = AssertUnwindSafe(self.reconciler.reconcile(object, &mut state)).catch_unwind();
        let reconciled = slot.deleted.run_until_cancelled(Box::pin(reconciled.instrument(span.clone()))).await;
        reconciled.unwrap_or(Ok(Action::await_change())).unwrap_or_else(|_| {
            tracing::error!(parent: &span, "a reconciliation panicked; retrying");
            *state = None;
            Action::requeue(AFTER_PANIC)
        })
    }
}

/// Returns the span that names the object in each log line of its reconciliation.
fn span(kind: &str, key: &ClusterKey) -> Span {
    match kind == MysqlCluster::kind(&()) {
        true => tracing::error_span!("reconcile", cluster = %key),
        false => tracing::error_span!("reconcile", kind, namespace = key.namespace, name = key.name),
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::ConfigMap;
    use kube::runtime::{reflector::store, watcher::Event};
    use serde_json::json;
    use tokio::time::sleep;

    use super::*;
    use crate::controllers::tasks::spawn;

    /// Logs each call with the number of calls that its state has seen. The UID says how a call behaves.
    #[derive(Clone, Default)]
    struct Counter(Arc<Mutex<Vec<String>>>);

    impl Reconciler for Counter {
        type Object = ConfigMap;
        type State = u32;

        async fn reconcile(&self, object: Arc<ConfigMap>, state: &mut Option<u32>) -> Action {
            let (uid, count) = (object.uid().unwrap(), state.insert(state.unwrap_or(0) + 1));
            if uid == "slow" {
                sleep(Duration::from_secs(5)).await;
            }
            self.0.lock().unwrap().push(format!("{uid} {count}"));
            assert!(uid != "faulty" || *count < 2);
            Action::requeue(Duration::from_secs(4))
        }

        async fn deleted(&self, key: &ClusterKey) {
            sleep(Duration::from_millis(100)).await;
            self.0.lock().unwrap().push(format!("{} deleted", key.name));
        }
    }

    type Step = (fn(ConfigMap) -> Event<ConfigMap>, &'static str, u64);

    /// Applies each event of the object `shop`, and returns the calls in the seconds after it.
    async fn calls(steps: &[Step]) -> Vec<String> {
        let (counter, (store, mut writer), (requests, triggers)) = (Counter::default(), store(), requests());
        writer.apply_watcher_event(&Event::InitDone);
        let _control = spawn(run(counter.clone(), store, triggers, Config::default()));
        let mut calls = Vec::new();
        for (event, uid, seconds) in steps {
            let metadata = json!({ "name": "shop", "namespace": "prod", "uid": uid });
            let object: ConfigMap = serde_json::from_value(json!({ "metadata": metadata })).unwrap();
            writer.apply_watcher_event(&event(object.clone()));
            requests.send(key_of(&object)).await.unwrap();
            sleep(Duration::from_secs(*seconds)).await;
            calls.push(std::mem::take(&mut *counter.0.lock().unwrap()).join(", "));
        }
        calls
    }

    #[tokio::test(start_paused = true)]
    async fn object_is_reconciled_at_its_own_pace_until_it_is_deleted() {
        let calls = calls(&[(Event::Apply, "a", 9), (Event::Delete, "a", 20)]).await;
        assert_eq!(calls, ["a 1, a 2, a 3", "shop deleted"]);
    }

    #[tokio::test(start_paused = true)]
    async fn panic_drops_the_state_and_delays_the_next_call() {
        assert_eq!(calls(&[(Event::Apply, "faulty", 15)]).await, ["faulty 1, faulty 2, faulty 1"]);
    }

    #[tokio::test(start_paused = true)]
    async fn replaced_object_is_cancelled_and_reported_before_its_successor_starts() {
        let calls = calls(&[(Event::Apply, "slow", 1), (Event::Apply, "b", 6)]).await;
        assert_eq!(calls, ["", "shop deleted, b 1, b 2"]);
    }
}
