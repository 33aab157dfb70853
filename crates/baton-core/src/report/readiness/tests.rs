//! Tests of the predicted failover.

use super::*;
use crate::{
    model::{
        observation::{AccountEntry, AccountProblem, FailureKind, Login, ThreadError},
        policy::DataLoss,
    },
    testing::snapshot::{Cluster, addr, policy, transactions},
};

fn assess_now(cluster: &mut Cluster, policy: &Policy) -> Readiness {
    assess(&cluster.look(), Some(&addr("p")), policy, None)
}

/// Sets the primary to `last` transactions, with its replicas a few behind.
fn busy(cluster: &mut Cluster, last: u64) {
    cluster.server("p").observation.executed = transactions(1, last);
    for (name, behind) in [("r1", last % 3), ("r2", last % 2)] {
        let seen = &mut cluster.server(name).observation;
        seen.executed = transactions(1, last - 5 - behind);
        seen.channels[0].received = transactions(1, last - behind);
    }
}

#[test]
fn readiness_is_stable_under_write_load() {
    for semi_sync in [false, true] {
        let mut cluster = Cluster::primary_and_replicas(2);
        if semi_sync {
            cluster.semi_sync(1);
        }
        let first = assess_now(&mut cluster, &policy());
        let lost = if semi_sync { "no confirmed write" } else { "that no replica has received" };
        assert!(first.ready && first.message.contains(lost), "{first:?}");
        assert!(
            first.lost.as_ref().is_some_and(|part| part.contains(lost) && first.message.ends_with(part)),
            "{first:?}"
        );
        for last in 200..206 {
            busy(&mut cluster, last);
            assert_eq!(assess_now(&mut cluster, &policy()), first);
        }
    }
}

#[test]
fn readiness_does_not_depend_on_probe_order() {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.semi_sync(1);
    let first = assess_now(&mut cluster, &policy());
    for (ahead, behind, more) in [("r1", "r2", 0), ("r2", "r1", 10)] {
        for (name, last) in [("p", 200 + more), (ahead, 202 + more), (behind, 201 + more)] {
            let seen = &mut cluster.server(name).observation;
            seen.executed = transactions(1, last);
            seen.channels.iter_mut().for_each(|channel| channel.received = transactions(1, last));
        }
        assert_eq!(assess_now(&mut cluster, &policy()), first, "{ahead} was probed last");
    }
}

#[test]
fn replica_with_a_stopped_receiver_counts_as_missing_transactions() {
    let mut cluster = Cluster::primary_and_replicas(2);
    // `r2` can confirm the primary's death, but can neither be promoted nor pass its transactions on.
    cluster.server("r2").observation.settings.log_bin = false;
    cluster.semi_sync(1);
    cluster.server("r1").observation.channels[0].receiver = Receiver::Stopped;
    cluster.server("p").observation.executed = transactions(1, 105);
    cluster.server("p").observation.semi_sync.source.as_mut().unwrap().clients = 1;
    let found = assess_now(&mut cluster, &policy());
    assert_eq!((found.ready, found.reason), (false, Reason::NoCandidate), "{found:?}");
    let mut accept = policy();
    accept.failover.data_loss = Some(DataLoss::Accept);
    let found = assess_now(&mut cluster, &accept);
    assert!(found.ready && found.message.contains("has not received would be lost"), "{found:?}");
}

#[test]
fn only_candidate_that_has_stopped_receiving_is_reported_as_stale() {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.server("r2").observation.settings.log_bin = false;
    cluster.server("r1").observation.channels[0].receiver = Receiver::Stopped;
    cluster.look();
    cluster.server("p").observation.executed = transactions(1, 105);
    let found = assess_now(&mut cluster, &policy());
    assert_eq!((found.ready, found.begins(), found.reason), (false, true, Reason::CandidateStale), "{found:?}");
    cluster.server("r1").observation.channels[0].receiver = Receiver::Running;
    assert!(assess_now(&mut cluster, &policy()).ready);
}

#[test]
fn only_candidate_that_cannot_reconnect_to_a_live_primary_is_not_ready() {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.server("r2").observation.settings.log_bin = false;
    cluster.lose_source("r1");
    cluster.look();
    cluster.server("p").observation.executed = transactions(1, 105);
    let found = assess_now(&mut cluster, &policy());
    assert_eq!((found.ready, found.begins(), found.reason), (false, true, Reason::CandidateStale), "{found:?}");
}

