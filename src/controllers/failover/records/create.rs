//! Creates the `MysqlFailover` of a recovery that the operator starts by itself.

use baton_client::records::translate::{cause_of, role_of};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{ResourceExt, api::Resource};

use super::{Records, first_start, unavailable};
use crate::{
    core::{failover::recovery::Recovery, model::id::ClusterKey},
    engine::ports::JournalError,
    k8s::{POST, apply::owned_by, deadline::within, stored_cluster::StoredCluster},
    v1alpha1::{
        FINALIZER_RECOVERY, LABEL_CLUSTER, LABEL_FIRST_START, MysqlFailover, MysqlFailoverSpec,
        mysql_failover::LostRole,
    },
};

impl Records {
    /// Creates the `MysqlFailover` record, or reads it if it already exists.
    pub(super) async fn create(
        &self,
        cluster: &StoredCluster,
        name: &str,
        recovery: &Recovery,
    ) -> Result<MysqlFailover, JournalError> {
        let mut wanted = new_record(&self.key, cluster, name, recovery);
        wanted.metadata.finalizers = self.watched.as_ref().map(|_| vec![FINALIZER_RECOVERY.to_owned()]);
        let create = self.records.create(&POST, &wanted);
        match within(self.budget, "create the MysqlFailover", create).await {
            Ok(created) => Ok(created),
            Err(error) if error.is_forbidden() => Err(JournalError::Forbidden(error.to_string())),
            Err(error) if error.is_refusal() && !error.is_already_exists() => Err(unavailable(&error)),
            // The `MysqlFailover` exists, or may exist: a create can take effect and still return an error.
            Err(error) => {
                let found = self.record(name).await.map_err(|_| unavailable(&error))?;
                // Reuse a `MysqlFailover` that Baton created but never started, even if it describes the cause
                // differently.
                let never_started = found.status.is_none() && found.labels().contains_key(LABEL_CLUSTER);
                let ours = never_started && is_same_failover(&found.spec, &wanted.spec);
                if found.spec != wanted.spec && !ours {
                    return Err(JournalError::Lost(format!(
                        "MysqlFailover {name} already exists with a different spec"
                    )));
                }
                Ok(found)
            }
        }
    }
}

/// Checks whether two `MysqlFailover` specs describe the same failover. An epoch has one failover of its primary, and
/// one for each intermediate primary.
fn is_same_failover(found: &MysqlFailoverSpec, wanted: &MysqlFailoverSpec) -> bool {
    let server = wanted.role == LostRole::Primary || found.cause.server == wanted.cause.server;
    found.cluster_name == wanted.cluster_name && found.role == wanted.role && server
}

/// Builds the `MysqlFailover` object for a new recovery.
fn new_record(key: &ClusterKey, cluster: &StoredCluster, name: &str, recovery: &Recovery) -> MysqlFailover {
    let spec = MysqlFailoverSpec {
        cluster_name: key.name.clone(),
        cause: cause_of(&recovery.cause),
        role: role_of(recovery.part),
        candidate: None,
        skip_hooks: false,
        gone_servers: Vec::new(),
        expected: None,
    };
    let mut record = MysqlFailover::new(name, spec);
    record.metadata = ObjectMeta {
        name: Some(name.to_owned()),
        namespace: Some(key.namespace.clone()),
        labels: Some([(LABEL_CLUSTER.to_owned(), key.name.clone())].into()),
        owner_references: cluster.meta().uid.as_deref().map(|uid| vec![owned_by(key, uid)]),
        ..ObjectMeta::default()
    };
    if first_start::applies(cluster, recovery) {
        record.labels_mut().insert(LABEL_FIRST_START.to_owned(), true.to_string());
    }
    record
}
