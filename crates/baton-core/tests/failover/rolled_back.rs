//! Rollback of a switchover. It must restore the previous state, whichever executor finishes it and whatever was in
//! flight.

use std::collections::VecDeque;

use baton_core::{
    failover::recovery::machine::{Effect, Event, Gate},
    model::{time::Mono, version::Version},
};

use super::{
    fleet::{Delivery, Server, World, addr, policy, trx},
    switchover::{assert_rolled_back, machine, run, world},
};

fn three(wait_count: u32) -> World {
    world([1, 2, 3].map(|index| Server::replica(index, 10, 10)).to_vec(), wait_count)
}

/// If all replicas disconnected, the old primary could take a second to process their ACKs after they return.
#[test]
fn replicas_are_not_stopped_or_repointed_for_a_dead_target() {
    let mut world = three(1);
    world.servers.get_mut(&addr(1)).unwrap().dies_after = Some(1);
    let record = run(&mut world);
    assert_rolled_back(&world, &record);
    let leaves = |step: &str| ["StopReceiver", "Join"].contains(&step);
    assert!(!record.steps.iter().any(|step| leaves(&step.step)), "{record:?}");
}

/// The target dies while replicas are being repointed to it. In the MariaDB case, the old primary's identity is unknown
/// and clients have written since its last probe.
#[test]
fn replicas_being_repointed_to_the_target_are_repointed_back() {
    for version in [Version::mysql(8, 0, 40), Version::mariadb(10, 11, 6)] {
        let mut world = three(1);
        world.servers.values_mut().for_each(|server| server.version = version);
        world.servers.get_mut(&addr(1)).unwrap().dies_after = Some(3);
        let mut machine = machine(&world, 1);
        if version == Version::mariadb(10, 11, 6) {
            let record = machine.record_mut();
            (record.old_primary_uuid, record.old_primary_set) = (None, Some(trx(0, 8)));
        }
        // Complete the effects in reverse order.
        let ended = world.run(&mut machine, 4000, |due| due - 1);
        assert!(ended, "did not end: {:?}\n{}", machine.record(), world.log.join("\n"));
        assert!(world.log.iter().any(|line| line.contains("Repoint")), "{:#?}", world.log);
        assert_rolled_back(&world, machine.record());
    }
}

/// The choice cannot be persisted, so the chosen server gets semi-sync enabled but no epoch row.
#[test]
fn rollback_disables_the_semi_sync_source_side_on_the_target() {
    let mut world = three(1);
    let mut machine = machine(&world, 1);
    world.drive(
        &mut machine,
        400,
        |effect| if *effect == Effect::Save { Delivery::RequestLost } else { Delivery::Succeeds },
    );
    let waits = format!("Act({:?}, SemiSyncSource {{ on: true", addr(1));
    assert!(world.log.iter().any(|line| line.contains(&waits)), "{:#?}", world.log);
    assert!(!world.servers[&addr(1)].source_side, "semi-sync blocks the applier: {}", world.log.join("\n"));
    assert_rolled_back(&world, machine.record());
}

/// The old primary was made writable again after replica 2 had been repointed, and the abort could not be persisted.
#[test]
fn next_executor_does_not_restart_an_aborted_switchover() {
    let mut world = three(1);
    let mut machine = machine(&world, 1);
    world.drive(&mut machine, 7, |_| Delivery::Succeeds);
    assert_eq!((world.servers[&addr(2)].source, &world.routed), (Some(1), &None), "{}", world.log.join("\n"));
    world.servers.get_mut(&addr(0)).unwrap().read_only = false;
    let (mut next, before) = (world.resume_late(&policy(4)), world.log.len());
    assert!(world.run(&mut next, 4000, |_| 0), "did not end: {:?}\n{}", next.record(), world.log.join("\n"));
    assert_rolled_back(&world, next.record());
    assert!(!world.log[before..].iter().any(|line| line.contains("BlockWrites")), "{:#?}", world.log);
    assert_eq!(next.record().message, "the operator's leader changed before the new primary became writable");
    assert_eq!(world.routed, Some(addr(0)), "{}", world.log.join("\n"));
}

/// Server 3 never responds, and the first attempt to route clients back fails.
#[test]
fn clients_are_routed_back_even_if_a_replica_hangs() {
    let mut world = three(0);
    world.servers.get_mut(&addr(1)).unwrap().dies_after = Some(2);
    let mut machine = machine(&world, 1);
    let gate = |now: Mono| Gate { now, leader_until: now.plus_ms(2000) };
    let (mut effects, mut failed) = (VecDeque::from(machine.step(gate(world.now), Event::Start)), false);
    for _ in 0..600 {
        let event = match effects.pop_front() {
            Some(Effect::Act(server, ..)) if server == addr(3) => None,
            Some(effect) => {
                let fails = !failed && matches!(effect, Effect::Route(Some(_)));
                failed |= fails;
                let delivery = if fails { Delivery::RequestLost } else { Delivery::Succeeds };
                world.perform(effect, &machine, delivery, gate(world.now).leader_until)
            }
            None => Some(Event::Tick),
        };
        world.now = world.now.plus_ms(5);
        effects.extend(event.into_iter().flat_map(|event| machine.step(gate(world.now), event)));
    }
    let (record, log) = (machine.record(), world.log.join("\n"));
    assert!(failed && !machine.finished() && world.servers[&addr(0)].writable(), "{record:?}\n{log}");
    assert_eq!(world.routed, Some(addr(0)), "{log}");
    assert!(!record.message.contains("routing"), "{}", record.message);
}
