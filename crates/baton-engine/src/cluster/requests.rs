//! Handling of user requests for a forced failover or a switchover.

use std::sync::Arc;

use futures::FutureExt;

use super::{Cluster, Completion};
use crate::ports::{ClusterPorts, JournalError};
use baton_core::{
    failover::{
        recovery::{Cause, FORCED, SWITCHOVER, Switchover, machine::Machine, record_name},
        request::{Answer, Request, not_gone},
        switchover::{self, Checked, SwitchoverOptions},
    },
    model::{id::ServerAddr, time::Mono},
};

/// Longest wait of a switchover for the last steps of a recovery, in milliseconds. Later requests wait behind it.
const ENDING_WAIT_MS: u64 = 30_000;

impl<W: ClusterPorts> Cluster<W> {
    /// Returns the next failover or switchover request to answer, and its age in milliseconds. A switchover is withheld
    /// while a server is being moved for a switchover, or while a `MysqlOperation` is partly done. A request for a
    /// guided recovery is withheld too, because `answer_guided_request` handles it.
    pub(super) fn next_request(&self, now: Mono) -> Option<(&Request, u64)> {
        let busy = || self.operations.target_moves.is_running() || self.operations.partly_done().is_some();
        let first = self.requests.first(now).filter(|_| self.guided_request(now).is_none());
        first.filter(|(request, _)| request.switchover.is_none() || !busy())
    }

    /// Pins new requests and operations to the newest promotion, and marks the requests for an earlier primary.
    pub(super) fn expire_outdated_requests(&mut self) {
        let is_settled = !self.has_unfinished_recovery();
        let (primary, last) = (self.snapshot.primary.as_ref().filter(|_| is_settled), self.history.last.as_ref());
        let own = self.recovery.runner().map(|runner| runner.record()).filter(|record| record.phase.promoted());
        let epoch = own.into_iter().chain(last).map(|record| record.epoch).max().unwrap_or_default();
        self.requests.expire_outdated(primary, epoch, last);
        self.history.operations.iter_mut().flatten().for_each(|operation| operation.seen.pin(primary, epoch));
    }

    /// Refuses a switchover whose deadline has passed while it waited for a partly done `MysqlOperation`.
    pub(super) fn refuse_expired_switchover(&mut self, now: Mono) {
        let Some(operation) = self.operations.partly_done() else { return };
        let first = self.requests.first(now).and_then(|(request, open_ms)| Some((request.switchover?, open_ms)));
        if first.is_some_and(|(options, open_ms)| open_ms >= options.patience_ms) {
            self.refuse(now, format!("MysqlOperation {operation} is still in progress; retry when it has finished"));
        }
    }

    pub(super) fn answer(&mut self, now: Mono, answer: Answer) {
        match answer {
            Answer::Wait | Answer::Postponed(_) => {}
            Answer::Refuse(reason) => self.refuse(now, reason),
            Answer::Begin { old_primary, dead } => self.force(now, old_primary, dead),
            Answer::SwitchOver(checked) => self.check(now, *checked),
        }
    }

    /// Starts the forced failover that a user requested.
    fn force(&mut self, now: Mono, old_primary: ServerAddr, dead: bool) {
        let Some(request) = self.requests.take(now) else { return };
        let cause = Cause { analysis: FORCED.to_owned(), server: old_primary, reason: request.reason };
        let epoch = self.next_epoch();
        let policy = &self.desired.policy;
        let mut machine = Machine::new(&self.snapshot, policy, cause, epoch, &self.executor, now);
        machine.record_mut().record = request.record;
        machine.record_mut().candidate = request.candidate;
        if request.skip_hooks {
            machine.record_mut().hooks.clear();
        }
        machine.record_mut().timings.detected = Some(0);
        if dead {
            machine.presume_dead();
        }
        // This must precede the choice of a Job as executor, because a Job could not know that commits are stalled.
        machine.note_stall(&self.snapshot);
        if !request.gone.is_empty() {
            machine.declare_gone(&request.gone, &self.snapshot, policy);
        }
        self.assign_job(&mut machine, &request.uid);
        self.launch(machine);
    }

