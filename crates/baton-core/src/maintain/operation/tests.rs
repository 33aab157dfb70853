//! Tests that run operations against simulated servers on which every action succeeds.

mod astray;
mod lagging;
mod reset;
mod unseen;

use super::*;
use crate::{
    model::{
        observation::{FailureKind, Receiver, ThreadError},
        policy::{ReadOnlyPrimary, SemiSync},
    },
    testing::{
        record::recovery,
        snapshot::{Cluster, addr, policy, transactions},
    },
};

/// Applies the effect of an action to the simulated servers.
fn done(cluster: &mut Cluster, server: &str, action: &Action) {
    let seen = &mut cluster.server(server).observation;
    match action {
        Action::Repoint { source, .. } => {
            seen.channels.clear();
            let writable = !seen.settings.closed();
            cluster.follow(server, source.host());
            // `follow` makes the server read-only. Undo that for a writable co-primary.
            let settings = &mut cluster.server(server).observation.settings;
            (settings.read_only, settings.super_read_only) = (!writable, !writable);
        }
        Action::StartReplication => {
            seen.channels.iter_mut().for_each(|one| (one.receiver, one.applier_running) = (Receiver::Running, true));
        }
        Action::StopReplication => {
            seen.channels.iter_mut().for_each(|one| (one.receiver, one.applier_running) = (Receiver::Stopped, false));
        }
        Action::SkipTransaction => seen.channels.iter_mut().for_each(|one| {
            (one.applier_error, one.applier_running) = (None, true);
        }),
        Action::ForgetSource => seen.channels.clear(),
        Action::SetReadOnly => seen.settings.read_only = true,
        Action::SemiSyncSource { on, .. } => seen.semi_sync.source.as_mut().unwrap().enabled = *on,
        Action::Acknowledge { on } => seen.semi_sync.replica_enabled = Some(*on),
        Action::InjectEmpty { set } => seen.executed = seen.executed.union(set),
        Action::ResetGtids { to, .. } => seen.executed = to.clone(),
        Action::DelayReplication { seconds } => seen.channels[0].delay_s = u64::from(*seconds),
        _ => {}
    }
}

fn progress(server: &str, task: Task) -> OperationRun {
    OperationRun::new(Operation::new("a".to_owned(), "1".to_owned(), addr(server), task), Mono(0))
}

/// Runs an operation to its end. Returns its final phase, its message and its steps.
fn run_to_end(cluster: &mut Cluster, policy: &Policy, server: &str, task: Task) -> (Phase, String, Vec<String>) {
    let mut progress = progress(server, task);
    progress.since = cluster.snapshot.at;
    for _ in 0..1000 {
        cluster.advance(200);
        let snapshot = cluster.look();
        let due = progress.pass(&snapshot, &Topology::of(&snapshot), policy, None);
        if progress.finished() {
            let Report { phase, message, steps, .. } = progress.report();
            return (phase, message, steps.into_iter().map(|step| format!("{} {}", step.step, step.server)).collect());
        }
        if !due.is_empty() {
            progress.record();
        }
        for PlannedAction { server, action, .. } in due {
            progress.started(snapshot.at, &server, action.clone());
            done(cluster, server.host(), &action);
            progress.acted(snapshot.at, &server, None);
        }
    }
    panic!("the operation did not finish: {progress:?}");
}

fn succeeds(cluster: &mut Cluster, server: &str, task: Task) -> Vec<String> {
    let (phase, message, steps) = run_to_end(cluster, &policy(), server, task);
    assert_eq!((phase, message.as_str()), (Phase::Succeeded, ""));
    steps
}

fn refused(cluster: &mut Cluster, server: &str, task: Task) -> String {
    let (phase, message, steps) = run_to_end(cluster, &policy(), server, task);
    assert_eq!((phase, steps), (Phase::Refused, Vec::new()), "{message}");
    message
}

fn source_of(cluster: &Cluster, server: &str) -> Option<String> {
    let seen = cluster.snapshot.last(&addr(server)).unwrap();
    seen.channels.first().and_then(|channel| Some(channel.source.as_ref()?.host().to_owned()))
}

