//! Making a primary writable again after it came back read-only, with executor crashes at any point.

use std::collections::VecDeque;

use baton_core::{
    failover::recovery::{
        Cause, Phase,
        machine::{Event, Gate, Machine},
    },
    model::{
        id::Epoch,
        membership::Membership,
        policy::{Policy, PromotionRule, ReadOnlyPrimary, SemiSync},
        snapshot::Snapshot,
        time::Mono,
    },
};
use proptest::prelude::*;

use super::{
    drive,
    fleet::{self, Delivery, Server, World, addr, trx},
};

fn policy(servers: usize) -> Policy {
    let mut policy = fleet::policy(servers);
    policy.failover.read_only = ReadOnlyPrimary::Automatic;
    policy
}

/// Builds a cluster whose primary has restarted read-only with every transaction.
fn read_only_world(replicas: Vec<Server>, wait_count: u32) -> World {
    let mut world = World::new(replicas, wait_count, 10);
    (world.strict_repoint, world.open_book) = (false, true);
    let old = world.servers.get_mut(&addr(0)).unwrap();
    (old.alive, old.read_only) = (true, true);
    world
}

fn begin(world: &World, policy: &Policy) -> Machine {
    begin_with(&world.snapshot(), policy)
}

fn begin_with(snapshot: &Snapshot, policy: &Policy) -> Machine {
    let cause = Cause { analysis: "NoWritablePrimary".to_owned(), server: addr(0), reason: String::new() };
    Machine::new(snapshot, policy, cause, Epoch(7), "a", snapshot.at)
}

#[test]
fn read_only_primary_becomes_writable_in_a_new_epoch_and_replicas_start() {
    for wait_count in [0, 1] {
        let mut replicas = vec![Server::replica(1, 10, 10), Server::replica(2, 8, 9)];
        replicas[0].receiver = false;
        let mut world = read_only_world(replicas, wait_count);
        let policy = policy(3);
        let mut machine = begin(&world, &policy);
        assert!(world.run(&mut machine, 4000, |_| 0), "{:?}\n{}", machine.record(), world.log.join("\n"));
        let record = machine.record();
        assert_eq!((record.phase, record.new_primary.clone()), (Phase::Succeeded, Some(addr(0))), "{record:?}");
        assert!(record.timings.writable.is_some());
        let primary = &world.servers[&addr(0)];
        assert!(!primary.read_only && !primary.offline);
        assert!(
            world.epochs.iter().any(|((server, _), epoch)| (*server, *epoch) == (0, Epoch(7))),
            "{:?}",
            world.epochs
        );
        assert!(
            world.servers.values().filter(|server| server.index != 0).all(|server| server.receiver && server.read_only)
        );
    }
}

#[test]
fn recovery_fails_promptly_if_the_read_only_primary_dies() {
    let mut world = read_only_world(vec![Server::replica(1, 10, 10)], 0);
    let policy = policy(2);
    world.servers.get_mut(&addr(0)).unwrap().dies_after = Some(2);
    let (mut machine, at) = (begin(&world, &policy), world.now);
    assert!(world.run(&mut machine, 4000, |_| 0), "{:?}\n{}", machine.record(), world.log.join("\n"));
    assert_eq!((machine.record().phase, machine.record().new_primary.clone()), (Phase::Failed, None));
    assert!(world.now.since_ms(at) < 5000, "the attempt delays a failover");
    assert!(world.servers[&addr(1)].read_only);
}

/// An executor that resumes the recovery must check its preconditions again.
#[test]
fn primary_stays_read_only_if_a_precondition_no_longer_holds() {
    type Change = fn(&mut World, &mut Policy);
    let changes: [(Change, &str); 4] = [
        (|world, _| world.servers.get_mut(&addr(1)).unwrap().read_only = false, "is writable"),
        (
            |world, _| world.servers.get_mut(&addr(1)).unwrap().received = trx(0, 11),
            "has transactions that the primary lacks",
        ),
        (|world, _| world.servers.get_mut(&addr(0)).unwrap().source = Some(1), "the primary replicates from"),
        (|_, policy| policy.paused = true, "the cluster is paused"),
    ];
    for (change, why) in changes {
        for effects in 1..4 {
            let mut world = read_only_world(vec![Server::replica(1, 10, 10), Server::replica(2, 10, 10)], 0);
            let mut policy = policy(3);
            let mut machine = begin(&world, &policy);
            world.run(&mut machine, effects, |_| 0);
            change(&mut world, &mut policy);
            let mut machine = world.resume(&policy);
            assert!(world.run(&mut machine, 4000, |_| 0), "{:?}\n{}", machine.record(), world.log.join("\n"));
            let record = machine.record();
            assert_eq!((record.phase, record.new_primary.clone()), (Phase::Failed, None), "{record:?}");
            assert!(record.message.contains(why), "{why}: {}", record.message);
            assert!(world.servers[&addr(0)].read_only);
        }
    }
}

/// The membership is persisted for another address, which may be the primary's former one. Its commits may therefore
/// have waited for ACKs.
#[test]
fn primary_is_not_made_writable_without_its_managed_semi_sync() {
    for source in [0, 5] {
        let mut world = read_only_world(vec![Server::replica(1, 10, 10), Server::replica(2, 10, 10)], 0);
        let policy = Policy { semi_sync: Some(SemiSync { acks: 1, zones: 1, lowers: false }), ..policy(3) };
        let (mut snapshot, ackers) = (world.snapshot(), [addr(1), addr(2)].into());
        snapshot.ledger.written = Some(Membership {
            source: addr(source),
            acks: 1,
            ackers,
            uuids: [].into(),
            persisted_read_only: Default::default(),
            protection: None,
        });
        let mut machine = begin_with(&snapshot, &policy);
        assert!(world.run(&mut machine, 4000, |_| 0), "{:?}\n{}", machine.record(), world.log.join("\n"));
        let primary = &world.servers[&addr(0)];
        assert_eq!((primary.writable(), primary.source_side), (source == 0, source == 0), "{:?}", machine.record());
    }
}

