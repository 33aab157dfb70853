//! Summarizes a plan for the status.

use super::{Plan, rollout, scale};
use crate::instances::{
    cause::Cause,
    nodes::Nodes,
    protocol::Phase,
    state::{Errant, Instance, Membership, Pod, State, Switchover},
};

/// Time after which a usually transient fault is reported as a problem, in milliseconds.
const GRACE_MS: u64 = 60_000;
/// Grace time for a claim that is not bound or a pod that is not scheduled, in milliseconds.
const PENDING_MS: u64 = 20_000;
/// Grace time while Kubernetes is starting the pod, in milliseconds. A node autoscaler, an image pull or a volume
/// attachment can take minutes.
const STARTING_MS: u64 = 900_000;
/// The progress while the primary or the head moves.
pub(super) const SWITCHING: &str = "switching over";

/// Sets the plan's count of updated instances, its progress and, if there is none yet, its problem.
pub(super) fn describe(state: &State, nodes: &Nodes, plan: &mut Plan) {
    let updated = state.active().filter(|instance| matches_spec(state, instance, plan)).count();
    let lasting = state.active().filter(|instance| is_lasting(nodes, instance, plan));
    if let Some(fault) = lasting.filter_map(|instance| plan.faults.get(&instance.number)).next().cloned() {
        plan.report(fault);
    }
    plan.updated = updated;
    plan.progress = plan.progress.take().or_else(|| progress(state, nodes, plan));
}

fn matches_spec(state: &State, instance: &Instance, plan: &Plan) -> bool {
    let expanded = instance.claim.as_ref().is_some_and(|claim| claim.capacity >= state.spec.size);
    let updated = plan.target.as_ref().is_some_and(|target| rollout::is_updated(instance, target));
    updated && expanded && !scale::must_be_replaced(state, instance, plan)
}

fn is_starting(nodes: &Nodes, instance: &Instance) -> bool {
    nodes.placement(instance).is_some_and(|placement| placement.starting)
}

fn is_lasting(nodes: &Nodes, instance: &Instance, plan: &Plan) -> bool {
    let rebuildable = instance.server.as_ref().is_some_and(|server| server.errant == Some(Errant::Rebuildable));
    let grace_ms = match plan.faults.get(&instance.number).map(|fault| fault.cause) {
        Some(Cause::Unreachable | Cause::ClaimPending | Cause::Unschedulable) if is_starting(nodes, instance) => {
            STARTING_MS
        }
        Some(Cause::Unreachable | Cause::ManagerUnreachable | Cause::PodNotStopped) => GRACE_MS,
        Some(Cause::ErrantTransactions) if rebuildable => GRACE_MS,
        Some(Cause::ClaimPending | Cause::Unschedulable) => PENDING_MS,
        _ => 0,
    };
    plan.fault_age_ms(instance) >= Some(grace_ms)
}

fn progress(state: &State, nodes: &Nodes, plan: &Plan) -> Option<String> {
    if state.spec.stopped {
        return Some(if state.is_stopped() { "stopped" } else { "stopping" }.to_owned());
    }
    let complete = plan.updated == state.spec.count && plan.records.len() == state.spec.count;
    let durable = state.is_durable();
    if complete && durable {
        return None;
    }
    let activities = state.instances.iter().filter_map(|instance| activity(state, nodes, instance, plan));
    Some(match activities.min_by_key(|(rank, _)| *rank) {
        _ if *state.awaited_switchover() == Switchover::Running => SWITCHING.to_owned(),
        Some((_, activity)) => activity,
        None if plan.target.is_none() && plan.problem.is_none() => "checking the image and options".to_owned(),
        None if state.spec.paused => "paused".to_owned(),
        None if !durable && !state.instances.is_empty() => "waiting for a writable primary".to_owned(),
        None if state.instances.len() != state.spec.count && !state.instances.is_empty() => {
            format!("scaling to {}", state.spec.count)
        }
        None if state.instances.is_empty() => "creating the instances".to_owned(),
        None => format!("{} of {} updated", plan.updated, state.spec.count),
    })
}

/// Describes what an instance is doing, with a rank that puts the most informative activity first.
fn activity(state: &State, nodes: &Nodes, instance: &Instance, plan: &Plan) -> Option<(u8, String)> {
    let name = state.name_of(instance);
    let rebuilding = instance.server.as_ref().is_some_and(|server| server.errant == Some(Errant::Rebuilding));
    let share = instance.report.as_ref().and_then(|report| report.share);
    let updating = |name: &String| instance.record.revision.as_ref() == Some(name) && plan.updated < state.spec.count;
    let deleted = |pod: &Pod| pod.deleting && state.revision_of(instance).is_some_and(|it| it.pod_hash != pod.hash);
    let rolling = instance.pod.as_ref().is_some_and(deleted)
        || state.active().any(|other| other.record.revision != instance.record.revision);
    Some(match instance.record.membership {
        _ if instance.is(Phase::Cloning) => (0, format!("cloning {name}: {}", share.unwrap_or_default())),
        _ if rebuilding => (0, format!("rebuilding {name}")),
        _ if instance.works() => (2, format!("loading the buffer pool of {name}: {}", instance.warming()?)),
        Membership::Leaving => (1, format!("removing {name}")),
        _ if is_starting(nodes, instance) && plan.fault_age_ms(instance) >= Some(PENDING_MS) => {
            let why = instance.pod.as_ref().and_then(|pod| pod.problem.as_ref());
            (2, format!("waiting for Kubernetes to start {name}: {}", why.map_or("see its Events", |it| &it.message)))
        }
        Membership::Joining => (2, format!("{name} is catching up")),
        Membership::Pending if instance.had_data() || instance.is(Phase::Starting) => (3, format!("starting {name}")),
        Membership::Pending => (4, format!("creating {name}")),
        Membership::Member if rolling && plan.target.as_ref().is_some_and(|target| updating(&target.name)) => {
            (1, format!("updating {name} ({} of {} done)", plan.updated, state.spec.count))
        }
        Membership::Member if instance.is(Phase::Starting) => (3, format!("starting {name}")),
        Membership::Member => (5, format!("waiting for {name}")),
    })
}
