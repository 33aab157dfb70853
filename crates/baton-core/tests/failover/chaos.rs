//! Randomized failovers with all faults combined:
//!
//! - Clients write throughout.
//! - Responses to actions, record writes and routing changes are lost.
//! - Leaders crash, or freeze and resume after the next leader has started.
//! - The old primary is partitioned from the operator, and comes back.
//! - Replicas restart, become unreachable or die, and one semi-sync replica may be unknown to the operator.
//!
//! These faults are left out, because no operator can handle them:
//!
//! - A semi-sync replica restarts its replication by itself after the new primary is writable (`skip_replica_start`
//!   prevents this).
//! - An unknown semi-sync replica was not connected at the old primary's last probe, or is masked in the client count
//!   by a known one that had died.
//! - After a forced failover, the old primary boots writable while one of its semi-sync replicas could not be stopped.

use std::collections::VecDeque;

use baton_core::{
    failover::recovery::{
        Cause, FORCED, Phase, When,
        machine::{Effect, Event, Gate, Machine},
    },
    model::{
        action::Action,
        id::Epoch,
        policy::{DataLoss, Policy},
        time::Mono,
    },
};
use proptest::prelude::*;

use super::fleet::{Delivery, Server, World, addr, policy};

/// Number of rounds with faults, followed by the number of rounds without.
const FAULTY: u32 = 250;
const QUIET: u32 = 3000;

/// An executor: its state machine, its pending effects, and the end of its lease.
struct Executor {
    machine: Machine,
    queue: VecDeque<Effect>,
    lease: Mono,
}

/// Checks whether an effect makes a server writable.
fn unfences(effect: &Effect) -> bool {
    matches!(effect, Effect::Act(_, Action::Unfence, _))
}

/// Checks whether an executor is about to make a server writable.
fn opening(executor: &Executor) -> bool {
    executor.queue.iter().any(unfences)
}

/// Creates the machine of a recovery's first leader.
fn first_machine(world: &World, policy: &Policy, forced: bool) -> Machine {
    if !forced {
        return world.machine(policy);
    }
    let cause = Cause { analysis: FORCED.to_owned(), server: addr(0), reason: "a drill".to_owned() };
    let executor = format!("a{}", world.log.len());
    let mut machine = Machine::new(&world.snapshot(), policy, cause, Epoch(7), &executor, world.now);
    if !world.servers[&addr(0)].alive {
        machine.presume_dead();
    }
    machine
}

struct Chaos {
    world: World,
    policy: Policy,
    /// The failover is forced by the user.
    forced: bool,
    leader: Executor,
    frozen: Vec<Executor>,
    random: u64,
    /// Fault injection has ended.
    quiet: bool,
    /// An `Unfence` was sent, so a server may be writable.
    opened: bool,
    /// Number of handoffs to a Job.
    handoffs: u32,
}

impl Chaos {
    fn new(world: World, policy: Policy, forced: bool, seed: u64) -> Self {
        let machine = first_machine(&world, &policy, forced);
        let leader = Executor { machine, queue: VecDeque::new(), lease: world.now.plus_ms(2000) };
        let mut chaos = Self {
            world,
            policy,
            forced,
            leader,
            frozen: Vec::new(),
            random: seed | 1,
            quiet: false,
            opened: false,
            handoffs: 0,
        };
        chaos.assign_job();
        chaos.send_event(Event::Start);
        chaos
    }

    /// Randomly gives the leader a Job for the whole recovery, a Job for its completion, or no Job.
    fn assign_job(&mut self) {
        match self.pick(4) {
            0 => self.leader.machine.hand_off_to("job".to_owned(), When::AtOnce),
            1 => self.leader.machine.hand_off_to("job".to_owned(), When::Writable),
            _ => {}
        }
    }

    /// Replaces the executor after a handoff, as the Job does, or the leader if no Job starts. The old executor's
    /// pending effects may still run later, and must do no harm.
    fn hand_off(&mut self) {
        self.world.log.push("left to the Job".to_owned());
        self.handoffs += 1;
        let next =
            Executor { machine: self.world.resume_as_job(&self.policy), queue: VecDeque::new(), lease: self.world.now };
        let old = std::mem::replace(&mut self.leader, next);
        self.frozen.push(old);
        self.send_event(Event::Start);
    }

    fn pick(&mut self, below: usize) -> usize {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        usize::try_from(self.random >> 11).unwrap() % below.max(1)
    }

    fn chance(&mut self, percent: usize) -> bool {
        self.pick(100) < percent
    }

    fn some_replica(&mut self) -> usize {
        let replicas = self.world.servers.values().filter(|server| server.index > 0 && !server.hidden);
        let indexes: Vec<_> = replicas.map(|server| server.index).collect();
        indexes[self.pick(indexes.len())]
    }

    fn server(&mut self, index: usize) -> &mut Server {
        self.world.servers.get_mut(&addr(index)).unwrap()
    }

