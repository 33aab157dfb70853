//! Endpoints that `kubectl baton` calls through the API server's pod proxy: the current state of the servers, a
//! prediction of what the failure of one server would cause, the plan of a guided recovery, and a recording of the
//! cluster state for replay.
//!
//! The port has no authentication, so each request must include the UID of the MysqlCluster. The UID cannot be guessed,
//! and is known to every user who may read the resource. All endpoints are read-only.

use std::{sync::Arc, time::Duration};

use axum::{
    Json, Router,
    extract::{Path, Query, State},
    http::StatusCode,
    response::{IntoResponse, Response},
    routing::get,
};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::orchestrator::ApiBackend;
use crate::{
    controllers::shared::{registry::ClusterHandle, remote::RECORDING_MAX},
    core::{
        failover::guided::{self, Plan, Situation},
        model::id::{ClusterKey, ServerAddr},
        report::{
            live::Servers,
            prediction::{FailurePrediction, OperatorResponse, PredictedAction},
        },
    },
    engine::{cluster_state::ClusterState, recording::Recording, what_if},
    k8s::recovery_switch::Recoveries,
};

/// Maximum wait for a new probe of every server. It is shorter than the plugin's timeout.
const PROBES_TIMEOUT: Duration = Duration::from_millis(2500);
/// Interval at which the cluster state is checked for new probes.
const PROBES_POLL: Duration = Duration::from_millis(200);

type Refusal = (StatusCode, String);

pub(crate) fn routes(backend: ApiBackend) -> Router {
    Router::new()
        .route("/clusters/{namespace}/{name}/live/{uid}", get(live))
        .route("/clusters/{namespace}/{name}/recording/{uid}", get(recording))
        .route("/clusters/{namespace}/{name}/kill/{uid}/{server}", get(kill))
        .route("/clusters/{namespace}/{name}/recover/{uid}", get(recover))
        .with_state(backend)
}

impl ApiBackend {
    /// Returns the cluster's handle if `uid` matches. A wrong UID gets the same 404 as an unknown cluster, so the
    /// response does not reveal whether the cluster exists. So does a cluster that other replicas monitor, because the
    /// callers of these endpoints ask those replicas themselves.
    fn authorize(&self, key: &ClusterKey, uid: &str) -> Result<ClusterHandle, Refusal> {
        let handle = self.registry.handle(key).filter(|handle| !handle.is_remote());
        let own = |handle: &ClusterHandle| {
            handle.resources.borrow().desired.as_ref().is_some_and(|desired| desired.uid == uid)
        };
        handle
            .filter(own)
            .ok_or_else(|| (StatusCode::NOT_FOUND, "cluster not found, or not managed by this operator".to_owned()))
    }

    fn envelope<T>(&self, key: &ClusterKey, what: T) -> OperatorResponse<T> {
        let node = self.node_of(key);
        OperatorResponse { operator: node.name, version: node.version.to_owned(), leads: node.leads, what }
    }

    /// Returns notes about the whole operator that qualify a failure prediction: this operator replica is a standby,
    /// there is no leader, or recoveries are disabled.
    fn operator_notes(&self, key: &ClusterKey) -> Vec<String> {
        let (node, mut notes) = (self.node_of(key), Vec::new());
        match &node.leader {
            _ if node.leads => {}
            Some(leader) => {
                notes.push(format!("this prediction is from the standby operator replica {}; the leader {leader} decides from its own probes", node.name))
            }
            None => notes.push("the operator has no leader, so no failover starts until one is elected".to_owned()),
        }
        if let Some(Recoveries::Disabled(why)) = &*self.recoveries.borrow() {
            notes.push(why.clone());
        }
        notes
    }
}

async fn query(handle: &ClusterHandle) -> Result<Arc<ClusterState>, Refusal> {
    let state = handle.query().await;
    state.ok_or_else(|| {
        (StatusCode::SERVICE_UNAVAILABLE, "the operator has no current state of the cluster; retry shortly".to_owned())
    })
}

async fn live(
    State(backend): State<ApiBackend>,
    Path((namespace, name, uid)): Path<(String, String, String)>,
) -> Result<Json<OperatorResponse<Servers>>, Refusal> {
    let key = ClusterKey { namespace, name };
    let state = query(&backend.authorize(&key, &uid)?).await?;
    Ok(Json(backend.envelope(&key, Servers::of(&state.snapshot))))
}

