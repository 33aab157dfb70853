//! Reads the planner's records from the status, and renders a plan as status. Performs no IO.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::json;

use super::{members, observe::Observed, placement, restore, spec::Cluster, warnings};
use crate::{
    core::instances::{
        cause::{Cause, Problem},
        nodes::Nodes,
        plan::Plan,
        protocol::Phase,
        settings::Config,
        state::{Instance, Membership, Record, State},
    },
    k8s::conditions::{self, DesiredCondition, cut},
    v1alpha1::{
        LABEL_CLUSTER, MysqlClusterStatus,
        common::Truth,
        mysql_cluster::instances::{
            names, status as wire,
            status::{InstanceStatus, ProblemStatus, RetainedClaim, RevisionStatus, RolloutStatus},
        },
    },
};

/// Maximum length of a problem's message, in bytes.
const MESSAGE_MAX: usize = 1024;
/// Maximum number of warnings about the running instances in a message.
const RISKS_MAX: usize = 4;
/// The conditions that exist only while Baton runs all servers and can observe them.
pub(super) const EXPOSURE: [&str; 2] = [names::SURVIVES_NODE_LOSS, names::SURVIVES_ZONE_LOSS];

/// Returns the record of an instance, and its last fault with the age of that fault in milliseconds.
pub(super) fn record(stored: &InstanceStatus, now: Timestamp) -> (Record, Option<(Cause, u64)>) {
    let membership = match stored.membership {
        wire::Membership::Pending => Membership::Pending,
        wire::Membership::Joining => Membership::Joining,
        wire::Membership::Member => Membership::Member,
        wire::Membership::Leaving => Membership::Leaving,
    };
    let version = stored.version.as_ref().and_then(|text| text.parse().ok());
    let fault = stored.problem.as_ref().and_then(|problem| {
        let age_ms = u64::try_from(now.duration_since(problem.since.0).as_millis()).unwrap_or_default();
        Some((serde_json::from_value(json!(problem.reason)).ok()?, age_ms))
    });
    (Record { membership, revision: stored.revision.clone(), version }, fault)
}

/// The most important problem and the remaining work, from the planner or from the controller.
pub(super) struct Summary {
    pub(super) problem: Option<Problem>,
    pub(super) progress: Option<String>,
}

/// The inputs of the status.
pub(super) struct Rendering<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) observed: &'a Observed,
    pub(super) state: &'a State,
    pub(super) nodes: &'a Nodes,
    pub(super) plan: &'a Plan,
    pub(super) summary: &'a Summary,
    pub(super) target: Option<&'a RevisionStatus>,
    pub(super) now: Timestamp,
}

