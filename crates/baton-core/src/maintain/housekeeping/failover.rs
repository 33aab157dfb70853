//! Plans the follow-up of a failover: fences and rejoins the old primary, and repoints replicas that missed the
//! failover.

/// Checks whether maintenance exempts a former primary from its fence. That requires that it has become a replica, or that
/// only administrators can write to it, as for a restore.
pub(super) fn is_spared(snapshot: &Snapshot, policy: &Policy, addr: &ServerAddr) -> bool {
    let is_replica = || snapshot.primary.as_ref().is_some_and(|primary| snapshot.leads_to(addr, primary));
    let is_read_only = || snapshot.last(addr).is_some_and(|seen| seen.settings.read_only);
    policy.maintenance.contains(addr) && (is_replica() || is_read_only())
}

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use super::{PlannedAction, rejoined::has_rejoined, workload::holds_feed};
use crate::{
    diagnose::quarantine::doubt_of_record,
    failover::{
        candidate,
        recovery::{Outcome, Phase, Recovery, StepRecord},
    },
    model::{
        action::Action,
        durability::source_side_on,
        gtid::GtidSet,
        id::ServerAddr,
        observation::{Channel, Observation, Receiver, SemiSyncSource},
        policy::{OldPrimary, Policy},
        snapshot::{ServerState, Snapshot, extra, in_order},
        version::Flavor,
    },
    rules::{Rule, holds},
};

/// Maximum time that one action waits for an applier, in milliseconds.
const DRAIN_MS: u64 = 500;
/// Time after the return of an old primary in which its instance manager can kill it for a rewind, in milliseconds.
const KILL_MS: u64 = 10_000;

/// Returns the action that the latest failover (`record`) still requires on a server, if any.
pub(super) fn after_failover(
    snapshot: &Snapshot,
    policy: &Policy,
    record: &Recovery,
    (addr, seen): (&ServerAddr, &Observation),
    (primary_addr, primary): (&ServerAddr, &Observation),
) -> Option<PlannedAction> {
    let follows = |channel: &Channel| snapshot.source_of(channel) == Some(primary_addr);
    let planned = |action, reason| Some(PlannedAction { server: addr.clone(), action, reason });
    // If Baton manages semi-sync, a replica may send ACKs only after it is in the persisted membership.
    let acks = || policy.semi_sync.map(|_| in_persisted_membership(snapshot, primary_addr, addr));
    let handling = if record.cause.is_switchover() { OldPrimary::Rejoin } else { policy.failover.old_primary };
    let leave = handling == OldPrimary::Leave;
    // The last steps of a rejoin come after replication has started.
    let is_rejoining = seen.settings.closed() && (seen.settings.offline_mode || waits(seen));
    if record.releases(seen, policy) && !(is_rejoining && seen.channels.iter().any(follows)) {
        return None;
    }
    let unsettled = !seen.settings.closed() || !seen.channels.iter().any(follows) && waits(seen);
    if holds(Rule::FenceOld) && !leave && unsettled && was_primary(snapshot, record, addr, seen, primary) {
        return match awaits_kill(snapshot, policy, record, (addr, seen)) {
            true => planned(Action::GoOffline, "the server is a former primary, and a fence would prevent its rewind"),
            false => planned(Action::Fence, "the server is a former primary and is not fully fenced"),
        };
    }
    let left_out = || {
        let named = snapshot.servers.get(addr).is_some_and(|state| state.named);
        let lost = record.lost_replicas.contains(addr);
        let expected = record.pending_replicas.contains(addr) || was_abandoned(record, addr) || lost;
        let follows = || !lost || candidate::cannot_follow(seen, primary, &primary.executed).is_none();
        named && expected && seen.channels.is_empty() && !seen.settings.writable() && follows()
    };
    // An abandoned candidate that replicates may still be in `offline_mode`, or wait for ACKs like a primary.
    let runs = |channel: &Channel| follows(channel) && channel.receiver == Receiver::Running;
    let hindered = seen.settings.offline_mode || source_side_on(seen);
    let unfinished = was_abandoned(record, addr) && hindered && seen.channels.iter().any(runs);
    if *addr == record.old_primary || rejoins(snapshot, seen, (primary_addr, primary)) || left_out() || unfinished {
        return match () {
            () if handling == OldPrimary::Leave => None,
            () if handling == OldPrimary::Fence => None,
            // The old primary has already rejoined, and a user may have repointed it to another replica since.
            () if has_rejoined(snapshot, record, seen) => None,
            () if seen.channels.is_empty() && holds_feed(snapshot, seen) => None,
            // A server that is incompatible with the primary would only get replication errors. It rejoins once that is
            // fixed.
            () if seen.channels.is_empty() && candidate::incompatibility(seen, primary).is_some() => None,
            // An empty server is not just behind: it has lost its data, or a clone to it was interrupted.
            () if seen.executed.is_empty() && !primary.executed.is_empty() && !was_empty(policy, record, seen) => None,
            () if !seen.channels.iter().any(follows)
                && (has_no_errant_transactions(seen, primary)
                    || extra(seen, primary).is_some() && !holds(Rule::Quarantine)) =>
            {
                planned(
                    Action::Repoint { source: primary_addr.clone(), semi_sync: acks() },
                    "the old primary has no errant transactions and can rejoin as a replica",
                )
            }
            () if seen.channels.iter().any(follows) && source_side_on(seen) => planned(
                Action::SemiSyncSource { on: false, wait_count: 0 },
                "source-side semi-sync is enabled on a replica, where the applier thread would wait for ACKs",
            ),
            () if seen.channels.iter().any(follows) && seen.settings.offline_mode => {
                planned(Action::SetReadOnly, "the old primary has rejoined as a replica and can leave offline_mode")
            }
            () => None,
        };
    }
    late_replica(snapshot, record, (addr, seen), (primary_addr, primary), acks())
}

