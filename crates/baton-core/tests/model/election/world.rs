//! Model of contenders for one Lease: an API server, a network that loses and delays messages, clocks with different
//! rates, and processes that pause, restart or shut down.
//!
//! Every clock always shows [`NOW`], and time passes by moving all stored timestamps into the past. Together with
//! `canonicalize`, this makes the state space finite, so an exhaustive search covers executions of any length.
//!
//! No process is ever forced to run, so a pause is just a schedule in which others act. Except in a prompt model, a
//! process may also wake before its sleep ends. That allows more than can really happen, and avoids storing wake times.
//! A read is served as soon as it is sent, because a delay is equivalent to sending it later. Its response may take any
//! time.

use super::canonical::{canonicalize, names};
use baton_core::{
    election::{Call, Effect, Election, Input, Outcome, Record, Seen, Stage, Timing, Version},
    model::time::Mono,
};

/// Constant reading of every clock, in milliseconds. It exceeds every lease duration in these models.
pub(super) const NOW: Mono = Mono(10_000);

/// A deliberate bug, to show that the checker detects it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mutation {
    /// No bug.
    None,
    /// Validity is counted from the response to a renewal instead of from its start.
    CountFromEnd,
    /// The API server does not compare resource versions.
    NoVersion,
    /// Updates omit the UID, so an update of a deleted Lease recreates it.
    NoUid,
    /// A write without a response is treated as successful.
    TrustLostWrites,
    /// Two processes have the same identity, as successive pods of a StatefulSet can.
    SameIdentity,
}

/// Size of a model and the faults that it allows.
#[derive(Debug, Clone)]
pub(super) struct Setup {
    /// For each contender, its clock's advance per tick in milliseconds, and its timing.
    pub contenders: Vec<(u64, Timing)>,
    /// Requests and responses may be lost, or arrive after the sender has timed out.
    pub losses: bool,
    /// Processes may shut down gracefully.
    pub stops: bool,
    /// Processes may crash.
    pub crashes: bool,
    /// A process that has ended may be replaced by a new one.
    pub restarts: bool,
    /// The Lease may be deleted, any number of times.
    pub deletions: bool,
    /// Maximum number of ticks; `None` for no limit.
    pub horizon: Option<u8>,
    /// Time advances only when no process has anything to do, as in a healthy system.
    pub prompt: bool,
    pub mutation: Mutation,
}

/// One state of the model.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct World {
    pub lease: Option<Record>,
    pub contenders: Vec<Contender>,
    /// Ticks so far. Counted only in a model with a horizon.
    ticks: u8,
    /// Ticks since there was last a leader, a shutdown or a crash. Counted only in a prompt model.
    pub vacant: u8,
}

/// A process and the state of its connection to the API server.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Contender {
    pub machine: Election,
    pub connection: Connection,
    /// An abandoned write that may still reach the API server.
    pub abandoned_write: Option<Effect>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum Connection {
    Asleep(Mono),
    Sent(Effect),
    Responded(Input),
    Ended(Outcome),
    Crashed,
}

/// A transition of the model. The number is the contender's index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Action {
    TimePasses,
    Wake(usize),
    Serve(usize),
    Receive(usize),
    AbandonCall(usize),
    ServeAbandoned(usize),
    Stop(usize),
    Crash(usize),
    Restart(usize),
    Delete,
}

impl Setup {
    pub(super) fn begin(&self) -> World {
        let contenders = (0..self.contenders.len()).map(|index| self.new_contender(index)).collect();
        let version = Version { uid: String::new(), resource: "0".to_owned() };
        let lease = Record { version, holder: None, duration_s: Some(1), transitions: None };
        World { lease: Some(lease), contenders, ticks: 0, vacant: 0 }
    }

    fn new_contender(&self, index: usize) -> Contender {
        let identity = match self.mutation {
            Mutation::SameIdentity => "baton-0".to_owned(),
            _ => index.to_string(),
        };
        let machine = Election::new(&identity, self.contenders[index].1);
        Contender { machine, connection: Connection::Asleep(NOW), abandoned_write: None }
    }

