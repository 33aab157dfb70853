//! The simulated API server. It holds one cluster's records, its status with the epoch, its client routing, and the
//! Lease.
//!
//! A loop of reads and conditional writes in `src/controllers/failover/records` is a single step here, because only its last write
//! determines the outcome.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
};

use baton_core::{
    election::{Claim, Input, Record as Lease, Timing, Version},
    failover::{
        cooldown::Past,
        recovery::{FailedRole, JobReservation, Phase, Recovery},
        request::Request,
        switchover::{Checked, SwitchoverOptions},
    },
    maintain::relocation::cooldown::Earlier,
    model::{
        id::{Epoch, ServerAddr},
        membership::Membership,
        snapshot::workload::Recorded,
    },
    rules::{Rule, holds},
};
use baton_engine::{facts::History, ports::JournalError};

use super::quarantine::Quarantine;

/// Precondition under which a record is written.
#[derive(Debug, Clone)]
pub enum WriteMode {
    /// The record is new, or was abandoned before any server was changed.
    Begin,
    /// The writer is already the record's executor.
    Own,
    /// The writer takes the record over from this executor, a former leader.
    Over(String),
    /// The writer takes over this exact version of a record that has no executor, or whose Job is dead.
    Taken(String),
    /// The writer is the executor, and hands the record to its Job.
    Leave,
    /// The writer is a Job, and accepts the leader's offer of this exact version.
    Offered(u64),
}

/// A stored record. It is created first and gets its status in a separate write.
#[derive(Debug, Clone)]
pub struct Stored {
    pub created: u64,
    pub status: Option<Recovery>,
    /// Version of the status, increased by every write.
    pub version: u64,
}

#[derive(Debug)]
pub struct Api {
    pub records: BTreeMap<String, Stored>,
    pub epoch: Epoch,
    holder: Option<String>,
    /// `status.primary`.
    pub primary: Option<ServerAddr>,
    pub route: Option<ServerAddr>,
    /// Entries of `status.servers` that have a role in the cluster.
    pub known: BTreeSet<ServerAddr>,
    /// `status.semiSync`.
    pub members: Option<Membership>,
    /// `status.primaryWorkload`.
    pub workload: Option<Recorded>,
    pub quarantine: Quarantine,
    /// The export Jobs by name, and whether each has succeeded.
    pub exports: BTreeMap<String, bool>,
    /// `spec.paused`.
    pub paused: bool,
    lease: Option<Lease>,
    version: u64,
    /// Number of writes, not counting those of the Lease.
    pub writes: u64,
    /// All epochs that were won, in order.
    pub won: Vec<Epoch>,
    /// Failovers and switchovers that users requested, oldest first.
    requests: Vec<Request>,
    /// Record names for which a Job was created.
    pub jobs: BTreeSet<String>,
    /// Time at which a user deleted the record of a running recovery, and its last state.
    pub deleted: Option<(u64, Recovery)>,
}

/// Checks whether an executor identity belongs to a Job.
pub fn is_job(executor: &str) -> bool {
    executor.starts_with("job-")
}

impl Stored {
    /// Returns the record's reservation for a Job, which keeps the leader from resuming it.
    pub fn hold(&self) -> Option<JobReservation> {
        let status = self.status.as_ref()?;
        status.job.as_ref().filter(|job| job.problem.is_empty())?;
        let patience_ms = match status.executor.as_str() {
            "" if status.phase.promoted() => 5000,
            "" => 10_000,
            executor if is_job(executor) => Timing::FAST.lease_ms(),
            _ => return None,
        };
        let version = self.version.to_string();
        Some(JobReservation { version, patience_ms, reason: format!("the Job of {} is not there", status.record) })
    }
}

impl Api {
    pub fn new(primary: ServerAddr) -> Self {
        Self {
            records: BTreeMap::new(),
            epoch: Epoch(0),
            holder: None,
            primary: Some(primary.clone()),
            route: Some(primary),
            known: BTreeSet::new(),
            members: None,
            workload: None,
            quarantine: Quarantine::default(),
            exports: BTreeMap::new(),
            paused: false,
            lease: Some(released()),
            version: 0,
            writes: 0,
            won: Vec::new(),
            requests: Vec::new(),
            jobs: BTreeSet::new(),
            deleted: None,
        }
    }