    /// Refuses the next failover or switchover request and writes the reason to its status.
    pub(super) fn refuse(&mut self, now: Mono, reason: String) {
        if let Some(request) = self.requests.take(now) {
            self.refuse_taken(request, reason);
        }
    }

    pub(super) fn refuse_taken(&mut self, request: Request, reason: String) {
        let ports = Arc::clone(&self.ports);
        let refuse = async move {
            let result = match request.switchover {
                Some(_) => {
                    // Report the switchover request's own failed check only if that is the reason. An invalid request
                    // can also be refused because other work is in progress.
                    let own = request.problem.as_ref().filter(|(_, problem)| *problem == reason);
                    let check = own.map_or(switchover::IDLE, |(check, _)| *check);
                    ports.checked(&request, Checked::refused(check, &reason)).await.map(drop)
                }
                None => ports.refuse(&request.record, &reason).await,
            };
            Completion::Refused(Box::new(request), reason, result)
        };
        self.background.push(refuse.boxed());
    }

    /// Refuses the switchover with this UID, because its target could not be made a direct replica of the primary.
    pub(super) fn refuse_unmoved(&mut self, uid: &str, reason: &str) {
        let request = self.requests.take_by_uid(uid);
        if let Some((to, request)) = request.and_then(|request| Some((request.candidate.clone()?, request))) {
            self.persist_checks(request, Checked::unmoved(&to, reason));
        }
    }

    fn check(&mut self, now: Mono, checked: Checked) {
        if let Some(request) = self.requests.take(now) {
            self.persist_checks(request, checked);
        }
    }

    /// Defers the next switchover until its checks pass, so that it does not block other requests. Reports any new
    /// reason for waiting in its status.
    pub(super) fn postpone_switchover(&mut self, now: Mono, checked: Checked) {
        if let Some(request) = self.requests.postpone(now, &checked) {
            self.persist_checks(request, checked);
        }
    }

    /// Persists the outcome of a switchover's checks.
    fn persist_checks(&mut self, request: Request, checked: Checked) {
        let ports = Arc::clone(&self.ports);
        let write = async move {
            let result = ports.checked(&request, checked).await;
            Completion::Checked(Box::new(request), Box::new(result))
        };
        self.background.push(write.boxed());
    }

    /// Handles the result of persisting a switchover's checks, and starts the switchover if all of them passed.
    pub(super) fn checks_persisted(&mut self, request: &Request, result: Result<Checked, JournalError>) {
        let now = self.ports.now();
        let name = &request.record;
        let checked = match result {
            Ok(checked) => checked,
            Err(error) => {
                tracing::warn!(
                    switchover = name,
                    %error,
                    "failed to persist the checks of the switchover; retrying"
                );
                self.requests.retry_later(&request.uid, now);
                return;
            }
        };
        if checked.waits {
            tracing::info!(
                switchover = name,
                reason = checked.objections(),
                "switchover is waiting for its checks to pass"
            );
            return self.requests.requeue(&request.uid);
        }
        let options = request.switchover.filter(|options| !options.dry_run);
        match (checked.servers(), options) {
            (Some((from, to)), Some(options)) => {
                tracing::warn!(
                    switchover = name,
                    %from,
                    %to,
                    "switchover checks passed; starting the switchover"
                );
                self.start_switchover(now, request, (from, to), options);
            }
            (Some((_, to)), None) => {
                tracing::info!(switchover = name, %to, "switchover dry run passed all checks");
            }
            (None, _) => {
                let reason = checked.objections();
                tracing::warn!(switchover = name, reason, "refused the switchover");
            }
        }
    }

