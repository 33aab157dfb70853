//! orchestrator's API, as far as it asks: the same paths, names, orders and texts, so that its command line client and what
//! people have built on it go on. Its words (master, slave) live here alone.
//!
//! Every path is a GET. An answer is either what was asked for, or an envelope of code, message and details; whatever goes
//! wrong is an envelope too, because the client gives up on anything else only after eleven seconds.

mod acks;
pub mod acts;
pub mod analysis;
mod audits;
pub mod cluster;
mod downtime;
mod fields;
pub mod instance;
mod known;
pub(super) mod log;
pub mod meta;
mod moves;
pub mod names;
pub(super) mod paths;
mod pools;
mod preconditions;
mod reads;
mod recover;
pub mod recovery;
mod refused;
mod registrations;
mod restart;
pub mod table;
mod tags;
mod takeover;
pub mod timestamps;
pub mod tree;

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use axum::{
    Json, Router,
    extract::{Query, Request},
    http::{StatusCode, header::CONTENT_TYPE},
    middleware::{self, Next},
    response::{IntoResponse, Response},
};
use futures::future::BoxFuture;
use serde::Serialize;
use serde_json::Value;
use tower::{Layer, util::MapRequestLayer};
use tower_http::compression::CompressionLayer;

use self::{
    acts::Wish,
    cluster::Cluster,
    meta::Node,
    table::{Call, Table},
};
use crate::{
    api::{
        MysqlFailover, MysqlOperation, MysqlOperationSpec, MysqlRegistrationSpec, MysqlSwitchover,
        mysql_registration::Deed,
    },
    core::{
        gtid::GtidSet,
        id::{ClusterKey, ServerAddr},
    },
};

/// Where the answers come from.
pub trait Clusters: Send + Sync + 'static {
    /// All clusters that answer, as they are now, by namespace and name.
    fn all(&self) -> BoxFuture<'_, Vec<Cluster>>;

    /// The same for lists: programs take a cluster that is missing there for one that is gone. Else which one does not answer.
    fn complete(&self) -> BoxFuture<'_, Result<Vec<Cluster>, String>> {
        Box::pin(async move { Ok(self.all().await) })
    }

    /// The clusters that a whole name means, or the address of a server: nobody waits for others. Where it means none, all that
    /// answer. Else which one it means that does not, so that no other one is taken for that.
    fn about<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<Vec<Cluster>, String>> {
        Box::pin(async move { Ok(self.all().await) })
    }

    /// Clusters that cannot be served and are in no list: the audit tells of them, too.
    fn unserved(&self) -> Vec<Unserved> {
        Vec::new()
    }

    /// Waits until servers of a cluster were looked at here since now, where another replica of the operator does what is asked
    /// for; at most a few seconds.
    fn catch_up<'a>(&'a self, _: &'a ClusterKey, _: &'a [ServerAddr]) -> BoxFuture<'a, ()> {
        Box::pin(std::future::ready(()))
    }

    /// What people had done to servers of a cluster; nothing where nobody keeps that.
    fn operations(&self, _: &ClusterKey) -> Operations {
        Operations::default()
    }

    /// Switchovers that were asked of a cluster; nothing where nobody keeps that.
    fn switchovers(&self, _: &ClusterKey) -> Switchovers {
        Switchovers::default()
    }

    /// Names of the binary logs of a server that have some of these transactions, oldest first; none where nobody reads them.
    fn locate(&self, _: &ClusterKey, _: ServerAddr, _: GtidSet) -> BoxFuture<'_, Result<Vec<String>, String>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    /// Addresses of a host by its name, or why they are not known; none where nobody looks names up.
    fn addresses<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<Vec<IpAddr>, String>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    /// Who answers.
    fn node(&self) -> Node;

    /// Has whoever leads leave that to another replica of the operator, at best to one with `to` in its name.
    fn hand_over<'a>(&'a self, to: &'a str) -> BoxFuture<'a, Result<(), String>>;

    /// Has something done to a cluster and waits for its end.
    fn ask(&self, cluster: &ClusterKey, wish: Wish) -> BoxFuture<'_, Asked>;

    /// Runs an operation to its end, and returns whether it had anything to do.
    fn operate<'a>(&'a self, cluster: &'a ClusterKey, spec: OperationSpec) -> BoxFuture<'a, Result<bool, String>> {
        Box::pin(async move { self.ask(cluster, Wish::Operation(Box::new(spec))).await.map(|_| true) })
    }

    /// Changes what is registered of a cluster; answered when it counts.
    fn register(&self, cluster: &ClusterKey, change: Change) -> BoxFuture<'_, Result<(), String>>;

    /// Takes note of recoveries of a cluster, so that they hold the next one back no longer; of those alone that `which` holds
    /// for and that nobody took note of. Who does, and what they say about it, is written down.
    fn acknowledge(&self, cluster: &ClusterKey, which: Which, said: Said) -> BoxFuture<'_, Result<(), String>>;

    /// Whether Baton acts by itself anywhere.
    fn acts(&self) -> bool;

    /// Has it do so, or not; answered when that counts.
    fn let_act(&self, acts: bool) -> BoxFuture<'_, Result<(), String>>;

    /// Who had it do so or not, oldest first; nothing where nobody keeps that.
    fn switched(&self) -> Deeds {
        Deeds::new()
    }

    /// Gives all clusters the settings in one of orchestrator's files, and tells what has become of each; `None`: no files are
    /// read here. Who wants it is written down.
    fn reload(&self, _file: String, _who: String) -> BoxFuture<'_, Option<Result<String, String>>> {
        Box::pin(std::future::ready(None))
    }
}

