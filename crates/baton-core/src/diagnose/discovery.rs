//! Decides which servers join a cluster because its members report them as a source or a replica, and which servers
//! leave it.
//!
//! Host names from servers are untrusted. Invalid addresses are dropped, no name is resolved here, and the cluster size
//! is limited so that a hostile or broken server cannot flood the operator.

pub mod readers;

use std::collections::BTreeSet;

use crate::model::{
    durability::Durability,
    id::ServerAddr,
    observation::{Channel, Downstream, FailureKind, Observation},
    policy::{DiscoverFrom, Policy},
    snapshot::{Reach, ServerState, Snapshot},
    topology::Topology,
};

/// Maximum cluster size that discovery grows to. Servers from the spec are always added.
pub const SERVERS_MAX: usize = 1000;

/// Time for which an unresponsive discovered server is still probed after no member reports it any more, in
/// milliseconds. It may come back, and until it is dropped it counts among the servers that could have sent semi-sync
/// ACKs.
pub const FORGET_MS: u64 = 3_600_000;

/// Shorter time than `FORGET_MS`, for a server that this process has never seen, provided that the primary responds and
/// so would list the server if it were a replica.
const FORGET_UNSEEN_MS: u64 = 60_000;

/// Returns the new addresses to probe: those in the spec, and those that members report as sources or replicas.
pub fn found(snapshot: &Snapshot, policy: &Policy) -> Vec<ServerAddr> {
    let named = policy.servers.keys().filter(|addr| !snapshot.servers.contains_key(*addr));
    let mut add: BTreeSet<ServerAddr> = named.cloned().collect();
    let room = SERVERS_MAX.saturating_sub(snapshot.servers.len().saturating_add(add.len()));
    let neighbors = neighbors(snapshot, policy);
    let fresh: Vec<_> = neighbors.into_iter().filter(|addr| !add.contains(addr)).take(room).collect();
    add.extend(fresh);
    add.into_iter().collect()
}

/// Returns the servers to probe at startup, out of the members `known` from before this process started. No remaining
/// member may report them, yet one of them may be the primary or may have sent semi-sync ACKs.
pub fn remembered<'a>(
    known: impl IntoIterator<Item = &'a ServerAddr>,
    policy: &Policy,
) -> impl Iterator<Item = &'a ServerAddr> {
    let follow = policy.discovery.follow;
    known.into_iter().filter(move |addr| follow && admitted(policy, addr)).take(SERVERS_MAX)
}

/// Whether the spec allows a discovered server at the address.
fn admitted(policy: &Policy, addr: &ServerAddr) -> bool {
    !policy.discovery.ignores(addr) && !policy.discovery.is_outside(addr)
}

/// Whether the first contact with the cluster can end: the primary responds, and every server that a member reports
/// has been probed. `found` is the result of [`found`].
pub fn first_contact_is_complete(snapshot: &Snapshot, found: &[ServerAddr]) -> bool {
    let primary = snapshot.primary.as_ref().and_then(|addr| snapshot.servers.get(addr));
    snapshot.scope.admitted.is_none()
        && found.is_empty()
        && primary.is_some_and(|state| state.answering().is_some())
        && snapshot.servers.values().all(|state| state.reach() != Reach::Unknown)
}

/// Whether the host is an IP address outside `discovery.networks`, or by default outside the subnets of the members.
fn is_outside(snapshot: &Snapshot, policy: &Policy, addr: &ServerAddr) -> bool {
    match snapshot.scope.admitted.as_ref().filter(|_| policy.discovery.networks.is_empty()) {
        Some(admitted) => addr.host().parse().is_ok_and(|ip| !admitted.allows(addr.host(), ip)),
        None => policy.discovery.is_outside(addr),
    }
}

