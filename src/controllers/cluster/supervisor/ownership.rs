//! Connects the engine of one cluster to the ownership registry: reports its servers, and filters what its status shows.

use std::sync::Arc;

use tokio::sync::watch;

use super::{ClusterResources, ROUND};
use crate::{
    controllers::{
        cluster::{change::Refusal, status::Problem},
        shared::ownership::{Footprint, Observed, Owners, Ownership},
        tasks::next_round,
    },
    core::{model::id::ClusterKey, report::status::ClusterView},
    engine::{cluster_state::ClusterState, facts::History},
    telemetry::{
        event::{Event, cluster::InvalidCluster},
        metrics::Metrics,
    },
};

/// Reports the cluster's servers to the ownership registry whenever the engine publishes them, and at least once per
/// `ROUND`, until the engine stops.
pub(super) async fn report(
    owners: Owners,
    key: ClusterKey,
    mut published: watch::Receiver<Option<Arc<ClusterState>>>,
    history: watch::Receiver<History>,
) {
    while next_round(&mut published, ROUND).await {
        let Some(state) = published.borrow_and_update().clone() else { continue };
        let running = state.view.as_ref().is_some_and(|view| view.recovering.is_some());
        let (unfinished, has_work) = {
            let history = history.borrow();
            let operations = history.operations.as_ref().is_some_and(|operations| !operations.is_empty());
            let unfinished = history.unfinished.is_some() || history.relocating.is_some();
            (unfinished, operations || !history.requests.is_empty() || !history.past.is_empty())
        };
        let footprint = Footprint::of(&state.snapshot, &state.policy);
        owners.report(&key, &Observed { footprint, recovering: running || unfinished, has_work });
    }
}

/// Returns a function that checks whether the MysqlCluster owns its topology at the time of the call.
pub(super) fn is_owner(ownership: Option<watch::Receiver<Ownership>>) -> impl Fn() -> bool + Send + Sync {
    move || ownership.as_ref().is_none_or(|ownership| *ownership.borrow() == Ownership::Owner)
}

/// Checks whether the engine's cluster view may be written to the status. Only the topology's owner records a primary,
/// because a MysqlCluster with a recorded primary acts immediately after an operator restart.
pub(super) fn visible(view: &ClusterView, ownership: &Ownership) -> bool {
    match ownership {
        Ownership::Owner => true,
        Ownership::NoPrimary => view.primary.is_none(),
        Ownership::Pending | Ownership::Conflict(_) => false,
    }
}

/// Presents a MysqlCluster whose topology belongs to another one as a rejected cluster, for the HTTP API. Returns
/// `None` if there is no such conflict.
pub(super) fn refused(resources: &ClusterResources, ownership: &Ownership) -> Option<ClusterResources> {
    let (Ownership::Conflict(conflict), Some(desired)) = (ownership, &resources.desired) else { return None };
    let refusal = Refusal {
        generation: desired.generation,
        cluster_name: desired.policy.cluster_name.clone(),
        problem: conflict.problem(),
        changes: desired.registered.changes.clone(),
    };
    Some(ClusterResources { desired: None, refusal: Some(refusal), objects: resources.objects.clone() })
}

/// Logs the start and the end of a topology ownership conflict once, and keeps the condition metrics consistent with
/// the status.
#[derive(Debug, Default)]
pub(super) struct ConflictLog(Option<Problem>);

impl ConflictLog {
    /// Returns the ownership conflict that the status must report, if any.
    pub(super) fn update(&mut self, cluster: &ClusterKey, ownership: &Ownership, metrics: &Metrics) -> Option<Problem> {
        let problem = match ownership {
            Ownership::Conflict(conflict) => Some(conflict.problem()),
            _ => None,
        };
        if let Some(Problem { category, message }) = &problem {
            if self.0 != problem {
                InvalidCluster { cluster, reason: category, message }.emit(metrics);
            }
            for (condition, value) in [("Stalled", true), ("Ready", false), ("FailoverReady", false)] {
                metrics.condition(cluster, condition, Some(value));
            }
        } else if self.0.is_some() {
            tracing::info!("the conflict with another MysqlCluster has ended");
            metrics.condition(cluster, "Stalled", Some(false));
        }
        self.0.clone_from(&problem);
        problem
    }
}
