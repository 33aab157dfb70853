//! The latest state of one cluster's Kubernetes resources.

use std::sync::Arc;

use super::{Problem, desired::Desired};
use crate::{
    core::report::reason::Reason,
    v1alpha1::{MysqlFailover, MysqlOperation, MysqlRegistrationSpec, MysqlSwitchover, mysql_registration::AuditEntry},
};

/// Latest state of a cluster's resources, as reported by the controller.
#[derive(Debug, Clone, Default)]
pub(crate) struct ClusterResources {
    /// Validated spec for the engine. With `None`, the engine must not run.
    pub(crate) desired: Option<Arc<Desired>>,
    /// Reason why the current version of the MysqlCluster was rejected.
    pub(crate) refusal: Option<Refusal>,
    /// MysqlFailover, MysqlSwitchover and MysqlOperation objects of the cluster.
    pub(crate) objects: Objects,
}

impl ClusterResources {
    /// Checks whether the cluster will stay unmanaged until a user corrects its resources.
    pub(crate) fn refused(&self) -> bool {
        // An unavailable API server is a temporary problem that needs no user action.
        let lasts = |refusal: &Refusal| !Reason::ApiUnavailable.is(&refusal.problem.category);
        self.desired.is_none() && self.refusal.as_ref().is_some_and(lasts)
    }

    /// Returns the MysqlRegistration that is in effect. Its audit entries are always the latest ones, even if the
    /// cluster's current resources were rejected.
    pub(crate) fn registered(&self) -> Arc<MysqlRegistrationSpec> {
        let mut registered = self.desired.as_ref().map(|desired| Arc::clone(&desired.registered)).unwrap_or_default();
        if let Some(refusal) = &self.refusal {
            Arc::make_mut(&mut registered).changes.clone_from(&refusal.changes);
        }
        registered
    }
}

/// Cached MysqlFailover, MysqlSwitchover and MysqlOperation objects of one cluster.
#[derive(Debug, Clone, Default)]
pub(crate) struct Objects {
    pub(crate) records: Arc<Vec<MysqlFailover>>,
    pub(crate) switchovers: Arc<Vec<MysqlSwitchover>>,
    pub(crate) operations: Arc<Vec<MysqlOperation>>,
}

impl Objects {
    pub(crate) fn is_empty(&self) -> bool {
        self.records.is_empty() && self.switchovers.is_empty() && self.operations.is_empty()
    }

    /// Checks by pointer comparison whether the lists of failovers, switchovers and operations are all unchanged.
    pub(crate) fn same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.records, &other.records)
            && Arc::ptr_eq(&self.switchovers, &other.switchovers)
            && Arc::ptr_eq(&self.operations, &other.operations)
    }
}

/// Rejection of one version of a `MysqlCluster`.
#[derive(Debug, Clone, PartialEq)]
pub struct Refusal {
    /// The rejected `metadata.generation`.
    pub generation: Option<i64>,
    /// Display name of the cluster.
    pub cluster_name: String,
    /// Reason for the rejection.
    pub problem: Problem,
    /// Audit entries from the cluster's `MysqlRegistration`. The audit trail includes them even while the cluster is
    /// rejected.
    pub changes: Vec<AuditEntry>,
}
