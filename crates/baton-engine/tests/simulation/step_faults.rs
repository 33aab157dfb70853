//! Faults of single steps of a recovery, as on an overloaded machine: an action times out, is late, is refused or finds
//! the server full, also several times in a row. No such fault is lasting, so these runs must end with a writable
//! primary that all servers follow.

use baton_core::model::{
    action::Action,
    observation::FailureKind,
    policy::{Policy, SemiSync},
    time::Mono,
};

use super::{
    actions::Failed,
    check::leader_view,
    faults::{Fault, Kind, Target, When},
    ports::Ports,
    random::Random,
    scenario::{WARM_MS, time},
    server::index_of,
    sim::{State, pause},
};

/// The steps that a fault can name. `None` stands for every step.
const STEPS: [Option<&str>; 14] = [
    None,
    None,
    Some("StopReceiver"),
    Some("WaitApplied"),
    Some("Claim"),
    Some("Claim"),
    Some("SemiSyncSource"),
    Some("LosslessSemiSync"),
    Some("WriteEpoch"),
    Some("WriteEpoch"),
    Some("Unfence"),
    Some("Repoint"),
    Some("Join"),
    Some("SetReadOnly"),
];

/// The way in which a step fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trouble {
    /// The action does not reach the server.
    RequestLost,
    /// The action is executed, but times out.
    ResponseLost,
    /// The action starts this many milliseconds late.
    Late(u64),
    /// The server rejects the statement after a lock wait.
    Refused,
    /// The server rejects the connection with error 1040.
    Full,
}

/// A step that fails the next `times` times while a recovery is running.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StepFault {
    step: Option<&'static str>,
    trouble: Trouble,
    times: u64,
}

/// Replaces the planned faults with one failover or switchover, and with faults of its steps.
pub fn draw(random: &mut Random, wait_count: u32, policy: &mut Policy, plan: &mut Vec<Fault>) {
    policy.failover.block_ms = 0;
    let pair = policy.servers.len() == 2;
    policy.semi_sync =
        (pair || wait_count > 0 && random.chance(50)).then_some(SemiSync { acks: wait_count, zones: 1, lowers: false });
    let kind = match random.below(5) {
        0 | 1 if !pair => Kind::Kill(Target::Primary),
        2 if !pair => Kind::Freeze(Target::Primary),
        _ => Kind::SwitchOver(None),
    };
    *plan = vec![Fault { when: When::At(WARM_MS + 100), kind, for_ms: 60_000 }];
    let early = When::At(WARM_MS);
    for _ in 0..random.between(1, 4) {
        let late = Trouble::Late(random.between(200, 1800));
        let trouble =
            random.pick(&[Trouble::RequestLost, Trouble::ResponseLost, late, Trouble::Refused, Trouble::Full]);
        let fault = StepFault { step: random.pick(&STEPS), trouble, times: random.pick(&[1, 2, 3, 4, 8, 30]) };
        plan.push(Fault { when: early, kind: Kind::Step(fault), for_ms: 0 });
    }
    if random.chance(30) {
        let full = (0..4).map(|replica| Kind::Full(Target::Replica(replica)));
        plan.extend(full.map(|kind| Fault { when: early, kind, for_ms: 60_000 }));
    }
    if random.chance(60) {
        let (kill, isolate) = (Kind::Kill(Target::Chosen), Kind::Isolate(Target::Chosen));
        let kind = random.pick(&[kill, kill, isolate, isolate, Kind::KillLeader]);
        plan.push(Fault { when: When::EpochWritten, kind, for_ms: time(random) });
    }
}

impl State {
    /// Returns the trouble that an action meets now, if any.
    fn next_trouble(&mut self, action: &Action) -> Option<Trouble> {
        if self.healed || self.faults.steps.is_empty() || self.api.unfinished().is_none() {
            return None;
        }
        let applies = |fault: &&mut StepFault| fault.times > 0 && fault.step.is_none_or(|step| step == action.name());
        let fault = self.faults.steps.iter_mut().find(applies)?;
        fault.times -= 1;
        let trouble = fault.trouble;
        (self.trouble_at, self.promise) = (self.trouble_at.max(self.fleet.now), None);
        self.log_event(|| format!("FAULT {} meets {trouble:?}", action.name()));
        Some(trouble)
    }

    /// Checks that no server is quarantined only for transactions that Baton wrote.
    pub fn check_quarantine_has_a_cause(&mut self) {
        let quarantined = leader_view(self).map(|view| view.quarantined.clone()).unwrap_or_default();
        let primary = &self.fleet.servers[self.primary()];
        let own_only = quarantined.iter().map(|entry| index_of(&entry.server)).find(|server| {
            let errant = self.fleet.servers[*server].executed.subtract(&primary.executed);
            !errant.is_empty() && self.fleet.own.contains(&errant)
        });
        if let Some(server) = own_only {
            self.fleet.fail(|| format!("I5: server {server} is quarantined for transactions that Baton wrote"));
        }
    }
}

impl Ports {
    /// Runs `perform`, which executes `action` by `until`, unless a fault of that step interferes.
    pub(super) async fn with_step_faults<T>(
        &self,
        action: &Action,
        until: Mono,
        perform: impl Future<Output = Result<T, Failed>>,
    ) -> Result<T, Failed> {
        match self.sim.with(|state| state.next_trouble(action)) {
            None => return perform.await,
            Some(Trouble::Late(ms)) if ms < until.since_ms(self.now_here()) => {
                pause(ms).await;
                return perform.await;
            }
            Some(trouble @ (Trouble::Refused | Trouble::Full)) => {
                pause(2).await;
                let refused = Failed::Refused(1205, "lock wait timeout exceeded");
                return Err(if trouble == Trouble::Full { Failed::Session(FailureKind::Saturated) } else { refused });
            }
            Some(Trouble::ResponseLost) => drop(perform.await),
            Some(Trouble::RequestLost | Trouble::Late(_)) => {}
        }
        pause(self.process.wait_ms(until.since_ms(self.now_here()))).await;
        Err(Failed::Session(FailureKind::Silent))
    }
}
