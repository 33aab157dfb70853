//! Deletes the EndpointSlices of Services that a cluster's spec no longer requests. Such a slice would otherwise keep
//! routing clients to its last servers, even after a failover.

use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::{
    Api, Client, ResourceExt,
    api::{DeleteParams, ListParams},
};

use super::{
    ServiceConfig,
    objects::{is_of, made_by_baton, owned_by_uid},
    selector,
};
use crate::{
    core::model::id::ClusterKey,
    k8s::{
        deadline::{CallError, call},
        restored::is_orphan,
    },
};

/// Deletes each EndpointSlice that the `MysqlCluster` with this `key` and `uid` owns and that belongs to none of the
/// Services in `configs`, and each that was restored from a backup. Returns the number of deleted slices.
pub(crate) async fn remove(
    client: &Client,
    key: &ClusterKey,
    uid: &str,
    configs: &[ServiceConfig],
) -> Result<usize, CallError> {
    Box::pin(selector::clear_others(client, (key, uid), configs)).await?;
    let left = |slice: &EndpointSlice| owned_by_uid(slice, uid) && !configs.iter().any(|config| is_of(slice, config));
    remove_if(client, key, |slice| left(slice) || is_orphan(slice, &key.name)).await
}

/// Deletes the cluster's EndpointSlices that were restored from a backup.
pub(crate) async fn remove_restored(client: &Client, key: &ClusterKey) -> Result<usize, CallError> {
    remove_if(client, key, |slice| is_orphan(slice, &key.name)).await
}

async fn remove_if(
    client: &Client,
    key: &ClusterKey,
    left: impl Fn(&EndpointSlice) -> bool,
) -> Result<usize, CallError> {
    let slices: Api<EndpointSlice> = Api::namespaced(client.clone(), &key.namespace);
    let params = ListParams::default().labels(&made_by_baton(key));
    let found = call("list the EndpointSlices", slices.list(&params)).await?;
    let mut removed = 0;
    for slice in found.items.iter().filter(|slice| left(slice)) {
        remove_one(&slices, slice).await?;
        removed += 1;
    }
    Ok(removed)
}

/// Deletes an EndpointSlice. Succeeds if it is already gone.
pub(super) async fn remove_one(slices: &Api<EndpointSlice>, slice: &EndpointSlice) -> Result<(), CallError> {
    match call("delete an EndpointSlice", slices.delete(&slice.name_any(), &DeleteParams::default())).await {
        Err(error) if !error.is_not_found() => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::{
        controllers::routing::services::{Routing, ServiceRole, readers::Readers},
        core::model::id::ServerAddr,
        testing::api_server::ApiServer,
    };

    #[tokio::test]
    async fn service_that_changes_its_role_loses_its_old_slices() {
        let server = ApiServer::new();
        let key = ClusterKey { namespace: "default".to_owned(), name: "shop".to_owned() };
        let config = |part| ServiceConfig { service: "db".to_owned(), port: 3306, part };
        let addr = |text: &str| text.parse::<ServerAddr>().unwrap();
        let readers = Readers::new(&server.client(), key.clone(), "uid-1");
        readers
            .route_to(&config(ServiceRole::Replica), &[addr("10.0.0.2:3306")].into(), &BTreeSet::new())
            .await
            .unwrap();
        let routing = Routing::new(&server.client(), key.clone(), "uid-1", config(ServiceRole::Primary));
        routing.ensure().await.unwrap();
        routing.publish_if(Some(&addr("10.0.0.1:3306")), || true).await.unwrap();
        let there = |name| server.object("endpointslices", "default", name).is_some();
        assert!(there("db-baton-3306"), "the old slice still routes writes to a replica");

        let client = server.client();
        assert_eq!(remove(&client, &key, "uid-2", &[]).await.unwrap(), 0, "slices of another owner are kept");
        assert_eq!(remove(&client, &key, "uid-1", &[config(ServiceRole::Primary)]).await.unwrap(), 1);
        assert!(!there("db-baton-3306") && there("db-baton"));
        assert_eq!(remove(&client, &key, "uid-1", &[]).await.unwrap(), 1);
        assert!(!there("db-baton"));
    }
}
