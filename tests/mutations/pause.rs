//! Pauses the operator while it is confirming that the primary is dead.

use std::sync::atomic::Ordering;

use baton::{core::model::observation::FailureKind, engine::facts::History, testing::snapshot};
use tokio::{
    runtime::Builder,
    time::{Duration, sleep},
};

use super::task::Task;

/// Length of the pause in milliseconds. It is shorter than the validity of leadership.
const GAP_MS: u64 = 1500;

/// Checks that a pause of the operator does not count as downtime of the primary. The primary missed two probes before
/// the pause and was not probed since, so it may have recovered.
pub fn operator_pause_is_not_primary_downtime() -> bool {
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(async {
        let mut task = Task::start(snapshot::Cluster::primary_and_replicas(2), "p", History::default());
        task.look(3).await;
        task.servers.fail("p", FailureKind::Silent);
        ["r1", "r2"].into_iter().for_each(|name| task.servers.lose_source(name));
        task.look(2).await;
        assert_eq!(task.begun(), 0, "no failover may start after only two failed probes");
        task.world.skipped_ms.fetch_add(GAP_MS, Ordering::Relaxed);
        sleep(Duration::from_millis(200)).await;
        let begun = task.begun();
        // If the primary stays unreachable, a failover must start.
        task.look(100).await;
        assert!(task.begun() > 0, "no failover started for a primary that stays unreachable");
        begun == 0
    })
}
