//! Evaluates operations on the threads and settings of one server: whether the requested state holds, and which action
//! is needed next.

use super::{MAKE_WRITABLE_MS, Next, OperationRun, Task};
use crate::{
    diagnose::quarantine,
    failover::{recovery::Recovery, reopen},
    maintain::{housekeeping::has_rejoined, relocation},
    model::{
        action::{Action, PlannedAction},
        durability::Durability,
        id::ServerAddr,
        observation::{Channel, Observation, Receiver, SemiSyncSource},
        policy::{Policy, ReadOnlyPrimary},
        snapshot::{ServerState, Snapshot},
        topology::Topology,
    },
};

/// Refusal message for changes to semi-sync that Baton manages.
const MANAGED_SEMI_SYNC: &str =
    "Baton manages semi-sync in this cluster (durability.mode is Auto or SemiSync); change spec.durability instead";
/// The reason attached to every action of a `MysqlOperation`.
const REQUESTED: &str = "a user requested the change";

/// The inputs for evaluating a `MysqlOperation`.
#[derive(Clone, Copy)]
pub(super) struct Context<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) topology: &'a Topology,
    pub(super) policy: &'a Policy,
    /// The latest failover.
    pub(super) last: Option<&'a Recovery>,
    /// The primary and its latest observation. The primary responds.
    pub(super) primary: (&'a ServerAddr, &'a Observation),
    /// The server that the `MysqlOperation` names.
    pub(super) server: &'a ServerAddr,
}

pub(super) fn act(server: &ServerAddr, action: Action) -> Next {
    Next::Do(vec![PlannedAction { server: server.clone(), action, reason: REQUESTED }])
}

pub(super) fn refuse(reason: &str) -> Next {
    Next::Never(reason.to_owned())
}

pub(super) fn done() -> Next {
    Next::Done(String::new())
}

/// Waits for a newer probe of the primary, which is needed to determine errant transactions.
pub(super) fn await_comparison() -> Next {
    Next::Wait("the server's GTID set has not been compared with the primary's yet".to_owned())
}

impl<'a> Context<'a> {
    /// Returns the next step of the operation. `Err` is also a next step: the early result for a server that is unknown
    /// or unavailable.
    pub(super) fn next(self, task: Task, progress: &mut OperationRun) -> Result<Next, Next> {
        let addr = self.server;
        self.known(addr)?;
        let seen = || self.answering(addr);
        Ok(match task {
            Task::Relocate(source) => self.relocate(addr, &self.source(source)),
            // The named server need not respond, because only its replicas are changed.
            Task::RelocateReplicas(source) => self.relocate_replicas(&self.source(source), progress),
            Task::Regroup => self.regroup(progress),
            Task::MakeCoPrimary => self.make_co_primary(addr, seen()?),
            Task::Detach => self.detach(addr, seen()?),
            Task::StartReplica => start(addr, seen()?, progress.acted),
            Task::StopReplica => self.stop(addr, seen()?),
            Task::RestartReplica => restart(addr, seen()?, progress.acted),
            Task::SetReadOnly => self.set_read_only(addr, seen()?),
            // Do not call `seen()`, which rejects a fenced server. A primary that was left fenced can be made writable
            // too.
            Task::SetWritable => self.set_writable(addr, progress),
            Task::AwaitAcknowledgements(on) => self.await_acknowledgements(addr, seen()?, on),
            Task::Acknowledge(on) => self.acknowledge(addr, seen()?, on, progress.acted),
            Task::SkipTransaction => self.skip(addr, seen()?, progress),
            Task::InjectEmpty => self.inject_empty(addr, seen()?, progress),
            Task::ResetErrant => self.reset_errant(addr, seen()?, progress),
            Task::PurgeBinaryLogs(to) => self.purge(addr, seen()?, to, progress.acted),
            Task::FlushBinaryLogs(to) => flush(addr, seen()?, to, progress.acted),
            Task::DelayReplication(seconds) => self.delay(addr, seen()?, seconds, progress),
        })
    }

    fn source(&self, requested: Option<ServerAddr>) -> ServerAddr {
        requested.unwrap_or_else(|| self.primary.0.clone())
    }

