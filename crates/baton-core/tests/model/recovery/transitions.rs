//! Transitions of the recovery model.

use super::{
    api::EpochResult,
    cache::{JOB, NOBODY, Stepped},
    convert::{ActionResult, ModelEffect, ModelEvent, ModelProbe},
    servers::SERVERS,
    statements::{ModelAction, StatementResult},
    world::{Abandoned, Act, Action, Call, End, LONG_MS, Leader, Setup, World},
};

impl Setup {
    pub(super) fn apply_action(&self, world: &mut World, action: Action) {
        let fleet = &mut world.fleet;
        match action {
            Action::Act(index) => self.act(world, index),
            Action::Call(index) => self.call(world, index, true, true),
            Action::Lose(index) => {
                world.left.losses -= 1;
                self.lose(world, index);
            }
            Action::LoseCall(index, done) => {
                world.left.losses -= 1;
                self.call(world, index, done, false);
            }
            Action::Abandoned(index) => self.deliver_abandoned(world, index),
            Action::Wait(ms) => {
                world.left.long_waits -= u8::from(ms == LONG_MS);
                self.step_machine(world, ModelEvent::Passed(ms));
            }
            Action::Probe(server) => {
                let probe = ModelProbe::of(fleet, server);
                self.step_machine(world, ModelEvent::Probed(probe));
            }
            Action::Decide => self.decide(world),
            Action::TakeOver => self.take_over(world),
            Action::JobTakes => self.job_takes(world),
            Action::End(end) => world.end(end),
            Action::Deadlines => world.pass_deadlines(),
            Action::Write(server) => {
                world.left.writes -= 1;
                fleet.write(server);
            }
            Action::Receive(server) => fleet.receive(server),
            Action::Release(server) => fleet.release(server),
            Action::Apply(server) => fleet.apply(server),
            Action::Die(server) => {
                world.left.deaths -= 1;
                fleet.crash(server);
                world.abandoned.retain(|request| !matches!(request, Abandoned::Act(_, _, act) if act.server == server));
            }
            Action::Boot(server, fenced) => {
                world.left.returns -= u8::from(server == 0);
                fleet.boot(server, fenced);
            }
            Action::Cut(server) => {
                world.left.cuts -= 1;
                fleet.at_mut(server).cut = true;
            }
            Action::Heal(server) => {
                world.left.returns -= u8::from(server == 0);
                fleet.at_mut(server).cut = false;
            }
        }
        self.canonicalize(world);
    }

    /// Canonicalizes the state: sorts requests whose order is irrelevant, and drops those that have no effect.
    fn canonicalize(&self, world: &mut World) {
        world
            .abandoned
            .retain(|request| !matches!(request, Abandoned::Act(_, _, act) if act.action == ModelAction::WaitApplied));
        let leads = world.leader.as_ref().map(|leader| leader.executor);
        for server in 0..SERVERS {
            // With only one epoch, the promotion lock of a session that will send nothing more is equivalent to no
            // lock.
            let may_send = |by: u8| {
                let sends = |request: &Abandoned| matches!(request, Abandoned::Act(executor, _, act) if (*executor, act.server) == (by, server));
                Some(by) == leads || world.abandoned.iter().any(sends)
            };
            let claim = world.fleet.at(server).claim.filter(|claim| self.epochs_max > 1 || may_send(claim.by));
            world.fleet.at_mut(server).claim = claim;
        }
        if let Some(leader) = &mut world.leader {
            leader.acts.sort_unstable();
            leader.calls.sort_by_key(|call| match call {
                Call::Begin(..) => 0,
                Call::Save(_) => 1,
                Call::Route(target) => target.map_or(2, |target| 3 + target),
                Call::StartJob => 10,
                Call::Leave(..) => 11,
            });
        }
    }

    fn act(&self, world: &mut World, index: usize) {
        let Some(leader) = &mut world.leader else { return };
        let Act { server, action, part } = leader.acts[index];
        let it = world.fleet.at(server);
        let result = match (it.up, it.cut) {
            (false, _) => ActionResult::Gone,
            (true, true) => ActionResult::Silent,
            (true, false) => {
                let executor = leader.executor;
                match world.execute(executor, Act { server, action, part }) {
                    StatementResult::More => {
                        if let Some(leader) = &mut world.leader {
                            leader.acts[index].part += 1;
                        }
                        return;
                    }
                    StatementResult::Done => ActionResult::Success(ModelProbe::of(&world.fleet, server)),
                    StatementResult::Waits => ActionResult::Silent,
                    StatementResult::Precondition => ActionResult::Precondition,
                    StatementResult::Denied => ActionResult::Denied,
                }
            }
        };
        if let Some(leader) = &mut world.leader {
            leader.acts.remove(index);
        }
        self.step_machine(world, ModelEvent::Acted(server, result));
    }

    fn lose(&self, world: &mut World, index: usize) {
        let Some(leader) = &mut world.leader else { return };
        let act = leader.acts.remove(index);
        let executor = leader.executor;
        world.abandoned.push(Abandoned::Act(executor, End::TimedOut, act));
        self.step_machine(world, ModelEvent::Acted(act.server, ActionResult::Silent));
    }

