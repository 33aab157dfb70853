//! Tests of the actions that follow a failover.

use crate::{
    failover::recovery::{Cause, Outcome, Phase, Recovery, StepRecord, machine::Machine},
    maintain::housekeeping::due,
    model::{
        action::Action,
        gtid::GtidSet,
        id::Epoch,
        observation::{FailureKind, Observation, Receiver, SemiSyncSource},
        policy::{InstanceRole, Mode, OldPrimary, Policy},
        snapshot::ServerState,
        time::Mono,
    },
    testing::{
        record::lossless_failover,
        snapshot::{Cluster, addr, policy, transactions, uuid},
    },
};

#[test]
fn primary_of_an_earlier_epoch_is_fenced_and_rejoins_but_unrelated_server_is_not() {
    // The primaries were `x`, then `p`, then `r1`. `s` is an unrelated server.
    let mut cluster = Cluster::default();
    ["x", "p", "r1", "r2", "s"].into_iter().for_each(|name| {
        cluster.add(name);
    });
    cluster.follow("r2", "r1");
    let (x, p) = (cluster.number("x"), cluster.number("p"));
    let executed = &mut cluster.server("r1").observation.executed;
    *executed = executed.union(&transactions(x, 100)).union(&transactions(p, 100));
    let cause = Cause { analysis: "DeadPrimary".to_owned(), server: addr("p"), reason: String::new() };
    let mut machine = Machine::new(&cluster.look(), &policy(), cause, Epoch(7), "a", Mono(0));
    let record = machine.record_mut();
    (record.phase, record.new_primary) = (Phase::Succeeded, Some(addr("r1")));
    cluster.snapshot.primary = Some(addr("r1"));
    let duties = due(&cluster.look(), &policy(), Some(machine.record()));
    let fenced = duties.iter().filter(|planned| planned.action == Action::Fence).map(|planned| planned.server.clone());
    assert_eq!(fenced.collect::<Vec<_>>(), [addr("p"), addr("x")]);
    cluster.server("x").observation.settings.read_only = true;
    let duties = due(&cluster.look(), &policy(), Some(machine.record()));
    let moved = duties.iter().filter(|planned| matches!(planned.action, Action::Repoint { .. }));
    assert_eq!(moved.map(|planned| planned.server.clone()).collect::<Vec<_>>(), [addr("x")]);
    // Transactions that wait for an ACK are not in `gtid_executed` yet, and commit as soon as the wait ends.
    let mut other = Cluster::primary_and_replicas(1);
    other.semi_sync(1);
    let source = other.server("p").observation.semi_sync.source.clone();
    cluster.server("x").observation.semi_sync.source = source.map(|source| SemiSyncSource { waiting: 1, ..source });
    let duties = due(&cluster.look(), &policy(), Some(machine.record()));
    assert!(duties.iter().any(|planned| planned.server == addr("x") && planned.action == Action::Fence), "{duties:?}");
    let mut leave = policy();
    leave.failover.old_primary = OldPrimary::Leave;
    assert!(
        !due(&cluster.snapshot, &leave, Some(machine.record())).iter().any(|planned| planned.action == Action::Fence)
    );
}

/// Otherwise two servers could accept writes. The writable old primary would also be mistaken for a successor, which
/// blocks the failover of the new primary.
#[test]
fn old_primary_is_fenced_even_if_the_new_one_is_down_or_read_only() {
    let mut cluster = Cluster::default();
    ["p", "r1"].into_iter().for_each(|name| {
        cluster.add(name);
    });
    let cause = Cause { analysis: "DeadPrimary".to_owned(), server: addr("p"), reason: String::new() };
    let mut machine = Machine::new(&cluster.look(), &policy(), cause, Epoch(7), "a", Mono(0));
    let record = machine.record_mut();
    (record.phase, record.new_primary) = (Phase::Succeeded, Some(addr("r1")));
    record.promoted_set = Some(cluster.server("r1").observation.executed.clone());
    cluster.snapshot.primary = Some(addr("r1"));
    let fenced = |cluster: &mut Cluster, policy: &Policy| {
        let due = due(&cluster.look(), policy, Some(machine.record()));
        due.into_iter()
            .map(|planned| format!("{} {}", planned.action.name(), planned.server.host()))
            .collect::<Vec<_>>()
    };
    cluster.server("r1").observation.settings.read_only = true;
    assert_eq!(fenced(&mut cluster, &policy()), ["Fence p"], "the new primary is read-only");
    cluster.fail("r1", FailureKind::Silent);
    assert_eq!(fenced(&mut cluster, &policy()), ["Fence p"], "the new primary is unreachable");
    let mut excluding = policy();
    excluding.maintenance.insert(addr("p"));
    assert_eq!(fenced(&mut cluster, &excluding), ["Fence p"], "maintenance does not stop the fence");
    let p = &mut cluster.server("p").observation;
    let before = p.executed.clone();
    p.executed = before.union(&transactions(9, 1));
    assert_eq!(fenced(&mut cluster, &policy()), [""; 0], "p was a replica of r1, and a user has made it writable");
    cluster.follow("p", "r1");
    let settings = &mut cluster.server("p").observation.settings;
    (settings.read_only, settings.super_read_only) = (false, false);
    assert_eq!(fenced(&mut cluster, &policy()), ["Fence p"], "p is still a replica, and restarted writable");
    cluster.server("p").observation.channels.clear();
    cluster.server("p").observation.executed = before;
    cluster.server("p").observation.settings.super_read_only = true;
    cluster.server("p").observation.settings.read_only = true;
    assert_eq!(fenced(&mut cluster, &policy()), [""; 0]);
}

