//! Checks for safety rules whose removal does not break an invariant by itself. Each function returns whether its rule
//! is in effect.

use std::collections::{BTreeMap, BTreeSet};

use baton::{
    core::{
        diagnose::{analysis::analyse, quarantine},
        election::Timing,
        failover::{
            candidate,
            candidate::{Chosen, NoCandidate, SelectionInput},
            cooldown::{Failing, Past, Symptom, blocked},
            executor_lease::{ExecutorLease, overdue},
            recovery::{JobReservation, Phase},
            reopen,
            reopen::Reopening,
        },
        maintain::rebuild,
        model::{
            gtid::GtidSet,
            observation::{FailureKind, Receiver},
            policy::{PromotionRule, ReadOnlyPrimary},
            quarantine::{Acknowledged, Quarantined},
            time::Mono,
            version::Version,
        },
        report::readiness::assess,
    },
    testing::{
        record::recovery,
        snapshot::{Cluster, addr, policy, transactions, uuid},
    },
};

/// Checks that no replica is promoted if each of two replicas has a transaction from the primary that the other lacks.
pub fn diverged_replicas_block_promotion() -> bool {
    let mut cluster = Cluster::primary_and_replicas(2);
    for (name, numbers) in [("r1", "1-100:102"), ("r2", "1-101")] {
        let seen = &mut cluster.server(name).observation;
        seen.executed = format!("{}:{numbers}", uuid(1)).parse().unwrap();
        seen.channels[0].received = seen.executed.clone();
    }
    cluster.server("p").observation.executed = format!("{}:1-100", uuid(1)).parse().unwrap();
    cluster.look();
    cluster.fail("p", FailureKind::Refused);
    ["r1", "r2"].into_iter().for_each(|name| cluster.lose_source(name));
    !assess(&cluster.look(), Some(&addr("p")), &policy(), None).ready
}

/// Checks that a single refused probe of the primary does not trigger a failover, even if the replicas have lost their
/// source.
pub fn one_failed_probe_causes_no_failover() -> bool {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.look();
    cluster.advance(100);
    cluster.fail("p", FailureKind::Refused);
    ["r1", "r2"].into_iter().for_each(|name| cluster.lose_source(name));
    cluster.look();
    for name in ["r1", "r2"] {
        cluster.advance(10);
        cluster.look_at(name);
    }
    analyse(&cluster.snapshot, &policy()).iter().all(|analysis| !analysis.calls_for_failover())
}

/// Runs candidate selection on replicas given as name, executed set and received set. `r1` has the promotion rule Must.
fn outcome(replicas: &[(&str, &str, &str)]) -> Result<Chosen, NoCandidate> {
    let mut cluster = Cluster::primary_and_replicas(replicas.len());
    let set = |numbers: &str| -> GtidSet {
        if numbers.is_empty() { GtidSet::default() } else { format!("{}:{numbers}", uuid(1)).parse().unwrap() }
    };
    let mut seen = BTreeMap::new();
    for (name, executed, received) in replicas {
        let observation = &mut cluster.server(name).observation;
        (observation.executed, observation.channels[0].received) = (set(executed), set(received));
        observation.channels[0].receiver = Receiver::Stopped;
        seen.insert(addr(name), observation.clone());
    }
    let mut policy = policy();
    policy.servers.entry(addr("r1")).or_default().promotion = Some(PromotionRule::Must);
    let old = cluster.server("p").observation.clone();
    let decision = candidate::decide(&SelectionInput {
        old_primary: &addr("p"),
        old_uuid: Some(&uuid(1)),
        old: Some(&old),
        old_set: Some(&old.executed),
        replicas: &seen,
        absent: &BTreeMap::new(),
        rejected: &BTreeMap::new(),
        wanted: None,
        chosen_before: &BTreeSet::new(),
        policy: &policy,
        semi_sync: false,
        lossless: false,
        required_set: None,
    });
    decision.outcome
}

/// Checks that the replica that received more transactions wins over the one that executed more.
pub fn received_transactions_count() -> bool {
    outcome(&[("r1", "1-100", "1-100"), ("r2", "1-90", "1-101")]).is_ok_and(|chosen| chosen.set.count() == 101)
}

/// Checks that the promoted GTID set is the largest one, even if the preferred replica is behind.
pub fn largest_gtid_set_is_promoted() -> bool {
    outcome(&[("r1", "1-100", "1-100"), ("r2", "1-101", "1-101")]).is_ok_and(|chosen| chosen.set.count() == 101)
}

/// Checks that an empty replica is not promoted if the primary had transactions, even if it is the only reachable one.
pub fn empty_replica_is_not_promoted() -> bool {
    outcome(&[("r1", "", "")]).is_err()
}