/// Checks whether to put off the rest of the fence, which would commit the waiting transactions (design.md, "Rewinding").
/// Lossless semi-sync keeps the server from confirming a commit meanwhile. A server that still has clients goes offline
/// first, because one of them could begin a commit after the probe.
fn awaits_kill(
    snapshot: &Snapshot,
    policy: &Policy,
    record: &Recovery,
    (addr, seen): (&ServerAddr, &Observation),
) -> bool {
    let back_at = snapshot.servers.get(addr).and_then(|state| state.back_at);
    let has_just_returned = back_at.is_some_and(|back_at| seen.at.since_ms(back_at) < KILL_MS);
    let is_lossless =
        seen.semi_sync.source.as_ref().is_some_and(SemiSyncSource::lossless) || !holds(Rule::FenceWaitsLossless);
    let is_old_instance = *addr == record.old_primary && policy.is_instance(addr);
    let may_rewind = policy.instances.rewinds && is_old_instance && doubt_of_record(record).is_none();
    may_rewind && has_just_returned && is_lossless && (seen.settings.writable() || waits(seen))
}

/// Returns the next action for a replica that still points to another server after the failover. `acks` is the
/// semi-sync setting for the repointed replica; `None` leaves it unchanged.
fn late_replica(
    snapshot: &Snapshot,
    record: &Recovery,
    (addr, seen): (&ServerAddr, &Observation),
    (primary_addr, primary): (&ServerAddr, &Observation),
    acks: Option<bool>,
) -> Option<PlannedAction> {
    let planned = |action, reason| Some(PlannedAction { server: addr.clone(), action, reason });
    let unmoved = record.pending_replicas.contains(addr) && record.missed_by(seen);
    let behind = seen.channels.iter().find(|channel| {
        let former = former_source(snapshot, channel, (primary_addr, primary));
        // A replica may deliberately follow a former primary that now replicates from the primary. Below any other
        // former primary it would receive no writes.
        let cut_off = former.is_some_and(|source| unmoved || !snapshot.leads_to(source, primary_addr));
        cut_off || left_behind(snapshot, record, addr, channel)
    })?;
    // An action affects all of the cluster's channels on the server, so require exactly one.
    let [_] = &seen.channels[..] else { return None };
    let have = primary.executed.clone();
    let lost = candidate::cannot_follow(seen, primary, &have).is_some();
    // Detach a replica that cannot follow the new primary. It would otherwise send ACKs to the old primary and fetch
    // that server's errant transactions. This is unnecessary if the old primary has become a replica.
    let fed = snapshot.source_of(behind).is_some_and(|source| snapshot.leads_to(source, primary_addr));
    let detached = lost && !fed && left_behind(snapshot, record, addr, behind);
    let moves = !lost && in_order(seen, primary);
    if behind.receiver != Receiver::Stopped && (moves || detached) {
        return planned(Action::StopReceiver, "the replica was not repointed to the new primary during the failover");
    }
    if detached && seen.done_with_source() {
        return planned(
            Action::ForgetSource,
            "the replica cannot replicate from the new primary, and must not reconnect to the old one",
        );
    }
    if !moves || behind.receiver != Receiver::Stopped {
        return None;
    }
    if behind.drained(&seen.executed) || seen.moves_undrained() {
        return planned(
            Action::Repoint { source: primary_addr.clone(), semi_sync: acks },
            "the replica was not repointed to the new primary during the failover",
        );
    }
    if behind.applier_running {
        return planned(
            Action::WaitApplied { set: behind.received.clone(), wait_ms: DRAIN_MS },
            "the replica must finish applying its relay log before it is repointed",
        );
    }
    behind.applier_error.is_none().then_some(())?;
    planned(
        Action::StartApplier,
        "the applier thread is stopped, and the relay log must be applied before the replica is repointed",
    )
}

