//! Handles a `MysqlFailover` that a user created. The object either becomes the record of the forced failover, or its
//! status says why it was refused.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;

use super::{Records, WriteAccess, epoch_swap, phase_conditions, superseded, update_error};
use crate::{
    core::failover::recovery::{Phase, Recovery},
    engine::ports::JournalError,
    k8s::{
        conditions,
        status::{UpdateError, update},
    },
    v1alpha1::{MysqlFailover, MysqlFailoverStatus, mysql_failover::status::FailoverPhase},
};

/// Longest reason of a refusal, in bytes.
const REASON_LEN_MAX: usize = 1024;

impl Records {
    /// Begins a forced failover, using the user's object as its record.
    ///
    /// The record's status is written before the epoch is raised. If this process dies in between, the next leader
    /// finds the record and can still raise the epoch or refuse the request.
    pub(super) async fn begin_request(&self, recovery: &Recovery) -> Result<(), JournalError> {
        let (cluster, record) = tokio::join!(self.cluster(), self.record(&recovery.record));
        let cluster = cluster?;
        epoch_swap(&cluster, &recovery.record, recovery)?;
        let record = Box::pin(self.protect_request(record?)).await;
        Box::pin(self.write(record, recovery, WriteAccess::Begin)).await?;
        let won = Box::pin(self.raise_epoch(cluster, &recovery.record, recovery)).await;
        if let Err(JournalError::Lost(reason)) = &won {
            Box::pin(self.save(&superseded(recovery.clone(), reason))).await?;
        }
        won
    }

    /// Marks a requested failover as `Refused`. Does nothing if it has already started or was deleted.
    ///
    /// # Errors
    /// [`JournalError::Unavailable`] if it is unknown whether the write took effect.
    pub async fn refuse(&self, name: &str, reason: &str) -> Result<(), JournalError> {
        let change = |record: &MysqlFailover| {
            let has_started = record.status.as_ref().is_some_and(|status| status.phase.is_some());
            Ok((!has_started).then(|| refused(record, reason)))
        };
        match update(&self.records, name, self.budget, change).await {
            Err(UpdateError::Read(error) | UpdateError::Write(error)) if error.is_not_found() => Ok(()),
            updated => updated.map(drop).map_err(|error| update_error("MysqlFailover", name, error)),
        }
    }
}

/// Builds the status of a user's `MysqlFailover` that is refused before it starts.
fn refused(found: &MysqlFailover, reason: &str) -> MysqlFailoverStatus {
    let now = Timestamp::now();
    let (generation, before) = (found.metadata.generation, found.status.clone().unwrap_or_default());
    MysqlFailoverStatus {
        observed_generation: generation,
        phase: Some(FailoverPhase::Refused),
        started_at: Some(MicroTime(now)),
        message: Some(conditions::cut(reason, REASON_LEN_MAX).to_owned()),
        conditions: conditions::render(&before.conditions, &phase_conditions(Phase::Refused, reason), generation, now),
        ..before
    }
}