    /// Returns the state of a cluster member, whether or not it responds.
    fn known(&self, addr: &ServerAddr) -> Result<&'a ServerState, Next> {
        let state = self.snapshot.servers.get(addr);
        state.ok_or_else(|| Next::Never(format!("{addr} is not a server of this cluster")))
    }

    /// Returns the observation of a server that can be changed: it responds, and is neither fenced nor being rebuilt.
    pub(super) fn answering(&self, addr: &ServerAddr) -> Result<&'a Observation, Next> {
        let state = self.known(addr)?;
        let Some(seen) = state.answering() else { return Err(Next::Wait(format!("{addr} does not respond"))) };
        match () {
            () if self.policy.rebuilding.contains(addr) => Err(Next::Never(format!("{addr} is being rebuilt"))),
            () if seen.settings.offline_mode => Err(Next::Never(format!("{addr} is fenced (offline_mode=ON)"))),
            () => Ok(seen),
        }
    }

    /// Returns a refusal if commits on the primary would wait forever without this server's semi-sync ACKs.
    pub(super) fn needed(&self, addr: &ServerAddr) -> Option<Next> {
        let waits = |source: &&SemiSyncSource| {
            source.wait_no_replica && source.timeout_ms >= SemiSyncSource::TIMEOUT_LOSSLESS_MS
        };
        self.primary.1.semi_sync.source.as_ref().filter(waits).filter(|_| !self.policy.may_run_alone())?;
        let durability = Durability::found(self.snapshot, self.primary.0);
        let others = durability.ackers.iter().filter(|other| *other != addr && self.acknowledges(other)).count();
        let few = u32::try_from(others).unwrap_or(u32::MAX) < durability.wait_count;
        let needed = few && durability.ackers.contains(addr) && self.acknowledges(addr);
        needed.then(|| {
            refuse(
                "commits on the primary depend on this replica's semi-sync ACKs; enable semi-sync on another \
                 replica first",
            )
        })
    }

    /// Returns whether the server is connected to the primary and sends semi-sync ACKs.
    fn acknowledges(&self, addr: &ServerAddr) -> bool {
        let connected = |channel: &Channel| {
            channel.receiver == Receiver::Running && self.snapshot.source_of(channel) == Some(self.primary.0)
        };
        let seen = self.snapshot.answering(addr);
        seen.is_some_and(|seen| seen.semi_sync.replica_active && seen.channels.iter().any(connected))
    }

    /// Returns the reason why the server should not be used as a replication source, if any.
    pub(super) fn unfit(&self, addr: &ServerAddr) -> Option<String> {
        // A primary under maintenance is still a valid source, because there is no alternative to it.
        let exempt = addr == self.primary.0 && self.policy.maintenance.contains(addr);
        relocation::unfit(self.snapshot, self.topology, self.policy, self.primary, addr).filter(|_| !exempt)
    }

    /// Returns whether housekeeping would undo a relocate or detach operation by repointing the server to the primary.
    /// `source` is the requested source, or `None` for a detach.
    pub(super) fn undone(&self, addr: &ServerAddr, source: Option<&ServerAddr>) -> bool {
        let Some(last) = self.last.filter(|last| last.phase.promoted()) else { return false };
        let left = |addr: &ServerAddr| last.left().any(|left| left == addr);
        let expected = last.pending_replicas.contains(addr) || last.lost_replicas.contains(addr) || left(addr);
        let behind = source.is_none_or(|source| last.replaced(source) || left(source));
        let rejoined = self.snapshot.last(addr).is_some_and(|seen| has_rejoined(self.snapshot, last, seen));
        let unsettled = self.replaced(addr) && !(rejoined && source.is_some());
        !self.policy.maintenance.contains(addr) && (unsettled || expected && behind)
    }

    /// Returns whether the server is the old primary of the latest failover or switchover.
    pub(super) fn replaced(&self, addr: &ServerAddr) -> bool {
        self.last.is_some_and(|last| last.replaced(addr))
    }

    /// Returns whether there is evidence that the server was once the primary.
    pub(super) fn former(&self, addr: &ServerAddr, seen: &Observation) -> bool {
        self.replaced(addr) || quarantine::was_once_primary(seen, Some(self.primary.1))
    }

    fn stop(&self, addr: &ServerAddr, seen: &Observation) -> Next {
        if seen.channels.iter().all(Channel::stopped) {
            return done();
        }
        match self.needed(addr) {
            Some(needed) => needed,
            None if self.policy.repair_replicas && !self.policy.maintenance.contains(addr) => refuse(
                "Baton would restart replication, because repair.replicas is Repair; put the server under maintenance \
                 first",
            ),
            None => act(addr, Action::StopReplication),
        }
    }

    fn set_read_only(&self, addr: &ServerAddr, seen: &Observation) -> Next {
        match () {
            () if seen.settings.closed() => done(),
            () if addr == self.primary.0 && self.policy.failover.read_only == ReadOnlyPrimary::Automatic => {
                refuse("Baton would make the primary writable again, because failover.readOnlyPrimary is Automatic")
            }
            () => act(addr, Action::SetReadOnly),
        }
    }

    /// Evaluates `SetWritable`. This is done by a recovery, not by an action: the recovery proves that no other server
    /// has more transactions, and persists a new epoch.
    fn set_writable(&self, addr: &ServerAddr, progress: &mut OperationRun) -> Next {
        let (primary, seen) = self.primary;
        match () {
            () if addr != primary => {
                refuse("only the primary can be made writable; to promote this server, create a MysqlSwitchover")
            }
            () if seen.settings.writable() => done(),
            // The earlier attempt may have succeeded, and a user may have made the primary read-only again since.
            () if progress.operation.begun => refuse(
                "the operation was interrupted and may already have taken effect; check the server, and create a new \
                 MysqlOperation if needed",
            ),
            () => match reopen::objection(self.snapshot, self.policy, addr, true) {
                Some(reason) if progress.recorded => Next::Never(reason),
                Some(reason) => Next::Wait(reason),
                None if self.snapshot.at.since_ms(progress.since) >= MAKE_WRITABLE_MS => {
                    refuse("the recovery did not make the primary writable; see the newest MysqlFailover")
                }
                None => {
                    progress.opening = true;
                    Next::Wait("the primary was not made writable in time".to_owned())
                }
            },
        }
    }

    fn await_acknowledgements(&self, addr: &ServerAddr, seen: &Observation, on: bool) -> Next {
        let Some(source) = &seen.semi_sync.source else {
            return await_plugin();
        };
        let acking = self.snapshot.servers.keys().filter(|other| self.acknowledges(other)).count();
        let enough = u32::try_from(acking).unwrap_or(u32::MAX) >= source.wait_count;
        match () {
            () if self.policy.semi_sync.is_some() => refuse(MANAGED_SEMI_SYNC),
            () if source.enabled == on => done(),
            () if on && addr != self.primary.0 => refuse(
                "source-side semi-sync can only be enabled on the primary; on a replica it would block the applier \
                 thread",
            ),
            () if on && !enough => refuse("too few semi-sync replicas are connected, so commits would hang"),
            // Disabling semi-sync would confirm the waiting commits to their clients without an ACK.
            () if !on && (source.waiting > 0 || !enough && seen.settings.writable()) => refuse(
                "commits may be waiting for semi-sync ACKs, and disabling semi-sync would confirm them although no \
                 replica has them",
            ),
            () => act(addr, Action::SemiSyncSource { on, wait_count: source.wait_count }),
        }
    }

    fn acknowledge(&self, addr: &ServerAddr, seen: &Observation, on: bool, acted: bool) -> Next {
        match seen.semi_sync.replica_enabled {
            _ if self.policy.semi_sync.is_some() => refuse(MANAGED_SEMI_SYNC),
            None => await_plugin(),
            // A change of replica-side semi-sync takes effect only when the receiver reconnects.
            Some(is) if is == on && (!on || acted || seen.semi_sync.replica_active) => done(),
            Some(_) if on => act(addr, Action::Acknowledge { on }),
            Some(_) => self.needed(addr).unwrap_or_else(|| act(addr, Action::Acknowledge { on })),
        }
    }

    /// Evaluates `PurgeBinaryLogs`. MySQL keeps the files that a connected replica still reads, but not those that a
    /// disconnected replica needs. The purge is also refused if the server has errant transactions, because they are
    /// exported from its binary logs.
    fn purge(&self, addr: &ServerAddr, seen: &Observation, to: String, acted: bool) -> Next {
        let reads = |replica: &&ServerAddr| {
            let seen = self.snapshot.answering(replica);
            seen.is_some_and(|seen| seen.channels.iter().all(|channel| channel.receiver == Receiver::Running))
        };
        match self.topology.replicas(addr).find(|replica| !reads(replica)) {
            _ if acted => done(),
            _ if addr != self.primary.0 && self.primary.1.at < seen.at => await_comparison(),
            _ if addr != self.primary.0 && !self.errant(addr).is_empty() => {
                refuse("the server has errant transactions that can only be exported from its binary logs")
            }
            Some(disconnected) => {
                Next::Never(format!("the replica {disconnected} is not connected and may still need these binary logs"))
            }
            None => act(addr, Action::PurgeBinaryLogs { to }),
        }
    }

    fn delay(&self, addr: &ServerAddr, seen: &Observation, seconds: u32, progress: &OperationRun) -> Next {
        let stopped = |channel: &Channel| channel.receiver == Receiver::Stopped || !channel.applier_running;
        match () {
            () if addr == self.primary.0 => refuse("this operation does not apply to the primary"),
            // Check for stopped threads only before the operation starts, because the operation itself stops them.
            () if !progress.begun() && seen.channels.iter().any(stopped) => {
                refuse("replication is stopped; start it first with StartReplica")
            }
            () if seen.channels.iter().all(|channel| channel.delay_s == u64::from(seconds)) => {
                start(addr, seen, progress.acted)
            }
            // A failover could not rely on commits that only a delayed replica has. If Baton manages semi-sync, it
            // chooses another semi-sync replica itself where there is one.
            () if seconds > 0 && self.policy.semi_sync.is_none() && self.acknowledges(addr) => refuse(
                "the replica sends semi-sync ACKs to the primary; disable them first with DisableSemiSyncReplica",
            ),
            () if let Some(needed) = self.needed(addr).filter(|_| seconds > 0) => needed,
            // A `STOP REPLICA` that timed out during a long transaction still takes effect afterwards, so start
            // replication again.
            () if progress.failures == 1 && !progress.acted => act(addr, Action::StartReplication),
            () if progress.failures > 0 => Next::Never(progress.error.clone()),
            () => act(addr, Action::DelayReplication { seconds }),
        }
    }
}

