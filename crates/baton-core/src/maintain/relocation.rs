//! Plans a relocation: a new source for each replica of a failed intermediate primary.
//!
//! Sources are tried in this order:
//!
//! 1. A sibling of the failed server in the replica's own zone and region.
//! 2. The most advanced of the affected replicas in that zone and region. It is moved first, and then counts as such a
//!    sibling for the others.
//! 3. A sibling elsewhere.
//! 4. The nearest source above the failed server, and finally the primary.
//!
//! Each pass derives the plan from the servers' current state, so any leader can resume at any point. The primary and
//! the epoch do not change.

pub mod cooldown;
mod follow;
pub mod run;
mod steps;
mod targets;

use std::collections::{BTreeMap, BTreeSet};

use self::targets::Context;
pub use self::{
    follow::{Obstacle, obstacle},
    steps::{only_channel, toward, without_acks},
};
use crate::{
    diagnose::analysis::{Act, Analysis, Code},
    failover::recovery::{CandidateRecord, Verdict},
    model::{
        action::Action,
        id::ServerAddr,
        observation::{Channel, Observation},
        policy::Policy,
        snapshot::{ServerState, Snapshot},
        topology::Topology,
    },
};

/// Returns the name of the `MysqlFailover` record for a cluster's relocation number `number`. Every operator derives
/// the same name, so the record is created at most once.
pub fn record_name(cluster: &str, number: u64) -> String {
    format!("{cluster}-relocation-{number}")
}

/// Time for which replicas must have failed to connect to a responding source before they are moved, in milliseconds.
/// After a restart of the source they may be about to reconnect.
const RECONNECT_WAIT_MS: u64 = 30_000;

/// Returns whether a diagnosis calls for moving the server's replicas to another source.
pub fn called_for(snapshot: &Snapshot, analysis: &Analysis) -> bool {
    let lost = matches!(
        analysis.code,
        Code::DeadIntermediatePrimary
            | Code::DeadIntermediatePrimaryAndSomeReplicas
            | Code::DeadIntermediatePrimaryWithSingleReplicaFailingToConnect
            | Code::AllIntermediatePrimaryReplicasFailingToConnectOrDead
            | Code::DeadCoPrimary
            | Code::DeadCoPrimaryAndSomeReplicas
    );
    let sure = analysis.code != Code::AllIntermediatePrimaryReplicasFailingToConnectOrDead
        || silent_for_long(snapshot, &analysis.server);
    lost && analysis.act == Act::Repair && analysis.actionable() && sure
}

/// Returns whether no replica has received anything from the server for `RECONNECT_WAIT_MS`.
fn silent_for_long(snapshot: &Snapshot, addr: &ServerAddr) -> bool {
    let heard = |state: &ServerState| state.hearing.values().filter_map(|hearing| hearing.heard_at).max();
    let long = |state: &ServerState| {
        let since = heard(state).unwrap_or_default().max(snapshot.watching_since);
        snapshot.at.since_ms(since) >= RECONNECT_WAIT_MS
    };
    snapshot.replicas_of(addr).iter().all(|(_, state)| long(state))
}

/// The planned outcome for one replica of the failed server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fate {
    /// The replica is repointed to this server.
    Moves(ServerAddr),
    /// The replica must wait, for this reason.
    Waits(String),
    /// The replica does not respond, is under maintenance or is being rebuilt.
    Absent(String),
    /// The replica cannot follow any available source.
    Lost(String),
}

impl Fate {
    /// Returns whether the replica will be moved, now or later.
    pub fn movable(&self) -> bool {
        matches!(self, Self::Moves(_) | Self::Waits(_))
    }

    /// Returns the reason why the replica is not moved now.
    pub fn reason(&self) -> Option<&str> {
        match self {
            Self::Moves(_) => None,
            Self::Waits(reason) | Self::Absent(reason) | Self::Lost(reason) => Some(reason),
        }
    }
}

