//! The servers that one `MysqlCluster` manages, by identity, and the test of whether two objects manage one topology.
//!
//! An identity alone does not prove that two addresses reach one server. MariaDB has only a `server_id`, a cloned data
//! directory keeps its `server_uuid`, and the pods of two StatefulSets can have the same host name. So a match at
//! different addresses also requires that the same replicas are connected to the server.

use std::collections::{BTreeMap, BTreeSet};

use crate::core::model::{
    id::ServerAddr,
    observation::Observation,
    policy::Policy,
    snapshot::{Reach, Snapshot},
    version::Flavor,
};

/// Identifying values that a server reports, whichever address it is reached at.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Identity {
    /// `server_uuid`, or `server-id:N` on MariaDB.
    pub(super) uuid: String,
    server_id: u32,
    hostname: String,
}

/// A server that has answered at least one probe.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Member {
    identity: Identity,
    /// The server has a `server_uuid`. False on MariaDB.
    has_uuid: bool,
    /// The spec lists or selects the server.
    named: bool,
    /// The server replicates from a server of this cluster.
    replicates: bool,
    /// The source addresses, as configured on this server, of its channels from the top of this cluster.
    root_sources: BTreeSet<ServerAddr>,
    /// The addresses at which the other servers of this cluster reach this server.
    aliases: BTreeSet<ServerAddr>,
    /// The hosts from which replicas are connected, as the server reports them.
    replica_hosts: BTreeSet<String>,
}

/// The evidence that is required to treat servers of two clusters as the same server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Evidence {
    /// Like `Confirmed`, but a server without a `server_uuid` must have the same address. Required to stop an owner in
    /// another namespace, because any server can be configured with the `server_id` and host name of another.
    Unguessable,
    /// Equal server identities, plus an equal address or common connected replicas. Required to start an ownership
    /// conflict.
    Confirmed,
    /// Equal server identities alone. Sufficient to keep an ownership conflict, because replicas disconnect during a
    /// failover.
    Identity,
}

/// The servers of one cluster, for comparison with other clusters. Holds no value that changes while the topology is
/// stable.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Footprint {
    primary: Option<ServerAddr>,
    members: BTreeMap<ServerAddr, Member>,
    /// Every known server has been probed, with or without success.
    probed: bool,
}

impl Footprint {
    /// Extracts a cluster's servers from its snapshot. A server that stopped answering keeps the identity of its last
    /// probe.
    pub(crate) fn of(snapshot: &Snapshot, policy: &Policy) -> Self {
        let observed = || snapshot.servers.iter().filter_map(|(addr, state)| Some((addr, state.last.as_ref()?)));
        let mut members: BTreeMap<_, _> = observed()
            .map(|(addr, seen)| (addr.clone(), Member::new(seen, policy.servers.contains_key(addr))))
            .collect();
        let mut links = Vec::new();
        for (replica, seen) in observed() {
            let resolved = seen.channels.iter().filter_map(|it| Some((snapshot.source_of(it)?, it.source.as_ref()?)));
            links.extend(resolved.map(|(source, configured)| (replica, source, configured)));
        }
        let replicas: BTreeSet<_> = links.iter().map(|(replica, ..)| *replica).collect();
        for (replica, source, configured) in links {
            if let Some(member) = members.get_mut(source) {
                member.aliases.insert(configured.clone());
            }
            if let Some(member) = members.get_mut(replica) {
                member.replicates = true;
                member.root_sources.extend((!replicas.contains(source)).then(|| configured.clone()));
            }
        }
        let probed = snapshot.servers.values().all(|state| state.reach() != Reach::Unknown);
        Self { primary: snapshot.primary.clone(), members, probed }
    }

    /// Returns the empty server set of a cluster that is not probed at all.
    pub(super) fn empty() -> Self {
        Self { probed: true, ..Self::default() }
    }

    /// Checks whether there are enough probe results to compare this cluster with another. One unresponsive replica
    /// does not delay the comparison.
    pub(super) fn is_settled(&self) -> bool {
        self.probed || self.primary_observed()
    }

    pub(super) fn identities(&self) -> impl Iterator<Item = &Identity> {
        self.members.values().map(|member| &member.identity)
    }

    pub(super) fn servers(&self) -> impl Iterator<Item = (&ServerAddr, &Identity)> {
        self.members.iter().map(|(addr, member)| (addr, &member.identity))
    }

    pub(super) const fn has_primary(&self) -> bool {
        self.primary.is_some()
    }

    fn primary_observed(&self) -> bool {
        self.primary.as_ref().is_some_and(|primary| self.members.contains_key(primary))
    }

    /// Returns a server, with its `server_uuid`, that proves that this cluster and `owner` manage the same topology.
    pub(super) fn overlap(&self, owner: &Self, evidence: Evidence) -> Option<(&ServerAddr, &str)> {
        let conflicts = |own: &(&ServerAddr, &Member)| {
            let mut candidates = owner.members.iter().filter(|(_, other)| other.identity == own.1.identity);
            candidates.any(|other| self.conflicts(owner, *own, other, evidence))
        };
        self.members.iter().find(conflicts).map(|(addr, member)| (addr, member.identity.uuid.as_str()))
    }

    /// Checks whether two members with the same identity are one server that the two clusters cannot share. They can
    /// share a replica that has a separate replication channel from each of them.
    fn conflicts(
        &self,
        owner: &Self,
        (addr, own): (&ServerAddr, &Member),
        (other_addr, other): (&ServerAddr, &Member),
        evidence: Evidence,
    ) -> bool {
        let same_replicas = (own.has_uuid || evidence != Evidence::Unguessable)
            && !own.replica_hosts.is_disjoint(&other.replica_hosts)
            && (addr.port() == other_addr.port() || !own.aliases.is_disjoint(&other.aliases));
        let same = evidence == Evidence::Identity || addr == other_addr || same_replicas;
        if self.primary.as_ref() == Some(addr) || owner.primary.as_ref() == Some(other_addr) {
            return same;
        }
        // The primary is down and has not answered since this process started: only its replicas can identify it.
        let unidentified = !self.primary_observed() || !owner.primary_observed();
        if unidentified && !own.root_sources.is_disjoint(&other.root_sources) {
            return same || own.has_uuid;
        }
        // A server that replicates from only one of the clusters is not a multi-source replica.
        let complete = self.probed && owner.probed;
        let listed_twice = own.named && other.named && !(own.replicates && other.replicates);
        same && complete && listed_twice
    }
}

impl Member {
    fn new(seen: &Observation, named: bool) -> Self {
        let reported = &seen.identity;
        let identity = Identity {
            uuid: reported.uuid.clone(),
            server_id: reported.server_id,
            hostname: reported.hostname.clone(),
        };
        // Skip the replicas that have a port: their host is `report_host`, which unrelated clusters can have in common.
        let connected = seen.downstream.iter().filter(|replica| replica.port.is_none());
        Self {
            identity,
            has_uuid: reported.version.flavor != Flavor::MariaDb,
            named,
            replicates: false,
            root_sources: BTreeSet::new(),
            aliases: BTreeSet::new(),
            replica_hosts: connected.map(|replica| replica.host.clone()).collect(),
        }
    }
}
