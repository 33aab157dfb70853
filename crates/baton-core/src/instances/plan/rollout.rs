//! Rolling updates. One instance at a time gets the new revision, then its options, then a new pod if it needs one.
//! Broken instances go first and the primary last.

use super::{Plan, Step, progress::SWITCHING, scale};
use crate::instances::{
    cause::{Cause, Problem},
    protocol::Phase,
    role::Role,
    state::{Instance, Membership, Primary, Revision, State, Switchover},
    upgrade,
};

/// Time for which a pod must have been missing before its instance counts as down, in milliseconds.
const MISSING_MS: u64 = 5000;

/// Checks whether an instance's data is too new for a revision.
pub(super) fn is_too_new(instance: &Instance, target: &Revision) -> bool {
    instance.version().zip(target.version).is_some_and(|(data, server)| upgrade::is_downgrade(data, server))
}

/// Checks whether an instance needs a new pod to run a revision.
pub(super) fn needs_restart(instance: &Instance, revision: &Revision) -> bool {
    let static_options = instance.report.as_ref().is_some_and(|report| match report.config == revision.config {
        true => !report.restart_required.is_empty(),
        // A manager accepts new options only while its server runs.
        false => report.phase == Phase::Failed,
    });
    instance.pod.as_ref().is_some_and(|pod| pod.hash != revision.pod_hash) || static_options
}

/// Checks whether an instance's pod has the image and the options of its revision, and is not being deleted.
pub(super) fn has_current_pod(state: &State, instance: &Instance) -> bool {
    state.revision_of(instance).zip(instance.pod.as_ref()).is_some_and(|(revision, pod)| {
        let configured = instance.report.as_ref().is_none_or(|report| report.config == revision.config);
        pod.hash == revision.pod_hash && configured && !pod.deleting
    })
}

/// Checks whether an instance's server runs with the image and all options of a revision.
fn runs(instance: &Instance, revision: &Revision) -> bool {
    instance.record.revision.as_ref() == Some(&revision.name) && is_configured(instance, revision)
}

/// Like `runs`, but ignores which revision the instance's record names.
fn is_configured(instance: &Instance, revision: &Revision) -> bool {
    let configured = instance.report.as_ref().is_some_and(|report| {
        let rejected = report.problem.as_ref().is_some_and(|problem| problem.cause == Cause::InvalidConfig);
        report.phase == Phase::Running && report.config == revision.config && !rejected
    });
    configured && !needs_restart(instance, revision)
}

/// Checks whether an instance runs a revision and works.
pub(super) fn is_updated(instance: &Instance, revision: &Revision) -> bool {
    runs(instance, revision) && instance.works()
}

/// Plans the next step of the rolling update.
pub(super) fn advance(state: &State, plan: &mut Plan) {
    let Some(target) = plan.target.clone().filter(|_| *state.awaited_switchover() != Switchover::Running) else {
        return;
    };
    let updatable = |instance: &&Instance| {
        let intact = instance.had_data() && !plan.has_fault(instance, Cause::DataLost);
        intact && !is_too_new(instance, &target) && !is_being_upgraded(state, instance, &target, plan)
    };
    let (mut assigned, waiting): (Vec<_>, Vec<_>) =
        state.active().filter(updatable).partition(|instance| instance.record.revision.as_ref() == Some(&target.name));
    // If a change was reverted before it reached the server, only the record has to change.
    if let Some(instance) = waiting.iter().find(|instance| is_configured(instance, &target)) {
        return plan.set_revision(instance, &target.name);
    }
    let proven = assigned.iter().any(|instance| runs(instance, &target));
    // After a failover or a reverted change, several instances can have the revision without running it yet.
    assigned.retain(|instance| !runs(instance, &target));
    assigned.sort_by_key(|instance| order(state, instance, plan));
    if assigned.iter().any(|instance| update(state, instance, &target, plan)) {
        return;
    }
    let Some(next) = waiting.into_iter().min_by_key(|instance| order(state, instance, plan)) else { return };
    // An instance with an unfinished update may be waiting for a broken one that needs the revision too.
    if assigned.is_empty() || proven && !next.works() {
        assign(state, next, &target, plan);
    }
}

