//! Reports leadership changes, and lets running recoveries finish before the leader steps down.

use std::{sync::Arc, time::Duration};

use tokio::time::{sleep, timeout};

use crate::{
    controllers::shared::Shared,
    engine::ports::Leadership,
    k8s::lease::Leader,
    telemetry::{
        event::{
            Event,
            leadership::{LeadershipGained, LeadershipLost},
        },
        metrics::Metrics,
    },
};

/// Maximum time for which a running failover or switchover delays a leader that is stepping down. `DRAIN_POLL` is the
/// polling interval during that wait.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
const DRAIN_POLL: Duration = Duration::from_millis(100);

/// Logs each gain and loss of leadership and updates the metrics, until the election ends.
pub(crate) async fn report_changes(mut leader: Leader, identity: String, lease: String, metrics: Arc<Metrics>) {
    let mut was_leader = false;
    while leader.changed().await {
        let is_leader = leader.leader_until().is_some();
        if is_leader != was_leader {
            report(is_leader, &identity, &lease, &metrics);
        }
        was_leader = is_leader;
    }
    if was_leader {
        report(false, &identity, &lease, &metrics);
    }
}

/// Waits until this leader is asked to step down, and then for a limited time until running recoveries have finished.
pub(crate) async fn step_down_requested(shared: &Shared) {
    let mut leader = shared.leader.clone();
    while !leader.standing().unwanted {
        if !leader.changed().await {
            std::future::pending::<()>().await;
        }
    }
    drain_recoveries(shared).await;
    tracing::info!("releasing the Lease, because a leader change was requested");
}

/// Blocks new failovers and switchovers, and waits for a limited time for the running ones. Interrupting one would keep
/// its clients waiting until the next leader resumes it.
///
/// The wait ends early if this process loses leadership. It also ends once a failover of another cluster has been
/// blocked, because that cluster's clients are already waiting for the next leader.
pub(crate) async fn drain_recoveries(shared: &Shared) {
    shared.shutdown.begin();
    let drained = async {
        while shared.registry.recovering().iter().any(|cluster| shared.leads_cluster(cluster))
            && !shared.shutdown.has_blocked_failover()
        {
            sleep(DRAIN_POLL).await;
        }
    };
    let _drained = timeout(DRAIN_TIMEOUT, drained).await;
}

fn report(is_leader: bool, identity: &str, lease: &str, metrics: &Metrics) {
    if is_leader {
        LeadershipGained { identity, lease }.emit(metrics);
    } else {
        LeadershipLost { identity, lease, reason: "the Lease was released, or was not renewed in time" }.emit(metrics);
    }
}
