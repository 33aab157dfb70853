//! Failovers of servers that run as pods. A recreated pod has a new address, and another pod may get its old one.

use std::collections::VecDeque;

use baton_core::{
    failover::recovery::{
        Cause, FORCED, Phase,
        machine::{Effect, Event, Gate, Machine},
    },
    model::{action::Action, id::Epoch, policy::ReadOnlyPrimary, time::Mono},
};

use super::{
    fleet::{Delivery, World},
    servers::{Server, addr, policy, trx, uuid, without},
};

impl World {
    /// Recreates server `from` with its data at the address of index `to`. Nothing responds at the old address.
    pub fn recreate(&mut self, from: usize, to: usize) {
        let old = self.servers.get_mut(&addr(from)).unwrap();
        let new = Server { index: to, was: Some(from), alive: true, ..old.clone() };
        old.alive = false;
        self.servers.insert(addr(to), new);
    }
}

fn two() -> Vec<Server> {
    vec![Server::replica(1, 10, 10), Server::replica(2, 10, 10)]
}

/// Starts a failover that is blocked on the dead semi-sync replica 2.
fn blocked_on_semi_sync_replica() -> (World, Machine) {
    let mut world = World::new(two(), 1, 10);
    world.servers.get_mut(&addr(2)).unwrap().alive = false;
    let mut machine = world.machine(&policy(3));
    assert!(!world.run(&mut machine, 500, |_| 0), "{:?}", machine.record());
    (world, machine)
}

#[test]
fn semi_sync_replica_at_a_new_address_completes_the_quorum() {
    let (mut world, mut machine) = blocked_on_semi_sync_replica();
    world.recreate(2, 8);
    machine.readdress(&world.snapshot(), &without(2));
    assert!(world.run(&mut machine, 4000, |_| 0), "{:?}\n{}", machine.record(), world.log.join("\n"));
    let record = machine.record();
    assert_eq!((record.phase, &record.new_primary), (Phase::Succeeded, &Some(addr(1))), "{record:?}");
    assert_eq!((&record.ackers, world.attached(1)), (&vec![addr(1), addr(8)], vec![8]));
}

/// The next leader has never probed the replica at its old address.
#[test]
fn next_leader_recognizes_a_semi_sync_replica_at_its_new_address() {
    let (mut world, _) = blocked_on_semi_sync_replica();
    world.recreate(2, 8);
    world.servers.remove(&addr(2));
    let mut next = world.resume(&without(2));
    assert!(world.run(&mut next, 4000, |_| 0), "{:?}\n{}", next.record(), world.log.join("\n"));
    assert_eq!(next.record().phase, Phase::Succeeded, "{:?}", next.record());
}

/// The semi-sync replica that had the address is dead, and later comes back at a third address.
#[test]
fn old_primary_at_a_replica_address_does_not_count_as_that_replica() {
    let (mut world, mut machine) = blocked_on_semi_sync_replica();
    let dead = world.servers[&addr(2)].clone();
    let old = Server { index: 2, was: Some(0), alive: true, read_only: true, ..world.servers[&addr(0)].clone() };
    world.servers.insert(addr(2), old);
    world.servers.remove(&addr(0));
    machine.readdress(&world.snapshot(), &without(0));
    assert_eq!(machine.record().old_primary, addr(2));
    world.servers.insert(addr(8), Server { index: 8, was: Some(2), alive: true, ..dead });
    machine.readdress(&world.snapshot(), &without(0));
    assert_eq!(machine.record().ackers, [addr(1), addr(8)], "{:?}", machine.record());
}

/// MariaDB identifies servers by numeric ID, and two servers that do not replicate from each other may have the same
/// one.
#[test]
fn another_server_with_the_uuid_of_the_old_primary_is_not_taken_for_it() {
    for (known, policy) in [(true, without(0)), (false, policy(9))] {
        let mut world = World::new(two(), 1, 10);
        let other = Server { was: Some(0), source: None, acker: false, hidden: !known, ..Server::replica(5, 10, 10) };
        world.servers.insert(addr(5), other);
        let mut machine = world.machine(&policy);
        world.servers.get_mut(&addr(5)).unwrap().hidden = false;
        machine.readdress(&world.snapshot(), &policy);
        assert_eq!(machine.record().old_primary, addr(0), "known before: {known}; otherwise not a pod");
    }
}

