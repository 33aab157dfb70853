//! The orchestrator-compatible API. It has orchestrator's paths, field names, sort orders and messages, so that
//! `orchestrator-client` and existing scripts keep working. orchestrator's terms (master, slave) are confined to this
//! module.
//!
//! Every call is a GET. A response is either the requested value or a JSON envelope with a code, a message and details.
//! Errors are always envelopes, because `orchestrator-client` takes eleven seconds to give up on any other response.

mod acks;
mod analysis;
pub(super) mod audit_log;
pub mod cluster;
mod discovery;
mod downtime;
mod fields;
pub mod health;
mod instance;
mod moves;
pub mod names;
pub mod operations;
pub(super) mod paths;
mod pools;
mod preconditions;
mod reads;
mod recover;
mod recovery;
mod recovery_history;
mod registrations;
mod restart;
pub mod table;
mod tags;
mod takeover;
pub mod timestamps;
mod tree;
mod unsupported;

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use axum::{
    Json, Router,
    extract::{Query, Request},
    http::{StatusCode, header::CONTENT_TYPE},
    middleware::{self, Next},
    response::{IntoResponse, Response},
};
use baton_api::v1alpha1::{
    MysqlFailover, MysqlOperation, MysqlOperationSpec, MysqlRegistrationSpec, MysqlSwitchover,
    mysql_registration::AuditEntry,
};
use baton_core::model::{
    gtid::GtidSet,
    id::{ClusterKey, ServerAddr},
};
use futures::future::BoxFuture;
use serde::Serialize;
use serde_json::Value;
use tower::{Layer, util::MapRequestLayer};
use tower_http::compression::CompressionLayer;

use self::{
    cluster::Cluster,
    health::Node,
    operations::ActionRequest,
    table::{Call, Table},
};

/// Backend of the API. It supplies the state of the clusters and executes the requested changes.
pub trait Clusters: Send + Sync + 'static {
    /// Returns the current state of all clusters whose tasks respond, sorted by namespace and name.
    fn all(&self) -> BoxFuture<'_, Vec<Cluster>>;

    /// Returns all clusters, or an error that names one whose task does not respond. List calls use this, because
    /// scripts assume that a cluster missing from a list has been deleted.
    fn complete(&self) -> BoxFuture<'_, Result<Vec<Cluster>, String>>;

    /// Returns the clusters that match a full name or server address, without waiting for other clusters. If none
    /// matches, returns all clusters whose tasks respond. If a matching cluster does not respond, returns an error that
    /// names it, so that the caller does not pick a different cluster.
    fn about<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Vec<Cluster>, String>>;

    /// Returns the clusters that the operator cannot manage. They are absent from the lists, but the audit log includes
    /// them.
    fn unserved(&self) -> Vec<UnmanagedCluster>;

    /// Waits, for at most a few seconds, until this operator replica has probed the given servers again. A replica that
    /// is not the leader needs this to see the result of an operation that the leader executed.
    fn catch_up<'a>(&'a self, cluster: &'a ClusterKey, servers: &'a [ServerAddr]) -> BoxFuture<'a, ()>;

    /// Returns the `MysqlOperation` resources of a cluster.
    fn operations(&self, cluster: &ClusterKey) -> Operations;

    /// Returns the `MysqlSwitchover` resources of a cluster.
    fn switchovers(&self, cluster: &ClusterKey) -> Switchovers;

    /// Returns the names of a server's binary logs that contain any of the given transactions, oldest first.
    fn locate(
        &self,
        cluster: &ClusterKey,
        server: ServerAddr,
        gtids: GtidSet,
    ) -> BoxFuture<'_, Result<Vec<String>, String>>;

    /// Resolves a host name to its IP addresses, or returns why the lookup failed.
    fn addresses<'a>(&'a self, host: &'a str) -> BoxFuture<'a, Result<Vec<IpAddr>, String>>;

    /// Returns the identity and leadership state of this operator replica.
    fn node(&self) -> Node;

    /// Asks the leader to release the Lease to another operator replica, preferably one whose name contains `to`.
    fn hand_over<'a>(&'a self, to: &'a str) -> BoxFuture<'a, Result<(), String>>;

    /// Requests an operation, switchover or failover on a cluster and waits until it ends.
    fn ask(&self, cluster: &ClusterKey, request: ActionRequest) -> BoxFuture<'_, ActionResult>;

    /// Runs a `MysqlOperation` until it ends, and returns whether it had anything to do.
    fn operate<'a>(&'a self, cluster: &'a ClusterKey, spec: MysqlOperationSpec) -> BoxFuture<'a, Result<bool, String>>;

    /// Updates the cluster's `MysqlRegistration` and waits until the change takes effect.
    fn register(&self, cluster: &ClusterKey, change: Change) -> BoxFuture<'_, Result<(), String>>;

    /// Acknowledges the cluster's unacknowledged recoveries that match `which`, so that their cooldown no longer blocks
    /// the next recovery. Records the author and comment from `acknowledgment`.
    fn acknowledge(
        &self,
        cluster: &ClusterKey,
        which: FailoverFilter,
        acknowledgment: Acknowledgment,
    ) -> BoxFuture<'_, Result<(), String>>;

    /// Checks whether automatic recoveries are enabled globally.
    fn acts(&self) -> bool;

    /// Enables or disables automatic recoveries globally and waits until the change takes effect.
    fn let_act(&self, acts: bool) -> BoxFuture<'_, Result<(), String>>;

    /// Returns the audit entries for enabling and disabling recoveries globally, oldest first.
    fn switched(&self) -> AuditEntries;

    /// Applies an orchestrator configuration file to all clusters, records who requested it, and returns a report on
    /// each setting. Returns `None` if this operator is not configured to read such files.
    fn reload(&self, file: String, who: String) -> BoxFuture<'_, Option<Result<String, String>>>;
}

