//! Tests of the switchover pre-checks.

use super::*;
use crate::{
    model::{
        observation::{FailureKind, HolderKind, SemiSyncSource},
        policy::{PromotionRule, SemiSync},
        version::Version,
    },
    testing::snapshot::{Cluster, addr, policy, transactions},
};

fn checked(cluster: &mut Cluster, wanted: Option<&str>) -> Checked {
    check(wanted.map(addr).as_ref(), &cluster.look(), &policy()).unwrap()
}

fn objections(cluster: &mut Cluster, wanted: Option<&str>) -> String {
    checked(cluster, wanted).objections()
}

#[test]
fn target_is_the_requested_server_or_the_best_candidate() {
    let mut cluster = Cluster::primary_and_replicas(2);
    for (wanted, to) in [(None, "r1"), (Some("r2"), "r2")] {
        let checked = checked(&mut cluster, wanted);
        assert_eq!(checked.servers(), Some((&addr("p"), &addr(to))), "{checked:?}");
    }
}

#[test]
fn pause_and_detect_only_do_not_prevent_a_switchover() {
    let mut cluster = Cluster::primary_and_replicas(1);
    let mut policy = policy();
    (policy.paused, policy.failover.mode) = (true, Mode::DetectOnly);
    policy.maintenance.insert(addr("p"));
    assert!(check(None, &cluster.look(), &policy).unwrap().servers().is_some());
    policy.maintenance.insert(addr("r1"));
    assert_eq!(check(None, &cluster.look(), &policy).unwrap().objections(), "no replica is eligible for promotion");
}

#[test]
fn each_failed_check_reports_its_reason() {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.add("below");
    cluster.follow("below", "r1");
    for (wanted, why) in [
        ("p", "p:3306 is already the primary"),
        ("x", "x:3306 is not a server of this cluster"),
        ("below", "below:3306 does not replicate directly from the primary p:3306"),
    ] {
        assert_eq!(objections(&mut cluster, Some(wanted)), why);
    }
    cluster.server("r1").observation.channels[0].seconds_behind = Some(60);
    assert_eq!(objections(&mut cluster, Some("r1")), "the replication lag of r1:3306 is more than 3 s");
    cluster.server("r1").observation.channels[0].applier_running = false;
    assert_eq!(objections(&mut cluster, Some("r1")), "replication on r1:3306 is not running");
    cluster.server("p").observation.settings.read_only = true;
    assert!(objections(&mut cluster, Some("r2")).contains("the primary p:3306 is not writable"));
    cluster.fail("p", FailureKind::Silent);
    assert!(objections(&mut cluster, Some("r2")).contains("the primary p:3306 does not respond"));
}

#[test]
fn indirect_replica_is_checked_as_if_repointed_to_the_primary() {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.add("below");
    cluster.follow("below", "r1");
    let moved = |cluster: &mut Cluster, wanted: &str| check_moved(&addr(wanted), &cluster.look(), &policy());
    for wanted in ["p", "r1", "x"] {
        assert_eq!(moved(&mut cluster, wanted), None, "{wanted}");
    }
    let found = moved(&mut cluster, "below").unwrap();
    assert_eq!(found.servers(), Some((&addr("p"), &addr("below"))), "{found:?}");
    let detail_of =
        found.checks.iter().find(|check| check.name == "TargetReplicates").map(|check| check.detail.as_str());
    assert_eq!(
        detail_of,
        Some("below:3306 replicates from r1:3306, and would first be repointed to the primary p:3306")
    );
    cluster.server("below").observation.channels[0].seconds_behind = Some(60);
    assert_eq!(
        moved(&mut cluster, "below").unwrap().objections(),
        "the replication lag of below:3306 is more than 3 s"
    );
    cluster.server("below").observation.channels[0].seconds_behind = Some(0);
    cluster.server("p").observation.purged = transactions(9, 5);
    assert_eq!(
        moved(&mut cluster, "below").unwrap().objections(),
        "below:3306 replicates from r1:3306 and cannot be repointed to the primary p:3306: \
         the replica needs transactions that the new source has purged from its binary logs"
    );
}

#[test]
fn every_check_is_listed_with_its_detail() {
    let mut cluster = Cluster::primary_and_replicas(3);
    cluster.server("p").observation.identity.version = Version::mysql(8, 4, 6);
    let found = checked(&mut cluster, Some("r1"));
    assert!(found.servers().is_some(), "{found:?}");
    assert_eq!(
        found.checks.iter().map(|check| check.name).collect::<Vec<_>>(),
        [
            "NothingElseUnderWay",
            "PrimaryHealthy",
            "WritesCanStop",
            "TargetEligible",
            "TargetHasNoErrantTransactions",
            "VersionsMatch",
            "TargetReplicates",
            "TargetCaughtUp",
            "EnoughAckers",
            "ReplicationAccount"
        ]
    );
    assert_eq!(
        found.checks[5].detail, "p:3306 will not be able to replicate from r1:3306, which runs a newer version",
        "an upgrade is allowed"
    );
}

#[test]
fn missing_replication_account_is_reported_but_does_not_fail_the_checks() {
    let mut cluster = Cluster::primary_and_replicas(1);
    let unnamed = Policy { replication_account: false, ..policy() };
    let detail_of = |cluster: &mut Cluster| {
        let found = check(None, &cluster.look(), &unnamed).unwrap();
        assert!(found.servers().is_some(), "{found:?}");
        found.checks.last().unwrap().detail.clone()
    };
    assert_eq!(detail_of(&mut cluster), "p:3306 has a replication account with which it can replicate from r1:3306");
    for name in ["p", "r1"] {
        cluster.server(name).observation.no_account = true;
    }
    assert_eq!(
        detail_of(&mut cluster),
        "p:3306 has no replication account, and will not replicate from r1:3306 until you add replication-username \
         and replication-password to the Secret or Baton can read an account from a replica"
    );
}

