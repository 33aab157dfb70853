//! Dry run of a failover up to the choice of the new primary. It runs the real state machine against fake servers on
//! which every action succeeds. Unlike candidate selection alone, this reveals what the failover would wait for.

use std::collections::{BTreeMap, VecDeque};

use baton_core::{
    failover::recovery::{
        Cause, blocked_reason,
        machine::{Effect, Event, Gate, Machine},
        without_remedy,
    },
    model::{
        action::{Action, ActionError},
        gtid::GtidSet,
        id::{Epoch, ServerAddr},
        observation::{Failure, FailureKind, Observation, Receiver},
        policy::Policy,
        snapshot::Snapshot,
        time::Mono,
    },
};

/// Simulated time between two steps of the failover state machine, in milliseconds.
const STEP_MS: u64 = 20;
/// Number of state machine steps after which the simulated failover counts as blocked. This equals ten simulated
/// seconds.
const STEPS_MAX: usize = 500;
/// Remaining leadership time that the state machine is given at every step, in milliseconds.
const LEASE_LEFT_MS: u64 = 2000;

/// Returns the server that a failover on this snapshot would promote, and the GTID set that it would have by then.
///
/// # Errors
/// Returns a description of what the failover would wait for.
pub(super) fn predict_promotion(
    snapshot: &Snapshot,
    policy: &Policy,
    cause: Cause,
    epoch: Epoch,
) -> Result<(ServerAddr, GtidSet), String> {
    let answering =
        snapshot.servers.iter().filter_map(|(addr, state)| Some((addr.clone(), state.answering()?.clone())));
    let mut servers: BTreeMap<_, _> = answering.collect();
    let gate = |now: Mono| Gate { now, leader_until: now.plus_ms(LEASE_LEFT_MS) };
    let mut now = snapshot.at;
    let mut machine = Machine::new(snapshot, policy, cause, epoch, "rehearsal", now);
    let mut due: VecDeque<_> = machine.step(gate(now), Event::Start).into();
    for _ in 0..STEPS_MAX {
        if let Some(chosen) = &machine.record().new_primary {
            return Ok((chosen.clone(), machine.record().promoted_set.clone().unwrap_or_default()));
        }
        now = now.plus_ms(STEP_MS);
        let event = match due.pop_front() {
            Some(Effect::Finish) => break,
            Some(Effect::Act(server, action, _)) => {
                let done = act(&mut servers, &server, &action, now);
                Event::Acted(server, done)
            }
            Some(Effect::Begin) => Event::Begun(Ok(())),
            Some(Effect::Save) => Event::Saved(machine.record().stored(), Ok(())),
            Some(Effect::Route(to)) => Event::Routed(to, Ok(())),
            Some(Effect::StartJob) => Event::JobStarted(Ok(())),
            Some(Effect::Leave) => Event::Left(Ok(())),
            None => Event::Tick,
        };
        due.extend(machine.step(gate(now), event));
    }
    let message = &machine.record().message;
    Err(blocked_reason(message).unwrap_or_else(|| without_remedy(message)).to_owned())
}

/// Simulates an action, which succeeds on every responding server. Only stopping a receiver changes state, because a
/// failover touches nothing else before it chooses a server.
fn act(
    servers: &mut BTreeMap<ServerAddr, Observation>,
    server: &ServerAddr,
    action: &Action,
    now: Mono,
) -> Result<Box<Observation>, ActionError> {
    let Some(seen) = servers.get_mut(server) else {
        let failure = Failure { at: now, kind: FailureKind::Refused, message: "connection refused".to_owned() };
        return Err(ActionError::Contact { server: server.clone(), failure });
    };
    if *action == Action::StopReceiver {
        seen.channels.iter_mut().for_each(|channel| channel.receiver = Receiver::Stopped);
        seen.semi_sync.replica_active = false;
    }
    (seen.at, seen.took_ms) = (now, 0);
    Ok(Box::new(seen.clone()))
}
