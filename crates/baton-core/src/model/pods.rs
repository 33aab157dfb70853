//! Tracks servers that run in pods. A recreated pod gets a new IP address, while its replicas keep connecting to the
//! old one.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use super::{
    id::ServerAddr,
    membership::Membership,
    observation::{Channel, Failure, FailureKind, Identity, Observation, Receiver},
    policy::Policy,
    snapshot::Snapshot,
    time::Mono,
    version::Flavor,
};

/// Returns the new pod address of the server with this UUID, which used to be at `was`.
///
/// Returns `None` unless exactly one pod shows the UUID. Also returns `None` if the server may still be at `was`,
/// because the other pod could then be a clone with the same UUID. That is assumed while Kubernetes has a pod at `was`
/// and no other server was seen there.
pub fn moved<'a>(was: &ServerAddr, uuid: &str, snapshot: &Snapshot, policy: &'a Policy) -> Option<&'a ServerAddr> {
    let shown = |addr: &ServerAddr| Some(snapshot.servers.get(addr)?.answering()?.identity.uuid.as_str());
    let left = taken(was, uuid, snapshot) || shown(was).is_none() && !policy.servers.contains_key(was);
    if !left {
        return None;
    }
    let mut there = policy.servers.keys().filter(|addr| policy.is_pod(addr) && shown(addr) == Some(uuid));
    let now = there.next()?;
    there.next().is_none().then_some(now)
}

/// Returns whether the latest successful probe of `addr` showed a server with a different UUID.
fn taken(addr: &ServerAddr, uuid: &str, snapshot: &Snapshot) -> bool {
    snapshot.last(addr).is_some_and(|seen| seen.identity.uuid != uuid)
}

/// Returns the address and last observation of the server with this UUID, if it is known at exactly one address and
/// does not respond there.
fn unresponsive_at<'a>(uuid: &str, snapshot: &'a Snapshot) -> Option<(&'a ServerAddr, &'a Observation)> {
    let known = snapshot.servers.iter().filter_map(|(addr, state)| Some((addr, state, state.last.as_ref()?)));
    let mut same = known.filter(|(_, _, seen)| seen.identity.uuid == uuid);
    let (addr, state, seen) = same.next()?;
    (same.next().is_none() && state.answering().is_none()).then_some((addr, seen))
}

/// Returns the new pod address of the server that used to be at `was`, looking up its UUID first.
///
/// The UUID is the one that this process last saw at `was`. If there is none, it comes from the latest failover
/// (`last`), from the semi-sync membership, or from the replicas' channels.
pub fn moved_away<'a, 'b>(
    was: &ServerAddr,
    last: impl Iterator<Item = (&'b ServerAddr, &'b String)>,
    snapshot: &'b Snapshot,
    policy: &'a Policy,
) -> Option<&'a ServerAddr> {
    if policy.servers.contains_key(was) {
        return None;
    }
    if let Some((state, seen)) = snapshot.servers.get(was).and_then(|state| Some((state, state.last.as_ref()?))) {
        // A server that was only discovered was not a pod. MariaDB has no UUID, and its `server_id` need not be unique.
        let sure = state.named && seen.identity.version.flavor == Flavor::MySql;
        return moved(was, &seen.identity.uuid, snapshot, policy).filter(|_| sure);
    }
    let channels = snapshot.servers.values().filter_map(|state| state.last.as_ref()).flat_map(|seen| &seen.channels);
    let from_channels = channels.filter_map(|channel| Some((channel.source.as_ref()?, channel.source_uuid.as_ref()?)));
    let written = snapshot.ledger.uuids().chain(last);
    let known: BTreeSet<_> =
        from_channels.chain(written).filter(|(addr, _)| *addr == was).map(|(_, uuid)| uuid).collect();
    // The address may have belonged to different servers over time, so require a single UUID.
    let uuid = known.first().filter(|_| known.len() == 1)?;
    moved(was, uuid, snapshot, policy)
}

/// Returns, by UUID, the current addresses of servers that the semi-sync membership lists under other addresses. An
/// unresponsive server whose address another server has taken is at the address that [`exchange`] gave it.
pub fn whereabouts(snapshot: &Snapshot, policy: &Policy) -> BTreeMap<String, ServerAddr> {
    let now = |(was, uuid): (&ServerAddr, &String)| {
        let put = || unresponsive_at(uuid, snapshot).filter(|_| taken(was, uuid, snapshot)).map(|(addr, _)| addr);
        Some((uuid.clone(), moved(was, uuid, snapshot, policy).or_else(put)?.clone()))
    };
    snapshot.ledger.uuids().filter_map(now).collect()
}

