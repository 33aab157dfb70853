//! Plans the follow-up of a switchover that was rolled back after its epoch write. The target was down or stuck at that
//! time, so the rollback could not undo its promotion.

use super::{PlannedAction, failover::after_failover};
use crate::{
    failover::recovery::{Phase, Recovery},
    model::{
        action::Action,
        durability::source_side_on,
        id::ServerAddr,
        observation::{Observation, Receiver},
        policy::Policy,
        snapshot::Snapshot,
    },
};

/// Returns the actions that make the targets of a rolled-back switchover replicas again. `unresolved` is the newest
/// recovery of the primary, if it has promoted no server.
pub fn after_rollback(snapshot: &Snapshot, policy: &Policy, unresolved: Option<&Recovery>) -> Vec<PlannedAction> {
    let rolled_back = |it: &&Recovery| it.phase == Phase::Failed && it.cause.is_switchover() && it.left().count() > 0;
    let Some(record) = unresolved.filter(rolled_back) else { return Vec::new() };
    let mut record = record.clone().readdressed(snapshot, policy);
    let responding = |addr: &ServerAddr| snapshot.answering(addr);
    let kept = snapshot.primary.as_ref().filter(|addr| **addr == record.old_primary);
    let Some(primary) = kept.zip(kept.and_then(responding)).filter(|(_, seen)| seen.settings.writable()) else {
        return Vec::new();
    };
    // For its targets, the switchover is a recovery that abandoned them and chose the old primary.
    record.new_primary = Some(primary.0.clone());
    let targets = record.left().filter(|addr| *addr != primary.0 && policy.exclusion_reason(addr).is_none());
    let due = |addr: &ServerAddr| {
        let seen = responding(addr)?;
        let restart = restart(snapshot, &record, seen).map(|action| PlannedAction {
            server: addr.clone(),
            action,
            reason: "a switchover that was rolled back has stopped replication on its target",
        });
        restart.or_else(|| after_failover(snapshot, policy, &record, (addr, seen), primary))
    };
    targets.filter_map(due).collect()
}

/// Returns the next action for a target that still has its stopped channel to the primary. A target that has replicated
/// since was stopped by a user, and stays so.
fn restart(snapshot: &Snapshot, record: &Recovery, seen: &Observation) -> Option<Action> {
    let [channel] = &seen.channels[..] else { return None };
    let stopped = channel.receiver == Receiver::Stopped && channel.receiver_error.is_none();
    let untouched = snapshot.source_of(channel) == Some(&record.old_primary) && record.missed_by(seen);
    (stopped && untouched && seen.settings.closed()).then(|| match () {
        () if source_side_on(seen) => Action::SemiSyncSource { on: false, wait_count: 0 },
        () if seen.identity.version.has_super_read_only() && !seen.settings.super_read_only => Action::SetReadOnly,
        () if !channel.applier_running && channel.applier_error.is_none() => Action::StartApplier,
        () => Action::StartReceiver,
    })
}
