//! Keeps the number of instances. An instance is replaced by adding one and then removing the least useful one.

use std::cmp::Reverse;

use super::{Plan, Step, join, revision, rollout, storage};
use crate::instances::state::{Instance, Membership, Record, State};

/// Adds the missing instances.
pub(super) fn add(state: &State, plan: &mut Plan) {
    let has_source = state.primary().is_some();
    let new_cluster = state.spec.standalone && join::may_initialize(state).is_ok();
    let Some(revision) = revision::for_new_instance(state, plan).filter(|_| has_source || new_cluster) else { return };
    let wanted = state.spec.count + usize::from(replaces(state, plan) || surges(state, plan));
    let missing = wanted.saturating_sub(state.active().count());
    if let Some(problem) = storage::check_fit(state).err().filter(|_| missing > 0) {
        return plan.report(problem);
    }
    for number in (state.last_number.saturating_add(1)..).take(missing) {
        let record = Record { membership: Membership::Pending, revision: Some(revision.clone()), version: None };
        plan.records.insert(number, record);
        plan.steps.extend([Step::CreateClaim(number), Step::CreatePod(number)]);
    }
}

/// Checks whether an instance cannot be changed in place to match the spec.
pub(super) fn must_be_replaced(state: &State, instance: &Instance, plan: &Plan) -> bool {
    let too_new = plan.target.as_ref().is_some_and(|target| rollout::is_too_new(instance, target));
    too_new || plan.moving.contains(&instance.number) || storage::is_outdated(state, instance)
}

fn replaces(state: &State, plan: &Plan) -> bool {
    state.active().any(|instance| instance.had_data() && must_be_replaced(state, instance, plan))
}

/// Checks whether a rolling restart needs a surge instance now. Pending replacements take precedence, because they use
/// the one additional instance too.
fn surges(state: &State, plan: &Plan) -> bool {
    let spec = &state.spec;
    let needed = spec.surge || spec.standalone && state.acks() > 0 && spec.count <= state.acks() + 1;
    let Some(target) = plan.target.as_ref().filter(|_| needed && !replaces(state, plan)) else { return false };
    // The surge instance stays until the last restarted instance works again.
    let surged = state.active().count() > spec.count;
    let restarts = |instance: &Instance| {
        let pending = rollout::needs_restart(instance, target) || surged && !rollout::is_updated(instance, target);
        instance.had_data() && pending
    };
    state.active().any(restarts)
}

/// Starts to remove one instance if there are too many. Returns whether it did, or asked for a switchover to do so.
pub(super) fn remove_surplus(state: &State, plan: &mut Plan) -> bool {
    let unused = |instance: &&Instance| !instance.had_data() && !join::holds_data(instance, plan);
    if let Some(instance) = state.active().filter(unused).find(|instance| storage::is_outdated(state, instance)) {
        plan.set_membership(instance, Membership::Leaving);
        return true;
    }
    let leaving = state.active().count() < state.instances.len();
    // While a revision is being checked, it is not known whether its rollout needs the additional instance.
    let checking = plan.target.is_none() && plan.problem.is_none();
    // A new operator leader learns that a claim must be replaced only when the API server refuses its expansion.
    let expanding = plan.steps.iter().any(|step| matches!(step, Step::Expand(..)))
        && state.instances.iter().any(|it| !it.had_data());
    if leaving || checking || expanding || state.active().count() <= state.spec.count + usize::from(surges(state, plan))
    {
        return false;
    }
    let Some(instance) = least_useful(state, plan) else { return false };
    let others_work =
        state.active().all(|other| other.number == instance.number || other.works() && other.warming().is_none());
    if instance.is_primary() {
        return others_work && rollout::switch_over(state, plan);
    }
    // A replacement must work before the instance that it replaces is removed.
    let moving = |instance: &Instance| plan.moving.contains(&instance.number);
    // An instance whose node is drained may come back before its replacement works.
    let dispensable = !instance.works() && (!moving(instance) || state.active().all(|it| it.works() || moving(it)));
    let removable = !instance.had_data() || state.is_serving() && (others_work || dispensable);
    if removable {
        plan.set_membership(instance, Membership::Leaving);
    }
    removable
}

/// Returns the instance to remove: one that must be replaced, or else a broken one, or else one in the fullest zone.
/// The primary is chosen only if it must be replaced and no replica must.
fn least_useful<'a>(state: &'a State, plan: &Plan) -> Option<&'a Instance> {
    let zone = |instance: &'a Instance| instance.server.as_ref().and_then(|server| server.zone.as_ref());
    let replaces = state.active().any(|instance| must_be_replaced(state, instance, plan));
    let replacing = replaces && state.active().count() == state.spec.count + 1;
    let eligible = |instance: &&Instance| match replacing {
        true => must_be_replaced(state, instance, plan),
        false => !instance.is_primary(),
    };
    state.active().filter(|instance| !instance.is_exempt()).filter(eligible).min_by_key(|instance| {
        let neighbors = state.active().filter(|other| other.works() && zone(other) == zone(instance)).count();
        let kept = !must_be_replaced(state, instance, plan);
        (
            instance.is_primary(),
            instance.had_data(),
            instance.works(),
            kept,
            Reverse(neighbors),
            Reverse(instance.number),
        )
    })
}
