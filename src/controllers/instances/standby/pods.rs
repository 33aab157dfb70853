//! The parts of an instance's pod that depend on its cluster's source. Performs no IO.

use k8s_openapi::api::core::v1::{EnvVar, PodSpec};
use kube::core::ObjectMeta;
use serde_json::{Value, json};

use super::super::spec::Cluster;
use crate::controllers::model::repository;

/// Returns what [`prepare`] depends on, for the hash of the pod. An import needs none, because it cannot be added later,
/// and its removal must not restart the servers.
pub(in super::super) fn inputs(cluster: &Cluster) -> Option<Value> {
    let source = cluster.source.as_ref().filter(|source| !source.is_import())?;
    let (mut metadata, mut pod) = Default::default();
    source.repository().iter().for_each(|it| repository::add_access(&it.repository, false, &mut metadata, &mut pod));
    Some(json!(["standby", metadata.labels, pod.service_account_name, pod.volumes]))
}

/// Lets the manager follow a source, and gives the pod access to the source's repository. Any instance can be the head.
pub(in super::super) fn prepare(cluster: &Cluster, metadata: &mut ObjectMeta, pod: &mut PodSpec) {
    let Some(source) = &cluster.source else { return };
    if let Some(container) = pod.containers.first_mut() {
        let variable = EnvVar { name: "BATON_HAS_SOURCE".to_owned(), value: Some("true".to_owned()), value_from: None };
        container.env.get_or_insert_default().push(variable);
    }
    source.repository().iter().for_each(|it| repository::add_access(&it.repository, false, metadata, pod));
}
