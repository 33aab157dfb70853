//! A leader dies once replicas follow the server that it had chosen: the next one leaves them there, as long as that one is the choice.

use baton_core::{policy::Policy, recovery::Phase};

use super::fleet::{Server, World, addr, policy};

/// The moment of a recovery in which something is `so`.
pub fn once(start: &World, policy: &Policy, so: impl Fn(&World) -> bool) -> World {
    let until = |effects: usize| {
        let mut world = start.clone();
        let mut machine = world.machine(policy);
        world.run(&mut machine, effects, |_| 0);
        so(&world).then_some(world)
    };
    (1..200).find_map(until).unwrap()
}

/// The moment in which the others follow 1, or in which clients can write there, too.
fn moved(policy: &Policy, writable: bool) -> World {
    let replicas = (1..5).map(|index| Server::replica(index, 10, 10)).collect();
    let there = |world: &World| world.attached(1) == [2, 3, 4] && world.servers[&addr(1)].writable() == writable;
    once(&World::new(replicas, 2, 10), policy, there)
}

fn stops(world: &World, index: usize) -> usize {
    let stop = format!("Act({:?}, StopReceiver", addr(index));
    world.log.iter().filter(|line| line.contains(&stop)).count()
}

#[test]
fn who_follows_the_chosen_server_is_not_stopped_again() {
    for writable in [false, true] {
        let policy = policy(5);
        let mut world = moved(&policy, writable);
        let all = |world: &World| (2..5).map(|index| stops(world, index)).sum::<usize>();
        let before = all(&world);
        let mut next = world.resume(&policy);
        assert!(world.run(&mut next, 2000, |_| 0), "{:?}\n{}", next.record(), world.log.join("\n"));
        assert_eq!((next.record().phase, &next.record().new_primary), (Phase::Succeeded, &Some(addr(1))));
        assert_eq!(all(&world), before, "{writable}: {}", world.log.join("\n"));
        assert_eq!(world.attached(1), [2, 3, 4]);
    }
}

/// What follows it has everything that it could acknowledge.
#[test]
fn who_follows_a_chosen_server_that_dies_is_stopped_before_another_is_chosen() {
    for cut in [false, true] {
        let policy = policy(5);
        let mut world = moved(&policy, false);
        let chosen = world.servers.get_mut(&addr(1)).unwrap();
        (chosen.cut, chosen.alive) = (cut, cut);
        let before = stops(&world, 2);
        let mut next = world.resume(&policy);
        assert!(world.run(&mut next, 2000, |_| 0), "{:?}\n{}", next.record(), world.log.join("\n"));
        assert_eq!((next.record().phase, &next.record().new_primary), (Phase::Succeeded, &Some(addr(2))));
        assert!(stops(&world, 2) > before, "{}", world.log.join("\n"));
        assert!(world.servers[&addr(2)].executed.contains(&world.acknowledged));
        assert_eq!(world.attached(2), [3, 4]);
    }
}

/// It was stopped when the record was written, and somebody has had it replicate from the old primary since.
#[test]
fn who_follows_somebody_else_is_stopped() {
    let policy = policy(5);
    let mut world = moved(&policy, false);
    let mut next = world.resume(&policy);
    let strayed = world.servers.get_mut(&addr(3)).unwrap();
    strayed.source = Some(0);
    let before = stops(&world, 3);
    assert!(world.run(&mut next, 2000, |_| 0), "{:?}\n{}", next.record(), world.log.join("\n"));
    assert!(stops(&world, 3) > before, "{}", world.log.join("\n"));
    assert_eq!(world.attached(1), [2, 3, 4]);
}
