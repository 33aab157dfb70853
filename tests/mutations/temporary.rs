//! Checks for the rules on source tests and on deferred syncing. Each function returns whether its rule is in effect.

use std::ops::ControlFlow::Break;

use baton::{
    core::{
        diagnose::analysis::{Analysis, analyse, source_tests},
        failover::recovery::{
            Cause,
            machine::{Effect, Machine},
        },
        model::{
            action::Action,
            id::Epoch,
            observation::{BinlogSync, FailureKind, Receiver, SourceTest},
            version::Version,
        },
    },
    mysql::dialect::binlog_sync,
    testing::snapshot::{Cluster, addr, policy},
};

use super::drive::drive;

/// Checks that a test which still hangs from an earlier outage does not cause a failover.
pub fn earlier_source_test_is_no_evidence() -> bool {
    let mut cluster = Cluster::primary_and_replicas(1);
    cluster.server("r1").hears = false;
    cluster.server("r1").observation.channels[0].heartbeat_interval_ms = Some(30_000);
    cluster.look();
    cluster.server("r1").observation.setup.source_test =
        Some(SourceTest { source: Some(addr("p")), receiver: Receiver::Connecting, error: None });
    for round in 0..4 {
        cluster.advance(500);
        cluster.look();
        if round == 0 {
            cluster.fail("p", FailureKind::Silent);
        }
    }
    !analyse(&cluster.snapshot, &policy()).iter().any(Analysis::calls_for_failover)
}

/// Checks that a replica which sends ACKs gets no source test, although its heartbeats are too rare.
pub fn semi_sync_replica_makes_no_test() -> bool {
    let mut cluster = Cluster::primary_and_replicas(1);
    cluster.semi_sync(1);
    cluster.server("r1").hears = false;
    let seen = &mut cluster.server("r1").observation;
    (seen.setup.tests_source, seen.channels[0].heartbeat_interval_ms) = (true, Some(30_000));
    cluster.look();
    cluster.fail("p", FailureKind::Silent);
    for ms in [500, 50] {
        cluster.advance(ms);
        cluster.look();
    }
    source_tests(&cluster.snapshot, &policy(), &analyse(&cluster.snapshot, &policy())).is_empty()
}

/// Checks that a server on which an earlier executor deferred syncing is not made writable in that state.
pub fn syncing_is_restored_before_writes() -> bool {
    let mut cluster = Cluster::primary_and_replicas(1);
    cluster.server("r1").observation.setup.binlog_sync = BinlogSync::Deferred;
    cluster.look();
    cluster.fail("p", FailureKind::Refused);
    cluster.lose_source("r1");
    let snapshot = cluster.look();
    let cause = Cause { analysis: "DeadPrimary".to_owned(), server: addr("p"), reason: String::new() };
    let mut machine = Machine::new(&snapshot, &policy(), cause, Epoch(7), "a", snapshot.at);
    let verdict = drive(&mut machine, &snapshot, |effect| match effect {
        Effect::Act(_, Action::RestoreBinlogSync, _) => Some(Break(true)),
        Effect::Act(_, Action::Unfence, _) => Some(Break(false)),
        _ => None,
    });
    verdict.unwrap()
}

/// Checks that syncing is not deferred where a host crash could separate the rows from their GTIDs.
pub fn syncing_is_deferred_only_where_innodb_suffices() -> bool {
    let deferrable =
        |patch, flush_log| binlog_sync::state(Version::mysql(8, 0, patch), 1, flush_log) == BinlogSync::Deferrable;
    deferrable(17, 1) && !deferrable(16, 1) && !deferrable(17, 2)
}