#[test]
fn relocate_repoints_replicas_and_refuses_invalid_sources() {
    let mut cluster = Cluster::primary_and_replicas(3);
    assert_eq!(succeeds(&mut cluster, "r1", Task::Relocate(Some(addr("r2")))), ["Repoint r1:3306"]);
    assert_eq!(
        succeeds(&mut cluster, "r1", Task::Relocate(Some(addr("r2")))),
        [""; 0],
        "the replica already has this source"
    );
    let ring = refused(&mut cluster, "r2", Task::Relocate(Some(addr("r1"))));
    assert_eq!(ring, "r1:3306 replicates from this server, so the move would create a replication loop");
    assert_eq!(succeeds(&mut cluster, "r2", Task::RelocateReplicas(None)), ["Repoint r1:3306"]);
    assert_eq!(source_of(&cluster, "r1").as_deref(), Some("p"));
    assert!(refused(&mut cluster, "p", Task::Relocate(Some(addr("r1")))).contains("MysqlSwitchover"));
    for task in [Task::Relocate(None), Task::RelocateReplicas(None)] {
        assert_eq!(refused(&mut cluster, "x", task), "x:3306 is not a server of this cluster");
    }
    cluster.server("r3").observation.settings.log_replica_updates = false;
    assert_eq!(
        refused(&mut cluster, "r1", Task::Relocate(Some(addr("r3")))),
        "r3:3306: replicated transactions are not written to the binary log (log_replica_updates=OFF)"
    );
    cluster.fail("r3", FailureKind::Silent);
    assert_eq!(refused(&mut cluster, "r1", Task::Relocate(Some(addr("r3")))), "r3:3306 does not respond");
}

#[test]
fn regroup_picks_the_most_advanced_replica_and_reports_those_not_moved() {
    let mut cluster = Cluster::primary_and_replicas(4);
    for (name, last) in [("r1", 90), ("r2", 95), ("r3", 80)] {
        let seen = &mut cluster.server(name).observation;
        (seen.executed, seen.channels[0].received) = (transactions(1, last), transactions(1, last));
    }
    let old = &mut cluster.server("r4").observation;
    old.identity.version = crate::model::version::Version::mysql(5, 7, 40);
    old.settings.log_replica_updates = false;
    let (phase, left, steps) = run_to_end(&mut cluster, &policy(), "p", Task::Regroup);
    assert_eq!((phase, steps), (Phase::Succeeded, vec!["Repoint r1:3306".to_owned(), "Repoint r3:3306".to_owned()]));
    assert_eq!(left, "replicas not moved: r4:3306 (the replica runs an older version than the new source)");
    assert_eq!(source_of(&cluster, "r3").as_deref(), Some("r2"));
}

#[test]
fn semi_sync_replica_that_commits_depend_on_is_not_stopped_or_moved() {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.semi_sync(2);
    for task in [Task::StopReplica, Task::Detach, Task::Relocate(Some(addr("r2"))), Task::Acknowledge(false)] {
        let why = refused(&mut cluster, "r1", task);
        assert!(why.starts_with("commits on the primary depend on this replica's semi-sync ACKs"), "{why}");
    }
    cluster.semi_sync(1);
    assert_eq!(succeeds(&mut cluster, "r1", Task::StopReplica), ["StopReplication r1:3306"]);
    assert!(refused(&mut cluster, "r2", Task::StopReplica).starts_with("commits on the primary depend on"));
    assert_eq!(succeeds(&mut cluster, "r1", Task::StartReplica), ["StartReplication r1:3306"]);
    // Only one semi-sync replica is moved, and no other follows it.
    let (phase, left, steps) = run_to_end(&mut cluster, &policy(), "p", Task::RelocateReplicas(Some(addr("r2"))));
    assert_eq!((phase, left.as_str(), steps.len()), (Phase::Succeeded, "", 1));
}

#[test]
fn relocate_disables_replica_acks_under_managed_semi_sync() {
    let mut cluster = Cluster::primary_and_replicas(2);
    let snapshot = cluster.look();
    let kept = Policy { semi_sync: Some(SemiSync { acks: 1, zones: 1, lowers: false }), ..policy() };
    let mut progress = progress("r1", Task::Relocate(Some(addr("r2"))));
    let due = progress.pass(&snapshot, &Topology::of(&snapshot), &kept, None);
    assert_eq!(due[0].action, Action::Repoint { source: addr("r2"), semi_sync: Some(false) });
}

