//! Runs the control loop with one stateful controller for each cluster.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use futures::{FutureExt, future::BoxFuture};
use kube::{
    ResourceExt,
    core::{ObjectMeta, PartialObjectMeta, PartialObjectMetaExt},
    runtime::{
        controller::{Action, Config},
        reflector::{ObjectRef, store, store::Writer},
        watcher::Event,
    },
};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::Triggers;
use crate::{core::model::id::ClusterKey, v1alpha1::MysqlCluster};

/// A cluster in the queue. It has only a namespace and a name, because each controller has its own source of objects.
pub(in crate::controllers) type Queued = PartialObjectMeta<MysqlCluster>;

/// The controller of one cluster.
pub(in crate::controllers) trait ClusterController: Send {
    /// Runs one reconciliation, and returns the pause before the next.
    fn run_once(&mut self) -> BoxFuture<'_, Duration>;
}

/// The controller of a cluster between its reconciliations.
struct Slot {
    /// `None` before the first reconciliation, and after one that panicked.
    controller: Option<Box<dyn ClusterController>>,
    create: Box<dyn Fn() -> Box<dyn ClusterController> + Send>,
}

/// A cluster that the loop reconciles.
struct Entry {
    slot: Arc<tokio::sync::Mutex<Slot>>,
    /// Cancels a running reconciliation when the cluster is removed.
    removed: DropGuard,
}

type Entries = Mutex<BTreeMap<ClusterKey, Entry>>;

/// The clusters that a loop reconciles.
pub(in crate::controllers) struct Clusters {
    writer: Writer<Queued>,
    entries: Arc<Entries>,
}

impl Clusters {
    /// Adds a cluster unless it is known, and returns the trigger for its reconciliation. `create` is called for the first
    /// reconciliation, and again after a panic.
    pub(in crate::controllers) fn add<C: ClusterController + 'static>(
        &mut self,
        key: &ClusterKey,
        create: impl Fn() -> C + Send + 'static,
    ) -> ObjectRef<Queued> {
        let slot = Slot { controller: None, create: Box::new(move || Box::new(create())) };
        let entry = || Entry { slot: Arc::new(slot.into()), removed: CancellationToken::new().drop_guard() };
        lock(&self.entries).entry(key.clone()).or_insert_with(entry);
        self.writer.apply_watcher_event(&Event::Apply(queued(key)));
        ObjectRef::new(&key.name).within(&key.namespace)
    }

    /// Removes a cluster, cancels its running reconciliation and drops its controller.
    pub(in crate::controllers) fn remove(&mut self, key: &ClusterKey) {
        lock(&self.entries).remove(key);
        self.writer.apply_watcher_event(&Event::Delete(queued(key)));
    }
}

/// Runs the loop. The stream that `track` returns must keep the [`Clusters`] up to date, and yield those that are due.
pub(in crate::controllers) async fn run(
    name: &'static str,
    config: Config,
    track: impl FnOnce(Clusters) -> Triggers<Queued>,
) {
    let (store, mut writer) = store();
    writer.apply_watcher_event(&Event::InitDone);
    let entries = Arc::new(Entries::default());
    let triggers = track(Clusters { writer, entries: Arc::clone(&entries) });
    let reconcile = move |object: Arc<Queued>| {
        let key = ClusterKey { namespace: object.namespace().unwrap_or_default(), name: object.name_any() };
        let entry = lock(&entries).get(&key).map(|entry| (Arc::clone(&entry.slot), entry.removed.token().clone()));
        async move {
            let Some((slot, removed)) = entry else { return Action::await_change() };
            removed.run_until_cancelled(reconcile(&slot)).await.map_or_else(Action::await_change, Action::requeue)
        }
        .boxed()
    };
    super::run(name, store, triggers, config, reconcile).await;
}

/// Takes the controller out of its slot while it runs, so that a panic drops its state.
async fn reconcile(slot: &tokio::sync::Mutex<Slot>) -> Duration {
    let mut slot = slot.lock().await;
    let mut controller = slot.controller.take().unwrap_or_else(|| (slot.create)());
    let pause = controller.run_once().await;
    slot.controller = Some(controller);
    pause
}

fn lock(entries: &Entries) -> MutexGuard<'_, BTreeMap<ClusterKey, Entry>> {
    entries.lock().unwrap_or_else(PoisonError::into_inner)
}

fn queued(key: &ClusterKey) -> Queued {
    let (name, namespace) = (Some(key.name.clone()), Some(key.namespace.clone()));
    ObjectMeta { name, namespace, ..ObjectMeta::default() }.into_response_partial()
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use futures::{StreamExt, stream};
    use tokio::{sync::mpsc, time::sleep};

    use super::*;
    use crate::controllers::tasks::spawn;

    /// Counts its reconciliations, and panics in the one with the number `panics_in`.
    #[derive(Clone)]
    struct Counter {
        count: Arc<AtomicU32>,
        panics_in: u32,
    }

    impl ClusterController for Counter {
        fn run_once(&mut self) -> BoxFuture<'_, Duration> {
            Box::pin(async move {
                assert_ne!(self.count.fetch_add(1, Ordering::Relaxed) + 1, self.panics_in);
                Duration::from_secs(4)
            })
        }
    }

    #[tokio::test(start_paused = true)]
    async fn each_cluster_is_reconciled_at_its_own_pace_until_it_is_removed_even_after_a_panic() {
        let (sender, receiver) = mpsc::channel::<(&str, Option<Counter>)>(2);
        let track = |clusters: Clusters| {
            let changes = stream::unfold((clusters, receiver), async |(mut clusters, mut receiver)| {
                let (name, counter) = receiver.recv().await?;
                let key = ClusterKey { namespace: "prod".to_owned(), name: name.to_owned() };
                let trigger = counter.map(|counter| clusters.add(&key, move || counter.clone()));
                if trigger.is_none() {
                    clusters.remove(&key);
                }
                Some((stream::iter(trigger), (clusters, receiver)))
            });
            changes.flatten().boxed()
        };
        let _loop = spawn(run("test", Config::default(), track));
        let counts: [Arc<AtomicU32>; 2] = Default::default();
        let counts_after = async |seconds| {
            sleep(Duration::from_secs(seconds)).await;
            counts.each_ref().map(|count| count.load(Ordering::Relaxed))
        };
        for (name, count, panics_in) in [("steady", &counts[0], 0), ("faulty", &counts[1], 1)] {
            assert!(sender.send((name, Some(Counter { count: Arc::clone(count), panics_in }))).await.is_ok());
        }
        assert_eq!(counts_after(9).await, [3, 1]);
        assert!(sender.send(("steady", None)).await.is_ok());
        assert_eq!(counts_after(6).await, [3, 3]);
        assert_eq!(Arc::strong_count(&counts[0]), 1, "the controller of a removed cluster must be dropped");
    }
}
