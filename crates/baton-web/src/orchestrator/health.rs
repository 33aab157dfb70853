//! Health and leadership calls. Baton elects its leader with a Kubernetes Lease instead of orchestrator's Raft. Every
//! operator replica knows all clusters and responds itself, without forwarding to the leader.

use axum::{
    Json,
    extract::{Path, State},
    http::StatusCode,
    response::{IntoResponse, Response},
    routing::get,
};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use super::{ApiResult, Backend, Envelope, error, success, table::Table};

/// Error message of the health calls when no leader is known.
const NO_LEADER: &str = "no operator replica is known to hold the leader Lease";

/// Identity and leadership state of this operator replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// Pod name.
    pub name: String,
    /// Pod name of the Lease holder, or `None` if this replica knows of no holder.
    pub leader: Option<String>,
    /// Whether this replica is the leader.
    pub leads: bool,
    /// Baton version.
    pub version: &'static str,
}

impl Node {
    /// Checks whether a leader is known. If the Lease names this pod but this process is not the leader, the Lease is
    /// left over from before a restart and does not count.
    pub(crate) fn has_leader(&self) -> bool {
        self.leads || self.leader.as_ref().is_some_and(|leader| *leader != self.name)
    }
}

pub(super) fn routes() -> Table {
    let ok = || get(|| async { Json("OK") });
    let healthy = || get(|State(backend): State<Backend>| async move { status(&backend.node()) });
    let leader = "Checks whether this operator replica is the leader";
    let another = "Transfers leadership to another operator replica, preferably one whose name contains the given text";
    let yields = || get(|backend, Path(to): Path<String>| hand_over(backend, to));
    let grabs = |State(backend): State<Backend>| {
        let own = backend.node().name;
        hand_over(State(backend), own)
    };
    Table::default()
        .wrapped::<String>("/raft-yield/{replica}", another, yields())
        .wrapped::<String>("/raft-yield-hint/{replica}", another, yields())
        .wrapped::<String>(
            "/grab-election",
            "Transfers leadership to the operator replica that handles the request",
            get(grabs),
        )
        .wrapped::<String>(
            "/reelect",
            "Transfers leadership to another operator replica",
            get(|backend| hand_over(backend, String::new())),
        )
        .wrapped::<Status>("/health", "The health of this operator replica, and the name of the leader", healthy())
        .wrapped::<Status>("/status", "The health of this operator replica, and the name of the leader", healthy())
        .plain::<String>("/lb-check", "Always returns OK", ok())
        .plain::<String>("/_ping", "Always returns OK", ok())
        .plain::<String>(
            "/routed-leader-check",
            "Always returns OK, because every operator replica handles requests itself",
            ok(),
        )
        .plain::<String>(
            "/leader-check",
            leader,
            get(|State(backend): State<Backend>| async move { leads(&backend.node(), 404) }),
        )
        .plain::<String>(
            "/leader-check/{code}",
            leader,
            get(|State(backend): State<Backend>, Path(code): Path<u16>| async move { leads(&backend.node(), code) }),
        )
        .plain::<String>(
            "/raft-health",
            "Returns healthy if an operator replica holds the leader Lease",
            get(|State(backend): State<Backend>| async move { raft_health(&backend.node()) }),
        )
        .plain::<String>(
            "/raft-state",
            "The role of this operator replica: Leader or Follower",
            get(|State(backend): State<Backend>| async move { Json(state(&backend.node())) }),
        )
        .plain::<String>(
            "/raft-leader",
            "The pod name of the leader",
            get(|State(backend): State<Backend>| async move { Json(backend.node().leader.unwrap_or_default()) }),
        )
}

/// Asks the leader to step down. As in orchestrator, the response is sent before leadership changes, because this
/// replica may itself be the leader. `to` is part of the preferred successor's name, or empty for any other replica.
async fn hand_over(State(backend): State<Backend>, to: String) -> ApiResult {
    let leader = backend.node().leader.unwrap_or_default();
    if !to.is_empty() && leader.contains(&to) {
        return Ok(success(format!("{leader} is already the leader"), to));
    }
    backend.hand_over(&to).await?;
    Ok(success(format!("Asked {leader} to transfer leadership to another operator replica"), to))
}

