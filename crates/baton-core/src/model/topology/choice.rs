//! Decides which server is the primary.
//!
//! The primary that a recovery or an earlier snapshot recorded stays the primary while it is a member, dead or alive.
//! It is replaced only if the topology itself shows a completed switchover.
//!
//! Without a recorded primary, every server must have been probed and the choice must be unambiguous. The chosen server
//! must also have been seen alive, because replicas may point to a server that is still starting or is long gone.

use std::collections::BTreeMap;

use super::{Member, co_primary};
use crate::model::{
    id::ServerAddr,
    observation::Receiver,
    snapshot::{Reach, Snapshot},
};

type Members = BTreeMap<ServerAddr, Member>;

/// Returns the primary, if exactly one server qualifies.
pub(super) fn primary(snapshot: &Snapshot, members: &Members, rings: &[Vec<ServerAddr>]) -> Option<ServerAddr> {
    let recorded = snapshot.primary.as_ref().filter(|addr| members.contains_key(*addr));
    if let Some(recorded) = recorded {
        let successor = switched_over(snapshot, members, recorded).or_else(|| taken_over(snapshot, members, recorded));
        return Some(successor.unwrap_or(recorded).clone());
    }
    if snapshot.servers.values().any(|state| state.reach() == Reach::Unknown) {
        return None;
    }
    let in_ring = |addr: &ServerAddr| rings.iter().any(|ring| ring.contains(addr));
    let top = |(addr, member): &(&ServerAddr, &Member)| {
        !member.replicas.is_empty()
            && snapshot.servers.get(*addr).is_some_and(|state| state.alive_at.is_some())
            && (member.sources.is_empty() || co_primary(members, addr).is_some() || in_ring(addr))
    };
    let tops: Vec<&ServerAddr> = members.iter().filter(top).map(|(addr, _)| addr).collect();
    let (writable, others): (Vec<_>, Vec<_>) = tops.into_iter().partition(|addr| writable(snapshot, addr));
    match (writable.as_slice(), others.as_slice()) {
        ([one], _) | ([], [one]) => Some((*one).clone()),
        ([], []) => alone(snapshot, members),
        _ => None,
    }
}

/// Returns the successor if the recorded primary has become a replica: it responds, is not writable, and is connected
/// to a member that responds and is writable.
fn switched_over<'a>(snapshot: &Snapshot, members: &'a Members, recorded: &ServerAddr) -> Option<&'a ServerAddr> {
    let seen = snapshot.servers.get(recorded)?.answering()?;
    if seen.settings.writable() {
        return None;
    }
    let connected = |source: &ServerAddr| {
        seen.channels
            .iter()
            .any(|channel| channel.receiver == Receiver::Running && snapshot.source_of(channel) == Some(source))
    };
    let responds = |source: &ServerAddr| {
        let state = snapshot.servers.get(source);
        state.and_then(|state| state.answering()).is_some_and(|seen| seen.settings.writable())
    };
    members.get(recorded)?.sources.iter().find(|source| connected(source) && responds(source))
}

/// Returns the successor if the recorded primary has no replicas left and is unresponsive or not writable. The
/// successor is the only responding writable server that has replicas.
fn taken_over<'a>(snapshot: &Snapshot, members: &'a Members, recorded: &ServerAddr) -> Option<&'a ServerAddr> {
    let left_alone = members.get(recorded)?.replicas.is_empty();
    if !left_alone || (responds(snapshot, recorded) && writable(snapshot, recorded)) {
        return None;
    }
    let acts_as_primary = |(addr, member): &(&ServerAddr, &Member)| {
        !member.replicas.is_empty() && responds(snapshot, addr) && writable(snapshot, addr)
    };
    let mut acting = members.iter().filter(acts_as_primary).map(|(addr, _)| addr);
    acting.next().filter(|_| acting.next().is_none())
}

/// Chooses the primary of a cluster without replication: the only writable server, or else the only server.
fn alone(snapshot: &Snapshot, members: &Members) -> Option<ServerAddr> {
    let free = |(addr, member): &(&ServerAddr, &Member)| member.sources.is_empty() && snapshot.last(addr).is_some();
    let free: Vec<_> = members.iter().filter(free).map(|(addr, _)| addr).collect();
    let open: Vec<_> = free.iter().filter(|addr| writable(snapshot, addr)).collect();
    match (open.as_slice(), free.as_slice()) {
        ([one], _) => Some((**one).clone()),
        ([], [one]) if members.len() == 1 => Some((*one).clone()),
        _ => None,
    }
}

/// Returns the responding writable servers, other than the primary, that have no source in the cluster or are
/// co-primaries.
pub(super) fn rivals(snapshot: &Snapshot, members: &Members, primary: Option<&ServerAddr>) -> Vec<ServerAddr> {
    let rival = |(addr, member): &(&ServerAddr, &Member)| {
        let follows = !member.sources.is_empty() && co_primary(members, addr).is_none();
        Some(*addr) != primary && !follows && writable(snapshot, addr) && responds(snapshot, addr)
    };
    members.iter().filter(rival).map(|(addr, _)| addr.clone()).collect()
}

fn writable(snapshot: &Snapshot, addr: &ServerAddr) -> bool {
    snapshot.last(addr).is_some_and(|seen| seen.settings.writable())
}

fn responds(snapshot: &Snapshot, addr: &ServerAddr) -> bool {
    snapshot.servers.get(addr).is_some_and(|state| matches!(state.reach(), Reach::Answering(_)))
}
