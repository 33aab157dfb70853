//! The journal of recoveries: `MysqlFailover` objects and `status.epoch` of their cluster.
//!
//! A record has the same name whoever creates it (`<cluster>-<epoch>`), so the API server admits it
//! once; it belongs to whoever wrote its `status.executor` by compare-and-swap; and its epoch counts
//! once the cluster's status says so, again by compare-and-swap. A call that was done but answered with
//! an error is found out by reading again. See docs/safety.md, "Failing over", 1.

mod create;
pub mod executor;
pub(super) mod finalizer;
pub mod history;
pub mod hooks;
pub mod membership;
pub mod rebuild;
mod requests;
pub(super) mod stored;
pub mod translate;

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, Time};
use kube::{Api, Client, ResourceExt, api::PostParams, core::DeserializeGuard};
use tokio::sync::Mutex;

use super::{
    cache,
    conditions::{self, Wanted},
    deadline::{CallError, within},
};
use crate::{
    api::{FIELD_MANAGER, MysqlClusterStatus, MysqlFailover, MysqlFailoverStatus, mysql_cluster::FailoverSummary},
    core::{
        id::ClusterKey,
        recovery::{Part, Phase, Recovery},
    },
    engine::{ports::JournalError, turns::Turns},
};
use stored::StoredCluster;
use translate::{read_phase, status_of};

/// Compare-and-swap attempts before giving up; every failed one means that somebody else wrote.
const SWAPS_MAX: u32 = 5;
/// Longest wait for one call of the journal: it is on the path of a failover.
pub(super) const BUDGET: Duration = Duration::from_secs(2);

/// The journal of one cluster.
#[derive(Debug)]
pub struct Records {
    clusters: Api<StoredCluster>,
    records: Api<MysqlFailover>,
    key: ClusterKey,
    budget: Duration,
    /// How long others wait for a renewal of what this process claims, in seconds; `None`: it claims by its Lease.
    claim_s: Option<u32>,
    /// The newest version of the record under way that this process wrote or read.
    newest: Mutex<Option<MysqlFailover>>,
    /// The recoveries of this process, if this journal patches finalizers. A Job has no permission to patch.
    turns: Option<Turns>,
}

/// What a compare-and-swap on an object's status comes to.
enum Swap<S> {
    /// Write this.
    Write(S),
    /// It is as wanted already.
    Done,
}

fn unavailable(error: &CallError) -> JournalError {
    JournalError::Unavailable(error.to_string())
}

/// Why the record `name`, which was there, could not be read or written. One that somebody removed is nobody's.
fn unwritten(name: &str, error: &CallError) -> JournalError {
    if error.is_not_found() { JournalError::Lost(format!("{name} is gone")) } else { unavailable(error) }
}

fn params() -> PostParams {
    PostParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PostParams::default() }
}

impl Records {
    /// The journal of the cluster `key`.
    #[must_use]
    pub fn new(client: &Client, key: ClusterKey) -> Self {
        let clusters = stored::clusters(client, &key.namespace);
        let records = Api::namespaced(client.clone(), &key.namespace);
        Self { clusters, records, key, budget: BUDGET, claim_s: None, newest: Mutex::new(None), turns: None }
    }

    /// With another wait for each call.
    #[must_use]
    pub fn with_budget(mut self, budget: Duration) -> Self {
        self.budget = budget;
        self
    }

    /// Creates the record and wins its epoch; doing it twice is doing it once.
    ///
    /// # Errors
    /// [`JournalError::Lost`] when the epoch or the record is somebody else's, [`JournalError::Forbidden`] when there may
    /// be no record, [`JournalError::Unavailable`] when that is unknown.
    pub async fn begin(&self, recovery: &Recovery) -> Result<(), JournalError> {
        // Before any call: the record's timings are counted from its start, which is to be when the failure was certain.
        let recovery = &Recovery { began_ms: Timestamp::now().as_millisecond().try_into().ok(), ..recovery.clone() };
        if recovery.cause.is_forced() {
            return Box::pin(self.begin_request(recovery)).await;
        }
        let cluster = self.cluster().await?;
        let name = recovery.record.clone();
        epoch_swap(&cluster, &name, recovery)?;
        // A Job has only records that are there, and no right to make any.
        let (protected, record) = match self.claim_s {
            Some(_) => (None, self.record(&name).await),
            None => Box::pin(self.protect_during(&cluster, self.create(&cluster, &name, recovery))).await,
        };
        let (cluster, record) = (protected.unwrap_or(cluster), record?);
        // The record's name admits one; the two swaps do not depend on each other.
        let written = Box::pin(self.write(record, recovery, Claim::Begin));
        let epoch = Box::pin(self.win_epoch(cluster, &name, recovery));
        let (written, epoch) = tokio::join!(written, epoch);
        written.and(epoch)
    }

