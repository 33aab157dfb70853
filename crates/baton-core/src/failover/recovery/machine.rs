//! The failover state machine. It takes events and returns effects, and does no I/O.
//!
//! The steps follow design.md, "Failing over". Every effect is idempotent. A machine resumed from a record starts by
//! fencing again, which is always safe, unless the record shows that the new primary is writable. The engine performs
//! the effects and passes their results back, but only while its leadership is certain.
//!
//! ```text
//! Begin --> Fence <--> Promote --> Route --> Complete --> Done (Succeeded)
//!             |           |
//!             +-- abort --+--> [Reopen] --> Restore --> Done (Failed or Refused)
//!
//! Begin --> Reopen --> Restore --> Done         a read-only primary is made writable again
//! Begin or Complete --> Handoff --> Done        a Job resumes the recovery from its record
//! ```
//!
//! `Promote` returns to `Fence` if the chosen server fails, or if a replica must be stopped again.
//!
//! | Stage | Module | Work |
//! | --- | --- | --- |
//! | Begin | `persist` | creates the record and acquires its epoch |
//! | Fence | `fence`, `select`, `own_transactions`; `forced`, `switchover`, `guided` | stops the receivers and chooses the new primary |
//! | Promote | `promote`, `catch_up`, `semi_sync`, `ack_wait` | relay log, lock, semi-sync, epoch row, then `Action::Unfence` |
//! | Route | `route` | routes clients to the new primary |
//! | Complete | `complete`, `repoint` | repoints the remaining replicas |
//! | Reopen | `reopen` | makes the old primary writable again |
//! | Restore | `abort` | restarts the stopped receivers |
//! | Handoff | `job` | hands the record off to a Job |

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Phase, Recovery, Stored, ack_wait::AckWait, forced::Forced, job::Handoff, member::Member,
    old_primary::OldPrimaryState, persist::Persisted, promote::Promotion, reopen::Reopening, route::Routing,
    select::Selection,
};
use crate::model::{
    action::{Action, ActionError},
    durability::Durability,
    id::ServerAddr,
    observation::Observation,
    policy::Policy,
    time::Mono,
};

/// Timeout of an ordinary action on a server, in milliseconds. It grows on a server whose actions keep timing out.
pub(super) const ACTION_MS: u64 = 1000;
/// Largest factor by which the timeout of an action grows.
const TIMEOUT_FACTOR_MAX: u64 = 4;
/// Delay before a failed action, routing change or record write is retried, in milliseconds.
pub(super) const RETRY_MS: u64 = 300;
/// Safety margin before the end of leadership, in milliseconds. An irrevocable action must start at least this long
/// before its deadline, and the deadline is this long before leadership ends.
pub(super) const MARGIN_MS: u64 = 150;

/// I/O that the failover state machine asks the engine to perform. At most one action per server is in flight.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Create the `MysqlFailover` record, and acquire its epoch by compare-and-swap.
    Begin,
    /// Persist the `MysqlFailover` record.
    Save,
    /// Route writes to this server, or to none.
    Route(Option<ServerAddr>),
    /// Run an action on a server, with a timeout in milliseconds.
    Act(ServerAddr, Action, u64),
    /// Create the Job that the `MysqlFailover` record names.
    StartJob,
    /// Hand the recovery off to the Job by persisting the `MysqlFailover` record without an executor.
    Leave,
    /// The state machine has finished.
    Finish,
}

/// An input of the failover state machine: the result of an [`Effect`], a probe, or the passing of time.
#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    /// The first event after the state machine is created.
    Start,
    /// Result of creating the `MysqlFailover` record and acquiring its epoch.
    Begun(Result<(), String>),
    /// The `MysqlFailover` record was created, but a user-defined hook vetoed the recovery for this reason.
    Vetoed(String),
    /// Result of persisting the `MysqlFailover` record, with the values that the write contained.
    Saved(Stored, Result<(), String>),
    /// Result of creating the Job that is to execute the recovery.
    JobStarted(Result<(), String>),
    /// Result of the handoff to the Job. After an error, the write may or may not have been applied.
    Left(Result<(), String>),
    /// Result of routing writes to this server, or to none.
    Routed(Option<ServerAddr>, Result<(), String>),
    /// Result of an action on a server. A success includes a probe taken after the action.
    Acted(ServerAddr, Result<Box<Observation>, ActionError>),
    /// A periodic probe of the old primary succeeded.
    OldAnswers(Box<Observation>),
    /// A periodic probe of a server other than the old primary succeeded.
    Looked(ServerAddr, Box<Observation>),
    /// Time has passed.
    Tick,
}

