//! State of the recovery model and its enabled transitions. The executor steps the production machine, and its requests
//! are applied or lost. It may crash, freeze or shut down, and the next executor takes over. Servers fail and return,
//! and clients write.
//!
//! Every clock shows a constant time. Time passes by moving the machine's timestamps into the past.

use super::{
    api::{Api, EpochResult},
    cache::{MachineCache, NOBODY, RecordSummary},
    convert::{ModelEvent, ModelProbe},
    servers::{Claim, Fleet, SERVERS, Violation},
    statements::{ModelAction, StatementResult},
};

/// A time step longer than the machine's retry delay and its grace period for slow replicas, in milliseconds.
const SHORT_MS: u64 = 550;
/// A time step longer than every timeout of the machine, in milliseconds.
pub(super) const LONG_MS: u64 = 31_000;

/// Maximum number of occurrences of each kind of event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub(super) struct Limits {
    /// An executor crashes. Its requests in flight may still be applied before the next one leads.
    pub crashes: u8,
    /// An executor freezes, and resumes after the next one has taken over.
    pub freezes: u8,
    /// An executor shuts down gracefully, and the next one leads immediately.
    pub stops: u8,
    /// A request or its response is lost.
    pub losses: u8,
    /// A replica dies, and later restarts.
    pub deaths: u8,
    /// A replica is temporarily unreachable for the operator.
    pub cuts: u8,
    /// The old primary comes back.
    pub returns: u8,
    pub writes: u8,
    /// A long time step (`LONG_MS`) passes.
    pub long_waits: u8,
}

/// Parameters of a model.
pub(super) struct Setup {
    pub cache: MachineCache,
    pub limits: Limits,
    /// Whether the primary may be dead initially. `cut` is whether it may be alive but unreachable for the operator.
    pub dead: bool,
    pub cut: bool,
    /// Maximum number of recoveries.
    pub epochs_max: u8,
}

/// An action in flight on a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Act {
    pub server: u8,
    pub action: ModelAction,
    pub part: u8,
}

/// A request in flight to the API server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Call {
    /// Starts the record if the flag is false, and otherwise acquires the epoch. The two requests are concurrent. Only a
    /// fault makes their order visible, so the second is in flight whenever the first is lost or abandoned.
    Begin(RecordSummary, bool),
    Save(RecordSummary),
    Route(Option<u8>),
    StartJob,
    /// Replaces the record of this executor with one that has none.
    Leave(u8, RecordSummary),
}

impl Call {
    /// Returns the request that is sent together with this one.
    pub(super) fn concurrent(self) -> Option<Self> {
        if let Self::Begin(summary, false) = self { Some(Self::Begin(summary, true)) } else { None }
    }
}

/// The current executor: a leader or the Job.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Leader {
    pub executor: u8,
    /// Number of the machine of the running recovery.
    pub machine: Option<u32>,
    pub acts: Vec<Act>,
    pub calls: Vec<Call>,
    pub save_again: bool,
}

/// Reason why a process no longer waits for a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum End {
    Crashed,
    Frozen,
    Stopped,
    /// The process is still running, but the request timed out.
    TimedOut,
}

/// An abandoned request that may still be applied.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum Abandoned {
    Act(u8, End, Act),
    Call(u8, End, Call),
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct World {
    pub fleet: Fleet,
    pub api: Api,
    pub leader: Option<Leader>,
    /// How the most recent former leader ended.
    pub ended: Option<End>,
    pub abandoned: Vec<Abandoned>,
    /// Number of the next leader. The check for superseded locks needs it to be higher than that of any earlier executor.
    pub started: u8,
    /// Probes from before the latest failure.
    pub known: [ModelProbe; 3],
    pub left: Limits,
    /// Whether a former leader's request arrived while a later leader was running.
    pub late: bool,
}

/// A transition of the model.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Action {
    /// The next statement of an action is applied. After the last one, the machine gets the result.
    Act(usize),
    Call(usize),
    /// An action times out, but may still be applied later.
    Lose(usize),
    /// An API call gets no response. The flag is whether it was applied.
    LoseCall(usize, bool),
    Abandoned(usize),
    Wait(u64),
    Probe(u8),
    /// The leader starts or resumes a recovery.
    Decide,
    TakeOver,
    /// The Job acquires the executor lease, whether or not the leader is alive or knows that the handoff succeeded.
    JobTakes,
    End(End),
    Deadlines,
    Write(u8),
    Receive(u8),
    Release(u8),
    Apply(u8),
    Die(u8),
    Boot(u8, bool),
    Cut(u8),
    Heal(u8),
}

