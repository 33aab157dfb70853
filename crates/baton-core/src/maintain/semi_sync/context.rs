//! A semi-sync view of the cluster: which replicas could send ACKs, which do, and which are in the persisted
//! membership.

use std::collections::{BTreeMap, BTreeSet};

use super::selection::{Choice, Unmet, choose, cover, exclusion};
use crate::{
    failover::candidate,
    model::{
        gtid::GtidSet,
        id::ServerAddr,
        membership::Membership,
        observation::{Channel, Observation, Receiver},
        policy::{Policy, SemiSync},
        snapshot::{ServerState, Snapshot},
    },
};

/// Time for which a semi-sync replica may be unreachable before another replaces it, in milliseconds. It is longer than
/// a restart. If commits would block, the replica is replaced immediately.
const UNREACHABLE_MS: u64 = 30_000;

/// Inputs of all semi-sync decisions.
pub(super) struct Context<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) policy: &'a Policy,
    pub(super) spec: SemiSync,
    pub(super) primary: &'a ServerAddr,
    pub(super) seen: &'a Observation,
}

impl<'a> Context<'a> {
    /// Builds the inputs of semi-sync decisions. Returns `None` if Baton does not manage semi-sync, or if the primary
    /// is unknown or unreachable.
    pub(super) fn of(snapshot: &'a Snapshot, policy: &'a Policy) -> Option<Self> {
        let primary = snapshot.primary.as_ref()?;
        let seen = snapshot.answering(primary)?;
        Some(Self { snapshot, policy, spec: policy.semi_sync?, primary, seen })
    }

