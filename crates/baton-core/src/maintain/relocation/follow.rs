//! Checks whether a replica can replicate from another server, based on the observations of both.
//!
//! Only GTID replication is supported, because a file and position cannot be translated to another server's binary log.

use crate::model::{
    observation::{GtidMode, Observation},
    version::Flavor,
};

/// The reason why a replica cannot replicate from a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Obstacle {
    /// A temporary obstacle that resolves by itself.
    NotYet(String),
    /// A permanent obstacle.
    Never(String),
}

impl Obstacle {
    /// Returns the reason as a sentence about the replica.
    pub fn reason(&self) -> &str {
        match self {
            Self::NotYet(reason) | Self::Never(reason) => reason,
        }
    }
}

/// Returns the obstacle that keeps `replica` from replicating from `source`, if any. `source` is `primary` or a server
/// below it. Transactions that `source` lacks are no obstacle on MySQL if the primary has them, because `source` will
/// receive them.
pub fn obstacle(replica: &Observation, source: &Observation, primary: &Observation) -> Option<Obstacle> {
    let never = |reason: &str| Some(Obstacle::Never(reason.to_owned()));
    if let Some(reason) = incompatibility(replica, source) {
        return never(reason);
    }
    let own = replica.total();
    if replica.identity.version.flavor == Flavor::MariaDb {
        // A MariaDB source rejects a replica whose position it has not reached yet.
        let there = source.executed.contains(&own);
        return (!there)
            .then(|| Obstacle::NotYet("the replica is ahead of the new source, which must catch up first".to_owned()));
    }
    let known = source.total().union(&primary.executed).union(&primary.originated(&own));
    let extra = own.subtract(&known);
    let lost_by_source = own.of_source(&source.identity.uuid).subtract(&source.executed);
    match () {
        () if !extra.is_empty() => {
            never("the replica has transactions that neither the new source nor the primary has")
        }
        // A source rejects a replica that has more of the source's own transactions than the source has (error 1236).
        // The primary is exempt, because it may still be committing them.
        () if !lost_by_source.is_empty() && source.identity.uuid != primary.identity.uuid => {
            never("the replica has transactions that originate on the new source but are missing there")
        }
        () if !own.contains(&source.purged) => {
            never("the replica needs transactions that the new source has purged from its binary logs")
        }
        () => None,
    }
}

/// Returns an incompatibility in the versions, identities or settings of the two servers, if any.
fn incompatibility(replica: &Observation, source: &Observation) -> Option<&'static str> {
    let gtid = |seen: &Observation| seen.settings.gtid_mode == GtidMode::On;
    let logs = replica.settings.log_bin && replica.settings.log_replica_updates;
    match () {
        () if replica.identity.version.flavor != source.identity.version.flavor => {
            Some("one server is MySQL and the other is MariaDB")
        }
        () if replica.identity.server_id == source.identity.server_id => {
            Some("the replica has the same server_id as the new source")
        }
        () if replica.identity.uuid == source.identity.uuid => {
            Some("the replica has the same server_uuid as the new source")
        }
        () if replica.identity.version.series() < source.identity.version.series() => {
            Some("the replica runs an older version than the new source")
        }
        () if logs && replica.settings.binlog_format < source.settings.binlog_format => {
            Some("the replica's binlog_format cannot log the events of the new source's binlog_format")
        }
        () if !gtid(replica) || !gtid(source) || replica.channels.iter().any(|channel| !channel.auto_position) => Some(
            "GTID auto-positioning is not in use, and a binary log file and position is not valid on another source",
        ),
        () => None,
    }
}
