//! Semi-sync on the new primary: which replicas send ACKs, and how many a commit waits for.
//!
//! Both come from the spec if Baton manages semi-sync. Otherwise they are copied from the old primary.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    machine::{Effect, Gate, Machine},
    member::{FAILURES_MAX, Member},
};
use crate::{
    maintain::semi_sync::selection,
    model::{
        action::Action,
        id::ServerAddr,
        observation::Observation,
        policy::{DataLoss, SemiSync},
        snapshot::Snapshot,
    },
};

impl Machine {
    /// Adds to the recovery the servers that this process was repointing to the old primary when the recovery began.
    ///
    /// No probe shows yet whether they send ACKs to it. Each server whose value in `joining` is true may do so, and
    /// counts as one of its semi-sync replicas (N in design.md).
    pub fn count_joining(&mut self, joining: &BTreeMap<ServerAddr, bool>, snapshot: &Snapshot) {
        for (addr, acks) in joining.iter().filter(|(addr, _)| **addr != self.record.old_primary) {
            if *acks && self.durability.wait_count > 0 && self.durability.ackers.insert(addr.clone()) {
                self.record.ackers.push(addr.clone());
            }
            let known = || Member::from_snapshot(snapshot, addr, self.record.new_primary.as_ref());
            self.members.entry(addr.clone()).or_insert_with(known);
        }
    }

    /// Repoints the replicas whose ACKs the new primary will need, as soon as they have applied their relay logs.
    pub(super) fn repoint_semi_sync_replicas(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        if self.record.starts_alone {
            return;
        }
        for addr in self.semi_sync_replicas() {
            self.repoint_replica(&addr, gate, effects);
        }
    }

    /// Returns the semi-sync replica setting to use when `addr` is repointed to the new primary. `None` leaves it
    /// unchanged.
    pub(super) fn semi_sync_setting(&self, addr: &ServerAddr) -> Option<bool> {
        let acks = self.semi_sync_replicas().contains(addr);
        if self.policy.semi_sync.is_some() { Some(acks) } else { acks.then_some(true) }
    }

    pub(super) fn semi_sync_replicas(&self) -> BTreeSet<ServerAddr> {
        match self.semi_sync_spec() {
            Some(spec) => self.select_semi_sync_replicas(spec),
            None if self.record.wait_count == 0 => BTreeSet::new(),
            None => {
                let new_primary = self.record.new_primary.as_ref();
                let may = |addr: &&ServerAddr| Some(*addr) != new_primary && !self.policy.rebuilding.contains(*addr);
                self.durability.ackers.iter().filter(may).cloned().collect()
            }
        }
    }

    /// Selects the semi-sync replicas that the spec asks for, among those that can replicate from the new primary.
    /// Existing semi-sync replicas are preferred.
    fn select_semi_sync_replicas(&self, spec: SemiSync) -> BTreeSet<ServerAddr> {
        let (Some(new_primary), Some(probe)) = (&self.record.new_primary, self.new_primary_probe()) else {
            return BTreeSet::new();
        };
        let may = |(addr, member): &(&ServerAddr, &Member)| {
            *addr != new_primary && self.policy.exclusion_reason(addr).is_none() && self.can_follow(addr, member)
        };
        let may: BTreeMap<_, _> =
            self.members.iter().filter(may).filter_map(|(addr, member)| Some((addr, member.probe.as_ref()?))).collect();
        selection::choose((new_primary, probe), &may, &self.durability.ackers, &self.policy, spec).ackers
    }

    fn can_follow(&self, addr: &ServerAddr, member: &Member) -> bool {
        let plugin = member.probe.as_ref().is_some_and(|probe| probe.semi_sync.replica_enabled.is_some());
        let moves =
            plugin && member.link.stopped && member.failures < FAILURES_MAX && self.applier_error(member).is_none();
        (member.link.follows || moves) && self.lost_reason(addr).is_none()
    }

    /// Returns the semi-sync settings in the spec, limited to what the new primary's version supports.
    fn semi_sync_spec(&self) -> Option<SemiSync> {
        let spec = self.policy.semi_sync?;
        Some(self.new_primary_probe().map_or(spec, |probe| spec.on(probe.identity.version)))
    }

