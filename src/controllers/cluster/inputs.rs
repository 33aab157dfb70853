//! Converts Kubernetes resources into the inputs of the engine and the options of the MySQL sessions.

use jiff::Timestamp;

use crate::{
    controllers::{cluster::validation, failover::history::history_at, model::resources::Objects},
    core::model::id::ClusterKey,
    engine::facts::{Desired, History},
    mysql::options::{Account, Options},
};

/// Converts the validated spec into the engine's desired state.
pub(crate) fn desired(spec: &validation::Desired) -> Desired {
    Desired {
        // If the operator does not manage semi-sync, the persisted set of semi-sync replicas is not maintained and may
        // be stale. Ignore it.
        semi_sync: spec.semi_sync.clone(),
        known: spec.known.clone(),
        workload: spec.workload.clone(),
        ..Desired::new(spec.policy.clone(), spec.primary.clone(), spec.epoch)
    }
}

/// Converts a cluster's objects into the engine's history of recoveries and pending user requests.
pub(crate) fn history(objects: &Objects, key: &ClusterKey) -> History {
    history_at(objects, key, Timestamp::now())
}

/// Checks whether two sets of session options are equivalent, so that open sessions can be kept.
pub(crate) fn same_options(a: &Options, b: &Options) -> bool {
    let same = |a: &Option<Account>, b: &Option<Account>| match (a, b) {
        (Some(a), Some(b)) => a.is(b),
        (a, b) => a.is_none() == b.is_none(),
    };
    a.operator.is(&b.operator)
        && same(&a.operator_before, &b.operator_before)
        && same(&a.replication, &b.replication)
        && a.networks == b.networks
        && a.tls == b.tls
        && a.queries == b.queries
        && a.read_replica_hosts == b.read_replica_hosts
        && a.keeps_semi_sync == b.keeps_semi_sync
        && a.heartbeat_ms == b.heartbeat_ms
        && a.check_factor == b.check_factor
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::controllers::{cluster::validation::tests::desired as validated, model::connect::session_options};

    #[tokio::test]
    async fn sessions_restart_when_the_networks_or_the_previous_account_change() {
        let of = async |networks: &[&str]| {
            let spec = json!({ "servers": [{ "host": "db-1" }], "discovery": { "networks": networks } });
            session_options(&validated(spec).await.unwrap().connect)
        };
        let (open, limited) = (of(&[]).await, of(&["10.0.0.0/8"]).await);
        assert!(same_options(&limited, &limited.clone()));
        assert!(!same_options(&open, &limited));
        assert!(!same_options(&open, &Options { operator_before: Some(open.operator.clone()), ..open.clone() }));
    }
}
