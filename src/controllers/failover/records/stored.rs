//! Access to a `MysqlCluster` without parsing its spec. The status can then be read and written even if this version of
//! the operator cannot parse the spec. Failovers continue with the last valid spec in that case.

use kube::{
    Api, Client,
    core::{ApiResource, Object},
};
use serde_json::Value;

use crate::api::{MysqlCluster, MysqlClusterSpec, MysqlClusterStatus};

/// A `MysqlCluster` whose spec is kept as raw JSON.
pub(crate) type StoredCluster = Object<Value, MysqlClusterStatus>;

/// Returns the API for the clusters of a namespace.
pub(crate) fn clusters(client: &Client, namespace: &str) -> Api<StoredCluster> {
    Api::namespaced_with(client.clone(), namespace, &ApiResource::erase::<MysqlCluster>(&()))
}

/// Parses the spec. Returns `None` if this version of the operator cannot parse it.
pub(crate) fn parse_spec(cluster: &StoredCluster) -> Option<MysqlClusterSpec> {
    serde_json::from_value(cluster.spec.clone()).ok()
}