    /// Passes an event to the leader's machine.
    fn send_event(&mut self, event: Event) {
        self.leader.lease = self.world.now.plus_ms(2000);
        let gate = Gate { now: self.world.now, leader_until: self.leader.lease };
        let effects = self.leader.machine.step(gate, event);
        self.leader.queue.extend(effects);
        self.world.check(&self.leader.machine);
    }

    /// Performs one of the leader's pending effects at random, or advances time if there is none.
    fn work(&mut self) {
        let length = self.leader.queue.len();
        let chosen = self.pick(length);
        let Some(effect) = self.leader.queue.remove(chosen) else {
            self.world.now = self.world.now.plus_ms(20);
            return self.send_event(Event::Tick);
        };
        self.opened |= unfences(&effect);
        let delivery = match self.pick(if self.quiet { 1 } else { 12 }) {
            1 => Delivery::ResponseLost,
            2 => Delivery::RequestLost,
            _ => Delivery::Succeeds,
        };
        let event = self.world.perform(effect, &self.leader.machine, delivery, self.leader.lease);
        if let Some(event) = event {
            self.send_event(event);
        }
        self.world.check(&self.leader.machine);
    }

    /// Replaces the leader. The old one crashes or, if `freezes` is set, may resume later.
    fn replace_leader(&mut self, freezes: bool) {
        self.world.now = self.world.now.max(self.leader.lease);
        self.world.log.push(format!("leader replaced, frozen: {freezes}"));
        let machine = match self.world.persisted {
            Some(_) => self.world.resume(&self.policy),
            None => first_machine(&self.world, &self.policy, self.forced),
        };
        let next = Executor { machine, queue: VecDeque::new(), lease: self.world.now };
        let old = std::mem::replace(&mut self.leader, next);
        if freezes {
            self.frozen.push(old);
        }
        self.send_event(Event::Start);
    }

    /// Lets a frozen leader resume and perform one pending effect.
    ///
    /// Routing and ordinary actions are dropped, because an executor sends them only while its leadership is certain.
    /// The statements that the server itself guards do arrive, and so do record writes, which are conditional on the
    /// executor.
    fn wake(&mut self) {
        let count = self.frozen.len();
        let frozen_index = self.pick(count);
        let Some(executor) = self.frozen.get_mut(frozen_index) else { return };
        let Some(effect) = executor.queue.pop_front() else { return };
        let validated_by_server = match &effect {
            Effect::Act(_, action, _) => matches!(action.name(), "Claim" | "WriteEpoch" | "Unfence"),
            Effect::Route(_) => false,
            _ => true,
        };
        if validated_by_server {
            self.opened |= unfences(&effect);
            self.world.perform(effect, &executor.machine, Delivery::Succeeds, executor.lease);
            self.world.check(&self.leader.machine);
        }
    }

    /// Injects a random server fault.
    fn inject_server_fault(&mut self) {
        let index = self.some_replica();
        let opens = self.opened || opening(&self.leader) || self.frozen.iter().any(opening);
        let probed_in_time = !self.world.servers[&addr(index)].cut && !opens;
        let restarts = self.pick(6);
        self.world.log.push(format!("trouble {restarts} with {index}"));
        match restarts {
            0 => self.server(index).cut ^= true,
            1 => self.crash(index),
            2 if probed_in_time => {
                self.boot(index, true);
                self.probe(index);
            }
            3 => self.boot(index, false),
            4 => {
                self.server(0).cut = false;
                self.probe(0);
            }
            _ => {
                self.crash(0);
                let read_only = self.forced || self.chance(50);
                self.boot(0, false);
                self.server(0).read_only = read_only;
                self.server(0).source_side = self.world.wait_count > 0;
                self.probe(0);
            }
        }
    }

    /// Crashes a server. Commits that waited for an ACK become durable, but are not confirmed to the client (M6).
    fn crash(&mut self, index: usize) {
        let server = self.server(index);
        server.alive = false;
        server.executed = server.executed.union(&std::mem::take(&mut server.stuck));
    }

    /// Restarts a server: read-only, without a promotion lock, and with its receiver running only if `replicates` is
    /// set.
    fn boot(&mut self, index: usize, replicates: bool) {
        self.crash(index);
        let server = self.server(index);
        (server.alive, server.read_only, server.offline, server.claimed) = (true, true, false, None);
        (server.source_side, server.restarted) = (false, true);
        (server.receiver, server.applier) = (replicates && server.source.is_some(), server.source.is_some());
        server.dies_after = None;
        if let Some(source) = server.source.filter(|_| replicates) {
            self.world.flow(source);
        }
    }

    /// Delivers a periodic probe of a server to the leader.
    fn probe(&mut self, index: usize) {
        self.world.now = self.world.now.plus_ms(2);
        let (now, wait_count) = (self.world.now, self.world.wait_count);
        let attached = u32::try_from(self.world.attached(index).len()).unwrap();
        let server = &self.world.servers[&addr(index)];
        if server.alive && !server.cut && !server.hidden {
            let probe = Box::new(server.observe(now, attached, wait_count, true));
            self.send_event(if index == 0 { Event::OldAnswers(probe) } else { Event::Looked(addr(index), probe) });
        }
    }

