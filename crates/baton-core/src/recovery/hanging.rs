//! Nobody is promoted who could commit nothing, because too few replicas are left to acknowledge for it: claimed
//! and with an epoch of its own it could not follow the old primary any more. That one may come back meanwhile
//! with all there is, and is then better left to be the primary.

use super::{
    Phase,
    machine::{ACTION_MS, Effect, Gate, Machine},
};
use crate::{observation::Observation, policy::Mode, step::Action, time::Mono, version::Flavor};

/// How often the choice is tried again while nothing is new, in milliseconds.
const AGAIN_MS: u64 = 1000;
/// How long an epoch that waits keeps an old primary that is back from going on, in milliseconds.
const EPOCH_MS: u64 = 30_000;
/// A look at the old primary that is older shows nothing, in milliseconds.
pub(super) const SHOWS_MS: u64 = 1000;

impl Machine {
    /// Whether commits on the chosen server would wait for more servers than are left.
    pub(super) fn would_hang(&self) -> bool {
        self.record.wait_count > 0 && !self.has_ackers() && !self.accepts_loss()
    }

    /// Whether the epoch waits for its acknowledgement on the chosen server. A replica that does not answer may have it already, and
    /// neither could follow the old primary any more. That replica is not waited for without end.
    pub(super) fn epoch_waits(&self, now: Mono) -> bool {
        let Some(chosen) = &self.record.new_primary else { return false };
        let source = self.members.get(chosen).and_then(|member| member.seen.as_ref()?.semi_sync.source.as_ref());
        // An applier waits there, too.
        let waits = source.is_some_and(|source| source.waiting > 0) && self.drained(chosen);
        waits && now.since_ms(self.stage_since) < EPOCH_MS
    }

    /// Nobody can be chosen who could commit anything.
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

    /// What was chosen would wait for ever. Whoever is missing is stopped as soon as it answers, and what is stopped is
    /// looked at again: a person may have mended it.
    fn wait_for_ackers(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        let back = self.old_has_all(gate.now);
        if back.is_some_and(|old| self.will_be_opened(old)) || self.old_can_go_on(gate.now) {
            let reason = "the old primary is back, and too few replicas are left to acknowledge for another";
            self.give_up(Phase::Failed, reason.to_owned(), gate, effects);
            return;
        }
        let mut reason = "blocked: too few replicas are left to acknowledge what a new primary commits".to_owned();
        if back.is_some() {
            let old = &self.record.old_primary;
            reason =
                format!("{reason}; {old} is back, lacks nothing and refuses writes: open it, or wait for a replica");
        }
        if self.old_lives.is_some() && self.chosen_before().next().is_some() {
            self.fence_old(gate, effects);
        }
        if self.record.message != reason {
            self.record.message = reason;
            effects.push(Effect::Save);
        }
        self.shortage.tried = Some((self.stopped().len(), gate.now.plus_ms(AGAIN_MS)));
        let all: Vec<_> = self.members.keys().cloned().collect();
        for addr in all {
            self.act(gate, &addr, Action::StopReceiver, ACTION_MS, effects);
        }
    }

    /// The old primary, if it is back and lacks nothing that a stopped replica has. Once somebody was chosen it may
    /// be closed because this recovery fenced it, and it is when it refuses all clients.
    fn old_has_all(&self, now: Mono) -> Option<&Observation> {
        let untouched = |old: &&Observation| self.chosen_before().next().is_none() && !old.settings.offline_mode;
        self.old_lacks_nothing().filter(|old| now.since_ms(old.at) <= SHOWS_MS).filter(untouched)
    }

    /// The old primary as it was seen last, if it answered, refused writes and had all that a replica was seen to have.
    pub(super) fn old_lacks_nothing(&self) -> Option<&Observation> {
        let comparable = |old: &&Observation| old.identity.version.flavor == Flavor::MySql;
        let mut replicas = self.members.values().filter_map(|member| member.seen.as_ref());
        let has = |old: &&Observation| replicas.all(|seen| old.executed.contains(&seen.total()));
        self.shortage.old.as_ref().filter(comparable).filter(has)
    }

    /// Whether a primary that came back closed is opened without a person, and waits for acknowledgements as before.
    fn will_be_opened(&self, old: &Observation) -> bool {
        let waits = old.semi_sync.source.as_ref();
        let waits = waits.is_some_and(|source| source.enabled && source.wait_count >= self.record.wait_count);
        self.policy.failover.read_only == Mode::Automatic && (waits || self.policy.semi_sync.is_some())
    }
}