#[test]
fn empty_or_rebuilding_old_primary_is_fenced_but_not_rejoined() {
    let mut cluster = Cluster::default();
    ["p", "r1", "r2"].into_iter().for_each(|name| {
        cluster.add(name);
    });
    cluster.follow("r2", "r1");
    let shared = cluster.server("r1").observation.executed.clone();
    let cause = Cause { analysis: "DeadPrimary".to_owned(), server: addr("p"), reason: String::new() };
    let mut machine = Machine::new(&cluster.look(), &policy(), cause, Epoch(7), "a", Mono(0));
    let record = machine.record_mut();
    (record.phase, record.new_primary) = (Phase::Succeeded, Some(addr("r1")));
    cluster.snapshot.primary = Some(addr("r1"));
    let mut with_policy = policy();
    let mut due = |cluster: &mut Cluster, rebuilding: bool| {
        with_policy.rebuilding = rebuilding.then(|| addr("p")).into_iter().collect();
        cluster.look_at("p");
        cluster.advance(10);
        cluster.look_at("r1");
        let due = due(&cluster.snapshot, &with_policy, Some(machine.record()));
        due.into_iter()
            .filter(|planned| planned.server == addr("p"))
            .map(|planned| planned.action.name())
            .collect::<Vec<_>>()
    };
    for rebuilding in [false, true] {
        assert_eq!(due(&mut cluster, rebuilding), ["Fence"]);
    }
    cluster.server("p").observation.settings.read_only = true;
    cluster.server("p").observation.executed = shared;
    assert_eq!(due(&mut cluster, false), ["Repoint"]);
    assert_eq!(due(&mut cluster, true), Vec::<&str>::new());
    cluster.server("p").observation.executed = GtidSet::default();
    assert_eq!(due(&mut cluster, false), Vec::<&str>::new(), "the old primary has lost its data");
}

#[test]
fn interrupted_fence_is_repeated_before_the_old_primary_rejoins() {
    let mut cluster = Cluster::primary_and_replicas(1);
    cluster.semi_sync(1);
    let cause = Cause { analysis: "DeadPrimary".to_owned(), server: addr("p"), reason: String::new() };
    let mut machine = Machine::new(&cluster.look(), &policy(), cause, Epoch(7), "a", Mono(0));
    let record = machine.record_mut();
    (record.phase, record.new_primary) = (Phase::Succeeded, Some(addr("r1")));
    let new = &mut cluster.server("r1").observation;
    new.channels.clear();
    new.settings.read_only = false;
    new.settings.super_read_only = false;
    cluster.snapshot.primary = Some(addr("r1"));
    // Commits that wait for semi-sync ACKs do not appear in its `gtid_executed`.
    cluster.server("p").observation.settings.offline_mode = true;
    let due = |cluster: &mut Cluster| {
        let due = due(&cluster.look(), &policy(), Some(machine.record()));
        due.into_iter()
            .filter(|planned| planned.server == addr("p"))
            .map(|planned| planned.action.name())
            .collect::<Vec<_>>()
    };
    assert_eq!(due(&mut cluster), ["Fence"]);
    cluster.server("p").observation.settings.read_only = true;
    assert_eq!(due(&mut cluster), ["Repoint"]);
}