/// Returns `addr` with the UUID that identifies its pod after a recreation: the observed UUID, or the one in the
/// persisted semi-sync membership (`written`).
///
/// If `here` is true, the server is still at `addr` and the observed UUID takes precedence. Otherwise another server
/// may have the address by now, and the persisted UUID takes precedence. Returns `None` if a clone shows the same UUID,
/// and for MariaDB, which has no unique identifier.
pub fn uuid(
    addr: &ServerAddr,
    here: bool,
    written: Option<&Membership>,
    snapshot: &Snapshot,
    policy: &Policy,
) -> Option<(ServerAddr, String)> {
    let seen = snapshot.last(addr);
    if seen.is_some_and(|seen| seen.identity.version.flavor != Flavor::MySql) {
        return None;
    }
    // The address of a pod that is being recreated is no longer in `policy.servers`.
    let named = snapshot.servers.get(addr).is_some_and(|state| state.named);
    let was_pod = named && !policy.servers.contains_key(addr) && policy.has_pods();
    let shown = seen.filter(|_| policy.is_pod(addr) || was_pod).map(|seen| &seen.identity.uuid);
    let written = written.and_then(|known| known.uuids.get(addr));
    let uuid = if here { shown.or(written) } else { written.or(shown) }?;
    let shows = |seen: &&Observation| seen.identity.uuid == *uuid;
    let copies = snapshot.servers.values().filter_map(|state| state.last.as_ref()).filter(shows).count();
    (copies <= 1).then(|| (addr.clone(), uuid.clone()))
}

/// Returns the previous address of a recreated pod, when the observation `seen` shows it at the address `now` that
/// belonged to another server until then. Returns `None` if the server may be a clone, and for MariaDB, which has no
/// unique identifier.
pub fn came_from<'a>(
    now: &ServerAddr,
    seen: &Observation,
    snapshot: &'a Snapshot,
    policy: &Policy,
) -> Option<&'a ServerAddr> {
    let Identity { uuid, hostname, version, .. } = &seen.identity;
    if !policy.is_pod(now) || version.flavor != Flavor::MySql || !taken(now, uuid, snapshot) {
        return None;
    }
    let (was, before) = unresponsive_at(uuid, snapshot)?;
    // A clone would have a different host name.
    let left = before.identity.hostname == *hostname || !policy.servers.contains_key(was);
    left.then_some(was)
}

/// Moves the state of the server at `was` to `now`, where a probe that ended at `at` found it. The state that was
/// stored for `now` moves to the vacated address.
pub fn exchange(snapshot: &mut Snapshot, was: &ServerAddr, now: &ServerAddr, at: Mono) {
    rename(&mut snapshot.servers, was, now);
    if let Some(state) = snapshot.servers.get_mut(now) {
        // The pod was recreated, so count it as having been down even if no probe failed.
        state.unresponsive_probes = state.unresponsive_probes.max(1);
    }
    // The probe that found the moved server also shows that the displaced server is no longer at its address.
    let failure = Failure {
        at,
        kind: FailureKind::Silent,
        message: "a different server now responds at this address".to_owned(),
    };
    snapshot.apply(was, Err(failure));
    if let Some(primary) = &mut snapshot.primary {
        *primary = swapped(primary, was, now);
    }
}

/// Maps an address after a server has moved from `was` to `now`. The two addresses are swapped, so the server that was
/// known at `now` gets the vacated address.
pub fn swapped(addr: &ServerAddr, was: &ServerAddr, now: &ServerAddr) -> ServerAddr {
    match () {
        () if addr == was => now.clone(),
        () if addr == now => was.clone(),
        () => addr.clone(),
    }
}

/// Swaps the keys `was` and `now` in a map keyed by address.
pub fn rename<T>(known: &mut BTreeMap<ServerAddr, T>, was: &ServerAddr, now: &ServerAddr) {
    let before = std::mem::take(known).into_iter();
    known.extend(before.map(|(addr, value)| (swapped(&addr, was, now), value)));
}

