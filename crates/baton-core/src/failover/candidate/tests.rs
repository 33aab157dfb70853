//! Tests of candidate selection. `r1` has the rule `Prefer`, so it is chosen unless something excludes it.

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use crate::{
    model::{
        observation::{BinlogFormat, Receiver, SemiSyncSource, ThreadError},
        policy::Within,
        version::Version,
    },
    testing::snapshot::{Cluster, addr, policy, transactions},
};

const REPLICAS: [&str; 3] = ["r1", "r2", "r3"];

type Change = fn(&mut Cluster, &mut Policy);

/// Returns the chosen server and the reason recorded for `r1`.
fn chosen(change: impl Fn(&mut Cluster, &mut Policy)) -> (Result<ServerAddr, NoCandidate>, String) {
    chosen_by(true, change)
}

/// Like `chosen`. If `saw` is false, there is no probe of the primary `p`, only its UUID and GTID set from the record.
fn chosen_by(saw: bool, change: impl Fn(&mut Cluster, &mut Policy)) -> (Result<ServerAddr, NoCandidate>, String) {
    let mut cluster = Cluster::primary_and_replicas(REPLICAS.len());
    let mut policy = policy();
    policy.servers.entry(addr("r1")).or_default().promotion = Some(PromotionRule::Prefer);
    change(&mut cluster, &mut policy);
    let snapshot = cluster.look();
    let old = snapshot.last(&addr("p"));
    let seen = |name| (addr(name), snapshot.last(&addr(name)).unwrap().clone());
    let decision = decide(&SelectionInput {
        old_primary: &addr("p"),
        old_uuid: old.map(|old| old.identity.uuid.as_str()),
        old: old.filter(|_| saw),
        old_set: old.map(|old| &old.executed),
        replicas: &REPLICAS.into_iter().map(seen).collect(),
        absent: &BTreeMap::new(),
        rejected: &BTreeMap::new(),
        chosen_before: &BTreeSet::new(),
        wanted: None,
        policy: &policy,
        semi_sync: true,
        lossless: true,
        required_set: None,
    });
    let first = decision.candidates.iter().find(|listed| listed.server == addr("r1")).unwrap();
    (decision.outcome.map(|chosen| chosen.server), first.reason.clone())
}

/// Sets the zones or regions of `p`, `r1`, `r2` and `r3`: in the spec for the first two, as query results for the
/// others.
fn place(cluster: &mut Cluster, policy: &mut Policy, within: Within, places: [&str; 4]) {
    policy.promotion.within = within;
    for (name, place) in ["p", "r1", "r2", "r3"].into_iter().zip(places) {
        let place = Some(place.to_owned()).filter(|place| !place.is_empty());
        let named = policy.servers.entry(addr(name)).or_default();
        let facts = &mut cluster.server(name).observation.facts;
        match (within, name) {
            (Within::Region, "p" | "r1") => named.region = place,
            (Within::Region, _) => facts.region = place,
            (_, "p" | "r1") => named.zone = place,
            _ => facts.zone = place,
        }
    }
}

fn versions(cluster: &mut Cluster, versions: [(u16, u16); 3]) {
    for (name, (major, minor)) in REPLICAS.into_iter().zip(versions) {
        cluster.server(name).observation.identity.version = Version::mysql(major, minor, 1);
    }
}

fn formats(cluster: &mut Cluster, formats: [BinlogFormat; 3]) {
    for (name, format) in REPLICAS.into_iter().zip(formats) {
        cluster.server(name).observation.settings.binlog_format = format;
    }
}

