//! Moves instances off nodes that are drained or gone, and spreads those that share a node or a zone.
//!
//! The scheduler places every pod. To move an instance, Baton deletes its pod if the volume can follow. Otherwise it
//! adds an instance, and removes the old one once the new one works.

use std::collections::BTreeSet;

use super::{Plan, Step, join, revision, rollout};
use crate::instances::{
    cause::Cause,
    nodes::{Node, Nodes, needs_every_instance},
    state::{Instance, Membership, State, Switchover},
};

/// Time for which Baton waits for a node to come back or to be replaced, or for the scheduler, in milliseconds.
const WAIT_MS: u64 = 30_000;

/// Selects the instances that must be replaced to leave their nodes.
pub(super) fn select(state: &State, nodes: &Nodes, plan: &mut Plan) {
    let movable = || state.active().filter(|instance| instance.had_data() && !instance.is_exempt());
    plan.moving = movable().filter(|it| must_leave(state, nodes, it, plan)).map(|it| it.number).collect();
    if !plan.moving.is_empty() || !nodes.spreads {
        return;
    }
    let Some(crowded) = crowded(state, nodes).filter(|instance| !can_be_sent_back(nodes, instance)) else { return };
    plan.spreading_failed = additional(state).is_some_and(|new| is_misplaced(state, nodes, crowded, new, plan));
    // Cloning can make the donor lag. That must not cancel a move that has begun.
    if !plan.spreading_failed && (additional(state).is_some() || established(state).all(Instance::works)) {
        plan.moving.insert(crowded.number);
    }
}

/// Returns the instance that is being added to replace another.
fn additional(state: &State) -> Option<&Instance> {
    state.active().last().filter(|_| state.active().count() > state.spec.count)
}

/// Returns the instances without the [`additional`] one.
fn established(state: &State) -> impl Iterator<Item = &Instance> + Clone {
    let additional = additional(state).map(|instance| instance.number);
    state.active().filter(move |instance| Some(instance.number) != additional)
}

fn available<'a>(state: &State, nodes: &'a Nodes) -> impl Iterator<Item = (&'a String, &'a Node)> + use<'a> {
    let architecture = nodes.architecture(&state.instances);
    let fits = move |node: &Node| architecture.is_none() || node.architecture.as_deref() == architecture;
    nodes.all.iter().filter(move |(_, node)| node.is_available() && fits(node))
}

/// Returns the available nodes that run no instance, ignoring the one that is being added.
fn free<'a>(state: &State, nodes: &'a Nodes) -> impl Iterator<Item = (&'a String, &'a Node)> + use<'a> {
    let used: BTreeSet<_> = established(state).filter_map(|instance| nodes.name_of(instance)).collect();
    available(state, nodes).filter(move |(name, _)| !used.contains(name.as_str()))
}

fn has_no_spare(state: &State) -> bool {
    state.spec.standalone && needs_every_instance(state.spec.count, state.acks())
}

fn must_leave(state: &State, nodes: &Nodes, instance: &Instance, plan: &Plan) -> bool {
    let has_node = available(state, nodes).next().is_some();
    let Some(home) = stranded_on(state, nodes, instance, plan) else {
        // Without a spare instance, the PodDisruptionBudget refuses the eviction, and a pod that cannot be scheduled
        // again stops writes. Such an instance is replaced while it still runs.
        let drained = nodes.node_of(instance).is_some_and(|node| node.draining);
        return has_node && has_no_spare(state) && (drained || would_be_stranded(state, nodes, instance, plan));
    };
    // If no other node is free, the drained node is probably being restarted, so wait longer for it.
    let wait_ms = if nodes.all.contains_key(home) { state.spec.replace_after_ms } else { WAIT_MS };
    free(state, nodes).any(|(name, _)| name != home) || has_node && plan.fault_age_ms(instance) >= Some(wait_ms)
}

/// Checks whether an update needs a new pod that the instance's node would refuse, while the volume may be bound to it.
fn would_be_stranded(state: &State, nodes: &Nodes, instance: &Instance, plan: &Plan) -> bool {
    plan.target.as_ref().is_some_and(|target| {
        rollout::needs_restart(instance, target) && new_instance_gets(state, Some(&target.name), plan)
    }) && nodes.placement(instance).is_some_and(|placement| placement.pinned)
        && nodes.node_of(instance).is_some_and(|node| !node.suitable)
}

/// Returns the last node of an unschedulable instance that cannot return there. Either the node is gone or accepts no
/// pods, or it has refused this pod for some time and the volume cannot move to another node.
fn stranded_on<'a>(state: &State, nodes: &'a Nodes, instance: &Instance, plan: &Plan) -> Option<&'a String> {
    let placement = nodes.placement(instance)?;
    let home = placement.last_node.as_ref()?;
    let closed = !nodes.all.is_empty() && nodes.all.get(home).is_none_or(|node| node.draining || !node.ready);
    let refused = placement.held_by_volume
        && plan.fault_age_ms(instance) >= Some(WAIT_MS)
        && new_instance_gets(state, instance.record.revision.as_ref(), plan);
    ((closed || refused) && plan.has_fault(instance, Cause::Unschedulable)).then_some(home)
}

