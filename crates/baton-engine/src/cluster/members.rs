//! How the task writes down who may acknowledge, before it lets anybody.

use std::sync::Arc;

use futures::FutureExt;

use super::{Cluster, Done};
use crate::ports::{JournalError, World};
use baton_core::{membership::Membership, snapshot::ServerState, time::Mono};

/// Pause after a write that failed, in milliseconds.
const RETRY_MS: u64 = 1000;

impl<W: World> Cluster<W> {
    /// Writes `to` in place of what is believed to be written; one write at a time.
    pub(super) fn write_members(&mut self, now: Mono, mut to: Membership) {
        if self.writing_members || now < self.members_not_before {
            return;
        }
        self.writing_members = true;
        let from = self.snapshot.ledger.newest().cloned();
        // Another duty may have it acknowledge again since that was worked out.
        let known = from.iter().filter(|from| from.source == to.source).flat_map(|from| &from.ackers);
        to.ackers.extend(known.filter(|addr| self.snapshot.ledger.beginning.get(*addr) == Some(&None)).cloned());
        let world = Arc::clone(&self.world);
        let write = async move {
            let result = world.members(from.as_ref(), &to).await;
            Done::Members(to, result)
        };
        self.side.push(write.boxed());
    }

    /// Writes down who is to acknowledge, and before that where those are by now who may: pods that were made anew.
    pub(super) fn note_members(&mut self, now: Mono, wanted: Option<Membership>) {
        let keeps = self.desired.policy.semi_sync.is_some() && self.runner.is_none();
        let moved = self.snapshot.ledger.readdressed().filter(|_| keeps);
        // Whom somebody else's recovery has attached only a look shows that began after it had ended.
        let fresh = |_: &Membership| {
            let mut answering = self.snapshot.servers.values().filter_map(ServerState::answering);
            answering.all(|seen| seen.began() >= self.settled)
        };
        if let Some(to) = moved.or_else(|| wanted.filter(fresh)) {
            self.write_members(now, to);
        }
    }

    /// Whether it is sure who is written down; else it is asked.
    pub(super) fn ackers_are_sure(&mut self, now: Mono) -> bool {
        let ledger = &self.snapshot.ledger;
        let moved = ledger.readdressed();
        let sure = ledger.certain() && !self.writing_members && moved.is_none();
        let newest = moved.or_else(|| ledger.newest().cloned());
        let newest = newest.filter(|_| !sure && self.desired.policy.semi_sync.is_some());
        let Some(newest) = newest else { return true };
        // What is there already costs no write.
        self.write_members(now, newest);
        false
    }

    pub(super) fn members_written(&mut self, to: Membership, result: Result<(), JournalError>) {
        self.writing_members = false;
        match result {
            Ok(()) => self.snapshot.ledger.written = Some(to),
            Err(error) => {
                // What was read counts again, and comes anew when it was old.
                self.snapshot.ledger.written = None;
                self.members_not_before = self.world.now().plus_ms(RETRY_MS);
                tracing::warn!(cluster = %self.key, "the ackers are not written down: {error}");
            }
        }
    }
}