/// Checks that a Job whose lease renewal was answered late stops acting before another executor may take over.
pub fn late_renewal_does_not_extend_the_lease() -> bool {
    let (started, answered) = (Mono(1000), Mono(1900));
    let until = ExecutorLease::claimed(Timing::FAST, started, answered).until();
    until.is_none_or(|until| until < started.plus_ms(Timing::FAST.lease_ms()))
}

/// Checks that a Job's executor lease cannot be taken over until its full duration has passed since the last renewal.
pub fn valid_executor_lease_is_not_taken_over() -> bool {
    let hold = JobReservation { version: "1".to_owned(), patience_ms: 3000, reason: String::new() };
    !overdue(&hold, Mono(1000), Mono(3999)) && overdue(&hold, Mono(1000), Mono(4000))
}

/// Checks that three failovers within the cooldown period block the next one, even if the new primary's process is
/// known to be dead.
pub fn three_failovers_block_the_next() -> bool {
    let past = |name: &str, age_ms| Past {
        name: name.to_owned(),
        phase: Phase::Succeeded,
        age_ms,
        acknowledged: false,
        made: Some(addr("r1")),
        old: None,
        reopened: false,
    };
    let history = [past("shop-1", 3000), past("shop-2", 2000), past("shop-3", 1000)];
    let gone =
        |history: &[Past]| blocked(history, None, 60_000, Some(Failing { server: &addr("r1"), sign: Symptom::Gone }));
    assert_eq!(gone(&history[1..]), None, "two failovers must not block a third");
    gone(&history).is_some()
}

/// Checks that a primary that restarted read-only is not made writable while a replica has a transaction that it lacks.
pub fn incomplete_primary_stays_read_only() -> bool {
    let found = |more: bool| {
        let (mut cluster, mut policy) = (Cluster::primary_and_replicas(2), policy());
        policy.failover.read_only = ReadOnlyPrimary::Automatic;
        cluster.look();
        cluster.fail("p", FailureKind::Refused);
        cluster.look();
        let primary = cluster.server("p");
        primary.failure = None;
        (primary.observation.settings.read_only, primary.observation.settings.super_read_only) = (true, true);
        if more {
            cluster.server("r1").observation.channels[0].received = transactions(1, 101);
        }
        for _ in 0..5 {
            cluster.advance(1000);
            cluster.look();
        }
        let snapshot = &cluster.snapshot;
        reopen::find(snapshot, &policy, &analyse(snapshot, &policy), &[], false)
    };
    assert!(matches!(found(false), Some(Reopening::Due(_))), "a primary with every transaction must be made writable");
    matches!(found(true), Some(Reopening::Held(..)))
}

/// Checks whether a quarantined server would be rebuilt if the policy enables rebuilds.
fn is_rebuilt(one: &Quarantined, saved: bool) -> bool {
    let mut policy = policy();
    policy.failover.rebuild = true;
    let (ackers, probes) = (BTreeSet::new(), BTreeMap::new());
    let scene = rebuild::DecisionInputs {
        policy: &policy,
        one,
        replaced: None,
        saved,
        rebuilt: false,
        account: true,
        open: None,
        primary: None,
        ackers: &ackers,
        probe_results: &probes,
        verify: false,
    };
    rebuild::check_eligibility(&scene).is_ok()
}

/// Checks that an old primary is not rebuilt before its errant transactions are exported.
pub fn rebuild_waits_for_the_export() -> bool {
    let one = Quarantined {
        server: addr("x"),
        version: Version::mysql(9, 7, 4),
        record: Some("shop-7".to_owned()),
        extra: Some(transactions(4, 3)),
        acknowledged: Acknowledged::Impossible,
        reason: "because".to_owned(),
    };
    assert!(is_rebuilt(&one, true), "the server must be rebuilt after the export");
    !is_rebuilt(&one, false)
}

/// Checks that an old primary without semi-sync is not rebuilt, because its errant transactions may have been confirmed
/// to clients.
pub fn rebuild_keeps_possibly_confirmed_writes() -> bool {
    let mut cluster = Cluster::primary_and_replicas(2);
    let old = &mut cluster.server("p").observation;
    old.executed = transactions(1, 103);
    (old.settings.read_only, old.settings.super_read_only) = (true, true);
    let new = &mut cluster.server("r1").observation;
    (new.settings.read_only, new.settings.super_read_only) = (false, false);
    new.channels.clear();
    cluster.snapshot.primary = Some(addr("r1"));
    for name in ["p", "r1"] {
        cluster.advance(10);
        cluster.look_at(name);
    }
    let mut record = recovery(7, "a", &addr("p"));
    (record.phase, record.new_primary) = (Phase::Succeeded, Some(addr("r1")));
    let found = quarantine::find(&cluster.snapshot, &[], Some(&record));
    assert_eq!(found[0].extra.as_ref().map(GtidSet::count), Some(3), "{found:?}");
    !is_rebuilt(&found[0], true)
}
