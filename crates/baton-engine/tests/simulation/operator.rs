//! A simulated operator replica. It is a sequence of processes, each running the real cluster task and the real leader
//! election on its own clock.
//!
//! While a process is frozen, none of its tasks is polled. Requests that it has already sent are still delivered.

use std::{
    panic::AssertUnwindSafe,
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll, Waker},
};

use baton_core::{
    election::{Effect, Election, Input, Timing},
    model::{id::ClusterKey, policy::Policy, time::Mono},
    report::status::ClusterView,
};
use baton_engine::{
    cluster::{Cluster, Inputs, Outputs},
    facts::{Desired, History},
    probe_schedule::ClusterProbeSchedule,
    rebuild,
};
use futures::FutureExt;
use tokio::{
    sync::{Notify, mpsc, watch},
    task::JoinHandle,
    time::{Duration, timeout},
};

use super::{
    changed::SpecChanges,
    ports::Ports,
    probes::{self, ProbeSchedule},
    quarantine::Quarantine,
    rebuild_port::{Watched, forward_view, report_quarantined},
    sim::{Sim, State, pause},
};

/// Longest wait for a graceful shutdown, in milliseconds.
const SHUTDOWN_MS: u64 = 3000;
/// Capacity of the queue of probe results for the cluster task.
const PROBE_QUEUE: usize = 1024;
/// Interval at which the leader updates the status and the routing, in milliseconds.
const ROUND_MS: u64 = 500;
/// Interval at which the simulated watches poll the API server, in milliseconds.
const FEED_MS: u64 = 50;
/// Number of polls after which records are delivered again even without a write, so that their ages advance.
const AGE_ROUNDS: u64 = 10;
/// Number of status rounds after which the routing is verified against the API server.
const ROUTING_ROUNDS: u64 = 60;

/// Controls for freezing, killing and gracefully stopping a process.
#[derive(Debug, Default)]
pub struct Gate {
    state: Mutex<(bool, Vec<Waker>)>,
    pub killed: Notify,
    pub stopped: Notify,
}

impl Gate {
    pub fn freeze(&self) {
        self.state.lock().unwrap().0 = true;
    }

    pub fn thaw(&self) {
        let wakers = {
            let mut state = self.state.lock().unwrap();
            state.0 = false;
            std::mem::take(&mut state.1)
        };
        wakers.into_iter().for_each(Waker::wake);
    }

    /// Returns whether the process is frozen. If so, `waker` is woken when it resumes.
    fn holds(&self, waker: &Waker) -> bool {
        let mut state = self.state.lock().unwrap();
        if state.0 {
            state.1.push(waker.clone());
        }
        state.0
    }
}

/// A task that is not polled while its process is frozen.
struct Task<F> {
    gate: Arc<Gate>,
    inner: Pin<Box<F>>,
}

impl<F: Future> Future for Task<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        if self.gate.holds(cx.waker()) { Poll::Pending } else { self.inner.as_mut().poll(cx) }
    }
}

/// One process of an operator or a Job, from its start to its exit.
#[derive(Debug)]
pub struct Process {
    pub operator: usize,
    pub identity: String,
    /// Speed of the process's clock, where 1000 is real time.
    pub rate: u64,
    pub offset_ms: u64,
    pub leader_until: Mutex<Option<Mono>>,
    /// Signal for a graceful shutdown.
    pub goes: Notify,
}

impl Process {
    pub fn clock(&self, now: u64) -> Mono {
        Mono(now * self.rate / 1000 + self.offset_ms)
    }

    /// Converts a duration on this process's clock to simulated time, in milliseconds.
    pub fn wait_ms(&self, ms: u64) -> u64 {
        (ms * 1000).div_ceil(self.rate)
    }

    pub fn leads(&self, now: u64) -> bool {
        self.leader_until.lock().unwrap().is_some_and(|until| until > self.clock(now))
    }
}

