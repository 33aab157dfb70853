//! Execution of actions outside a recovery: housekeeping, replica repairs and the actions of replica relocations and
//! `MysqlOperation`s. Each server runs one action at a time, followed by a backoff.

use std::{collections::BTreeMap, sync::Arc};

use futures::FutureExt;

use super::{Cluster, Completion, own_transactions::OwnChecks};
use crate::ports::{ActionError, ClusterPorts};
use baton_core::{
    maintain::repair::attempts::Attempts,
    model::{
        action::{Action, PlannedAction},
        id::ServerAddr,
        observation::{Channel, Observation},
        time::Mono,
    },
};

/// Timeout of one housekeeping action, in milliseconds.
pub(super) const ACTION_TIMEOUT_MS: u64 = 3000;
/// Backoff for a server after a housekeeping action failed on it, in milliseconds.
const ACTION_RETRY_MS: u64 = 2000;
/// Minimum time between two receiver restarts on one server, in milliseconds.
const RESTART_MS: u64 = 30_000;
/// Time for which a server is fenced instead, after its writes could not be blocked, in milliseconds.
const BLOCK_RETRY_MS: u64 = 60_000;
/// Time after which the clients of an offline server are killed again, in milliseconds. Administrators can reconnect.
const OFFLINE_MS: u64 = 1000;
/// Minimum time between two source tests on one server, in milliseconds.
const SOURCE_TEST_MS: u64 = 5000;
/// Backoff after stopping a source test, in milliseconds. `CHANGE REPLICATION SOURCE` would block until it has stopped.
const SOURCE_TEST_STOP_MS: u64 = 2200;
/// Minimum time between two changes of one server's replication settings, in milliseconds.
const SETTINGS_MS: u64 = 5000;
/// Backoff after changing a server's semi-sync settings, in milliseconds. The status variables can lag behind the
/// change.
const SEMI_SYNC_MS: u64 = 1000;
/// Backoff after reconnecting a replica, in milliseconds. Only some of its probes read the full state, so the change
/// may not show immediately.
const RECONNECT_MS: u64 = 1500;
/// Time before an action is repeated that probably lacks a privilege, or whose effect shows late, in milliseconds.
const SLOW_REPEAT_MS: u64 = 30_000;
/// Time that rejected receivers get to connect before `max_connections` is raised again, in milliseconds.
const CONNECTIONS_MS: u64 = 5000;
/// Time that waiting client commits get to receive their semi-sync ACK after Baton's empty commit, in milliseconds.
const COMMIT_MS: u64 = 2000;
/// Backoff for moving scheduled events and feeds (replication channels from outside the cluster), in milliseconds. The
/// status of events is read only every few seconds.
const WORKLOAD_MS: u64 = 5000;
/// Backoff after a failed attempt to turn semi-sync off, in milliseconds.
const LOWER_RETRY_MS: u64 = 200;
/// Time for which a `STOP REPLICA` that got no response may still take effect, in milliseconds.
const LATE_STOP_MS: u64 = 10_000;
/// Time after a failed restart of replication threads from which they count as stopped by a user, in milliseconds.
const FAILED_RESTART_MS: u64 = 300_000;
/// Maximum total by which this process raises `max_connections` on one primary.
const CONNECTIONS_ADDED_MAX: u32 = 60;

