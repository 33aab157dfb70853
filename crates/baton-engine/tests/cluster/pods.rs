//! Tests of servers that run in pods, which get a new address when they are recreated.

use std::sync::atomic::Ordering;

use baton_core::{
    failover::recovery::Phase,
    model::{
        action::Action,
        durability::Durability,
        id::ServerAddr,
        membership::Membership,
        observation::FailureKind,
        policy::{Mode, ReadOnlyPrimary, SemiSync, ServerFacts},
    },
    testing::{
        record::recovery,
        snapshot::{self, Server, addr, transactions, uuid},
    },
};
use baton_engine::facts::{Desired, History};

use super::task::Task;

fn pod(name: &str) -> (ServerAddr, ServerFacts) {
    (addr(name), ServerFacts { pod: true, ..ServerFacts::default() })
}

/// Recreates the pod `was` at the address `now`. Its host name changes too, as for a pod of a Deployment.
fn recreate(task: &mut Task, was: &str, now: &str) {
    let mut same = task.servers.server(was).clone();
    same.failure = None;
    now.clone_into(&mut same.observation.identity.hostname);
    *task.servers.add(now) = same;
    task.desired.send_modify(|desired| {
        desired.policy.servers.remove(&addr(was)).unwrap();
        desired.policy.servers.extend([pod(now)]);
    });
}

/// Returns a persisted semi-sync set with UUIDs. `source` gets the first UUID, and the replicas in `ackers` get the
/// following ones.
fn membership(source: &str, ackers: &[&str]) -> Membership {
    let all = [source].into_iter().chain(ackers.iter().copied());
    let uuids = all.zip(1..).map(|(name, number)| (addr(name), uuid(number))).collect();
    Membership {
        source: addr(source),
        acks: 1,
        ackers: ackers.iter().map(|name| addr(name)).collect(),
        uuids,
        persisted_read_only: Default::default(),
        protection: None,
    }
}

/// The failover is blocked, because none of the replicas' receivers can be stopped.
#[tokio::test(start_paused = true)]
async fn a_failover_that_waits_ends_when_the_primary_is_back_at_another_address() {
    let mut servers = snapshot::Cluster::primary_and_replicas(2);
    servers.semi_sync(1);
    let mut task = Task::start(servers, "p", History::default());
    task.world.saves.store(true, Ordering::Relaxed);
    task.look(3).await;
    task.servers.fail("p", FailureKind::Refused);
    ["r1", "r2"].into_iter().for_each(|name| task.servers.lose_source(name));
    task.look(20).await;
    let recovering = |task: &Task| task.view.borrow().as_ref().is_some_and(|view| view.recovering.is_some());
    assert_eq!((task.begun(), recovering(&task)), (1, true), "{:?}", task.acts());
    recreate(&mut task, "p", "10.0.0.9");
    task.look(40).await;
    assert!(!recovering(&task), "{:?}", task.acts());
    assert_eq!(task.primary(), Some(addr("10.0.0.9")));
}

/// The deleted pod is a persisted semi-sync replica that the new leader has never probed.
#[tokio::test(start_paused = true)]
async fn deleted_semi_sync_pod_is_probed_until_the_primary_responds() {
    let gone = addr("10.0.0.9");
    let mut task = Task::start_with(snapshot::Cluster::primary_and_replicas(2), "p", History::default(), |desired| {
        let ackers = [addr("r1"), gone.clone()].into();
        desired.semi_sync = Some(Membership {
            source: addr("p"),
            acks: 1,
            ackers,
            uuids: [].into(),
            persisted_read_only: Default::default(),
            protection: None,
        });
    });
    task.servers.add("10.0.0.9");
    task.servers.fail("10.0.0.9", FailureKind::Silent);
    task.servers.fail("p", FailureKind::Silent);
    let is_probed = |task: &Task| task.watching.borrow().servers.contains_key(&gone);
    task.look(5).await;
    assert!(is_probed(&task));
    task.servers.server("p").failure = None;
    task.look(5).await;
    assert!(!is_probed(&task));
}