/// Runs one operator replica for the whole run, and restarts its process whenever it ends.
pub async fn operate(sim: Arc<Sim>, operator: usize, policy: Policy) {
    let rate = sim.with(|state| state.random.between(950, 1050));
    loop {
        let gate = Arc::new(Gate::default());
        let process = sim.with(|state| {
            let offset_ms = state.random.below(1_000_000);
            let operator_state = &mut state.operators[operator];
            (operator_state.gate, operator_state.starts, operator_state.leads) =
                (Arc::clone(&gate), operator_state.starts + 1, false);

            let identity = format!("operator-{operator}-{}", operator_state.starts);
            state.log_event(|| format!("{identity} starts"));
            let process =
                Process { operator, identity, rate, offset_ms, leader_until: Mutex::new(None), goes: Notify::new() };
            let process = Arc::new(process);
            state.operators[operator].process = Some(Arc::clone(&process));
            process
        });
        let (mut lost, tasks) = start(&sim, Arc::clone(&process), &gate, &policy);
        tokio::select! {
            biased;
            () = gate.killed.notified() => {}
            // Stop all tasks that can act before releasing the Lease.
            () = gate.stopped.notified() => {
                tasks.iter().for_each(JoinHandle::abort);
                process.goes.notify_one();
                drop(timeout(Duration::from_millis(SHUTDOWN_MS), &mut lost).await);
            }
            _ = &mut lost => {}
        }
        lost.abort();
        tasks.iter().for_each(JoinHandle::abort);
        let pause_ms = sim.with(|state| {
            state.operators[operator].leads = false;
            state.log_event(|| format!("operator {operator} ends"));
            state.random.between(200, 2000)
        });
        pause(pause_ms).await;
    }
}

type Started = (JoinHandle<()>, Vec<JoinHandle<()>>);

/// Starts the tasks of a process. Returns the election task and the other tasks. The election task ends when leadership
/// is lost, which ends the process.
fn start(sim: &Arc<Sim>, process: Arc<Process>, gate: &Arc<Gate>, policy: &Policy) -> Started {
    let (desired, quarantine, history, probed) = sim.with(|state| {
        let mut policy = policy.clone();
        state.spec_changes().write(&mut policy);
        let api = &state.api;
        let (semi_sync, known) = (api.members.clone(), api.remembered());
        let probed = state.probed(&policy);
        let new = Desired::new(policy, api.primary.clone(), api.epoch);
        (
            Desired { semi_sync, known, workload: api.workload.clone(), ..new },
            api.quarantine.clone(),
            api.history(state.fleet.now),
            probed,
        )
    });
    let desired = ClusterWatch::new(desired, &quarantine);
    let (desired_receiver, watched) =
        (desired.engine.subscribe(), desired.rebuild.as_ref().map(watch::Sender::subscribe));
    let (history, history_receiver) = watch::channel(history);
    let (probe_results, looks_receiver) = mpsc::channel(PROBE_QUEUE);
    let (view_sender, mut view) = watch::channel(None);
    let (watching_sender, watching) = watch::channel(ClusterProbeSchedule::default());
    let ports = Arc::new(Ports::new(Arc::clone(sim), Arc::clone(&process)));
    let inputs = Inputs {
        probe_results: looks_receiver,
        desired: desired_receiver,
        history: history_receiver,
        state_requests: mpsc::channel(1).1,
    };
    let outputs = Outputs { view: view_sender, watching: watching_sender, picture: watch::Sender::default() };
    sim.with(|state| {
        state.operators[process.operator].cluster_state = state.standby.map(|_| outputs.picture.subscribe())
    });
    let key = ClusterKey { namespace: "default".to_owned(), name: "shop".to_owned() };
    let engine = Cluster::new(key, &process.identity, Arc::clone(&ports), inputs, outputs).run();
    let mut tasks = Vec::new();
    if let Some(watched) = watched {
        let ((for_report, reported), (for_rebuild, rebuild_view)) = (watch::channel(None), watch::channel(None));
        let inputs = rebuild::Inputs { desired: watched, history: history.subscribe(), view: rebuild_view.clone() };
        tasks.extend([
            spawn(sim, gate, forward_view(std::mem::replace(&mut view, reported), [for_report, for_rebuild])),
            spawn(sim, gate, rebuild::run(Arc::clone(&ports), inputs)),
            spawn(sim, gate, report_quarantined(Arc::clone(&ports), rebuild_view)),
        ]);
    }
    tasks.extend([
        spawn(sim, gate, engine),
        spawn(sim, gate, feed(Arc::clone(sim), process.operator, desired, history)),
        spawn(sim, gate, report(Arc::clone(&ports), view)),
    ]);
    let mut paces = Vec::new();
    for server in &probed {
        let (pace, receiver) = watch::channel(ProbeSchedule::of(server, &ClusterProbeSchedule::default()));
        let probe =
            probes::watch(Arc::clone(sim), Arc::clone(&process), server.clone(), receiver, probe_results.clone());
        tasks.push(spawn(sim, gate, probe));
        paces.push((server.clone(), pace));
    }
    tasks.push(spawn(sim, gate, probes::set_pace(watching, paces)));
    (spawn(sim, gate, lead(Arc::clone(sim), process)), tasks)
}

