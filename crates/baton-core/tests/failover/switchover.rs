//! Switchover tests. Either the target is promoted, or the old primary continues as before.

use std::collections::VecDeque;

use baton_core::{
    failover::recovery::{
        Cause, Loss, Outcome, Phase, Recovery, SWITCHOVER, Switchover,
        machine::{Effect, Event, Gate, Machine},
    },
    model::{action::Action, id::Epoch, policy::Policy, time::Mono},
};
use proptest::prelude::*;

use super::fleet::{Delivery, Server, World, addr, policy, trx};

const MAX_BLOCK_MS: u64 = 1000;

pub fn world(replicas: Vec<Server>, wait_count: u32) -> World {
    let mut world = World::new(replicas, wait_count, 10);
    (world.sends, world.open_book) = (true, true);
    let primary = world.servers.get_mut(&addr(0)).unwrap();
    primary.alive = true;
    // The primary is healthy, so no commit waits for an ACK.
    let waiting = std::mem::take(&mut primary.stuck);
    assert!(waiting.is_empty(), "{waiting}");
    world
}

pub fn machine(world: &World, to: usize) -> Machine {
    machine_with_policy(world, to, &policy(3))
}

pub fn machine_with_policy(world: &World, to: usize, policy: &Policy) -> Machine {
    let cause = Cause { analysis: SWITCHOVER.to_owned(), server: addr(0), reason: "a drill".to_owned() };
    let executor = format!("a{}", world.log.len());
    let mut machine = Machine::new(&world.snapshot(), policy, cause, Epoch(7), &executor, world.now);
    let switchover = Switchover {
        name: "drill".to_owned(),
        uid: "1".to_owned(),
        max_block_ms: MAX_BLOCK_MS,
        requested_by: String::new(),
    };
    (machine.record_mut().candidate, machine.record_mut().switchover) = (Some(addr(to)), Some(switchover));
    machine
}

pub fn run(world: &mut World) -> Recovery {
    let mut machine = machine(world, 1);
    assert!(world.run(&mut machine, 4000, |_| 0), "did not end: {:?}\n{}", machine.record(), world.log.join("\n"));
    machine.record().clone()
}

fn position(world: &World, what: &str) -> usize {
    world.log.iter().position(|line| line.contains(what)).unwrap_or_else(|| panic!("no {what}: {:#?}", world.log))
}

/// Asserts that the switchover was rolled back: only the old primary is writable, and all live replicas replicate from
/// it.
pub fn assert_rolled_back(world: &World, record: &Recovery) {
    let log = world.log.join("\n");
    assert!(
        matches!(record.phase, Phase::Failed | Phase::Refused) && record.new_primary.is_none(),
        "{record:?}\n{log}"
    );
    assert!(world.servers[&addr(0)].writable(), "{log}");
    for server in world.servers.values().filter(|server| server.index != 0 && server.alive) {
        assert!(server.receiver && server.source == Some(0) && !server.writable(), "{server:?}\n{log}");
    }
}

#[test]
fn switchover_promotes_the_requested_server_without_loss() {
    for wait_count in [0, 1] {
        let mut world = world(vec![Server::replica(1, 10, 10), Server::replica(2, 10, 10)], wait_count);
        let record = run(&mut world);
        assert_eq!((record.phase, &record.new_primary), (Phase::Succeeded, &Some(addr(1))), "{record:?}");
        assert_eq!(record.lost, Some(Loss::None));
        assert!(world.servers[&addr(1)].executed.contains(&trx(0, 10)));
        assert!(world.servers[&addr(0)].read_only && world.routed == Some(addr(1)));
        // Clients stay routed to the old primary while blocking writes may still fail. They are removed from it before
        // the target becomes writable.
        assert!(position(&world, "BlockWrites") < position(&world, "Route(None)"));
        assert!(position(&world, "Route(None)") < position(&world, "Unfence"));
    }
}

#[test]
fn primary_that_cannot_block_writes_is_left_unchanged() {
    let mut world = world(vec![Server::replica(1, 10, 10), Server::replica(2, 10, 10)], 0);
    world.servers.get_mut(&addr(0)).unwrap().stuck = trx(0, 11);
    let record = run(&mut world);
    assert_rolled_back(&world, &record);
    assert!(record.message.contains("blocked by a waiting commit"), "{}", record.message);
    assert!(
        world.routed == Some(addr(0)) && !record.steps.iter().any(|step| step.step == "StopReceiver"),
        "{record:?}"
    );
}

