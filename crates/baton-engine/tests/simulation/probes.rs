//! Simulated probe loop of one operator for one server. Like `crates/baton-mysql/src/watch`, it follows the engine's
//! probe schedule and notices a closed connection immediately.

use std::{collections::BTreeSet, sync::Arc};

use baton_core::model::{
    id::ServerAddr,
    observation::{Commits, Failure, FailureKind, Observation, ProbeResult},
    policy::Policy,
    time::Mono,
};
use baton_engine::probe_schedule::ClusterProbeSchedule;
use tokio::sync::{mpsc, watch};

use super::{
    operator::Process,
    readers::{failure_at, is_outside},
    server::{Power, Server, addr_of, index_of, life_of},
    sim::{Sim, State, pause},
};

/// Pause between connection attempts, in milliseconds.
const RETRY_MS: u64 = 100;

/// Polling interval for a probe that has no response yet, in milliseconds.
const UNANSWERED_MS: u64 = 10;

/// Polling interval for a pod that does not exist yet, in milliseconds.
const UNMADE_MS: u64 = 200;

/// Interval between full probes, which also read rarely changing values, in milliseconds.
const SLOW_MS: u64 = 1000;

/// Probe schedule of one server.
#[derive(Debug, Clone, PartialEq)]
pub struct ProbeSchedule {
    interval_ms: u64,
    answer_ms: u64,
    hurry_ms: Option<u64>,
    /// Whether the server is the primary. Its probes also report waiting commits.
    held: bool,
}

impl ProbeSchedule {
    pub fn of(addr: &ServerAddr, watching: &ClusterProbeSchedule) -> Self {
        Self {
            interval_ms: watching.servers.get(addr).copied().unwrap_or(100),
            answer_ms: watching.answer_ms.max(100),
            hurry_ms: watching.hurry_ms,
            held: watching.primary.as_ref() == Some(addr),
        }
    }
}

/// Time and values of the last full probe.
#[derive(Debug, Default)]
struct FullProbe {
    at: Option<Mono>,
    commits: Option<Commits>,
}

impl FullProbe {
    /// Makes a probe report the values of the last full probe, as a real one does. With `slow`, every probe of the
    /// primary is a full one. The first probe on a new connection always is.
    fn fill(&mut self, result: &mut ProbeResult, held: bool, slow: bool) {
        let Ok(seen) = result else {
            *self = Self::default();
            return;
        };
        if held && slow || self.at.is_none_or(|at| seen.at.since_ms(at) >= SLOW_MS) {
            *self = Self { at: Some(seen.at), commits: seen.commits.filter(|_| held) };
        }
        seen.commits = self.commits;
    }
}

/// Forwards the engine's probe schedule to the probe loops. Each loop has its own channel, because tokio wakes the
/// receivers of a shared channel in a random order that the seed does not control.
pub async fn set_pace(
    mut watching: watch::Receiver<ClusterProbeSchedule>,
    paces: Vec<(ServerAddr, watch::Sender<ProbeSchedule>)>,
) {
    while watching.changed().await.is_ok() {
        let wanted = watching.borrow_and_update().clone();
        for (addr, pace) in &paces {
            let wanted = ProbeSchedule::of(addr, &wanted);
            pace.send_if_modified(|old| {
                // A change of `held` alone does not trigger an immediate probe.
                let changed = ProbeSchedule { held: wanted.held, ..old.clone() } != wanted;
                *old = wanted;
                changed
            });
        }
    }
}

impl State {
    /// Returns all addresses that are probed in this run. The engine ignores results for an address that is not part of
    /// the cluster yet.
    pub fn probed(&self, policy: &Policy) -> Vec<ServerAddr> {
        let found = self.fleet.servers.iter().filter(|server| self.fleet.lists_replicas && !server.hidden);
        let addresses = |server: &Server| {
            let index = server.index;
            (0..self.changes.lives()).map(move |life| addr_of(index, life))
        };
        let found: BTreeSet<_> = found.flat_map(addresses).chain(self.fleet.reader_addresses()).collect();
        found.union(&policy.servers.keys().cloned().collect()).cloned().collect()
    }
}