impl Action {
    /// Checks whether the transition is a fault or a client write, as opposed to progress that happens by itself.
    pub(super) fn is_fault(self) -> bool {
        matches!(self, Self::Lose(_) | Self::LoseCall(..) | Self::End(_) | Self::Write(_) | Self::Die(_) | Self::Cut(_))
    }
}

impl Setup {
    pub(super) fn begin(&self) -> Vec<World> {
        let fleet = Fleet::new();
        let known = [0, 1, 2].map(|server| ModelProbe::of(&fleet, server));
        let world = World {
            fleet,
            api: Api::new(),
            leader: Some(Leader::new(0)),
            ended: None,
            abandoned: Vec::new(),
            started: 1,
            known,
            left: self.limits,
            late: false,
        };
        let (mut dead, mut cut) = (world.clone(), world);
        dead.fleet.crash(0);
        cut.fleet.at_mut(0).cut = true;
        [(self.dead, dead), (self.cut, cut)].into_iter().filter_map(|(may, world)| may.then_some(world)).collect()
    }

    /// Checks whether a leader has a recovery to start or resume.
    pub(super) fn due(&self, world: &World) -> bool {
        let primary = world.fleet.at(world.api.primary());
        let lost = !primary.up || primary.cut;
        // An epoch that has no record was no recovery.
        let unused = u8::from(world.api.epoch == 1 && world.api.record(1).is_none());
        world.api.unfinished().is_some() || lost && self.next_epoch(world) <= self.epochs_max + unused
    }

    pub(super) fn next_epoch(&self, world: &World) -> u8 {
        world.api.newest().map_or(0, |summary| summary.epoch).max(world.api.epoch) + 1
    }

    pub(super) fn enabled_actions(&self, world: &World) -> Vec<Action> {
        let mut actions = Vec::new();
        match &world.leader {
            Some(leader) => self.executor_actions(world, leader, &mut actions),
            None if self.due(world) => actions.push(Action::TakeOver),
            None => {}
        }
        actions.extend(world.api.unfinished().filter(|it| it.executor == NOBODY).map(|_| Action::JobTakes));
        actions.extend((0..world.abandoned.len()).map(Action::Abandoned));
        if world.ended == Some(End::Stopped)
            && world.fleet.servers.iter().any(|it| world.lock_outlives_leader(it.claim))
        {
            actions.push(Action::Deadlines);
        }
        for server in 0..SERVERS {
            self.server_actions(world, server, &mut actions);
        }
        actions
    }

    fn executor_actions(&self, world: &World, leader: &Leader, actions: &mut Vec<Action>) {
        let Some(machine) = leader.machine else {
            actions.extend(self.due(world).then_some(Action::Decide));
            return;
        };
        let left = &world.left;
        actions.extend((0..leader.acts.len()).map(Action::Act));
        // The engine sends the handoff after the other writes of the record.
        let sent =
            (0..leader.calls.len()).filter(|it| !(leader.saves() && matches!(leader.calls[*it], Call::Leave(..))));
        actions.extend(sent.clone().map(Action::Call));
        if left.losses > 0 {
            let reached = |act: &Act| world.fleet.at(act.server).up && !world.fleet.at(act.server).cut;
            let lost = leader.acts.iter().enumerate().filter(|(_, act)| reached(act));
            actions.extend(lost.map(|(index, _)| Action::Lose(index)));
            actions.extend(sent.flat_map(|index| [true, false].map(|it| Action::LoseCall(index, it))));
        }
        let changes = |event| self.cache.step(machine, event) != (machine, Vec::new());
        if changes(ModelEvent::Passed(SHORT_MS)) {
            actions.push(Action::Wait(SHORT_MS));
        }
        if left.long_waits > 0 && leader.acts.is_empty() && changes(ModelEvent::Passed(LONG_MS)) {
            actions.push(Action::Wait(LONG_MS));
        }
        for server in 0..SERVERS {
            let it = world.fleet.at(server);
            if it.up && !it.cut && changes(ModelEvent::Probed(ModelProbe::of(&world.fleet, server))) {
                actions.push(Action::Probe(server));
            }
        }
        let ends = [(left.crashes, End::Crashed), (left.freezes, End::Frozen), (left.stops, End::Stopped)];
        actions.extend(ends.into_iter().filter(|(left, _)| *left > 0).map(|(_, end)| Action::End(end)));
    }

