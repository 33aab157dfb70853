//! The simulated Job of a recovery. It runs the real executor and the real executor lease. The process may start late
//! or never, die, or freeze and resume late.

use std::sync::{Arc, Mutex};

use baton_core::{
    election::Timing,
    failover::{executor_lease::ExecutorLease, recovery::Recovery},
    model::policy::Policy,
};
use baton_engine::{
    job_executor::JobExecutor,
    ports::{Clock, Journal, JournalError, Leadership},
    probe_schedule::ClusterProbeSchedule,
};
use tokio::{
    sync::{Notify, mpsc, oneshot, watch},
    time::{Duration, timeout},
};

use super::{
    api::{Api, Stored, WriteMode, is_job},
    operator::{Gate, Process, spawn},
    ports::Ports,
    probes::{self, ProbeSchedule},
    sim::{Sim, pause},
};

/// Capacity of the queue of probe results for the executor.
const PROBE_QUEUE: usize = 1024;
/// Polling interval for a record that has not been handed to the Job yet, in milliseconds.
const ASK_MS: u64 = 100;

/// Time for which the leader waits for the response to an offer, in milliseconds.
const ACCEPT_MS: u64 = 800;

/// The leader's offer of one version of a record.
#[derive(Debug)]
pub struct Offer {
    recovery: Recovery,
    version: u64,
    /// The simulation's time at which the leader's Lease may end.
    until: u64,
    accepted: oneshot::Sender<()>,
}

/// Offers a record to its waiting Job, and returns whether the Job is known to have accepted.
pub async fn offer(ports: &Ports, recovery: &Recovery) -> bool {
    let (accepted, response) = oneshot::channel();
    let left_ms = ports.leader_until().map_or(0, |until| until.since_ms(ports.now()));
    let is_sent = ports.sim.with(|state| {
        let is_own = |stored: &&Stored| stored.status.as_ref().is_some_and(|it| it.executor == recovery.executor);
        let stored = state.api.records.get(&recovery.record).filter(is_own);
        stored.zip(state.offers.get(&recovery.record)).is_some_and(|(stored, job)| {
            let until = state.fleet.now + left_ms;
            job.try_send(Offer { recovery: recovery.clone(), version: stored.version, until, accepted }).is_ok()
        })
    });
    is_sent && matches!(timeout(Duration::from_millis(ACCEPT_MS), response).await, Ok(Ok(())))
}

/// The fault that a Job suffers, if any. Times are in milliseconds.
#[derive(Debug, Clone, Copy)]
enum JobFault {
    Lives,
    NeverStarts,
    Dies(u64),
    Freezes(u64, u64),
}

/// Tells the waiting Job of a record that does not exist yet. The Job may be replaced by one that competes with it.
pub fn announce(sim: &Arc<Sim>, record: &str) {
    sim.with(|state| {
        let Some(policy) = state.jobs.clone().filter(|_| state.jobs_wait && state.api.jobs.insert(record.to_owned()))
        else {
            return;
        };
        let replacement = state.random.chance(30).then(|| state.random.between(1, 4000));
        for ready_ms in [0].into_iter().chain(replacement) {
            tokio::spawn(start(Arc::clone(sim), record.to_owned(), policy.clone(), Some(ready_ms)));
        }
    });
}

