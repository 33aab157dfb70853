//! Traits through which the engine reaches MySQL sessions, MysqlFailover records, Jobs, leadership and the clock. The
//! MySQL and Kubernetes adapters implement them, as do the tests and the simulation.

use std::future::Future;

use baton_core::{
    failover::{
        recovery::{JobReservation, Recovery},
        request::Request,
        switchover::Checked,
    },
    maintain::operation::Report,
    model::{
        action::Action,
        id::{ClusterKey, ServerAddr},
        membership::Membership,
        observation::Observation,
        snapshot::scope::Scope,
        time::Mono,
    },
};

use super::{facts::History, recovery_limiter::RecoveryPermit};
pub use baton_core::model::action::ActionError;

/// Executes actions on MySQL servers. Each server has a dedicated session for actions, separate from the one for
/// probes.
pub trait Servers: Send + Sync + 'static {
    /// Executes `action` on `addr` within `budget_ms`, and returns a probe result from the same session. The probe runs
    /// right after the action, or before it if the action closes the session.
    ///
    /// # Errors
    /// [`ActionError`]. After a `Contact` error it is unknown whether the action took effect.
    fn act(
        &self,
        addr: &ServerAddr,
        action: Action,
        budget_ms: u64,
    ) -> impl Future<Output = Result<Box<Observation>, ActionError>> + Send;

    /// Sets which servers and channels belong to the cluster. Later actions leave other channels alone, and return
    /// observations limited to this scope.
    fn set_scope(&self, _scope: &Scope) {}
}

/// Source of time.
pub trait Clock: Send + Sync + 'static {
    /// Returns the current time on the process's monotonic clock.
    fn now(&self) -> Mono;
    /// Returns the milliseconds since the Unix epoch. Use this only for timestamps that users read, never for
    /// decisions.
    fn wall_ms(&self) -> u64;
    /// Waits for `ms` milliseconds.
    fn sleep_ms(&self, ms: u64) -> impl Future<Output = ()> + Send;
}

/// Source of this process's permission to act.
pub trait Leadership: Send + Sync + 'static {
    /// Returns the time until which this process is guaranteed to be the leader. `None` or a past time means that it is
    /// not the leader.
    fn leader_until(&self) -> Option<Mono>;
}

/// Error from reading or writing a MysqlFailover record or another Kubernetes resource.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum JournalError {
    /// Another process won the epoch or executes this MysqlFailover record, or the record was deleted. The caller must
    /// stop acting.
    #[error("the resource was taken over, changed or deleted: {0}")]
    Lost(String),
    /// The API server was unreachable or returned an error. It is unknown whether the write took effect.
    #[error("failed to read or write the resource: {0}")]
    Unavailable(String),
    /// The API server forbade creating the MysqlFailover record, so the record does not exist.
    #[error("{0}")]
    Forbidden(String),
    /// The MysqlFailover record was created, but a hook vetoed the recovery before any server was changed.
    #[error("{0}")]
    Vetoed(String),
}

