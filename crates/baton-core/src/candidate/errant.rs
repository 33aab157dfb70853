//! Transactions of a replica that are none of the old primary's: who has any is not chosen, and what the others have is not
//! measured by them.

use super::{Ballot, co_primary};
use crate::{gtid::GtidSet, id::ServerAddr, observation::Observation, version::Flavor};

/// Transactions of a replica that cannot come from the old primary: neither written by it nor seen on
/// it, nor written by a co-primary that accepts writes. Of MariaDB by domain and server, with numbers that others may
/// have used.
pub(super) fn errant(ballot: &Ballot<'_>, addr: &ServerAddr, seen: &Observation) -> GtidSet {
    let source_uuid = || seen.channels.iter().find_map(|channel| channel.source_uuid.as_deref());
    let old_uuid = ballot.old_uuid.or_else(source_uuid);
    let unseen = match seen.identity.version.flavor {
        Flavor::MySql => seen.total().subtract(&shown(ballot, addr)),
        // Without its number nobody can tell what it wrote since it was seen.
        Flavor::MariaDb if old_uuid.is_none() => GtidSet::default(),
        Flavor::MariaDb => unseen_in_binlog(ballot, seen),
    };
    let unseen = unseen.subtract(&fed(ballot, seen, &unseen));
    let co_primary = co_primary::open(ballot).map(|(_, seen)| seen.identity.uuid.as_str());
    let others = ballot.chosen_before.iter().map(String::as_str).chain(co_primary);
    old_uuid.into_iter().chain(others).fold(unseen, |left, uuid| left.subtract(&left.of_source(uuid)))
}

/// The part of `unseen` that came through an outside feed of the old primary after its last probe.
fn fed(ballot: &Ballot<'_>, seen: &Observation, unseen: &GtidSet) -> GtidSet {
    if unseen.is_empty() || ballot.old.is_some_and(|old| old.outside.channels.is_empty()) {
        return GtidSet::default();
    }
    // The feed's source may have changed, or this operator never saw the old primary. A transaction that the replica received
    // and that no replica wrote can only have come from there.
    let received = seen.channels.iter().fold(GtidSet::default(), |all, channel| all.union(&channel.received));
    let not_received = match seen.identity.version.flavor {
        Flavor::MySql => unseen.subtract(&received),
        // `unseen` names domains and servers, and a received position only domains.
        Flavor::MariaDb => unseen.beyond(&received),
    };
    let replicas = ballot.replicas.values().map(|replica| replica.identity.uuid.as_str());
    let received = replicas.fold(unseen.subtract(&not_received), |left, uuid| left.subtract(&left.of_source(uuid)));
    received.union(&ballot.old.map(|old| old.originated(unseen)).unwrap_or_default())
}

/// What the old primary is known to have had; where nobody knows, what the other replicas have.
fn shown(ballot: &Ballot<'_>, addr: &ServerAddr) -> GtidSet {
    ballot.old_set.cloned().unwrap_or_else(|| {
        let others = ballot.replicas.iter().filter(|(other, _)| *other != addr);
        others.fold(GtidSet::default(), |known, (_, other)| known.union(&other.executed))
    })
}

/// What the binary log of a replica holds and the old primary was not seen to have.
fn unseen_in_binlog(ballot: &Ballot<'_>, seen: &Observation) -> GtidSet {
    // What it replicated must be in its own binary log, or it would seem to lack it.
    let logs = |old: &&Observation| old.settings.log_bin && old.settings.log_replica_updates;
    match (ballot.old.filter(logs), ballot.old_set) {
        (Some(old), _) => seen.written.binlog_extra(&old.written),
        // Whoever never saw it knows from the record how far it was.
        (None, Some(set)) => seen.written.beyond(set),
        (None, None) => GtidSet::default(),
    }
}

/// What a server has of the old primary's.
pub(super) fn clean_total(ballot: &Ballot<'_>, addr: &ServerAddr, seen: &Observation) -> GtidSet {
    let errant = errant(ballot, addr, seen);
    // A position of MariaDB ends with them, whatever came before; that of the applier does not.
    let applied = seen.channels.iter().find_map(|channel| channel.applied.clone());
    match applied.filter(|_| !errant.is_empty()) {
        Some(executed) => Observation { executed, ..seen.clone() }.total(),
        None => seen.total().subtract(&errant),
    }
}
