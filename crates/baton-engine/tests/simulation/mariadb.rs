//! MariaDB: its identity and GTID positions in probe results, and the loss of its relay logs (MDEV-4698).
//!
//! Each server writes in a GTID domain of its own. Fencing is simulated with MySQL's statements.

use baton_core::model::{
    action::Action,
    gtid::GtidSet,
    observation::{Observation, Receiver},
    version::Version,
};

use super::{
    actions::{Failed, RunningAction},
    filters::intersection,
    fleet::Fleet,
    server::{Server, uuid},
    statements::Statement,
};

/// Formats a GTID set as MariaDB positions, a list of `domain-server-sequence`.
fn position_text(set: &GtidSet) -> String {
    let position = |(source, _, last): (&str, u64, u64)| {
        let index: usize = source[..8].parse().unwrap();
        format!("{index}-{}-{last}", index + 1)
    };
    set.runs().map(position).collect::<Vec<_>>().join(",")
}

fn positions(set: &GtidSet) -> GtidSet {
    position_text(set).parse().unwrap()
}

/// Returns the simulated transactions up to these MariaDB positions.
pub fn transactions(positions: &GtidSet) -> GtidSet {
    let run = |(domain, first, last): (&str, u64, u64)| format!("{}:{first}-{last}", uuid(domain.parse().unwrap()));
    positions.runs().map(run).collect::<Vec<_>>().join(",").parse().unwrap()
}

impl Server {
    /// Rewrites a probe result as MariaDB reports it. Its positions include commits that still wait for an ACK.
    pub fn show_as_mariadb(&self, seen: &mut Observation) {
        seen.identity.version = Version::mariadb(10, 11, 6);
        seen.identity.uuid = format!("server-id:{}", seen.identity.server_id);
        seen.setup.started = Some(self.incarnation + 1);
        let logged = position_text(&self.log());
        (seen.executed, seen.written) = (logged.parse().unwrap(), GtidSet::of_binlog_state(&logged).unwrap());
        for channel in &mut seen.channels {
            channel.source_uuid = None;
            channel.setup.source_server_id = Some(self.last_source.map_or(0, |it| u32::try_from(it).unwrap() + 1));
            channel.received = positions(&channel.received);
            channel.applied = Some(positions(&self.executed));
        }
        seen.downstream.iter_mut().for_each(|replica| replica.uuid = None);
    }
}

impl Fleet {
    /// Discards the relay logs of a MariaDB server whose replication threads are both stopped.
    pub fn discard_relay_logs(&mut self, index: usize) {
        let Server { mariadb: true, channel: Some(channel), executed, .. } = &mut self.servers[index] else { return };
        if channel.receiver == Receiver::Stopped && !channel.applier {
            let lost = std::mem::take(&mut channel.received).subtract(executed);
            self.coverage.relay_logs_lost |= !intersection(&lost, &self.acknowledged).is_empty();
        }
    }
}

impl RunningAction<'_> {
    /// Applies the precautions of `crates/baton-mysql/src/execute/threads.rs`, which keep an action from discarding
    /// relay logs.
    pub(super) async fn keep_relay_logs(&mut self, action: &Action) -> Result<(), Failed> {
        let restarts = matches!(action, Action::RestartReceiver | Action::Acknowledge { .. });
        let starts = restarts || matches!(action, Action::StartReceiver | Action::StartApplier);
        let stops = restarts || matches!(action, Action::StopReceiver);
        if !(starts || stops) || !self.ports.sim.with(|state| state.fleet.servers[self.server].mariadb) {
            return Ok(());
        }
        let seen = self.probe().await?;
        let Some(channel) = seen.channels.first() else { return Ok(()) };
        let (receives, failed) = (channel.receiver != Receiver::Stopped, channel.applier_error.is_some());
        if starts && (!receives || restarts && failed) && !channel.applier_running && !channel.drained(&seen.executed) {
            return Err(Failed::Precondition("starting a thread would discard what is not applied".to_owned()));
        }
        if stops && receives && !channel.applier_running && !failed {
            self.execute(Statement::StartApplier).await?;
        }
        Ok(())
    }
}
