//! Decides which `MysqlCluster` owns a replication topology when several objects reach the same servers.
//!
//! [`crate::controllers::cluster::claims`] compares the addresses in the specs of one namespace before any server is probed. This module compares
//! server identities from probes, discovered servers included, so an object that cannot log in owns nothing. Within a
//! namespace the oldest object is the owner. An owner never loses its topology to an object of another namespace that
//! reaches it later. The other objects only probe, as a standby does, so that one of them can take over at once. Every
//! operator replica computes the same result from its own probes.

mod footprint;
mod shards;
mod stated;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use jiff::Timestamp;
use kube::ResourceExt;
use tokio::{sync::watch, time::Instant};

pub(crate) use self::footprint::Footprint;
use self::{
    footprint::{Evidence, Identity},
    stated::Stated,
};
use crate::{
    controllers::model::Problem,
    core::model::id::{ClusterKey, ServerAddr},
    v1alpha1::MysqlCluster,
};

/// Longest time that a new `MysqlCluster` waits for the first probe results of an older one, which may have the same
/// servers.
const FIRST_PROBES: Duration = Duration::from_secs(3);
/// Replaces `FIRST_PROBES` for a `MysqlCluster` whose status reported an ownership conflict when this process started.
const FIRST_PROBES_AFTER_CONFLICT: Duration = Duration::from_secs(30);
/// Condition reason of a `MysqlCluster` whose server or topology belongs to another `MysqlCluster`.
pub(crate) const DUPLICATE_SERVER: &str = "DuplicateServer";

/// Ownership state of a `MysqlCluster`, which decides whether it may act on its servers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Ownership {
    /// Topology ownership is not decided yet. The `MysqlCluster` takes no action and writes no status.
    Pending,
    /// The probes found no primary and no ownership conflict. The `MysqlCluster` writes its status and takes no action.
    NoPrimary,
    /// The `MysqlCluster` owns its replication topology.
    Owner,
    /// Another `MysqlCluster` owns the replication topology.
    Conflict(Conflict),
}

/// The reason why a `MysqlCluster` does not own its replication topology.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Conflict {
    /// The `MysqlCluster` that owns the topology.
    pub owner: ClusterKey,
    /// A server that both `MysqlCluster` objects reach, at the address that the losing one uses.
    pub server: ServerAddr,
    /// The `server_uuid` of the shared server, or `server-id:N` on MariaDB.
    pub uuid: String,
}

impl Conflict {
    /// Returns the condition reason and message that report this conflict.
    pub(crate) fn problem(&self) -> Problem {
        let Self { owner, server, uuid } = self;
        let message = format!(
            "server {server} ({uuid}) is already managed by MysqlCluster {owner}, so Baton takes no action for this \
             one; delete one of the two, or separate their servers with spec.servers and spec.discovery.ignore"
        );
        Problem { category: DUPLICATE_SERVER.to_owned(), message }
    }
}

/// The part of one cluster's state that decides topology ownership, as its engine reports it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Observed {
    /// The cluster's servers.
    pub footprint: Footprint,
    /// A recovery is running.
    pub recovering: bool,
    /// The cluster has a `MysqlFailover` record or a requested failover, switchover or operation, which must be
    /// processed even without a primary.
    pub has_work: bool,
}

/// Registry of which `MysqlCluster` owns which replication topology. Clones share their state.
#[derive(Debug, Clone, Default)]
pub(crate) struct Owners(Arc<Mutex<Registry>>);

#[derive(Debug, Default)]
struct Registry {
    entries: BTreeMap<ClusterKey, Entry>,
    /// The `MysqlCluster` objects that have a server with each identity, so that one need not be compared with all
    /// others.
    by_identity: BTreeMap<Identity, BTreeSet<ClusterKey>>,
    /// The `MysqlCluster` objects whose status names each address as the primary.
    by_primary: BTreeMap<ServerAddr, BTreeSet<ClusterKey>>,
    /// Incremented by every change that can affect an ownership decision.
    version: u64,
}