/// Persists the MysqlFailover records of one cluster, and routes its clients.
pub trait Journal: Send + Sync + 'static {
    /// Creates the MysqlFailover record of `recovery`, and wins its epoch by compare-and-swap. Fails
    /// unless both succeed. Then waits for the hooks that can veto the recovery. Idempotent.
    fn begin(&self, recovery: &Recovery) -> impl Future<Output = Result<(), JournalError>> + Send;

    /// Reads all MysqlFailover records of this cluster, bypassing any cache. The default returns none, which suits an
    /// implementation without other writers.
    fn history(&self) -> impl Future<Output = Result<History, JournalError>> + Send {
        async { Ok(History::default()) }
    }

    /// Requests a permit for `cluster` to start a recovery. When many clusters need one at once, higher priorities come
    /// first. `None` means that the caller must wait and ask again. The default always grants a permit.
    fn turn(&self, _cluster: &ClusterKey, _priority: u32, _now: Mono) -> Option<RecoveryPermit> {
        Some(RecoveryPermit::free())
    }

    /// Checks whether [`Self::turn`] would now grant a permit that it has refused.
    fn is_next(&self, _cluster: &ClusterKey, _now: Mono) -> bool {
        false
    }

    /// Checks whether many recoveries run at once.
    fn is_burst(&self) -> bool {
        false
    }

    /// Writes the current state of `recovery` to its MysqlFailover record.
    fn save(&self, recovery: &Recovery) -> impl Future<Output = Result<(), JournalError>> + Send;

    /// Makes `executor` the executor of the unfinished MysqlFailover record `name`, and returns a fresh read of it. A
    /// record that cannot be resumed is returned as finished.
    ///
    /// A record that is reserved for a Job is taken over only if it still has the version in `over`, which the caller
    /// saw expire.
    fn claim(
        &self,
        name: &str,
        executor: &str,
        over: Option<&JobReservation>,
    ) -> impl Future<Output = Result<Recovery, JournalError>> + Send;

    /// Writes the reason for refusing the failover request `name` to its status. The request must not have started.
    fn refuse(&self, name: &str, reason: &str) -> impl Future<Output = Result<(), JournalError>> + Send;

    /// Writes the check results to the status of a switchover request, and returns them. If all checks passed, first
    /// runs the hooks that can veto the switchover. A finished request is not changed. The default writes nothing.
    fn checked(
        &self,
        _asked: &Request,
        checked: Checked,
    ) -> impl Future<Output = Result<Checked, JournalError>> + Send {
        async { Ok(checked) }
    }

    /// Writes the progress of an operation to the status of its `MysqlOperation`. The default writes nothing.
    fn report(&self, _report: &Report) -> impl Future<Output = Result<(), JournalError>> + Send {
        async { Ok(()) }
    }

    /// Updates the persisted set of semi-sync replicas by compare-and-swap, expecting `from`. `None` removes it.
    /// Also succeeds if the set already equals `to`. Fails if a recovery has begun since `to` was planned.
    fn members(
        &self,
        from: Option<&Membership>,
        to: Option<&Membership>,
    ) -> impl Future<Output = Result<(), JournalError>> + Send;

    /// Routes write traffic to `primary`, or to no server if it is `None`.
    fn route(&self, primary: Option<&ServerAddr>) -> impl Future<Output = Result<(), JournalError>> + Send;
}

/// Creates Jobs and hands recoveries over to them.
pub trait Jobs: Send + Sync + 'static {
    /// Returns the name of the Job for the MysqlFailover `record`, whether or not that Job exists, or `None` if Jobs
    /// are unavailable.
    ///
    /// `request` is the UID of the user's failover request, or empty for an automatic recovery. The UID is needed
    /// because an earlier request may have had the same name.
    fn job_for(&self, record: &str, request: &str) -> Option<String>;

    /// Creates the Job that `recovery` names. Also succeeds if the Job already exists. The error is a description of
    /// the failure.
    fn start_job(&self, recovery: &Recovery) -> impl Future<Output = Result<(), String>> + Send;

    /// Hands the MysqlFailover record to its Job by writing it without its current executor, `recovery.executor`.
    /// Idempotent.
    fn leave(&self, recovery: &Recovery) -> impl Future<Output = Result<(), JournalError>> + Send;
}

/// Marker for an implementation of the ports that does not support Jobs.
pub trait NoJobs: Send + Sync + 'static {}

impl<T: NoJobs> Jobs for T {
    fn job_for(&self, _: &str, _: &str) -> Option<String> {
        None
    }

    async fn start_job(&self, _: &Recovery) -> Result<(), String> {
        Err("this process cannot create Jobs".to_owned())
    }

    async fn leave(&self, _: &Recovery) -> Result<(), JournalError> {
        Err(JournalError::Unavailable("this process cannot create Jobs".to_owned()))
    }
}

/// Combination of all the ports that one cluster's task needs.
pub trait ClusterPorts: Servers + Journal + Jobs + Leadership + Clock {}

impl<T: Servers + Journal + Jobs + Leadership + Clock> ClusterPorts for T {}
