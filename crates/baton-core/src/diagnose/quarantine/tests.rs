//! Tests of which servers are quarantined and how they are judged, by example and for all quorum sizes.

use proptest::prelude::*;

use super::*;
use crate::{
    diagnose::analysis::analyse,
    failover::recovery::{Phase, StepRecord},
    testing::{
        record::recovery,
        snapshot::{Cluster, addr, policy, transactions},
    },
};

/// Returns the record of a failover from `p` to `r1` under lossless semi-sync, in which the replicas `stopped` were
/// stopped in time.
fn record(ackers: &[&str], wait_count: u32, stopped: &[&str]) -> Recovery {
    let mut record = recovery(7, "baton-0", &addr("p"));
    (record.phase, record.new_primary) = (Phase::Succeeded, Some(addr("r1")));
    (record.wait_count, record.lossless) = (wait_count, true);
    record.unknown_ackers = 0;
    record.ackers = ackers.iter().copied().map(addr).collect();
    (record.lost, record.promoted_set) = (Some(Loss::None), Some(transactions(1, 100)));
    record.timings.fenced = Some(50);
    record.steps = stopped.iter().map(|name| step(name, 40)).collect();
    record
}

fn step(server: &str, started_ms: u64) -> StepRecord {
    let step = Action::StopReceiver.name().to_owned();
    StepRecord { step, server: addr(server), started_ms, took_ms: 5, outcome: Outcome::Done }
}

/// Builds a cluster in which `r1` is the primary, and the old primary `p` is back with three errant transactions.
fn replaced() -> Cluster {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.look();
    let fenced = &mut cluster.server("p").observation;
    (fenced.settings.super_read_only, fenced.settings.read_only) = (true, true);
    fenced.executed = transactions(1, 103);
    let new = &mut cluster.server("r1").observation;
    (new.settings.super_read_only, new.settings.read_only) = (false, false);
    new.channels.clear();
    cluster.snapshot.primary = Some(addr("r1"));
    cluster
}

fn evaluated(cluster: &mut Cluster, record: &Recovery) -> Vec<Quarantined> {
    cluster.advance(10);
    cluster.look_at("p");
    cluster.advance(10);
    cluster.look_at("r1");
    find(&cluster.snapshot, &analyse(&cluster.snapshot, &policy()), Some(record))
}

#[test]
fn errant_transactions_of_a_fenced_primary_were_never_confirmed() {
    let found = evaluated(&mut replaced(), &record(&["r1", "r2"], 1, &["r1", "r2"]));
    let [one] = found.as_slice() else { panic!("{found:?}") };
    assert_eq!((one.server.clone(), one.record.as_deref()), (addr("p"), Some("shop-7")));
    assert_eq!(one.extra, Some(transactions(1, 103).subtract(&transactions(1, 100))));
    assert_eq!(one.acknowledged, Acknowledged::Impossible, "{}", one.reason);
}

/// The old primary died before any probe saw its last errant transaction.
#[test]
fn grown_errant_set_is_reported_only_after_the_next_primary_probe() {
    let mut cluster = replaced();
    let record = record(&["r1", "r2"], 1, &["r1", "r2"]);
    cluster.server("p").observation.executed = transactions(1, 102);
    evaluated(&mut cluster, &record);
    cluster.server("p").observation.executed = transactions(1, 103);
    cluster.advance(10);
    cluster.look_at("p");
    let found = find(&cluster.snapshot, &analyse(&cluster.snapshot, &policy()), Some(&record));
    assert_eq!(found[0].extra, None);
    let found = evaluated(&mut cluster, &record);
    assert_eq!(found[0].extra, Some(transactions(1, 103).subtract(&transactions(1, 100))));
}

#[test]
fn quarantine_state_is_unknown_until_compared_with_the_primary() {
    let mut cluster = Cluster::primary_and_replicas(2);
    assert_eq!(not_yet_compared(&cluster.snapshot).len(), 2);
    cluster.look_at("r1");
    cluster.advance(10);
    cluster.look_at("p");
    assert_eq!(not_yet_compared(&cluster.snapshot).into_iter().collect::<Vec<_>>(), [addr("r2")]);
    cluster.look();
    assert!(not_yet_compared(&cluster.snapshot).is_empty());
}

