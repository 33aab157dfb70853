//! Persists recoveries in `MysqlFailover` objects (records) and in `status.epoch` of their cluster.
//!
//! The record of an automatic failover has a deterministic name (`<cluster>-epoch-<epoch>`), so the API server
//! creates it only once. The process that writes itself into `status.executor` by compare-and-swap executes the
//! recovery. The new epoch takes effect when a second compare-and-swap writes it to the cluster's status, together with
//! the record's name. That write decides between two records for one epoch, such as a user's and Baton's, or those of
//! two releases during an upgrade.
//!
//! A call can take effect and still return an error, so the object is read again after an ambiguous failure. See
//! docs/design.md, "Failing over", rule 1.

mod create;
pub(crate) mod executor;
pub(crate) mod finalizer;
mod first_start;
pub(crate) mod hooks;
pub(crate) mod membership;
pub(crate) mod pods;
pub(crate) mod rebuild;
mod requests;

pub use baton_client::records::history;

use std::{sync::Arc, time::Duration};

use baton_client::records::translate::{read_phase, status_of};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, Time};
use kube::{Api, Client, ResourceExt, core::DeserializeGuard};
use tokio::sync::{Mutex, watch};

use crate::{
    controllers::model::{self, Known},
    core::{
        failover::recovery::{FailedRole, Phase, Recovery},
        model::id::ClusterKey,
    },
    engine::{clock::SystemClock, ports::JournalError},
    k8s::{
        cache,
        conditions::{self, DesiredCondition},
        deadline::{Attempt, CAS_ATTEMPTS_MAX, CallError, retry_on_conflict, within},
        status::{UpdateError, replace},
        stored_cluster::{self, StoredCluster},
    },
    telemetry::metrics::phase_name,
    v1alpha1::{MysqlCluster, MysqlClusterStatus, MysqlFailover, MysqlFailoverStatus, mysql_cluster::FailoverSummary},
};

/// Deadline for each API call about a `MysqlFailover` record. It is short, because these calls are on the failover
/// path.
pub(crate) const BUDGET: Duration = Duration::from_secs(2);

/// Store for the recovery records and the failover state of one cluster.
#[derive(Debug)]
pub struct Records {
    clusters: Api<StoredCluster>,
    records: Api<MysqlFailover>,
    key: ClusterKey,
    budget: Duration,
    /// Duration of this Job's executor lease, in seconds: how long the leader waits for a renewal. `None` in the
    /// operator, whose authority is the leader election Lease.
    lease_s: Option<u32>,
    /// The latest version of the running recovery's `MysqlFailover` that this process has written or read.
    newest: Arc<Mutex<Option<MysqlFailover>>>,
    /// A clock that started with a Job's last [`Self::save`] that has changed the record. It is locked during each.
    saved_at: Arc<Mutex<Option<SystemClock>>>,
    /// The watched clusters. Set only in the operator, which also gives its records a finalizer.
    watched: Option<watch::Receiver<Known>>,
    /// Names of the cluster's pods, for `status.pods` of its records.
    pods: pods::KnownPods,
}

/// Decision of one compare-and-swap attempt on an object's status.
enum Swap<S> {
    /// Write this status.
    Write(S),
    /// The stored status is already as desired.
    Done,
}

fn unavailable(error: &CallError) -> JournalError {
    JournalError::Unavailable(error.to_string())
}

/// Converts an error from reading or writing the existing `MysqlFailover` `name`. If that record was deleted, its
/// executor has lost it and must stop.
fn record_error(name: &str, error: &CallError) -> JournalError {
    if error.is_not_found() {
        JournalError::Lost(format!("MysqlFailover {name} was deleted"))
    } else {
        unavailable(error)
    }
}

/// Returns the error for a compare-and-swap that has used up its attempts.
fn contended(kind: &str, name: &str) -> JournalError {
    JournalError::Unavailable(format!("repeated write conflicts on {kind} {name}"))
}

/// Converts a failed status update of the object `name`, which has the kind `kind`. An object that was deleted is lost.
pub(super) fn update_error(kind: &str, name: &str, error: UpdateError<JournalError>) -> JournalError {
    match error {
        UpdateError::Declined(error) => error,
        UpdateError::Write(error) if error.is_conflict() => contended(kind, name),
        UpdateError::Read(error) | UpdateError::Write(error) if error.is_not_found() => {
            JournalError::Lost(format!("{kind} {name} was deleted"))
        }
        UpdateError::Read(error) | UpdateError::Write(error) => unavailable(&error),
    }
}