#[test]
fn thread_and_read_only_operations_reach_their_goal_or_are_refused() {
    let mut cluster = Cluster::primary_and_replicas(2);
    assert_eq!(succeeds(&mut cluster, "r1", Task::RestartReplica), ["RestartReceiver r1:3306"]);
    assert_eq!(succeeds(&mut cluster, "r1", Task::Detach), ["ForgetSource r1:3306"]);
    assert_eq!(
        refused(&mut cluster, "r1", Task::StartReplica),
        "the server has no replication source; set one with Relocate"
    );
    assert_eq!(succeeds(&mut cluster, "r1", Task::Relocate(None)), ["Repoint r1:3306"]);
    assert_eq!(succeeds(&mut cluster, "r1", Task::SetReadOnly), [""; 0]);
    assert_eq!(
        refused(&mut cluster, "r1", Task::Acknowledge(true)),
        "the semi-sync plugin that this operation needs is not loaded on the server"
    );
    let mut spec = policy();
    spec.repair_replicas = true;
    assert!(run_to_end(&mut cluster, &spec, "r1", Task::StopReplica).1.contains("under maintenance first"));
    spec.maintenance.insert(addr("r1"));
    assert_eq!(run_to_end(&mut cluster, &spec, "r1", Task::StopReplica).0, Phase::Succeeded);
    spec.failover.read_only = ReadOnlyPrimary::Automatic;
    assert!(run_to_end(&mut cluster, &spec, "p", Task::SetReadOnly).1.contains("failover.readOnlyPrimary"));
    cluster.server("r2").observation.settings.offline_mode = true;
    assert_eq!(refused(&mut cluster, "r2", Task::SetReadOnly), "r2:3306 is fenced (offline_mode=ON)");
}

/// Returns the record of a failover from `old` to `new` that began at the wall-clock time `began_ms`.
fn failover(old: &str, new: &str, began_ms: u64) -> Recovery {
    let phase = crate::failover::recovery::Phase::Succeeded;
    Recovery { phase, new_primary: Some(addr(new)), began_ms: Some(began_ms), ..recovery(7, "a", &addr(old)) }
}

/// Runs one pass. Returns the name of the first due action, or else the operation's message.
fn compared(cluster: &mut Cluster, mut progress: OperationRun, last: &Recovery) -> String {
    progress.since = cluster.snapshot.at;
    let snapshot = cluster.look();
    let due = progress.pass(&snapshot, &Topology::of(&snapshot), &policy(), Some(last));
    if due.is_empty() { progress.report().message } else { due[0].action.name().to_owned() }
}

#[test]
fn operation_is_refused_if_the_primary_has_changed_since_the_request() {
    let mut cluster = Cluster::primary_and_replicas(1);
    cluster.advance(200);
    let mut result = |server, task, epoch, begun| {
        let mut requested = progress(server, task);
        (requested.operation.seen.epoch, requested.operation.begun) = (Some(crate::model::id::Epoch(epoch)), begun);
        requested.recorded = false;
        compared(&mut cluster, requested, &failover("r1", "p", 6_000))
    };
    let changed = "the primary has changed since the request was made: p:3306 replaced r1:3306";
    assert!(result("r1", Task::FlushBinaryLogs(None), 6, false).starts_with(changed));
    assert!(!result("r1", Task::FlushBinaryLogs(None), 6, true).starts_with(changed), "it may be partly done");
    assert!(result("p", Task::SetReadOnly, 6, true).starts_with(changed));
    assert_eq!(result("p", Task::SetReadOnly, 7, false), "SetReadOnly");
}

/// After the injection the old primary would rejoin, and its differing rows would go unnoticed.
#[test]
fn inject_empty_is_refused_if_the_old_primary_has_the_transactions() {
    let mut cluster = Cluster::primary_and_replicas(2);
    let strays = transactions(99, 3);
    for name in ["r1", "r2"] {
        let executed = &mut cluster.server(name).observation.executed;
        *executed = executed.union(&strays);
    }
    cluster.look();
    cluster.advance(200);
    let message = compared(&mut cluster, progress("r1", Task::InjectEmpty), &failover("r2", "p", 1));
    assert_eq!(
        message,
        "the old primary also has these errant transactions, and would then rejoin although the other servers lack \
         their rows"
    );
}

#[test]
fn only_the_primary_is_made_writable_and_not_by_an_action() {
    let mut cluster = Cluster::primary_and_replicas(2);
    assert_eq!(succeeds(&mut cluster, "p", Task::SetWritable), [""; 0]);
    assert!(refused(&mut cluster, "r1", Task::SetWritable).contains("MysqlSwitchover"));
    cluster.server("p").observation.settings.read_only = true;
    cluster.server("r1").observation.channels[0].received = transactions(1, 101);
    assert!(
        refused(&mut cluster, "p", Task::SetWritable).starts_with("r1:3306 has transactions that the primary lacks")
    );
    cluster.server("r1").observation.channels[0].received = transactions(1, 100);
    // A request that names another server must never make the primary writable.
    for server in ["r1", "p"] {
        let mut progress = progress(server, Task::SetWritable);
        progress.since = cluster.snapshot.at;
        for recorded in [false, true] {
            cluster.advance(200);
            let snapshot = cluster.look();
            let due = progress.pass(&snapshot, &Topology::of(&snapshot), &policy(), None);
            assert_eq!((due.len(), progress.needs_record(&due)), (0, server == "p" && !recorded));
            let opens = progress.opens(snapshot.at);
            assert_eq!(opens, (server == "p" && recorded).then_some(&addr("p")));
            assert_eq!(
                progress.opens(snapshot.at.plus_ms(MAKE_WRITABLE_MS)),
                None,
                "the request for a recovery expires"
            );
            progress.record();
        }
    }
}

