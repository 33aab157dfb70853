//! Replication of the servers that Baton runs. Their managers start them read-only and without replication, and never
//! choose a source.

use super::{PlannedAction, workload::holds_feed};
use crate::{
    failover::{candidate, recovery::Recovery},
    model::{
        action::Action,
        durability::source_side_on,
        id::ServerAddr,
        observation::{Channel, Observation, Receiver},
        pods::misses,
        policy::{OldPrimary, Policy},
        snapshot::Snapshot,
    },
};

/// Maximum time that one action waits for an applier, in milliseconds.
const DRAIN_MS: u64 = 500;

/// The primary's address and latest probe.
type Primary<'a> = (&'a ServerAddr, &'a Observation);

/// Returns the actions that are due on instances, at most one for each.
pub(super) fn due(
    snapshot: &Snapshot,
    policy: &Policy,
    last: Option<&Recovery>,
    primary: Primary<'_>,
) -> Vec<PlannedAction> {
    if may_be_replaced(snapshot, last, primary.0) {
        return Vec::new();
    }
    let usable = |addr: &ServerAddr| policy.is_instance(addr) && policy.exclusion_reason(addr).is_none();
    let others = snapshot.servers.iter().filter(|(addr, _)| *addr != primary.0 && usable(addr));
    let replicas: Vec<_> = others.filter_map(|(addr, state)| Some((addr, state.answering()?))).collect();
    let stays_detached = |addr: &ServerAddr| {
        let replaced = last.is_some_and(|record| record.old_primary == *addr && !record.cause.is_switchover());
        replaced && policy.failover.old_primary != OldPrimary::Rejoin
    };
    let planned = |&(addr, seen): &(&ServerAddr, &Observation)| {
        let (action, reason) = match &seen.channels[..] {
            [] if !stays_detached(addr) && !holds_feed(snapshot, seen) => attach(policy, seen, primary)?,
            [_] if seen.has_torn_relay_log() && can_fetch_again(seen, primary.1) => {
                (Action::DiscardRelayLog, "a power loss may have damaged the relay log")
            }
            [channel] => start(snapshot, policy, (addr, seen), channel, primary)?,
            _ => return None,
        };
        Some(PlannedAction { server: addr.clone(), action, reason })
    };
    let mut due: Vec<_> = replicas.iter().filter_map(planned).collect();
    if primary.1.settings.writable() {
        due.extend(change_account(snapshot, policy, &replicas, primary.0));
        due.extend(end_semi_sync(policy, primary).filter(|_| usable(primary.0)));
    }
    due
}

/// Checks whether another server may have taken over from `primary`: it is writable and has no source, and the last
/// recovery did not replace it. A stopped receiver or a commit that waits for an ACK may then be all that fences
/// `primary`.
pub(crate) fn may_be_replaced(snapshot: &Snapshot, last: Option<&Recovery>, primary: &ServerAddr) -> bool {
    let promoted = last.filter(|record| record.phase.promoted() && !record.cause.reopens());
    let replaced = |addr: &ServerAddr| promoted.is_some_and(|record| record.old_primary == *addr);
    let acts_as_primary = |seen: &Observation| seen.settings.writable() && seen.channels.is_empty();
    let mut others = snapshot.servers.iter().filter(|(addr, _)| *addr != primary && !replaced(addr));
    others.any(|(_, state)| state.answering().is_some_and(acts_as_primary))
}

/// Checks whether the primary has, and can send, every transaction in a replica's relay log.
fn can_fetch_again(seen: &Observation, primary: &Observation) -> bool {
    let covered = primary.executed.contains(&seen.total()) && seen.executed.contains(&primary.purged);
    covered && primary.channels.is_empty() && candidate::cannot_follow(seen, primary, &primary.executed).is_none()
}