    fn start_switchover(
        &mut self,
        now: Mono,
        request: &Request,
        (from, to): (&ServerAddr, &ServerAddr),
        options: SwitchoverOptions,
    ) {
        let outdated = request.seen.outdated(self.snapshot.primary.as_ref(), self.history.last.as_ref()).is_some();
        // A write of the semi-sync membership would make the switchover lose its epoch.
        let busy = !self.recovery.is_idle() || self.history.unfinished.is_some() || self.snapshot.ledger.writing;
        let partly_done = self.operations.partly_done().is_some();
        // Check again. The cluster may have changed while the checks were persisted, for example by another switchover.
        let rechecked = switchover::check(Some(to), &self.snapshot, &self.desired.policy);
        if outdated || busy || partly_done || rechecked.as_ref().and_then(Checked::servers) != Some((from, to)) {
            // Requeue the switchover request, so that it is checked again and refused with the reason. Extend its deadline,
            // because the hooks may have used up all its time.
            self.requests.extend_deadline(&request.uid, now);
            self.requests.retry_later(&request.uid, now);
            return;
        }
        let cause = Cause { analysis: SWITCHOVER.to_owned(), server: from.clone(), reason: request.reason.clone() };
        let epoch = self.next_epoch();
        let mut machine = Machine::new(&self.snapshot, &self.desired.policy, cause, epoch, &self.executor, now);
        let record = machine.record_mut();
        record.record = record_name(&self.key.name, epoch);
        record.candidate = Some(to.clone());
        record.switchover = Some(Switchover {
            name: request.record.clone(),
            uid: request.uid.clone(),
            max_block_ms: options.max_block_ms,
            requested_by: request.requested_by.clone(),
        });
        record.timings.detected = Some(0);
        self.launch(machine);
    }

    /// Refuses the next failover or switchover request while a recovery is running, because only one recovery may run
    /// at a time.
    pub(super) fn refuse_during_recovery(&mut self, now: Mono) {
        // A finished MysqlFailover record is visible before its finalizers are removed. A failover or switchover
        // request that arrives in between waits and is not refused.
        let running = self.recovery.runner().filter(|runner| !runner.record().phase.finished());
        let ours = running.map(|runner| runner.record().record.clone());
        let unfinished = ours.or_else(|| self.recovery_held_by_job());
        // Users see a recovery as done once its new primary is writable, so a switchover waits for the remaining steps.
        let own = running.map(|runner| runner.record()).filter(|record| record.phase.promoted());
        let is_ending = own.or(self.history.last.as_ref()).map(|it| &it.record) == unfinished.as_ref();
        let is_refused = |(request, open_ms): (&Request, u64)| {
            let has_time = request.switchover.is_some_and(|it| open_ms < it.patience_ms.min(ENDING_WAIT_MS));
            !(is_ending && has_time && request.problem.is_none())
        };
        if let Some(record) = unfinished.filter(|_| self.requests.first(now).is_some_and(is_refused)) {
            let suffix = match self.guided_request(now) {
                Some(_) => "; a Job executes it, so delete that Job, wait for the operator to take over, and retry",
                None => self.exclude_gone_servers(now),
            };
            self.refuse(now, format!("another recovery is in progress (MysqlFailover {record}){suffix}"));
        }
    }

    /// Lets the running recovery proceed without the servers that the next failover request declares permanently gone
    /// (`goneServers`). Returns the text to append to that request's refusal.
    fn exclude_gone_servers(&mut self, now: Mono) -> &'static str {
        let replaced = self.recovery.runner().map(|runner| &runner.record().old_primary);
        let applies = |request: &&Request| {
            request.problem.is_none() && request.seen.outdated(replaced, self.history.last.as_ref()).is_none()
        };
        let request = self.requests.first(now).map(|(request, _)| request).filter(applies);
        let gone = request.map(|request| request.gone.clone()).unwrap_or_default();
        let inapplicable = gone.is_empty() || not_gone(&gone, &self.snapshot).is_some();
        if inapplicable {
            return "";
        }
        let Some(runner) = self.recovery.runner_mut() else {
            return "; to apply goneServers, delete the Job of that recovery and repeat the request";
        };
        match runner.give_up_on(&gone, &self.snapshot, &self.desired.policy) {
            true => "; that recovery now continues without the servers in goneServers",
            false => "",
        }
    }

    pub(super) fn refusal_persisted(&mut self, request: &Request, reason: &str, result: Result<(), JournalError>) {
        let record = &request.record;
        match result {
            Ok(()) => {
                tracing::warn!(recovery = record, reason, "refused the failover or switchover request")
            }
            Err(error) => {
                tracing::warn!(
                    recovery = record,
                    %error,
                    "failed to persist the refusal of the request; retrying"
                );
                self.requests.retry_later(&request.uid, self.ports.now());
            }
        }
    }
}
