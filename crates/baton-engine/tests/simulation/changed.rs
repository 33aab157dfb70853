//! Changes around a failover: pods are recreated at another address, a user deletes a record, a server is under
//! maintenance, or all operators restart. In another range of seeds, the primary's disk stalls.
//!
//! About half of these runs have no other random faults, and must end with a healthy cluster.

use std::collections::{BTreeMap, BTreeSet};

use baton_core::{
    failover::recovery::Recovery,
    model::{
        id::{Epoch, ServerAddr},
        policy::{Policy, ReadOnlyPrimary, ServerFacts},
    },
};

use super::{
    faults::{Fault, Kind, Target, When},
    fleet::Fleet,
    random::Random,
    scenario::{WARM_MS, at, target, time},
    server::{Power, Server, addr_of, index_of, life_of},
    sim::State,
    targeted::use_recommended_config,
};

/// Maximum number of addresses that one server gets. After that, only its container restarts.
const LIVES: usize = 3;
/// Time within which an executor learns that its record was deleted, in milliseconds.
const LEARNS_MS: u64 = 15_000;

/// Time within which an executor recreates a deleted record whose recovery cannot be abandoned, in milliseconds.
const ALONE_MS: u64 = 3000;

/// Possible durations of a disk stall, in milliseconds. A stalled primary is replaced after 6 to 8 s.
const STALLS_MS: [u64; 6] = [500, 3000, 6500, 7500, 9000, 12_000];

/// Possible failures of the primary in a run without other random faults.
const LOSSES: [Kind; 5] = [
    Kind::Kill(Target::Primary),
    Kind::Kill(Target::Primary),
    Kind::Kill(Target::Primary),
    Kind::Freeze(Target::Primary),
    Kind::Isolate(Target::Primary),
];

#[derive(Debug, Clone, Copy, Default)]
pub struct Changes {
    /// Whether the seed is in a range that has these changes.
    drawn: bool,
    /// Whether the run has no other random faults.
    pub no_other_faults: bool,
    /// Whether the servers run in pods.
    pods: bool,
    /// Index of the server under maintenance.
    pub maintenance_server: Option<usize>,
    /// Whether the maintenance ends when the faults are healed.
    maintenance_ends: bool,
    /// Whether a user has stopped replication on the server under maintenance.
    stopped: bool,
}

impl Changes {
    pub fn draw(random: &mut Random, fleet: &mut Fleet, policy: &mut Policy, plan: &mut Vec<Fault>) -> Self {
        let mut changes =
            Self { drawn: true, no_other_faults: random.chance(50), pods: random.chance(70), ..Self::default() };
        if changes.no_other_faults {
            remove_other_faults(fleet, policy, plan);
            let when = When::At(WARM_MS + random.below(2000));
            plan.push(Fault { when, kind: random.pick(&LOSSES), for_ms: time(random) });
        }
        for _ in 0..random.between(1, 3) {
            let kind = Kind::Kill(target(random));
            plan.push(Fault { when: moment(random), kind, for_ms: time(random) });
        }
        if random.chance(60) {
            plan.push(Fault { when: When::Statement(random.between(1, 50)), kind: Kind::DeleteRecord, for_ms: 0 });
        }
        if random.chance(50) {
            plan.push(Fault { when: moment(random), kind: Kind::KillOperators, for_ms: 0 });
        }
        if random.chance(50) {
            let replicas = fleet.servers[1..].iter().filter(|server| !server.hidden).map(|server| server.index);
            changes.maintenance_server = Some(random.pick(&replicas.collect::<Vec<_>>()));
            // A run that must end healthy ends the maintenance, because the other replicas may be too few for
            // semi-sync.
            changes.maintenance_ends = changes.no_other_faults || random.chance(50);
            if random.chance(60) {
                // Stop the replica early, so that all operators see it before the first fault.
                let when = When::At(600 + random.below(600));
                plan.push(Fault { when, kind: Kind::StopReplica, for_ms: 0 });
            }
        }
        changes
    }

    /// Plans a stall of the primary's disk. A run with other faults may get a second stall, on the primary or on the
    /// chosen server.
    pub fn stall(random: &mut Random, fleet: &mut Fleet, policy: &mut Policy, plan: &mut Vec<Fault>) -> Self {
        let changes = Self { drawn: true, no_other_faults: random.chance(50), ..Self::default() };
        let mut stalls = vec![(When::At(WARM_MS + random.below(2000)), Target::Primary)];
        if changes.no_other_faults {
            remove_other_faults(fleet, policy, plan);
        } else if random.chance(50) {
            stalls.push((moment(random), random.pick(&[Target::Primary, Target::Chosen])));
        }
        for (when, target) in stalls {
            let kind = Kind::Stall { target, dies: random.chance(30) };
            plan.push(Fault { when, kind, for_ms: random.pick(&STALLS_MS) + random.below(1000) });
        }
        changes
    }