    pub(super) fn leaders(&self, world: &World) -> usize {
        let leads = |contender: &&Contender| contender.machine.leader_until().is_some_and(|until| NOW < until);
        world.contenders.iter().filter(leads).count()
    }

    pub(super) fn enabled_actions(&self, world: &World) -> Vec<Action> {
        let mut actions = Vec::new();
        for (index, contender) in world.contenders.iter().enumerate() {
            self.own_actions(world, index, contender, &mut actions);
        }
        let busy = !actions.is_empty() || world.contenders.iter().any(|contender| contender.abandoned_write.is_some());
        for (index, contender) in world.contenders.iter().enumerate() {
            self.fault_actions(index, contender, &mut actions);
        }
        if self.deletions && world.lease.is_some() {
            actions.push(Action::Delete);
        }
        if !(self.prompt && busy) && self.horizon.is_none_or(|horizon| world.ticks < horizon) {
            actions.push(Action::TimePasses);
        }
        actions
    }

    fn own_actions(&self, world: &World, index: usize, contender: &Contender, actions: &mut Vec<Action>) {
        match &contender.connection {
            Connection::Asleep(until) if !self.prompt || NOW >= *until || released_unseen(world, contender) => {
                actions.push(Action::Wake(index));
            }
            Connection::Sent(_) => actions.push(Action::Serve(index)),
            Connection::Responded(_) => actions.push(Action::Receive(index)),
            Connection::Ended(_) | Connection::Crashed if self.restarts => actions.push(Action::Restart(index)),
            Connection::Asleep(_) | Connection::Ended(_) | Connection::Crashed => {}
        }
    }

    fn fault_actions(&self, index: usize, contender: &Contender, actions: &mut Vec<Action>) {
        if contender.abandoned_write.is_some() {
            actions.push(Action::ServeAbandoned(index));
        }
        if self.losses && matches!(contender.connection, Connection::Sent(_) | Connection::Responded(_)) {
            actions.push(Action::AbandonCall(index));
        }
        let runs = !matches!(contender.connection, Connection::Ended(_) | Connection::Crashed);
        if self.stops && runs && contender.machine.stage == Stage::Running {
            actions.push(Action::Stop(index));
        }
        if self.crashes && runs {
            actions.push(Action::Crash(index));
        }
    }

    pub(super) fn apply_action(&self, world: &mut World, action: Action) {
        match action {
            Action::TimePasses => self.time_passes(world),
            Action::Wake(index) => self.step(world, index, Input::Tick),
            Action::Serve(index) => {
                if let Connection::Sent(call) = world.contenders[index].connection.clone() {
                    world.contenders[index].connection = Connection::Responded(self.serve(world, &call));
                }
            }
            Action::Receive(index) => {
                if let Connection::Responded(input) = world.contenders[index].connection.clone() {
                    self.step(world, index, input);
                }
            }
            Action::AbandonCall(index) => {
                let call = abandon(&mut world.contenders[index]);
                let trusted = Input::Wrote(Version { uid: String::new(), resource: "lost".to_owned() });
                let lost_write = self.mutation == Mutation::TrustLostWrites && call;
                self.step(world, index, if lost_write { trusted } else { Input::Failed });
            }
            Action::ServeAbandoned(index) => {
                if let Some(call) = world.contenders[index].abandoned_write.take() {
                    self.serve(world, &call);
                }
            }
            Action::Stop(index) => {
                world.vacant = 0;
                abandon(&mut world.contenders[index]);
                self.step(world, index, Input::Shutdown);
            }
            Action::Crash(index) => {
                world.vacant = 0;
                abandon(&mut world.contenders[index]);
                self.end_process(world, index, Connection::Crashed);
            }
            Action::Restart(index) => self.end_process(world, index, Connection::Asleep(NOW)),
            Action::Delete => world.lease = None,
        }
        canonicalize(self, world);
    }

