//! Failovers with stuck appliers: stopped with an error, or running without progress, as on a full disk.

use baton_core::{
    failover::recovery::{Phase, machine::Machine},
    model::policy::{Policy, PromotionRule},
};

use super::{
    already_repointed::first_state_where,
    fleet::{Server, World, addr, policy, trx},
};

#[test]
fn replica_with_an_applier_error_is_not_chosen_over_an_equal_one() {
    let mut replicas = vec![Server::replica(1, 5, 10), Server::replica(2, 4, 10)];
    replicas[0].applier = false;
    replicas[0].applier_error = true;
    let mut world = World::new(replicas, 0, 10);
    let mut machine = world.machine(&policy(3));
    assert!(world.run(&mut machine, 2000, |_| 0), "{}", world.log.join("\n"));
    let record = machine.record();
    assert_eq!(record.new_primary, Some(addr(2)));
    assert_eq!(record.pending_replicas, vec![addr(1)]);
}

/// The delayed replica is the only one that can send ACKs. Clients must not wait until it has applied its relay log.
#[test]
fn a_delayed_replica_acknowledges_for_the_new_primary_at_once() {
    let mut replicas = vec![Server::replica(1, 10, 10), Server::replica(2, 1, 10)];
    replicas[1].delay_s = 3600;
    let mut world = World::new(replicas, 1, 10);
    let mut machine = world.machine(&policy(3));
    assert!(world.run(&mut machine, 2000, |_| 0), "{:?}\n{}", machine.record(), world.log.join("\n"));
    let record = machine.record();
    assert_eq!((record.phase, &record.new_primary), (Phase::Succeeded, &Some(addr(1))), "{record:?}");
    assert!(record.timings.writable.unwrap() < 1000 && record.pending_replicas.is_empty(), "{record:?}");
    let delayed = &world.servers[&addr(2)];
    assert!(delayed.source == Some(1) && !delayed.executed.contains(&delayed.received), "{delayed:?}");
}

/// Runs a failover in which both replicas that received all 10 confirmed transactions have applier errors, and returns
/// the refusal message. `healthy` adds a healthy replica.
fn refusal_without_candidate(healthy: Option<Server>) -> String {
    let mut replicas = vec![Server::replica(1, 5, 10), Server::replica(2, 4, 10)];
    replicas.iter_mut().for_each(|server| (server.applier, server.applier_error) = (false, true));
    replicas.extend(healthy);
    let count = replicas.len();
    let mut world = World::new(replicas, 1, 10);
    let mut machine = world.machine(&policy(count + 1));
    world.run(&mut machine, 20_000, |_| 0);
    assert_eq!(machine.record().phase, Phase::Refused, "{}", world.log.join("\n"));
    assert!(world.servers.values().all(|server| !server.alive || !server.writable()));
    world.persisted.unwrap().message
}

#[test]
fn refusal_names_transactions_held_only_by_broken_appliers() {
    let named = |first: u64| trx(0, 10).subtract(&trx(0, first)).to_string();
    let message = refusal_without_candidate(None);
    assert!(
        message.contains(&format!(
            "unapplied transactions in the relay logs of excluded replicas: {}; to compare",
            named(5)
        )),
        "{message}"
    );
    let message = refusal_without_candidate(Some(Server::replica(3, 6, 8)));
    assert!(message.contains(&format!("transactions missing on every promotable replica: {};", named(8))), "{message}");
}

/// Builds a cluster in which the applier of the preferred replica 1 runs without progress. Replicas 2 and 3 have
/// `received` transactions.
fn hanging(received: u64) -> (World, Policy) {
    let others = [2, 3].map(|index| Server::replica(index, 8, received));
    let mut policy = policy(4);
    policy.servers.get_mut(&addr(1)).unwrap().promotion = Some(PromotionRule::Prefer);
    let mut world = World::new([vec![Server::replica(1, 5, 10)], others.to_vec()].concat(), 1, 10);
    world.hangs = Some(1);
    (world, policy)
}

fn stuck_promotion(received: u64) -> (World, Machine) {
    let (mut world, policy) = hanging(received);
    let mut machine = world.machine(&policy);
    world.run(&mut machine, 20_000, |_| 0);
    assert!(world.servers[&addr(1)].applier && !world.servers[&addr(1)].executed.contains(&trx(0, 6)));
    (world, machine)
}

#[test]
fn hung_applier_is_replaced_by_an_equal_replica_with_less_to_apply() {
    let (world, machine) = stuck_promotion(10);
    let record = machine.record();
    assert_eq!((record.phase, &record.new_primary), (Phase::Succeeded, &Some(addr(2))), "{}", record.message);
    assert_eq!((record.message.as_str(), &record.pending_replicas), ("", &vec![addr(1)]));
    let writable = record.timings.writable.unwrap();
    assert!((10_000..12_000).contains(&writable), "{writable} ms");
    let hung = record.candidates.iter().find(|candidate| candidate.server == addr(1)).unwrap();
    assert!(hung.reason.contains("the applier thread makes no progress"), "{}", hung.reason);
    assert!(world.servers[&addr(2)].executed.contains(&world.confirmed) && world.confirmed == trx(0, 10));
}

/// The leader fails after it has repointed the other replicas to the stuck one.
#[test]
fn hung_applier_is_also_replaced_after_a_takeover() {
    let (start, policy) = hanging(10);
    let mut world = first_state_where(&start, &policy, |world| world.attached(1) == [2, 3]);
    let mut next = world.resume(&policy);
    assert!(world.run(&mut next, 20_000, |_| 0), "{:?}", next.record());
    assert_eq!(next.record().new_primary, Some(addr(2)), "{}", next.record().message);
}

#[test]
fn hung_applier_on_the_only_complete_replica_is_awaited_and_reported() {
    let (world, machine) = stuck_promotion(9);
    let record = machine.record();
    assert_eq!((record.phase, &record.new_primary), (Phase::Promoting, &Some(addr(1))), "{}", record.message);
    let message = "waiting for 10.0.0.2:3306 to apply its relay log: the applier thread makes no progress";
    assert_eq!((record.message.as_str(), world.persisted.as_ref().unwrap().message.as_str()), (message, message));
    assert!(world.servers.values().all(|server| !server.writable()));
}
