//! Discovery calls, such as `discover`, `refresh` and `forget`. Baton continuously derives its servers from its
//! resources and from the replication topology. These calls therefore only report the current state and, if that is not
//! what the caller asked for, explain what to change.

use axum::{
    Json,
    extract::{Path, Query, State},
    response::IntoResponse,
    routing::get,
};
use futures::future::try_join_all;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};

use super::{
    ApiResult, Backend, Parameters, acts,
    cluster::{self, Cluster, Key},
    fields::Instance,
    instance::instance,
    names, select_clusters, success,
    table::Table,
};
use crate::core::{id::ServerAddr, keys};

type Server = (String, String);

pub(super) fn routes() -> Table {
    let nothing = |message: &'static str, details: Value| get(async move || success(message, details));
    let discovered = "A server that Baton knows, or how it comes to know it";
    let keys_summary = "The keys in Consul that lead to primaries; Baton writes them by itself";
    let no_cache = "names are resolved by whoever connects, and not kept";
    let named = "names of clusters count as soon as they change";
    Table::default()
        .wrapped::<Option<Instance>>("/discover/{host}/{port}", discovered, get(discover))
        .wrapped::<Option<Instance>>("/async-discover/{host}/{port}", discovered, get(discover))
        .wrapped::<Key>("/refresh/{host}/{port}", "The same, briefly: Baton looks all the time", get(refresh))
        .wrapped::<Key>("/forget/{host}/{port}", "Whether a server is forgotten, or what keeps it", get(forget))
        .wrapped::<()>(
            "/forget-cluster/{hint}",
            "Whether a cluster is forgotten, or what keeps it",
            get(forget_cluster),
        )
        .plain::<Vec<Key>>("/bulk-instances", "All servers, briefly", get(all))
        .wrapped::<Vec<Pair>>("/submit-masters-to-kv-stores", keys_summary, get(|backend| consul_keys(backend, None)))
        .wrapped::<Vec<Pair>>(
            "/submit-masters-to-kv-stores/{hint}",
            keys_summary,
            get(|backend, Path(hint): Path<String>| consul_keys(backend, Some(hint))),
        )
        .wrapped::<String>(
            "/reload-configuration?config",
            "Applies settings of orchestrator where the operator reads such files; resources count by themselves",
            get(reload),
        )
        .wrapped::<Value>("/hostname-resolve-cache", "Nothing: no names are kept", nothing(no_cache, json!({})))
        .wrapped::<()>("/reset-hostname-resolve-cache", "Nothing: no names are kept", nothing(no_cache, Value::Null))
        .wrapped::<()>("/reload-cluster-alias", "Nothing: names of clusters count at once", nothing(named, Value::Null))
}

/// Handles `reload-configuration`. If the operator is not configured to read orchestrator files, a call that names a
/// file fails, so that the caller does not assume that the file was applied.
async fn reload(State(backend): State<Backend>, Query(params): Parameters) -> ApiResult {
    let Some(file) = params.get("config").filter(|file| !file.is_empty()) else {
        return Ok(success("resources count as soon as they change", ""));
    };
    let unsupported = || format!("{file} is not read: baton import orchestrator FILE makes manifests of it");
    let report = backend.reload(file.clone(), acts::requested_by()).await.ok_or_else(unsupported)??;
    Ok(success(format!("Settings of {file} are applied"), report))
}

/// Builds the error message for an unknown server, which explains how to add the server.
fn unknown_server(server: &Server, reason: &str) -> String {
    format!(
        "{reason}: name it in spec.servers of a MysqlCluster, or have it replicate from one of its servers ({}:{})",
        server.0, server.1
    )
}

async fn discover(State(backend): State<Backend>, Path(server): Path<Server>) -> ApiResult {
    let clusters = backend.all().await;
    let found = names::server(&backend, &clusters, &server).await;
    let (cluster, addr) = found.map_err(|reason| unknown_server(&server, &reason))?;
    Ok(success(format!("Instance discovered: {addr}"), instance(cluster, &addr)))
}

async fn refresh(State(backend): State<Backend>, Path(server): Path<Server>) -> ApiResult {
    let clusters = backend.all().await;
    let found = names::server(&backend, &clusters, &server).await;
    let (_, addr) = found.map_err(|reason| unknown_server(&server, &reason))?;
    Ok(success(format!("Instance refreshed: {addr}"), Key::from(&addr)))
}

async fn forget(State(backend): State<Backend>, Path(server): Path<Server>) -> ApiResult {
    let clusters = backend.complete().await?;
    let addr: ServerAddr = format!("{}:{}", server.0, server.1).parse().map_err(|failed| format!("{failed}"))?;
    let Some(cluster) = cluster::of_server(&clusters, &addr) else {
        return Ok(success(format!("Instance forgotten: {addr}"), Key::from(&addr)));
    };
    if cluster.picture.policy.servers.contains_key(&addr) {
        return Err(format!(
            "{addr} is named by the MysqlCluster {}, and is forgotten when that does not name it",
            cluster.key
        )
        .into());
    }
    if cluster.picture.snapshot.servers.get(&addr).is_some_and(|state| state.answering().is_some()) {
        return Err(format!(
            "{addr} answers and would be found again: name it in spec.discovery.ignore of the MysqlCluster {}",
            cluster.key
        )
        .into());
    }
    Ok(success(format!("{addr} is forgotten an hour after nobody knows of it any more"), Key::from(&addr)))
}

async fn forget_cluster(State(backend): State<Backend>, Path(hint): Path<String>) -> ApiResult {
    let clusters = backend.complete().await?;
    match cluster::named(&clusters, hint.trim())? {
        Some(cluster) => Err(format!("delete the MysqlCluster {}, and Baton forgets it", cluster.key).into()),
        None => Ok(success(format!("Cluster forgotten: {hint}"), Value::Null)),
    }
}

async fn all(State(backend): State<Backend>) -> ApiResult {
    let clusters = backend.complete().await?;
    Ok(Json(clusters.iter().flat_map(Cluster::servers).map(Key::from).collect::<Vec<_>>()).into_response())
}

/// A key and its value in Consul's KV store.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
struct Pair {
    key: String,
    value: String,
}

/// Responds with the Consul keys that point to the primary of one cluster or of all clusters. The call writes nothing,
/// because Baton updates the keys whenever a primary changes.
async fn consul_keys(State(backend): State<Backend>, hint: Option<String>) -> ApiResult {
    let clusters = select_clusters(&backend, hint.as_deref()).await?;
    let all = try_join_all(clusters.iter().map(|cluster| pairs(&backend, cluster))).await?;
    let pairs: Vec<_> = all.into_iter().flatten().collect();
    if pairs.is_empty() {
        return Err("no key is kept: name a Consul in spec.routing of the MysqlCluster".into());
    }
    Ok(success("Baton keeps these keys by itself", pairs))
}

async fn pairs(backend: &Backend, cluster: &Cluster) -> Result<Vec<Pair>, String> {
    let Some(primary) = cluster.picture.snapshot.primary.as_ref().filter(|_| !cluster.keys.is_empty()) else {
        return Ok(Vec::new());
    };
    let ips = names::addresses(backend, primary.host()).await?;
    // As in orchestrator, omit the IP address keys if the host name does not resolve.
    let mut values = keys::told(primary, &ips).to_vec();
    values.retain(|(part, _)| !ips.is_empty() || !part.starts_with("/ip"));
    let mut pairs = Vec::new();
    for key in &cluster.keys {
        pairs.extend(values.iter().map(|(part, value)| Pair { key: format!("{key}{part}"), value: value.clone() }));
    }
    Ok(pairs)
}