/// A named change to the record that breaks the proof.
type Gap = (&'static str, fn(&mut Recovery));

#[test]
fn any_gap_in_the_proof_means_commits_may_have_been_confirmed() {
    let whole = record(&["r1", "r2"], 1, &["r1", "r2"]);
    let gaps: [Gap; 9] = [
        ("asynchronous", |record| record.wait_count = 0),
        ("may fall back", |record| record.lossless = false),
        ("one of two stopped", |record| record.steps.truncate(1)),
        ("the same one twice", |record| record.steps[1].server = addr("r1")),
        ("an unknown semi-sync replica", |record| record.unknown_ackers = 1),
        ("stopped too late", |record| record.steps[1].started_ms = 48),
        ("not stopped", |record| record.steps[1].outcome = Outcome::Failed("no answer".to_owned())),
        ("loss unknown", |record| record.lost = Some(Loss::Unknown)),
        ("no promoted set", |record| record.promoted_set = None),
    ];
    for (name, gap) in gaps {
        let mut record = whole.clone();
        gap(&mut record);
        let found = evaluated(&mut replaced(), &record);
        assert_eq!(found[0].acknowledged, Acknowledged::Possible, "{name}");
    }
}

#[test]
fn old_primary_that_returns_writable_may_have_confirmed_commits() {
    let record = record(&["r1", "r2"], 1, &["r1", "r2"]);
    let mut cluster = replaced();
    let settings = cluster.server("p").observation.settings.clone();
    let open = &mut cluster.server("p").observation.settings;
    (open.super_read_only, open.read_only) = (false, false);
    let found = evaluated(&mut cluster, &record);
    assert_eq!(
        (found[0].acknowledged, found[0].extra.clone()),
        (Acknowledged::Possible, None),
        "the errant set may still grow"
    );
    cluster.server("p").observation.settings = settings;
    let found = evaluated(&mut cluster, &record);
    assert_eq!(found[0].acknowledged, Acknowledged::Possible, "{}", found[0].reason);
    assert!(found[0].extra.is_some());
    // An old primary that resumes with lossless semi-sync still on cannot confirm any commit.
    let mut cluster = replaced();
    let asleep = cluster.server("p").observation.settings.clone();
    cluster.semi_sync(1);
    let open = &mut cluster.server("p").observation.settings;
    (open.super_read_only, open.read_only) = (false, false);
    evaluated(&mut cluster, &record);
    cluster.server("p").observation.settings = asleep;
    assert_eq!(evaluated(&mut cluster, &record)[0].acknowledged, Acknowledged::Impossible);
}

#[test]
fn errant_transactions_on_a_replica_count_as_possibly_confirmed() {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.look();
    let errant = transactions(2, 4);
    let executed = cluster.server("r1").observation.executed.clone();
    cluster.server("r1").observation.executed = executed.union(&errant);
    cluster.server("r1").observation.settings.super_read_only = false;
    let probe = |cluster: &mut Cluster| {
        cluster.look_at("r1");
        cluster.advance(10);
        cluster.look_at("p");
        find(&cluster.snapshot, &analyse(&cluster.snapshot, &policy()), None)
    };
    let found = probe(&mut cluster);
    assert_eq!(
        (found.len(), found[0].record.clone(), found[0].extra.clone()),
        (1, None, None),
        "the errant set was only just found"
    );
    assert_eq!(found[0].acknowledged, Acknowledged::Possible);
    for _ in 0..31 {
        cluster.advance(1000);
        probe(&mut cluster);
    }
    assert_eq!(probe(&mut cluster)[0].extra, Some(errant), "the errant set has been unchanged long enough");
    cluster.server("r1").observation.executed = executed.union(&transactions(2, 5));
    assert_eq!(probe(&mut cluster)[0].extra, None, "the errant set has grown");
}

proptest! {
    /// With N known and unknown semi-sync replicas, W required ACKs and R stopped replicas, the proof holds exactly
    /// when R >= N - W + 1.
    #[test]
    fn proof_holds_exactly_when_a_quorum_of_replicas_was_stopped(known in 1usize..6, unknown in 0u32..3, wait_count in 1u32..4, stopped in 0usize..6) {
        let names: Vec<_> = (1..=known).map(|number| format!("a{number}")).collect();
        let names: Vec<_> = names.iter().map(String::as_str).collect();
        let stopped = stopped.min(known);
        let mut record = record(&names, wait_count, &names[..stopped]);
        record.unknown_ackers = unknown;
        let proven = doubt(&record, &ServerState::default()).is_none();
        let needed = (known as i64 + i64::from(unknown) - i64::from(wait_count) + 1).max(1);
        prop_assert_eq!(proven, stopped as i64 >= needed);
        let state = ServerState { loose: true, ..ServerState::default() };
        prop_assert!(doubt(&record, &state).is_some());
    }

    /// The reported errant set is the old primary's set minus the new primary's. An empty difference means no
    /// quarantine.
    #[test]
    fn errant_set_is_the_difference_of_the_gtid_sets(shared in 100u64..200, own in 0u64..50) {
        let mut cluster = replaced();
        cluster.server("p").observation.executed = transactions(1, shared + own);
        cluster.server("r1").observation.executed = transactions(1, shared).union(&transactions(2, 9));
        let found = evaluated(&mut cluster, &record(&["r1", "r2"], 1, &["r1", "r2"]));
        let count = found.first().and_then(|one| one.extra.as_ref()).map_or(0, GtidSet::count);
        prop_assert_eq!((count, found.is_empty()), (own, own == 0));
    }
}
