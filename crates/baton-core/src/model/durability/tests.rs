//! Tests of the semi-sync guarantee and of the number of stopped replicas that fences a primary.

use super::*;
use crate::{
    model::{membership::Membership, observation::FailureKind},
    testing::snapshot::{Cluster, addr, transactions, uuid},
};

fn durability(known: u16, unknown: u32, wait_count: u32) -> Durability {
    let ackers = (1..=known).map(|port| ServerAddr::new("r", port).unwrap()).collect();
    Durability { ackers, unknown_ackers: unknown, wait_count, lossless: true, ..Durability::default() }
}

#[test]
fn fencing_quorum_is_n_minus_w_plus_one() {
    // Known semi-sync replicas, unknown ones, W, and the number that must be stopped.
    for (known, unknown, wait_count, needed) in
        [(2, 0, 1, 2), (4, 0, 2, 3), (3, 0, 1, 3), (2, 1, 1, 3), (1, 0, 1, 1), (1, 0, 2, 1), (3, 0, 0, 0)]
    {
        assert_eq!(durability(known, unknown, wait_count).fence_needs(), needed, "N={known}+{unknown} W={wait_count}");
    }
}

/// The primary counts a reconnected replica twice. Fencing must not wait for the dead connection.
#[test]
fn lingering_connection_is_not_counted_as_another_semi_sync_replica() {
    let found_with = |named: Option<&[u32]>| {
        let mut cluster = Cluster::primary_and_replicas(2);
        cluster.semi_sync(1);
        let source = cluster.server("p").observation.semi_sync.source.as_mut().unwrap();
        source.clients = 4;
        source.replicas = named.map(|named| named.iter().copied().map(uuid).collect());
        Durability::found(&cluster.look(), &addr("p"))
    };
    assert_eq!(found_with(None).ackers_count(), 4, "the primary reports only a count");
    assert_eq!(found_with(Some(&[2, 3])).ackers_count(), 2, "all listed replicas are known");
    assert_eq!(found_with(Some(&[2, 3, 9])).ackers_count(), 3, "one listed replica is unknown");
}

/// The primary has just listed `r3`. Semi-sync is now disabled there, and the other replicas have all its transactions.
#[test]
fn replica_with_semi_sync_disabled_is_not_counted_as_unknown() {
    let mut cluster = Cluster::primary_and_replicas(3);
    cluster.semi_sync(1);
    let source = cluster.server("p").observation.semi_sync.source.as_mut().unwrap();
    source.replicas = Some([2, 3, 4].map(uuid).into());
    let seen = &mut cluster.server("r3").observation.semi_sync;
    (seen.replica_active, seen.replica_enabled) = (false, Some(false));
    cluster.look();
    cluster.look_at("r3");
    cluster.advance(10);
    cluster.look_at("p");
    let count = |cluster: &Cluster| Durability::found(&cluster.snapshot, &addr("p")).ackers_count();
    assert_eq!(count(&cluster), 3, "the primary was probed last");
    assert_eq!(
        Durability::unknown_replicas_to_report(&cluster.snapshot, &addr("p")),
        0,
        "a known server is not reported as unknown"
    );
    cluster.server("p").observation.semi_sync.source.as_mut().unwrap().replicas = Some([2, 3, 4, 9].map(uuid).into());
    cluster.look_at("p");
    assert_eq!(Durability::unknown_replicas_to_report(&cluster.snapshot, &addr("p")), 1);
    cluster.server("p").observation.semi_sync.source.as_mut().unwrap().replicas = Some([2, 3, 4].map(uuid).into());
    cluster.look_at("p");
    cluster.advance(10);
    cluster.look_at("r3");
    assert_eq!(count(&cluster), 2);
    cluster.server("r3").observation.executed = transactions(1, 500);
    cluster.advance(10);
    cluster.look_at("r3");
    assert_eq!(count(&cluster), 3, "only this replica has the transactions that it may have ACKed");
}

#[test]
fn disconnected_semi_sync_replica_does_not_mask_an_unknown_one() {
    let mut cluster = Cluster::primary_and_replicas(3);
    cluster.semi_sync(1);
    cluster.look();
    cluster.server("r3").observation.channels[0].receiver = Receiver::Stopped;
    cluster.server("r3").observation.semi_sync.replica_active = false;
    cluster.advance(10_000);
    // The primary's three semi-sync clients are r1, r2 and an unknown server.
    let snapshot = cluster.look();
    let found = Durability::found(&snapshot, &addr("p"));
    assert_eq!((found.ackers.len(), found.unknown_ackers, found.fence_needs()), (3, 1, 4));
    // Replicas that were disconnected by the primary's failure still count as connected at its last probe.
    cluster.server("p").observation.semi_sync.source.as_mut().unwrap().clients = 2;
    cluster.look();
    cluster.fail("p", FailureKind::Refused);
    ["r1", "r2"].into_iter().for_each(|name| cluster.lose_source(name));
    for _ in 0..100 {
        cluster.advance(100);
        cluster.look();
    }
    assert_eq!(Durability::found(&cluster.snapshot, &addr("p")).unknown_ackers, 0);
}

