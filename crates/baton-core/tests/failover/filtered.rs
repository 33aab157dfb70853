//! Failovers in which a filtered replica that sends no semi-sync ACKs is ahead of every candidate.

use baton_core::{
    failover::recovery::{Cause, Loss, Phase, Recovery, machine::Machine},
    model::{id::Epoch, snapshot::lost_transactions::LostTransactions},
};

use super::fleet::{Server, World, addr, policy, trx};

/// Replicas 1 and 2 have the nine confirmed transactions. The filtered replica 3 also has a tenth.
fn world(read_only: bool) -> World {
    let filtered = Server { filtered: true, acker: false, read_only, ..Server::replica(3, 10, 10) };
    World::new(vec![Server::replica(1, 9, 9), Server::replica(2, 9, 9), filtered], 1, 10)
}

fn run(world: &mut World, mut machine: Machine) -> Recovery {
    assert!(world.run(&mut machine, 2000, |_| 0), "did not end: {:?}", machine.record());
    machine.record().clone()
}

#[test]
fn unconfirmed_transactions_of_a_filtered_replica_do_not_block_the_failover() {
    let mut world = world(true);
    let machine = world.machine(&policy(4));
    let record = run(&mut world, machine);
    assert_eq!((record.phase, record.lost, record.promoted_set), (Phase::Succeeded, Some(Loss::None), Some(trx(0, 9))));
}

#[test]
fn no_server_is_promoted_beside_a_writable_filtered_replica() {
    let mut world = world(false);
    // A co-primary is writable although Baton did not make it so.
    world.servers.get_mut(&addr(3)).unwrap().restarted = true;
    let machine = world.machine(&policy(4));
    let record = run(&mut world, machine);
    assert_eq!(record.new_primary, None, "{record:?}");
}

#[test]
fn filtered_replica_counts_when_it_alone_has_what_a_semi_sync_replica_lost() {
    let mut world = world(true);
    world.confirmed = trx(0, 10);
    let mut snapshot = world.snapshot();
    let lost = LostTransactions { since: snapshot.at, acked: true, owed: Some(trx(0, 10)), was: None };
    snapshot.servers.get_mut(&addr(1)).unwrap().forgot = Some(lost);
    let cause = Cause { analysis: "DeadPrimary".to_owned(), server: addr(0), reason: String::new() };
    let machine = Machine::new(&snapshot, &policy(4), cause, Epoch(7), "a", world.now);
    let record = run(&mut world, machine);
    assert_eq!(record.new_primary, None, "{record:?}");
}
