//! Lifecycle of a failover in the cluster's task: starting or resuming it, feeding it events, and handling its end.

use std::sync::Arc;

use baton_core::{
    diagnose::analysis::Analysis,
    failover::{
        recovery::{
            Phase, Recovery,
            machine::{Event, Machine},
            record_name,
        },
        request::Request,
    },
    model::{id::Epoch, time::Mono},
};

use super::{Cluster, confirmation::Confirmation, history::past, limiter::PermitState, missing_record::MissingRecord};
use crate::{
    decide,
    ports::{ClusterPorts, JournalError},
    runner::Runner,
    scheduler::GAP_MS,
};

/// Backoff after an automatic failover that promoted no server, in milliseconds.
pub const RETRY_MS: u64 = 30_000;
/// Backoff after the API server forbade creating a MysqlFailover record, in milliseconds. It is short because an API
/// server that has just started may not have loaded its RBAC rules yet.
const FORBIDDEN_MS: u64 = 5000;
/// Time after its interruption within which a switchover is started again, in milliseconds. Later, its checks are
/// outdated and its user no longer expects a write pause.
const START_OVER_MS: u64 = 60_000;

/// State of the recoveries that change the primary: failovers, switchovers and reopenings.
pub(super) struct RecoveryState<W> {
    execution: Execution<W>,
    /// Earliest time at which a recovery or housekeeping may start after a failed API call or a loss of leadership.
    pub(super) not_before: Mono,
    /// End of the backoff after a failed automatic failover. An unfinished recovery is still resumed during it.
    pub(super) failover_not_before: Mono,
    /// Highest epoch that this process tried to start and found taken. The next recovery uses a higher one to avoid the
    /// same conflict.
    conflicted_epoch: Epoch,
    pub(super) confirmation: Confirmation,
    pub(super) permit: PermitState,
    pub(super) missing: MissingRecord,
    suspended: Option<Suspended>,
    /// Name of the MysqlFailover record that the running guided recovery supersedes, until that record has ended.
    pub(super) superseded: Option<String>,
}

/// The recovery that this process had to stop last, because a write or the renewal of its Lease failed.
struct Suspended {
    record: String,
    /// Time until which the recovery may be started again. Set only for a switchover that has not blocked writes.
    start_over_until: Option<Mono>,
}

impl Suspended {
    fn of<W: ClusterPorts>(runner: &Runner<W>, now: Mono) -> Self {
        let start_over_until = runner.can_start_over().then(|| now.plus_ms(START_OVER_MS));
        Self { record: runner.record().record.clone(), start_over_until }
    }
}

/// This process's part in a recovery: idle, acquiring its MysqlFailover record, or executing it.
enum Execution<W> {
    Idle,
    /// A read, takeover or recreation of a MysqlFailover record began at the given time. No recovery starts meanwhile.
    Claiming(Mono),
    Running(Box<Runner<W>>),
}

impl<W> RecoveryState<W> {
    pub(super) fn new(now: Mono) -> Self {
        Self {
            execution: Execution::Idle,
            not_before: now,
            failover_not_before: now,
            conflicted_epoch: Epoch(0),
            confirmation: Confirmation::default(),
            permit: PermitState::default(),
            missing: MissingRecord::default(),
            suspended: None,
            superseded: None,
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        matches!(self.execution, Execution::Idle)
    }

    pub(super) fn is_claiming(&self) -> bool {
        matches!(self.execution, Execution::Claiming(_))
    }

    pub(super) fn is_running(&self) -> bool {
        self.runner().is_some()
    }

    /// Checks whether this process had to stop executing the recovery named `record`.
    pub(super) fn has_suspended(&self, record: &str) -> bool {
        self.suspended.as_ref().is_some_and(|suspended| suspended.record == record)
    }

    pub(super) fn runner(&self) -> Option<&Runner<W>> {
        if let Execution::Running(runner) = &self.execution { Some(runner) } else { None }
    }

    pub(super) fn runner_mut(&mut self) -> Option<&mut Runner<W>> {
        if let Execution::Running(runner) = &mut self.execution { Some(runner) } else { None }
    }

    /// Notes that a MysqlFailover record is being read, taken over or recreated. No recovery may be running.
    pub(super) fn begin_claim(&mut self, now: Mono) {
        debug_assert!(!self.is_running(), "a record is claimed while a recovery is running");
        self.execution = Execution::Claiming(now);
    }

    /// Notes that the read, takeover or recreation of a MysqlFailover record has ended. Returns the time at which it
    /// began, if there was one.
    pub(super) fn end_claim(&mut self) -> Option<Mono> {
        let Execution::Claiming(since) = self.execution else { return None };
        self.execution = Execution::Idle;
        Some(since)
    }

    pub(super) fn take_runner(&mut self) -> Option<Box<Runner<W>>> {
        match std::mem::replace(&mut self.execution, Execution::Idle) {
            Execution::Running(runner) => Some(runner),
            other => {
                self.execution = other;
                None
            }
        }
    }
}

impl<W: ClusterPorts> Cluster<W> {
    pub(super) fn begin(&mut self, now: Mono, analysis: &Analysis) {
        let failing_since = self.snapshot.servers.get(&analysis.server).and_then(|state| state.failing_since);
        let first_sign = failing_since.or(analysis.since).unwrap_or(now);
        let mut cause = decide::cause(analysis);
        if cause.reopens() && self.operations.primary_to_reopen(now) == Some(&cause.server) {
            "requested by a MysqlOperation".clone_into(&mut cause.reason);
        }
        let epoch = self.next_epoch();
        let mut machine = Machine::new(&self.snapshot, &self.desired.policy, cause, epoch, &self.executor, first_sign);
        machine.record_mut().record = record_name(&self.key.name, epoch);
        machine.record_mut().evidence = decide::evidence(analysis, first_sign);
        machine.record_mut().timings.detected = Some(now.since_ms(first_sign));
        self.assign_job(&mut machine, "");
        let (analysis, server, epoch) = (analysis.code.name(), &analysis.server, epoch.0);
        if machine.record().cause.reopens() {
            tracing::warn!(epoch, analysis, %server, "making the read-only primary writable");
        } else {
            tracing::warn!(epoch, analysis, %server, "starting an automatic failover");
        }
        self.launch(machine);
    }

