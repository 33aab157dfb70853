//! Model checking of the order in which `durability.mode: Auto` lowers and raises the protection (design.md, "Auto").
//!
//! One primary has one replica. Their link breaks and heals at any time, and a leader crashes at any step. Its writes to the
//! API server and its statements arrive at any later time, and so does the start of a failover. The conditions of those
//! writes are the production code, and the leader's steps are a model of the planner.

use std::collections::BTreeSet;

use baton_core::{
    model::{
        id::Epoch,
        membership::Membership,
        protection::{Found, Protection},
    },
    testing::{record::recovery, snapshot::addr},
};
use stateright::{Checker, Model, Property};

const LOSSLESS: &str = "once a failover has begun, the replica has every confirmed commit";
const FAILS_OVER_AGAIN: &str = "a failover begins after the protection was lowered and raised";
/// Number of writes of the membership at which the search stops.
const REVISIONS: u64 = 6;

/// The step of the protocol that a model leaves out.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Without {
    Nothing,
    RecordingAlone,
    AwaitingCommits,
    AwaitingStatements,
    ComparingRevisions,
    ComparingEpochs,
}

/// `status.semiSync`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Stored {
    revision: u64,
    epoch: u64,
    protected: bool,
}

impl Stored {
    fn membership(self) -> Membership {
        let Self { revision, epoch, protected } = self;
        Membership {
            source: addr("p"),
            acks: 1,
            ackers: [addr("r")].into(),
            uuids: [].into(),
            protection: Some(Protection { epoch: Epoch(epoch), revision, protected, found: Found::default() }),
            persisted_read_only: [].into(),
        }
    }

    fn of(membership: &Membership) -> Self {
        let protection = membership.protection.as_ref().unwrap();
        Self { revision: protection.revision, epoch: protection.epoch.0, protected: protection.protected }
    }
}