impl Rendering<'_> {
    pub(super) fn status(&self) -> MysqlClusterStatus {
        let instances: Vec<_> =
            self.plan.records.iter().map(|(number, record)| self.instance(*number, record)).collect();
        let (cluster, plan, summary) = (self.cluster, self.plan, self.summary);
        let retained = self.observed.claims.values().filter(|claim| !claim.state.claim.deleting).filter_map(|claim| {
            let until = claim
                .state
                .delete_after
                .map(|at| format!("; it has no confirmed commit of its own, and is deleted by {at}"));
            let reason = claim.state.retained.clone()? + &until.unwrap_or_default();
            Some(RetainedClaim { name: claim.name.clone(), reason })
        });
        let ready = self.state.instances.iter().filter(|instance| instance.works()).count();
        let rollout = RolloutStatus {
            count: u32::try_from(instances.len()).unwrap_or(u32::MAX),
            ready: format!("{ready}/{}", cluster.spec.count),
            updated: u32::try_from(plan.updated).unwrap_or(u32::MAX),
            selector: format!("{LABEL_CLUSTER}={},{}", cluster.key.name, names::LABEL_INSTANCE),
            progress: progress(plan, summary),
            problem: summary.problem.as_ref().map(|found| problem(found, cluster.rollout.problem.as_ref(), self.now)),
            last_number: plan.records.keys().copied().fold(self.state.last_number, u32::max),
            revision: plan.target.as_ref().map(|target| target.name.clone()),
            revisions: self.revisions(&instances),
            retained_claims: retained.collect(),
            inherited_options: self.inherited_options(),
        };
        let exposure = placement::conditions(self.state, self.nodes);
        MysqlClusterStatus {
            restore: restore::status(cluster, self.state),
            ..with_rollout(cluster, instances, rollout, exposure, self.state.is_stopped(), self.now)
        }
    }

    /// Returns the inherited options of the newest instance with data. All such instances have the same.
    fn inherited_options(&self) -> Config {
        let mut reports = self.state.instances.iter().rev().filter_map(|instance| instance.report.as_ref());
        reports
            .find(|report| report.has_data)
            .map_or(&self.cluster.rollout.inherited_options, |it| &it.inherited)
            .clone()
    }

    /// Returns the revisions that are in use, with the spec's revision last.
    fn revisions(&self, instances: &[InstanceStatus]) -> Vec<RevisionStatus> {
        let accepted = self.plan.target.as_ref().zip(self.target).map(|(accepted, target)| RevisionStatus {
            version: accepted.version.map(|version| version.to_string()),
            ..target.clone()
        });
        let used = |revision: &&RevisionStatus| {
            let replaced = accepted.as_ref().is_some_and(|accepted| accepted.name == revision.name);
            !replaced && instances.iter().any(|instance| instance.revision.as_ref() == Some(&revision.name))
        };
        self.cluster.rollout.revisions.iter().filter(used).cloned().chain(accepted.clone()).collect()
    }

    fn instance(&self, number: u32, record: &Record) -> InstanceStatus {
        let name = self.cluster.instance_name(number);
        let stored = self.cluster.status.instances.iter().find(|stored| stored.name == name);
        let instance = self.state.instances.iter().find(|instance| instance.number == number);
        let report = instance.and_then(|instance| instance.report.as_ref());
        let clone = report.filter(|report| report.phase == Phase::Cloning).and_then(|report| report.clone.as_ref());
        let role = if instance.is_some_and(Instance::is_primary) { members::PRIMARY } else { "Replica" };
        let fault = self.plan.faults.get(&number);
        InstanceStatus {
            name,
            membership: match record.membership {
                Membership::Pending => wire::Membership::Pending,
                Membership::Joining => wire::Membership::Joining,
                Membership::Member => wire::Membership::Member,
                Membership::Leaving => wire::Membership::Leaving,
            },
            state: instance.map_or("Pending", |instance| activity(instance, self.cluster.spec.stopped)).to_owned(),
            role: instance.and_then(|instance| instance.server.as_ref()).map(|_| role.to_owned()),
            address: instance.and_then(|instance| Some(instance.pod.as_ref()?.address.as_ref()?.to_string())),
            version: record.version.or_else(|| instance?.version()).map(|version| version.to_string()),
            revision: record.revision.clone(),
            clone_percent: clone.map(|clone| clone.percent / 5 * 5),
            volume_used_percent: report.and_then(|report| report.volume).map(|volume| volume.used_percent() / 5 * 5),
            problem: fault.map(|fault| problem(fault, stored.and_then(|stored| stored.problem.as_ref()), self.now)),
        }
    }
}

/// Returns `status.rollout.progress`. The fault of an instance blocks nothing unless a change is under way.
fn progress(plan: &Plan, summary: &Summary) -> Option<String> {
    let target = plan.target.as_ref().map(|target| &target.name);
    let is_settled =
        plan.records.values().all(|it| it.membership == Membership::Member && it.revision.as_ref() == target);
    let blocking =
        summary.problem.as_ref().filter(|problem| !is_settled || plan.faults.values().all(|it| it != *problem));
    blocking.map(|problem| format!("blocked: {}", problem.cause)).or_else(|| summary.progress.clone())
}

fn activity(instance: &Instance, stopped: bool) -> &'static str {
    let Some(pod) = &instance.pod else { return if stopped { "Stopped" } else { "Pending" } };
    // A joining instance may not have been probed yet.
    let is_silent =
        instance.record.membership == Membership::Member && instance.server.as_ref().is_some_and(|it| !it.responds);
    match instance.report.as_ref().map(|report| report.phase) {
        _ if pod.deleting => "Stopping",
        _ if instance.report.as_ref().is_some_and(|report| report.restoring.is_some()) => "Restoring",
        Some(Phase::Preparing | Phase::Waiting | Phase::Bootstrapping) => "Initializing",
        Some(Phase::Cloning) => members::CLONING,
        Some(Phase::Starting) => members::STARTING,
        Some(Phase::Failed) => "Failed",
        Some(Phase::Stopping) => "Stopping",
        _ if instance.warming().is_some() => members::WARMING_UP,
        _ if instance.works() => members::RUNNING,
        Some(Phase::Running | Phase::Unknown) if is_silent => "Unreachable",
        Some(Phase::Running | Phase::Unknown) => "CatchingUp",
        None => "Pending",
    }
}

fn problem(found: &Problem, stored: Option<&ProblemStatus>, now: Timestamp) -> ProblemStatus {
    let reason = found.cause.to_string();
    let since = stored.filter(|stored| stored.reason == reason).map_or(Time(now), |stored| stored.since.clone());
    ProblemStatus { reason, message: cut(&found.message, MESSAGE_MAX).to_owned(), since }
}

/// Returns the status with a problem that keeps the controller from observing the instances.
pub(super) fn blocked(cluster: &Cluster, found: &Problem, now: Timestamp) -> MysqlClusterStatus {
    let rollout = RolloutStatus {
        progress: Some(format!("blocked: {}", found.cause)),
        problem: Some(problem(found, cluster.rollout.problem.as_ref(), now)),
        ..cluster.rollout.clone()
    };
    with_rollout(cluster, cluster.status.instances.clone(), rollout, Vec::new(), false, now)
}