/// Waits briefly for a plugin that a user may just have loaded, because not every probe reads the plugins.
fn await_plugin() -> Next {
    Next::Wait("the semi-sync plugin that this operation needs is not loaded on the server".to_owned())
}

/// Evaluates `FlushBinaryLogs`. A repeat after a leader change is harmless: it only creates one more file.
fn flush(addr: &ServerAddr, seen: &Observation, to: Option<String>, acted: bool) -> Next {
    match () {
        () if acted => done(),
        () if !seen.settings.log_bin => refuse("binary logging is disabled (log_bin=OFF)"),
        () => act(addr, Action::FlushBinaryLogs { to }),
    }
}

pub(super) fn start(addr: &ServerAddr, seen: &Observation, acted: bool) -> Next {
    let runs = |channel: &Channel| channel.receiver != Receiver::Stopped && channel.applier_running;
    let errors = seen.channels.iter().flat_map(|channel| channel.applier_error.iter().chain(&channel.receiver_error));
    match errors.map(|error| format!("replication stopped with error {}: {}", error.code, error.message)).next() {
        _ if seen.channels.is_empty() => refuse("the server has no replication source; set one with Relocate"),
        _ if seen.channels.iter().all(runs) => done(),
        Some(error) if acted => Next::Never(error),
        _ => act(addr, Action::StartReplication),
    }
}

fn restart(addr: &ServerAddr, seen: &Observation, acted: bool) -> Next {
    match () {
        () if seen.channels.is_empty() => refuse("the server has no replication source"),
        () if acted => done(),
        () if seen.channels.iter().any(|channel| !channel.applier_running) => {
            refuse("the applier thread is stopped; start it first with StartReplica")
        }
        () => act(addr, Action::RestartReceiver),
    }
}
