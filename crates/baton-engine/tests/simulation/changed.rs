//! What changes around a failover: pods that are made anew at another address, a record that a person deletes, a server
//! under maintenance, operators that all start anew; or, in other seeds, a primary whose disk stalls. In every second run
//! nothing else goes wrong, and all has to end well.

use std::collections::{BTreeMap, BTreeSet};

use baton_core::{
    id::{Epoch, ServerAddr},
    policy::{Mode, Policy, ServerFacts},
    recovery::Recovery,
};

use super::{
    aimed::by_the_book,
    faults::{Fault, Kind, Target, When},
    fleet::Fleet,
    random::Random,
    scenario::{WARM_MS, at, target, time},
    server::{Power, Server, addr_of, index_of, life_of},
    sim::State,
};

/// A server has so many addresses at most; what starts again after that is the container alone.
const LIVES: usize = 3;
/// Who executes a recovery learns within this time that its record was deleted, in milliseconds.
const LEARNS_MS: u64 = 15_000;

/// The same until it has written the record again, if it cannot be left.
const ALONE_MS: u64 = 3000;

/// How long a disk stalls, in milliseconds. A primary is replaced after 6 to 8 s.
const STALLS_MS: [u64; 6] = [500, 3000, 6500, 7500, 9000, 12_000];

/// How the primary is lost where nothing else goes wrong.
const LOSSES: [Kind; 5] = [
    Kind::Kill(Target::Primary),
    Kind::Kill(Target::Primary),
    Kind::Kill(Target::Primary),
    Kind::Freeze(Target::Primary),
    Kind::Isolate(Target::Primary),
];

#[derive(Debug, Clone, Copy, Default)]
pub struct Changes {
    /// The seed is one of those with changes.
    drawn: bool,
    /// Nothing else goes wrong.
    pub calm: bool,
    /// Servers are pods.
    pods: bool,
    /// The server under maintenance.
    resting: Option<usize>,
    /// That ends with the faults.
    rest_ends: bool,
    /// A person stopped it for that.
    stopped: bool,
}

impl Changes {
    pub fn draw(random: &mut Random, fleet: &mut Fleet, policy: &mut Policy, plan: &mut Vec<Fault>) -> Self {
        let mut changes = Self { drawn: true, calm: random.chance(50), pods: random.chance(70), ..Self::default() };
        if changes.calm {
            calm(fleet, policy, plan);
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
            changes.resting = Some(random.pick(&replicas.collect::<Vec<_>>()));
            // Others may be too few to acknowledge.
            changes.rest_ends = changes.calm || random.chance(50);
            if random.chance(60) {
                // Everybody has seen that before anything else happens.
                let when = When::At(600 + random.below(600));
                plan.push(Fault { when, kind: Kind::StopReplica, for_ms: 0 });
            }
        }
        changes
    }

    /// The primary's disk stalls; where more goes wrong, perhaps once more, or that of the server that takes over.
    pub fn stall(random: &mut Random, fleet: &mut Fleet, policy: &mut Policy, plan: &mut Vec<Fault>) -> Self {
        let changes = Self { drawn: true, calm: random.chance(50), ..Self::default() };
        let mut stalls = vec![(When::At(WARM_MS + random.below(2000)), Target::Primary)];
        if changes.calm {
            calm(fleet, policy, plan);
        } else if random.chance(50) {
            stalls.push((moment(random), random.pick(&[Target::Primary, Target::Chosen])));
        }
        for (when, target) in stalls {
            let kind = Kind::Stall { target, dies: random.chance(30) };
            plan.push(Fault { when, kind, for_ms: random.pick(&STALLS_MS) + random.below(1000) });
        }
        changes
    }

    /// How many addresses a server may come to have.
    pub fn lives(&self) -> usize {
        if self.pods { LIVES } else { 1 }
    }
}

/// Before, during or after a recovery.
fn moment(random: &mut Random) -> When {
    match random.below(10) {
        0..4 => When::Statement(random.between(1, 50)),
        4 => When::Opening(1),
        _ => at(random),
    }
}

/// Only switchovers are left of what was drawn before, and nothing that needs a person in the end.
fn calm(fleet: &mut Fleet, policy: &mut Policy, plan: &mut Vec<Fault>) {
    by_the_book(fleet);
    fleet.servers.iter_mut().for_each(|server| server.hidden = false);
    plan.retain(|fault| matches!(fault.kind, Kind::SwitchOver(_)));
    policy.promotion.registered.clear();
    (policy.failover.block_ms, policy.failover.read_only) = (0, Mode::Automatic);
    if let Some(wish) = &mut policy.semi_sync {
        wish.zones = 1;
    }
}

/// What the owner says of the servers, as far as that changes.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Wishes {
    /// The pods that have an address; `None`: servers are named.
    pods: Option<BTreeMap<ServerAddr, ServerFacts>>,
    maintenance: BTreeSet<ServerAddr>,
}

impl Wishes {
    pub fn write(&self, policy: &mut Policy) {
        if let Some(pods) = &self.pods {
            policy.servers.clone_from(pods);
        }
        policy.maintenance.clone_from(&self.maintenance);
    }
}

impl Server {
    pub fn addr(&self) -> ServerAddr {
        addr_of(self.index, self.life)
    }

    /// Whether what is sent to this address arrives at its host.
    pub fn is_at(&self, addr: &ServerAddr) -> bool {
        self.addressed && self.life == life_of(addr)
    }
}