    /// Writes the record's status, and removes the finalizers if the recovery has finished.
    ///
    /// # Errors
    /// As [`Self::begin`].
    pub async fn save(&self, recovery: &Recovery) -> Result<(), JournalError> {
        let name = recovery.record.clone();
        let newest = self.newest.lock().await.take().filter(|record| record.name_any() == name);
        let record = match newest {
            Some(record) => record,
            None => self.record(&name).await?,
        };
        Box::pin(self.write(record, recovery, Claim::Own)).await?;
        if recovery.phase.finished() {
            Box::pin(self.release()).await;
        }
        Ok(())
    }

    async fn cluster(&self) -> Result<StoredCluster, JournalError> {
        let get = self.clusters.get(&self.key.name);
        within(self.budget, "read the MysqlCluster", get).await.map_err(|error| unavailable(&error))
    }

    /// The cluster.
    #[must_use]
    pub fn key(&self) -> &ClusterKey {
        &self.key
    }

    /// Lists the records of the namespace. As in the watch, their metadata is trimmed and unreadable ones are left out.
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
        within(self.budget, "read the MysqlFailover", get).await.map_err(|error| unwritten(name, &error))
    }

    /// Compare-and-swap of the record's status.
    async fn write(
        &self,
        mut record: MysqlFailover,
        recovery: &Recovery,
        claim: Claim<'_>,
    ) -> Result<(), JournalError> {
        let name = record.name_any();
        for _ in 0..SWAPS_MAX {
            match record_swap(&record, recovery, claim, self.claim_s)? {
                Swap::Done => break,
                Swap::Write(status) => record.status = Some(status),
            }
            let params = params();
            let put = self.records.replace_status(&name, &params, &record);
            match within(self.budget, "write the MysqlFailover", put).await {
                Ok(written) => {
                    *self.newest.lock().await = Some(written);
                    return Ok(());
                }
                Err(error) if error.is_refusal() && !error.is_conflict() => return Err(unwritten(&name, &error)),
                Err(error) => {
                    record = self.record(&name).await.map_err(|read| match read {
                        JournalError::Unavailable(_) => unavailable(&error),
                        read => read,
                    })?;
                    if matches!(record_swap(&record, recovery, claim, self.claim_s)?, Swap::Done) {
                        break;
                    }
                    if !error.is_conflict() || matches!(claim, Claim::Taken(_)) {
                        return Err(unavailable(&error));
                    }
                }
            }
        }
        let done = matches!(record_swap(&record, recovery, claim, self.claim_s)?, Swap::Done);
        *self.newest.lock().await = Some(record);
        if done { Ok(()) } else { Err(JournalError::Unavailable(format!("{name} changes all the time"))) }
    }

    /// Compare-and-swap of the cluster's epoch; for an intermediate primary it only has to be the one known.
    async fn win_epoch(&self, mut cluster: StoredCluster, name: &str, recovery: &Recovery) -> Result<(), JournalError> {
        for _ in 0..SWAPS_MAX {
            match epoch_swap(&cluster, name, recovery)? {
                Swap::Done => return Ok(()),
                Swap::Write(status) => cluster.status = Some(status),
            }
            let params = params();
            let put = self.clusters.replace_status(&self.key.name, &params, &cluster);
            match within(self.budget, "raise the epoch", put).await {
                Ok(_) => return Ok(()),
                Err(error) if error.is_refusal() && !error.is_conflict() => return Err(unavailable(&error)),
                Err(error) => {
                    cluster = self.cluster().await.map_err(|_| unavailable(&error))?;
                    let done = matches!(epoch_swap(&cluster, name, recovery)?, Swap::Done);
                    match (done, error.is_conflict()) {
                        (true, _) => return Ok(()),
                        (false, true) => {}
                        (false, false) => return Err(unavailable(&error)),
                    }
                }
            }
        }
        Err(JournalError::Unavailable(format!("the status of {} changes all the time", self.key)))
    }
}