/// The replica's stopped receiver may be what keeps its source from confirming commits.
#[test]
fn stopped_replica_of_another_source_stays_stopped_and_does_not_count() {
    for acks in [1, 2] {
        let mut replicas = [1, 2, 3].map(|index| Server::replica(index, 10, 10));
        (replicas[1].source, replicas[1].receiver) = (Some(3), false);
        (replicas[2].source, replicas[2].receiver) = (None, false);
        let mut world = read_only_world(replicas.into(), 1);
        let policy = Policy { semi_sync: Some(SemiSync { acks, zones: 1, lowers: false }), ..policy(4) };
        let (mut snapshot, ackers) = (world.snapshot(), [addr(1), addr(2)].into());
        snapshot.ledger.written = Some(Membership {
            source: addr(0),
            acks,
            ackers,
            uuids: [].into(),
            persisted_read_only: Default::default(),
            protection: None,
        });
        let mut machine = begin_with(&snapshot, &policy);
        assert!(world.run(&mut machine, 4000, |_| 0), "{:?}\n{}", machine.record(), world.log.join("\n"));
        assert!(!world.servers[&addr(2)].receiver, "{}", world.log.join("\n"));
        assert_eq!(world.servers[&addr(0)].writable(), acks == 1, "{:?}", machine.record());
        let reported = machine.record().message.contains("need ACKs from 2 semi-sync replicas, and only 1 respond");
        assert_eq!(reported, acks == 2, "{:?}", machine.record());
    }
}

/// The old primary was presumed dead and resumes after another server was chosen. The chosen server then dies.
#[test]
fn fenced_old_primary_becomes_writable_again_if_the_failover_aborts() {
    for (replicas, wait_count) in [(2, 0), (2, 1), (3, 2)] {
        let mut world =
            World::new((1..=replicas).map(|index| Server::replica(index, 10, 10)).collect(), wait_count, 10);
        world.open_book = true;
        let mut policy = fleet::policy(replicas + 1);
        for index in 2..=replicas {
            policy.servers.get_mut(&addr(index)).unwrap().promotion = Some(PromotionRule::MustNot);
        }
        let mut machine = world.machine(&policy);
        let gate = |now: Mono| Gate { now, leader_until: now.plus_ms(2000) };
        let mut effects = VecDeque::from(machine.step(gate(world.now), Event::Start));
        let mut woke = false;
        for _ in 0..4000 {
            if !woke && machine.record().new_primary.is_some() {
                woke = true;
                world.servers.get_mut(&addr(0)).unwrap().alive = true;
                world.servers.get_mut(&addr(1)).unwrap().alive = false;
                let seen = world.servers[&addr(0)].observe(world.now, 0, wait_count, false);
                effects.extend(machine.step(gate(world.now), Event::OldAnswers(Box::new(seen))));
            }
            let event = match effects.pop_front() {
                Some(effect) => world.perform(effect, &machine, Delivery::Succeeds, gate(world.now).leader_until),
                None => Some(Event::Tick),
            };
            world.now = world.now.plus_ms(5);
            effects.extend(event.into_iter().flat_map(|event| machine.step(gate(world.now), event)));
        }
        let (record, log) = (machine.record(), world.log.join("\n"));
        assert!(woke && log.contains("Fence"), "{log}");
        assert!(record.phase.finished() && record.new_primary.is_none(), "{record:?}\n{log}");
        let old = &world.servers[&addr(0)];
        assert!(old.writable() && old.source_side == (wait_count > 0), "{old:?}\n{log}");
        assert!((2..=replicas).all(|index| world.servers[&addr(index)].receiver), "{log}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() })]

    /// The invariants are checked after every effect. At the end, only the primary is writable.
    #[test]
    fn primary_becomes_writable_despite_executor_crashes(
        shapes in prop::collection::vec((1u64..11, prop::bool::ANY), 1..4),
        wait_count in 0u32..2,
        crashes in prop::collection::vec(0usize..20, 0..4),
        order in any::<u64>(),
    ) {
        let replica = |(index, (has, started)): (usize, &(u64, bool))| {
            let mut server = Server::replica(index + 1, *has, *has);
            server.receiver = *started;
            server
        };
        let mut world = read_only_world(shapes.iter().enumerate().map(replica).collect(), wait_count);
        let policy = policy(shapes.len() + 1);
        let mut pick = drive::order(order);
        let mut machine = begin(&world, &policy);
        for crash in crashes {
            if world.run(&mut machine, crash, &mut pick) {
                break;
            }
            machine = if world.persisted.is_some() { world.resume(&policy) } else { begin(&world, &policy) };
        }
        let ended = world.run(&mut machine, 6000, &mut pick);
        let record = machine.record();
        prop_assert!(ended, "I6: did not end: {record:?}\n{}", world.log.join("\n"));
        prop_assert_eq!(record.phase, Phase::Succeeded, "{}", world.log.join("\n"));
        let open = world.servers.values().filter(|server| !server.read_only && !server.offline);
        prop_assert_eq!(open.map(|server| server.index).collect::<Vec<_>>(), [0]);
    }
}