/// Returns actions that repoint replicas to a new primary that is read-only.
///
/// The new primary may have restarted before any replica was repointed, and Baton makes it writable again only once a
/// replica follows it. Replicas that have transactions from the new epoch are skipped. They already followed the new
/// primary, so their current source is deliberate.
pub(super) fn repoint_to_read_only_primary(
    snapshot: &Snapshot,
    policy: &Policy,
    last: &Recovery,
    (addr, primary): (&ServerAddr, &Observation),
) -> Vec<PlannedAction> {
    // A recreated pod has a different address than the one in the `MysqlFailover` record.
    let record = last.clone().readdressed(snapshot, policy);
    let same = record.uuids().any(|(known, uuid)| known == addr && *uuid == primary.identity.uuid);
    let whole = record.promoted_set.as_ref().is_some_and(|set| primary.executed.contains(set));
    if record.phase != Phase::Succeeded || record.new_primary.as_ref() != Some(addr) || !same || !whole {
        return Vec::new();
    }
    let due = |(other, state): (&ServerAddr, &ServerState)| {
        let follows = |seen: &Observation| seen.channels.iter().any(|it| snapshot.source_of(it) == Some(addr));
        let late = |seen: &&Observation| seen.settings.closed() && record.missed_by(seen) && !follows(seen);
        let seen = state.answering().filter(late)?;
        let can = candidate::cannot_follow(seen, primary, &primary.executed).is_none();
        can.then(|| after_failover(snapshot, policy, &record, (other, seen), (addr, primary)))?
    };
    let others =
        snapshot.servers.iter().filter(|(other, _)| *other != addr && policy.exclusion_reason(other).is_none());
    others.filter_map(due).collect()
}

/// Returns whether sessions on the server wait for semi-sync ACKs. That happens if a fence was interrupted or if the
/// epoch row got no ACK. Such transactions do not appear in `gtid_executed` until they finish. On a replica with
/// source-side semi-sync enabled, the applier waits too.
fn waits(seen: &Observation) -> bool {
    seen.semi_sync.source.as_ref().is_some_and(|source| source.waiting > 0)
}