/// The results of earlier attempts in one relocation.
#[derive(Debug, Clone, Default)]
pub struct Tried {
    /// Pairs of (replica, new source) for which the repoint was refused or failed and must not be retried.
    pub in_vain: BTreeSet<(ServerAddr, ServerAddr)>,
    /// Replicas that have been moved. They count as siblings of the failed server.
    pub moved: BTreeSet<ServerAddr>,
    /// Replicas that have been moved but cannot replicate from their new source.
    pub astray: BTreeSet<ServerAddr>,
    /// Whether to move all replicas directly, without waiting for one of them to be moved first.
    pub direct: bool,
}

/// The plan for one reconcile pass of a relocation, which moves the replicas of a failed intermediate primary.
#[derive(Debug, Clone, Default)]
pub struct Plan {
    /// The outcome for every replica of the failed server.
    pub orphans: BTreeMap<ServerAddr, Fate>,
    /// Due actions, at most one for each server, with the reason.
    pub due: Vec<(ServerAddr, Action, &'static str)>,
    /// Every server that was considered as a new replication source, with its verdict.
    pub candidates: Vec<CandidateRecord>,
}

impl Plan {
    /// Returns the replicas that can be moved.
    pub fn movable(&self) -> BTreeSet<ServerAddr> {
        self.orphans.iter().filter(|(_, fate)| fate.movable()).map(|(addr, _)| addr.clone()).collect()
    }
}

/// Plans new sources for the replicas of `lost`. The plan is empty while the primary does not respond, because that
/// problem comes first.
pub fn plan(snapshot: &Snapshot, topology: &Topology, policy: &Policy, lost: &ServerAddr, tried: &Tried) -> Plan {
    let primary = snapshot.primary.as_ref().and_then(|addr| Some((addr, snapshot.answering(addr)?)));
    let Some(primary) = primary.filter(|(addr, _)| *addr != lost) else { return Plan::default() };
    // The primary itself can be a replica of a failed co-primary.
    let orphans = topology.replicas(lost).chain(&tried.astray).filter(|addr| *addr != primary.0);
    let orphans: BTreeSet<_> = orphans.cloned().collect();
    let cx = Context { snapshot, topology, policy, primary, lost, orphans: &orphans };
    Planner { cx, tried }.plan()
}

/// Returns the reason why a server should not be used as a replication source, or `None` if it is a reliable one.
/// `primary` must be responding.
pub fn unfit(
    snapshot: &Snapshot,
    topology: &Topology,
    policy: &Policy,
    primary: (&ServerAddr, &Observation),
    addr: &ServerAddr,
) -> Option<String> {
    let no_orphans = BTreeSet::new();
    // No server has failed here, so the primary serves as a placeholder for `lost`.
    Context { snapshot, topology, policy, primary, lost: primary.0, orphans: &no_orphans }.unfit(addr)
}

struct Planner<'a> {
    cx: Context<'a>,
    tried: &'a Tried,
}

/// The reliable new sources: the other replicas of the failed server's source (its siblings), and the nearest server
/// upstream of the failed one.
struct Sources<'a> {
    siblings: Vec<&'a ServerAddr>,
    above: &'a ServerAddr,
}

