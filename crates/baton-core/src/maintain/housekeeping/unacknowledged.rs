//! Releases commits that wait for semi-sync ACKs although enough replicas are connected.
//!
//! A replica never acknowledges transactions that it received before its current connection. The ACK of the next commit
//! covers them, but if all clients are waiting, there is no next commit. Baton then makes an empty commit. This does
//! not work on MariaDB, which writes nothing more to the binary log while commits wait.

use super::{
    PlannedAction,
    admission::{commits_wait, enough_connected},
};
use crate::model::{
    action::Action,
    id::ServerAddr,
    observation::Observation,
    policy::Policy,
    snapshot::{ServerState, Snapshot},
    version::Flavor,
};

/// Returns an action that makes an empty commit on the primary, if one is needed.
pub(super) fn due(
    snapshot: &Snapshot,
    policy: &Policy,
    addr: &ServerAddr,
    primary: &Observation,
) -> Option<PlannedAction> {
    let logs = primary.identity.version.flavor == Flavor::MySql;
    // The commit would occupy the primary while semi-sync has to be turned off.
    let responds = |(_, state): &(_, &ServerState)| state.answering().is_some_and(|seen| seen.semi_sync.replica_active);
    let due = logs
        && (!policy.may_run_alone() || snapshot.replicas_of(addr).iter().any(responds))
        && commits_wait(snapshot, addr, primary)
        && enough_connected(primary)
        && policy.exclusion_reason(addr).is_none();
    let reason = "commits wait for semi-sync ACKs that reconnected replicas send only after the next commit";
    due.then(|| PlannedAction { server: addr.clone(), action: Action::EmptyCommit, reason })
}

#[cfg(test)]
mod tests {
    use crate::{
        model::{action::Action, observation::SemiSyncSource, policy::Mode},
        testing::snapshot::{Cluster, addr, policy, transactions},
    };

    /// Returns whether an empty commit is due after commits have waited for `ms`.
    fn due(ms: u64, change: impl FnOnce(&mut SemiSyncSource), mode: Mode) -> bool {
        let mut cluster = Cluster::primary_and_replicas(2);
        cluster.semi_sync(1);
        let source = cluster.server("p").observation.semi_sync.source.as_mut().unwrap();
        source.waiting = 3;
        change(source);
        cluster.look();
        cluster.advance(ms);
        let mut policy = policy();
        policy.failover.mode = mode;
        let due = super::super::due(&cluster.look(), &policy, None);
        due.iter().any(|planned| planned.action == Action::EmptyCommit && planned.server == addr("p"))
    }

    #[test]
    fn empty_commit_releases_commits_that_get_no_ack() {
        assert!(due(1000, |_| {}, Mode::Automatic));
        assert!(!due(300, |_| {}, Mode::Automatic), "the ACKs may still be in transit");
        assert!(!due(1000, |source| source.clients = 0, Mode::Automatic), "no replica could ACK the commit");
        assert!(!due(1000, |source| source.waiting = 0, Mode::Automatic));
        assert!(!due(1000, |_| {}, Mode::DetectOnly), "Baton only observes");
    }

    #[test]
    fn no_empty_commit_while_commits_make_progress() {
        let mut cluster = Cluster::primary_and_replicas(2);
        cluster.semi_sync(1);
        cluster.server("p").observation.semi_sync.source.as_mut().unwrap().waiting = 3;
        for last in 100..130 {
            cluster.server("p").observation.executed = transactions(1, last);
            cluster.advance(100);
            assert_eq!(super::super::due(&cluster.look(), &policy(), None), []);
        }
    }
}
