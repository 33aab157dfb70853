//! Fault injection tests. Real MySQL servers and operators run in separate network namespaces, with a real API server
//! behind a fault-injecting proxy. Writers record the outcome of every insert, and the invariants are checked at the
//! end.
//!
//! `make test-faults` runs all scenarios, `make test-faults FAULTS=F01,F05` runs a selection, and `make test` runs a
//! few. Each scenario prints a table row.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing, reason = "a test")]
#![allow(missing_docs, unreachable_pub, clippy::print_stdout, clippy::print_stderr, reason = "a test that reports")]

mod api;
mod chains;
mod clocks;
mod crashes;
mod defaults;
mod disks;
#[path = "../support/account.rs"]
mod documented;
mod explained;
mod forced;
mod invariants;
mod long;
mod managed;
mod network;
mod operators;
mod overload;
mod pod;
mod points;
mod preferred;
mod primary;
mod proxied;
mod replicas;
mod scenario;
mod semi_sync;
mod sessions;
mod soak;
mod stalls;
mod switchovers;
mod takeovers;
mod testbed;
mod tls;
mod upgrades;
mod waits;
mod writes;

use scenario::Scenario;

fn all() -> Vec<Scenario> {
    let all = [
        primary::scenarios(),
        defaults::scenarios(),
        network::scenarios(),
        semi_sync::scenarios(),
        managed::scenarios(),
        stalls::scenarios(),
        disks::scenarios(),
        replicas::scenarios(),
        preferred::scenarios(),
        chains::scenarios(),
        crashes::scenarios(),
        operators::scenarios(),
        clocks::scenarios(),
        api::scenarios(),
        sessions::scenarios(),
        long::scenarios(),
        tls::scenarios(),
        forced::scenarios(),
        switchovers::scenarios(),
        proxied::scenarios(),
    ];
    let mut all: Vec<_> = all.into_iter().flatten().collect();
    let number = |scenario: &Scenario| scenario.name.split('-').next().unwrap_or_default().to_owned();
    all.sort_by_key(number);
    all
}

/// Scenarios of `make test-all`: each kind of fault once, and the MariaDB cases that docs/versions.md names.
/// dev/test/gate.txt names those of `make test`.
mod gate {
    macro_rules! scenarios {
        ($($test:ident: $name:literal,)*) => {$(
            #[tokio::test(flavor = "multi_thread")]
            async fn $test() {
                super::scenario::run(super::all(), |name| name == $name, 1).await;
            }
        )*};
    }

    scenarios! {
        d01: "D01",
        d01_mariadb: "D01-mariadb",
        d08: "D08",
        d09: "D09",
        f01: "F01",
        f01_mariadb: "F01-mariadb",
        f03: "F03",
        f05: "F05",
        f07: "F07",
        f31_after_claim: "F31-after-Claim",
        p01: "P01",
        s01_mariadb: "S01-mariadb",
    }
}

/// Runs the fault scenarios, which takes minutes. `BATON_FAULTS` selects scenarios by full name or by the part before
/// the first dash. `BATON_TIMES` sets the number of runs of each.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes: make test-faults"]
async fn every_fault_is_survived() {
    let wanted = std::env::var("BATON_FAULTS").unwrap_or_default();
    let times = std::env::var("BATON_TIMES").ok().map_or(1, |times| times.parse().expect("BATON_TIMES is a number"));
    scenario::run(all(), |name| scenario::wants(&wanted, name), times).await;
}

/// Upgrades from the operator in `BATON_RELEASED_BINARY`.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release: dev/test.sh upgrade_servers"]
async fn upgrade_protects_existing_servers() {
    scenario::run(upgrades::scenarios(), |_| true, 1).await;
}

/// Runs `BATON_TIMES` switchovers and as many kills of the primary, 50 by default, on a quiet and on an overloaded machine.
/// `BATON_FAULTS` selects series by name, such as `kill-overload`, or by the part before the dash.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes hours: make test-overload"]
async fn overload_only_slows_recoveries_down() {
    let times = std::env::var("BATON_TIMES").ok().map_or(50, |times| times.parse().expect("BATON_TIMES is a number"));
    assert!(times > 0, "BATON_TIMES must be at least 1");
    let wanted = std::env::var("BATON_FAULTS").unwrap_or_default();
    overload::run(|name| scenario::wants(&wanted, name), times).await;
}

/// Runs the soak test for `BATON_SOAK_HOURS` hours. `BATON_SEED` determines the sequence of faults.
/// `BATON_KEEP_LEADER=1` limits the faults to those that the leading operator survives.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes hours: make soak"]
async fn noise_causes_no_failover() {
    let variable = |name: &str| std::env::var(name).unwrap_or_default();
    let hours = variable("BATON_SOAK_HOURS").parse().expect("BATON_SOAK_HOURS is a number");
    let leader = match variable("BATON_KEEP_LEADER").as_str() {
        "" | "0" => soak::Leader::Changes,
        "1" => soak::Leader::Stays,
        other => panic!("BATON_KEEP_LEADER is {other:?}, but must be 0 or 1"),
    };
    soak::run(hours, variable("BATON_SEED").parse().expect("BATON_SEED is a number"), leader).await;
}