impl<'a> Planner<'a> {
    fn plan(&self) -> Plan {
        let cx = &self.cx;
        let moved = self.tried.moved.iter().filter(|addr| !cx.orphans.contains(*addr) && *addr != cx.lost);
        let siblings: BTreeSet<&ServerAddr> = cx.siblings().into_iter().chain(moved).collect();
        let above = cx.above();
        let considered = siblings.iter().chain(&above).copied().collect::<BTreeSet<_>>();
        let unfit: BTreeMap<_, _> = considered.iter().filter_map(|addr| Some((*addr, cx.unfit(addr)?))).collect();
        let fit = |addr: &&ServerAddr| !unfit.contains_key(*addr);
        let above = above.into_iter().find(fit).unwrap_or(cx.primary.0);
        let sources =
            Sources { siblings: siblings.into_iter().filter(fit).filter(|addr| *addr != above).collect(), above };
        let mut plan = Plan { orphans: self.fates(&sources), ..Plan::default() };
        for (addr, fate) in &mut plan.orphans {
            let (Fate::Moves(source), Some(seen)) = (&*fate, cx.answering(addr)) else { continue };
            match toward(seen, source) {
                Ok((action, reason)) => plan.due.push((addr.clone(), without_acks(action, cx.policy), reason)),
                Err(reason) => *fate = Fate::Lost(reason),
            }
        }
        let chosen = |addr: &ServerAddr| plan.orphans.values().any(|fate| *fate == Fate::Moves(addr.clone()));
        let evaluate = |addr: &&ServerAddr| match unfit.get(*addr) {
            Some(reason) => (Verdict::Excluded, reason.clone()),
            None if chosen(addr) => (Verdict::Chosen, self.place(addr)),
            None => (Verdict::Eligible, self.place(addr)),
        };
        plan.candidates = considered
            .iter()
            .map(|addr| {
                let (verdict, reason) = evaluate(addr);
                CandidateRecord { server: (*addr).clone(), verdict, reason }
            })
            .collect();
        plan.candidates.sort_by(|a, b| (a.verdict, &a.server).cmp(&(b.verdict, &b.server)));
        plan
    }

    fn place(&self, addr: &ServerAddr) -> String {
        match addr == self.cx.primary.0 {
            true => "the server is the primary".to_owned(),
            false => "the server is a healthy replica and can be a source".to_owned(),
        }
    }

    fn fates(&self, sources: &Sources<'a>) -> BTreeMap<ServerAddr, Fate> {
        let mut fates = BTreeMap::new();
        let mut far: BTreeMap<&ServerAddr, Fate> = BTreeMap::new();
        for addr in self.cx.orphans {
            let fate = self.nearby(addr, sources).or_else(|| self.joins(addr)).unwrap_or_else(|| {
                let fate = self.elsewhere(addr, sources);
                far.insert(addr, fate.clone());
                fate
            });
            fates.insert(addr.clone(), fate);
        }
        for (leader, followers) in self.regrouped(&far) {
            for addr in followers {
                fates.insert(
                    addr.clone(),
                    Fate::Waits(format!("waiting for {leader}, the replica's future source, to be moved")),
                );
            }
        }
        fates
    }

    /// Decides the outcome for a replica that cannot be moved at all, or that can follow a sibling in its own zone and
    /// region. Returns `None` if another source must be found.
    fn nearby(&self, addr: &ServerAddr, sources: &Sources<'a>) -> Option<Fate> {
        let Some(seen) = self.cx.answering(addr) else {
            return Some(Fate::Absent("the server does not respond".to_owned()));
        };
        if let Some(reason) = self.cx.policy.exclusion_reason(addr) {
            return Some(Fate::Absent(reason.to_owned()));
        }
        if let Err(reason) = only_channel(seen) {
            return Some(Fate::Lost(reason));
        }
        let near = sources.siblings.iter().filter(|source| self.cx.near(addr, source));
        self.best(addr, seen, near.copied()).ok().map(Fate::Moves)
    }

    /// Makes a replica wait if another replica in its zone and region has just been moved and will be its source once
    /// connected.
    fn joins(&self, addr: &ServerAddr) -> Option<Fate> {
        let leads =
            |moved: &&ServerAddr| self.cx.near(addr, moved) && self.can_lead(moved) && self.could_follow(addr, moved);
        let leader = self.tried.moved.iter().filter(|_| !self.tried.direct).find(leads)?;
        Some(Fate::Waits(format!("waiting for {leader}, the replica's future source, to connect to its own source")))
    }

    /// Chooses a replica's new source: a sibling of the failed server in any location, else the nearest server upstream
    /// of the failed one, else the primary.
    fn elsewhere(&self, addr: &ServerAddr, sources: &Sources<'a>) -> Fate {
        let Some(seen) = self.cx.answering(addr) else { return Fate::Absent("the server does not respond".to_owned()) };
        let siblings = self.best(addr, seen, sources.siblings.iter().copied());
        let above = || self.best(addr, seen, [sources.above].into_iter());
        let primary = || self.best(addr, seen, [self.cx.primary.0].into_iter());
        match siblings.or_else(|_| above()).or_else(|_| primary()) {
            Ok(source) => Fate::Moves(source),
            Err(Some(Obstacle::NotYet(reason))) => Fate::Waits(reason),
            Err(Some(Obstacle::Never(reason))) => Fate::Lost(reason),
            Err(None) => Fate::Lost("the attempts to repoint the replica failed for every possible source".to_owned()),
        }
    }

