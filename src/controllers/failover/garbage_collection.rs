//! Housekeeping for MysqlFailover, MysqlSwitchover and MysqlOperation objects. Marks acknowledged recoveries in their
//! status, and deletes finished objects beyond the configured retention.

use baton_client::records::history::surplus;
use jiff::Timestamp;
use kube::{Api, Client};

use crate::{
    controllers::{
        failover::{operations, retention, switchovers},
        model::resources::{ClusterResources, Objects},
    },
    core::model::{id::ClusterKey, policy::Failover},
    k8s::{deadline::CallError, status::write_once},
    v1alpha1::MysqlFailover,
};

/// Marks one cluster's acknowledged recoveries and deletes its old finished objects, whenever those objects change.
pub(crate) struct GarbageCollector {
    client: Client,
    key: ClusterKey,
    done: Option<Objects>,
}

impl GarbageCollector {
    pub(crate) const fn new(client: Client, key: ClusterKey) -> Self {
        Self { client, key, done: None }
    }

    /// Clears the cached state after a loss of leadership, because another leader may change the objects.
    pub(crate) fn forget(&mut self) {
        self.done = None;
    }

    pub(crate) async fn collect(&mut self, resources: &ClusterResources) {
        if self.done.as_ref().is_some_and(|done| done.same(&resources.objects)) {
            return;
        }
        let Some(desired) = &resources.desired else { return };
        let result = self.sweep(&resources.objects, &desired.policy.failover).await;
        if let Err(error) = &result {
            tracing::warn!(%error, "failed to update or delete finished failovers, switchovers and operations");
        }
        // Do not retry after a 4xx rejection, which the API server would only repeat.
        if result.as_ref().err().is_none_or(CallError::is_refusal) {
            self.done = Some(resources.objects.clone());
        }
    }

    async fn sweep(&self, objects: &Objects, policy: &Failover) -> Result<(), CallError> {
        let Objects { records, switchovers, operations } = objects;
        let Failover { keep_records: keep, block_ms, .. } = *policy;
        let now = Timestamp::now();
        let name = &self.key.name;
        let api: Api<MysqlFailover> = Api::namespaced(self.client.clone(), &self.key.namespace);
        for record in records.iter() {
            acknowledge(&api, record).await?;
        }
        retention::remove(&api, &surplus(records, name, keep, block_ms, now)).await?;
        let api = Api::namespaced(self.client.clone(), &self.key.namespace);
        retention::remove(&api, &retention::surplus(&switchovers::finished_switchovers(switchovers, name), keep, now))
            .await?;
        let api = Api::namespaced(self.client.clone(), &self.key.namespace);
        retention::remove(&api, &retention::surplus(&operations::finished_operations(operations, name), keep, now))
            .await
    }
}

/// Sets `status.acknowledged` if a user has acknowledged the recovery by annotation. Returns whether it wrote.
///
/// # Errors
/// [`CallError`]. A conflict is not an error, because the watch will deliver the newer version of the record.
pub async fn acknowledge(api: &Api<MysqlFailover>, record: &MysqlFailover) -> Result<bool, CallError> {
    let Some(mut status) = record.status.clone().filter(|status| !status.acknowledged) else { return Ok(false) };
    if record.acknowledger().is_none() {
        return Ok(false);
    }
    status.acknowledged = true;
    match write_once(api, record, status).await {
        Ok(()) => Ok(true),
        Err(error) if error.is_conflict() || error.is_not_found() => Ok(false),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::json;

    use super::*;
    use crate::{
        testing::{api_server::ApiServer, snapshot::policy},
        v1alpha1::MysqlSwitchover,
    };

    #[tokio::test]
    async fn finished_switchovers_beyond_the_retention_limit_are_deleted() {
        let server = ApiServer::new();
        for minute in 1..4 {
            let time = format!("2026-01-01T00:0{minute}:00Z");
            let ended = json!({ "type": "Complete", "status": "True", "reason": "Succeeded", "message": "", "lastTransitionTime": time });
            server.put(
                "mysqlswitchovers",
                &json!({
                    "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlSwitchover",
                    "metadata": { "name": format!("shop-{minute}"), "generateName": "shop-", "namespace": "prod" },
                    "spec": { "clusterName": "shop" }, "status": { "phase": "Succeeded", "conditions": [ended] },
                }),
            );
        }
        let key = ClusterKey { namespace: "prod".to_owned(), name: "shop".to_owned() };
        let api: Api<MysqlSwitchover> = Api::namespaced(server.client(), &key.namespace);
        let all = async || api.list(&kube::api::ListParams::default()).await.unwrap().items;
        let objects = Objects { switchovers: Arc::new(all().await), ..Objects::default() };
        let policy = Failover { keep_records: 1, ..policy().failover };
        GarbageCollector::new(server.client(), key).sweep(&objects, &policy).await.unwrap();
        let left: Vec<_> = all().await.iter().map(kube::ResourceExt::name_any).collect();
        assert_eq!(left, ["shop-3"]);
    }
}