/// A recovery that cannot go on, because its epoch is another's.
fn left(mut recovery: Recovery, reason: &str) -> Recovery {
    recovery.phase = if recovery.phase == Phase::Pending { Phase::Refused } else { Phase::Failed };
    recovery.message = format!("another recovery went ahead: {reason}");
    recovery
}

/// On what grounds a record is written.
#[derive(Debug, Clone, Copy)]
enum Claim<'a> {
    /// It is new, or was left before anything was done.
    Begin,
    /// It is ours.
    Own,
    /// It was this executor's, which leads no more, or nobody's.
    Over(Option<&'a str>),
    /// The same, in the very version that was read: a Job that renews its claim meanwhile keeps it.
    Taken(Option<&'a str>),
    /// It is ours and is left to its Job.
    Leave,
}

/// What to write into a record whose present version is `found`.
fn record_swap(
    found: &MysqlFailover,
    recovery: &Recovery,
    claim: Claim<'_>,
    claim_s: Option<u32>,
) -> Result<Swap<MysqlFailoverStatus>, JournalError> {
    let name = found.name_any();
    let before = found.status.clone().unwrap_or_default();
    let executor = before.executor.as_deref();
    let begun = before.phase.is_some_and(|phase| read_phase(phase) != Phase::Pending);
    if matches!(claim, Claim::Begin) && begun {
        return Err(JournalError::Lost(format!("{name} was carried out before")));
    }
    if matches!(claim, Claim::Leave) && executor::is_left(&before, recovery) {
        return Ok(Swap::Done);
    }
    let ours = match (claim, executor) {
        (_, Some(executor)) if executor == recovery.executor => true,
        (Claim::Begin, None) => true,
        (Claim::Over(from) | Claim::Taken(from), executor) => executor == from,
        _ => false,
    };
    if !ours {
        let executor = executor.unwrap_or("nobody");
        return Err(JournalError::Lost(format!("{name} is carried out by {executor}")));
    }
    let now = Timestamp::now();
    let mut status = status_of(recovery);
    status.claim = executor::claim(&before, claim_s, now);
    status.executor = status.executor.filter(|_| !matches!(claim, Claim::Leave));
    status.acknowledged |= before.acknowledged;
    if !before.hooks.is_empty() {
        // How they ended is not the executor's to say.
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

/// The record's conditions.
fn phase_conditions(phase: Phase, message: &str) -> [Wanted; 3] {
    conditions::once(&phase, phase.finished().then_some(phase == Phase::Succeeded), message)
}

/// What to write into the cluster so that `name` begins the epoch.
fn epoch_swap(
    cluster: &StoredCluster,
    name: &str,
    recovery: &Recovery,
) -> Result<Swap<MysqlClusterStatus>, JournalError> {
    let mut status = cluster.status.clone().unwrap_or_default();
    let current = status.epoch.unwrap_or_default();
    let wanted = i64::try_from(recovery.epoch.0).unwrap_or(i64::MAX);
    let holder = status.last_failover.as_ref().map(|last| last.record.as_str());
    match current.cmp(&wanted) {
        std::cmp::Ordering::Equal if recovery.part == Part::IntermediatePrimary => Ok(Swap::Done),
        _ if recovery.part == Part::IntermediatePrimary => {
            Err(JournalError::Lost(format!("epoch {current} has begun")))
        }
        std::cmp::Ordering::Greater => Err(JournalError::Lost(format!("epoch {current} has begun"))),
        std::cmp::Ordering::Equal if holder == Some(name) => Ok(Swap::Done),
        std::cmp::Ordering::Equal => {
            let holder = holder.unwrap_or("somebody else");
            Err(JournalError::Lost(format!("epoch {current} is begun by {holder}")))
        }
        std::cmp::Ordering::Less => {
            status.epoch = Some(wanted);
            status.last_failover = Some(FailoverSummary {
                record: name.to_owned(),
                time: Time(Timestamp::now()),
                phase: "Pending".to_owned(),
                from: Some(recovery.old_primary.to_string()),
                to: None,
            });
            Ok(Swap::Write(status))
        }
    }
}

#[cfg(test)]
mod tests;