/// State of the actions that run outside a recovery.
#[derive(Debug, Default)]
pub(super) struct Actions {
    /// Number of running actions.
    pub(super) running: usize,
    /// The action that runs on each server.
    in_flight: BTreeMap<ServerAddr, Action>,
    /// Time until which a server gets no further action, because one is running or its backoff has not ended.
    busy: BTreeMap<ServerAddr, Mono>,
    /// Earliest time at which an action may be repeated, by server and action name. Other actions are not delayed.
    backoff: BTreeMap<(ServerAddr, &'static str), Mono>,
    /// Servers that a running action is pointing to a source, and whether each may then send semi-sync ACKs.
    pub(super) joining: BTreeMap<ServerAddr, bool>,
    /// Replica whose receiver is being reconnected, and whether its threads were running before.
    reconnecting: Option<(ServerAddr, bool)>,
    /// The last primary whose `max_connections` this process raised, and the total increase.
    connections_added: Option<(ServerAddr, u32)>,
    repairs: Attempts,
    pub(super) own_checks: OwnChecks,
}

/// Backoffs that apply to a server after a housekeeping action, in milliseconds.
#[derive(Debug, Clone, Copy)]
pub(super) struct Backoff {
    done_ms: u64,
    failed_ms: u64,
    /// Name of the action.
    action: &'static str,
    /// Time for which this action is not repeated on the server, after success and after failure. Other actions may run
    /// meanwhile.
    repeat_ms: (u64, u64),
}

impl Backoff {
    fn after(action: &Action) -> Self {
        let (done_ms, failed_ms) = match action {
            Action::Acknowledge { .. } => (RECONNECT_MS, ACTION_RETRY_MS),
            Action::LosslessSemiSync { .. } => (SEMI_SYNC_MS, ACTION_RETRY_MS),
            Action::LoadSemiSync | Action::RestoreSemiSync { .. } | Action::SemiSyncReplica { .. } => (SEMI_SYNC_MS, 0),
            Action::PersistReadOnly { .. } | Action::DisconnectReplica { .. } => (0, 0),
            Action::AllowConnections { .. } => (CONNECTIONS_MS, ACTION_RETRY_MS),
            Action::EmptyCommit => (COMMIT_MS, ACTION_RETRY_MS),
            // If a test cannot start, the restart of the receiver takes its place.
            Action::StartSourceTest { .. } => (0, 0),
            // If the writes cannot be blocked, the fence takes its place.
            Action::BlockWrites => (0, 0),
            Action::StopSourceTest => (SOURCE_TEST_STOP_MS, ACTION_RETRY_MS),
            // Actions on feeds and scheduled events have their own backoff. Their failure must not delay other actions
            // on the server.
            _ if moves_workload(action) => (0, 0),
            Action::AdoptOwnTransactions { .. } => (0, 0),
            _ => (0, ACTION_RETRY_MS),
        };
        let repeat_ms = match action {
            Action::RestartReceiver => (RESTART_MS, 0),
            // The new settings appear only in the next probe that reads the full state.
            Action::EnforceReplicationSettings { .. } => (SETTINGS_MS, ACTION_RETRY_MS),
            Action::LoadSemiSync => (0, SLOW_REPEAT_MS),
            Action::PersistReadOnly { on: true } => (SLOW_REPEAT_MS, SLOW_REPEAT_MS),
            Action::DisconnectReplica { .. } => (SETTINGS_MS, SLOW_REPEAT_MS),
            Action::PersistReadOnly { .. } | Action::RestoreSemiSync { .. } | Action::SemiSyncReplica { .. } => {
                (0, ACTION_RETRY_MS)
            }
            Action::LowerSemiSync => (0, LOWER_RETRY_MS),
            Action::Fence => (0, ACTION_RETRY_MS),
            Action::BlockWrites => (0, BLOCK_RETRY_MS),
            Action::GoOffline => (OFFLINE_MS, ACTION_RETRY_MS),
            Action::StartSourceTest { .. } => (SOURCE_TEST_MS, SOURCE_TEST_MS),
            Action::AdoptOwnTransactions { .. } => (0, ACTION_RETRY_MS),
            Action::StartFeed { .. } | Action::ReleaseFeed { .. } => (0, WORKLOAD_MS),
            Action::RestoreEvents { .. } | Action::DisableEvents { .. } => (WORKLOAD_MS, WORKLOAD_MS),
            _ => (0, 0),
        };
        Self { done_ms, failed_ms, action: action.name(), repeat_ms }
    }
}

/// Checks whether an action reconnects a replica. Such actions run one at a time, so that semi-sync commits never lose
/// all their replicas at once.
fn reconnects(action: &Action) -> bool {
    matches!(action, Action::Acknowledge { .. } | Action::EnforceReplicationSettings { .. })
}

fn is_replicating(seen: &Observation) -> bool {
    seen.channels.iter().all(Channel::is_started)
}

/// Checks whether an action keeps a former primary from confirming commits, or releases those of the primary. The backoff
/// after another action does not delay it.
pub(super) fn is_urgent(action: &Action) -> bool {
    matches!(action, Action::Fence | Action::GoOffline | Action::LowerSemiSync)
}

/// Checks whether an action can make a primary confirm commits without ACKs.
fn lowers(action: &Action) -> bool {
    matches!(action, Action::LowerSemiSync | Action::RestoreSemiSync { .. })
}

pub(super) fn moves_workload(action: &Action) -> bool {
    use Action::{DisableEvents, ReleaseFeed, RestoreEvents, StartFeed};
    matches!(action, StartFeed { .. } | ReleaseFeed { .. } | RestoreEvents { .. } | DisableEvents { .. })
}

/// Checks whether an action makes a replica send semi-sync ACKs, or interrupts them for a moment.
fn acknowledges(action: &Action) -> bool {
    matches!(action, Action::Acknowledge { on: true } | Action::Repoint { semi_sync: Some(true), .. })
        || matches!(action, Action::EnforceReplicationSettings { .. })
}

impl<W: ClusterPorts> Cluster<W> {
    /// Starts the housekeeping actions that can start now. The next reconcile pass plans the others again.
    pub(super) fn start_housekeeping(&mut self, now: Mono, until: Mono, duties: Vec<PlannedAction>) {
        self.actions.backoff.retain(|_, until| *until > now);
        for planned in duties {
            let backs_off = self.actions.backoff.contains_key(&(planned.server.clone(), planned.action.name()));
            let waits = backs_off || reconnects(&planned.action) && self.actions.reconnecting.is_some();
            let waits = waits || !self.actions.own_checks.allows(now, &planned.server, &planned.action);
            if is_urgent(&planned.action) && !waits && !self.actions.in_flight.contains_key(&planned.server) {
                self.actions.busy.remove(&planned.server);
            }
            if self.is_free(&planned.server, now) && !waits && self.reserve_connections(&planned) {
                self.start_action(now, until, planned);
            }
        }
    }

