//! Handoff of a recovery from the leader to a Job, either before any server is changed or after the new primary is
//! writable.
//!
//! The handoff is a single write to the record, made while no action runs on any server. The Job then resumes from the
//! record as a new leader would. While the outcome of that write is unknown, the leader does nothing else, because the
//! Job may already be acting.

use super::{
    JobRecord, Phase,
    machine::{Effect, Gate, Machine, RETRY_MS, Stage},
    member::Member,
};
use crate::{
    failover::hook::gates,
    model::{
        observation::{Facts, Observation},
        policy::Within,
    },
};

/// Time within which a Job is expected to have measured the replicas' lag, in seconds.
const JOB_DELAY_S: f64 = 30.0;
/// The same after a hook that can veto.
const VETO_DELAY_S: f64 = 120.0;

/// Point at which the leader hands a recovery off to a Job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum When {
    /// As soon as the `MysqlFailover` record is persisted, before any server is changed.
    AtOnce,
    /// Once the new primary is writable and clients are routed to it.
    Writable,
}

/// State of the handoff of the recovery to a Job.
#[derive(Debug, Clone, Default)]
pub(super) struct Handoff {
    when: Option<When>,
    progress: Progress,
    /// An action that this process started before the recovery is still running on a server, so the handoff to the Job
    /// must wait.
    barred: bool,
}

/// Progress of the handoff to a Job, in the order in which the states are first reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
enum Progress {
    /// The Job has not been created.
    #[default]
    NoJob,
    /// The Job exists, and the write that hands it the `MysqlFailover` record has not been sent.
    JobCreated,
    /// The write that hands the `MysqlFailover` record to the Job is in flight.
    Writing,
    /// The write that hands the `MysqlFailover` record to the Job has returned. Even after an error, it may have been
    /// applied.
    Sent,
}

impl Handoff {
    /// Checks whether the handoff write was sent at least once, so that the `MysqlFailover` record may already belong
    /// to the Job.
    fn write_sent(&self) -> bool {
        self.progress >= Progress::Writing
    }
}

impl Machine {
    /// Schedules a handoff to the Job `name`, which is created before the handoff.
    pub fn hand_off_to(&mut self, name: String, when: When) {
        self.record.job = Some(JobRecord { name, problem: String::new() });
        self.handoff.when = Some(when);
    }

    /// Checks whether the `MysqlFailover` record has everything that a Job, which has no probe history, needs to choose
    /// the new primary.
    ///
    /// The record does not hold the old primary's own source, query results, data loss on replicas, which channels and
    /// filters belong to the cluster, or the fact that commits hang.
    pub fn record_suffices_for_job(&self) -> bool {
        let has_query_results = |member: &Member| member.probe.as_ref().is_some_and(|it| self.needs_results(&it.facts));
        let has_foreign_setup = |probe: &Observation| !probe.outside.channels.is_empty() || !probe.filters().is_empty();
        if self
            .members
            .values()
            .filter_map(|member| member.probe.as_ref())
            .chain(&self.old.before_failure)
            .chain(&self.old.writable)
            .any(has_foreign_setup)
        {
            return false;
        }
        let hangs = self.forced.as_ref().is_some_and(|forced| forced.hangs);
        if hangs || self.members.values().any(|member| member.forgot.is_some() || has_query_results(member)) {
            return false;
        }
        let Some(old) = &self.old.before_failure else { return true };
        let anywhere = self.policy.promotion.within == Within::Anywhere;
        let placed = old.facts.zone.is_some() || old.facts.region.is_some();
        self.record.old_primary_set.is_some() && old.channels.is_empty() && (anywhere || !placed)
    }

    /// Checks whether the choice depends on query results that a Job could not get again. A Job repeats the lag query,
    /// but a heartbeat's lag grows while the primary is down, so that must not be able to reach `promotion.maxLag`.
    fn needs_results(&self, facts: &Facts) -> bool {
        let down_ms = self.clock.stage_since.since_ms(self.clock.first_sign);
        let delay_s = match () {
            // The time of the request says nothing about how long the primary has been down.
            () if self.record.cause.is_forced() => f64::INFINITY,
            () if self.record.hooks.iter().any(|run| gates(&self.policy.hooks, run)) => VETO_DELAY_S,
            () => JOB_DELAY_S,
        };
        let growth_s = f64::from(u32::try_from(down_ms / 1000).unwrap_or(u32::MAX)) + delay_s;
        let lags = facts.lag_s.zip(self.policy.promotion.max_lag_s);
        lags.is_some_and(|(lag_s, max_s)| lag_s + growth_s >= max_s) || Facts { lag_s: None, ..facts.clone() }.decide()
    }

    /// Checks whether the recovery was handed off to a Job. The recovery is unfinished, but this state machine does
    /// nothing more.
    pub fn left(&self) -> bool {
        self.stage == Stage::Done && self.record.executor.is_empty()
    }

    /// Sets whether an action that this process started before the recovery is still running on a server. The handoff
    /// waits for it.
    pub fn block_handoff(&mut self, barred: bool) {
        self.handoff.barred = barred;
    }

