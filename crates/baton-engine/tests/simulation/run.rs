//! Runs one seed from start to end, and collects its outcome.

use std::sync::Arc;

use baton_core::{diagnose::analysis::Code, failover::recovery::Phase};
use tokio::runtime::Builder;

use super::{
    check,
    operator::operate,
    quarantine::Quarantine,
    scenario::{STANDBY_FROM, Scenario},
    sim::{START_MS, Sim, pause},
    standby,
};

/// Longest time after the last fault until clients can write, in milliseconds. It allows for the 30 s backoff after a
/// failed recovery.
const LIVE_MS: u64 = 100_000;
/// Time after which an unchanged reason for not being writable counts as final, in milliseconds. It exceeds the minute
/// after which Baton forgets an address that never responded.
const EXPLAINED_MS: u64 = 70_000;
/// Longest time until all servers have converged, in milliseconds.
const CONVERGE_MS: u64 = 60_000;
/// Longest time until the outside feed runs on only the primary, in milliseconds. A failed move is retried after 5 s.
const FEED_MS: u64 = 15_000;
/// Period in which an idle cluster must not write to the API server, in milliseconds.
const IDLE_MS: u64 = 1200;
/// Time within which a failed housekeeping action is retried, in milliseconds.
const DUTY_MS: u64 = 4000;
/// Longest time until the quarantine status stops changing, in milliseconds. An interrupted clone takes 30 s.
const REBUILD_MS: u64 = 120_000;
/// Time for which the quarantine status must be unchanged to count as settled, in milliseconds. It covers an export and
/// the next evaluation.
const REBUILD_SETTLED_MS: u64 = 10_000;
/// Polling interval for the state of the run, in milliseconds.
const POLL_MS: u64 = 100;
/// Number of polls between two interventions of the simulated user.
const INTERVENTION_POLLS: u64 = 30;

