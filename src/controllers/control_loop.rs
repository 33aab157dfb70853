//! The control loop of fleets, users, databases, instances and backups.
//!
//! The loop is kube-runtime's [`applier`], on which its `Controller` is built. `Controller` itself accepts a custom watch
//! only with an unstable feature, and its own watch would cache objects of unbounded size.

pub(super) mod per_cluster;

use std::{convert::Infallible, sync::Arc, time::Duration};

use futures::{
    StreamExt,
    future::{BoxFuture, ready},
    stream::{self, BoxStream},
};
use kube::{
    Resource, ResourceExt,
    runtime::{
        applier,
        controller::{Action, Config},
        reflector::{ObjectRef, Store, reflector, store::Writer},
        watcher::Event,
    },
};
use tokio::task::JoinError;

use super::{shared::Shared, tasks::spawn};

/// Pause before an object is reconciled again after its reconciliation panicked.
const AFTER_PANIC: Duration = Duration::from_secs(10);

/// The objects that are due for a reconciliation.
pub(super) type Triggers<K> = BoxStream<'static, ObjectRef<K>>;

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

/// Applies the `events` of a watch to a store. After each change of the store, `changed` selects the objects that are due.
pub(super) fn triggers<K>(
    writer: Writer<K>,
    events: BoxStream<'static, Event<K>>,
    mut changed: impl FnMut() -> Vec<ObjectRef<K>> + Send + 'static,
) -> Triggers<K>
where
    K: Resource<DynamicType = ()> + Clone + Send + Sync + 'static,
{
    let due = reflector(writer, events.map(Ok).boxed()).flat_map(move |event| {
        // The store does not change until a list is complete.
        let listing = matches!(event, Ok(Event::Init | Event::InitApply(_)));
        stream::iter(if listing { Vec::new() } else { changed() })
    });
    due.boxed()
}

/// Reconciles each object of `store` when it is triggered, and again when its last [`Action`] says so. Returns when
/// `triggers` ends.
///
/// Each reconciliation has its own task, so a slow or panicking one does not affect the others. Those of one object never
/// overlap. `controller` names the caller in the log.
pub(super) async fn run<K>(
    controller: &'static str,
    store: Store<K>,
    triggers: Triggers<K>,
    config: Config,
    reconcile: impl Fn(Arc<K>) -> BoxFuture<'static, Action> + Send + 'static,
) where
    K: Resource<DynamicType = ()> + Clone + Send + Sync + 'static,
{
    let after_panic = move |object: Arc<K>, error: &JoinError, _: Arc<()>| {
        let (namespace, name) = (object.namespace(), object.name_any());
        tracing::error!(controller, namespace, name, %error, "a reconciliation panicked; retrying");
        Action::requeue(AFTER_PANIC)
    };
    let spawned = move |object: Arc<K>, _: Arc<()>| spawn(reconcile(object));
    let queue = triggers.map(Ok::<_, Infallible>).boxed();
    // The only errors are panics, which `after_panic` logs, and triggers for objects that have been deleted.
    applier(spawned, after_panic, Arc::new(()), store, queue, config).boxed().for_each(|_| ready(())).await;
}
