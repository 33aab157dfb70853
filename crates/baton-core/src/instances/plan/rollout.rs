//! Rolling updates. One instance at a time gets the new revision, then its options, then a new pod if it needs one.
//! Broken instances go first and the primary last.

use super::{Plan, Step, scale};
use crate::instances::{
    cause::{Cause, Problem},
    protocol::Phase,
    state::{Instance, Membership, Revision, State, Switchover},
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

/// Checks whether an instance's server runs with the image and all options of a revision.
fn runs(instance: &Instance, revision: &Revision) -> bool {
    let configured = instance.report.as_ref().is_some_and(|report| {
        let rejected = report.problem.as_ref().is_some_and(|problem| problem.cause == Cause::InvalidConfig);
        report.phase == Phase::Running && report.config == revision.config && !rejected
    });
    instance.record.revision.as_ref() == Some(&revision.name) && configured && !needs_restart(instance, revision)
}

/// Checks whether an instance runs a revision and works.
pub(super) fn is_updated(instance: &Instance, revision: &Revision) -> bool {
    runs(instance, revision) && instance.works()
}

/// Plans the next step of the rolling update.
pub(super) fn advance(state: &State, plan: &mut Plan) {
    let Some(target) = plan.target.clone().filter(|_| state.switchover != Switchover::Running) else { return };
    let updatable = |instance: &&Instance| instance.had_data() && !is_too_new(instance, &target);
    let (mut assigned, waiting): (Vec<_>, Vec<_>) =
        state.active().filter(updatable).partition(|instance| instance.record.revision.as_ref() == Some(&target.name));
    // Several instances are unfinished after a failover, or after a change was reverted.
    assigned.retain(|instance| !runs(instance, &target));
    assigned.sort_by_key(|instance| order(state, instance, plan));
    if !assigned.is_empty() {
        assigned.into_iter().any(|instance| update(state, instance, &target, plan));
        return;
    }
    let Some(next) = waiting.into_iter().min_by_key(|instance| order(state, instance, plan)) else { return };
    if is_down(state, next, plan) || state.is_writable() && (!next.works() || others_work(state, next)) {
        plan.set_revision(next, &target.name);
    }
}

fn order(state: &State, instance: &Instance, plan: &Plan) -> impl Ord + use<> {
    let acks = instance.server.as_ref().is_some_and(|server| server.acks);
    (!is_down(state, instance, plan), instance.is_primary(), instance.is_exempt(), instance.works(), acks)
}

/// Checks whether an instance's server cannot start, so that restarting it disrupts nothing. This excludes a primary
/// with replicas, which must not be upgraded before them.
fn is_down(state: &State, instance: &Instance, plan: &Plan) -> bool {
    let unresponsive = instance.server.as_ref().is_none_or(|server| !server.responds);
    let cannot_start = match (&instance.pod, &instance.report) {
        (None, _) => plan.fault_age_ms(instance) >= Some(MISSING_MS),
        (Some(pod), None) => pod.problem.is_some(),
        (Some(_), Some(report)) => report.phase != Phase::Running && report.problem.is_some(),
    };
    let same_image = state.revision_of(instance).map(|it| &it.image) == plan.target.as_ref().map(|it| &it.image);
    unresponsive && cannot_start && (!instance.is_primary() || state.active().count() == 1 || same_image)
}

fn others_work(state: &State, instance: &Instance) -> bool {
    let other = |other: &&Instance| other.number != instance.number;
    state.instances.iter().filter(other).all(Instance::works)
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
    let safe = is_down(state, instance, plan) || may_restart(state, instance);
    if safe && instance.is_primary() && !is_down(state, instance, plan) && !is_alone(state) {
        return switch_over(state, plan);
    }
    let waits = instance.is_primary() && instance.works() && state.spec.manual;
    plan.steps.extend((safe && !waits).then_some(Step::DeletePod(instance.number, "it is being updated")));
    safe
}

/// Checks whether the cluster stays writable and durable while an instance restarts.
fn may_restart(state: &State, instance: &Instance) -> bool {
    let durable = state.primary().is_some_and(|primary| primary.wait_count >= state.spec.acks);
    let complete = state.active().count() >= state.spec.count + usize::from(state.spec.surge);
    let healthy = others_work(state, instance) && durable && complete;
    let joining = instance.record.membership == Membership::Pending;
    state.is_writable()
        && state.can_spare(instance)
        && (healthy || joining || !instance.works() && !instance.is_primary())
}

fn is_alone(state: &State) -> bool {
    state.spec.standalone && state.instances.len() == 1
}

/// Asks for a switchover to an instance that matches the spec. Returns whether there is such an instance. The engine
/// makes its own checks, and a refusal never leads to a failover.
pub(super) fn switch_over(state: &State, plan: &mut Plan) -> bool {
    let fits = |instance: &&Instance| {
        let promotable = instance.server.as_ref().is_some_and(|server| server.promotable && !server.primary);
        promotable && instance.works() && !instance.is_exempt() && !scale::must_be_replaced(state, instance, plan)
    };
    let rank = |instance: &&Instance| {
        let updated = plan.target.as_ref().is_some_and(|target| runs(instance, target));
        (!updated, instance.server.as_ref().is_none_or(|server| !server.acks))
    };
    let to = state.active().filter(fits).min_by_key(rank).and_then(|instance| instance.pod.as_ref()?.address.clone());
    match (&state.switchover, to) {
        (_, None) => {
            let message = "no other instance can be promoted; switch over by hand, or check spec.promotion";
            plan.report(Problem::new(Cause::SwitchoverFailed, message));
            return false;
        }
        _ if state.spec.manual => plan.progress = Some("waiting for a MysqlSwitchover".to_owned()),
        (Switchover::Failed(message), _) => plan.report(Problem::new(Cause::SwitchoverFailed, message)),
        (Switchover::Running, _) => {}
        (Switchover::Idle, Some(to)) => plan.steps.push(Step::SwitchOver(to)),
    }
    true
}
