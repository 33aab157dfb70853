//! Describes the servers that Baton runs, from `status.instances` and `status.rollout`.

use baton_api::v1alpha1::{
    MysqlCluster,
    mysql_cluster::instances::status::{InstanceStatus, Membership, ProblemStatus, RolloutStatus},
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::cluster::condition;

/// Returns `status.rollout`.
pub fn rollout(cluster: &MysqlCluster) -> Option<&RolloutStatus> {
    cluster.status.as_ref()?.rollout.as_ref()
}

/// Returns `status.instances`.
pub fn all(cluster: &MysqlCluster) -> &[InstanceStatus] {
    cluster.status.as_ref().map(|status| status.instances.as_slice()).unwrap_or_default()
}

/// Returns the `Ready` condition if the cluster is being created or is stopped. It then has no primary, as intended.
pub fn inactive(cluster: &MysqlCluster) -> Option<&Condition> {
    condition(cluster, "Ready").filter(|ready| matches!(ready.reason.as_str(), "Creating" | "Stopped"))
}

/// Formats the state of an instance, with its membership while it joins or leaves, for example `Running (leaving)`.
pub fn state(instance: &InstanceStatus) -> String {
    match instance.membership {
        Membership::Joining => format!("{} (joining)", instance.state),
        Membership::Leaving => format!("{} (leaving)", instance.state),
        Membership::Pending | Membership::Member => instance.state.clone(),
    }
}

/// Formats a problem as its reason and message.
pub fn problem(problem: &ProblemStatus) -> String {
    format!("{}: {}", problem.reason, problem.message)
}

/// Formats the numbers of instances, for example `2/3 ready, 1 up to date`.
pub fn counts(rollout: &RolloutStatus) -> String {
    format!("{} ready, {} up to date", rollout.ready, rollout.updated)
}

/// Names the Services of a cluster, for example `shop (writes), shop-replicas (reads)`. Empty if it has none.
pub fn services(cluster: &MysqlCluster) -> String {
    let routing = cluster.clone().with_generated_names().spec.routing.unwrap_or_default();
    let named = [(routing.primary_service, "writes"), (routing.replica_service, "reads")];
    let named = named.into_iter().filter_map(|(name, purpose)| Some(format!("{} ({purpose})", name?)));
    named.collect::<Vec<_>>().join(", ")
}

/// Describes `status.standby`: the phase and the term, and the other fields with their labels.
pub fn side(cluster: &MysqlCluster) -> Option<(String, Vec<(&'static str, String)>)> {
    let status = cluster.status.as_ref()?.standby.clone()?;
    let fields = [
        ("head", status.head),
        ("route", status.route),
        ("lag", status.lag_seconds.map(|lag| format!("under {lag} s"))),
        ("a promotion without the source would lose", status.would_lose),
        ("comparison", status.compared),
        ("export", status.export),
    ];
    let fields = fields.into_iter().filter_map(|(label, value)| Some((label, value?)));
    Some((format!("{:?} in term {}", status.phase, status.term), fields.collect()))
}