/// Recreates server 3, which takes no part in the failover, at the old primary's address, and brings the old primary
/// back at a third address. The machine is updated after each change.
fn displaced(world: &mut World, machine: &mut Machine) {
    let old = world.servers[&addr(0)].clone();
    world.recreate(3, 0);
    machine.readdress(&world.snapshot(), &without(3));
    world.servers.insert(addr(8), Server { index: 8, was: Some(0), alive: true, ..old });
    machine.readdress(&world.snapshot(), &without(3));
}

fn four() -> World {
    let below = Server { source: Some(1), acker: false, ..Server::replica(3, 10, 10) };
    World::new(two().into_iter().chain([below]).collect(), 1, 10)
}

#[test]
fn old_primary_is_not_confused_with_the_server_at_its_former_address() {
    let mut world = four();
    let mut machine = world.machine(&policy(4));
    displaced(&mut world, &mut machine);
    let record = machine.record();
    assert_eq!((&record.old_primary, &record.server_uuids[&addr(0)]), (&addr(8), &uuid(3)));
}

/// Without a limit on address changes, this test would not terminate.
#[test]
fn two_servers_recorded_at_one_address_are_not_swapped_forever() {
    let mut world = four();
    let mut machine = world.machine(&policy(4));
    let uuids = &mut machine.record_mut().server_uuids;
    uuids.remove(&addr(3));
    uuids.insert(addr(0), uuid(3));
    let record = machine.record().clone();
    displaced(&mut world, &mut machine);
    let next = Machine::resume(record, &world.snapshot(), &without(3), "b", (world.now, 0));
    assert_eq!(next.record().old_primary_uuid, Some(uuid(0)));
}

/// Otherwise the commits that only the original semi-sync replica had would be lost.
#[test]
fn other_server_at_a_semi_sync_replica_address_does_not_count_as_it() {
    let mut world = World::new(vec![Server::replica(1, 9, 9), Server::replica(2, 10, 10)], 1, 10);
    world.servers.get_mut(&addr(2)).unwrap().alive = false;
    let mut machine = world.machine(&policy(3));
    assert!(!world.run(&mut machine, 500, |_| 0), "{:?}", machine.record());
    world.servers.insert(addr(2), Server { was: Some(9), ..Server::replica(2, 8, 8) });
    let mut next = world.resume(&policy(3));
    assert!(!world.run(&mut next, 1000, |_| 0), "{:?}", next.record());
    assert!(next.record().message.contains("1 of them lost data"), "{}", next.record().message);
}

#[test]
fn other_server_at_the_old_primary_address_is_not_fenced() {
    let mut world = World::new(two(), 1, 10);
    let mut machine = world.machine(&policy(3));
    let stranger = Server { was: Some(9), ..Server::replica(0, 10, 10) };
    let seen = Box::new(stranger.observe(world.now, 0, 1, true));
    world.servers.insert(addr(0), stranger);
    machine.step(Gate { now: world.now, leader_until: world.now.plus_ms(2000) }, Event::Looked(addr(0), seen));
    assert!(world.run(&mut machine, 4000, |_| 0), "{:?}\n{}", machine.record(), world.log.join("\n"));
    assert_eq!(machine.record().phase, Phase::Succeeded);
    assert!(!world.servers[&addr(0)].offline, "{}", world.log.join("\n"));
}

/// All pods were recreated and are read-only.
#[test]
fn replicas_are_repointed_to_the_new_address_of_a_read_only_primary() {
    for receives in [true, false] {
        let mut world = World::new(two(), 1, 10);
        (world.strict_repoint, world.open_book) = (false, true);
        (1..3).for_each(|index| world.servers.get_mut(&addr(index)).unwrap().receiver = receives);
        world.recreate(0, 8);
        let old = world.servers.get_mut(&addr(8)).unwrap();
        (old.read_only, old.restarted) = (true, true);
        let mut policy = policy(9);
        policy.failover.read_only = ReadOnlyPrimary::Automatic;
        policy.servers.values_mut().for_each(|facts| facts.pod = true);
        let mut snapshot = world.snapshot();
        snapshot.servers.remove(&addr(0));
        snapshot.primary = Some(addr(8));
        let cause = Cause { analysis: "NoWritablePrimary".to_owned(), server: addr(8), reason: String::new() };
        let mut machine = Machine::new(&snapshot, &policy, cause, Epoch(7), "a", world.now);
        assert!(world.run(&mut machine, 4000, |_| 0), "{:?}\n{}", machine.record(), world.log.join("\n"));
        assert_eq!(machine.record().phase, Phase::Succeeded, "{:?}", machine.record());
        assert_eq!(world.attached(8), [1, 2], "{}", world.log.join("\n"));
    }
}

