//! Tests of choosing new sources for the replicas of a failed intermediate primary, by location and by GTID set.

use super::*;
use crate::{
    model::{
        observation::{BinlogFormat, FailureKind, GtidMode, Identity, Receiver},
        policy::{SemiSync, ServerFacts},
        version::Version,
    },
    testing::snapshot::{Cluster, addr, policy, transactions},
};

/// Builds a cluster in which `m` and the `siblings` replicate from `p`, and `a` and `b` replicate from `m`. `m` is
/// dead.
fn chain(siblings: &[&str]) -> Cluster {
    let mut cluster = Cluster::default();
    let names = ["p", "m"].into_iter().chain(siblings.iter().copied()).chain(["a", "b"]);
    names.for_each(|name| {
        cluster.add(name);
    });
    ["m"].iter().chain(siblings).for_each(|name| {
        cluster.follow(name, "p");
    });
    ["a", "b"].iter().for_each(|name| {
        cluster.follow(name, "m");
    });
    cluster.snapshot.primary = Some(addr("p"));
    cluster.look();
    cluster.fail("m", FailureKind::Refused);
    ["a", "b"].into_iter().for_each(|name| cluster.lose_source(name));
    cluster
}

fn planned(cluster: &mut Cluster, policy: &Policy, tried: &Tried) -> Plan {
    let snapshot = cluster.look();
    plan(&snapshot, &Topology::of(&snapshot), policy, &addr("m"), tried)
}

fn fates(cluster: &mut Cluster, policy: &Policy) -> Vec<Fate> {
    planned(cluster, policy, &Tried::default()).orphans.into_values().collect()
}

fn moves(name: &str) -> Fate {
    Fate::Moves(addr(name))
}

fn zones(places: &[(&str, &str)]) -> Policy {
    let mut policy = policy();
    for (name, zone) in places {
        let facts = ServerFacts { zone: Some((*zone).to_owned()), ..ServerFacts::default() };
        policy.servers.insert(addr(name), facts);
    }
    policy
}

#[test]
fn a_sibling_in_the_same_zone_comes_first() {
    let mut cluster = chain(&["s1", "s2"]);
    let policy = zones(&[("p", "x"), ("s1", "x"), ("s2", "y"), ("a", "y"), ("b", "y")]);
    assert_eq!(fates(&mut cluster, &policy), [moves("s2"), moves("s2")]);
}

#[test]
fn without_a_local_sibling_the_most_advanced_replica_moves_first() {
    let mut cluster = chain(&["s"]);
    let policy = zones(&[("p", "x"), ("s", "x"), ("a", "y"), ("b", "y")]);
    cluster.server("b").observation.channels[0].received = transactions(1, 101);
    let plan = planned(&mut cluster, &policy, &Tried::default());
    assert_eq!(plan.orphans[&addr("b")], moves("s"), "b is more advanced");
    let waits = Fate::Waits("waiting for b:3306, the replica's future source, to be moved".to_owned());
    assert_eq!(plan.orphans[&addr("a")], waits);
    assert_eq!(plan.due.len(), 1);
    // `b` has now been moved.
    cluster.server("b").observation.channels.clear();
    cluster.follow("b", "s");
    let tried = Tried { moved: [addr("b")].into(), ..Tried::default() };
    let channel = cluster.server("b").observation.channels[0].clone();
    let starts = Channel { receiver: Receiver::Connecting, applier_running: false, ..channel.clone() };
    cluster.server("b").observation.channels = vec![starts];
    let fate = planned(&mut cluster, &policy, &tried).orphans.remove(&addr("a")).unwrap();
    assert_eq!(
        fate,
        Fate::Waits("waiting for b:3306, the replica's future source, to connect to its own source".to_owned()),
        "b's threads are about to start"
    );
    cluster.server("b").observation.channels = vec![channel];
    let plan = planned(&mut cluster, &policy, &tried);
    assert_eq!(plan.orphans.into_values().collect::<Vec<_>>(), [moves("b")]);
    // After the regroup timeout, all replicas move directly.
    let mut cluster = chain(&["s"]);
    let plan = planned(&mut cluster, &policy, &Tried { direct: true, ..Tried::default() });
    assert_eq!(plan.orphans.into_values().collect::<Vec<_>>(), [moves("s"), moves("s")]);
}

