//! Tests of receivers that are stopped while the primary is unreachable, so that the replicas cannot show whether it is
//! dead. Baton must restart them if a recovery whose record was deleted stopped them. It must leave them stopped if a
//! user or another tool did.

use std::sync::atomic::Ordering;

use baton_core::{
    failover::recovery::{JobReservation, Phase},
    model::{
        action::Action,
        id::ServerAddr,
        observation::{FailureKind, Receiver},
        policy::ReadOnlyPrimary,
    },
    testing::{
        record::recovery,
        snapshot::{Cluster, addr, transactions, uuid},
    },
};
use baton_engine::facts::History;

use super::task::{SURE_MS, Task};

const REPLICAS: [&str; 2] = ["r1", "r2"];

/// Starts a cluster whose primary `p` hangs. Its replicas stay connected but receive no heartbeats.
async fn hung() -> Task {
    let mut task = Task::start(Cluster::primary_and_replicas(REPLICAS.len()), "p", History::default());
    task.look(3).await;
    task.servers.fail("p", FailureKind::Silent);
    REPLICAS.into_iter().for_each(|name| task.servers.server(name).hears = false);
    task
}

fn stop_receivers(task: &mut Task) {
    for name in REPLICAS {
        task.servers.server(name).observation.channels[0].receiver = Receiver::Stopped;
    }
}

/// Returns the target server of every action that started a receiver.
fn started(task: &Task) -> Vec<ServerAddr> {
    let starts = task.acts().into_iter().filter(|(_, action, _)| *action == Action::StartReceiver);
    let mut started: Vec<_> = starts.map(|(server, ..)| server).collect();
    started.sort();
    started
}

/// Deletes the record of a failover after it has stopped the receivers. `left` holds the remaining records.
async fn deleted(left: History) -> Task {
    let mut task = hung().await;
    for _ in 0..40 {
        if task.begun() > 0 {
            break;
        }
        task.look(1).await;
    }
    *task.world.records.lock().unwrap() = left;
    stop_receivers(&mut task);
    // The next write of the record fails, which shows that this process is no longer its executor.
    task.look(50).await;
    assert_eq!(task.begun(), 1, "{:?}", task.acts());
    task
}

#[tokio::test(start_paused = true)]
async fn receivers_are_restarted_and_failover_is_retried_after_its_record_is_deleted() {
    let mut task = deleted(History::default()).await;
    assert_eq!(started(&task), REPLICAS.map(addr), "{:?}", task.acts());
    REPLICAS.into_iter().for_each(|name| task.servers.lose_source(name));
    task.look(20).await;
    assert!(task.begun() > 1, "{:?}", task.acts());
}

/// Restarted receivers would send semi-sync ACKs to a primary that was replaced.
#[tokio::test(start_paused = true)]
async fn receivers_stay_stopped_if_another_recovery_has_started_since() {
    let mut other = recovery(9, "other", &addr("p"));
    (other.phase, other.new_primary) = (Phase::Succeeded, Some(addr("r1")));
    let task = deleted(History { last: Some(other), ..History::default() }).await;
    assert!(started(&task).is_empty(), "{:?}", task.acts());
}

/// A previous leader had chosen `r1`, which may already be the primary. Nothing else in this test calls for a failover.
#[tokio::test(start_paused = true)]
async fn deleted_record_is_recreated_if_a_server_may_have_been_promoted() {
    for (phase, again) in [(Phase::Fencing, false), (Phase::Promoting, true)] {
        let mut record = recovery(8, "other", &addr("p"));
        (record.phase, record.new_primary) = (phase, again.then(|| addr("r1")));
        let unfinished = History { unfinished: Some(record.record.clone()), ..History::default() };
        let mut task = Task::start(Cluster::primary_and_replicas(REPLICAS.len()), "p", unfinished);
        *task.world.left.lock().unwrap() = Some(record);
        task.look(30).await;
        assert_eq!(task.begun() > 0, again, "{phase:?}: {:?}", task.acts());
    }
}