    /// Returns the number of addresses that one server may get.
    pub fn lives(&self) -> usize {
        if self.pods { LIVES } else { 1 }
    }
}

/// Picks a random trigger before, during or after a recovery.
fn moment(random: &mut Random) -> When {
    match random.below(10) {
        0..4 => When::Statement(random.between(1, 50)),
        4 => When::Opening(1),
        _ => at(random),
    }
}

/// Removes all planned faults except switchovers, and all settings that could leave the cluster waiting for a user.
pub fn remove_other_faults(fleet: &mut Fleet, policy: &mut Policy, plan: &mut Vec<Fault>) {
    use_recommended_config(fleet);
    fleet.servers.iter_mut().for_each(|server| server.hidden = false);
    plan.retain(|fault| matches!(fault.kind, Kind::SwitchOver(_)));
    policy.promotion.registered.clear();
    (policy.failover.block_ms, policy.failover.read_only) = (0, ReadOnlyPrimary::Automatic);
    if let Some(semi_sync) = &mut policy.semi_sync {
        semi_sync.zones = 1;
    }
}

/// The parts of the spec that change during a run.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct SpecChanges {
    /// The pods that have an address, or `None` if the spec lists servers by address.
    pods: Option<BTreeMap<ServerAddr, ServerFacts>>,
    maintenance: BTreeSet<ServerAddr>,
    paused: bool,
    standby: Option<baton_core::model::standby::Mode>,
}

impl SpecChanges {
    pub fn write(&self, policy: &mut Policy) {
        if let Some(pods) = &self.pods {
            policy.servers.clone_from(pods);
        }
        policy.maintenance.clone_from(&self.maintenance);
        policy.paused = self.paused;
        policy.instances.standby.clone_from(&self.standby);
    }
}

impl Server {
    pub fn addr(&self) -> ServerAddr {
        addr_of(self.index, self.life)
    }

    /// Checks whether traffic to this address reaches this server.
    pub fn is_at(&self, addr: &ServerAddr) -> bool {
        self.addressed && self.life == life_of(addr)
    }
}

impl State {
    pub fn spec_changes(&self) -> SpecChanges {
        let named = self.fleet.servers.iter().filter(|server| server.addressed && !server.hidden);
        let pod = |server: &Server| (server.addr(), ServerFacts { pod: true, ..ServerFacts::default() });
        SpecChanges {
            pods: self.changes.pods.then(|| named.map(pod).collect()),
            // Maintenance is specified by address, as in a real spec.
            maintenance: self.maintenance_server().map(|server| addr_of(server, 0)).into_iter().collect(),
            paused: self.api.paused,
            standby: self.standby.and_then(|standby| standby.mode(self.api.epoch)),
        }
    }

    fn maintenance_server(&self) -> Option<usize> {
        self.changes.maintenance_server.filter(|_| !(self.healed && self.changes.maintenance_ends))
    }

    /// Checks whether a server was under maintenance at any time in this run.
    pub fn was_in_maintenance(&self, server: usize) -> bool {
        self.changes.maintenance_server == Some(server)
    }

    /// Checks whether a server is under maintenance. A pod that was recreated at another address no longer is.
    pub fn in_maintenance(&self, server: usize) -> bool {
        self.maintenance_server() == Some(server) && self.fleet.servers[server].life == 0
    }

    /// Returns the server that clients reach at the routed address.
    pub fn routed(&self) -> Option<usize> {
        let addr = self.api.route.as_ref()?;
        Some(index_of(addr)).filter(|server| self.fleet.servers[*server].is_at(addr))
    }

    /// Kills a server's process, and sometimes deletes its pod. The replacement pod gets a new address, either
    /// immediately or when it starts. Until then the server has its old address or none.
    pub fn kill(&mut self, server: usize) {
        let lived = self.fleet.servers[server].power != Power::Dead;
        self.fleet.kill(server);
        self.changes.stopped &= self.changes.maintenance_server != Some(server);
        let found = &mut self.fleet.servers[server];
        if !self.changes.pods || !lived || found.life + 1 == LIVES || self.random.chance(30) {
            return;
        }
        match self.random.below(3) {
            0 => found.life += 1,
            1 => (found.addressed, found.leaves) = (false, true),
            _ => found.leaves = true,
        }
    }

    pub fn delete_record(&mut self) {
        self.api.delete(self.fleet.now);
        if let Some((_, record)) = &self.api.deleted {
            // Any executor may now start a recovery with the same name again.
            self.faults.recoveries.remove(&record.record);
        }
    }

