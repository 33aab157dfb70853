//! Takeovers after replicas were repointed to the chosen server. The next leader leaves them connected as long as that
//! server remains the choice.

use baton_core::{failover::recovery::Phase, model::policy::Policy};

use super::fleet::{Server, World, addr, policy};

/// Returns the cluster at the first step of a recovery at which `condition` holds.
pub fn first_state_where(start: &World, policy: &Policy, condition: impl Fn(&World) -> bool) -> World {
    let until = |effects: usize| {
        let mut world = start.clone();
        let mut machine = world.machine(policy);
        world.run(&mut machine, effects, |_| 0);
        condition(&world).then_some(world)
    };
    (1..200).find_map(until).unwrap()
}

/// Returns the cluster at the step at which all other replicas replicate from server 1, and its writability equals
/// `writable`.
fn moved(policy: &Policy, writable: bool) -> World {
    let replicas = (1..5).map(|index| Server::replica(index, 10, 10)).collect();
    let there = |world: &World| world.attached(1) == [2, 3, 4] && world.servers[&addr(1)].writable() == writable;
    first_state_where(&World::new(replicas, 2, 10), policy, there)
}

fn stops(world: &World, index: usize) -> usize {
    let stop = format!("Act({:?}, StopReceiver", addr(index));
    world.log.iter().filter(|line| line.contains(&stop)).count()
}

#[test]
fn replicas_of_the_chosen_server_are_not_stopped_after_a_takeover() {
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

/// The replicas of the failed server have every commit that it could have confirmed.
#[test]
fn replicas_of_a_failed_chosen_server_are_stopped_before_a_new_choice() {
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
        assert!(world.servers[&addr(2)].executed.contains(&world.confirmed));
        assert_eq!(world.attached(2), [3, 4]);
    }
}

/// Replica 3 was stopped when the record was written. A user has since repointed it to the old primary.
#[test]
fn replica_repointed_to_the_old_primary_is_stopped_after_a_takeover() {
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
