//! Simulated execution of actions on servers. Statements are sent one at a time, as in
//! `crates/baton-mysql/src/execute`, so that a process freeze, a network partition or a crash can occur between any two
//! of them.

use std::sync::Arc;

use baton_core::{
    model::{
        action::Action,
        gtid::GtidSet,
        id::{Epoch, ServerAddr},
        observation::{Channel, Failure, FailureKind, Observation, Receiver},
        snapshot::scope::Scope,
        time::Mono,
    },
    rules::{Rule, holds},
};
use baton_engine::ports::{ActionError, Servers};
use tokio::{
    sync::{OwnedMutexGuard, oneshot},
    time::{Duration, timeout},
};

use super::{
    feed_actions::check_one_channel,
    ports::Ports,
    readers::is_outside,
    server::{index_of, life_of},
    sim::Sim,
    statements::{Response, Statement},
    untuned::Temporary,
};

/// An operator's connection to a server. Dropping it closes the session, unless the server is unreachable.
#[derive(Debug)]
pub struct Connection {
    sim: Arc<Sim>,
    operator: usize,
    pub(super) server: usize,
    pub(super) id: u64,
    /// Expiry of the connection's promotion lock, on this process's clock.
    claim: Option<Mono>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        let (operator, server, id) = (self.operator, self.server, self.id);
        self.sim.with(|state| {
            if !state.operators[operator].requests_dropped.contains(&server) {
                state.fleet.close_session(server, id);
            }
        });
    }
}

/// An operator's connections to one server.
#[derive(Debug, Default)]
pub struct Slot {
    ready: Option<Connection>,
    pub(super) writer: Option<Connection>,
}

/// Reason why an action failed.
pub(super) enum Failed {
    Session(FailureKind),
    /// The connection for writes failed. The main connection is still usable.
    Writer(FailureKind),
    Refused(u16, &'static str),
    Precondition(String),
}

impl Servers for Ports {
    fn set_scope(&self, scope: &Scope) {
        *self.scope.lock().unwrap() = Arc::new(scope.clone());
    }

    async fn act(&self, addr: &ServerAddr, action: Action, budget_ms: u64) -> Result<Box<Observation>, ActionError> {
        let begun = self.now_here();
        let until = begun.plus_ms(budget_ms);
        let perform = self.perform(addr, &action, begun, until);
        self.with_step_faults(&action, until, perform).await.map_err(|failed| match failed {
            Failed::Session(kind) | Failed::Writer(kind) => ActionError::Contact {
                server: addr.clone(),
                failure: Failure { at: self.now_here(), kind, message: format!("{kind:?}").to_lowercase() },
            },
            Failed::Refused(code, message) => ActionError::Refused {
                server: addr.clone(),
                statement: action.name(),
                code,
                message: message.to_owned(),
            },
            Failed::Precondition(reason) => ActionError::Precondition { server: addr.clone(), reason },
        })
    }
}

fn needs_claim(action: &Action) -> bool {
    matches!(action, Action::WriteEpoch { .. } | Action::Unfence)
}

impl Ports {
    pub(super) fn now_here(&self) -> Mono {
        self.process.clock(self.sim.now())
    }

    async fn within<F: Future>(&self, until: Mono, future: F) -> Option<F::Output> {
        let left_ms = self.process.wait_ms(until.since_ms(self.now_here()));
        timeout(Duration::from_millis(left_ms), future).await.ok()
    }

    async fn perform(
        &self,
        addr: &ServerAddr,
        action: &Action,
        begun: Mono,
        until: Mono,
    ) -> Result<Box<Observation>, Failed> {
        let slot = Arc::clone(self.slots.lock().unwrap().entry(addr.clone()).or_default());
        let mut slot = self.within(until, slot.lock_owned()).await.ok_or(Failed::Session(FailureKind::Silent))?;
        let reused = slot.ready.is_some();
        match self.attempt(addr, action, &mut slot, begun, until).await {
            // Retry once, because an idle connection may have been closed unnoticed.
            Err(Failed::Session(FailureKind::Refused)) if reused && !needs_claim(action) => {
                self.attempt(addr, action, &mut slot, begun, until).await
            }
            result => result,
        }
    }