#[test]
fn nearest_source_above_is_the_fallback() {
    let mut cluster = chain(&[]);
    cluster.server("b").observation.settings.log_replica_updates = false;
    cluster.server("a").observation.settings.log_replica_updates = false;
    assert_eq!(fates(&mut cluster, &policy()), [moves("p"), moves("p")]);
    // Two servers of one chain have failed.
    let mut cluster = Cluster::default();
    for name in ["p", "n", "m", "a"] {
        cluster.add(name);
    }
    cluster.follow("n", "p");
    cluster.follow("m", "n");
    cluster.follow("a", "m");
    cluster.snapshot.primary = Some(addr("p"));
    cluster.look();
    ["m", "n"].into_iter().for_each(|name| cluster.fail(name, FailureKind::Silent));
    assert_eq!(fates(&mut cluster, &policy()), [moves("p")]);
    cluster.server("n").failure = None;
    assert_eq!(fates(&mut cluster, &policy()), [moves("n")]);
}

/// Applies `change` and returns the reason why `s` is not chosen.
fn unfit(change: impl Fn(&mut Cluster)) -> String {
    let mut cluster = chain(&["s"]);
    change(&mut cluster);
    let plan = planned(&mut cluster, &policy(), &Tried::default());
    assert!(plan.orphans.values().all(|fate| *fate != moves("s")), "{plan:?}");
    plan.candidates.into_iter().find(|listed| listed.server == addr("s")).unwrap().reason
}

#[test]
fn unreliable_server_is_not_chosen_as_a_source() {
    let seen = |change: fn(&mut Observation)| unfit(move |cluster| change(&mut cluster.server("s").observation));
    assert_eq!(
        seen(|s| s.settings.log_replica_updates = false),
        "replicated transactions are not written to the binary log (log_replica_updates=OFF)"
    );
    assert_eq!(seen(|s| s.channels[0].filtered = true), "replication filters are set");
    assert_eq!(seen(|s| s.channels[0].delay_s = 60), "replication is delayed (SOURCE_DELAY is set)");
    assert_eq!(seen(|s| s.channels[0].applier_running = false), "replication is not running");
    assert_eq!(seen(|s| s.settings.gtid_mode = GtidMode::OnPermissive), "GTIDs are not enabled (gtid_mode is not ON)");
    assert_eq!(seen(|s| s.executed = transactions(9, 3)), "the server has errant transactions");
    assert_eq!(unfit(|cluster| cluster.fail("s", FailureKind::Silent)), "the server does not respond");
}

/// Applies `change` and returns the outcome for `a`, with `s` as the only sibling.
fn fate(change: impl Fn(&mut Cluster)) -> Fate {
    let mut cluster = chain(&["s"]);
    change(&mut cluster);
    planned(&mut cluster, &policy(), &Tried::default()).orphans.remove(&addr("a")).unwrap()
}

#[test]
fn a_replica_that_cannot_follow_stays_and_says_why() {
    let lost = |change: fn(&mut Cluster)| match fate(change) {
        Fate::Lost(reason) => reason,
        other => panic!("{other:?}"),
    };
    let errant = lost(|cluster| {
        let seen = &mut cluster.server("a").observation;
        seen.executed = seen.executed.union(&transactions(9, 3));
    });
    assert_eq!(errant, "the replica has transactions that neither the new source nor the primary has");
    let purged = lost(|cluster| {
        for name in ["p", "s"] {
            cluster.server(name).observation.purged = transactions(1, 150);
            cluster.server(name).observation.executed = transactions(1, 200);
        }
    });
    assert_eq!(purged, "the replica needs transactions that the new source has purged from its binary logs");
    let old = lost(|cluster| cluster.server("a").observation.identity.version = Version::mysql(8, 0, 40));
    assert_eq!(old, "the replica runs an older version than the new source");
    let format = lost(|cluster| cluster.server("a").observation.settings.binlog_format = BinlogFormat::Statement);
    assert_eq!(format, "the replica's binlog_format cannot log the events of the new source's binlog_format");
    let position = lost(|cluster| cluster.server("a").observation.channels[0].auto_position = false);
    assert!(position.contains("file and position"), "{position}");
    let channels = lost(|cluster| {
        cluster.follow("a", "s");
    });
    assert_eq!(channels, "the server has more than one replication channel");
}

