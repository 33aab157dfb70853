//! Failovers in which too few semi-sync replicas remain for a new primary, or would remain after a careless choice.

use std::collections::VecDeque;

use baton_core::{
    failover::recovery::{
        Cause, FORCED, Loss, Phase,
        machine::{Effect, Event, Gate, Machine},
        without_remedy,
    },
    model::{
        action::Action,
        id::Epoch,
        policy::{DataLoss, ReadOnlyPrimary},
        time::Mono,
    },
};

use super::{
    fleet::{Delivery, World},
    servers::{Server, addr, policy, trx, without},
};

const REASON: &str = "blocked: too few semi-sync replicas remain for a new primary to commit; to compare the servers \
    and choose a primary, run `kubectl baton recover`";

/// Starts a failover that blocks because its only candidate is the only semi-sync replica. That replica is stopped, and
/// gets neither a promotion lock nor an epoch row.
fn waiting(read_only: ReadOnlyPrimary) -> (World, Machine) {
    let mut other = Server::replica(2, 5, 5);
    other.acker = false;
    let mut world = World::new(vec![Server::replica(1, 10, 10), other], 1, 10);
    let mut policy = policy(3);
    policy.failover.read_only = read_only;
    let mut machine = world.machine(&policy);
    assert!(!world.run(&mut machine, 300, |_| 0), "no server becomes writable without a semi-sync replica");
    let record = world.persisted.as_ref().unwrap();
    assert_eq!((record.message.as_str(), &record.new_primary), (REASON, &None));
    let untouched = |server: &Server| server.claimed.is_none() && !server.source_side;
    assert!(world.servers.values().filter(|server| server.index > 0).all(untouched), "{}", world.log.join("\n"));
    (world, machine)
}

fn back(world: &mut World, executed: u64) {
    let old = world.servers.get_mut(&addr(0)).unwrap();
    (old.alive, old.read_only, old.restarted, old.executed) = (true, true, true, trx(0, executed));
    old.source_side = true;
}

#[test]
fn old_primary_that_returns_with_all_transactions_stays_the_primary() {
    let (mut world, mut machine) = waiting(ReadOnlyPrimary::Automatic);
    back(&mut world, 11);
    assert!(world.run(&mut machine, 500, |_| 0), "{:?}", machine.record());
    assert_eq!((machine.record().phase, &machine.record().new_primary), (Phase::Failed, &None));
    assert!(machine.record().message.starts_with("the old primary is back"), "{}", machine.record().message);
    assert!([1, 2].iter().all(|index| world.servers[&addr(*index)].receiver), "{}", world.log.join("\n"));
}

/// The old primary's pod was recreated.
#[test]
fn an_old_primary_that_is_back_at_another_address_stays_the_primary_too() {
    let (mut world, mut machine) = waiting(ReadOnlyPrimary::Automatic);
    back(&mut world, 11);
    world.recreate(0, 8);
    let mut policy = without(0);
    policy.failover.read_only = ReadOnlyPrimary::Automatic;
    machine.readdress(&world.snapshot(), &policy);
    assert!(world.run(&mut machine, 500, |_| 0), "{:?}", machine.record());
    assert_eq!((machine.record().phase, &machine.record().old_primary), (Phase::Failed, &addr(8)));
    assert!(machine.record().message.starts_with("the old primary is back"), "{}", machine.record().message);
}

/// The hosts of the primary and of one of the two semi-sync replicas are destroyed.
#[test]
fn gone_replica_is_not_awaited_if_data_loss_is_accepted() {
    for accepts in [true, false] {
        let mut world = World::new([1, 2].map(|index| Server::replica(index, 10, 10)).to_vec(), 1, 10);
        world.servers.get_mut(&addr(2)).unwrap().alive = false;
        let mut policy = policy(3);
        let mut machine = world.machine(&policy);
        assert!(!world.run(&mut machine, 500, |_| 0), "{:?}", machine.record());
        assert!(machine.record().message.starts_with("blocked: 1 of the 2 replicas"), "{:?}", machine.record());
        policy.failover.data_loss = accepts.then_some(DataLoss::Accept);
        assert!(machine.declare_gone(&[addr(2)], &world.snapshot(), &policy));
        assert_eq!(world.run(&mut machine, 8000, |_| 0), accepts, "{:?}\n{}", machine.record(), world.log.join("\n"));
        let record = machine.record();
        assert_eq!(record.phase == Phase::Succeeded, accepts, "{record:?}");
        assert_eq!(record.lost, accepts.then_some(Loss::Unknown), "{record:?}");
        assert!(accepts || record.message == REASON, "{}", record.message);
    }
}

