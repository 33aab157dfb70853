//! Presents a standby to the planner as a cluster with asynchronous replication, whose primary is the head. Performs no IO.

use super::{
    super::{engine_view::EngineView, observe::Observed, spec::Cluster},
    stored,
};
use crate::core::{
    instances::{
        plan::{Plan, Step},
        state::{State, Switchover},
    },
    standby::side::{Phase, Side},
};

/// Adapts the planner's state to `status.standby`.
pub(in super::super) fn adapt(cluster: &Cluster, view: Option<&EngineView>, state: &mut State) {
    let Some(status) = cluster.status.standby.as_ref().filter(|status| stored::is_read_only(status)) else { return };
    state.instances.retain(|instance| Some(instance.number) > status.retired_through);
    (state.spec.acks, state.spec.manual, state.switchover) = (0, false, Switchover::Idle);
    // Any member can start, because the source has what the others may have had.
    state.has_membership = true;
    if status.head.is_none() && !state.instances.iter().any(|instance| instance.had_data()) {
        let copies = cluster.side().is_some_and(|side| side.phase == Phase::Copying);
        (state.had_primary, state.retained, state.engine) = (!copies, 0, None);
    }
    let is_current = view.is_some_and(|view| view.state.policy.instances.standby == stored::mode(&cluster.status));
    let leads = view.and_then(|view| view.primary().filter(|(addr, _)| view.state.policy.head() == Some(addr)));
    if let Some(primary) = state.engine.as_mut().and_then(|engine| engine.primary.as_mut()) {
        primary.writable = is_current && leads.is_some_and(|(_, seen)| seen.channels.is_empty());
        (primary.wait_count, primary.acking) = (0, 0);
    }
    for server in state.instances.iter_mut().filter_map(|instance| instance.server.as_mut()) {
        (server.acks, server.listed) = (false, false);
    }
}

/// Adds the steps that retain the claims of an earlier copy. Their pods are deleted like any without an instance.
pub(in super::super) fn retire(cluster: &Cluster, observed: &Observed, plan: &mut Plan) {
    let Some(last) = cluster.status.standby.as_ref().and_then(|status| status.retired_through) else { return };
    let old = observed.claims.range(..=last).filter(|(_, it)| it.state.retained.is_none() && !it.state.claim.deleting);
    let retain =
        |(number, _): (&u32, _)| Step::RetainClaim(*number, "the standby has copied its source again".to_owned());
    plan.steps.splice(..0, old.map(retain));
}

/// Removes a switchover from the plan of a standby, and returns the instance that is to be the head instead.
pub(super) fn take_switchover(side: &Side, state: &State, plan: &mut Plan) -> Option<String> {
    let mut found =
        plan.steps.extract_if(.., |step| side.phase != Phase::Primary && matches!(step, Step::SwitchOver(_)));
    let Some(Step::SwitchOver(to)) = found.next() else { return None };
    let instance =
        state.instances.iter().find(|it| it.pod.as_ref().is_some_and(|pod| pod.address.as_ref() == Some(&to)));
    instance.map(|instance| state.name_of(instance))
}
