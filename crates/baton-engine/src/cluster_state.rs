//! Read-only copy of a cluster's state for use outside its task. The copy is made after a reconcile pass or on request,
//! and all readers share it until the task handles another input.

use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock},
};

use tokio::sync::oneshot;

use crate::facts::History;
use baton_core::{
    model::{id::ServerAddr, observation::Observation, policy::Policy, snapshot::Snapshot, topology::Topology},
    report::{failover_time, live::lag_s, status::ClusterView},
};

/// Copy of a cluster task's state at one moment.
#[derive(Debug, Clone)]
pub struct ClusterState {
    /// The latest probe results of all servers.
    pub snapshot: Snapshot,
    /// The configuration from the spec.
    pub policy: Policy,
    /// The part of the recovery history that affects decisions.
    pub history: History,
    /// The cluster's status as shown to users, or `None` before the first reconcile pass.
    pub view: Option<ClusterView>,
    topology: OnceLock<Topology>,
}

impl ClusterState {
    /// Creates a copy of the cluster state from its parts.
    pub fn new(snapshot: Snapshot, policy: Policy, history: History, view: Option<ClusterView>) -> Self {
        Self { snapshot, policy, history, view, topology: OnceLock::new() }
    }

    /// Returns the replication topology. It is computed on first use, because many readers do not need it.
    pub fn topology(&self) -> &Topology {
        self.topology.get_or_init(|| Topology::of(&self.snapshot))
    }

    /// Returns the expected duration of a failover that starts now, in seconds. The view has a steadier value.
    pub fn expected_failover_s(&self) -> Option<u64> {
        failover_time::expected_s(&self.snapshot, self.view.as_ref()?.readiness.would_promote.as_ref()?)
    }

    /// Returns the highest replication lag in seconds, or `None` if it is unknown. Delayed replicas, replicas under
    /// maintenance, and all replicas below them are excluded.
    pub fn worst_lag(&self) -> Option<u64> {
        let expected = expected_to_lag(self);
        let servers = self.snapshot.servers.iter().filter(|(addr, _)| !expected.contains(addr));
        let replicas = servers.filter_map(|(_, state)| state.answering()).filter(|seen| !seen.channels.is_empty());
        replicas.filter_map(lag_s).max()
    }
}

/// Returns the replicas that are expected to lag: delayed replicas, replicas under maintenance, and all replicas below
/// them. Lag is measured from the commit on the primary, so a replica inherits the lag of its source.
fn expected_to_lag(cluster_state: &ClusterState) -> BTreeSet<&ServerAddr> {
    let maintenance = &cluster_state.policy.maintenance;
    let expected = |addr: &ServerAddr, seen: &Observation| {
        seen.channels.iter().any(|channel| channel.delay_s > 0 || maintenance.contains(addr))
    };
    let servers = cluster_state.snapshot.servers.iter().filter_map(|(addr, state)| Some((addr, state.last.as_ref()?)));
    let mut open: Vec<_> = servers.filter(|(addr, seen)| expected(addr, seen)).map(|(addr, _)| addr).collect();
    let mut found = BTreeSet::new();
    while let Some(addr) = open.pop() {
        if found.insert(addr) {
            let topology = cluster_state.topology();
            // Skip the primary. It may replicate from one of these servers, but that does not make it lag.
            open.extend(topology.replicas(addr).filter(|replica| topology.primary.as_ref() != Some(*replica)));
        }
    }
    found
}

/// Reply channel of a request for a copy of the cluster state.
pub type StateRequest = oneshot::Sender<Arc<ClusterState>>;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::History;
    use baton_core::testing::snapshot::{Cluster, addr, policy};

    #[test]
    fn worst_lag_excludes_delayed_replicas_and_those_under_maintenance() {
        let (mut cluster, mut policy) = (Cluster::primary_and_replicas(4), policy());
        policy.maintenance.insert(addr("r3"));
        cluster.server("r2").observation.channels[0].delay_s = 3600;
        for (behind, worst) in [([Some(7), Some(4000), Some(9000), Some(0)], Some(7)), ([None; 4], None)] {
            for (name, behind) in ["r1", "r2", "r3", "r4"].into_iter().zip(behind) {
                cluster.server(name).observation.channels[0].seconds_behind = behind;
            }
            let cluster_state = ClusterState::new(cluster.look(), policy.clone(), History::default(), None);
            assert_eq!(cluster_state.worst_lag(), worst);
        }
    }

    #[test]
    fn worst_lag_excludes_replicas_below_an_excluded_replica() {
        let (mut cluster, mut policy) = (Cluster::primary_and_replicas(3), policy());
        for (replica, source, behind) in [("below", "r1", 3600), ("lowest", "below", 3600), ("other", "r2", 700)] {
            cluster.add(replica);
            cluster.follow(replica, source).seconds_behind = Some(behind);
        }
        cluster.server("r1").observation.channels[0].delay_s = 3600;
        cluster.server("r3").observation.channels[0].seconds_behind = Some(7);
        cluster.follow("p", "r3");
        for (maintained, worst) in [("r2", 7), ("r3", 700)] {
            policy.maintenance = [addr(maintained)].into();
            let cluster_state = ClusterState::new(cluster.look(), policy.clone(), History::default(), None);
            assert_eq!(cluster_state.worst_lag(), Some(worst), "{maintained} is under maintenance");
        }
    }
}
