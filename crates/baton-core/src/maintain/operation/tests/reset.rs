//! Tests of removing errant GTIDs from a replica.

use super::*;
use crate::{model::gtid::GtidSet, testing::snapshot::uuid};

/// Builds a cluster in which `r1` is under maintenance and has three errant transactions. Also returns the state that a
/// reset must restore.
fn strayed() -> (Cluster, Policy, Kept) {
    let (mut cluster, mut policy) = (Cluster::primary_and_replicas(2), policy());
    policy.maintenance.insert(addr("r1"));
    let executed = &mut cluster.server("r1").observation.executed;
    let kept = Kept { uuid: uuid(2), gtids: executed.clone() };
    *executed = executed.union(&transactions(2, 3));
    (cluster, policy, kept)
}

/// Probes all servers and returns the actions that are due.
fn due(
    cluster: &mut Cluster,
    policy: &Policy,
    progress: &mut OperationRun,
    last: Option<&Recovery>,
) -> Vec<PlannedAction> {
    cluster.advance(200);
    ["p", "r1", "r2", "p"].into_iter().for_each(|name| {
        cluster.advance(10);
        cluster.look_at(name);
    });
    progress.pass(&cluster.snapshot, &Topology::of(&cluster.snapshot), policy, last)
}

/// Drives the operation to its end as the engine does. Returns the sequence of status writes and actions, and the final
/// report.
fn events(cluster: &mut Cluster, policy: &Policy, mut progress: OperationRun) -> (Vec<String>, Report) {
    let mut events = Vec::new();
    while !progress.finished() {
        let due = due(cluster, policy, &mut progress, None);
        if progress.needs_record(&due) {
            let Report { steps, kept, .. } = progress.report();
            events.push(format!("{} steps written, GTIDs: {}", steps.len(), kept.is_some()));
            progress.record();
            continue;
        }
        for PlannedAction { server, action, .. } in due {
            events.push(action.name().to_owned());
            progress.started(cluster.snapshot.at, &server, action.clone());
            done(cluster, server.host(), &action);
            progress.acted(cluster.snapshot.at, &server, None);
        }
    }
    (events, progress.report())
}

#[test]
fn kept_gtids_are_persisted_after_the_stop_and_before_the_reset() {
    let (mut cluster, policy, kept) = strayed();
    let (events, end) = events(&mut cluster, &policy, progress("r1", Task::ResetErrant));
    let first = ["0 steps written, GTIDs: false", "StopReplication", "1 steps written, GTIDs: true"];
    assert_eq!(events, [&first[..], &["ResetGtids", "StartReplication"]].concat());
    assert_eq!((end.phase, end.steps.len(), end.kept.as_ref()), (Phase::Succeeded, 2, Some(&kept)));
    assert_eq!(cluster.server("r1").observation.executed, kept.gtids);
    assert_eq!(succeeds(&mut cluster, "r1", Task::ResetErrant), [""; 0], "nothing is left to do");
}

#[test]
fn replica_is_never_started_without_gtids_after_an_interrupted_reset() {
    let written = "0 steps written, GTIDs: true";
    for (has, read, runs, wanted, end) in [
        (0, true, false, vec![written, "ResetGtids", "StartReplication"], ""),
        (0, true, true, vec![written, "StopReplication", "ResetGtids", "StartReplication"], ""),
        (0, false, false, vec![], "the server's GTID set is empty"),
        (7, true, false, vec![], "the server lost its GTID set"),
    ] {
        let (mut cluster, _, kept) = strayed();
        done(&mut cluster, "r1", if runs { &Action::StartReplication } else { &Action::StopReplication });
        cluster.server("r1").observation.executed = if has == 0 { GtidSet::default() } else { transactions(1, has) };
        let mut progress = progress("r1", Task::ResetErrant);
        (progress.operation.begun, progress.operation.kept) = (true, read.then_some(kept));
        // The server's maintenance has ended in the meantime.
        let (events, Report { message, .. }) = events(&mut cluster, &policy(), progress);
        assert_eq!(events, wanted, "{message}");
        assert!(message.starts_with(end) && message.is_empty() == end.is_empty(), "{message}");
    }
}