/// A replica that is silent for a moment often returns.
#[test]
fn command_that_gives_up_on_replicas_is_named_only_after_30_seconds() {
    let mut world = World::new([1, 2].map(|index| Server::replica(index, 10, 10)).to_vec(), 1, 10);
    world.servers.get_mut(&addr(2)).unwrap().alive = false;
    let (mut machine, start, mut named) = (world.machine(&policy(3)), world.now, None);
    let note = |world: &mut World, machine: &Machine| {
        named = named.or(machine.record().message.contains("--gone").then(|| world.now.since_ms(start)));
    };
    assert!(!world.run_while(&mut machine, 8000, |_| 0, note), "{:?}", machine.record());
    assert!(named.is_some_and(|after_ms| after_ms >= 30_000), "{named:?}, {:?}", machine.record());
}

/// The old primary will not be made writable automatically. The failover keeps waiting, because the missing replica may
/// return before a user acts.
#[test]
fn old_primary_that_needs_manual_action_is_named_in_the_message() {
    let (mut world, mut machine) = waiting(ReadOnlyPrimary::DetectOnly);
    back(&mut world, 11);
    assert!(!world.run(&mut machine, 500, |_| 0), "{:?}", machine.record());
    let message = &machine.record().message;
    assert!(
        message.starts_with(without_remedy(REASON))
            && message.contains("10.0.0.1:3306 is back, read-only and has every transaction"),
        "{message}"
    );
}

#[test]
fn old_primary_that_lost_transactions_does_not_stay_the_primary() {
    let (mut world, mut machine) = waiting(ReadOnlyPrimary::Automatic);
    back(&mut world, 9);
    assert!(!world.run(&mut machine, 500, |_| 0), "{:?}", machine.record());
    assert!(!world.servers[&addr(1)].receiver, "the old primary lacks confirmed writes");
}

/// Commits need two ACKs from three replicas, and one replica is down. The choice is made when it returns.
#[test]
fn returning_semi_sync_replica_unblocks_the_failover() {
    let mut world = World::new((1..=3).map(|index| Server::replica(index, 10, 10)).collect(), 2, 10);
    world.servers.get_mut(&addr(3)).unwrap().alive = false;
    let mut machine = world.machine(&policy(4));
    assert!(!world.run(&mut machine, 300, |_| 0), "{:?}", machine.record());
    assert_eq!((machine.record().message.as_str(), &machine.record().new_primary), (REASON, &None));
    world.servers.get_mut(&addr(3)).unwrap().alive = true;
    assert!(world.run(&mut machine, 500, |_| 0), "{:?}", machine.record());
    assert_eq!((machine.record().phase, &machine.record().new_primary), (Phase::Succeeded, &Some(addr(1))));
    assert!(world.servers[&addr(1)].executed.contains(&world.confirmed));
}

/// The leader promoted a server and failed. The next leader has only probes from before the takeover. It must not stop
/// the semi-sync replicas while clients are writing.
#[test]
fn next_executor_does_not_stop_replicas_of_the_new_primary() {
    let start = World::new((1..=3).map(|index| Server::replica(index, 10, 10)).collect(), 1, 10);
    let policy = policy(4);
    let open = |effects: usize| {
        let mut world = start.clone();
        let mut machine = world.machine(&policy);
        world.run(&mut machine, effects, |_| 0);
        let phase = world.persisted.as_ref().unwrap().phase;
        (phase == Phase::Writable && world.attached(1) == [2, 3]).then_some(world)
    };
    let mut world = (1..200).find_map(open).unwrap();
    let mut next = world.resume_late(&policy);
    let gate = |now: Mono| Gate { now, leader_until: now.plus_ms(2000) };
    let (mut effects, before) = (VecDeque::from(next.step(gate(world.now), Event::Start)), world.log.len());
    // Deliver probes from after the takeover late. They confirm that the replicas are connected.
    for round in 0..40 {
        let event = match effects.pop_front() {
            Some(effect) => world.perform(effect, &next, Delivery::Succeeds, gate(world.now).leader_until),
            None if round < 20 => Some(Event::Tick),
            None => [2, 3].get(round - 20).map(|index| {
                let seen = world.servers[&addr(*index)].observe(world.now, 0, 1, true);
                Event::Looked(addr(*index), Box::new(seen))
            }),
        };
        world.now = world.now.plus_ms(20);
        effects.extend(event.into_iter().flat_map(|event| next.step(gate(world.now), event)));
    }
    assert!(next.finished(), "{:?}", next.record());
    let log = &world.log[before..];
    assert!(!log.iter().any(|line| line.contains("StopReceiver")), "{}", log.join("\n"));
    assert_eq!(next.record().pending_replicas, []);
}

