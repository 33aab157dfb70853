//! Access to a `MysqlCluster` without parsing its spec. The status can then be read and written even if this version of
//! the operator cannot parse the spec. Failovers continue with the last valid spec in that case.

use kube::{
    Api, Client, Resource,
    core::{ObjectMeta, TypeMeta},
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{
    k8s::{cache, deadline::CallError, status::write_once},
    v1alpha1::{MysqlCluster, MysqlClusterSpec, MysqlClusterStatus},
};

/// A `MysqlCluster` whose spec is kept as raw JSON. It is as incomplete as a [`cache::Lean`] object.
#[derive(Debug, Clone, Serialize, Deserialize, Resource)]
#[resource(inherit = MysqlCluster)]
pub(crate) struct StoredCluster {
    #[serde(flatten, default)]
    pub(crate) types: Option<TypeMeta>,
    #[serde(deserialize_with = "cache::lean_metadata")]
    pub(crate) metadata: ObjectMeta,
    #[serde(deserialize_with = "cache::lean_spec")]
    pub(crate) spec: Value,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) status: Option<MysqlClusterStatus>,
}

impl StoredCluster {
    /// Returns as much of a cluster as a write of its status needs.
    pub(crate) fn without_spec(metadata: &ObjectMeta, status: Option<MysqlClusterStatus>) -> Self {
        let ObjectMeta { name, namespace, uid, resource_version, .. } = metadata.clone();
        let metadata = ObjectMeta { name, namespace, uid, resource_version, ..ObjectMeta::default() };
        Self { types: Some(TypeMeta::resource::<MysqlCluster>()), metadata, spec: json!({}), status }
    }
}

/// Returns the API for the clusters of a namespace.
pub(crate) fn clusters(client: &Client, namespace: &str) -> Api<StoredCluster> {
    Api::namespaced(client.clone(), namespace)
}

/// Replaces the status by compare-and-swap on the resource version in `metadata`.
pub(crate) async fn write_status(
    client: &Client,
    metadata: &ObjectMeta,
    status: &MysqlClusterStatus,
) -> Result<(), CallError> {
    let object = StoredCluster::without_spec(metadata, None);
    let api = clusters(client, metadata.namespace.as_deref().unwrap_or_default());
    Box::pin(write_once(&api, &object, status.clone())).await
}

/// Parses the spec. Returns `None` if this version of the operator cannot parse it.
pub(crate) fn parse_spec(cluster: &StoredCluster) -> Option<MysqlClusterSpec> {
    serde_json::from_value(cluster.spec.clone()).ok()
}
