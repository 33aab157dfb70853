//! Delays the quarantine of a server while its errant transactions may still turn out to be none.

use std::collections::BTreeSet;

use super::Cluster;
use crate::ports::ClusterPorts;
use baton_core::{
    maintain::housekeeping,
    model::{action::Action, quarantine::Quarantined, snapshot::in_order, time::Mono},
    report::status::ClusterView,
};

/// Longest delay of a quarantine, in milliseconds.
const QUARANTINE_WAIT_MS: u64 = 10_000;

/// The delay of quarantines around a recovery.
#[derive(Debug, Default)]
pub(super) struct Delay {
    /// Whether a recovery was unfinished in the last pass.
    recovering: bool,
    /// Time of the pass that saw the last recovery end, or of the last pass while it runs.
    recovering_at: Option<Mono>,
    /// Time since which a quarantine has been waiting.
    since: Option<Mono>,
}

impl<W: ClusterPorts> Cluster<W> {
    /// Delays a replica's quarantine during a recovery, and afterward until it has been compared with the primary again.
    /// A recovery changes which server is the primary and what that server has, so an earlier comparison proves nothing.
    pub(super) fn await_comparison(&mut self, now: Mono, view: &mut ClusterView) {
        let recovering = self.has_unfinished_recovery();
        if std::mem::replace(&mut self.quarantine_delay.recovering, recovering) || recovering {
            self.quarantine_delay.recovering_at = Some(now);
        }
        let recent = |time: Mono| now.since_ms(time) < QUARANTINE_WAIT_MS;
        let recovering_at = self.quarantine_delay.recovering_at.filter(|time| recent(*time));
        let early = |entry: &&Quarantined| recovering_at.is_some_and(|time| self.is_unproved(entry, time));
        let early: BTreeSet<_> = view.quarantined.iter().filter(early).map(|entry| entry.server.clone()).collect();
        let since = &mut self.quarantine_delay.since;
        *since = since.or(Some(now)).filter(|_| !early.is_empty());
        if since.is_some_and(recent) {
            view.quarantined.retain(|entry| !early.contains(&entry.server));
            view.unjudged.extend(early);
        }
    }

    /// Checks whether a replica's quarantine is new, and does not rest on a probe of the primary after `recovering_at`.
    fn is_unproved(&self, entry: &Quarantined, recovering_at: Mono) -> bool {
        let published = self.outputs.view.borrow();
        let is_new = published.iter().flat_map(|view| &view.quarantined).all(|old| old.server != entry.server);
        let primary = self.snapshot.primary.as_ref().and_then(|addr| self.snapshot.last(addr));
        let pair = self.snapshot.last(&entry.server).zip(primary);
        let compared = pair.is_some_and(|(seen, primary)| primary.began() > recovering_at && in_order(seen, primary));
        // The old primary of an earlier recovery may be the one that is being promoted again.
        !entry.record.as_ref().is_some_and(|record| self.is_latest_recovery(record)) && is_new && !compared
    }

    /// Checks that no recovery is known to have begun after the last finished one, whose record has this name.
    fn is_latest_recovery(&self, record: &str) -> bool {
        let running = self.recovery.runner().map(|runner| &runner.record().record);
        running.into_iter().chain(&self.history.unfinished).all(|name| name == record)
            && self.history.last.iter().all(|last| last.epoch >= self.epoch())
    }

    /// Takes the servers out of the quarantine whose errant transactions are about to be checked. An export or a
    /// replacement must not start for Baton's own rows. Their earlier entries in the status are kept meanwhile.
    pub(super) fn defer_quarantine(&mut self, now: Mono, view: &mut ClusterView) {
        let servers = &self.snapshot.servers;
        self.actions.own_checks.retain(|addr| servers.contains_key(addr));
        if view.quarantined.is_empty() {
            return;
        }
        for planned in housekeeping::adoptions(&self.snapshot, &self.desired.policy, self.history.last.as_ref()) {
            let Action::AdoptOwnTransactions { from, .. } = &planned.action else { continue };
            let done = self.actions.own_checks.is_done(&planned.server, &planned.action);
            let since = servers.get(from).and_then(|state| state.errant_since);
            if !done && since.is_some_and(|since| now.since_ms(since) < QUARANTINE_WAIT_MS) {
                view.quarantined.retain(|entry| entry.server != *from);
                view.unjudged.insert(from.clone());
            }
        }
    }
}
