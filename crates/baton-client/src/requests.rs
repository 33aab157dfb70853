//! Creates a `MysqlOperation`, `MysqlSwitchover` or `MysqlFailover` on behalf of a caller of the HTTP API, and waits
//! for its result.

use std::time::Duration;

use baton_api::v1alpha1::{
    MysqlCluster, MysqlFailover, MysqlFailoverSpec, MysqlOperation, MysqlOperationSpec, MysqlSwitchover,
    MysqlSwitchoverSpec, mysql_failover::status::FailoverPhase, mysql_operation::OperationPhase,
    mysql_switchover::SwitchoverPhase,
};
use baton_core::model::id::ClusterKey;
use kube::{
    Api, Client, Resource, ResourceExt,
    api::{DeleteParams, PostParams},
    core::{ApiResource, DynamicObject, ObjectMeta},
    runtime::wait::await_condition,
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::{apply::owned_by, deadline::call};

/// Longest wait for a request to finish. The request continues after the caller has stopped waiting.
const WAIT_LIMIT: Duration = Duration::from_secs(600);
/// Delay before a failed watch is retried.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Creates a `MysqlOperation` and waits until it has finished.
///
/// # Errors
/// A message for the user if the operation did not succeed, or if its result is unknown.
pub async fn operation(client: &Client, namespace: &str, spec: MysqlOperationSpec) -> Result<(), String> {
    operation_steps(client, namespace, spec).await.map(drop)
}

/// Runs an operation, and returns the number of steps that it took.
pub async fn operation_steps(client: &Client, namespace: &str, spec: MysqlOperationSpec) -> Result<usize, String> {
    let prefix = spec.cluster_name.clone();
    let is_finished = |it: &DynamicObject| phase::<OperationPhase>(it).is_some_and(|it| it != OperationPhase::Running);
    let finished = create_and_wait(client, namespace, &prefix, MysqlOperation::new("", spec), is_finished).await?;
    let status = finished.status.unwrap_or_default();
    let succeeded = status.phase == Some(OperationPhase::Succeeded);
    if succeeded { Ok(status.steps.len()) } else { Err(failure_message(status.message)) }
}

/// Creates a `MysqlSwitchover`, waits until it has succeeded, and returns the `MysqlFailover` that records it.
///
/// # Errors
/// A message for the user if the switchover did not succeed, or if its result is unknown.
pub async fn switchover(client: &Client, namespace: &str, spec: MysqlSwitchoverSpec) -> Result<MysqlFailover, String> {
    let prefix = spec.cluster_name.clone();
    let finished = create_and_wait(client, namespace, &prefix, MysqlSwitchover::new("", spec), has_ended).await?;
    let status = finished.status.unwrap_or_default();
    let succeeded = status.phase == Some(SwitchoverPhase::Succeeded);
    let record = status.record.filter(|_| succeeded).ok_or_else(|| failure_message(status.message))?;
    let api: Api<MysqlFailover> = Api::namespaced(client.clone(), namespace);
    call("read the MysqlFailover", api.get(&record)).await.map_err(|error| error.to_string())
}

/// Creates a dry-run `MysqlSwitchover` and returns it with the results of its checks. The object is deleted afterwards,
/// on a best-effort basis.
///
/// # Errors
/// A message for the user if the dry run produced no result.
pub async fn check(client: &Client, namespace: &str, spec: MysqlSwitchoverSpec) -> Result<MysqlSwitchover, String> {
    let prefix = spec.cluster_name.clone();
    let finished = create_and_wait(client, namespace, &prefix, MysqlSwitchover::new("", spec), has_ended).await?;
    let api: Api<MysqlSwitchover> = Api::namespaced(client.clone(), namespace);
    if let Err(error) =
        call("delete the dry-run MysqlSwitchover", api.delete(&finished.name_any(), &DeleteParams::default())).await
    {
        tracing::debug!(namespace, name = finished.name_any(), %error, "failed to delete a dry-run MysqlSwitchover");
    }
    Ok(finished)
}

/// Creates a `MysqlFailover` to force a failover, and returns it as soon as the new primary is writable.
///
/// # Errors
/// A message for the user if no server was promoted, or if the result is unknown.
pub async fn failover(client: &Client, namespace: &str, spec: MysqlFailoverSpec) -> Result<MysqlFailover, String> {
    let prefix = spec.cluster_name.clone();
    let is_finished = |it: &DynamicObject| phase::<FailoverPhase>(it).is_some_and(|it| it.finished() || it.promoted());
    let finished = create_and_wait(client, namespace, &prefix, MysqlFailover::new("", spec), is_finished).await?;
    let succeeded = finished.status.as_ref().and_then(|status| status.phase).is_some_and(FailoverPhase::promoted);
    if succeeded { Ok(finished) } else { Err(failure_message(finished.status.and_then(|status| status.message))) }
}

/// Makes a request with a generated name a dependent of its cluster. Otherwise it would outlive the cluster, and its epoch and
/// cooldown would apply to a later cluster with the same name.
pub fn with_owner<K: Resource>(mut request: K, cluster: &ObjectMeta) -> K {
    let key = ClusterKey {
        namespace: cluster.namespace.clone().unwrap_or_default(),
        name: cluster.name.clone().unwrap_or_default(),
    };
    request.meta_mut().owner_references = cluster.uid.as_deref().map(|uid| vec![owned_by(&key, uid)]);
    request
}

fn failure_message(message: Option<String>) -> String {
    message.unwrap_or_else(|| "the request did not succeed, and its status gives no reason".to_owned())
}

fn phase<P: DeserializeOwned>(object: &DynamicObject) -> Option<P> {
    P::deserialize(&object.data["status"]["phase"]).ok()
}

fn has_ended(switchover: &DynamicObject) -> bool {
    phase::<SwitchoverPhase>(switchover).is_some_and(SwitchoverPhase::finished)
}

/// Creates `object` with a generated name and watches it until `is_finished` returns true. `prefix` is the name of its cluster.
async fn create_and_wait<K: Resource<DynamicType = ()> + Serialize + DeserializeOwned>(
    client: &Client,
    namespace: &str,
    prefix: &str,
    object: K,
    is_finished: fn(&DynamicObject) -> bool,
) -> Result<K, String> {
    let resource = ApiResource::erase::<K>(&());
    let unreadable = |error: serde_json::Error| format!("failed to parse the {}: {error}", resource.kind);
    let object: DynamicObject = serde_json::from_value(json!(object)).map_err(unreadable)?;
    let finished = Box::pin(create_and_wait_untyped(client, namespace, prefix, &resource, object, is_finished)).await?;
    // Parsing text reuses the deserializer of all other requests, whereas parsing a `Value` would add one for each kind.
    serde_json::from_str(&json!(finished).to_string()).map_err(unreadable)
}

/// The body of [`create_and_wait`], which is compiled once for all kinds.
async fn create_and_wait_untyped(
    client: &Client,
    namespace: &str,
    prefix: &str,
    resource: &ApiResource,
    mut object: DynamicObject,
    is_finished: fn(&DynamicObject) -> bool,
) -> Result<DynamicObject, String> {
    let api: Api<DynamicObject> = Api::namespaced_with(client.clone(), namespace, resource);
    (object.meta_mut().name, object.meta_mut().generate_name) = (None, Some(format!("{prefix}-api-")));
    // If the cluster cannot be read, the request is still created, and the operator answers it.
    let clusters: Api<MysqlCluster> = Api::namespaced(client.clone(), namespace);
    if let Ok(cluster) = call("read the MysqlCluster", clusters.get_metadata(prefix)).await {
        object = with_owner(object, &cluster.metadata);
    }
    let created = call("create the resource for the request", api.create(&PostParams::default(), &object)).await;
    let (kind, name) = (&resource.kind, created.map_err(|error| error.to_string())?.name_any());
    let finished = async {
        loop {
            match await_condition(api.clone(), &name, |it: Option<&DynamicObject>| it.is_none_or(is_finished)).await {
                Ok(found) => {
                    return found.ok_or_else(|| format!("{kind} {namespace}/{name} was deleted before it finished"));
                }
                Err(_) => sleep(RETRY_DELAY).await,
            }
        }
    };
    let seconds = WAIT_LIMIT.as_secs();
    let command = format!("kubectl -n {namespace} describe {} {name}", resource.plural);
    let timed_out = || Err(format!("{kind} {name} has not finished within {seconds} s; check it with `{command}`"));
    timeout(WAIT_LIMIT, finished).await.unwrap_or_else(|_| timed_out())
}