#[derive(Debug)]
struct Entry {
    /// Precedence and initial status of the `MysqlCluster`. `None` if it is deleted or has never been readable.
    object: Option<Object>,
    /// Servers and recovery state of the cluster. `None` until its engine has reported them.
    observed: Option<Observed>,
    ownership: watch::Sender<Ownership>,
    /// The registry version at which this cluster's ownership was last decided.
    decided_at: u64,
    /// The registry version at which the object first reached each of its servers. It is 0 for a server that the object
    /// owned before this process started.
    reached_at: BTreeMap<Identity, u64>,
    /// What the latest status says about ownership.
    stated: Stated,
    /// Only other operator replicas probe the cluster.
    remote: bool,
}

#[derive(Debug)]
struct Object {
    rank: Rank,
    registered: Instant,
    /// The `MysqlCluster` status reported an ownership conflict when this process first read it.
    had_conflict: bool,
    /// The servers that the `MysqlCluster` owned according to its first-read status, and that have not answered this
    /// process yet.
    recorded: BTreeSet<ServerAddr>,
}

/// The precedence of a `MysqlCluster`: the one with the smallest rank owns the topology.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    created: Timestamp,
    /// The status has no primary. Creation times have a resolution of one second, and this breaks a tie in favor of the
    /// object that already works.
    no_primary: bool,
    uid: String,
}

impl Default for Entry {
    fn default() -> Self {
        let (ownership, reached_at, stated) =
            (watch::Sender::new(Ownership::Pending), BTreeMap::new(), Stated::default());
        Self { object: None, observed: None, ownership, decided_at: 0, reached_at, stated, remote: false }
    }
}

impl Entry {
    fn is_owner(&self) -> bool {
        *self.ownership.borrow() == Ownership::Owner
    }

    fn conflict_owner(&self) -> Option<ClusterKey> {
        match &*self.ownership.borrow() {
            Ownership::Conflict(conflict) => Some(conflict.owner.clone()),
            _ => None,
        }
    }

    /// Checks whether this object has precedence over `other` in the same namespace. An object that does not act yet
    /// waits for the other's running recovery, which would otherwise be abandoned with its receivers stopped.
    fn precedes(&self, other: &Self) -> bool {
        let protected = |one: &Self, from: &Self| {
            one.is_owner() && !from.is_owner() && one.observed.as_ref().is_some_and(|it| it.recovering)
        };
        let older = self.object.as_ref().zip(other.object.as_ref()).is_some_and(|(own, theirs)| own.rank < theirs.rank);
        protected(self, other) || older && !protected(other, self)
    }

    /// Checks whether this object has precedence over an object of another namespace. An owner comes first. Of two
    /// owners, the one that reached the common servers first wins.
    fn precedes_foreign(&self, other: &Self) -> bool {
        let rank = |one: &Self, rival: &Self| {
            let common = one.reached_at.iter().filter(|(identity, _)| rival.reached_at.contains_key(*identity));
            let reached_at = common.map(|(_, version)| *version).min().filter(|_| one.is_owner());
            (!one.is_owner(), reached_at, one.object.as_ref().map(|object| object.rank.clone()))
        };
        rank(self, other) < rank(other, self)
    }

    /// Records the registry version at which the cluster first reached each of its servers.
    fn note_reached(&mut self, observed: Option<&Observed>, version: u64) {
        let before = std::mem::take(&mut self.reached_at);
        for (addr, identity) in observed.iter().flat_map(|now| now.footprint.servers()) {
            let recorded = self.object.as_mut().is_some_and(|object| object.recorded.remove(addr));
            let at = if recorded { 0 } else { before.get(identity).copied().unwrap_or(version) };
            self.reached_at.entry(identity.clone()).or_insert(at);
        }
    }
}

impl Owners {
    fn lock(&self) -> MutexGuard<'_, Registry> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Subscribes to the topology ownership of one `MysqlCluster`.
    pub(crate) fn subscribe(&self, key: &ClusterKey) -> watch::Receiver<Ownership> {
        self.lock().entries.entry(key.clone()).or_default().ownership.subscribe()
    }

