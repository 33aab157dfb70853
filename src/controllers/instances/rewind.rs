//! Decides which clusters allow a rewind, and records one on the `MysqlFailover`. `adviser` sends the verdicts.

mod adviser;

use kube::ResourceExt;

pub(super) use self::adviser::Adviser;
use super::{engine_view::EngineView, spec::Cluster, steps::Executor};
use crate::{
    core::instances::{rewind::Rewound, state::State},
    engine::cluster_state::ClusterState,
    k8s::deadline::CallError,
    v1alpha1::{
        MysqlFailover,
        mysql_cluster::{Mode, MysqlClusterSpec, OldPrimary, Rebuild, instances::names::ANNOTATION_REWOUND},
    },
};

/// The reason why an old primary is not rewound.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Obstacle {
    #[error("spec.instances.rewind is false")]
    Disabled,
    #[error("spec.failover.mode is not Automatic")]
    NotAutomatic,
    #[error("spec.failover keeps the data of an old primary")]
    KeepsData,
    #[error("spec.failover.export needs a running server")]
    Exports,
    #[error("spec.durability.mode is not SemiSync")]
    NoSemiSync,
    #[error("the spec no longer allows a rewind")]
    SpecChanged,
    #[error("the cluster is paused or stopped")]
    Paused,
    #[error("the cluster has no primary")]
    NoPrimary,
    #[error("it has committed transactions that the primary lacks")]
    Quarantined,
    /// The policy excludes the server, for the given reason.
    #[error("{0}")]
    Excluded(&'static str),
}

/// Checks whether the instances of this cluster may be rewound.
pub(super) fn is_allowed(executor: &Executor<'_>, view: Option<&EngineView>) -> bool {
    view.is_some_and(|view| obstacle_of_engine(&view.state).is_none())
        && obstacle_of(executor.cluster, executor.state).is_none()
}

fn obstacle_of(cluster: &Cluster, state: &State) -> Option<Obstacle> {
    obstacle_in(&cluster.object.spec).or(match () {
        () if state.acks() == 0 => Some(Obstacle::NoSemiSync),
        () if state.spec.paused || state.spec.stopped => Some(Obstacle::Paused),
        () => None,
    })
}

fn obstacle_of_engine(engine: &ClusterState) -> Option<Obstacle> {
    if engine.policy.forbids_writes() {
        return Some(Obstacle::NoSemiSync);
    }
    engine.policy.paused.then_some(Obstacle::Paused)
}

/// Returns the setting that rules out a rewind.
pub(crate) fn obstacle_in(spec: &MysqlClusterSpec) -> Option<Obstacle> {
    let failover = &spec.failover;
    Some(match () {
        () if spec.instances.as_ref().is_none_or(|it| it.rewind == Some(false)) => Obstacle::Disabled,
        () if failover.mode != Mode::Automatic => Obstacle::NotAutomatic,
        () if failover.rebuild != Rebuild::Clone || failover.old_primary != OldPrimary::Rejoin => Obstacle::KeepsData,
        () if failover.export.is_some() => Obstacle::Exports,
        () => return None,
    })
}

/// Annotates the failover of each rewind that a manager reports.
pub(super) async fn record_all(executor: &Executor<'_>) -> Result<(), CallError> {
    let mut result = Ok(());
    for instance in executor.state.instances.iter().filter(|_| executor.shared.leads()) {
        if let Some(done) = instance.report.as_ref().and_then(|report| report.rewind.done.as_ref()) {
            result = result.and(Box::pin(record(executor, done)).await);
        }
    }
    result
}

async fn record(executor: &Executor<'_>, done: &Rewound) -> Result<(), CallError> {
    let lacks =
        |it: &&MysqlFailover| it.name_any() == done.record && !it.annotations().contains_key(ANNOTATION_REWOUND);
    let Some(record) = executor.resources.objects.records.iter().find(lacks) else { return Ok(()) };
    executor.annotate(record, ANNOTATION_REWOUND, &done.message).await
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_setting_that_keeps_an_old_primary_as_it_is_rules_out_a_rewind() {
        let obstacle = |rewind: bool, failover: serde_json::Value| {
            let mut spec = json!({
                "instances": { "count": 3, "image": "mysql:8.4.10", "storage": { "size": "1Gi" }, "rewind": rewind },
                "failover": { "mode": "Automatic", "rebuild": "Clone", "oldPrimary": "Rejoin" },
            });
            json_patch::merge(&mut spec["failover"], &failover);
            obstacle_in(&serde_json::from_value(spec).unwrap())
        };
        assert_eq!(obstacle(true, json!({})), None);
        assert_eq!(obstacle(false, json!({})), Some(Obstacle::Disabled));
        assert_eq!(obstacle(true, json!({ "mode": "DetectOnly" })), Some(Obstacle::NotAutomatic));
        for failover in [json!({ "oldPrimary": "Fence" }), json!({ "rebuild": "Never" })] {
            assert_eq!(obstacle(true, failover), Some(Obstacle::KeepsData));
        }
        let export = json!({ "export": { "volumeClaimName": "lost" } });
        assert_eq!(obstacle(true, export), Some(Obstacle::Exports));
    }
}