async fn kill(
    State(backend): State<ApiBackend>,
    Path((namespace, name, uid, server)): Path<(String, String, String, String)>,
) -> Result<Json<OperatorResponse<FailurePrediction>>, Refusal> {
    let server = server.parse::<ServerAddr>().map_err(|error| (StatusCode::BAD_REQUEST, error.to_string()))?;
    let key = ClusterKey { namespace, name };
    let handle = backend.authorize(&key, &uid)?;
    let state = query(&handle).await?;
    let found = what_if::predict_failure(&state, &server);
    let mut found = found.map_err(|reason| (StatusCode::UNPROCESSABLE_ENTITY, reason))?;
    if found.does == PredictedAction::FailsOver {
        found.clients = write_routes(&handle);
    }
    found.notes.extend(backend.operator_notes(&key));
    Ok(Json(backend.envelope(&key, found)))
}

/// The user's choices for the plan of a guided recovery.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct RecoverQuery {
    /// Address of the server to promote. If empty, the operator proposes one.
    to: String,
    /// Addresses of the servers that are declared gone, separated by commas.
    gone: String,
}

async fn recover(
    State(backend): State<ApiBackend>,
    Path((namespace, name, uid)): Path<(String, String, String)>,
    Query(asked): Query<RecoverQuery>,
) -> Result<Json<OperatorResponse<Plan>>, Refusal> {
    let parse = |text: &str| text.parse::<ServerAddr>().map_err(|error| (StatusCode::BAD_REQUEST, error.to_string()));
    let to = Some(asked.to.as_str()).filter(|to| !to.is_empty()).map(parse).transpose()?;
    let gone: Vec<_> = asked.gone.split_terminator(',').map(parse).collect::<Result<_, _>>()?;
    let key = ClusterKey { namespace, name };
    let state = probed_again(&backend.authorize(&key, &uid)?).await?;
    let situation = Situation::new(&state.snapshot, &state.policy, state.history.unresolved());
    Ok(Json(backend.envelope(&key, guided::plan(&situation, to.as_ref(), &gone))))
}

/// Returns the cluster state once every server has been probed after this call, or after `PROBES_TIMEOUT`.
async fn probed_again(handle: &ClusterHandle) -> Result<Arc<ClusterState>, Refusal> {
    let (asked_at, deadline) = (query(handle).await?.snapshot.at, Instant::now() + PROBES_TIMEOUT);
    loop {
        sleep(PROBES_POLL).await;
        let state = query(handle).await?;
        let fresh = state.snapshot.servers.values().all(|server| server.probed_at() > Some(asked_at));
        if fresh || Instant::now() >= deadline {
            return Ok(state);
        }
    }
}

/// Returns descriptions of the Service and the other routing targets (DNS names, proxies, Consul keys) that direct
/// writes to the primary.
fn write_routes(handle: &ClusterHandle) -> Vec<String> {
    let resources = handle.resources.borrow();
    let Some(desired) = &resources.desired else { return Vec::new() };
    let service = desired.routing.iter().map(|route| format!("Service {}", route.service));
    service.chain(desired.routes.writers()).collect()
}

async fn recording(
    State(backend): State<ApiBackend>,
    Path((namespace, name, uid)): Path<(String, String, String)>,
) -> Result<Response, Refusal> {
    let state = query(&backend.authorize(&ClusterKey { namespace, name }, &uid)?).await?;
    let recording = Recording::of(Arc::unwrap_or_clone(state), env!("CARGO_PKG_VERSION"));
    let nothing = || (StatusCode::SERVICE_UNAVAILABLE, "the cluster has not been probed yet; retry shortly".to_owned());
    json_response(&recording.ok_or_else(nothing)?)
}

fn json_response(recording: &impl Serialize) -> Result<Response, Refusal> {
    let internal = |error: serde_json::Error| (StatusCode::INTERNAL_SERVER_ERROR, error.to_string());
    let text = serde_json::to_string(recording).map_err(internal)?;
    if text.len() > RECORDING_MAX {
        return Err((
            StatusCode::PAYLOAD_TOO_LARGE,
            format!("the recording exceeds the limit of {RECORDING_MAX} bytes"),
        ));
    }
    Ok(([("content-type", "application/json")], text).into_response())
}