    /// Starts the replica repairs that the spec enables. Repairs have the lowest priority: `free` is true if nothing
    /// more urgent is going on.
    pub(super) fn repair(&mut self, now: Mono, until: Mono, free: bool, due: Vec<PlannedAction>) {
        for state in self.snapshot.servers.values_mut() {
            let running = state.last.as_ref().filter(|seen| is_replicating(seen));
            let has_ended = |at: Mono| running.is_some_and(|seen| seen.began() >= at);
            state.restart_ends_at.take_if(|at| has_ended(*at) || now.since_ms(*at) >= FAILED_RESTART_MS);
        }
        for planned in self.actions.repairs.allowed(now, due) {
            if free && self.is_free(&planned.server, now) {
                if self.actions.repairs.tried(now, &planned.server) {
                    tracing::warn!(
                        server = %planned.server,
                        "starting the last attempt to repair the replica before repairs back off"
                    );
                }
                self.start_action(now, until, planned);
            }
        }
    }

    /// Counts a planned increase of a primary's `max_connections`, and returns whether the total stays within
    /// `CONNECTIONS_ADDED_MAX`. Returns true for any other action.
    fn reserve_connections(&mut self, planned: &PlannedAction) -> bool {
        let Action::AllowConnections { more } = planned.action else { return true };
        let before = self.actions.connections_added.take().filter(|(server, _)| *server == planned.server);
        let before = before.map_or(0, |(_, before)| before);
        let total = before.saturating_add(more);
        let within_limit = total <= CONNECTIONS_ADDED_MAX;
        self.actions.connections_added = Some((planned.server.clone(), if within_limit { total } else { before }));
        within_limit
    }

    /// Checks whether a server has no running action or backoff, and was probed after another process's recovery last
    /// ended.
    pub(super) fn is_free(&self, server: &ServerAddr, now: Mono) -> bool {
        let fresh = self.snapshot.last(server).is_none_or(|seen| seen.began() >= self.reads.settled_at);
        fresh && self.actions.busy.get(server).is_none_or(|until| *until <= now)
    }