    fn planned_handoff(&self) -> Option<When> {
        let usable = self.record.job.as_ref().is_some_and(|job| job.problem.is_empty());
        self.handoff.when.filter(|_| usable)
    }

    pub(super) fn hands_off_at_once(&self) -> bool {
        self.planned_handoff() == Some(When::AtOnce)
    }

    pub(super) fn hands_off_when_writable(&self) -> bool {
        self.planned_handoff().is_some()
    }

    pub(super) fn start_job(&mut self, effects: &mut Vec<Effect>) {
        if self.planned_handoff().is_some() {
            effects.push(Effect::StartJob);
        }
    }

    pub(super) fn on_job_started(&mut self, gate: Gate, result: Result<(), String>, effects: &mut Vec<Effect>) {
        match (result, &mut self.record.job) {
            (Ok(()), _) => self.handoff.progress = self.handoff.progress.max(Progress::JobCreated),
            (Err(_), None) => {}
            (Err(reason), Some(job)) => {
                job.problem = reason;
                if self.stage == Stage::Handoff {
                    self.continue_without_job(gate, effects);
                }
            }
        }
    }

    /// Continues the recovery in the leader because the Job could not be created.
    fn continue_without_job(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        if self.record.phase.promoted() {
            self.enter_completing(gate, effects);
        } else {
            self.enter_fencing(gate, effects);
        }
    }

    pub(super) fn advance_handoff(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        let due = matches!(self.handoff.progress, Progress::JobCreated | Progress::Sent);
        let idle = self.in_flight.is_empty() && !self.routing.in_flight && !self.handoff.barred;
        if due && idle && gate.now >= self.clock.retry_at {
            self.handoff.progress = Progress::Writing;
            self.list_replicas_for_job();
            effects.push(Effect::Leave);
        }
    }

    /// Lists all replicas as pending until the Job has found them. It could not learn of one that is down, which would
    /// then never be repointed.
    fn list_replicas_for_job(&mut self) {
        if self.record.phase == Phase::Pending {
            self.record.pending_replicas.retain(|addr| !self.members.contains_key(addr));
            self.record.pending_replicas.extend(self.members.keys().cloned());
        }
    }

    /// Checks whether the leader may still fence the old primary while a handoff is pending: the new primary is
    /// writable, and the handoff write has not been sent.
    pub(super) fn may_still_fence(&self) -> bool {
        self.stage == Stage::Handoff && self.record.phase.promoted() && !self.handoff.write_sent()
    }

    /// Checks whether the write that hands the recovery off to a Job was sent and its outcome is unknown. The leader
    /// must do nothing else in that state.
    pub fn may_be_handed_off(&self) -> bool {
        self.stage == Stage::Handoff && self.handoff.write_sent()
    }

    pub(super) fn on_handed_off(&mut self, gate: Gate, done: bool, effects: &mut Vec<Effect>) {
        if self.handoff.progress == Progress::Writing {
            self.handoff.progress = Progress::Sent;
        }
        if done {
            self.record.executor = String::new();
            self.stage = Stage::Done;
            self.persisted.retry_at = None;
            effects.push(Effect::Finish);
        } else {
            self.clock.retry_at = gate.now.plus_ms(RETRY_MS);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        failover::recovery::Cause,
        model::{gtid::GtidSet, id::Epoch, observation::FailureKind, time::Mono},
        testing::snapshot::{Cluster, addr, policy, uuid},
    };

    fn record_suffices_for_job(within: Within, change: impl FnOnce(&mut Cluster)) -> bool {
        let mut cluster = Cluster::primary_and_replicas(2);
        change(&mut cluster);
        cluster.look();
        cluster.fail("p", FailureKind::Refused);
        let mut policy = policy();
        policy.promotion.within = within;
        let cause = Cause { analysis: "DeadPrimary".to_owned(), server: addr("p"), reason: String::new() };
        Machine::new(&cluster.look(), &policy, cause, Epoch(7), "a", Mono(0)).record_suffices_for_job()
    }

    #[test]
    fn leader_keeps_the_choice_if_the_record_lacks_facts_a_job_needs() {
        assert!(record_suffices_for_job(Within::Zone, |_| {}));
        assert!(!record_suffices_for_job(Within::Anywhere, |cluster| {
            cluster.follow("p", "r1");
        }));
        let place = |cluster: &mut Cluster| cluster.server("p").observation.facts.zone = Some("a".to_owned());
        assert!(record_suffices_for_job(Within::Anywhere, place) && !record_suffices_for_job(Within::Zone, place));
        assert!(!record_suffices_for_job(Within::Anywhere, |cluster| {
            cluster.server("r1").observation.facts.promotion_rule = Some("must_not".to_owned());
        }));
        assert!(!record_suffices_for_job(Within::Anywhere, |cluster| {
            let gaps: Vec<_> = (1..40_000).step_by(2).map(|number: u32| number.to_string()).collect();
            let set: GtidSet = format!("{}:{}", uuid(1), gaps.join(":")).parse().unwrap();
            cluster.server("p").observation.executed = set;
        }));
    }
}