/// Runs the Job for `record` to its end. A waiting Job begins after `ready_ms`.
pub async fn start(sim: Arc<Sim>, record: String, mut policy: Policy, ready_ms: Option<u64>) {
    let (offered, offers) = mpsc::channel(1);
    let (process, fault, delay_ms) = sim.with(|state| {
        if ready_ms == Some(0) {
            state.offers.insert(record.clone(), offered);
        }
        let random = &mut state.random;
        let (rate, offset_ms) = (random.between(950, 1050), random.below(1_000_000));
        let after_ms = random.between(1, 500);
        let fault = match random.below(10) {
            0 => JobFault::NeverStarts,
            1..4 => JobFault::Dies(after_ms),
            4..7 => JobFault::Freezes(after_ms, random.between(100, 12_000)),
            _ => JobFault::Lives,
        };
        let delay_ms = ready_ms.unwrap_or_else(|| random.pick(&[20, 300, 1000, 3000]) + random.below(500));
        let (operator, identity) = (state.operators.len() - 1, format!("job-{record}-{delay_ms}"));
        state.log_event(|| format!("{identity} is created: {fault:?}"));
        let leader_until = Mutex::new(None);
        let process = Process { operator, identity, rate, offset_ms, leader_until, goes: Notify::new() };
        (Arc::new(process), fault, delay_ms)
    });
    if matches!(fault, JobFault::NeverStarts) {
        return;
    }
    pause(delay_ms).await;
    let gate = Arc::new(Gate::default());
    let ports = Arc::new(Ports::new(Arc::clone(&sim), Arc::clone(&process)));
    let (probe_results, seen) = mpsc::channel(PROBE_QUEUE);
    let (watching_sender, watching) = watch::channel(ClusterProbeSchedule::default());
    sim.with(|state| {
        state.spec_changes().write(&mut policy);
        policy.rebuilding = state.api.quarantine.unusable(state.api.primary.as_ref());
    });
    let mut carrier = JobExecutor::new(Arc::clone(&ports), policy.clone(), &process.identity, seen, watching_sender);
    carrier.restore_workload(sim.with(|state| state.api.workload.clone()).as_ref());
    let mut tasks = Vec::new();
    let mut paces = Vec::new();
    for server in &sim.with(|state| state.probed(&policy)) {
        let (pace, receiver) = watch::channel(ProbeSchedule::of(server, &ClusterProbeSchedule::default()));
        let probe =
            probes::watch(Arc::clone(&sim), Arc::clone(&process), server.clone(), receiver, probe_results.clone());
        tasks.push(spawn(&sim, &gate, probe));
        paces.push((server.clone(), pace));
    }
    tasks.push(spawn(&sim, &gate, probes::set_pace(watching, paces)));
    let (ended, ends) = watch::channel(false);
    tasks.push(spawn(&sim, &gate, work(Arc::clone(&ports), carrier, record, offers, ended)));
    await_exit(&process, &gate, fault, ready_ms.is_some(), ends).await;
    tasks.iter().for_each(tokio::task::JoinHandle::abort);
    sim.with(|state| state.log_event(|| format!("{} ends", process.identity)));
}

/// Waits until the Job ends. Its fault, if any, is injected some time after it takes the executor lease,
/// or after the announcement if it `waited`.
async fn await_exit(process: &Process, gate: &Gate, fault: JobFault, waited: bool, mut ends: watch::Receiver<bool>) {
    let claimed = async {
        while !waited && process.leader_until.lock().unwrap().is_none() {
            pause(2).await;
        }
    };
    tokio::select! {
        biased;
        _ = ends.changed() => return,
        () = claimed => {}
    }
    match fault {
        JobFault::Dies(after_ms) => drop(timeout(Duration::from_millis(after_ms), ends.changed()).await),
        JobFault::Freezes(after_ms, for_ms) => {
            if timeout(Duration::from_millis(after_ms), ends.changed()).await.is_err() {
                gate.freeze();
                pause(for_ms).await;
                gate.thaw();
                drop(ends.changed().await);
            }
        }
        JobFault::Lives | JobFault::NeverStarts => drop(ends.changed().await),
    }
}