    /// Returns the best of the given sources for a replica. If none is usable, returns the obstacle of the last one
    /// checked.
    fn best(
        &self,
        addr: &ServerAddr,
        seen: &Observation,
        sources: impl Iterator<Item = &'a ServerAddr>,
    ) -> Result<ServerAddr, Option<Obstacle>> {
        let mut last_obstacle = None;
        let mut open = Vec::new();
        for source in sources.filter(|source| !self.tried.in_vain.contains(&(addr.clone(), (*source).clone()))) {
            let Some(other) = self.cx.answering(source) else { continue };
            match obstacle(seen, other, self.cx.primary.1) {
                Some(found) => last_obstacle = Some(found),
                None => open.push(source),
            }
        }
        open.into_iter().min_by_key(|source| (self.cx.rank(addr, source), *source)).cloned().ok_or(last_obstacle)
    }

    /// Groups the replicas that have no nearby source by zone and region. For each group, returns the replica to move
    /// first and the replicas that can then follow it. The one with the most possible followers is moved first, and
    /// ties go to the most advanced.
    fn regrouped<'b>(&self, far: &BTreeMap<&'b ServerAddr, Fate>) -> Vec<(&'b ServerAddr, Vec<&'b ServerAddr>)> {
        let mut groups = Vec::new();
        let mut open: Vec<&ServerAddr> = far.keys().copied().filter(|_| !self.tried.direct).collect();
        while let Some(first) = open.pop() {
            let (mut group, rest): (Vec<_>, Vec<_>) = open.into_iter().partition(|other| self.cx.near(first, other));
            open = rest;
            group.push(first);
            group.sort();
            let followers = |leader: &ServerAddr| -> Vec<&'b ServerAddr> {
                group.iter().copied().filter(|addr| *addr != leader && self.could_follow(addr, leader)).collect()
            };
            let moves = |addr: &&ServerAddr| matches!(far.get(addr), Some(Fate::Moves(_))) && self.can_lead(addr);
            let count = |addr: &ServerAddr| self.cx.answering(addr).map_or(0, |seen| seen.total().count());
            let key = |addr: &&ServerAddr| (followers(addr).len(), count(addr));
            // Among equally good replicas, the one with the lowest address is moved first.
            if let Some(leader) = group.iter().rev().copied().filter(moves).max_by_key(key) {
                groups.push((leader, followers(leader)));
            }
        }
        groups
    }

    /// Returns whether a replica will be a reliable source once it is connected to a new source itself.
    fn can_lead(&self, addr: &ServerAddr) -> bool {
        // A replica that was just moved may be probed before its applier has started.
        let starts = |channel: &Channel| self.tried.moved.contains(addr) && channel.applier_error.is_none();
        self.cx.answering(addr).is_some_and(|seen| {
            let plain = seen.channels.iter().all(|channel| !channel.filtered && channel.delay_s == 0);
            let works = seen.channels.iter().all(|channel| channel.applier_running || starts(channel));
            let logs = seen.settings.log_bin && seen.settings.log_replica_updates && seen.refuses_new.is_none();
            plain && works && logs && self.cx.errant(addr).is_empty()
        })
    }

    fn could_follow(&self, addr: &ServerAddr, leader: &ServerAddr) -> bool {
        let pair = self.cx.answering(addr).zip(self.cx.answering(leader));
        let refused = self.tried.in_vain.contains(&(addr.clone(), leader.clone()));
        let open = |(seen, leader): (&Observation, &Observation)| {
            !matches!(obstacle(seen, leader, self.cx.primary.1), Some(Obstacle::Never(_)))
        };
        !refused && pair.is_some_and(open)
    }
}

#[cfg(test)]
mod tests;
