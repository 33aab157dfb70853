//! Finds replication rings of three or more servers. A ring has no natural primary, and every server in it is also
//! below its own replicas. Rings are therefore reported but never repaired.

use std::collections::{BTreeMap, BTreeSet};

use super::Member;
use crate::model::id::ServerAddr;

/// Returns all rings of three or more servers. Each is sorted by address, and the rings are ordered by their first
/// server.
pub(super) fn find(members: &BTreeMap<ServerAddr, Member>) -> Vec<Vec<ServerAddr>> {
    let between = members.values().filter(|member| !member.sources.is_empty() && !member.replicas.is_empty());
    if between.count() < 3 {
        return Vec::new();
    }
    let suspects = peel(members);
    let mut placed: BTreeSet<&ServerAddr> = BTreeSet::new();
    let mut rings = Vec::new();
    for &addr in &suspects {
        if placed.contains(addr) {
            continue;
        }
        let below = reach(members, &suspects, addr, |member| &member.replicas);
        let above = reach(members, &suspects, addr, |member| &member.sources);
        let ring: Vec<_> = below.intersection(&above).copied().collect();
        placed.extend(&ring);
        if ring.len() >= 3 {
            rings.push(ring.into_iter().cloned().collect());
        }
    }
    rings
}

/// Repeatedly removes the servers that have no source or no replica among the remaining ones. The servers that remain
/// are on a ring or between two rings.
fn peel(members: &BTreeMap<ServerAddr, Member>) -> BTreeSet<&ServerAddr> {
    let mut rest: BTreeSet<&ServerAddr> = members.keys().collect();
    loop {
        let inner = |addr: &&ServerAddr| {
            let member = members.get(*addr);
            let any = |set: &BTreeSet<ServerAddr>| set.iter().any(|other| rest.contains(other));
            member.is_some_and(|member| any(&member.sources) && any(&member.replicas))
        };
        let next: BTreeSet<&ServerAddr> = rest.iter().copied().filter(inner).collect();
        if next.len() == rest.len() {
            return next;
        }
        rest = next;
    }
}

/// Returns the servers in `allowed` that are reachable from `start` along `next`, including `start`.
fn reach<'a>(
    members: &'a BTreeMap<ServerAddr, Member>,
    allowed: &BTreeSet<&'a ServerAddr>,
    start: &'a ServerAddr,
    next: fn(&Member) -> &BTreeSet<ServerAddr>,
) -> BTreeSet<&'a ServerAddr> {
    let mut found = BTreeSet::new();
    let mut open = vec![start];
    while let Some(addr) = open.pop() {
        if allowed.contains(addr) && found.insert(addr) {
            open.extend(members.get(addr).into_iter().flat_map(next));
        }
    }
    found
}
