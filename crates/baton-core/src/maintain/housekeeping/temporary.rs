//! Undoes the temporary changes of a failover: source tests and a deferred `sync_binlog`. The servers show both, so
//! any leader finds them, also after a crash of the one that made them.

use super::PlannedAction;
use crate::model::{
    action::Action,
    id::ServerAddr,
    observation::{BinlogSync, Observation, Receiver},
    policy::Policy,
    snapshot::Snapshot,
};

/// Returns the actions that undo temporary changes. Must not be called while a recovery runs.
pub fn undo_temporary(snapshot: &Snapshot, policy: &Policy) -> Vec<PlannedAction> {
    let primary = snapshot.primary.as_ref().and_then(|addr| snapshot.servers.get(addr));
    let primary_fails = primary.is_some_and(|state| state.failure.is_some());
    let planned = |(addr, seen): (&ServerAddr, &Observation)| {
        let (action, reason) = undo(seen, primary_fails)?;
        Some(PlannedAction { server: addr.clone(), action, reason })
    };
    let servers = snapshot.servers.iter().filter(|(addr, _)| !policy.rebuilding.contains(*addr));
    servers.filter_map(|(addr, state)| Some((addr, state.answering()?))).filter_map(planned).collect()
}

fn undo(seen: &Observation, primary_fails: bool) -> Option<(Action, &'static str)> {
    if seen.setup.binlog_sync == BinlogSync::Deferred {
        return Some((Action::RestoreBinlogSync, "a failover deferred the syncing of the binary log"));
    }
    // While the primary fails, a test without a response is evidence.
    let test = seen.setup.source_test.as_ref().filter(|test| !primary_fails || test.answered())?;
    let action = if test.receiver == Receiver::Connecting { Action::StopSourceTest } else { Action::RemoveSourceTest };
    Some((action, "the test connection to the source is no longer needed"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        model::observation::{FailureKind, SourceTest},
        testing::snapshot::{Cluster, addr, policy},
    };

    #[test]
    fn temporary_changes_are_undone_unless_they_are_evidence() {
        let mut cluster = Cluster::primary_and_replicas(3);
        let test = |receiver| Some(SourceTest { source: Some(addr("p")), receiver, error: None });
        cluster.server("r1").observation.setup.binlog_sync = BinlogSync::Deferred;
        cluster.server("r2").observation.setup.source_test = test(Receiver::Connecting);
        cluster.server("r3").observation.setup.source_test = test(Receiver::Stopped);
        let actions = |cluster: &mut Cluster| -> Vec<_> {
            undo_temporary(&cluster.look(), &policy()).into_iter().map(|planned| planned.action).collect()
        };
        assert_eq!(
            actions(&mut cluster),
            [Action::RestoreBinlogSync, Action::StopSourceTest, Action::RemoveSourceTest]
        );
        cluster.fail("p", FailureKind::Silent);
        assert_eq!(actions(&mut cluster), [Action::RestoreBinlogSync]);
    }
}