#[test]
fn excluded_server_gets_a_reason_and_another_is_chosen() {
    use BinlogFormat::{Mixed, Row, Statement};
    use Within::{Region, Zone};
    let cases: [(Change, &str); 13] = [
        (
            |c, p| place(c, p, Zone, ["a", "b", "a", "b"]),
            "the server is in a different zone than the primary, which promotion.within forbids",
        ),
        (
            |c, p| place(c, p, Zone, ["a", "", "a", "a"]),
            "the server's zone is unknown, and promotion.within requires it: set it in spec.servers or with \
             queries.zone",
        ),
        (
            |c, p| place(c, p, Region, ["a", "b", "a", "b"]),
            "the server is in a different region than the primary, which promotion.within forbids",
        ),
        (|c, _| c.server("r1").observation.channels[0].delay_s = 1, "replication is delayed (SOURCE_DELAY is set)"),
        (|c, _| c.server("r1").observation.channels[0].filtered = true, "replication filters are set"),
        (
            |c, _| c.server("r1").observation.channels[0].auto_position = false,
            "replication does not use GTID auto-positioning",
        ),
        (|c, _| c.server("r1").observation.settings.log_bin = false, "binary logging is disabled (log_bin=OFF)"),
        (
            |c, _| c.server("r1").observation.settings.log_replica_updates = false,
            "replicated transactions are not written to the binary log (log_replica_updates=OFF)",
        ),
        (
            |c, p| {
                p.promotion.max_lag_s = Some(30.0);
                c.server("r1").observation.facts.lag_s = Some(30.0);
                c.server("r2").observation.facts.lag_s = Some(29.0);
            },
            "replication lag is at or above promotion.maxLag (30 s)",
        ),
        (
            |c, p| {
                p.promotion.max_lag_s = Some(30.0);
                c.server("r2").observation.facts.lag_s = Some(29.0);
            },
            "replication lag is unknown, and promotion.maxLag is set: the lag query has not run yet",
        ),
        (
            |c, _| versions(c, [(9, 7), (8, 4), (8, 4)]),
            "most other replicas run an older version and could not replicate from this server",
        ),
        (
            |c, _| formats(c, [Row, Mixed, Statement]),
            "most other replicas have a binlog_format with which they could not replicate from this server",
        ),
        (
            |c, _| formats(c, [Mixed, Statement, Statement]),
            "most other replicas have a binlog_format with which they could not replicate from this server",
        ),
    ];
    for (index, (change, reason)) in cases.into_iter().enumerate() {
        assert_eq!(chosen(change), (Ok(addr("r2")), reason.to_owned()), "case {index}");
    }
}

#[test]
fn preferred_server_is_chosen_unless_excluded() {
    use BinlogFormat::{Row, Statement};
    use Within::{Anywhere, Region, Zone};
    let cases: [Change; 9] = [
        |_, _| {},
        |c, p| place(c, p, Anywhere, ["a", "b", "a", "a"]),
        |c, p| place(c, p, Zone, ["a", "a", "b", "b"]),
        // The zones of the primary and of `r1` are both unknown.
        |c, p| place(c, p, Zone, ["", "", "a", "b"]),
        |c, p| {
            place(c, p, Zone, ["a", "b", "b", "b"]);
            place(c, p, Region, ["x", "x", "x", "x"]);
        },
        // In each pair of cases, first half of the other replicas could replicate from `r1`, then all of them.
        |c, _| versions(c, [(9, 7), (8, 4), (9, 7)]),
        |c, _| versions(c, [(8, 4), (9, 7), (9, 7)]),
        |c, _| formats(c, [Row, Statement, Row]),
        |c, _| formats(c, [Statement, Row, Row]),
    ];
    for (index, change) in cases.into_iter().enumerate() {
        let (winner, reason) = chosen(change);
        assert_eq!(winner, Ok(addr("r1")), "case {index}");
        assert!(reason.starts_with("promotion rule Prefer"), "case {index}: {reason}");
    }
}

#[test]
fn registered_rule_overrides_the_spec_except_must_not() {
    let (winner, _) = chosen(|_, p| p.promotion.registered = [(addr("r1"), PromotionRule::MustNot)].into());
    assert_eq!(winner, Ok(addr("r2")));
    let (winner, _) = chosen(|_, p| {
        p.servers.entry(addr("r1")).or_default().promotion = Some(PromotionRule::MustNot);
        p.promotion.registered = [(addr("r1"), PromotionRule::Must)].into();
    });
    assert_eq!(winner, Ok(addr("r2")));
}

