//! Mutation tests for the safety rules in `crates/baton-core/src/rules.rs`. Each rule is disabled in turn, and
//! simulation seeds run until one violates an invariant. If nothing detects a disabled rule, either the simulation has
//! a gap or the rule is unnecessary. `make mutations` runs this test and writes docs/safety-rules.md.
//!
//! `BATON_RULE=Quorum` tests a single rule. `BATON_SEEDS=n` limits the number of seeds per rule. `BATON_SEED=n` with
//! `BATON_RULE` prints the log of that seed with that rule disabled.
#![allow(
    missing_docs,
    unreachable_pub,
    dead_code,
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::print_stdout
)]

mod cases;
mod deadline;
mod drive;
mod failed_steps;
#[path = "../mysql/hung.rs"]
mod hung;
#[path = "../../crates/baton-core/tests/model/recovery/missed.rs"]
mod missed;
mod pause;
#[path = "../../crates/baton-core/tests/failover/protection.rs"]
mod protection;
mod relay_logs;
#[path = "../../crates/baton-core/tests/failover/rewind.rs"]
mod rewind;
mod routing;
mod server_checks;
#[path = "../mysql/setup.rs"]
mod setup;
mod shards;
#[path = "../../crates/baton-engine/tests/cluster/task.rs"]
mod task;
mod temporary;
#[path = "../../crates/baton-engine/tests/simulation/world.rs"]
mod world;

use std::{fmt::Write, fs, path::Path, time::Instant};

use baton::core::rules::{Rule, switch_off};
use world::{
    run::run,
    scenario::{AIMED_FROM, MORE_FROM},
    targeted::{AIMS, LATER, LATER_FROM},
};

/// Default number of seeds to try per rule.
const SEEDS: usize = 3000;
/// Number of seeds to try for each targeted simulation scenario.
const ROUNDS: u64 = 12;
/// Number of characters of a violation message to include in the report.
const WORDS: usize = 90;

/// Rules whose removal no seed detects, because another mechanism provides the same protection.
const COVERED: &[(Rule, &str)] = &[
    (Rule::GiveUpRestores, "no seed: housekeeping also restarts stopped receivers"),
    (Rule::ClaimEnds, "no seed: `ServerDeadline` gives the same protection; tested on real servers in `tests/mysql`"),
];

