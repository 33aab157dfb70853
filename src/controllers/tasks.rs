//! Helpers for background tasks that react to `watch` channels.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError, Weak},
    time::Duration,
};

use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use tokio::{sync::watch, time::timeout};
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument;

/// Handle of a background task. Dropping it aborts the task.
pub(crate) type Task = AbortOnDropHandle<()>;

/// Spawns a task that runs at most until the returned handle is dropped. It inherits the current span.
pub(crate) fn spawn<F: Future<Output: Send> + Send + 'static>(task: F) -> AbortOnDropHandle<F::Output> {
    AbortOnDropHandle::new(tokio::spawn(task.in_current_span()))
}

/// Waits until `input` changes or `pause` has passed. Returns false if the channel is closed and the task should end.
pub(crate) async fn next_round<T>(input: &mut watch::Receiver<T>, pause: Duration) -> bool {
    !matches!(timeout(pause, input.changed()).await, Ok(Err(_)))
}

/// Yields the value of `input` after each change, until the channel is closed.
pub(crate) fn changes<T: Clone + Send + Sync + 'static>(input: watch::Receiver<T>) -> BoxStream<'static, T> {
    let next = |mut input: watch::Receiver<T>| async move {
        input.changed().await.ok()?;
        let value = input.borrow_and_update().clone();
        Some((value, input))
    };
    stream::unfold(input, next).boxed()
}

/// Stores `value`, and wakes the receivers only if it differs from the previous one.
pub(crate) fn send_if_changed<T: PartialEq>(sender: &watch::Sender<T>, value: T) {
    sender.send_if_modified(|current| std::mem::replace(current, value) != *current);
}

/// The latest value of a background task, which runs as long as this handle exists.
#[derive(Debug)]
pub(crate) struct Published<T> {
    /// `None` until the task has its first value.
    pub(crate) latest: watch::Receiver<Option<T>>,
    _task: Task,
}

/// Background tasks by key. The clusters of a fleet need the same ones, and share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct SharedTasks<T>(Arc<Mutex<BTreeMap<String, Weak<Published<T>>>>>);

impl<T> SharedTasks<T> {
    /// Returns the task with this key, and starts it if it does not run.
    pub(crate) fn get<F>(&self, key: String, start: impl FnOnce(watch::Sender<Option<T>>) -> F) -> Arc<Published<T>>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let mut tasks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        tasks.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
            let (sender, latest) = watch::channel(None);
            // The task has no span, because it belongs to no single cluster.
            let task = Arc::new(Published { latest, _task: AbortOnDropHandle::new(tokio::spawn(start(sender))) });
            tasks.retain(|_, task| task.strong_count() > 0);
            tasks.insert(key, Arc::downgrade(&task));
            task
        })
    }
}
