//! Reads one `MysqlCluster` and the objects that it refers to, without watches. Used by the Job that executes a single
//! recovery and then exits.

use baton_client::registrations::registered;
use jiff::Timestamp;
use k8s_openapi::{
    api::core::v1::{Node, Pod},
    apimachinery::pkg::apis::meta::v1::LabelSelector,
};
use kube::{Api, Client, ResourceExt, api::ListParams, core::Selector};

use super::{
    dereference::{Place, Places, Secrets, servers_of},
    registration::merge_registration,
};
use crate::{
    controllers::{
        cluster::validation::{Desired, Invalid, validate},
        instances::members,
    },
    k8s::{
        deadline::{CallError, call},
        recovery_switch::Recoveries,
        secrets::SecretError,
    },
    v1alpha1::{MysqlCluster, MysqlFailover},
};

/// Failure to load a cluster's desired state.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    /// A call to the API server failed.
    #[error(transparent)]
    Call(#[from] CallError),
    /// The spec, or a Secret that it names, cannot be used.
    #[error(transparent)]
    Invalid(#[from] Invalid),
}

impl From<SecretError> for ReadError {
    fn from(error: SecretError) -> Self {
        Self::Invalid(Invalid::Secret(error))
    }
}

/// Loads the desired state of the cluster to which the `MysqlFailover` `name` belongs.
pub(crate) async fn of_record(client: &Client, namespace: &str, name: &str) -> Result<Desired, ReadError> {
    let records: Api<MysqlFailover> = Api::namespaced(client.clone(), namespace);
    let record = call("read the MysqlFailover", records.get(name)).await?;
    Box::pin(of_cluster(client, namespace, &record.spec.cluster_name)).await
}

/// Loads the desired state of the `MysqlCluster` `name`.
async fn of_cluster(client: &Client, namespace: &str, name: &str) -> Result<Desired, ReadError> {
    let clusters: Api<MysqlCluster> = Api::namespaced(client.clone(), namespace);
    let cluster = call("read the MysqlCluster", clusters.get(name)).await?.with_generated_names();
    let secrets = Secrets::load(&Api::namespaced(client.clone(), namespace), &cluster.spec).await?;
    let instances = pods(client, namespace, members::selector(&cluster)).await?;
    let pods = pods(client, namespace, cluster.spec.pod_selector.clone()).await?;
    let places = if pods.is_empty() && instances.is_empty() { Places::new() } else { places(client).await? };
    let mut servers = servers_of(&pods, &places, cluster.spec.port);
    servers.extend(members::servers(&cluster, &instances, &places));
    let now = Timestamp::now();
    let registered = registered(client, namespace, &cluster.name_any()).await?.at(now);
    Ok(merge_registration(validate(&cluster, &secrets, &servers, now)?, &registered, &Recoveries::Enabled))
}

async fn pods(client: &Client, namespace: &str, selector: Option<LabelSelector>) -> Result<Vec<Pod>, ReadError> {
    let Some(selector) = selector else { return Ok(Vec::new()) };
    let selector = Selector::try_from(selector).map_err(|error| Invalid::Selector(error.to_string()))?;
    let pods: Api<Pod> = Api::namespaced(client.clone(), namespace);
    Ok(call("list the pods", pods.list(&ListParams::default().labels_from(&selector))).await?.items)
}

/// Lists the zone and region of all nodes. Without permission to list nodes, the result is empty and pods have no zone
/// and no region.
async fn places(client: &Client) -> Result<Places, ReadError> {
    let nodes: Api<Node> = Api::all(client.clone());
    match call("list the nodes", nodes.list_metadata(&ListParams::default())).await {
        Ok(nodes) => Ok(nodes.items.iter().map(|node| (node.name_any(), Place::of(node.labels()))).collect()),
        Err(error) if error.is_forbidden() => Ok(Places::new()),
        Err(error) => Err(error.into()),
    }
}
