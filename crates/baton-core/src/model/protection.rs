//! The proof on which `durability.mode: Auto` fails over (design.md, "Auto").
//!
//! A primary is *protected* while the persisted membership says so for the current epoch: every commit that it has
//! confirmed is then on a member. Otherwise it is *alone*, and nothing replaces it automatically.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{
    id::{Epoch, ServerAddr},
    membership::Membership,
    observation::SemiSyncSource,
    snapshot::{Snapshot, watermark::Watermark},
    time::Mono,
};
use crate::rules::{Rule, holds};

/// Time without a lowering after which earlier ones no longer delay semi-sync, in milliseconds.
const STEADY_MS: u64 = 600_000;
/// Delay before semi-sync is enabled again after the second lowering, and after any later one, in milliseconds.
const DELAY_MS: (u64, u64) = (2000, 60_000);

/// The part of the persisted membership that only `Auto` has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Protection {
    /// The epoch to which the membership applies.
    pub epoch: Epoch,
    /// Number of writes. Every write changes it, which invalidates a delayed write of an earlier leader.
    pub revision: u64,
    /// Whether every confirmed commit is on a member.
    pub protected: bool,
    /// The settings from before Baton's first change.
    pub found: Found,
}

/// The semi-sync settings that a cluster had before Baton changed them.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Found {
    /// The settings of the primary.
    pub source: SourceSettings,
    /// The servers that had the replica side enabled.
    pub ackers: BTreeSet<ServerAddr>,
}

/// The variables of the source side of semi-sync.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceSettings {
    /// `rpl_semi_sync_source_enabled`.
    pub enabled: bool,
    /// Whether the wait point is `AFTER_SYNC`.
    pub after_sync: bool,
    /// `rpl_semi_sync_source_timeout`, at most the largest integer that Kubernetes stores exactly.
    pub timeout_ms: u64,
    /// Number of ACKs that a commit waits for.
    pub wait_count: u32,
    /// Whether commits wait even if too few replicas are connected.
    pub wait_no_replica: bool,
}

impl Default for SourceSettings {
    /// Returns MySQL's defaults.
    fn default() -> Self {
        Self { enabled: false, after_sync: true, timeout_ms: 10_000, wait_count: 1, wait_no_replica: true }
    }
}

impl SourceSettings {
    /// Returns the variables that a probe shows.
    pub fn of(source: &SemiSyncSource) -> Self {
        let &SemiSyncSource { enabled, after_sync, timeout_ms, wait_count, wait_no_replica, .. } = source;
        Self { enabled, after_sync, timeout_ms: timeout_ms.min(1 << 53), wait_count, wait_no_replica }
    }

    /// Returns the wait count if these settings are lossless. Baton never weakens them.
    pub(crate) fn lossless_acks(self) -> Option<u32> {
        let never_ends = self.wait_no_replica && self.timeout_ms >= SemiSyncSource::TIMEOUT_LOSSLESS_MS;
        (self.enabled && self.after_sync && never_ends).then_some(self.wait_count)
    }
}

/// This process's progress in raising and lowering the protection.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Progress {
    /// The cluster's current epoch.
    pub epoch: Epoch,
    /// The revision of the membership under which a probe last showed the primary writable without lossless semi-sync.
    pub disproved: Option<u64>,
    /// Time until which a statement that turns semi-sync off may still take effect.
    pub lowered_until: Mono,
    /// The transactions that the primary may have confirmed without an ACK. `None` while it may confirm more.
    pub raised: Option<Watermark>,
    /// Time of the last write of the membership, or of the last change to a server's semi-sync settings.
    pub changed_at: Option<Mono>,
    /// Number of recent lowerings, and the time of the last one.
    pub lowerings: (u32, Mono),
    /// Whether this process has last persisted `super_read_only` on a server or removed it, by the server's UUID.
    pub persisted: BTreeMap<String, bool>,
}

impl Progress {
    /// Notes that a statement that turns semi-sync off may take effect until `until`.
    pub fn may_lower_until(&mut self, until: Mono) {
        (self.lowered_until, self.raised) = (until, None);
    }

    /// Notes that semi-sync was turned off at `now`.
    pub fn lowered(&mut self, now: Mono) {
        let (count, last) = self.lowerings;
        self.lowerings = (if now.since_ms(last) < STEADY_MS { count.saturating_add(1) } else { 1 }, now);
        self.may_lower_until(now);
    }

    /// Checks whether semi-sync may be enabled again. The delay doubles with each lowering, because each one has made
    /// commits wait.
    pub(crate) fn may_raise(&self, now: Mono) -> bool {
        let (count, last) = self.lowerings;
        count < 2 || now.since_ms(last) >= (DELAY_MS.0 << (count - 2).min(8)).min(DELAY_MS.1)
    }
}

impl Membership {
    /// Returns the membership as it replaces `from` in `epoch`. A protection from an earlier epoch does not carry over.
    pub fn succeeding(mut self, from: Option<&Self>, epoch: Epoch) -> Self {
        let before = from.and_then(|from| from.protection.as_ref()).map_or(0, |before| before.revision);
        if let Some(protection) = &mut self.protection {
            protection.protected &= protection.epoch == epoch;
            (protection.epoch, protection.revision) = (epoch, before.saturating_add(1));
        }
        self
    }

    /// Checks whether the membership may be stored while the cluster's status has `epoch`. A higher epoch means that a
    /// recovery has begun since the membership was planned.
    pub fn may_be_stored_in(&self, epoch: Epoch) -> bool {
        self.protection.as_ref().is_none_or(|protection| protection.epoch >= epoch || !holds(Rule::SetHasEpoch))
    }

    /// Returns the revision if the membership says that `primary` is protected in `epoch`.
    pub fn protects(&self, primary: &ServerAddr, epoch: Epoch) -> Option<u64> {
        let protection = self.protection.as_ref().filter(|_| self.source == *primary)?;
        let is_current = protection.epoch == epoch || !holds(Rule::SetHasEpoch);
        (protection.protected && is_current).then_some(protection.revision)
    }
}

impl Snapshot {
    /// Returns the persisted protection, of whichever primary.
    pub fn protection(&self) -> Option<&Protection> {
        self.ledger.newest()?.protection.as_ref()
    }

    /// Returns the revision of the membership that protects `primary`, or `None` if that server is alone.
    pub fn protects(&self, primary: &ServerAddr) -> Option<u64> {
        let progress = &self.ledger.progress;
        let revision = self.ledger.current()?.protects(primary, progress.epoch)?;
        (progress.disproved != Some(revision) || !holds(Rule::ProbeDisproves)).then_some(revision)
    }

    /// Returns the settings from before Baton's first change: the saved ones, or else those of the last probes.
    pub fn found(&self) -> Found {
        if let Some(known) = self.ledger.newest() {
            // A membership without saved settings is from `durability.mode: SemiSync`, so the settings are Baton's.
            return known.protection.as_ref().map(|protection| protection.found.clone()).unwrap_or_default();
        }
        let source = self.primary.as_ref().and_then(|addr| self.last(addr)?.semi_sync.source.as_ref());
        let acks =
            |addr: &&ServerAddr| self.last(addr).is_some_and(|seen| seen.semi_sync.replica_enabled == Some(true));
        let ackers = self.servers.keys().filter(acks).cloned().collect();
        Found { source: source.map(SourceSettings::of).unwrap_or_default(), ackers }
    }
}