    /// Returns the persisted semi-sync membership, if it belongs to the current primary.
    pub(super) fn recorded(&self) -> Option<&'a Membership> {
        self.snapshot.ledger.newest().filter(|known| known.source == *self.primary)
    }

    /// Checks whether a user has stopped all changes to semi-sync, apart from lowering it.
    pub(super) fn is_suspended(&self) -> bool {
        self.policy.paused || self.policy.maintenance.contains(self.primary)
    }

    /// Returns the time for which commits have waited for ACKs while none completed, in milliseconds.
    pub(super) fn stuck_ms(&self) -> u64 {
        let since = self.snapshot.servers.get(self.primary).and_then(|state| state.stuck_since);
        since.map_or(0, |since| self.seen.at.since_ms(since))
    }

    /// Returns the primary's direct replicas that respond.
    pub(super) fn answering(&self) -> impl Iterator<Item = (&'a ServerAddr, &'a Observation)> {
        self.replicas().filter_map(|(addr, state)| Some((addr, state.answering()?)))
    }

    /// Returns the unreachable direct replicas that were semi-sync replicas at their last probe.
    pub(super) fn unreachable_semi_sync_replicas(&self) -> impl Iterator<Item = &'a ServerAddr> {
        let acked = |state: &ServerState| state.last.as_ref().is_some_and(|seen| seen.semi_sync.acknowledges());
        self.replicas().filter(move |(_, state)| state.answering().is_none() && acked(state)).map(|(addr, _)| addr)
    }

    fn replicas(&self) -> impl Iterator<Item = (&'a ServerAddr, &'a ServerState)> + use<'a> {
        let primary = self.primary;
        self.snapshot.replicas_of(primary).into_iter()
    }

    /// Checks whether a replica's own probe shows that it sends ACKs to the primary.
    pub(super) fn acknowledges(&self, seen: &Observation) -> bool {
        seen.semi_sync.replica_active && self.receives(seen)
    }

    /// Checks whether a replica's receiver is connected to the primary.
    pub(super) fn receives(&self, seen: &Observation) -> bool {
        let mut channels = seen.channels.iter();
        channels.any(|channel| {
            channel.receiver == Receiver::Running && self.snapshot.source_of(channel) == Some(self.primary)
        })
    }

    /// Counts the servers in `ackers` that send ACKs according to their own probes. If the primary lists its semi-sync
    /// replicas, they must be on that list too.
    pub(super) fn attached<'b>(&self, ackers: impl IntoIterator<Item = &'b ServerAddr>) -> usize {
        let named = self.seen.semi_sync.source.as_ref().and_then(|source| source.replicas.as_ref());
        let attached = |addr: &&ServerAddr| {
            let seen = self.snapshot.answering(addr);
            seen.is_some_and(|seen| {
                self.acknowledges(seen) && named.is_none_or(|named| named.contains(&seen.identity.uuid))
            })
        };
        ackers.into_iter().filter(attached).count()
    }

    /// Checks whether `count` replicas can send as many ACKs as the spec requires.
    pub(super) fn enough(&self, count: usize) -> bool {
        u32::try_from(count).unwrap_or(u32::MAX) >= self.spec.acks
    }

    /// Selects the semi-sync replicas. Current and persisted ones are kept, even while briefly unreachable, unless
    /// commits would block.
    pub(super) fn choice(&self) -> Choice {
        if let Some(other) = self.writable_co_primary().filter(|_| self.policy.auto) {
            return Choice { ackers: BTreeSet::new(), unmet: Some(Unmet::CoPrimary(other.clone())) };
        }
        let kept: BTreeSet<_> = match self.recorded() {
            Some(known) => known.ackers.clone(),
            None => {
                let here = self.answering().filter(|(_, seen)| self.acknowledges(seen)).map(|(addr, _)| addr);
                here.chain(self.unreachable_semi_sync_replicas()).cloned().collect()
            }
        };
        let here = |state: &ServerState| state.answering().is_some_and(|seen| self.receives(seen));
        let soon = |addr: &ServerAddr, state: &ServerState| {
            let away_ms = state.failing_since.map_or(0, |since| self.snapshot.at.since_ms(since));
            // If writes go on without a member, one that is down or was stopped need not be waited for.
            let stopped = |seen: &Observation| seen.channels.iter().all(|it| it.receiver == Receiver::Stopped);
            let is_restarting = self.snapshot.ledger.may_begin(addr, state.last.as_ref().map(Observation::began));
            let is_gone = state.refuses_connections() || state.answering().is_some_and(stopped) && !is_restarting;
            kept.contains(addr) && away_ms < UNREACHABLE_MS && !(self.spec.lowers && is_gone)
        };
        let present = self.choose(&kept, |addr, state| here(state) || soon(addr, state));
        // While no commit waits for ACKs, a member has time to reconnect.
        let is_off = self.spec.lowers && self.seen.semi_sync.source.as_ref().is_none_or(|source| !source.enabled);
        let connects = |channel: &Channel| channel.receiver == Receiver::Connecting && channel.receiver_error.is_none();
        let serves = |state: &ServerState| {
            here(state) || is_off && state.answering().is_some_and(|seen| seen.channels.iter().any(connects))
        };
        let serve = present.ackers.iter().filter(|addr| self.snapshot.servers.get(*addr).is_some_and(serves)).count();
        if self.enough(serve) || present.unmet.as_ref().is_some_and(Unmet::hopeless) {
            return present;
        }
        let now = self.choose(&kept, |_, state| here(state));
        let both: BTreeSet<_> = present.ackers.union(&now.ackers).cloned().collect();
        let ackers = if self.covered(&both) { both } else { now.ackers };
        Choice { ackers, unmet: now.unmet }
    }

    /// Returns a writable server from which the primary replicates. No ACK protects its commits.
    fn writable_co_primary(&self) -> Option<&'a ServerAddr> {
        let running = self.seen.channels.iter().filter(|channel| channel.receiver != Receiver::Stopped);
        let mut sources = running.filter_map(|channel| self.snapshot.source_of(channel));
        sources.find(|addr| self.snapshot.last(addr).is_some_and(|seen| seen.settings.writable()))
    }

    fn choose(&self, kept: &BTreeSet<ServerAddr>, who: impl Fn(&ServerAddr, &ServerState) -> bool) -> Choice {
        let may = |addr: &ServerAddr, state| {
            self.policy.exclusion_reason(addr).is_none() && !self.errant(addr) && who(addr, state)
        };
        let may = self.replicas().filter(|(addr, state)| may(addr, state));
        let may: BTreeMap<_, _> = may.filter_map(|(addr, state)| Some((addr, state.last.as_ref()?))).collect();
        choose((self.primary, self.seen), &may, kept, self.policy, self.spec)
    }

    /// Checks whether the primary and any `spec.acks` of the replicas in `ackers` span the required number of zones.
    pub(super) fn covered(&self, ackers: &BTreeSet<ServerAddr>) -> bool {
        let zone = |addr: &ServerAddr| candidate::facts_of(addr, self.snapshot.last(addr), self.policy).zone;
        let zones: Vec<_> = ackers.iter().map(zone).collect();
        cover(zones.iter().map(Option::as_deref), zone(self.primary).as_deref(), self.spec)
    }

    /// Returns the replicas other than the selected ones (`wanted`) that send ACKs, or would after reconnecting.
    pub(super) fn strays(&self, wanted: &BTreeSet<ServerAddr>) -> Vec<(&'a ServerAddr, &'a Observation)> {
        let acks = |seen: &Observation| seen.semi_sync.replica_active || seen.semi_sync.replica_enabled == Some(true);
        let stray = |(addr, seen): &(&ServerAddr, &Observation)| !wanted.contains(*addr) && acks(seen);
        self.answering().filter(stray).collect()
    }

    /// Returns why a replica should not be sending ACKs.
    pub(super) fn why_unwanted(&self, addr: &ServerAddr, seen: &Observation) -> &'static str {
        let errant = self.errant(addr).then_some("the server has errant transactions");
        exclusion(addr, seen, self.policy).or(errant).unwrap_or("enough other replicas are selected")
    }

    /// Checks whether a server replicated directly from the primary at its last probe.
    pub(super) fn is_direct(&self, server: &ServerAddr) -> bool {
        self.replicas().any(|(addr, _)| addr == server)
    }

    /// Checks whether a server can no longer send ACKs to the primary, even with semi-sync enabled: it is reachable,
    /// and has no source or replicates from another replica of the primary.
    pub(super) fn has_left(&self, state: &ServerState) -> bool {
        // A server with any other source has not left: it may be repointed to the primary at any moment, with semi-sync
        // still enabled.
        let below = |source: &ServerAddr| source != self.primary && self.snapshot.leads_to(source, self.primary);
        let elsewhere = |channel: &Channel| self.snapshot.source_of(channel).is_some_and(below);
        state.answering().is_some_and(|seen| seen.channels.iter().all(elsewhere))
    }

    /// Checks whether at least `spec.acks` of the replicas in `ackers` have all of a server's transactions, except its
    /// errant ones.
    pub(super) fn copied(&self, state: &ServerState, ackers: &BTreeSet<ServerAddr>) -> bool {
        let Some(seen) = state.answering().filter(|_| state.forgot.is_none()) else { return false };
        let all = seen.total().subtract(&self.errant_on(state));
        let has = |addr: &&ServerAddr| self.snapshot.last(addr).is_some_and(|seen| seen.total().contains(&all));
        self.enough(ackers.iter().filter(has).count())
    }

    /// Checks whether a replica has errant transactions. It could not be promoted then, so its ACKs must not count.
    fn errant(&self, addr: &ServerAddr) -> bool {
        self.snapshot.servers.get(addr).is_some_and(|state| !self.errant_on(state).is_empty())
    }

    /// Returns the transactions of a replica that the primary lacks. Those that originate on the primary are ignored,
    /// because it may still be committing them.
    fn errant_on(&self, state: &ServerState) -> GtidSet {
        self.seen.not_originated(&state.errant)
    }
}
