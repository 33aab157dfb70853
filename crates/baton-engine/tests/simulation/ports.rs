//! The simulated ports of one process: its clock, its leadership, and record storage that mirrors the operator's.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
};

use baton_core::{
    failover::{
        recovery::{FailedRole, JobReservation, Phase, Recovery},
        request::Request,
        switchover::Checked,
    },
    model::{
        id::ServerAddr,
        membership::Membership,
        snapshot::{scope::Scope, workload::Recorded},
        time::Mono,
        topology::Role,
    },
    report::status::ClusterView,
};
use baton_engine::{
    facts::History,
    ports::{Clock, Jobs, Journal, JournalError, Leadership},
};
use tokio::{
    sync::watch,
    time::{Duration, timeout},
};

use super::{
    actions::Slot,
    api::{Api, Stored, WriteMode, is_job},
    job,
    operator::Process,
    sim::{Sim, pause},
};

/// Timeout of one call to the API server, in milliseconds.
const BUDGET_MS: u64 = 2000;

type Views = watch::Receiver<Option<ClusterView>>;

#[derive(Debug)]
pub struct Ports {
    pub sim: Arc<Sim>,
    pub process: Arc<Process>,
    pub slots: Mutex<BTreeMap<ServerAddr, Arc<tokio::sync::Mutex<Slot>>>>,
    /// The routing target that this process last wrote, or `None` if it is unknown.
    routed: tokio::sync::Mutex<Option<Option<ServerAddr>>>,
    /// The primary, discovered servers and workload that this process last wrote to the status.
    shown: Mutex<Option<Shown>>,
    /// The servers and channels that belong to the cluster, as the engine last set them.
    pub scope: Mutex<Arc<Scope>>,
    /// Start of the last save that has changed the record. A Job counts it as a renewal.
    pub saved_at: Mutex<Option<Mono>>,
}

type Shown = (ServerAddr, BTreeSet<ServerAddr>, Option<Recorded>);

impl Ports {
    pub fn new(sim: Arc<Sim>, process: Arc<Process>) -> Self {
        let (slots, routed) = (Mutex::default(), tokio::sync::Mutex::new(None));
        Self {
            sim,
            process,
            slots,
            routed,
            shown: Mutex::default(),
            scope: Mutex::default(),
            saved_at: Mutex::default(),
        }
    }

    pub fn scope(&self) -> Arc<Scope> {
        Arc::clone(&self.scope.lock().unwrap())
    }

    pub(super) async fn call<R: Send + 'static>(
        &self,
        what: &str,
        change: impl FnOnce(&mut Api, u64) -> R + Send + 'static,
    ) -> Result<R, JournalError> {
        let budget = Duration::from_millis(self.process.wait_ms(BUDGET_MS));
        let answer = timeout(budget, self.sim.call(self.process.operator, change)).await;
        let answer = answer.ok().flatten().ok_or_else(|| JournalError::Unavailable(format!("no answer to {what}")));
        if answer.is_err() {
            // An error response also takes time.
            pause(1).await;
        }
        answer
    }

    /// Performs a conditional write. If there is no response, reads the state back to learn whether the write took
    /// effect.
    async fn swap(
        &self,
        what: &str,
        change: impl FnOnce(&mut Api, u64) -> Result<(), JournalError> + Send + 'static,
        done: impl FnOnce(&Api) -> bool + Send + 'static,
    ) -> Result<(), JournalError> {
        match self.call(what, change).await {
            Ok(result) => result,
            Err(error) => match self.call("the read after it", move |api, _| done(api)).await {
                Ok(true) => Ok(()),
                _ => Err(error),
            },
        }
    }

    pub(super) async fn write(&self, recovery: &Recovery, mode: WriteMode) -> Result<(), JournalError> {
        let (name, wanted, same) = (recovery.record.clone(), recovery.clone(), recovery.clone());
        let read = name.clone();
        let write = move |api: &mut Api, _| api.write(&name, &wanted, &mode);
        let written = self
            .swap("the record's status", write, move |api| api.read(&read).is_some_and(|found| found == same))
            .await;
        self.sim.with(|state| {
            let Recovery { record, phase, new_primary, message, executor, .. } = recovery;
            state.log_event(|| {
                format!("{executor} writes {record}: {phase:?}, {new_primary:?}, {message:?}: {written:?}")
            });
        });
        written
    }

    async fn win(&self, recovery: &Recovery) -> Result<(), JournalError> {
        let (name, epoch) = (recovery.record.clone(), recovery.epoch);
        if recovery.part == FailedRole::IntermediatePrimary {
            return self.call("the epoch", move |api, _| api.still(epoch)).await?;
        }
        let recovery = recovery.clone();
        let win = move |api: &mut Api, _| api.win(&recovery);
        self.swap("the epoch", win, move |api| api.may_win(&name, epoch) == Ok(false)).await
    }

    /// Writes the primary, the discovered servers and the primary's workload to the status.
    pub async fn show(&self, view: &ClusterView) {
        let Some(primary) = view.primary.clone() else { return };
        let held = |addr: &ServerAddr| view.quarantined.iter().any(|held| held.server == *addr);
        let known = view.servers.iter().filter(|server| server.discovered);
        let known = known.filter(|server| server.role != Role::Detached || server.rebuilding || held(&server.addr));
        let shown: Shown = (primary, known.map(|server| server.addr.clone()).collect(), view.workload.clone());
        if self.shown.lock().unwrap().as_ref() == Some(&shown) {
            return;
        }
        let (primary, known, workload) = shown.clone();
        let write = move |api: &mut Api, _| {
            if api.primary.as_ref() != Some(&primary) || api.known != known || api.workload != workload {
                api.writes += 1;
                (api.primary, api.known, api.workload) = (Some(primary), known, workload);
            }
        };
        if self.call("the status", write).await.is_ok() {
            *self.shown.lock().unwrap() = Some(shown);
        }
    }

    /// Routes clients to the writable primary, unless the status has changed by the time the routing lock is acquired.
    pub async fn keep_routed(&self, primary: Option<&ServerAddr>, compare: bool, view: &Views) {
        let mut routed = self.routed.lock().await;
        if primary.is_none() || (!compare && routed.as_ref() == Some(&primary.cloned())) {
            return;
        }
        let holds = |shown: &ClusterView| shown.recovering.is_none() && shown.primary.as_ref() == primary;
        if view.borrow().as_ref().is_some_and(holds) {
            *routed = None;
            *routed = self.publish(primary).await.is_ok().then(|| primary.cloned());
        }
    }

    pub fn forget_route(&self) {
        if let Ok(mut routed) = self.routed.try_lock() {
            *routed = None;
        }
    }

    async fn publish(&self, target: Option<&ServerAddr>) -> Result<(), JournalError> {
        let target = target.cloned();
        let publish = move |api: &mut Api, _| {
            if api.route != target {
                api.publish(target.as_ref());
            }
        };
        self.call("the routing", publish).await
    }
}

