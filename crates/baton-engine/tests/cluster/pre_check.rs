//! Tests of what changes while a pre-check runs.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use baton_core::{
    model::{
        action::Action,
        hook::{Event, HookSpec},
        observation::FailureKind,
    },
    testing::snapshot::Cluster,
};
use baton_engine::facts::History;

use super::task::Task;

/// Returns a task whose pre-check passes in about a second.
async fn during_pre_check() -> Task {
    let check =
        HookSpec { name: "check".to_owned(), on: vec![Event::PreFailover], aborts: true, waits: true, never: None };
    let mut task =
        Task::start_with(Cluster::primary_and_replicas(1), "p", History::default(), |it| it.policy.hooks = vec![check]);
    task.world.saves.store(true, Relaxed);
    task.world.checks_ms.store(2000, Relaxed);
    kill_primary(&mut task).await;
    assert_eq!(task.begun(), 1);
    task
}

pub async fn kill_primary(task: &mut Task) {
    task.look(3).await;
    task.servers.fail("p", FailureKind::Refused);
    task.servers.lose_source("r1");
    task.look(10).await;
}

fn has_fenced(task: &Task) -> bool {
    task.acts().iter().any(|(_, action, _)| *action == Action::StopReceiver)
}

#[tokio::test(start_paused = true)]
async fn late_probe_of_a_replica_only_delays_the_failover() {
    let mut task = during_pre_check().await;
    task.servers.fail("r1", FailureKind::Silent);
    task.look(1).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(!has_fenced(&task));
    task.servers.server("r1").failure = None;
    task.look(5).await;
    assert_eq!((task.begun(), has_fenced(&task)), (1, true));
}

#[tokio::test(start_paused = true)]
async fn returning_primary_cancels_the_failover() {
    let mut task = during_pre_check().await;
    task.servers.server("p").failure = None;
    task.look(30).await;
    assert!(!has_fenced(&task));
}

#[tokio::test(start_paused = true)]
async fn failover_without_current_evidence_is_canceled_and_does_not_delay_the_next() {
    let mut task = during_pre_check().await;
    task.servers.fail("r1", FailureKind::Silent);
    task.look(50).await;
    assert!(!has_fenced(&task));
    task.servers = Cluster::primary_and_replicas(1);
    kill_primary(&mut task).await;
    assert_eq!(task.begun(), 2);
}

#[tokio::test(start_paused = true)]
async fn overload_that_returns_with_each_pre_check_does_not_cancel_every_attempt() {
    let mut task = during_pre_check().await;
    task.servers.server("r1").observation.channels[0].connect_retry_s = 1;
    for attempt in 1..=3 {
        assert_eq!((task.begun(), has_fenced(&task)), (attempt, false));
        task.servers.fail("r1", FailureKind::Silent);
        task.look(80).await;
        task.servers.server("r1").failure = None;
        task.look(20).await;
    }
    assert_eq!((task.begun(), has_fenced(&task)), (3, true));
}

#[tokio::test(start_paused = true)]
async fn requested_failover_ends_the_wait_for_evidence() {
    let mut task = during_pre_check().await;
    task.servers.fail("r1", FailureKind::Silent);
    task.look(20).await;
    task.history.send_modify(|history| history.requests = vec![super::request(None, None)]);
    task.look(1).await;
    // All servers respond again, so only the request can start a failover.
    task.servers = Cluster::primary_and_replicas(1);
    task.look(40).await;
    assert_eq!(task.begun(), 2);
}
