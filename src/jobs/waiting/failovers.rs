//! Executes announced failovers side by side. Each has its own identity and executor lease, as in a Job of its own.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use axum::{Json, Router, http::StatusCode, routing::post};
use kube::Client;
use tokio::time::{Instant, timeout};

use super::{Lifecycle, lock};
use crate::{
    controllers::waiting::protocol::{FAILOVER, Failover, LONG_POLL, Stage},
    jobs::failover::{JobOutcome, Settings, handoff::Handoff, run_announced},
    k8s::deadline,
};

/// Maximum number of concurrent failovers. The operator executes further ones itself.
const FAILOVERS_MAX: usize = 64;
/// Time after which the Job leaves a failover to the operator.
const DEADLINE: Duration = Duration::from_secs(3600);

struct Failovers {
    lifecycle: Arc<Lifecycle>,
    client: Client,
    settings: Settings,
    /// The running failovers, by record.
    running: Mutex<BTreeMap<String, Weak<Handoff>>>,
}

pub(super) fn router(lifecycle: Arc<Lifecycle>, client: Client, settings: Settings) -> Router {
    let failovers = Arc::new(Failovers { lifecycle, client, settings, running: Mutex::default() });
    let announce = move |Json(failover): Json<Failover>| async move {
        let limit = if failover.stage == Stage::Waiting { LONG_POLL } else { Duration::ZERO };
        match failovers.announce(&failover) {
            Ok(handoff) => Ok(Json(handoff.missing(&failover.servers, limit).await)),
            Err(reason) => Err((StatusCode::SERVICE_UNAVAILABLE, reason)),
        }
    };
    Router::new().route(FAILOVER, post(announce))
}

impl Failovers {
    fn announce(self: &Arc<Self>, failover: &Failover) -> Result<Arc<Handoff>, &'static str> {
        deadline::adopt(failover.allowance_ms);
        let mut running = lock(&self.running);
        running.retain(|_, handoff| handoff.strong_count() > 0);
        let handoff = match running.get(&failover.record).and_then(Weak::upgrade) {
            Some(handoff) => handoff,
            None if self.lifecycle.work.is_closed() => return Err("the Job is ending"),
            None if running.len() >= FAILOVERS_MAX => return Err("the Job is executing too many failovers"),
            None => {
                let handoff = Arc::new(Handoff::announced(&failover.servers));
                running.insert(failover.record.clone(), Arc::downgrade(&handoff));
                let execution =
                    Arc::clone(self).execute(failover.cluster.clone(), failover.record.clone(), Arc::clone(&handoff));
                self.lifecycle.work.spawn(execution);
                handoff
            }
        };
        drop(running);
        if let (Stage::Delegated, Some(delegated)) = (failover.stage, &handoff.delegated) {
            delegated.notify_one();
        }
        Ok(handoff)
    }

    async fn execute(self: Arc<Self>, cluster: String, recovery: String, handoff: Arc<Handoff>) {
        let settings = Settings { record: recovery.clone(), ..self.settings.clone() };
        match timeout(DEADLINE, Box::pin(run_announced(&self.client, settings, &cluster, &handoff))).await {
            Ok(Ok(JobOutcome::Executed(_))) => *lock(&self.lifecycle.failover_ended_at) = Some(Instant::now()),
            Ok(Ok(JobOutcome::Idle(reason))) => tracing::info!(recovery, reason, "this Job has no failover to execute"),
            Ok(Err(error)) => tracing::warn!(recovery, %error, "failed to execute the failover"),
            Err(_) => tracing::warn!(recovery, "leaving the failover to the operator, because it has taken an hour"),
        }
    }
}