/// Returns a message that names the process that executes the `MysqlFailover` `name`.
fn executed_by(name: &str, executor: Option<&str>) -> String {
    match executor {
        Some(executor) => format!("MysqlFailover {name} is being executed by {executor}"),
        None => format!("MysqlFailover {name} has no executor"),
    }
}

impl Records {
    /// Creates the store for the cluster `key`.
    pub fn new(client: &Client, key: ClusterKey) -> Self {
        let clusters = stored_cluster::clusters(client, &key.namespace);
        let records = Api::namespaced(client.clone(), &key.namespace);
        let (newest, saved_at, pods) = Default::default();
        Self { clusters, records, key, budget: BUDGET, lease_s: None, newest, saved_at, watched: None, pods }
    }

    /// Configures the store for the operator.
    pub(crate) fn of_operator(self, watched: watch::Receiver<Known>) -> Self {
        Self { watched: Some(watched), ..self }
    }

    /// Overrides the deadline for each API call.
    #[cfg(test)]
    fn with_budget(mut self, budget: Duration) -> Self {
        self.budget = budget;
        self
    }

    /// Creates the record of a recovery and raises the cluster's epoch by compare-and-swap. Idempotent.
    ///
    /// # Errors
    ///
    /// - [`JournalError::Lost`] if another recovery has the epoch or another executor has the record.
    /// - [`JournalError::Forbidden`] if permission to create the record is denied.
    /// - [`JournalError::Unavailable`] if it is unknown whether the writes took effect.
    pub async fn begin(&self, recovery: &Recovery) -> Result<(), JournalError> {
        // Take the start time before any API call. The record's timings count from it, and it should be the moment at
        // which the failure was confirmed.
        let recovery = &Recovery { began_ms: Timestamp::now().as_millisecond().try_into().ok(), ..recovery.clone() };
        if recovery.cause.is_forced() {
            return Box::pin(self.begin_request(recovery)).await;
        }
        let name = recovery.record.clone();
        // A first start is recognized by the spec.
        let is_due = |it: &StoredCluster| {
            !recovery.cause.reopens() && matches!(epoch_swap(it, &name, recovery), Ok(Swap::Write(_)))
        };
        let cluster = self.watched_or_read(is_due).await?;
        epoch_swap(&cluster, &name, recovery)?;
        // A failover Job works only on an existing `MysqlFailover`, and has no permission to create one.
        let record = match self.lease_s {
            Some(_) => self.record(&name).await?,
            None => Box::pin(self.create(&cluster, &name, recovery)).await?,
        };
        // No server is changed until both writes have succeeded, so they can be concurrent.
        let written = Box::pin(self.write(record, recovery, WriteAccess::Begin));
        let epoch = Box::pin(self.raise_epoch(cluster, &name, recovery));
        let (written, epoch) = tokio::join!(written, epoch);
        written.and(epoch)
    }

    /// Writes the status of the recovery's `MysqlFailover`.
    ///
    /// # Errors
    /// As [`Self::begin`].
    pub async fn save(&self, recovery: &Recovery) -> Result<(), JournalError> {
        // Only a Job renews a lease. In the operator, a failover must not wait for the write of a relocation.
        let saved_at = if self.lease_s.is_some() { Some(self.saved_at.lock().await) } else { None };
        let (started, record) = (SystemClock::start(), self.cached_or_read(&recovery.record).await?);
        let has_changed = Box::pin(self.write(record, recovery, WriteAccess::Own)).await?;
        if let Some(mut saved_at) = saved_at.filter(|_| has_changed) {
            *saved_at = Some(started);
        }
        Ok(())
    }

    /// Returns the watched cluster, without its spec, if `is_due` finds that it must be written. The compare-and-swap
    /// then shows whether it was current. Any other conclusion needs a read.
    async fn watched_or_read(&self, is_due: impl Fn(&StoredCluster) -> bool) -> Result<StoredCluster, JournalError> {
        let without_spec = |it: &Arc<MysqlCluster>| StoredCluster::without_spec(&it.metadata, it.status.clone());
        let watched = self.watched.as_ref().and_then(|all| all.borrow().get(&self.key).map(without_spec));
        match watched.filter(is_due) {
            Some(cluster) => Ok(cluster),
            None => self.cluster().await,
        }
    }

    async fn cluster(&self) -> Result<StoredCluster, JournalError> {
        let get = self.clusters.get(&self.key.name);
        within(self.budget, "read the MysqlCluster", get).await.map_err(|error| unavailable(&error))
    }

