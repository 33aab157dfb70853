//! Which servers join a cluster because its servers name them, and which leave it.
//!
//! Names are data: what is no address is left out, nothing is ever resolved, and how many servers a
//! cluster can grow to is bounded, so that a hostile or broken server cannot flood the operator.

#[doc(hidden)]
pub mod readers;

use std::collections::BTreeSet;

use super::{
    durability::Durability,
    id::ServerAddr,
    observation::{Channel, Downstream, Observation},
    policy::{DiscoverFrom, Policy},
    snapshot::{Reach, ServerState, Snapshot},
    topology::Topology,
};

/// Most servers a cluster grows to by discovery; those the owner names come in any case.
pub const SERVERS_MAX: usize = 1000;

/// A server that only other servers named, and that nobody names any more, is looked for this long, in
/// milliseconds: it may come back, and until then it counts among those that could have acknowledged.
pub const FORGET_MS: u64 = 3_600_000;

/// The same for one that this process has never seen, while the primary, which would name it, answers.
const FORGET_UNSEEN_MS: u64 = 60_000;

/// Addresses to look at from now on: what the owner names, and what the servers name.
#[must_use]
pub fn found(snapshot: &Snapshot, policy: &Policy) -> Vec<ServerAddr> {
    let named = policy.servers.keys().filter(|addr| !snapshot.servers.contains_key(*addr));
    let mut add: BTreeSet<ServerAddr> = named.cloned().collect();
    let room = SERVERS_MAX.saturating_sub(snapshot.servers.len().saturating_add(add.len()));
    let neighbours = neighbours(snapshot, policy);
    let fresh: Vec<_> = neighbours.into_iter().filter(|addr| !add.contains(addr)).take(room).collect();
    add.extend(fresh);
    add.into_iter().collect()
}

/// Those of `known`, servers that the cluster had before this process began, to look at from the beginning: nobody may be
/// left who names them, and one of them may be the primary, or have acknowledged.
pub fn remembered<'a>(
    known: impl IntoIterator<Item = &'a ServerAddr>,
    policy: &Policy,
) -> impl Iterator<Item = &'a ServerAddr> {
    let follow = policy.discovery.follow;
    known.into_iter().filter(move |addr| follow && admitted(policy, addr)).take(SERVERS_MAX)
}

/// Whether discovery may add the address.
fn admitted(policy: &Policy, addr: &ServerAddr) -> bool {
    !policy.discovery.ignores(addr) && !policy.discovery.is_outside(addr)
}

/// The source and the replicas of a server that are not probed because they are outside `discovery.networks`.
pub fn outside_networks(snapshot: &Snapshot, policy: &Policy, addr: &ServerAddr) -> BTreeSet<ServerAddr> {
    let limited = policy.discovery.follow && !policy.discovery.networks.is_empty();
    let Some(seen) = snapshot.last(addr).filter(|_| limited) else { return BTreeSet::new() };
    let named = sources(snapshot, policy, seen).into_iter().chain(replicas(snapshot, policy, addr, seen));
    named.filter(|addr| policy.discovery.is_outside(addr) && !policy.discovery.ignores(addr)).collect()
}

/// Whether discovery added the address before `discovery.networks` excluded it, and no server has answered there. Its probes would go on
/// sending the password to that address.
fn is_excluded_stranger(snapshot: &Snapshot, policy: &Policy, addr: &ServerAddr) -> bool {
    let stranger = snapshot.servers.get(addr).is_some_and(|state| !state.named && state.last.is_none());
    stranger
        && policy.discovery.is_outside(addr)
        && snapshot.primary.as_ref() != Some(addr)
        && !snapshot.ledger.ackers().contains(addr)
        && snapshot.replicas_of(addr).is_empty()
}