/// Main task of the Job: takes the executor lease, and runs the recovery while renewing the lease.
async fn work(
    ports: Arc<Ports>,
    mut carrier: JobExecutor<Ports>,
    record: String,
    offers: mpsc::Receiver<Offer>,
    ended: watch::Sender<bool>,
) {
    let claimed = carrier.observe(Box::pin(take(&ports, &record, offers))).await;
    if let Some((recovery, right)) = claimed {
        let carried = tokio::select! {
            biased;
            () = renew_lease(&ports, &record, right) => None,
            carried = carrier.execute(recovery) => carried.ok(),
        };
        let phase = carried.map(|record| record.phase);
        ports.sim.with(|state| state.fleet.coverage.job_finished |= phase.is_some());
        ports
            .sim
            .with(|state| state.log_event(|| format!("{} has carried {record}: {phase:?}", ports.process.identity)));
    }
    ended.send_replace(true);
}

/// Waits until the record is handed over, and takes its executor lease. Returns `None` if there is nothing to do.
async fn take(ports: &Ports, record: &str, mut offers: mpsc::Receiver<Offer>) -> Option<(Recovery, ExecutorLease)> {
    loop {
        let name = record.to_owned();
        let read = ports.sim.call(ports.process.operator, move |api: &mut Api, _| api.read(&name)).await;
        if let Some(Some(found)) = read {
            let taken = found.job.as_ref().is_none_or(|job| !job.problem.is_empty());
            if found.phase.finished() || taken || is_job(&found.executor) {
                return None;
            }
            let started = ports.now();
            if found.executor.is_empty()
                && let Ok(recovery) = ports.claim(record, &ports.process.identity, None).await
            {
                let right = ExecutorLease::claimed(Timing::FAST, started, ports.now());
                *ports.process.leader_until.lock().unwrap() = right.until();
                return (!recovery.phase.finished()).then_some((recovery, right));
            }
        }
        tokio::select! {
            biased;
            Some(offer) = offers.recv() => if let Some(accepted) = accept(ports, offer).await {
                return Some(accepted);
            },
            () = ports.sleep_ms(ASK_MS) => {}
        }
    }
}

/// Takes the record and its executor lease from the leader in one write, unless the offer has expired.
async fn accept(ports: &Ports, offer: Offer) -> Option<(Recovery, ExecutorLease)> {
    let (started, recovery) = (ports.now(), Recovery { executor: ports.process.identity.clone(), ..offer.recovery });
    (ports.sim.now() < offer.until).then_some(())?;
    ports.write(&recovery, WriteMode::Offered(offer.version)).await.ok()?;
    let right = ExecutorLease::claimed(Timing::FAST, started, ports.now());
    *ports.process.leader_until.lock().unwrap() = right.until();
    ports.sim.with(|state| {
        state.fleet.coverage.offer_accepted = true;
        state.faults.recoveries.insert(recovery.record.clone(), String::new());
    });
    let _unsent = offer.accepted.send(());
    Some((recovery, right))
}

/// Renews the executor lease until it is lost or expires.
async fn renew_lease(ports: &Ports, record: &str, mut right: ExecutorLease) {
    let identity = &ports.process.identity;
    loop {
        ports.sleep_ms(Timing::FAST.retry_ms()).await;
        let started = ports.now();
        let saved_at = ports.saved_at.lock().unwrap().take();
        if let Some(saved_at) = saved_at.filter(|at| started.since_ms(*at) < 2 * Timing::FAST.retry_ms()) {
            right.renewed(Timing::FAST, saved_at, started);
        } else if right.pass(started) {
            let (name, executor) = (record.to_owned(), identity.clone());
            let renew = move |api: &mut Api, _| api.renew(&name, &executor);
            let call = ports.sim.call(ports.process.operator, renew);
            let longest = Duration::from_millis(ports.process.wait_ms(Timing::FAST.deadline_ms()));
            match timeout(longest, call).await.ok().flatten() {
                Some(Ok(())) => right.renewed(Timing::FAST, started, ports.now()),
                Some(Err(JournalError::Lost(_))) => right.lost(),
                _ => {}
            }
        }
        *ports.process.leader_until.lock().unwrap() = right.until();
        if right.until().is_none() {
            return;
        }
    }
}