    /// Updates the persisted set of semi-sync replicas from `from` to `to` by compare-and-swap. Idempotent.
    pub fn write_members(&mut self, from: Option<&Membership>, to: Option<Membership>) -> Result<(), JournalError> {
        if self.members != to {
            if self.members.as_ref() != from {
                return Err(JournalError::Lost("status.semiSync has changed".to_owned()));
            }
            if to.as_ref().is_some_and(|to| !to.may_be_stored_in(self.epoch)) {
                return Err(JournalError::Lost(format!("epoch {} has begun", self.epoch)));
            }
            self.writes += 1;
            self.members = to;
        }
        Ok(())
    }

    /// Creates a user's request for a failover or a switchover.
    pub fn ask(&mut self, candidate: Option<ServerAddr>, switchover: Option<SwitchoverOptions>) {
        self.writes += 1;
        // The write counter makes the name unique.
        let number = self.writes;
        self.requests.push(Request {
            requested_by: String::new(),
            record: format!("asked-{number}"),
            uid: number.to_string(),
            server: None,
            candidate,
            reason: "a drill".to_owned(),
            skip_hooks: false,
            seen: Default::default(),
            gone: Vec::new(),
            problem: None,
            switchover,
        });
    }

    /// Checks whether any request is waiting for an answer.
    pub fn asked(&self) -> bool {
        self.requests.iter().any(|request| !self.begun(request))
    }

    fn begun(&self, request: &Request) -> bool {
        let mut records = self.records.values().filter_map(|stored| stored.status.as_ref());
        match request.switchover {
            Some(_) => records.any(|record| record.switchover.as_ref().is_some_and(|it| it.uid == request.uid)),
            None => self.read(&request.record).is_some(),
        }
    }

    /// Marks a request as refused, which removes it from the open requests.
    pub fn refuse(&mut self, name: &str) {
        self.writes += 1;
        self.requests.retain(|request| request.record != name);
    }

    /// Stores the check results of a switchover. The request stays open only if it will start or is waiting.
    pub fn checked(&mut self, asked: &Request, checked: &Checked) {
        self.writes += 1;
        let begins = checked.servers().is_some() && asked.switchover.is_some_and(|wish| !wish.dry_run);
        let stays_open = begins || checked.waits;
        self.requests.retain(|request| request.uid != asked.uid || stays_open);
    }

    /// Creates a record, unless it already exists.
    pub fn create(&mut self, name: &str, now: u64) {
        self.writes += 1;
        self.records.entry(name.to_owned()).or_insert(Stored { created: now, status: None, version: 0 });
    }

    /// Returns true if the record `name` may win `epoch`, false if it already has, and an error if the epoch is taken.
    pub fn may_win(&self, name: &str, epoch: Epoch) -> Result<bool, JournalError> {
        match self.epoch.cmp(&epoch) {
            _ if !holds(Rule::EpochSwap) => Ok(true),
            Ordering::Greater => Err(JournalError::Lost(format!("epoch {} has begun", self.epoch))),
            Ordering::Equal if self.holder.as_deref() == Some(name) => Ok(false),
            Ordering::Equal => Err(JournalError::Lost(format!("epoch {epoch} is begun by another"))),
            Ordering::Less => Ok(true),
        }
    }

    /// Checks that the epoch is still the one in which an intermediate primary failed.
    pub fn still(&self, epoch: Epoch) -> Result<(), JournalError> {
        let lost = || JournalError::Lost(format!("epoch {} has begun", self.epoch));
        (self.epoch == epoch).then_some(()).ok_or_else(lost)
    }

