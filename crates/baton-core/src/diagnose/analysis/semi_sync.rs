//! Diagnoses semi-synchronous replication: commits that wait for ACKs, fallback to asynchronous replication, and ACKs
//! from unknown replicas.

use super::{
    Analysis, Context,
    code::{Act, Code},
    evidence::Evidence,
};
use crate::model::{
    durability::{Durability, source_side_on},
    id::ServerAddr,
    observation::{Observation, SemiSyncSource},
    snapshot::ServerState,
};

/// Time for which commits must have waited before `LockedSemiSyncPrimary` is reported instead of its hypothesis, in
/// milliseconds. This is orchestrator's default for `ReasonableLockedSemiSyncMasterSeconds`.
const LOCKED_MS: u64 = 10_000;
/// Time for which commits must have waited before `LockedSemiSyncPrimary` is reported although enough semi-sync
/// replicas are connected, in milliseconds. Shorter than `LOCKED_MS`, because their ACKs should have arrived long ago.
const SILENT_MS: u64 = 4000;

/// Returns the semi-sync problem of one server, if any.
pub(super) fn analyse(
    cx: &Context<'_>,
    addr: &ServerAddr,
    state: &ServerState,
    seen: &Observation,
) -> Option<Analysis> {
    if cx.topology.primary.as_ref() != Some(addr) {
        return on_replica(addr, seen);
    }
    let source = seen.semi_sync.source.as_ref().filter(|source| source.enabled && source.wait_count > 0)?;
    let few = source.clients < source.wait_count;
    let longest_ms = if few { LOCKED_MS } else { SILENT_MS };
    let stuck = state.stuck_since.is_some_and(|since| seen.at.since_ms(since) >= longest_ms);
    let code = match (few, source.active) {
        (_, true) if stuck => Code::LockedSemiSyncPrimary,
        (true, true) => Code::LockedSemiSyncPrimaryHypothesis,
        (true, false) => Code::NotEnoughValidSemiSyncReplicas,
        (false, _) => return unknown_replicas(cx, addr, seen),
    };
    let evidence = vec![Evidence::new(addr, seen.at, describe(source))];
    let since = state.stuck_since.filter(|_| code == Code::LockedSemiSyncPrimary);
    Some(Analysis { since, ..Analysis::new(code, addr, evidence) })
}

fn describe(source: &SemiSyncSource) -> String {
    let SemiSyncSource { clients, wait_count, waiting, .. } = source;
    format!(
        "waits for semi-sync ACKs (required per commit: {wait_count}, semi-sync replicas connected: {clients}, \
         sessions waiting: {waiting})"
    )
}

/// Diagnoses a primary that counts more semi-sync clients than Baton knows replicas. Reports nothing until every known
/// server has been probed successfully.
fn unknown_replicas(cx: &Context<'_>, addr: &ServerAddr, seen: &Observation) -> Option<Analysis> {
    let known = cx.snapshot.servers.values().all(|state| state.last.is_some());
    let unknown = Durability::unknown_replicas_to_report(cx.snapshot, addr);
    let clients = seen.semi_sync.source.as_ref()?.clients;
    (known && unknown > 0).then(|| {
        let description = format!("has semi-sync replicas that Baton does not know ({unknown} of {clients} connected)");
        Analysis::new(Code::PrimaryWithTooManySemiSyncReplicas, addr, vec![Evidence::new(addr, seen.at, description)])
    })
}

/// Diagnoses a replica with `rpl_semi_sync_source_enabled` on, whose applier waits for ACKs that no server sends (M10).
/// The setting is not repaired while the replica is writable, because turning it off would confirm waiting commits that
/// no other server has (M2).
fn on_replica(addr: &ServerAddr, seen: &Observation) -> Option<Analysis> {
    (!seen.channels.is_empty() && source_side_on(seen)).then(|| {
        let evidence = vec![Evidence::new(addr, seen.at, "is a replica but has rpl_semi_sync_source_enabled=ON")];
        let analysis = Analysis::new(Code::SemiSyncSourceOnReplica, addr, evidence);
        let act = if seen.settings.writable() { Act::Nothing } else { analysis.act };
        Analysis { act, ..analysis }
    })
}
