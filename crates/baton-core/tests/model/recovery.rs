//! Model checking of the failover of a primary, with three servers and a succession of executors.
//!
//! The production state machine (`core::recovery::machine`) runs against simplified servers and a simplified API
//! server. Every possible event is tried between any two steps, and each model is searched exhaustively. Models with
//! one safety rule disabled (feature `mutations`) show that the search finds the failure that the rule prevents.

mod api;
mod cache;
mod convert;
#[path = "../failover/servers.rs"]
mod fake;
mod graph;
mod missed;
#[cfg(feature = "mutations")]
mod mutations;
mod properties;
mod servers;
mod statements;
mod transitions;
mod world;

use std::{sync::Mutex, time::Instant};

use baton_core::failover::recovery::When;
use cache::MachineCache;
use graph::Graph;
use stateright::{Checker, HasDiscoveries, Model, Property};
use world::{Action, Limits, Setup, World};

/// Serializes the searches, because disabling a rule affects the whole process.
static SEARCH_LOCK: Mutex<()> = Mutex::new(());

impl Model for Setup {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        self.begin()
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        actions.extend(self.enabled_actions(world));
    }

    fn next_state(&self, last: &World, action: Action) -> Option<World> {
        let mut world = last.clone();
        self.apply_action(&mut world, action);
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        properties::all(self)
    }
}

/// No faults or client writes beyond the failure of the primary.
const NOTHING: Limits =
    Limits { crashes: 0, freezes: 0, stops: 0, losses: 0, deaths: 0, cuts: 0, returns: 0, writes: 0, long_waits: 0 };

/// Returns a model in which the primary is dead.
fn dead(limits: Limits) -> Setup {
    Setup { cache: MachineCache::new(), limits, dead: true, cut: false, epochs_max: 1 }
}

/// Returns a model in which the primary is alive and still feeds its replicas, but the operator cannot reach it.
fn cut(limits: Limits) -> Setup {
    Setup { dead: false, cut: true, ..dead(limits) }
}

/// Makes the first leader hand the recovery off to a Job.
fn with_job(when: When, mut setup: Setup) -> Setup {
    setup.cache.handoff = Some(when);
    setup
}

/// Searches a model and prints its size.
fn search(name: &str, setup: Setup, until: HasDiscoveries) -> impl Checker<Setup> {
    let started = Instant::now();
    let checker = setup.checker().finish_when(until).spawn_bfs().join();
    let (states, steps) = (checker.unique_state_count(), checker.state_count());
    let (machines, records) = checker.model().cache.size();
    let took_s = started.elapsed().as_secs_f64();
    println!("{name}: {states} states, {steps} steps, {machines} machines, {records} records, {took_s:.1} s");
    checker
}

fn holds(name: &str, setup: Setup) {
    let _lock = SEARCH_LOCK.lock();
    let checker = search(name, setup, HasDiscoveries::AllFailures);
    assert!(checker.is_done(), "{name}: the search did not finish");
    checker.assert_properties();
}

/// Asserts that the recovery can finish from every state, given no further faults and the return of failed servers.
fn ends(name: &str, setup: &Setup) {
    let _lock = SEARCH_LOCK.lock();
    let started = Instant::now();
    let graph = Graph::of(setup);
    println!(
        "{name}: {} states from which the recovery can finish, {:.1} s",
        graph.size(),
        started.elapsed().as_secs_f64()
    );
    if let Some((path, world)) = graph.stuck() {
        panic!("{name}: the recovery cannot finish after {path:?}\n{world:#?}");
    }
}

#[test]
fn recovery_without_faults_is_safe_and_finishes() {
    holds("dead", dead(NOTHING));
    holds("cut, a write", cut(Limits { writes: 1, ..NOTHING }));
    ends("dead", &dead(NOTHING));
    holds("dead, a Job", with_job(When::AtOnce, dead(NOTHING)));
}

