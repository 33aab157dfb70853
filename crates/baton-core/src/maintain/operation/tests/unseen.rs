//! Tests of state that the probes have not shown yet.

use super::*;
use crate::testing::snapshot::uuid;

/// An applier that cannot make progress stops shortly after it was started.
#[test]
fn applier_is_checked_one_second_after_it_was_started() {
    for task in [Task::StartReplica, Task::SkipTransaction] {
        let mut cluster = Cluster::primary_and_replicas(1);
        let mut progress = progress("r1", task);
        progress.record();
        let mut pass = |after_ms: u64, runs: bool| {
            cluster.advance(after_ms);
            let channel = &mut cluster.server("r1").observation.channels[0];
            let error = ThreadError { code: 1062, message: "Duplicate entry".to_owned() };
            (channel.applier_running, channel.applier_error) = (runs, (!runs).then_some(error));
            let snapshot = cluster.look();
            for PlannedAction { server, action, .. } in
                progress.pass(&snapshot, &Topology::of(&snapshot), &policy(), None)
            {
                progress.started(snapshot.at, &server, action);
                progress.acted(snapshot.at, &server, None);
            }
            progress.report()
        };
        assert!(pass(0, false).steps.len() == 1 && pass(0, true).phase == Phase::Running, "the applier still runs");
        let end = pass(SETTLE_MS, false);
        assert!(end.phase != Phase::Running && end.message.contains("stopped"), "{end:?}");
    }
}

/// The old primary may come back with more transactions than any probe showed, and would then rejoin with rows that the
/// primary lacks.
#[test]
fn inject_empty_is_refused_for_writes_of_an_unresponsive_old_primary() {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.look();
    let executed = &mut cluster.server("r1").observation.executed;
    *executed = executed.union(&transactions(3, 101));
    cluster.fail("r2", FailureKind::Silent);
    cluster.look();
    cluster.advance(200);
    let last = Recovery { old_primary_uuid: Some(uuid(3)), ..failover("r2", "p", 1) };
    let message = compared(&mut cluster, progress("r1", Task::InjectEmpty), &last);
    assert_eq!(message, "the old primary does not respond, and may also have these errant transactions");
}
