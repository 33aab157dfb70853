//! Plans and tracks a `MysqlOperation`: a one-time change to replication that a user requests.
//!
//! An operation is a goal, not a script. Each pass derives the next action from the servers' current state, so any
//! leader can resume the operation at any point. An operation whose goal already holds succeeds without an action.

mod errant;
mod goal;
mod moves;
mod reset;

use std::collections::{BTreeMap, BTreeSet};

use self::goal::Context;
pub use self::reset::Kept;
use crate::{
    failover::{
        recovery::{Outcome, Recovery, StepRecord},
        seen::Seen,
    },
    model::{
        action::{Action, ActionError, PlannedAction},
        id::ServerAddr,
        policy::Policy,
        snapshot::{ServerState, Snapshot},
        time::Mono,
        topology::Topology,
    },
};

/// Time limit of a `MysqlOperation`, in milliseconds.
const TIME_LIMIT_MS: u64 = 120_000;
/// Time limit of an operation that a switchover waits for, in milliseconds.
const HURRIED_LIMIT_MS: u64 = 15_000;
/// Maximum wait for a precondition before a `MysqlOperation` has started, in milliseconds.
const PRECONDITION_WAIT_MS: u64 = 5000;
/// Maximum wait for the start of the recovery that makes the primary writable, in milliseconds.
const MAKE_WRITABLE_MS: u64 = 10_000;
/// Delay before the result of an action is evaluated, in milliseconds. A replication thread may stop shortly after it
/// was started.
const SETTLE_MS: u64 = 1000;
/// Number of failed actions after which a `MysqlOperation` fails.
const FAILURES_MAX: u32 = 3;
/// Maximum number of executed actions that the status of a `MysqlOperation` lists.
const STEPS_MAX: usize = 50;

/// The change that a `MysqlOperation` requests. "The server" is the server that the operation names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Task {
    /// Repoint the server to the given source, or to the primary if `None`.
    Relocate(Option<ServerAddr>),
    /// Repoint all replicas of the server to the given source, or to the primary if `None`.
    RelocateReplicas(Option<ServerAddr>),
    /// Repoint the server's replicas to the most advanced one among them.
    Regroup,
    /// Make the primary replicate from the server, so that the two are co-primaries.
    MakeCoPrimary,
    /// Remove the server's replication channel.
    Detach,
    /// Start the receiver and the applier.
    StartReplica,
    /// Stop the receiver and the applier.
    StopReplica,
    /// Restart the receiver.
    RestartReplica,
    /// Make the server read-only.
    SetReadOnly,
    /// Make the read-only primary writable again.
    SetWritable,
    /// Enable or disable source-side semi-sync.
    AwaitAcknowledgements(bool),
    /// Enable or disable replica-side semi-sync.
    Acknowledge(bool),
    /// Skip the transaction at which the applier stopped.
    SkipTransaction,
    /// Commit an empty transaction on the primary for each errant GTID of the server.
    InjectEmpty,
    /// Remove the errant GTIDs from the server's `gtid_executed`. This also deletes all its binary logs.
    ResetErrant,
    /// Purge the binary logs before the given file.
    PurgeBinaryLogs(String),
    /// Rotate the binary log once, or until the given file is reached.
    FlushBinaryLogs(Option<String>),
    /// Set the replication delay, in seconds.
    DelayReplication(u32),
}

/// A one-time change to replication that a user has requested, normally with a `MysqlOperation`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operation {
    /// Name of the `MysqlOperation`.
    pub name: String,
    /// UID of the `MysqlOperation`.
    pub uid: String,
    /// The server and the requested change, or the reason why the spec is invalid.
    pub wanted: Result<(ServerAddr, Task), String>,
    /// Whether the status shows that the operation has been started, possibly by another leader.
    pub begun: bool,
    /// The state for which the operation was requested.
    pub seen: Seen,
    /// The server UUID and GTID set that were persisted before `ResetErrant` cleared `gtid_executed`.
    pub kept: Option<Kept>,
}

impl Operation {
    /// Creates an operation that has not started and has no `MysqlOperation` object behind it.
    pub fn new(name: String, uid: String, server: ServerAddr, task: Task) -> Self {
        Self { name, uid, wanted: Ok((server, task)), begun: false, seen: Seen::default(), kept: None }
    }
}

/// The phase of a `MysqlOperation`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// The operation is in progress.
    Running,
    /// The requested state holds.
    Succeeded,
    /// The operation started but did not complete. It may be partly done.
    Failed,
    /// The operation was rejected before anything was changed.
    Refused,
}

/// The status of an operation, as it is written to its `MysqlOperation`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// Name of the `MysqlOperation`.
    pub name: String,
    /// UID of the `MysqlOperation`.
    pub uid: String,
    /// Current phase of the operation.
    pub phase: Phase,
    /// The reason why the operation waits, failed or was refused, or a note on what remains undone.
    pub message: String,
    /// Executed actions that are not yet persisted in the status, oldest first.
    pub steps: Vec<StepRecord>,
    /// The state to restore after a GTID reset. See [`Operation::kept`].
    pub kept: Option<Kept>,
}

