//! Tests of a starting operator that has not probed every server yet.

use super::*;
use crate::model::snapshot::ServerState;

#[test]
fn selection_waits_a_limited_time_for_the_first_probes() {
    let mut fixture = Fixture::new(3, 1);
    let snapshot = &mut fixture.cluster.snapshot;
    snapshot.servers.insert(addr("r1"), ServerState::default());
    snapshot.watching_since = snapshot.at;
    assert_eq!(plan(snapshot, &fixture.policy), Plan::default());
    snapshot.at = snapshot.at.plus_ms(FIRST_PROBES_MS);
    assert_eq!(plan(snapshot, &fixture.policy).record.unwrap().ackers, [addr("r2"), addr("r3")].into());
}
