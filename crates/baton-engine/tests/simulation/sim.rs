//! Core of the simulation: all simulated state behind one lock, the operators' network access to it, and the task that
//! processes events.
//!
//! Everything runs on one thread with tokio's paused clock. Tasks run in the order in which they become ready. When
//! none is ready, the clock jumps to the next timer. All randomness comes from the seed, so the same seed always gives
//! the same events.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, PoisonError},
};

use baton_core::{
    model::policy::Policy,
    report::status::ClusterView,
    rules::{Rule, holds},
};
use baton_engine::cluster_state::ClusterState;
use tokio::{
    sync::{Notify, mpsc, oneshot, watch},
    time::{Duration, Instant, sleep},
};

use super::{
    api::Api,
    changed::Changes,
    check,
    faults::Faults,
    fleet::{Event, Fleet},
    job::Offer,
    operator::{Gate, Process},
    random::Random,
    readiness::ReadinessClaim,
    rebuilds::Rebuilds,
    server::Power,
    standby::Standby,
    statements::{Response, Statement},
};

/// Simulated time at the start of a run, in milliseconds. It is above zero so that earlier times are representable.
pub const START_MS: u64 = 100_000;
/// Polling interval for a statement that is still executing, in milliseconds.
const EXECUTING_POLL_MS: u64 = 3;
/// Retransmission interval for a statement that a network partition blocks, in milliseconds.
const RETRANSMIT_MS: u64 = 100;
/// Maximum number of lines in the log of a run.
const LOG_MAX: usize = 400_000;

/// The simulation's state for one operator replica: its current process, and what it can reach.
#[derive(Debug, Default)]
pub struct OperatorState {
    pub gate: Arc<Gate>,
    pub leads: bool,
    pub view: Option<ClusterView>,
    /// The state from which the head of a standby is chosen.
    pub cluster_state: Option<watch::Receiver<Option<Arc<ClusterState>>>>,
    /// Servers that do not receive this operator's traffic.
    pub requests_dropped: BTreeSet<usize>,
    /// Servers whose traffic this operator does not receive.
    pub responses_dropped: BTreeSet<usize>,
    pub cut_from_api: bool,
    /// Servers that became unreachable for this operator at the same time, if they are a majority.
    pub isolated: BTreeSet<usize>,
    /// The current or most recent process.
    pub process: Option<Arc<Process>>,
    pub led_since: u64,
    /// Number of process starts.
    pub starts: u64,
}

#[derive(Debug)]
pub struct State {
    pub fleet: Fleet,
    pub api: Api,
    pub operators: Vec<OperatorState>,
    /// The policy for Jobs, or `None` if the run has no Jobs. Jobs use the last entry of `operators`.
    pub jobs: Option<Policy>,
    /// Whether a Job is already running when a failover begins.
    pub jobs_wait: bool,
    /// The channel to each record's waiting Job.
    pub offers: BTreeMap<String, mpsc::Sender<Offer>>,
    /// Whether the Lease is still to lapse after the last write of a recovery.
    pub lapses: bool,
    pub faults: Faults,
    pub random: Random,
    pub api_out: bool,
    pub api_slow_ms: u64,
    pub watch_late_ms: u64,
    /// Percentage of API server calls whose request is lost, and of those whose response is lost.
    pub flaky: u64,
    pub replay: bool,
    /// Percentage of API server calls that fail without being executed. The next two fields are the percentages of
    /// writes that fail although they were executed, and of lost watch events.
    pub api_refuses: u64,
    pub api_fails: u64,
    pub watch_loses: u64,
    /// End time of the last fault that has started, or 0 if none has.
    pub trouble_at: u64,
    /// Number of API server writes when the cluster became idle, before the first fault.
    pub idle_writes: Option<u64>,
    /// Number of API server writes when the records were last checked.
    pub checked_writes: u64,
    /// Time since which the status has been healthy although clients cannot write.
    pub healthy_since: Option<u64>,
    pub block_ms: u64,
    /// Whether every server must replicate at the end, even if the status reports a problem for it.
    pub ends_healthy: bool,
    pub changes: Changes,
    pub rebuilds: Rebuilds,
    pub standby: Option<Standby>,
    /// Whether a server with a new disk may also lose its replication configuration.
    pub bare_wipes: bool,
    pub clients_stopped: bool,
    pub healed: bool,
    /// The failure for which I13 is being checked.
    pub promise: Option<ReadinessClaim>,
    /// Whether the only fault is an outage of the primary, which lasts until the cluster is writable again.
    pub long_outage: bool,
    /// State at the last check of I1 and I4: the routed server, its `opened` number, and the number of confirmed
    /// commits.
    pub checked: Option<(usize, u64, u64)>,
    log: Option<Vec<String>>,
}