    /// Simulates background activity: appliers, client writes and probes.
    fn background_activity(&mut self) {
        let index = self.some_replica();
        let server = self.server(index);
        if server.alive && server.applier && !server.source_side {
            server.executed = server.executed.union(&server.received.clone());
        }
        for index in [0, index] {
            if self.chance(40) {
                self.world.write(index);
            }
            if self.chance(30) {
                self.probe(index);
            }
        }
        self.world.check(&self.leader.machine);
    }

    /// Runs the rounds with faults and then those without. Returns whether the recovery finished.
    fn run(&mut self) -> bool {
        for round in 0..FAULTY + QUIET {
            if round == FAULTY {
                self.heal();
            }
            match self.pick(if self.quiet { 60 } else { 100 }) {
                0..50 => self.work(),
                50..80 => self.background_activity(),
                80..92 => self.inject_server_fault(),
                92..94 => self.replace_leader(false),
                94..96 => self.replace_leader(true),
                _ => self.wake(),
            }
            if self.leader.machine.left() {
                self.hand_off();
            } else if self.leader.machine.finished() && self.leader.queue.is_empty() {
                if self.leader.machine.record().phase.finished() {
                    return true;
                }
                // The record could not be created, so start again.
                self.replace_leader(false);
            }
        }
        false
    }

    /// Ends fault injection and brings all replicas back.
    fn heal(&mut self) {
        self.quiet = true;
        self.world.log.push("healed".to_owned());
        let indexes: Vec<_> =
            self.world.servers.values().map(|server| server.index).filter(|index| *index > 0).collect();
        for index in indexes {
            self.server(index).cut = false;
            if !self.server(index).alive {
                self.boot(index, false);
            }
        }
        // The current leader may have given up on the unreachable replicas, so replace it.
        self.replace_leader(false);
    }

    /// Crashes the primary and runs a new failover, after the first one ended without a promotion.
    fn again(&mut self) {
        // Restore the configured semi-sync setting, in case the primary was fenced.
        self.server(0).source_side = self.world.wait_count > 0;
        self.crash(0);
        self.world.persisted = None;
        self.opened = false;
        self.world.log.push("again".to_owned());
        self.forced = false;
        let machine = self.world.machine(&self.policy);
        self.leader = Executor { machine, queue: VecDeque::new(), lease: self.world.now };
        self.frozen.clear();
        self.send_event(Event::Start);
        self.run();
    }
}

/// Initial state of a replica: executed transactions, further received ones, semi-sync enabled, receiver already
/// stopped.
type Shape = (u64, u64, bool, bool);

fn shapes() -> impl Strategy<Value = Vec<Shape>> {
    let shape = (1u64..12, 0u64..8, prop::bool::weighted(0.85), prop::bool::weighted(0.1));
    prop::collection::vec(shape, 2..5)
}

fn world(shapes: &[Shape], wait_count: u32, cut: bool, hidden: bool) -> World {
    let replica = |(index, shape): (usize, &Shape)| {
        let (executed, more, acker, stopped) = *shape;
        let mut server = Server::replica(index + 1, executed, executed + more);
        (server.acker, server.receiver) = (acker, !stopped);
        server
    };
    let mut replicas: Vec<_> = shapes.iter().enumerate().map(replica).collect();
    if hidden {
        let mut stranger = Server::replica(9, 1, 1);
        stranger.hidden = true;
        replicas.push(stranger);
    }
    let mut world = World::new(replicas, wait_count, 20);
    let primary = world.servers.get_mut(&addr(0)).unwrap();
    (primary.alive, primary.cut) = (cut, cut);
    world.strict_repoint = false;
    world
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_confirmed_commit_is_lost_under_random_faults(
        shapes in shapes(),
        wait_count in 0u32..3,
        cut in any::<bool>(),
        hidden in prop::bool::weighted(0.2),
        accept in prop::bool::weighted(0.1),
        forced in prop::bool::weighted(0.2),
        seed in any::<u64>(),
    ) {
        let mut policy = policy(shapes.len() + 1);
        policy.failover.data_loss = (accept && wait_count == 0).then_some(DataLoss::Accept);
        let mut chaos = Chaos::new(world(&shapes, wait_count, cut, hidden), policy, forced, seed);
        let ended = chaos.run();
        let phase = chaos.leader.machine.record().phase;
        if ended && phase != Phase::Succeeded {
            let held = chaos.world.servers.values().filter(|server| server.alive && !server.cut && !server.hidden && !server.restarted);
            let held: Vec<_> = held.filter(|server| server.source == Some(0) && !server.receiver).collect();
            let message = &chaos.leader.machine.record().message;
            prop_assert!(held.is_empty() || message.contains("stopped on"), "left stopped: {held:?}\n{}", chaos.world.log.join("\n"));
            chaos.again();
        }
    }
}