/// Checks whether a new instance would start with this revision. During an upgrade it starts with the earlier one. It
/// would then be placed by the earlier scheduling rules, and its own update would make it unschedulable.
fn new_instance_gets(state: &State, name: Option<&String>, plan: &Plan) -> bool {
    revision::for_new_instance(state, plan).as_ref() == name
}

/// Returns the free nodes on which an instance would no longer share a node, or a zone, with another instance.
fn better_nodes<'a>(state: &State, nodes: &'a Nodes, instance: &Instance) -> BTreeSet<&'a String> {
    let others = || established(state).filter(|other| other.number != instance.number);
    let name = nodes.name_of(instance);
    let shares_node = name.is_some() && others().any(|other| nodes.name_of(other) == name);
    let zones: BTreeSet<_> = others().filter_map(|other| nodes.zone_of(other)).collect();
    let shares_zone = nodes.zone_of(instance).is_some_and(|zone| zones.contains(zone));
    let has_own_zone = |node: &Node| node.zone.as_deref().is_some_and(|zone| !zones.contains(zone));
    let better = free(state, nodes).filter(|(_, node)| shares_node || shares_zone && has_own_zone(node));
    better.map(|(name, _)| name).collect()
}

/// Returns a replica that shares a node or a zone and has a better node. Prefers one whose volume can move.
fn crowded<'a>(state: &'a State, nodes: &Nodes) -> Option<&'a Instance> {
    let replicas = established(state).filter(|instance| !instance.is_primary() && !instance.is_exempt());
    let crowded = replicas.filter(|instance| !better_nodes(state, nodes, instance).is_empty());
    crowded.min_by_key(|instance| !can_be_sent_back(nodes, instance))
}

/// Returns the nodes to which a replica could move to spread the cluster.
pub fn nodes_to_spread_to(state: &State, nodes: &Nodes) -> BTreeSet<String> {
    crowded(state, nodes).into_iter().flat_map(|instance| better_nodes(state, nodes, instance)).cloned().collect()
}

fn can_be_sent_back(nodes: &Nodes, instance: &Instance) -> bool {
    !nodes.sent_back.contains(&instance.number) && nodes.placement(instance).is_some_and(|it| !it.pinned)
}

/// Checks whether the scheduler has found no better node for the instance `new`, which is to replace `old`.
fn is_misplaced(state: &State, nodes: &Nodes, old: &Instance, new: &Instance, plan: &Plan) -> bool {
    match nodes.name_of(new) {
        Some(name) => !better_nodes(state, nodes, old).iter().any(|better| *better == name),
        None => plan.fault_age_ms(new) >= Some(WAIT_MS),
    }
}

/// Deletes the pod of a replica that shares a node or a zone, so that the scheduler places it again.
pub(super) fn send_back(state: &State, nodes: &Nodes, plan: &mut Plan) {
    let steady = |instance: &Instance| instance.works() && nodes.node_of(instance).is_some_and(Node::is_available);
    let complete = state.instances.len() == state.spec.count && state.instances.iter().all(steady);
    let idle = plan.steps.is_empty() && *state.awaited_switchover() == Switchover::Idle && state.is_serving();
    let due = |instance: &&Instance| can_be_sent_back(nodes, instance) && nodes.spreads && complete && idle;
    let Some(instance) = crowded(state, nodes).filter(due) else { return };
    if has_no_spare(state) {
        // A restart would stop writes, so the next plan replaces the instance.
        plan.sent_back = Some(instance.number);
    } else if !state.commits_need(instance) {
        plan.sent_back = Some(instance.number);
        plan.steps.push(Step::DeletePod(instance.number, "it shares a node or zone with another instance"));
    }
}

/// Removes the instances without data whose node is down, refuses them or has the wrong CPU architecture. Their claims
/// are empty, so nothing is lost.
pub(super) fn abandon(state: &State, nodes: &Nodes, plan: &mut Plan) {
    let architecture = nodes.architecture(&state.instances);
    for instance in state.active().filter(|instance| !instance.had_data()) {
        let node = nodes.node_of(instance);
        let dead = node.is_some_and(|node| !node.ready) && plan.fault_age_ms(instance) >= Some(WAIT_MS);
        let own = node.and_then(|node| node.architecture.as_deref());
        let foreign = own.zip(architecture).is_some_and(|(own, wanted)| own != wanted);
        if dead || stranded_on(state, nodes, instance, plan).is_some() || foreign && !join::holds_data(instance, plan) {
            plan.set_membership(instance, Membership::Leaving);
        }
    }
}