/// Returns the reason why a server cannot be repointed to the primary, or `None` if it can.
pub fn unmovable(server: &ServerAddr, snapshot: &Snapshot, policy: &Policy) -> Option<String> {
    // The latest failover is not passed, because it never forbids repointing a server to the primary.
    match first_step(server, Task::Relocate(None), snapshot, policy, None) {
        Next::Do(_) | Next::Done(_) => None,
        Next::Wait(reason) | Next::Never(reason) => Some(reason),
    }
}

/// Returns the first step that a `MysqlOperation` with this `task` would take if it were requested now. `last` is the
/// latest failover.
pub fn first_step(
    server: &ServerAddr,
    task: Task,
    snapshot: &Snapshot,
    policy: &Policy,
    last: Option<&Recovery>,
) -> Next {
    let responding = |addr| Some((addr, snapshot.answering(addr)?));
    let Some(primary) = snapshot.primary.as_ref().and_then(responding) else {
        return Next::Wait("the primary is unknown or does not respond".to_owned());
    };
    let topology = Topology::of(snapshot);
    let requested = Operation::new(String::new(), String::new(), server.clone(), task.clone());
    let mut progress = OperationRun::new(requested, snapshot.at);
    let cx = Context { snapshot, topology: &topology, policy, last, primary, server };
    match cx.next(task, &mut progress).unwrap_or_else(|next| next) {
        // The primary is made writable by a recovery, so there is no action to return.
        Next::Wait(_) if progress.opening => Next::Do(Vec::new()),
        next => next,
    }
}

/// The next step of a `MysqlOperation`.
#[derive(Debug, Clone, PartialEq)]
pub enum Next {
    /// Execute these actions, at most one for each server.
    Do(Vec<PlannedAction>),
    /// Wait, for the given reason.
    Wait(String),
    /// The operation is complete. The text describes any part that was left out.
    Done(String),
    /// The operation is impossible, for the given reason.
    Never(String),
}

/// The in-memory state of one running `MysqlOperation`.
#[derive(Debug, Clone)]
pub struct OperationRun {
    operation: Operation,
    since: Mono,
    /// Time limit of the operation, in milliseconds.
    limit_ms: u64,
    /// The replicas to move. For `Regroup`, `leader` is the replica that becomes their source.
    wanted: Option<BTreeSet<ServerAddr>>,
    leader: Option<ServerAddr>,
    /// Whether the status of the `MysqlOperation` is persisted, so that actions may start.
    recorded: bool,
    /// Whether any action of the operation has succeeded.
    acted: bool,
    /// Probes that began before this time may not show the result of the last action.
    settled_at: Mono,
    /// Whether the operation, at its last evaluation, was waiting for the primary to be made writable.
    opening: bool,
    /// The running action of each server, with its start time.
    in_flight: BTreeMap<ServerAddr, (Action, Mono)>,
    failures: u32,
    error: String,
    phase: Phase,
    message: String,
    steps: Vec<StepRecord>,
    /// Number of entries in `steps` that are already persisted in the status.
    written: usize,
}

impl OperationRun {
    /// Starts or resumes an operation at `now`.
    pub fn new(operation: Operation, now: Mono) -> Self {
        Self {
            since: now,
            limit_ms: TIME_LIMIT_MS,
            wanted: None,
            leader: None,
            recorded: false,
            acted: false,
            settled_at: Mono::default(),
            opening: false,
            in_flight: BTreeMap::new(),
            failures: 0,
            error: String::new(),
            phase: Phase::Running,
            message: String::new(),
            steps: Vec::new(),
            written: 0,
            operation,
        }
    }

    /// Starts an operation with the shorter time limit for one that a switchover waits for.
    pub fn hurried(operation: Operation, now: Mono) -> Self {
        Self { limit_ms: HURRIED_LIMIT_MS, ..Self::new(operation, now) }
    }

    /// Returns the current status of the `MysqlOperation`.
    pub fn report(&self) -> Report {
        Report {
            name: self.operation.name.clone(),
            uid: self.operation.uid.clone(),
            phase: self.phase,
            message: self.message.clone(),
            steps: self.steps.iter().skip(self.written).cloned().collect(),
            kept: self.operation.kept.clone(),
        }
    }

    /// Returns the primary if the operation currently requests a recovery that makes it writable.
    pub fn opens(&self, now: Mono) -> Option<&ServerAddr> {
        let wanted = self.operation.wanted.as_ref().ok().map(|(server, _)| server);
        // Check the time limit here too, because `Self::pass` is not called while the recovery that makes the primary
        // writable cannot start.
        wanted.filter(|_| self.opening && self.recorded && now.since_ms(self.since) < MAKE_WRITABLE_MS)
    }

