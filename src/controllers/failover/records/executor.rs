//! Decides which process executes a recovery: the leader, under the leader election Lease, or a Job, under an executor
//! lease on the record (`status.claim`).
//!
//! A Job acquires the executor lease of a record that the leader has handed to it, and renews it, both by
//! compare-and-swap. The Job's right to act counts from the start of its last renewal. It expires sooner than the
//! leader's wait, which counts from the last change that the leader saw. The leader then takes over only the exact
//! version that did not change. So two executors never act at the same time.

use std::sync::Arc;

use baton_client::records::{
    history::hold,
    translate::{read_phase, recovery_of},
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use kube::ResourceExt;
use tokio::sync::MutexGuard;

use super::{Records, Swap, WriteAccess, executed_by, record_swap, superseded, unavailable, update_error};
use crate::{
    core::failover::recovery::{JobReservation, Recovery},
    engine::{clock::SystemClock, ports::JournalError},
    k8s::{deadline::within, status::update_from},
    v1alpha1::{MysqlFailover, MysqlFailoverStatus, mysql_failover::status::ClaimStatus},
};

/// State of a `MysqlFailover` record from the point of view of its failover Job.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum DelegationState {
    /// The leader has handed the recovery to the Job, which may acquire the executor lease.
    Left,
    /// The leader is still executing the recovery, and may hand it to the Job later.
    Waiting,
    /// The Job has nothing to do, for the given reason.
    Over(String),
}

/// Returns the state of a `MysqlFailover` for the Job process with the identity `identity`.
pub(crate) fn delegation_state(record: &MysqlFailover, identity: &str) -> DelegationState {
    let Some(status) = &record.status else { return DelegationState::Waiting };
    let phase = status.phase.map(read_phase).unwrap_or_default();
    let name = record.name_any();
    let executed = executed_by(&name, status.executor.as_deref());
    if phase.finished() {
        return DelegationState::Over(format!("MysqlFailover {name} has already finished in phase {phase:?}"));
    }
    let Some(job) = &status.job else {
        return DelegationState::Over(format!("MysqlFailover {name} is not delegated to a Job"));
    };
    match (&job.message, &status.executor) {
        (Some(message), _) => DelegationState::Over(format!("{executed}: {message}")),
        (None, None) => DelegationState::Left,
        // This process already acquired the executor lease, but the response was lost or a later step failed. It may
        // acquire the lease again.
        (None, Some(executor)) if status.claim.is_some() && executor == identity => DelegationState::Left,
        (None, Some(_)) if status.claim.is_some() => DelegationState::Over(executed),
        (None, Some(_)) => DelegationState::Waiting,
    }
}

/// Checks whether the recovery has already been handed to its Job, so that the status write that hands it over can be
/// skipped.
pub(super) fn is_delegated(before: &MysqlFailoverStatus, recovery: &Recovery) -> bool {
    let ours = before.executor.as_ref() == Some(&recovery.executor);
    let usable = before.job.as_ref().is_some_and(|job| job.message.is_none());
    usable && !ours && (before.executor.is_none() || before.claim.is_some())
}

/// Returns `status.claim`, the executor lease, for an ordinary write of a `MysqlFailover`, or `None` if the writer is
/// not a Job. The renewal time is kept, because any change to the object already shows that the Job is alive.
pub(super) fn claim(before: &MysqlFailoverStatus, lease_s: Option<u32>, now: Timestamp) -> Option<ClaimStatus> {
    let renewed = before.claim.as_ref().map(|claim| claim.renew_time.clone());
    let renew_time = renewed.unwrap_or(MicroTime(now));
    lease_s.map(|lease_s| ClaimStatus { duration_seconds: longest_s(before, lease_s), renew_time })
}

/// Returns the duration to store in an executor lease. It never shrinks, because the Job may still rely on a longer one.
fn longest_s(before: &MysqlFailoverStatus, lease_s: u32) -> u32 {
    before.claim.as_ref().map_or(lease_s, |claim| claim.duration_seconds.max(lease_s))
}

