//! Address changes during a recovery. A recreated pod gets a new address, and is recognized by its `server_uuid`.

use super::{
    Recovery,
    machine::{Gate, Machine, Stage},
};
use crate::model::{
    id::ServerAddr,
    observation::Observation,
    pods::{self, rename, swapped},
    policy::Policy,
    snapshot::Snapshot,
};

impl Recovery {
    /// Checks whether a probe of the old primary's address reached the old primary, and not another server that has
    /// taken over the address.
    pub fn is_old(&self, probe: &Observation) -> bool {
        self.old_primary_uuid.as_ref().is_none_or(|uuid| *uuid == probe.identity.uuid)
    }

    /// Returns the `MysqlFailover` record with the current addresses of its servers.
    pub fn readdressed(mut self, snapshot: &Snapshot, policy: &Policy) -> Self {
        for _ in 0..self.address_changes_max() {
            let Some((was, now)) = self.find_address_change(snapshot, policy) else { break };
            self.swap(&was, &now);
        }
        self
    }

    /// Returns the server addresses and their `server_uuid` values that the `MysqlFailover` record stores.
    pub fn uuids(&self) -> impl Iterator<Item = (&ServerAddr, &String)> {
        self.server_uuids.iter().chain([&self.old_primary].into_iter().zip(&self.old_primary_uuid))
    }

    /// Returns the limit on address changes, one per server. Without it, two servers recorded at the same address would
    /// be swapped forever.
    fn address_changes_max(&self) -> usize {
        self.uuids().count()
    }

    /// Returns the recorded and the current address of a pod whose address has changed.
    fn find_address_change(&self, snapshot: &Snapshot, policy: &Policy) -> Option<(ServerAddr, ServerAddr)> {
        // A clone can have the same UUID. If the record already lists that UUID at the other address, the server has
        // not moved.
        let free = |now: &ServerAddr, uuid: &String| !self.uuids().any(|known| known == (now, uuid));
        self.uuids().find_map(|(was, uuid)| {
            let now = pods::moved(was, uuid, snapshot, policy).filter(|now| free(now, uuid))?;
            Some((was.clone(), now.clone()))
        })
    }

    fn swap(&mut self, was: &ServerAddr, now: &ServerAddr) {
        let some = [&mut self.old_primary].into_iter().chain(&mut self.new_primary).chain(&mut self.candidate);
        let many = self.ackers.iter_mut().chain(&mut self.gone_ackers).chain(&mut self.resting_replicas);
        let many = many.chain(&mut self.lost_replicas).chain(&mut self.pending_replicas);
        let evaluated = self.candidates.iter_mut().map(|candidate| &mut candidate.server);
        let done = self.steps.iter_mut().map(|step| &mut step.server);
        for addr in some.chain(many).chain(evaluated).chain(done) {
            *addr = swapped(addr, was, now);
        }
        rename(&mut self.server_uuids, was, now);
    }
}

impl Machine {
    /// Adds a server's UUID to the `MysqlFailover` record, in case the server first responded after the record was
    /// created.
    pub(super) fn note_uuid(&mut self, server: &ServerAddr) {
        if let Some(probe) = self.members.get(server).and_then(|member| member.probe.as_ref()) {
            self.record.server_uuids.entry(server.clone()).or_insert_with(|| probe.identity.uuid.clone());
        }
    }

    /// Updates the state machine to the current addresses of its servers, and to the policy for those addresses.
    pub fn readdress(&mut self, snapshot: &Snapshot, policy: &Policy) {
        // In these stages the `MysqlFailover` record is finished or may belong to a Job.
        if matches!(self.stage, Stage::Handoff | Stage::Done) {
            return;
        }
        for _ in 0..self.record.address_changes_max() {
            let Some((was, now)) = self.record.find_address_change(snapshot, policy) else { return };
            // Wait for the action in flight to the old primary's former address.
            if was == self.record.old_primary && self.in_flight.contains_key(&was) {
                return;
            }
            let both = [&was, &now];
            let has_part = both.into_iter().any(|addr| self.members.contains_key(addr));
            if !has_part && !both.contains(&&self.record.old_primary) {
                rename(&mut self.record.server_uuids, &was, &now);
                self.record.pending_replicas.iter_mut().for_each(|addr| *addr = swapped(addr, &was, &now));
                continue;
            }
            self.swap(&was, &now);
            self.former_addrs.insert(was);
            self.policy = policy.clone();
            if has_part && now != self.record.old_primary {
                // The restarted replica must be stopped again, and may be the semi-sync replica that the new primary
                // needs. Return to fencing.
                self.fence_again_unless_writable(Gate { now: snapshot.at, leader_until: snapshot.at });
            }
        }
    }

    fn swap(&mut self, was: &ServerAddr, now: &ServerAddr) {
        self.record.swap(was, now);
        self.durability = self.record.durability();
        rename(&mut self.members, was, now);
        rename(&mut self.selection.rejected, was, now);
        rename(&mut self.timeouts, was, now);
        // The stored probe may be of another server that responded at the former address.
        let known = self.record.server_uuids.get(now);
        let other = |probe: &Observation| known.is_some_and(|uuid| *uuid != probe.identity.uuid);
        if let Some(member) = self.members.get_mut(now) {
            // The server has restarted, so its receiver may be running again.
            member.reset_link();
            if member.probe.as_ref().is_some_and(other) {
                (member.probe, member.forgot) = (None, None);
            }
        }
        if self.record.old_primary == *now {
            self.old.fenced = false;
        }
        if let Some(catch_up) = &mut self.promotion.catch_up {
            catch_up.from = swapped(&catch_up.from, was, now);
        }
        if let Some(membership) = &mut self.reopen.membership {
            membership.source = swapped(&membership.source, was, now);
            membership.ackers = membership.ackers.iter().map(|addr| swapped(addr, was, now)).collect();
        }
        // The restart released any promotion lock. The new primary must be persisted again with its new address,
        // because the next executor knows it only from the `MysqlFailover` record.
        (self.promotion.early_lock, self.persisted.choice) = (None, None);
        if self.stage != Stage::Begin {
            self.persisted.retry_at.get_or_insert(self.clock.stage_since);
        }
    }
}
