//! A standby under random faults, followed by its promotion. The engine and the choice of the head are the real code.
//! The source, the head's instance manager and the status write of the instance controller are simulated.

use baton_core::{
    diagnose::analysis::Code,
    model::{
        gtid::GtidSet,
        id::Epoch,
        policy::{self, InstanceRole, SemiSync},
        standby::Mode,
    },
    standby::head,
};

use super::{
    check::{self, leader_view},
    fleet::Event,
    run::{Outcome, run_with, until},
    scenario::{MORE_FROM, Scenario, WARM_MS, anything},
    server::{Server, addr, index_of},
    sim::{Sim, State},
    targeted::use_recommended_config,
};

/// Longest wait for each expected state, in milliseconds.
const WAIT_MS: u64 = 60_000;

#[derive(Debug, Clone, Copy)]
pub struct Standby {
    pub head: usize,
    /// Number of transactions that the source has committed.
    written: u64,
    is_promoted: bool,
}

impl Standby {
    /// Returns the engine's mode. A pod is named after the index of its server.
    pub fn mode(self, epoch: Epoch) -> Option<Mode> {
        match self.is_promoted {
            false => Some(Mode::Standby(Some(self.head.to_string()))),
            true => (epoch == Epoch(0)).then(|| Mode::Opening(self.head.to_string())),
        }
    }

    fn source(self) -> GtidSet {
        format!("feedfeed-0000-0000-0000-000000000000:1-{}", self.written).parse().unwrap()
    }
}

pub fn run(seed: u64, log: bool) -> Outcome {
    let mut scenario = Scenario::draw(seed % MORE_FROM, log);
    let Scenario { policy, state, .. } = &mut scenario;
    let standby = *state.standby.insert(Standby { head: 0, written: 1, is_promoted: false });
    for (addr, facts) in &mut policy.servers {
        (facts.pod_name, facts.instance) = (Some(index_of(addr).to_string()), Some(InstanceRole::Member));
    }
    policy.semi_sync = state.fleet.semi_sync.then_some(SemiSync { acks: 1, zones: 1, lowers: false });
    policy.failover.read_only = policy::ReadOnlyPrimary::Automatic;
    use_recommended_config(&mut state.fleet);
    for server in &mut state.fleet.servers {
        (server.read_only, server.super_read_only, server.executed) = (true, true, standby.source());
        (server.source_side, server.replica_side, server.config.relay_log_recovery) = (false, false, false);
    }
    // Most planned faults wait for a recovery, which a standby does not have.
    for _ in 0..state.random.below(5) {
        let fault = anything(&mut state.random);
        state.fleet.after(WARM_MS + state.random.below(8000), Event::Fault(state.faults.plan.len()));
        state.faults.plan.push(fault);
    }
    run_with(scenario, async |sim| {
        script(sim).await;
        None
    })
}

async fn script(sim: &Sim) -> Option<()> {
    expect(sim, "the faults end", |state| state.healed && state.fleet.servers.iter().all(Server::runs)).await?;
    // The engine leaves an applier with an error alone. In production, the planner replaces that instance.
    let repair = |state: &mut State| (0..state.fleet.servers.len()).for_each(|server| state.repair_applier(server));
    sim.with(repair);
    expect(sim, "it is healthy after the faults", is_healthy).await?;
    sim.with(|state| {
        state.fleet.servers.iter_mut().for_each(|server| server.poisoned = true);
        state.standby.as_mut().unwrap().written += 1;
    });
    expect(sim, "its broken replicas are reported", |state| {
        let code = Code::AllPrimaryReplicasNotReplicating.name();
        leader_view(state).is_some_and(|view| view.analyses.iter().any(|it| it.code == code))
    })
    .await?;
    sim.with(repair);
    expect(sim, "it is healthy after the repair", is_healthy).await?;
    sim.with(|state| state.standby.as_mut().unwrap().is_promoted = true);
    expect(sim, "its promoted head is writable", |state| check::writable(state, 0) == state.standby.map(|it| it.head))
        .await
}

async fn expect(sim: &Sim, what: &str, holds: impl Fn(&State) -> bool) -> Option<()> {
    let reached = until(sim, sim.now() + WAIT_MS, |state| {
        state.advance_standby();
        holds(state).then_some(())
    })
    .await;
    if reached.is_none() {
        sim.with(|state| {
            let analyses = leader_view(state).map(|view| view.analyses.clone());
            state.fleet.fail(|| format!("standby: expected that {what}; analyses: {analyses:?}"));
        });
    }
    reached
}

/// Checks that every server has the source's transactions and follows the head, and that no problem is reported.
fn is_healthy(state: &State) -> bool {
    let standby = state.standby.unwrap();
    let follows = |server: &Server| match &server.channel {
        Some(channel) => channel.source == standby.head && channel.applier && state.fleet.live(server.index),
        None => server.index == standby.head,
    };
    let is_quiet = leader_view(state).is_some_and(|view| {
        let works = view.ready.value == Some(true) && view.replicating.value == Some(true);
        works && view.analyses.is_empty() && view.quarantined.is_empty()
    });
    is_quiet && state.fleet.servers.iter().all(|server| follows(server) && server.executed == standby.source())
}

impl State {
    /// Lets the source commit until the faults end, the head receive, and the leader replace a failed head.
    fn advance_standby(&mut self) {
        let Some(standby) = self.standby.as_mut().filter(|it| !it.is_promoted) else { return };
        standby.written += u64::from(!self.healed);
        let head = &mut self.fleet.servers[standby.head];
        if head.runs() && head.channel.is_none() {
            head.executed = head.executed.union(&standby.source());
            self.fleet.spread(standby.head);
        }
        let able = self.operators.iter().filter(|it| !it.cut_from_api && !self.api_out);
        let mut leaders = able.filter(|it| it.process.as_ref().is_some_and(|process| process.leads(self.fleet.now)));
        let Some(known) = leaders.find_map(|it| it.cluster_state.as_ref()?.borrow().clone()) else { return };
        let members = Vec::from_iter(known.policy.servers.keys());
        if let Some(new) = head::choose(&known.snapshot, Some(&addr(standby.head)), &members) {
            standby.head = index_of(new);
            self.log_event(|| format!("{new} is the head"));
        }
    }

    /// Checks that a standby has no writable server, no transaction of its own, no recovery and no semi-sync.
    pub fn check_standby(&mut self) {
        if self.standby.is_none_or(|standby| standby.is_promoted) {
            return;
        }
        if self.fleet.servers.iter().any(|server| server.open() || server.written > 0) {
            self.fleet.fail(|| "standby: a server is writable, or has originated a transaction".to_owned());
        }
        if !self.api.records.is_empty() || self.api.members.is_some() {
            self.fleet.fail(|| "standby: a recovery or a set of semi-sync replicas is persisted".to_owned());
        }
    }
}
