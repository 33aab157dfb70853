//! Lets semi-sync replicas connect to a primary that has reached `max_connections`.
//!
//! Commits that wait for ACKs hold their connections even after the clients disconnect, so this deadlock does not
//! resolve itself. Baton raises `max_connections`, which lasts until the primary restarts.

use super::PlannedAction;
use crate::model::{
    action::Action,
    id::ServerAddr,
    observation::{Channel, Observation},
    policy::Policy,
    snapshot::Snapshot,
    version::Flavor,
};

/// `ER_CON_COUNT_ERROR`: the source has no free connection.
const TOO_MANY_CONNECTIONS: u32 = 1040;
/// Minimum time for which commits must have waited for semi-sync ACKs before Baton intervenes, in milliseconds.
const WAITED_MS: u64 = 1000;
/// Increase of `max_connections` per action. Clients compete with the replicas for the new connections.
const EXTRA_CONNECTIONS: u32 = 10;

/// Returns actions that raise `max_connections` and restart the rejected receivers, so that they reconnect at once.
pub(super) fn due(
    snapshot: &Snapshot,
    policy: &Policy,
    addr: &ServerAddr,
    primary: &Observation,
) -> Vec<PlannedAction> {
    if !commits_wait(snapshot, addr, primary) || enough_connected(primary) || policy.exclusion_reason(addr).is_some() {
        return Vec::new();
    }
    let full = |channel: &Channel| {
        let refused = channel.receiver_error.as_ref().is_some_and(|error| error.code == TOO_MANY_CONNECTIONS);
        refused && snapshot.source_of(channel) == Some(addr)
    };
    let refused = snapshot.servers.iter().filter_map(|(addr, state)| Some((addr, state.answering()?)));
    let refused: Vec<_> = refused.filter(|(_, seen)| seen.channels.iter().any(full)).collect();
    let planned = |server: &ServerAddr, action, reason| PlannedAction { server: server.clone(), action, reason };
    let more = (!refused.is_empty()).then(|| {
        let reason =
            "commits wait for semi-sync replicas that cannot connect, because the primary has reached max_connections";
        planned(addr, Action::AllowConnections { more: EXTRA_CONNECTIONS }, reason)
    });
    // Restarting a MariaDB receiver can discard relay logs, so wait for its own retry.
    let again = refused.into_iter().filter(|(addr, seen)| {
        seen.identity.version.flavor == Flavor::MySql && policy.exclusion_reason(addr).is_none()
    });
    let again = again.map(|(addr, _)| {
        planned(
            addr,
            Action::RestartReceiver,
            "the primary rejected the replica's connection, and Baton is raising its max_connections",
        )
    });
    more.into_iter().chain(again).collect()
}

/// Returns whether commits on the primary have waited for semi-sync ACKs for `WAITED_MS`, with none completing.
pub(super) fn commits_wait(snapshot: &Snapshot, addr: &ServerAddr, primary: &Observation) -> bool {
    let enabled = primary.semi_sync.source.as_ref().is_some_and(|source| source.enabled);
    let since = snapshot.servers.get(addr).and_then(|state| state.stuck_since);
    enabled && since.is_some_and(|since| primary.at.since_ms(since) >= WAITED_MS)
}

/// Returns whether at least as many semi-sync replicas are connected as a commit waits for.
pub(super) fn enough_connected(primary: &Observation) -> bool {
    primary.semi_sync.source.as_ref().is_some_and(|source| source.clients >= source.wait_count)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        model::observation::{Receiver, ThreadError},
        testing::snapshot::{Cluster, addr, policy},
    };

    fn refused(change: impl FnOnce(&mut Cluster)) -> Vec<(ServerAddr, &'static str)> {
        let mut cluster = Cluster::primary_and_replicas(2);
        cluster.semi_sync(1);
        for name in ["r1", "r2"] {
            let channel = &mut cluster.server(name).observation.channels[0];
            channel.receiver = Receiver::Connecting;
            channel.receiver_error = Some(ThreadError { code: TOO_MANY_CONNECTIONS, message: String::new() });
        }
        let source = cluster.server("p").observation.semi_sync.source.as_mut().unwrap();
        (source.clients, source.waiting) = (0, 3);
        change(&mut cluster);
        cluster.look();
        cluster.advance(WAITED_MS);
        let snapshot = cluster.look();
        let due = super::super::due(&snapshot, &policy(), None);
        due.into_iter().map(|planned| (planned.server, planned.action.name())).collect()
    }

    #[test]
    fn max_connections_is_raised_for_rejected_semi_sync_replicas() {
        let all = [("p", "AllowConnections"), ("r1", "RestartReceiver"), ("r2", "RestartReceiver")];
        assert_eq!(refused(|_| {}), all.map(|(name, action)| (addr(name), action)));
    }

    #[test]
    fn max_connections_is_raised_only_if_commits_wait_for_rejected_replicas() {
        let source = |change: fn(&mut crate::model::observation::SemiSyncSource)| {
            refused(|cluster| change(cluster.server("p").observation.semi_sync.source.as_mut().unwrap()))
        };
        let helped = [(addr("p"), "EmptyCommit")];
        assert_eq!(
            source(|source| source.clients = 1),
            helped,
            "commits wait although a semi-sync replica is connected"
        );
        assert_eq!(source(|source| source.waiting = 0), []);
        assert_eq!(source(|source| source.enabled = false), []);
        let code = |code: u32| {
            refused(|cluster| {
                for name in ["r1", "r2"] {
                    cluster.server(name).observation.channels[0].receiver_error.as_mut().unwrap().code = code;
                }
            })
        };
        assert_eq!(code(2003), []);
    }
}