    pub fn win(&mut self, recovery: &Recovery) -> Result<(), JournalError> {
        let (name, epoch) = (&recovery.record, recovery.epoch);
        if self.may_win(name, epoch)? {
            let carried = recovery.carry_protection(self.members.as_mut(), self.epoch);
            carried.map_err(|error| JournalError::Lost(error.to_string()))?;
            self.writes += 1;
            (self.epoch, self.holder) = (epoch, Some(name.to_owned()));
            self.won.push(epoch);
        }
        Ok(())
    }

    pub fn write(&mut self, name: &str, recovery: &Recovery, mode: &WriteMode) -> Result<(), JournalError> {
        let Some(stored) = self.records.get_mut(name) else {
            let deleted = self.deleted.as_ref().is_some_and(|(_, record)| record.record == name);
            let error = if deleted { JournalError::Lost } else { JournalError::Unavailable };
            return Err(error(format!("{name} is not there")));
        };
        let before = stored.status.as_ref();
        if matches!(mode, WriteMode::Begin) && before.is_some_and(|status| status.phase != Phase::Pending) {
            return Err(JournalError::Lost(format!("{name} was carried out before")));
        }
        let executor = before.map(|status| status.executor.clone());
        let elsewhere = || JournalError::Unavailable(format!("{name} is not this process' to claim"));
        match (mode, stored.hold()) {
            (WriteMode::Over(_), Some(_)) => return Err(elsewhere()),
            (WriteMode::Taken(version), hold) if hold.as_ref().map(|hold| &hold.version) != Some(version) => {
                return Err(elsewhere());
            }
            (WriteMode::Offered(version), _) if stored.version != *version => return Err(elsewhere()),
            _ => {}
        }
        let executor = executor.filter(|executor| !executor.is_empty() || matches!(mode, WriteMode::Taken(_)));
        let ours = match (mode, &executor) {
            (_, Some(executor)) if *executor == recovery.executor => true,
            (WriteMode::Begin, None) => true,
            (WriteMode::Over(from), Some(executor)) => executor == from,
            (WriteMode::Taken(_) | WriteMode::Offered(_), _) => true,
            _ => false,
        };
        if !ours {
            return Err(JournalError::Lost(format!("{name} is carried out by {executor:?}")));
        }
        let mut status = recovery.clone();
        if matches!(mode, WriteMode::Leave) {
            status.executor.clear();
        }
        stored.status = Some(status);
        stored.version += 1;
        self.writes += 1;
        Ok(())
    }

    /// Renews a Job's executor lease.
    pub fn renew(&mut self, name: &str, executor: &str) -> Result<(), JournalError> {
        let stored = self.records.get_mut(name);
        let ours = |stored: &&mut Stored| stored.status.as_ref().is_some_and(|status| status.executor == executor);
        let stored = stored.filter(ours).ok_or_else(|| JournalError::Lost("another one executes it".to_owned()))?;
        stored.version += 1;
        self.writes += 1;
        Ok(())
    }

    /// Checks whether a record was handed to its Job, whether or not the Job has taken it yet.
    pub fn is_left(&self, name: &str) -> bool {
        self.read(name).is_some_and(|status| status.executor.is_empty() || is_job(&status.executor))
    }

    pub fn read(&self, name: &str) -> Option<Recovery> {
        self.records.get(name)?.status.clone()
    }

    pub fn publish(&mut self, target: Option<&ServerAddr>) {
        self.writes += 1;
        self.route = target.cloned();
    }

    /// Returns the newest unfinished record.
    pub fn unfinished(&self) -> Option<&Recovery> {
        self.newest_first().into_iter().filter_map(|(_, stored)| stored.status.as_ref()).find(|it| !it.phase.finished())
    }

    /// Returns the servers that a starting process learns from the API server: those with a role in the cluster, and
    /// the one that the last failover replaced.
    pub fn remembered(&self) -> BTreeSet<ServerAddr> {
        // Ignore the deleted copy of a record that was recreated, because the new record may have other addresses.
        let deleted = self.deleted.as_ref().map(|(_, record)| record).filter(|it| self.read(&it.record).is_none());
        let last = self.newest().into_iter().chain(deleted).max_by_key(|record| record.epoch);
        self.known.iter().cloned().chain(last.map(|last| last.old_primary.clone())).collect()
    }

