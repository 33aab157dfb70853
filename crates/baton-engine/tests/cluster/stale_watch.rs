//! Tests with a watch that replays old versions of records.

use baton_core::{
    failover::recovery::Phase,
    model::id::Epoch,
    testing::{
        record::recovery,
        snapshot::{Cluster, addr},
    },
};
use baton_engine::facts::History;
use tokio::time::{Duration, sleep};

use super::task::Task;

/// Otherwise `r1` would count as the primary until its next probe, and its semi-sync replicas would be persisted.
#[tokio::test(start_paused = true)]
async fn a_record_that_seems_unfinished_again_does_not_replace_a_newer_one() {
    let [older, newest] = [(8, "p", "r1"), (9, "r1", "p")].map(|(epoch, old, new)| {
        let mut record = recovery(epoch, "a", &addr(old));
        (record.phase, record.new_primary) = (Phase::Succeeded, Some(addr(new)));
        record
    });
    let history = History { last: Some(newest), ..History::default() };
    let mut task = Task::start(Cluster::primary_and_replicas(2), "p", history);
    task.look(3).await;
    let replayed = History { unfinished: Some(older.record.clone()), ..History::default() };
    *task.world.left.lock().unwrap() = Some(older);
    task.history.send_replace(replayed);
    sleep(Duration::from_millis(50)).await;
    assert!(task.world.left.lock().unwrap().is_none(), "the record should be taken over");
    let known = task.picture().await;
    let last = known.history.last.as_ref().map(|last| last.epoch);
    assert_eq!((known.snapshot.primary.clone(), last), (Some(addr("p")), Some(Epoch(9))));
}
