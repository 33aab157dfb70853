//! What is left to do when nothing is wrong with the primary: the old primary is kept fenced and
//! brought back, late replicas are repointed, replication settings and semi-sync are kept.
//!
//! Level-triggered: one snapshot gives at most one action per server; the next look shows what it did.

mod admission;
mod failover;
mod reconnecting;
mod rejoined;
mod settings;
mod succession;
mod unacknowledged;
mod workload;

pub(crate) use self::rejoined::has_rejoined;
pub use self::{failover::fences, succession::succession};
use self::{
    failover::{after_failover, leftover, unfollowed},
    settings::settings,
};
use super::step::Action;
pub use super::step::Duty;
use super::{
    id::ServerAddr, observation::Observation, policy::Policy, recovery::Recovery, semi_sync, snapshot::Snapshot,
};

/// Everything that is due now, the most urgent action for each server first.
#[must_use]
pub fn due(snapshot: &Snapshot, policy: &Policy, last: Option<&Recovery>) -> Vec<Duty> {
    let answers = |addr| Some((addr, snapshot.servers.get(addr)?.answering()?));
    let Some((primary_addr, primary)) = snapshot.primary.as_ref().and_then(answers) else {
        return fences(snapshot, policy, last);
    };
    let rests = policy.rests(primary_addr).is_some();
    let leftover = last.filter(|_| !rests).and_then(|last| leftover(snapshot, last, (primary_addr, primary)));
    if !primary.settings.writable() {
        let led = last.filter(|_| !rests).map(|last| unfollowed(snapshot, policy, last, (primary_addr, primary)));
        return leftover.into_iter().chain(fences(snapshot, policy, last)).chain(led.into_iter().flatten()).collect();
    }
    let promoted = last.filter(|record| record.phase.promoted() && record.new_primary.as_ref() == Some(primary_addr));
    let others =
        snapshot.servers.iter().filter(|(addr, _)| *addr != primary_addr && !policy.maintenance.contains(*addr));
    let duty = |addr: &ServerAddr, seen: &Observation| {
        let of_record =
            promoted.and_then(|record| after_failover(snapshot, policy, record, (addr, seen), (primary_addr, primary)));
        let led = || reconnecting::due(snapshot, policy, last, (addr, seen), primary_addr);
        of_record.or_else(led).or_else(|| settings(snapshot, policy, addr, seen, primary_addr))
    };
    // One that is being rebuilt has nothing to lose, and must not let clients in when it is back.
    let free = |duty: &Duty| policy.rests(&duty.server).is_none() || duty.action == Action::Fence;
    let due = others.filter_map(|(addr, state)| duty(addr, state.answering()?)).filter(free);
    let mut due: Vec<_> = leftover.into_iter().chain(due).collect();
    let mut more = semi_sync::plan(snapshot, policy).duties;
    if policy.tends_primary() {
        more.extend(admission::due(snapshot, policy, primary_addr, primary));
        more.extend(unacknowledged::due(snapshot, policy, primary_addr, primary));
    }
    for duty in more {
        if due.iter().all(|other| other.server != duty.server) {
            due.push(duty);
        }
    }
    // These go first because they back off by themselves, and because a feed can keep an old primary from rejoining.
    let mut moves = workload::due(snapshot, policy, promoted, (primary_addr, primary));
    moves.retain(|duty| !due.iter().any(|other| other.server == duty.server && other.action == Action::Fence));
    moves.extend(due);
    moves
}
