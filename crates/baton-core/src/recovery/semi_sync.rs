//! Semi-sync on the new primary: which replicas send ACKs, and how many a commit waits for.
//!
//! Both come from the spec if Baton manages semi-sync. Otherwise they are copied from the old primary.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    machine::{Effect, Gate, Machine},
    member::{FAILURES_MAX, Member},
};
use crate::{
    id::ServerAddr,
    observation::Observation,
    policy::{DataLoss, SemiSync},
    semi_sync::ackers,
    snapshot::Snapshot,
    step::Action,
};

impl Machine {
    /// Adds the servers that this process was repointing to the old primary when the recovery began.
    ///
    /// No probe shows yet whether they send ACKs to it. Each server whose value in `joining` is true may do so, and
    /// counts in N.
    pub fn count_joining(&mut self, joining: &BTreeMap<ServerAddr, bool>, snapshot: &Snapshot) {
        for (addr, acks) in joining.iter().filter(|(addr, _)| **addr != self.record.old_primary) {
            if *acks && self.durability.wait_count > 0 && self.durability.ackers.insert(addr.clone()) {
                self.record.ackers.push(addr.clone());
            }
            let known = || Member::known(snapshot, addr, self.record.new_primary.as_ref());
            self.members.entry(addr.clone()).or_insert_with(known);
        }
    }

    /// Repoints the replicas whose ACKs the new primary will need, as soon as they have applied their relay logs.
    pub(super) fn attach_ackers(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        for addr in self.first_ackers() {
            self.move_replica(&addr, gate, effects);
        }
    }

    /// Returns the semi-sync replica setting to use when `addr` is repointed to the new primary. `None` leaves it
    /// unchanged.
    pub(super) fn acknowledges(&self, addr: &ServerAddr) -> Option<bool> {
        let acks = self.first_ackers().contains(addr);
        if self.policy.semi_sync.is_some() { Some(acks) } else { acks.then_some(true) }
    }

    fn first_ackers(&self) -> BTreeSet<ServerAddr> {
        match self.wish() {
            Some(wish) => self.wanted_ackers(wish),
            None if self.record.wait_count == 0 => BTreeSet::new(),
            None => {
                let winner = self.record.new_primary.as_ref();
                let may = |addr: &&ServerAddr| Some(*addr) != winner && !self.policy.rebuilding.contains(*addr);
                self.durability.ackers.iter().filter(may).cloned().collect()
            }
        }
    }

    /// Selects the semi-sync replicas that the spec asks for, among those that can replicate from the new primary.
    /// Existing semi-sync replicas are preferred.
    fn wanted_ackers(&self, wish: SemiSync) -> BTreeSet<ServerAddr> {
        let (Some(winner), Some(seen)) = (&self.record.new_primary, self.winner_seen()) else {
            return BTreeSet::new();
        };
        let may = |(addr, member): &(&ServerAddr, &Member)| {
            *addr != winner && self.policy.rests(addr).is_none() && self.can_follow(addr, member)
        };
        let may: BTreeMap<_, _> =
            self.members.iter().filter(may).filter_map(|(addr, member)| Some((addr, member.seen.as_ref()?))).collect();
        ackers::choose((winner, seen), &may, &self.durability.ackers, &self.policy, wish).ackers
    }

    fn can_follow(&self, addr: &ServerAddr, member: &Member) -> bool {
        let plugin = member.seen.as_ref().is_some_and(|seen| seen.semi_sync.replica_enabled.is_some());
        let moves = plugin && member.link.stopped && member.failures < FAILURES_MAX && self.stuck(member).is_none();
        (member.link.follows || moves) && self.lost_reason(addr).is_none()
    }

    /// Returns the semi-sync settings in the spec, limited to what the new primary's version supports.
    fn wish(&self) -> Option<SemiSync> {
        let wish = self.policy.semi_sync?;
        Some(self.winner_seen().map_or(wish, |seen| wish.on(seen.identity.version)))
    }