    /// Registers a new or changed `MysqlCluster`. One that its status shows as the topology's owner may act
    /// immediately, so that an operator restart does not delay a failover.
    pub(crate) fn register(&self, key: &ClusterKey, cluster: &MysqlCluster) {
        let status = cluster.status.as_ref();
        let rank = Rank {
            created: cluster.creation_timestamp().map_or(Timestamp::MAX, |time| time.0),
            no_primary: status.is_none_or(|status| status.primary.is_none()),
            uid: cluster.uid().unwrap_or_default(),
        };
        let mut registry = self.lock();
        registry.state(key, status.map(Stated::of).unwrap_or_default());
        let entry = registry.entries.entry(key.clone()).or_default();
        match entry.object.as_mut().filter(|object| object.rank.uid == rank.uid) {
            Some(object) if object.rank == rank => return,
            Some(object) => object.rank = rank,
            None => registry.begin(key, rank),
        }
        registry.version += 1;
    }

    /// Removes a deleted `MysqlCluster`. It stops acting before another one can take over its topology.
    pub(crate) fn remove(&self, key: &ClusterKey) {
        let mut registry = self.lock();
        registry.set(key, Ownership::Pending);
        registry.store(key, None);
        registry.state(key, Stated::default());
        if let Some(entry) = registry.entries.get_mut(key) {
            entry.object = None;
        }
        registry.entries.retain(|_, entry| entry.object.is_some() || !entry.ownership.is_closed());
    }

    /// Releases the servers of a rejected `MysqlCluster` that has no running engine.
    pub(crate) fn withdraw(&self, key: &ClusterKey) {
        let mut registry = self.lock();
        registry.store(key, Some(&Observed { footprint: Footprint::empty(), ..Observed::default() }));
        registry.set(key, Ownership::Pending);
    }

    /// Stores the servers and recovery state of a `MysqlCluster`, and decides whether it owns its topology. Must be
    /// called periodically, because the result also depends on the other clusters and on time.
    pub(crate) fn report(&self, key: &ClusterKey, observed: &Observed) {
        let mut registry = self.lock();
        registry.store(key, Some(observed));
        registry.decide(key);
    }
}

impl Registry {
    /// Sets the ownership of a cluster that this process has not probed yet, from its status.
    fn begin(&mut self, key: &ClusterKey, rank: Rank) {
        let Some(entry) = self.entries.get_mut(key) else { return };
        let Stated { conflict: had_conflict, servers: recorded, .. } = entry.stated.clone();
        let ownership = if rank.no_primary || had_conflict { Ownership::Pending } else { Ownership::Owner };
        entry.object = Some(Object { rank, registered: Instant::now(), had_conflict, recorded });
        self.store(key, None);
        self.set(key, ownership);
    }

    fn store(&mut self, key: &ClusterKey, observed: Option<&Observed>) {
        let Some(entry) = self.entries.get_mut(key).filter(|entry| entry.object.is_some()) else { return };
        if entry.observed.as_ref() == observed {
            return;
        }
        for identity in entry.observed.iter().flat_map(|before| before.footprint.identities()) {
            if self.by_identity.get_mut(identity).is_some_and(|keys| keys.remove(key) && keys.is_empty()) {
                self.by_identity.remove(identity);
            }
        }
        for identity in observed.iter().flat_map(|now| now.footprint.identities()) {
            self.by_identity.entry(identity.clone()).or_default().insert(key.clone());
        }
        self.version += 1;
        entry.note_reached(observed, self.version);
        entry.observed = observed.cloned();
    }

    fn set(&mut self, key: &ClusterKey, ownership: Ownership) {
        let Some(entry) = self.entries.get(key).filter(|entry| *entry.ownership.borrow() != ownership) else { return };
        entry.ownership.send_replace(ownership);
        self.version += 1;
    }