/// Spawns a task of a process. A panic in the task fails the whole run.
pub fn spawn<F: Future<Output = ()> + Send + 'static>(sim: &Arc<Sim>, gate: &Arc<Gate>, inner: F) -> JoinHandle<()> {
    let task = Task { gate: Arc::clone(gate), inner: Box::pin(inner) };
    let sim = Arc::clone(sim);
    tokio::spawn(async move {
        if AssertUnwindSafe(task).catch_unwind().await.is_err() {
            sim.with(|state| state.fleet.fail(|| "an operator panicked".to_owned()));
        }
    })
}

/// Runs the leader election until leadership is lost.
async fn lead(sim: Arc<Sim>, process: Arc<Process>) {
    let mut election = Election::new(&process.identity, Timing::FAST);
    let mut input = Input::Tick;
    loop {
        let effect = election.step(process.clock(sim.now()), input);
        let led = std::mem::replace(&mut *process.leader_until.lock().unwrap(), election.leader_until());
        sim.with(State::check_single_leader);
        if led.is_some() != election.leader_until().is_some() {
            sim.with(|state| state.log_event(|| format!("{} leads: {}", process.identity, led.is_none())));
        }
        let call = match effect {
            Effect::Sleep { ms } => {
                input = tokio::select! {
                    biased;
                    () = process.goes.notified() => Input::Shutdown,
                    () = pause(process.wait_ms(ms.max(1))) => Input::Tick,
                };
                continue;
            }
            Effect::Stop(_) => return,
            Effect::Get => sim.call(process.operator, |api, _| api.lease()).boxed(),
            Effect::Create(claim) => sim.call(process.operator, move |api, _| api.take_lease(None, &claim)).boxed(),
            Effect::Replace { over, claim } => {
                sim.call(process.operator, move |api, _| api.take_lease(Some(&over), &claim)).boxed()
            }
        };
        let longest = Duration::from_millis(process.wait_ms(Timing::FAST.retry_ms()));
        input = timeout(longest, call).await.ok().flatten().unwrap_or(Input::Failed);
    }
}

/// Delivers the `MysqlCluster` to the cluster's task and, if rebuilds are enabled, to the rebuild task.
struct ClusterWatch {
    engine: watch::Sender<Desired>,
    rebuild: Option<watch::Sender<Arc<Watched>>>,
}

impl ClusterWatch {
    fn new(desired: Desired, quarantine: &Quarantine) -> Self {
        let rebuild = desired.policy.failover.rebuild.then(|| watch::Sender::new(Watched::new(&desired, quarantine)));
        let watch = Self { engine: watch::Sender::new(desired), rebuild };
        watch.deliver(quarantine, |_| {});
        watch
    }