    /// Returns the namespace and name of the cluster.
    pub fn key(&self) -> &ClusterKey {
        &self.key
    }

    /// Lists the `MysqlFailover` records of the namespace. As in the watch, their metadata is trimmed and unreadable
    /// ones are left out.
    ///
    /// # Errors
    /// [`JournalError::Unavailable`].
    pub async fn all(&self) -> Result<Vec<MysqlFailover>, JournalError> {
        let api =
            Api::<DeserializeGuard<MysqlFailover>>::namespaced(self.records.clone().into_client(), &self.key.namespace);
        let found = within(self.budget, "list the MysqlFailovers", Box::pin(cache::list(&api))).await;
        Ok(found.map_err(|error| unavailable(&error))?.into_iter().filter_map(|guard| guard.0.ok()).collect())
    }

    async fn record(&self, name: &str) -> Result<MysqlFailover, JournalError> {
        let get = self.records.get(name);
        within(self.budget, "read the MysqlFailover", get).await.map_err(|error| record_error(name, &error))
    }

    /// Takes the `MysqlFailover` `name` from the cache, or reads it from the API server if it is not the cached one.
    async fn cached_or_read(&self, name: &str) -> Result<MysqlFailover, JournalError> {
        let newest = self.newest.lock().await.take().filter(|record| record.name_any() == name);
        match newest {
            Some(record) => Ok(record),
            None => self.record(name).await,
        }
    }

    /// Writes a `MysqlFailover`'s status by compare-and-swap, if `access` entitles this process to do so. Returns whether
    /// this call is known to have changed the record.
    async fn write(
        &self,
        record: MysqlFailover,
        recovery: &Recovery,
        access: WriteAccess<'_>,
    ) -> Result<bool, JournalError> {
        let attempt =
            |newer: Option<MysqlFailover>| self.try_write(newer.unwrap_or_else(|| record.clone()), recovery, access);
        let (newest, result) = match retry_on_conflict(CAS_ATTEMPTS_MAX, attempt).await? {
            Ok((newest, has_changed)) => (newest, Ok(has_changed)),
            Err(newest) => (newest, Err(contended("MysqlFailover", &record.name_any()))),
        };
        *self.newest.lock().await = Some(newest);
        result
    }

    /// Makes one attempt of [`Self::write`]. Both outcomes hold the newest version of the record.
    async fn try_write(
        &self,
        mut record: MysqlFailover,
        recovery: &Recovery,
        access: WriteAccess<'_>,
    ) -> Result<Attempt<(MysqlFailover, bool), MysqlFailover>, JournalError> {
        let name = record.name_any();
        match record_swap(&record, recovery, access, self.lease_s)? {
            Swap::Done => return Ok(Attempt::Done((record, false))),
            Swap::Write(status) => record.status = Some(self.pods.added_to(status)),
        }
        let error = match replace(&self.records, &record, self.budget, "write the MysqlFailover status").await {
            Ok(written) => {
                let has_changed = written.metadata.resource_version != record.metadata.resource_version;
                return Ok(Attempt::Done((written, has_changed)));
            }
            Err(error) if error.is_refusal() && !error.is_conflict() => return Err(record_error(&name, &error)),
            Err(error) => error,
        };
        let record = self.record(&name).await.map_err(|read| match read {
            JournalError::Unavailable(_) => unavailable(&error),
            read => read,
        })?;
        let may_retry = error.is_conflict() && !matches!(access, WriteAccess::TakeOverVersion(_));
        match record_swap(&record, recovery, access, self.lease_s)? {
            Swap::Done => Ok(Attempt::Done((record, false))),
            Swap::Write(_) if may_retry => Ok(Attempt::Conflict(record)),
            Swap::Write(_) => Err(unavailable(&error)),
        }
    }

    /// Applies `change` to the latest cluster status and writes it by compare-and-swap. `change` returns `false` if no
    /// write is needed. `what` describes the write in error messages.
    async fn update_status(
        &self,
        what: &'static str,
        change: impl Fn(&StoredCluster, &mut MysqlClusterStatus) -> Result<bool, JournalError>,
    ) -> Result<(), JournalError> {
        self.update_status_of(&self.cluster().await?, what, change).await
    }

