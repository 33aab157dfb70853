//! State canonicalization for the model checker (crates/baton-core/tests/model). It maps machines with the same future
//! behavior to the same value, which keeps the state space finite.
//!
//! It drops text meant for users, and rounds ages down to the thresholds that the machine distinguishes. Each
//! simplification assumes that it cannot affect later behavior; a wrong assumption would hide executions from the
//! search. The extra state of forced failovers and the catch-up of a preferred server are not covered.

use super::{
    Recovery, Timings,
    machine::{Machine, Stage},
    member::{FAILURES_MAX, Member},
    promote::PromotionStep,
    select::Selection,
};
use crate::model::{action::Action, gtid::GtidSet, observation::Observation, time::Mono};

/// Ages that the machine distinguishes, in milliseconds. In order, they lie just above: the grace period for slow
/// replicas and the wait for a fence; the timeout of an action; the wait to remove the old primary's endpoint; the
/// limits for a stuck applier and for finishing the record; the limit of the completion stage.
const PATIENCE_MS: u64 = 550;
const ACTED_MS: u64 = 1100;
const ROUTED_MS: u64 = 3500;
const STUCK_MS: u64 = 11_000;
const END_MS: u64 = 31_000;

/// Returns the elapsed times, in milliseconds, at which the state machine changes its behavior in `stage`.
fn ages_of(stage: Stage) -> &'static [u64] {
    match stage {
        Stage::Fence => &[ACTED_MS, PATIENCE_MS],
        Stage::Promote => &[ROUTED_MS, PATIENCE_MS],
        Stage::Complete => &[END_MS],
        Stage::Done => &[STUCK_MS],
        Stage::Begin | Stage::Route | Stage::Handoff | Stage::Restore(_) | Stage::Reopen => &[],
    }
}

/// Rounds the age of `time` down to one of `ages`, or to zero. `ages` must be in descending order.
fn within(time: Mono, now: Mono, ages: &[u64]) -> Mono {
    let age_ms = now.since_ms(time);
    Mono(now.0.saturating_sub(ages.iter().copied().find(|known| *known <= age_ms).unwrap_or_default()))
}

impl Machine {
    /// Moves every stored timestamp `ms` into the past, as if that much time had elapsed.
    pub fn grow_older(&mut self, ms: u64) {
        for time in self.times() {
            *time = Mono(time.0.saturating_sub(ms));
        }
    }

    /// Drops the state that cannot affect future behavior. `now` is the current time.
    pub fn forget(&mut self, now: Mono) {
        self.record.forget();
        self.clock.first_sign = now;
        self.clock.stage_since = within(self.clock.stage_since, now, ages_of(self.stage));
        self.clock.progress_at = within(self.clock.progress_at, now, &[STUCK_MS]);
        // All past deadlines are equivalent.
        self.clock.retry_at = self.clock.retry_at.max(now);
        self.routing.retry_at = self.routing.retry_at.max(now);
        self.persisted.retry_at = self.persisted.retry_at.map(|at| at.max(now));
        for (action, started) in self.in_flight.values_mut() {
            *started = now;
            if let Action::WaitApplied { set, .. } = action {
                *set = GtidSet::default();
            }
        }
        // These only lengthen timeouts and pace retries, and the model lets any action time out at any moment.
        self.timeouts.clear();
        self.ack_wait.forget();
        self.selection.adopt_at = self.selection.adopt_at.max(now);
        self.selection.rejected.values_mut().for_each(String::clear);
        let promoting = self.record.new_primary.as_ref().filter(|_| self.stage == Stage::Promote);
        self.members.iter_mut().for_each(|(addr, member)| member.forget(now, Some(addr) == promoting));
        if matches!(self.stage, Stage::Route | Stage::Complete | Stage::Done) {
            // Candidate selection is over, so its state no longer matters.
            (self.old.before_failure, self.old.writable, self.persisted.choice) = (None, None, None);
            (self.promotion.step, self.promotion.catch_up, self.old.read_only) = (PromotionStep::Drain, None, None);
            self.selection = Selection::default();
        }
        if self.stage == Stage::Done {
            self.members.clear();
        }
        let probes = self.old.before_failure.iter_mut().chain(&mut self.old.writable).chain(&mut self.old.read_only);
        probes.for_each(|probe| probe.forget(now, false));
        // An expired delay before the next candidate selection is equivalent to no delay.
        self.selection.retry = self.selection.retry.filter(|(_, until)| *until > now);
    }

    fn times(&mut self) -> Vec<&mut Mono> {
        let mut times = vec![
            &mut self.clock.first_sign,
            &mut self.clock.stage_since,
            &mut self.clock.progress_at,
            &mut self.clock.retry_at,
        ];
        times.extend([&mut self.routing.retry_at, &mut self.selection.adopt_at]);
        times.extend(&mut self.persisted.retry_at);
        times.extend(self.in_flight.values_mut().map(|(_, started)| started));
        let probes = self.members.values_mut().filter_map(|member| member.probe.as_mut());
        let probes =
            probes.chain(&mut self.old.before_failure).chain(&mut self.old.writable).chain(&mut self.old.read_only);
        times.extend(probes.map(|probe| &mut probe.at));
        times.extend(self.selection.retry.iter_mut().map(|(_, until)| until));
        times
    }
}

impl Member {
    fn forget(&mut self, now: Mono, promoting: bool) {
        self.failures = self.failures.min(FAILURES_MAX);
        // The first only delays the rejection of a server, and the second matters only in a switchover.
        (self.responded, self.changes.unfence_sent) = (false, false);
        self.error.iter_mut().for_each(|error| (error.message, error.transient) = (String::new(), false));
        self.probe.iter_mut().for_each(|probe| probe.forget(now, promoting));
    }
}

impl Observation {
    /// Drops the probe's timing, because a stored probe is compared only with newer ones. The count of semi-sync clients
    /// matters only on the server that is being promoted.
    fn forget(&mut self, now: Mono, promoting: bool) {
        (self.at, self.took_ms) = (now, 0);
        self.semi_sync.source.iter_mut().filter(|_| !promoting).for_each(|source| source.clients = 0);
    }
}

impl Recovery {
    /// Drops the fields of the recovery record that are only shown to users, so that the model checker ignores them.
    pub fn forget(&mut self) {
        self.evidence.clear();
        self.began_ms = None;
        self.candidates.iter_mut().for_each(|candidate| candidate.reason.clear());
        self.steps.retain(|step| step.step == Self::LEFT);
        self.steps.iter_mut().for_each(|step| (step.started_ms, step.took_ms) = (0, 0));
        self.steps.dedup();
        let Timings { detected, recorded, fenced, chosen, writable, routed, completed } = &mut self.timings;
        for reached in [detected, recorded, fenced, chosen, writable, routed, completed] {
            *reached = reached.map(|_| 0);
        }
        if self.phase.finished() {
            self.candidates.clear();
            self.steps.clear();
        }
    }
}