/// A restart resets semi-sync to the configuration file. Earlier commits were confirmed under the earlier settings.
#[test]
fn read_only_primary_is_evaluated_with_its_last_writable_settings() {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.semi_sync(1);
    cluster.look();
    cluster.fail("p", FailureKind::Refused);
    cluster.look();
    cluster.server("p").failure = None;
    let primary = &mut cluster.server("p").observation;
    (primary.settings.read_only, primary.settings.super_read_only) = (true, true);
    primary.semi_sync.source.as_mut().unwrap().enabled = false;
    for _ in 0..3 {
        let found = Durability::found(&cluster.look(), &addr("p"));
        assert_eq!((found.wait_count, found.lossless, found.fence_needs()), (1, true, 2));
    }
    let primary = &mut cluster.server("p").observation;
    (primary.settings.read_only, primary.settings.super_read_only) = (false, false);
    assert_eq!(
        Durability::found(&cluster.look(), &addr("p")).wait_count,
        0,
        "the primary now confirms commits without ACKs"
    );
}

/// A restarted operator reads the semi-sync settings from the persisted membership.
#[test]
fn wait_count_of_a_read_only_primary_comes_from_the_persisted_membership() {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.semi_sync(1);
    let primary = &mut cluster.server("p").observation;
    (primary.settings.read_only, primary.semi_sync.source) = (true, None);
    let ackers = ["r1", "r2"].map(addr).into();
    cluster.snapshot.ledger.read = Some(Membership {
        source: addr("p"),
        acks: 1,
        ackers,
        uuids: [].into(),
        persisted_read_only: Default::default(),
        protection: None,
    });
    let found = Durability::found(&cluster.look(), &addr("p"));
    assert_eq!((found.wait_count, found.lossless, found.fence_needs()), (1, false, 2));
}

/// Two replicas whose membership is persisted.
fn persisted() -> Cluster {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.semi_sync(1);
    let ackers = ["r1", "r2"].map(addr).into();
    cluster.snapshot.ledger.read = Some(Membership {
        source: addr("p"),
        acks: 1,
        ackers,
        uuids: [].into(),
        persisted_read_only: Default::default(),
        protection: None,
    });
    cluster
}

/// A recovery has already removed the channel of `r1`.
#[test]
fn persisted_replica_that_the_primary_listed_counts_once() {
    let mut cluster = persisted();
    cluster.server("p").observation.semi_sync.source.as_mut().unwrap().replicas = Some([2, 3].map(uuid).into());
    cluster.server("r1").observation.channels.clear();
    assert_eq!(Durability::found(&cluster.look(), &addr("p")).fence_needs(), 2);
}

#[test]
fn persisted_replica_that_was_never_probed_counts_once() {
    let mut cluster = persisted();
    for name in ["p", "r1", "r2"] {
        cluster.fail(name, FailureKind::Refused);
    }
    let snapshot = cluster.look();
    let found = Durability::found(&snapshot, &addr("p"));
    assert_eq!(found.fence_needs(), 2);
    assert_eq!(found.without(&[addr("r2")], &snapshot, &addr("p")).fence_needs(), 1);
}

/// A replica with a new disk has no replication channel either. The operator remembers that it was a semi-sync replica.
#[test]
fn replica_that_lost_its_data_and_channel_still_counts_in_n() {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.semi_sync(1);
    cluster.look();
    cluster.fail("p", FailureKind::Silent);
    cluster.look();
    let seen = &mut cluster.server("r1").observation;
    (seen.executed, seen.channels, seen.semi_sync) = Default::default();
    let found = Durability::found(&cluster.look(), &addr("p"));
    assert_eq!(found.ackers, ["r1", "r2"].map(addr).into());
    // The primary listed the replica under its former UUID. It must count once, not twice.
    let snapshot = &mut cluster.snapshot;
    let known = snapshot.servers.get_mut(&addr("p")).unwrap().last.as_mut().unwrap();
    known.semi_sync.source.as_mut().unwrap().replicas = Some([2, 3].map(uuid).into());
    snapshot.servers.get_mut(&addr("r1")).unwrap().last.as_mut().unwrap().identity.uuid = uuid(9);
    assert_eq!(Durability::found(snapshot, &addr("p")).ackers_count(), 2);
    let both = ["r1", "r2"].map(addr);
    assert!(!found.fenced_by(trusted_replicas(&cluster.snapshot, &both).into_iter()));
    cluster.server("p").observation.semi_sync.source.as_mut().unwrap().clients = 1;
    cluster.server("p").failure = None;
    let found = Durability::found(&cluster.look(), &addr("p"));
    assert_eq!(found.ackers, [addr("r2")].into(), "r2 has everything that the primary had after the loss");
}

