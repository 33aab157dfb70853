//! The guarantee of the observed semi-sync settings, and the number of stopped replicas that fences a primary.
//!
//! Suppose that N replicas can send ACKs, and that a commit needs W of them and cannot time out. Once the receivers of
//! at least `N - W + 1` are stopped, the old primary cannot confirm another commit, and every confirmed commit is on a
//! stopped replica. Failure detection, fencing and candidate selection all use this rule (design.md, "Failing over",
//! 2).

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use super::{
    gtid::GtidSet,
    id::ServerAddr,
    observation::{Channel, Observation, Receiver, SemiSyncSource},
    snapshot::{ServerState, Snapshot},
    time::Mono,
};
use crate::rules::{Rule, holds};

/// Maximum lag of the primary's count of semi-sync clients behind the probes of its replicas, in milliseconds.
const COUNT_LAG_MS: u64 = 3000;

/// The semi-sync replicas of a primary, and the number of ACKs that its commits needed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Durability {
    /// Known semi-sync replicas.
    pub ackers: BTreeSet<ServerAddr>,
    /// Semi-sync replicas that the user has declared permanently gone.
    pub gone: BTreeSet<ServerAddr>,
    /// Number of semi-sync replicas that the primary reported in addition to the known ones.
    pub unknown_ackers: u32,
    /// Number of ACKs that a commit needed (W); 0 for asynchronous replication.
    pub wait_count: u32,
    /// Whether the primary could not fall back to asynchronous replication, so that every confirmed commit is on a
    /// replica.
    pub lossless: bool,
}

impl Durability {
    /// Derives the durability of commits from the semi-sync state in the latest probes of a primary and its replicas.
    ///
    /// If the primary was never probed (it failed before the operator started) and any replica is a semi-sync replica,
    /// a commit is assumed to need one ACK. Fencing then requires stopping all semi-sync replicas. Every other server
    /// that was never probed counts as one of them.
    ///
    /// With `Auto`, the persisted protection decides instead whether commits needed an ACK.
    pub fn found(snapshot: &Snapshot, primary: &ServerAddr) -> Self {
        let observed = Self::observed(snapshot, primary);
        let Some(protection) = snapshot.protection() else { return observed };
        let is_kept = protection.found.source.lossless_acks().is_some();
        match (snapshot.protects(primary), snapshot.ledger.acks(primary)) {
            (Some(_), Some(wait_count)) => {
                let all: BTreeSet<_> = observed.ackers.into_iter().chain(snapshot.ledger.ackers()).collect();
                let counts = |addr: &&ServerAddr| is_kept || !is_excused(snapshot, primary, addr, &all);
                // Servers that were never probed send no ACKs, or they would be members.
                let unknown_ackers = if snapshot.last(primary).is_some() { observed.unknown_ackers } else { 0 };
                let ackers = all.iter().filter(|addr| *addr != primary).filter(counts).cloned().collect();
                Self { ackers, unknown_ackers, wait_count, lossless: true, ..Self::default() }
            }
            _ if is_kept => Self { lossless: false, ..observed },
            _ => Self::default(),
        }
    }