#[test]
fn relay_log_backlog_prevents_readiness_only_with_relay_log_refuse() {
    let mut cluster = Cluster::primary_and_replicas(1);
    let seen = &mut cluster.server("r1").observation;
    (seen.executed, seen.channels[0].seconds_behind) = (transactions(1, 50), Some(600));
    assert!(assess_now(&mut cluster, &policy()).ready, "a failover would wait for the relay log");
    let mut refuse = policy();
    refuse.promotion.relay_log = crate::model::policy::RelayLog::Refuse;
    let found = assess_now(&mut cluster, &refuse);
    assert!(!found.ready && found.candidates[0].reason.contains("relayLog is Refuse"), "{found:?}");
}

/// A replica of the future primary can send ACKs to it immediately.
#[test]
fn semi_sync_shortage_is_reported_and_replicas_of_the_candidate_count() {
    let mut cluster = Cluster::primary_and_replicas(1);
    cluster.semi_sync(1);
    let found = assess_now(&mut cluster, &policy());
    assert_eq!((found.ready, found.begins(), found.reason), (false, true, Reason::TooFewAckers), "{found:?}");
    cluster.add("below");
    cluster.follow("below", "r1");
    cluster.semi_sync(1);
    // The primary counts only its direct semi-sync replica.
    cluster.server("p").observation.semi_sync.source.as_mut().unwrap().clients = 1;
    let found = assess_now(&mut cluster, &policy());
    assert_eq!(found.would_promote, Some(addr("r1")), "{found:?}");
}

#[test]
fn only_semi_sync_replicas_count_as_responding_when_the_primary_cannot_be_fenced() {
    let mut cluster = Cluster::primary_and_replicas(3);
    cluster.semi_sync(1);
    let asynchronous = &mut cluster.server("r3").observation.semi_sync;
    (asynchronous.replica_enabled, asynchronous.replica_active) = (Some(false), false);
    cluster.server("p").observation.semi_sync.source.as_mut().unwrap().clients = 2;
    cluster.look();
    cluster.fail("r2", crate::model::observation::FailureKind::Refused);
    let found = assess_now(&mut cluster, &policy());
    assert_eq!(found.reason, Reason::CannotFence);
    assert!(found.message.ends_with("(required: 2, responding: 1)"), "{found:?}");
}

#[test]
fn every_excluded_server_is_listed_with_its_reason() {
    let mut cluster = Cluster::primary_and_replicas(5);
    cluster.server("r1").observation.settings.log_bin = false;
    cluster.look();
    cluster.fail("r2", FailureKind::Refused);
    let mut policy = policy();
    policy.maintenance.insert(addr("r3"));
    policy.rebuilding.insert(addr("r5"));
    let found = assess_now(&mut cluster, &policy);
    let reasons: Vec<_> = found.candidates.iter().map(|one| format!("{} {}", one.server.host(), one.reason)).collect();
    assert_eq!(found.would_promote, Some(addr("r4")));
    assert_eq!(
        reasons,
        [
            "r4 best candidate, with promotion rule Neutral".to_owned(),
            "r1 binary logging is disabled (log_bin=OFF)".to_owned(),
            "r2 the server does not respond: refused".to_owned(),
            "r3 the server is under maintenance".to_owned(),
            "r5 the server is being rebuilt".to_owned(),
        ]
    );
}

#[test]
fn reason_names_what_blocks_a_failover() {
    let mut cluster = Cluster::primary_and_replicas(1);
    let reason = |cluster: &mut Cluster, policy: &Policy| assess_now(cluster, policy).reason.name();
    let with = |change: fn(&mut Policy)| {
        let mut policy = policy();
        change(&mut policy);
        policy
    };
    assert_eq!(reason(&mut cluster, &with(|policy| policy.paused = true)), "Paused");
    let detect_only = with(|policy| policy.failover.mode = Mode::DetectOnly);
    assert_eq!(reason(&mut cluster, &detect_only), "DetectOnly");
    let resting = with(|policy| policy.maintenance.extend([addr("p")]));
    assert_eq!(reason(&mut cluster, &resting), "Maintenance");
    let blocked = assess(&cluster.look(), Some(&addr("p")), &policy(), Some("shop-1 started a cooldown"));
    assert_eq!((blocked.reason, blocked.message.as_str()), (Reason::Blocked, "shop-1 started a cooldown"));
    assert_eq!(assess(&cluster.look(), None, &policy(), None).reason, Reason::NoPrimary);
    let refuse = with(|policy| policy.failover.data_loss = Some(DataLoss::Refuse));
    assert_eq!(reason(&mut cluster, &refuse), "MayLose", "replication is asynchronous");
    cluster.semi_sync(1);
    assert_eq!(reason(&mut cluster, &refuse), "TooFewAckers", "no semi-sync replica would be left for r1");
    cluster.fail("r1", FailureKind::Silent);
    assert_eq!(reason(&mut cluster, &policy()), "NoCandidate");
}

