//! State of the old primary during the recovery: its probes, its direct fence, and the transactions that it is known to
//! have had.

use super::{
    forced::HandOver,
    machine::{ACTION_MS, Effect, Gate, Machine, RETRY_MS, Stage},
};
use crate::{
    gtid::GtidSet,
    observation::Observation,
    policy::OldPrimary,
    step::{Action, ActionError},
    version::Flavor,
};

/// Maximum age of a probe of the old primary that still counts as current, in milliseconds.
pub(super) const SHOWS_MS: u64 = 1000;

/// Probes and fencing state of the old primary.
#[derive(Debug, Clone, Default)]
pub(super) struct OldPrimaryState {
    /// Last probe before it failed. Later probes may show commits that were never confirmed, because both crash
    /// recovery (M6) and fencing commit the transactions that were waiting for an ACK.
    pub(super) before_failure: Option<Observation>,
    /// Latest probe, if it shows the server as writable.
    pub(super) writable: Option<Observation>,
    /// Latest probe since the recovery began, if it shows the server as not writable.
    pub(super) read_only: Option<Observation>,
    /// The server refused connections, or another server has its address, so no action is sent there.
    pub(super) down: bool,
    /// This executor fenced the server directly, and has seen nothing since that undoes the fence.
    pub(super) fenced: bool,
    /// The server was writable when this recovery fenced it.
    pub(super) was_writable: bool,
}

impl Machine {
    /// Handles a probe of the old primary. Before a candidate is chosen, it is fenced only if it has lost transactions.
    /// After that, it is fenced every time it comes back writable.
    pub(super) fn old_answers(&mut self, gate: Gate, seen: Observation, effects: &mut Vec<Effect>) {
        if self.stage == Stage::Reopen {
            let old = self.record.old_primary.clone();
            self.object(&old, &seen);
        }
        if self.was_before_fence(&seen) {
            return;
        }
        self.old.down = false;
        // A replica that lost data counts again once the old primary's set is covered. That no longer holds if a chosen
        // server was writable, because the old primary lacks the commits made there.
        if !self.members.values().any(|member| member.changes.opened) {
            self.members
                .values_mut()
                .filter_map(|member| member.forgot.as_mut())
                .for_each(|forgot| forgot.owe(&seen, false));
        }
        self.presume_alive(effects);
        // A hung server may execute half of a fence when it resumes. With only `offline_mode` on it is not writable,
        // but commits in progress continue, so it still needs fencing.
        let (open, closed, began) = (seen.settings.writable(), seen.settings.closed(), seen.began());
        self.old.read_only = Some(&seen).filter(|_| !open && began >= self.clock.first_sign).cloned();
        self.old.writable = Some(seen).filter(|_| open);
        let promoting = matches!(self.stage, Stage::Promote | Stage::Route | Stage::Complete);
        if !closed && (promoting || self.may_still_fence() || self.old_lacks_some()) {
            self.old.fenced = false;
            self.fence_old(gate, effects);
        } else if self.old.writable.is_some() && self.stage == Stage::Fence {
            self.old.fenced = false;
        }
    }

    /// Checks whether a probe of the old primary is stale: it started before the fence, or a switchover's write block,
    /// was confirmed.
    fn was_before_fence(&self, seen: &Observation) -> bool {
        let closed = self.old.fenced || self.record.cause.hands_over();
        let fenced_at = self.force.as_ref().and_then(|force| force.fenced_at).filter(|_| closed);
        fenced_at.is_some_and(|fenced_at| seen.at.0.saturating_sub(seen.took_ms) <= fenced_at.0)
    }

    /// Records that another server now has the old primary's address, so that no action is sent there.
    pub(super) fn old_displaced(&mut self) {
        (self.old.down, self.old.writable, self.old.read_only) = (true, None, None);
        if let Some(reopen) = &mut self.reopen.attempt {
            reopen.gone = true;
        }
    }

    pub(super) fn fence_old(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        let due = !self.old.down && !self.old.fenced && !self.has_handed_over();
        if due && self.policy.failover.old_primary != OldPrimary::Leave {
            let old = self.record.old_primary.clone();
            self.old.was_writable |= self.old.writable.is_some();
            self.act(gate, &old, Action::Fence, ACTION_MS, effects);
        }
    }