/// Gives the revision to the next instance, if the cluster can do without that instance.
fn assign(state: &State, next: &Instance, target: &Revision, plan: &mut Plan) {
    let new_pod = next.pod.as_ref().is_none_or(|pod| pod.hash != target.pod_hash);
    if is_down(state, next, plan) || blocks_clones(state, next, plan) {
        plan.set_revision(next, &target.name);
    } else if next.is_primary() && new_pod && !is_alone(state) {
        // The primary keeps its revision until it is a replica. Otherwise an eviction would upgrade it, and the upgrade
        // could no longer be reverted.
        if !next.is_exempt() && may_restart(state, next) {
            switch_over(state, plan);
        }
    } else if state.is_serving() && (!next.works() || others_work(state, next)) {
        plan.set_revision(next, &target.name);
    }
}

/// Checks whether a `mysqld` newer than the target's may be upgrading an instance's data. The record shows the new
/// version only after the upgrade.
fn is_being_upgraded(state: &State, instance: &Instance, target: &Revision, plan: &Plan) -> bool {
    let Some(revision) = state.revision_of(instance) else { return false };
    let newer = revision.version.zip(target.version).is_some_and(|(data, server)| upgrade::is_downgrade(data, server));
    newer && instance.pod.as_ref().is_none_or(|pod| pod.hash == revision.pod_hash) && !cannot_start(instance, plan)
}

/// Checks whether an instance is a primary without replicas that must restart before new instances can clone it.
fn blocks_clones(state: &State, instance: &Instance, plan: &Plan) -> bool {
    let mut others = state.active().filter(|other| other.number != instance.number);
    let only = instance.is_primary() && !others.clone().any(Instance::had_data);
    only && others.any(|other| plan.has_fault(other, Cause::UnsupportedVersion))
}

fn order(state: &State, instance: &Instance, plan: &Plan) -> impl Ord + use<> {
    let acks = instance.server.as_ref().is_some_and(|server| server.acks);
    // An instance on which an earlier rollout stopped goes first, so that at most one instance has a failed revision.
    let settled = state.revision_of(instance).is_none_or(|revision| runs(instance, revision));
    (!is_down(state, instance, plan), instance.is_primary(), instance.is_exempt(), instance.works(), settled, acks)
}

/// Checks whether an instance's server cannot start, so that restarting it disrupts nothing. This excludes a primary
/// with replicas, which must not be upgraded before them.
fn is_down(state: &State, instance: &Instance, plan: &Plan) -> bool {
    let unresponsive = instance.server.as_ref().is_none_or(|server| !server.responds);
    let same_image = state.revision_of(instance).map(|it| &it.image) == plan.target.as_ref().map(|it| &it.image);
    let only = !state.active().any(|other| other.number != instance.number && other.had_data());
    // A read-only primary may be waiting for a replica that is too old to replicate from it.
    let older = |primary: &Primary| instance.version().is_some_and(|it| it.series() < primary.version.series());
    let stranded = !instance.is_primary() && !state.is_serving() && state.primary().is_some_and(older);
    stranded || unresponsive && cannot_start(instance, plan) && (!instance.is_primary() || only || same_image)
}

fn cannot_start(instance: &Instance, plan: &Plan) -> bool {
    match (&instance.pod, &instance.report) {
        (None, _) => plan.fault_age_ms(instance) >= Some(MISSING_MS),
        (Some(pod), None) => pod.problem.is_some(),
        (Some(_), Some(report)) => report.phase != Phase::Running && report.problem.is_some(),
    }
}