/// An update to a `MysqlRegistration` spec. The function may be called again after a conflicting write. It returns an
/// error message to refuse the update.
pub type Change = Box<dyn Fn(&mut MysqlRegistrationSpec) -> Result<(), String> + Send + Sync>;

/// Audit entries: changes and their authors.
pub type AuditEntries = Vec<AuditEntry>;

/// A cluster that the operator cannot manage, with its registration and failover records.
pub type UnmanagedCluster = (ClusterKey, Arc<MysqlRegistrationSpec>, Arc<Vec<MysqlFailover>>);

/// `MysqlOperation` resources, including their status.
pub type Operations = Arc<Vec<MysqlOperation>>;

/// `MysqlSwitchover` resources, including their status.
pub type Switchovers = Arc<Vec<MysqlSwitchover>>;

/// Author and comment for acknowledging a recovery.
pub type Acknowledgment = (String, String);

/// Predicate that selects failover records.
pub type FailoverFilter = Box<dyn Fn(&MysqlFailover) -> bool + Send + Sync>;

/// Result of a requested action: the failover record if the action was a failover or switchover, or a message that
/// explains why it failed.
pub type ActionResult = Result<Option<MysqlFailover>, String>;

/// Shared state of the handlers.
type Backend = Arc<dyn Clusters>;

/// Query parameters.
type Parameters = Query<BTreeMap<String, String>>;

/// Result of a handler.
type ApiResult = Result<Response, ApiError>;

/// Error message of a failed API call.
#[derive(Debug)]
struct ApiError(String);

impl<T: Into<String>> From<T> for ApiError {
    fn from(reason: T) -> Self {
        Self(reason.into())
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        error(self.0)
    }
}

/// Also serves `api` under `prefix`, like orchestrator's `URLPrefix` setting.
pub fn with_prefix(prefix: &str, api: Router) -> Router {
    let prefix = format!("/{}", prefix.trim_matches('/'));
    let strip = move |path: &str| match path.strip_prefix(&prefix) {
        Some("") => "/".to_owned(),
        Some(rest) if rest.starts_with('/') => rest.to_owned(),
        _ => path.to_owned(),
    };
    let layer = MapRequestLayer::new(move |request: Request| paths::renamed(request, &strip));
    Router::new().fallback_service(layer.layer(api))
}

/// Builds the router for `/api`. It performs no authentication, which is the job of [`super::access`].
pub fn router(clusters: Backend) -> Router {
    let api = Router::new().nest("/api", table().router.with_state(clusters));
    let api = api.layer(middleware::from_fn(guard)).layer(CompressionLayer::new());
    // Normalize the path before routing.
    Router::new().fallback_service(MapRequestLayer::new(paths::canonical).layer(api))
}

fn table() -> Table {
    let api = reads::routes()
        .merge(operations::routes())
        .merge(moves::routes())
        .merge(recover::routes())
        .merge(discovery::routes());
    let api = api.merge(registrations::routes()).merge(tags::routes()).merge(pools::routes());
    let api =
        api.merge(recovery_history::routes()).merge(audit_log::routes()).merge(acks::routes()).merge(restart::routes());
    api.merge(takeover::routes()).merge(health::routes()).merge(unsupported::routes())
}

/// Returns the description of every API call.
pub fn calls() -> Vec<Call> {
    table().calls
}

/// Returns the cluster that the name `hint` identifies, or all clusters if there is no hint.
async fn select_clusters(backend: &Backend, hint: Option<&str>) -> Result<Vec<Cluster>, ApiError> {
    match hint {
        Some(hint) => Ok(vec![names::find(backend, hint).await?]),
        None => Ok(backend.complete().await?),
    }
}

/// Returns the responding clusters if `contains` finds the wanted item among them. Otherwise returns the complete list,
/// which is an error while any cluster does not respond.
async fn clusters_containing(
    backend: &Backend,
    contains: impl Fn(&[Cluster]) -> bool + Send,
) -> Result<Vec<Cluster>, ApiError> {
    let clusters = backend.all().await;
    if contains(&clusters) {
        return Ok(clusters);
    }
    Ok(backend.complete().await?)
}

/// Replaces any non-JSON response, such as one for an unknown path, with a JSON error envelope.
async fn guard(request: Request, next: Next) -> Response {
    let response = next.run(request).await;
    let kind = response.headers().get(CONTENT_TYPE);
    if kind.is_some_and(|kind| kind == "application/json") {
        return response;
    }
    error("unknown API path, or a numeric path parameter is not a valid number")
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Envelope<T> {
    code: &'static str,
    message: String,
    details: T,
}

/// Builds a success response in orchestrator's JSON envelope (`Code`, `Message`, `Details`).
fn success(message: impl Into<String>, details: impl Serialize) -> Response {
    Json(Envelope { code: "OK", message: message.into(), details }).into_response()
}

/// Builds an error response in orchestrator's JSON envelope, with HTTP status 500.
fn error(message: impl Into<String>) -> Response {
    refused(StatusCode::INTERNAL_SERVER_ERROR, message)
}

/// Builds an error response in orchestrator's JSON envelope, with the given HTTP status. `orchestrator-client` ignores
/// the status.
pub(super) fn refused(status: StatusCode, message: impl Into<String>) -> Response {
    let envelope = Envelope { code: "ERROR", message: message.into(), details: Value::Null };
    (status, Json(envelope)).into_response()
}

#[cfg(test)]
pub(super) mod tests;