/// The current time and the executor's remaining right to act, passed in with every event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Gate {
    /// Current time.
    pub now: Mono,
    /// Time until which the leader's Lease, or the Job's executor lease, is certainly valid.
    pub leader_until: Mono,
}

impl Gate {
    /// Returns how much longer the executor may act, in milliseconds.
    pub fn remaining_ms(&self) -> u64 {
        self.leader_until.since_ms(self.now)
    }
}

/// Current stage of the state machine. Stages exist only in memory, and are more detailed than the persisted phase.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    Begin,
    Fence,
    Promote,
    Route,
    Complete,
    /// The recovery is being handed off to a Job.
    Handoff,
    /// Stopped receivers are being restarted, without a promotion. The recovery then ends in the given phase.
    Restore(Phase),
    /// The old primary is being made writable again. `Restore` follows.
    Reopen,
    Done,
}

/// State machine for the recovery of one primary.
#[derive(Debug, Clone)]
pub struct Machine {
    pub(super) record: Recovery,
    pub(super) policy: Policy,
    /// Semi-sync guarantee of the old primary, which determines the fencing quorum.
    pub(super) durability: Durability,
    pub(super) stage: Stage,
    pub(super) clock: Clock,
    pub(super) old: OldPrimaryState,
    /// Replicas of the old primary, including the chosen server.
    pub(super) members: BTreeMap<ServerAddr, Member>,
    /// Former addresses of servers whose pods were recreated.
    pub(super) former_addrs: BTreeSet<ServerAddr>,
    /// Action in flight on each server, with its start time.
    pub(super) in_flight: BTreeMap<ServerAddr, (Action, Mono)>,
    /// Number of actions that have timed out on each server.
    pub(super) timeouts: BTreeMap<ServerAddr, u64>,
    /// Set if the old primary may be alive: in a forced failover, a switchover, or a failover for stalled commits.
    pub(super) forced: Option<Forced>,
    pub(super) selection: Selection,
    pub(super) promotion: Promotion,
    pub(super) ack_wait: AckWait,
    pub(super) routing: Routing,
    pub(super) persisted: Persisted,
    pub(super) reopen: Reopening,
    pub(super) handoff: Handoff,
}

/// Times from which the state machine measures its deadlines.
#[derive(Debug, Clone)]
pub(super) struct Clock {
    /// Time of the first sign of the failure. The times in the `MysqlFailover` record are relative to it.
    pub(super) first_sign: Mono,
    /// Start of the state machine's current stage, or of the current wait within it.
    pub(super) stage_since: Mono,
    /// Last time in the current stage at which a replica's executed GTID set changed.
    pub(super) progress_at: Mono,
    /// Earliest time at which a failed action is retried.
    pub(super) retry_at: Mono,
}

impl Machine {
    /// Returns the current state of the `MysqlFailover` record.
    pub fn record(&self) -> &Recovery {
        &self.record
    }

    /// Returns the `MysqlFailover` record for the caller to add details, such as its name and evidence.
    pub fn record_mut(&mut self) -> &mut Recovery {
        &mut self.record
    }

    /// Checks whether the state machine has nothing more to do.
    pub fn finished(&self) -> bool {
        self.stage == Stage::Done && self.persisted.retry_at.is_none()
    }

    /// Processes one event and returns the effects (I/O) that the caller must perform.
    pub fn step(&mut self, gate: Gate, event: Event) -> Vec<Effect> {
        let mut effects = Vec::new();
        match event {
            Event::Start => self.start(gate, &mut effects),
            Event::Begun(result) => self.on_begun(gate, result, &mut effects),
            Event::Vetoed(reason) => self.on_vetoed(gate, reason, &mut effects),
            Event::Saved(stored, result) => self.on_saved(gate, stored, result.is_ok()),
            Event::JobStarted(result) => self.on_job_started(gate, result, &mut effects),
            Event::Left(result) => self.on_handed_off(gate, result.is_ok(), &mut effects),
            Event::Routed(Some(to), result) if self.is_route_back(&to) => self.on_routed_back(gate, result.is_ok()),
            Event::Routed(target, result) => self.on_routed(gate, target.as_ref(), result, &mut effects),
            Event::Acted(server, result) => self.on_acted(gate, &server, result),
            Event::OldAnswers(probe) if self.is_guided() => {
                self.on_replica_probed(gate, &self.record.old_primary.clone(), &probe);
            }
            Event::OldAnswers(probe) => self.on_old_probed(gate, *probe, &mut effects),
            Event::Looked(server, probe) => self.on_replica_probed(gate, &server, &probe),
            Event::Tick => {}
        }
        self.advance(gate, &mut effects);
        effects
    }

