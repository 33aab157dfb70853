//! Persistence of the set of semi-sync replicas. A replica is persisted in the status before it may send semi-sync
//! ACKs.

use std::{collections::BTreeSet, sync::Arc};

use futures::FutureExt;

use super::{Cluster, Completion, housekeeping::ACTION_TIMEOUT_MS};
use crate::ports::{ClusterPorts, JournalError};
use baton_core::model::{
    action::Action, id::ServerAddr, membership::Membership, observation::Observation, snapshot::ServerState, time::Mono,
};

/// Backoff after a failed write of the set of semi-sync replicas, in milliseconds.
const RETRY_MS: u64 = 1000;

/// In-memory state of the persisted set of semi-sync replicas. The set itself is in the snapshot.
#[derive(Debug, Default)]
pub(super) struct SemiSyncState {
    /// Earliest time of the next write after a failed one.
    retry_at: Mono,
    /// Persisted semi-sync replicas that were neither in the spec nor discovered when they were read from the status.
    /// They are assumed to have been in the spec earlier.
    pub(super) presumed: BTreeSet<ServerAddr>,
}

impl<W: ClusterPorts> Cluster<W> {
    /// Replaces the last known set of semi-sync replicas with `to` by compare-and-swap, or removes it. Only one write runs
    /// at a time.
    pub(super) fn write_members(&mut self, now: Mono, to: Option<Membership>) {
        if self.snapshot.ledger.writing || now < self.semi_sync.retry_at {
            return;
        }
        // The recovery that raised the epoch may still be running, and relies on the protection.
        let protects = self.snapshot.protection().is_some() || to.as_ref().is_some_and(|to| to.protection.is_some());
        if protects
            && (!self.recovery.is_idle() || self.history.unfinished.is_some() || self.read_if_epoch_unknown(now))
        {
            return;
        }
        self.snapshot.ledger.writing = true;
        let from = self.snapshot.ledger.newest().cloned();
        let to = to.map(|mut to| {
            // Keep a replica on which an action has started to enable semi-sync again since `to` was computed.
            let known = from.iter().filter(|from| from.source == to.source).flat_map(|from| &from.ackers);
            to.ackers.extend(known.filter(|addr| self.snapshot.ledger.beginning.get(*addr) == Some(&None)).cloned());
            to.succeeding(from.as_ref(), self.epoch())
        });
        let ports = Arc::clone(&self.ports);
        let write = async move {
            let result = ports.members(from.as_ref(), to.as_ref()).await;
            Completion::Members(to, result)
        };
        self.background.push(write.boxed());
    }

    /// Updates the progress of `Auto` after `action` has succeeded on the server that `seen` shows.
    pub(super) fn note_semi_sync_change(&mut self, now: Mono, action: &Action, seen: &Observation) {
        let progress = &mut self.snapshot.ledger.progress;
        match action {
            Action::LowerSemiSync => progress.lowered(now),
            Action::PersistReadOnly { on } => drop(progress.persisted.insert(seen.identity.uuid.clone(), *on)),
            Action::Acknowledge { .. } | Action::LosslessSemiSync { .. } | Action::DisconnectReplica { .. } => {
                progress.changed_at = Some(now);
            }
            _ => {}
        }
    }

    /// Notes that another leader may be turning semi-sync off. Its statement can outlast a Lease that it has released.
    pub(super) fn await_other_leader(&mut self) {
        if self.snapshot.protection().is_some() {
            self.snapshot.ledger.progress.may_lower_until(self.ports.now().plus_ms(ACTION_TIMEOUT_MS));
        }
    }

    /// Persists the `wanted` set of semi-sync replicas, or its removal. If recreated pods have changed the addresses of
    /// the current members, persists the new addresses first.
    pub(super) fn update_members(&mut self, now: Mono, wanted: Option<Option<Membership>>) {
        let keeps = self.desired.policy.semi_sync.is_some() && !self.recovery.is_running();
        let moved = self.snapshot.ledger.readdressed().filter(|_| keeps);
        // Only a probe that began after another process's recovery ended shows which replicas that recovery attached.
        let fresh = |_: &Option<Membership>| {
            let mut answering = self.snapshot.servers.values().filter_map(ServerState::answering);
            answering.all(|seen| seen.began() >= self.reads.settled_at)
        };
        if let Some(to) = moved.map(Some).or_else(|| wanted.filter(fresh)) {
            self.write_members(now, to);
        }
    }

    /// Returns whether the known set of semi-sync replicas is certain to match the persisted one. If not, starts a
    /// compare-and-swap to confirm it.
    pub(super) fn confirm_semi_sync_replicas(&mut self, now: Mono) -> bool {
        let ledger = &self.snapshot.ledger;
        let moved = ledger.readdressed();
        let sure = ledger.certain() && moved.is_none();
        let newest = moved.or_else(|| ledger.newest().cloned());
        let newest = newest.filter(|_| !sure && self.desired.policy.semi_sync.is_some());
        let Some(newest) = newest else { return true };
        // Without `Auto`, this causes no write if the status already holds the same set of semi-sync replicas.
        self.write_members(now, Some(newest));
        false
    }

    pub(super) fn members_written(&mut self, to: Option<Membership>, result: Result<(), JournalError>) {
        let ledger = &mut self.snapshot.ledger;
        ledger.writing = false;
        match result {
            Ok(()) => {
                ledger.read.take_if(|_| to.is_none());
                (ledger.written, ledger.progress.changed_at) = (to, Some(self.ports.now()));
            }
            Err(error) => {
                // Fall back to the semi-sync replicas from the last read. If that set is stale, the watch delivers a
                // newer one.
                self.snapshot.ledger.written = None;
                self.semi_sync.retry_at = self.ports.now().plus_ms(RETRY_MS);
                tracing::warn!(
                    %error,
                    "failed to persist the semi-sync replicas in status.semiSync"
                );
            }
        }
    }
}