    /// Deletes the record of the running recovery, as a user would. If the record was itself a request, the request
    /// disappears too.
    pub fn delete(&mut self, now: u64) {
        let Some(record) = self.unfinished().cloned() else { return };
        self.writes += 1;
        self.records.remove(&record.record);
        self.requests.retain(|request| request.record != record.record);
        self.deleted = Some((now, record));
    }

    pub fn newest(&self) -> Option<&Recovery> {
        self.newest_first().into_iter().find_map(|(_, stored)| stored.status.as_ref())
    }

    fn newest_first(&self) -> Vec<(&String, &Stored)> {
        let of_primary =
            |stored: &Stored| stored.status.as_ref().is_none_or(|status| status.part == FailedRole::Primary);
        let mut all: Vec<_> = self.records.iter().filter(|(_, stored)| of_primary(stored)).collect();
        all.sort_by_key(|(_, stored)| std::cmp::Reverse(stored.status.as_ref().map(|status| status.epoch)));
        all
    }

    /// Returns the records as a watch delivers them.
    pub fn history(&self, now: u64) -> History {
        let requests = self.requests.iter().filter(|request| !self.begun(request)).cloned().collect();
        let mut history = History { requests, ..History::default() };
        for (name, stored) in self.newest_first() {
            let Some(status) = &stored.status else { continue };
            history.past.push(Past {
                name: name.clone(),
                phase: status.phase,
                age_ms: now - stored.created,
                acknowledged: status.cause.is_switchover(),
                made: status.new_primary.clone(),
                old: Some(status.old_primary.clone()),
                reopened: status.cause.reopens(),
            });
            if !status.phase.finished() && history.unfinished.is_none() {
                history.unfinished = Some(name.clone());
                history.hold = stored.hold();
            }
            if status.phase.promoted() && !status.cause.reopens() && history.last.is_none() {
                history.last = Some(status.clone());
            }
            if !status.phase.promoted() && history.past.len() == 1 {
                history.unresolved = Some(Box::new(status.clone()));
            }
        }
        self.relocations(now, &mut history);
        history
    }

    /// Adds the relocation records to `history`.
    fn relocations(&self, now: u64, history: &mut History) {
        let of_intermediate = |status: &&Recovery| status.part == FailedRole::IntermediatePrimary;
        for stored in self.records.values() {
            let Some(status) = stored.status.as_ref().filter(of_intermediate) else { continue };
            if !status.phase.finished() {
                history.relocating = Some(status.record.clone());
            }
            history.relocations.push(Earlier {
                record: status.record.clone(),
                lost: status.old_primary.clone(),
                phase: status.phase,
                age_ms: now - stored.created,
                acknowledged: false,
                left: status.pending_replicas.iter().chain(&status.lost_replicas).cloned().collect(),
            });
        }
    }

    /// Returns a counter that changes with every write, including writes of the Lease.
    pub fn changes(&self) -> u64 {
        self.writes + self.version
    }

    pub fn lease(&self) -> Input {
        Input::Observed(self.lease.clone())
    }

    /// Creates the Lease, or updates it if its version is still `over`.
    pub fn take_lease(&mut self, over: Option<&Version>, claim: &Claim) -> Input {
        let found = self.lease.as_ref().map(|lease| &lease.version);
        if found != over {
            return Input::Conflict;
        }
        self.version += 1;
        let version = Version { uid: "1".to_owned(), resource: self.version.to_string() };
        let number = |value| i32::try_from(value).ok();
        self.lease = Some(Lease {
            version: version.clone(),
            holder: Some(claim.holder.clone()),
            duration_s: number(claim.duration_s),
            transitions: number(claim.transitions),
        });
        Input::Wrote(version)
    }
}

/// Returns a Lease that the previous leader released, so that it can be acquired immediately.
fn released() -> Lease {
    let version = Version { uid: "1".to_owned(), resource: "0".to_owned() };
    Lease { version, holder: None, duration_s: Some(1), transitions: None }
}