#[derive(Debug, Default)]
pub struct Outcome {
    pub failure: Option<String>,
    pub failovers: usize,
    /// Number of failovers that were caused by stalled commits.
    pub stalled: usize,
    pub reopened: usize,
    pub handed_over: usize,
    pub given_up: usize,
    pub acknowledged: u64,
    /// Numbers of writes with an unknown outcome that were later found, and not found.
    pub unanswered: (u64, u64),
    /// Reported reason why the cluster was not writable at the end, if it was not.
    pub why_not: Option<String>,
    /// The situations of `coverage`, and whether the run reached each.
    pub situations: Vec<(&'static str, bool)>,
    pub simulated_ms: u64,
    pub log: Vec<String>,
}

/// Runs `seed`. The outcome includes the event log if `log` is set.
pub fn run(seed: u64, log: bool) -> Outcome {
    if seed >= STANDBY_FROM { standby::run(seed, log) } else { run_with(Scenario::draw(seed, log), observe) }
}

/// Runs a scenario until `script` returns. The result of `script` is the reason why the cluster is not writable.
pub fn run_with(scenario: Scenario, script: impl AsyncFnOnce(&Sim) -> Option<String>) -> Outcome {
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(async {
        let Scenario { operators, policy, state } = scenario;
        let sim = Sim::new(state);
        tokio::spawn(Arc::clone(&sim).pass_time());
        for operator in 0..operators {
            tokio::spawn(operate(Arc::clone(&sim), operator, policy.clone()));
        }
        let why_not = script(&sim).await;
        outcome(&sim, why_not)
    })
}

fn outcome(sim: &Sim, why_not: Option<String>) -> Outcome {
    let mut outcome = sim.with(|state| {
        let records = || state.api.records.values().filter_map(|stored| stored.status.as_ref());
        Outcome {
            failure: state.fleet.broken.clone(),
            failovers: records()
                .filter(|it| it.phase.promoted() && !it.cause.reopens() && !it.cause.is_switchover())
                .count(),
            stalled: records()
                .filter(|it| it.phase.promoted() && it.cause.analysis == Code::StalledPrimary.name())
                .count(),
            handed_over: records().filter(|it| it.phase.promoted() && it.cause.is_switchover()).count(),
            reopened: records().filter(|it| it.phase.promoted() && it.cause.reopens()).count(),
            given_up: records().filter(|it| matches!(it.phase, Phase::Failed | Phase::Refused)).count(),
            acknowledged: state.fleet.confirmed_count,
            unanswered: state.fleet.unanswered.count(),
            why_not,
            situations: state.fleet.situations(),
            simulated_ms: state.fleet.now - START_MS,
            log: Vec::new(),
        }
    });
    outcome.log = sim.log();
    outcome
}

/// Follows the run to its end. If the cluster ends up not writable, returns the reported reason.
async fn observe(sim: &Sim) -> Option<String> {
    let healed = until(sim, u64::MAX, |state| state.healed.then_some(state.fleet.now)).await?;
    let mut explained: Option<(String, u64)> = None;
    let ended = until(sim, healed + LIVE_MS, |state| {
        let now = state.fleet.now;
        if ((now - healed) / POLL_MS).is_multiple_of(INTERVENTION_POLLS) {
            state.intervene();
        }
        // Wait for open user requests, because a late one may still change the primary.
        let asked = state.api.asked();
        if let Some(primary) = check::writable(state, healed).filter(|_| !asked) {
            return Some(Ok(primary));
        }
        let why = check::why_not(state);
        let (why, since) = match (explained.take(), why) {
            (Some((before, since)), Some(why)) if before == why => (why, since),
            (_, Some(why)) => (why, now),
            (_, None) => return None,
        };
        explained = Some((why.clone(), since));
        (now >= since + EXPLAINED_MS).then_some(Err(why))
    })
    .await;
    sim.with(|state| {
        let servers = check::leader_view(state).map(|view| view.servers.clone()).unwrap_or_default();
        let problems: Vec<_> = servers.into_iter().map(|server| (server.addr.to_string(), server.problems)).collect();
        state.log_event(|| format!("reported problems: {problems:?}"));
    });
    match ended {
        Some(Ok(primary)) => end(sim, primary).await,
        Some(Err(why)) => {
            let ends_healthy = |state: &mut super::sim::State| state.must_end_healthy();
            if sim.with(ends_healthy) {
                sim.with(|state| {
                    state.fleet.fail(|| format!("I6: all faults are healed, but the cluster is not writable: {why}"))
                });
            }
            return Some(why);
        }
        None => sim.with(|state| match &explained {
            Some((why, _)) if state.changes.no_other_faults && state.must_end_healthy() => {
                state
                    .fleet
                    .fail(|| format!("I6: all faults are healed, but the cluster is not writable in time: {why}"));
            }
            Some(_) => {}
            None => state.fleet.fail(|| "I6: the cluster is not writable, and the status gives no reason".to_owned()),
        }),
    }
    explained.map(|(why, _)| why).filter(|_| ended.is_none())
}

/// Stops the clients, and checks that the servers converge and that the idle cluster causes no further writes.
async fn end(sim: &Sim, primary: usize) {
    sim.with(|state| state.clients_stopped = true);
    await_feed(sim).await;
    let quarantine = await_rebuilds(sim).await;
    let since = sim.now();
    let deadline = since + CONVERGE_MS;
    let same = until(sim, deadline, |state| {
        if ((state.fleet.now - since) / POLL_MS).is_multiple_of(INTERVENTION_POLLS) {
            state.intervene();
        }
        let there = check::leader_view(state).is_some() && check::divergence(state, primary).is_none();
        (there && !state.api.asked() && state.fleet.servers[primary].waiting.is_empty()).then_some(())
    })
    .await;
    sim.with(|state| {
        if same.is_none() {
            let divergence = check::divergence(state, primary)
                .unwrap_or_else(|| "I6: there is no leader, or commits still wait".to_owned());
            state.fleet.fail(|| divergence);
        }
        check::finally(state, primary);
    });
    settle(sim, primary).await;
    if sim.with(|state| !state.faults.steps.is_empty()) {
        sim.with(super::sim::State::check_quarantine_has_a_cause);
    }
    await_recorded_feed(sim).await;
    pause(IDLE_MS).await;
    let before = sim.with(|state| state.api.writes);
    pause(IDLE_MS).await;
    sim.with(|state| {
        let written = state.api.writes - before;
        // A blocked rebuild is evaluated with a long backoff, so it may have started only now.
        if written > 0 && state.api.unfinished().is_none() && state.api.quarantine == quarantine {
            state.fleet.fail(|| format!("I12: an idle cluster wrote to the API server {written} times"));
        }
    });
}

/// Waits until no rebuild is running and the quarantine status has settled, checks that status, and returns it.
async fn await_rebuilds(sim: &Sim) -> Quarantine {
    let (mut quarantine, began) = (Quarantine::default(), sim.now());
    if sim.with(|state| !state.rebuilds.enabled) {
        return quarantine;
    }
    let mut changed = began;
    let settled = until(sim, began + REBUILD_MS, |state| {
        let now = state.fleet.now;
        if ((now - began) / POLL_MS).is_multiple_of(INTERVENTION_POLLS) {
            state.intervene();
        }
        if quarantine != state.api.quarantine {
            (quarantine, changed) = (state.api.quarantine.clone(), now);
        }
        let settled = quarantine.entries.is_empty() || now >= changed + REBUILD_SETTLED_MS;
        (settled && quarantine.running().is_none()).then_some(())
    });
    settled.await;
    sim.with(super::sim::State::check_rebuild_outcomes);
    quarantine
}

/// Waits until the outside feed, if there is one, runs on only the primary.
async fn await_feed(sim: &Sim) {
    if sim.with(|state| state.fleet.upstream.is_none()) {
        return;
    }
    let placed = |state: &mut super::sim::State| {
        state.restart_crashed_feed(state.primary());
        state.misplaced_feed(state.primary()).is_none().then_some(())
    };
    until(sim, sim.now() + FEED_MS, placed).await;
    sim.with(|state| match state.misplaced_feed(state.primary()) {
        Some(reason) => state.fleet.fail(|| reason),
        None => state.fleet.coverage.feed_moved = state.primary() != 0,
    });
}

/// Waits for the status write that confirms the move of the feed. It comes 10 s after a recovery.
async fn await_recorded_feed(sim: &Sim) {
    let recorded = |state: &mut super::sim::State| {
        state.api.workload.as_ref().is_none_or(|workload| workload.epoch >= state.api.epoch).then_some(())
    };
    until(sim, sim.now() + FEED_MS, recorded).await;
}

/// Waits until housekeeping has settled. The last server to return must be made a replica, possibly with retries, and
/// persisted as a semi-sync replica.
///
/// If Baton manages semi-sync, it may then disable semi-sync on another replica, and only afterwards remove that one
/// from the persisted set.
async fn settle(sim: &Sim, primary: usize) {
    let kept = sim.with(|state| state.manages_semi_sync());
    let (mut before, mut since) = (None, sim.now());
    let settled = until(sim, sim.now() + CONVERGE_MS, |state| {
        let same = check::all_same(state, primary);
        let seen = Some((state.api.members.clone(), same));
        if before != seen {
            (before, since) = (seen, state.fleet.now);
        }
        (state.fleet.now >= since + if same && !kept { IDLE_MS } else { DUTY_MS }).then_some(())
    });
    settled.await;
}

/// Polls until `condition` returns a value. Returns `None` if an invariant is violated or the deadline passes.
pub async fn until<R>(
    sim: &Sim,
    deadline: u64,
    mut condition: impl FnMut(&mut super::sim::State) -> Option<R>,
) -> Option<R> {
    loop {
        let panicked = sim.panicked();
        let (broken, found) = sim.with(|state| {
            if panicked {
                state.fleet.fail(|| "the simulation panicked".to_owned());
            }
            (state.fleet.broken.is_some(), condition(state))
        });
        if broken || found.is_some() {
            return found.filter(|_| !broken);
        }
        if sim.now() >= deadline {
            return None;
        }
        pause(POLL_MS).await;
    }
}