#[cfg(test)]
mod tests {
    use axum::{
        body::{Body, to_bytes},
        http::Request,
    };
    use serde_json::{Value, json};
    use tokio::sync::{mpsc, watch};
    use tower::ServiceExt;

    use super::*;
    use crate::{
        controllers::{cluster::validation::tests::desired, model::resources::ClusterResources},
        core::{model::id::Epoch, report::status::ClusterView},
        engine::{cluster_state::StateRequest, facts::History},
        http::backend::ui::tests::{api_backend, with_shop},
        testing::snapshot::{Cluster, policy},
    };

    /// Returns the HTTP routes for a cluster `default/shop` with the UID `u`. The cluster is managed until the returned
    /// sender is dropped.
    async fn shop() -> (Router, watch::Sender<Option<ClusterView>>) {
        let mut backend = api_backend(&with_shop()).await;
        backend.recoveries = watch::channel(Some(Recoveries::Disabled("all clusters are paused".to_owned()))).1;
        let spec = json!({ "servers": [{ "host": "p" }], "domain": "shop.example",
            "routing": { "primaryService": "shop", "dns": { "server": "10.0.0.53:53", "zone": "example" } } });
        let resources =
            ClusterResources { desired: Some(desired(spec).await.unwrap().into()), ..ClusterResources::default() };
        let (view_sender, view) = watch::channel(None);
        let (queries, mut received) = mpsc::channel::<StateRequest>(4);
        let key = ClusterKey { namespace: "default".to_owned(), name: "shop".to_owned() };
        backend.registry.open(&key, ClusterHandle::new(view, queries, watch::channel(resources).1));
        let (snapshot, policy, history) = (Cluster::primary_and_replicas(2).look(), policy(), History::default());
        let view = Some(what_if::decide_without_requests(&policy, &history, (Epoch(3), None), snapshot.clone()).1.view);
        let state = Arc::new(ClusterState::new(snapshot, policy, history, view));
        tokio::spawn(async move {
            while let Some(ask) = received.recv().await {
                drop(ask.send(state.clone()));
            }
        });
        (routes(backend), view_sender)
    }

    async fn request(routes: &Router, path: &str) -> (u16, String) {
        let request = Request::get(format!("/clusters/default/{path}")).body(Body::empty()).unwrap();
        let response = routes.clone().oneshot(request).await.unwrap();
        let (code, body) = (response.status().as_u16(), to_bytes(response.into_body(), 1 << 20).await.unwrap());
        (code, String::from_utf8(body.to_vec()).unwrap())
    }

    #[tokio::test]
    async fn correct_uid_returns_live_state_prediction_and_recording() {
        let (routes, _view_sender) = shop().await;
        let value = async |path: &str| {
            let (code, text) = request(&routes, path).await;
            assert_eq!(code, 200, "{path}: {text}");
            serde_json::from_str::<Value>(&text).unwrap()
        };
        let live = value("shop/live/u").await;
        assert_eq!((&live["servers"]["r1:3306"]["missing"], &live["leads"]), (&json!(0), &json!(false)), "{live}");
        let prediction = value("shop/kill/u/p:3306").await;
        assert_eq!(
            (&prediction["does"], &prediction["wouldPromote"]),
            (&json!("FailsOver"), &json!("r1:3306")),
            "{prediction}"
        );
        assert_eq!(prediction["clients"], json!(["Service shop", "DNS name shop.example"]));
        let notes =
            ["the operator has no leader, so no failover starts until one is elected", "all clusters are paused"];
        assert_eq!(prediction["notes"], json!(notes));
        let recording = value("shop/recording/u").await.to_string();
        let recording = Recording::read(&recording).unwrap();
        assert_eq!(recording.play(), recording.decided);
    }

    #[tokio::test]
    async fn wrong_uid_does_not_reveal_whether_the_cluster_exists() {
        let (routes, _view_sender) = shop().await;
        for path in ["shop/live/x", "shop/kill/x/p:3306", "shop/recording/x", "shop/recover/x", "crm/live/u"] {
            assert_eq!(
                request(&routes, path).await,
                (404, "cluster not found, or not managed by this operator".to_owned()),
                "{path}"
            );
        }
        assert_eq!(request(&routes, "shop/kill/u/p").await.0, 400);
        assert_eq!(
            request(&routes, "shop/kill/u/x:3306").await,
            (422, "x:3306 is not a server of this cluster".to_owned())
        );
    }
}