    /// Passes `input` to a contender and starts the resulting effect.
    fn step(&self, world: &mut World, index: usize, input: Input) {
        let machine = &mut world.contenders[index].machine;
        let wrote = matches!(input, Input::Wrote(_));
        let effect = machine.step(NOW, input);
        if self.mutation == Mutation::CountFromEnd && wrote && machine.stage == Stage::Running {
            machine.leader_until = Some(NOW.plus_ms(machine.timing.deadline_ms()));
        }
        world.contenders[index].connection = match effect {
            Effect::Sleep { ms } => Connection::Asleep(NOW.plus_ms(ms)),
            Effect::Stop(outcome) => Connection::Ended(outcome),
            Effect::Get if !self.prompt => Connection::Responded(self.serve(world, &Effect::Get)),
            call => Connection::Sent(call),
        };
    }

    /// Serves a request as the API server does: reads return the latest state, and writes are compare-and-swap.
    fn serve(&self, world: &mut World, call: &Effect) -> Input {
        let claim = match (call, &world.lease) {
            (Effect::Get, lease) => return Input::Observed(lease.clone()),
            (Effect::Create(claim), None) => claim,
            (Effect::Replace { over, claim }, Some(lease))
                if lease.version == *over || self.mutation == Mutation::NoVersion =>
            {
                claim
            }
            (Effect::Replace { claim, .. }, None) if self.mutation == Mutation::NoUid => claim,
            _ => return Input::Conflict,
        };
        let version = Version { uid: String::new(), resource: "new".to_owned() };
        let (holder, duration_s) = (Some(claim.holder.clone()), i32::try_from(claim.duration_s).ok());
        world.lease = Some(Record { version: version.clone(), holder, duration_s, transitions: None });
        Input::Wrote(version)
    }

    /// Advances time by one tick, which ages each contender's timestamps at its own clock rate.
    fn time_passes(&self, world: &mut World) {
        world.ticks += u8::from(self.horizon.is_some());
        if self.prompt {
            world.vacant = if self.leaders(world) > 0 { 0 } else { world.vacant.saturating_add(1).min(9) };
        }
        for (contender, (rate_ms, _)) in world.contenders.iter_mut().zip(&self.contenders) {
            contender.times().into_iter().for_each(|time| *time = Mono(time.0.saturating_sub(*rate_ms)));
        }
    }

    /// Ends a process. Its writes in flight may still arrive, under an identity that no process has.
    fn end_process(&self, world: &mut World, index: usize, connection: Connection) {
        let new = self.new_contender(index);
        let old = std::mem::replace(&mut world.contenders[index], Contender { connection, ..new });
        world.contenders[index].abandoned_write = old.abandoned_write;
        if self.mutation == Mutation::SameIdentity {
            return;
        }
        for name in names(world) {
            if *name == old.machine.me {
                *name = "dead".to_owned();
            }
        }
        world.contenders[index].machine.me = old.machine.me;
    }
}

/// Checks whether a standby has yet to see that the Lease was released. Its watch then wakes it immediately.
fn released_unseen(world: &World, contender: &Contender) -> bool {
    let released = world.lease.as_ref().is_some_and(Record::is_released);
    let follows = contender.machine.leader_until().is_none();
    released && follows && contender.machine.lease().is_none_or(|seen| !seen.is_released())
}

/// Abandons the request in flight, and returns whether it was a write. A write that was not served yet may still arrive
/// later.
fn abandon(contender: &mut Contender) -> bool {
    if let Connection::Sent(call @ (Effect::Create(_) | Effect::Replace { .. })) = &contender.connection {
        contender.abandoned_write = Some(call.clone());
    }
    matches!(contender.machine.call, Call::Write { .. })
}

impl Contender {
    /// Returns all of the contender's timestamps.
    fn times(&mut self) -> Vec<&mut Mono> {
        let machine = &mut self.machine;
        let mut times = vec![&mut machine.round];
        times.extend(machine.seen.as_mut().map(|seen: &mut Seen| &mut seen.since));
        times.extend(machine.leader_until.as_mut());
        if let Call::Write { started, .. } = &mut machine.call {
            times.push(started);
        }
        if let Stage::Releasing(until) = &mut machine.stage {
            times.push(until);
        }
        if let Connection::Asleep(until) = &mut self.connection {
            times.push(until);
        }
        times
    }
}
