//! Drivers that apply a machine's effects to the fake cluster one at a time, and pass the results back.

use std::collections::VecDeque;

use baton_core::{
    failover::recovery::machine::{Effect, Event, Gate, Machine},
    model::time::Mono,
};

use super::fleet::{Delivery, World};

/// Remaining leadership at the start of each driver step, in milliseconds.
const LEASE_MS: u64 = 2000;

impl World {
    /// Runs the machine for at most `effects_max` steps, with `pick` selecting the next pending effect. Returns whether
    /// it finished.
    pub fn run(&mut self, machine: &mut Machine, effects_max: usize, pick: impl FnMut(usize) -> usize) -> bool {
        self.run_while(machine, effects_max, pick, |_, _| {})
    }

    /// Like `run`, and calls `after_step` after each step so that it can change the cluster.
    pub fn run_while(
        &mut self,
        machine: &mut Machine,
        effects_max: usize,
        mut pick: impl FnMut(usize) -> usize,
        mut after_step: impl FnMut(&mut Self, &Machine),
    ) -> bool {
        let gate = |now: Mono| Gate { now, leader_until: now.plus_ms(LEASE_MS) };
        let mut queue: VecDeque<_> = machine.step(gate(self.now), Event::Start).into();
        for _ in 0..effects_max {
            if queue.is_empty() {
                if machine.finished() {
                    return true;
                }
                self.now = self.now.plus_ms(20);
                queue.extend(machine.step(gate(self.now), Event::Tick));
                if let Some(seen) = self.probe_old(machine).map(Box::new) {
                    let record = machine.record();
                    let event = match record.is_old(&seen) {
                        true => Event::OldAnswers(seen),
                        false => Event::Looked(record.old_primary.clone(), seen),
                    };
                    queue.extend(machine.step(gate(self.now), event));
                }
                self.check(machine);
                after_step(self, machine);
                continue;
            }
            let chosen = pick(queue.len()) % queue.len();
            let effect = queue.remove(chosen).unwrap();
            if let Some(event) = self.perform(effect, machine, Delivery::Succeeds, gate(self.now).leader_until) {
                queue.extend(machine.step(gate(self.now), event));
            }
            self.check(machine);
            after_step(self, machine);
        }
        machine.finished() && queue.is_empty()
    }

    /// Runs the machine's effects in order. `delivery` decides whether each one succeeds, is lost, or loses its
    /// response.
    pub fn drive(&mut self, machine: &mut Machine, effects_max: usize, mut delivery: impl FnMut(&Effect) -> Delivery) {
        let gate = |now: Mono| Gate { now, leader_until: now.plus_ms(LEASE_MS) };
        let mut queue: VecDeque<_> = machine.step(gate(self.now), Event::Start).into();
        for _ in 0..effects_max {
            let event = match queue.pop_front() {
                Some(effect) => {
                    let delivery = delivery(&effect);
                    self.perform(effect, machine, delivery, gate(self.now).leader_until)
                }
                None => {
                    self.now = self.now.plus_ms(20);
                    Some(Event::Tick)
                }
            };
            queue.extend(event.into_iter().flat_map(|event| machine.step(gate(self.now), event)));
            self.check(machine);
        }
    }
}

/// Returns a seeded picker of the next pending effect, using xorshift (Marsaglia, "Xorshift RNGs", 2003).
pub fn order(seed: u64) -> impl FnMut(usize) -> usize {
    let mut random = seed | 1;
    move |_| {
        random ^= random << 13;
        random ^= random >> 7;
        random ^= random << 17;
        usize::try_from(random % 1000).unwrap()
    }
}
