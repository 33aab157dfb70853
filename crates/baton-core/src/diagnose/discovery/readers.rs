//! Distinguishes binlog readers from replicas on servers whose process list shows both alike, such as MariaDB.
//!
//! Every replica registers with its source before it reads the binary log, and `SHOW REPLICAS` lists it. `mysqlbinlog`
//! and most change data capture tools do not register. A registration shows `report_host`, which need not be the host
//! that the replica connects from. While an unknown replica cannot be matched to a connection, every connection may be
//! that replica's.

use std::collections::BTreeSet;

use crate::model::{
    id::ServerAddr,
    observation::{Downstream, Observation},
    snapshot::{ServerState, Snapshot},
};

/// Returns the client hosts of the connections that read the source's binary log and are not identified by a UUID.
fn connections(source: &Observation) -> impl Iterator<Item = &str> {
    let unidentified = source.downstream.iter().filter(|below| below.port.is_none() && below.uuid.is_none());
    unidentified.map(|below| below.host.as_str())
}

/// Whether a known server has the `server_id` of this entry in `SHOW REPLICAS`.
fn has_id(state: &ServerState, replica: &Downstream) -> bool {
    state.last.as_ref().is_some_and(|seen| replica.server_id == Some(seen.identity.server_id))
}

/// The hosts that a registered replica may connect from: the registered one, and that of a known server with its
/// `server_id`.
fn hosts<'a>(snapshot: &'a Snapshot, replica: &'a Downstream) -> impl Iterator<Item = &'a str> {
    let known = snapshot.servers.iter().filter(|(_, state)| has_id(state, replica));
    known.map(|(addr, _)| addr.host()).chain([replica.host.as_str()])
}

/// Whether one of the connections that read the source's binary log comes from a host of this replica.
fn is_matched(snapshot: &Snapshot, source: &Observation, replica: &Downstream) -> bool {
    hosts(snapshot, replica).any(|own| connections(source).any(|host| host.eq_ignore_ascii_case(own)))
}

/// Whether the connection from `host` may belong to a replica that Baton does not know at that address.
pub(super) fn may_be_new_replica(snapshot: &Snapshot, (addr, source): (&ServerAddr, &Observation), host: &str) -> bool {
    let Some(registered) = &source.setup.registered else { return true };
    let follows = |seen: &Observation| seen.channels.iter().any(|channel| snapshot.source_of(channel) == Some(addr));
    let is_known = |replica: &Downstream| {
        snapshot.servers.values().any(|state| has_id(state, replica) && state.answering().is_some_and(follows))
    };
    let mut unknown = registered.iter().filter(|replica| !is_known(replica));
    unknown.any(|replica| replica.host.eq_ignore_ascii_case(host) || !is_matched(snapshot, source, replica))
}

/// The hosts that read the source's binary log and belong to no registered replica and no known server.
pub fn unregistered(snapshot: &Snapshot, source: &Observation) -> BTreeSet<String> {
    let all_matched = |all: &&Vec<Downstream>| all.iter().all(|replica| is_matched(snapshot, source, replica));
    let Some(registered) = source.setup.registered.as_ref().filter(all_matched) else { return BTreeSet::new() };
    let replicas: BTreeSet<_> =
        registered.iter().flat_map(|replica| hosts(snapshot, replica)).map(str::to_ascii_lowercase).collect();
    // A replica whose `report_host` is too long does not register, but may be known from the spec.
    let is_member =
        |host: &str| snapshot.servers.iter().any(|(addr, state)| addr.host() == host && state.last.is_some());
    connections(source)
        .map(str::to_ascii_lowercase)
        .filter(|host| !replicas.contains(host) && !is_member(host))
        .collect()
}
