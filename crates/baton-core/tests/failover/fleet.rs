//! A fake cluster: servers, writing clients, the persisted record and routing.

use std::collections::BTreeMap;

use baton_core::{
    failover::recovery::{
        Cause, Recovery,
        machine::{Effect, Event, Machine},
    },
    model::{
        action::{Action, ActionError},
        gtid::GtidSet,
        id::{Epoch, ServerAddr},
        observation::{Failure, FailureKind, Observation},
        policy::Policy,
        snapshot::Snapshot,
        time::Mono,
    },
};

pub use super::servers::{Server, addr, one, policy, trx};

/// Injected outcome of one effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Delivery {
    Succeeds,
    /// The effect is applied, but its response is lost.
    ResponseLost,
    /// The effect is not applied, and no response arrives.
    RequestLost,
}

fn failed_rotation(server: &ServerAddr) -> ActionError {
    let message = "Can't generate a unique log-filename".to_owned();
    ActionError::Refused { server: server.clone(), statement: "FLUSH BINARY LOGS", code: 1098, message }
}

/// A cluster whose primary (server 0) has failed, with its persisted record and routing.
#[derive(Debug, Clone)]
pub struct World {
    pub servers: BTreeMap<ServerAddr, Server>,
    pub wait_count: u32,
    pub confirmed: GtidSet,
    pub persisted: Option<Recovery>,
    pub routed: Option<ServerAddr>,
    /// Epoch rows, by server index and transaction number.
    pub epochs: BTreeMap<(usize, u64), Epoch>,
    /// Whether only the machine changes the servers. If so, repointing a replica with an unapplied relay log fails the
    /// test instead of returning an error.
    pub strict_repoint: bool,
    /// Whether a live source sends its transactions to a replica during `WaitApplied`.
    pub sends: bool,
    /// Whether snapshots show the primary's current executed set instead of `old_probed_set`.
    pub open_book: bool,
    pub now: Mono,
    /// Server whose applier makes no progress.
    pub hangs: Option<usize>,
    /// Servers that become unreachable for the operator as soon as any server is made writable.
    pub cut_once_writable: Vec<usize>,
    /// Executed set at the last probe of the old primary, which preceded its last writes.
    pub old_probed_set: GtidSet,
    pub log: Vec<String>,
}

impl World {
    /// Creates a cluster whose dead primary wrote `written` transactions. Those that reached `wait_count` semi-sync
    /// replicas count as confirmed.
    pub fn new(replicas: Vec<Server>, wait_count: u32, written: u64) -> Self {
        let mut primary = Server::replica(0, written, 0);
        primary.source = None;
        primary.alive = false;
        primary.read_only = false;
        primary.acker = false;
        primary.source_side = wait_count > 0;
        let copies = |number: u64| {
            let has = |server: &&Server| server.acker && server.total().contains(&one(0, number));
            replicas.iter().filter(has).count()
        };
        let acked = (1..=written).filter(|number| wait_count == 0 || copies(*number) >= wait_count as usize);
        let confirmed = acked.fold(GtidSet::default(), |set, number| set.union(&one(0, number)));
        if wait_count > 0 {
            // The unconfirmed transactions still wait for ACKs.
            primary.stuck = primary.executed.subtract(&confirmed);
            primary.executed = confirmed.clone();
        }
        let servers = replicas.into_iter().chain([primary]).map(|server| (addr(server.index), server)).collect();
        Self {
            servers,
            wait_count,
            confirmed,
            persisted: None,
            routed: Some(addr(0)),
            epochs: BTreeMap::new(),
            strict_repoint: true,
            sends: false,
            open_book: false,
            now: Mono(10_000),
            hangs: None,
            cut_once_writable: Vec::new(),
            old_probed_set: GtidSet::default(),
            log: Vec::new(),
        }
    }

