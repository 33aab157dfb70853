//! Maintenance of the set of servers to probe. Servers come from the spec, from discovery, from the status and from the
//! last failover's MysqlFailover record.

use std::collections::{BTreeMap, btree_map::Entry};

use super::Cluster;
use crate::{decide, facts::recorded_primary, ports::ClusterPorts};
use baton_core::{
    diagnose::discovery::{self, FORGET_MS},
    failover::{cooldown::Past, recovery::Recovery},
    model::{id::ServerAddr, observation::ProbeResult, pods, snapshot::ServerState, standby::Mode},
};

impl<W: ClusterPorts> Cluster<W> {
    /// Applies a change of the cluster's spec or persisted status.
    pub(super) fn receive_desired(&mut self) {
        let known = self.epoch();
        let before = std::mem::replace(&mut self.desired, self.inputs.desired.borrow_and_update().clone());
        if before.workload != self.desired.workload {
            self.restore_workload();
        }
        self.snapshot.ledger.renew(self.desired.semi_sync.clone());
        if matches!(self.desired.policy.instances.standby, Some(Mode::Standby(_))) {
            // A standby has no semi-sync membership, whatever this process wrote before the demotion.
            self.snapshot.ledger.written = None;
        }
        self.adopt_semi_sync_replicas();
        if !self.recovery.is_running() && (self.snapshot.primary.is_none() || self.desired.epoch > known) {
            let recorded = recorded_primary(&self.desired, self.history.last.as_ref());
            self.snapshot.follow(recorded.or(self.snapshot.primary.clone()));
        }
        self.adopt_servers();
    }

    /// Loads the primary's scheduled events and feeds (replication channels from outside the cluster) that an earlier
    /// leader recorded in the status.
    pub(super) fn restore_workload(&mut self) {
        if let Some(recorded) = &self.desired.workload {
            self.snapshot.workload.restore(recorded);
        }
        self.snapshot.workload.enter(self.epoch(), self.ports.now());
    }

    /// Adds every persisted semi-sync replica to the probed servers, even if no responding server reports it.
    ///
    /// A replica that discovery had not found is assumed to come from the spec. It is removed once the spec no longer
    /// lists it, as with a deleted pod.
    pub(super) fn adopt_semi_sync_replicas(&mut self) {
        self.semi_sync.presumed.retain(|addr| self.snapshot.servers.contains_key(addr));
        for addr in self.snapshot.ledger.ackers() {
            // The status shows a deleted pod as discovered. Only pods have their UUIDs persisted.
            let was_pod = self.snapshot.ledger.uuids().any(|(member, _)| *member == addr);
            let named = was_pod || !self.desired.known.contains(&addr);
            if let Entry::Vacant(place) = self.snapshot.servers.entry(addr.clone()) {
                place.insert(ServerState { named, ..ServerState::default() });
                self.semi_sync
                    .presumed
                    .extend((named && !self.desired.policy.servers.contains_key(&addr)).then_some(addr));
            }
        }
    }

    /// Adds the servers that were discovered before this process started. If the status has a primary, an earlier
    /// process has made the first contact.
    pub(super) fn remember_servers(&mut self) {
        let known: Vec<_> = discovery::remembered(&self.desired.known, &self.desired.policy).cloned().collect();
        for addr in known {
            self.snapshot.servers.entry(addr).or_default();
        }
        if self.desired.primary.is_some() {
            self.end_first_contact();
        }
        self.remember_lost(&[]);
        self.remember_replaced();
    }

    /// Adds the former primaries that an earlier leader was still watching.
    pub(super) fn remember_replaced(&mut self) {
        let is_watched =
            |addr: &&ServerAddr| decide::is_watched(&self.snapshot, &self.desired.policy, &self.history, addr);
        let watched: Vec<_> = self.desired.known.iter().filter(is_watched).cloned().collect();
        for addr in watched {
            // Like a server that has left the spec, it is removed as soon as it is no longer watched.
            self.snapshot.servers.entry(addr).or_insert_with(|| ServerState { named: true, ..ServerState::default() });
        }
    }

    fn end_first_contact(&mut self) {
        self.snapshot.end_first_contact(&self.desired.policy);
        self.ports.set_scope(&self.snapshot.scope);
    }