/// The primaries were `x`, then `p`, then `r1`. `r2` was down and still replicates from `x`.
#[test]
fn replica_of_a_former_primary_is_repointed_unless_that_server_has_rejoined() {
    let mut cluster = Cluster::default();
    ["x", "p", "r1", "r2"].into_iter().for_each(|name| {
        cluster.add(name);
    });
    cluster.follow("r2", "x").received = transactions(4, 0);
    cluster.server("r2").observation.executed = transactions(1, 50);
    let record = {
        let cause = Cause { analysis: "DeadPrimary".to_owned(), server: addr("p"), reason: String::new() };
        let mut machine = Machine::new(&cluster.look(), &policy(), cause, Epoch(7), "a", Mono(0));
        let record = machine.record_mut();
        (record.phase, record.new_primary) = (Phase::Succeeded, Some(addr("r1")));
        record.clone()
    };
    let moved = |cluster: &mut Cluster| {
        cluster.snapshot.primary = Some(addr("r1"));
        cluster.look_at("r2");
        cluster.advance(10);
        cluster.look_at("r1");
        let due = due(&cluster.snapshot, &policy(), Some(&record));
        due.into_iter().any(|planned| planned.server == addr("r2") && planned.action == Action::StopReceiver)
    };
    assert!(!moved(&mut cluster), "there is no evidence that x was ever a primary");
    let x = cluster.number("x");
    let executed = &mut cluster.server("r1").observation.executed;
    *executed = executed.union(&transactions(x, 100));
    assert!(moved(&mut cluster));
    cluster.follow("x", "r1");
    cluster.look_at("x");
    assert!(!moved(&mut cluster), "the replica receives all writes through x");
}

/// Probes are periodic, so the primary's probe may always begin just before the old primary's probe ends.
#[test]
fn old_primary_rejoins_regardless_of_probe_order() {
    let rejoins = |own: u64| {
        let mut cluster = Cluster::default();
        ["p", "r1"].into_iter().for_each(|name| {
            cluster.add(name);
        });
        cluster.follow("r1", "p");
        let cause = Cause { analysis: "DeadPrimary".to_owned(), server: addr("p"), reason: String::new() };
        let mut machine = Machine::new(&cluster.look(), &policy(), cause, Epoch(7), "a", Mono(0));
        let record = machine.record_mut();
        (record.phase, record.new_primary) = (Phase::Succeeded, Some(addr("r1")));
        let before = cluster.server("p").observation.executed.clone();
        let (old, new) = (cluster.server("p").observation.settings.clone(), "r1");
        cluster.server("p").observation.settings = cluster.server(new).observation.settings.clone();
        cluster.server("p").observation.executed = before.union(&transactions(1, own));
        let promoted = &mut cluster.server(new).observation;
        promoted.channels.clear();
        (promoted.settings, promoted.executed) = (old, before.union(&transactions(2, 9)));
        cluster.snapshot.primary = Some(addr(new));
        cluster.look_at(new);
        cluster.advance(10);
        cluster.look_at("p");
        let due = due(&cluster.snapshot, &policy(), Some(machine.record()));
        due.into_iter().any(|planned| planned.server == addr("p") && matches!(planned.action, Action::Repoint { .. }))
    };
    assert!(rejoins(0));
    assert!(!rejoins(1_000_000), "the primary may have received the transactions since");
}

#[test]
fn leftover_channel_of_a_crashed_new_primary_is_removed_once() {
    let mut cluster = Cluster::default();
    ["p", "r1", "r2"].into_iter().for_each(|name| {
        cluster.add(name);
    });
    cluster.follow("r1", "p").receiver = Receiver::Connecting;
    cluster.follow("r2", "r1");
    let cause = Cause { analysis: "DeadPrimary".to_owned(), server: addr("p"), reason: String::new() };
    let mut machine = Machine::new(&cluster.look(), &policy(), cause, Epoch(7), "a", Mono(0));
    let record = machine.record_mut();
    (record.phase, record.new_primary) = (Phase::Succeeded, Some(addr("r1")));
    cluster.fail("p", FailureKind::Refused);
    let forgets = |cluster: &mut Cluster, record: &Recovery| {
        cluster.snapshot.primary = Some(addr("r1"));
        cluster.look();
        let due = due(&cluster.snapshot, &policy(), Some(record));
        due.into_iter().any(|planned| planned.server == addr("r1") && planned.action == Action::ForgetSource)
    };
    assert!(forgets(&mut cluster, machine.record()), "the new primary restarted read-only");
    let record = machine.record_mut();
    let step = |outcome| StepRecord {
        step: Action::ForgetSource.name().to_owned(),
        server: addr("r1"),
        started_ms: 0,
        took_ms: 0,
        outcome,
    };
    record.steps.push(step(Outcome::Failed("no answer".to_owned())));
    assert!(forgets(&mut cluster, record));
    cluster.server("r1").observation.channels[0].receiver = Receiver::Running;
    assert!(forgets(&mut cluster, record), "the old primary is back, and no server is writable");
    let closed = cluster.server("r1").observation.settings.clone();
    cluster.server("r1").observation.settings = cluster.server("p").observation.settings.clone();
    assert!(!forgets(&mut cluster, record), "the channel may be deliberate");
    cluster.server("r1").observation.settings = closed;
    record.steps.push(step(Outcome::Done));
    assert!(!forgets(&mut cluster, record), "a user has recreated the channel");
}

