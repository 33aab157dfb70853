//! Deterministic simulation of whole operators against simulated servers and a simulated API server. The leader
//! election and the cluster task are the real code. Everything else is generated from a seed, and the same seed always
//! gives the same events.
//!
//! The invariants of `docs/safety.md` are checked after every event and at the end. I10 is not checked, because the
//! simulation has no hooks.
//!
//! A failing seed prints its whole log. `BATON_SEED=n` runs only that seed and always prints its log: `BATON_SEED=42
//! cargo test -p baton-engine --test simulation one -- --nocapture`. Every seed that has found a bug is kept in
//! `simulation/seeds.txt`.
#![allow(
    missing_docs,
    unreachable_pub,
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::print_stdout
)]

mod rebuild_tests;
#[path = "world.rs"]
mod world;

use baton_core::model::gtid::GtidSet;
use world::{
    coverage::{
        ADOPTED, CLONE_INTERRUPTED, JOB_FINISHED, JOB_REPLACED, OFFER_ACCEPTED, PROMISE_KEPT, REBUILT, SOURCE_TESTED,
        SYNC_DEFERRED,
    },
    run::{self, run},
    scenario::{
        AIMED_FROM, AUTO, CHANGED_FROM, DISCOVERY_FROM, ERRORS_FROM, INSTALLATIONS_FROM, JOBS_FROM, LAPSED, MORE_FROM,
        PAIRS_FROM, REBUILDS_FROM, RULED_FROM, SEMI_SYNC_FROM, STALLED_FROM, STANDBY_FROM, STEPS_FROM, SWITCHED_FROM,
        Scenario, UNTUNED_FROM, WAITING, ZONED_FROM,
    },
    sim::State,
    statements::{Response, Statement},
    sweep,
    targeted::LATER_FROM,
};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Determines how many seeds every test run tries in addition to `seeds.txt`: about half this number from each seed
/// range.
const SEEDS: u64 = 60;

/// Runs a failing seed again, and returns its log and its failure.
fn failure_report(seed: u64) -> String {
    let again = run(seed, true);
    let failure =
        again.failure.unwrap_or_else(|| "the seed passed on a second run, so the run is not deterministic".into());
    format!("{}\nseed {seed}: {failure}", again.log.join("\n"))
}

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().unwrap_or_else(|_| panic!("{name} is not a number: {text:?}")))
}

#[test]
fn seeds_that_once_failed_pass() {
    let kept = include_str!("seeds.txt").lines().filter(|line| !line.starts_with('#') && !line.is_empty());
    for line in kept {
        let seed = line.split_whitespace().next().unwrap().parse().unwrap();
        assert!(run(seed, false).failure.is_none(), "{}", failure_report(seed));
    }
}

#[test]
fn some_seeds_pass() {
    let (mut unanswered, mut stalled, mut promises) = (0, 0, 0);
    let kinds = [
        1,
        MORE_FROM,
        AIMED_FROM,
        AIMED_FROM + LATER_FROM,
        JOBS_FROM,
        SEMI_SYNC_FROM,
        ERRORS_FROM,
        DISCOVERY_FROM,
        SWITCHED_FROM,
        WAITING.start,
        LAPSED.start,
        AUTO.start,
        ZONED_FROM,
        RULED_FROM,
        CHANGED_FROM,
        STALLED_FROM,
        INSTALLATIONS_FROM,
        REBUILDS_FROM,
        UNTUNED_FROM,
        STEPS_FROM,
        PAIRS_FROM,
    ];
    for first in kinds {
        let summary = sweep::sweep(first..=first + SEEDS / 2, 2);
        unanswered += summary.unanswered.0 + summary.unanswered.1;
        stalled += summary.stalled;
        let failed = summary.failures.first().map(|(seed, _)| failure_report(*seed));
        assert!(failed.is_none(), "{}", failed.unwrap_or_default());
        for (situation, seeds) in &summary.situations {
            let range = match *situation {
                REBUILT | CLONE_INTERRUPTED => REBUILDS_FROM,
                SOURCE_TESTED | SYNC_DEFERRED => UNTUNED_FROM,
                ADOPTED => STEPS_FROM,
                JOB_FINISHED | JOB_REPLACED | OFFER_ACCEPTED => WAITING.start,
                _ => INSTALLATIONS_FROM,
            };
            assert!(first != range || *seeds > 0, "no seed in which {situation}: {summary}");
        }
        if first != INSTALLATIONS_FROM {
            promises += summary.situations[PROMISE_KEPT];
        }
        let made = summary.failovers + summary.handed_over;
        assert!(made * 5 > usize::try_from(SEEDS).unwrap(), "too few failovers and switchovers: {summary}");
    }
    assert!(unanswered > 0, "no write had an unknown outcome");
    assert!(promises > 0, "I13 was checked only with the set-ups of real installations");
    assert!(stalled > 0, "no primary was replaced because its disk stalled");
}

#[test]
fn standby_survives_faults_without_a_recovery_and_can_be_promoted() {
    let mut moved = 0;
    for seed in STANDBY_FROM..=STANDBY_FROM + SEEDS / 2 {
        let outcome = run(seed, true);
        assert!(outcome.failure.is_none(), "{}", failure_report(seed));
        assert_eq!((outcome.failovers, outcome.reopened), (0, 1), "seed {seed}");
        moved += usize::from(outcome.log.iter().any(|line| line.ends_with("is the head")));
    }
    assert!(moved > 5, "the head moved in only {moved} runs");
}