    /// Adds the servers that the last failover left behind, because no other server reports them any more. These are
    /// the old primary (unless the failover was long ago), abandoned candidates, and replicas without a source.
    ///
    /// Servers in `before` are skipped. They were added earlier and may have been removed since.
    pub(super) fn remember_lost(&mut self, before: &[ServerAddr]) {
        let Some(last) = &self.history.last else { return };
        let recent = |past: &Past| past.name == last.record && past.age_ms < FORGET_MS;
        let recent = self.history.past.iter().any(recent);
        let lost = left_behind(last).filter(|addr| !before.contains(addr) && (recent || **addr != last.old_primary));
        let policy = &self.desired.policy;
        for addr in discovery::remembered(lost, policy) {
            // A semi-sync replica without a source is missing from `status.servers`, so it was wrongly assumed to have
            // been removed from the spec. Mark it as discovered.
            let found = !policy.has_pods() && self.semi_sync.presumed.remove(addr);
            self.snapshot.servers.entry(addr.clone()).or_default().named &= !found;
        }
    }

    /// Applies a probe result to the snapshot. A recreated pod may get the former address of another server, even the
    /// primary's. The two entries are then swapped, so that both servers stay known.
    pub(super) fn apply_probe(&mut self, addr: &ServerAddr, probe: ProbeResult) {
        if let Ok(seen) = &probe
            && let Some(was) = pods::came_from(addr, seen, &self.snapshot, &self.desired.policy).cloned()
        {
            pods::exchange(&mut self.snapshot, &was, addr, seen.at);
            let names = self.history.last.iter_mut().flat_map(primaries);
            names.for_each(|name| *name = pods::swapped(name, &was, addr));
            self.history.last.iter_mut().for_each(|last| pods::rename(&mut last.server_uuids, &was, addr));
        }
        self.snapshot.apply(addr, probe);
    }

    /// Recomputes which servers and channels belong to the cluster, and passes any change to the sessions that act on
    /// servers.
    pub(super) fn rescope(&mut self) {
        if self.snapshot.rescope(&self.desired.policy) {
            self.ports.set_scope(&self.snapshot.scope);
        }
    }

    /// Adds the servers from the spec and from discovery, removes those that have left, and follows pods to their new
    /// addresses.
    pub(super) fn adopt_servers(&mut self) {
        self.snapshot.adopt(self.desired.policy.servers.keys());
        self.rescope();
        self.snapshot.ledger.moved = pods::whereabouts(&self.snapshot, &self.desired.policy);
        let (found, mut gone) = decide::membership(&self.snapshot, &self.desired.policy);
        let (snapshot, policy) = (&self.snapshot, &self.desired.policy);
        let is_duplicate = |addr: &ServerAddr| discovery::same_server(snapshot, policy, addr).is_some();
        gone.retain(|addr| is_duplicate(addr) || !decide::is_watched(snapshot, policy, &self.history, addr));
        if discovery::first_contact_is_complete(&self.snapshot, &found) {
            self.end_first_contact();
        }
        for addr in found {
            let listed = discovery::only_listed(&self.snapshot, &self.desired.policy, &addr);
            self.snapshot.servers.entry(addr).or_insert_with(|| ServerState { listed, ..ServerState::default() });
        }
        let moved = self.moved_away();
        let gone = gone.into_iter().filter(|addr| !moved.contains_key(addr)).map(|addr| (addr, None));
        for (addr, now) in gone.chain(moved.clone().into_iter().map(|(was, now)| (was, Some(now)))) {
            let known = discovery::same_server(&self.snapshot, &self.desired.policy, &addr).cloned().or(now);
            let ledger = &self.snapshot.ledger;
            // The server at this address is already known by another one, but the address is persisted for a different
            // semi-sync replica. That replica may be anywhere, so keep an entry for each.
            let missing =
                known.is_some() && ledger.uuids().any(|(acker, _)| *acker == addr) && ledger.ackers().contains(&addr);
            if let (Some(last), Some(known)) = (&mut self.history.last, &known) {
                rename(last, &addr, known);
            }
            if self.snapshot.primary.as_ref() == Some(&addr) {
                self.snapshot.primary.clone_from(&known);
            }
            let left = self.snapshot.servers.remove(&addr);
            let unseen = left.as_ref().filter(|left| left.last.is_none()).cloned();
            let left = left.filter(|left| left.last.is_some() && left.answering().is_none());
            let here = known.filter(|known| self.desired.policy.is_pod(known));
            let here = here.and_then(|here| self.snapshot.servers.get_mut(&here));
            if let Some((left, here)) = left.zip(here) {
                *here = left.merge_recreated(std::mem::take(here));
            }
            if missing {
                let new = || ServerState { named: true, ..ServerState::default() };
                self.snapshot.servers.insert(addr, unseen.unwrap_or_else(new));
            }
        }
        self.follow_moved();
        self.readdress();
    }