#[test]
fn an_old_primary_without_any_transactions_rejoins_only_if_it_had_none_before() {
    let mut cluster = Cluster::default();
    ["p", "r1"].into_iter().for_each(|name| {
        cluster.add(name);
    });
    cluster.follow("r1", "p");
    cluster.server("p").observation.executed = GtidSet::default();
    let cause = Cause { analysis: "DeadPrimary".to_owned(), server: addr("p"), reason: String::new() };
    let mut machine = Machine::new(&cluster.look(), &policy(), cause, Epoch(7), "a", Mono(0));
    let record = machine.record_mut();
    (record.phase, record.new_primary) = (Phase::Succeeded, Some(addr("r1")));
    let (old, new) = (cluster.server("p").observation.settings.clone(), "r1");
    cluster.server("p").observation.settings = cluster.server(new).observation.settings.clone();
    let promoted = &mut cluster.server(new).observation;
    promoted.channels.clear();
    (promoted.settings, promoted.executed) = (old, transactions(2, 1));
    cluster.snapshot.primary = Some(addr(new));
    cluster.look_at("p");
    cluster.advance(10);
    cluster.look_at(new);
    let with = |policy: &Policy, record: &Recovery| {
        let due = due(&cluster.snapshot, policy, Some(record));
        due.into_iter().any(|planned| planned.server == addr("p") && matches!(planned.action, Action::Repoint { .. }))
    };
    let rejoins = |record: &Recovery| with(&policy(), record);
    let mut overwrites = policy();
    overwrites.failover.rebuild = true;
    assert!(!with(&overwrites, machine.record()), "a clone to the server may have been interrupted");
    assert!(rejoins(machine.record()), "the server never had transactions");
    machine.record_mut().old_primary_uuid = Some("another".to_owned());
    assert!(!rejoins(machine.record()), "the server may have a new disk");
    machine.record_mut().old_primary_uuid = Some(uuid(1));
    assert!(rejoins(machine.record()));
    machine.record_mut().old_primary_set = Some(transactions(1, 5));
    assert!(!rejoins(machine.record()), "the server has lost its transactions");
    machine.record_mut().old_primary_set = None;
    assert!(!rejoins(machine.record()), "the server may have lost its transactions");
}

/// `p` failed. The recovery chose `r1`, repointed `r3` to it, and then abandoned `r1` for `r2`.
#[test]
fn pending_replica_of_an_abandoned_candidate_is_repointed() {
    let mut cluster = Cluster::default();
    ["p", "r1", "r2", "r3"].into_iter().for_each(|name| {
        cluster.add(name);
    });
    cluster.follow("r1", "r2");
    cluster.follow("r3", "r1").received = transactions(3, 100);
    let cause = Cause { analysis: "DeadPrimary".to_owned(), server: addr("p"), reason: String::new() };
    let mut machine = Machine::new(&cluster.look(), &policy(), cause, Epoch(7), "a", Mono(0));
    let record = machine.record_mut();
    (record.phase, record.new_primary) = (Phase::Succeeded, Some(addr("r2")));
    record.steps.push(StepRecord {
        step: Recovery::LEFT.to_owned(),
        server: addr("r1"),
        started_ms: 0,
        took_ms: 0,
        outcome: Outcome::Done,
    });
    cluster.snapshot.primary = Some(addr("r2"));
    cluster.look_at("r3");
    cluster.advance(10);
    cluster.look_at("r2");
    let moved = |record: &Recovery| {
        let due = due(&cluster.snapshot, &policy(), Some(record));
        due.into_iter().any(|planned| planned.server == addr("r3") && planned.action == Action::StopReceiver)
    };
    assert!(!moved(machine.record()), "the server may always have replicated from r1");
    machine.record_mut().pending_replicas.push(addr("r3"));
    assert!(moved(machine.record()));
}

