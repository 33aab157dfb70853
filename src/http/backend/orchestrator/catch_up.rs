//! Lets a standby operator replica wait for fresh probes. It sees a change that the leader made to a server only with
//! its own next probe of that server.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::ClusterHandle;
use crate::core::model::{id::ServerAddr, time::Mono};

/// Maximum time to wait for new probe results of the servers.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval between queries of the cluster's task while waiting for new probe results.
const PAUSE: Duration = Duration::from_millis(100);

impl ClusterHandle {
    /// Waits until each of the `servers` that is reachable has a probe result that started at or after `since`.
    pub(super) async fn catch_up(&self, servers: &[ServerAddr], since: Mono) {
        let seen = async {
            while !self.has_probed(servers, since).await {
                sleep(PAUSE).await;
            }
        };
        drop(timeout(PROBE_TIMEOUT, seen).await);
    }

    async fn has_probed(&self, servers: &[ServerAddr], since: Mono) -> bool {
        let Some(state) = self.query().await else { return false };
        let mut probes = servers.iter().filter_map(|addr| state.snapshot.servers.get(addr)?.answering());
        probes.all(|seen| seen.began() >= since)
    }
}