    /// Returns the running recovery, or one whose record was just deleted, because its executor may not know that yet.
    pub fn under_way(&self) -> Option<&Recovery> {
        let deleted = self.api.deleted.as_ref().filter(|(at, _)| self.fleet.now < at + LEARNS_MS);
        self.api.unfinished().or(deleted.map(|(_, record)| record))
    }

    /// Checks whether only its executor knows of a recovery, because the record was just deleted.
    ///
    /// The simulation does not kill all operators at such a time. No process would know which server is the primary or
    /// which one it replaced (`docs/design.md`, "Known limits").
    pub fn is_known_only_to_executor(&self) -> bool {
        let deleted = self.api.deleted.as_ref();
        self.is_record_gone() && deleted.is_some_and(|(at, _)| self.fleet.now < at + ALONE_MS)
    }

    /// Checks whether a record was deleted and has not been recreated.
    pub fn is_record_gone(&self) -> bool {
        self.api.deleted.as_ref().is_some_and(|(_, record)| self.api.read(&record.record).is_none())
    }

    /// Returns the server that a recovery with a deleted record made writable, if that recovery's epoch is higher than
    /// `newest`.
    pub fn opened_unrecorded(&self, newest: Epoch) -> Option<usize> {
        let (_, record) = self.api.deleted.as_ref().filter(|(_, record)| record.epoch > newest)?;
        let opened =
            self.fleet.servers.iter().filter(|server| server.opened > 0 && server.writable_epoch == record.epoch);
        opened.max_by_key(|server| server.opened).map(|server| server.index)
    }

    /// Stops replication on the replica under maintenance, as a user would.
    pub fn stop_replica(&mut self) {
        if let Some(server) = self.maintenance_server().filter(|server| self.fleet.servers[*server].runs()) {
            self.fleet.stop_replication(server);
            self.changes.stopped = true;
        }
    }

    /// Checks that Baton does not start a replica that a user stopped for maintenance, unless the new primary may need
    /// its semi-sync ACKs to commit.
    pub fn check_receiver_start(&mut self, server: usize) {
        let needed = self.under_way().is_some_and(|record| record.wait_count > 0);
        if self.changes.stopped && self.in_maintenance(server) {
            self.changes.stopped = false;
            if !needed {
                self.fleet.fail(|| {
                    format!("maintenance: Baton restarted replication on server {server}, which a user had stopped")
                });
            }
        }
    }

    /// Repoints replicas whose source pod was recreated before they first connected, as a user would. Such a replica
    /// reports no source UUID, so Baton cannot identify its source (`docs/design.md`, "Known limits").
    pub fn repoint_lost_replicas(&mut self) {
        let lives: Vec<_> = self.fleet.servers.iter().map(|server| server.life).collect();
        for channel in self.fleet.servers.iter_mut().filter_map(|server| server.channel.as_mut()) {
            channel.life = if channel.met { channel.life } else { lives[channel.source] };
        }
    }

    /// Ends the maintenance. The user then restarts the stopped replica, like one that booted without starting
    /// replication.
    pub fn end_maintenance(&mut self) {
        if let Some(server) =
            self.changes.maintenance_server.filter(|_| self.changes.maintenance_ends && self.changes.stopped)
        {
            self.changes.stopped = false;
            self.fleet.servers[server].idle = true;
        }
    }

    /// Returns the replicas that the simulated user restarts: the primary's direct replicas and, in seeds with changes,
    /// all replicas below them.
    pub fn user_managed_replicas(&self, primary: usize) -> Vec<usize> {
        let mut found = self.fleet.replicas_of(primary);
        let mut next = 0;
        while self.changes.drawn && next < found.len() {
            let below = self.fleet.replicas_of(found[next]);
            let new: Vec<_> = below.into_iter().filter(|it| *it != primary && !found.contains(it)).collect();
            found.extend(new);
            next += 1;
        }
        found
    }

    /// Checks whether the run must end with a writable primary.
    ///
    /// In seeds with changes, errant transactions are a valid excuse. Baton then does not make a read-only primary
    /// writable (`docs/design.md`, "Known limits"), and a writable primary may have too few semi-sync replicas left.
    pub fn must_end_healthy(&self) -> bool {
        let primary = &self.fleet.servers[self.primary()];
        let (has, all) = (primary.log(), &self.fleet.servers);
        let clean = all.iter().filter(|server| has.contains(&server.log())).count();
        let stays_closed = !primary.open() && clean < all.len();
        let alone = clean <= primary.wait_count as usize;
        // If a failover's record is gone for good, Baton does not repoint replicas to its new primary.
        self.ends_healthy && !(self.changes.drawn && (stays_closed || alone || self.is_record_gone()))
    }
}