    /// Handles the result of an action on the old primary.
    pub(super) fn old_acted(&mut self, gate: Gate, action: &Action, result: Result<Box<Observation>, ActionError>) {
        if *action == Action::Look {
            self.old_looked(result);
            return;
        }
        if *action == Action::Fence {
            self.old.fenced = result.is_ok();
            if let Some(closed) = result.as_deref().ok().filter(|seen| !seen.settings.writable()) {
                (self.old.writable, self.old.read_only) = (None, Some(closed.clone()));
            }
        }
        if self.stage == Stage::Reopen {
            self.reopen_acted(gate, action, result.as_deref().ok(), result.as_ref().err());
            return;
        }
        if *action == Action::BlockWrites {
            self.writes_blocked(gate, result.as_ref().map(|seen| seen.executed.clone()));
        }
        if self.record.cause.hands_over() && result.as_ref().is_err_and(ActionError::found_no_process) {
            self.presume_dead();
        }
        let error = result.as_ref().err().map(ToString::to_string);
        let Some(force) = &mut self.force else { return };
        if error.is_some() {
            self.clock.retry_at = gate.now.plus_ms(RETRY_MS);
        }
        force.error = error;
        let seen = result.ok();
        if *action == Action::SetReadOnly && force.hand_over == HandOver::Asked {
            // If setting `read_only` failed, the set is empty, so the recovery goes straight on to fencing.
            let set = seen.as_ref().map(|seen| seen.executed.clone()).unwrap_or_default();
            force.hand_over = HandOver::Sends(set, gate.now);
        }
        if let Some(seen) = seen {
            force.fenced_at = matches!(action, Action::Fence | Action::BlockWrites).then_some(seen.at);
            force.after = Some(*seen);
            self.old.writable = None;
        }
    }

    /// Returns the probe of the old primary to use in candidate selection, and whether it is proven that no other
    /// commit was confirmed.
    ///
    /// With lossless semi-sync and a stopped quorum, the probe from before fencing is used: a later commit that reached
    /// no replica was never confirmed, so it is no loss. Otherwise the probe taken after a direct fence is the proof.
    pub(super) fn old_known(&self) -> (Option<&Observation>, bool) {
        let copied = self.durability.lossless && self.fenced();
        match &self.force {
            None => (self.old.before_failure.as_ref(), self.durability.lossless),
            Some(force) if copied => (force.before.as_ref(), true),
            Some(force) => (force.after.as_ref().or(self.old.before_failure.as_ref()), self.old.fenced),
        }
    }

    /// Returns the GTID set that the old primary is known to have had.
    ///
    /// This is its set after it was fenced directly, unless lossless semi-sync and the quorum make that irrelevant.
    /// Otherwise it is the set that the first executor saw before the recovery began.
    pub(super) fn old_set(&self) -> Option<&GtidSet> {
        let copied = self.durability.lossless && self.fenced();
        let after = self.force.as_ref().filter(|_| !copied).and_then(|force| force.after.as_ref());
        let (old, _) = self.old_known();
        let seen = || old.map(|seen| &seen.executed);
        after.map(|seen| &seen.executed).or(self.record.old_primary_set.as_ref()).or_else(seen)
    }

    /// Checks whether the old primary still has every transaction that it is known to have had. A server restored from
    /// a backup may not.
    pub(super) fn is_whole(&self, old: &Observation) -> bool {
        self.old_set().is_none_or(|known| old.executed.contains(known))
    }

    /// Checks whether the old primary came back during fencing without some transactions that it had. Its clients would
    /// not see commits that were confirmed to them.
    pub(super) fn old_lacks_some(&self) -> bool {
        let back = self.old.writable.as_ref().or(self.old.read_only.as_ref());
        self.stage == Stage::Fence && self.force.is_none() && back.is_some_and(|old| !self.is_whole(old))
    }

    /// Returns the latest probe of the old primary if it is not writable and has every transaction seen on any replica.
    /// Always `None` on MariaDB.
    pub(super) fn old_lacks_nothing(&self) -> Option<&Observation> {
        let comparable = |old: &&Observation| old.identity.version.flavor == Flavor::MySql;
        let mut replicas = self.members.values().filter_map(|member| member.seen.as_ref());
        let has = |old: &&Observation| replicas.all(|seen| old.executed.contains(&seen.total()));
        self.old.read_only.as_ref().filter(comparable).filter(has)
    }
}
