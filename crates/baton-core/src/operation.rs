//! What a person asks to be done to replication: what is due next for it, and when it is done.
//!
//! Goals, not scripts: what is due is worked out anew from what the servers show, so that anybody can go on with it at any
//! point, and what is as it was asked for is done.

mod errant;
mod goal;
mod moves;
mod reset;

use std::collections::{BTreeMap, BTreeSet};

use self::goal::Scene;
pub use self::reset::Kept;
use super::{
    housekeeping::Duty,
    id::ServerAddr,
    policy::Policy,
    recovery::{Outcome, Recovery, StepRecord},
    snapshot::{ServerState, Snapshot},
    step::{Action, ActionError},
    time::Mono,
    topology::Topology,
};

/// Longest time for one, in milliseconds.
const COURSE_MS: u64 = 120_000;
/// The same while a switchover waits for it.
const HURRY_MS: u64 = 15_000;
/// Longest wait for something that keeps it from being begun, in milliseconds.
const PATIENCE_MS: u64 = 5000;
/// Longest wait for the recovery to begin that makes a primary writable, in milliseconds.
const OPENING_MS: u64 = 10_000;
/// How long after an action it is judged, in milliseconds: threads that were started may stop a moment later.
const SHOWS_MS: u64 = 1000;
/// Failed actions, after which it is given up.
const FAILURES_MAX: u32 = 3;
/// Steps that are told.
const STEPS_MAX: usize = 50;

/// What is to be done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Task {
    /// The server replicates from this one; `None`: from the primary.
    Relocate(Option<ServerAddr>),
    /// All its replicas do.
    RelocateReplicas(Option<ServerAddr>),
    /// All its replicas but the most advanced one replicate from that.
    Regroup,
    /// The primary replicates from it too.
    MakeCoPrimary,
    /// It replicates from nobody.
    Detach,
    /// Its replication threads run.
    StartReplica,
    /// They do not.
    StopReplica,
    /// Its receiver connects anew.
    RestartReplica,
    /// It refuses writes.
    SetReadOnly,
    /// The primary, which refuses writes, accepts them again.
    SetWritable,
    /// Commits on the primary wait for acknowledgements, or not.
    AwaitAcknowledgements(bool),
    /// It acknowledges what it receives, or not.
    Acknowledge(bool),
    /// The transaction at which its applier stopped is left out.
    SkipTransaction,
    /// The primary gets empty transactions in place of those that this server alone has.
    InjectEmpty,
    /// It forgets the GTIDs of the transactions that it alone has, and all its binary logs.
    ResetErrant,
    /// Its binary logs before this one are removed.
    PurgeBinaryLogs(String),
    /// It goes on in a new binary log: the next, or this one.
    FlushBinaryLogs(Option<String>),
    /// It lags so many seconds behind on purpose.
    DelayReplication(u32),
}

/// What a person asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operation {
    /// Name of the object.
    pub name: String,
    /// Its UID.
    pub uid: String,
    /// The server, and what is to be done to it; or why that cannot be read.
    pub wanted: Result<(ServerAddr, Task), String>,
    /// Somebody has begun it.
    pub begun: bool,
    /// When it was asked for, in milliseconds since 1970.
    pub asked_ms: u64,
    /// What was written down before a reset.
    pub kept: Option<Kept>,
}

impl Operation {
    /// One that nobody has begun, and that no object tells of.
    #[must_use]
    pub fn new(name: String, uid: String, server: ServerAddr, task: Task) -> Self {
        Self { name, uid, wanted: Ok((server, task)), begun: false, asked_ms: 0, kept: None }
    }
}

/// How far it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// Under way.
    Running,
    /// Everything is as it was asked for.
    Succeeded,
    /// It was begun, and came to nothing or to a part.
    Failed,
    /// Nothing was done.
    Refused,
}