    /// Returns the epoch for the next recovery. It is higher than every known epoch, and than every epoch that this
    /// process found taken.
    pub(super) fn next_epoch(&self) -> Epoch {
        self.epoch().max(self.recovery.conflicted_epoch).next()
    }

    pub(super) fn launch(&mut self, mut machine: Machine) {
        machine.block_handoff(self.actions.running > 0);
        machine.count_joining(&self.actions.joining, &self.snapshot);
        machine.note_stall(&self.snapshot);
        if let Some(last) = self.history.last.as_ref().filter(|last| last.epoch < machine.record().epoch) {
            machine.carry_pending(last, &self.snapshot);
        }
        self.recovery.missing.interrupted = None;
        let record = machine.record().clone();
        match Runner::start(Arc::clone(&self.ports), machine) {
            Ok(runner) => {
                self.recovery.execution = Execution::Running(Box::new(runner));
                self.recovery.suspended = None;
                self.recovery.confirmation.reset();
            }
            Err(error) => {
                tracing::warn!(%error, "failed to start the recovery");
                self.requests.ended(&record, self.ports.now());
            }
        }
    }

    /// Handles the result of taking over or recreating the MysqlFailover record of an unfinished recovery.
    pub(super) fn claim_finished(&mut self, now: Mono, result: Result<Box<Recovery>, JournalError>) {
        let since = self.recovery.end_claim().unwrap_or(now);
        match result {
            Ok(record) => self.claimed(since, *record),
            Err(error) => {
                self.recovery.not_before = now.plus_ms(GAP_MS);
                tracing::warn!(%error, "failed to take over the unfinished recovery; retrying");
            }
        }
    }

    /// Resumes a recovery whose MysqlFailover record this process has taken over. If the record turns out to be
    /// finished, only applies its outcome. `since` is the time at which the takeover began.
    pub(super) fn claimed(&mut self, since: Mono, record: Recovery) {
        if record.phase.finished() {
            self.other_recovery_ended();
            // A watch that replays old versions can make a long-finished record appear unfinished. Its outcome must not
            // replace a newer one.
            let newest = self.history.last.as_ref().is_none_or(|last| last.epoch <= record.epoch);
            if record.phase.promoted() && newest {
                self.adopt_promoted(record.new_primary.clone());
                self.remember(record);
            }
            return;
        }
        tracing::warn!(
            epoch = record.epoch.0,
            recovery = record.record,
            cause = record.cause.analysis,
            server = %record.old_primary,
            "resuming an unfinished recovery"
        );
        let (policy, now) = (&self.desired.policy, self.ports.now());
        let own = self.recovery.suspended.as_ref().filter(|suspended| suspended.record == record.record);
        if own.and_then(|own| own.start_over_until).is_some_and(|until| now < until)
            && let Some(machine) = Machine::start_over(&record, &self.snapshot, policy, &self.executor)
        {
            return self.launch(machine);
        }
        let times = (since, self.ports.wall_ms());
        let mut machine = Machine::resume(record, &self.snapshot, policy, &self.executor, times);
        if own.is_some() {
            machine.note_own_interruption();
        }
        self.reassign_job(&mut machine);
        self.launch(machine);
    }

