//! Switchovers whose leader fails after each effect in turn. At that point the target stays healthy, stops making
//! progress, or fails too.

use baton_core::failover::recovery::Phase;

use super::{
    fleet::{Server, World, addr, policy, trx},
    switchover::{machine, world},
};

/// Number of driver steps within which a recovery must finish, including all its waits.
const STEPS: usize = 8000;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Target {
    Well,
    Stalls,
    Dies,
}

/// Fails the first leader after `effects` steps, and returns the cluster after the next leader has finished. Returns
/// `None` if the first leader had already finished.
fn interrupted(start: &World, effects: usize, target: Target) -> Option<World> {
    let mut world = start.clone();
    if world.run(&mut machine(start, 1), effects, |_| 0) || world.persisted.as_ref()?.phase.finished() {
        return None;
    }
    world.hangs = (target == Target::Stalls).then_some(1);
    world.servers.get_mut(&addr(1)).unwrap().alive = target != Target::Dies;
    let mut next = world.resume(&policy(4));
    if !world.run(&mut next, STEPS, |_| 0) {
        // The recovery may wait for the target, because only the target may know what was written to it.
        assert!(target != Target::Well && !next.record().message.is_empty(), "the recovery waits without a message");
        (world.hangs, world.servers.get_mut(&addr(1)).unwrap().alive) = (None, true);
        assert!(world.run(&mut next, STEPS, |_| 0), "{:?}\n{}", next.record(), world.log.join("\n"));
    }
    Some(world)
}

#[test]
fn interrupted_switchover_ends_with_one_complete_writable_server() {
    for wait_count in [0, 1] {
        // The target still has transactions to apply.
        let replicas = vec![Server::replica(1, 8, 10), Server::replica(2, 10, 10), Server::replica(3, 10, 10)];
        let start = world(replicas, wait_count);
        for target in [Target::Well, Target::Stalls, Target::Dies] {
            let ends: Vec<_> = (1..STEPS).map_while(|effects| interrupted(&start, effects, target)).collect();
            assert!(ends.len() > 10, "{} effects", ends.len());
            for (effects, world) in ends.iter().enumerate() {
                let record = world.persisted.as_ref().unwrap();
                let message = format!("{target:?} after {effects}: {record:?}\n{}", world.log.join("\n"));
                let primary = record.new_primary.clone().filter(|_| record.phase == Phase::Succeeded);
                let primary = &world.servers[&primary.unwrap_or_else(|| addr(0))];
                let open = world.servers.values().filter(|server| server.writable()).map(|server| server.index);
                // A target that died after becoming the primary is left to the next failover.
                let wanted: Vec<_> = primary.alive.then_some(primary.index).into_iter().collect();
                assert_eq!(open.collect::<Vec<_>>(), wanted, "{message}");
                assert!(record.phase.finished() && primary.executed.contains(&trx(0, 10)), "{message}");
            }
        }
    }
}
