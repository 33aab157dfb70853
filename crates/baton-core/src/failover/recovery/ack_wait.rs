//! The wait for semi-sync replicas to connect to the server that is being made writable (design.md, "Failing over", 8).
//!
//! The epoch row is written only once they are connected. A row that got no ACK would stay on that server alone, and a
//! switchover could no longer be rolled back at once. Meanwhile the recovery removes the obstacles that it can: it makes
//! room on a server that has reached `max_connections`, and reconnects the receivers that were turned away.

use super::{
    machine::{ACTION_MS, Effect, Gate, Machine, RETRY_MS, Stage},
    member::FAILURES_MAX,
};
use crate::model::{
    action::{Action, ActionError},
    id::ServerAddr,
    observation::{Channel, FailureKind, Observation, Receiver, SemiSyncSource, ThreadError},
    snapshot::contact::no_connection,
};

/// Number of probes that follow each other without a pause. A receiver normally connects within a few of them.
const QUICK_POLLS: u32 = 30;
/// Pause between two later probes, in milliseconds.
const POLL_MS: u64 = 100;
/// Number of paused probes after which the promotion lock is taken again, because little of its validity may remain.
const STALE_POLLS: u32 = 3;
/// Number of paused probes after which the record reports the wait.
const REPORT_POLLS: u32 = 10;
/// Number of paused probes after which a server that falls back to asynchronous replication gets its row anyway.
const FALLBACK_POLLS: u32 = 20;
/// `ER_CON_COUNT_ERROR`: the server has no free connection.
const TOO_MANY_CONNECTIONS: u32 = 1040;
/// Increase of `max_connections` per action, and in one recovery. Clients compete for the new connections.
const EXTRA_CONNECTIONS: u32 = 10;
const EXTRA_CONNECTIONS_MAX: u32 = 60;

/// State of the wait for semi-sync replicas.
#[derive(Debug, Clone, Default)]
pub(super) struct AckWait {
    quick_polls: u32,
    paused_polls: u32,
    /// Value of `paused_polls` when the promotion lock was last taken again.
    locked_at_poll: u32,
    /// The server has turned a connection away since `max_connections` was last raised.
    full: bool,
    connections_added: u32,
    /// No probe has shown yet whether clients have taken the connections that a switchover added.
    room_unverified: bool,
}

impl AckWait {
    /// Starts a new wait. The connections that were added stay counted.
    pub(super) fn restart(&mut self) {
        *self = Self { connections_added: self.connections_added, ..Self::default() };
    }

    /// Drops the counts for the model checker. Every further probe is a paused one, which does all that a quick one does.
    #[cfg(feature = "testing")]
    pub(super) fn forget(&mut self) {
        self.restart();
        self.quick_polls = QUICK_POLLS;
    }

    /// Notes an error of an action on the server that is being made writable.
    pub(super) fn note_error(&mut self, error: &ActionError) {
        self.full |= error.contact() == Some(FailureKind::Saturated);
    }

    /// Returns the action that raises `max_connections`, if the server is full and the limit of the increase allows it.
    pub(super) fn make_room(&mut self) -> Option<Action> {
        let due = std::mem::take(&mut self.full) && self.connections_added < EXTRA_CONNECTIONS_MAX;
        self.connections_added += if due { EXTRA_CONNECTIONS } else { 0 };
        due.then_some(Action::AllowConnections { more: EXTRA_CONNECTIONS })
    }

    /// Checks whether a commit on the probed server would wait for semi-sync replicas that are not connected.
    pub(super) fn lacks_replicas(&self, probe: &Observation) -> bool {
        let waits = |source: &SemiSyncSource| {
            let falls_back = source.timeout_ms < SemiSyncSource::TIMEOUT_LOSSLESS_MS || !source.wait_no_replica;
            source.enabled && source.clients < source.wait_count && !(falls_back && self.paused_polls >= FALLBACK_POLLS)
        };
        probe.semi_sync.source.as_ref().is_some_and(waits)
    }

    /// Checks whether the replicas have had the time in which they normally connect.
    pub(super) fn has_lasted(&self) -> bool {
        self.paused_polls >= STALE_POLLS
    }

    /// Returns whether the wait has outdated the promotion lock. The caller must then take the lock again.
    pub(super) fn take_stale_lock(&mut self) -> bool {
        let stale = self.paused_polls >= self.locked_at_poll + STALE_POLLS;
        if stale {
            self.locked_at_poll = self.paused_polls;
        }
        stale
    }
}