impl State {
    pub fn wishes(&self) -> Wishes {
        let named = self.fleet.servers.iter().filter(|server| server.addressed && !server.hidden);
        let pod = |server: &Server| (server.addr(), ServerFacts { pod: true, ..ServerFacts::default() });
        Wishes {
            pods: self.changes.pods.then(|| named.map(pod).collect()),
            // It names an address, as the owner does.
            maintenance: self.resting().map(|server| addr_of(server, 0)).into_iter().collect(),
        }
    }

    fn resting(&self) -> Option<usize> {
        self.changes.resting.filter(|_| !(self.healed && self.changes.rest_ends))
    }

    /// Whether a server was under maintenance at any time.
    pub fn has_rested(&self, server: usize) -> bool {
        self.changes.resting == Some(server)
    }

    /// Whether a server is under maintenance: a pod that is made anew is not any more.
    pub fn rests(&self, server: usize) -> bool {
        self.resting() == Some(server) && self.fleet.servers[server].life == 0
    }

    /// Whom clients reach where they are sent.
    pub fn routed(&self) -> Option<usize> {
        let addr = self.api.route.as_ref()?;
        Some(index_of(addr)).filter(|server| self.fleet.servers[*server].is_at(addr))
    }

    /// A process dies. Of a pod that is deleted the next one has another address: at once, or when it starts, and until
    /// then none or the old one.
    pub fn kill(&mut self, server: usize) {
        let lived = self.fleet.servers[server].power != Power::Dead;
        self.fleet.kill(server);
        self.changes.stopped &= self.changes.resting != Some(server);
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
            // One of that name may be begun again, by anybody.
            self.faults.recoveries.remove(&record.record);
        }
    }

    /// The recovery under way, or the one whose record was deleted a moment ago: who executes it may not know yet.
    pub fn under_way(&self) -> Option<&Recovery> {
        let deleted = self.api.deleted.as_ref().filter(|(at, _)| self.fleet.now < at + LEARNS_MS);
        self.api.unfinished().or(deleted.map(|(_, record)| record))
    }

    /// Whether only who executes a recovery knows of it: its record was deleted a moment ago. Operators do not die then: nobody would
    /// know who is the primary, nor whom it replaced (docs/safety.md, "Known limits").
    pub fn known_to_one(&self) -> bool {
        let deleted = self.api.deleted.as_ref();
        self.is_record_gone() && deleted.is_some_and(|(at, _)| self.fleet.now < at + ALONE_MS)
    }

    /// Whether a record was deleted and nobody has written it again.
    pub fn is_record_gone(&self) -> bool {
        self.api.deleted.as_ref().is_some_and(|(_, record)| self.api.read(&record.record).is_none())
    }

    /// Whom a recovery let clients into whose record was deleted, unless a newer one than `newest` is known.
    pub fn opened_unrecorded(&self, newest: Epoch) -> Option<usize> {
        let (_, record) = self.api.deleted.as_ref().filter(|(_, record)| record.epoch > newest)?;
        let opened = self.fleet.servers.iter().filter(|server| server.opened > 0 && server.reign == record.epoch);
        opened.max_by_key(|server| server.opened).map(|server| server.index)
    }

    /// A person stops the replica that is under maintenance.
    pub fn stop_replica(&mut self) {
        if let Some(server) = self.resting().filter(|server| self.fleet.servers[*server].runs()) {
            self.fleet.stop_replication(server);
            self.changes.stopped = true;
        }
    }

    /// What a person stopped under maintenance stays so, unless the next primary can commit nothing without it.
    pub fn judge_start(&mut self, server: usize) {
        let needed = self.under_way().is_some_and(|record| record.wait_count > 0);
        if self.changes.stopped && self.rests(server) {
            self.changes.stopped = false;
            if !needed {
                self.fleet.fail(|| format!("maintenance: {server} is started, and a person had stopped it"));
            }
        }
    }

    /// A replica that was led to a pod, and did not reach it before that was made anew, shows nobody who it was: a person leads it there
    /// (docs/safety.md, "Known limits").
    pub fn lead_lost_replicas(&mut self) {
        let lives: Vec<_> = self.fleet.servers.iter().map(|server| server.life).collect();
        for channel in self.fleet.servers.iter_mut().filter_map(|server| server.channel.as_mut()) {
            channel.life = if channel.met { channel.life } else { lives[channel.source] };
        }
    }

    /// Maintenance ends, and whoever stopped the replica looks after it, as after one that came back without replicating.
    pub fn end_maintenance(&mut self) {
        if let Some(server) = self.changes.resting.filter(|_| self.changes.rest_ends && self.changes.stopped) {
            self.changes.stopped = false;
            self.fleet.servers[server].idle = true;
        }
    }

    /// The replicas that a person looks after: those of the primary, and with changes those below them, too.
    pub fn looked_after(&self, primary: usize) -> Vec<usize> {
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

    /// Whether nothing excuses that nobody can write in the end. With changes that is what others have alone: a closed
    /// primary is not opened then (docs/safety.md, "Known limits"), and an open one may have too few left to acknowledge.
    pub fn has_to_end_well(&self) -> bool {
        let primary = &self.fleet.servers[self.primary()];
        let (has, all) = (primary.log(), &self.fleet.servers);
        let clean = all.iter().filter(|server| has.contains(&server.log())).count();
        let stays_closed = !primary.open() && clean < all.len();
        let alone = clean <= primary.wait_count as usize;
        // Nobody leads replicas to the new primary of a failover that nobody remembers.
        self.ends_well && !(self.changes.drawn && (stays_closed || alone || self.is_record_gone()))
    }
}