/// Servers that leave: the owner named them and does so no longer (a pod that is gone), or only other
/// servers ever did and that was long ago; and nobody mentions them, nobody follows them, they follow
/// nobody here and none of them is the primary. One that may have acknowledged stays until others have what it did. A second
/// address of one server leaves, too.
#[must_use]
pub fn forgotten(snapshot: &Snapshot, policy: &Policy) -> Vec<ServerAddr> {
    let again = |addr: &ServerAddr| same_server(snapshot, policy, addr).is_some();
    let excluded = |addr: &ServerAddr| is_excluded_stranger(snapshot, policy, addr);
    // Most that were found stay for good, and the topology is not worked out for them.
    let may_leave = |(addr, state): &(&ServerAddr, &ServerState)| {
        let mute = state.mute_since.is_some_and(|since| snapshot.at.since_ms(since) >= FORGET_UNSEEN_MS);
        !policy.servers.contains_key(*addr)
            && (state.named || mute || state.is_binlog_reader() || again(addr) || excluded(addr))
    };
    let mut candidates = snapshot.servers.iter().filter(may_leave).map(|(addr, _)| addr).peekable();
    if candidates.peek().is_none() {
        return Vec::new();
    }
    let topology = Topology::of(snapshot);
    let mentioned = mentioned(snapshot, policy);
    let leaves = |addr: &&ServerAddr| {
        again(addr) || excluded(addr) || !mentioned.contains(*addr) && vanished(snapshot, policy, &topology, addr)
    };
    let mut gone: Vec<_> = candidates.filter(leaves).cloned().collect();
    let acked =
        |addr: &ServerAddr| snapshot.last(addr).is_none_or(|seen| seen.semi_sync.acknowledges()) && !again(addr);
    if gone.iter().any(acked) && last_words(snapshot, &topology) {
        gone.retain(|addr| !acked(addr));
    }
    gone
}

/// Whether what was acknowledged last may be on a server that is gone alone, besides a primary that does not answer: commits waited
/// there, and nobody is written down as an acker, because Baton does not keep semi-sync. Not when another server has taken its place.
fn last_words(snapshot: &Snapshot, topology: &Topology) -> bool {
    let answers = |addr: &ServerAddr| snapshot.servers.get(addr).is_some_and(|state| state.answering().is_some());
    let Some(primary) = snapshot.primary.as_ref().filter(|primary| !answers(primary)) else { return false };
    let followed = |rival: &ServerAddr| topology.replicas(rival).next().is_some();
    let replaced = topology.rivals.iter().any(followed) && !topology.replicas(primary).any(answers);
    let unwritten = snapshot.ledger.acks(primary).is_none();
    unwritten && !replaced && Durability::found(snapshot, primary).wait_count > 0
}

/// The address under which the server at `addr` is known better: the owner's, or the first of several
/// that other servers named. `None`: `addr` is the best.
#[must_use]
pub fn same_server<'a>(snapshot: &'a Snapshot, policy: &Policy, addr: &ServerAddr) -> Option<&'a ServerAddr> {
    let own = &snapshot.last(addr).filter(|_| !policy.servers.contains_key(addr))?.identity;
    let same = |state: &ServerState| {
        let other = state.last.as_ref().map(|seen| &seen.identity);
        // A copied server may have the same UUID, but not the same host.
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
    // Without discovery the owner alone says who belongs to the cluster.
    let follows = policy.discovery.follow
        && state.answering().is_some()
        && member.is_some_and(|member| !member.sources.is_empty());
    let failing = matches!(state.reach(), Reach::Failing(failure) if !failure.kind.alive());
    let primary = snapshot.primary.as_ref().and_then(|primary| snapshot.servers.get(primary));
    let tells = primary.is_some_and(|primary| primary.answering().is_some());
    let unseen = state.last.is_none();
    let acks = || snapshot.ledger.ackers().contains(addr);
    // One that may have acknowledged counts until others have what it did, whatever answers at its address by now.
    let unnamed = state.named && (!acks() || state.reach() != Reach::Unknown && copied(snapshot, addr, state));
    let patience_ms = if unseen && tells && !acks() { FORGET_UNSEEN_MS } else { FORGET_MS };
    let patience_ms = if state.is_binlog_reader() && tells { 0 } else { patience_ms };
    let long = failing && state.mute_since.is_some_and(|since| snapshot.at.since_ms(since) >= patience_ms);
    (unnamed || long) && alone && !follows && !is_primary
}

