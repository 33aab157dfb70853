//! Forced failovers of a primary that is alive, dead or unreachable.

use baton_core::{
    failover::recovery::{
        Cause, FORCED, Loss, Phase, Recovery, When,
        machine::{Effect, Event, Gate, Machine},
    },
    model::{
        action::Action,
        id::Epoch,
        policy::{DataLoss, Policy, PromotionRule},
        snapshot::Stall,
        time::Mono,
    },
};
use proptest::prelude::*;

use super::{
    drive,
    fleet::{Delivery, Server, World, addr, policy, trx},
};

/// Builds a cluster whose primary is alive.
fn live_primary_world(replicas: Vec<Server>, wait_count: u32) -> World {
    let mut world = World::new(replicas, wait_count, 10);
    world.sends = true;
    world.servers.get_mut(&addr(0)).unwrap().alive = true;
    world
}

fn force(world: &World, policy: &Policy, candidate: Option<usize>, dead: bool) -> Machine {
    let cause = Cause { analysis: FORCED.to_owned(), server: addr(0), reason: "a drill".to_owned() };
    let mut machine = Machine::new(&world.snapshot(), policy, cause, Epoch(7), "a", world.now);
    machine.record_mut().candidate = candidate.map(addr);
    if dead {
        machine.presume_dead();
    }
    machine
}

fn run(world: &mut World, policy: &Policy, candidate: Option<usize>, dead: bool) -> Recovery {
    let mut machine = force(world, policy, candidate, dead);
    assert!(world.run(&mut machine, 4000, |_| 0), "did not end: {:?}\n{}", machine.record(), world.log.join("\n"));
    machine.record().clone()
}

/// Asserts that no server was promoted, the old primary is writable, and the replicas' receivers are running.
fn assert_rolled_back(world: &World, record: &Recovery) {
    assert!(record.new_primary.is_none(), "{record:?}");
    let old = &world.servers[&addr(0)];
    assert!(!old.read_only && !old.offline, "{}", world.log.join("\n"));
    assert!(world.servers.values().all(|server| server.index == 0 || !server.alive || server.receiver));
    assert!(world.servers.values().all(|server| server.index == 0 || server.read_only));
}

#[test]
fn forced_failover_of_a_live_primary_loses_nothing() {
    let mut world = live_primary_world(vec![Server::replica(1, 8, 8), Server::replica(2, 9, 9)], 0);
    let record = run(&mut world, &policy(3), None, false);
    assert_eq!((record.phase, &record.lost), (Phase::Succeeded, &Some(Loss::None)), "{record:?}");
    let new = record.new_primary.unwrap();
    assert!(world.servers[&new].executed.contains(&trx(0, 10)));
    let old = &world.servers[&addr(0)];
    assert!(old.read_only && old.offline);
}

#[test]
fn live_semi_sync_primary_is_fenced_before_the_choice() {
    let mut world = live_primary_world(vec![Server::replica(1, 8, 10), Server::replica(2, 9, 9)], 1);
    let record = run(&mut world, &policy(3), None, false);
    assert_eq!((record.phase, record.new_primary), (Phase::Succeeded, Some(addr(1))));
    assert_eq!(record.lost, Some(Loss::None));
    assert!(world.servers[&addr(0)].read_only);
}

#[test]
fn requested_server_is_promoted_despite_rule_preferences() {
    let mut policy = policy(3);
    policy.servers.get_mut(&addr(1)).unwrap().promotion = Some(PromotionRule::Must);
    policy.servers.get_mut(&addr(2)).unwrap().promotion = Some(PromotionRule::PreferNot);
    let mut world = live_primary_world(vec![Server::replica(1, 10, 10), Server::replica(2, 6, 6)], 0);
    let record = run(&mut world, &policy, Some(2), false);
    assert_eq!((record.phase, record.new_primary), (Phase::Succeeded, Some(addr(2))));
    assert_eq!(record.lost, Some(Loss::None));
}

#[test]
fn requested_server_catches_up_when_the_primary_is_dead() {
    let mut world = World::new(vec![Server::replica(1, 10, 10), Server::replica(2, 6, 6)], 0, 10);
    let record = run(&mut world, &policy(3), Some(2), true);
    assert_eq!((record.phase, record.new_primary), (Phase::Succeeded, Some(addr(2))));
    assert!(world.servers[&addr(2)].executed.contains(&trx(0, 10)));
}

