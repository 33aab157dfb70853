//! Keeps a claim and a pod for each instance, or no pod if the cluster is stopped.

use super::{Plan, Step, join, revision};
use crate::instances::{
    cause::{Cause, Problem},
    protocol::Phase,
    state::{Data, Instance, Membership, State},
};

/// Time for which an instance whose manager does not respond is assumed to have received data, in milliseconds.
const UNKNOWN_MS: u64 = 30_000;

/// Creates the missing claims and pods.
pub(super) fn run(state: &State, plan: &mut Plan) {
    for instance in &state.instances {
        let leaving = plan.records.get(&instance.number).is_some_and(|record| record.membership == Membership::Leaving);
        if leaving && !instance.had_data() {
            continue;
        }
        if instance.had_data() || instance.is(Phase::Running) {
            record_data(instance, plan);
        } else if follow_spec(state, instance, plan) {
            continue;
        }
        let number = instance.number;
        let has_revision = plan.records.get(&number).is_some_and(|record| record.revision.is_some());
        // A leaving instance may still be a semi-sync replica. A failover needs its pod to compare its GTID set.
        let needed = !leaving || !state.is_serving();
        match (&instance.claim, &instance.pod) {
            (_, Some(pod)) if pod.ended && !pod.deleting => {
                plan.steps.push(Step::DeletePod(number, "it has terminated"))
            }
            // When a node shuts down, the kubelet stops the pod without deleting it. Deleting it starts a switchover.
            (_, Some(pod)) if !pod.deleting && instance.is_primary() && instance.is(Phase::Stopping) => {
                plan.steps.push(Step::DeletePod(number, "its node is stopping it"))
            }
            // An instance that has had data never gets an empty volume.
            (None, _) if instance.had_data() => {}
            (None, _) => plan.steps.push(Step::CreateClaim(number)),
            (Some(claim), None) if !claim.deleting && has_revision && needed => {
                plan.steps.push(Step::CreatePod(number))
            }
            (Some(_), _) => {}
        }
    }
}

/// Records the MySQL version of the volume's data in the status, and on the claim, which outlives the status.
fn record_data(instance: &Instance, plan: &mut Plan) {
    let Some(version) = instance.image_version().filter(|_| instance.is(Phase::Running)) else { return };
    if let Some(record) = plan.records.get_mut(&instance.number) {
        record.version = Some(version);
    }
    if instance.claim.as_ref().is_some_and(|claim| claim.data != Data::Of(version)) {
        plan.steps.push(Step::MarkData(instance.number, version));
    }
}

/// Applies the spec at once to an instance without data, because nothing depends on it. Returns whether the instance is
/// being updated.
fn follow_spec(state: &State, instance: &Instance, plan: &mut Plan) -> bool {
    let image = |name: &String| {
        let target = plan.target.as_ref().filter(|target| target.name == *name);
        target.or_else(|| state.revisions.get(name)).map(|revision| &revision.image)
    };
    let keeps_image = |wanted: &String| image(wanted) == instance.record.revision.as_ref().and_then(image);
    let wanted = revision::for_new_instance(state, plan).filter(|it| keeps_image(it) || !may_get_data(instance, plan));
    if let Some(wanted) = wanted.filter(|wanted| instance.record.revision.as_ref() != Some(wanted)) {
        plan.set_revision(instance, &wanted);
        return true;
    }
    let (Some(revision), Some(pod)) = (state.revision_of(instance), &instance.pod) else { return false };
    let other_config = instance.report.as_ref().is_some_and(|report| report.config != revision.config);
    // A new pod would copy from the start again. The rolling update restarts the instance afterward.
    let is_copying = instance.report.as_ref().is_some_and(|report| report.long_copy);
    let outdated = !pod.deleting && !is_copying && (pod.hash != revision.pod_hash || other_config);
    if outdated {
        plan.steps.push(Step::DeletePod(instance.number, "the spec has changed"));
    }
    outdated
}

/// Checks whether an instance may be about to start with data that another image could not open.
fn may_get_data(instance: &Instance, plan: &Plan) -> bool {
    match &instance.report {
        Some(report) => {
            report.phase != Phase::Failed && (join::holds_data(instance, plan) || report.phase == Phase::Cloning)
        }
        None => plan.has_fault(instance, Cause::Unreachable) && plan.fault_age_ms(instance) < Some(UNKNOWN_MS),
    }
}

/// Takes the instances out of the topology, and then deletes their pods.
pub(super) fn stop(state: &State, plan: &mut Plan) {
    if !state.spec.standalone {
        return stop_replicas(state, plan);
    }
    // The engine stops once the cluster has no members. Wait for that, or it would treat the shutdown as a failure.
    let ended = state.engine.is_none();
    for instance in &state.instances {
        plan.set_membership(instance, Membership::Pending);
        if ended && instance.record.membership == Membership::Pending {
            delete_pod(instance, plan);
        }
    }
}

/// Stops the instances of a cluster that also has external servers, as far as commits do not depend on them.
fn stop_replicas(state: &State, plan: &mut Plan) {
    if let Some(primary) = state.primary_instance() {
        let name = state.name_of(primary);
        let message = format!("the instances cannot stop while {name} is the primary; switch over to another server");
        return plan.report(Problem::new(Cause::InvalidSpec, message));
    }
    for instance in &state.instances {
        let server = instance.server.as_ref();
        let released = state.is_serving() && server.is_none_or(|it| !it.promotable) && !state.must_keep(instance);
        match instance.record.membership {
            Membership::Pending => delete_pod(instance, plan),
            Membership::Member => plan.set_membership(instance, Membership::Joining),
            _ if released => return plan.set_membership(instance, Membership::Pending),
            _ => {}
        }
    }
}

fn delete_pod(instance: &Instance, plan: &mut Plan) {
    if instance.pod.as_ref().is_some_and(|pod| !pod.deleting) {
        plan.steps.push(Step::DeletePod(instance.number, "spec.instances.stopped is true"));
    }
}
