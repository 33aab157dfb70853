//! Errant transactions: transactions on a replica that did not come from the old primary.
//!
//! A replica that has any is not promoted, and they are ignored when the GTID sets of replicas are compared.

use super::{SelectionInput, co_primary};
use crate::model::{gtid::GtidSet, id::ServerAddr, observation::Observation, version::Flavor};

/// Returns the errant transactions of a replica.
///
/// A transaction is not errant if it was seen on the old primary or came through one of its outside feeds (channels
/// from outside the cluster). Nor is it if it was written by the old primary, a writable co-primary, or a server that
/// this recovery chose earlier. On MariaDB the result is keyed by domain and server ID, and its sequence numbers may
/// include some that other servers used.
pub(super) fn errant(input: &SelectionInput<'_>, addr: &ServerAddr, seen: &Observation) -> GtidSet {
    let source_uuid = || seen.channels.iter().find_map(|channel| channel.source_uuid.as_deref());
    let old_uuid = input.old_uuid.or_else(source_uuid);
    let unseen = match seen.identity.version.flavor {
        Flavor::MySql => seen.total().subtract(&known_on_old_primary(input, addr)),
        // Without the old primary's server ID, its writes since the last probe cannot be distinguished from errant
        // ones.
        Flavor::MariaDb if old_uuid.is_none() => GtidSet::default(),
        Flavor::MariaDb => unseen_in_binlog(input, seen),
    };
    let unseen = unseen.subtract(&from_feeds(input, seen, &unseen));
    let co_primary = co_primary::find_writable(input).map(|(_, seen)| seen.identity.uuid.as_str());
    let others = input.chosen_before.iter().map(String::as_str).chain(co_primary);
    old_uuid.into_iter().chain(others).fold(unseen, |left, uuid| left.subtract(&left.of_source(uuid)))
}

/// Returns the transactions in `unseen` that reached the old primary after its last probe through an outside feed (a
/// replication channel from outside the cluster).
fn from_feeds(input: &SelectionInput<'_>, seen: &Observation, unseen: &GtidSet) -> GtidSet {
    if unseen.is_empty() || input.old.is_some_and(|old| old.outside.channels.is_empty()) {
        return GtidSet::default();
    }
    // The feed's source may have changed, or this operator may never have probed the old primary. A transaction that
    // the replica received, and that no replica wrote, can only have come through the feed.
    let received = seen.channels.iter().fold(GtidSet::default(), |all, channel| all.union(&channel.received));
    let not_received = match seen.identity.version.flavor {
        Flavor::MySql => unseen.subtract(&received),
        // On MariaDB, `unseen` is keyed by domain and server ID, but a received position only by domain.
        Flavor::MariaDb => unseen.beyond(&received),
    };
    let replicas = input.replicas.values().map(|replica| replica.identity.uuid.as_str());
    let received = replicas.fold(unseen.subtract(&not_received), |left, uuid| left.subtract(&left.of_source(uuid)));
    received.union(&input.old.map(|old| old.originated(unseen)).unwrap_or_default())
}

/// Returns the old primary's known GTID set. If it is unknown, returns the union of the other replicas' executed sets.
fn known_on_old_primary(input: &SelectionInput<'_>, addr: &ServerAddr) -> GtidSet {
    input.old_set.cloned().unwrap_or_else(|| {
        let others = input.replicas.iter().filter(|(other, _)| *other != addr);
        others.fold(GtidSet::default(), |known, (_, other)| known.union(&other.executed))
    })
}

/// Returns the transactions in a MariaDB replica's binary log that the old primary was not seen to have.
fn unseen_in_binlog(input: &SelectionInput<'_>, seen: &Observation) -> GtidSet {
    // The old primary's binary log state is usable only if it logs replicated transactions. Otherwise it would appear
    // to lack them.
    let logs = |old: &&Observation| old.settings.log_bin && old.settings.log_replica_updates;
    match (input.old.filter(logs), input.old_set) {
        (Some(old), _) => seen.written.binlog_extra(&old.written),
        // An executor that never probed the old primary uses the GTID position persisted in the `MysqlFailover` record.
        (None, Some(set)) => seen.written.beyond(set),
        (None, None) => GtidSet::default(),
    }
}

/// Returns the received and executed transactions of a server, without the errant ones.
pub(super) fn clean_total(input: &SelectionInput<'_>, addr: &ServerAddr, seen: &Observation) -> GtidSet {
    let errant = errant(input, addr, seen);
    // On MariaDB, an errant transaction replaces the position of its domain and hides how far replication got. The
    // applier's position is unaffected, so use that.
    let applied = seen.channels.iter().find_map(|channel| channel.applied.clone());
    match applied.filter(|_| !errant.is_empty()) {
        Some(executed) => Observation { executed, ..seen.clone() }.total(),
        None => seen.total().subtract(&errant),
    }
}