    /// Like [`Self::update_status`], starting from the version `cluster`.
    async fn update_status_of(
        &self,
        cluster: &StoredCluster,
        what: &'static str,
        change: impl Fn(&StoredCluster, &mut MysqlClusterStatus) -> Result<bool, JournalError>,
    ) -> Result<(), JournalError> {
        let change = &change;
        let attempt = |newer: Option<StoredCluster>| async move {
            let mut cluster = newer.unwrap_or_else(|| cluster.clone());
            let mut status = cluster.status.clone().unwrap_or_default();
            if !change(&cluster, &mut status)? {
                return Ok(Attempt::Done(()));
            }
            let semi_sync = status.semi_sync.clone();
            cluster.status = Some(status);
            match replace(&self.clusters, &cluster, self.budget, what).await {
                Ok(stored) if stored.status.as_ref().is_some_and(|stored| stored.semi_sync != semi_sync) => {
                    let cause = "the API server dropped fields of status.semiSync; upgrade Baton's CRDs";
                    Err(JournalError::Unavailable(cause.to_owned()))
                }
                Ok(_) => Ok(Attempt::Done(())),
                Err(error) if error.is_refusal() && !error.is_conflict() => Err(unavailable(&error)),
                // The write may have taken effect despite the error, so read the status again.
                Err(error) => self.cluster().await.map(Attempt::Conflict).map_err(|_| unavailable(&error)),
            }
        };
        retry_on_conflict(CAS_ATTEMPTS_MAX, attempt).await?.map_err(|_| contended("MysqlCluster", &self.key.name))
    }

    /// Raises the cluster's epoch by compare-and-swap. The recovery of an intermediate primary does not raise it, and
    /// only checks that it is unchanged.
    async fn raise_epoch(&self, cluster: StoredCluster, name: &str, recovery: &Recovery) -> Result<(), JournalError> {
        let cluster = &cluster;
        let attempt = |newer: Option<StoredCluster>| async move {
            let mut cluster = newer.unwrap_or_else(|| cluster.clone());
            match epoch_swap(&cluster, name, recovery)? {
                Swap::Done => return Ok(Attempt::Done(())),
                Swap::Write(status) => cluster.status = Some(status),
            }
            let what = "raise status.epoch of the MysqlCluster";
            let error = match replace(&self.clusters, &cluster, self.budget, what).await {
                Ok(_) => return Ok(Attempt::Done(())),
                Err(error) if error.is_refusal() && !error.is_conflict() => return Err(unavailable(&error)),
                Err(error) => error,
            };
            let cluster = self.cluster().await.map_err(|_| unavailable(&error))?;
            match epoch_swap(&cluster, name, recovery)? {
                Swap::Done => Ok(Attempt::Done(())),
                Swap::Write(_) if error.is_conflict() => Ok(Attempt::Conflict(cluster)),
                Swap::Write(_) => Err(unavailable(&error)),
            }
        };
        retry_on_conflict(CAS_ATTEMPTS_MAX, attempt).await?.map_err(|_| contended("MysqlCluster", &self.key.name))
    }
}

/// Ends a recovery that has lost its epoch to another one. It becomes `Refused` if it was still pending, and `Failed`
/// otherwise.
fn superseded(mut recovery: Recovery, reason: &str) -> Recovery {
    recovery.phase = if recovery.phase == Phase::Pending { Phase::Refused } else { Phase::Failed };
    recovery.message = format!("superseded by another recovery: {reason}");
    recovery
}