/// The source and the replicas of a server to which Baton does not log in, because they are in other networks.
pub fn outside_networks(snapshot: &Snapshot, policy: &Policy, addr: &ServerAddr) -> BTreeSet<ServerAddr> {
    let Some(seen) = snapshot.last(addr).filter(|_| policy.discovery.follow) else { return BTreeSet::new() };
    let unknown = sources(snapshot, policy, seen).into_iter().chain(replicas(snapshot, policy, addr, seen));
    let is_refused = |name: &ServerAddr| {
        let failure = snapshot.servers.get(name).and_then(|state| state.failure.as_ref());
        failure.is_some_and(|failure| failure.kind == FailureKind::Address) && snapshot.is_unadmitted_name(name)
    };
    let reported = seen.channels.iter().filter_map(|channel| channel.source.clone());
    let reported = reported.chain(seen.downstream.iter().filter_map(|below| address(policy, below)));
    let outside = unknown.filter(|addr| is_outside(snapshot, policy, addr)).chain(reported.filter(is_refused));
    outside.filter(|addr| !policy.discovery.ignores(addr)).collect()
}

/// Whether discovery added the address before `discovery.networks` excluded it, and no server has responded there.
/// Further probes would keep sending Baton's MySQL password to that address.
fn is_excluded_unseen(snapshot: &Snapshot, policy: &Policy, addr: &ServerAddr) -> bool {
    let never_seen = snapshot.servers.get(addr).is_some_and(|state| !state.named && state.last.is_none());
    never_seen
        && policy.discovery.is_outside(addr)
        && snapshot.primary.as_ref() != Some(addr)
        && !snapshot.ledger.ackers().contains(addr)
        && snapshot.replicas_of(addr).is_empty()
}

/// Returns the servers to remove from the cluster.
///
/// A server is removed if it has left the spec (for example, a deleted pod), or if it was only discovered and has been
/// unresponsive for a long time. It stays while it is the primary, has replicas, replicates from a member, or is
/// reported by a member. A server that may have sent semi-sync ACKs stays until other replicas have those transactions.
///
/// A duplicate address of a known server is removed too, as is an address that never responded and that
/// `discovery.networks` now excludes.
pub fn forgotten(snapshot: &Snapshot, policy: &Policy) -> Vec<ServerAddr> {
    let duplicate = |addr: &ServerAddr| same_server(snapshot, policy, addr).is_some();
    let excluded = |addr: &ServerAddr| is_excluded_unseen(snapshot, policy, addr);
    // Most discovered servers stay, so filter first and derive the topology only if a server might leave.
    let may_leave = |(addr, state): &(&ServerAddr, &ServerState)| {
        let unresponsive =
            state.unresponsive_since.is_some_and(|since| snapshot.at.since_ms(since) >= FORGET_UNSEEN_MS);
        !policy.servers.contains_key(*addr)
            && (state.named || unresponsive || state.last.is_none() || duplicate(addr) || excluded(addr))
    };
    let mut candidates = snapshot.servers.iter().filter(may_leave).map(|(addr, _)| addr).peekable();
    if candidates.peek().is_none() {
        return Vec::new();
    }
    let topology = Topology::of(snapshot);
    let reported_members = reported_members(snapshot, policy);
    let leaves = |addr: &&ServerAddr| {
        duplicate(addr)
            || excluded(addr)
            || !reported_members.contains(*addr) && vanished(snapshot, policy, &topology, addr)
    };
    let mut gone: Vec<_> = candidates.filter(leaves).cloned().collect();
    let acked =
        |addr: &ServerAddr| snapshot.last(addr).is_none_or(|seen| seen.semi_sync.acknowledges()) && !duplicate(addr);
    if gone.iter().any(acked) && may_hold_only_copy(snapshot, &topology) {
        gone.retain(|addr| !acked(addr));
    }
    gone
}

/// Returns whether the last confirmed commits may exist only on the unresponsive primary and on a replica that is about
/// to be removed. This applies if the primary used semi-sync that Baton does not manage, so that no semi-sync
/// membership is persisted. Returns false if another server has already replaced the primary.
fn may_hold_only_copy(snapshot: &Snapshot, topology: &Topology) -> bool {
    let responds = |addr: &ServerAddr| snapshot.answering(addr).is_some();
    let Some(primary) = snapshot.primary.as_ref().filter(|primary| !responds(primary)) else { return false };
    let followed = |rival: &ServerAddr| topology.replicas(rival).next().is_some();
    let replaced = topology.rivals.iter().any(followed) && !topology.replicas(primary).any(responds);
    let unpersisted = snapshot.ledger.acks(primary).is_none();
    unpersisted && !replaced && Durability::found(snapshot, primary).wait_count > 0
}