    fn observed(snapshot: &Snapshot, primary: &ServerAddr) -> Self {
        let replicas = snapshot.replicas_of(primary);
        let known: Vec<_> = replicas
            .into_iter()
            .filter(|(_, state)| state.last.as_ref().is_some_and(|seen| seen.semi_sync.acknowledges()))
            .collect();
        let seen_to = known.iter().map(|(addr, _)| *addr);
        let lost = lost(snapshot, &known);
        let written = snapshot.ledger.ackers();
        let others = written.iter().chain(lost.iter().copied()).filter(|addr| *addr != primary);
        let ackers: BTreeSet<_> = seen_to.chain(others).cloned().collect();
        let (at, source) = confirming_settings(snapshot, primary).unzip();
        let source = source.map(|source| source.map(|source| awaiting(snapshot, primary, source)));
        // Count only the known replicas that were connected. Otherwise a disconnected one would mask an unknown one in
        // the primary's client count.
        let counted = known.iter().filter(|(_, state)| at.is_some_and(|at| connected(snapshot, primary, state, at)));
        match source {
            Some(Some(source)) if source.enabled && source.active && source.wait_count > 0 => Self {
                unknown_ackers: unknown_ackers(&source, &known, counted.count(), |named| {
                    ackers.iter().any(|addr| snapshot.last(addr).is_some_and(|seen| seen.identity.uuid == named))
                        || lost.iter().any(|addr| former_uuid(snapshot, addr) == Some(named))
                        || at.is_some_and(|at| has_disabled_semi_sync(snapshot, &known, named, at))
                }),
                wait_count: snapshot.ledger.acks(primary).map_or(source.wait_count, |acks| acks.min(source.wait_count)),
                lossless: source.lossless(),
                ackers,
                ..Self::default()
            },
            None if !ackers.is_empty() => {
                let unseen = |(addr, state): &(&ServerAddr, &ServerState)| {
                    *addr != primary && state.last.is_none() && !ackers.contains(*addr)
                };
                let unseen = snapshot.servers.iter().filter(unseen).count();
                Self { ackers, unknown_ackers: count(unseen), wait_count: 1, ..Self::default() }
            }
            _ => match snapshot.ledger.acks(primary).filter(|_| is_not_writable(snapshot, primary)) {
                // A restart reset the semi-sync settings that Baton had made. Commits before the primary became
                // read-only did wait for the persisted number of ACKs.
                Some(wait_count) => Self { ackers, wait_count, ..Self::default() },
                None => Self::default(),
            },
        }
    }

    /// Returns the number of unknown semi-sync replicas to report to the user. It omits known servers that have just
    /// disabled semi-sync, because the primary may list their old connection for a few more seconds.
    pub(crate) fn unknown_replicas_to_report(snapshot: &Snapshot, primary: &ServerAddr) -> u32 {
        let unknown = Self::found(snapshot, primary).unknown_ackers;
        if unknown == 0 {
            return 0;
        }
        let source = confirming_settings(snapshot, primary).and_then(|(_, source)| source);
        let named = source.and_then(|source| awaiting(snapshot, primary, source).replicas);
        let observations = || snapshot.servers.values().filter_map(|state| Some((state, state.last.as_ref()?)));
        let accounted_for =
            |state: &ServerState, seen: &Observation| state.answering().is_some() || seen.semi_sync.acknowledges();
        let is_unknown = |uuid: &&String| {
            !observations().any(|(state, seen)| seen.identity.uuid == **uuid && accounted_for(state, seen))
        };
        named.map_or(unknown, |named| unknown.min(count(named.iter().filter(is_unknown).count())))
    }

    /// Removes the servers that the user has declared permanently gone. They send no more ACKs, and commits that only
    /// they had received are lost.
    pub fn without(mut self, gone: &[ServerAddr], snapshot: &Snapshot, primary: &ServerAddr) -> Self {
        let gone: BTreeSet<_> = gone.iter().filter(|addr| *addr != primary).collect();
        // If the primary was never probed, every other unprobed server was counted as a semi-sync replica, known or not.
        let unseen = gone
            .iter()
            .filter(|addr| !self.ackers.contains(**addr))
            .filter(|addr| snapshot.last(addr).is_none() && confirming_settings(snapshot, primary).is_none());
        let unseen = count(unseen.count());
        let (lost, left): (BTreeSet<_>, BTreeSet<_>) = self.ackers.into_iter().partition(|addr| gone.contains(addr));
        self.lossless &= unseen == 0 && lost.is_empty();
        self.ackers = left;
        self.gone.extend(lost);
        self.unknown_ackers = self.unknown_ackers.saturating_sub(unseen);
        self
    }

    /// Returns the number of servers that could have sent ACKs (N).
    fn ackers_count(&self) -> u32 {
        count(self.ackers.len()).saturating_add(if holds(Rule::UnknownAckers) { self.unknown_ackers } else { 0 })
    }

    /// Returns how many semi-sync replicas must be stopped to fence the primary: `N - W + 1`, and at least 1.
    ///
    /// Returns 0 for asynchronous replication, where stopping replicas fences nothing. Servers declared gone still
    /// count in N, because a commit that they acknowledged may also be on any one of the others. The result is then
    /// capped at the number of remaining replicas, which may be 0.
    pub(crate) fn fence_needs(&self) -> u32 {
        match self.wait_count {
            0 => 0,
            wait_count => {
                let left = self.ackers_count();
                let all = left.saturating_add(count(self.gone.len()));
                let needs = all.saturating_add(u32::from(holds(Rule::Quorum))).saturating_sub(wait_count).max(1);
                if self.gone.is_empty() { needs } else { needs.min(left) }
            }
        }
    }

