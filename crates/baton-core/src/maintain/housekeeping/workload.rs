//! Moves the outside feeds and scheduled events to the new primary after a recovery, and takes them off the old one. An
//! outside feed is a replication channel into the primary from a source outside the cluster.

use std::collections::BTreeSet;

use super::PlannedAction;
use crate::{
    failover::recovery::Recovery,
    model::{
        action::Action,
        id::ServerAddr,
        observation::{EventName, Events, Observation},
        policy::Policy,
        snapshot::{
            Snapshot,
            workload::{events_to_restore, feed},
        },
    },
};

/// Maximum time that an old primary waits before it rejoins, for its outside feed (replication from outside the
/// cluster) to move to the new primary, in milliseconds.
const HOLD_MS: u64 = 3000;

/// Returns the actions that move outside feeds and scheduled events from the old primary to the writable `primary`.
/// `promoted` is the recovery that promoted it.
pub(super) fn due(
    snapshot: &Snapshot,
    policy: &Policy,
    promoted: Option<&Recovery>,
    primary: (&ServerAddr, &Observation),
) -> Vec<PlannedAction> {
    let workload = &snapshot.workload;
    let moving = workload.moving_since.is_some() && (workload.by_recovery || promoted.is_some());
    let old = promoted.map(|record| &record.old_primary).filter(|old| *old != primary.0);
    let old = old.and_then(|addr| Some((addr, snapshot.answering(addr)?)));
    let planned = |action, reason| PlannedAction { server: primary.0.clone(), action, reason };

    // Wait until the new primary has no channel to the old one, because an outside feed may need that channel's name.
    let feeds = workload.missing_feeds(primary.1).filter(|_| moving && primary.1.channels.is_empty());
    let start = |source: &ServerAddr| {
        planned(
            Action::StartFeed { source: source.clone() },
            "replication from a source outside the cluster must run on the current primary",
        )
    };
    let mut due: Vec<_> = feeds.map(start).collect();

    let mut wanted = if moving { workload.events.clone() } else { Events::default() };
    // An old primary that responds also shows the scheduled events that were created after Baton last read them, or
    // before this operator started.
    if let Some((_, old)) = old {
        wanted.enabled.extend(old.setup.events.enabled.iter().filter(|it| !wanted.disabled.contains(it)).cloned());
    }
    let events = events_to_restore(&wanted, primary.1);
    due.extend(events.map(|events| {
        planned(Action::RestoreEvents { events }, "the old primary's scheduled events must run on the current primary")
    }));

    due.extend(old.into_iter().flat_map(|old| release(snapshot, old, primary.1)));
    due.retain(|planned| policy.exclusion_reason(&planned.server).is_none());
    due
}

fn release(snapshot: &Snapshot, (addr, old): (&ServerAddr, &Observation), primary: &Observation) -> Vec<PlannedAction> {
    let planned = |action, reason| PlannedAction { server: addr.clone(), action, reason };
    let released = |source: &&ServerAddr| {
        let moved = feed(primary, source).is_some_and(|channel| !channel.stopped());
        feed(old, source).is_some_and(|it| moved && (!it.stopped() || old.setup.portable_channels.contains(&it.name)))
    };
    let feeds = snapshot.workload.feeds.iter().filter(released);
    let feeds = feeds.map(|source| {
        planned(
            Action::ReleaseFeed { source: source.clone() },
            "replication from the source outside the cluster has moved to the new primary",
        )
    });
    // Disabling events turns `super_read_only` off for a moment, which must never happen on a quarantined server. Until
    // the old primary rejoins, that setting stops its events anyway.
    let may_write = !old.channels.is_empty() || !old.identity.version.has_super_read_only();
    let moved = |event: &&EventName| {
        primary.setup.events.enabled.contains(event) || snapshot.workload.events.enabled.contains(event)
    };
    let events: BTreeSet<_> = old.setup.events.enabled.iter().filter(moved).cloned().collect();
    let events = (may_write && !events.is_empty())
        .then(|| planned(Action::DisableEvents { events }, "the scheduled events have moved to the new primary"));
    feeds.chain(events).collect()
}

/// Returns whether an old primary should wait a moment before it rejoins. Once its outside feed has moved to the new
/// primary, its default replication channel is free again.
pub(super) fn holds_feed(snapshot: &Snapshot, old: &Observation) -> bool {
    let recent = snapshot.workload.moving_since.is_some_and(|since| snapshot.at.since_ms(since) < HOLD_MS);
    let mut feeds = snapshot.workload.feeds.iter().filter_map(|source| feed(old, source));
    recent && feeds.any(|channel| old.setup.portable_channels.contains(&channel.name))
}
