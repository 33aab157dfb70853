//! Handover of recoveries between the leader and a Job, in both directions.
//!
//! The leader considers a Job alive while it sees the MysqlFailover record change, measured on the leader's own clock.
//! It takes over by compare-and-swap on the exact version that stayed unchanged, so a Job that renewed its executor
//! lease in the meantime keeps it.

use std::sync::Arc;

use futures::FutureExt;

use super::{Cluster, Completion};
use crate::{
    facts::History,
    ports::{ClusterPorts, JournalError},
    scheduler::GAP_MS,
};
use baton_core::{
    failover::{
        executor_lease,
        recovery::{JobRecord, JobReservation, Phase, Recovery, When, machine::Machine},
    },
    model::{id::Epoch, time::Mono},
};

/// Message for a recovery that is configured to run in a Job but cannot.
const NO_JOBS: &str = "the operator cannot create Jobs because --job-image is not set (chart value jobs.enabled)";

/// Value of [`JobReservation::version`] for a MysqlFailover record that was deleted.
const DELETED: &str = "gone";
/// Time for which the leader waits for a Job whose MysqlFailover record it cannot see, in milliseconds. The Job may
/// still hold the executor lease.
const MISSING_RECORD_MS: u64 = 10_000;
/// Time after a handover for which a record without a reservation counts as an older version, in milliseconds.
const WATCH_LAG_MS: u64 = 2000;

/// Placeholder epoch for a read of all MysqlFailover records that follows a failed takeover, and does not search for a
/// specific epoch.
pub(super) const AFTER_FAILED_TAKEOVER: Epoch = Epoch(0);

impl<W: ClusterPorts> Cluster<W> {
    /// Assigns a Job to the new recovery in `machine`, and decides when to hand it over. `request` is the UID of the
    /// user's failover request, or empty.
    pub(super) fn assign_job(&self, machine: &mut Machine, request: &str) {
        let cause = &machine.record().cause;
        if cause.reopens() || cause.is_switchover() {
            // No Job is used for a switchover or for making a read-only primary writable. A Job would not know the
            // persisted semi-sync replicas, and little work remains after the primary is writable.
            return;
        }
        let by_job = self.desired.policy.failover.by_job;
        let when = if by_job && machine.record_suffices_for_job() { When::AtOnce } else { When::Writable };
        if !by_job && self.ports.is_burst() {
            // The handover costs more than the remaining steps, and other clusters still wait for a primary.
            return;
        }
        match self.ports.job_for(&machine.record().record, request) {
            Some(name) => machine.hand_off_to(name, when),
            None if by_job => {
                machine.record_mut().job = Some(JobRecord { name: String::new(), problem: NO_JOBS.to_owned() });
            }
            None => {}
        }
    }

    /// Plans which Job is to execute the rest of a recovery that a previous leader started. The Job that its
    /// MysqlFailover record names may still be usable.
    pub(super) fn reassign_job(&self, machine: &mut Machine) {
        let job = machine.record().job.clone().filter(|job| job.problem.is_empty());
        let jobs = self.ports.job_for(&machine.record().record, "").is_some();
        if let Some(JobRecord { name, .. }) = job.filter(|_| jobs) {
            let untouched = machine.record().phase == Phase::Pending && machine.record_suffices_for_job();
            let untouched = untouched && self.desired.policy.failover.by_job;
            machine.hand_off_to(name, if untouched { When::AtOnce } else { When::Writable });
        }
    }

    /// Returns the unfinished recovery and its Job reservation if `read` omits its MysqlFailover record but it must
    /// still count as running. The watch may be lagging or dead.
    ///
    /// The leader fetches the record by name before it treats it as deleted. A standby keeps only a record that is
    /// reserved for a Job.
    pub(super) fn missing_unfinished(&self, read: &History) -> Option<(String, Option<JobReservation>)> {
        let (record, hold) = (self.history.unfinished.as_ref()?, &self.history.hold);
        // A leader whose Lease has lapsed may have it back in a moment, long before the watch has caught up.
        let leads = self.ports.leader_until().is_some() || self.recovery.has_suspended(record);
        let stays = !is_listed(record, read) && (hold.is_some() || leads);
        stays.then(|| (record.clone(), hold.clone()))
    }

    /// Keeps the reservation of a recovery that this process has just handed to a Job, if `read` still shows its record
    /// from before the handover. The leader would otherwise try to take it back.
    pub(super) fn keep_new_reservation(&self, read: &mut History) {
        if read.hold.is_none() && read.unfinished.is_some() && read.unfinished == self.history.unfinished {
            let unseen = self.history.hold.clone().filter(|hold| hold.version.is_empty());
            let unseen = unseen.map(|hold| JobReservation { patience_ms: WATCH_LAG_MS, ..hold });
            read.hold = unseen.filter(|hold| !self.overdue(hold, self.ports.now()));
        }
    }