/// A request that is on its way.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Message {
    Write { from: Stored, protected: bool },
    TurnOff,
    BeginFailover { revision: u64 },
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
struct Leader {
    /// The membership that this leader has written, unless another write is in flight.
    certain: Option<Stored>,
    /// The write whose response it awaits.
    awaits: Option<Message>,
    /// Whether it has seen semi-sync on, with no statement left that could turn it off.
    saw_raised: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct World {
    stored: Stored,
    epoch: u64,
    primary: Primary,
    leader: Leader,
    messages: BTreeSet<Message>,
    was_lowered: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Primary {
    semi_sync: bool,
    reaches_replica: bool,
    /// Whether it has confirmed a commit that the replica lacks.
    has_only_copy: bool,
}

#[derive(Debug, Clone, PartialEq)]
enum Step {
    Commit,
    Replicate,
    FlipLink,
    Crash,
    Record { protected: bool },
    Lower,
    Raise,
    Probe,
    Decide,
    Arrive(Message),
    Expire(Message),
}

impl Without {
    fn arrive(self, world: &mut World, message: Message) {
        let is_awaited = world.leader.awaits.take_if(|awaited| *awaited == message).is_some();
        let mut stored = world.stored.membership();
        match message {
            Message::TurnOff => (world.primary.semi_sync, world.was_lowered) = (false, true),
            Message::Write { from, protected } => {
                let to = Stored { protected, ..from }.membership().succeeding(Some(&from.membership()), Epoch(0));
                let fits = match self {
                    Self::ComparingEpochs => from.revision == world.stored.revision,
                    _ => from == world.stored && to.may_be_stored_in(Epoch(world.epoch)),
                };
                if fits {
                    world.stored = Stored::of(&to);
                    world.leader.certain = if is_awaited { Some(world.stored) } else { world.leader.certain };
                }
            }
            Message::BeginFailover { revision } => {
                let mut record = recovery(1, "a", &addr("p"));
                record.revision = (self != Self::ComparingRevisions).then_some(revision);
                if world.epoch == 0 && record.carry_protection(Some(&mut stored), Epoch(0)).is_ok() {
                    (world.stored, world.epoch) = (Stored::of(&stored), 1);
                }
            }
        }
    }
}

impl Model for Without {
    type State = World;
    type Action = Step;

    fn init_states(&self) -> Vec<World> {
        vec![World {
            stored: Stored { revision: 1, epoch: 0, protected: false },
            epoch: 0,
            primary: Primary { semi_sync: false, reaches_replica: true, has_only_copy: false },
            leader: Leader::default(),
            messages: BTreeSet::new(),
            was_lowered: false,
        }]
    }

    fn actions(&self, world: &World, steps: &mut Vec<Step>) {
        let World { primary, leader, stored, messages, .. } = world;
        steps.extend([Step::Commit, Step::Replicate, Step::FlipLink, Step::Crash]);
        steps.extend(messages.iter().flat_map(|message| [Step::Arrive(*message), Step::Expire(*message)]));
        let is_alone = leader.certain.is_some_and(|known| !known.protected);
        let may_write = leader.awaits.is_none() && stored.revision < REVISIONS && messages.len() < 3;
        let is_copied = !primary.has_only_copy || *self == Self::AwaitingCommits;
        let is_settled = !messages.contains(&Message::TurnOff) || *self == Self::AwaitingStatements;
        let allowed = [
            (Step::Record { protected: false }, may_write),
            (Step::Record { protected: true }, may_write && is_alone && leader.saw_raised && is_copied),
            (Step::Lower, is_alone || *self == Self::RecordingAlone),
            (Step::Raise, primary.reaches_replica),
            (Step::Probe, primary.semi_sync && is_settled),
            (Step::Decide, stored.membership().protects(&addr("p"), Epoch(world.epoch)).is_some()),
        ];
        steps.extend(allowed.into_iter().filter(|(_, is_allowed)| *is_allowed).map(|(step, _)| step));
    }

    fn next_state(&self, last: &World, step: Step) -> Option<World> {
        let mut world = last.clone();
        let World { primary, leader, messages, stored, .. } = &mut world;
        match step {
            Step::Commit => primary.has_only_copy |= !primary.semi_sync,
            Step::Replicate => primary.has_only_copy &= !primary.reaches_replica,
            Step::FlipLink => primary.reaches_replica ^= true,
            Step::Crash => *leader = Leader::default(),
            Step::Record { protected } => {
                let write = Message::Write { from: leader.certain.take().unwrap_or(*stored), protected };
                messages.insert(*leader.awaits.insert(write));
            }
            Step::Lower => {
                messages.insert(Message::TurnOff);
                leader.saw_raised = false;
            }
            Step::Raise => primary.semi_sync = true,
            Step::Probe => leader.saw_raised = true,
            Step::Decide => drop(messages.insert(Message::BeginFailover { revision: stored.revision })),
            Step::Expire(message) => {
                messages.remove(&message);
                leader.awaits.take_if(|awaited| *awaited == message);
            }
            Step::Arrive(message) => {
                messages.remove(&message);
                self.arrive(&mut world, message);
            }
        }
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(LOSSLESS, |_, world: &World| world.epoch == 0 || !world.primary.has_only_copy),
            Property::sometimes(FAILS_OVER_AGAIN, |_, world: &World| world.epoch > 0 && world.was_lowered),
        ]
    }
}

#[test]
fn failover_loses_nothing_at_any_step_of_lowering_and_raising() {
    let checker = Without::Nothing.checker().spawn_bfs().join();
    println!("{} states", checker.unique_state_count());
    checker.assert_properties();
}

#[test]
fn every_step_is_needed() {
    use Without::{AwaitingCommits, AwaitingStatements, ComparingEpochs, ComparingRevisions, RecordingAlone};
    for without in [RecordingAlone, AwaitingCommits, AwaitingStatements, ComparingRevisions, ComparingEpochs] {
        assert!(without.checker().spawn_bfs().join().discovery(LOSSLESS).is_some(), "{without:?}");
    }
}