    /// Returns whether the status must be persisted before the operation may continue with the actions in `due`.
    pub fn needs_record(&self, due: &[PlannedAction]) -> bool {
        (self.opening || !due.is_empty()) && !self.recorded
    }

    /// Returns whether the operation has ended.
    pub fn finished(&self) -> bool {
        self.phase != Phase::Running
    }

    /// Evaluates the operation and returns the actions that are due. `last` is the latest failover.
    pub fn pass(
        &mut self,
        snapshot: &Snapshot,
        topology: &Topology,
        policy: &Policy,
        last: Option<&Recovery>,
    ) -> Vec<PlannedAction> {
        if self.finished() || !self.in_flight.is_empty() {
            return Vec::new();
        }
        self.opening = false;
        let waited_ms = snapshot.at.since_ms(self.since);
        let answering = || snapshot.servers.values().filter_map(ServerState::answering);
        let probed_since = |from: Mono| answering().all(|seen| seen.began() >= from);
        let next = match self.operation.wanted.clone() {
            Err(problem) => Next::Never(problem),
            // An operation that has begun is completed, unless it could stop the writes of a new primary.
            Ok((_, task))
                if (!self.begun() || task == Task::SetReadOnly)
                    && let Some(refusal) = self.operation.seen.outdated(snapshot.primary.as_ref(), last) =>
            {
                Next::Never(refusal)
            }
            // Older probes would miss a change that the user made just before requesting the operation.
            Ok(_) if !probed_since(self.since) => {
                Next::Wait("not every server has been probed since the operation was requested".to_owned())
            }
            Ok((server, task)) => {
                let primary = snapshot.primary.as_ref();
                match primary.and_then(|addr| Some((addr, snapshot.answering(addr)?))) {
                    Some(primary) => {
                        let cx = Context { snapshot, topology, policy, last, primary, server: &server };
                        cx.next(task, self).unwrap_or_else(|next| next)
                    }
                    None => Next::Wait("the primary is unknown or does not respond".to_owned()),
                }
            }
        };
        match next {
            Next::Done(_) | Next::Never(_) if !probed_since(self.settled_at) && waited_ms < self.limit_ms => {}
            Next::Done(left) => self.end(Phase::Succeeded, left),
            Next::Never(reason) => self.fail(reason),
            _ if self.failures >= FAILURES_MAX => self.fail(self.error.clone()),
            Next::Do(due) if waited_ms < self.limit_ms => return due,
            Next::Wait(_) if waited_ms < if self.begun() { self.limit_ms } else { PRECONDITION_WAIT_MS } => {}
            Next::Do(_) => self.fail(format!("the operation did not finish within {} s", self.limit_ms / 1000)),
            Next::Wait(reason) => self.fail(reason),
        }
        Vec::new()
    }

    /// Notes that the status of the `MysqlOperation` was persisted with this process as the executor, so that actions
    /// may start.
    pub fn record(&mut self) {
        if !self.recorded {
            (self.recorded, self.written) = (true, self.steps.len());
        }
    }

    /// Sets the GTIDs to restore after `gtid_executed` is reset. No further action starts until they are persisted.
    fn keep(&mut self, kept: Kept) {
        (self.operation.begun, self.operation.kept, self.recorded) = (self.begun(), Some(kept), false);
    }

    /// Returns whether the operation is persisted as started, and so may be partly done.
    pub fn begun(&self) -> bool {
        self.operation.begun || self.recorded
    }

    fn fail(&mut self, reason: String) {
        let reason = if self.operation.kept.is_some() { format!("{reason}{}", reset::RESTORE_HINT) } else { reason };
        self.end(if self.begun() { Phase::Failed } else { Phase::Refused }, reason);
    }

    fn end(&mut self, phase: Phase, message: String) {
        (self.phase, self.message) = (phase, message);
    }

    /// Records the start of an action that [`Self::pass`] returned.
    pub fn started(&mut self, now: Mono, server: &ServerAddr, action: Action) {
        self.in_flight.insert(server.clone(), (action, now));
    }

    /// Records the result of an action.
    pub fn acted(&mut self, now: Mono, server: &ServerAddr, error: Option<&ActionError>) {
        let Some((action, started)) = self.in_flight.remove(server) else { return };
        self.settled_at = now.plus_ms(SETTLE_MS);
        match error {
            None => self.acted = true,
            Some(error) => {
                (self.failures, self.error) = (self.failures.saturating_add(1), error.to_string());
            }
        }
        if self.steps.len() < STEPS_MAX {
            self.steps.push(StepRecord {
                step: action.name().to_owned(),
                server: server.clone(),
                started_ms: started.since_ms(self.since),
                took_ms: now.since_ms(started),
                outcome: error.map_or(Outcome::Done, |error| Outcome::Failed(error.to_string())),
            });
        }
    }
}

#[cfg(test)]
mod tests;