/// The grounds on which this process may write a `MysqlFailover` record.
#[derive(Debug, Clone, Copy)]
enum WriteAccess<'a> {
    /// Begin the recovery. The record must not be past `Pending`, and must have no other executor.
    Begin,
    /// This process already executes the recovery.
    Own,
    /// Take over from the given executor, which is no longer the leader, or from no executor.
    TakeOver(Option<&'a str>),
    /// Take over like `TakeOver`, but only the exact version that was read. A Job that renews its executor lease in the
    /// meantime keeps the record.
    TakeOverVersion(Option<&'a str>),
    /// This process executes the recovery, and hands it to the failover Job.
    Delegate,
}

/// Computes the status to write to the `MysqlFailover` whose current version is `found`. Fails with `Lost` if `access`
/// does not entitle this process to write it.
fn record_swap(
    found: &MysqlFailover,
    recovery: &Recovery,
    access: WriteAccess<'_>,
    lease_s: Option<u32>,
) -> Result<Swap<MysqlFailoverStatus>, JournalError> {
    let name = found.name_any();
    let before = found.status.clone().unwrap_or_default();
    let executor = before.executor.as_deref();
    let begun = before.phase.is_some_and(|phase| read_phase(phase) != Phase::Pending);
    if matches!(access, WriteAccess::Begin) && begun {
        return Err(JournalError::Lost(format!("MysqlFailover {name} has already started or finished")));
    }
    if matches!(access, WriteAccess::Delegate) && executor::is_delegated(&before, recovery) {
        return Ok(Swap::Done);
    }
    let ours = match (access, executor) {
        (_, Some(executor)) if executor == recovery.executor => true,
        (WriteAccess::Begin, None) => true,
        (WriteAccess::TakeOver(from) | WriteAccess::TakeOverVersion(from), executor) => executor == from,
        _ => false,
    };
    if !ours {
        return Err(JournalError::Lost(executed_by(&name, executor)));
    }
    let now = Timestamp::now();
    let mut status = status_of(recovery);
    status.claim = executor::claim(&before, lease_s, now);
    status.executor = status.executor.filter(|_| !matches!(access, WriteAccess::Delegate));
    status.acknowledged |= before.acknowledged;
    status.pods.clone_from(&before.pods);
    status.connections.clone_from(&before.connections);
    if found.is_first_start() {
        first_start::clear_outage(&mut status);
    }
    if !before.hooks.is_empty() {
        // Keep the stored hook results. They are written separately, and the executor's copy lacks them.
        status.hooks.clone_from(&before.hooks);
    }
    status.started_at = before.started_at.clone().or(status.started_at).or(Some(MicroTime(now)));
    status.observed_generation = found.metadata.generation;
    status.conditions = conditions::render(
        &before.conditions,
        &phase_conditions(recovery.phase, &recovery.message),
        found.metadata.generation,
        now,
    );
    Ok(if found.status.as_ref() == Some(&status) { Swap::Done } else { Swap::Write(status) })
}

/// Returns the conditions of a `MysqlFailover` in `phase`.
fn phase_conditions(phase: Phase, message: &str) -> [DesiredCondition; 3] {
    conditions::once(&phase, phase.finished().then_some(phase == Phase::Succeeded), message)
}

/// Computes the cluster status that assigns the recovery's epoch to the record `name`. Fails with `Lost` if another
/// record has that epoch or a later one.
fn epoch_swap(
    cluster: &StoredCluster,
    name: &str,
    recovery: &Recovery,
) -> Result<Swap<MysqlClusterStatus>, JournalError> {
    let mut status = cluster.status.clone().unwrap_or_default();
    let current = status.epoch.unwrap_or_default();
    let wanted = i64::try_from(recovery.epoch.0).unwrap_or(i64::MAX);
    let holder = status.last_failover.as_ref().map(|last| last.record.as_str()).or(status.first_start.as_deref());
    match current.cmp(&wanted) {
        std::cmp::Ordering::Equal if recovery.part == FailedRole::IntermediatePrimary => Ok(Swap::Done),
        _ if recovery.part == FailedRole::IntermediatePrimary => {
            Err(JournalError::Lost(format!("the cluster is already at epoch {current}")))
        }
        std::cmp::Ordering::Greater => Err(JournalError::Lost(format!("the cluster is already at epoch {current}"))),
        std::cmp::Ordering::Equal if holder == Some(name) => Ok(Swap::Done),
        std::cmp::Ordering::Equal => {
            let holder = holder.map_or_else(|| "another recovery".to_owned(), |name| format!("MysqlFailover {name}"));
            Err(JournalError::Lost(format!("epoch {current} was already started by {holder}")))
        }
        // The engine may not have seen the demotion yet. Both are written by compare-and-swap, so one of them is first.
        std::cmp::Ordering::Less if status.standby.as_ref().is_some_and(model::is_read_only) => {
            Err(JournalError::Lost("the cluster is a standby".to_owned()))
        }
        std::cmp::Ordering::Less if first_start::applies(cluster, recovery) => {
            (status.epoch, status.first_start) = (Some(wanted), Some(name.to_owned()));
            Ok(Swap::Write(status))
        }
        std::cmp::Ordering::Less => {
            membership::carry_protection(&mut status, recovery)?;
            status.epoch = Some(wanted);
            status.last_failover = Some(FailoverSummary {
                record: name.to_owned(),
                time: Time(Timestamp::now()),
                phase: phase_name(Phase::Pending).to_owned(),
                from: Some(recovery.old_primary.to_string()),
                to: None,
            });
            Ok(Swap::Write(status))
        }
    }
}

#[cfg(test)]
mod tests;
