//! The types that several controllers share. This module uses none of the controllers.
//!
//! The cluster controller produces most of these values. The public ones are exported where it does so.

pub(crate) mod connect;
pub(crate) mod desired;
pub(crate) mod exports;
pub(crate) mod off;
pub(crate) mod repository;
pub(crate) mod resources;
pub(crate) mod routes;

pub(crate) use baton_client::pods;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kube::{ResourceExt, core::DeserializeGuard, runtime::reflector::Store};
use sha2::{Digest, Sha256};

use crate::{
    core::{
        failover::recovery::Phase,
        model::id::{ClusterKey, ServerAddr},
    },
    telemetry::metrics::phase_name,
    v1alpha1::{
        MysqlCluster, MysqlClusterStatus,
        mysql_cluster::{FailoverSummary, standby},
    },
};

/// The latest watched version of every `MysqlCluster`.
pub(crate) type Known = BTreeMap<ClusterKey, Arc<MysqlCluster>>;

/// The cache of all `MysqlCluster` objects, including those that cannot be parsed.
pub(crate) type ClusterStore = Store<DeserializeGuard<MysqlCluster>>;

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

/// Returns the namespace and name of an object.
pub(crate) fn key_of(object: &impl ResourceExt) -> ClusterKey {
    ClusterKey { namespace: object.namespace().unwrap_or_default(), name: object.name_any() }
}

/// Operator settings for the pods of instances.
#[derive(Debug, Clone)]
pub(crate) struct InstanceSettings {
    /// The operator's own image, from which an init container copies the instance manager.
    pub image: String,
    /// `imagePullPolicy` of that image. `None` uses the Kubernetes default.
    pub pull_policy: Option<String>,
    /// Names of the image pull Secrets.
    pub pull_secrets: Vec<String>,
    /// Whether the platform assigns the user and group of pods, as OpenShift does.
    pub platform_user: bool,
}

/// Returns ten hexadecimal digits that identify a value. The result must not change between versions of Baton, or an
/// upgrade of the operator would restart the servers.
pub(crate) fn digest(value: &serde_json::Value) -> String {
    let mut value = value.clone();
    value.sort_all_objects();
    data_encoding::HEXLOWER.encode(&Sha256::digest(value.to_string())[..5])
}

/// Checks whether no recovery may make a server of this side writable.
pub(crate) fn is_read_only(status: &standby::StandbyStatus) -> bool {
    matches!(status.phase, standby::Phase::Copying | standby::Phase::Standby | standby::Phase::Promoting)
}
