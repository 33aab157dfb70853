//! The work that runs on the primary only and has to move with it: outside feeds (replication channels from a source
//! outside the cluster) and scheduled events.
//!
//! Replicas do not show this work, so it is remembered from the probes of the primary. While it is moving to another
//! server, or back to the same one after a rollback, that memory is the desired state. It is recorded in status for the
//! next leader.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::model::{
    id::{Epoch, ServerAddr},
    observation::{Channel, EventName, Events, Observation, Receiver},
    time::Mono,
};

/// Time after a recovery before the new primary's own outside channels and scheduled events replace the remembered
/// ones, in milliseconds. Events are read only every few seconds.
const SETTLE_MS: u64 = 10_000;
/// Time after which outside channels and scheduled events that could not be moved to the new primary are forgotten, in
/// milliseconds.
const GIVE_UP_MS: u64 = 3_600_000;
/// Maximum number of scheduled events of each status that are persisted. After an operator restart during a move, the
/// others are only reported.
const RECORDED_EVENTS_MAX: usize = 500;

/// The part of a [`Workload`] that is persisted in the cluster's status.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recorded {
    /// The epoch in which these channels and events were last seen on a writable primary.
    pub epoch: Epoch,
    /// Servers outside the cluster that the primary replicates from.
    pub feeds: BTreeSet<ServerAddr>,
    /// The enabled and the disabled scheduled events.
    pub events: Events,
}

/// The work that must move with the primary: its replication channels from outside the cluster and its scheduled
/// events.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Workload {
    /// `server_uuid` of the primary that was probed last.
    owner: Option<String>,
    /// Sources of the primary's outside feeds: channels that replicate into it from outside the cluster.
    pub feeds: BTreeSet<ServerAddr>,
    /// The primary's scheduled events.
    pub events: Events,
    /// The time when the primary last changed or a recovery last ran. `None` once the outside channels and scheduled
    /// events run on the primary again, or Baton has given up moving them.
    pub moving_since: Option<Mono>,
    /// Whether a recovery caused the change of primary. If a user changed the primary by hand, Baton only reports the
    /// missing outside channels and scheduled events.
    pub by_recovery: bool,
    /// Whether the last probe of the primary failed, so that the primary may have restarted since it last responded.
    pub(super) unreachable: bool,
    /// The newest known epoch.
    epoch: Epoch,
    /// The epoch in which the outside channels and scheduled events were last seen on a writable primary.
    settled_epoch: Epoch,
    /// Whether this process has seen the outside channels and scheduled events on a writable primary, so that it does
    /// not need the persisted ones.
    confirmed: bool,
}

impl Workload {
    /// Returns the outside channels and scheduled events to persist in the cluster's status, or `None` if the primary
    /// has neither.
    pub fn recorded(&self) -> Option<Recorded> {
        let bounded = |names: &BTreeSet<EventName>| names.iter().take(RECORDED_EVENTS_MAX).cloned().collect();
        (!self.is_empty()).then(|| Recorded {
            epoch: self.settled_epoch,
            feeds: self.feeds.clone(),
            events: Events {
                scheduler: self.events.scheduler,
                enabled: bounded(&self.events.enabled),
                disabled: bounded(&self.events.disabled),
                replica_side_disabled: BTreeSet::new(),
            },
        })
    }

    fn is_empty(&self) -> bool {
        self.feeds.is_empty() && self.events.enabled.is_empty() && self.events.disabled.is_empty()
    }

    /// Adopts the persisted outside channels and scheduled events, unless this process has seen them on a writable
    /// primary itself. Call [`Self::enter`] next.
    pub fn restore(&mut self, recorded: &Recorded) {
        // This process's own status write returns through the watch, and must not count as a recovery.
        if !self.confirmed && self.recorded().as_ref() != Some(recorded) {
            self.feeds.extend(recorded.feeds.iter().cloned());
            self.events = recorded.events.clone();
            (self.epoch, self.settled_epoch) = (recorded.epoch, recorded.epoch);
        }
    }