fn with_rollout(
    cluster: &Cluster,
    instances: Vec<InstanceStatus>,
    rollout: RolloutStatus,
    exposure: Vec<DesiredCondition>,
    is_stopped: bool,
    now: Timestamp,
) -> MysqlClusterStatus {
    let (truth, reason, message) = match (&rollout.problem, rollout.progress.as_deref()) {
        (Some(problem), _) => (Truth::False, problem.reason.as_str(), problem.message.as_str()),
        (None, _) if is_stopped => {
            (Truth::True, members::STOPPED, "the servers are shut down, and their volumes are kept")
        }
        (None, Some(progress)) => (Truth::False, "InProgress", progress),
        (None, None) => (Truth::True, names::UP_TO_DATE, "all instances work and match the spec"),
    };
    let warnings = warnings::of(cluster)
        .into_iter()
        .chain(cluster.risks.iter().take(RISKS_MAX).cloned())
        .map(|warning| format!("; warning: {warning}"));
    let message: String = std::iter::once(message.to_owned()).chain(warnings).collect();
    let mut before = cluster.status.conditions.clone();
    before.retain(|condition| !exposure.is_empty() || !EXPOSURE.contains(&condition.type_.as_str()));
    let wanted = [vec![DesiredCondition::new(names::UP_TO_DATE, truth, reason, &message)], exposure].concat();
    let mut conditions = conditions::render(&before, &wanted, cluster.object.metadata.generation, now);
    // The cluster's `StatusWriter` puts the conditions of other controllers last. Use the same order.
    conditions.rotate_left(wanted.len());
    MysqlClusterStatus { instances, rollout: Some(rollout), conditions, ..cluster.status.clone() }
}

#[cfg(test)]
mod tests {
    use super::{super::spec::tests::cluster, *};

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    #[test]
    fn fault_keeps_its_age_until_its_cause_changes() {
        let first = problem(&Problem::new(Cause::Unreachable, "timeout"), None, at(10));
        let fault = |cause: Cause| {
            let second = problem(&Problem::new(cause, "another message"), Some(&first), at(70));
            record(&InstanceStatus { problem: Some(second), ..InstanceStatus::default() }, at(100)).1
        };
        assert_eq!(fault(Cause::Unreachable), Some((Cause::Unreachable, 90_000)));
        assert_eq!(fault(Cause::VolumeFull), Some((Cause::VolumeFull, 30_000)));
    }

    #[test]
    fn fault_of_an_instance_blocks_only_a_change_that_is_under_way() {
        let fault = Problem::new(Cause::Unreachable, "timeout");
        for (membership, expected) in [(Membership::Member, "waiting"), (Membership::Joining, "blocked: Unreachable")] {
            let plan = Plan {
                records: [(1, Record { membership, revision: None, version: None })].into(),
                faults: [(1, fault.clone())].into(),
                ..Plan::default()
            };
            let summary = Summary { problem: Some(fault.clone()), progress: Some("waiting".to_owned()) };
            assert_eq!(progress(&plan, &summary).as_deref(), Some(expected));
        }
    }

    #[test]
    fn member_whose_server_does_not_respond_is_not_catching_up() {
        use crate::core::instances::{
            protocol::Report,
            state::{Pod, Server},
        };
        for (responds, expected) in [(false, "Unreachable"), (true, "CatchingUp")] {
            let instance = Instance {
                number: 1,
                record: Record { membership: Membership::Member, revision: None, version: None },
                last_fault: None,
                claim: None,
                pod: Some(Pod { hash: String::new(), deleting: false, ended: false, address: None, problem: None }),
                report: Some(Report { phase: Phase::Running, ..Report::default() }),
                server: Some(Server { responds, ..Server::default() }),
            };
            assert_eq!(activity(&instance, false), expected);
        }
    }

    #[test]
    fn blocked_controller_keeps_the_instances_and_withdraws_its_prediction_of_a_node_loss() {
        let mut cluster = cluster(&json!({}));
        let before =
            ["Ready", names::SURVIVES_NODE_LOSS].map(|type_| DesiredCondition::new(type_, Truth::True, "Up", ""));
        cluster.status.conditions = conditions::render(&[], &before, None, at(0));
        cluster.status.instances.push(InstanceStatus { name: "shop-1".to_owned(), ..InstanceStatus::default() });
        let status = blocked(&cluster, &Problem::new(Cause::NameConflict, "the Secret exists"), at(1));
        let shown: Vec<String> =
            status.conditions.iter().map(|it| format!("{} {} {}", it.type_, it.status, it.reason)).collect();
        assert_eq!(shown, ["Ready True Up", "UpToDate False NameConflict"]);
        assert_eq!(status.instances, cluster.status.instances);
        assert_eq!(status.rollout.unwrap().progress.as_deref(), Some("blocked: NameConflict"));
    }
}