/// `r2` was down when `r1` replaced `p`, and still points to `p`.
#[test]
fn replica_that_cannot_follow_is_detached_unless_its_source_has_rejoined() {
    let mut cluster = Cluster::default();
    ["p", "r1", "r2"].into_iter().for_each(|name| {
        cluster.add(name);
    });
    cluster.follow("r2", "p");
    let cause = Cause { analysis: "DeadPrimary".to_owned(), server: addr("p"), reason: String::new() };
    let mut machine = Machine::new(&cluster.look(), &policy(), cause, Epoch(7), "a", Mono(0));
    let record = machine.record_mut();
    (record.phase, record.new_primary) = (Phase::Succeeded, Some(addr("r1")));
    let due = |cluster: &mut Cluster, record: &Recovery| {
        cluster.snapshot.primary = Some(addr("r1"));
        cluster.look();
        cluster.advance(10);
        cluster.look_at("r1");
        let due = due(&cluster.snapshot, &policy(), Some(record));
        due.into_iter().find(|planned| planned.server == addr("r2")).map(|planned| planned.action.name())
    };
    cluster.server("r1").observation.purged = cluster.server("r1").observation.executed.clone();
    cluster.server("r2").observation.executed = GtidSet::default();
    assert_eq!(due(&mut cluster, record), Some("StopReceiver"), "the replica would send ACKs to the old primary");
    cluster.server("r2").observation.channels[0].receiver = Receiver::Stopped;
    assert_eq!(due(&mut cluster, record), None, "the relay log is not applied yet");
    cluster.server("r2").observation.channels[0].received = GtidSet::default();
    assert_eq!(due(&mut cluster, record), Some("ForgetSource"), "the replica would send ACKs after a restart");
    cluster.server("r2").observation.channels[0].receiver = Receiver::Running;
    cluster.server("p").observation.settings.read_only = true;
    cluster.follow("p", "r1");
    assert_eq!(due(&mut cluster, record), None, "the replica receives all writes through p");
    record.pending_replicas.push(addr("r2"));
    assert_eq!(due(&mut cluster, record), None, "the replica may catch up from its source");
    cluster.server("r2").observation.executed = cluster.server("r1").observation.executed.clone();
    cluster.server("r2").observation.channels[0].received = GtidSet::default();
    assert_eq!(due(&mut cluster, record), Some("StopReceiver"), "the failover waited for the replica");
}

/// `r2` was chosen and its channel was removed. It died before any client wrote to it, and `r1` was promoted instead.
#[test]
fn abandoned_candidate_rejoins_if_it_has_no_errant_transactions() {
    let mut cluster = Cluster::default();
    ["p", "r1", "r2"].into_iter().for_each(|name| {
        cluster.add(name);
    });
    let cause = Cause { analysis: "DeadPrimary".to_owned(), server: addr("p"), reason: String::new() };
    let mut machine = Machine::new(&cluster.look(), &policy(), cause, Epoch(7), "a", Mono(0));
    let record = machine.record_mut();
    (record.phase, record.new_primary) = (Phase::Succeeded, Some(addr("r1")));
    let shared = cluster.server("r1").observation.executed.clone();
    cluster.server("r2").observation.settings.read_only = true;
    let follows = |cluster: &mut Cluster, record: &Recovery| {
        cluster.snapshot.primary = Some(addr("r1"));
        cluster.look();
        let due = due(&cluster.snapshot, &policy(), Some(record));
        due.into_iter().any(|planned| planned.server == addr("r2") && matches!(planned.action, Action::Repoint { .. }))
    };
    cluster.server("r2").observation.executed = shared.clone();
    assert!(!follows(&mut cluster, record), "the server may never have been a replica");
    record.pending_replicas.push(addr("r2"));
    assert!(!follows(&mut cluster, record), "the spec does not list the server");
    cluster.snapshot.servers.get_mut(&addr("r2")).unwrap().named = true;
    assert!(follows(&mut cluster, record));
    cluster.server("r2").observation.settings.read_only = false;
    assert!(!follows(&mut cluster, record), "a user has made the server writable");
    cluster.server("r2").observation.settings.read_only = true;
    cluster.server("r2").observation.executed = shared.union(&transactions(3, 9));
    assert!(!follows(&mut cluster, record), "the server has errant transactions");
    (record.pending_replicas, record.lost_replicas) = (Vec::new(), vec![addr("r2")]);
    assert!(!follows(&mut cluster, record), "the server is recorded as lost and still has errant transactions");
    cluster.server("r2").observation.executed = shared;
    assert!(follows(&mut cluster, record), "a user has fixed the server");
    cluster.server("r1").observation.purged = transactions(1, 1000);
    assert!(!follows(&mut cluster, record), "the server lacks purged transactions");
}

