//! Converts Kubernetes resources into the inputs of the engine.

use jiff::Timestamp;

use crate::{
    controllers::{cluster::validation, failover::history::history_at, model::resources::Objects},
    core::model::id::ClusterKey,
    engine::facts::{Desired, History},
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::{
        controllers::{cluster::validation::tests::desired as validated, model::connect::session_options},
        mysql::options::Options,
    };

    #[tokio::test]
    async fn sessions_restart_when_the_networks_or_the_previous_account_change() {
        let of = async |networks: &[&str]| {
            let spec = json!({ "servers": [{ "host": "db-1" }], "discovery": { "networks": networks } });
            session_options(&validated(spec).await.unwrap().connect)
        };
        let (open, limited) = (of(&[]).await, of(&["10.0.0.0/8"]).await);
        assert_eq!(limited, of(&["10.0.0.0/8"]).await);
        assert_ne!(open, limited);
        assert_ne!(open, Options { operator_before: Some(open.operator.clone()), ..open.clone() });
    }
}
