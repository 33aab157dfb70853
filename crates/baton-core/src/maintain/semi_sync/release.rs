//! Undoes Baton's changes once it no longer manages semi-sync, so that nothing remains that can block writes
//! (design.md, "Auto", 11).
//!
//! The primary is first recorded as alone, then gets its settings back, and the replicas follow. The membership is
//! erased last, so a later leader can finish the work.

use super::{auto::alone, plan::Plan, restart};
use crate::{
    model::{
        action::{Action, PlannedAction},
        id::ServerAddr,
        membership::Membership,
        observation::{Observation, Receiver},
        policy::Policy,
        protection::{Found, SourceSettings},
        snapshot::{Reach, Snapshot},
    },
    rules::{Rule, holds},
};

const REASON: &str = "Baton no longer manages semi-sync, and restores the settings that it found";

/// Plans the next step for a cluster that has the membership `known`, although the policy calls for none.
pub(super) fn plan(snapshot: &Snapshot, policy: &Policy, known: &Membership) -> Plan {
    let erase = Plan { erases: true, ..Plan::default() };
    // Lossless settings of the user were never weakened, so they stay as they are.
    let found = known.protection.as_ref().map(|it| &it.found).filter(|it| it.source.lossless_acks().is_none());
    if found.is_none() && known.persisted_read_only.is_empty() {
        return erase;
    }
    let primary = snapshot.primary.as_ref().and_then(|addr| Some((addr, snapshot.answering(addr)?)));
    let is_probed = snapshot.servers.values().all(|state| state.reach() != Reach::Unknown);
    let Some(primary) = primary.filter(|_| is_probed) else { return Plan::default() };
    let is_protected = known.protection.as_ref().is_some_and(|protection| protection.protected);
    if found.is_some() && (is_protected || !snapshot.ledger.certain()) && holds(Rule::AloneFirst) {
        return Plan { record: Some(alone(known, known)), ..Plan::default() };
    }
    let mut duties = found.map(|found| restorations(snapshot, found, primary)).unwrap_or_default();
    duties.extend(restart::due(snapshot, policy));
    if duties.is_empty() { erase } else { Plan { duties, ..Plan::default() } }
}

fn restorations(snapshot: &Snapshot, found: &Found, primary: (&ServerAddr, &Observation)) -> Vec<PlannedAction> {
    let planned = |addr: &ServerAddr, action| PlannedAction { server: addr.clone(), action, reason: REASON };
    let settings = |seen: &Observation| seen.semi_sync.source.as_ref().map(SourceSettings::of);
    if settings(primary.1).is_some_and(|now| now != found.source) {
        return vec![planned(primary.0, Action::RestoreSemiSync { settings: found.source })];
    }
    let restore = |(addr, seen): (&ServerAddr, &Observation)| {
        let off = SourceSettings { enabled: false, ..found.source };
        // A former primary still has the endless timeout, which would apply if a user enabled semi-sync there.
        let is_endless = |now: SourceSettings| SourceSettings { enabled: true, ..now }.lossless_acks().is_some();
        if seen.settings.closed() && settings(seen).is_some_and(|now| now != off && is_endless(now)) {
            return Some(planned(addr, Action::RestoreSemiSync { settings: off }));
        }
        let on = found.ackers.contains(addr);
        let receives = seen.channels.iter().any(|channel| channel.receiver == Receiver::Running);
        let restarts = on && receives && seen.setup.restart_risk.is_none();
        let action = if restarts { Action::Acknowledge { on } } else { Action::SemiSyncReplica { on } };
        (seen.semi_sync.replica_enabled? != on).then(|| planned(addr, action))
    };
    let replicas = snapshot.servers.iter().filter_map(|(addr, state)| Some((addr, state.answering()?)));
    replicas.filter(|(addr, seen)| *addr != primary.0 && !seen.channels.is_empty()).filter_map(restore).collect()
}