impl Clock for Ports {
    fn now(&self) -> Mono {
        self.process.clock(self.sim.now())
    }

    fn wall_ms(&self) -> u64 {
        0
    }

    async fn sleep_ms(&self, ms: u64) {
        pause(self.process.wait_ms(ms)).await;
    }
}

impl Jobs for Ports {
    fn job_for(&self, record: &str, _: &str) -> Option<String> {
        self.sim.with(|state| state.jobs.as_ref().map(|_| format!("job-{record}")))
    }

    async fn start_job(&self, recovery: &Recovery) -> Result<(), String> {
        let Some(policy) = self.sim.with(|state| state.jobs.clone()) else { return Err("no Jobs".to_owned()) };
        let (sim, record) = (Arc::clone(&self.sim), recovery.record.clone());
        let create = move |api: &mut Api, _| {
            if api.jobs.insert(record.clone()) {
                tokio::spawn(job::start(sim, record, policy, None));
            }
        };
        self.call("the Job", create).await.map_err(|error| error.to_string())
    }

    async fn leave(&self, recovery: &Recovery) -> Result<(), JournalError> {
        let (name, wanted, read) = (recovery.record.clone(), recovery.clone(), recovery.record.clone());
        let leave = move |api: &mut Api, _| {
            if api.is_left(&name) { Ok(()) } else { api.write(&name, &wanted, &WriteMode::Leave) }
        };
        let left = match job::offer(self, recovery).await {
            true => Ok(()),
            false => self.swap("the leaving", leave, move |api| api.is_left(&read)).await,
        };
        self.sim.with(|state| {
            state.log_event(|| format!("{} leaves {}: {left:?}", recovery.executor, recovery.record));
            if left.is_ok() {
                // After the handover, any executor may begin this recovery again, including this one.
                state.faults.recoveries.insert(recovery.record.clone(), String::new());
            }
        });
        left
    }
}

impl Leadership for Ports {
    fn leader_until(&self) -> Option<Mono> {
        *self.process.leader_until.lock().unwrap()
    }
}

