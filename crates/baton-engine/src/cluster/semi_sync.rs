//! Persistence of the set of semi-sync replicas. A replica is persisted in the status before it may send semi-sync
//! ACKs.

use std::{collections::BTreeSet, sync::Arc};

use futures::FutureExt;

use super::{Cluster, Completion};
use crate::ports::{ClusterPorts, JournalError};
use baton_core::model::{id::ServerAddr, membership::Membership, snapshot::ServerState, time::Mono};

/// Backoff after a failed write of the set of semi-sync replicas, in milliseconds.
const RETRY_MS: u64 = 1000;

/// In-memory state of the persisted set of semi-sync replicas. The set itself is in the snapshot.
#[derive(Debug, Default)]
pub(super) struct SemiSyncState {
    write: WriteState,
    /// Persisted semi-sync replicas that were neither in the spec nor discovered when they were read from the status.
    /// They are assumed to have been in the spec earlier.
    pub(super) presumed: BTreeSet<ServerAddr>,
}

/// State of the write that persists the set of semi-sync replicas.
#[derive(Debug, Default, PartialEq, Eq)]
enum WriteState {
    #[default]
    Idle,
    InFlight,
    /// The last write of the set of semi-sync replicas failed. The next one may start at the given time.
    Failed(Mono),
}

impl<W: ClusterPorts> Cluster<W> {
    /// Replaces the last known set of semi-sync replicas with `to` by compare-and-swap. Only one write runs at a time.
    pub(super) fn write_members(&mut self, now: Mono, mut to: Membership) {
        match self.semi_sync.write {
            WriteState::InFlight => return,
            WriteState::Failed(retry_at) if now < retry_at => return,
            WriteState::Idle | WriteState::Failed(_) => self.semi_sync.write = WriteState::InFlight,
        }
        let from = self.snapshot.ledger.newest().cloned();
        // Keep a replica on which an action has started to enable semi-sync again since `to` was computed.
        let known = from.iter().filter(|from| from.source == to.source).flat_map(|from| &from.ackers);
        to.ackers.extend(known.filter(|addr| self.snapshot.ledger.beginning.get(*addr) == Some(&None)).cloned());
        let ports = Arc::clone(&self.ports);
        let write = async move {
            let result = ports.members(from.as_ref(), &to).await;
            Completion::Members(to, result)
        };
        self.background.push(write.boxed());
    }

    /// Persists the `wanted` set of semi-sync replicas. If recreated pods have changed the addresses of the current
    /// members, persists the new addresses first.
    pub(super) fn update_members(&mut self, now: Mono, wanted: Option<Membership>) {
        let keeps = self.desired.policy.semi_sync.is_some() && !self.recovery.is_running();
        let moved = self.snapshot.ledger.readdressed().filter(|_| keeps);
        // Only a probe that began after another process's recovery ended shows which replicas that recovery attached.
        let fresh = |_: &Membership| {
            let mut answering = self.snapshot.servers.values().filter_map(ServerState::answering);
            answering.all(|seen| seen.began() >= self.reads.settled_at)
        };
        if let Some(to) = moved.or_else(|| wanted.filter(fresh)) {
            self.write_members(now, to);
        }
    }

    /// Returns whether the known set of semi-sync replicas is certain to match the persisted one. If not, starts a
    /// compare-and-swap to confirm it.
    pub(super) fn confirm_semi_sync_replicas(&mut self, now: Mono) -> bool {
        let ledger = &self.snapshot.ledger;
        let moved = ledger.readdressed();
        let sure = ledger.certain() && self.semi_sync.write != WriteState::InFlight && moved.is_none();
        let newest = moved.or_else(|| ledger.newest().cloned());
        let newest = newest.filter(|_| !sure && self.desired.policy.semi_sync.is_some());
        let Some(newest) = newest else { return true };
        // This causes no write if the status already holds the same set of semi-sync replicas.
        self.write_members(now, newest);
        false
    }

    pub(super) fn members_written(&mut self, to: Membership, result: Result<(), JournalError>) {
        self.semi_sync.write = WriteState::Idle;
        match result {
            Ok(()) => self.snapshot.ledger.written = Some(to),
            Err(error) => {
                // Fall back to the semi-sync replicas from the last read. If that set is stale, the watch delivers a
                // newer one.
                self.snapshot.ledger.written = None;
                self.semi_sync.write = WriteState::Failed(self.ports.now().plus_ms(RETRY_MS));
                tracing::warn!(
                    cluster = %self.key,
                    %error,
                    "failed to persist the semi-sync replicas in status.semiSync"
                );
            }
        }
    }
}