/// Whether as many ackers besides `gone` as a commit waits for have all that the primary shows since that one is away.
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

/// Every server that one that answers mentions as its source or its replica.
fn mentioned(snapshot: &Snapshot, policy: &Policy) -> BTreeSet<ServerAddr> {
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

/// Addresses that the servers name and that Baton does not know yet under any name. Nobody is found
/// before all that are known were looked at: one of them may be the same server under another name.
fn neighbours(snapshot: &Snapshot, policy: &Policy) -> BTreeSet<ServerAddr> {
    let unseen = |state: &ServerState| state.reach() == Reach::Unknown;
    if !policy.discovery.follow || snapshot.servers.values().any(unseen) {
        return BTreeSet::new();
    }
    let answering = snapshot.servers.iter().filter_map(|(addr, state)| Some((addr, state.answering()?)));
    let named = answering.flat_map(|(addr, seen)| {
        sources(snapshot, policy, seen).into_iter().chain(replicas(snapshot, policy, addr, seen))
    });
    named.filter(|addr| admitted(policy, addr)).collect()
}

/// The unknown source of a server. Of several channels only one can be this cluster's, so none is followed while that is ambiguous.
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
    // Without port and UUID (MySQL 5.6, MariaDB) a connection from the host of a known replica is taken for
    // that one: it may listen on any port.
    let unclear = |below: &&Downstream| below.port.is_none() && below.uuid.is_none();
    let is_new = |host: &str| {
        !follower_at(snapshot, source, host) && readers::may_be_new_replica(snapshot, (source, seen), host)
    };
    let named = listed.filter(|below| !unclear(below) || is_new(&below.host));
    let named = named.filter_map(|below| Some((below, address(policy, below)?)));
    named.filter(|(below, addr)| !known(snapshot, below, addr)).map(|(_, addr)| addr).collect()
}

fn known(snapshot: &Snapshot, below: &Downstream, addr: &ServerAddr) -> bool {
    let same_id = |other: &Observation| {
        below.server_id == Some(other.identity.server_id) && other.identity.hostname == below.host
    };
    snapshot.resolve(Some(addr), below.uuid.as_deref()).is_some()
        || snapshot.servers.values().filter_map(|state| state.last.as_ref()).any(same_id)
}

/// Whether a known server at `host` replicates from `source`.
fn follower_at(snapshot: &Snapshot, source: &ServerAddr, host: &str) -> bool {
    let follows = |channel: &Channel| snapshot.source_of(channel) == Some(source);
    let mut at_host = snapshot.servers.iter().filter(|(addr, _)| addr.host().eq_ignore_ascii_case(host));
    at_host.any(|(_, state)| state.last.iter().flat_map(|seen| &seen.channels).any(follows))
}

/// The process list shows the port a replica connects *from*, so there the configured one is taken.
fn address(policy: &Policy, downstream: &Downstream) -> Option<ServerAddr> {
    let port = match policy.discovery.from {
        DiscoverFrom::ProcessList => policy.discovery.port,
        DiscoverFrom::ReplicaHosts => downstream.port.unwrap_or(policy.discovery.port),
    };
    ServerAddr::new(&downstream.host, port).ok()
}

/// Whether the only evidence for a server at `addr` is a client there that reads a binary log and does not identify itself as a
/// replica. MariaDB and MySQL 5.6 list all their replicas that way.
#[must_use]
pub fn only_listed(snapshot: &Snapshot, policy: &Policy, addr: &ServerAddr) -> bool {
    let servers = || snapshot.servers.values().filter_map(|state| state.last.as_ref());
    let is_source = servers().flat_map(|seen| &seen.channels).any(|channel| channel.source.as_ref() == Some(addr));
    let identified = |below: &Downstream| below.uuid.is_some() && address(policy, below).as_ref() == Some(addr);
    !policy.servers.contains_key(addr) && !is_source && !servers().flat_map(|seen| &seen.downstream).any(identified)
}

#[cfg(test)]
mod tests;