    async fn attempt(
        &self,
        addr: &ServerAddr,
        action: &Action,
        slot: &mut OwnedMutexGuard<Slot>,
        begun: Mono,
        until: Mono,
    ) -> Result<Box<Observation>, Failed> {
        let (epoch, found) = match action {
            Action::Claim { epoch, .. } => {
                slot.writer = slot.ready.take().or_else(|| slot.writer.take());
                (Some(*epoch), None)
            }
            _ => (None, slot.ready.take()),
        };
        let claimed = found.as_ref().is_some_and(|ready| ready.claim.is_some());
        if needs_claim(action) && !claimed {
            slot.ready = found;
            return Err(Failed::Precondition("there is no claim, or its session is gone".to_owned()));
        }
        let ready = match found {
            Some(ready) => ready,
            None => self.connect(addr, epoch, until).await?,
        };
        let mut work = RunningAction { ports: self, addr, server: index_of(addr), begun, until, ready, slot };
        let result = work.run(action).await;
        let RunningAction { ready, .. } = work;
        if !matches!(result, Err(Failed::Session(_))) {
            slot.ready = Some(ready);
        }
        result
    }

    pub(super) async fn connect(
        &self,
        addr: &ServerAddr,
        epoch: Option<Epoch>,
        until: Mono,
    ) -> Result<Connection, Failed> {
        let (operator, server) = (self.process.operator, index_of(addr));
        let there = !is_outside(addr) && self.sim.with(|state| state.fleet.servers[server].is_at(addr));
        // The address of a deleted pod never responds.
        let answer = if there { self.send(server, 0, Statement::Connect(epoch), until) } else { oneshot::channel().1 };
        match self.answer(answer, until).await? {
            Response::Session(id) => Ok(Connection { sim: Arc::clone(&self.sim), operator, server, id, claim: None }),
            _ => Err(Failed::Session(FailureKind::Refused)),
        }
    }

    /// Sends a statement that the server rejects if it would start after `until`.
    pub(super) fn send(
        &self,
        server: usize,
        session: u64,
        statement: Statement,
        until: Mono,
    ) -> oneshot::Receiver<Response> {
        let within_ms = self.process.wait_ms(until.since_ms(self.now_here()));
        self.sim.send(self.process.operator, server, session, statement, within_ms)
    }

    pub(super) async fn answer(&self, answer: oneshot::Receiver<Response>, until: Mono) -> Result<Response, Failed> {
        match self.within(until, answer).await {
            Some(Ok(Response::Gone)) => Err(Failed::Session(FailureKind::Refused)),
            Some(Ok(Response::Refused(code, message))) => Err(Failed::Refused(code, message)),
            Some(Ok(answer)) => Ok(answer),
            // No response will come, but the operator only learns that from the timeout.
            Some(Err(_)) => {
                self.within(until, std::future::pending::<()>()).await;
                Err(Failed::Session(FailureKind::Silent))
            }
            None => Err(Failed::Session(FailureKind::Silent)),
        }
    }
}

/// State of a running action.
pub(super) struct RunningAction<'a> {
    pub(super) ports: &'a Ports,
    pub(super) addr: &'a ServerAddr,
    pub(super) server: usize,
    begun: Mono,
    pub(super) until: Mono,
    ready: Connection,
    pub(super) slot: &'a mut Slot,
}

