//! GTID sets of the primary that bound what it confirmed before an event: before semi-sync was in force, or before a
//! replica disconnected.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::{ServerState, Snapshot};
use crate::model::{
    gtid::GtidSet,
    id::ServerAddr,
    observation::{Observation, Receiver, SemiSyncSource},
    time::Mono,
};
use crate::rules::{Rule, holds};

/// Age from which a failover must not lose a transaction that the primary was seen to have, in milliseconds.
const LOSS_MAX_MS: u64 = 10_000;
/// Minimum time between two checkpoints, in milliseconds.
const CHECKPOINT_MS: u64 = 2000;

/// The primary's transactions from the time since which all its probes have shown some condition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watermark {
    since: Mono,
    /// The set of the second probe. The first may lack the commits that were running.
    set: Option<GtidSet>,
}

impl Watermark {
    /// Returns the watermark after a probe of the primary that shows the condition.
    fn advance(old: Option<Self>, primary: &Observation) -> Self {
        match old {
            None => Self { since: primary.at, set: None },
            Some(Self { since, set: None }) if primary.began() >= since && primary.at > since => {
                Self { since, set: Some(primary.executed.clone()) }
            }
            Some(old) => old,
        }
    }

    /// Checks whether a server has received all transactions of the watermark.
    pub fn is_on(&self, seen: &Observation) -> bool {
        self.set.as_ref().is_some_and(|set| seen.total().contains(set))
    }
}

/// The GTID sets that a writable server had during its last ten seconds.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Checkpoints(VecDeque<(Mono, GtidSet)>);

impl Checkpoints {
    pub(super) fn fold(&mut self, seen: &Observation) {
        let is_due = |(at, set): &(Mono, GtidSet)| seen.at.since_ms(*at) >= CHECKPOINT_MS && *set != seen.executed;
        if seen.settings.writable() && self.0.back().is_none_or(is_due) {
            self.0.retain(|(_, set)| seen.executed.contains(set));
            self.0.push_back((seen.at, seen.executed.clone()));
        } else if seen.settings.closed() && !seen.channels.is_empty() {
            self.0.clear();
        }
        while self.0.get(1).is_some_and(|(at, _)| seen.at.since_ms(*at) >= LOSS_MAX_MS) {
            self.0.pop_front();
        }
    }

    /// Returns what the server had ten seconds before its last response, or else at its first.
    pub fn oldest(&self) -> Option<&GtidSet> {
        self.0.front().map(|(_, set)| set)
    }

    /// Returns the time for which the server has committed nothing before the probe `seen`, in milliseconds.
    pub(crate) fn idle_ms(&self, seen: &Observation) -> u64 {
        self.0.back().filter(|(_, set)| *set == seen.executed).map_or(0, |(at, _)| seen.at.since_ms(*at))
    }

    /// Returns the newest set that the server had while it was writable.
    pub fn newest(&self) -> Option<&GtidSet> {
        self.0.back().map(|(_, set)| set)
    }
}

impl Snapshot {
    /// Returns the transactions of `primary` that are too old to be lost in a failover.
    pub fn required_set(&self, primary: &ServerAddr) -> Option<&GtidSet> {
        self.servers.get(primary)?.checkpoints.oldest()
    }

    /// Updates the watermarks of `Auto` from the latest probe of the primary, which is not in `self.servers`.
    pub(super) fn advance_watermarks(&mut self, primary: &Observation) {
        let Some(revision) = self.protection().map(|protection| protection.revision) else { return };
        let source = primary.semi_sync.source.as_ref();
        let (is_writable, is_lossless) = (primary.settings.writable(), source.is_some_and(SemiSyncSource::lossless));
        let progress = &mut self.ledger.progress;
        if is_writable && !is_lossless {
            progress.disproved = Some(revision);
        }
        let is_raised =
            is_writable && is_lossless && (primary.began() >= progress.lowered_until || !holds(Rule::OffExpires));
        progress.raised = is_raised.then(|| Watermark::advance(progress.raised.take(), primary));

        let members = self.ledger.ackers();
        let may_ack = |(addr, state): &(&ServerAddr, &ServerState)| {
            members.contains(*addr) || state.last.as_ref().is_some_and(|seen| seen.semi_sync.acknowledges())
        };
        let ackers = self.servers.iter().filter(may_ack).map(|(addr, _)| addr);
        let unlisted: Vec<_> = ackers.filter(|addr| self.lists_only(source, |other| other != *addr)).cloned().collect();
        for (addr, state) in &mut self.servers {
            let old = state.unlisted.take();
            state.unlisted = unlisted.contains(addr).then(|| Watermark::advance(old, primary));
        }
    }

    /// Checks whether every semi-sync connection of the primary, whose state is `source`, belongs to a server that
    /// `allowed` accepts. If the primary cannot identify them, the servers' own probes must account for their number.
    pub(crate) fn lists_only(&self, source: Option<&SemiSyncSource>, allowed: impl Fn(&ServerAddr) -> bool) -> bool {
        let Some(source) = source else { return true };
        let servers = || self.servers.iter().filter(|(addr, _)| allowed(addr)).map(|(_, state)| state);
        let is_known = |uuid: &String| servers().flat_map(|state| &state.last).any(|seen| seen.identity.uuid == *uuid);
        let is_connected = |seen: &&Observation| {
            let mut running = seen.channels.iter().filter(|channel| channel.receiver == Receiver::Running);
            // The primary is not among the servers while its probe is being applied.
            let from_primary = |channel| self.source_of(channel).is_none_or(|it| Some(it) == self.primary.as_ref());
            seen.semi_sync.replica_active && running.any(from_primary)
        };
        match &source.replicas {
            Some(named) => named.iter().all(is_known),
            None => {
                source.clients as usize <= servers().filter_map(ServerState::answering).filter(is_connected).count()
            }
        }
    }

    /// Checks whether the primary has stopped listing `addr` as a semi-sync replica, and one of `members` that responds
    /// has every transaction for which `addr` may have sent an ACK.
    pub(crate) fn is_relieved<'a>(&self, addr: &ServerAddr, members: impl IntoIterator<Item = &'a ServerAddr>) -> bool {
        let Some(unlisted) = self.servers.get(addr).and_then(|state| state.unlisted.as_ref()) else { return false };
        let others = members.into_iter().filter(|other| *other != addr);
        let mut probes = others.filter_map(|other| self.servers.get(other)?.answering());
        probes.any(|seen| unlisted.is_on(seen) || !holds(Rule::CopiedFirst))
    }
}