/// A rule, the name of its dedicated check, and the check, which returns whether the rule is in effect.
type Case = (Rule, &'static str, fn() -> bool);

/// Rules that have a dedicated check.
const CASES: &[Case] = &[
    (Rule::GapVoids, "pause::operator_pause_is_not_primary_downtime", pause::operator_pause_is_not_primary_downtime),
    (Rule::InTime, "deadline::expired_statement_is_not_executed", deadline::expired_statement_is_not_executed),
    (
        Rule::ServerDeadline,
        "server_checks::expired_promotion_lock_keeps_read_only",
        server_checks::expired_promotion_lock_keeps_read_only,
    ),
    (
        Rule::ServerDecides,
        "server_checks::rebuild_rejects_a_different_server",
        server_checks::rebuild_rejects_a_different_server,
    ),
    (Rule::WithdrawFirst, "routing::promotion_waits_for_route_removal", routing::promotion_waits_for_route_removal),
    (
        Rule::WritesStopFirst,
        "failed_steps::promotion_waits_until_writes_are_blocked",
        failed_steps::promotion_waits_until_writes_are_blocked,
    ),
    (
        Rule::HandsOverAll,
        "failed_steps::missing_transaction_causes_rollback",
        failed_steps::missing_transaction_causes_rollback,
    ),
    (
        Rule::AloneWinner,
        "failed_steps::server_that_started_alone_is_not_replaced",
        failed_steps::server_that_started_alone_is_not_replaced,
    ),
    (Rule::OpenedStays, "failed_steps::no_abort_after_possible_writes", failed_steps::no_abort_after_possible_writes),
    (
        Rule::NoWayBack,
        "failed_steps::no_rollback_after_possible_epoch_write",
        failed_steps::no_rollback_after_possible_epoch_write,
    ),
    (
        Rule::StillComplete,
        "relay_logs::discarded_relay_log_prevents_promotion",
        relay_logs::discarded_relay_log_prevents_promotion,
    ),
    (
        Rule::InheritedChoice,
        "relay_logs::successor_waits_for_the_promoted_set",
        relay_logs::successor_waits_for_the_promoted_set,
    ),
    (
        Rule::BootIsNoPromotion,
        "relay_logs::server_that_boots_writable_is_fenced",
        relay_logs::server_that_boots_writable_is_fenced,
    ),
    (Rule::TakenBackFirst, "failed_steps::rollback_is_persisted_first", failed_steps::rollback_is_persisted_first),
    (Rule::CurrentTest, "temporary::earlier_source_test_is_no_evidence", temporary::earlier_source_test_is_no_evidence),
    (Rule::NoTestWithAcks, "temporary::semi_sync_replica_makes_no_test", temporary::semi_sync_replica_makes_no_test),
    (Rule::SyncFirst, "temporary::syncing_is_restored_before_writes", temporary::syncing_is_restored_before_writes),
    (
        Rule::CrashSafeDefer,
        "temporary::syncing_is_deferred_only_where_innodb_suffices",
        temporary::syncing_is_deferred_only_where_innodb_suffices,
    ),
    (Rule::JointLease, "shards::shard_leader_needs_the_main_lease", shards::shard_leader_needs_the_main_lease),
    (Rule::Incomparable, "cases::diverged_replicas_block_promotion", cases::diverged_replicas_block_promotion),
    (Rule::LooksTwice, "cases::one_failed_probe_causes_no_failover", cases::one_failed_probe_causes_no_failover),
    (Rule::ReceivedCounts, "cases::received_transactions_count", cases::received_transactions_count),
    (Rule::LargestWins, "cases::largest_gtid_set_is_promoted", cases::largest_gtid_set_is_promoted),
    (
        Rule::ClaimValidity,
        "cases::late_renewal_does_not_extend_the_lease",
        cases::late_renewal_does_not_extend_the_lease,
    ),
    (
        Rule::ClaimExpires,
        "cases::valid_executor_lease_is_not_taken_over",
        cases::valid_executor_lease_is_not_taken_over,
    ),
    (Rule::FailoverBudget, "cases::three_failovers_block_the_next", cases::three_failovers_block_the_next),
    (Rule::ReopenProof, "cases::incomplete_primary_stays_read_only", cases::incomplete_primary_stays_read_only),
    (Rule::SavedFirst, "cases::rebuild_waits_for_the_export", cases::rebuild_waits_for_the_export),
    (
        Rule::Unacknowledged,
        "cases::rebuild_keeps_possibly_confirmed_writes",
        cases::rebuild_keeps_possibly_confirmed_writes,
    ),
    (Rule::EmptyIsReset, "cases::empty_replica_is_not_promoted", cases::empty_replica_is_not_promoted),
];

/// The seed that detected a disabled rule, with the number of seeds tried and the violation message.
struct Caught {
    seed: u64,
    tried: usize,
    words: String,
}

/// Returns the seeds in search order: regression seeds, then seeds of targeted scenarios, then general ones.
fn seeds() -> impl Iterator<Item = u64> {
    let kept = include_str!("../../crates/baton-engine/tests/simulation/seeds.txt")
        .lines()
        .filter(|line| !line.starts_with('#') && !line.is_empty());
    let kept: Vec<u64> = kept.map(|line| line.split_whitespace().next().unwrap().parse().unwrap()).collect();
    let round = |round: u64| {
        let later = LATER_FROM + round * LATER;
        (round * AIMS..(round + 1) * AIMS).chain(later..later + LATER)
    };
    let aimed = (0..ROUNDS).flat_map(round).map(|number| AIMED_FROM + number);
    kept.into_iter().chain(aimed).chain((1..).flat_map(|number| [MORE_FROM + number, number]))
}

/// Shortens a violation message for the report table.
fn words(failure: &str) -> String {
    let plain = failure.replace("-0000-0000-0000-000000000000", "").replace('|', "/");
    plain.chars().take(WORDS).collect()
}

fn failure(seed: u64) -> Option<String> {
    let outcome = std::panic::catch_unwind(|| run(seed, false).failure);
    outcome.unwrap_or_else(|_| Some("a panic".to_owned()))
}

/// Finds the first seed that fails with the rule disabled and passes with it enabled.
fn search(rule: Rule, most: usize) -> Option<Caught> {
    seeds().take(most).enumerate().find_map(|(tried, seed)| {
        switch_off(Some(rule));
        let found = failure(seed);
        switch_off(None);
        let words = words(&found.filter(|_| failure(seed).is_none())?);
        Some(Caught { seed, tried: tried + 1, words })
    })
}

/// Returns whether a dedicated check detects that its rule is disabled.
fn detects(rule: Rule, holds: fn() -> bool) -> bool {
    assert!(holds(), "{}: the dedicated test fails with all rules enabled", rule.name());
    switch_off(Some(rule));
    let held = holds();
    switch_off(None);
    !held
}

/// Runs one seed with the named rule disabled and prints its log.
fn one(rule: &str, seed: u64) {
    switch_off(Rule::ALL.iter().copied().find(|known| known.name() == rule));
    let outcome = run(seed, true);
    println!("{}\n{:?}", outcome.log.join("\n"), outcome.failure);
    switch_off(None);
}

#[test]
fn disabling_any_safety_rule_is_detected() {
    let wanted = std::env::var("BATON_RULE").ok();
    if let (Some(rule), Ok(seed)) = (&wanted, std::env::var("BATON_SEED")) {
        return one(rule, seed.parse().unwrap());
    }
    let most = std::env::var("BATON_SEEDS").map_or(SEEDS, |text| text.parse().unwrap());
    let (mut page, mut undetected) = (String::from(HEAD), Vec::new());
    for rule in Rule::ALL.iter().copied().filter(|rule| wanted.as_deref().is_none_or(|name| name == rule.name())) {
        let (name, began) = (rule.name(), Instant::now());
        let covered = COVERED.iter().find(|(covered, _)| *covered == rule).map(|(_, why)| *why);
        let case = CASES.iter().chain(protection::CASES).chain(rewind::CASES).find(|(of, ..)| *of == rule);
        let case = case.filter(|(_, _, holds)| detects(rule, *holds)).map(|(_, name, _)| format!("`{name}`"));
        let detected_by = case.or_else(|| {
            let caught = search(rule, covered.map_or(most, |_| most / 10));
            caught.map(|Caught { seed, tried, words }| format!("{words} (seed {seed}, after {tried})"))
        });
        let model = missed::MISSED.iter().find(|(missed, _)| *missed == rule);
        let model = model.map(|(_, broken)| format!("`crates/baton-core/tests/model`: {broken}"));
        let detected_by: Vec<_> = detected_by.or(covered.map(str::to_owned)).into_iter().chain(model).collect();
        if detected_by.is_empty() {
            undetected.push(name);
        }
        let detected_by = detected_by.join("; ");
        println!("{name}: {detected_by}; {:.1} s", began.elapsed().as_secs_f64());
        let (number, place, about) = (rule.number(), rule.place(), rule.about());
        writeln!(page, "| {name} | {number} | `{place}` | {about} | {detected_by} |").unwrap();
    }
    if std::env::var_os("BATON_BLESS").is_some() && wanted.is_none() {
        fs::write(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/safety-rules.md"), page).unwrap();
    }
    assert!(undetected.is_empty(), "no test detects that these rules are disabled: {undetected:?}");
}

const HEAD: &str = "\
# Safety rules and their tests

`make mutations` generates this page. It disables each rule in `crates/baton-core/src/rules.rs` in turn, which only
test builds can do, and checks that a test fails. The last column shows what detected the missing rule:

- **A simulation seed**, with the violation of [safety.md](safety.md) that it found. `after N` is the number of seeds
  tried. Seeds that failed in the past run first (`crates/baton-engine/tests/simulation/seeds.txt`), then targeted
  scenarios (`crates/baton-engine/tests/simulation/targeted.rs`), then general seeds.
- **A dedicated test** in `tests/mutations/`. Some of these use a real MySQL server.
- **The model checker** (`crates/baton-core/tests/model`), with the invariant that was violated. It explores every
  order of events.

`no seed` means that the simulation does not detect the missing rule, because another mechanism gives the same protection.

| rule | section of design.md | enforced in | description | detected by |
| --- | --- | --- | --- | --- |
";
