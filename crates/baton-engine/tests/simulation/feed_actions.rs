//! The statements that an operator sends for an outside feed. They mirror `crates/baton-mysql/src/execute/workload.rs`.

use baton_core::model::{id::ServerAddr, observation::Observation, snapshot::workload::feed};

use super::{
    actions::{Failed, RunningAction},
    feed::{self, Change, NAME},
    statements::Statement,
};

impl RunningAction<'_> {
    pub(super) async fn start_feed(&mut self, source: &ServerAddr) -> Result<(), Failed> {
        let seen = self.probe().await?;
        if !seen.settings.writable() {
            return Err(Failed::Precondition("it is read-only".to_owned()));
        }
        if feed(&seen, source).is_none() {
            let portable = self.ports.sim.with(|state| state.fleet.upstream.as_ref().is_some_and(|it| it.portable));
            if !portable || *source != feed::source() {
                return Err(Failed::Precondition(format!("cannot create the feed from {source}")));
            }
            self.execute(Statement::Feed(Change::Create)).await?;
        }
        self.execute(Statement::Feed(Change::Start)).await
    }

    pub(super) async fn release_feed(&mut self, source: &ServerAddr) -> Result<(), Failed> {
        let seen = self.probe().await?;
        if feed(&seen, source).is_none() {
            return Ok(());
        }
        self.execute(Statement::Feed(Change::Stop)).await?;
        if seen.setup.portable_channels.contains(NAME) {
            self.execute(Statement::Feed(Change::Remove)).await?;
        }
        Ok(())
    }

    /// Stops the feed of a primary that is being replaced.
    pub(super) async fn stop_feed(&mut self) -> Result<(), Failed> {
        if !self.has_feed() {
            return Ok(());
        }
        let (seen, scope) = (self.probe().await?, self.ports.scope());
        let is_feed = scope.primary.as_ref() == Some(self.addr) || scope.feeds.contains(&feed::source());
        if is_feed && seen.outside.active().next().is_some() {
            self.execute(Statement::Feed(Change::Stop)).await?;
        }
        Ok(())
    }

    /// Returns the side effect that a statement meant for the cluster's channels has on a feed that the scope does not
    /// exclude.
    pub(super) fn effect_on_feed(&self, statement: &Statement) -> Option<Change> {
        let change = match statement {
            Statement::StopReceiver | Statement::StopReplication => Change::Stop,
            Statement::StartReceiver => Change::Start,
            // The channel is removed, or it is pointed at a server of the cluster.
            Statement::ForgetSource | Statement::ChangeSource(..) => Change::Remove,
            _ => return None,
        };
        (self.has_feed() && !self.ports.scope().is_outside(self.addr, NAME, Some(&feed::source()))).then_some(change)
    }

    fn has_feed(&self) -> bool {
        self.ports.sim.with(|state| state.fleet.servers[self.server].feed.is_some())
    }
}

/// Fails if the scope leaves several channels that could be repointed.
pub(super) fn check_one_channel(seen: &Observation) -> Result<(), Failed> {
    if seen.channels.len() > 1 { Err(Failed::Precondition("it has several channels".to_owned())) } else { Ok(()) }
}