/// The user manages semi-sync, so no set of semi-sync replicas is persisted. The operator was restarted too.
#[tokio::test(start_paused = true)]
async fn a_pod_that_died_with_the_primary_counts_for_a_new_leader() {
    let mut servers = snapshot::Cluster::primary_and_replicas(2);
    servers.semi_sync(1);
    servers.add("10.0.0.9");
    ["p", "10.0.0.9"].into_iter().for_each(|name| servers.fail(name, FailureKind::Silent));
    ["r1", "r2"].into_iter().for_each(|name| servers.lose_source(name));
    let mut task = Task::start(servers, "p", History::default());
    task.world.saves.store(true, Ordering::Relaxed);
    task.look(5).await;
    task.desired.send_modify(|desired| drop(desired.policy.servers.remove(&addr("10.0.0.9"))));
    task.look(100).await;
    assert_eq!(task.begun(), 0, "{:?}", task.acts());
}

/// The semi-sync replica fails together with the primary, and returns at a new address before a failover can start.
#[tokio::test(start_paused = true)]
async fn recreated_semi_sync_replica_is_counted_once() {
    let mut servers = snapshot::Cluster::primary_and_replicas(2);
    servers.semi_sync(1);
    let mut task = Task::start_with(servers, "p", History::default(), |desired| {
        desired.policy.failover.mode = Mode::DetectOnly;
        desired.semi_sync = Some(membership("p", &["r1", "r2"]));
    });
    task.look(3).await;
    ["p", "r2"].into_iter().for_each(|name| task.servers.fail(name, FailureKind::Refused));
    ["r1", "r2"].into_iter().for_each(|name| task.servers.lose_source(name));
    task.look(3).await;
    recreate(&mut task, "r2", "10.0.0.9");
    task.look(3).await;
    let found = Durability::found(&task.picture().await.snapshot, &addr("p"));
    assert_eq!((&found.ackers, found.unknown_ackers), (&[addr("r1"), addr("10.0.0.9")].into(), 0), "{found:?}");
}

/// All pods were recreated, including the operator's. The servers are read-only, and semi-sync is off.
#[tokio::test(start_paused = true)]
async fn recreated_primary_is_made_writable_after_its_new_address_is_persisted() {
    let configure = |desired: &mut Desired| {
        desired.policy.servers = ["p", "r1", "r2"].map(pod).into();
        desired.policy.semi_sync = Some(SemiSync { acks: 1, zones: 1, lowers: false });
        desired.policy.failover.read_only = ReadOnlyPrimary::Automatic;
        desired.semi_sync = Some(membership("old-p", &["old-r1", "old-r2"]));
    };
    let mut servers = snapshot::Cluster::primary_and_replicas(2);
    servers.server("p").observation.settings.read_only = true;
    let mut task = Task::start_with(servers, "p", History::default(), configure);
    task.world.saves.store(true, Ordering::Relaxed);
    task.look(60).await;
    assert_eq!(task.begun(), 0, "the primary stays read-only until its semi-sync replicas are persisted");
    task.world.keeps.store(true, Ordering::Relaxed);
    task.look(20).await;
    assert_eq!(*task.world.members.lock().unwrap(), Some(membership("p", &["r1", "r2"])));
    assert_eq!(task.begun(), 1, "{:?}", task.acts());
}

/// Starts a task for three pods with a persisted set of semi-sync replicas.
fn start(servers: snapshot::Cluster, configure: impl FnOnce(&mut Desired)) -> Task {
    let task = Task::start_with(servers, "p", History::default(), |desired| {
        desired.policy.servers = ["p", "r1", "r2"].map(pod).into();
        desired.semi_sync = Some(membership("p", &["r1", "r2"]));
        configure(desired);
    });
    task.world.saves.store(true, Ordering::Relaxed);
    task.world.keeps.store(true, Ordering::Relaxed);
    task
}