#[test]
fn two_servers_with_one_id_do_not_replicate_from_each_other() {
    let snapshot = Cluster::primary_and_replicas(2).look();
    let [primary, source, replica] = ["p", "r1", "r2"].map(|name| snapshot.last(&addr(name)).unwrap());
    let refused = |change: fn(&mut Identity, &Identity)| {
        let mut replica = replica.clone();
        change(&mut replica.identity, &source.identity);
        obstacle(&replica, source, primary).map(|obstacle| obstacle.reason().to_owned()).unwrap_or_default()
    };
    assert_eq!(refused(|_, _| {}), "");
    assert_eq!(
        refused(|own, other| own.server_id = other.server_id),
        "the replica has the same server_id as the new source"
    );
    assert_eq!(
        refused(|own, other| own.uuid.clone_from(&other.uuid)),
        "the replica has the same server_uuid as the new source"
    );
}

#[test]
fn relocation_disables_replica_acks_under_managed_semi_sync() {
    let kept = Policy { semi_sync: Some(SemiSync { acks: 1, zones: 1, lowers: false }), ..policy() };
    let plan = planned(&mut chain(&["s"]), &kept, &Tried::default());
    assert_eq!(plan.due[0].1, Action::Repoint { source: addr("s"), semi_sync: Some(false) });
}

#[test]
fn sibling_that_purged_needed_binary_logs_is_skipped() {
    let fate = fate(|cluster| {
        cluster.server("s").observation.purged = transactions(1, 150);
        cluster.server("s").observation.executed = transactions(1, 200);
        cluster.server("p").observation.executed = transactions(1, 200);
    });
    assert!(fate == moves("p") || matches!(fate, Fate::Waits(_)), "{fate:?}");
}

#[test]
fn refused_move_is_not_retried() {
    let mut cluster = chain(&["s"]);
    let in_vain = [(addr("a"), addr("s")), (addr("b"), addr("s"))].into();
    let tried = Tried { in_vain, direct: true, ..Tried::default() };
    let plan = planned(&mut cluster, &policy(), &tried);
    assert_eq!(plan.orphans.into_values().collect::<Vec<_>>(), [moves("p"), moves("p")]);
}

#[test]
fn replica_that_is_down_or_under_maintenance_is_not_moved() {
    let mut policy = policy();
    policy.maintenance.insert(addr("a"));
    let mut cluster = chain(&["s"]);
    cluster.fail("b", FailureKind::Silent);
    let absent = |reason: &str| Fate::Absent(reason.to_owned());
    assert_eq!(
        fates(&mut cluster, &policy),
        [absent("the server is under maintenance"), absent("the server does not respond")]
    );
}

#[test]
fn nothing_is_planned_while_the_primary_does_not_answer() {
    let mut cluster = chain(&["s"]);
    cluster.fail("p", FailureKind::Silent);
    assert!(planned(&mut cluster, &policy(), &Tried::default()).orphans.is_empty());
}

#[test]
fn relay_log_is_applied_first_if_repointing_would_discard_it() {
    let mut cluster = chain(&["s"]);
    let seen = &mut cluster.server("a").observation;
    seen.channels[0].received = transactions(1, 120);
    let source = addr("s");
    assert!(matches!(toward(seen, &source), Ok((Action::Repoint { .. }, _))), "9.7 keeps relay logs");
    seen.identity.version = Version::mysql(5, 7, 44);
    assert!(matches!(toward(seen, &source), Ok((Action::WaitApplied { .. }, _))));
    seen.channels[0].applier_running = false;
    assert_eq!(toward(seen, &source).unwrap().0, Action::StartApplier);
    seen.channels[0].applier_error =
        Some(crate::model::observation::ThreadError { code: 1062, message: String::new() });
    assert_eq!(toward(seen, &source).unwrap_err(), "the applier thread stopped with error 1062");
    seen.executed = transactions(1, 120);
    assert!(matches!(toward(seen, &source), Ok((Action::Repoint { .. }, _))));
}