/// What is told of an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// Name of the object.
    pub name: String,
    /// Its UID.
    pub uid: String,
    /// How far it is.
    pub phase: Phase,
    /// Why it waits, failed or was refused, or what is left.
    pub message: String,
    /// What was done and is not written down yet, oldest first.
    pub steps: Vec<StepRecord>,
    /// As [`Operation::kept`].
    pub kept: Option<Kept>,
}

/// Why a server cannot be made to replicate from the primary; `None`: it can.
#[must_use]
pub fn unmovable(server: &ServerAddr, snapshot: &Snapshot, policy: &Policy) -> Option<String> {
    // No failover stands against a move towards the primary.
    match foresee(server, Task::Relocate(None), snapshot, policy, None) {
        Next::Do(_) | Next::Done(_) => None,
        Next::Wait(reason) | Next::Never(reason) => Some(reason),
    }
}

/// What would come first if somebody asked for this now. `last`: the newest failover.
#[must_use]
pub fn foresee(server: &ServerAddr, task: Task, snapshot: &Snapshot, policy: &Policy, last: Option<&Recovery>) -> Next {
    let answers = |addr| Some((addr, snapshot.servers.get(addr)?.answering()?));
    let Some(primary) = snapshot.primary.as_ref().and_then(answers) else {
        return Next::Wait("no primary answers".to_owned());
    };
    let topology = Topology::of(snapshot);
    let asked = Operation::new(String::new(), String::new(), server.clone(), task.clone());
    let mut course = Course::new(Operation { asked_ms: u64::MAX, ..asked }, snapshot.at);
    let scene = Scene { snapshot, topology: &topology, policy, last, primary, server };
    match scene.next(task, &mut course).unwrap_or_else(|next| next) {
        // What makes a primary writable is a recovery, and no action.
        Next::Wait(_) if course.opening => Next::Do(Vec::new()),
        next => next,
    }
}

/// What comes next.
#[derive(Debug, Clone, PartialEq)]
pub enum Next {
    /// These actions, at most one for each server.
    Do(Vec<Duty>),
    /// Nothing, until something has passed.
    Wait(String),
    /// Everything is done, but for what is told.
    Done(String),
    /// It cannot be done.
    Never(String),
}

/// One operation under way.
#[derive(Debug, Clone)]
pub struct Course {
    operation: Operation,
    since: Mono,
    /// How long it may take, in milliseconds.
    limit_ms: u64,
    /// Replicas that are to be moved, and the one that is to have the others.
    wanted: Option<BTreeSet<ServerAddr>>,
    leader: Option<ServerAddr>,
    recorded: bool,
    /// The last action has been done.
    acted: bool,
    /// Looks that began earlier do not show what came of it.
    shows_from: Mono,
    /// When last judged, it waited for the primary to be made writable.
    opening: bool,
    flying: BTreeMap<ServerAddr, (Action, Mono)>,
    failures: u32,
    error: String,
    phase: Phase,
    message: String,
    steps: Vec<StepRecord>,
    /// So many of them are written down.
    written: usize,
}

impl Course {
    /// It is begun, or carried on, at `now`.
    #[must_use]
    pub fn new(operation: Operation, now: Mono) -> Self {
        Self {
            since: now,
            limit_ms: COURSE_MS,
            wanted: None,
            leader: None,
            recorded: false,
            acted: false,
            shows_from: Mono::default(),
            opening: false,
            flying: BTreeMap::new(),
            failures: 0,
            error: String::new(),
            phase: Phase::Running,
            message: String::new(),
            steps: Vec::new(),
            written: 0,
            operation,
        }
    }

    /// The same for something that others wait for.
    #[must_use]
    pub fn hurried(operation: Operation, now: Mono) -> Self {
        Self { limit_ms: HURRY_MS, ..Self::new(operation, now) }
    }

    /// What is told of it now.
    #[must_use]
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

    /// The primary that it wants to be made writable now.
    #[must_use]
    pub fn opens(&self, now: Mono) -> Option<&ServerAddr> {
        let wanted = self.operation.wanted.as_ref().ok().map(|(server, _)| server);
        // While that cannot be begun nobody judges this.
        wanted.filter(|_| self.opening && self.recorded && now.since_ms(self.since) < OPENING_MS)
    }