    /// Finds the primary by its persisted UUID if its pod has moved. A process that has just started knows the primary
    /// by an address that another pod may have by now.
    fn follow_moved(&mut self) {
        let ledger = &self.snapshot.ledger;
        let known = ledger.newest().filter(|known| self.snapshot.primary.as_ref() == Some(&known.source));
        let uuid = known.and_then(|known| known.uuids.get(&known.source));
        // If a failover replaced the server with that UUID, the persisted semi-sync set is outdated. The pod that now
        // has the address is the real primary.
        let replaced = self.history.last.as_ref().filter(|last| !last.kept_primary());
        let replaced = replaced.and_then(|last| last.old_primary_uuid.as_ref());
        let now = uuid.filter(|uuid| Some(*uuid) != replaced).and_then(|uuid| ledger.moved.get(uuid)).cloned();
        if now.is_some() && !self.recovery.is_running() {
            self.snapshot.follow(now);
        }
    }

    /// Returns a map from the old to the current address of each recreated pod.
    fn moved_away(&self) -> BTreeMap<ServerAddr, ServerAddr> {
        let (snapshot, policy, last) = (&self.snapshot, &self.desired.policy, self.history.last.as_ref());
        let primaries = last.into_iter().flat_map(|last| [&last.old_primary].into_iter().chain(&last.new_primary));
        let named = snapshot.servers.keys().chain(&snapshot.primary).chain(primaries);
        let uuids = || last.into_iter().flat_map(Recovery::uuids);
        let now = |was: &ServerAddr| pods::moved_away(was, uuids(), snapshot, policy).cloned();
        named.filter_map(|was| Some((was.clone(), now(was)?))).collect()
    }

    /// Updates the running recovery with the current addresses of its servers.
    fn readdress(&mut self) {
        let Some(runner) = self.recovery.runner_mut() else { return };
        let before = runner.record().old_primary.clone();
        runner.readdress(&self.snapshot, &self.desired.policy);
        if self.snapshot.primary.as_ref() == Some(&before) {
            self.snapshot.primary = Some(runner.record().old_primary.clone());
        }
    }

    /// Keeps the current addresses of the old and new primary when the last failover's MysqlFailover record is read
    /// again. The record holds the addresses that they had when it was written.
    pub(super) fn keep_addresses(&self, read: &mut Recovery) {
        let Some(last) = self.history.last.as_ref().filter(|last| last.record == read.record) else { return };
        let here = |addr: &ServerAddr| self.snapshot.servers.contains_key(addr);
        let known = [&last.old_primary].into_iter().chain(&last.new_primary).cloned();
        let names: Vec<_> = primaries(read).map(|name| name.clone()).zip(known).collect();
        for (name, known) in names.iter().filter(|(name, known)| !here(name) && here(known)) {
            rename(read, name, known);
        }
    }
}

/// Changes the address of a failover's old or new primary, and moves its UUID entry to the new address.
fn rename(record: &mut Recovery, was: &ServerAddr, now: &ServerAddr) {
    let mut names = primaries(record).filter(|name| *name == was).peekable();
    if names.peek().is_some() {
        names.for_each(|name| name.clone_from(now));
        pods::rename(&mut record.server_uuids, was, now);
    }
}

/// Returns the old and the new primary of a failover.
fn primaries(record: &mut Recovery) -> impl Iterator<Item = &mut ServerAddr> {
    [&mut record.old_primary].into_iter().chain(&mut record.new_primary)
}

/// Returns the servers that may have no source after a failover.
pub(super) fn left_behind(record: &Recovery) -> impl Iterator<Item = &ServerAddr> {
    record.lost_replicas.iter().chain(record.left()).chain([&record.old_primary])
}
