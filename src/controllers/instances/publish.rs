//! Publishes the results of a reconciliation: the status, Events and metrics.

use kube::core::ObjectMeta;

use super::{
    failure::{Failure, check_leadership},
    observe::Observed,
    placement,
    spec::{self, Cluster},
    status::EXPOSURE,
    support::Support,
};
use crate::{
    controllers::shared::Shared,
    core::instances::{
        protocol::Phase,
        state::{Instance, State},
    },
    k8s::stored_cluster,
    telemetry::event::{
        Event,
        instances::{InstanceSample, InstancesBlocked, InstancesObserved, NodeLossPredicted},
    },
    v1alpha1::{MysqlCluster, MysqlClusterStatus, mysql_cluster::instances::names},
};

/// Logs an event, updates its metrics, and publishes its Kubernetes Events on the `MysqlCluster`.
pub(super) fn event(shared: &Shared, cluster: &Cluster, event: &dyn Event) {
    event.emit(&shared.metrics);
    for event in event.kubernetes() {
        shared.events.cluster(&cluster.key, &cluster.uid, &event);
    }
}

/// Writes the status by compare-and-swap if it differs, and reports a new problem. `cluster` then has the new status.
pub(super) async fn status(shared: &Shared, cluster: &mut Cluster, status: MysqlClusterStatus) -> Result<(), Failure> {
    let rollout = status.rollout.clone().unwrap_or_default();
    if status != cluster.status {
        store(shared, &cluster.object.metadata, &status).await?;
    }
    if let (Some(old), Some(new)) = (cluster.rollout.revisions.last(), rollout.revisions.last())
        && old.name != new.name
    {
        let (changed, new_pods) = (spec::differences(old, new).join(", "), old.pod_hash != new.pod_hash);
        tracing::info!(revision = new.name, changed, new_pods, "the instances have a new revision");
    }
    let before = cluster.rollout.problem.as_ref().map(|problem| &problem.reason);
    if let Some(problem) = rollout.problem.as_ref().filter(|problem| Some(&problem.reason) != before) {
        let blocked = InstancesBlocked { cluster: &cluster.key, reason: &problem.reason, message: &problem.message };
        event(shared, cluster, &blocked);
    }
    (cluster.status, cluster.rollout) = (status, rollout);
    Ok(())
}

/// Clears the status after `spec.instances` was removed. The CRD allows the removal only once `stopped` is true.
pub(super) async fn clear_status(shared: &Shared, object: MysqlCluster) -> Result<(), Failure> {
    let Some(mut status) = object.status.filter(|status| status.rollout.is_some()) else { return Ok(()) };
    (status.instances, status.rollout) = (Vec::new(), None);
    status.conditions.retain(|it| it.type_ != names::UP_TO_DATE && !EXPOSURE.contains(&it.type_.as_str()));
    store(shared, &object.metadata, &status).await
}

async fn store(shared: &Shared, metadata: &ObjectMeta, status: &MysqlClusterStatus) -> Result<(), Failure> {
    check_leadership(shared)?;
    Ok(stored_cluster::write_status(&shared.low_priority_client, metadata, status).await?)
}

/// Updates the gauges of the cluster and its instances.
pub(super) fn metrics(shared: &Shared, cluster: &Cluster, observed: &Observed, state: &State, support: &Support) {
    let sample = |instance: &Instance| {
        let report = instance.report.as_ref();
        let clone = report.filter(|report| report.phase == Phase::Cloning).and_then(|report| report.clone.as_ref());
        InstanceSample {
            name: state.name_of(instance),
            volume: report.and_then(|it| it.volume),
            clone_percent: clone.map(|it| it.percent),
        }
    };
    let claims = observed.claims.values().map(|claim| &claim.state);
    let kept = claims.filter(|it| it.retained.is_some() && it.delete_after.is_none() && !it.claim.deleting);
    let crowded = placement::crowded(&cluster.status.conditions);
    NodeLossPredicted { cluster: &cluster.key, crowded: &crowded }.emit(&shared.metrics);
    let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    InstancesObserved {
        cluster: &cluster.key,
        desired: cluster.spec.count,
        ready: count(state.instances.iter().filter(|instance| instance.works()).count()),
        updated: cluster.rollout.updated,
        stopped: cluster.spec.stopped,
        problem: cluster.rollout.problem.as_ref().map(|problem| problem.reason.as_str()),
        retained_claims: count(kept.count()),
        certificate_expiry_s: support.certificate_expiry_s,
        instances: &state.instances.iter().map(sample).collect::<Vec<_>>(),
    }
    .emit(&shared.metrics);
}
