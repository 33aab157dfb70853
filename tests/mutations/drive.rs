//! Runs the recovery state machine against fake servers on which every action succeeds, unless the test overrides the
//! result.

use std::{collections::VecDeque, ops::ControlFlow};

use baton::core::{
    failover::recovery::machine::{Effect, Event, Gate, Machine},
    model::{observation::Receiver, snapshot::Snapshot, time::Mono},
};

/// Simulated duration of a run, in milliseconds.
const LONG_MS: u64 = 1500;
/// Remaining validity of leadership at every step, in milliseconds.
const SURE_MS: u64 = 2000;

/// A test's reaction to an effect. `Continue` supplies the resulting event, `Break` ends the run with a verdict, and
/// `None` lets the effect succeed.
pub type Reaction = Option<ControlFlow<bool, Event>>;

/// Runs the machine and returns the verdict from `react`, or `None` if there was none in time. After each action, a
/// server reports its state in `seen`, but read-only and with its receivers stopped.
pub fn drive(machine: &mut Machine, seen: &Snapshot, mut react: impl FnMut(&Effect) -> Reaction) -> Option<bool> {
    let gate = |now: Mono| Gate { now, leader_until: now.plus_ms(SURE_MS) };
    let mut now = seen.at;
    let mut effects = VecDeque::from(machine.step(gate(now), Event::Start));
    while now.since_ms(seen.at) < LONG_MS {
        now = now.plus_ms(5);
        let effect = effects.pop_front();
        let reaction = effect.as_ref().and_then(&mut react);
        let event = match reaction {
            Some(ControlFlow::Break(verdict)) => return Some(verdict),
            Some(ControlFlow::Continue(event)) => event,
            None => done(effect, machine, seen, now),
        };
        effects.extend(machine.step(gate(now), event));
    }
    None
}

fn done(effect: Option<Effect>, machine: &Machine, seen: &Snapshot, now: Mono) -> Event {
    match effect {
        Some(Effect::Act(server, ..)) => {
            let mut probe = seen.last(&server).cloned().unwrap();
            probe.at = now;
            (probe.settings.read_only, probe.settings.super_read_only) = (true, true);
            probe.channels.iter_mut().for_each(|channel| channel.receiver = Receiver::Stopped);
            Event::Acted(server, Ok(Box::new(probe)))
        }
        Some(Effect::Begin) => Event::Begun(Ok(())),
        Some(Effect::Save) => Event::Saved(machine.record().stored(), Ok(())),
        Some(Effect::Route(target)) => Event::Routed(target, Ok(())),
        Some(_) | None => Event::Tick,
    }
}