#[test]
fn failover_is_refused_if_the_requested_server_cannot_catch_up() {
    let mut ahead = Server::replica(1, 9, 10);
    (ahead.applier, ahead.applier_error) = (false, true);
    let mut world = World::new(vec![ahead, Server::replica(2, 6, 6)], 1, 10);
    let record = run(&mut world, &policy(3), Some(2), true);
    assert_eq!(record.phase, Phase::Refused);
    assert!(record.message.contains("the most advanced replica 10.0.0.2:3306 is excluded"), "{}", record.message);
    assert!([1, 2].into_iter().all(|index| world.servers[&addr(index)].receiver), "receivers are started again");
}

/// The promoted server and one of its semi-sync replicas become unreachable together, so it can still confirm commits.
#[test]
fn no_second_server_is_made_writable_while_the_first_is_unreachable() {
    for candidate in [None, Some(1)] {
        let mut world = live_primary_world([1, 2, 3, 4].map(|index| Server::replica(index, 10, 10)).to_vec(), 1);
        world.cut_once_writable = vec![1, 3];
        let mut machine = force(&world, &policy(5), candidate, false);
        let ended = world.run(&mut machine, 4000, |_| 0);
        assert!(world.servers[&addr(1)].writable() && !ended, "{:?}\n{}", machine.record(), world.log.join("\n"));
        let others = world.servers.values().filter(|server| server.writable()).count();
        assert_eq!(others, 1, "{}", world.log.join("\n"));
    }
}

/// Another server replaces the requested one only after the point of no return.
#[test]
fn failover_does_not_wait_for_a_requested_server_that_dies() {
    for case in 0..32 {
        let (dead, wait_count, dies_after) = (case & 1 == 0, case >> 1 & 1, case >> 2);
        let mut world = live_primary_world([1, 2, 3].map(|index| Server::replica(index, 10, 10)).to_vec(), wait_count);
        world.servers.get_mut(&addr(0)).unwrap().alive = !dead;
        world.servers.get_mut(&addr(1)).unwrap().dies_after = Some(dies_after);
        let mut machine = force(&world, &policy(3), Some(1), dead);
        let ended = world.run(&mut machine, 4000, |_| 0);
        let record = machine.record();
        // The failover may block, because a confirmed commit may exist only on the dead primary and the dead replica.
        let unsure = dead && wait_count == 1 && record.message.starts_with("blocked: 2 of the 3 replicas");
        assert!(ended || unsure, "{record:?}");
    }
}

/// After a takeover, the executor must not return to the requested server.
#[test]
fn next_executor_keeps_the_replacement_of_the_requested_server() {
    for effects in 30..60 {
        let mut world = live_primary_world([1, 2, 3].map(|index| Server::replica(index, 10, 10)).to_vec(), 1);
        world.servers.get_mut(&addr(1)).unwrap().dies_after = Some(3);
        let mut machine = force(&world, &policy(4), Some(1), false);
        if world.run(&mut machine, effects, |_| 0) {
            break;
        }
        let mut next = world.resume(&policy(4));
        let ended = world.run(&mut next, 4000, |_| 0);
        assert!(ended && next.record().phase == Phase::Succeeded, "{effects}: {:?}", next.record());
        assert!(next.record().new_primary.as_ref().is_some_and(|new| world.servers[new].writable()), "{effects}");
    }
}

/// The old primary has every transaction, but the failover cannot be aborted because the chosen server may have an
/// epoch row.
#[test]
fn server_that_died_after_the_epoch_write_is_awaited_if_others_are_behind() {
    for returns in [true, false] {
        let mut world = live_primary_world(vec![Server::replica(1, 10, 10), Server::replica(2, 6, 6)], 0);
        world.servers.get_mut(&addr(1)).unwrap().dies_after = Some(3);
        let mut machine = force(&world, &policy(3), Some(1), false);
        assert!(!world.run(&mut machine, 200, |_| 0), "{:?}", machine.record());
        assert!(machine.record().message.starts_with("blocked"), "{:?}", machine.record());
        let died = world.servers.get_mut(&addr(1)).unwrap();
        (died.alive, died.dies_after) = (returns, None);
        assert!(world.run(&mut machine, 6000, |_| 0), "{:?}\n{}", machine.record(), world.log.join("\n"));
        let record = machine.record();
        let made = if returns { addr(1) } else { addr(2) };
        assert_eq!((record.phase, record.new_primary.as_ref()), (Phase::Succeeded, Some(&made)), "{record:?}");
        assert_eq!(record.lost == Some(Loss::None), returns, "{record:?}");
    }
}

