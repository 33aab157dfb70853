//! Tests of which requests start, and why others are refused.

use super::*;
use crate::{
    model::observation::FailureKind,
    testing::snapshot::{Cluster, addr, policy},
};

fn request(server: Option<&str>, candidate: Option<&str>) -> Request {
    Request {
        record: "drill".to_owned(),
        uid: "1".to_owned(),
        server: server.map(addr),
        candidate: candidate.map(addr),
        reason: "a drill".to_owned(),
        requested_by: String::new(),
        skip_hooks: false,
        seen: Default::default(),
        gone: Vec::new(),
        problem: None,
        switchover: None,
    }
}

/// Returns a request that declares these servers permanently gone.
fn gone(names: &[&str]) -> Request {
    Request { gone: names.iter().map(|name| addr(name)).collect(), ..request(None, None) }
}

fn decide(cluster: &mut Cluster, request: &Request, open_ms: u64) -> Answer {
    let snapshot = cluster.look();
    let mut policy = policy();
    // These settings block automatic failovers, but must not block requested ones.
    (policy.paused, policy.failover.mode) = (true, crate::model::policy::Mode::DetectOnly);
    policy.maintenance.insert(addr("p"));
    answer(request, open_ms, &snapshot, &policy, &analyse(&snapshot, &policy))
}

fn refused(answer: Answer) -> String {
    match answer {
        Answer::Refuse(reason) => reason,
        other => panic!("{other:?}"),
    }
}

fn begin(dead: bool) -> Answer {
    Answer::Begin { old_primary: addr("p"), dead }
}

#[test]
fn forced_failover_replaces_a_live_primary() {
    let mut cluster = Cluster::primary_and_replicas(2);
    assert_eq!(decide(&mut cluster, &request(None, None), 0), begin(false));
    assert_eq!(decide(&mut cluster, &request(Some("p"), Some("r2")), 0), begin(false));
}

#[test]
fn invalid_request_is_refused_with_the_reason() {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.server("r2").observation.settings.log_bin = false;
    for (request, why) in [
        (request(Some("r1"), None), "r1:3306 is not the primary; the current primary is p:3306"),
        (
            request(None, Some("x")),
            "the requested server x:3306 cannot be promoted: the server is not a direct replica of the primary",
        ),
        (
            request(None, Some("r2")),
            "the requested server r2:3306 cannot be promoted: binary logging is disabled (log_bin=OFF)",
        ),
        (Request { problem: Some(("InTime", "late".to_owned())), ..request(None, None) }, "late"),
    ] {
        assert_eq!(refused(decide(&mut cluster, &request, REFUSAL_DELAY_MS)), why);
    }
    cluster.fail("r1", FailureKind::Refused);
    assert_eq!(decide(&mut cluster, &request(None, None), REFUSAL_DELAY_MS - 1), Answer::Wait, "a probe may be late");
    assert_eq!(
        refused(decide(&mut cluster, &request(None, None), REFUSAL_DELAY_MS)),
        "every replica is excluded from promotion"
    );
}

#[test]
fn switchover_waits_for_its_target_to_be_repointed_except_in_a_dry_run() {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.add("below");
    cluster.follow("below", "r1");
    let options = |dry_run| SwitchoverOptions { dry_run, max_block_ms: 3000, patience_ms: 3000 };
    let [dry, real] =
        [true, false].map(|dry_run| Request { switchover: Some(options(dry_run)), ..request(None, Some("below")) });
    let moves = |cluster: &mut Cluster, request: &Request| to_move(request, &cluster.look(), &policy()).cloned();
    assert_eq!((moves(&mut cluster, &dry), moves(&mut cluster, &real)), (None, Some(addr("below"))));
    let found = decide(&mut cluster, &dry, 0);
    assert!(matches!(&found, Answer::SwitchOver(checked) if checked.servers().is_some()), "{found:?}");
    // A request can already be old when a new leader takes it over. It must still wait for the move.
    assert_eq!(decide(&mut cluster, &real, 60_000), Answer::Wait);
    cluster.server("below").observation.channels[0].seconds_behind = Some(60);
    assert_eq!(moves(&mut cluster, &real), None);
    assert!(matches!(decide(&mut cluster, &real, 0), Answer::Postponed(checked) if checked.waits));
    let late = decide(&mut cluster, &real, 3000);
    assert!(matches!(&late, Answer::SwitchOver(checked) if checked.servers().is_none()), "{late:?}");
}

#[test]
fn request_waits_until_every_server_is_probed() {
    let cluster = Cluster::primary_and_replicas(1);
    let policy = policy();
    assert_eq!(answer(&request(None, None), 60_000, &cluster.snapshot, &policy, &[]), Answer::Wait);
}

