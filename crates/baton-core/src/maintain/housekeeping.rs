//! Plans routine actions outside a recovery: fences and rejoins the old primary, repoints replicas that missed the
//! failover, and enforces replication settings and semi-sync.
//!
//! The logic is level-triggered. Each snapshot normally yields one action per server, and the next probe shows its
//! effect.

mod admission;
mod failover;
mod instances;
mod own_transactions;
mod reconnecting;
mod rejoined;
mod rollback;
mod settings;
mod succession;
mod temporary;
mod unacknowledged;
mod workload;

pub use self::{
    failover::fences, own_transactions::adoptions, rollback::after_rollback, succession::succession,
    temporary::undo_temporary,
};
use self::{
    failover::{after_failover, leftover, repoint_to_read_only_primary},
    settings::settings,
};
pub(crate) use self::{instances::may_be_replaced, rejoined::has_rejoined};
use super::semi_sync;
use crate::{
    failover::recovery::Recovery,
    model::{
        action::{Action, PlannedAction},
        id::ServerAddr,
        observation::Observation,
        policy::Policy,
        snapshot::Snapshot,
    },
};

/// Returns the housekeeping actions that are due now. For each server, the most urgent action comes first.
pub fn due(snapshot: &Snapshot, policy: &Policy, last: Option<&Recovery>) -> Vec<PlannedAction> {
    let responding = |addr| Some((addr, snapshot.answering(addr)?));
    let Some((primary_addr, primary)) = snapshot.primary.as_ref().and_then(responding) else {
        return fences(snapshot, policy, last);
    };
    let excluded = policy.exclusion_reason(primary_addr).is_some();
    let leftover = last.filter(|_| !excluded).and_then(|last| leftover(snapshot, last, (primary_addr, primary)));
    let of_instances = instances::due(snapshot, policy, last, (primary_addr, primary));
    if !primary.settings.writable() {
        let repoints = last
            .filter(|_| !excluded)
            .map(|last| repoint_to_read_only_primary(snapshot, policy, last, (primary_addr, primary)));
        let due = leftover.into_iter().chain(fences(snapshot, policy, last)).chain(repoints.into_iter().flatten());
        return due.chain(of_instances).chain(semi_sync::plan(snapshot, policy).duties).collect();
    }
    let promoted = last.filter(|record| record.phase.promoted() && record.new_primary.as_ref() == Some(primary_addr));
    let others = snapshot.servers.iter().filter(|(addr, _)| *addr != primary_addr);
    let planned = |addr: &ServerAddr, seen: &Observation| {
        let of_record =
            promoted.and_then(|record| after_failover(snapshot, policy, record, (addr, seen), (primary_addr, primary)));
        let repoints = || reconnecting::due(snapshot, policy, last, (addr, seen), primary_addr);
        of_record.or_else(repoints).or_else(|| settings(snapshot, policy, addr, seen, primary_addr))
    };
    let allowed = |planned: &PlannedAction| {
        let fences = matches!(planned.action, Action::Fence | Action::GoOffline);
        policy.exclusion_reason(&planned.server).is_none()
            || fences && !failover::is_spared(snapshot, policy, &planned.server)
    };
    let due = others.filter_map(|(addr, state)| planned(addr, state.answering()?)).filter(allowed);
    let mut due: Vec<_> = leftover.into_iter().chain(due).collect();
    let mut more = of_instances;
    more.extend(semi_sync::plan(snapshot, policy).duties);
    if policy.may_release_commits() {
        more.extend(admission::due(snapshot, policy, primary_addr, primary));
        more.extend(unacknowledged::due(snapshot, policy, primary_addr, primary));
    }
    for planned in more {
        // A change of the heartbeat that keeps failing must not keep a replica from sending ACKs.
        let yields = |other: &PlannedAction| matches!(other.action, Action::EnforceReplicationSettings { .. });
        if due.iter().all(|other| other.server != planned.server || yields(other)) {
            due.push(planned);
        }
    }
    // Actions on outside feeds (replication from outside the cluster) and on scheduled events go first. They back off
    // by themselves, and a feed can keep an old primary from rejoining.
    let mut moves = workload::due(snapshot, policy, promoted, (primary_addr, primary));
    let fences = |other: &&PlannedAction| matches!(other.action, Action::Fence | Action::GoOffline);
    moves.retain(|planned| !due.iter().filter(fences).any(|other| other.server == planned.server));
    // So does persisting `super_read_only`, unless the server needs something urgently.
    let is_urgent = |other: &PlannedAction| fences(&other) || other.action == Action::LowerSemiSync;
    let is_free = |planned: &PlannedAction| !due.iter().any(|other| other.server == planned.server && is_urgent(other));
    moves.extend(semi_sync::restart::due(snapshot, policy).into_iter().filter(is_free));
    moves.extend(due);
    // These come last and are not limited to one per server, because the engine drops those that have already run.
    moves.extend(adoptions(snapshot, policy, last));
    moves.extend(semi_sync::disconnections(snapshot, policy));
    moves.extend(own_transactions::skips(snapshot, policy, last));
    moves
}
