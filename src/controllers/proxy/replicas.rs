//! Follows the replicas for the proxy's readers. Performs no IO.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::Instant;

use crate::core::{
    model::id::ServerAddr,
    report::status::{ClusterView, Reachability},
};

/// Time for which a server must be unreachable, while the primary is not, to count as failed.
const FAILED_AFTER: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Replicas {
    /// The replicas that can serve reads. The value is true if the pod is being deleted.
    pub(super) readable: BTreeMap<ServerAddr, bool>,
    pub(super) failed: Vec<ServerAddr>,
}

/// The time since which each server has been unreachable.
#[derive(Debug, Default)]
pub(super) struct Outages(BTreeMap<ServerAddr, Instant>);

impl Outages {
    /// Takes a view, and returns its replicas if they are known.
    pub(super) fn follow(
        &mut self,
        view: &ClusterView,
        is_leaving: impl Fn(&ServerAddr) -> bool,
        now: Instant,
    ) -> Option<Replicas> {
        // Otherwise it may be the operator that is cut off.
        let reaches_primary = view.writer.as_ref().is_some_and(|writer| writer.sure);
        let unreachable = view.servers.iter().filter(|it| reaches_primary && it.state == Reachability::Unreachable);
        self.0 = unreachable.map(|it| (it.addr.clone(), self.0.get(&it.addr).copied().unwrap_or(now))).collect();
        let failed = self.0.iter().filter(|(_, since)| now.saturating_duration_since(**since) >= FAILED_AFTER);
        let failed = Vec::from_iter(failed.map(|(addr, _)| addr.clone()));
        let readable = view.readers.iter().flatten().filter(|addr| !failed.contains(addr));
        let readable = readable.map(|addr| (addr.clone(), is_leaving(addr))).collect();
        let is_known = view.readers.is_some()
            || reaches_primary && view.servers.iter().all(|it| it.state != Reachability::Unknown);
        is_known.then_some(Replicas { readable, failed })
    }
}