/// If the only semi-sync replica were promoted, no replica would be left to send ACKs.
#[test]
fn only_semi_sync_replica_is_passed_over_for_an_equal_candidate() {
    let mut other = Server::replica(2, 10, 10);
    other.acker = false;
    let mut world = World::new(vec![Server::replica(1, 10, 10), other], 1, 10);
    let mut machine = world.machine(&policy(3));
    assert!(world.run(&mut machine, 2000, |_| 0), "{:?}\n{}", machine.record(), world.log.join("\n"));
    assert_eq!((machine.record().phase, &machine.record().new_primary), (Phase::Succeeded, &Some(addr(2))));
    assert_eq!(world.attached(2), [1], "{}", world.log.join("\n"));
}

/// Runs a machine while stopping the receiver of replica `index` takes 1.5 s. MySQL 9.7 occasionally needs a second or
/// two for that.
fn run_with_slow_replica(world: &mut World, machine: &mut Machine, index: usize) {
    let gate = |now: Mono| Gate { now, leader_until: now.plus_ms(2000) };
    let (mut effects, mut late) = (VecDeque::from(machine.step(gate(world.now), Event::Start)), None);
    for _ in 0..4000 {
        let slow =
            |effect: &Effect| matches!(effect, Effect::Act(server, Action::StopReceiver, _) if *server == addr(index));
        let due = match effects.pop_front() {
            Some(effect) if slow(&effect) && late.is_none() => {
                late = Some((world.now.plus_ms(1500), Some(effect)));
                None
            }
            Some(effect) => Some(effect),
            None => {
                world.now = world.now.plus_ms(20);
                late.as_mut().filter(|(at, _)| world.now >= *at).and_then(|(_, effect)| effect.take())
            }
        };
        let event = match due {
            Some(effect) => world.perform(effect, machine, Delivery::Succeeds, gate(world.now).leader_until),
            None => Some(Event::Tick),
        };
        effects.extend(event.into_iter().flat_map(|event| machine.step(gate(world.now), event)));
    }
}

/// The primary responds, so it is fenced directly and the quorum does not force a wait for the slow replica.
#[test]
fn replica_that_is_slow_to_stop_does_not_cause_a_refusal() {
    let mut world = World::new([1, 2].map(|index| Server::replica(index, 10, 10)).to_vec(), 1, 10);
    world.servers.get_mut(&addr(0)).unwrap().alive = true;
    let cause = Cause { analysis: "StalledPrimary".to_owned(), server: addr(0), reason: String::new() };
    let mut machine = Machine::new(&world.snapshot(), &policy(3), cause, Epoch(7), "a", world.now);
    run_with_slow_replica(&mut world, &mut machine, 2);
    let record = machine.record();
    assert_eq!(record.phase, Phase::Succeeded, "{record:?}\n{}", world.log.join("\n"));
}

/// The primary and its only semi-sync replica are permanently gone. Only replica 3, which is slow to stop, has all
/// their transactions.
#[test]
fn every_replica_is_awaited_if_all_semi_sync_replicas_are_gone() {
    let replicas = [(1, 10), (2, 9), (3, 10)].map(|(index, has)| Server::replica(index, has, has));
    let mut world = World::new(replicas.to_vec(), 1, 10);
    [2, 3].into_iter().for_each(|index| world.servers.get_mut(&addr(index)).unwrap().acker = false);
    world.servers.get_mut(&addr(1)).unwrap().alive = false;
    let mut policy = policy(4);
    policy.failover.data_loss = Some(DataLoss::Accept);
    let cause = Cause { analysis: FORCED.to_owned(), server: addr(0), reason: "a fire".to_owned() };
    let mut machine = Machine::new(&world.snapshot(), &policy, cause, Epoch(7), "a", world.now);
    machine.presume_dead();
    assert!(machine.declare_gone(&[addr(0), addr(1)], &world.snapshot(), &policy));
    run_with_slow_replica(&mut world, &mut machine, 3);
    let record = machine.record();
    let made = (record.phase, &record.new_primary);
    assert_eq!(made, (Phase::Succeeded, &Some(addr(3))), "{record:?}\n{}", world.log.join("\n"));
}
