//! Derives the replication topology and the primary from each server's latest observation, whether or not the server
//! still responds.
//!
//! A channel's source is matched by UUID first, then by address, then by `report_host`. The result depends only on the
//! snapshot, and the derivation also terminates for replication rings.

mod choice;
mod ring;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde::{Deserialize, Serialize};

use super::{
    id::ServerAddr,
    observation::{Channel, Observation},
    snapshot::Snapshot,
};

/// A server's role in the topology.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Role {
    /// The primary.
    Primary,
    /// A replica that has replicas of its own.
    IntermediatePrimary,
    /// One of two primaries that replicate from each other.
    CoPrimary,
    /// A replica.
    Replica,
    /// A member that replicates from no other member and is not the primary.
    Detached,
    /// The server has not been probed successfully yet.
    Unknown,
}

/// One server's position in the topology.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// The server's role.
    pub role: Role,
    /// The members that this server replicates from.
    pub sources: BTreeSet<ServerAddr>,
    /// The members that replicate directly from this server.
    pub replicas: BTreeSet<ServerAddr>,
    /// Number of replication hops from the primary. 0 for the primary, and `None` for a server that is not below it.
    pub depth: Option<u32>,
}

/// The replication topology of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Topology {
    /// The primary, or `None` if there is none or the choice is ambiguous.
    pub primary: Option<ServerAddr>,
    /// Every server.
    pub members: BTreeMap<ServerAddr, Member>,
    /// Replication rings of three or more servers, each sorted by address.
    pub rings: Vec<Vec<ServerAddr>>,
    /// Responding writable servers, other than the primary, that have no source in the cluster or are co-primaries. If
    /// there is no primary, these are the possible primaries.
    pub rivals: Vec<ServerAddr>,
}

impl Topology {
    /// Derives the topology from a snapshot.
    pub fn of(snapshot: &Snapshot) -> Self {
        let mut members = edges(snapshot);
        let rings = ring::find(&members);
        let primary = choice::primary(snapshot, &members, &rings);
        set_depths(&mut members, primary.as_ref());
        let rivals = choice::rivals(snapshot, &members, primary.as_ref());
        let mut topology = Self { primary, members, rings, rivals };
        topology.set_roles(snapshot);
        topology
    }

    /// Returns the server's co-primary: a server that is both its source and its replica.
    pub fn co_primary(&self, addr: &ServerAddr) -> Option<&ServerAddr> {
        co_primary(&self.members, addr)
    }

    /// Returns the direct replicas of a server, ordered by address.
    pub fn replicas(&self, addr: &ServerAddr) -> impl Iterator<Item = &ServerAddr> {
        self.members.get(addr).into_iter().flat_map(|member| &member.replicas)
    }

    /// Returns the role of a server.
    pub fn role_of(&self, addr: &ServerAddr) -> Role {
        self.members.get(addr).map_or(Role::Unknown, |member| member.role)
    }

    fn set_roles(&mut self, snapshot: &Snapshot) {
        let role = |(addr, member): (&ServerAddr, &Member)| {
            let role = match () {
                () if self.primary.as_ref() == Some(addr) => Role::Primary,
                () if self.co_primary(addr).is_some() => Role::CoPrimary,
                () if snapshot.last(addr).is_none() && member.replicas.is_empty() => Role::Unknown,
                () if member.sources.is_empty() => Role::Detached,
                () if member.replicas.is_empty() => Role::Replica,
                () => Role::IntermediatePrimary,
            };
            (addr.clone(), role)
        };
        let roles: Vec<_> = self.members.iter().map(role).collect();
        for (addr, role) in roles {
            if let Some(member) = self.members.get_mut(&addr) {
                member.role = role;
            }
        }
    }
}

fn co_primary<'a>(members: &'a BTreeMap<ServerAddr, Member>, addr: &ServerAddr) -> Option<&'a ServerAddr> {
    let sources = &members.get(addr)?.sources;
    sources.iter().find(|source| members.get(*source).is_some_and(|member| member.sources.contains(addr)))
}

/// Indexes of the members by UUID and by reported address, for resolving channel sources.
struct Names<'a> {
    by_uuid: BTreeMap<&'a str, &'a ServerAddr>,
    by_report: BTreeMap<&'a ServerAddr, &'a ServerAddr>,
}

impl<'a> Names<'a> {
    fn of(snapshot: &'a Snapshot) -> Self {
        let seen = || snapshot.servers.iter().filter_map(|(addr, state)| Some((addr, state.last.as_ref()?)));
        // If two servers share a UUID or a reported address, the lowest address wins, which keeps the result
        // deterministic.
        let mut names = Self { by_uuid: BTreeMap::new(), by_report: BTreeMap::new() };
        for (addr, seen) in seen() {
            names.by_uuid.entry(seen.identity.uuid.as_str()).or_insert(addr);
            if let Some(reported) = &seen.identity.reported {
                names.by_report.entry(reported).or_insert(addr);
            }
        }
        names
    }

    fn source(&self, snapshot: &'a Snapshot, channel: &'a Channel) -> Option<&'a ServerAddr> {
        let uuid = channel.source_uuid.as_deref();
        let addr = channel.source.as_ref();
        let by_uuid = uuid.and_then(|uuid| self.by_uuid.get(uuid).copied());
        let by_addr = || addr.and_then(|addr| Some(snapshot.servers.get_key_value(addr)?.0));
        by_uuid.or_else(by_addr).or_else(|| self.by_report.get(addr?).copied())
    }
}

fn edges(snapshot: &Snapshot) -> BTreeMap<ServerAddr, Member> {
    let names = Names::of(snapshot);
    let member = |addr: &ServerAddr, seen: Option<&Observation>| {
        let channels = seen.into_iter().flat_map(|seen| &seen.channels);
        let found = channels.filter_map(|channel| names.source(snapshot, channel));
        Member {
            role: Role::Unknown,
            sources: found.filter(|source| *source != addr).cloned().collect(),
            replicas: BTreeSet::new(),
            depth: None,
        }
    };
    let servers = snapshot.servers.iter();
    let mut members: BTreeMap<_, _> =
        servers.map(|(addr, state)| (addr.clone(), member(addr, state.last.as_ref()))).collect();
    let pairs = members.iter().flat_map(|(addr, member)| member.sources.iter().map(move |source| (source, addr)));
    let pairs: Vec<_> = pairs.map(|(source, addr)| (source.clone(), addr.clone())).collect();
    for (source, addr) in pairs {
        if let Some(member) = members.get_mut(&source) {
            member.replicas.insert(addr);
        }
    }
    members
}

/// Sets the depths by a breadth-first search from the primary. Each server is visited once, so rings terminate.
fn set_depths(members: &mut BTreeMap<ServerAddr, Member>, primary: Option<&ServerAddr>) {
    let mut queue: VecDeque<(ServerAddr, u32)> = primary.map(|addr| (addr.clone(), 0)).into_iter().collect();
    while let Some((addr, depth)) = queue.pop_front() {
        let Some(member) = members.get_mut(&addr).filter(|member| member.depth.is_none()) else { continue };
        member.depth = Some(depth);
        queue.extend(member.replicas.iter().map(|replica| (replica.clone(), depth.saturating_add(1))));
    }
}
