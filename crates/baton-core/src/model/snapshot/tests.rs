//! Tests of applying probe results to a snapshot.

use super::*;
use crate::testing::snapshot::{Cluster, addr, transactions};

#[test]
fn out_of_order_probe_result_is_ignored() {
    let mut cluster = Cluster::primary_and_replicas(1);
    cluster.look();
    let before = cluster.snapshot.last(&addr("r1")).cloned().unwrap();
    cluster.server("r1").observation.channels[0].receiver = Receiver::Stopped;
    cluster.look();
    let snapshot = cluster.snapshot.clone();
    cluster.snapshot.apply(&addr("r1"), Ok(Box::new(before)));
    assert_eq!(cluster.snapshot, snapshot);
    // A probe that ends later but began earlier is ignored too, because it may show the state from before an action.
    let mut late = snapshot.last(&addr("r1")).cloned().unwrap();
    late.channels[0].receiver = Receiver::Running;
    (late.at, late.took_ms) = (late.at.plus_ms(50), 60);
    cluster.snapshot.apply(&addr("r1"), Ok(Box::new(late)));
    assert_eq!(cluster.snapshot, snapshot);
}

/// A transaction that was not errant relative to the old primary can be errant relative to the new one.
#[test]
fn errant_sets_are_recomputed_when_the_primary_changes() {
    let mut cluster = Cluster::primary_and_replicas(2);
    let all = cluster.server("r1").observation.executed.clone();
    for name in ["p", "r2"] {
        cluster.server(name).observation.executed = all.union(&transactions(1, 101));
    }
    for name in ["r2", "p", "r1"] {
        cluster.advance(100);
        cluster.look_at(name);
    }
    let alone = |cluster: &Cluster| !cluster.snapshot.servers[&addr("r2")].errant.is_empty();
    assert!(!alone(&cluster));
    cluster.snapshot.follow(Some(addr("r1")));
    assert!(alone(&cluster));
    cluster.snapshot.servers.entry(addr("new")).or_default();
    cluster.snapshot.follow(Some(addr("new")));
    assert!(alone(&cluster), "the new primary has never been probed");
}