    /// Returns the other `MysqlCluster` objects that have a server with the same identity as a server of `key`.
    fn neighbors(&self, key: &ClusterKey) -> BTreeSet<&ClusterKey> {
        let observed = self.entries.get(key).and_then(|entry| entry.observed.as_ref());
        let identities = observed.into_iter().flat_map(|observed| observed.footprint.identities());
        identities.filter_map(|identity| self.by_identity.get(identity)).flatten().filter(|it| *it != key).collect()
    }

    /// Returns the ownership conflict that the cluster `owner` causes for `key`. A cluster that is in conflict itself
    /// causes none.
    fn conflict(&self, key: &ClusterKey, owner: &ClusterKey) -> Option<Conflict> {
        let (own, other) = (self.entries.get(key)?, self.entries.get(owner)?);
        let foreign = key.namespace != owner.namespace;
        let precedes = if foreign { other.precedes_foreign(own) } else { other.precedes(own) };
        if other.conflict_owner().is_some() || !precedes {
            return None;
        }
        let known = own.conflict_owner().as_ref() == Some(owner);
        let evidence = match () {
            () if known => Evidence::Identity,
            () if foreign && own.is_owner() => Evidence::Unguessable,
            () => Evidence::Confirmed,
        };
        let (server, uuid) = own.observed.as_ref()?.footprint.overlap(&other.observed.as_ref()?.footprint, evidence)?;
        Some(Conflict { owner: owner.clone(), server: server.clone(), uuid: uuid.to_owned() })
    }

    fn decide(&mut self, key: &ClusterKey) {
        let due = |entry: &Entry| entry.decided_at != self.version || *entry.ownership.borrow() == Ownership::Pending;
        if !self.entries.get(key).is_some_and(due) {
            return;
        }
        let conflict = self.neighbors(key).into_iter().find_map(|owner| self.conflict(key, owner));
        match conflict.or_else(|| self.remote_conflict(key)) {
            Some(conflict) => self.set(key, Ownership::Conflict(conflict)),
            None => {
                let ownership = self.uncontested(key);
                if self.entries.get(key).is_some_and(|entry| entry.conflict_owner().is_some()) {
                    self.set(key, Ownership::Pending);
                }
                // Stop the clusters that lose their topology to this one before this one starts to act.
                let others = self.neighbors(key).into_iter();
                let losers: Vec<_> = others.filter_map(|it| Some((it.clone(), self.conflict(it, key)?))).collect();
                for (loser, conflict) in losers {
                    if self.entries.get(&loser).is_some_and(|entry| entry.conflict_owner().is_none()) {
                        self.set(&loser, Ownership::Conflict(conflict));
                    }
                }
                self.set(key, ownership);
            }
        }
        if let Some(entry) = self.entries.get_mut(key) {
            entry.decided_at = self.version;
        }
    }

    /// Returns the ownership state of a `MysqlCluster` that has no conflict at the moment.
    fn uncontested(&self, key: &ClusterKey) -> Ownership {
        let Some(entry) = self.entries.get(key) else { return Ownership::Pending };
        let Some((object, observed)) = entry.object.as_ref().zip(entry.observed.as_ref()) else {
            return Ownership::Pending;
        };
        if entry.is_owner() {
            return Ownership::Owner;
        }
        let footprint = &observed.footprint;
        match () {
            () if !footprint.is_settled() || self.awaits_older(object) => Ownership::Pending,
            () if footprint.has_primary() || observed.has_work => Ownership::Owner,
            () => Ownership::NoPrimary,
        }
    }

    /// Checks whether an object with precedence is still waiting for its first probes, and so may turn out to have the
    /// same servers.
    fn awaits_older(&self, object: &Object) -> bool {
        let limit = if object.had_conflict { FIRST_PROBES_AFTER_CONFLICT } else { FIRST_PROBES };
        self.entries.values().any(|entry| {
            let precedes = |other: &Object| other.rank < object.rank || object.had_conflict && entry.is_owner();
            let starting = |other: &Object| precedes(other) && other.registered.elapsed() < limit;
            let settled = entry.observed.as_ref().is_some_and(|observed| observed.footprint.is_settled());
            !settled && entry.object.as_ref().is_some_and(starting)
        })
    }
}
