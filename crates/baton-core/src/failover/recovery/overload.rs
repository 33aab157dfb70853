//! Keeps a recovery going while the API server responds slowly, or the executor's first probes time out.

use super::{
    Phase, Recovery, Stored,
    machine::{Gate, Machine, Stage},
    member::{Member, PromotionWrites},
};
use crate::model::{policy::Policy, snapshot::Snapshot};

/// Longest wait for the API server that does not count toward a switchover's `maxWriteBlock`, in milliseconds. A rollback
/// would not end the write pause sooner, because it needs the API server to route clients back.
const CHOICE_WAIT_MS: u64 = 10_000;

impl Machine {
    /// Checks whether this is a switchover whose executor is certain that writes were never blocked.
    pub fn can_start_over(&self) -> bool {
        let untouched = self
            .forced
            .as_ref()
            .is_some_and(|forced| !forced.touched && !forced.resumed && !forced.dead && forced.error.is_none());
        self.record.cause.is_switchover() && untouched && self.record.new_primary.is_none()
    }

    /// Starts a switchover again under its record and epoch, after [`Self::can_start_over`] held for its last machine.
    /// Returns `None` unless the old primary still is the writable primary.
    pub fn start_over(record: &Recovery, snapshot: &Snapshot, policy: &Policy, executor: &str) -> Option<Self> {
        let writable = snapshot.answering(&record.old_primary)?.settings.writable();
        if record.phase != Phase::Pending || !writable || snapshot.primary.as_ref() != Some(&record.old_primary) {
            return None;
        }
        let mut machine = Self::new(snapshot, policy, record.cause.clone(), record.epoch, executor, snapshot.at);
        machine.record.record.clone_from(&record.record);
        machine.record.candidate.clone_from(&record.candidate);
        machine.record.switchover.clone_from(&record.switchover);
        machine.record.timings.detected = Some(0);
        Some(machine)
    }

    /// Notes that this executor resumes a recovery that it had to interrupt itself.
    pub fn note_own_interruption(&mut self) {
        self.persisted.own_interruption = true;
    }

    /// Returns the reason for which a resumed switchover is rolled back.
    pub(super) fn describe_interruption(&self) -> String {
        let cause = match self.persisted.own_interruption {
            true => "the API server did not respond in time",
            false => "the operator's leader changed",
        };
        format!("{cause} before the new primary became writable")
    }

    /// Checks whether the promotion waits for the API server to persist the choice of the new primary.
    pub(super) fn awaits_persisted_choice(&self) -> bool {
        self.stage == Stage::Promote && self.persisted.choice != self.record.new_primary
    }

    pub(super) fn chosen_is_applying(&self) -> bool {
        self.record.new_primary.as_ref().is_some_and(|chosen| !self.drained(chosen))
    }

    /// Returns the time for which the pending write of the choice has run, in milliseconds. It is zero once that has
    /// failed, and while clients wait for the candidate's applier in any case.
    pub(super) fn choice_wait_ms(&self, gate: Gate) -> u64 {
        let pending = self.awaits_persisted_choice() && self.persisted.retry_at.is_none();
        if pending && !self.chosen_is_applying() {
            gate.now.since_ms(self.clock.stage_since).min(CHOICE_WAIT_MS)
        } else {
            0
        }
    }

    /// Excludes the wait for the API server from a switchover's write block, if the write of `stored` ends that wait.
    pub(super) fn deduct_choice_wait(&mut self, gate: Gate, stored: &Stored) {
        let waited_ms = if stored.choice == self.record.new_primary { self.choice_wait_ms(gate) } else { 0 };
        if let Some(since) = self.forced.as_mut().and_then(|forced| forced.blocked_since.as_mut()) {
            *since = since.plus_ms(waited_ms).min(gate.now);
        }
    }

    /// Adds the old primary's replicas that had not responded yet when this executor resumed the recovery, while fencing
    /// has stopped no replica. The record names only semi-sync replicas until a candidate is chosen, so the recovery would
    /// otherwise wait forever for replicas that it does not know.
    pub fn admit_late_replicas(&mut self, snapshot: &Snapshot) {
        let stuck = self.stage == Stage::Fence && !self.members.values().any(Member::is_detached_from_old);
        if !stuck || self.record.new_primary.is_some() {
            return;
        }
        for (addr, state) in snapshot.replicas_of(&self.record.old_primary) {
            let known = self.members.contains_key(addr) || *addr == self.record.old_primary;
            if !known && state.answering().is_some() && !self.policy.rebuilding.contains(addr) {
                let mut member = Member::from_snapshot(snapshot, addr, None);
                member.in_maintenance =
                    self.record.resting_replicas.contains(addr) && self.policy.exclusion_reason(addr).is_some();
                member.changes.promotion = PromotionWrites::Possible;
                self.members.insert(addr.clone(), member);
            }
        }
    }
}