/// Returns a cluster whose primary was killed while a write waited for a semi-sync ACK, and has restarted.
fn with_an_unanswered_write() -> State {
    let mut state = Scenario::draw(3, false).state;
    let fleet = &mut state.fleet;
    let primary = &mut fleet.servers[0];
    (primary.config.boots_fenced, primary.source_side, primary.wait_count) = (true, true, 1);
    (0..fleet.servers.len()).for_each(|replica| fleet.stop_receiver(replica));
    assert!(fleet.write(0) && fleet.acknowledged.is_empty());
    fleet.kill(0);
    fleet.boot(0, false);
    let primary = &mut fleet.servers[0];
    (primary.read_only, primary.super_read_only) = (false, false);
    state
}

/// The checker must detect both violations of I2: a write that is present and later missing, and one that is missing
/// and later present.
#[test]
fn checker_detects_a_write_whose_outcome_changes() {
    for found_first in [true, false] {
        let mut state = with_an_unanswered_write();
        let (with, without) = (state.fleet.servers[0].executed.clone(), GtidSet::default());
        assert_eq!(with.count(), 1);
        let (first, second) = if found_first { (with, without) } else { (without, with) };
        for set in [first.clone(), first, second] {
            assert_eq!(state.fleet.broken, None);
            state.fleet.servers[0].executed = set;
            state.check_unanswered_writes();
        }
        assert!(state.fleet.broken.is_some_and(|broken| broken.starts_with("I2")));
    }
}

/// The simulated server behaves like the real one in `tests/mysql/stall.rs`. The probe counts the commit while the
/// binary log does not advance, and fencing still takes effect. When the disk recovers, the transaction commits without
/// being confirmed to the client.
#[test]
fn commit_on_a_stalled_disk_is_reported_and_fenced() {
    let mut state = Scenario::draw(3, false).state;
    let fleet = &mut state.fleet;
    fleet.stall_disk(0);
    assert!(fleet.write(0));
    let shown = |now: u64| fleet.servers[0].commits(now);
    let (early, late) = (shown(fleet.now), shown(fleet.now + 1000));
    assert_eq!((early.waiting, late.waiting), (0, 1));
    assert!(late.binlog_writes.is_some() && late == shown(fleet.now + 5000));
    let Response::Session(session) = fleet.execute(0, 0, &Statement::Connect(None), 0) else { panic!("no session") };
    for statement in [Statement::Offline(true), Statement::SemiSyncSource(false, 0)] {
        assert!(matches!(fleet.execute(0, session, &statement, 0), Response::Done));
    }
    assert!(matches!(fleet.execute(0, session, &Statement::CloseOffline, 0), Response::Wait));
    assert!(matches!(fleet.execute(0, session, &Statement::CloseOffline, 400), Response::Done));
    assert!(!fleet.servers[0].open() && !fleet.servers[0].read_only && fleet.servers[0].executed.is_empty());
    fleet.heal_disk(0);
    assert!(fleet.servers[0].executed.count() == 1 && fleet.acknowledged.is_empty());
    assert!(matches!(fleet.execute(0, session, &Statement::CloseOffline, 0), Response::Done));
    assert!(fleet.servers[0].read_only);
}

/// Returns a cluster whose replicas have applied one confirmed write. Replica 1 has a filter that dropped its rows.
fn with_a_filtered_replica() -> State {
    let mut state = Scenario::draw(3, false).state;
    let fleet = &mut state.fleet;
    (fleet.servers[0].source_side, fleet.servers[1].drops_rows) = (false, true);
    assert!(fleet.write(0));
    let written = fleet.acknowledged.clone();
    for replica in [1, 2] {
        fleet.filter_received(replica, 0, &written);
        fleet.servers[replica].executed = written.clone();
    }
    state
}

#[test]
fn promoting_a_replica_that_has_gtids_without_rows_is_detected() {
    let mut fleet = with_a_filtered_replica().fleet;
    fleet.check_rows(2);
    assert_eq!(fleet.broken, None);
    fleet.check_rows(1);
    assert!(fleet.broken.is_some_and(|broken| broken.starts_with("I1")));
}

#[test]
fn same_seed_gives_the_same_run() {
    for seed in [3, REBUILDS_FROM + 1] {
        let (first, second) = (run(seed, true), run(seed, true));
        assert!(first.log.len() > 100, "{}", first.log.len());
        assert_eq!(first.log, second.log);
    }
}

/// Runs the seed in `BATON_SEED` and prints its log.
#[test]
fn one() {
    let Some(seed) = number("BATON_SEED") else { return };
    let outcome = run(seed, true);
    println!("{}", outcome.log.join("\n"));
    println!("seed {seed}: {outcome:?}", outcome = run::Outcome { log: Vec::new(), ..outcome });
}

/// Runs `BATON_SEEDS` seeds, starting at `BATON_FIRST_SEED`, on `BATON_JOBS` threads. `make simulate` calls this test.
#[test]
#[ignore = "dev/simulate.sh runs it, optimised"]
fn many() {
    let (first, count) = (number("BATON_FIRST_SEED").unwrap_or(1), number("BATON_SEEDS").unwrap_or(1000));
    let jobs = number("BATON_JOBS").and_then(|jobs| usize::try_from(jobs).ok());
    let threads = jobs.unwrap_or_else(|| std::thread::available_parallelism().map_or(2, usize::from));
    let summary = sweep::sweep(first..=first + count - 1, threads);
    println!("{summary}");
    assert!(summary.failures.is_empty(), "{}", failure_report(summary.failures[0].0));
}
