//! Use of the process-wide limit on concurrent recoveries. An automatic recovery needs a permit to start, and holds it
//! until the new primary is writable.

use baton_core::{
    diagnose::analysis::Analysis,
    model::{id::ClusterKey, time::Mono},
    report::status::ClusterView,
};

use super::Cluster;
use crate::{decide::Next, ports::ClusterPorts, recovery_limiter::RecoveryPermit};

/// Longest time for which a recovery holds its permit, in milliseconds. A recovery that takes longer is waiting for
/// servers, so it releases the permit for another cluster.
const PERMIT_MAX_MS: u64 = 3000;
/// Time between two checks of whether a queued cluster is next, in milliseconds.
const QUEUE_CHECK_MS: u64 = 10;

/// State of a cluster in the queue for recovery permits.
#[derive(Debug, Default)]
pub(super) enum PermitState {
    /// The cluster needs no recovery permit.
    #[default]
    NotNeeded,
    /// The cluster is waiting for a recovery permit.
    Waiting,
    /// The cluster has held a recovery permit since the given time.
    Held(#[expect(dead_code, reason = "dropped when it is over")] RecoveryPermit, Mono),
}

impl PermitState {
    pub(super) fn is_waiting(&self) -> bool {
        matches!(self, Self::Waiting)
    }
}

/// Waits until the queued `cluster` can have a permit. This check is far cheaper than a reconcile pass.
pub(super) async fn wait_for_turn(ports: &impl ClusterPorts, cluster: &ClusterKey) {
    loop {
        ports.sleep_ms(QUEUE_CHECK_MS).await;
        if ports.is_next(cluster, ports.now()) {
            return;
        }
    }
}

impl<W: ClusterPorts> Cluster<W> {
    pub(super) fn begin_with_permit(&mut self, now: Mono, analysis: &Analysis) {
        if self.read_if_epoch_unknown(now) {
            return;
        }
        if !matches!(self.recovery.permit, PermitState::Held(..)) {
            match self.ports.turn(&self.key, self.desired.policy.failover.priority, now) {
                Some(turn) => self.recovery.permit = PermitState::Held(turn, now),
                None => {
                    if !self.recovery.permit.is_waiting() {
                        tracing::warn!(
                            analysis = analysis.code.name(),
                            server = %analysis.server,
                            "recovery is queued: too many other clusters are being recovered"
                        );
                    }
                    self.recovery.permit = PermitState::Waiting;
                    return;
                }
            }
        }
        self.begin(now, analysis);
    }

    /// Says in the status that the limit holds back a recovery that is due. Leaves the queue if none is due.
    pub(super) fn review_queue(&mut self, next: &Next, view: &mut ClusterView) {
        match (&self.recovery.permit, next) {
            (PermitState::Waiting, Next::Failover(_) | Next::Reopen(_)) => {
                let queued = "; its recovery is queued, because too many other clusters are being recovered";
                view.writable.message += queued;
                view.ready.message += queued;
            }
            (PermitState::Waiting, _) => self.recovery.permit = PermitState::NotNeeded,
            (PermitState::NotNeeded | PermitState::Held(..), _) => {}
        }
    }

    pub(super) fn release_permit(&mut self, now: Mono) {
        let begun = self.recovery.runner().is_some_and(|runner| !runner.record().phase.promoted());
        let promoted = self.history.last.as_ref().map(|last| &last.record);
        let by_job = self.history.hold.is_some() && promoted != self.history.unfinished.as_ref();
        match self.recovery.permit {
            PermitState::Held(_, since) if !(begun || by_job) || now.since_ms(since) >= PERMIT_MAX_MS => {
                self.recovery.permit = PermitState::NotNeeded
            }
            PermitState::Waiting if begun => self.recovery.permit = PermitState::NotNeeded,
            PermitState::NotNeeded | PermitState::Waiting | PermitState::Held(..) => {}
        }
    }
}