impl State {
    pub fn new(fleet: Fleet, api: Api, operators: usize, faults: Faults, random: Random, log: bool) -> Self {
        Self {
            fleet,
            api,
            operators: (0..operators).map(|_| OperatorState::default()).collect(),
            jobs: None,
            jobs_wait: false,
            offers: BTreeMap::new(),
            lapses: false,
            faults,
            random,
            api_out: false,
            api_slow_ms: 0,
            watch_late_ms: 0,
            flaky: 0,
            replay: false,
            api_refuses: 0,
            api_fails: 0,
            watch_loses: 0,
            trouble_at: 0,
            idle_writes: None,
            checked_writes: 0,
            healthy_since: None,
            block_ms: 0,
            ends_healthy: false,
            changes: Changes::default(),
            rebuilds: Rebuilds::default(),
            standby: None,
            bare_wipes: false,
            clients_stopped: false,
            healed: false,
            promise: None,
            long_outage: false,
            checked: None,
            log: log.then(Vec::new),
        }
    }

    pub fn log_event(&mut self, line: impl FnOnce() -> String) {
        if let Some(log) = self.log.as_mut().filter(|log| log.len() < LOG_MAX) {
            log.push(format!("{:>9.3} {}", (self.fleet.now as f64 - START_MS as f64) / 1000.0, line()));
        }
    }

    /// Returns true with the given probability. It draws no random number for 0 percent, so seeds without that fault
    /// keep their random sequence.
    pub fn happens(&mut self, percent: u64) -> bool {
        percent > 0 && self.random.chance(percent)
    }

    fn requests_arrive(&self, operator: usize, server: usize) -> bool {
        !self.operators[operator].requests_dropped.contains(&server)
    }

    fn answers_arrive(&self, operator: usize, server: usize) -> bool {
        !self.operators[operator].responses_dropped.contains(&server)
    }
}

/// A statement in transit to a server.
struct Sent {
    operator: usize,
    server: usize,
    session: u64,
    statement: Statement,
    until: u64,
}

#[derive(Debug)]
pub struct Sim {
    start: Instant,
    state: Mutex<State>,
    earlier: Notify,
    /// Signal that a server's process has died.
    pub deaths: Notify,
}

impl Sim {
    pub fn new(state: State) -> Arc<Self> {
        Arc::new(Self {
            start: Instant::now(),
            state: Mutex::new(state),
            earlier: Notify::new(),
            deaths: Notify::new(),
        })
    }

    pub fn now(&self) -> u64 {
        START_MS + u64::try_from(self.start.elapsed().as_millis()).unwrap()
    }

    /// Reads or changes the simulated state, and then checks the invariants.
    pub fn with<R>(&self, change: impl FnOnce(&mut State) -> R) -> R {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.fleet.now = self.now();
        let next = state.fleet.queue.keys().next().copied();
        let result = change(&mut state);
        check::always(&mut state);
        let first = state.fleet.queue.keys().next().copied();
        if first.is_some_and(|first| next.is_none_or(|next| first < next)) {
            self.earlier.notify_one();
        }
        result
    }

    pub fn log(&self) -> Vec<String> {
        self.with(|state| state.log.take()).unwrap_or_default()
    }

    /// Checks whether a panic occurred while the state was locked.
    pub fn panicked(&self) -> bool {
        self.state.is_poisoned()
    }

    /// Processes the event queue for as long as the run lasts.
    pub async fn pass_time(self: Arc<Self>) {
        loop {
            let next = self.with(|state| state.fleet.queue.keys().next().map(|(at, _)| *at));
            let wait_ms = next.map_or(1000, |at| at.saturating_sub(self.now()));
            if wait_ms > 0 {
                tokio::select! {
                    biased;
                    () = self.earlier.notified() => {}
                    () = sleep(Duration::from_millis(wait_ms)) => {}
                }
                continue;
            }
            let died = self.with(|state| {
                let dead = |state: &State| state.fleet.servers.iter().filter(|it| it.power == Power::Dead).count();
                let before = dead(state);
                if let Some((_, event)) = state.fleet.queue.pop_first() {
                    state.happen(event);
                }
                dead(state) > before
            });
            if died {
                self.deaths.notify_waiters();
            }
        }
    }

    /// Sends a statement to a server. It is executed even if the sender dies or freezes, but rejected if it would start
    /// after `within_ms`. The returned receiver fails if no response will come.
    pub fn send(
        self: &Arc<Self>,
        operator: usize,
        server: usize,
        session: u64,
        statement: Statement,
        within_ms: u64,
    ) -> oneshot::Receiver<Response> {
        let (answer, receiver) = oneshot::channel();
        let sim = Arc::clone(self);
        tokio::spawn(async move {
            let (there_ms, back_ms) = sim.with(|state| (state.random.between(0, 2), state.random.between(0, 2)));
            let until = sim.now() + within_ms;
            pause(there_ms).await;
            let sent = Sent { operator, server, session, statement, until };
            let Some(result) = sim.deliver_and_execute(&sent).await else { return };
            pause(back_ms).await;
            if sim.with(|state| state.answers_arrive(operator, server)) {
                drop(answer.send(result));
            }
        });
        receiver
    }

