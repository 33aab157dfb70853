//! Removes instances. A claim is deleted only if it provably holds nothing that the primary lacks.

use super::{Plan, Step, rollout};
use crate::instances::{
    cause::Cause,
    protocol::Phase,
    state::{Errant, Instance, Membership, State},
};

/// Number of retained claims up to which a replacement is not delayed.
const RETAINED_FREELY: usize = 2;
/// Time for which a permanent fault must last before the instance is replaced, in milliseconds.
const CONFIRM_MS: u64 = 30_000;
/// Time before a replica that lacks purged transactions is replaced, in milliseconds. It blocks failovers meanwhile.
const STALE_MS: u64 = 5000;
/// Time before an instance is replaced whose deleted pod the kubelet does not stop, in milliseconds.
const HUNG_MS: u64 = 60_000;
/// Time for comparing a running server with the primary before its claim is retained, in milliseconds.
const COMPARE_MS: u64 = 15_000;

/// Starts to remove one broken replica. The next plan adds its replacement.
pub(super) fn replace_broken(state: &State, plan: &mut Plan) {
    let idle = state.is_serving() && plan.records.values().all(|record| record.membership != Membership::Leaving);
    // Broken replicas can keep the primary from committing, or from becoming writable, until their replacements exist.
    // They are not deleted before that, because `finish` needs a writable primary.
    let stuck = state.primary().is_some() && state.is_stuck();
    // Transactions that a read-only primary lacks may be confirmed commits, so a replica with them must stay
    // promotable.
    let ahead = |instance: &Instance| !state.is_serving() && plan.has_fault(instance, Cause::ErrantTransactions);
    let blocks = |instance: &Instance| stuck && (state.spec.standalone && !ahead(instance) || instance.is_stale());
    let due = |instance: &&Instance| (idle || blocks(instance)) && is_broken(state, instance, plan);
    let Some(broken) = state.active().find(due) else { return };
    plan.set_membership(broken, Membership::Leaving);
}

fn is_broken(state: &State, instance: &Instance, plan: &Plan) -> bool {
    let (Some(fault), Some(age_ms)) = (plan.faults.get(&instance.number), plan.fault_age_ms(instance)) else {
        return false;
    };
    let patient_ms = state.spec.replace_after_ms;
    let rebuildable = instance.server.as_ref().is_some_and(|server| server.errant == Some(Errant::Rebuildable));
    // A new instance with the same revision would fail in the same way, unless that revision works elsewhere.
    let proven = state.active().any(|other| other.works() && other.record.revision == instance.record.revision);
    // After the spec is reverted, the fault belongs to the earlier revision until the pod is recreated.
    let current = rollout::has_current_pod(state, instance);
    let wait_ms = match fault.cause {
        Cause::ErrantTransactions if rebuildable => patient_ms,
        Cause::ReplicationFailed if instance.is_stale() => STALE_MS,
        Cause::DataLost | Cause::ErrantTransactions | Cause::ReplicationFailed => confirmation_ms(state),
        Cause::StartFailed if proven && current => confirmation_ms(state),
        Cause::PodNotStopped => HUNG_MS.min(patient_ms),
        Cause::Unreachable if proven || instance.pod.is_some() => patient_ms,
        Cause::Unschedulable | Cause::ClaimPending | Cause::ContainerFailed if proven && current => patient_ms,
        _ if plan.target.as_ref().is_some_and(|target| rollout::is_too_new(instance, target)) => patient_ms,
        _ => return false,
    };
    // Replace an instance without data only if the cause is its node or its copy of the data. Otherwise the replacement
    // would have the same fault.
    let bound = instance.claim.as_ref().is_some_and(|claim| claim.bound);
    let local = matches!(fault.cause, Cause::Unreachable | Cause::PodNotStopped | Cause::DataLost)
        || fault.cause == Cause::Unschedulable && bound
        || instance.report.as_ref().is_some_and(|it| it.has_data);
    (instance.had_data() || local) && !instance.is_primary() && !instance.is_exempt() && age_ms >= wait_ms
}

/// Returns the time for which damaged data must be reported before the instance is replaced. Each replacement retains a
/// claim, so the time grows with the number of retained claims, in case the damage recurs. It does not grow while
/// writes depend on the replacement.
fn confirmation_ms(state: &State) -> u64 {
    let surplus = if state.is_stuck() { 0 } else { state.retained.saturating_sub(RETAINED_FREELY) };
    CONFIRM_MS.min(state.spec.replace_after_ms) << (2 * surplus.min(6))
}

/// Removes one leaving instance that the engine no longer depends on.
pub(super) fn finish(state: &State, plan: &mut Plan) {
    for instance in state.instances.iter().filter(|instance| instance.record.membership == Membership::Leaving) {
        if instance.is_primary() {
            // A failover promoted the instance before the engine learned that it was leaving.
            plan.set_membership(instance, Membership::Member);
        } else if !instance.had_data() || is_released(state, instance) && !awaits_comparison(instance, plan) {
            // The controller would rediscover a claim without a record as an instance, so the record stays until the
            // claim is deleted. If marking a claim as retained fails, `revision::accept` removes its instance again.
            let disposal = instance.claim.as_ref().filter(|it| !it.deleting).map(|_| dispose_of_claim(instance, plan));
            let deletes = matches!(disposal, Some(Step::DeleteClaim(_)));
            plan.steps.extend(disposal);
            if deletes {
                return;
            }
            plan.steps.push(Step::DeletePod(instance.number, "the instance is removed"));
            plan.records.remove(&instance.number);
            return;
        }
    }
}

/// Checks whether the engine can no longer promote the instance, and commits do not depend on it. The engine itself
/// keeps an unresponsive replica in the semi-sync membership until other replicas have its transactions.
fn is_released(state: &State, instance: &Instance) -> bool {
    let server = instance.server.as_ref();
    let released = server.is_none_or(|server| !server.responds || !server.promotable && !state.must_keep(instance));
    state.is_serving() && released && !state.commits_need(instance) && !instance.is_exempt()
}

/// Checks whether to wait for the next probes, which may prove that the primary has all of the instance's transactions.
/// A former primary, for example, has not been compared with the new one yet.
fn awaits_comparison(instance: &Instance, plan: &Plan) -> bool {
    instance.is(Phase::Running)
        && plan.has_fault(instance, Cause::Unreachable)
        && plan.fault_age_ms(instance) < Some(COMPARE_MS)
}

fn is_redundant(instance: &Instance) -> bool {
    instance.server.as_ref().is_some_and(|server| server.redundant)
}

fn dispose_of_claim(instance: &Instance, plan: &Plan) -> Step {
    let redundant = is_redundant(instance);
    match plan.faults.get(&instance.number) {
        _ if !instance.had_data() => Step::DeleteClaim(instance.number),
        _ if redundant && (instance.is_stale() || plan.has_fault(instance, Cause::PodNotStopped)) => {
            Step::DeleteClaim(instance.number)
        }
        None if redundant => Step::DeleteClaim(instance.number),
        None => Step::RetainClaim(instance.number, "its transactions could not be compared with the primary's".into()),
        Some(fault) => Step::RetainClaim(instance.number, format!("{}: {}", fault.cause, fault.message)),
    }
}