    /// Returns the operator's snapshot: a successful probe of every server 500 ms ago, followed by a current probe.
    pub fn snapshot(&self) -> Snapshot {
        // Replicas that are dead now were still connected at the primary's last probe.
        let counts = |server: &&Server| server.acker && server.receiver && server.source == Some(0);
        let clients = u32::try_from(self.servers.values().filter(counts).count()).unwrap();
        let mut snapshot = Snapshot { at: self.now, primary: Some(addr(0)), ..Snapshot::default() };
        let serves = self.servers.get(&addr(0)).is_some_and(Server::writable);
        for before in [true, false] {
            for (key, server) in self.servers.iter().filter(|(_, server)| !server.hidden) {
                let at = if before { Mono(self.now.0 - 500) } else { self.now };
                let clients = if server.index == 0 { clients } else { 0 };
                let mut seen = server.observe(at, clients, self.wait_count, before || serves);
                if server.index == 0 && !self.open_book {
                    seen.executed.clone_from(&self.old_probed_set);
                }
                let answers = server.alive && !server.cut;
                let state = snapshot.servers.entry(key.clone()).or_default();
                state.apply(if before || answers { Ok(Box::new(seen)) } else { Err(self.probe_failure(server)) });
            }
        }
        snapshot
    }

    pub fn probe_failure(&self, server: &Server) -> Failure {
        let kind = if server.alive { FailureKind::Silent } else { FailureKind::Refused };
        Failure { at: self.now, kind, message: format!("{kind:?}").to_lowercase() }
    }

    pub fn machine(&self, policy: &Policy) -> Machine {
        let cause = Cause { analysis: "DeadPrimary".to_owned(), server: addr(0), reason: String::new() };
        let executor = format!("a{}", self.log.len());
        Machine::new(&self.snapshot(), policy, cause, Epoch(7), &executor, self.now)
    }

    /// Returns the running semi-sync replicas of a server.
    pub fn attached(&self, index: usize) -> Vec<usize> {
        let follows =
            |server: &&Server| server.alive && server.acker && server.receiver && server.source == Some(index);
        self.servers.values().filter(follows).map(|server| server.index).collect()
    }

    /// Checks whether a commit on this server would be confirmed to the client now.
    pub fn can_confirm(&self, server: &Server) -> bool {
        let enough = !server.source_side || self.attached(server.index).len() >= self.wait_count as usize;
        server.writable() && enough
    }

    /// Lets a client write to a server, and tracks the commit if it is confirmed.
    pub fn write(&mut self, index: usize) {
        if self.servers[&addr(index)].writable() {
            self.commit(index);
        }
    }

    /// Starts a commit on a server, and returns its transaction number.
    fn commit(&mut self, index: usize) -> u64 {
        let server = self.servers.get_mut(&addr(index)).unwrap();
        let number = server.executed.union(&server.stuck).of_source(&super::servers::uuid(index)).count() + 1;
        server.stuck = server.stuck.union(&one(index, number));
        self.flow(index);
        number
    }

    /// Sends a server's waiting transactions to its semi-sync replicas, and commits them if there are enough replicas.
    pub fn flow(&mut self, index: usize) {
        let key = addr(index);
        let server = self.servers[&key].clone();
        if !server.alive {
            return;
        }
        let attached = self.attached(index);
        // Replication is ordered, so a replica also receives all earlier transactions.
        let all = server.executed.union(&server.stuck);
        for other in &attached {
            let follower = self.servers.get_mut(&addr(*other)).unwrap();
            follower.received = follower.received.union(&all);
        }
        if !server.source_side || attached.len() >= self.wait_count as usize {
            self.release(&key);
        }
    }

    /// Commits the waiting transactions and counts them as confirmed, except epoch rows, which have no client.
    fn release(&mut self, key: &ServerAddr) {
        let server = self.servers.get_mut(key).unwrap();
        let stuck = std::mem::take(&mut server.stuck);
        server.executed = server.executed.union(&stuck);
        self.confirmed = self.confirmed.union(&stuck.subtract(&self.epoch_rows()));
    }

    fn epoch_rows(&self) -> GtidSet {
        self.epochs.keys().fold(GtidSet::default(), |set, (index, number)| set.union(&one(*index, *number)))
    }