/// Returns the preferred address of the server at `addr`, if the server is known under several. An address from the
/// spec is preferred, then the lowest discovered one. Returns `None` if `addr` is the preferred address.
pub fn same_server<'a>(snapshot: &'a Snapshot, policy: &Policy, addr: &ServerAddr) -> Option<&'a ServerAddr> {
    let own = &snapshot.last(addr).filter(|_| !policy.servers.contains_key(addr))?.identity;
    let same = |state: &ServerState| {
        let other = state.last.as_ref().map(|seen| &seen.identity);
        // A server cloned from a disk image may have the same UUID, but has another host name.
        other.is_some_and(|other| other.uuid == own.uuid && other.hostname == own.hostname)
    };
    let better = |other: &ServerAddr| policy.servers.contains_key(other) || other < addr;
    snapshot
        .servers
        .iter()
        .find(|(other, state)| *other != addr && better(other) && same(state))
        .map(|(other, _)| other)
}

fn vanished(snapshot: &Snapshot, policy: &Policy, topology: &Topology, addr: &ServerAddr) -> bool {
    let Some(state) = snapshot.servers.get(addr) else { return false };
    let member = topology.members.get(addr);
    let alone = member.is_none_or(|member| member.replicas.is_empty());
    let is_primary = topology.primary.as_ref() == Some(addr) || snapshot.primary.as_ref() == Some(addr);
    // With discovery off, only the spec decides membership.
    let follows = policy.discovery.follow
        && state.answering().is_some()
        && member.is_some_and(|member| !member.sources.is_empty());
    let failing = matches!(state.reach(), Reach::Failing(failure) if !failure.kind.alive());
    let primary = snapshot.primary.as_ref().and_then(|primary| snapshot.servers.get(primary));
    let primary_responds = primary.is_some_and(|primary| primary.answering().is_some());
    let unseen = state.last.is_none();
    let acks = || snapshot.ledger.ackers().contains(addr);
    // A persisted semi-sync replica stays until other replicas have the transactions that it may have acknowledged,
    // even if another server now responds at its address.
    let unnamed = state.named && (!acks() || state.reach() != Reach::Unknown && copied(snapshot, addr, state));
    let retain_ms = if unseen && primary_responds && !acks() { FORGET_UNSEEN_MS } else { FORGET_MS };
    let no_server = state.is_binlog_reader() || unseen && !acks() && has_wrong_port(snapshot, policy, addr);
    let retain_ms = if no_server && primary_responds { 0 } else { retain_ms };
    let long = failing && state.unresponsive_since.is_some_and(|since| snapshot.at.since_ms(since) >= retain_ms);
    (unnamed || long) && alone && !follows && !is_primary
}

/// Whether `addr` is the guess for a connection that has turned out to be that of a known server at another address.
fn has_wrong_port(snapshot: &Snapshot, policy: &Policy, addr: &ServerAddr) -> bool {
    let mut connections = snapshot.servers.values().filter_map(ServerState::answering).flat_map(|it| &it.downstream);
    connections.any(|below| {
        address(policy, below).as_ref() == Some(addr)
            && snapshot.resolve(None, below.uuid.as_deref()).is_some_and(|known| known != addr)
    })
}

