//! Model checking of the election: there are never two leaders, and a leader is elected soon.
//!
//! Safety is checked in models with arbitrary losses, delays and pauses. Liveness is checked in "prompt" models, in
//! which no process is delayed. Each model is small and is searched exhaustively. Models with one rule deliberately
//! broken show that the search can find two leaders.

mod canonical;
mod world;

use baton_core::election::{Outcome, Timing};
use stateright::{Checker, Model, Property};
use world::{Action, Connection, Mutation, NOW, Setup, World};

const ONE_LEADER: &str = "at most one leader";
const LEADS: &str = "there is a leader";
const TAKES_OVER: &str = "there is a leader while a former one has not noticed that its Lease expired";
const AFTER_CRASH: &str = "there is a leader after a crash";
const AFTER_RELEASE: &str = "there is a leader after a release";
const AFTER_LOSS: &str = "there is a leader, and a former one knows that it lost the Lease";
const SOON: &str = "there is no leader for at most four ticks";

impl Model for Setup {
    type State = World;
    type Action = Action;

    /// Initially the Lease exists and is released, as it is between two leaders.
    fn init_states(&self) -> Vec<World> {
        vec![self.begin()]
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
        let mut list = vec![
            Property::always(ONE_LEADER, |setup: &Setup, world| setup.leaders(world) <= 1),
            Property::sometimes(LEADS, |setup: &Setup, world: &World| setup.leaders(world) == 1),
        ];
        if self.crashes {
            list.push(Property::sometimes(AFTER_CRASH, |setup: &Setup, world: &World| {
                leads_while_other_is(setup, world, &Connection::Crashed)
            }));
        }
        if self.stops {
            let released = |setup: &Setup, world: &World| {
                leads_while_other_is(setup, world, &Connection::Ended(Outcome::Released))
            };
            list.push(Property::sometimes(AFTER_RELEASE, released));
        }
        if self.prompt {
            list.push(Property::always(SOON, |_, world: &World| world.vacant <= 4));
        } else {
            list.push(Property::sometimes(TAKES_OVER, |setup: &Setup, world: &World| {
                let unaware = |until| until <= NOW;
                let ended = world.contenders.iter().any(|each| each.machine.leader_until().is_some_and(unaware));
                setup.leaders(world) == 1 && ended
            }));
            list.push(Property::sometimes(AFTER_LOSS, |setup: &Setup, world: &World| {
                let lost = |connection: &Connection| matches!(connection, Connection::Ended(Outcome::Lost(_)));
                setup.leaders(world) == 1 && world.contenders.iter().any(|each| lost(&each.connection))
            }));
        }
        list
    }
}

fn leads_while_other_is(setup: &Setup, world: &World, connection: &Connection) -> bool {
    setup.leaders(world) == 1 && world.contenders.iter().any(|contender| contender.connection == *connection)
}

/// Returns a lease duration of 3 ticks, a renew deadline of 2, and a retry period of 1.
fn timing() -> Timing {
    Timing::new(3_000, 2_000, 1_000).unwrap()
}

/// Returns a model whose only faults are pauses, of any process and any length.
fn pauses(contenders: usize) -> Setup {
    Setup {
        contenders: vec![(1_000, timing()); contenders],
        losses: false,
        stops: false,
        crashes: false,
        restarts: false,
        deletions: false,
        horizon: None,
        prompt: false,
        mutation: Mutation::None,
    }
}

/// Returns a model of two contenders. The first one's clock advances by `slow_ms` per tick, and the second one's by
/// 1000 ms.
fn drifting(slow_ms: u64) -> Setup {
    Setup { contenders: vec![(slow_ms, timing()), (1_000, timing())], ..pauses(2) }
}

/// Searches a model and prints its size.
fn search(name: &str, setup: Setup) -> impl Checker<Setup> {
    let started = std::time::Instant::now();
    let checker = setup.checker().spawn_dfs().join();
    let (states, steps) = (checker.unique_state_count(), checker.state_count());
    println!("{name}: {states} states, {steps} steps, {:.1} s", started.elapsed().as_secs_f64());
    checker
}

fn holds(name: &str, setup: Setup) {
    let checker = search(name, setup);
    assert!(checker.is_done(), "{name}: the search did not finish");
    checker.assert_properties();
}

/// Asserts that the search finds a state with two leaders.
fn two_leaders(name: &str, setup: Setup) {
    let checker = search(name, setup);
    let path = checker.assert_any_discovery(ONE_LEADER);
    assert!(checker.model().leaders(path.last_state()) > 1);
}

#[test]
fn two_contenders_that_lose_messages_stop_crash_and_restart() {
    holds(
        "two, losses, stops, crashes, restarts",
        Setup { losses: true, stops: true, crashes: true, restarts: true, ..pauses(2) },
    );
}

#[test]
fn two_contenders_whose_lease_is_deleted_again_and_again() {
    holds("two, losses, deletions", Setup { losses: true, deletions: true, ..pauses(2) });
}

#[test]
fn three_contenders_that_pause() {
    holds("three, pauses", pauses(3));
}

#[test]
fn three_contenders_that_lose_messages_until_one_lease_has_expired() {
    holds("three, losses, 3 ticks", Setup { losses: true, horizon: Some(3), ..pauses(3) });
}

/// The bound on the clock ratio is `lease / deadline`, here 1.5. 1000 / 670 is just below it, and 1000 / 660 just
/// above.
#[test]
fn clocks_may_differ_by_less_than_lease_over_deadline() {
    holds("two, drift 1.49, losses", Setup { losses: true, ..drifting(670) });
    two_leaders("two, drift 1.52", drifting(660));
}

/// During a rollout of new settings, processes with the old and the new timing compete.
#[test]
fn contenders_with_different_timings_never_lead_together() {
    let short = Timing::new(2_000, 1_500, 1_000).unwrap();
    let contenders = vec![(1_000, short), (1_000, timing())];
    holds("two, timings, losses", Setup { contenders, losses: true, ..pauses(2) });
}

#[test]
fn prompt_contenders_replace_a_leader_in_time() {
    let prompt = Setup { restarts: true, prompt: true, ..pauses(2) };
    holds("two, prompt, crashes", Setup { crashes: true, ..prompt.clone() });
    holds("two, prompt, stops", Setup { stops: true, ..prompt });
}

#[test]
fn counting_validity_from_the_response_allows_two_leaders() {
    two_leaders("counting from the end", Setup { mutation: Mutation::CountFromEnd, ..pauses(2) });
}

#[test]
fn writing_without_a_resource_version_allows_two_leaders() {
    two_leaders("no version", Setup { mutation: Mutation::NoVersion, ..pauses(2) });
}

#[test]
fn writing_without_the_uid_allows_two_leaders() {
    two_leaders("no uid", Setup { deletions: true, mutation: Mutation::NoUid, ..pauses(2) });
}

#[test]
fn trusting_an_unanswered_write_allows_two_leaders() {
    two_leaders("trusting", Setup { losses: true, mutation: Mutation::TrustLostWrites, ..pauses(2) });
}

#[test]
fn sharing_an_identity_allows_two_leaders() {
    two_leaders("same identity", Setup { mutation: Mutation::SameIdentity, ..pauses(2) });
}