type Change = fn(&mut Cluster);

const SERVERS: [&str; 3] = ["p", "r1", "r2"];

/// Predicts the failover of a cluster in which all servers accept the Secret's account `repl`, after `change`.
fn predicted(acks: u32, change: impl Fn(&mut Cluster)) -> Readiness {
    let mut cluster = Cluster::primary_and_replicas(2);
    if acks > 0 {
        cluster.semi_sync(acks);
    }
    for name in SERVERS {
        let seen = &mut cluster.server(name).observation;
        seen.setup.logins = vec![Login { user: "repl".to_owned(), from_secret: true, ..Login::default() }];
        seen.channels.iter_mut().for_each(|channel| channel.setup.user = Some("repl".to_owned()));
    }
    cluster.look();
    change(&mut cluster);
    cluster.look();
    cluster.snapshot.rescope(&policy());
    assess_now(&mut cluster, &policy())
}

#[track_caller]
fn assert_predicted(acks: u32, change: impl Fn(&mut Cluster), reason: Reason, text: &str) {
    let found = predicted(acks, change);
    assert_eq!((found.ready, found.reason), (reason == Reason::Ready, reason), "{found:?}");
    assert!(found.message.contains(text), "{found:?}");
}

fn on_all(cluster: &mut Cluster, change: impl Fn(&mut Observation)) {
    SERVERS.into_iter().for_each(|name| change(&mut cluster.server(name).observation));
}

fn refuse_everywhere(cluster: &mut Cluster, problem: Option<AccountProblem>) {
    on_all(cluster, |seen| {
        seen.setup.logins[0].refusal = Some(problem.map_or_else(|| "error 1045".to_owned(), |it| it.to_string()));
        seen.setup.logins[0].problem = problem;
    });
}

#[test]
fn account_that_every_server_refuses_prevents_readiness() {
    let expired = |cluster: &mut Cluster| refuse_everywhere(cluster, Some(AccountProblem::Expired));
    assert_predicted(1, |_| {}, Reason::Ready, "");
    assert_predicted(1, expired, Reason::TooFewAckers, "the password has expired");
    assert_predicted(0, expired, Reason::ReplicaCannotFollow, "PASSWORD EXPIRE NEVER");
    assert_predicted(1, |cluster| refuse_everywhere(cluster, None), Reason::LoginUnverified, "error 1045");
    assert_predicted(0, |cluster| on_all(cluster, |it| it.setup.logins.clear()), Reason::LoginUnverified, "not tested");
    let plaintext = |seen: &mut Observation| {
        seen.setup.logins[0].requires_tls = true;
        seen.channels.iter_mut().for_each(|channel| channel.tls = false);
    };
    assert_predicted(0, |cluster| on_all(cluster, plaintext), Reason::ReplicaCannotFollow, "requires TLS");
}

#[test]
fn grant_tables_verify_an_account_that_is_limited_to_the_replicas() {
    fn entry<'a>(cluster: &'a mut Cluster, name: &str) -> &'a mut AccountEntry {
        &mut cluster.server(name).observation.setup.accounts.as_mut().unwrap()[0]
    }
    let cases: [(Change, Reason, &str); 5] = [
        (|_| {}, Reason::Ready, ""),
        (|c| entry(c, "r1").checksum = 7, Reason::LoginUnverified, "lacks the primary's copy"),
        (|c| entry(c, "r1").problem = Some(AccountProblem::Locked), Reason::LoginUnverified, "ACCOUNT UNLOCK"),
        (|c| entry(c, "p").changed_since_login = true, Reason::LoginUnverified, "password changed"),
        (|c| c.server("r2").observation.channels[0].receiver = Receiver::Stopped, Reason::LoginUnverified, "connected"),
    ];
    for (change, reason, text) in cases {
        let limited = |cluster: &mut Cluster| {
            refuse_everywhere(cluster, None);
            let entry = AccountEntry { user: "repl".to_owned(), ..AccountEntry::default() };
            on_all(cluster, |seen| seen.setup.accounts = Some(vec![entry.clone()]));
            change(cluster);
        };
        assert_predicted(0, limited, reason, text);
    }
}