    /// Checks whether the `stopped` servers include enough semi-sync replicas to fence the primary.
    pub(crate) fn fenced_by<'a>(&self, stopped: impl Iterator<Item = &'a ServerAddr>) -> bool {
        count(stopped.filter(|addr| self.ackers.contains(*addr)).count()) >= self.fence_needs()
    }
}

/// Checks whether a semi-sync replica that does not respond is left out of N (design.md, "Auto", 5).
///
/// It must have disconnected, and another of the `ackers` must have its transactions. A member that is only silent could
/// reconnect and send ACKs unseen, unless the primary has died.
fn is_excused(snapshot: &Snapshot, primary: &ServerAddr, addr: &ServerAddr, ackers: &BTreeSet<ServerAddr>) -> bool {
    let Some(state) = snapshot.servers.get(addr).filter(|state| state.failure.is_some()) else { return false };
    let is_member = snapshot.ledger.newest().is_some_and(|known| known.ackers.contains(addr));
    let has_died = snapshot.servers.get(primary).is_some_and(ServerState::died_after_last_probe);
    let sends_no_acks = !is_member || state.refuses_connections() || has_died || !holds(Rule::SilentCounts);
    sends_no_acks && snapshot.is_relieved(addr, ackers)
}

/// Returns the servers that lost data after sending ACKs, unless the `known` semi-sync replicas have everything that
/// they may have lost. Such a server still counts among the possible semi-sync replicas (N), even if it lost its
/// replication channel too and can send no more ACKs.
fn lost<'a>(snapshot: &'a Snapshot, known: &[(&ServerAddr, &ServerState)]) -> Vec<&'a ServerAddr> {
    let forgot = |state: &'a ServerState| state.forgot.as_ref().filter(|forgot| forgot.acked);
    let mut lost = snapshot.servers.iter().filter_map(|(addr, state)| Some((addr, forgot(state)?))).peekable();
    if lost.peek().is_none() {
        return Vec::new();
    }
    let all = all(known.iter().filter_map(|(_, state)| state.last.as_ref()));
    lost.filter(|(_, forgot)| !forgot.is_covered_by(&all)).map(|(addr, _)| addr).collect()
}

/// Checks whether the server with UUID `named`, which the primary listed as a semi-sync replica at `at`, no longer
/// counts. A later probe must show semi-sync disabled on it, and the `known` semi-sync replicas must have all its
/// transactions.
fn has_disabled_semi_sync(snapshot: &Snapshot, known: &[(&ServerAddr, &ServerState)], named: &str, at: Mono) -> bool {
    let disabled =
        |seen: &&Observation| seen.identity.uuid == named && !seen.semi_sync.acknowledges() && seen.began() >= at;
    let one = snapshot.servers.values().filter_map(|state| state.last.as_ref()).find(disabled);
    let all = || all(known.iter().filter_map(|(_, state)| state.last.as_ref()));
    one.is_some_and(|one| all().contains(&one.total()))
}

/// Returns the union of the servers' received and executed sets.
fn all<'a>(servers: impl Iterator<Item = &'a Observation>) -> GtidSet {
    servers.fold(GtidSet::default(), |all, seen| all.union(&seen.total()))
}

/// Checks whether the latest probe shows that a server is not writable.
fn is_not_writable(snapshot: &Snapshot, addr: &ServerAddr) -> bool {
    snapshot.last(addr).is_some_and(|seen| !seen.settings.writable())
}

/// Returns those of `servers` whose GTID sets can be trusted to contain every commit that they acknowledged. A server
/// that lost data qualifies only if `servers` together have everything that it may have lost.
pub(crate) fn trusted_replicas<'a>(
    snapshot: &Snapshot,
    servers: impl IntoIterator<Item = &'a ServerAddr>,
) -> Vec<&'a ServerAddr> {
    let servers: Vec<_> = servers.into_iter().collect();
    let forgot = |addr: &ServerAddr| snapshot.servers.get(addr).and_then(|state| state.forgot.as_ref());
    if servers.iter().all(|addr| forgot(addr).is_none()) {
        return servers;
    }
    let all = all(servers.iter().filter_map(|addr| snapshot.last(addr)));
    let wrote = |state: &ServerState| state.last.as_ref().is_some_and(|seen| !seen.executed.is_empty());
    let all_empty = !snapshot.servers.values().any(wrote);
    let trusted = |addr: &&ServerAddr| all_empty || forgot(addr).is_none_or(|forgot| forgot.is_covered_by(&all));
    servers.into_iter().filter(trusted).collect()
}

