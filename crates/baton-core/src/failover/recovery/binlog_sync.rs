//! Defers the syncing of the binary log on a replica that applies a backlog (design.md, "Failing over", 13).
//!
//! The state is read from the server, so an executor that resumes the recovery needs nothing from the record.

use super::machine::{ACTION_MS, Machine};
use crate::model::{action::Action, id::ServerAddr, observation::BinlogSync};

/// Shortest expected time to apply a relay log for which syncing is deferred, in milliseconds.
const BACKLOG_MS: u64 = 100;

impl Machine {
    /// Returns the action that defers syncing on a server, if its backlog justifies that. It is tried only once.
    pub(super) fn defer_binlog_sync(&self, server: &ServerAddr) -> Option<(Action, u64)> {
        let member = self.members.get(server).filter(|member| !member.changes.sync_deferred)?;
        let probe = member.probe.as_ref().filter(|probe| probe.setup.binlog_sync == BinlogSync::Deferrable)?;
        (probe.apply_ms() >= BACKLOG_MS && !probe.settings.writable()).then_some((Action::DeferBinlogSync, ACTION_MS))
    }

    /// Returns the action that makes a server sync each commit again, if its last probe shows that it does not.
    pub(super) fn restore_binlog_sync(&self, server: &ServerAddr) -> Option<(Action, u64)> {
        let probe = self.members.get(server)?.probe.as_ref()?;
        (probe.setup.binlog_sync == BinlogSync::Deferred).then_some((Action::RestoreBinlogSync, ACTION_MS))
    }
}