#[test]
fn resumed_set_writable_fails_instead_of_repeating() {
    let mut cluster = Cluster::primary_and_replicas(1);
    cluster.server("p").observation.settings.read_only = true;
    cluster.look();
    cluster.advance(200);
    let mut progress = progress("p", Task::SetWritable);
    progress.operation.begun = true;
    let snapshot = cluster.look();
    assert!(progress.pass(&snapshot, &Topology::of(&snapshot), &policy(), None).is_empty());
    assert_eq!((progress.report().phase, progress.opens(snapshot.at)), (Phase::Failed, None));
}

#[test]
fn source_semi_sync_is_toggled_only_with_enough_semi_sync_replicas() {
    let mut cluster = Cluster::primary_and_replicas(2);
    let (on, off) = (Task::AwaitAcknowledgements(true), Task::AwaitAcknowledgements(false));
    assert_eq!(
        refused(&mut cluster, "p", on.clone()),
        "the semi-sync plugin that this operation needs is not loaded on the server"
    );
    cluster.semi_sync(1);
    assert_eq!(succeeds(&mut cluster, "p", off.clone()), ["SemiSyncSource p:3306"]);
    assert_eq!(succeeds(&mut cluster, "p", on.clone()), ["SemiSyncSource p:3306"]);
    assert_eq!(succeeds(&mut cluster, "p", off), ["SemiSyncSource p:3306"]);
    ["r1", "r2"].into_iter().for_each(|name| cluster.server(name).observation.semi_sync.replica_active = false);
    assert_eq!(refused(&mut cluster, "p", on), "too few semi-sync replicas are connected, so commits would hang");
    cluster.server("p").observation.semi_sync.source.as_mut().unwrap().enabled = true;
    let off = refused(&mut cluster, "p", Task::AwaitAcknowledgements(false));
    assert_eq!(
        off,
        "commits may be waiting for semi-sync ACKs, and disabling semi-sync would confirm them although no replica \
         has them"
    );
}

#[test]
fn make_co_primary_requires_a_read_only_replica() {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.server("r2").observation.settings.super_read_only = false;
    cluster.server("r2").observation.settings.read_only = false;
    assert_eq!(
        refused(&mut cluster, "r2", Task::MakeCoPrimary),
        "the server is writable, so both co-primaries would accept writes; make it read-only first"
    );
    assert_eq!(succeeds(&mut cluster, "r1", Task::MakeCoPrimary), ["Repoint p:3306"]);
    assert_eq!(source_of(&cluster, "p").as_deref(), Some("r1"));
    assert_eq!(refused(&mut cluster, "r2", Task::MakeCoPrimary), "the primary already replicates from another server");
}

#[test]
fn failing_transaction_is_skipped_and_errant_ones_are_injected_empty() {
    let errant = |cluster: &mut Cluster| {
        let seen = &mut cluster.server("r1").observation;
        seen.executed = seen.executed.union(&transactions(2, 3));
    };
    let mut cluster = Cluster::primary_and_replicas(2);
    assert_eq!(
        refused(&mut cluster, "r1", Task::SkipTransaction),
        "there is no transaction to skip, because the applier thread has not stopped with an error"
    );
    let channel = &mut cluster.server("r1").observation.channels[0];
    channel.applier_running = false;
    channel.applier_error = Some(ThreadError { code: 1062, message: "Duplicate entry".to_owned() });
    assert_eq!(succeeds(&mut cluster, "r1", Task::SkipTransaction), ["SkipTransaction r1:3306"]);
    errant(&mut cluster);
    assert_eq!(succeeds(&mut cluster, "r1", Task::InjectEmpty), ["InjectEmpty p:3306"]);
    // The server now appears to be a former primary, whose errant transactions may have been confirmed to clients.
    let again = |cluster: &mut Cluster, last| {
        let seen = &mut cluster.server("r1").observation;
        seen.executed = seen.executed.union(&transactions(2, last));
    };
    again(&mut cluster, 4);
    assert!(refused(&mut cluster, "r1", Task::InjectEmpty).contains("may be a former primary"));
    let mut sure = policy();
    sure.maintenance.insert(addr("r1"));
    again(&mut cluster, 100);
    let (phase, left, steps) = run_to_end(&mut cluster, &sure, "r1", Task::InjectEmpty);
    assert_eq!((phase, left.as_str(), steps.len()), (Phase::Succeeded, "", 2), "transactions are injected in batches");
}

