//! Feeds a machine's effects to the fleet one at a time, and what comes of them back.

use std::collections::VecDeque;

use baton_core::{
    recovery::machine::{Effect, Event, Gate, Machine},
    time::Mono,
};

use super::fleet::{Fate, World};

/// How long leadership is sure from the start of a driver's step, in milliseconds.
const LEASE_MS: u64 = 2000;

impl World {
    /// Runs the machine for at most `effects_max` effects, in the order `pick` says. True: it ended.
    pub fn run(&mut self, machine: &mut Machine, effects_max: usize, pick: impl FnMut(usize) -> usize) -> bool {
        self.run_while(machine, effects_max, pick, |_, _| {})
    }

    /// The same while `happens` changes the world after each.
    pub fn run_while(
        &mut self,
        machine: &mut Machine,
        effects_max: usize,
        mut pick: impl FnMut(usize) -> usize,
        mut happens: impl FnMut(&mut Self, &Machine),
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
                if let Some(seen) = self.look_at_old(machine).map(Box::new) {
                    let record = machine.record();
                    let event = match record.is_old(&seen) {
                        true => Event::OldAnswers(seen),
                        false => Event::Looked(record.old_primary.clone(), seen),
                    };
                    queue.extend(machine.step(gate(self.now), event));
                }
                self.check(machine);
                happens(self, machine);
                continue;
            }
            let chosen = pick(queue.len()) % queue.len();
            let effect = queue.remove(chosen).unwrap();
            if let Some(event) = self.perform(effect, machine, Fate::Fine, gate(self.now).leader_until) {
                queue.extend(machine.step(gate(self.now), event));
            }
            self.check(machine);
            happens(self, machine);
        }
        machine.finished() && queue.is_empty()
    }

    /// Runs the machine in the order of its effects, each with the fate that `fate` gives it.
    pub fn drive(&mut self, machine: &mut Machine, effects_max: usize, mut fate: impl FnMut(&Effect) -> Fate) {
        let gate = |now: Mono| Gate { now, leader_until: now.plus_ms(LEASE_MS) };
        let mut queue: VecDeque<_> = machine.step(gate(self.now), Event::Start).into();
        for _ in 0..effects_max {
            let event = match queue.pop_front() {
                Some(effect) => {
                    let fate = fate(&effect);
                    self.perform(effect, machine, fate, gate(self.now).leader_until)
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

/// Which of the effects that are due is next, from a seed: xorshift (Marsaglia, "Xorshift RNGs", 2003).
pub fn order(seed: u64) -> impl FnMut(usize) -> usize {
    let mut random = seed | 1;
    move |_| {
        random ^= random << 13;
        random ^= random >> 7;
        random ^= random << 17;
        usize::try_from(random % 1000).unwrap()
    }
}