    fn start(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        self.clock.stage_since = gate.now;
        match self.record.phase {
            Phase::Pending => self.begin(gate, effects),
            phase if phase.finished() => {
                self.stage = Stage::Done;
                effects.push(Effect::Finish);
            }
            // Clients may be writing to the new primary, so do not fence again.
            phase if phase.promoted() => {
                self.enter(Stage::Route, Phase::Promoting, gate);
                self.start_job(effects);
            }
            _ => {
                self.enter_first_stage(gate, effects);
                self.start_job(effects);
            }
        }
    }

    /// Starts fencing, or making the primary writable again, after the `MysqlFailover` record has been persisted.
    pub(super) fn enter_first_stage(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        match self.record.cause.reopens() {
            true => self.enter_reopening(Phase::Succeeded, gate, effects),
            false if self.is_guided() => self.enter(Stage::Fence, Phase::Fencing, gate),
            false => self.enter_fencing(gate, effects),
        }
    }

    /// Emits every `Effect` that is possible in the state machine's current state.
    fn advance(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        if self.persisted.retry_at.is_some_and(|at| gate.now >= at) && !self.may_be_handed_off() {
            self.persisted.retry_at = None;
            effects.push(Effect::Save);
        }
        self.abort_failed_switchover(gate, effects);
        if matches!(self.stage, Stage::Fence | Stage::Promote) {
            self.withdraw_route(gate, effects);
        }
        match self.stage {
            Stage::Begin | Stage::Done => {}
            Stage::Fence if self.is_guided() => self.advance_guided(gate, effects),
            Stage::Fence => self.advance_fence(gate, effects),
            Stage::Promote => self.advance_promotion(gate, effects),
            Stage::Route => self.advance_routing(gate, effects),
            Stage::Complete => self.advance_completion(gate, effects),
            Stage::Handoff => self.advance_handoff(gate, effects),
            Stage::Restore(phase) => self.advance_restoring(phase, gate, effects),
            Stage::Reopen => self.advance_reopening(gate, effects),
        }
    }

    /// Starts an action on a server, unless another one is in flight there.
    pub(super) fn act(
        &mut self,
        gate: Gate,
        server: &ServerAddr,
        action: Action,
        timeout_ms: u64,
        effects: &mut Vec<Effect>,
    ) {
        if self.in_flight.contains_key(server) {
            return;
        }
        if let Some(member) = self.members.get_mut(server) {
            if matches!(action, Action::WriteEpoch { .. }) {
                // The epoch write is the point of no return. Persist that the old primary is fenced, so that a later
                // executor does not wait for it.
                let detached_at = self.forced.as_mut().and_then(|forced| forced.detached_at.take());
                effects.extend(detached_at.map(|_| Effect::Save));
                self.record.timings.fenced = self.record.timings.fenced.or(detached_at);
            }
            member.note_sent(&action);
        }
        let timeout_ms = self.grown_timeout(gate, server, &action, timeout_ms);
        self.in_flight.insert(server.clone(), (action.clone(), gate.now));
        effects.push(Effect::Act(server.clone(), action, timeout_ms));
    }

    /// Returns the factor by which timeouts on `server` have grown. It rises with every second timeout.
    pub(super) fn timeout_factor(&self, server: &ServerAddr) -> u64 {
        (1 + self.timeouts.get(server).copied().unwrap_or_default() / 2).min(TIMEOUT_FACTOR_MAX)
    }

    /// Returns the timeout of `action` on a server that may be slow. It never grows beyond leadership, nor for the write
    /// block of a switchover, during which clients wait.
    fn grown_timeout(&self, gate: Gate, server: &ServerAddr, action: &Action, timeout_ms: u64) -> u64 {
        let factor = if *action == Action::BlockWrites { 1 } else { self.timeout_factor(server) };
        let lease_ms = gate.remaining_ms().saturating_sub(MARGIN_MS);
        timeout_ms.saturating_mul(factor).min(lease_ms).max(timeout_ms)
    }

    pub(super) fn enter(&mut self, stage: Stage, phase: Phase, gate: Gate) {
        self.stage = stage;
        self.record.phase = phase;
        self.clock.stage_since = gate.now;
        self.clock.progress_at = gate.now;
        self.clock.retry_at = gate.now;
        self.ack_wait.restart();
    }

    /// Returns the milliseconds since the first sign of the failure.
    pub(super) fn elapsed(&self, gate: Gate) -> u64 {
        gate.now.since_ms(self.clock.first_sign)
    }
}
