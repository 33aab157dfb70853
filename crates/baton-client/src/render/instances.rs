//! Describes the servers that Baton runs, from `status.instances` and `status.rollout`.

use baton_api::v1alpha1::{
    MysqlCluster,
    mysql_cluster::instances::status::{InstanceStatus, Membership, ProblemStatus, RolloutStatus},
};
use baton_core::report::reason::Reason;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::{
    cluster::{condition, holds},
    times,
};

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

/// Describes when Baton replaces the unreachable replica at `address`, and what the user can do. Returns `None` for any
/// other server.
pub(super) fn replacement(cluster: &MysqlCluster, address: &str, now: Timestamp) -> Option<String> {
    let instance = all(cluster).iter().find(|it| it.address.as_deref() == Some(address))?;
    let problem = instance.problem.as_ref().filter(|problem| Reason::Unreachable.is(&problem.reason))?;
    let (name, patience) = (&instance.name, cluster.spec.instances.as_ref()?.replace_after);
    let waited_s = u64::try_from(now.duration_since(problem.since.0).as_secs()).unwrap_or_default();
    let when = match (patience.as_ms() / 1000).saturating_sub(waited_s) {
        _ if holds(cluster, "Paused") => "after the pause".to_owned(),
        0 => "as soon as the other instances allow it".to_owned(),
        left_s => format!("in {}", times::span(left_s)),
    };
    let logs = format!("`kubectl -n {} logs {name}`", cluster.metadata.namespace.as_deref().unwrap_or_default());
    Some(format!(
        "Unless {name} responds again, Baton replaces it with a new clone {when} (spec.instances.replaceAfter is \
         {patience}). Read {logs}. Start its maintenance to keep it, or lower replaceAfter to replace it sooner."
    ))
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
