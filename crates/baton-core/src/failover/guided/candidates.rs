//! Evaluates one server as the new primary of a guided recovery: whether it may be promoted, what would be lost, and
//! which servers could follow it.

use std::collections::{BTreeMap, BTreeSet};

use super::{Situation, loss};
use crate::{
    failover::candidate::{self, EMPTY},
    maintain::semi_sync::selection,
    model::{
        durability::Durability,
        gtid::GtidSet,
        id::ServerAddr,
        observation::{Channel, GtidMode, Observation, Receiver},
        policy::{PromotionRule, Within},
        version::Flavor,
    },
};

/// A responding server, and its latest probe.
pub(super) type Server<'a> = (&'a ServerAddr, &'a Observation);

impl Situation<'_> {
    /// Returns why a server cannot become the primary. The rules of the spec do not depose the current primary.
    pub(super) fn exclusion(&self, (addr, seen): Server<'_>) -> Option<String> {
        let others: Vec<_> = self.responding().filter(|(other, _)| *other != addr).map(|(_, other)| other).collect();
        let delayed = |channel: &Channel| channel.delay_s > 0 && !channel.drained(&seen.executed);
        let stays = self.primary() == Some(addr);
        let reason = match () {
            () if seen.identity.version.flavor == Flavor::MariaDb => {
                "MariaDB's GTID positions do not show which transactions two servers share"
            }
            () if seen.settings.gtid_mode != GtidMode::On => "GTIDs are not enabled (gtid_mode is not ON)",
            () if !seen.settings.log_bin || !seen.settings.log_replica_updates && !stays => {
                "log_bin or log_replica_updates is disabled"
            }
            () if seen.total().is_empty() && others.iter().any(|other| !other.total().is_empty()) => EMPTY,
            () if seen.channels.iter().any(|channel| channel.filtered) => "replication filters are set",
            () if seen.channels.iter().any(delayed) => "replication is delayed (SOURCE_DELAY is set)",
            () if stays && !self.policy.rebuilding.contains(addr) => return loss::unexportable(seen, &others),
            () if let Some(reason) = self.policy.exclusion_reason(addr) => reason,
            () if seen.is_multi_source() => "the server also replicates from another cluster",
            () if candidate::rule_of(addr, seen, self.policy) == PromotionRule::MustNot => {
                "the promotion rule is MustNot"
            }
            () if self.is_elsewhere((addr, seen)) => "promotion.within forbids the server's zone or region",
            () => return loss::unexportable(seen, &others),
        };
        Some(reason.to_owned())
    }

    /// Checks whether a server is known to be outside the location to which `promotion.within` limits the primary.
    fn is_elsewhere(&self, (addr, seen): Server<'_>) -> bool {
        let Some(primary) = self.primary() else { return false };
        let old = candidate::facts_of(primary, self.snapshot.last(primary), self.policy);
        let own = candidate::facts_of(addr, Some(seen), self.policy);
        let places = match self.policy.promotion.within {
            Within::Anywhere => None,
            Within::Region => old.region.zip(own.region),
            Within::Zone => old.zone.zip(own.zone),
        };
        places.is_some_and(|(old, own)| old != own)
    }

    /// Returns the transactions of the server at `addr` that are discarded if `chosen` becomes the primary. Those that
    /// `chosen` is about to receive from a responding source are not.
    pub(super) fn discarded(&self, addr: &ServerAddr, (primary, chosen): Server<'_>) -> GtidSet {
        let Some(seen) = self.snapshot.last(addr) else {
            return self.recorded_set(addr).map(|set| set.subtract(&loss::kept(chosen))).unwrap_or_default();
        };
        if addr == primary {
            return chosen.total().subtract(&loss::kept(chosen));
        }
        let source = |channel: &Channel| self.snapshot.answering(self.snapshot.source_of(channel)?);
        let sources = chosen.channels.iter().filter(|channel| channel.replicates()).filter_map(source);
        sources.fold(loss::missing_on(chosen, seen), |left, source| {
            let left = left.subtract(&source.executed);
            if source.settings.closed() { left } else { source.not_originated(&left) }
        })
    }

    /// Returns why a server that has nothing to discard would not replicate from `chosen`.
    pub(super) fn cannot_follow(&self, (addr, seen): Server<'_>, chosen: &Observation) -> Option<String> {
        let stopped = seen.channels.iter().all(|channel| channel.receiver == Receiver::Stopped);
        let rests = self.policy.exclusion_reason(addr).filter(|_| stopped || self.policy.rebuilding.contains(addr));
        match () {
            () if let Some(reason) = rests => Some(reason.to_owned()),
            () if seen.channels.is_empty() && seen.blank(&chosen.executed) => Some(EMPTY.to_owned()),
            () if loss::has_failed_applier(seen) => Some("the applier thread stopped with an error".to_owned()),
            () => candidate::cannot_follow(seen, chosen, &seen.total()),
        }
    }

    /// Returns the number of ACKs for which the cluster's commits are meant to wait.
    pub(super) fn wanted_acks(&self, (addr, chosen): Server<'_>) -> u32 {
        if let Some(spec) = self.policy.semi_sync {
            return spec.on(chosen.identity.version).acks;
        }
        // A fence disables semi-sync, so only the record of the interrupted recovery may still know the count.
        let recorded = self.interrupted().map_or(0, |record| record.wait_count);
        let found = self.primary().into_iter().chain([addr]).map(|it| Durability::found(self.snapshot, it).wait_count);
        found.fold(recorded, u32::max)
    }

    /// Selects the semi-sync replicas of `chosen` among its `followers`. Returns none if there are too few.
    pub(super) fn semi_sync_replicas(&self, chosen: Server<'_>, followers: &[Server<'_>]) -> BTreeSet<ServerAddr> {
        let wanted = usize::try_from(self.wanted_acks(chosen)).unwrap_or(usize::MAX);
        let able = |(addr, seen): &Server<'_>| {
            seen.semi_sync.replica_enabled.is_some() && self.policy.exclusion_reason(addr).is_none()
        };
        let able: BTreeMap<_, _> = followers.iter().copied().filter(able).collect();
        let current = able.iter().filter(|(_, seen)| seen.semi_sync.acknowledges());
        let current: BTreeSet<_> = current.map(|(addr, _)| (*addr).clone()).collect();
        let selected = match self.policy.semi_sync {
            Some(spec) => {
                selection::choose(chosen, &able, &current, self.policy, spec.on(chosen.1.identity.version)).ackers
            }
            None if current.len() >= wanted => current,
            None => able.into_keys().cloned().collect(),
        };
        let works = wanted > 0 && selected.len() >= wanted && chosen.1.semi_sync.source.is_some();
        if works { selected } else { BTreeSet::new() }
    }

    /// Returns the transactions of a server that provably no client saw commit.
    ///
    /// These are commits that still wait for an ACK, and those that crash recovery added to the old primary of the open
    /// failover (M6), if they are on none of a quorum of its semi-sync replicas.
    pub(super) fn never_confirmed(&self, (addr, seen): Server<'_>) -> GtidSet {
        let waiting = loss::uncommitted(seen);
        let restarted = seen.settings.super_read_only && !seen.settings.offline_mode;
        let record = self.open().filter(|record| record.old_primary == *addr && record.lossless && restarted);
        let Some((record, before)) = record.and_then(|record| Some((record, record.old_primary_set.as_ref()?))) else {
            return waiting;
        };
        let intact = |other: &ServerAddr| self.snapshot.servers.get(other).is_some_and(|state| state.forgot.is_none());
        let others: Vec<_> = self.responding().filter(|(other, _)| *other != addr && intact(other)).collect();
        if !record.durability().fenced_by(others.iter().map(|(other, _)| *other)) {
            return waiting;
        }
        let added = seen.executed.of_source(&seen.identity.uuid).subtract(before);
        waiting.union(&others.iter().fold(added, |left, (_, other)| left.subtract(&other.total())))
    }
}
