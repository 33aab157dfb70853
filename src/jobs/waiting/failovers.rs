//! Executes announced failovers side by side. Each has its own identity and executor lease, as in a Job of its own.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use axum::{Json, Router, http::StatusCode, routing::post};
use kube::Client;
use tokio::{
    sync::Notify,
    time::{Instant, timeout},
};

use super::{Lifecycle, lock};
use crate::{
    controllers::{
        model::desired::Desired,
        waiting::protocol::{Connections, FAILOVER, Failover, LONG_POLL, Stage},
    },
    engine::recovery_limiter::RecoveryLimiter,
    jobs::failover::{self, JobOutcome, Settings, handoff::Handoff},
    k8s::deadline,
};

/// Maximum number of concurrent failovers. The operator executes further ones itself.
const FAILOVERS_MAX: usize = 64;
/// Time after which the Job leaves a failover to the operator.
const DEADLINE: Duration = Duration::from_secs(3600);
/// Longest delay of the response to an offer. It is within the operator's timeout.
const ACCEPT_TIMEOUT: Duration = Duration::from_millis(800);
/// Time after an announcement for which the operator's burst of recoveries is assumed to last.
const BURST_LINGER: Duration = Duration::from_secs(2);

struct Failovers {
    lifecycle: Arc<Lifecycle>,
    client: Client,
    settings: Settings,
    limiter: RecoveryLimiter,
    /// The running failovers, by record.
    running: Mutex<BTreeMap<String, Weak<Handoff>>>,
}

pub(super) fn router(lifecycle: Arc<Lifecycle>, client: Client, settings: Settings) -> Router {
    let (limiter, running) = Default::default();
    let failovers = Arc::new(Failovers { lifecycle, client, settings, limiter, running });
    let announce = move |Json(failover): Json<Failover>| async move {
        failovers.announce(failover).await.map(Json).map_err(|reason| (StatusCode::SERVICE_UNAVAILABLE, reason))
    };
    Router::new().route(FAILOVER, post(announce))
}

impl Failovers {
    async fn announce(self: &Arc<Self>, failover: Failover) -> Result<Connections, &'static str> {
        deadline::adopt(failover.allowance_ms);
        let handoff = self.find_or_start(&failover)?;
        if failover.is_burst {
            tokio::spawn(self.limiter.clone().follow_burst(BURST_LINGER));
        }
        match failover.stage {
            Stage::Beginning => {}
            Stage::Waiting => return Ok(handoff.missing(&failover.servers, LONG_POLL).await),
            Stage::Offered(offer) => {
                let until = self.lifecycle.started + Duration::from_millis(offer.accept_by_ms);
                if !handoff.offer(offer.record, until, deadline::extended(ACCEPT_TIMEOUT)).await {
                    return Err("the Job has not acquired the executor lease");
                }
            }
            Stage::Delegated => handoff.delegated.iter().for_each(Notify::notify_one),
        }
        Ok(Connections::new())
    }

    fn find_or_start(self: &Arc<Self>, failover: &Failover) -> Result<Arc<Handoff>, &'static str> {
        let mut running = lock(&self.running);
        running.retain(|_, handoff| handoff.strong_count() > 0);
        let handoff = match running.get(&failover.record).and_then(Weak::upgrade) {
            Some(handoff) => handoff,
            None if self.lifecycle.work.is_closed() => return Err("the Job is ending"),
            None if running.len() >= FAILOVERS_MAX => return Err("the Job is executing too many failovers"),
            None => {
                let handoff = Arc::new(Handoff::announced(&failover.servers));
                running.insert(failover.record.clone(), Arc::downgrade(&handoff));
                let execution = Arc::clone(self).execute(
                    Arc::clone(&failover.cluster),
                    failover.record.clone(),
                    Arc::clone(&handoff),
                );
                self.lifecycle.work.spawn(execution);
                handoff
            }
        };
        drop(running);
        Ok(handoff)
    }

    async fn execute(self: Arc<Self>, cluster: Arc<Desired>, recovery: String, handoff: Arc<Handoff>) {
        let settings = Settings { record: recovery.clone(), ..self.settings.clone() };
        match timeout(DEADLINE, Box::pin(failover::execute(&self.client, settings, &cluster, &handoff, &self.limiter)))
            .await
        {
            Ok(Ok(JobOutcome::Executed(_))) => *lock(&self.lifecycle.failover_ended_at) = Some(Instant::now()),
            Ok(Ok(JobOutcome::Idle(reason))) => tracing::info!(recovery, reason, "this Job has no failover to execute"),
            Ok(Err(error)) => tracing::warn!(recovery, %error, "failed to execute the failover"),
            Err(_) => tracing::warn!(recovery, "leaving the failover to the operator, because it has taken an hour"),
        }
    }
}