/// Returns fence actions for the old primary of the latest failover, and for candidates that the failover chose and
/// then abandoned.
///
/// These servers are fenced even if the new primary does not respond. Otherwise two servers could accept writes, and if
/// the new primary died, the writable old one would block the next failover.
///
/// A server is skipped if it has transactions from the new epoch and no source. It has been a replica since the
/// failover, so a user, or a failover that this process does not know yet, has promoted it.
pub fn fences(snapshot: &Snapshot, policy: &Policy, last: Option<&Recovery>) -> Vec<PlannedAction> {
    let promoted_current = |record: &&Recovery| record.phase.promoted() && record.new_primary == snapshot.primary;
    let leave = policy.failover.old_primary == OldPrimary::Leave;
    let Some(record) = last.filter(promoted_current).filter(|record| record.cause.is_switchover() || !leave) else {
        return Vec::new();
    };
    let lost = record.left().chain([&record.old_primary]).collect::<BTreeSet<_>>();
    let open = |addr: &&ServerAddr| {
        let seen = snapshot.answering(addr);
        let exempt = is_spared(snapshot, policy, addr) || snapshot.primary.as_ref() == Some(*addr);
        let seen = seen.filter(|seen| !record.releases(seen, policy));
        let lost = |seen: &Observation| !seen.channels.is_empty() || record.missed_by(seen);
        !exempt && seen.is_some_and(|seen| !seen.settings.closed() && lost(seen)) && holds(Rule::FenceOld)
    };
    let reason = "the server is a former primary and is not fully fenced";
    let fence = |addr: &ServerAddr| PlannedAction { server: addr.clone(), action: Action::Fence, reason };
    lost.into_iter().filter(open).map(fence).collect()
}

/// Returns an action that removes the new primary's channel to the old primary, if the new primary crashed before
/// `RESET REPLICA ALL`. With that channel it would fetch the old primary's errant transactions and appear to be its
/// replica. If the record shows that the channel was removed once, a channel that exists now is deliberate and stays.
pub(super) fn leftover(
    snapshot: &Snapshot,
    record: &Recovery,
    (addr, seen): (&ServerAddr, &Observation),
) -> Option<PlannedAction> {
    let promoted = record.phase.promoted() && record.new_primary.as_ref() == Some(addr) && !record.cause.reopens();
    let forget = Action::ForgetSource.name();
    let forgot = |step: &StepRecord| step.server == *addr && step.step == forget && step.outcome == Outcome::Done;
    let old = snapshot.answering(&record.old_primary);
    let idle = !seen.settings.writable() && old.is_none_or(|old| !old.settings.writable());
    let left = |channel: &Channel| {
        let runs = channel.receiver == Receiver::Running && !idle;
        !runs && snapshot.source_of(channel) == Some(&record.old_primary)
    };
    // If the old primary has transactions that the new primary wrote after its promotion, it has rejoined since. The
    // channel is then deliberate.
    let own = snapshot.last(&record.old_primary).map(|old| old.executed.of_source(&seen.identity.uuid));
    let before = record.promoted_set.clone().unwrap_or_default();
    let took_part = own.is_some_and(|own| !before.contains(&own));
    let due = promoted && !took_part && !seen.channels.is_empty() && seen.channels.iter().all(left);
    (due && !record.steps.iter().any(forgot)).then(|| PlannedAction {
        server: addr.clone(),
        action: Action::ForgetSource,
        reason: "the new primary still has a replication channel to the old primary",
    })
}

/// Returns whether the server is known for certain to be in the persisted semi-sync membership of `primary`.
fn in_persisted_membership(snapshot: &Snapshot, primary: &ServerAddr, addr: &ServerAddr) -> bool {
    let known = snapshot.ledger.newest().filter(|known| known.source == *primary);
    snapshot.ledger.certain() && known.is_some_and(|known| known.ackers.contains(addr))
}

