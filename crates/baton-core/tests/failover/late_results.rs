//! Results of actions that arrive after candidate selection was repeated.

use std::collections::VecDeque;

use baton_core::{
    failover::recovery::{
        Phase,
        machine::{Effect, Event, Gate, Machine},
    },
    model::action::Action,
};

use super::{
    fleet::{Delivery, Server, World, addr, policy},
    servers::without,
};

/// A machine, its cluster and its pending effects.
struct Run {
    world: World,
    machine: Machine,
    due: VecDeque<Effect>,
}

impl Run {
    fn gate(&self) -> Gate {
        Gate { now: self.world.now, leader_until: self.world.now.plus_ms(2000) }
    }

    fn send_event(&mut self, event: Event) {
        self.due.extend(self.machine.step(self.gate(), event));
    }

    /// Runs until an effect matching `last` has been performed, and returns its result without delivering it.
    fn until(&mut self, last: impl Fn(&Effect, &Machine) -> bool) -> Event {
        for _ in 0..1000 {
            let Some(effect) = self.due.pop_front() else {
                self.world.now = self.world.now.plus_ms(20);
                self.send_event(Event::Tick);
                continue;
            };
            let (ends, until) = (last(&effect, &self.machine), self.gate().leader_until);
            match self.world.perform(effect, &self.machine, Delivery::Succeeds, until) {
                Some(event) if ends => return event,
                event => event.into_iter().for_each(|event| self.send_event(event)),
            }
        }
        panic!("the expected state was not reached: {:?}\n{}", self.machine.record(), self.world.log.join("\n"));
    }
}

/// Semi-sync may have been disabled on the chosen server in between, for a catch-up. Trusting the late result would
/// make it writable without semi-sync.
#[test]
fn late_epoch_result_after_a_new_choice_does_not_skip_semi_sync() {
    let replicas = [1, 2, 3].map(|index| Server { acker: index < 3, ..Server::replica(index, 10, 10) });
    let world = World::new(replicas.to_vec(), 1, 10);
    let mut run = Run { machine: world.machine(&policy(4)), world, due: VecDeque::new() };
    run.send_event(Event::Start);
    let late = run.until(|effect, _| matches!(effect, Effect::Act(_, Action::WriteEpoch { .. }, _)));
    run.world.recreate(3, 8);
    run.machine.readdress(&run.world.snapshot(), &without(3));
    assert_eq!(run.machine.record().phase, Phase::Fencing);
    let saved = run.until(|effect, machine| *effect == Effect::Save && machine.record().phase == Phase::Promoting);
    assert_eq!(run.machine.record().new_primary, Some(addr(1)));
    run.world.servers.get_mut(&addr(1)).unwrap().source_side = false;
    run.send_event(saved);
    run.send_event(late);
    run.until(|effect, _| matches!(effect, Effect::Act(_, Action::Unfence, _)));
    let new = &run.world.servers[&addr(1)];
    assert!(new.writable() && new.source_side, "{}", run.world.log.join("\n"));
}
