//! What is left of a switchover that was rolled back: nothing, whoever ends it and whatever was under way.

use std::collections::VecDeque;

use baton_core::{
    recovery::machine::{Effect, Event, Gate},
    time::Mono,
    version::Version,
};

use super::{
    fleet::{Fate, Server, World, addr, policy, trx},
    switchover::{as_before, machine, run, world},
};

fn three(wait_count: u32) -> World {
    world([1, 2, 3].map(|index| Server::replica(index, 10, 10)).to_vec(), wait_count)
}

/// Once all have left it may take a second until the old primary hears those that come back.
#[test]
fn nobody_leaves_a_primary_for_one_that_is_gone() {
    let mut world = three(1);
    world.servers.get_mut(&addr(1)).unwrap().dies_after = Some(1);
    let record = run(&mut world);
    as_before(&world, &record);
    let leaves = |step: &str| ["StopReceiver", "Join"].contains(&step);
    assert!(!record.steps.iter().any(|step| leaves(&step.step)), "{record:?}");
}

/// They are being moved when the new primary dies. On MariaDB nothing tells who wrote what, and clients have written since the
/// last look.
#[test]
fn whoever_is_on_its_way_to_the_new_primary_comes_back() {
    for version in [Version::mysql(8, 0, 40), Version::mariadb(10, 11, 6)] {
        let mut world = three(1);
        world.servers.values_mut().for_each(|server| server.version = version);
        world.servers.get_mut(&addr(1)).unwrap().dies_after = Some(3);
        let mut machine = machine(&world, 1);
        if version == Version::mariadb(10, 11, 6) {
            let record = machine.record_mut();
            (record.old_primary_uuid, record.old_primary_set) = (None, Some(trx(0, 8)));
        }
        // What is asked for first ends last.
        let ended = world.run(&mut machine, 4000, |due| due - 1);
        assert!(ended, "did not end: {:?}\n{}", machine.record(), world.log.join("\n"));
        assert!(world.log.iter().any(|line| line.contains("Repoint")), "{:#?}", world.log);
        as_before(&world, machine.record());
    }
}

/// That it was chosen cannot be written down, and until then it writes no epoch.
#[test]
fn a_server_that_did_not_become_the_primary_waits_for_nobody() {
    let mut world = three(1);
    let mut machine = machine(&world, 1);
    world.drive(&mut machine, 400, |effect| if *effect == Effect::Save { Fate::NotDone } else { Fate::Fine });
    let waits = format!("Act({:?}, SemiSyncSource {{ on: true", addr(1));
    assert!(world.log.iter().any(|line| line.contains(&waits)), "{:#?}", world.log);
    assert!(!world.servers[&addr(1)].source_side, "its applier waits: {}", world.log.join("\n"));
    as_before(&world, machine.record());
}

/// The old primary was given back when 2 had gone ahead, and nobody could write that down.
#[test]
fn what_was_given_up_is_not_begun_again_by_whoever_takes_over() {
    let mut world = three(1);
    let mut machine = machine(&world, 1);
    world.drive(&mut machine, 7, |_| Fate::Fine);
    assert_eq!((world.servers[&addr(2)].source, &world.routed), (Some(1), &None), "{}", world.log.join("\n"));
    world.servers.get_mut(&addr(0)).unwrap().read_only = false;
    let (mut next, before) = (world.resume_late(&policy(4)), world.log.len());
    assert!(world.run(&mut next, 4000, |_| 0), "did not end: {:?}\n{}", next.record(), world.log.join("\n"));
    as_before(&world, next.record());
    assert!(!world.log[before..].iter().any(|line| line.contains("BlockWrites")), "{:#?}", world.log);
    assert_eq!(next.record().message, "leadership changed before the new primary accepted writes");
    assert_eq!(world.routed, Some(addr(0)), "{}", world.log.join("\n"));
}

/// Server 3 never answers, and the first attempt to route clients fails.
#[test]
fn clients_are_led_back_though_a_replica_hangs() {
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
                let fate = if fails { Fate::NotDone } else { Fate::Fine };
                world.perform(effect, &machine, fate, gate(world.now).leader_until)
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