impl RunningAction<'_> {
    async fn run(&mut self, action: &Action) -> Result<Box<Observation>, Failed> {
        self.keep_relay_logs(action).await?;
        match action {
            Action::Look => {}
            Action::StopReceiver => self.execute(Statement::StopReceiver).await?,
            Action::StartReceiver => self.execute(Statement::StartReceiver).await?,
            Action::RestartReceiver => self.all([Statement::StopReceiver, Statement::StartReceiver]).await?,
            Action::StartApplier => self.execute(Statement::StartApplier).await?,
            Action::WaitApplied { set, wait_ms } => {
                self.execute(Statement::WaitApplied(set.clone(), (*wait_ms).min(self.left_ms()))).await?;
            }
            Action::Fence => {
                let (offline, off) = (Statement::Offline(true), Statement::SemiSyncSource(false, 0));
                let (first, second) = if holds(Rule::FenceOrder) { (offline, off) } else { (off, offline) };
                self.all([first, second, Statement::CloseOffline, Statement::EndClients]).await?;
                self.stop_feed().await?;
            }
            Action::GoOffline => self.all([Statement::Offline(true), Statement::EndClients]).await?,
            Action::BlockWrites => {
                self.execute(Statement::BlockWrites).await?;
                self.stop_feed().await?;
            }
            Action::StartFeed { source } => self.start_feed(source).await?,
            Action::ReleaseFeed { source } => self.release_feed(source).await?,
            Action::SetReadOnly => self.all([Statement::ReadOnly, Statement::Offline(false)]).await?,
            Action::SemiSyncSource { on, wait_count } => {
                self.execute(Statement::SemiSyncSource(*on, *wait_count)).await?
            }
            Action::LosslessSemiSync { acks, on: true } => self.execute(Statement::LosslessSemiSync(*acks)).await?,
            Action::Acknowledge { on } => {
                let replica = Statement::SemiSyncReplica(*on);
                self.all([replica, Statement::StopReceiver, Statement::StartReceiver]).await?;
            }
            Action::LowerSemiSync => self.execute(Statement::SemiSyncSource(false, 0)).await?,
            Action::DisconnectReplica { uuid, .. } => self.execute(Statement::KillDumpThread(uuid.clone())).await?,
            Action::EmptyCommit => self.empty_commit().await?,
            Action::AdoptOwnTransactions { from, set } => self.adopt(from, set).await?,
            Action::AllowConnections { .. } => self.execute(Statement::AllowConnections).await?,
            // Simulated servers always have the semi-sync plugins, and their probes show no semi-sync timeout. They have
            // no rows that could be duplicates.
            Action::LosslessSemiSync { .. } | Action::LoadSemiSync | Action::SkipOwnDuplicate { .. } => {}
            Action::SemiSyncReplica { on } => self.execute(Statement::SemiSyncReplica(*on)).await?,
            Action::Claim { epoch, valid_ms } => self.claim(*epoch, *valid_ms).await?,
            Action::WriteEpoch { epoch, old_primary, wait_ms } => {
                self.write_epoch(*epoch, *wait_ms).await?;
                self.forget_drained_source(old_primary.as_ref()).await?;
            }
            Action::Unfence => return self.unfence().await,
            Action::ForgetSource => self.forget_source().await?,
            Action::Repoint { source, semi_sync } => self.repoint(source, *semi_sync, None).await?,
            Action::Join { source, has } => self.repoint(source, Some(true), Some(has)).await?,
            Action::StartSourceTest { source } => self.temporary(Temporary::StartTest(source.clone())).await?,
            Action::StopSourceTest => self.temporary(Temporary::StopTest).await?,
            Action::RemoveSourceTest => self.temporary(Temporary::RemoveTest).await?,
            Action::DeferBinlogSync => self.temporary(Temporary::DeferSync(true)).await?,
            Action::RestoreBinlogSync => self.temporary(Temporary::DeferSync(false)).await?,
            // Simulated servers always have the correct replication settings, and their binary logs have no files.
            Action::EnforceReplicationSettings { .. } | Action::FlushBinaryLogs { .. } => {}
            Action::StartReplication => self.all([Statement::StartReceiver, Statement::StartApplier]).await?,
            Action::StopReplication => self.stop_replication().await?,
            Action::DiscardRelayLog => self.execute(Statement::ForgetSource).await?,
            Action::SkipTransaction
            | Action::RestoreSemiSync { .. }
            | Action::PersistReadOnly { .. }
            | Action::RestoreEvents { .. }
            | Action::DisableEvents { .. }
            | Action::InjectEmpty { .. }
            | Action::ResetGtids { .. }
            | Action::PurgeBinaryLogs { .. }
            | Action::DelayReplication { .. } => unreachable!("the simulation never requests this action"),
        }
        self.probe().await
    }

    async fn forget_source(&mut self) -> Result<(), Failed> {
        let seen = self.probe().await?;
        self.stop_drained(&seen).await?;
        if seen.channels.is_empty() { Ok(()) } else { self.execute(Statement::ForgetSource).await }
    }

    async fn stop_replication(&mut self) -> Result<(), Failed> {
        self.execute(Statement::StopReceiver).await?;
        let received = self.probe().await?.total();
        self.all([Statement::WaitApplied(received, self.left_ms() / 2), Statement::StopReplication]).await
    }

    async fn temporary(&mut self, change: Temporary) -> Result<(), Failed> {
        self.execute(Statement::Temporary(change)).await
    }

    fn left_ms(&self) -> u64 {
        self.until.since_ms(self.ports.now_here())
    }

    /// Sends a statement and waits for the response. Nothing is sent after the action's deadline, even by a process
    /// that was frozen.
    pub(super) async fn query(&mut self, statement: Statement) -> Result<Response, Failed> {
        if self.left_ms() == 0 {
            return Err(Failed::Session(FailureKind::Silent));
        }
        let answer = self.ports.send(self.server, self.ready.id, statement, self.until);
        self.ports.answer(answer, self.until).await
    }

    pub(super) async fn execute(&mut self, statement: Statement) -> Result<(), Failed> {
        if let Some(change) = self.effect_on_feed(&statement) {
            self.query(Statement::Feed(change)).await?;
        }
        self.query(statement).await.map(|_| ())
    }

    async fn all<const COUNT: usize>(&mut self, statements: [Statement; COUNT]) -> Result<(), Failed> {
        for statement in statements {
            self.execute(statement).await?;
        }
        Ok(())
    }

    pub(super) async fn probe(&mut self) -> Result<Box<Observation>, Failed> {
        let began = self.ports.now_here();
        let Response::Seen(mut seen) = self.query(Statement::Look).await? else {
            return Err(Failed::Session(FailureKind::NotMysql));
        };
        seen.at = self.ports.now_here();
        seen.took_ms = seen.at.since_ms(began);
        self.ports.scope().apply(self.addr, &mut seen);
        Ok(seen)
    }

    async fn claim(&mut self, epoch: Epoch, valid_ms: u64) -> Result<(), Failed> {
        let newest = self.newest_epoch().await?;
        if newest > epoch {
            return Err(Failed::Precondition(format!("epoch {newest} is written on the server, above {epoch}")));
        }
        if let Response::Epoch(higher) = self.query(Statement::EndClaims(epoch)).await? {
            return Err(Failed::Precondition(format!("epoch {higher} claims the server, above {epoch}")));
        }
        self.all([Statement::TakeClaim, Statement::Mark]).await?;
        let rest_ms = self.begun.plus_ms(valid_ms).since_ms(self.ports.now_here());
        if rest_ms == 0 {
            return Err(Failed::Precondition("the claim took longer than it would have been valid".to_owned()));
        }
        self.execute(Statement::NoteDeadline(rest_ms)).await?;
        self.ready.claim = Some(self.begun.plus_ms(valid_ms));
        Ok(())
    }

    pub(super) async fn still_claimed(&mut self) -> Result<(), Failed> {
        let holds = matches!(self.query(Statement::HoldsClaim).await?, Response::Holds(true));
        let in_time = self.ready.claim.is_some_and(|until| until > self.ports.now_here());
        if holds && in_time { Ok(()) } else { Err(Failed::Precondition("the claim has ended".to_owned())) }
    }

    async fn unfence(&mut self) -> Result<Box<Observation>, Failed> {
        self.still_claimed().await?;
        self.execute(Statement::Unfence).await?;
        let seen = self.probe().await?;
        if !seen.settings.writable() {
            return Err(Failed::Precondition("the claim has ended: the server stays as it is".to_owned()));
        }
        self.ready.claim = None;
        self.slot.writer = None;
        drop(self.execute(Statement::GiveClaimBack).await);
        Ok(seen)
    }

    async fn stop_drained(&mut self, before: &Observation) -> Result<(), Failed> {
        let idle = |channel: &&Channel| !channel.applier_running;
        before.channels.iter().filter(idle).try_for_each(|channel| drained(channel, before))?;
        let receives = before.channels.iter().any(|channel| channel.receiver != Receiver::Stopped);
        if receives || before.channels.iter().any(|channel| drained(channel, before).is_err()) {
            self.execute(Statement::StopReceiver).await?;
            let now = self.probe().await?;
            let received = now.channels.iter().fold(GtidSet::default(), |set, it| set.union(&it.received));
            let wait_ms = self.left_ms() / 2;
            self.execute(Statement::WaitApplied(received, wait_ms)).await?;
            let stopped = self.probe().await?;
            let settled = stopped.channels.iter().try_for_each(|channel| drained(channel, &stopped));
            if settled.is_err() && receives {
                self.execute(Statement::StartReceiver).await?;
            }
            settled?;
        }
        self.execute(Statement::StopReplication).await
    }

    async fn repoint(
        &mut self,
        source: &ServerAddr,
        semi_sync: Option<bool>,
        within: Option<&GtidSet>,
    ) -> Result<(), Failed> {
        let seen = self.probe().await?;
        let more = within.map(|set| seen.total().subtract(set)).unwrap_or_default();
        if !more.is_empty() {
            return Err(Failed::Precondition(format!("it has {more}, which {source} has not")));
        }
        check_one_channel(&seen)?;
        let live = seen.repoints_live();
        if live { self.execute(Statement::StopReceiver).await } else { self.stop_drained(&seen).await }?;
        self.execute(Statement::ChangeSource(index_of(source), life_of(source))).await?;
        if let Some(on) = semi_sync {
            self.execute(Statement::SemiSyncReplica(on)).await?;
        }
        self.execute(Statement::StartReceiver).await?;
        if live { Ok(()) } else { self.execute(Statement::StartApplier).await }
    }
}

/// Fails if the channel has received transactions that are not applied yet.
pub(super) fn drained(channel: &Channel, seen: &Observation) -> Result<(), Failed> {
    match channel.received.subtract(&seen.executed).count() {
        waiting if waiting == 0 || !holds(Rule::DrainBeforeRepoint) => Ok(()),
        waiting => Err(Failed::Precondition(format!("{waiting} transactions are received and not applied"))),
    }
}