    /// Handles the read of all MysqlFailover records that follows a failed takeover of the unfinished recovery. If the
    /// record exists, the takeover is retried after a pause.
    ///
    /// If the record was deleted while a Job had it, the leader waits first. The Job notices the deletion only when it
    /// next tries to renew its executor lease.
    pub(super) fn takeover_failed(&mut self, now: Mono, read: &History) {
        let Some((record, hold)) = self.missing_unfinished(read) else {
            self.recovery.not_before = now.plus_ms(GAP_MS);
            return;
        };
        let missing_ms = self.recovery.missing.since.map_or(0, |since| now.since_ms(since));
        match hold.filter(|_| !self.recovery.missing.was_own(&record)) {
            Some(hold) if missing_ms < hold.patience_ms.max(MISSING_RECORD_MS) => {
                let patience_ms = hold.patience_ms.max(MISSING_RECORD_MS);
                let reason = format!("MysqlFailover {record} was deleted");
                self.history.hold = Some(JobReservation { version: DELETED.to_owned(), patience_ms, reason });
            }
            _ if self.recreate_record(now, &record, read) => {}
            _ => {
                self.forget_deleted_recovery(&record);
                self.restart_stopped_receivers(now, &record, read);
            }
        }
    }

    fn forget_deleted_recovery(&mut self, record: &str) {
        tracing::warn!(
            recovery = record,
            "the MysqlFailover of an unfinished recovery was deleted; evaluating the cluster again"
        );
        self.other_recovery_ended();
        self.history.hold = None;
    }

    /// Returns the name of the recovery that is reserved for a Job, as long as its MysqlFailover record is visible.
    pub(super) fn recovery_held_by_job(&self) -> Option<String> {
        let held = self.history.hold.as_ref().is_some_and(|hold| hold.version != DELETED);
        self.history.unfinished.clone().filter(|record| held && is_listed(record, &self.history))
    }

    /// Restarts the takeover timer if the version of the MysqlFailover record that is reserved for a Job has changed.
    /// Called after records are read.
    pub(super) fn track_hold(&mut self, now: Mono) {
        let version = self.history.hold.as_ref().map(|hold| &hold.version);
        if self.reads.hold_seen.as_ref().map(|(version, _)| version) != version {
            self.reads.hold_seen = version.map(|version| (version.clone(), now));
        }
    }

    /// Takes over an unfinished recovery, unless a Job holds its executor lease or may still take it.
    pub(super) fn resume(&mut self, now: Mono, record: String) {
        let hold = self.history.hold.clone();
        if hold.as_ref().is_some_and(|hold| !self.overdue(hold, now)) {
            self.refuse_during_recovery(now);
            return;
        }
        if hold.as_ref().is_some_and(|hold| hold.version == DELETED) {
            self.forget_deleted_recovery(&record);
            return;
        }
        self.recovery.begin_claim(now);
        let (ports, executor) = (Arc::clone(&self.ports), self.executor.clone());
        let claim = async move {
            let error = match ports.claim(&record, &executor, hold.as_ref()).await {
                Ok(recovery) => return Completion::Claim(Ok(Box::new(recovery))),
                Err(error) => error,
            };
            // The MysqlFailover record may have been deleted, or changed because its Job renewed the executor lease.
            match ports.history().await {
                Ok(read) if matches!(error, JournalError::Lost(_)) || is_listed(&record, &read) => {
                    tracing::warn!(
                        recovery = record,
                        %error,
                        "failed to take over the unfinished recovery"
                    );
                    Completion::Read(AFTER_FAILED_TAKEOVER, Ok(Box::new((read, None))))
                }
                _ => Completion::Claim(Err(error)),
            }
        };
        self.background.push(claim.boxed());
    }

    fn overdue(&self, hold: &JobReservation, now: Mono) -> bool {
        let held = self.reads.hold_seen.as_ref().filter(|(version, _)| *version == hold.version);
        held.is_some_and(|(_, since)| executor_lease::overdue(hold, *since, now))
    }

    /// Notes that the recovery was handed to its Job. Until a read shows the MysqlFailover record's new version, the
    /// leader waits `MISSING_RECORD_MS` before taking it back.
    pub(super) fn delegated_to_job(&mut self, record: &Recovery) {
        self.history.unfinished = Some(record.record.clone());
        self.history.hold =
            Some(JobReservation { version: String::new(), patience_ms: MISSING_RECORD_MS, reason: String::new() });
        self.track_hold(self.ports.now());
    }
}

fn is_listed(record: &str, read: &History) -> bool {
    read.past.iter().any(|past| past.name == record)
}