#[test]
fn blocking_statement_or_table_lock_fails_the_checks() {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.server("p").observation.holders = None;
    assert_eq!(check(None, &cluster.look(), &policy()), None, "the connections have not been queried yet");
    let mut held = |kind| {
        cluster.server("p").observation.holders = Some(vec![Holder { id: 7, seconds: 9, kind }]);
        let found = checked(&mut cluster, None);
        (found.servers().is_some(), found.objections())
    };
    let writes = "p:3306: connection 7 has been running a write statement for 9 s; SET GLOBAL read_only would wait \
        for it and block all other writes";
    assert_eq!(held(HolderKind::Writes), (false, writes.to_owned()));
    let locks = "p:3306: connection 7 has held a table lock for 9 s; SET GLOBAL read_only would wait for it and block \
        all other writes";
    assert_eq!(held(HolderKind::Locks), (false, locks.to_owned()));
}

#[test]
fn open_transaction_is_reported_but_does_not_fail_the_checks() {
    let mut cluster = Cluster::primary_and_replicas(2);
    let open = |id, seconds| Holder { id, seconds, kind: HolderKind::Uncommitted };
    cluster.server("p").observation.holders = Some(vec![open(7, 3600), open(8, 12)]);
    let found = checked(&mut cluster, None);
    assert!(found.servers().is_some(), "{found:?}");
    let detail_of = found.checks.iter().find(|check| check.name == "WritesCanStop").map(|check| check.detail.as_str());
    let named = "no statement or lock would delay making p:3306 read-only, but the transaction of connection 7, open \
        for 3600 s, would be rolled back; the transaction of connection 8, open for 12 s, would be rolled back";
    assert_eq!(detail_of, Some(named));
    let writes = Holder { kind: HolderKind::Writes, ..open(9, 2) };
    cluster.server("p").observation.holders = Some(vec![open(7, 3600), writes]);
    assert_eq!(objections(&mut cluster, None), format!("p:3306: {writes}"), "the blocking connection comes first");
}

#[test]
fn reason_shared_by_two_checks_is_reported_once() {
    let failed = |change: fn(&mut Cluster)| {
        let mut cluster = Cluster::primary_and_replicas(3);
        change(&mut cluster);
        let found = checked(&mut cluster, Some("r1"));
        let failed = found.checks.iter().filter(|check| !check.passed).map(|check| check.name);
        (failed.collect::<Vec<_>>().join(" "), found.objections())
    };
    let (names, why) = failed(|cluster| {
        let seen = &mut cluster.server("r1").observation;
        seen.executed = seen.executed.union(&transactions(9, 3));
    });
    assert_eq!(names, "TargetEligible TargetHasNoErrantTransactions");
    assert_eq!(why, "r1:3306: the server has 3 errant transactions");
    let (names, why) = failed(|cluster| {
        for name in ["r2", "r3"] {
            cluster.server(name).observation.identity.version = Version::mysql(8, 4, 6);
        }
    });
    assert_eq!(names, "TargetEligible VersionsMatch");
    assert_eq!(why, "r1:3306: most other replicas run an older version and could not replicate from this server");
}

/// Builds a semi-sync cluster in which the replicas also have the source plugin loaded.
fn with_semi_sync() -> Cluster {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.semi_sync(1);
    let source = cluster.server("p").observation.semi_sync.source.clone().unwrap();
    for name in ["r1", "r2"] {
        let off = SemiSyncSource { enabled: false, active: false, clients: 0, ..source.clone() };
        cluster.server(name).observation.semi_sync.source = Some(off);
    }
    cluster
}

#[test]
fn target_without_the_semi_sync_source_plugin_is_refused() {
    let mut cluster = with_semi_sync();
    cluster.server("r1").observation.semi_sync.source = None;
    assert_eq!(objections(&mut cluster, Some("r1")), "the semi-sync source plugin is not loaded on r1:3306");
    assert_eq!(objections(&mut cluster, Some("r2")), "");
}

/// Both replicas have the plugin, but only those that the policy selects may send ACKs.
#[test]
fn replica_excluded_from_semi_sync_does_not_count_for_the_target() {
    let mut cluster = with_semi_sync();
    let snapshot = cluster.look();
    let mut kept = policy();
    kept.semi_sync = Some(SemiSync { acks: 1, zones: 1, lowers: false });
    let objections = |kept: &Policy| check(Some(&addr("r1")), &snapshot, kept).unwrap().objections();
    assert_eq!(objections(&kept), "");
    kept.servers.entry(addr("r2")).or_default().promotion = Some(PromotionRule::MustNot);
    assert_eq!(objections(&kept), "too few replicas could send semi-sync ACKs to r1:3306 (required: 1, available: 0)");
}

#[test]
fn target_without_enough_semi_sync_replicas_is_refused() {
    let mut cluster = with_semi_sync();
    assert_eq!(objections(&mut cluster, None), "");
    cluster.fail("r2", FailureKind::Refused);
    assert_eq!(
        objections(&mut cluster, None),
        "too few replicas could send semi-sync ACKs to r1:3306 (required: 1, available: 0)"
    );
    let mut kept = policy();
    kept.semi_sync = Some(SemiSync { acks: 2, zones: 1, lowers: false });
    let objections = check(None, &cluster.look(), &kept).unwrap().objections();
    assert_eq!(objections, "too few replicas could send semi-sync ACKs to r1:3306 (required: 2, available: 0)");
}

#[test]
fn checks_wait_until_every_server_is_probed() {
    assert_eq!(check(None, &Cluster::primary_and_replicas(1).snapshot, &policy()), None);
}