    pub(super) fn new_primary_probe(&self) -> Option<&Observation> {
        self.members.get(self.record.new_primary.as_ref()?)?.probe.as_ref()
    }

    /// Returns the number of ACKs that a commit on the new primary waits for.
    fn required_acks(&self) -> u32 {
        if self.record.starts_alone {
            return 0;
        }
        self.semi_sync_spec().map_or(self.record.wait_count, |spec| spec.acks)
    }

    /// Returns the action that enables the source side of semi-sync on the new primary.
    pub(super) fn source_side_on(&self) -> Action {
        match self.semi_sync_spec() {
            Some(spec) => Action::LosslessSemiSync { acks: spec.acks, on: true },
            None => Action::SemiSyncSource { on: true, wait_count: self.record.wait_count },
        }
    }

    /// Checks whether to enable semi-sync on the new primary.
    ///
    /// If too few semi-sync replicas remain, it stays off in two cases only: `failover.dataLoss` is `Accept`, or the
    /// old primary did not use semi-sync.
    pub(super) fn keeps_semi_sync(&self) -> bool {
        let plugin = self.new_primary_probe().is_some_and(|probe| probe.semi_sync.source.is_some());
        self.required_acks() > 0
            && (plugin && self.has_enough_acks() || self.record.wait_count > 0 && !self.accepts_loss())
    }

    /// Checks whether this is a switchover to the only replica, so that the old primary will send the ACKs once it has
    /// rejoined.
    pub(super) fn swaps_roles(&self) -> bool {
        let alive = self.forced.as_ref().filter(|forced| !forced.dead && !self.old.down);
        let old = alive.and_then(|forced| forced.before.as_ref()).map(|probe| (&self.record.old_primary, probe));
        let new = self.record.new_primary.as_ref().zip(self.new_primary_probe());
        let alone = self.record.cause.is_switchover() && self.members.len() == 1 && self.record.wait_count > 0;
        let alone = alone && !self.record.starts_alone;
        alone && old.zip(new).is_some_and(|(old, new)| selection::can_swap(old, new, &self.policy))
    }

    pub(super) fn accepts_loss(&self) -> bool {
        self.policy.failover.data_loss == Some(DataLoss::Accept)
    }

    /// Checks whether enough servers can send ACKs to the new primary. Unless Baton manages semi-sync, this includes
    /// semi-sync replicas that already replicated from it.
    pub(super) fn has_enough_acks(&self) -> bool {
        self.has_enough_acks_among(|_| true)
    }

    /// Checks whether the new primary needs ACKs from `addr` to commit, even though that replica was stopped for
    /// maintenance.
    pub(super) fn needs_acks_from(&self, addr: &ServerAddr) -> bool {
        let there = |member: &Member| !member.in_maintenance && member.error.is_none();
        self.semi_sync_replicas().contains(addr) && !self.has_enough_acks_among(there)
    }

    fn has_enough_acks_among(&self, there: impl Fn(&Member) -> bool) -> bool {
        let runs =
            |member: &Member| (member.link.stopped || member.link.follows) && self.applier_error(member).is_none();
        let can = |addr: &&ServerAddr| {
            let member = self.members.get(*addr);
            member.is_some_and(|member| there(member) && runs(member)) && self.lost_reason(addr).is_none()
        };
        let new_primary = self.record.new_primary.as_ref().and_then(|new_primary| self.members.get(new_primary));
        let downstream = new_primary
            .filter(|_| self.policy.semi_sync.is_none())
            .into_iter()
            .flat_map(|new_primary| &new_primary.downstream);
        let downstream = downstream.filter(|addr| !self.members.contains_key(*addr));
        let ackers = self.semi_sync_replicas().iter().filter(can).count().saturating_add(downstream.count());
        u32::try_from(ackers).unwrap_or(u32::MAX) >= self.required_acks()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        failover::recovery::Cause,
        model::{id::Epoch, observation::FailureKind, time::Mono},
        testing::snapshot::{Cluster, addr, policy},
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
        assert_eq!(
            (machine.durability.fence_needs(), machine.members.len()),
            (3, 4),
            "`r4` is repointed with semi-sync off"
        );
        assert_eq!(machine.record().durability(), machine.durability, "the next executor counts `r3` too");
    }
}