    /// Delivers and executes a statement. A statement that a partition delays arrives when the partition ends, even if
    /// the sender has stopped waiting. A connection attempt is dropped instead, which returns `None`.
    async fn deliver_and_execute(&self, sent: &Sent) -> Option<Response> {
        let Sent { operator, server, session, ref statement, until } = *sent;
        let taken = loop {
            let taken = self.with(|state| {
                let heard = state.requests_arrive(operator, server);
                heard.then(|| state.fleet.servers[server].take())
            });
            match taken {
                Some(taken) => break taken,
                None if matches!(statement, Statement::Connect(_)) => return None,
                None => pause(RETRANSMIT_MS).await,
            }
        };
        let Some((incarnation, ticket)) = taken else { return Some(Response::Gone) };
        let mut begun_at = None;
        loop {
            let answer = self.with(|state| {
                let found = &mut state.fleet.servers[server];
                if found.power == Power::Dead || found.incarnation != incarnation {
                    return Response::Gone;
                }
                // A server that was frozen executes its queued statements in order of arrival.
                if found.power == Power::Frozen || (begun_at.is_none() && found.begun + 1 != ticket) {
                    return Response::Wait;
                }
                let now = state.fleet.now;
                let begun = *begun_at.get_or_insert_with(|| {
                    found.begun += 1;
                    now
                });
                let first = begun == now;
                // On a real server, setting the clock back would let the late statement pass (`docs/design.md`, "Known
                // limits").
                if begun > until && holds(Rule::InTime) {
                    return Response::Refused(1242, "it came too late");
                }
                let answer = state.fleet.execute(server, session, statement, now - begun);
                if first {
                    state.check_statement(operator, server, statement, &answer);
                    state.log_event(|| {
                        format!("operator {operator} to server {server}: {statement:?} -> {}", short(&answer))
                    });
                    state.stepped();
                }
                answer
            });
            match answer {
                Response::Wait => pause(EXECUTING_POLL_MS).await,
                answer => return Some(answer),
            }
        }
    }

    /// Calls the API server. Returns `None` after an error or a lost response, in which case it is unknown whether the
    /// call took effect.
    pub async fn call<R: Send + 'static>(
        self: &Arc<Self>,
        operator: usize,
        change: impl FnOnce(&mut Api, u64) -> R + Send + 'static,
    ) -> Option<R> {
        let (answer, receiver) = oneshot::channel();
        let sim = Arc::clone(self);
        tokio::spawn(async move {
            let (there_ms, back_ms, lost, unanswered) = sim.with(|state| {
                let slow_ms = state.api_slow_ms;
                let (there_ms, back_ms) = (state.random.below(slow_ms + 3), state.random.below(slow_ms + 3));
                let flaky = state.flaky;
                (there_ms, back_ms, state.random.chance(flaky), state.random.chance(flaky))
            });
            let (refused, failed) =
                sim.with(|state| (state.happens(state.api_refuses), state.happens(state.api_fails)));
            pause(there_ms).await;
            let out = |state: &State| state.api_out || state.operators[operator].cut_from_api;
            let result = sim.with(|state| {
                let (now, before) = (state.fleet.now, state.api.changes());
                let result = (!lost && !refused && !out(state)).then(|| change(&mut state.api, now));
                result.filter(|_| !failed || state.api.changes() == before)
            });
            pause(back_ms).await;
            if let Some(result) = result.filter(|_| !unanswered && !sim.with(|state| out(state))) {
                drop(answer.send(result));
            }
        });
        receiver.await.ok()
    }
}

/// Formats a response for the log.
fn short(answer: &Response) -> String {
    let Response::Seen(seen) = answer else { return format!("{answer:?}") };
    let channel = seen.channels.iter().map(|channel| {
        let source = channel.source.as_ref().map(ToString::to_string).unwrap_or_default();
        format!(" {:?} from {source}, received {}", channel.receiver, channel.received)
    });
    format!("executed {}{}", seen.executed, channel.collect::<String>())
}

pub async fn pause(ms: u64) {
    if ms > 0 {
        sleep(Duration::from_millis(ms)).await;
    }
}

impl State {
    /// Processes one event from the queue.
    fn happen(&mut self, event: Event) {
        let fleet = &mut self.fleet;
        match event {
            Event::Deliver(replica) => fleet.deliver(replica),
            Event::Ack { from, to, set } => fleet.acknowledge(from, to, set),
            Event::Apply(replica, set) => fleet.apply(replica, &set),
            Event::Connect(replica, generation) => fleet.connect(replica, generation),
            Event::Silence(replica, generation) => fleet.fall_silent(replica, generation),
            Event::Write(server) => {
                let written = fleet.write(server);
                self.log_event(|| {
                    format!("a client writes to {server}: {}", if written { "taken" } else { "refused" })
                });
            }
            Event::Client => self.client(),
            Event::Fault(number) => self.inject(number),
            Event::Undo(number) => self.undo(number),
            Event::Boot(server) => self.boot(server),
            Event::Feed => self.advance_feed(),
            Event::Clone(server) => self.advance_clone(server),
            Event::Heal if self.healed => {}
            Event::Heal => self.heal(),
        }
    }
}