/// Makes a server without a source, such as a new clone, a replica. The primary may still be read-only, because it
/// cannot be made writable before it has semi-sync replicas.
fn attach(policy: &Policy, seen: &Observation, (addr, primary): Primary<'_>) -> Option<(Action, &'static str)> {
    let fenced = seen.settings.super_read_only && !seen.settings.offline_mode && !source_side_on(seen);
    // An empty server has lost its data, or a clone to it was interrupted.
    let subset = !seen.executed.is_empty() && primary.executed.contains(&seen.executed);
    let follows = primary.channels.is_empty() && candidate::cannot_follow(seen, primary, &primary.executed).is_none();
    let action = Action::Repoint { source: addr.clone(), semi_sync: policy.semi_sync.map(|_| false) };
    (fenced && subset && follows).then_some((action, "the instance has no replication source"))
}

/// Starts replication after a restart. A channel that a user stopped has received heartbeats since the server started.
///
/// The source must be the writable primary. A receiver that points to a replaced primary must stay stopped, and the
/// recovery that makes a primary writable starts its replicas itself.
fn start(
    snapshot: &Snapshot,
    policy: &Policy,
    (replica, seen): (&ServerAddr, &Observation),
    channel: &Channel,
    (addr, primary): Primary<'_>,
) -> Option<(Action, &'static str)> {
    let restarted = channel.receiver == Receiver::Stopped && channel.heartbeats == 0 && !seen.executed.is_empty();
    let clean = channel.applier_error.is_none() && channel.receiver_error.is_none();
    let follows = snapshot.source_of(channel) == Some(addr) && primary.settings.writable();
    let able = candidate::cannot_follow(seen, primary, &primary.executed).is_none();
    // The primary's former address may belong to another instance by now, such as a quarantined former primary.
    let action = match misses(replica, channel, addr, policy) {
        false => channel.stopped().then_some(Action::StartReplication)?,
        true if channel.drained(&seen.executed) => {
            Action::Repoint { source: addr.clone(), semi_sync: policy.semi_sync.map(|_| false) }
        }
        true if channel.applier_running => Action::WaitApplied { set: channel.received.clone(), wait_ms: DRAIN_MS },
        true => Action::StartApplier,
    };
    (restarted && clean && follows && able).then_some((action, "the instance has restarted"))
}

/// Reconnects one replica that still uses an earlier replication account, while all others receive.
fn change_account(
    snapshot: &Snapshot,
    policy: &Policy,
    replicas: &[(&ServerAddr, &Observation)],
    primary: &ServerAddr,
) -> Option<PlannedAction> {
    let user = policy.instances.replication_user.as_ref()?;
    let direct = |channel: &&Channel| snapshot.source_of(channel) == Some(primary) && channel.applier_running;
    let channels = replicas.iter().filter_map(|(addr, seen)| Some((*addr, seen.channels.first().filter(direct)?)));
    // If the primary rejects the new account, no further replica may lose its connection.
    let connecting = |channel: &Channel| {
        channel.receiver == Receiver::Connecting
            && (channel.receiver_error.is_none() || channel.setup.user.as_ref() == Some(user))
    };
    let outdated = |channel: &Channel| {
        channel.receiver != Receiver::Stopped && channel.setup.user.as_ref().is_some_and(|used| used != user)
    };
    let settled = !channels.clone().any(|(_, channel)| connecting(channel));
    let (server, _) = channels.into_iter().find(|(_, channel)| settled && outdated(channel))?;
    let action = Action::Repoint { source: primary.clone(), semi_sync: None };
    Some(PlannedAction { server: server.clone(), action, reason: "the replication account has changed" })
}

/// Disables semi-sync on the primary once the spec no longer asks for it. Commits would otherwise wait for replicas
/// that are removed or that restart without it. This confirms the commits that are waiting (M2), as the spec now allows.
fn end_semi_sync(policy: &Policy, (addr, primary): Primary<'_>) -> Option<PlannedAction> {
    (policy.instances.asynchronous && source_side_on(primary)).then(|| PlannedAction {
        server: addr.clone(),
        action: Action::SemiSyncSource { on: false, wait_count: 0 },
        reason: "the spec asks for asynchronous replication",
    })
}

#[cfg(test)]
mod tests;
