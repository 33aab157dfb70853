//! Single plans for a settled cluster on nodes. Instance 1 is the primary.

use super::world::World;
use crate::instances::{
    cause::{Cause, Problem},
    exposure::{Domain, predict},
    nodes::{Node, Nodes, Placement},
    plan::{Step, plan},
    protocol::Phase,
    role::Role,
    state::{Data, Instance, Membership, State},
};

/// Returns a cluster with one instance on each of the nodes in `placed`. The nodes `a`, `b` and `c` have their own
/// zones.
fn cluster(placed: &[&str]) -> (State, Nodes) {
    let mut world = World::new(placed.len(), "8.4.2", 1);
    world.settle();
    let node = |name: &str| {
        let (zone, architecture) = (Some(name.to_owned()), Some("amd64".to_owned()));
        (name.to_owned(), Node { zone, architecture, ready: true, draining: false, suitable: true })
    };
    let placements = (1..).zip(placed).map(|(number, name)| (number, on(name))).collect();
    (world.state(), Nodes { all: ["a", "b", "c"].map(node).into(), placements, spreads: true, ..Nodes::default() })
}

fn on(name: &str) -> Placement {
    Placement { node: Some(name.to_owned()), last_node: Some(name.to_owned()), pinned: true, ..Placement::default() }
}

/// Adds an instance that has no data yet.
fn add(state: &mut State, nodes: &mut Nodes, node: &str) {
    let mut new = Instance { number: state.last_number + 1, server: None, ..state.instances[0].clone() };
    (new.record.membership, new.record.version, new.report) = (Membership::Pending, None, None);
    new.claim.as_mut().unwrap().data = Data::Empty;
    nodes.placements.insert(new.number, on(node));
    state.last_number = new.number;
    state.instances.push(new);
}

/// Makes the pod of the last instance unschedulable, as after an eviction from the node of its volume.
fn strand(state: &mut State, nodes: &mut Nodes) {
    let instance = state.instances.last_mut().unwrap();
    instance.pod.as_mut().unwrap().problem = Some(Problem::new(Cause::Unschedulable, "no node"));
    (instance.report, instance.server) = (None, None);
    let placement = nodes.placements.get_mut(&instance.number).unwrap();
    nodes.all.get_mut(&placement.node.take().unwrap()).unwrap().draining = true;
    placement.starting = true;
}

#[test]
fn crowded_replica_gets_a_new_pod_once_and_is_then_replaced() {
    let (state, mut nodes) = cluster(&["a", "b", "a"]);
    nodes.placements.get_mut(&3).unwrap().pinned = false;
    assert!(matches!(plan(&state, &nodes).steps[..], [Step::DeletePod(3, _)]));
    nodes.sent_back.insert(3);
    assert_eq!(plan(&state, &nodes).steps, [Step::CreateClaim(4), Step::CreatePod(4)]);
    nodes.all.get_mut("c").unwrap().suitable = false;
    assert_eq!(plan(&state, &nodes).steps, []);
}

#[test]
fn replacement_stays_only_on_a_better_node() {
    for (node, membership) in [("c", Membership::Pending), ("b", Membership::Leaving)] {
        let (mut state, mut nodes) = cluster(&["a", "b", "a"]);
        add(&mut state, &mut nodes, node);
        let plan = plan(&state, &nodes);
        assert_eq!((plan.records[&3].membership, plan.records[&4].membership), (Membership::Member, membership));
        assert_eq!(plan.spreading_failed, node == "b");
    }
}

#[test]
fn move_continues_while_its_donor_lags() {
    let (mut state, mut nodes) = cluster(&["a", "b", "a"]);
    add(&mut state, &mut nodes, "c");
    state.instances[1].server.as_mut().unwrap().caught_up = false;
    assert_eq!(plan(&state, &nodes).records[&4].membership, Membership::Pending);
}

#[test]
fn architecture_is_required_only_while_a_node_has_it() {
    let (state, mut nodes) = cluster(&["a"]);
    nodes.all.values_mut().skip(1).for_each(|node| node.architecture = Some("arm64".to_owned()));
    assert_eq!(nodes.architecture(&state.instances), Some("amd64"));
    nodes.all.get_mut("a").unwrap().draining = true;
    assert_eq!(nodes.architecture(&state.instances), None);
}