impl Journal for Ports {
    async fn begin(&self, recovery: &Recovery) -> Result<(), JournalError> {
        let (name, epoch) = (recovery.record.clone(), recovery.epoch);
        let read = name.clone();
        if is_job(&self.process.identity) {
            // The leader has acquired the epoch before the handover.
            self.sim.with(|state| state.began(self.process.operator, false, recovery, &Ok(())));
            return Ok(());
        }
        if recovery.job.is_some() {
            job::announce(&self.sim, &name);
        }
        let isolated = self.sim.with(|state| state.is_isolated(self.process.operator, &recovery.old_primary));
        match recovery.part {
            FailedRole::Primary => {
                self.call("the cluster", move |api, _| api.may_win(&read, epoch)).await?.map(drop)?
            }
            FailedRole::IntermediatePrimary => self.call("the cluster", move |api, _| api.still(epoch)).await??,
        }
        let create = move |api: &mut Api, now| {
            api.create(&name, now);
            Ok(())
        };
        let created = recovery.record.clone();
        self.swap("the new record", create, move |api| api.records.contains_key(&created)).await?;
        let (written, won) = tokio::join!(self.write(recovery, WriteMode::Begin), self.win(recovery));
        let began = written.and(won);
        self.sim.with(|state| state.began(self.process.operator, isolated, recovery, &began));
        began
    }

    async fn save(&self, recovery: &Recovery) -> Result<(), JournalError> {
        let (started, is_new) =
            (self.now(), self.sim.with(|state| state.api.read(&recovery.record)).as_ref() != Some(recovery));
        self.write(recovery, WriteMode::Own).await?;
        if is_new {
            *self.saved_at.lock().unwrap() = Some(started);
        }
        if recovery.phase.finished() && self.sim.with(|state| std::mem::take(&mut state.lapses)) {
            // The watch delivers the record meanwhile. The next renewal restores the leadership.
            pause(300).await;
            *self.process.leader_until.lock().unwrap() = None;
            return Err(JournalError::Unavailable("no answer to the last write".to_owned()));
        }
        Ok(())
    }

    async fn history(&self) -> Result<History, JournalError> {
        self.call("the records", |api, now| api.history(now)).await
    }

    async fn claim(&self, name: &str, executor: &str, over: Option<&JobReservation>) -> Result<Recovery, JournalError> {
        let read = name.to_owned();
        let found = self.call("the record", move |api, _| api.records.get(&read).cloned()).await?;
        let (hold, found) = (found.as_ref().and_then(Stored::hold), found.and_then(|stored| stored.status));
        self.sim.with(|state| state.log_event(|| format!("{executor} claims {name}")));
        let mut recovery = found.ok_or_else(|| JournalError::Lost(format!("{name} is not there")))?;
        if recovery.phase.finished() {
            return Ok(recovery);
        }
        let from = std::mem::replace(&mut recovery.executor, executor.to_owned());
        let mode = match (hold, over) {
            (Some(hold), _) if is_job(executor) && from.is_empty() => WriteMode::Taken(hold.version),
            (Some(_), Some(over)) => {
                self.sim.with(|state| state.fleet.coverage.job_replaced |= is_job(&from));
                if let Some(job) = &mut recovery.job {
                    job.problem.clone_from(&over.reason);
                }
                WriteMode::Taken(over.version.clone())
            }
            _ if is_job(executor) && from != executor => return Err(JournalError::Unavailable("reserved".to_owned())),
            _ => WriteMode::Over(from),
        };
        self.write(&recovery, mode).await?;
        match self.win(&recovery).await {
            Err(JournalError::Lost(reason)) => {
                let begun = recovery.phase != Phase::Pending;
                recovery.phase = if begun { Phase::Failed } else { Phase::Refused };
                recovery.message = format!("another recovery went ahead: {reason}");
                self.save(&recovery).await?;
                Ok(recovery)
            }
            won => won.map(|()| recovery),
        }
    }

    async fn refuse(&self, name: &str, reason: &str) -> Result<(), JournalError> {
        let refused = name.to_owned();
        self.sim.with(|state| state.log_event(|| format!("{name} is refused: {reason}")));
        self.call("the refusal", move |api, _| api.refuse(&refused)).await
    }

    async fn checked(&self, asked: &Request, checked: Checked) -> Result<Checked, JournalError> {
        let outcome = match checked.servers() {
            Some((from, to)) => format!("{from} can hand over to {to}"),
            None => checked.objections(),
        };
        self.sim.with(|state| state.log_event(|| format!("{} is checked: {outcome}", asked.record)));
        let (asked, found) = (asked.clone(), checked.clone());
        self.call("the checks", move |api, _| api.checked(&asked, &found)).await?;
        Ok(checked)
    }

    async fn members(&self, from: Option<&Membership>, to: Option<&Membership>) -> Result<(), JournalError> {
        self.sim.with(|state| state.log_event(|| format!("{} persists {to:?}", self.process.identity)));
        let (from, to, read) = (from.cloned(), to.cloned(), to.cloned());
        let write = move |api: &mut Api, _| api.write_members(from.as_ref(), to);
        self.swap("the ackers", write, move |api| api.members == read).await
    }

    async fn route(&self, primary: Option<&ServerAddr>) -> Result<(), JournalError> {
        let mut routed = self.routed.lock().await;
        *routed = None;
        self.publish(primary).await?;
        *routed = Some(primary.cloned());
        Ok(())
    }
}
