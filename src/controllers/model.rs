//! The types that several controllers share. This module uses none of the controllers.
//!
//! The cluster controller produces most of these values. The public ones are exported where it does so.

pub(crate) mod connect;
pub(crate) mod desired;
pub(crate) mod exports;
pub(crate) mod pods;
pub(crate) mod resources;
pub(crate) mod routes;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kube::ResourceExt;

use crate::{
    api::{MysqlCluster, MysqlClusterStatus, mysql_cluster::FailoverSummary},
    core::{
        failover::recovery::Phase,
        model::id::{ClusterKey, ServerAddr},
    },
    telemetry::metrics::phase_name,
};

/// The latest watched version of every `MysqlCluster`.
pub type Known = BTreeMap<ClusterKey, Arc<MysqlCluster>>;

/// A problem that prevents the operator from applying all or part of a cluster's spec.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// Condition reason in CamelCase.
    pub category: String,
    /// Description of the problem, with a hint on how to fix it.
    pub message: String,
}

/// Returns the servers in the status that have answered a probe. Listing an address in the spec is not enough for that.
pub(crate) fn probed_servers(status: &MysqlClusterStatus) -> BTreeSet<ServerAddr> {
    let probed = status.servers.iter().filter(|server| server.version.is_some());
    probed.filter_map(|server| server.address.parse().ok()).collect()
}

/// Checks whether a recovery has ended.
pub(crate) fn is_finished(last: &FailoverSummary) -> bool {
    [Phase::Succeeded, Phase::Failed, Phase::Refused].map(phase_name).contains(&last.phase.as_str())
}

/// Returns the namespace and name of a `MysqlCluster`.
#[must_use]
pub fn key_of(cluster: &MysqlCluster) -> ClusterKey {
    ClusterKey { namespace: cluster.namespace().unwrap_or_default(), name: cluster.name_any() }
}