#[test]
fn nearest_server_is_chosen_among_equal_rules() {
    let cases: [(Change, &str); 2] = [
        (|c, p| place(c, p, Within::Zone, ["a", "b", "b", "a"]), "r3"),
        (|c, p| place(c, p, Within::Region, ["x", "y", "x", "y"]), "r2"),
    ];
    for (places, nearest) in cases {
        let change = |cluster: &mut Cluster, policy: &mut Policy| {
            places(cluster, policy);
            policy.promotion.within = Within::Anywhere;
            policy.servers.entry(addr("r1")).or_default().promotion = None;
        };
        assert_eq!(chosen(change).0, Ok(addr(nearest)));
    }
}

/// Makes all servers MariaDB. `r1` has replicated 90 of the 100 transactions of `p`, and its binary log ends with
/// `last`. The other replicas have all 100.
fn mariadb(cluster: &mut Cluster, last: &str) {
    let set = |text: &str| text.parse::<GtidSet>().unwrap();
    for (name, number) in ["p", "r1", "r2", "r3"].into_iter().zip(1..) {
        let (position, last) = if name == "r1" { ("0-1-90", last) } else { ("0-1-100", "0-1-100") };
        let seen = &mut cluster.server(name).observation;
        seen.identity.version = Version::mariadb(10, 11, 6);
        seen.identity.uuid = format!("server-id:{number}");
        seen.executed = set(position).union(&set(last));
        seen.written = GtidSet::of_binlog_state(&format!("{position},{last}")).unwrap();
        for channel in &mut seen.channels {
            (channel.source_uuid, channel.received, channel.applied) = (None, set(position), Some(set(position)));
        }
    }
}

#[test]
fn errant_writes_do_not_make_a_mariadb_replica_the_most_advanced() {
    for saw in [true, false] {
        let (winner, reason) = chosen_by(saw, |cluster, _| mariadb(cluster, "0-2-120"));
        assert_eq!(winner, Ok(addr("r2")), "{saw}: {reason}");
        assert!(reason.ends_with("errant transactions"), "{saw}: {reason}");
    }
    let (winner, reason) = chosen(|cluster, _| mariadb(cluster, "0-1-90"));
    assert!(winner == Ok(addr("r2")) && reason.starts_with("promotion rule Prefer"), "the replica only lags: {reason}");
}

#[test]
fn transactions_that_could_not_be_compared_are_not_called_errant() {
    let mut cluster = Cluster::primary_and_replicas(1);
    let seen = &mut cluster.server("r1").observation;
    seen.executed = seen.executed.union(&format!("{}:1-3", seen.identity.uuid).parse().unwrap());
    let decision = decide(&SelectionInput {
        old_primary: &addr("p"),
        old_uuid: None,
        old: None,
        old_set: None,
        replicas: &[(addr("r1"), seen.clone())].into(),
        absent: &BTreeMap::new(),
        rejected: &BTreeMap::new(),
        chosen_before: &BTreeSet::new(),
        wanted: None,
        policy: &policy(),
        semi_sync: true,
        lossless: true,
        required_set: None,
    });
    let reason = &decision.candidates[0].reason;
    assert!(decision.outcome.is_err() && reason.contains("may have 3 errant transactions; "), "{reason}");
}

