//! Recoveries with a replica that a user has stopped and put under maintenance.

use baton_core::{failover::recovery::Phase, model::policy::Policy};

use super::{
    fleet::{Server, World, addr, policy},
    switchover::{machine_with_policy, world},
};

/// Builds `replicas` replicas, of which the last is stopped and under maintenance.
fn with_maintenance(replicas: usize) -> (Vec<Server>, Policy) {
    let mut servers: Vec<_> = (1..=replicas).map(|index| Server::replica(index, 10, 10)).collect();
    servers[replicas - 1].receiver = false;
    let mut policy = policy(replicas + 1);
    policy.maintenance.insert(addr(replicas));
    (servers, policy)
}

#[test]
fn maintenance_replica_stays_stopped_after_any_switchover_outcome() {
    for (dies_after, phase, pending) in [(None, Phase::Succeeded, vec![addr(3)]), (Some(2), Phase::Failed, vec![])] {
        let (servers, policy) = with_maintenance(3);
        let mut world = world(servers, 0);
        world.servers.get_mut(&addr(1)).unwrap().dies_after = dies_after;
        let mut machine = machine_with_policy(&world, 1, &policy);
        let ended = world.run(&mut machine, 4000, |_| 0);
        let (record, log) = (machine.record(), world.log.join("\n"));
        assert!(ended && record.phase == phase, "{record:?}\n{log}");
        let rests = &world.servers[&addr(3)];
        assert!(!rests.receiver && rests.source == Some(0), "{rests:?}\n{log}");
        assert_eq!(record.pending_replicas, pending, "the replica is repointed after its maintenance");
    }
}

#[test]
fn maintenance_replica_is_started_if_the_new_primary_needs_its_acks() {
    for (replicas, started) in [(2, true), (3, false)] {
        let (servers, policy) = with_maintenance(replicas);
        let mut world = World::new(servers, 1, 10);
        let mut machine = world.machine(&policy);
        let ended = world.run(&mut machine, 4000, |_| 0);
        let (record, log) = (machine.record(), world.log.join("\n"));
        assert!(ended && record.phase == Phase::Succeeded, "{record:?}\n{log}");
        assert_eq!(world.servers[&addr(replicas)].receiver, started, "{log}");
    }
}

/// The replica has no GTIDs because a user is resetting or restoring it.
#[test]
fn maintenance_replica_without_gtids_is_not_started() {
    let (mut servers, policy) = with_maintenance(2);
    servers[1] = Server { receiver: false, ..Server::replica(2, 0, 0) };
    let mut world = world(servers, 1);
    let mut machine = machine_with_policy(&world, 1, &policy);
    world.run(&mut machine, 4000, |_| 0);
    assert!(!world.servers[&addr(2)].receiver, "{}", world.log.join("\n"));
}

/// The previous leader stopped all receivers, and the old primary has come back.
#[test]
fn next_executor_knows_whether_a_maintenance_replica_was_already_stopped() {
    for replicates in [true, false] {
        let (mut servers, policy) = with_maintenance(3);
        servers[2].receiver = replicates;
        let start = World::new(servers, 1, 10);
        let stop = format!("Act({:?}, StopReceiver", addr(3));
        let stopped = |effects: usize| {
            let mut world = start.clone();
            world.run(&mut start.machine(&policy), effects, |_| 0);
            world.log.iter().any(|line| line.contains(&stop)).then_some(world)
        };
        let mut world = (1..50).find_map(stopped).unwrap();
        world.servers.get_mut(&addr(0)).unwrap().alive = true;
        let mut next = world.resume(&policy);
        let ended = world.run(&mut next, 4000, |_| 0);
        let (record, log) = (next.record(), world.log.join("\n"));
        assert!(ended && record.phase == Phase::Failed, "{record:?}\n{log}");
        assert_eq!(world.servers[&addr(3)].receiver, replicates, "{log}");
    }
}