#[test]
fn executor_may_crash_at_any_step() {
    holds("dead, a crash", dead(Limits { crashes: 1, ..NOTHING }));
    ends("dead, a crash", &dead(Limits { crashes: 1, ..NOTHING }));
}

#[test]
fn any_response_may_be_lost() {
    holds("dead, a loss", dead(Limits { losses: 1, ..NOTHING }));
    ends("dead, a loss", &dead(Limits { losses: 1, ..NOTHING }));
}

#[test]
fn recovery_finishes_if_a_replica_restarts() {
    ends("dead, a death", &dead(Limits { deaths: 1, ..NOTHING }));
}

#[test]
fn recovery_finishes_if_the_old_primary_returns() {
    ends("dead, a return", &dead(Limits { returns: 1, ..NOTHING }));
}

#[test]
#[ignore = "seconds when optimised: dev/README.md"]
fn frozen_executor_that_resumes_late_is_harmless() {
    holds("dead, a freeze", dead(Limits { freezes: 1, ..NOTHING }));
    ends("dead, a freeze", &dead(Limits { freezes: 1, ..NOTHING }));
    holds("cut, a freeze, a write", cut(Limits { freezes: 1, writes: 1, ..NOTHING }));
    holds("dead, a return, a write", dead(Limits { returns: 1, writes: 1, ..NOTHING }));
    holds("cut, a return, a write", cut(Limits { returns: 1, writes: 1, ..NOTHING }));
    holds("cut, a death, a write", cut(Limits { deaths: 1, writes: 1, ..NOTHING }));
    holds("cut, a freeze, a return", cut(Limits { freezes: 1, returns: 1, ..NOTHING }));
}

#[test]
#[ignore = "minutes when optimised: dev/README.md"]
fn two_faults_at_once() {
    holds("dead, a crash, a death", dead(Limits { crashes: 1, deaths: 1, ..NOTHING }));
    holds("dead, a crash, a return, a write", dead(Limits { crashes: 1, returns: 1, writes: 1, ..NOTHING }));
    holds("dead, a freeze, a loss", dead(Limits { freezes: 1, losses: 1, ..NOTHING }));
    holds("dead, a freeze, a cut", dead(Limits { freezes: 1, cuts: 1, ..NOTHING }));
}

#[test]
#[ignore = "a minute when optimised: dev/README.md"]
fn successive_executors_may_crash() {
    holds("dead, two crashes", dead(Limits { crashes: 2, ..NOTHING }));
    ends("dead, two crashes", &dead(Limits { crashes: 2, ..NOTHING }));
    holds("dead, a crash, a freeze", dead(Limits { crashes: 1, freezes: 1, ..NOTHING }));
}

/// After a graceful shutdown, the next leader starts while its predecessor's promotion lock is still valid. The
/// predecessor's statements may also arrive late.
#[test]
#[ignore = "seconds when optimised: dev/README.md"]
fn promotion_locks_that_overlap_after_a_graceful_shutdown() {
    holds("dead, a stop", dead(Limits { stops: 1, ..NOTHING }));
    ends("dead, a stop", &dead(Limits { stops: 1, ..NOTHING }));
}

/// Each fault can hit the leader before or during the handoff, the Job at any step, or the leader that replaces it.
#[test]
#[ignore = "minutes when optimised: dev/README.md"]
fn job_and_leader_may_fail_at_any_step() {
    let job = |setup| with_job(When::AtOnce, setup);
    holds("dead, a Job, a loss", job(dead(Limits { losses: 1, ..NOTHING })));
    holds("dead, a Job, a crash, a freeze", job(dead(Limits { crashes: 1, freezes: 1, ..NOTHING })));
    holds("cut, a Job, a freeze, a write", job(cut(Limits { freezes: 1, writes: 1, ..NOTHING })));
    ends("dead, a Job, two crashes", &job(dead(Limits { crashes: 2, ..NOTHING })));
    holds("dead, a late Job, a freeze", with_job(When::Writable, dead(Limits { freezes: 1, ..NOTHING })));
}