    pub(super) fn server_actions(&self, world: &World, server: u8, actions: &mut Vec<Action>) {
        let (fleet, it, left) = (&world.fleet, world.fleet.at(server), &world.left);
        let mut may = |may: bool, action| actions.extend(may.then_some(action));
        may(left.writes > 0 && fleet.may_write(server), Action::Write(server));
        may(fleet.may_receive(server), Action::Receive(server));
        may(fleet.releasable(server) != 0, Action::Release(server));
        may(fleet.may_apply(server), Action::Apply(server));
        if server == 0 {
            may(!it.up && left.returns > 0, Action::Boot(0, true));
            may(!it.up && left.returns > 0, Action::Boot(0, false));
            may(it.cut && left.returns > 0, Action::Heal(0));
        } else {
            may(it.up && left.deaths > 0, Action::Die(server));
            may(!it.up, Action::Boot(server, true));
            may(it.up && !it.cut && left.cuts > 0, Action::Cut(server));
            may(it.cut, Action::Heal(server));
        }
    }
}

impl Leader {
    pub(super) fn new(executor: u8) -> Self {
        Self { executor, machine: None, acts: Vec::new(), calls: Vec::new(), save_again: false }
    }

    pub(super) fn saves(&self) -> bool {
        self.calls.iter().any(|call| matches!(call, Call::Save(_)))
    }
}

impl World {
    pub(super) fn execute(&mut self, executor: u8, Act { server, action, part }: Act) -> StatementResult {
        let leads = self.leader.as_ref().is_none_or(|leader| leader.executor == executor);
        if self.api.newest().is_none() {
            self.fleet.record_violation(Violation::NoRecord);
        }
        self.fleet.execute(server, action, part, executor, leads)
    }

    /// Updates the known state of every reachable server, before the next failure.
    pub(super) fn probe_all(&mut self) {
        for server in 0..SERVERS {
            let it = self.fleet.at(server);
            if it.up && !it.cut {
                self.known[usize::from(server)] = ModelProbe::of(&self.fleet, server);
            }
        }
    }

    pub(super) fn acquire_epoch(&mut self, epoch: u8) -> EpochResult {
        let before = self.api.epoch;
        let acquired = self.api.acquire_epoch(epoch);
        if acquired == EpochResult::Now && before >= epoch {
            self.fleet.record_violation(Violation::EpochAgain);
        }
        acquired
    }

    /// Applies a request at the API server. Returns whether it succeeded.
    pub(super) fn serve(&mut self, call: Call) -> bool {
        match call {
            Call::Begin(summary, false) => self.api.create(summary),
            Call::Begin(summary, true) => self.acquire_epoch(summary.epoch) != EpochResult::Lost,
            Call::Save(summary) => self.api.save(summary),
            Call::StartJob => true,
            Call::Leave(executor, summary) => self.api.leave(executor, summary),
            Call::Route(target) => {
                if target
                    .is_some_and(|target| !self.fleet.at(target).was_writable && self.fleet.newest_epoch(target) == 0)
                {
                    self.fleet.record_violation(Violation::RoutedUnopened);
                }
                self.api.routed = target;
                true
            }
        }
    }

    /// Ends the current leader. Its requests stay in flight.
    pub(super) fn end(&mut self, end: End) {
        let left = &mut self.left;
        let count = match end {
            End::Crashed => &mut left.crashes,
            End::Frozen => &mut left.freezes,
            End::Stopped | End::TimedOut => &mut left.stops,
        };
        *count -= 1;
        if let Some(leader) = self.leader.take() {
            self.abandoned.extend(leader.acts.into_iter().map(|act| Abandoned::Act(leader.executor, end, act)));
            let calls = leader.calls.into_iter().flat_map(|call| [call].into_iter().chain(call.concurrent()));
            self.abandoned.extend(calls.map(|call| Abandoned::Call(leader.executor, end, call)));
        }
        self.ended = Some(end);
    }

    /// Checks whether a promotion lock is still valid although its holder is no longer the leader.
    pub(super) fn lock_outlives_leader(&self, claim: Option<Claim>) -> bool {
        let leads = self.leader.as_ref().map(|leader| leader.executor);
        claim.is_some_and(|claim| claim.valid && Some(claim.by) != leads)
    }

    pub(super) fn pass_deadlines(&mut self) {
        let leads = self.leader.as_ref().map(|leader| leader.executor);
        let claims = self.fleet.servers.iter_mut().flat_map(|it| it.claim.iter_mut().chain(&mut it.surviving_claim));
        claims.filter(|claim| Some(claim.by) != leads).for_each(|claim| claim.valid = false);
    }
}