/// Returns whether enough semi-sync replicas other than `gone` have all of the primary's transactions. Enough means as
/// many as a commit waits for. The primary's GTID set must come from a probe that began after `gone` stopped
/// responding.
fn copied(snapshot: &Snapshot, gone: &ServerAddr, state: &ServerState) -> bool {
    let answering = |addr: &ServerAddr| snapshot.servers.get(addr).and_then(ServerState::answering);
    let primary = snapshot.primary.as_ref().and_then(|addr| Some((addr, answering(addr)?)));
    let since = |seen: &Observation| state.failing_since.is_none_or(|since| seen.began() >= since);
    let Some((primary, seen)) = primary.filter(|(_, seen)| since(seen)) else { return false };
    let has = |addr: &&ServerAddr| answering(addr).is_some_and(|other| other.total().contains(&seen.executed));
    let ackers = snapshot.ledger.ackers();
    let copies = ackers.iter().filter(|addr| *addr != primary && *addr != gone).filter(has).count();
    let acks = snapshot.ledger.newest().map_or(1, |known| known.acks);
    u32::try_from(copies).unwrap_or(u32::MAX) >= acks
}

/// Returns every member that a responding server reports as its source or as its replica.
fn reported_members(snapshot: &Snapshot, policy: &Policy) -> BTreeSet<ServerAddr> {
    if !policy.discovery.follow {
        return BTreeSet::new();
    }
    let of = |seen: &Observation| {
        let sources = seen.channels.iter().filter_map(|channel| snapshot.source_of(channel));
        let replicas = seen
            .downstream
            .iter()
            .filter_map(|below| snapshot.resolve(address(policy, below).as_ref(), below.uuid.as_deref()));
        sources.chain(replicas).cloned().collect::<Vec<_>>()
    };
    snapshot.servers.values().filter_map(|state| state.answering()).flat_map(of).collect()
}

/// Returns the addresses that members report and that Baton does not know under any name. Returns none until every
/// known server has been probed, because a reported address may be another name of a known server.
fn neighbors(snapshot: &Snapshot, policy: &Policy) -> BTreeSet<ServerAddr> {
    let unseen = |state: &ServerState| state.reach() == Reach::Unknown;
    if !policy.discovery.follow || snapshot.servers.values().any(unseen) {
        return BTreeSet::new();
    }
    let answering = snapshot.servers.iter().filter_map(|(addr, state)| Some((addr, state.answering()?)));
    let named = answering.flat_map(|(addr, seen)| {
        sources(snapshot, policy, seen).into_iter().chain(replicas(snapshot, policy, addr, seen))
    });
    named.filter(|addr| !policy.discovery.ignores(addr) && !is_outside(snapshot, policy, addr)).collect()
}

/// Returns the address of a server's source if Baton does not know it yet. Returns nothing if the server has several
/// active channels, because only one of them can belong to this cluster.
fn sources(snapshot: &Snapshot, policy: &Policy, seen: &Observation) -> Vec<ServerAddr> {
    let ignored = |channel: &Channel| channel.source.as_ref().is_some_and(|source| policy.discovery.ignores(source));
    let mut channels: Vec<_> = seen.channels.iter().filter(|channel| !ignored(channel)).collect();
    if channels.len() > 1 {
        channels.retain(|channel| !channel.stopped());
    }
    match channels[..] {
        [channel] if snapshot.source_of(channel).is_none() => channel.source.iter().cloned().collect(),
        _ => Vec::new(),
    }
}

fn replicas(snapshot: &Snapshot, policy: &Policy, source: &ServerAddr, seen: &Observation) -> Vec<ServerAddr> {
    let registered = policy.discovery.from == DiscoverFrom::ReplicaHosts;
    let listed = seen.downstream.iter().filter(|below| below.port.is_some() == registered);
    // MySQL 5.6 and MariaDB show neither port nor UUID. A connection from the host of a known replica is then
    // attributed to that replica, which may listen on any port.
    let unclear = |below: &&Downstream| below.port.is_none() && below.uuid.is_none();
    let is_new = |host: &str| {
        !follower_at(snapshot, source, host) && readers::may_be_new_replica(snapshot, (source, seen), host)
    };
    let named = listed.filter(|below| !unclear(below) || is_new(&below.host));
    let named = named.filter_map(|below| Some((below, address(policy, below)?)));
    let unknown: Vec<_> = named.filter(|(below, addr)| !known(snapshot, below, addr)).collect();
    // The port of a connection is a guess. Do not guess while listed servers on that host, which have not shown their
    // UUIDs yet, can account for all its connections.
    let explained = |below: &Downstream| {
        let connections = unknown.iter().filter(|(other, _)| other.host == below.host).count();
        let unseen =
            |addr: &&ServerAddr| addr.host().eq_ignore_ascii_case(&below.host) && snapshot.last(addr).is_none();
        below.port.is_none() && policy.servers.keys().filter(unseen).count() >= connections
    };
    let found = unknown.iter().filter(|(below, _)| !explained(below)).map(|(_, addr)| addr.clone());
    found.chain(registered.then(|| without_report_host(snapshot, source, seen)).into_iter().flatten()).collect()
}

