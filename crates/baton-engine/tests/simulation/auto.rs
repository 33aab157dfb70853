//! Scenarios and checks for `durability.mode: Auto`.

use baton_core::model::{
    observation::Receiver,
    policy::{Policy, ReadOnlyPrimary, SemiSync},
};

use super::{
    faults::{Direction, Fault, Kind, Target, When},
    fleet::Fleet,
    random::Random,
    scenario::{WARM_MS, at, time},
    server::uuid,
    sim::State,
};

/// Lets `Auto` manage the cluster, which is asynchronous at first unless `is_kept`. Adds failures of replicas, so that the
/// protection is lowered and raised while the other faults happen.
pub fn draw(random: &mut Random, is_kept: bool, fleet: &mut Fleet, policy: &mut Policy, plan: &mut Vec<Fault>) {
    (policy.auto, policy.semi_sync, fleet.semi_sync) = (true, Some(SemiSync::AUTO), true);
    fleet.lowers = !is_kept;
    policy.failover.read_only = ReadOnlyPrimary::AfterRestart;
    for server in &mut fleet.servers {
        server.config.boots_fenced = true;
        server.config.source_side &= is_kept;
    }
    // The faults of the other classes begin before a new cluster is protected.
    let delay_ms = random.pick(&[0, 3000, 3000]);
    for fault in plan.iter_mut() {
        if let When::At(at_ms) = &mut fault.when {
            *at_ms = (*at_ms + delay_ms).min(WARM_MS + 8000);
        }
    }
    let together = at(random);
    for replica in 0..random.index(fleet.servers.len() + 1) {
        let target = Target::Replica(replica);
        let cut = Kind::CutFromServers(target, Direction::Both);
        let kind = random.pick(&[Kind::Kill(target), Kind::Freeze(target), Kind::Isolate(target), cut]);
        let when = if random.chance(60) { together } else { at(random) };
        plan.push(Fault { when, kind, for_ms: time(random) });
    }
}

impl Fleet {
    /// Ends a replica's connection. The replica reconnects as soon as it runs and reaches the source.
    pub fn kill_dump_thread(&mut self, source: usize, replica: &str) {
        let replicas = self.replicas_of(source).into_iter();
        for index in replicas.filter(|index| uuid(*index) == replica).collect::<Vec<_>>() {
            if self.servers[index].channel.as_ref().is_some_and(|it| it.receiver == Receiver::Running) {
                self.stop_receiver(index);
                self.start_receiver(index);
            }
        }
    }
}

impl State {
    pub fn is_auto(&self) -> bool {
        self.jobs.as_ref().is_some_and(|policy| policy.auto)
    }

    /// Checks that the persisted protection is true: its source confirms no commit without an ACK.
    pub fn check_protection(&mut self) {
        let Some(members) = &self.api.members else { return };
        let Some(revision) = members.protects(&members.source, self.api.epoch) else { return };
        let source = &self.fleet.servers[super::server::index_of(&members.source)];
        if source.open() && source.waits_for() == 0 && source.index == self.primary() {
            let index = source.index;
            self.fleet
                .fail(|| format!("Auto: revision {revision} says that server {index} is protected, but it is alone"));
        }
    }
}