#[test]
fn instance_of_a_drained_node_is_replaced_if_a_node_is_free_and_stays_until_then() {
    let (mut state, mut nodes) = cluster(&["a", "b", "c"]);
    strand(&mut state, &mut nodes);
    assert_eq!(plan(&state, &nodes).steps, []);
    nodes.all.insert("d".to_owned(), nodes.all["a"].clone());
    assert_eq!(plan(&state, &nodes).steps, [Step::CreateClaim(4), Step::CreatePod(4)]);
    add(&mut state, &mut nodes, "d");
    let memberships = Vec::from_iter(plan(&state, &nodes).records.into_values().map(|it| it.membership));
    assert_eq!(memberships[2..], [Membership::Member, Membership::Pending]);
}

#[test]
fn instance_that_its_own_node_refuses_is_replaced_if_its_volume_cannot_follow() {
    let (mut state, mut nodes) = cluster(&["a", "b", "c"]);
    strand(&mut state, &mut nodes);
    nodes.all.get_mut("c").unwrap().draining = false;
    let mut moves = |nodes: &Nodes, age_ms| {
        state.instances[2].last_fault = Some((Cause::Unschedulable, age_ms));
        plan(&state, nodes).moving.contains(&3)
    };
    nodes.all.insert("d".to_owned(), nodes.all["a"].clone());
    assert!(!moves(&nodes, 30_000), "a new pod would be refused too");
    nodes.placements.get_mut(&3).unwrap().held_by_volume = true;
    assert_eq!([moves(&nodes, 29_000), moves(&nodes, 30_000)], [false, true]);
    nodes.all.remove("d");
    assert_eq!([moves(&nodes, 30_000), moves(&nodes, u64::MAX)], [false, true]);
}

#[test]
fn single_instance_is_cloned_if_its_node_would_refuse_the_updated_pod() {
    let (mut state, mut nodes) = cluster(&["a"]);
    nodes.all.get_mut("a").unwrap().suitable = false;
    assert_eq!(plan(&state, &nodes).steps, []);
    state.instances[0].pod.as_mut().unwrap().hash = "earlier".to_owned();
    assert_eq!(plan(&state, &nodes).steps, [Step::CreateClaim(2), Step::CreatePod(2)]);
}

#[test]
fn cordon_moves_an_instance_only_if_writes_need_every_one() {
    for (placed, moves) in [(&["a"][..], true), (&["a", "b"], true), (&["a", "b", "c"], false)] {
        let (state, mut nodes) = cluster(placed);
        nodes.all.get_mut("a").unwrap().draining = true;
        assert_eq!(!plan(&state, &nodes).steps.is_empty(), moves, "{placed:?}");
    }
}

#[test]
fn instance_without_data_is_given_up_on_a_drained_node_or_another_architecture() {
    let foreign: fn(&mut State, &mut Nodes) =
        |_, nodes| nodes.all.get_mut("c").unwrap().architecture = Some("arm64".to_owned());
    for mishap in [strand, foreign] {
        let (mut state, mut nodes) = cluster(&["a", "b"]);
        state.spec.count = 3;
        add(&mut state, &mut nodes, "c");
        assert_eq!(plan(&state, &nodes).records[&3].membership, Membership::Pending);
        mishap(&mut state, &mut nodes);
        assert_eq!(plan(&state, &nodes).records[&3].membership, Membership::Leaving);
    }
}

#[test]
fn slow_scheduling_is_progress_for_fifteen_minutes() {
    let (mut state, mut nodes) = cluster(&["a", "b", "c"]);
    strand(&mut state, &mut nodes);
    state.spec.replace_after_ms = u64::MAX;
    let mut after = |age_ms| {
        state.instances[2].last_fault = Some((Cause::Unschedulable, age_ms));
        plan(&state, &nodes)
    };
    let plan = after(899_000);
    assert_eq!(
        (plan.problem, plan.progress.unwrap()),
        (None, "waiting for Kubernetes to start shop-3: no node".into())
    );
    assert_eq!(after(900_000).problem.unwrap().cause, Cause::Unschedulable);
}

#[test]
fn primary_that_the_kubelet_stops_loses_its_pod() {
    let (mut state, nodes) = cluster(&["a", "b", "c"]);
    state.instances.iter_mut().for_each(|instance| instance.report.as_mut().unwrap().phase = Phase::Stopping);
    assert!(matches!(plan(&state, &nodes).steps[..], [Step::DeletePod(1, _)]));
}

#[test]
fn failover_needs_an_operator_that_survives_the_primary() {
    let (state, mut nodes) = cluster(&["a", "b", "c"]);
    let mut reasons = |operators: &[&str]| {
        nodes.operators = operators.iter().map(|name| (*name).to_owned()).collect();
        [Domain::Node, Domain::Zone].map(|it| predict(&state, &nodes, it).reason)
    };
    assert_eq!(reasons(&["a", "b"]), ["Spread"; 2]);
    assert_eq!(reasons(&["b"]), ["Spread"; 2]);
    assert_eq!(reasons(&["a"]), ["SharedWithOperator"; 2]);
    assert_eq!(reasons(&["a", "removed"]), ["SharedWithOperator"; 2]);
}

