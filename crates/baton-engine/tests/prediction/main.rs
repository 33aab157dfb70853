//! Property test of the what-if analysis (`foresee`). When the primary dies, the state machine must promote the
//! predicted server, or no server if none was predicted.
#![allow(
    missing_docs,
    unreachable_pub,
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a test"
)]
#![allow(dead_code, unused_imports, reason = "the fake servers are shared with the tests of the core")]

#[path = "../../../baton-core/tests/failover/drive.rs"]
mod drive;
#[path = "../../../baton-core/tests/failover/fleet.rs"]
mod fleet;
#[path = "../../../baton-core/tests/failover/invariants.rs"]
mod invariants;
#[path = "../../../baton-core/tests/failover/records.rs"]
mod records;
#[path = "../../../baton-core/tests/failover/servers.rs"]
mod servers;

use baton_core::{
    failover::recovery::Phase,
    model::{
        id::Epoch,
        policy::{Policy, PromotionRule},
        snapshot::Snapshot,
    },
    report::prediction::{FailurePrediction, PredictedAction},
};
use baton_engine::{cluster_state::ClusterState, facts::History, what_if};
use proptest::prelude::*;

use fleet::{Server, World, addr, policy};

/// Number of transactions that the primary has written.
const WRITTEN: u64 = 20;

/// A replica that has applied everything it received. The fields are: the number of transactions received if its
/// receiver is stopped, whether it is a semi-sync replica, its promotion rule, and whether it is under maintenance.
type Shape = (Option<u64>, bool, PromotionRule, bool);

fn shapes() -> impl Strategy<Value = Vec<Shape>> {
    use PromotionRule::{MustNot, Neutral, Prefer, PreferNot};
    let stopped = prop_oneof![4 => Just(None), 1 => (1u64..=WRITTEN).prop_map(Some)];
    let rule = prop::sample::select(vec![Neutral, Neutral, Neutral, Prefer, PreferNot, MustNot]);
    let shape = (stopped, prop::bool::weighted(0.8), rule, prop::bool::weighted(0.1));
    prop::collection::vec(shape, 1..5)
}

/// Returns the fake servers after the primary's death, the snapshot taken just before it, and the policy.
fn world(shapes: &[Shape], wait_count: u32) -> (World, Snapshot, Policy) {
    let mut policy = policy(shapes.len() + 1);
    let replica = |(index, shape): (usize, &Shape)| {
        let (stopped, acker, ..) = *shape;
        let received = stopped.unwrap_or(WRITTEN);
        let mut server = Server::replica(index + 1, received, received);
        (server.receiver, server.acker) = (stopped.is_none(), acker);
        server
    };
    for (index, (.., rule, in_maintenance)) in shapes.iter().enumerate() {
        policy.servers.get_mut(&addr(index + 1)).unwrap().promotion = Some(*rule);
        if *in_maintenance {
            policy.maintenance.insert(addr(index + 1));
        }
    }
    let mut world = World::new(shapes.iter().enumerate().map(replica).collect(), wait_count, WRITTEN);
    // Let a preferred candidate that lags fetch its missing transactions from another replica.
    (world.open_book, world.sends) = (true, true);
    let clients = u32::try_from(world.attached(0).len()).unwrap();
    let mut before = Snapshot { at: world.now, primary: Some(addr(0)), ..Snapshot::default() };
    for (key, server) in &world.servers {
        let clients = if server.index == 0 { clients } else { 0 };
        let seen = server.observe(world.now, clients, wait_count, true);
        before.servers.entry(key.clone()).or_default().apply(Ok(Box::new(seen)));
    }
    (world, before, policy)
}

/// Returns the prediction for the primary's death, and whether the status reports the cluster as ready for a failover.
fn predict(snapshot: Snapshot, policy: &Policy) -> (FailurePrediction, bool) {
    let history = History::default();
    let view = what_if::decide_without_requests(policy, &history, (Epoch(6), None), snapshot.clone()).1.view;
    let ready = view.readiness.ready;
    let picture = ClusterState::new(snapshot, policy.clone(), history, Some(view));
    (what_if::predict_failure(&picture, &addr(0)).unwrap(), ready)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn predicted_server_is_promoted(shapes in shapes(), wait_count in 0u32..3) {
        let (mut world, before, policy) = world(&shapes, wait_count);
        let (prediction, ready) = predict(before, &policy);
        if !matches!(prediction.reason.as_str(), "Ready" | "Waits") {
            // No recovery starts in these cases. `crates/baton-engine/tests/cluster/prediction.rs` tests that.
            return Ok(());
        }
        let mut machine = world.machine(&policy);
        world.run(&mut machine, 4000, |_| 0);
        let record = machine.record();
        let promoted = record.new_primary.as_ref().filter(|_| record.phase == Phase::Succeeded);
        prop_assert_eq!(prediction.would_promote.as_ref(), promoted, "{:?}\n{:?}\n{}", prediction, record, world.log.join("\n"));
        prop_assert_eq!(prediction.does == PredictedAction::FailsOver, promoted.is_some());
        prop_assert_eq!(ready, promoted.is_some(), "{:?}", prediction);
        for one in prediction.replicas.iter().filter(|one| !one.fate.starts_with("would not be changed")) {
            let lost = record.lost_replicas.contains(&one.server);
            prop_assert_eq!(lost, one.fate.starts_with("could not replicate"), "{:?}\n{:?}", one, record);
        }
    }
}
