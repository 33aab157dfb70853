//! Helpers for background tasks that react to `watch` channels.

use std::time::Duration;

use tokio::{sync::watch, time::timeout};
use tokio_util::task::AbortOnDropHandle;

/// Handle of a background task. Dropping it aborts the task.
pub(crate) type Task = AbortOnDropHandle<()>;

/// Spawns a task that runs at most until the returned handle is dropped.
pub(crate) fn spawn<F: Future<Output: Send> + Send + 'static>(task: F) -> AbortOnDropHandle<F::Output> {
    AbortOnDropHandle::new(tokio::spawn(task))
}

/// Waits until `input` changes or `pause` has passed. Returns false if the channel is closed and the task should end.
pub(crate) async fn next_round<T>(input: &mut watch::Receiver<T>, pause: Duration) -> bool {
    !matches!(timeout(pause, input.changed()).await, Ok(Err(_)))
}

/// Stores `value`, and wakes the receivers only if it differs from the previous one.
pub(crate) fn send_if_changed<T: PartialEq>(sender: &watch::Sender<T>, value: T) {
    sender.send_if_modified(|current| std::mem::replace(current, value) != *current);
}