fn state(node: &Node) -> &'static str {
    if node.leads { "Leader" } else { "Follower" }
}

fn raft_health(node: &Node) -> Response {
    if node.has_leader() { Json("healthy").into_response() } else { error(NO_LEADER) }
}

/// Responds with 200 on the leader and with the error status `otherwise` elsewhere, so that a load balancer can find
/// the leader.
fn leads(node: &Node, otherwise: u16) -> Response {
    if node.leads {
        return Json("OK").into_response();
    }
    let status =
        StatusCode::from_u16(otherwise).ok().filter(|status| status.is_client_error() || status.is_server_error());
    (status.unwrap_or(StatusCode::NOT_FOUND), Json("Not leader")).into_response()
}

/// Go's zero time. Go clients fail to parse an empty timestamp.
const NEVER: &str = "0001-01-01T00:00:00Z";

/// The operator replica that is the leader. The time at which it became the leader is not reported.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
struct ActiveNode {
    hostname: String,
    token: &'static str,
    app_version: &'static str,
    first_seen_active: &'static str,
    last_seen_active: &'static str,
    extra_info: &'static str,
    command: &'static str,
    #[serde(rename = "DBBackend")]
    db_backend: &'static str,
    last_reported: &'static str,
}

#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
struct Status {
    healthy: bool,
    hostname: String,
    token: String,
    is_active_node: bool,
    active_node: ActiveNode,
    error: Option<String>,
    available_nodes: Vec<Value>,
    raft_leader: String,
    is_raft_leader: bool,
    #[serde(rename = "RaftLeaderURI")]
    raft_leader_uri: String,
    raft_advertise: String,
    raft_healthy_members: Vec<String>,
}

fn status(node: &Node) -> Response {
    let leader = node.leader.clone().unwrap_or_default();
    let status = Status {
        healthy: node.has_leader(),
        hostname: node.name.clone(),
        token: String::new(),
        is_active_node: node.leads,
        active_node: ActiveNode {
            hostname: leader.clone(),
            token: "",
            app_version: node.version,
            first_seen_active: "",
            last_seen_active: "",
            extra_info: "",
            command: "",
            db_backend: "",
            last_reported: NEVER,
        },
        error: (!node.has_leader()).then(|| NO_LEADER.to_owned()),
        available_nodes: Vec::new(),
        raft_leader: leader,
        is_raft_leader: node.leads,
        raft_leader_uri: String::new(),
        raft_advertise: String::new(),
        raft_healthy_members: vec![node.name.clone()],
    };
    if status.healthy {
        return success("Application node is healthy", status);
    }
    let message = format!("Application node is unhealthy: {NO_LEADER}");
    (StatusCode::INTERNAL_SERVER_ERROR, Json(Envelope { code: "ERROR", message, details: status })).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn operator_replica_is_healthy_only_while_a_leader_is_known() {
        for (leader, leads, code) in [
            (Some("baton-1"), true, 200),
            (Some("baton-0"), false, 200),
            (Some("baton-1"), false, 500),
            (None, false, 500),
        ] {
            let (name, leader) = ("baton-1".to_owned(), leader.map(str::to_owned));
            let node = Node { name, leader, leads, version: "1" };
            assert_eq!(raft_health(&node).status(), code, "{node:?}");
            let response = status(&node);
            assert_eq!(response.status(), code, "{node:?}");
            let body = axum::body::to_bytes(response.into_body(), 1 << 20).await.unwrap();
            let response: Value = serde_json::from_slice(&body).unwrap();
            assert_eq!(
                (response["Code"] == "OK", &response["Details"]["Healthy"]),
                (code == 200, &Value::from(code == 200))
            );
        }
    }
}