    /// It is about to do something that nobody has written down yet.
    #[must_use]
    pub fn needs_record(&self, due: &[Duty]) -> bool {
        (self.opening || !due.is_empty()) && !self.recorded
    }

    /// Nothing more will be done.
    #[must_use]
    pub fn finished(&self) -> bool {
        self.phase != Phase::Running
    }

    /// What is due now. `last`: the newest failover.
    pub fn pass(
        &mut self,
        snapshot: &Snapshot,
        topology: &Topology,
        policy: &Policy,
        last: Option<&Recovery>,
    ) -> Vec<Duty> {
        if self.finished() || !self.flying.is_empty() {
            return Vec::new();
        }
        self.opening = false;
        let waited_ms = snapshot.at.since_ms(self.since);
        let answering = || snapshot.servers.values().filter_map(ServerState::answering);
        let looked_at = |from: Mono| answering().all(|seen| seen.began() >= from);
        let next = match self.operation.wanted.clone() {
            Err(problem) => Next::Never(problem),
            // What was done by hand right before does not show in older looks.
            Ok(_) if !looked_at(self.since) => Next::Wait("not every server was looked at in time".to_owned()),
            Ok((server, task)) => {
                let primary = snapshot.primary.as_ref();
                match primary.and_then(|addr| Some((addr, snapshot.servers.get(addr)?.answering()?))) {
                    Some(primary) => {
                        let scene = Scene { snapshot, topology, policy, last, primary, server: &server };
                        scene.next(task, self).unwrap_or_else(|next| next)
                    }
                    None => Next::Wait("no primary answers".to_owned()),
                }
            }
        };
        match next {
            Next::Done(_) | Next::Never(_) if !looked_at(self.shows_from) && waited_ms < self.limit_ms => {}
            Next::Done(left) => self.end(Phase::Succeeded, left),
            Next::Never(reason) => self.fail(reason),
            _ if self.failures >= FAILURES_MAX => self.fail(self.error.clone()),
            Next::Do(due) if waited_ms < self.limit_ms => return due,
            Next::Wait(_) if waited_ms < if self.begun() { self.limit_ms } else { PATIENCE_MS } => {}
            Next::Do(_) => self.fail(format!("it was not done within {} s", self.limit_ms / 1000)),
            Next::Wait(reason) => self.fail(reason),
        }
        Vec::new()
    }

    /// That this process carries it out is written down: it may act.
    pub fn record(&mut self) {
        if !self.recorded {
            (self.recorded, self.written) = (true, self.steps.len());
        }
    }

    /// Nothing more is done until this is written down.
    fn keep(&mut self, kept: Kept) {
        (self.operation.begun, self.operation.kept, self.recorded) = (self.begun(), Some(kept), false);
    }

    /// It is written down that somebody carries it out: a part of it may be done.
    #[must_use]
    pub fn begun(&self) -> bool {
        self.operation.begun || self.recorded
    }

    fn fail(&mut self, reason: String) {
        let reason = if self.operation.kept.is_some() { format!("{reason}{}", reset::BY_HAND) } else { reason };
        self.end(if self.begun() { Phase::Failed } else { Phase::Refused }, reason);
    }

    fn end(&mut self, phase: Phase, message: String) {
        (self.phase, self.message) = (phase, message);
    }

    /// An action of [`Self::pass`] is under way.
    pub fn started(&mut self, now: Mono, server: &ServerAddr, action: Action) {
        self.flying.insert(server.clone(), (action, now));
    }

    /// An action ended.
    pub fn acted(&mut self, now: Mono, server: &ServerAddr, error: Option<&ActionError>) {
        let Some((action, started)) = self.flying.remove(server) else { return };
        self.shows_from = now.plus_ms(SHOWS_MS);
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