/// Returns the new replicas that have registered only their port, if the process list is all that shows their hosts. The
/// two lists have no common column, so each host gets the port of the source if the choice is open.
fn without_report_host(snapshot: &Snapshot, source: &ServerAddr, seen: &Observation) -> Vec<ServerAddr> {
    let is_known = |id| snapshot.servers.values().flat_map(|it| &it.last).any(|it| Some(it.identity.server_id) == id);
    let new = seen.setup.registered.iter().flatten().filter(|it| it.host.is_empty() && !is_known(it.server_id));
    let mut ports: BTreeSet<_> = new.filter_map(|replica| replica.port).collect();
    let hosts = seen.downstream.iter().filter(|client| client.port.is_none()).map(|client| client.host.as_str());
    let (used, unused): (BTreeSet<_>, BTreeSet<_>) = hosts.partition(|host| follower_at(snapshot, source, host));
    let hosts = if unused.is_empty() { used } else { unused };
    if hosts.len() > 1 && ports.contains(&source.port()) {
        ports = [source.port()].into();
    }
    let pairs = hosts.iter().flat_map(|host| ports.iter().filter_map(|port| ServerAddr::new(host, *port).ok()));
    pairs.filter(|addr| !snapshot.servers.contains_key(addr)).collect()
}

fn known(snapshot: &Snapshot, below: &Downstream, addr: &ServerAddr) -> bool {
    let same_id = |other: &Observation| {
        below.server_id == Some(other.identity.server_id) && other.identity.hostname == below.host
    };
    snapshot.resolve(Some(addr), below.uuid.as_deref()).is_some()
        || snapshot.servers.values().filter_map(|state| state.last.as_ref()).any(same_id)
}

/// Returns whether a known server on `host` replicates from `source`.
fn follower_at(snapshot: &Snapshot, source: &ServerAddr, host: &str) -> bool {
    let follows = |channel: &Channel| snapshot.source_of(channel) == Some(source);
    let mut at_host = snapshot.servers.iter().filter(|(addr, _)| addr.host().eq_ignore_ascii_case(host));
    at_host.any(|(_, state)| state.last.iter().flat_map(|seen| &seen.channels).any(follows))
}

/// Returns the address of a listed replica. The process list shows only the client port of the connection, so the
/// configured port is used for its entries.
fn address(policy: &Policy, downstream: &Downstream) -> Option<ServerAddr> {
    let port = match policy.discovery.from {
        DiscoverFrom::ProcessList => policy.discovery.port,
        DiscoverFrom::ReplicaHosts => downstream.port.unwrap_or(policy.discovery.port),
    };
    ServerAddr::new(&downstream.host, port).ok()
}

/// Whether the only evidence for a server at `addr` is a client there that reads a binary log and does not identify
/// itself as a replica. MariaDB and MySQL 5.6 list all their replicas that way.
pub fn only_listed(snapshot: &Snapshot, policy: &Policy, addr: &ServerAddr) -> bool {
    let servers = || snapshot.servers.values().filter_map(|state| state.last.as_ref());
    let is_source = servers().flat_map(|seen| &seen.channels).any(|channel| channel.source.as_ref() == Some(addr));
    let identified = |below: &Downstream| below.uuid.is_some() && address(policy, below).as_ref() == Some(addr);
    !policy.servers.contains_key(addr) && !is_source && !servers().flat_map(|seen| &seen.downstream).any(identified)
}

#[cfg(test)]
mod tests;