    /// Notes the cluster's epoch. A newer one means that a recovery has begun, even if this process did not see it run.
    pub fn enter(&mut self, epoch: Epoch, now: Mono) {
        if epoch > self.epoch {
            self.epoch = epoch;
            if !self.is_empty() {
                self.interrupt(now);
            }
        }
    }

    /// Notes that a recovery is running. It may stop outside channels and disable scheduled events on the old primary.
    pub fn interrupt(&mut self, now: Mono) {
        (self.moving_since, self.by_recovery) = (Some(now), true);
    }

    /// Updates the workload from a probe of the primary.
    pub(super) fn observe(&mut self, primary: &Observation) {
        if self.owner.as_ref() != Some(&primary.identity.uuid)
            && self.owner.replace(primary.identity.uuid.clone()).is_some()
        {
            self.moving_since = Some(primary.at);
        }
        // A restart of the primary stops its outside channels too. Unlike a user's STOP REPLICA, it does not mean that
        // they are no longer wanted.
        if std::mem::take(&mut self.unreachable) && self.missing_feeds(primary).next().is_some() {
            self.moving_since.get_or_insert(primary.at);
        }
        let writable = primary.settings.writable();
        if let Some(since) = self.moving_since {
            let moved =
                self.missing_feeds(primary).next().is_none() && events_to_restore(&self.events, primary).is_none();
            let elapsed_ms = primary.at.since_ms(since);
            if writable && (moved && elapsed_ms >= SETTLE_MS || elapsed_ms >= GIVE_UP_MS) {
                (self.moving_since, self.by_recovery) = (None, false);
            }
        }
        // A primary that is read-only may have been fenced or restarted, which stops its outside channels.
        let trusted = writable && self.moving_since.is_none();
        if trusted {
            (self.settled_epoch, self.confirmed) = (self.epoch, true);
            self.feeds.retain(|source| feed(primary, source).is_some_and(|channel| !channel.stopped()));
        }
        let running = primary.outside.channels.iter().filter(|channel| channel.receiver == Receiver::Running);
        self.feeds.extend(running.filter_map(|channel| channel.source.clone()));
        if trusted && !primary.setup.pending && self.events != primary.setup.events {
            self.events = primary.setup.events.clone();
        }
    }

    /// Returns the sources outside the cluster that `primary` should replicate from but does not.
    pub(crate) fn missing_feeds<'a>(&'a self, primary: &'a Observation) -> impl Iterator<Item = &'a ServerAddr> {
        self.feeds.iter().filter(|source| feed(primary, source).is_none_or(Channel::stopped))
    }
}

/// Returns the changes that give the replicated scheduled events of `primary` their `wanted` status, or `None` if no
/// change is needed.
pub(crate) fn events_to_restore(wanted: &Events, primary: &Observation) -> Option<Events> {
    let found = &primary.setup.events;
    let replicated = |names: &BTreeSet<EventName>| names.intersection(&found.replica_side_disabled).cloned().collect();
    let events = Events {
        scheduler: wanted.scheduler && !found.scheduler && !primary.setup.pending,
        enabled: replicated(&wanted.enabled),
        disabled: replicated(&wanted.disabled),
        replica_side_disabled: BTreeSet::new(),
    };
    (events != Events::default()).then_some(events)
}

/// Returns the server's replication channel from `source`, a server outside the cluster.
pub fn feed<'a>(seen: &'a Observation, source: &ServerAddr) -> Option<&'a Channel> {
    seen.outside.channels.iter().find(|channel| channel.source.as_ref() == Some(source))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_record_of_an_earlier_epoch_from_another_process_counts_as_a_recovery() {
        let mut seen = Workload::default();
        seen.enter(Epoch(3), Mono(1));
        seen.feeds.insert("feed:3306".parse().unwrap());
        let recorded = seen.recorded().unwrap();
        for (mut workload, by_recovery) in [(seen, false), (Workload::default(), true)] {
            workload.restore(&recorded);
            workload.enter(Epoch(3), Mono(2));
            assert_eq!(workload.by_recovery, by_recovery);
        }
    }
}
