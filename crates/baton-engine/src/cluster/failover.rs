//! The failover of a cluster, from the moment the task begins or resumes it until it is over.

use std::sync::Arc;

use super::{Cluster, history::past};
use crate::{calm::GAP_MS, decide, ports::World, recover::Runner};
use baton_core::{
    analysis::{self, Analysis, Code},
    hook,
    id::Epoch,
    readiness,
    recovery::{
        Phase, Recovery,
        machine::{Event, Machine},
        record_name,
    },
    request::Request,
    snapshot::ServerState,
    time::Mono,
    topology::Topology,
};

/// Pause after a recovery that came to nothing, in milliseconds.
const RETRY_MS: u64 = 30_000;
/// The same when nobody may create the record: an API server that has just started may not know yet who may do what.
const FORBIDDEN_MS: u64 = 5000;

impl<W: World> Cluster<W> {
    pub(super) fn begin(&mut self, now: Mono, analysis: &Analysis) {
        let failing_since = self.snapshot.servers.get(&analysis.server).and_then(|state| state.failing_since);
        let first_sign = failing_since.or(analysis.since).unwrap_or(now);
        let mut cause = decide::cause(analysis);
        if cause.reopens() && self.operations.opening(now) == Some(&cause.server) {
            "a MysqlOperation asks for it".clone_into(&mut cause.reason);
        }
        let epoch = self.next_epoch();
        let mut machine = Machine::new(&self.snapshot, &self.desired.policy, cause, epoch, &self.executor, first_sign);
        machine.record_mut().record = record_name(&self.key.name, epoch);
        machine.record_mut().evidence = decide::evidence(analysis, first_sign);
        machine.record_mut().timings.detected = Some(now.since_ms(first_sign));
        self.employ(&mut machine, "");
        let (what, server) = (analysis.code.name(), &analysis.server);
        tracing::warn!(cluster = %self.key, epoch = epoch.0, "{what} of {server}: recovery begins");
        self.launch(machine);
    }

    /// A reign that is above all that are known and that nothing stood in the way of.
    pub(super) fn next_epoch(&self) -> Epoch {
        self.epoch().max(self.spoilt).next()
    }

    pub(super) fn launch(&mut self, mut machine: Machine) {
        machine.bar_leaving(self.duties > 0);
        machine.count_joining(&self.joining, &self.snapshot);
        machine.note_stall(&self.snapshot);
        if let Some(last) = self.history.last.as_ref().filter(|last| last.epoch < machine.record().epoch) {
            machine.carry_pending(last, &self.snapshot);
        }
        self.gone.left = None;
        let record = machine.record().clone();
        match Runner::start(Arc::clone(&self.world), machine) {
            Ok(runner) => self.runner = Some(runner),
            Err(error) => {
                tracing::warn!(cluster = %self.key, "recovery not started: {error}");
                self.requests.ended(&record, self.world.now());
            }
        }
    }

    /// An unfinished recovery is ours, or turned out to be finished.
    pub(super) fn claimed(&mut self, record: Recovery) {
        let since = self.claiming.take().unwrap_or_else(|| self.world.now());
        if record.phase.finished() {
            self.none_under_way();
            // A watch that shows old versions has an older one claimed that ended long ago.
            let newest = self.history.last.as_ref().is_none_or(|last| last.epoch <= record.epoch);
            if record.phase.promoted() && newest {
                self.made_elsewhere(record.new_primary.clone());
                self.remember(record);
            }
            return;
        }
        tracing::warn!(cluster = %self.key, epoch = record.epoch.0, "continuing the failover of {}", record.old_primary);
        let times = (since, self.world.wall_ms());
        let mut machine = Machine::resume(record, &self.snapshot, &self.desired.policy, &self.executor, times);
        self.employ_again(&mut machine);
        self.launch(machine);
    }

