//! The thread on which the elections run, so that a renewal never waits for other work of the process.

use std::{io, time::Duration};

use tokio::{
    runtime::{Builder, Handle, Runtime},
    time::{sleep, timeout},
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::Elector;
use crate::{
    core::election::{Lost, Outcome},
    engine::ports::Clock,
};

/// Time for which the other threads may run no new task before the Lease is left to expire. A process that hangs must not
/// keep its Lease through this thread.
const STALLED: Duration = Duration::from_secs(30);
/// Interval between two checks of the other threads.
const CHECK: Duration = Duration::from_secs(5);

/// A thread with its own runtime. It ends when this value is dropped.
#[derive(Debug)]
pub(crate) struct LeaseThread {
    /// `None` only while the value is being dropped.
    runtime: Option<Runtime>,
    handle: Handle,
}

impl LeaseThread {
    pub(crate) fn start() -> io::Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(1).thread_name("lease").enable_all().build()?;
        Ok(Self { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }

    /// Calls `create` so that the tasks that it spawns, such as those of an API client, run on this thread.
    pub(crate) fn enter<T>(&self, create: impl FnOnce() -> T) -> T {
        let _entered = self.handle.enter();
        create()
    }

    /// Runs an election on this thread, as [`Elector::run`] does.
    pub(crate) async fn run<C: Clock>(&self, elector: Elector<C>, end: CancellationToken) -> Result<Outcome, Lost> {
        let workers = Handle::current();
        let election = async move {
            tokio::select! {
                outcome = Box::pin(elector.run(end)) => outcome,
                () = stalled(workers) => Err(Lost::Validity),
            }
        };
        AbortOnDropHandle::new(self.handle.spawn(election)).await.unwrap_or(Err(Lost::Validity))
    }
}

impl Drop for LeaseThread {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// Returns when `workers` has not run a new task within [`STALLED`].
async fn stalled(workers: Handle) {
    while timeout(STALLED, workers.spawn(async {})).await.is_ok() {
        sleep(CHECK).await;
    }
    tracing::error!(seconds = STALLED.as_secs(), "the operator's tasks make no progress; leaving the leader election");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_workers_that_run_nothing_count_as_stalled() {
        assert!(timeout(STALLED * 3, stalled(Handle::current())).await.is_err());
        // No thread drives this runtime.
        let idle = Builder::new_current_thread().build().unwrap();
        let ended = timeout(STALLED * 3, stalled(idle.handle().clone())).await;
        idle.shutdown_background();
        assert!(ended.is_ok());
    }
}