/// The last probe of `p` shows a feed that is still connecting, so the `server_id` of its source is unknown.
#[test]
fn mariadb_transactions_of_a_feed_that_has_just_started_are_not_errant() {
    let fed = |cluster: &mut Cluster, written: &str| {
        mariadb(cluster, "0-1-90");
        let mut feed = cluster.server("r2").observation.channels[0].clone();
        (feed.name, feed.source, feed.received) = ("feed".to_owned(), Some(addr("legacy")), GtidSet::default());
        cluster.snapshot.scope.feeds.insert(addr("legacy"));
        cluster.server("p").observation.channels.push(feed);
        let position: GtidSet = "0-1-100,9-7-3".parse().unwrap();
        for name in REPLICAS {
            let seen = &mut cluster.server(name).observation;
            seen.written = GtidSet::of_binlog_state(if name == "r1" { written } else { "0-1-100,9-7-3" }).unwrap();
            seen.executed = position.clone();
            (seen.channels[0].received, seen.channels[0].applied) = (position.clone(), Some(position.clone()));
        }
    };
    let (winner, reason) = chosen(|cluster, _| fed(cluster, "0-1-100,9-7-3"));
    assert_eq!(winner, Ok(addr("r1")), "{reason}");
    for errant in ["0-1-100,9-7-3,9-2-2", "0-1-100,9-7-4"] {
        let (winner, reason) = chosen(|cluster, _| fed(cluster, errant));
        assert!(winner == Ok(addr("r2")) && reason.contains("errant transaction"), "{errant}: {reason}");
    }
}

/// `r3` lacks transactions that `r1` has purged from its binary logs.
#[test]
fn server_with_binary_logs_that_other_replicas_need_is_preferred() {
    let purged = |cluster: &mut Cluster, policy: &mut Policy, wanted| {
        policy.servers.entry(addr("r1")).or_default().promotion = wanted;
        let lagging = &mut cluster.server("r3").observation;
        lagging.executed = transactions(1, 50);
        lagging.channels[0].received = transactions(1, 50);
        cluster.server("r1").observation.purged = transactions(1, 60);
    };
    assert_eq!(chosen(|c, p| purged(c, p, None)).0, Ok(addr("r2")));
    assert_eq!(
        chosen(|c, p| purged(c, p, Some(PromotionRule::Prefer))).0,
        Ok(addr("r1")),
        "the rule in the spec decides"
    );
    let behind = |cluster: &mut Cluster, policy: &mut Policy| {
        purged(cluster, policy, None);
        cluster.server("r2").observation.executed = transactions(1, 99);
    };
    assert_eq!(
        chosen(behind).0,
        Ok(addr("r1")),
        "clients would wait for the other replica, which may be altering a large table"
    );
    let broken: [Change; 4] = [
        |cluster, _| cluster.server("r3").observation.channels[0].applier_running = false,
        |cluster, _| {
            let error = ThreadError { code: 1236, message: String::new() };
            cluster.server("r3").observation.channels[0].receiver_error = Some(error);
        },
        |cluster, _| cluster.server("r3").observation.channels.clear(),
        |_, policy| assert!(policy.maintenance.insert(addr("r3"))),
    ];
    for (change, number) in broken.into_iter().zip(1..) {
        let lost = |cluster: &mut Cluster, policy: &mut Policy| {
            purged(cluster, policy, None);
            change(cluster, policy);
        };
        assert_eq!(chosen(lost).0, Ok(addr("r1")), "{number}: the third replica had already lost its source");
    }
}

#[test]
fn no_server_is_promoted_outside_the_required_zone() {
    let (winner, reason) = chosen(|c, p| place(c, p, Within::Zone, ["a", "b", "b", "b"]));
    assert_eq!(
        (winner, reason.as_str()),
        (
            Err(NoCandidate::NobodyEligible),
            "the server is in a different zone than the primary, which promotion.within forbids"
        )
    );
}

/// If the other server were promoted, the waiting epoch row would become an errant transaction.
#[test]
fn previously_chosen_server_with_a_waiting_epoch_write_ranks_first() {
    for waits in ["r1", "r2"] {
        let mut cluster = Cluster::primary_and_replicas(2);
        cluster.semi_sync(1);
        let source = cluster.server("p").observation.semi_sync.source.clone();
        cluster.server(waits).observation.semi_sync.source = source.map(|it| SemiSyncSource { waiting: 1, ..it });
        let replicas: BTreeMap<_, _> =
            ["r1", "r2"].map(|name| (addr(name), cluster.server(name).observation.clone())).into();
        let decision = decide(&SelectionInput {
            old_primary: &addr("p"),
            old_uuid: None,
            old: None,
            old_set: None,
            replicas: &replicas,
            absent: &BTreeMap::new(),
            rejected: &BTreeMap::new(),
            chosen_before: &replicas.values().map(|seen| seen.identity.uuid.clone()).collect(),
            wanted: None,
            policy: &policy(),
            semi_sync: true,
            lossless: true,
            required_set: None,
        });
        assert_eq!(decision.outcome.map(|chosen| chosen.server), Ok(addr(waits)));
    }
}

