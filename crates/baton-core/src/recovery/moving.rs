//! Servers that have another address than when the recovery was written down: a pod that is made anew has one. They are known by
//! their UUIDs.

use std::collections::BTreeMap;

use super::{
    Recovery,
    machine::{Gate, Machine},
    stage::Stage,
};
use crate::{
    id::ServerAddr,
    observation::Observation,
    pods::{self, rename, swapped},
    policy::Policy,
    snapshot::{ServerState, Snapshot},
};

/// UUIDs of all servers but the primary by address, as far as they are known. Also of those that have no part in this: another one may
/// have the UUID of a server that is lost, as MariaDB's are numbers, and is not taken for it.
pub(super) fn uuids_of(snapshot: &Snapshot, primary: &ServerAddr) -> BTreeMap<ServerAddr, String> {
    let others = snapshot.servers.iter().filter(|(addr, _)| *addr != primary);
    let known =
        |(addr, state): (&ServerAddr, &ServerState)| Some((addr.clone(), state.last.as_ref()?.identity.uuid.clone()));
    others.filter_map(known).collect()
}

impl Recovery {
    /// Whether a look at the address of the old primary shows that one, and not who has its address by now.
    #[must_use]
    pub fn is_old(&self, seen: &Observation) -> bool {
        self.old_primary_uuid.as_ref().is_none_or(|uuid| *uuid == seen.identity.uuid)
    }

    /// The same with the addresses that its servers have now.
    pub fn readdressed(mut self, snapshot: &Snapshot, policy: &Policy) -> Self {
        for _ in 0..self.moves_max() {
            let Some((was, now)) = self.moved(snapshot, policy) else { break };
            self.swap(&was, &now);
        }
        self
    }

    /// The UUIDs that are written down, with the addresses there.
    pub fn uuids(&self) -> impl Iterator<Item = (&ServerAddr, &String)> {
        self.server_uuids.iter().chain([&self.old_primary].into_iter().zip(&self.old_primary_uuid))
    }

    /// Each server moves once at most: two that are written down at one address would change places for ever.
    fn moves_max(&self) -> usize {
        self.uuids().count()
    }

    /// A pod that is at another address than it is known to be: both addresses.
    fn moved(&self, snapshot: &Snapshot, policy: &Policy) -> Option<(ServerAddr, ServerAddr)> {
        // A copy has the UUID too, and is known by an address of its own.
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
        let judged = self.candidates.iter_mut().map(|candidate| &mut candidate.server);
        let done = self.steps.iter_mut().map(|step| &mut step.server);
        for addr in some.chain(many).chain(judged).chain(done) {
            *addr = swapped(addr, was, now);
        }
        rename(&mut self.server_uuids, was, now);
    }
}

impl Machine {
    /// Notes by what a server is known that answered only after this was written down.
    pub(super) fn note_uuid(&mut self, server: &ServerAddr) {
        if let Some(seen) = self.members.get(server).and_then(|member| member.seen.as_ref()) {
            self.record.server_uuids.entry(server.clone()).or_insert_with(|| seen.identity.uuid.clone());
        }
    }

    /// Goes on with the addresses that its servers have now, and with what the owner says of them.
    pub fn readdress(&mut self, snapshot: &Snapshot, policy: &Policy) {
        // What is written down is the next executor's by then.
        if matches!(self.stage, Stage::Leave | Stage::Done) {
            return;
        }
        for _ in 0..self.record.moves_max() {
            let Some((was, now)) = self.record.moved(snapshot, policy) else { return };
            // What was asked of the old primary there is waited for.
            if was == self.record.old_primary && self.busy.contains_key(&was) {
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
            self.left.insert(was);
            self.policy = policy.clone();
            if has_part && now != self.record.old_primary {
                // It is to be stopped, and may be the acker that is needed.
                self.fence_again(Gate { now: snapshot.at, leader_until: snapshot.at });
            }
        }
    }

    fn swap(&mut self, was: &ServerAddr, now: &ServerAddr) {
        self.record.swap(was, now);
        self.durability = self.record.durability();
        rename(&mut self.members, was, now);
        rename(&mut self.rejected, was, now);
        // Another server may have answered there in its place.
        let known = self.record.server_uuids.get(now);
        let other = |seen: &Observation| known.is_some_and(|uuid| *uuid != seen.identity.uuid);
        if let Some(member) = self.members.get_mut(now) {
            // It was started anew, and may replicate again.
            member.begin_anew();
            if member.seen.as_ref().is_some_and(other) {
                (member.seen, member.forgot) = (None, None);
            }
        }
        if self.record.old_primary == *now {
            self.old_fenced = false;
        }
        if let Some(catch_up) = &mut self.catch_up {
            catch_up.from = swapped(&catch_up.from, was, now);
        }
        if let Some(kept) = &mut self.kept {
            kept.source = swapped(&kept.source, was, now);
            kept.ackers = kept.ackers.iter().map(|addr| swapped(addr, was, now)).collect();
        }
        // It was started anew, and the claim has ended; whoever takes over finds the choice by the record alone.
        (self.claimed, self.saved_choice) = (None, None);
        if self.stage != Stage::Begin {
            self.save_again_at.get_or_insert(self.stage_since);
        }
    }
}
