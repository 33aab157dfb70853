//! Which servers the task looks at: named, found, remembered, or written down.

use std::collections::{BTreeMap, btree_map::Entry};

use super::Cluster;
use crate::{decide, facts::recorded_primary, ports::World};
use baton_core::{
    discovery::{self, FORGET_MS},
    id::ServerAddr,
    observation::Look,
    pods,
    recovery::Recovery,
    snapshot::ServerState,
    throttle::Past,
};

impl<W: World> Cluster<W> {
    /// The owner wishes something else, or the resource says more.
    pub(super) fn take_desired(&mut self) {
        let known = self.epoch();
        let before = std::mem::replace(&mut self.desired, self.inputs.desired.borrow_and_update().clone());
        if before.workload != self.desired.workload {
            self.restore_workload();
        }
        self.snapshot.ledger.renew(self.desired.semi_sync.clone());
        self.adopt_ackers();
        if self.runner.is_none() && (self.snapshot.primary.is_none() || self.desired.epoch > known) {
            let recorded = recorded_primary(&self.desired, self.history.last.as_ref());
            self.snapshot.follow(recorded.or(self.snapshot.primary.clone()));
        }
        self.adopt_servers();
    }

    /// Takes over the feeds and events that an earlier leader recorded in status.
    pub(super) fn restore_workload(&mut self) {
        if let Some(recorded) = &self.desired.workload {
            self.snapshot.workload.restore(recorded);
        }
        self.snapshot.workload.enter(self.epoch(), self.world.now());
    }

    /// Whoever may acknowledge is looked at, whether somebody who answers names it or not. One that was not found was the owner's,
    /// and leaves when the owner names it no more: a pod that is gone.
    pub(super) fn adopt_ackers(&mut self) {
        self.presumed.retain(|addr| self.snapshot.servers.contains_key(addr));
        for addr in self.snapshot.ledger.ackers() {
            let named = !self.desired.known.contains(&addr);
            if let Entry::Vacant(place) = self.snapshot.servers.entry(addr.clone()) {
                place.insert(ServerState { named, ..ServerState::default() });
                self.presumed.extend((named && !self.desired.policy.servers.contains_key(&addr)).then_some(addr));
            }
        }
    }

    /// Servers that were found before this process began are looked at, too.
    pub(super) fn remember_servers(&mut self) {
        let known: Vec<_> = discovery::remembered(&self.desired.known, &self.desired.policy).cloned().collect();
        for addr in known {
            self.snapshot.servers.entry(addr).or_default();
        }
        self.remember_lost(&[]);
    }

    /// Those that the newest failover left behind are looked at, though nobody names them any more: whom it replaced, unless that was
    /// long ago, whom it had chosen first, and replicas without a source. `before` were known to be, and may have been taken out since.
    pub(super) fn remember_lost(&mut self, before: &[ServerAddr]) {
        let Some(last) = &self.history.last else { return };
        let recent = |past: &Past| past.name == last.record && past.age_ms < FORGET_MS;
        let recent = self.history.past.iter().any(recent);
        let lost = left_behind(last).filter(|addr| !before.contains(addr) && (recent || **addr != last.old_primary));
        let policy = &self.desired.policy;
        for addr in discovery::remembered(lost, policy) {
            // An acker that follows nobody is not in the status, and was taken for one that the owner names no more.
            let found = !policy.has_pods() && self.presumed.remove(addr);
            self.snapshot.servers.entry(addr.clone()).or_default().named &= !found;
        }
    }

    /// Takes in what a look showed. A pod that was made anew may have the address of another server, even of the primary: both stay known.
    pub(super) fn fold_look(&mut self, addr: &ServerAddr, look: Look) {
        if let Ok(seen) = &look
            && let Some(was) = pods::came_from(addr, seen, &self.snapshot, &self.desired.policy).cloned()
        {
            pods::exchange(&mut self.snapshot, &was, addr, seen.at);
            let names = self.history.last.iter_mut().flat_map(primaries);
            names.for_each(|name| *name = pods::swapped(name, &was, addr));
            self.history.last.iter_mut().for_each(|last| pods::rename(&mut last.server_uuids, &was, addr));
        }
        self.snapshot.apply(addr, look);
    }

    /// Derives the boundary of the cluster again, and passes a change on to the sessions that act on servers.
    pub(super) fn rescope(&mut self) {
        if self.snapshot.rescope(&self.desired.policy) {
            self.world.set_scope(&self.snapshot.scope);
        }
    }