#[test]
fn unreachable_primary_is_not_replaced_without_semi_sync() {
    let mut world = live_primary_world(vec![Server::replica(1, 10, 10), Server::replica(2, 10, 10)], 0);
    world.servers.get_mut(&addr(0)).unwrap().cut = true;
    let record = run(&mut world, &policy(3), None, false);
    assert_rolled_back(&world, &record);
    assert!(record.message.contains("could still accept writes"), "{}", record.message);
}

#[test]
fn unreachable_primary_is_replaced_only_with_the_full_fencing_quorum() {
    let mut replicas = vec![Server::replica(1, 10, 10), Server::replica(2, 10, 10)];
    let mut world = live_primary_world(replicas.clone(), 1);
    world.servers.get_mut(&addr(0)).unwrap().cut = true;
    assert_eq!(run(&mut world, &policy(3), None, false).phase, Phase::Succeeded);
    replicas[1].alive = false;
    let mut world = live_primary_world(replicas, 1);
    world.servers.get_mut(&addr(0)).unwrap().cut = true;
    let record = run(&mut world, &policy(3), None, false);
    assert_rolled_back(&world, &record);
    assert!(record.message.contains("1 of the 2 replicas"), "{}", record.message);
}

#[test]
fn refusal_after_fencing_makes_the_old_primary_writable_again() {
    for wait_count in [0, 1] {
        let mut replicas = vec![Server::replica(1, 9, 9), Server::replica(2, 9, 9)];
        replicas[0].executed = "00000000-0000-0000-0000-000000000000:1-7:11".parse().unwrap();
        replicas[0].received = replicas[0].executed.clone();
        let mut policy = policy(3);
        policy.failover.data_loss = Some(DataLoss::Refuse);
        let mut world = live_primary_world(replicas, wait_count);
        // Without semi-sync, stop the receivers so that the replicas get no more transactions.
        for index in [1, 2] {
            world.servers.get_mut(&addr(index)).unwrap().receiver = wait_count > 0;
        }
        let record = run(&mut world, &policy, None, false);
        for server in world.servers.values_mut() {
            server.receiver = true;
        }
        assert_rolled_back(&world, &record);
        assert!(record.message.contains("suspected split brain"), "{}", record.message);
        assert_eq!(world.servers[&addr(0)].source_side, wait_count > 0);
    }
}

#[test]
fn old_primary_is_fenced_again_when_it_returns_writable() {
    let policy = policy(3);
    let fenced_after = |effects: usize| {
        let mut world = live_primary_world(vec![Server::replica(1, 10, 10), Server::replica(2, 10, 10)], 0);
        let mut machine = force(&world, &policy, None, false);
        world.run(&mut machine, effects, |_| 0);
        world.servers[&addr(0)].offline.then_some((world, machine))
    };
    let (mut world, mut machine) = (1..200).find_map(fenced_after).unwrap();
    // The old primary restarts, and its configuration does not make it read-only.
    let old = world.servers.get_mut(&addr(0)).unwrap();
    (old.offline, old.read_only) = (false, false);
    let fences = |machine: &mut Machine, at: Mono| {
        let seen = Box::new(world.servers[&addr(0)].observe(at, 0, 0, false));
        let gate = Gate { now: at, leader_until: at.plus_ms(2000) };
        let effects = machine.step(gate, Event::OldAnswers(seen));
        effects.iter().any(|effect| matches!(effect, Effect::Act(server, Action::Fence, _) if *server == addr(0)))
    };
    assert!(!fences(&mut machine, Mono(1)), "a probe from before the fence is ignored");
    assert!(fences(&mut machine, world.now.plus_ms(500)));
}

#[test]
fn job_presumes_the_old_primary_dead_until_it_responds() {
    let policy = policy(3);
    for back in [false, true] {
        let mut world = World::new(vec![Server::replica(1, 8, 8), Server::replica(2, 9, 9)], 0, 10);
        let mut leader = force(&world, &policy, None, true);
        leader.hand_off_to("job".to_owned(), When::AtOnce);
        world.drive(&mut leader, 100, |_| Delivery::Succeeds);
        assert!(leader.left(), "{}", world.log.join("\n"));
        (world.sends, world.servers.get_mut(&addr(0)).unwrap().alive) = (back, back);
        let mut job = world.resume_as_job(&policy);
        assert!(world.run(&mut job, 4000, |_| 0), "{}", world.log.join("\n"));
        assert_eq!(job.record().phase, Phase::Succeeded, "{}", job.record().message);
        let new = &world.servers[job.record().new_primary.as_ref().unwrap()];
        assert_eq!(new.executed.contains(&trx(0, 10)), back, "a live primary sends its last transactions");
        assert_eq!(world.servers[&addr(0)].offline, back);
    }
}