/// Recreates the unreachable pod `was` at the address that `other` had until now.
fn take_place(task: &mut Task, was: &str, other: &str) {
    let same = Server { failure: None, ..task.servers.server(was).clone() };
    *task.servers.server(other) = same;
    task.desired.send_modify(|desired| {
        desired.policy.servers.remove(&addr(was)).unwrap();
    });
}

/// The dead primary never returns.
#[tokio::test(start_paused = true)]
async fn dead_primary_is_replaced_even_if_a_semi_sync_replica_took_its_address() {
    let mut servers = snapshot::Cluster::primary_and_replicas(2);
    servers.semi_sync(1);
    let mut task = start(servers, |_| {});
    task.look(3).await;
    task.servers.fail("r1", FailureKind::Refused);
    task.look(2).await;
    take_place(&mut task, "r1", "p");
    ["p", "r2"].into_iter().for_each(|name| task.servers.lose_source(name));
    task.look(20).await;
    let acts = task.acts();
    let asked = |wanted: Action| acts.iter().any(|(server, action, _)| *server == addr("p") && *action == wanted);
    assert_eq!(task.begun(), 1, "{acts:?}");
    assert!(asked(Action::StopReceiver) && !asked(Action::Fence), "{acts:?}");
}

/// The replicas swap addresses while the primary is down, so their GTID sets cannot be compared with the primary's.
#[tokio::test(start_paused = true)]
async fn semi_sync_replicas_that_swap_addresses_do_not_count_as_having_lost_data() {
    let mut servers = snapshot::Cluster::primary_and_replicas(2);
    servers.semi_sync(1);
    let mut task = start(servers, |desired| desired.policy.failover.mode = Mode::DetectOnly);
    task.look(3).await;
    ["p", "r1", "r2"].into_iter().for_each(|name| task.servers.fail(name, FailureKind::Refused));
    task.look(3).await;
    let [one, two] = ["r1", "r2"].map(|name| Server { failure: None, ..task.servers.server(name).clone() });
    *task.servers.server("r1") = two;
    *task.servers.server("r2") = one;
    task.look(3).await;
    let picture = task.picture().await;
    assert!(picture.snapshot.servers.values().all(|state| state.forgot.is_none()), "{:?}", picture.snapshot);
}

/// The missing replica may be the only one with transactions for which it sent ACKs. `seen` is whether this process has
/// probed it.
#[tokio::test(start_paused = true)]
async fn semi_sync_replica_stays_persisted_when_another_takes_its_address() {
    for seen in [true, false] {
        let mut servers = snapshot::Cluster::primary_and_replicas(2);
        servers.semi_sync(1);
        servers.server("p").observation.executed = transactions(1, 101);
        servers.server("r1").looked_at = seen;
        let mut task =
            start(servers, |desired| desired.policy.semi_sync = Some(SemiSync { acks: 1, zones: 1, lowers: false }));
        task.look(3).await;
        ["r1", "r2"].into_iter().for_each(|name| task.servers.fail(name, FailureKind::Refused));
        task.look(3).await;
        take_place(&mut task, "r2", "r1");
        task.look(10).await;
        let members = task.world.members.lock().unwrap().clone();
        assert_eq!(members.map(|known| known.ackers), Some(["r1", "r2"].map(addr).into()), "{seen}");
    }
}

/// All pods were recreated, including the operator's, and the servers are read-only.
#[tokio::test(start_paused = true)]
async fn primary_is_made_writable_at_its_new_address_when_a_replica_took_the_old_one() {
    let mut servers = snapshot::Cluster::primary_and_replicas(2);
    servers.server("p").observation.settings.read_only = true;
    // The primary takes longer to start than the replicas.
    servers.fail("p", FailureKind::Silent);
    let mut task = start(servers, |desired| {
        desired.policy.semi_sync = Some(SemiSync { acks: 1, zones: 1, lowers: false });
        desired.policy.failover.read_only = ReadOnlyPrimary::Automatic;
        desired.primary = Some(addr("r1"));
        desired.semi_sync = Some(membership("r1", &["old-r1", "r2"]));
    });
    task.look(10).await;
    task.servers.server("p").failure = None;
    task.look(60).await;
    assert_eq!((task.begun(), task.primary()), (1, Some(addr("p"))), "{:?}", task.acts());
}