/// Returns whether a disconnected channel of `replica` points to an outdated IP address of its source pod, which is now
/// at `source`.
///
/// Host names are excluded, because users configure them and they follow the pod. Replicas that are not pods are
/// excluded too, because the address that they use may still lead to the source.
pub fn misses(replica: &ServerAddr, channel: &Channel, source: &ServerAddr, policy: &Policy) -> bool {
    let ip = |addr: &ServerAddr| addr.host().parse::<IpAddr>().ok();
    let elsewhere = channel.source.as_ref().and_then(ip).is_some_and(|named| ip(source) != Some(named));
    policy.is_pod(source) && policy.is_pod(replica) && elsewhere && channel.receiver != Receiver::Running
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        model::{policy::ServerFacts, version::Version},
        testing::snapshot::{Cluster, addr, policy, uuid},
    };

    /// Returns a policy whose servers are pods with these addresses.
    fn of(pods: &[&str]) -> Policy {
        let pod = |name: &&str| (addr(name), ServerFacts { pod: true, ..ServerFacts::default() });
        Policy { servers: pods.iter().map(pod).collect(), ..policy() }
    }

    /// `r1` is dead, and `new` has its UUID.
    #[test]
    fn pod_counts_as_moved_only_if_it_cannot_be_at_its_old_address() {
        let mut cluster = Cluster::primary_and_replicas(1);
        cluster.add("new").observation.identity.uuid = uuid(2);
        cluster.fail("r1", FailureKind::Silent);
        let moved = |pods: &[&str], cluster: &mut Cluster| {
            super::moved(&addr("r1"), &uuid(2), &cluster.look(), &of(pods)).cloned()
        };
        assert_eq!(moved(&["p", "new"], &mut cluster), Some(addr("new")));
        assert_eq!(moved(&["p", "new", "r1"], &mut cluster), None, "the server may only be unreachable");
        assert_eq!(moved(&["p"], &mut cluster), None, "the new address is not a pod");
        cluster.server("r1").failure = None;
        assert_eq!(moved(&["p", "new"], &mut cluster), None, "the new pod is a clone");
        cluster.server("r1").observation.identity.uuid = uuid(9);
        assert_eq!(
            moved(&["p", "new", "r1"], &mut cluster),
            Some(addr("new")),
            "a different server now responds at this address"
        );
        cluster.fail("r1", FailureKind::Silent);
        assert_eq!(
            moved(&["p", "new", "r1"], &mut cluster),
            Some(addr("new")),
            "the server at the other address is unresponsive too"
        );
        cluster.add("copy").observation.identity.uuid = uuid(2);
        assert_eq!(moved(&["p", "new", "copy"], &mut cluster), None, "either pod may be the clone");
    }

    /// The UUID of `r1` appears at the address of `r2`.
    #[test]
    fn pod_is_recognized_at_another_pods_address_unless_it_may_be_a_clone() {
        let came_from = |host: &str, pods: &[&str], answers: bool| {
            let mut cluster = Cluster::primary_and_replicas(2);
            cluster.look();
            let mut seen = cluster.server("r1").observation.clone();
            host.clone_into(&mut seen.identity.hostname);
            cluster.server("r1").failure = (!answers).then_some(FailureKind::Silent);
            super::came_from(&addr("r2"), &seen, &cluster.look(), &of(pods)).cloned()
        };
        assert_eq!(
            came_from("r1", &["r1", "r2"], false),
            Some(addr("r1")),
            "another pod may have the old address by now"
        );
        assert_eq!(came_from("r3", &["r2"], false), Some(addr("r1")), "no pod has the old address");
        assert_eq!(
            came_from("r3", &["r1", "r2"], false),
            None,
            "the server may still be at its old address, unreachable"
        );
        assert_eq!(came_from("r1", &["r2"], true), None, "the server responds at its old address");
        assert_eq!(came_from("r1", &["r1"], false), None, "the new address is not a pod");
    }

    #[test]
    fn pod_is_identified_only_by_a_unique_uuid() {
        let mut cluster = Cluster::primary_and_replicas(1);
        let (ackers, uuids) = ([addr("r1")].into(), [(addr("r1"), uuid(2))].into());
        let written = Membership {
            source: addr("p"),
            acks: 1,
            ackers,
            uuids,
            persisted_read_only: Default::default(),
            protection: None,
        };
        let known = |cluster: &mut Cluster| {
            super::uuid(&addr("r1"), true, Some(&written), &cluster.look(), &of(&["r1"])).map(|(_, uuid)| uuid)
        };
        assert_eq!(known(&mut cluster), Some(uuid(2)));
        cluster.snapshot.adopt([&addr("r1")]);
        let deleted = |pods| super::uuid(&addr("r1"), false, None, &cluster.snapshot, &of(pods)).is_some();
        assert!(
            deleted(&["p"]) && !deleted(&[]),
            "the pod was deleted before its UUID was persisted, or the server never was a pod"
        );
        cluster.add("copy").observation.identity.uuid = uuid(2);
        assert_eq!(known(&mut cluster), None, "either pod may be the clone");
        cluster.server("copy").observation.identity.uuid = uuid(9);
        cluster.server("r1").observation.identity.version = Version::mariadb(10, 11, 6);
        assert_eq!(known(&mut cluster), None, "MariaDB has no UUID, whatever is persisted");
    }

    #[test]
    fn source_address_is_outdated_only_if_it_is_a_different_ip() {
        let mut channel = Cluster::primary_and_replicas(1).server("r1").observation.channels[0].clone();
        channel.receiver = Receiver::Connecting;
        let source = addr("10.0.0.1");
        let pod = ServerFacts { pod: true, ..ServerFacts::default() };
        let servers = [(source.clone(), pod.clone()), (addr("r1"), pod)].into();
        let policy = Policy { servers, ..policy() };
        let mut missed = |named: &str| {
            channel.source = Some(named.parse().unwrap());
            misses(&addr("r1"), &channel, &source, &policy)
        };
        assert!(missed("10.0.0.9:3306"));
        assert!(!missed("10.0.0.1:3307"), "only the port differs");
        assert!(!missed("name-of-p:3306"));
    }
}
