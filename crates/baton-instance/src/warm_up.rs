//! Reports that a started server still loads its buffer pool. The operator gives it no reads meanwhile, and a rolling
//! update waits for it. A failover does not.

use std::{convert::Infallible, time::Duration};

use baton_core::report::share::Share;
use baton_mysql::{
    dialect::instance::server::{BUFFER_POOL_LOAD, DUMP_BUFFER_POOL},
    local::SqlError,
};
use tokio::time::{Instant, sleep};

use super::manager::Manager;

/// Time after which the server counts as warm. InnoDB goes on loading.
const LIMIT: Duration = Duration::from_secs(300);
const FIRST_DUMP: Duration = Duration::from_secs(60);
const DUMP_INTERVAL: Duration = Duration::from_secs(300);
const POLL: Duration = Duration::from_millis(200);

/// Updates the report, `elapsed` after the start. Returns whether the load is running.
pub(super) async fn read(manager: &Manager, elapsed: Duration) -> Result<bool, SqlError> {
    let share = share(&manager.query(BUFFER_POOL_LOAD).await?.concat().concat(), elapsed);
    manager.update(|state| state.report.warming = share.map(|share| share.after(state.report.warming)));
    Ok(share.is_some())
}

/// Follows the load until it ends, or for [`LIMIT`]. Then keeps the list of pages for the next start current.
pub(super) async fn follow(manager: &Manager) -> Infallible {
    let began = Instant::now();
    while read(manager, began.elapsed()).await.unwrap_or(true) {
        if began.elapsed() >= LIMIT {
            let message =
                "the buffer pool is not loaded after 5 minutes; the instance now serves clients, and may be slow";
            manager.notice("WarmUpIncomplete", message.to_owned());
            break;
        }
        sleep(POLL).await;
    }
    manager.update(|state| state.report.warming = None);
    // InnoDB saves the list only at a shutdown, so a crashed server would have an old one or none.
    sleep(FIRST_DUMP).await;
    loop {
        if let Err(error) = manager.query(DUMP_BUFFER_POOL).await {
            tracing::debug!(%error, "failed to save the list of the buffer pool's pages");
        }
        sleep(DUMP_INTERVAL).await;
    }
}

/// Parses `Innodb_buffer_pool_load_status`. Returns `None` unless a load is running.
fn share(status: &str, elapsed: Duration) -> Option<Share> {
    if status.starts_with("Loading buffer pool") {
        return Some(Share::default());
    }
    let (done, total) = status.strip_prefix("Loaded ")?.strip_suffix(" pages")?.split_once('/')?;
    Share::of(done.parse().ok()?, total.parse().ok()?, elapsed.as_millis().try_into().unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_running_load_has_a_share() {
        let percent = |status| share(status, Duration::ZERO).map(|it| it.percent);
        assert_eq!(percent("Loading buffer pool(s) from /data/ib_buffer_pool"), Some(0));
        assert_eq!(percent("Loaded 512/1024 pages"), Some(50));
        for status in [
            "",
            "Loading of buffer pool not started",
            "Buffer pool(s) load completed at 270104  8:30:00",
            "Cannot open '/data/ib_buffer_pool' for reading: No such file or directory",
        ] {
            assert_eq!(percent(status), None, "{status}");
        }
    }
}
