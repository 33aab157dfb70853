//! Handling of a failover in which too few semi-sync replicas remain for any new primary to commit.
//!
//! No server is promoted then, because its pending epoch row would keep it from replicating from the old primary again.
//! If the old primary comes back with every transaction in the meantime, it remains the primary.

use super::{
    Phase,
    machine::{ACTION_MS, Effect, Gate, Machine},
};
use crate::{observation::Observation, policy::Mode, step::Action, time::Mono, version::Flavor};

/// Interval at which candidate selection is retried while nothing changes, in milliseconds.
const AGAIN_MS: u64 = 1000;
/// Maximum time for which an epoch write that waits for an ACK prevents a return to the old primary, in milliseconds.
const EPOCH_MS: u64 = 30_000;
/// Maximum age of a probe of the old primary that still counts as current, in milliseconds.
pub(super) const SHOWS_MS: u64 = 1000;

impl Machine {
    /// Checks whether commits on the chosen server would need more ACKs than the remaining replicas can send.
    pub(super) fn would_hang(&self) -> bool {
        self.record.wait_count > 0 && !self.has_ackers() && !self.accepts_loss()
    }

    /// Checks whether the epoch write is waiting for an ACK on the chosen server, for at most `EPOCH_MS`.
    ///
    /// An unreachable replica may already have that transaction. Neither it nor the chosen server could then replicate
    /// from the old primary.
    pub(super) fn epoch_waits(&self, now: Mono) -> bool {
        let Some(chosen) = &self.record.new_primary else { return false };
        let source = self.members.get(chosen).and_then(|member| member.seen.as_ref()?.semi_sync.source.as_ref());
        // A blocked applier also counts as a waiting session (M10), so require an applied relay log.
        let waits = source.is_some_and(|source| source.waiting > 0) && self.drained(chosen);
        waits && now.since_ms(self.stage_since) < EPOCH_MS
    }

    /// Handles a selection in which commits would hang on every candidate.
    pub(super) fn lack_ackers(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        if self.somebody_stops(gate) {
            self.stop_again(gate, effects);
        } else if self.force.is_some() {
            let reason = "too few replicas are left to acknowledge what the new primary commits";
            self.give_up(Phase::Refused, reason.to_owned(), gate, effects);
        } else {
            self.wait_for_ackers(gate, effects);
        }
    }

    /// Waits for more semi-sync replicas, or aborts if the old primary can continue. `StopReceiver` is repeated on
    /// every replica: a missing one is stopped as soon as it responds, and a stopped one is probed again in case a user
    /// has fixed it.
    fn wait_for_ackers(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        let back = self.old_has_all(gate.now);
        if back.is_some_and(|old| self.will_be_opened(old)) || self.old_can_go_on(gate.now) {
            let reason = "the old primary is back, and too few replicas are left to acknowledge for another";
            self.give_up(Phase::Failed, reason.to_owned(), gate, effects);
            return;
        }
        let mut reason = "too few replicas are left to acknowledge what a new primary commits".to_owned();
        if back.is_some() {
            let old = &self.record.old_primary;
            reason =
                format!("{reason}; {old} is back, lacks nothing and refuses writes: open it, or wait for a replica");
        }
        if self.old_lives.is_some() && self.chosen_before().next().is_some() {
            self.fence_old(gate, effects);
        }
        self.mark_blocked(&reason, effects);
        self.shortage.tried = Some((self.stopped().len(), gate.now.plus_ms(AGAIN_MS)));
        let all: Vec<_> = self.members.keys().cloned().collect();
        for addr in all {
            self.act(gate, &addr, Action::StopReceiver, ACTION_MS, effects);
        }
    }

    /// Returns the current probe of the old primary if it is back, read-only, and has every transaction of the
    /// replicas.
    ///
    /// Returns `None` if this recovery may have fenced it, which is possible once a server was chosen and certain if
    /// `offline_mode` is on.
    fn old_has_all(&self, now: Mono) -> Option<&Observation> {
        let untouched = |old: &&Observation| self.chosen_before().next().is_none() && !old.settings.offline_mode;
        self.old_lacks_nothing().filter(|old| now.since_ms(old.at) <= SHOWS_MS).filter(untouched)
    }

    /// Returns the latest probe of the old primary if it is not writable and has every transaction seen on any replica.
    /// Always `None` on MariaDB.
    pub(super) fn old_lacks_nothing(&self) -> Option<&Observation> {
        let comparable = |old: &&Observation| old.identity.version.flavor == Flavor::MySql;
        let mut replicas = self.members.values().filter_map(|member| member.seen.as_ref());
        let has = |old: &&Observation| replicas.all(|seen| old.executed.contains(&seen.total()));
        self.shortage.old.as_ref().filter(comparable).filter(has)
    }

    /// Checks whether a primary that came back read-only will be made writable automatically, with semi-sync in force
    /// as before.
    fn will_be_opened(&self, old: &Observation) -> bool {
        let waits = old.semi_sync.source.as_ref();
        let waits = waits.is_some_and(|source| source.enabled && source.wait_count >= self.record.wait_count);
        self.policy.failover.read_only == Mode::Automatic && (waits || self.policy.semi_sync.is_some())
    }
}
