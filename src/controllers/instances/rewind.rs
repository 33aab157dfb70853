//! Decides which clusters allow a rewind, and records one on the `MysqlFailover`. `adviser` sends the verdicts.

mod adviser;

use kube::{
    ResourceExt,
    api::{Patch, PatchParams},
};
use serde_json::json;

pub(super) use self::adviser::Adviser;
use super::{
    engine_view::EngineView,
    spec::Cluster,
    steps::{Executor, Failure},
};
use crate::{
    core::instances::{rewind::Rewound, role::State},
    engine::cluster_state::ClusterState,
    k8s::deadline::call,
    v1alpha1::{
        MysqlFailover,
        mysql_cluster::{Mode, MysqlClusterSpec, OldPrimary, Rebuild, instances::names::ANNOTATION_REWOUND},
    },
};

const NO_SEMI_SYNC: &str = "spec.durability.mode is not SemiSync";
const PAUSED: &str = "the cluster is paused or stopped";

/// Returns the reason why no instance of this cluster is rewound.
pub(super) fn obstacle(executor: &Executor<'_>, view: Option<&EngineView>) -> Option<&'static str> {
    obstacle_of_engine(view.map(|view| &*view.state)).or(obstacle_of(executor.cluster, executor.state))
}

fn obstacle_of(cluster: &Cluster, state: &State) -> Option<&'static str> {
    obstacle_in(&cluster.object.spec).or(match () {
        () if state.acks() == 0 => Some(NO_SEMI_SYNC),
        () if state.spec.paused || state.spec.stopped => Some(PAUSED),
        () => None,
    })
}

fn obstacle_of_engine(engine: Option<&ClusterState>) -> Option<&'static str> {
    match engine.map(|engine| &engine.policy) {
        None => Some("the cluster has no primary"),
        Some(policy) if policy.forbids_writes() => Some(NO_SEMI_SYNC),
        Some(policy) => policy.paused.then_some(PAUSED),
    }
}

/// Returns the setting that rules out a rewind.
pub(crate) fn obstacle_in(spec: &MysqlClusterSpec) -> Option<&'static str> {
    let failover = &spec.failover;
    Some(match () {
        () if spec.instances.as_ref().is_none_or(|it| it.rewind == Some(false)) => "spec.instances.rewind is false",
        () if failover.mode != Mode::Automatic => "spec.failover.mode is not Automatic",
        () if failover.rebuild != Rebuild::Clone || failover.old_primary != OldPrimary::Rejoin => {
            "spec.failover keeps the data of an old primary"
        }
        () if failover.export.is_some() => "spec.failover.export needs a running server",
        () => return None,
    })
}

/// Annotates the failover of each rewind that a manager reports.
pub(super) async fn record_all(executor: &Executor<'_>) -> Result<(), Failure> {
    let mut result = Ok(());
    for instance in executor.state.instances.iter().filter(|_| executor.shared.leads()) {
        if let Some(done) = instance.report.as_ref().and_then(|report| report.rewind.done.as_ref()) {
            result = result.and(Box::pin(record(executor, done)).await);
        }
    }
    result
}

async fn record(executor: &Executor<'_>, done: &Rewound) -> Result<(), Failure> {
    let lacks =
        |it: &&MysqlFailover| it.name_any() == done.record && !it.annotations().contains_key(ANNOTATION_REWOUND);
    let Some(record) = executor.resources.objects.records.iter().find(lacks) else { return Ok(()) };
    let (api, params) = (executor.api::<MysqlFailover>(), PatchParams::default());
    let annotations = json!({ ANNOTATION_REWOUND: done.message });
    let patch = Patch::Merge(json!({ "metadata": { "uid": record.uid(), "annotations": annotations } }));
    Ok(call("annotate a MysqlFailover", api.patch_metadata(&done.record, &params, &patch)).await.map(drop)?)
}

#[cfg(test)]
mod tests {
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
        assert_eq!(obstacle(false, json!({})), Some("spec.instances.rewind is false"));
        assert_eq!(obstacle(true, json!({ "mode": "DetectOnly" })), Some("spec.failover.mode is not Automatic"));
        for failover in [json!({ "oldPrimary": "Fence" }), json!({ "rebuild": "Never" })] {
            assert_eq!(obstacle(true, failover), Some("spec.failover keeps the data of an old primary"));
        }
        let export = json!({ "export": { "volumeClaimName": "lost" } });
        assert_eq!(obstacle(true, export), Some("spec.failover.export needs a running server"));
    }
}