    /// Performs one effect. `lease` is the time until which the executor's leadership is certain.
    pub fn perform(&mut self, effect: Effect, machine: &Machine, delivery: Delivery, lease: Mono) -> Option<Event> {
        self.now = self.now.plus_ms(3);
        self.log.push(format!("{} {delivery:?} {effect:?}", machine.record().executor));
        match effect {
            Effect::Begin => Some(Event::Begun(self.save(machine, delivery))),
            Effect::Save => {
                let stored = machine.record().stored();
                Some(Event::Saved(stored, self.save(machine, delivery)))
            }
            Effect::Route(target) => {
                if delivery != Delivery::RequestLost {
                    self.routed.clone_from(&target);
                }
                let result = if delivery == Delivery::Succeeds { Ok(()) } else { Err("unavailable".to_owned()) };
                Some(Event::Routed(target, result))
            }
            Effect::Act(server, action, _) => {
                let executor = machine.record().executor.clone();
                let answer = |world: &Self| ActionError::Contact {
                    server: server.clone(),
                    failure: Failure { at: world.now, kind: FailureKind::Silent, message: "lost".to_owned() },
                };
                let result = match delivery {
                    Delivery::RequestLost => Err(answer(self)),
                    Delivery::Succeeds => self.act(&server, &action, &executor, lease),
                    Delivery::ResponseLost => self.act(&server, &action, &executor, lease).and(Err(answer(self))),
                };
                Some(Event::Acted(server, result))
            }
            Effect::StartJob => Some(Event::JobStarted(if delivery == Delivery::Succeeds {
                Ok(())
            } else {
                Err("no quota".to_owned())
            })),
            Effect::Leave => Some(Event::Left(self.leave(machine, delivery))),
            Effect::Finish => None,
        }
    }

    fn act(
        &mut self,
        key: &ServerAddr,
        action: &Action,
        executor: &str,
        lease: Mono,
    ) -> Result<Box<Observation>, ActionError> {
        let now = self.now;
        let (sent, rows) = (self.sent_to(key), self.epoch_rows());
        let server = self.servers.get_mut(key).unwrap();
        let index = server.index;
        server.alive &= server.dies_after != Some(0);
        server.dies_after = server.dies_after.map(|left| left.saturating_sub(1));
        if !server.alive || server.cut {
            return Err(ActionError::Contact { server: key.clone(), failure: self.probe_failure(&self.servers[key]) });
        }
        let precondition = |reason: &str| ActionError::Precondition { server: key.clone(), reason: reason.to_owned() };
        let claimed = server.claimed.as_ref().is_some_and(|(_, by, until)| by == executor && now < *until);
        match action {
            Action::StopReceiver => server.receiver = false,
            Action::StartReceiver => {
                server.receiver = true;
                server.source.into_iter().for_each(|source| self.flow(source));
            }
            Action::StartApplier => server.applier = true,
            Action::WaitApplied { .. } => {
                server.received = server.received.union(&sent);
                if server.applier && !server.source_side && self.hangs != Some(index) && server.delay_s == 0 {
                    server.executed = server.executed.union(&server.received);
                }
            }
            Action::SemiSyncSource { on: true, .. } | Action::LosslessSemiSync { .. } => server.source_side = true,
            Action::SemiSyncSource { .. } => {
                // Disabling semi-sync confirms the waiting commits to their clients (M2).
                server.source_side = false;
                self.release(key);
            }
            Action::FlushBinaryLogs { .. } if server.cannot_rotate => return Err(failed_rotation(key)),
            Action::Fence => server.fence(),
            Action::SetReadOnly => (server.offline, server.read_only) = (false, true),
            Action::BlockWrites if !server.stuck.is_empty() => return Err(precondition("blocked by a waiting commit")),
            Action::BlockWrites => server.read_only = true,
            Action::Claim { epoch, .. } if server.claimed.as_ref().is_some_and(|(claimed, ..)| claimed > epoch) => {
                return Err(precondition("locked by a higher epoch"));
            }
            Action::Claim { epoch, valid_ms } => {
                let until = now.plus_ms(*valid_ms).min(lease);
                server.claimed = Some((*epoch, executor.to_owned(), until));
            }
            Action::WriteEpoch { .. } | Action::Unfence if !claimed => {
                return Err(precondition("lock not held"));
            }
            Action::WriteEpoch { epoch, .. } => {
                (server.applier, server.receiver) = (false, false);
                self.write_epoch(key, *epoch)?;
                let server = self.servers.get_mut(key).unwrap();
                server.source = server.source.filter(|_| !server.executed.contains(&server.received));
            }
            Action::Unfence => self.unfence(key)?,
            Action::AdoptOwnTransactions { set, .. } if rows.contains(set) => {
                server.executed = server.executed.union(set)
            }
            Action::ForgetSource => server.source = None,
            Action::Join { has, .. } if !has.contains(&server.executed.union(&server.received)) => {
                return Err(precondition("the replica is ahead of the new source"));
            }
            Action::Repoint { .. } | Action::Join { .. }
                if !self.strict_repoint && !server.executed.contains(&server.received) =>
            {
                return Err(precondition("the relay log is not applied"));
            }
            Action::Repoint { source, .. } | Action::Join { source, .. } => {
                let index = server.follow(source);
                self.flow(index);
            }
            _ => {}
        }
        Ok(Box::new(self.probe_after_action(key)))
    }