/// Returns the choice between `r1`, which is in the primary's zone, and `r2`. Each has a backlog of 20,000
/// transactions, and applied the given number in the last second.
fn chosen_by_speed(applied: [u64; 2], r2_zone: &str) -> ServerAddr {
    let change = |cluster: &mut Cluster, policy: &mut Policy| {
        policy.servers.entry(addr("r1")).or_default().promotion = None;
        policy.servers.entry(addr("r3")).or_default().promotion = Some(PromotionRule::MustNot);
        for (name, zone) in [("p", "a"), ("r1", "a"), ("r2", r2_zone)] {
            policy.servers.entry(addr(name)).or_default().zone = Some(zone.to_owned());
        }
        cluster.server("p").observation.executed = transactions(1, 50_000);
        for before in [applied, [0, 0]] {
            cluster.advance(1000);
            for (name, before) in ["r1", "r2"].into_iter().zip(before) {
                let seen = &mut cluster.server(name).observation;
                (seen.executed, seen.channels[0].received) =
                    (transactions(1, 30_000 - before), transactions(1, 50_000));
            }
            cluster.look();
        }
    };
    chosen(change).0.unwrap()
}

#[test]
fn replica_that_finishes_first_is_chosen_unless_the_zone_costs_little() {
    assert_eq!(chosen_by_speed([4000, 5000], "a"), addr("r2"));
    assert_eq!(chosen_by_speed([4000, 5000], "b"), addr("r1"));
    assert_eq!(chosen_by_speed([1000, 5000], "b"), addr("r2"));
}

#[test]
fn preferred_replica_with_stopped_replication_is_chosen_or_its_record_says_why_not() {
    let cases: [(Change, &str, &str); 4] = [
        (|_, _| {}, "r1", "left to apply"),
        (
            |c, _| ["r2", "r3"].into_iter().for_each(|name| c.server(name).observation.purged = transactions(1, 95)),
            "r2",
            "passed over because it lacks transactions and cannot fetch them from the most advanced replica",
        ),
        (|c, _| c.server("r1").observation.setup.skips_errors = true, "r2", "because its applier skips errors"),
        (
            |c, _| {
                for name in REPLICAS {
                    c.server(name).observation.channels[0].received = transactions(1, 9000);
                }
            },
            "r2",
            "because its applier is stopped and has a long backlog",
        ),
    ];
    for (change, expected, why) in cases {
        let (winner, reason) = chosen(|cluster, policy| {
            let seen = &mut cluster.server("r1").observation;
            (seen.executed, seen.channels[0].received) = (transactions(1, 90), transactions(1, 90));
            (seen.channels[0].receiver, seen.channels[0].applier_running) = (Receiver::Stopped, false);
            change(cluster, policy);
        });
        assert!(winner == Ok(addr(expected)) && reason.contains(why), "{winner:?}: {reason}");
    }
}

#[test]
fn cold_instance_is_promoted_last_unless_it_has_a_rule() {
    let (snapshot, mut policy) = (Cluster::primary_and_replicas(1).look(), policy());
    let rule = |policy: &Policy| rule_of(&addr("r1"), snapshot.last(&addr("r1")).unwrap(), policy);
    assert_eq!(rule(&policy), PromotionRule::Neutral);
    policy.servers.entry(addr("r1")).or_default().instance = Some(InstanceRole::JoiningOrLeaving);
    assert_eq!(rule(&policy), PromotionRule::PreferNot);
    policy.promotion.rules.push((crate::model::policy::RuleMatch::default(), PromotionRule::MustNot));
    assert_eq!(rule(&policy), PromotionRule::MustNot);
}