pub async fn watch(
    sim: Arc<Sim>,
    process: Arc<Process>,
    addr: ServerAddr,
    mut paces: watch::Receiver<ProbeSchedule>,
    results: mpsc::Sender<(ServerAddr, ProbeResult)>,
) {
    // Do not probe the address of a pod that does not exist yet.
    while !is_outside(&addr) && sim.with(|state| state.fleet.servers[index_of(&addr)].life < life_of(&addr)) {
        pause(UNMADE_MS).await;
    }
    let slow = sim.with(|state| state.manages_semi_sync());
    let (mut failing, mut full) = (false, FullProbe::default());
    loop {
        let pace = paces.borrow_and_update().clone();
        let mut result = probe(&sim, &process, &addr, pace.answer_ms).await;
        full.fill(&mut result, pace.held, slow);

        let again = std::mem::replace(&mut failing, result.is_err());
        if results.send((addr.clone(), result)).await.is_err() {
            return;
        }
        let pause_ms = match (failing, again) {
            (true, false) => 0,
            (true, true) => RETRY_MS,
            (false, _) => pace.hurry_ms.unwrap_or(pace.interval_ms),
        };
        await_next_probe(&sim, &process, &addr, &mut paces, pause_ms).await;
    }
}

/// Waits until the next probe is due, the schedule switches to the fast rate, or the connection closes.
async fn await_next_probe(
    sim: &Arc<Sim>,
    process: &Process,
    addr: &ServerAddr,
    paces: &mut watch::Receiver<ProbeSchedule>,
    pause_ms: u64,
) {
    let wait = pause(process.wait_ms(pause_ms));
    tokio::pin!(wait);
    loop {
        tokio::select! {
            biased;
            () = sim.deaths.notified() => {
                let server = index_of(addr);
                let closed = |state: &mut State| {
                    let dropped = state.operators[process.operator].responses_dropped.contains(&server);
                    state.fleet.servers[server].power == Power::Dead && !dropped
                };
                if !is_outside(addr) && sim.with(closed) {
                    return;
                }
            }
            Ok(()) = paces.changed() => {
                if paces.borrow_and_update().hurry_ms.is_some() {
                    return;
                }
            }
            () = &mut wait => return,
        }
    }
}

async fn probe(sim: &Arc<Sim>, process: &Process, addr: &ServerAddr, answer_ms: u64) -> ProbeResult {
    let operator = process.operator;
    let began = process.clock(sim.now());
    let (there_ms, back_ms) = sim.with(|state| {
        let late_ms = if state.random.chance(5) { state.random.below(60) } else { 0 };
        (state.random.between(0, 1), late_ms)
    });
    pause(there_ms).await;
    let mut found = None;
    while found.is_none() && process.clock(sim.now()).since_ms(began) < answer_ms {
        found = sim.with(|state| respond(state, operator, addr));
        if found.is_none() {
            pause(UNANSWERED_MS).await;
        }
    }
    let Some(result) = found else {
        let at = process.clock(sim.now());
        return Err(Failure { at, ..failure(FailureKind::Silent) });
    };
    pause(back_ms).await;
    let at = process.clock(sim.now());
    match result {
        Ok(mut seen) => {
            (seen.at, seen.took_ms) = (at, at.since_ms(began));
            Ok(seen)
        }
        Err(failure) => Err(Failure { at, ..failure }),
    }
}

/// Returns a server's response to a probe, or `None` if no response arrives.
fn respond(state: &State, operator: usize, addr: &ServerAddr) -> Option<ProbeResult> {
    if is_outside(addr) {
        return Some(failure_at(addr)).filter(|kind| *kind != FailureKind::Silent).map(|kind| Err(failure(kind)));
    }
    let (operator_state, server) = (&state.operators[operator], index_of(addr));
    let found = &state.fleet.servers[server];
    if operator_state.requests_dropped.contains(&server)
        || operator_state.responses_dropped.contains(&server)
        || !found.is_at(addr)
    {
        return None;
    }
    match found.power {
        Power::Running => {
            let commits = Some(found.commits(state.fleet.now));
            Some(Ok(Box::new(Observation { commits, ..state.fleet.look(server) })))
        }
        Power::Frozen => None,
        Power::Dead => Some(Err(failure(FailureKind::Refused))),
    }
}

fn failure(kind: FailureKind) -> Failure {
    Failure { at: Mono(0), kind, message: format!("{kind:?}").to_lowercase() }
}