#[test]
fn prediction_names_what_a_loss_would_do() {
    let reasons =
        |(state, nodes): (State, Nodes)| [Domain::Node, Domain::Zone].map(|it| predict(&state, &nodes, it).reason);
    assert_eq!(reasons(cluster(&["a", "b", "c"])), ["Spread"; 2]);
    assert_eq!(reasons(cluster(&["a", "b", "b"])), ["SharedNode", "SharedZone"]);
    assert_eq!(reasons(cluster(&["a", "b"])), ["TooFewInstances"; 2]);
    assert_eq!(reasons(cluster(&["a", "b", "unlisted"])), ["Spread", "ZoneUnknown"]);
    // Enough instances remain, but a failover would have to stop the semi-sync replica beside the primary.
    let (mut state, nodes) = cluster(&["a", "a", "b", "b", "c"]);
    state.instances[1].server.as_mut().unwrap().caught_up = false;
    assert_eq!(reasons((state, nodes))[0], "SharedNode");
    let (mut state, nodes) = cluster(&["a", "b", "c", "unlisted"]);
    let replica = state.instances[3].server.as_mut().unwrap();
    (replica.listed, replica.responds) = (true, false);
    assert_eq!(reasons((state, nodes))[0], "SemiSyncReplicaDown");
    let (mut state, nodes) = cluster(&["a", "b", "c"]);
    state.spec.acks = 0;
    assert_eq!(reasons((state, nodes)), ["Asynchronous"; 2]);
}

#[test]
fn standby_survives_a_loss_while_another_instance_remains() {
    let reason = |placed: &[&str]| {
        let (mut state, nodes) = cluster(placed);
        state.role = Role::Standby { head_is_ready: true };
        predict(&state, &nodes, Domain::Node).reason
    };
    assert_eq!([reason(&["a", "b", "c"]), reason(&["a", "b", "b"])], ["Spread"; 2]);
    assert_eq!(reason(&["a", "a", "a"]), "SharedNode");
}

/// Returns two instances with `durability.mode: Auto`, whose primary is protected.
fn pair_with_auto() -> (State, Nodes) {
    let (mut state, nodes) = cluster(&["a", "b"]);
    state.spec.acks = 0;
    state.engine.as_mut().unwrap().primary.as_mut().unwrap().may_run_alone = true;
    (state, nodes)
}

#[test]
fn pair_with_auto_survives_a_node_only_while_it_is_protected() {
    let (mut state, mut nodes) = pair_with_auto();
    assert_eq!(predict(&state, &nodes, Domain::Node).reason, "Spread");
    nodes.operators = ["b".to_owned()].into();
    assert_eq!(predict(&state, &nodes, Domain::Node).reason, "SharedWithOperator");
    state.engine.as_mut().unwrap().primary.as_mut().unwrap().wait_count = 0;
    assert_eq!(predict(&state, &nodes, Domain::Node).reason, "Asynchronous");
}

#[test]
fn pair_with_auto_restarts_and_removes_its_only_semi_sync_replica() {
    let (mut state, nodes) = pair_with_auto();
    state.instances[1].pod.as_mut().unwrap().hash = "outdated".to_owned();
    assert!(matches!(plan(&state, &nodes).steps[..], [Step::DeletePod(2, _)]));

    let (mut state, nodes) = pair_with_auto();
    (state.spec.count, state.instances[1].record.membership) = (1, Membership::Leaving);
    state.instances[1].server.as_mut().unwrap().promotable = false;
    assert!(matches!(plan(&state, &nodes).steps[..], [Step::DeleteClaim(2)]));
}

#[test]
fn listed_replica_is_removed_only_after_the_other_one_has_replaced_it() {
    let (mut state, nodes) = cluster(&["a", "b", "c"]);
    (state.spec.acks, state.spec.count, state.instances[2].record.membership) = (0, 2, Membership::Leaving);
    let primary = state.engine.as_mut().unwrap().primary.as_mut().unwrap();
    (primary.may_run_alone, primary.acking) = (true, 1);
    let leaving = state.instances[2].server.as_mut().unwrap();
    (leaving.promotable, leaving.acks) = (false, false);
    assert_eq!(plan(&state, &nodes).steps, []);
    state.instances[2].server.as_mut().unwrap().listed = false;
    assert_eq!(plan(&state, &nodes).steps, [Step::DeleteClaim(3)]);
}
