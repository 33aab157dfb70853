//! Finds and ranks the servers that can be a new source for a replica.

use std::collections::BTreeSet;

use crate::{
    failover::candidate,
    model::{
        gtid::GtidSet,
        id::ServerAddr,
        observation::{GtidMode, Observation},
        policy::{Policy, PromotionRule},
        snapshot::Snapshot,
        topology::Topology,
    },
};

/// The inputs for choosing new replication sources.
#[derive(Debug, Clone, Copy)]
pub(super) struct Context<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) topology: &'a Topology,
    pub(super) policy: &'a Policy,
    /// The primary and its latest observation. The primary responds.
    pub(super) primary: (&'a ServerAddr, &'a Observation),
    /// The intermediate primary that failed.
    pub(super) lost: &'a ServerAddr,
    /// The replicas of the failed server. They cannot be a source until they have been moved.
    pub(super) orphans: &'a BTreeSet<ServerAddr>,
}

impl<'a> Context<'a> {
    pub(super) fn answering(&self, addr: &ServerAddr) -> Option<&'a Observation> {
        self.snapshot.answering(addr)
    }

    /// Returns the other replicas of the failed server's source.
    pub(super) fn siblings(&self) -> BTreeSet<&'a ServerAddr> {
        let members = &self.topology.members;
        let sources = members.get(self.lost).map(|member| &member.sources);
        let replicas = sources.into_iter().flatten().flat_map(|source| self.topology.replicas(source));
        replicas.filter(|addr| *addr != self.lost && !self.orphans.contains(*addr)).collect()
    }

    /// Returns the chain of sources above the failed server, nearest first and the primary last.
    pub(super) fn above(&self) -> Vec<&'a ServerAddr> {
        let mut found = Vec::new();
        let mut at = self.lost;
        while let Some(next) = self.source_of(at).filter(|next| !found.contains(next) && *next != self.primary.0) {
            found.push(next);
            at = next;
        }
        found.push(self.primary.0);
        found
    }

    fn source_of(&self, addr: &ServerAddr) -> Option<&'a ServerAddr> {
        let (addr, member) = self.topology.members.get_key_value(addr)?;
        member.sources.iter().find(|source| *source != addr)
    }

    /// Returns the reason why a server should not be used as a replication source, or `None` if it is a reliable one.
    pub(super) fn unfit(&self, addr: &ServerAddr) -> Option<String> {
        let state = self.snapshot.servers.get(addr)?;
        let Some(seen) = state.answering() else { return Some("the server does not respond".to_owned()) };
        let reason = match () {
            () if let Some(reason) = self.policy.exclusion_reason(addr) => reason,
            () if seen.refuses_new.is_some() => "the server does not accept new connections",
            () if !seen.settings.log_bin => "binary logging is disabled (log_bin=OFF)",
            () if seen.settings.gtid_mode != GtidMode::On => "GTIDs are not enabled (gtid_mode is not ON)",
            () if addr == self.primary.0 => return None,
            () if !self.errant(addr).is_empty() => "the server has errant transactions",
            () if !seen.settings.log_replica_updates => {
                "replicated transactions are not written to the binary log (log_replica_updates=OFF)"
            }
            () if seen.channels.len() != 1 || seen.is_multi_source() => {
                "the server does not have exactly one replication source"
            }
            () if seen.channels.iter().any(|channel| channel.filtered) => "replication filters are set",
            () if seen.channels.iter().any(|channel| channel.delay_s > 0) => {
                "replication is delayed (SOURCE_DELAY is set)"
            }
            () if !replicates(seen) => "replication is not running",
            () if !self.fed(addr) => "the chain of replication from the primary to this server is broken",
            () => return None,
        };
        Some(reason.to_owned())
    }

    /// Returns the server's errant transactions. Excludes those that originate on the primary, which may still be
    /// committing them.
    pub(super) fn errant(&self, addr: &ServerAddr) -> GtidSet {
        let errant = self.snapshot.servers.get(addr).map(|state| state.errant.clone()).unwrap_or_default();
        self.primary.1.not_originated(&errant)
    }

    /// Returns whether a chain of running replication leads from the primary to this server, without passing through
    /// the failed server or its replicas.
    fn fed(&self, addr: &ServerAddr) -> bool {
        let mut passed = BTreeSet::new();
        let mut at = addr;
        while at != self.primary.0 {
            let seen = self.answering(at).filter(|seen| replicates(seen));
            let free = at != self.lost && !self.orphans.contains(at) && passed.insert(at);
            match (seen, free, self.source_of(at)) {
                (Some(_), true, Some(source)) => at = source,
                _ => return false,
            }
        }
        true
    }

    /// Returns whether two servers are in the same zone and region.
    pub(super) fn near(&self, a: &ServerAddr, b: &ServerAddr) -> bool {
        let place = |addr: &ServerAddr| {
            let facts = candidate::facts_of(addr, self.snapshot.last(addr), self.policy);
            (facts.zone, facts.region)
        };
        place(a) == place(b)
    }

    /// Returns the sort key of a source for a replica, lowest best: same region first, then by promotion rule, then by
    /// oldest version.
    pub(super) fn rank(&self, replica: &ServerAddr, source: &ServerAddr) -> (bool, PromotionRule, (u16, u16, u16)) {
        let region = |addr: &ServerAddr| candidate::facts_of(addr, self.snapshot.last(addr), self.policy).region;
        let seen = self.snapshot.last(source);
        let rule = seen.map_or(PromotionRule::MustNot, |seen| candidate::rule_of(source, seen, self.policy));
        let version = seen.map(|seen| seen.identity.version.number).unwrap_or_default();
        (region(replica) != region(source), rule, version)
    }
}

/// Returns whether the receiver and the applier of every channel are running.
fn replicates(seen: &Observation) -> bool {
    seen.channels.iter().all(|channel| channel.replicates())
}