/// Returns whether a channel still points to the old primary, or to a candidate that the recovery abandoned after
/// repointing this replica to it. A channel to the old primary counts as deliberate if that server now replicates from
/// the new primary and the record lists this replica as neither pending nor lost.
fn left_behind(snapshot: &Snapshot, record: &Recovery, addr: &ServerAddr, channel: &Channel) -> bool {
    let Some(source) = snapshot.source_of(channel) else { return false };
    let waited_for = record.pending_replicas.contains(addr) || record.lost_replicas.contains(addr);
    if *source == record.old_primary && record.kept_primary() {
        // A guided recovery kept the primary, so only a replica that it could not start has anything left to do.
        let missed = snapshot.last(addr).is_some_and(|seen| record.missed_by(seen));
        return waited_for && missed && channel.receiver == Receiver::Stopped;
    }
    let chain = record.new_primary.as_ref().is_some_and(|primary| snapshot.leads_to(source, primary));
    *source == record.old_primary && (waited_for || !chain)
        || record.pending_replicas.contains(addr) && was_abandoned(record, source)
}

/// Returns the source of a channel if that server was the primary in an earlier epoch. The evidence is that the current
/// primary has transactions that originate on it.
fn former_source<'a>(
    snapshot: &'a Snapshot,
    channel: &Channel,
    (addr, primary): (&ServerAddr, &Observation),
) -> Option<&'a ServerAddr> {
    let source = snapshot.source_of(channel).filter(|source| *source != addr)?;
    let uuid = snapshot.last(source).map(|seen| seen.identity.uuid.as_str()).or(channel.source_uuid.as_deref())?;
    (!primary.executed.of_source(uuid).is_empty()).then_some(source)
}

/// Returns whether the recovery chose this server and then abandoned it for another.
fn was_abandoned(record: &Recovery, addr: &ServerAddr) -> bool {
    record.left().any(|left| left == addr)
}

/// Returns whether a server is a former primary or an abandoned candidate. This covers the old primary of the latest
/// failover, a candidate that this failover abandoned, and a server without a source in the cluster whose own
/// transactions the primary has.
fn was_primary(
    snapshot: &Snapshot,
    record: &Recovery,
    addr: &ServerAddr,
    seen: &Observation,
    primary: &Observation,
) -> bool {
    let alone = || seen.channels.iter().all(|channel| snapshot.source_of(channel).is_none());
    *addr == record.old_primary || was_abandoned(record, addr) || alone() && inherited(seen, primary)
}

/// Returns whether the primary has all transactions of the server. On MySQL the order of the two probes does not
/// matter: GTID sets only grow, so the primary still has whatever an earlier probe showed.
fn has_no_errant_transactions(seen: &Observation, primary: &Observation) -> bool {
    let mysql = |seen: &Observation| seen.identity.version.flavor == Flavor::MySql;
    match mysql(seen) && mysql(primary) {
        true => primary.executed.contains(&seen.executed),
        false => extra(seen, primary).is_some_and(|extra| extra.is_empty()),
    }
}

/// Returns whether the old primary already had no transactions when it was replaced, as in a new cluster.
///
/// Returns false if rebuilds are enabled, because an interrupted clone also leaves an empty server. Returns false if
/// the UUID has changed, because another server at that address may lack data that was loaded without GTIDs.
fn was_empty(policy: &Policy, record: &Recovery, seen: &Observation) -> bool {
    let had_nothing = record.old_primary_set.as_ref().is_some_and(GtidSet::is_empty);
    record.old_primary_uuid.as_ref() == Some(&seen.identity.uuid) && had_nothing && !policy.failover.rebuild
}

/// Returns whether a server should rejoin as the primary of an earlier epoch that was down during later failovers. It
/// must have no source in the cluster other than the current primary.
fn rejoins(snapshot: &Snapshot, seen: &Observation, (addr, primary): (&ServerAddr, &Observation)) -> bool {
    let mut sources = seen.channels.iter().filter_map(|channel| snapshot.source_of(channel));
    sources.all(|source| source == addr) && inherited(seen, primary)
}

/// Returns whether the primary has transactions that originate on the server.
fn inherited(seen: &Observation, primary: &Observation) -> bool {
    let began_there = |set: &GtidSet| !set.of_source(&seen.identity.uuid).is_empty();
    began_there(&primary.executed) || began_there(&primary.written)
}