#[test]
fn switchover_is_rolled_back_when_the_write_block_times_out() {
    let mut world = world(vec![Server::replica(1, 8, 8), Server::replica(2, 10, 10)], 0);
    // The transactions that the target lacks were written after the old primary's last probe.
    (world.sends, world.open_book) = (false, false);
    let record = run(&mut world);
    assert_rolled_back(&world, &record);
    assert!(record.message.contains("writes were blocked for the maximum of 1000 ms"), "{}", record.message);
    let opened = record.steps.iter().find(|step| step.step == "Unfence" && step.outcome == Outcome::Done).unwrap();
    assert!(opened.started_ms + opened.took_ms < MAX_BLOCK_MS + 1000, "{opened:?}");
}

#[test]
fn writes_are_not_blocked_for_a_target_that_does_not_catch_up() {
    let mut world = world(vec![Server::replica(1, 8, 8), Server::replica(2, 10, 10)], 0);
    world.sends = false;
    let record = run(&mut world);
    assert_rolled_back(&world, &record);
    assert!(record.message.contains("did not catch up"), "{}", record.message);
    assert!(!record.steps.iter().any(|step| step.step == "BlockWrites"), "{record:?}");
}

#[test]
fn switchover_is_rolled_back_if_the_target_dies_before_the_epoch_write() {
    for dies_after in 0..4 {
        let mut world = world(vec![Server::replica(1, 10, 10), Server::replica(2, 10, 10)], 1);
        world.servers.get_mut(&addr(1)).unwrap().dies_after = Some(dies_after);
        let record = run(&mut world);
        assert_rolled_back(&world, &record);
        let at = |what: &str| record.steps.iter().find(|step| step.step == what).map(|step| step.started_ms);
        let blocked_ms = at("BlockWrites").map_or(0, |blocked| at("Unfence").unwrap() - blocked);
        assert!(blocked_ms < MAX_BLOCK_MS / 2, "clients waited {blocked_ms} ms for a dead candidate: {record:?}");
    }
}

/// A switchover cannot be aborted once the target may have an epoch row. The next executor must finish it without
/// knowing why the old primary refused to block writes, or that the target has died.
#[test]
fn next_executor_completes_a_switchover_after_the_epoch_write() {
    for (dead, wait_count) in [(false, 1), (true, 1), (false, 0)] {
        let start = world([1, 2, 3].map(|index| Server::replica(index, 10, 10)).to_vec(), wait_count);
        let begun = |effects: usize| {
            let mut world = start.clone();
            world.run(&mut machine(&start, 1), effects, |_| 0);
            let begun = world.log.iter().any(|line| line.contains("WriteEpoch"));
            // Without semi-sync, also wait until the record states that the old primary is fenced.
            (begun && (wait_count > 0 || world.persisted.as_ref().unwrap().stored().closed)).then_some(world)
        };
        let mut world = (1..200).find_map(begun).unwrap();
        match (dead, wait_count) {
            (true, _) => world.servers.get_mut(&addr(1)).unwrap().alive = false,
            (false, 1) => world.servers.get_mut(&addr(0)).unwrap().stuck = trx(0, 11),
            // The old primary is unreachable, so the next executor cannot see for itself that it is read-only.
            _ => world.servers.get_mut(&addr(0)).unwrap().cut = true,
        }
        let mut next = world.resume(&policy(4));
        assert!(world.run(&mut next, 4000, |_| 0), "{:?}\n{}", next.record(), world.log.join("\n"));
        let new = next.record().new_primary.clone().unwrap();
        assert!((new == addr(1)) != dead && world.servers[&new].writable(), "{:?}", next.record());
    }
}

/// The API server becomes unreachable after writes are blocked, so leadership ends before `maxWriteBlock`. The cases
/// are a target that is behind and one that is up to date.
#[test]
fn leader_that_cannot_renew_its_lease_rolls_back_in_time() {
    let mut behind = world(vec![Server::replica(1, 8, 8), Server::replica(2, 10, 10)], 0);
    (behind.sends, behind.open_book) = (false, false);
    assert_old_becomes_writable(behind);
    assert_old_becomes_writable(world([1, 2].map(|index| Server::replica(index, 10, 10)).to_vec(), 1));
}

/// Runs a switchover in which all API writes fail once writes are blocked, and asserts that the old primary ends up
/// writable.
fn assert_old_becomes_writable(mut world: World) {
    let mut machine = machine(&world, 1);
    let mut effects = VecDeque::from(machine.step(Gate { now: world.now, leader_until: Mono(u64::MAX) }, Event::Start));
    let mut until = Mono(u64::MAX);
    while !machine.finished() && world.now < until {
        if until == Mono(u64::MAX) && world.log.iter().any(|line| line.contains("BlockWrites")) {
            until = world.now.plus_ms(1500);
        }
        let event = match effects.pop_front() {
            Some(effect) => {
                let lost = until < Mono(u64::MAX) && matches!(effect, Effect::Save | Effect::Route(_));
                world.perform(effect, &machine, if lost { Delivery::RequestLost } else { Delivery::Succeeds }, until)
            }
            None => Some(Event::Tick),
        };
        world.now = world.now.plus_ms(5);
        let gate = Gate { now: world.now, leader_until: until };
        effects.extend(event.into_iter().flat_map(|event| machine.step(gate, event)));
    }
    assert!(world.servers[&addr(0)].writable(), "{:?}\n{}", machine.record(), world.log.join("\n"));
}