#[test]
fn candidate_and_semi_sync_replicas_need_free_connections() {
    let free = |counts: [usize; 2]| {
        move |cluster: &mut Cluster| {
            for (name, count) in ["r1", "r2"].into_iter().zip(counts) {
                cluster.server(name).observation.setup.free_connections = Some(count);
            }
        }
    };
    assert_predicted(1, free([3, 1]), Reason::Ready, "r1:3306 would be promoted");
    assert_predicted(1, free([2, 2]), Reason::TooManyConnections, "but r1:3306 has too few free connections");
    assert_predicted(0, free([0, 3]), Reason::Ready, "r2:3306 would be promoted");
    assert_predicted(1, free([0, 3]), Reason::TooManyConnections, "but r1:3306 has too few free connections");
}

#[test]
fn replica_that_needs_purged_binary_logs_prevents_readiness() {
    for receiver in [Receiver::Running, Receiver::Stopped] {
        let behind = |cluster: &mut Cluster| {
            cluster.server("r1").observation.purged = transactions(1, 60);
            let seen = &mut cluster.server("r2").observation;
            (seen.executed, seen.channels[0].received) = (transactions(1, 50), transactions(1, 50));
            (seen.channels[0].receiver, seen.channels[0].applier_running) = (receiver, false);
        };
        assert_predicted(0, behind, Reason::ReplicaCannotFollow, "purged");
    }
}

#[test]
fn semi_sync_replica_with_an_applier_error_cannot_be_counted_on() {
    let broken = |cluster: &mut Cluster| {
        let seen = &mut cluster.server("r2").observation;
        (seen.executed, seen.channels[0].applier_running) = (transactions(1, 90), false);
        seen.channels[0].applier_error = Some(ThreadError { code: 1062, message: String::new() });
    };
    assert_predicted(1, broken, Reason::TooFewAckers, "available: 0");
}

#[test]
fn death_that_would_not_be_detected_prevents_readiness() {
    fn stop(cluster: &mut Cluster) {
        on_all(cluster, |seen| seen.channels.iter_mut().for_each(|channel| channel.receiver = Receiver::Stopped));
    }
    let cases: [(Change, Reason, &str); 5] = [
        (stop, Reason::NotProven, "no replica receives from it"),
        (
            |cluster| {
                stop(cluster);
                cluster.fail("p", FailureKind::Refused);
            },
            Reason::NotProven,
            "no replica lost a connection",
        ),
        (
            |cluster| cluster.add("x").observation.executed = transactions(1, 50),
            Reason::NotProven,
            "x:3306 is already writable",
        ),
        (|cluster| cluster.fail("r2", FailureKind::Refused), Reason::Ready, ""),
        (|cluster| cluster.fail("p", FailureKind::Silent), Reason::Ready, ""),
    ];
    for (change, reason, text) in cases {
        assert_predicted(0, change, reason, text);
    }
}

#[test]
fn candidate_that_rejects_its_certificate_prevents_readiness() {
    let (mut cluster, mut policy) = (Cluster::primary_and_replicas(2), policy());
    let chosen = assess_now(&mut cluster, &policy).would_promote.unwrap();
    policy.servers.entry(chosen).or_default().rejects_certificate = true;
    let found = assess_now(&mut cluster, &policy);
    assert_eq!((found.ready, found.reason), (false, Reason::LoginUnverified), "{found:?}");
    assert!(found.begins() && found.message.contains("certificate"), "{found:?}");
}

#[test]
fn replica_that_skipped_transactions_makes_the_cluster_unready_until_it_has_them() {
    let mut cluster = Cluster::primary_and_replicas(2);
    let mut reason = |primary: u64, r1: (u64, u64)| {
        for (name, (own, earlier)) in [("p", (primary, 6)), ("r1", r1), ("r2", (primary, 6))] {
            let seen = &mut cluster.server(name).observation;
            seen.executed = transactions(1, own).union(&transactions(7, earlier));
            let executed = seen.executed.clone();
            seen.channels.iter_mut().for_each(|channel| channel.received = executed.clone());
        }
        cluster.look();
        assess(&cluster.look(), Some(&addr("p")), &policy(), None).reason.name()
    };
    assert_eq!(reason(100, (50, 2)), "Ready", "a replica that lags may still get them");
    assert_eq!(reason(100, (100, 2)), "ReplicaCannotFollow");
    assert_eq!(reason(200, (150, 2)), "ReplicaCannotFollow");
    assert_eq!(reason(200, (200, 6)), "Ready");
}