/// The persisted semi-sync set predates the failover, so it still holds the UUID of the old primary.
#[tokio::test(start_paused = true)]
async fn a_primary_that_was_replaced_is_not_followed_to_its_new_address() {
    let mut servers = snapshot::Cluster::default();
    servers.add("p").observation.settings.read_only = true;
    servers.add("r1");
    let mut last = recovery(8, "a", &addr("r1"));
    (last.phase, last.old_primary_uuid, last.new_primary) = (Phase::Succeeded, Some(uuid(1)), Some(addr("r1")));
    let history = History { last: Some(last), ..History::default() };
    let mut task = Task::start_with(servers, "r1", history, |desired| {
        desired.policy.servers = ["p", "r1"].map(pod).into();
        desired.policy.semi_sync = Some(SemiSync { acks: 1, zones: 1, lowers: false });
        desired.semi_sync = Some(membership("r1", &["old-r1"]));
    });
    task.look(5).await;
    assert_eq!(task.primary(), Some(addr("r1")));
}

/// The pods of the new primary and of the operator were recreated. This process never probed the primary at the address
/// in the status and the record.
#[tokio::test(start_paused = true)]
async fn primary_recreated_before_the_first_probe_is_identified_by_its_uuid() {
    let gone = addr("10.0.0.9");
    let mut servers = snapshot::Cluster::primary_and_replicas(2);
    servers.server("p").observation.settings.read_only = true;
    let mut task = Task::start_with(servers, "10.0.0.9", History::default(), |desired| {
        desired.policy.servers = ["p", "r1", "r2"].map(pod).into();
    });
    task.look(5).await;
    let mut last = recovery(8, "other", &addr("r1"));
    (last.phase, last.new_primary) = (Phase::Succeeded, Some(gone.clone()));
    last.server_uuids = [(gone.clone(), uuid(1))].into();
    task.history.send_replace(History { last: Some(last), ..History::default() });
    task.look(5).await;
    assert_eq!(task.primary(), Some(addr("p")));
    assert!(!task.watching.borrow().servers.contains_key(&gone));
}

/// The new primary has no replicas yet, and its pod was recreated. In the second case it has the former address of
/// another server.
#[tokio::test(start_paused = true)]
async fn replicas_are_repointed_to_the_new_address_of_a_recreated_primary() {
    let gone = addr("10.0.0.9");
    for before in [None, Some((addr("p"), uuid(3)))] {
        let mut servers = snapshot::Cluster::primary_and_replicas(2);
        servers.server("p").observation.settings.read_only = true;
        for name in ["r1", "r2"] {
            let seen = &mut servers.server(name).observation;
            (seen.settings.read_only, seen.settings.super_read_only) = (true, true);
            seen.channels.clear();
        }
        let mut last = recovery(8, "other", &addr("r1"));
        (last.phase, last.new_primary) = (Phase::Succeeded, Some(gone.clone()));
        (last.old_primary_uuid, last.promoted_set) =
            (Some(uuid(2)), Some(servers.server("p").observation.executed.clone()));
        last.server_uuids = [(gone.clone(), uuid(1))].into_iter().chain(before).collect();
        let history = || History { last: Some(last.clone()), ..History::default() };
        let mut task = Task::start_with(servers, "10.0.0.9", history(), |desired| {
            desired.policy.servers = ["p", "r1", "r2"].map(pod).into();
        });
        for _ in 0..3 {
            task.look(5).await;
            task.history.send_replace(history());
        }
        let acts = task.acts();
        let repointed = |(server, action, _): &(ServerAddr, Action, u64)| {
            *server == addr("r1") && matches!(action, Action::Repoint { source, .. } if *source == addr("p"))
        };
        assert!(acts.iter().any(repointed), "{:?}: {acts:?}", last.server_uuids);
    }
}