/// `r1` lost its data. It counts as evidence again once the replicas have the set that the primary had after the loss.
#[test]
fn replica_that_lost_data_counts_once_others_have_the_primary_set() {
    let mut cluster = Cluster::primary_and_replicas(2);
    let mut probes = |primary: u64, other: u64| {
        cluster.server("p").observation.executed = transactions(1, primary);
        let seen = &mut cluster.server("r2").observation;
        (seen.executed, seen.channels[0].received) = (transactions(1, other), transactions(1, other));
        let seen = &mut cluster.server("r1").observation;
        (seen.executed, seen.channels[0].received) = Default::default();
        let snapshot = cluster.look();
        let replicas = ["r1", "r2"].map(addr);
        trusted_replicas(&snapshot, &replicas).into_iter().map(|addr| addr.host().to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(probes(120, 110), ["r2"]);
    assert_eq!(probes(300, 119), ["r2"]);
    assert_eq!(probes(300, 120), ["r1", "r2"]);
}

/// The number of semi-sync clients is unknown if the primary was never probed.
#[test]
fn unprobed_servers_count_as_semi_sync_replicas_of_an_unprobed_primary() {
    let mut cluster = Cluster::primary_and_replicas(3);
    cluster.semi_sync(1);
    cluster.fail("p", FailureKind::Refused);
    cluster.fail("r3", FailureKind::Refused);
    let found = Durability::found(&cluster.look(), &addr("p"));
    assert_eq!((found.ackers.len(), found.unknown_ackers, found.fence_needs()), (2, 1, 3));
}

#[test]
fn gone_replica_need_not_be_stopped_but_makes_loss_possible() {
    for seen in [true, false] {
        let mut cluster = Cluster::primary_and_replicas(3);
        cluster.semi_sync(1);
        if seen {
            cluster.look();
        }
        ["p", "r3"].into_iter().for_each(|name| cluster.fail(name, FailureKind::Silent));
        let snapshot = cluster.look();
        let found = Durability::found(&snapshot, &addr("p"));
        assert_eq!((found.fence_needs(), found.lossless), (3, seen));
        let same = found.clone().without(&[addr("p")], &snapshot, &addr("p"));
        assert_eq!(same, found, "the primary is not its own semi-sync replica");
        let left = found.without(&["p", "r3"].map(addr), &snapshot, &addr("p"));
        assert_eq!((left.fence_needs(), left.lossless, left.wait_count), (2, false, 1));
    }
}

/// Commits wait for two of five replicas. A commit that one gone replica acknowledged is also on at least one other.
#[test]
fn gone_replicas_still_count_in_n_for_the_quorum() {
    let mut cluster = Cluster::primary_and_replicas(5);
    cluster.semi_sync(2);
    let snapshot = cluster.look();
    let all = ["p", "r1", "r2", "r3", "r4", "r5"].map(addr);
    for (gone, needs) in [(1, 4), (2, 4), (3, 3), (5, 1), (6, 0)] {
        let left = Durability::found(&snapshot, &addr("p")).without(&all[..gone], &snapshot, &addr("p"));
        assert_eq!(left.fence_needs(), needs, "{gone}");
    }
}

#[test]
fn only_semi_sync_replicas_count_toward_the_quorum() {
    let two = durability(2, 0, 1);
    let stopped: Vec<_> = [1, 9].map(|port| ServerAddr::new("r", port).unwrap()).into();
    assert!(!two.fenced_by(stopped.iter()));
    assert!(two.fenced_by(two.ackers.iter()));
}

/// The primary was frozen for longer than the replicas' network timeout. When it resumes, the unknown replica has not
/// reconnected yet.
#[test]
fn unknown_semi_sync_replica_still_counts_after_the_primary_was_unreachable() {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.semi_sync(1);
    let uuids = |all: &[u32]| Some(all.iter().map(|number| uuid(*number)).collect());
    let source = |cluster: &mut Cluster, all: &[u32]| {
        cluster.server("p").observation.semi_sync.source.as_mut().unwrap().replicas = uuids(all);
    };
    source(&mut cluster, &[2, 3, 9]);
    let unknown = |cluster: &mut Cluster| Durability::found(&cluster.look(), &addr("p")).unknown_ackers;
    assert_eq!(unknown(&mut cluster), 1);
    cluster.fail("p", FailureKind::Silent);
    (0..3).for_each(|_| drop(cluster.look()));
    cluster.server("p").failure = None;
    source(&mut cluster, &[2, 3]);
    assert_eq!(unknown(&mut cluster), 1);
    cluster.advance(9_000);
    assert_eq!(unknown(&mut cluster), 1);
    cluster.advance(2_000);
    assert_eq!(unknown(&mut cluster), 0);
}
