//! Predicts whether the loss of one node or zone would stop writes or lose confirmed commits.

use std::collections::BTreeSet;

use super::{
    nodes::Nodes,
    state::{Instance, State},
};

/// A part of the Kubernetes cluster that can fail as a whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Domain {
    /// One node.
    Node,
    /// One zone.
    Zone,
}

/// The result of a prediction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verdict {
    /// Whether the cluster survives the loss of any one node or zone, if that is known.
    pub survives: Option<bool>,
    /// Reason of the condition.
    pub reason: &'static str,
    /// Message of the condition.
    pub message: String,
}

fn verdict(survives: Option<bool>, reason: &'static str, message: impl Into<String>) -> Verdict {
    Verdict { survives, reason, message: message.into() }
}

/// Evaluates the loss of each node or zone that has a working instance.
pub fn predict(state: &State, nodes: &Nodes, domain: Domain) -> Verdict {
    let working: Vec<_> = state.instances.iter().filter(|instance| instance.works()).collect();
    if !state.is_serving() || !working.iter().any(|instance| instance.is_primary()) {
        return verdict(None, "NoWritablePrimary", "the cluster has no writable primary");
    }
    let place = |instance: &Instance| match domain {
        Domain::Node => nodes.name_of(instance),
        Domain::Zone => nodes.zone_of(instance),
    };
    let kind = if domain == Domain::Node { "node" } else { "zone" };
    let Some(places) = working.iter().map(|instance| place(instance)).collect::<Option<BTreeSet<_>>>() else {
        let message = "a node has no label topology.kubernetes.io/zone, or the operator may not read nodes";
        return verdict(None, "ZoneUnknown", message);
    };
    for name in places {
        // A lagging semi-sync replica counts too, because a failover must be able to stop it.
        let counts = |it: &&Instance| it.works() || state.failover_needs(it);
        let lost: Vec<_> = state.instances.iter().filter(counts).filter(|it| place(it) == Some(name)).collect();
        let left = working.iter().filter(|it| place(it) != Some(name)).count();
        if let Some((reason, effect)) = effect(state, domain, &lost, left) {
            let names = Vec::from_iter(lost.iter().map(|instance| state.name_of(instance))).join(" and ");
            return verdict(Some(false), reason, format!("the loss of {kind} {name}, which runs {names}, {effect}"));
        }
    }
    let primary = working.iter().find(|instance| instance.is_primary()).and_then(|instance| place(instance));
    // Without any semi-sync replica, commits wait until the operator has turned semi-sync off.
    let ackers = working.iter().filter(|it| it.server.as_ref().is_some_and(|server| server.acks));
    let mut ackers: BTreeSet<_> = ackers.filter_map(|instance| place(instance)).collect();
    let only = ackers.pop_first().filter(|_| ackers.is_empty());
    for (name, what) in [(primary, "the primary"), (only, "every semi-sync replica")] {
        let Some(name) = name.filter(|name| has_all_operators(nodes, domain, name)) else { continue };
        let message = format!(
            "the loss of {kind} {name}, which runs {what} and every pod of the operator, would stop writes until \
             Kubernetes has started another; run an operator replica elsewhere"
        );
        return verdict(Some(false), "SharedWithOperator", message);
    }
    verdict(
        Some(true),
        "Spread",
        format!("the loss of one {kind} would neither stop writes nor lose a confirmed commit"),
    )
}

/// Checks whether the node or zone `name` has every pod of the operator that could run a failover.
fn has_all_operators(nodes: &Nodes, domain: Domain, name: &str) -> bool {
    let places = nodes
        .all
        .iter()
        .filter(|(node, it)| it.ready && nodes.operators.contains(*node))
        .map(|(node, it)| if domain == Domain::Node { Some(node.as_str()) } else { it.zone.as_deref() });
    places.collect::<BTreeSet<_>>() == [Some(name)].into()
}

/// Returns the condition's reason and a description of the harm if the instances `lost` fail and `left` others remain.
fn effect(state: &State, domain: Domain, lost: &[&Instance], left: usize) -> Option<(&'static str, &'static str)> {
    let acks = state.acks();
    let has_primary = lost.iter().any(|instance| instance.is_primary());
    let semi_sync = lost.iter().filter(|it| !it.is_primary() && state.failover_needs(it)).count();
    // A failover also cannot stop the semi-sync replicas that are already down, wherever they run.
    let is_down = |it: &&Instance| it.server.as_ref().is_some_and(|it| it.listed && !it.primary && !it.responds);
    let down = state.instances.iter().filter(is_down).filter(|it| lost.iter().all(|lost| lost.number != it.number));
    let waits_for = match state.primary() {
        Some(primary) if primary.may_run_alone => primary.wait_count,
        _ if state.is_durable() => acks,
        _ => 0,
    };
    Some(match () {
        // A standby confirms no commits. Any remaining instance can follow the source.
        () if state.is_standby() && left > 0 => return None,
        () if left <= acks && lost.len() == 1 => (
            "TooFewInstances",
            "would stop writes, because too few other instances work; see UpToDate, or raise spec.instances.count",
        ),
        () if left <= acks && domain == Domain::Node => {
            ("SharedNode", "would stop writes; add a node that the pods can run on")
        }
        () if left <= acks => ("SharedZone", "would stop writes; add a node in another zone"),
        () if has_primary && waits_for == 0 => (
            "Asynchronous",
            "could lose confirmed commits, because they wait for no replica; set spec.durability.mode to SemiSync",
        ),
        () if has_primary && semi_sync >= waits_for && domain == Domain::Node => (
            "SharedNode",
            "would stop writes, because only they may have the last commits; add a node that the pods can run on",
        ),
        () if has_primary && semi_sync >= waits_for => (
            "SharedZone",
            "would stop writes, because only they may have the last commits; set spec.durability.zones to 2",
        ),
        () if has_primary && semi_sync + down.count() >= waits_for => (
            "SemiSyncReplicaDown",
            "would stop writes, because a semi-sync replica that may have the last commits does not respond; see FailoverReady",
        ),
        () => return None,
    })
}
