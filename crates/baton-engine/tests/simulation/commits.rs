//! Simulated actions in which the operator commits a transaction, and their related steps. They mirror
//! `crates/baton-mysql/src/execute`.

use baton_core::model::{
    gtid::GtidSet,
    id::{Epoch, ServerAddr},
    observation::{Channel, FailureKind, Receiver},
    time::Mono,
};

use super::{
    actions::{Failed, RunningAction, drained},
    server::index_of,
    statements::{Response, Statement},
};

/// Timeout of the operator's empty commit, in milliseconds.
const EMPTY_COMMIT_MS: u64 = 1000;

impl RunningAction<'_> {
    pub(super) async fn newest_epoch(&mut self) -> Result<Epoch, Failed> {
        let answer = self.query(Statement::NewestEpoch).await?;
        if let Response::Epoch(newest) = answer { Ok(newest) } else { Err(Failed::Session(FailureKind::NotMysql)) }
    }

    pub(super) async fn write_epoch(&mut self, epoch: Epoch, wait_ms: u64) -> Result<(), Failed> {
        let source = self.probe().await?.semi_sync.source.filter(|source| source.enabled);
        self.execute(Statement::StopReplication).await?;
        self.still_claimed().await?;
        self.execute(Statement::AdministratorsOnly).await?;
        let newest = self.newest_epoch().await?;
        if newest > epoch {
            return Err(Failed::Precondition(format!("a higher epoch than {epoch} is written on the server")));
        }
        let until = self.until.min(self.ports.now_here().plus_ms(wait_ms));
        if source.is_some_and(|source| newest == epoch || source.waiting > 0) {
            self.still_claimed().await?;
            self.commit_nothing(Some(epoch), until).await?;
        }
        if newest == epoch {
            return Ok(());
        }
        self.still_claimed().await?;
        let reused = self.slot.writer.is_some();
        match self.insert_epoch(epoch, until).await {
            Err(Failed::Writer(FailureKind::Refused)) if reused => self.insert_epoch(epoch, until).await,
            result => result,
        }
    }

    pub(super) async fn forget_drained_source(&mut self, old_primary: Option<&ServerAddr>) -> Result<(), Failed> {
        let seen = self.probe().await?;
        let gone = |channel: &Channel| channel.receiver == Receiver::Stopped && drained(channel, &seen).is_ok();
        let due = !seen.channels.is_empty() && seen.channels.iter().all(gone);
        if due && old_primary != Some(self.addr) { self.execute(Statement::ForgetSource).await } else { Ok(()) }
    }

    /// Inserts the epoch row on the connection for writes. That connection is dropped if there is no response.
    async fn insert_epoch(&mut self, epoch: Epoch, until: Mono) -> Result<(), Failed> {
        let writer = match self.slot.writer.take() {
            Some(writer) => writer,
            None => self.ports.connect(self.addr, Some(epoch), self.until).await.map_err(on_writer)?,
        };
        let answer = self.ports.send(self.server, writer.id, Statement::WriteEpoch(epoch), until);
        self.ports.answer(answer, until).await.map_err(on_writer)?;
        self.slot.writer = Some(writer);
        Ok(())
    }

    /// Commits an empty transaction on a separate connection, because it may hang like the clients' commits.
    pub(super) async fn empty_commit(&mut self) -> Result<(), Failed> {
        if !self.probe().await?.settings.writable() {
            return Err(Failed::Precondition("it refuses writes".to_owned()));
        }
        self.commit_nothing(None, self.until.min(self.ports.now_here().plus_ms(EMPTY_COMMIT_MS))).await
    }

    /// Commits an empty transaction for each GTID in `set`, if the log of `from` shows that Baton wrote them.
    pub(super) async fn adopt(&mut self, from: &ServerAddr, set: &GtidSet) -> Result<(), Failed> {
        self.ports.connect(from, None, self.until).await.map_err(|_| Failed::Writer(FailureKind::Statement))?;
        let own = self
            .ports
            .sim
            .with(|state| state.fleet.own.contains(set) && state.fleet.servers[index_of(from)].executed.contains(set));
        if own { self.execute(Statement::InjectEmpty(set.clone())).await } else { Ok(()) }
    }

    async fn commit_nothing(&mut self, epoch: Option<Epoch>, until: Mono) -> Result<(), Failed> {
        let session = self.ports.connect(self.addr, epoch, until).await.map_err(on_writer)?;
        let answer = self.ports.send(self.server, session.id, Statement::EmptyCommit, until);
        self.ports.answer(answer, until).await.map_err(on_writer).map(drop)
    }
}

/// Attributes a failure to a secondary connection, so that the main connection is kept.
fn on_writer(failed: Failed) -> Failed {
    match failed {
        Failed::Session(kind) => Failed::Writer(kind),
        Failed::Refused(..) => Failed::Writer(FailureKind::Statement),
        other => other,
    }
}