    /// Starts one action on a server in the background. Leadership is guaranteed up to the time `until`.
    pub(super) fn start_action(&mut self, now: Mono, until: Mono, planned: PlannedAction) {
        let PlannedAction { server, action, reason } = planned;
        if reconnects(&action) {
            let is_started = self.snapshot.last(&server).is_some_and(is_replicating);
            self.actions.reconnecting = Some((server.clone(), is_started));
        }
        if let Some(state) = self.snapshot.servers.get_mut(&server).filter(|_| action == Action::StopReplication) {
            state.restart_ends_at = None;
        }
        if let Action::Repoint { semi_sync, .. } = &action {
            // If the action disables semi-sync, it does so before the replica connects, so the replica sends no ACK.
            self.actions.joining.insert(server.clone(), *semi_sync != Some(false));
        }
        if acknowledges(&action) {
            self.snapshot.ledger.begins(&server);
        }
        if lowers(&action) {
            self.snapshot.ledger.progress.may_lower_until(now.plus_ms(ACTION_TIMEOUT_MS));
        }
        self.actions.in_flight.insert(server.clone(), action.clone());
        self.actions.own_checks.started(now, &server, &action);
        let backoff = Backoff::after(&action);
        self.actions.busy.insert(server.clone(), now.plus_ms(ACTION_TIMEOUT_MS.saturating_add(ACTION_RETRY_MS)));
        tracing::info!(
            server = %server,
            action = action.name(),
            reason,
            "running an action on the server"
        );
        let ports = Arc::clone(&self.ports);
        // The action must end before the next leader can start acting.
        let budget_ms = ACTION_TIMEOUT_MS.min(until.since_ms(now));
        let act = async move {
            // Time for which this process was paused counts against the timeout.
            let late_ms = ports.now().since_ms(now);
            let result = ports.act(&server, action, budget_ms.saturating_sub(late_ms)).await;
            Completion::Action(server, backoff, result)
        };
        self.actions.running = self.actions.running.saturating_add(1);
        self.background.push(act.boxed());
    }

    pub(super) fn action_finished(
        &mut self,
        now: Mono,
        addr: &ServerAddr,
        backoff: Backoff,
        result: Result<Box<Observation>, ActionError>,
    ) {
        self.actions.running = self.actions.running.saturating_sub(1);
        self.actions.joining.remove(addr);
        self.actions.own_checks.finished(now, addr, result.is_ok());
        self.snapshot.ledger.has_begun(addr, now);
        if let Some((action, seen)) = self.actions.in_flight.remove(addr).zip(result.as_ref().ok()) {
            self.note_semi_sync_change(now, &action, seen);
        }
        if let Some(runner) = self.recovery.runner_mut() {
            runner.block_delegation(self.actions.running > 0);
        }
        if let Some((_, true)) = self.actions.reconnecting.take_if(|(server, _)| server == addr)
            && !result.as_deref().is_ok_and(is_replicating)
            && let Some(state) = self.snapshot.servers.get_mut(addr)
        {
            let may_be_late = matches!(result, Err(ActionError::Contact { .. }));
            state.restart_ends_at = Some(now.plus_ms(if may_be_late { LATE_STOP_MS } else { 0 }));
        }
        let repeat_ms = if result.is_ok() { backoff.repeat_ms.0 } else { backoff.repeat_ms.1 };
        self.actions.backoff.insert((addr.clone(), backoff.action), now.plus_ms(repeat_ms));
        let busy_ms = if result.is_ok() { backoff.done_ms } else { backoff.failed_ms };
        self.actions.busy.insert(addr.clone(), now.plus_ms(busy_ms));
        self.relocations.driver.action_finished(now, addr, result.as_ref().err());
        self.operations.action_finished(now, addr, result.as_ref().err());
        match result {
            Ok(seen) => self.apply_probe(addr, Ok(seen)),
            Err(error) => tracing::warn!(
                server = %addr,
                action = backoff.action,
                %error,
                "action on the server failed"
            ),
        }
    }
}
