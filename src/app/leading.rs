//! Reports leadership changes, and lets running recoveries finish before the leader steps down.

use std::{sync::Arc, time::Duration};

use tokio::time::{sleep, timeout};

use super::Shared;
use crate::{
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

/// Maximum time for which a running failover or switchover delays a leader that is stepping down. `AGAIN` is the
/// polling interval during that wait.
const PATIENCE: Duration = Duration::from_secs(10);
const AGAIN: Duration = Duration::from_millis(100);

/// Logs each gain and loss of leadership and updates the metrics, until the election ends.
pub(super) async fn tell(mut leader: Leader, identity: String, lease: String, metrics: Arc<Metrics>) {
    let mut led = false;
    while leader.changed().await {
        let leads = leader.leader_until().is_some();
        if leads != led {
            told(leads, &identity, &lease, &metrics);
        }
        led = leads;
    }
    if led {
        told(false, &identity, &lease, &metrics);
    }
}

/// Waits until this leader is asked to step down, and then for a limited time until running recoveries have finished.
pub(super) async fn unwanted(shared: &Shared) {
    let mut leader = shared.leader.clone();
    while !leader.standing().unwanted {
        if !leader.changed().await {
            std::future::pending::<()>().await;
        }
    }
    finish(shared).await;
    tracing::info!("somebody wants another replica to lead: the Lease is given back");
}

/// Blocks new failovers and switchovers, and waits for a limited time for the running ones. Interrupting one would keep
/// its clients waiting until the next leader resumes it.
///
/// The wait ends early if this process loses leadership. It also ends once a failover of another cluster has been
/// blocked, because that cluster's clients are already waiting for the next leader.
pub(super) async fn finish(shared: &Shared) {
    shared.ending.announce();
    let ended = async {
        while shared.leader.leader_until().is_some() && shared.pictures.recover() && !shared.ending.refused() {
            sleep(AGAIN).await;
        }
    };
    let _ended = timeout(PATIENCE, ended).await;
}

fn told(leads: bool, identity: &str, lease: &str, metrics: &Metrics) {
    if leads {
        LeadershipGained { identity, lease }.emit(metrics);
    } else {
        LeadershipLost { identity, lease, reason: "it was not renewed in time, or given up" }.emit(metrics);
    }
}
