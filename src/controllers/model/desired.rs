//! The validated spec of a cluster.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};

use super::{
    Problem,
    connect::Connect,
    exports::ExportSettings,
    routes::{ExternalRoutes, ServiceConfig},
};
use crate::{
    core::{
        maintain::rebuild::Rebuild,
        model::{
            id::{ClusterKey, Epoch, ServerAddr},
            membership::Membership,
            policy::Policy,
            snapshot::workload::Recorded,
        },
    },
    v1alpha1::{MysqlRegistrationSpec, mysql_cluster as wire},
};

/// Desired state of one cluster: everything that the engine needs from its `MysqlCluster`. The engine gets a
/// new one whenever a field differs.
///
/// It is serialized for a waiting Job, with the passwords, and without the fields that only the operator uses.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Desired {
    /// Namespace and name of the object.
    pub key: ClusterKey,
    /// `metadata.uid`.
    pub uid: String,
    /// `metadata.generation`.
    pub generation: Option<i64>,
    /// `spec.domain`.
    pub domain: Option<String>,
    /// Detection, failover and promotion settings from the spec.
    pub policy: Policy,
    /// Connection settings.
    pub connect: Connect,
    /// The Service that points to the primary.
    pub routing: Option<ServiceConfig>,
    /// All other routes: DNS, proxies, Consul keys and the replica Service.
    pub routes: ExternalRoutes,
    /// `spec.hooks` and `spec.variables`.
    #[serde(skip)]
    pub hooks: HookSettings,
    /// Whether the spec has `standby`.
    pub has_standby: bool,
    /// Servers whose pods are being deleted, with the UID of each pod.
    pub leaving: BTreeMap<ServerAddr, String>,
    /// Settings for exporting errant transactions.
    #[serde(skip)]
    pub export: Option<ExportSettings>,
    /// Servers whose errant transactions have been exported according to the status, with the name of the export Job.
    #[serde(skip)]
    pub saved: BTreeMap<ServerAddr, String>,
    /// `status.rebuilt`: the failover for whose old primary a rebuild has already been started.
    pub rebuilt: Option<String>,
    /// `status.quarantined[].rebuild` for each server.
    #[serde(skip)]
    pub rebuilds: BTreeMap<ServerAddr, Rebuild>,
    /// `status.primary`.
    pub primary: Option<ServerAddr>,
    /// `status.epoch`.
    pub epoch: Epoch,
    /// `status.semiSync`.
    #[serde(skip)]
    pub semi_sync: Option<Membership>,
    /// Discovered servers from `status.servers` that are still part of the cluster, or are its old primary or
    /// quarantined.
    pub known: BTreeSet<ServerAddr>,
    /// `status.primaryWorkload`.
    pub workload: Option<Recorded>,
    /// Spec of the cluster's `MysqlRegistration`. Already merged into `policy`.
    #[serde(skip)]
    pub registered: Arc<MysqlRegistrationSpec>,
    /// Error message for the first spec field that holds an invalid Kubernetes object name. Only the route or hook with
    /// that field fails, and the cluster is still managed.
    pub invalid_name: Option<String>,
    /// Problem that keeps the instances from matching the spec.
    #[serde(skip)]
    pub instances_problem: Option<Problem>,
}

/// `spec.hooks`, and `spec.variables` by the names that hooks see.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct HookSettings {
    pub(crate) list: Vec<wire::Hook>,
    pub(crate) variables: BTreeMap<String, String>,
}

impl Desired {
    pub(crate) fn hook(&self, name: &str) -> Option<&wire::Hook> {
        self.hooks.list.iter().find(|hook| hook.name == name)
    }
}