impl Machine {
    /// Makes room on the target of a switchover for its semi-sync replicas, while clients still write. Returns whether
    /// there is room. If clients take every connection that is added, the switchover is aborted.
    pub(super) fn prepare_connections(&mut self, target: &ServerAddr, gate: Gate, effects: &mut Vec<Effect>) -> bool {
        if self.in_flight.contains_key(target) {
            return false;
        }
        if std::mem::take(&mut self.ack_wait.room_unverified) {
            self.act(gate, target, Action::Look, ACTION_MS, effects);
            return false;
        }
        let free = self.members.get(target).and_then(|member| member.probe.as_ref()?.setup.free_connections);
        let needed = self.members.len().min(EXTRA_CONNECTIONS as usize);
        self.ack_wait.full |= self.record.wait_count > 0 && free.is_some_and(|free| free < needed);
        if !self.ack_wait.full {
            return true;
        }
        if let Some(action) = self.ack_wait.make_room() {
            self.act(gate, target, action, ACTION_MS, effects);
            (self.ack_wait.room_unverified, self.clock.retry_at) = (true, gate.now.plus_ms(RETRY_MS));
        } else if let Some(forced) = &mut self.forced {
            forced.error = Some(format!(
                "{target} has too few free connections, although max_connections was raised by \
                 {EXTRA_CONNECTIONS_MAX}; writes were not blocked"
            ));
        }
        false
    }

    /// Starts the next action of the wait for the semi-sync replicas of `server`, whose latest probe is `probe`.
    pub(super) fn await_semi_sync_replicas(
        &mut self,
        gate: Gate,
        (server, probe): (&ServerAddr, &Observation),
        effects: &mut Vec<Effect>,
    ) {
        if let Some(action) = self.ack_wait.make_room() {
            return self.act(gate, server, action, ACTION_MS, effects);
        }
        let needed = probe.semi_sync.source.as_ref().map_or(0, |source| source.wait_count);
        let following = self.members.values().filter(|member| member.link.follows).count();
        let connecting = u32::try_from(following).is_ok_and(|following| following >= needed)
            || self.members.keys().all(|addr| !self.in_flight.contains_key(addr));
        if connecting && self.ack_wait.quick_polls < QUICK_POLLS {
            self.ack_wait.quick_polls += 1;
        } else if gate.now.since_ms(probe.at) >= POLL_MS {
            self.ack_wait.paused_polls += 1;
            self.report_missing_replicas(gate, server);
            self.retry_replicas(gate, server, effects);
        } else {
            return;
        }
        self.act(gate, server, Action::Look, ACTION_MS, effects);
    }

    /// Reconnects the receivers that failed to connect, whose own next attempt may be a minute away. If no replica is
    /// being worked on, also tries those again that were skipped after repeated failures.
    fn retry_replicas(&mut self, gate: Gate, server: &ServerAddr, effects: &mut Vec<Effect>) {
        let may_pass = |error: &ThreadError| error.code == TOO_MANY_CONNECTIONS || no_connection(error);
        let turned_away = self.members.iter().filter(|(_, member)| member.connect_error.as_ref().is_some_and(may_pass));
        for addr in turned_away.map(|(addr, _)| addr.clone()).collect::<Vec<_>>() {
            self.act(gate, &addr, Action::RestartReceiver, ACTION_MS, effects);
        }
        if self.members.keys().all(|addr| !self.in_flight.contains_key(addr)) {
            let skipped = self.members.iter_mut().filter(|(addr, it)| *addr != server && it.failures >= FAILURES_MAX);
            skipped.for_each(|(_, member)| member.failures = 0);
        }
    }

    /// Describes the wait in the record's message, unless that holds the reason of a rollback.
    fn report_missing_replicas(&mut self, gate: Gate, server: &ServerAddr) {
        let due = self.ack_wait.paused_polls == REPORT_POLLS;
        if due && (self.stage == Stage::Promote || self.record.message.is_empty()) {
            self.record.message = self.describe_missing_replicas(server);
            self.persisted.retry_at.get_or_insert(gate.now);
        }
    }

    /// Describes the wait for the semi-sync replicas of `server`, with the known error of each replica.
    pub(super) fn describe_missing_replicas(&self, server: &ServerAddr) -> String {
        let others = self.members.iter().filter(|(addr, _)| *addr != server);
        let errors = others.filter_map(|(addr, member)| {
            let connect = |error: &ThreadError| format!("{addr}: the receiver thread reports error {}", error.code);
            member.connect_error.as_ref().map(connect).or_else(|| member.error_message())
        });
        let waiting = format!("waiting for semi-sync replicas to connect to {server}");
        std::iter::once(waiting).chain(errors).collect::<Vec<_>>().join("; ")
    }

    /// Notes from a periodic probe whether a replica fails to connect to the server that is being made writable.
    pub(super) fn note_connect_error(&mut self, replica: &ServerAddr, probe: &Observation) {
        let source = match self.stage {
            Stage::Promote => self.record.new_primary.as_ref(),
            Stage::Reopen => Some(&self.record.old_primary),
            _ => None,
        };
        let Some(member) = self.members.get_mut(replica).filter(|_| source.is_some()) else { return };
        if self.in_flight.contains_key(replica) || member.probe.as_ref().is_some_and(|known| probe.began() <= known.at)
        {
            return;
        }
        let connects = |it: &&Channel| it.receiver == Receiver::Connecting && it.source.as_ref() == source;
        let error = probe.channels.iter().find(connects).and_then(|channel| channel.receiver_error.clone());
        let full = |error: &Option<ThreadError>| error.as_ref().is_some_and(|error| error.code == TOO_MANY_CONNECTIONS);
        self.ack_wait.full |= full(&error) && !full(&member.connect_error);
        member.connect_error = error;
    }
}
