//! Tests of a leader whose Lease lapses for a moment during a recovery.

use std::sync::atomic::Ordering::Relaxed;

use baton_core::{
    failover::recovery::{Phase, Recovery},
    model::observation::FailureKind,
    testing::{
        record::recovery,
        snapshot::{Cluster, addr},
    },
};
use baton_engine::facts::History;

use super::task::{SURE_MS, Task};

/// Returns a task that is failing over in epoch 8, and the record of that failover.
async fn failing_over() -> (Task, Recovery) {
    let mut task = Task::start(Cluster::primary_and_replicas(2), "p", History::default());
    task.world.saves.store(true, Relaxed);
    task.look(3).await;
    task.servers.fail("p", FailureKind::Refused);
    ["r1", "r2"].into_iter().for_each(|name| task.servers.lose_source(name));
    task.look(10).await;
    assert_eq!(task.begun(), 1);
    (task, Recovery { record: "shop-epoch-8".to_owned(), phase: Phase::Fencing, ..recovery(8, "b", &addr("p")) })
}

#[tokio::test(start_paused = true)]
async fn promotion_that_the_watch_delivers_during_the_recovery_is_adopted() {
    let (mut task, record) = failing_over().await;
    let stored = Recovery { phase: Phase::Succeeded, new_primary: Some(addr("r1")), ..record };
    task.history.send_replace(History { last: Some(stored), ..History::default() });
    task.look(1).await;
    task.world.late_ms.store(SURE_MS, Relaxed);
    task.look(2).await;
    assert_eq!(task.primary(), Some(addr("r1")));
}

#[tokio::test(start_paused = true)]
async fn recovery_is_resumed_before_the_watch_has_delivered_its_record() {
    let (mut task, record) = failing_over().await;
    *task.world.left.lock().unwrap() = Some(record);
    task.world.late_ms.store(SURE_MS, Relaxed);
    for _ in 0..2 {
        task.look(5).await;
        task.history.send_replace(History::default());
    }
    task.look(1).await;
    task.world.late_ms.store(0, Relaxed);
    task.look(2).await;
    assert_eq!((task.world.left.lock().unwrap().clone(), task.begun()), (None, 1));
}
