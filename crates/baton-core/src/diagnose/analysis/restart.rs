//! Restarts receivers to find out whether an unresponsive source is alive, when the replicas' status does not show it.
//! A restarted receiver either reconnects or reports a connection error.

use super::{Act, Analysis};
use crate::model::{
    action::{Action, PlannedAction},
    id::ServerAddr,
    observation::{Observation, Receiver},
    policy::{Mode, Policy},
    snapshot::Snapshot,
    version::Flavor,
};

/// Returns the receiver restarts that these analyses call for. MariaDB replicas are excluded, because restarting the
/// receiver of a GTID channel there can discard the relay logs.
pub fn receivers_to_restart(snapshot: &Snapshot, policy: &Policy, analyses: &[Analysis]) -> Vec<PlannedAction> {
    let calls_for_restart = |analysis: &&Analysis| {
        let is_primary = snapshot.primary.as_ref() == Some(&analysis.server);
        let mode = if is_primary { policy.failover.mode } else { policy.failover.intermediate };
        mode == Mode::Automatic && analysis.actionable() && analysis.act == Act::RestartReceivers
    };
    let wanted = analyses.iter().filter(calls_for_restart);
    let allowed = |planned: &PlannedAction| policy.exclusion_reason(&planned.server).is_none();
    wanted.flat_map(|analysis| of_source(snapshot, &analysis.server)).filter(allowed).collect()
}

fn of_source(snapshot: &Snapshot, source: &ServerAddr) -> Vec<PlannedAction> {
    let running = |seen: &Observation| {
        let mut channels = seen.channels.iter().filter(|channel| snapshot.source_of(channel) == Some(source));
        seen.identity.version.flavor == Flavor::MySql && channels.any(|channel| channel.receiver == Receiver::Running)
    };
    let replicas = snapshot.replicas_of(source).into_iter();
    let due = replicas.filter(|(_, state)| state.answering().is_some_and(running));
    due.map(|(addr, _)| PlannedAction {
        server: addr.clone(),
        action: Action::RestartReceiver,
        reason: "the replica's source does not respond to probes; a reconnect shows whether the source is still \
             running",
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        diagnose::analysis::analyse,
        model::observation::FailureKind,
        testing::snapshot::{Cluster, addr, policy},
    };

    #[test]
    fn receiver_is_not_restarted_during_rebuild_or_maintenance() {
        let mut cluster = Cluster::primary_and_replicas(2);
        cluster.look();
        cluster.fail("p", FailureKind::Silent);
        let mut policy = policy();
        let snapshot = cluster.look();
        let mut analyses = analyse(&snapshot, &policy);
        analyses.retain(|analysis| analysis.server == addr("p"));
        assert!(!analyses.is_empty());
        for analysis in &mut analyses {
            (analysis.act, analysis.skipped) = (Act::RestartReceivers, false);
        }
        let mut of = |change: fn(&mut Policy)| {
            change(&mut policy);
            let duties = receivers_to_restart(&snapshot, &policy, &analyses);
            duties.iter().map(|planned| planned.server.clone()).collect::<std::collections::BTreeSet<_>>()
        };
        assert_eq!(of(|_| {}), [addr("r1"), addr("r2")].into());
        assert_eq!(of(|policy| assert!(policy.rebuilding.insert(addr("r1")))), [addr("r2")].into());
        assert_eq!(of(|policy| assert!(policy.maintenance.insert(addr("r2")))), [].into());
    }
}