/// Connecting the replicas is the slowest part of the write outage.
#[test]
fn semi_sync_replicas_are_repointed_to_the_target_before_the_choice() {
    let replicas = || [1, 2, 3].map(|index| Server::replica(index, 10, 10)).to_vec();
    let mut undisturbed = world(replicas(), 1);
    let record = run(&mut undisturbed);
    assert_eq!((record.phase, &record.lost), (Phase::Succeeded, &Some(Loss::None)), "{record:?}");
    assert!(position(&undisturbed, "BlockWrites") < position(&undisturbed, "Join"), "{:#?}", undisturbed.log);
    let count = |what: &str| record.steps.iter().filter(|step| step.step == what).count();
    assert_eq!((count("StopReceiver"), count("Join"), count("Repoint")), (1, 2, 0), "each once: {record:?}");
    for dies_after in 0..4 {
        let mut world = world(replicas(), 1);
        world.servers.get_mut(&addr(1)).unwrap().dies_after = Some(dies_after);
        let record = run(&mut world);
        assert_rolled_back(&world, &record);
    }
}

/// Replica 2 was repointed before the choice, and the record does not show it.
#[test]
fn next_executor_restores_replicas_repointed_before_the_choice() {
    let mut world = world([1, 2, 3].map(|index| Server::replica(index, 10, 10)).to_vec(), 1);
    let mut machine = machine(&world, 1);
    world.drive(&mut machine, 7, |_| Delivery::Succeeds);
    assert_eq!(world.servers[&addr(2)].source, Some(1), "{}", world.log.join("\n"));
    assert_eq!(world.persisted.as_ref().and_then(|record| record.new_primary.clone()), None);
    world.servers.get_mut(&addr(1)).unwrap().alive = false;
    let mut next = world.resume(&policy(3));
    assert!(world.run(&mut next, 4000, |_| 0), "did not end: {:?}\n{}", next.record(), world.log.join("\n"));
    assert_rolled_back(&world, next.record());
}

#[test]
fn another_replica_is_promoted_if_the_target_dies_after_the_epoch_write() {
    let replicas = [1, 2, 3].map(|index| Server::replica(index, 10, 10));
    let mut world = world(replicas.into(), 1);
    world.servers.get_mut(&addr(1)).unwrap().dies_after = Some(4);
    let record = run(&mut world);
    assert_eq!(record.phase, Phase::Succeeded, "{record:?}\n{}", world.log.join("\n"));
    assert!(record.new_primary.is_some_and(|new| new != addr(1) && new != addr(0)));
}

#[test]
fn switchover_of_a_dying_primary_succeeds_only_if_writes_were_blocked() {
    for dies_after in 0..3 {
        let mut world = world(vec![Server::replica(1, 10, 10), Server::replica(2, 10, 10)], 0);
        world.servers.get_mut(&addr(0)).unwrap().dies_after = Some(dies_after);
        let record = run(&mut world);
        let promoted = record.phase == Phase::Succeeded;
        assert!(promoted || record.phase == Phase::Failed, "{record:?}");
        assert!(world.now.0 < 12_000, "the switchover waited for a dead primary: {record:?}");
        assert_eq!(promoted, dies_after > 0, "no transaction is missing once writes are blocked: {record:?}");
    }
}

/// Before the choice, the record does not show that writes on the old primary are blocked.
#[test]
fn next_executor_undoes_an_unrecorded_write_block() {
    let mut world = world(vec![Server::replica(1, 10, 10), Server::replica(2, 10, 10)], 0);
    let mut machine = machine(&world, 1);
    let mut blocked = false;
    world.drive(&mut machine, 200, |effect| {
        let lost = blocked;
        blocked |= matches!(effect, Effect::Act(_, Action::BlockWrites, _));
        if lost { Delivery::RequestLost } else { Delivery::Succeeds }
    });
    assert!(!world.servers[&addr(0)].writable(), "{}", world.log.join("\n"));
    world.servers.get_mut(&addr(1)).unwrap().alive = false;
    let mut next = world.resume(&policy(3));
    assert!(world.run(&mut next, 4000, |_| 0), "did not end: {:?}\n{}", next.record(), world.log.join("\n"));
    let open = |world: &World| world.servers.values().filter(|server| server.alive && server.writable()).count();
    assert_eq!(open(&world), 1, "{:?}\n{}", next.record(), world.log.join("\n"));
}