    /// Servers named by the owner or found by discovery are looked at; forgotten ones leave.
    pub(super) fn adopt_servers(&mut self) {
        self.snapshot.adopt(self.desired.policy.servers.keys());
        self.rescope();
        self.snapshot.ledger.moved = pods::whereabouts(&self.snapshot, &self.desired.policy);
        let (found, gone) = decide::membership(&self.snapshot, &self.desired.policy);
        for addr in found {
            let listed = discovery::only_listed(&self.snapshot, &self.desired.policy, &addr);
            self.snapshot.servers.entry(addr).or_insert_with(|| ServerState { listed, ..ServerState::default() });
        }
        let moved = self.moved_away();
        let gone = gone.into_iter().filter(|addr| !moved.contains_key(addr)).map(|addr| (addr, None));
        for (addr, now) in gone.chain(moved.clone().into_iter().map(|(was, now)| (was, Some(now)))) {
            let known = discovery::same_server(&self.snapshot, &self.desired.policy, &addr).cloned().or(now);
            let ledger = &self.snapshot.ledger;
            // It has the address of another acker by now, which may be anywhere: there are two.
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
                *here = left.made_anew(std::mem::take(here));
            }
            if missing {
                let new = || ServerState { named: true, ..ServerState::default() };
                self.snapshot.servers.insert(addr, unseen.unwrap_or_else(new));
            }
        }
        self.follow_moved();
        self.readdress();
    }

    /// A process that has just begun knows the primary by an address that another pod may have by now.
    fn follow_moved(&mut self) {
        let ledger = &self.snapshot.ledger;
        let known = ledger.newest().filter(|known| self.snapshot.primary.as_ref() == Some(&known.source));
        let uuid = known.and_then(|known| known.uuids.get(&known.source));
        // Where it was replaced that other pod is the primary, and what is written down is older.
        let replaced = self.history.last.as_ref().and_then(|last| last.old_primary_uuid.as_ref());
        let now = uuid.filter(|uuid| Some(*uuid) != replaced).and_then(|uuid| ledger.moved.get(uuid)).cloned();
        if now.is_some() && self.runner.is_none() {
            self.snapshot.follow(now);
        }
    }

    /// Where pods were that were made anew, and where they are by now.
    fn moved_away(&self) -> BTreeMap<ServerAddr, ServerAddr> {
        let (snapshot, policy, last) = (&self.snapshot, &self.desired.policy, self.history.last.as_ref());
        let primaries = last.into_iter().flat_map(|last| [&last.old_primary].into_iter().chain(&last.new_primary));
        let named = snapshot.servers.keys().chain(&snapshot.primary).chain(primaries);
        let uuids = || last.into_iter().flat_map(Recovery::uuids);
        let now = |was: &ServerAddr| pods::moved_away(was, uuids(), snapshot, policy).cloned();
        named.filter_map(|was| Some((was.clone(), now(was)?))).collect()
    }

    /// The recovery under way goes on with the addresses that its servers have now.
    fn readdress(&mut self) {
        let Some(runner) = &mut self.runner else { return };
        let before = runner.record().old_primary.clone();
        runner.readdress(&self.snapshot, &self.desired.policy);
        if self.snapshot.primary.as_ref() == Some(&before) {
            self.snapshot.primary = Some(runner.record().old_primary.clone());
        }
    }

    /// The newest failover is read again, with its primaries as they were called when it was written down: they keep
    /// the addresses that they have by now.
    pub(super) fn keep_names(&self, read: &mut Recovery) {
        let Some(last) = self.history.last.as_ref().filter(|last| last.record == read.record) else { return };
        let here = |addr: &ServerAddr| self.snapshot.servers.contains_key(addr);
        let known = [&last.old_primary].into_iter().chain(&last.new_primary).cloned();
        let names: Vec<_> = primaries(read).map(|name| name.clone()).zip(known).collect();
        for (name, known) in names.iter().filter(|(name, known)| !here(name) && here(known)) {
            rename(read, name, known);
        }
    }
}

/// A primary of a failover has another address, by which its UUID is known from now on.
fn rename(record: &mut Recovery, was: &ServerAddr, now: &ServerAddr) {
    let mut names = primaries(record).filter(|name| *name == was).peekable();
    if names.peek().is_some() {
        names.for_each(|name| name.clone_from(now));
        pods::rename(&mut record.server_uuids, was, now);
    }
}

/// The old and the new primary of a failover.
fn primaries(record: &mut Recovery) -> impl Iterator<Item = &mut ServerAddr> {
    [&mut record.old_primary].into_iter().chain(&mut record.new_primary)
}

/// Servers that may follow nobody when a failover is over.
pub(super) fn left_behind(record: &Recovery) -> impl Iterator<Item = &ServerAddr> {
    record.lost_replicas.iter().chain(record.left()).chain([&record.old_primary])
}