    fn winner_seen(&self) -> Option<&Observation> {
        self.members.get(self.record.new_primary.as_ref()?)?.seen.as_ref()
    }

    /// Returns the number of ACKs that a commit on the new primary waits for.
    fn acks(&self) -> u32 {
        self.wish().map_or(self.record.wait_count, |wish| wish.acks)
    }

    /// Returns the action that enables the source side of semi-sync on the new primary.
    pub(super) fn source_side_on(&self) -> Action {
        match self.wish() {
            Some(wish) => Action::LosslessSemiSync { acks: wish.acks, on: true },
            None => Action::SemiSyncSource { on: true, wait_count: self.record.wait_count },
        }
    }

    /// Checks whether to enable semi-sync on the new primary.
    ///
    /// If too few semi-sync replicas remain, it stays off in two cases only: `failover.dataLoss` is `Accept`, or the
    /// old primary did not use semi-sync.
    pub(super) fn keeps_semi_sync(&self) -> bool {
        let plugin = self.winner_seen().is_some_and(|seen| seen.semi_sync.source.is_some());
        self.acks() > 0 && (plugin && self.has_ackers() || self.record.wait_count > 0 && !self.accepts_loss())
    }

    pub(super) fn accepts_loss(&self) -> bool {
        self.policy.failover.data_loss == Some(DataLoss::Accept)
    }

    /// Checks whether enough servers can send ACKs to the new primary. Unless Baton manages semi-sync, this includes
    /// semi-sync replicas that already replicated from it.
    pub(super) fn has_ackers(&self) -> bool {
        self.has_ackers_among(|_| true)
    }

    /// Checks whether the new primary needs ACKs from `addr` to commit, even though that replica was stopped for
    /// maintenance.
    pub(super) fn needs(&self, addr: &ServerAddr) -> bool {
        let there = |member: &Member| !member.rests && member.error.is_none();
        self.first_ackers().contains(addr) && !self.has_ackers_among(there)
    }

    fn has_ackers_among(&self, there: impl Fn(&Member) -> bool) -> bool {
        let runs = |member: &Member| (member.link.stopped || member.link.follows) && self.stuck(member).is_none();
        let can = |addr: &&ServerAddr| {
            let member = self.members.get(*addr);
            member.is_some_and(|member| there(member) && runs(member)) && self.lost_reason(addr).is_none()
        };
        let winner = self.record.new_primary.as_ref().and_then(|winner| self.members.get(winner));
        let below = winner.filter(|_| self.policy.semi_sync.is_none()).into_iter().flat_map(|winner| &winner.below);
        let below = below.filter(|addr| !self.members.contains_key(*addr));
        let ackers = self.first_ackers().iter().filter(can).count().saturating_add(below.count());
        u32::try_from(ackers).unwrap_or(u32::MAX) >= self.acks()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        id::Epoch,
        observation::FailureKind,
        recovery::Cause,
        testing::snapshot::{Cluster, addr, policy},
        time::Mono,
    };

    /// `r3` is being repointed to the primary, and no probe shows it as a replica yet.
    #[test]
    fn replica_being_repointed_to_the_old_primary_counts_in_n() {
        let mut cluster = Cluster::primary_and_replicas(2);
        cluster.semi_sync(1);
        cluster.add("r3");
        cluster.add("r4");
        cluster.look();
        cluster.fail("p", FailureKind::Silent);
        let snapshot = cluster.look();
        let cause = Cause { analysis: "Forced".to_owned(), server: addr("p"), reason: String::new() };
        let mut machine = Machine::new(&snapshot, &policy(), cause, Epoch(7), "a", Mono(0));
        assert_eq!(machine.durability.fence_needs(), 2);
        machine.count_joining(&[(addr("r3"), true), (addr("r4"), false), (addr("p"), true)].into(), &snapshot);
        assert_eq!((machine.durability.fence_needs(), machine.members.len()), (3, 4), "`r4` is told not to");
        assert_eq!(machine.record().durability(), machine.durability, "whoever takes over counts it, too");
    }
}
