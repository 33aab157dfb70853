//! Tracks for each channel when the replica last showed a sign of its source, and when it lost the source without
//! anyone stopping the receiver.
//!
//! The state is per channel, because a multi-source replica can lose one source and still receive from another. A
//! receiver that a user stopped is no evidence about its source (design.md, "Deciding", 2).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::model::{
    observation::{Channel, Observation, Receiver, ThreadError},
    time::Mono,
};

/// The history of one channel's contact with its source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct SourceContact {
    /// Time of the latest probe that showed a sign of the source: a heartbeat, a transaction, a new connection, or an
    /// error that only a running source can send.
    pub heard_at: Option<Mono>,
    /// Time of the probe before `heard_at`. The latest sign of the source occurred after this time.
    pub heard_after: Option<Mono>,
    /// Time of the latest probe that showed the receiver entering `Connecting`. The receiver had either lost its source
    /// or just been started.
    pub left_at: Option<Mono>,
    /// Time of the latest probe that showed a new connection error of the receiver.
    pub lost_at: Option<Mono>,
    /// Time since which the receiver has been trying to connect. Kept if the receiver gives up.
    pub trying_since: Option<Mono>,
    /// Whether the probe at `heard_at` showed new transactions and no new heartbeat. The source was then taking writes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub busy: bool,
}

impl SourceContact {
    /// Returns the state of every channel in the observation `now`. `known` is the state as of the observation `last`.
    pub fn all(
        known: &BTreeMap<String, Self>,
        last: Option<&Observation>,
        now: &Observation,
    ) -> BTreeMap<String, Self> {
        let old = |name: &str| {
            let last = last?;
            let channel = last.channels.iter().find(|channel| channel.name == name)?;
            Some((last.at, channel, *known.get(name)?))
        };
        let fold = |channel: &Channel| (channel.name.clone(), Self::fold(old(&channel.name), channel, now.at));
        now.channels.iter().map(fold).collect()
    }

    /// Returns the channel's state after a probe at `at`. `before` holds the time, the channel and the state of the
    /// previous probe.
    pub fn fold(before: Option<(Mono, &Channel, Self)>, now: &Channel, at: Mono) -> Self {
        match before.filter(|(_, old, _)| same_source(old, now)) {
            None => Self::first(now, at),
            Some((then, old, known)) => known.next((then, old), now, at),
        }
    }

    fn first(now: &Channel, at: Mono) -> Self {
        let running = now.receiver == Receiver::Running;
        let lost = !running && now.receiver_error.as_ref().is_some_and(no_connection);
        let trying_since = (now.receiver == Receiver::Connecting).then_some(at);
        Self { heard_at: running.then_some(at), lost_at: lost.then_some(at), trying_since, ..Self::default() }
    }

    fn next(self, (then, old): (Mono, &Channel), now: &Channel, at: Mono) -> Self {
        let busy = now.heartbeats == old.heartbeats && !old.received.contains(&now.received);
        let heard = Self { heard_at: Some(at), heard_after: Some(then), busy, ..Self::default() };
        let fresh = now.receiver_error.as_ref().filter(|error| old.receiver_error.as_ref() != Some(*error));
        let rejected_by_source = fresh.is_some_and(|error| !no_connection(error));
        if now.receiver == Receiver::Running {
            return if now.heard_since(old) { heard } else { Self { left_at: None, lost_at: None, ..self } };
        }
        if rejected_by_source {
            return heard;
        }
        // Count a change from `Stopped` too, because a probe may catch a receiver in the middle of a restart.
        let left = old.receiver != Receiver::Connecting && now.receiver == Receiver::Connecting;
        let failed = fresh.is_some_and(no_connection);
        let when = |happened, before| if happened { Some(at) } else { before };
        let begins = left || now.receiver == Receiver::Connecting && self.trying_since.is_none();
        Self {
            left_at: when(left, self.left_at),
            lost_at: when(failed, self.lost_at),
            trying_since: when(begins, self.trying_since),
            ..self
        }
    }
}

/// Returns whether both probes show the same source. A UUID that is not known yet counts as equal.
fn same_source(old: &Channel, now: &Channel) -> bool {
    let same_uuid = old.source_uuid.is_none() || now.source_uuid.is_none() || old.source_uuid == now.source_uuid;
    old.source == now.source && same_uuid
}

/// Returns whether a receiver's error is a connection failure, as opposed to a rejection by the source. The numbers are
/// client errors and `ER_NET_*` from the MySQL error reference.
pub(crate) fn no_connection(error: &ThreadError) -> bool {
    matches!(error.code, 2001..=2006 | 2012 | 2013 | 2055 | 1158..=1161)
}

/// Returns whether a probe at `at` shows a receiver that still cannot connect, although it must have retried at least
/// once after `since`.
pub(crate) fn failed_again(channel: &Channel, at: Mono, since: Mono, slack_ms: u64) -> bool {
    let retry_ms = channel.connect_retry_s.saturating_mul(1000).saturating_add(slack_ms);
    let cannot = channel.receiver_error.as_ref().is_some_and(no_connection);
    channel.receiver == Receiver::Connecting && cannot && at.since_ms(since) >= retry_ms
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::snapshot::Cluster;

    #[test]
    fn reconnect_is_recorded_if_the_receiver_was_probed_mid_restart() {
        let mut cluster = Cluster::primary_and_replicas(1);
        let mut channel = cluster.server("r1").observation.channels[0].clone();
        let mut known = SourceContact::fold(None, &channel, Mono(0));
        for (at, receiver) in [(10, Receiver::Stopped), (20, Receiver::Connecting), (30, Receiver::Connecting)] {
            let before = channel.clone();
            channel.receiver = receiver;
            known = SourceContact::fold(Some((Mono(at - 10), &before, known)), &channel, Mono(at));
        }
        assert_eq!(known.left_at, Some(Mono(20)));
    }
}