/// Checks whether the other instances can take the load of this one.
fn others_work(state: &State, instance: &Instance) -> bool {
    let other = |other: &&Instance| other.number != instance.number;
    state.instances.iter().filter(other).all(|other| other.works() && other.warming().is_none())
}

/// Plans the next step for an instance that has the revision but does not run it. Returns whether there is one.
fn update(state: &State, instance: &Instance, target: &Revision, plan: &mut Plan) -> bool {
    if instance.pod.as_ref().is_none_or(|pod| pod.deleting) || instance.is_exempt() {
        return false;
    }
    if !needs_restart(instance, target) {
        let outdated = instance.report.as_ref().is_some_and(|report| report.config != target.config);
        let due = outdated && instance.is(Phase::Running);
        plan.steps.extend(due.then_some(Step::Configure(instance.number)));
        return due;
    }
    let in_place = is_down(state, instance, plan) || blocks_clones(state, instance, plan);
    let safe = in_place || may_restart(state, instance);
    if safe && instance.is_primary() && !in_place && !is_alone(state) {
        return switch_over(state, plan);
    }
    let waits = instance.is_primary() && instance.works() && state.spec.manual && !state.is_standby();
    if safe && waits {
        plan.progress = Some(format!("waiting for pod {} to be deleted", state.name_of(instance)));
    }
    plan.steps.extend((safe && !waits).then_some(Step::DeletePod(instance.number, "it is being updated")));
    safe
}

/// Checks whether the cluster keeps serving and stays durable while an instance restarts.
fn may_restart(state: &State, instance: &Instance) -> bool {
    let complete = state.active().count() >= state.spec.count + usize::from(state.spec.surge);
    let healthy = others_work(state, instance) && state.is_durable() && complete;
    let joining = instance.record.membership == Membership::Pending;
    state.is_serving()
        && !state.commits_need(instance)
        && (healthy || joining || !instance.works() && !instance.is_primary())
}

fn is_alone(state: &State) -> bool {
    state.spec.standalone && state.instances.len() == 1
}

/// Requests a switchover to an instance that matches the spec. Returns whether there is such an instance. The engine
/// makes its own checks, and a refused switchover never turns into a failover. A standby moves its head instead.
pub(super) fn switch_over(state: &State, plan: &mut Plan) -> bool {
    let fits = |instance: &&Instance| {
        let promotable = instance.server.as_ref().is_some_and(|server| server.promotable && !server.primary);
        let too_new = plan.target.as_ref().is_some_and(|target| is_too_new(instance, target));
        promotable && instance.works() && !instance.is_exempt() && !too_new
    };
    let rank = |instance: &&Instance| {
        let updated = plan.target.as_ref().is_some_and(|target| runs(instance, target));
        (
            scale::must_be_replaced(state, instance, plan),
            !updated,
            instance.warming().is_some(),
            instance.server.as_ref().is_none_or(|server| !server.acks),
        )
    };
    let to = state.active().filter(fits).min_by_key(rank);
    let address = to.and_then(|instance| instance.pod.as_ref()?.address.clone());
    match (&state.switchover, address) {
        (_, None) => {
            let message = "no other instance can be promoted; switch over by hand, or check spec.promotion";
            plan.report(Problem::new(Cause::SwitchoverFailed, message));
            return false;
        }
        _ if state.is_standby() => {
            plan.head = to.map(|instance| state.name_of(instance));
            plan.progress = Some(SWITCHING.to_owned());
        }
        _ if state.spec.manual => plan.progress = Some("waiting for a MysqlSwitchover".to_owned()),
        (Switchover::Failed(message), _) => plan.report(Problem::new(Cause::SwitchoverFailed, message)),
        (Switchover::Running, _) => {}
        (Switchover::Idle, Some(to)) => {
            // A demotion needs the final transactions of this primary. The head moves afterward.
            plan.steps.extend((state.role != Role::Demoting).then_some(Step::SwitchOver(to)));
            plan.progress = Some(SWITCHING.to_owned());
        }
    }
    true
}