    fn deliver(&self, quarantine: &Quarantine, change: impl FnOnce(&mut Desired)) {
        self.engine.send_modify(|desired| {
            change(desired);
            desired.policy.rebuilding = quarantine.unusable(desired.primary.as_ref());
        });
        if let Some(rebuild) = &self.rebuild {
            rebuild.send_replace(Watched::new(&self.engine.borrow(), quarantine));
        }
    }
}

/// Simulates the watches, which deliver the API server's state in order after a delay. A lost event is not resent, but
/// the next event contains its changes.
async fn feed(sim: Arc<Sim>, operator: usize, desired: ClusterWatch, history: watch::Sender<History>) {
    let (mut seen, mut round, mut shown) = (0, 0_u64, Vec::new());
    let mut wanted = SpecChanges::default();
    loop {
        round += 1;
        let read = sim.with(|state| {
            let late_ms = state.watch_late_ms;
            let delay_ms = state.random.between(1, 20) + state.random.below(late_ms + 1);
            let reachable = !state.api_out && !state.operators[operator].cut_from_api;
            let (api, spec_changes) = (&state.api, state.spec_changes());
            let due = reachable && (api.writes != seen || spec_changes != wanted || round.is_multiple_of(AGE_ROUNDS));
            due.then(|| {
                (
                    api.writes,
                    api.primary.clone(),
                    api.epoch,
                    api.members.clone(),
                    (api.remembered(), api.workload.clone(), api.quarantine.clone()),
                    api.history(state.fleet.now),
                    delay_ms,
                    spec_changes,
                )
            })
        });
        let Some((writes, primary, epoch, members, (known, workload, quarantine), records, delay_ms, spec_changes)) =
            read
        else {
            pause(FEED_MS).await;
            continue;
        };
        pause(delay_ms).await;
        (seen, wanted) = (writes, spec_changes);
        let again = sim.with(|state| state.replay.then(|| state.random.index(shown.len())));
        if let Some((primary, epoch, members, quarantine, records)) =
            again.and_then(|number| shown.get(number).cloned())
        {
            desired.deliver(&quarantine, |desired| {
                (desired.primary, desired.epoch, desired.semi_sync) = (primary, epoch, members);
            });
            history.send_replace(records);
            pause(delay_ms).await;
        }
        let lost = || sim.with(|state| state.happens(state.watch_loses));
        let (cluster_lost, records_lost) = (lost(), lost());
        shown.push((primary.clone(), epoch, members.clone(), quarantine.clone(), records.clone()));
        if !cluster_lost {
            desired.deliver(&quarantine, |desired| {
                (desired.primary, desired.epoch, desired.semi_sync, desired.known) = (primary, epoch, members, known);
                desired.workload = workload;
                wanted.write(&mut desired.policy);
            });
        }
        if !records_lost {
            history.send_replace(records);
        }
    }
}

/// Simulates the leader's writes outside recoveries: the status, and the routing while no recovery is running.
async fn report(ports: Arc<Ports>, mut view: watch::Receiver<Option<ClusterView>>) {
    let (sim, process) = (&ports.sim, &ports.process);
    let mut round = 0_u64;
    loop {
        let shown = view.borrow_and_update().clone();
        let leads = process.leads(sim.now());
        sim.with(|state| {
            let operator_state = &mut state.operators[process.operator];
            operator_state.led_since = if operator_state.leads { operator_state.led_since } else { state.fleet.now };
            operator_state.leads = leads;
            if let Some(shown) = &shown {
                state.check_explanations(shown);
            }
            state.operators[process.operator].view.clone_from(&shown);
        });
        round += 1;
        if let Some(shown) = shown.filter(|_| leads) {
            ports.show(&shown).await;
            if shown.recovering.is_none() && shown.primary_accepts_clients() && ports.process.leads(sim.now()) {
                let newest = view.clone();
                ports.keep_routed(shown.primary.as_ref(), round.is_multiple_of(ROUTING_ROUNDS), &newest).await;
            }
        }
        if !leads {
            ports.forget_route();
        }
        tokio::select! {
            biased;
            changed = view.changed() => if changed.is_err() { return },
            () = pause(process.wait_ms(ROUND_MS)) => {}
        }
    }
}
