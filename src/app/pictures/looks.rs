//! Lets a standby wait for fresh probes. It sees a change that the leader made to a server only with its own next probe
//! of that server.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::Door;
use crate::core::{id::ServerAddr, time::Mono};

/// Maximum wait for the next probe.
const PATIENCE: Duration = Duration::from_secs(3);
/// Pause before the cluster's task is queried again.
const PAUSE: Duration = Duration::from_millis(100);

impl Door {
    /// Waits until each of the `servers` that is reachable has a probe result that started at or after `since`.
    pub(super) async fn catch_up(&self, servers: &[ServerAddr], since: Mono) {
        let seen = async {
            while !self.has_seen(servers, since).await {
                sleep(PAUSE).await;
            }
        };
        drop(timeout(PATIENCE, seen).await);
    }

    async fn has_seen(&self, servers: &[ServerAddr], since: Mono) -> bool {
        let Some(picture) = self.picture().await else { return false };
        let mut looks = servers.iter().filter_map(|addr| picture.snapshot.servers.get(addr)?.answering());
        looks.all(|seen| seen.began() >= since)
    }
}