    pub(super) fn recovery_event(&mut self, mut event: Event) {
        if let Event::Acted(addr, Ok(seen)) = &mut event {
            self.snapshot.scope.apply(addr, seen);
        }
        if let Event::Acted(addr, result) = &event {
            match result {
                Ok(seen) => self.fold_look(addr, Ok(seen.clone())),
                Err(error) => tracing::warn!(cluster = %self.key, server = %addr, "recovery step failed: {error}"),
            }
        }
        let event = match event {
            Event::Begun(Ok(())) if self.is_over() => {
                Event::Vetoed("what it was begun for was over before anything was done".to_owned())
            }
            event => event,
        };
        if self.runner.as_mut().is_some_and(|runner| runner.feed(event).is_err()) {
            self.stop_recovery();
        }
    }

    /// Whether nothing calls for the failover any more that begins: hooks were asked before, which may have taken a minute, or commits
    /// hung, which may be over since it was written down.
    fn is_over(&self) -> bool {
        let policy = &self.desired.policy;
        let own =
            |record: &&Recovery| !record.cause.is_forced() && !record.cause.hands_over() && !record.cause.reopens();
        let Some(record) = self.runner.as_ref().map(Runner::record).filter(own) else { return false };
        if !record.hooks.iter().any(|run| hook::gates(&policy.hooks, run)) {
            // One that falls silent instead of hanging is no better off.
            let well = |state: &ServerState| state.answering().is_some() && state.stall.is_none();
            let old = self.snapshot.servers.get(&record.old_primary);
            return record.cause.analysis == Code::StalledPrimary.name() && old.is_some_and(well);
        }
        let analyses = analysis::analyse_topology(&self.snapshot, policy, &Topology::of(&self.snapshot));
        let lost = |it: &Analysis| it.calls_for_failover() && it.server == record.old_primary;
        let ready = readiness::assess(&self.snapshot, Some(&record.old_primary), policy, None).begins();
        !(ready && analyses.iter().any(lost))
    }

    pub(super) fn stop_recovery(&mut self) {
        tracing::warn!(cluster = %self.key, "leadership is not sure: the recovery is left to the next leader");
        if let Some(runner) = self.runner.take() {
            self.note_left(&runner);
        }
        self.not_before = self.world.now().plus_ms(GAP_MS);
    }

    pub(super) fn recovery_finished(&mut self) {
        let Some(runner) = self.runner.take() else {
            return;
        };
        let (record, now) = (runner.record().clone(), self.world.now());
        self.history.unfinished = None;
        self.history.hold = None;
        let left = runner.left();
        if left {
            self.left(&record);
        } else {
            self.requests.ended(&record, now);
        }
        if record.phase.promoted() {
            self.snapshot.follow(record.new_primary.clone());
            self.remember(record);
        } else if left {
            // It is under way.
        } else if record.phase == Phase::Pending {
            // It could not be written down, or half of it: nothing was done, and the next attempt completes that.
            self.not_before = now.plus_ms(GAP_MS);
            if runner.taken() {
                self.spoilt = record.epoch;
                // No watch has shown it yet: what it came to is to be known before another one begins.
                self.read_again(now, record.epoch);
            } else if runner.forbidden() {
                self.forbidden(now, record);
            }
        } else if record.cause.reopens() {
            self.history.past.push(past(&record));
        } else if !record.cause.is_forced() && !record.cause.hands_over() {
            self.rest_until = now.plus_ms(RETRY_MS);
        }
    }

    /// Nobody may create the record, as in a namespace that is being deleted: a switchover is refused for that, and what Baton
    /// begins by itself is tried again.
    fn forbidden(&mut self, now: Mono, record: Recovery) {
        let asked = record.switchover.as_ref().and_then(|asked| self.requests.take_this(&asked.uid));
        if let Some(request) = asked {
            let problem = Some(("RecordAllowed", record.message.clone()));
            return self.refuse_taken(Request { problem, ..request }, record.message);
        }
        tracing::warn!(cluster = %self.key, recovery = record.record, "{}: {} cannot begin: {}", self.key, record.record, record.message);
        self.not_before = now.plus_ms(FORBIDDEN_MS);
        self.history.barred = Some((now.plus_ms(2 * FORBIDDEN_MS), record.message));
    }
}