#[test]
fn response_from_the_old_primary_clears_the_presumption_of_death() {
    let mut world = World::new(vec![Server::replica(1, 8, 8), Server::replica(2, 9, 9)], 0, 10);
    let policy = policy(3);
    let mut machine = force(&world, &policy, None, true);
    world.run(&mut machine, 4, |_| 0);
    world.servers.get_mut(&addr(0)).unwrap().alive = true;
    let seen = Box::new(world.servers[&addr(0)].observe(world.now, 0, 0, false));
    machine.step(Gate { now: world.now, leader_until: world.now.plus_ms(2000) }, Event::OldAnswers(seen));
    assert!(!machine.record().old_primary_dead);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() })]

    /// The invariants are checked after every effect. At the end, exactly one server is writable unless the failover
    /// failed.
    #[test]
    fn forced_failovers_keep_the_invariants(
        shapes in prop::collection::vec((1u64..11, 0u64..4, prop::bool::weighted(0.8)), 1..4),
        wait_count in 0u32..3,
        hidden in prop::bool::weighted(0.2),
        candidate in prop::option::weighted(0.3, 1usize..4),
        crashes in prop::collection::vec(0usize..40, 0..4),
        order in any::<u64>(),
    ) {
        let replica = |(index, shape): (usize, &(u64, u64, bool))| {
            let mut server = Server::replica(index + 1, shape.0, (shape.0 + shape.1).min(10));
            server.acker = shape.2;
            server
        };
        let mut world = live_primary_world(shapes.iter().enumerate().map(replica).collect(), wait_count);
        world.servers.get_mut(&addr(0)).unwrap().cut = hidden;
        let policy = policy(shapes.len() + 1);
        let mut pick = drive::order(order);
        let mut machine = force(&world, &policy, candidate, false);
        for crash in crashes {
            if world.run(&mut machine, crash, &mut pick) {
                break;
            }
            machine = if world.persisted.is_some() { world.resume(&policy) } else { force(&world, &policy, candidate, false) };
        }
        let ended = world.run(&mut machine, 6000, &mut pick);
        let record = machine.record();
        // Known limit (docs/design.md): if an epoch write waits on a chosen server and a semi-sync replica has it, the
        // recovery stays blocked and reports that.
        if !ended && record.message.contains("a server that was being promoted may have accepted writes") {
            return Ok(());
        }
        prop_assert!(ended, "I6: did not end: {record:?}\n{}", world.log.join("\n"));
        // An unreachable old primary that has lost its semi-sync replicas counts as fenced.
        let cut_off = |server: &Server| server.cut && record.phase == Phase::Succeeded;
        let writable = |server: &&Server| !server.read_only && !server.offline && !cut_off(server);
        let open: Vec<_> = world.servers.values().filter(writable).collect();
        prop_assert!(open.len() == 1 || record.phase == Phase::Failed, "{record:?}\n{}", world.log.join("\n"));
        if record.phase == Phase::Succeeded {
            prop_assert_eq!(addr(open[0].index), record.new_primary.clone().unwrap());
            prop_assert!(candidate.is_none_or(|candidate| candidate == open[0].index));
        }
    }
}

/// Returns the log position of the first `action` on the old primary.
fn on_old(world: &World, action: &str) -> Option<usize> {
    let done = format!("Act({:?}, {action}", addr(0));
    world.log.iter().position(|line| line.contains(&done))
}

/// Runs the failover of a primary that serves reads but cannot commit.
fn stalled(world: &mut World, policy: &Policy) -> Recovery {
    let cause = Cause { analysis: "StalledPrimary".to_owned(), server: addr(0), reason: String::new() };
    let mut machine = Machine::new(&world.snapshot(), policy, cause, Epoch(7), "a", world.now);
    assert!(world.run(&mut machine, 4000, |_| 0), "did not end: {:?}\n{}", machine.record(), world.log.join("\n"));
    machine.record().clone()
}

