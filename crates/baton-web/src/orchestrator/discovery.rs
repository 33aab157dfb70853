//! Discovery calls, such as `discover`, `refresh` and `forget`. Baton continuously derives its servers from its
//! resources and from the replication topology. These calls therefore only report the current state and, if that is not
//! what the caller asked for, explain what to change.

use axum::{
    Json,
    extract::{Path, Query, State},
    response::IntoResponse,
    routing::get,
};
use baton_core::{model::id::ServerAddr, report::consul_keys};
use futures::future::try_join_all;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};

use super::{
    ApiResult, Backend, Parameters,
    cluster::{self, Cluster, Key},
    fields::Instance,
    instance::instance,
    names, operations, select_clusters, success,
    table::Table,
};

type Server = (String, String);

pub(super) fn routes() -> Table {
    let nothing = |message: &'static str, details: Value| get(async move || success(message, details));
    let discovered = "Returns a known server, or an error that explains how to add it";
    let keys_summary = "The Consul keys that point to primaries; Baton updates them automatically";
    let no_cache = "Baton has no hostname resolve cache; host names are resolved on each connection";
    let named = "No reload is needed: cluster aliases take effect immediately";
    Table::default()
        .wrapped::<Option<Instance>>("/discover/{host}/{port}", discovered, get(discover))
        .wrapped::<Option<Instance>>("/async-discover/{host}/{port}", discovered, get(discover))
        .wrapped::<Key>(
            "/refresh/{host}/{port}",
            "Returns the address of a known server; Baton probes all servers continuously",
            get(refresh),
        )
        .wrapped::<Key>(
            "/forget/{host}/{port}",
            "Succeeds if Baton does not track the server or will drop it; otherwise explains how to remove it",
            get(forget),
        )
        .wrapped::<()>(
            "/forget-cluster/{hint}",
            "Succeeds if the cluster does not exist; otherwise explains how to remove it",
            get(forget_cluster),
        )
        .plain::<Vec<Key>>("/bulk-instances", "The addresses of all servers", get(all))
        .wrapped::<Vec<Pair>>("/submit-masters-to-kv-stores", keys_summary, get(|backend| consul_keys(backend, None)))
        .wrapped::<Vec<Pair>>(
            "/submit-masters-to-kv-stores/{hint}",
            keys_summary,
            get(|backend, Path(hint): Path<String>| consul_keys(backend, Some(hint))),
        )
        .wrapped::<String>(
            "/reload-configuration?config",
            "Applies an orchestrator configuration file, if the operator is configured to read such files",
            get(reload),
        )
        .wrapped::<Value>(
            "/hostname-resolve-cache",
            "Has no effect: Baton has no hostname resolve cache",
            nothing(no_cache, json!({})),
        )
        .wrapped::<()>(
            "/reset-hostname-resolve-cache",
            "Has no effect: Baton has no hostname resolve cache",
            nothing(no_cache, Value::Null),
        )
        .wrapped::<()>(
            "/reload-cluster-alias",
            "Has no effect: cluster aliases take effect immediately",
            nothing(named, Value::Null),
        )
}

/// Handles `reload-configuration`. If the operator is not configured to read orchestrator files, a call that names a
/// file fails, so that the caller does not assume that the file was applied.
async fn reload(State(backend): State<Backend>, Query(params): Parameters) -> ApiResult {
    let Some(file) = params.get("config").filter(|file| !file.is_empty()) else {
        return Ok(success("No reload is needed: changes to resources take effect immediately", ""));
    };
    let unsupported = || {
        format!(
            "{file} was not applied, because the operator is not configured to read orchestrator files; convert it \
         with `baton import orchestrator {file}`"
        )
    };
    let report = backend.reload(file.clone(), operations::requested_by()).await.ok_or_else(unsupported)??;
    Ok(success(format!("Applied the settings of {file}"), report))
}

/// Builds the error message for an unknown server, which explains how to add the server.
fn unknown_server(server: &Server, reason: &str) -> String {
    format!(
        "{reason}; add {}:{} to spec.servers of a MysqlCluster, or make it a replica of a server in a cluster",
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
            "{addr} is listed in MysqlCluster {}; remove the server from the spec to forget it",
            cluster.key
        )
        .into());
    }
    if cluster.picture.snapshot.servers.get(&addr).is_some_and(|state| state.answering().is_some()) {
        return Err(format!(
            "{addr} is responding and would be discovered again; add it to spec.discovery.ignore of MysqlCluster {}",
            cluster.key
        )
        .into());
    }
    Ok(success(format!("{addr} will be forgotten an hour after other servers stop reporting it"), Key::from(&addr)))
}

async fn forget_cluster(State(backend): State<Backend>, Path(hint): Path<String>) -> ApiResult {
    let clusters = backend.complete().await?;
    match cluster::named(&clusters, hint.trim())? {
        Some(cluster) => Err(format!("to forget the cluster, delete MysqlCluster {}", cluster.key).into()),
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
        return Err("no Consul keys are maintained; set spec.routing.consul in the MysqlCluster, and check that it has a primary".into());
    }
    Ok(success("Baton updates these keys automatically", pairs))
}

async fn pairs(backend: &Backend, cluster: &Cluster) -> Result<Vec<Pair>, String> {
    let Some(primary) = cluster.picture.snapshot.primary.as_ref().filter(|_| !cluster.keys.is_empty()) else {
        return Ok(Vec::new());
    };
    let ips = names::addresses(backend, primary.host()).await?;
    // As in orchestrator, omit the IP address keys if the host name does not resolve.
    let mut values = consul_keys::primary_entries(primary, &ips).to_vec();
    values.retain(|(part, _)| !ips.is_empty() || !part.starts_with("/ip"));
    let mut pairs = Vec::new();
    for key in &cluster.keys {
        pairs.extend(values.iter().map(|(part, value)| Pair { key: format!("{key}{part}"), value: value.clone() }));
    }
    Ok(pairs)
}