/// Runs a machine, and halfway through recreates server `from` at a new address and applies `change` to it. If
/// `watched` is set, that server is the old primary and is probed from then on.
fn recreated_midway(
    world: &mut World,
    machine: &mut Machine,
    (from, watched): (usize, bool),
    change: impl Fn(&mut Server),
) {
    let gate = |now: Mono| Gate { now, leader_until: now.plus_ms(2000) };
    let (mut effects, mut round) = (VecDeque::from(machine.step(gate(world.now), Event::Start)), 0);
    while round < 400 || !effects.is_empty() {
        if round == 200 {
            world.recreate(from, 8);
            change(world.servers.get_mut(&addr(8)).unwrap());
            machine.readdress(&world.snapshot(), &without(from));
        }
        let event = match effects.pop_front() {
            Some(effect) => world.perform(effect, machine, Delivery::Succeeds, gate(world.now).leader_until),
            None if watched && round > 200 => {
                Some(Event::OldAnswers(Box::new(world.servers[&addr(8)].observe(world.now, 0, 1, false))))
            }
            None => Some(Event::Tick),
        };
        world.now = world.now.plus_ms(20);
        effects.extend(event.into_iter().flat_map(|event| machine.step(gate(world.now), event)));
        round += 1;
    }
}

/// The replica starts its receiver at boot, so it could send ACKs to the old primary again.
#[test]
fn replica_recreated_after_being_stopped_is_stopped_again() {
    let mut world = World::new(two(), 1, 10);
    world.servers.get_mut(&addr(2)).unwrap().alive = false;
    let mut machine = world.machine(&policy(3));
    recreated_midway(&mut world, &mut machine, (1, false), |server| server.receiver = true);
    assert!(!world.servers[&addr(8)].receiver, "{}", world.log.join("\n"));
}

/// The epoch row has not been written yet.
#[test]
fn replica_recreated_during_promotion_returns_the_recovery_to_fencing() {
    let mut world = World::new(two(), 1, 10);
    let mut machine = world.machine(&policy(3));
    let epoch = |effect: &Effect| matches!(effect, Effect::Act(_, Action::WriteEpoch { .. }, _));
    world.drive(&mut machine, 200, |effect| if epoch(effect) { Delivery::RequestLost } else { Delivery::Succeeds });
    assert_eq!((machine.record().phase, &machine.record().new_primary), (Phase::Promoting, &Some(addr(1))));
    world.recreate(2, 8);
    machine.readdress(&world.snapshot(), &without(2));
    assert_eq!(machine.record().phase, Phase::Fencing);
}

/// The old primary boots writable while no replica is available to replace it.
#[test]
fn old_primary_recreated_after_being_fenced_is_fenced_again() {
    let mut world = World::new(two(), 0, 10);
    world.servers.values_mut().for_each(|server| server.alive = server.index == 0);
    let cause = Cause { analysis: FORCED.to_owned(), server: addr(0), reason: "a drill".to_owned() };
    let mut machine = Machine::new(&world.snapshot(), &policy(3), cause, Epoch(7), "a", world.now);
    let boots = |server: &mut Server| {
        assert!(server.offline, "the server was fenced");
        (server.offline, server.read_only) = (false, false);
    };
    recreated_midway(&mut world, &mut machine, (0, false), boots);
    assert!(world.servers[&addr(8)].offline, "{}", world.log.join("\n"));
}

/// The old primary is restored from a backup and boots writable, while a semi-sync replica is down.
#[test]
fn old_primary_that_returns_with_missing_transactions_is_replaced() {
    let mut world = World::new(two(), 1, 10);
    world.open_book = true;
    world.servers.get_mut(&addr(2)).unwrap().alive = false;
    let mut machine = world.machine(&policy(3));
    recreated_midway(&mut world, &mut machine, (0, true), |server| server.executed = trx(0, 5));
    let (record, log) = (machine.record(), world.log.join("\n"));
    assert!(record.message.contains("10.0.0.9:3306 is back but has lost transactions;"), "{record:?}\n{log}");
    assert!(world.servers[&addr(8)].offline && world.routed.is_none(), "{log}");
    world.servers.get_mut(&addr(2)).unwrap().alive = true;
    assert!(world.run(&mut machine, 4000, |_| 0), "{:?}\n{}", machine.record(), world.log.join("\n"));
    assert_eq!((machine.record().phase, &world.routed), (Phase::Succeeded, &Some(addr(1))));
}
