//! The port through which the rebuild task reaches MySQL, the status of the `MysqlCluster` and the export Jobs.

use std::collections::BTreeMap;

use crate::ports::{Clock, JournalError, Leadership, Servers};
use baton_core::{
    maintain::rebuild::{CloneProbe, Copying, Plan, Rebuild},
    model::{
        gtid::GtidSet,
        id::{Epoch, ServerAddr},
        membership::Membership,
        observation::Observation,
        policy::Policy,
        quarantine::Quarantined,
        time::Mono,
    },
};

/// The parts of a `MysqlCluster`'s spec and persisted status that rebuilds depend on.
#[derive(Debug, Clone, Copy)]
pub struct Spec<'a> {
    /// `metadata.generation`.
    pub generation: Option<i64>,
    /// The configuration from the spec.
    pub policy: &'a Policy,
    /// Whether `failover.export` is set.
    pub exports: bool,
    /// `status.semiSync`.
    pub semi_sync: Option<&'a Membership>,
    /// Servers whose export has succeeded according to the status, with the name of the export Job.
    pub exported: &'a BTreeMap<ServerAddr, String>,
    /// `status.quarantined[].rebuild` for each server.
    pub rebuilds: &'a BTreeMap<ServerAddr, Rebuild>,
    /// `status.rebuilt`: the failover for whose old primary a rebuild has already been started.
    pub rebuilt: Option<&'a str>,
}

/// Values that the stored `MysqlCluster` must still have when a rebuild is persisted as running.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Preconditions {
    /// `metadata.generation`.
    pub generation: Option<i64>,
    /// `status.epoch`.
    pub epoch: Epoch,
    /// `status.primary`.
    pub primary: ServerAddr,
    /// Name of the MysqlFailover record of the failover that replaced the server.
    pub record: String,
    /// Name of the Job that exported exactly the transactions in `errant`.
    pub job: String,
    /// The server's errant transactions.
    pub errant: GtidSet,
}

/// Reason why a clone did not end with a restarted server.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CloneError {
    /// The server refused the clone. Its data and settings are unchanged.
    #[error("{0}")]
    Refused(String),
    /// The server refused the clone and its data is unchanged, but `super_read_only` may still be off.
    #[error("{0}")]
    NotRestored(String),
    /// The clone is complete, but `mysqld` has to be started again.
    #[error("{0}")]
    NotRestarted(String),
    /// Any other failure. The server's clone status shows how far the clone got.
    #[error("{0}")]
    Failed(String),
}

/// Operations that only rebuilds need. Every operation has a timeout. A `String` error describes the failure to users.
pub trait RebuildPort: Servers + Leadership + Clock {
    /// The adapter's representation of a `MysqlCluster`. Cloning it must be cheap.
    type Desired: Clone + Send + Sync;
    /// A dedicated connection to one server. It never reconnects, so all operations on it reach the same process.
    type Session: Send + 'static;

    /// Returns the parts of `desired` that rebuilds depend on.
    fn spec(desired: &Self::Desired) -> Spec<'_>;

    /// Checks whether a replication account is available for a server that has no channel.
    fn has_replication_account(&self) -> bool;

    /// Checks whether `spec.tls` requires verifying server certificates.
    fn verifies_certificates(&self) -> bool;

    /// Returns the name of the Job that exports exactly the current errant transactions of `entry` to the current
    /// destination. Returns `None` without a destination, or while the errant set can still grow.
    fn export_job(&self, desired: &Self::Desired, entry: &Quarantined) -> Option<String>;

    /// Checks that the export Job has succeeded. A deleted Job is recreated, and it then verifies the exported file.
    fn check_export(
        &self,
        desired: &Self::Desired,
        entry: &Quarantined,
    ) -> impl Future<Output = Result<(), String>> + Send;

    /// Opens a session on the server at `addr`.
    fn connect(&self, addr: &ServerAddr) -> impl Future<Output = Result<Self::Session, String>> + Send;

    /// Probes the server without cached values.
    fn probe(&self, session: &mut Self::Session) -> impl Future<Output = Result<Box<Observation>, String>> + Send;

    /// Reads the facts that decide whether the server can take part in a clone, and then probes it. Given its `errant`
    /// transactions, also checks how the process that wrote them ended.
    fn inspect(
        &self,
        session: &mut Self::Session,
        errant: Option<&GtidSet>,
    ) -> impl Future<Output = Result<CloneProbe, String>> + Send;

    /// Returns the status of the latest clone into the server, if there was one.
    fn clone_status(&self, session: &mut Self::Session)
    -> impl Future<Output = Result<Option<Copying>, String>> + Send;

    /// Returns the copied and the expected bytes of the running clone. With `None`, all of its time counts as a stall.
    fn cloned_bytes(&self, _: &mut Self::Session) -> impl Future<Output = Result<Option<(u64, u64)>, String>> + Send {
        async { Ok(None) }
    }

    /// Replaces the server's data with the donor's, and waits up to `budget_ms` for the result. The server refuses the clone
    /// if it no longer matches `plan`, or if the clone would start after `until`.
    fn clone_instance(
        &self,
        session: Self::Session,
        plan: &Plan,
        until: Mono,
        budget_ms: u64,
    ) -> impl Future<Output = Result<(), CloneError>> + Send;

    /// Aborts the clone that runs on the server's connection `id`.
    fn kill_clone(&self, session: &mut Self::Session, id: u64) -> impl Future<Output = Result<(), String>> + Send;

    /// Turns `super_read_only` back on, if the server has this UUID and has not been made writable in the meantime.
    fn restore_super_read_only(
        &self,
        session: &mut Self::Session,
        uuid: &str,
    ) -> impl Future<Output = Result<(), String>> + Send;

    /// Updates the server's rebuild entry from `from` to `to` by compare-and-swap, if the `preconditions` hold.
    /// Idempotent.
    fn persist(
        &self,
        addr: &ServerAddr,
        from: Option<&Rebuild>,
        to: Option<&Rebuild>,
        preconditions: Option<&Preconditions>,
    ) -> impl Future<Output = Result<(), JournalError>> + Send;

    /// Sets `status.rebuilt` to `record`. Fails if it already has that value, or if the server's rebuild entry is not
    /// `running`.
    fn persist_rebuilt(
        &self,
        addr: &ServerAddr,
        record: &str,
        running: &Rebuild,
    ) -> impl Future<Output = Result<(), JournalError>> + Send;

    /// Sets `acknowledged: Possible` for the server that the failover `record` replaced, meaning that its errant
    /// transactions may have been confirmed to clients.
    fn persist_possibly_confirmed(
        &self,
        addr: &ServerAddr,
        record: &str,
        reason: &str,
    ) -> impl Future<Output = Result<(), JournalError>> + Send;
}
