//! Recoveries while the API server is slow, or the executor's first probes time out.

use std::collections::VecDeque;

use baton_core::{
    failover::recovery::{
        Phase, Recovery,
        machine::{Effect, Event, Gate, Machine},
    },
    model::{snapshot::ServerState, time::Mono},
};

use super::{
    fleet::{Delivery, Server, World, addr, policy},
    switchover::{assert_rolled_back, machine, world},
};

fn replicas() -> Vec<Server> {
    [1, 2, 3].map(|index| Server::replica(index, 10, 10)).to_vec()
}

/// Runs a switchover with a write block of at most 1 s, in which each write of the record takes `save_ms`.
fn switch_over_with_slow_saves(world: &mut World, save_ms: u64) -> Recovery {
    let gate = |now: Mono| Gate { now, leader_until: now.plus_ms(2000) };
    let mut machine = machine(world, 1);
    let mut effects = VecDeque::from(machine.step(gate(world.now), Event::Start));
    let mut saves = VecDeque::new();
    for _ in 0..10_000 {
        let event = match effects.pop_front() {
            Some(effect) => world.perform(effect, &machine, Delivery::Succeeds, gate(world.now).leader_until),
            None if machine.finished() => return machine.record().clone(),
            None => {
                world.now = world.now.plus_ms(20);
                Some(Event::Tick)
            }
        };
        let (saved, mut due): (Vec<_>, Vec<_>) = event.into_iter().partition(|it| matches!(it, Event::Saved(..)));
        saves.extend(saved.into_iter().map(|event| (world.now.plus_ms(save_ms), event)));
        if saves.front().is_some_and(|(at, _)| *at <= world.now) {
            due.extend(saves.pop_front().map(|(_, event)| event));
        }
        effects.extend(due.into_iter().flat_map(|event| machine.step(gate(world.now), event)));
    }
    panic!("did not end: {:?}\n{}", machine.record(), world.log.join("\n"));
}

#[test]
fn wait_for_the_api_server_does_not_count_toward_the_write_block() {
    for wait_count in [0, 1] {
        let record = switch_over_with_slow_saves(&mut world(replicas(), wait_count), 3000);
        assert_eq!((record.phase, record.new_primary), (Phase::Succeeded, Some(addr(1))), "{}", record.message);
    }
}

#[test]
fn switchover_is_rolled_back_if_the_api_server_does_not_respond_for_too_long() {
    let mut world = world(replicas(), 1);
    let record = switch_over_with_slow_saves(&mut world, 12_000);
    assert_rolled_back(&world, &record);
    assert!(record.message.contains("the API server had not stored the choice"), "{}", record.message);
}

#[test]
fn switchover_can_start_over_only_until_writes_are_blocked() {
    let mut blocked = world(replicas(), 1);
    let mut late = machine(&blocked, 1);
    blocked.drive(&mut late, 3, |_| Delivery::Succeeds);
    assert!(blocked.log.iter().any(|line| line.contains("BlockWrites")) && !late.can_start_over());

    let mut world = world(replicas(), 1);
    let mut first = machine(&world, 1);
    world.drive(
        &mut first,
        1,
        |effect| if *effect == Effect::Begin { Delivery::ResponseLost } else { Delivery::Succeeds },
    );
    assert!(first.finished() && first.can_start_over());
    let record = world.persisted.clone().unwrap();
    let mut again = Machine::start_over(&record, &world.snapshot(), &policy(4), &record.executor).unwrap();
    assert!(world.run(&mut again, 4000, |_| 0), "{}", world.log.join("\n"));
    assert_eq!((again.record().phase, again.record().epoch), (Phase::Succeeded, record.epoch));
}

/// Without semi-sync, the record names no replica before the choice.
#[test]
fn resumed_failover_takes_in_replicas_whose_first_probes_timed_out() {
    let mut world = World::new(replicas(), 0, 10);
    let mut first = world.machine(&policy(4));
    world.drive(&mut first, 1, |_| Delivery::Succeeds);
    let (record, mut blind) = (world.persisted.clone().unwrap(), world.snapshot());
    for (server, state) in &mut blind.servers {
        *state = ServerState::default();
        state.apply(Err(world.probe_failure(&world.servers[server])));
    }
    let mut next = Machine::resume(record.clone(), &blind, &policy(4), &record.executor, (blind.at, 0));
    assert!(!world.run(&mut next, 500, |_| 0) && next.record().phase == Phase::Fencing);
    next.admit_late_replicas(&world.snapshot());
    assert!(world.run(&mut next, 4000, |_| 0), "{:?}\n{}", next.record(), world.log.join("\n"));
    assert_eq!(next.record().phase, Phase::Succeeded);
}