/// Returns the semi-sync source settings that a server had when it was last seen writable, and the time of that probe.
/// Falls back to the latest probe.
fn confirming_settings(snapshot: &Snapshot, primary: &ServerAddr) -> Option<(Mono, Option<SemiSyncSource>)> {
    let state = snapshot.servers.get(primary)?;
    let newest = || state.last.as_ref().map(|seen| (seen.at, seen.semi_sync.source.clone()));
    state.opened_with.clone().filter(|_| holds(Rule::OpenedWith)).or_else(newest)
}

/// Adds to `source` the unknown semi-sync replicas that the primary listed before it became unreachable, because they
/// may reconnect. Known servers are not added: their own probes are more accurate.
fn awaiting(snapshot: &Snapshot, primary: &ServerAddr, mut source: SemiSyncSource) -> SemiSyncSource {
    let known = |uuid: &String| {
        snapshot.servers.values().filter_map(|state| state.last.as_ref()).any(|seen| seen.identity.uuid == *uuid)
    };
    let awaited = snapshot.servers.get(primary).into_iter().flat_map(|state| state.awaited.named());
    if let Some(named) = &mut source.replicas {
        named.extend(awaited.filter(|uuid| !known(uuid)).cloned());
    }
    source
}

fn count(servers: usize) -> u32 {
    u32::try_from(servers).unwrap_or(u32::MAX)
}

/// Returns the `server_uuid` that a server had before it lost its data.
fn former_uuid<'a>(snapshot: &'a Snapshot, addr: &ServerAddr) -> Option<&'a str> {
    snapshot.servers.get(addr)?.forgot.as_ref()?.was.as_deref()
}

/// Returns the number of semi-sync replicas that the primary has in addition to the known ones.
///
/// Compares UUIDs if the primary lists them. Otherwise subtracts `counted`, the known replicas that may be connected,
/// from the primary's client count. That overestimates while a dead connection lingers, which is safe. `known_as`
/// identifies UUIDs that are counted elsewhere or no longer count.
fn unknown_ackers(
    source: &SemiSyncSource,
    known: &[(&ServerAddr, &ServerState)],
    counted: usize,
    known_as: impl Fn(&str) -> bool,
) -> u32 {
    let is = |state: &ServerState, named: &String| state.last.as_ref().is_some_and(|seen| seen.identity.uuid == *named);
    let is_known = |named: &&String| known.iter().any(|(_, state)| is(state, named));
    match &source.replicas {
        Some(named) => count(named.iter().filter(|named| !is_known(named) && !known_as(named)).count()),
        None => source.clients.saturating_sub(count(counted)),
    }
}

/// Checks whether a replica may have been connected to `source` when the source was probed at `at`. False only if
/// probes show that its receiver had not been running for a while.
fn connected(snapshot: &Snapshot, source: &ServerAddr, state: &ServerState, at: Mono) -> bool {
    let Some(seen) = &state.last else { return true };
    let recent = |when: Option<Mono>| when.is_some_and(|when| when.plus_ms(COUNT_LAG_MS) >= at);
    let may = |channel: &Channel| {
        let hearing = state.hearing.get(&channel.name).copied().unwrap_or_default();
        channel.receiver == Receiver::Running || recent(hearing.left_at) || recent(hearing.heard_at)
    };
    seen.channels.iter().filter(|channel| snapshot.source_of(channel) == Some(source)).any(may)
}

/// Checks whether the source side of semi-sync is enabled on a server. On a replica, this blocks the applier, which
/// waits for ACKs that never come (M10).
pub(crate) fn source_side_on(seen: &Observation) -> bool {
    seen.semi_sync.source.as_ref().is_some_and(|source: &SemiSyncSource| source.enabled)
}