#[test]
fn resumed_skip_transaction_fails_instead_of_repeating() {
    let mut cluster = Cluster::primary_and_replicas(1);
    let channel = &mut cluster.server("r1").observation.channels[0];
    channel.applier_running = false;
    channel.applier_error = Some(ThreadError { code: 1062, message: "Duplicate entry".to_owned() });
    let mut progress = progress("r1", Task::SkipTransaction);
    progress.operation.begun = true;
    let snapshot = cluster.look();
    assert!(progress.pass(&snapshot, &Topology::of(&snapshot), &policy(), None).is_empty());
    assert_eq!(progress.report().phase, Phase::Failed);
}

#[test]
fn former_primary_can_be_relocated_once_it_has_rejoined_but_not_detached() {
    let mut cluster = Cluster::primary_and_replicas(2);
    let snapshot = cluster.look();
    let mut last = recovery(1, "a", &addr("r1"));
    (last.phase, last.new_primary) = (crate::failover::recovery::Phase::Succeeded, Some(addr("p")));
    let mut spec = policy();
    let events = |spec: &Policy, task: Task| {
        let mut progress = progress("r1", task);
        let due = progress.pass(&snapshot, &Topology::of(&snapshot), spec, Some(&last));
        (due.len(), progress.report().message)
    };
    let relocate = Task::Relocate(Some(addr("r2")));
    assert_eq!(events(&spec, relocate.clone()), (1, String::new()));
    assert_eq!(events(&spec, Task::Detach), (0, moves::WOULD_BE_UNDONE.to_owned()));
    spec.maintenance.insert(addr("r1"));
    assert_eq!(events(&spec, Task::Detach).0, 1);
    cluster.server("r1").observation.channels.clear();
    let mut run = progress("r1", relocate);
    run.since = cluster.snapshot.at;
    for message in ["", moves::WOULD_BE_UNDONE] {
        let snapshot = cluster.look();
        assert!(run.pass(&snapshot, &Topology::of(&snapshot), &policy(), Some(&last)).is_empty());
        assert_eq!(run.report().message, message, "the operation first waits for the rejoin");
        cluster.advance(PRECONDITION_WAIT_MS);
    }
}

#[test]
fn purge_is_refused_for_disconnected_replicas_and_errant_transactions() {
    let mut cluster = Cluster::primary_and_replicas(2);
    let purge = || Task::PurgeBinaryLogs("binlog.000007".to_owned());
    assert_eq!(succeeds(&mut cluster, "p", purge()), ["PurgeBinaryLogs p:3306"]);
    let seen = &mut cluster.server("r1").observation;
    seen.executed = seen.executed.union(&transactions(2, 3));
    assert!(refused(&mut cluster, "r1", purge()).contains("can only be exported from its binary logs"));
    cluster.lose_source("r2");
    assert!(refused(&mut cluster, "p", purge()).starts_with("the replica r2:3306 is not connected"));
}

#[test]
fn operation_fails_with_the_last_error_after_repeated_failures() {
    let mut cluster = Cluster::primary_and_replicas(1);
    let mut progress = progress("r1", Task::StopReplica);
    let snapshot = cluster.look();
    progress.record();
    let reason = || ActionError::Precondition { server: addr("r1"), reason: "not now".to_owned() };
    for _ in 0..FAILURES_MAX {
        let due = progress.pass(&snapshot, &Topology::of(&snapshot), &policy(), None);
        progress.started(snapshot.at, &due[0].server, due[0].action.clone());
        assert!(
            progress.pass(&snapshot, &Topology::of(&snapshot), &policy(), None).is_empty(),
            "only one action runs at a time"
        );
        progress.acted(snapshot.at, &addr("r1"), Some(&reason()));
    }
    progress.pass(&snapshot, &Topology::of(&snapshot), &policy(), None);
    let Report { phase, message, steps, .. } = progress.report();
    assert_eq!((phase, message.as_str(), steps.len()), (Phase::Failed, "r1:3306: not now", 3));
}