#[test]
fn unresponsive_primary_is_replaced_only_if_its_semi_sync_replicas_can_fence_it() {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.look();
    cluster.fail("p", FailureKind::Silent);
    assert_eq!(decide(&mut cluster, &request(None, None), 0), Answer::Wait);
    let reason = refused(decide(&mut cluster, &request(None, None), DIAGNOSIS_WAIT_MS));
    assert!(reason.contains("could still accept writes"), "{reason}");
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.semi_sync(1);
    cluster.look();
    cluster.fail("p", FailureKind::Silent);
    assert_eq!(decide(&mut cluster, &request(None, None), DIAGNOSIS_WAIT_MS), begin(false));
    cluster.fail("r1", FailureKind::Silent);
    assert!(
        refused(decide(&mut cluster, &request(None, None), DIAGNOSIS_WAIT_MS)).contains("not confirmed to be down")
    );
}

/// The hosts of the primary and of one of the two semi-sync replicas are destroyed.
#[test]
fn servers_declared_gone_are_not_waited_for() {
    for known in [true, false] {
        let mut cluster = Cluster::primary_and_replicas(2);
        cluster.semi_sync(1);
        if known {
            cluster.look();
        }
        ["p", "r1"].into_iter().for_each(|name| cluster.fail(name, FailureKind::Silent));
        cluster.lose_source("r2");
        cluster.look();
        for (names, why) in [
            (vec![], "not confirmed to be down"),
            (vec!["p"], "too few semi-sync replicas respond to prove"),
            (vec!["r1"], "not confirmed to be down"),
            (vec!["p", "r2"], "r2:3306 still responds, so it cannot be declared gone"),
            (vec!["p", "r9"], "r9:3306 is not a server of this cluster"),
        ] {
            let reason = refused(decide(&mut cluster, &gone(&names), DIAGNOSIS_WAIT_MS));
            assert!(reason.contains(why), "{names:?}: {reason}");
        }
        assert_eq!(decide(&mut cluster, &gone(&["p", "r1"]), 0), begin(true));
    }
}

#[test]
fn primary_is_replaced_if_declared_gone_with_all_its_semi_sync_replicas() {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.semi_sync(1);
    let other = &mut cluster.server("r2").observation.semi_sync;
    (other.replica_active, other.replica_enabled) = (false, Some(false));
    cluster.server("p").observation.semi_sync.source.as_mut().unwrap().clients = 1;
    cluster.look();
    ["p", "r1"].into_iter().for_each(|name| cluster.fail(name, FailureKind::Silent));
    cluster.lose_source("r2");
    cluster.look();
    assert!(
        refused(decide(&mut cluster, &gone(&["p"]), DIAGNOSIS_WAIT_MS))
            .contains("too few semi-sync replicas respond to prove")
    );
    assert_eq!(decide(&mut cluster, &gone(&["p", "r1"]), 0), begin(true));
}

/// At first only the network between the operator and the primary is cut. Later the primary's host dies.
#[test]
fn primary_that_still_sends_heartbeats_cannot_be_declared_gone() {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.look();
    cluster.fail("p", FailureKind::Silent);
    for _ in 0..2 {
        assert_eq!(decide(&mut cluster, &gone(&["p"]), 60_000), Answer::Wait, "no probe is conclusive yet");
    }
    assert_eq!(
        refused(decide(&mut cluster, &gone(&["p"]), 0)),
        "p:3306 cannot be declared gone, because r1:3306 still receives events or heartbeats from it"
    );
    ["r1", "r2"].into_iter().for_each(|name| cluster.server(name).hears = false);
    cluster.advance(1000);
    assert_eq!(decide(&mut cluster, &gone(&["p"]), 0), begin(true));
}

#[test]
fn never_seen_primary_is_replaced_if_the_request_names_it() {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.snapshot.primary = None;
    cluster.fail("p", FailureKind::Refused);
    ["r1", "r2"].into_iter().for_each(|replica| cluster.lose_source(replica));
    for _ in 0..20 {
        cluster.advance(200);
        cluster.look();
    }
    assert!(
        refused(decide(&mut cluster, &request(None, None), 0))
            .contains("name the server to replace in spec.cause.server")
    );
    assert_eq!(decide(&mut cluster, &request(Some("p"), None), 0), begin(true));
}

#[test]
fn a_dead_primary_is_replaced() {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.look();
    cluster.fail("p", FailureKind::Refused);
    for replica in ["r1", "r2"] {
        cluster.lose_source(replica);
    }
    for _ in 0..20 {
        cluster.advance(200);
        cluster.look();
    }
    assert_eq!(decide(&mut cluster, &request(None, None), 0), begin(true));
}