/// A change of what is registered. It may be done again, when others changed something meanwhile; where it is refused, why.
pub type Change = Box<dyn Fn(&mut MysqlRegistrationSpec) -> Result<(), String> + Send + Sync>;

/// What was done, with who wanted it.
pub type Deeds = Vec<Deed>;

/// A cluster that cannot be served, with what is registered of it and its recoveries.
pub type Unserved = (ClusterKey, Arc<MysqlRegistrationSpec>, Arc<Vec<MysqlFailover>>);

/// An operation that is requested.
pub type OperationSpec = MysqlOperationSpec;

/// Operations as they were asked for, with what came of them.
pub type Operations = Arc<Vec<MysqlOperation>>;

/// Switchovers as they were asked for, with what came of them.
pub type Switchovers = Arc<Vec<MysqlSwitchover>>;

/// Who says something, and what.
pub type Said = (String, String);

/// Whether a record is meant.
pub type Which = Box<dyn Fn(&MysqlFailover) -> bool + Send + Sync>;

/// The record of the recovery that it was, if it was one, or why it came to nothing, as a sentence.
pub type Asked = Result<Option<MysqlFailover>, String>;

/// What handlers are given.
type World = Arc<dyn Clusters>;

/// What comes after the question mark.
type Parameters = Query<BTreeMap<String, String>>;

/// What a handler answers.
type Answer = Result<Response, Failure>;

/// Why a call came to nothing, as a sentence.
#[derive(Debug)]
struct Failure(String);

impl<T: Into<String>> From<T> for Failure {
    fn from(reason: T) -> Self {
        Self(reason.into())
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        error(self.0)
    }
}

/// The same API and pages below `prefix`, as orchestrator's `URLPrefix` has them.
pub fn below(prefix: &str, api: Router) -> Router {
    let prefix = format!("/{}", prefix.trim_matches('/'));
    let strip = move |path: &str| match path.strip_prefix(&prefix) {
        Some("") => "/".to_owned(),
        Some(rest) if rest.starts_with('/') => rest.to_owned(),
        _ => path.to_owned(),
    };
    let layer = MapRequestLayer::new(move |request: Request| paths::renamed(request, &strip));
    Router::new().fallback_service(layer.layer(api))
}

/// The API, below `/api`. It asks nobody who they are: [`super::access`] does.
pub fn router(clusters: World) -> Router {
    let api = Router::new().nest("/api", table().router.with_state(clusters));
    let api = api.layer(middleware::from_fn(guard)).layer(CompressionLayer::new());
    // Before any route is looked for.
    Router::new().fallback_service(MapRequestLayer::new(paths::canonical).layer(api))
}

fn table() -> Table {
    let api =
        reads::routes().merge(acts::routes()).merge(moves::routes()).merge(recover::routes()).merge(known::routes());
    let api = api.merge(registrations::routes()).merge(tags::routes()).merge(pools::routes());
    let api = api.merge(audits::routes()).merge(log::routes()).merge(acks::routes()).merge(restart::routes());
    api.merge(takeover::routes()).merge(meta::routes()).merge(refused::routes())
}

/// Every call that is answered.
#[must_use]
pub fn calls() -> Vec<Call> {
    table().calls
}

/// The clusters that a call is about: the one that `hint` means, or all there are.
async fn meant(world: &World, hint: Option<&str>) -> Result<Vec<Cluster>, Failure> {
    match hint {
        Some(hint) => Ok(vec![names::find(world, hint).await?]),
        None => Ok(world.complete().await?),
    }
}

/// The clusters that answer, if they hold what a call is about; else all there are.
async fn holding(world: &World, hold: impl Fn(&[Cluster]) -> bool + Send) -> Result<Vec<Cluster>, Failure> {
    let clusters = world.all().await;
    if hold(&clusters) {
        return Ok(clusters);
    }
    Ok(world.complete().await?)
}

/// All answers are JSON.
async fn guard(request: Request, next: Next) -> Response {
    let response = next.run(request).await;
    let kind = response.headers().get(CONTENT_TYPE);
    if kind.is_some_and(|kind| kind == "application/json") {
        return response;
    }
    error("there is no such path, or a part of it is no number")
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Envelope<T> {
    code: &'static str,
    message: String,
    details: T,
}

/// What was asked for, in an envelope.
fn done(message: impl Into<String>, details: impl Serialize) -> Response {
    Json(Envelope { code: "OK", message: message.into(), details }).into_response()
}

/// Why there is no answer.
fn error(message: impl Into<String>) -> Response {
    refused(StatusCode::INTERNAL_SERVER_ERROR, message)
}

/// The same with another status, which orchestrator's client does not look at.
pub(super) fn refused(status: StatusCode, message: impl Into<String>) -> Response {
    let envelope = Envelope { code: "ERROR", message: message.into(), details: Value::Null };
    (status, Json(envelope)).into_response()
}

#[cfg(test)]
pub(super) mod tests;