    fn probe_after_action(&self, key: &ServerAddr) -> Observation {
        let server = &self.servers[key];
        let attached = u32::try_from(self.attached(server.index).len()).unwrap();
        let source = server.source.and_then(|source| self.servers.get(&addr(source)));
        let connected = source.is_some_and(|source| source.alive && !source.offline);
        server.observe(self.now, attached, self.wait_count, connected)
    }

    fn unfence(&mut self, key: &ServerAddr) -> Result<(), ActionError> {
        let server = self.servers.get_mut(key).unwrap();
        (server.read_only, server.offline, server.claimed, server.restarted) = (false, false, None, false);
        let cut = std::mem::take(&mut self.cut_once_writable);
        cut.iter().for_each(|index| self.servers.get_mut(&addr(*index)).unwrap().cut = true);
        if !self.servers[key].cut {
            return Ok(());
        }
        Err(ActionError::Contact { server: key.clone(), failure: self.probe_failure(&self.servers[key]) })
    }

    /// Returns the transactions that a replica's receiver gets from its source now.
    fn sent_to(&self, key: &ServerAddr) -> GtidSet {
        let replica = self.servers.get(key).filter(|replica| replica.receiver && self.sends);
        let source = replica.and_then(|replica| self.servers.get(&addr(replica.source?)));
        source.filter(|it| it.alive && !it.offline).map(|it| it.executed.clone()).unwrap_or_default()
    }

    /// Probes a reachable old primary. A writable one is hidden except in a forced failover or a switchover, because
    /// that probe would abort the recovery.
    pub fn probe_old(&self, machine: &Machine) -> Option<Observation> {
        let old = self.servers.get(&machine.record().old_primary).filter(|old| old.alive && !old.cut)?;
        let cause = &machine.record().cause;
        let shown = cause.is_forced() || cause.is_switchover() || !old.writable();
        shown.then(|| old.observe(self.now, 0, self.wait_count, false))
    }

    fn write_epoch(&mut self, key: &ServerAddr, epoch: Epoch) -> Result<(), ActionError> {
        let (server, index) = (&self.servers[key], self.servers[key].index);
        let is_epoch = |set: &GtidSet| {
            let found = self.epochs.iter().filter(|((index, number), _)| set.contains(&one(*index, *number)));
            found.map(|(_, epoch)| *epoch).max()
        };
        if is_epoch(&server.executed) == Some(epoch) {
            return Ok(());
        }
        if is_epoch(&server.stuck) != Some(epoch) {
            let number = server.executed.union(&server.stuck).of_source(&super::servers::uuid(index)).count() + 1;
            self.epochs.insert((index, number), epoch);
            self.commit(index);
        }
        if self.servers[key].stuck.is_empty() {
            return Ok(());
        }
        let failure = Failure { at: self.now, kind: FailureKind::Silent, message: "no response in time".to_owned() };
        Err(ActionError::Contact { server: key.clone(), failure })
    }
}