    /// Advances the running recovery. If none is running, updates the known primary from the replication topology.
    pub(super) fn advance_recovery(&mut self) {
        self.confirm_cause();
        let Some(runner) = self.recovery.runner_mut() else {
            let head = self.desired.policy.head().cloned();
            self.snapshot.follow(head.or_else(|| decide::primary(&self.snapshot, &self.desired.policy, &self.history)));
            return self.snapshot.excuse_new_servers();
        };
        runner.admit_late_replicas(&self.snapshot);
        if runner.feed(Event::Tick).is_err() {
            self.stop_recovery();
        } else if runner.finished() {
            self.recovery_finished();
        }
    }

    pub(super) fn recovery_event(&mut self, mut event: Event) {
        if let Event::Acted(addr, Ok(seen)) = &mut event {
            self.snapshot.scope.apply(addr, seen);
        }
        if let Event::Acted(addr, result) = &event {
            match result {
                Ok(seen) => self.apply_probe(addr, Ok(seen.clone())),
                Err(error) => tracing::warn!(server = %addr, %error, "recovery step failed"),
            }
        }
        if event != Event::Begun(Ok(())) {
            return self.feed_recovery(event);
        }
        self.end_superseded_record();
        self.recovery.confirmation.start(self.ports.now());
        self.confirm_cause();
    }

    pub(super) fn feed_recovery(&mut self, event: Event) {
        if self.recovery.runner_mut().is_some_and(|runner| runner.feed(event).is_err()) {
            self.stop_recovery();
        }
    }

    pub(super) fn stop_recovery(&mut self) {
        tracing::warn!(
            "stopped executing the recovery: the Lease may have expired, or the MysqlFailover was taken over or deleted"
        );
        let now = self.ports.now();
        if let Some(runner) = self.recovery.take_runner() {
            self.remember_interrupted(&runner);
            self.recovery.suspended = Some(Suspended::of(&runner, now));
            // The request is answered again if its record may not exist.
            self.requests.ended(runner.record(), now);
            self.adopt_promotion_since(runner.record());
        }
        self.recovery.not_before = now.plus_ms(GAP_MS);
    }

    /// Adopts the server that `record` or a later recovery has promoted. A promotion that the watch delivered while
    /// `record` was running has been ignored until now, and is not delivered again.
    fn adopt_promotion_since(&mut self, record: &Recovery) {
        let delivered = self.history.last.as_ref().filter(|last| last.epoch >= record.epoch);
        let newest = delivered.or(record.phase.promoted().then_some(record));
        self.adopt_promoted(newest.and_then(|it| it.new_primary.clone()));
    }

    fn recovery_finished(&mut self) {
        let Some(runner) = self.recovery.take_runner() else {
            return;
        };
        let (record, now) = (runner.record().clone(), self.ports.now());
        self.history.unfinished = self.recovery.superseded.take();
        self.history.hold = None;
        let left = runner.is_delegated();
        if left {
            self.delegated_to_job(&record);
        } else {
            self.requests.ended(&record, now);
        }
        if !record.phase.promoted() {
            self.adopt_promotion_since(&record);
        }
        if record.phase.promoted() {
            self.snapshot.follow(record.new_primary.clone());
            self.remember(record);
        } else if left {
            // The recovery was handed to a Job and is still running.
        } else if record.phase == Phase::Pending {
            // Creating the MysqlFailover record or winning the epoch failed. No server was changed, and the next
            // attempt completes the missing part.
            self.recovery.not_before = now.plus_ms(GAP_MS);
            self.recovery.suspended = (!runner.taken()).then(|| Suspended::of(&runner, now));
            if runner.taken() {
                self.recovery.conflicted_epoch = record.epoch;
                // No watch has delivered the conflicting MysqlFailover record yet. Read its outcome before starting
                // another recovery.
                self.read_all_records(now, record.epoch);
            } else if runner.forbidden() {
                self.forbidden(now, record);
            }
        } else if record.cause.reopens() {
            self.history.past.push(past(&record));
        } else if !record.cause.kind().is_requested() && !self.recovery.confirmation.lacked_evidence() {
            self.recovery.failover_not_before = now.plus_ms(RETRY_MS);
        }
    }

    /// Handles a MysqlFailover record that the API server forbids creating, for example in a terminating namespace. A
    /// switchover is refused. Any other recovery is retried after a backoff.
    fn forbidden(&mut self, now: Mono, record: Recovery) {
        let request = record.switchover.as_ref().and_then(|request| self.requests.take_by_uid(&request.uid));
        if let Some(request) = request {
            let problem = Some(("RecordAllowed", record.message.clone()));
            return self.refuse_taken(Request { problem, ..request }, record.message);
        }
        tracing::warn!(
            recovery = record.record,
            error = record.message,
            "failed to start the recovery: the API server forbids creating its MysqlFailover"
        );
        self.recovery.not_before = now.plus_ms(FORBIDDEN_MS);
        self.history.barred = Some((now.plus_ms(2 * FORBIDDEN_MS), record.message));
    }
}