#[test]
fn returning_instance_only_goes_offline_while_it_can_be_rewound() {
    type Change = fn(&mut ServerState, &mut Policy, &mut Recovery);
    fn seen(state: &mut ServerState) -> &mut Observation {
        state.last.as_mut().unwrap()
    }
    fn offline(state: &mut ServerState, waiting: u32) {
        seen(state).settings.offline_mode = true;
        seen(state).semi_sync.source.as_mut().unwrap().waiting = waiting;
    }
    let action = |change: Change| {
        let mut cluster = Cluster::primary_and_replicas(1);
        cluster.semi_sync(1);
        let source = cluster.server("p").observation.semi_sync.source.clone();
        cluster.add("old");
        cluster.server("old").observation.semi_sync.source = source;
        let (mut snapshot, mut policy, mut record) = (cluster.look(), policy(), lossless_failover("old", "p"));
        let state = snapshot.servers.get_mut(&addr("old")).unwrap();
        (seen(state).at, state.back_at, policy.instances.rewinds) = (Mono(20_000), Some(Mono(19_000)), true);
        policy.servers.entry(addr("old")).or_default().instance = Some(InstanceRole::Member);
        change(state, &mut policy, &mut record);
        let due = due(&snapshot, &policy, Some(&record));
        Vec::from_iter(due.iter().filter(|it| it.server == addr("old")).map(|it| it.action.name()))
    };
    assert_eq!(action(|_, _, _| {}), ["GoOffline"]);
    assert_eq!(action(|state, _, _| offline(state, 3)), ["GoOffline"]);
    let fenced: [Change; 7] = [
        |_, policy, _| policy.servers.clear(),
        |state, _, _| offline(state, 0),
        |state, _, _| state.back_at = None,
        |state, _, _| state.back_at = Some(Mono(10_000)),
        |state, _, _| seen(state).semi_sync.source.as_mut().unwrap().active = false,
        |_, policy, _| policy.instances.rewinds = false,
        |_, _, record| record.lossless = false,
    ];
    for (index, change) in fenced.into_iter().enumerate() {
        assert_eq!(action(change), ["Fence"], "case {index}");
    }
}

/// Another tool may promote that server, and a DBA may change it like any other.
#[test]
fn detect_only_fences_a_former_primary_only_until_it_has_replicated() {
    let mut cluster = Cluster::default();
    cluster.add("p");
    cluster.add("r1");
    let cause = Cause { analysis: "DeadPrimary".to_owned(), server: addr("p"), reason: String::new() };
    let mut record = Machine::new(&cluster.look(), &policy(), cause, Epoch(7), "a", Mono(0)).record().clone();
    (record.phase, record.new_primary) = (Phase::Succeeded, Some(addr("r1")));
    record.promoted_set = Some(cluster.server("r1").observation.executed.clone());
    cluster.snapshot.primary = Some(addr("r1"));
    let mut off = policy();
    off.failover.mode = Mode::DetectOnly;
    let actions = |cluster: &mut Cluster, policy: &Policy| {
        Vec::from_iter(due(&cluster.look(), policy, Some(&record)).iter().map(|planned| planned.action.name()))
    };
    assert_eq!(actions(&mut cluster, &off), ["Fence"]);
    let written = transactions(cluster.number("r1"), 200);
    cluster.server("p").observation.executed = written;
    assert_eq!((actions(&mut cluster, &off), actions(&mut cluster, &policy())), (vec![], vec!["Fence"]));
    cluster.follow("p", "r1");
    let settings = &mut cluster.server("p").observation.settings;
    (settings.read_only, settings.super_read_only, settings.offline_mode) = (true, true, true);
    assert_eq!(actions(&mut cluster, &off), ["SetReadOnly"], "the rejoin is completed");
    let settings = &mut cluster.server("p").observation.settings;
    (settings.read_only, settings.super_read_only, settings.offline_mode) = (false, false, false);
    cluster.fail("r1", FailureKind::Refused);
    assert_eq!((actions(&mut cluster, &off), actions(&mut cluster, &policy())), (vec![], vec!["Fence"]));
}