fn parse(record: &MysqlFailover) -> Result<Recovery, JournalError> {
    recovery_of(record)
        .map_err(|error| JournalError::Unavailable(format!("MysqlFailover {}: {error}", record.name_any())))
}

impl Records {
    /// Configures the store for a Job, whose executor lease lasts `lease_s` seconds from each renewal.
    pub fn of_job(mut self, lease_s: u32) -> Self {
        self.lease_s = Some(lease_s);
        self
    }

    /// Shares the last known version of the record with `other`, which saves each write a read.
    pub(crate) fn beside(self, other: &Self) -> Self {
        Self { newest: Arc::clone(&other.newest), saved_at: Arc::clone(&other.saved_at), ..self }
    }

    /// Waits for a running [`Self::save`], and returns the time since the start of the last one that has changed the record. Further
    /// ones wait for the guard, so that they do not conflict with a renewal.
    pub(crate) async fn saved_at(&self) -> MutexGuard<'_, Option<SystemClock>> {
        self.saved_at.lock().await
    }

    /// Returns the record as [`Self::delegate_to_job`] would write it, or `None` if it is already delegated.
    pub(crate) async fn offer(&self, recovery: &Recovery) -> Result<Option<MysqlFailover>, JournalError> {
        let record = self.cached_or_read(&recovery.record).await?;
        let Swap::Write(status) = record_swap(&record, recovery, WriteAccess::Delegate, None)? else { return Ok(None) };
        Ok(Some(MysqlFailover { status: Some(self.pods.added_to(status)), ..record }))
    }

    /// Acquires the executor lease on an offered record, in the one write that also delegates it. Fails if the record has
    /// changed since the offer, as it has after any takeover.
    pub(crate) async fn accept(&self, offered: MysqlFailover, executor: &str) -> Result<Recovery, JournalError> {
        let recovery = Recovery { executor: executor.to_owned(), ..parse(&offered)? };
        Box::pin(self.write(offered, &recovery, WriteAccess::TakeOverVersion(None))).await?;
        Ok(recovery)
    }

    /// Makes `executor` the executor of the unfinished record `name`, and returns the stored recovery.
    ///
    /// Raises the epoch if an interrupted [`Self::begin`] did not. If another recovery has the epoch, ends this one as
    /// refused or failed.
    ///
    /// A Job can take only a record that was handed to it. The leader can take a record from a Job only if the record
    /// still has the version in `expired`.
    ///
    /// # Errors
    /// As [`Self::begin`].
    pub async fn claim(
        &self,
        name: &str,
        executor: &str,
        expired: Option<&JobReservation>,
    ) -> Result<Recovery, JournalError> {
        let mut record = self.record(name).await?;
        if record.spec.cluster_name != self.key.name {
            return Err(JournalError::Lost(format!("MysqlFailover {name} belongs to another cluster")));
        }
        if record.status.as_ref().is_none_or(|status| status.phase.is_none()) {
            return Err(JournalError::Lost(format!("MysqlFailover {name} was recreated and has not started")));
        }
        let ours = record.status.as_ref().and_then(|status| status.executor.as_deref()) == Some(executor);
        if ours && self.lease_s.is_some() {
            // The Job counts the validity of its executor lease from now, so a waiting leader must see the record
            // change.
            self.renew(name, executor).await?;
            record = self.record(name).await?;
        }
        let mut recovery = parse(&record)?;
        if recovery.phase.finished() {
            return Ok(recovery);
        }
        self.check_takeover(&record, &mut recovery, executor, expired)?;
        let from = std::mem::replace(&mut recovery.executor, executor.to_owned());
        let from = Some(from.as_str()).filter(|from| !from.is_empty());
        let access = if expired.is_some() { WriteAccess::TakeOverVersion(from) } else { WriteAccess::TakeOver(from) };
        let mut written = recovery.clone();
        if ours && self.lease_s.is_none() {
            // The leader resumes its own recovery. A write from before the interruption may still arrive, and only a
            // changed record makes it fail.
            written.message = format!("resumed at {} after the API server did not respond in time", Timestamp::now());
        }
        Box::pin(self.write(record, &written, access)).await?;
        let cluster = self.cluster().await?;
        match Box::pin(self.raise_epoch(cluster, name, &recovery)).await {
            Err(JournalError::Lost(reason)) => recovery = superseded(recovery, &reason),
            won => return won.map(|()| recovery),
        }
        Box::pin(self.save(&recovery)).await?;
        Ok(recovery)
    }

    /// Checks whether `executor` may take over the `MysqlFailover` as it was just read. If the leader takes it from a
    /// Job, stores the reason in `recovery`.
    fn check_takeover(
        &self,
        record: &MysqlFailover,
        recovery: &mut Recovery,
        executor: &str,
        expired: Option<&JobReservation>,
    ) -> Result<(), JournalError> {
        let hold = hold(record);
        let held_elsewhere = |name: String| {
            Err(JournalError::Unavailable(format!("MysqlFailover {name} is reserved for another executor")))
        };
        if self.lease_s.is_some() {
            let open = recovery.executor.is_empty() || recovery.executor == executor;
            return if open && hold.is_some() { Ok(()) } else { held_elsewhere(record.name_any()) };
        }
        match (hold, expired, &mut recovery.job) {
            (None, ..) => Ok(()),
            (Some(hold), Some(expired), Some(job)) if hold.version == expired.version => {
                job.problem.clone_from(&expired.reason);
                Ok(())
            }
            _ => held_elsewhere(record.name_any()),
        }
    }

    /// Hands a recovery to its Job by writing its `MysqlFailover` without an executor. This process must be the current
    /// executor.
    ///
    /// # Errors
    /// As [`Self::begin`].
    pub(crate) async fn delegate_to_job(&self, recovery: &Recovery) -> Result<(), JournalError> {
        let record = self.cached_or_read(&recovery.record).await?;
        Box::pin(self.write(record, recovery, WriteAccess::Delegate)).await.map(drop)
    }

    /// Renews the executor lease that `executor` holds on the record `name`.
    ///
    /// # Errors
    /// [`JournalError::Lost`] if the record has another executor or was deleted. [`JournalError::Unavailable`] if it is
    /// unknown whether the lease was renewed.
    pub async fn renew(&self, name: &str, executor: &str) -> Result<(), JournalError> {
        let change = |record: &MysqlFailover| {
            let mut status = record.status.clone().unwrap_or_default();
            if status.executor.as_deref() != Some(executor) {
                return Err(JournalError::Lost(executed_by(name, status.executor.as_deref())));
            }
            let duration_seconds = longest_s(&status, self.lease_s.unwrap_or_default());
            status.claim = Some(ClaimStatus { duration_seconds, renew_time: MicroTime(Timestamp::now()) });
            Ok(Some(status))
        };
        let updated = Box::pin(update_from(&self.records, self.cached_or_read(name).await?, self.budget, change)).await;
        *self.newest.lock().await = Some(updated.map_err(|error| update_error("MysqlFailover", name, error))?.object);
        Ok(())
    }

    /// Reads the `MysqlFailover` `name` and returns its state for the Job process with the identity `identity`.
    ///
    /// # Errors
    /// [`JournalError::Unavailable`].
    pub(crate) async fn read_delegation_state(
        &self,
        name: &str,
        identity: &str,
    ) -> Result<DelegationState, JournalError> {
        let get = self.records.get_opt(name);
        let record = within(self.budget, "read the MysqlFailover", get).await.map_err(|error| unavailable(&error))?;
        Ok(record.map_or_else(
            || DelegationState::Over(format!("MysqlFailover {name} was deleted")),
            |record| delegation_state(&record, identity),
        ))
    }
}