/// If the recovery were forgotten, the old primary would be treated as the primary again, and writes to the new primary
/// would be lost.
#[tokio::test(start_paused = true)]
async fn deleted_record_is_recreated_despite_a_late_lease_renewal_or_a_stale_watch() {
    for (late_ms, held) in [(SURE_MS / 2, false), (0, true)] {
        let mut record = recovery(8, "other", &addr("p"));
        (record.phase, record.new_primary) = (Phase::Promoting, Some(addr("r1")));
        let hold = held.then(|| JobReservation { version: "1".to_owned(), patience_ms: 0, reason: String::new() });
        let unfinished = History { unfinished: Some(record.record.clone()), hold, ..History::default() };
        let mut task = Task::start(Cluster::primary_and_replicas(REPLICAS.len()), "p", unfinished);
        *task.world.left.lock().unwrap() = Some(record);
        for _ in 0..30 {
            let gone = task.world.saved.load(Ordering::Relaxed) > 0;
            task.look(1).await;
            if gone {
                break;
            }
        }
        assert_eq!(task.begun(), 0);
        task.world.late_ms.store(late_ms, Ordering::Relaxed);
        task.look(3).await;
        task.world.late_ms.store(0, Ordering::Relaxed);
        task.look(30).await;
        assert!(task.begun() > 0, "{late_ms} ms late, held: {held}: {:?}", task.acts());
    }
}

/// A user or another tool may have stopped the receivers to fence the primary.
#[tokio::test(start_paused = true)]
async fn receivers_stopped_by_a_user_during_an_outage_stay_stopped() {
    let mut task = hung().await;
    stop_receivers(&mut task);
    task.look(130).await;
    assert_eq!((task.begun(), task.acts()), (0, Vec::new()));
}

/// `p` replaced `old` as the primary, and restarted read-only before `a1` was pointed to it.
#[tokio::test(start_paused = true)]
async fn read_only_new_primary_gets_its_replicas_and_is_then_made_writable() {
    for (number, phase) in [(1, Phase::Succeeded), (9, Phase::Succeeded), (1, Phase::Completing)] {
        let mut servers = Cluster::default();
        ["p", "a1", "old"].into_iter().for_each(|name| {
            servers.add(name).observation.settings.read_only = true;
        });
        servers.follow("a1", "old").receiver = Receiver::Stopped;
        let before = transactions(3, 100);
        let p = &mut servers.server("p").observation;
        p.executed = p.executed.union(&before);
        let mut last = recovery(7, "a", &addr("old"));
        (last.phase, last.new_primary, last.promoted_set) = (phase, Some(addr("p")), Some(before));
        (last.server_uuids, last.pending_replicas) = ([(addr("p"), uuid(number))].into(), vec![addr("a1")]);
        let history = History { last: Some(last), ..History::default() };
        let mut task = Task::start_with(servers, "p", history, |desired| {
            desired.policy.failover.read_only = ReadOnlyPrimary::Automatic;
        });
        task.world.saves.store(true, Ordering::Relaxed);
        task.look(10).await;
        let to_p = |action: &Action| matches!(action, Action::Repoint { source, .. } if *source == addr("p"));
        let repointed =
            |name: &str| task.acts().iter().any(|(server, action, _)| *server == addr(name) && to_p(action));
        let same = number == 1 && phase == Phase::Succeeded;
        assert_eq!(
            (repointed("a1"), repointed("old"), task.begun()),
            (same, same, 0),
            "{number} {phase:?}: {:?}",
            task.acts()
        );
        if same {
            for name in ["a1", "old"] {
                task.servers.server(name).observation.channels.clear();
                task.servers.follow(name, "p");
            }
            task.look(60).await;
            assert_eq!((task.begun(), task.primary()), (1, Some(addr("p"))), "{:?}", task.acts());
        }
    }
}