/// Resumes a reset whose GTIDs are already persisted, after applying `change`.
fn meanwhile(change: impl FnOnce(&mut Cluster, &Kept)) -> (Vec<String>, Report) {
    let (mut cluster, policy, kept) = strayed();
    done(&mut cluster, "r1", &Action::StopReplication);
    change(&mut cluster, &kept);
    let mut progress = progress("r1", Task::ResetErrant);
    (progress.operation.begun, progress.operation.kept) = (true, Some(kept));
    events(&mut cluster, &policy, progress)
}

#[test]
fn kept_gtids_are_not_restored_on_a_different_server() {
    let (events, end) = meanwhile(|cluster, _| {
        let seen = &mut cluster.server("r1").observation;
        (seen.identity.uuid, seen.executed) = (uuid(9), GtidSet::default());
    });
    assert!(
        events.is_empty() && end.message.starts_with("a server with a different server_uuid"),
        "{events:?} {end:?}"
    );
}

#[test]
fn persisted_kept_gtids_are_never_replaced() {
    let (events, end) = meanwhile(|cluster, _| {
        let executed = &mut cluster.server("r1").observation.executed;
        *executed = executed.union(&transactions(1, 5000));
    });
    assert!(events.is_empty() && end.message.contains("changed during the operation"), "{events:?} {end:?}");
}

/// The replica would otherwise send ACKs to the old primary while the new one is writable.
#[test]
fn replica_of_a_replaced_primary_stays_stopped_after_the_reset() {
    let (events, end) = meanwhile(|cluster, kept| {
        cluster.server("r1").observation.executed = kept.gtids.clone();
        let seen = &mut cluster.server("r2").observation;
        (seen.settings.read_only, seen.settings.super_read_only) = (false, false);
        seen.channels.clear();
        cluster.snapshot.primary = Some(addr("r2"));
    });
    assert!(events.is_empty() && end.message.starts_with("replication was not restarted"), "{events:?} {end:?}");
}

#[test]
fn reset_is_refused_if_a_precondition_fails() {
    type Change = fn(&mut Cluster, &mut Policy, &mut Option<Recovery>);
    fn failover(old: &str, number: u32) -> Option<Recovery> {
        Some(Recovery { old_primary_uuid: Some(uuid(number)), ..super::failover(old, "p", 1) })
    }
    let cases: [(Change, &str); 6] = [
        (|_, policy, _| policy.maintenance.clear(), "replication must not start"),
        (|_, _, last| *last = failover("r1", 9), "the server is the old primary"),
        (|_, _, last| *last = failover("gone", 2), "the errant transactions originate on the old primary"),
        (
            |cluster, _, _| {
                cluster.server("r2").observation.channels.clear();
                cluster.follow("r2", "r1");
            },
            "the server has replicas",
        ),
        (
            |cluster, _, _| {
                cluster.server("r2").observation.executed = cluster.server("r1").observation.executed.clone();
                cluster.server("r1").observation.channels.clear();
                cluster.follow("r1", "r2");
            },
            "the server's source may also have",
        ),
        (
            |cluster, _, _| {
                let settings = &mut cluster.server("r1").observation.settings;
                (settings.read_only, settings.super_read_only) = (false, false);
            },
            "the server is writable",
        ),
    ];
    for (change, reason) in cases {
        let ((mut cluster, mut policy, _), mut last) = (strayed(), None);
        change(&mut cluster, &mut policy, &mut last);
        let mut progress = progress("r1", Task::ResetErrant);
        assert_eq!(due(&mut cluster, &policy, &mut progress, last.as_ref()), [], "{reason}");
        let Report { phase, message, .. } = progress.report();
        assert!(phase == Phase::Refused && message.starts_with(reason), "{reason}: {phase:?} {message}");
    }
    let mut empty = strayed().0;
    empty.server("r1").observation.executed = GtidSet::default();
    assert!(refused(&mut empty, "r1", Task::ResetErrant).starts_with("the server's GTID set is empty"));
    assert_eq!(refused(&mut strayed().0, "p", Task::ResetErrant), "this operation does not apply to the primary");
}