/// Returns a cluster after an unrecorded rollback. Server 1 was chosen and died while applying its relay log, all
/// record writes after the choice failed, and the old primary is writable again.
fn after_unrecorded_rollback() -> World {
    let mut world = world(vec![Server::replica(1, 8, 10), Server::replica(2, 10, 10)], 0);
    (world.open_book, world.hangs) = (false, Some(1));
    world.servers.get_mut(&addr(1)).unwrap().dies_after = Some(3);
    let mut machine = machine(&world, 1);
    let mut chosen = false;
    world.drive(&mut machine, 200, |effect| {
        let lost = chosen && matches!(effect, Effect::Save);
        chosen |= matches!(effect, Effect::Save);
        if lost { Delivery::RequestLost } else { Delivery::Succeeds }
    });
    let stored = world.persisted.as_ref().unwrap().stored();
    assert_eq!((stored.closed, stored.choice), (false, Some(addr(1))));
    assert!(world.servers[&addr(0)].writable(), "{}", world.log.join("\n"));
    let chosen = world.servers.get_mut(&addr(1)).unwrap();
    (chosen.alive, chosen.dies_after) = (true, None);
    world.hangs = None;
    world
}

#[test]
fn next_executor_does_not_replace_an_unreachable_rolled_back_primary() {
    let mut world = after_unrecorded_rollback();
    world.servers.get_mut(&addr(0)).unwrap().cut = true;
    let mut next = world.resume(&policy(3));
    world.run(&mut next, 4000, |_| 0);
    assert_eq!(world.servers.values().filter(|server| server.writable()).count(), 1, "{}", world.log.join("\n"));
}

/// Clients have written to the old primary since the rollback, so the pre-checks may no longer hold.
#[test]
fn next_executor_does_not_block_writes_on_a_rolled_back_primary() {
    let mut world = after_unrecorded_rollback();
    world.servers.get_mut(&addr(0)).unwrap().executed = trx(0, 20);
    world.sends = false;
    let (mut next, before) = (world.resume(&policy(3)), world.log.len());
    assert!(world.run(&mut next, 4000, |_| 0), "did not end: {:?}\n{}", next.record(), world.log.join("\n"));
    assert_rolled_back(&world, next.record());
    assert!(!world.log[before..].iter().any(|line| line.contains("BlockWrites")), "{:#?}", world.log);
}

proptest! {
    /// Whichever effects and responses are lost, the switchover finishes. At most one server is then writable, and it
    /// has every confirmed commit.
    #[test]
    fn lost_effects_and_responses_lose_no_confirmed_commit(
        deliveries in prop::collection::vec(0..12u8, 60), wait_count in 0..2u32, target in 1..3usize, last in 2..4usize,
    ) {
        let mut world = world((1..=last).map(|index| Server::replica(index, 10, 10)).collect(), wait_count);
        // An action may have been applied although its response was lost.
        world.strict_repoint = false;
        let mut machine = machine(&world, target);
        let mut deliveries = deliveries.into_iter();
        world.drive(&mut machine, 6000, |_| match deliveries.next() {
            Some(0) => Delivery::ResponseLost,
            Some(1) => Delivery::RequestLost,
            _ => Delivery::Succeeds,
        });
        prop_assert!(machine.finished(), "{:?}\n{}", machine.record(), world.log.join("\n"));
        let open: Vec<_> = world.servers.values().filter(|server| server.writable()).collect();
        prop_assert!(open.len() <= 1, "{}", world.log.join("\n"));
        for server in open {
            prop_assert!(server.executed.contains(&world.confirmed), "{}", world.log.join("\n"));
        }
    }
}

/// Whether a failover may lose commits is for the failover to decide.
#[test]
fn switchover_of_a_primary_that_dies_first_goes_on_only_with_lossless_semi_sync() {
    for (wait_count, phase) in [(0, Phase::Failed), (1, Phase::Succeeded)] {
        let mut world = world(vec![Server::replica(1, 10, 10), Server::replica(2, 10, 10)], wait_count);
        let mut machine = machine(&world, 1);
        world.servers.get_mut(&addr(0)).unwrap().alive = false;
        machine.note_primary_dead();
        assert!(world.run(&mut machine, 4000, |_| 0), "{:?}\n{}", machine.record(), world.log.join("\n"));
        assert_eq!(machine.record().phase, phase, "{:?}", machine.record());
        assert_eq!(world.servers[&addr(1)].writable(), phase == Phase::Succeeded);
    }
}