    /// Completes an API call. `done` is whether it is applied, and `responded` is whether the machine gets the
    /// response.
    fn call(&self, world: &mut World, index: usize, done: bool, responded: bool) {
        let Some(leader) = &mut world.leader else { return };
        let (call, executor) = (leader.calls.remove(index), leader.executor);
        let concurrent = call.concurrent().filter(|_| !responded);
        world.abandoned.extend(concurrent.map(|call| Abandoned::Call(executor, End::TimedOut, call)));
        let result = !done || world.serve(call);
        let event = match call {
            Call::Begin(summary, false) if responded && result => {
                if let Some(leader) = &mut world.leader {
                    leader.calls.push(Call::Begin(summary, true));
                }
                return;
            }
            Call::Begin(..) => ModelEvent::Begun(result && responded),
            Call::Save(summary) => ModelEvent::Saved(summary.new_primary, result && responded),
            Call::StartJob => ModelEvent::JobStarted(responded),
            Call::Leave(..) => ModelEvent::Left(result && responded),
            Call::Route(target) => ModelEvent::Routed(target, result && responded),
        };
        self.step_machine(world, event);
    }

    fn deliver_abandoned(&self, world: &mut World, index: usize) {
        let request = world.abandoned.remove(index);
        let leads = world.leader.as_ref().map(|leader| leader.executor);
        match request {
            Abandoned::Act(executor, _, act) => {
                world.late |= leads.is_some_and(|leads| leads != executor);
                let it = world.fleet.at(act.server);
                if it.up && !it.cut {
                    world.execute(executor, act);
                } else if it.up {
                    // The statement stays in flight until the partition heals.
                    world.abandoned.push(request);
                }
            }
            Abandoned::Call(executor, _, call) => {
                world.late |= leads.is_some_and(|leads| leads != executor);
                world.serve(call);
            }
        }
    }

    /// Passes `event` to the leader's machine, and starts the resulting effects.
    fn step_machine(&self, world: &mut World, event: ModelEvent) {
        let Some(machine) = world.leader.as_ref().and_then(|leader| leader.machine) else { return };
        self.start_effects(world, self.cache.step(machine, event));
    }

    fn start_effects(&self, world: &mut World, (machine, model_effects): Stepped) {
        let Some(leader) = &mut world.leader else { return };
        leader.machine = Some(machine);
        let summary = self.cache.summary(machine);
        for model_effect in model_effects {
            match model_effect {
                ModelEffect::Begin => leader.calls.push(Call::Begin(summary, false)),
                ModelEffect::Save if leader.saves() => leader.save_again = true,
                ModelEffect::Save => leader.calls.push(Call::Save(summary)),
                ModelEffect::StartJob => leader.calls.push(Call::StartJob),
                ModelEffect::Leave => {
                    leader.calls.push(Call::Leave(leader.executor, self.cache.taken_over(summary.record, NOBODY)))
                }
                ModelEffect::Route(target) => leader.calls.push(Call::Route(target)),
                ModelEffect::Act(server, action) => leader.acts.push(Act { server, action, part: 0 }),
            }
        }
        if leader.save_again && !leader.saves() {
            leader.save_again = false;
            leader.calls.push(Call::Save(summary));
        }
        if self.cache.finished(machine) && leader.acts.is_empty() && leader.calls.is_empty() {
            leader.machine = None;
            if summary.phase.finished() {
                world.probe_all();
            }
        }
    }

    /// Resumes the unfinished recovery, or starts a new one.
    fn decide(&self, world: &mut World) {
        let Some(executor) = world.leader.as_ref().map(|leader| leader.executor) else { return };
        let stepped = match world.api.unfinished() {
            Some(found) => {
                let summary = self.cache.taken_over(found.record, executor);
                world.api.records[usize::from(summary.epoch)] = Some(summary);
                if world.acquire_epoch(summary.epoch) == EpochResult::Lost {
                    return;
                }
                self.cache.resume(&world.fleet, &world.known, summary, executor)
            }
            None => {
                let epoch = self.next_epoch(world);
                self.cache.begin(&world.fleet, &world.known, world.api.primary(), epoch, executor)
            }
        };
        self.start_effects(world, stepped);
    }

    fn job_takes(&self, world: &mut World) {
        if let Some(leader) = world.leader.replace(Leader::new(JOB)) {
            let is_idle = leader.acts.is_empty() && leader.calls.iter().all(|call| matches!(call, Call::Leave(..)));
            assert!(is_idle, "the leader is still acting after the handoff: {leader:?}");
        }
        world.started = world.started.max(JOB + 1);
        self.decide(world);
    }

    /// Starts a new leader, after the previous one's Lease has expired or was released.
    fn take_over(&self, world: &mut World) {
        world.leader = Some(Leader::new(world.started));
        world.started += 1;
        let late = |end: End, act: &Act| end != End::Crashed && act.action.validated_by_server();
        world.abandoned.retain(|request| match request {
            Abandoned::Act(_, end, act) => late(*end, act),
            Abandoned::Call(_, end, call) => *end != End::Crashed && !matches!(call, Call::Route(_)),
        });
        if world.ended != Some(End::Stopped) {
            world.pass_deadlines();
        }
        self.decide(world);
    }
}
