//! Implements `baton job wait`, the process of a waiting Job. It takes either failovers or hooks from the operator.

mod failovers;
mod hooks;
mod process;

use std::{
    io,
    net::SocketAddr,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use axum::{Json, routing::post};
use baton_http::listener;
use rustix::process::{WaitOptions, wait};
use tokio::{
    signal::unix::{SignalKind, signal},
    time::{Instant, timeout},
};
use tokio_util::task::TaskTracker;

pub(crate) use self::process::lacks_program;
use super::failover;
use crate::controllers::waiting::protocol::{HEARTBEAT, Heartbeat, Status};

/// Time without a heartbeat after which no operator needs this Job.
const ABANDONED: Duration = Duration::from_secs(120);
/// Time after its last failover or hook from which the Job can be replaced. The outage is over by then, and the results
/// are in the records.
const SETTLED: Duration = Duration::from_secs(60);
/// Age from which the Job asks to be replaced. kube-prometheus fires `KubeJobNotCompleted` after 12 hours.
const LIFETIME: Duration = Duration::from_secs(10 * 3600);
/// Time for which the operator can still fetch the last results.
const LINGER: Duration = Duration::from_secs(1);

/// The state that decides when the Job ends.
struct Lifecycle {
    started: Instant,
    /// The running work. The tracker is closed once the Job takes no more.
    work: TaskTracker,
    heartbeat_at: Mutex<Instant>,
    failover_ended_at: Mutex<Option<Instant>>,
    /// End of the last hook, apart from dry runs.
    hook_ended_at: Mutex<Option<Instant>>,
}

fn lock<T>(value: &Mutex<T>) -> MutexGuard<'_, T> {
    value.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Lifecycle {
    fn new() -> Arc<Self> {
        let now = Instant::now();
        Arc::new(Self {
            started: now,
            work: TaskTracker::new(),
            heartbeat_at: now.into(),
            failover_ended_at: None.into(),
            hook_ended_at: None.into(),
        })
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn heartbeat(&self, Heartbeat { retire }: &Heartbeat) -> Status {
        *lock(&self.heartbeat_at) = Instant::now();
        // If the leader fails now, the next one learns only from this Job that a hook has run.
        let is_settled = self.work.is_empty() && lock(&self.hook_ended_at).is_none_or(|at| at.elapsed() >= SETTLED);
        if *retire && is_settled && self.work.close() {
            tracing::info!("ending, because another waiting Job has replaced this one");
        }
        // Process 1 inherits the daemons that hooks have started. While a hook runs, this could take its exit status.
        while std::process::id() == 1 && self.work.is_empty() && matches!(wait(WaitOptions::NOHANG), Ok(Some(_))) {}
        let spent = self.started.elapsed() >= LIFETIME
            || self.work.is_empty() && lock(&self.failover_ended_at).is_some_and(|at| at.elapsed() >= SETTLED);
        Status { now_ms: self.now_ms(), spent, closing: self.work.is_closed(), lacks_program: lacks_program() }
    }

    /// Waits until the Job is no longer needed and has finished its work.
    async fn ended(&self) {
        while timeout(ABANDONED / 10, self.work.wait()).await.is_err() {
            if lock(&self.heartbeat_at).elapsed() >= ABANDONED && self.work.close() {
                tracing::info!("ending, because no operator uses this waiting Job");
            }
        }
    }
}

/// Serves the operator until the Job is no longer needed. With `failovers`, the settings of each failover apart from its
/// record, it executes those. Otherwise it runs hooks.
pub(crate) async fn run(address: SocketAddr, tls: PathBuf, failovers: Option<failover::Settings>) -> io::Result<()> {
    let (lifecycle, mut term) = (Lifecycle::new(), signal(SignalKind::terminate())?);
    let router = match failovers {
        Some(settings) => {
            failovers::router(Arc::clone(&lifecycle), failover::client().await.map_err(io::Error::other)?, settings)
        }
        None => hooks::router(Arc::clone(&lifecycle)),
    };
    let (shared, work) = (Arc::clone(&lifecycle), lifecycle.work.clone());
    let heartbeat = move |Json(heartbeat): Json<Heartbeat>| async move { Json(shared.heartbeat(&heartbeat)) };
    tokio::spawn(listener::serve(listener::bind(address).await?, Some(tls), router.route(HEARTBEAT, post(heartbeat))));
    tokio::spawn(async move { term.recv().await.map(|()| work.close()) });
    tracing::info!("waiting for work from the operator");
    lifecycle.ended().await;
    tokio::time::sleep(LINGER).await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn job_ends_without_heartbeats_but_not_before_its_work() {
        let lifecycle = Lifecycle::new();
        for _ in 0..5 {
            assert!(timeout(ABANDONED / 2, lifecycle.ended()).await.is_err());
            assert!(!lifecycle.heartbeat(&Heartbeat { retire: false }).closing);
        }
        lifecycle.work.spawn(sleep(ABANDONED * 3));
        assert!(timeout(ABANDONED * 2, lifecycle.ended()).await.is_err());
        assert!(timeout(ABANDONED * 2, lifecycle.ended()).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn job_asks_to_be_replaced_before_it_has_run_for_12_hours() {
        let lifecycle = Lifecycle::new();
        sleep(Duration::from_secs(3600)).await;
        assert!(!lifecycle.heartbeat(&Heartbeat { retire: false }).spent);
        sleep(Duration::from_secs(10 * 3600)).await;
        let status = lifecycle.heartbeat(&Heartbeat { retire: false });
        assert!(status.spent && !status.closing, "it takes work until its replacement is ready");
        assert!(lifecycle.heartbeat(&Heartbeat { retire: true }).closing);
    }
}