/// Setting `read_only` would block behind the hung commits, so the primary is fenced without that step.
#[test]
fn stalled_primary_is_fenced_without_setting_read_only_first() {
    for wait_count in [0, 1] {
        let mut world = live_primary_world(vec![Server::replica(1, 10, 10), Server::replica(2, 10, 10)], wait_count);
        world.sends = false;
        let record = stalled(&mut world, &policy(3));
        assert_eq!((record.phase, &record.lost), (Phase::Succeeded, &Some(Loss::None)), "{record:?}");
        assert!(world.servers[&addr(0)].offline);
        let fenced = on_old(&world, "Fence").unwrap();
        assert!(Some(fenced) < world.log.iter().position(|line| line.contains("Unfence")), "{:#?}", world.log);
        assert_eq!(on_old(&world, "SetReadOnly"), None, "{:#?}", world.log);
    }
}

/// Runs a forced failover of a primary whose commits have hung for `hung_ms`.
fn forced_while_it_hangs(world: &mut World, hung_ms: u64, binlog_writes: Option<u64>) -> Recovery {
    // The first probe of the primary shows all its commits, so their age is unknown and only this allows their loss.
    let mut policy = policy(3);
    policy.failover.data_loss = (world.wait_count == 0).then_some(DataLoss::Accept);
    let mut machine = force(world, &policy, None, false);
    let mut snapshot = world.snapshot();
    let old = snapshot.servers.get_mut(&addr(0)).unwrap();
    let since = Mono(old.last.as_ref().unwrap().at.0 - hung_ms);
    old.stall = Some(Stall { since, binlog_writes });
    machine.note_stall(&snapshot);
    assert!(world.run(&mut machine, 4000, |_| 0), "did not end: {:?}\n{}", machine.record(), world.log.join("\n"));
    machine.record().clone()
}

#[test]
fn forced_failover_fences_a_primary_with_hung_commits_immediately() {
    for wait_count in [0, 1] {
        let mut world = live_primary_world(vec![Server::replica(1, 10, 10), Server::replica(2, 10, 10)], wait_count);
        world.open_book = true;
        let record = forced_while_it_hangs(&mut world, Stall::TELL_MS, Some(7));
        assert_eq!((record.phase, &record.lost), (Phase::Succeeded, &Some(Loss::None)), "{record:?}");
        assert!(world.servers[&addr(0)].offline && on_old(&world, "SetReadOnly").is_none(), "{:#?}", world.log);
        let fenced = record.timings.fenced.unwrap();
        assert!(fenced < 200, "{fenced} ms");
        assert!(record.evidence[0].saw.contains("commits hang"), "{:?}", record.evidence);
    }
}

#[test]
fn primary_with_possibly_slow_commits_is_made_read_only_first() {
    for (hung_ms, binlog_writes) in [(Stall::TELL_MS - 1, Some(7)), (Stall::TELL_MS, None)] {
        let mut world = live_primary_world(vec![Server::replica(1, 8, 8), Server::replica(2, 9, 9)], 0);
        let record = forced_while_it_hangs(&mut world, hung_ms, binlog_writes);
        assert_eq!((record.phase, &record.lost), (Phase::Succeeded, &Some(Loss::None)), "{record:?}");
        assert!(on_old(&world, "SetReadOnly").is_some() && record.evidence.is_empty(), "{:#?}", world.log);
    }
}

/// Commits from before the hang were confirmed. The replicas get the usual time limit to receive them.
#[test]
fn commits_from_before_a_hang_are_awaited_for_a_limited_time() {
    for sends in [true, false] {
        let mut world = live_primary_world(vec![Server::replica(1, 8, 8), Server::replica(2, 9, 9)], 0);
        (world.sends, world.open_book) = (sends, true);
        let record = forced_while_it_hangs(&mut world, Stall::TELL_MS, Some(7));
        assert_eq!(record.phase, Phase::Succeeded, "{record:?}");
        assert!(on_old(&world, "SetReadOnly").is_none(), "{:#?}", world.log);
        let new = &world.servers[record.new_primary.as_ref().unwrap()];
        assert_eq!(new.executed.contains(&trx(0, 10)), sends, "{:#?}", world.log);
        let fenced = record.timings.fenced.unwrap();
        assert!(if sends { fenced < 500 } else { (3000..4500).contains(&fenced) }, "{fenced} ms");
    }
}
