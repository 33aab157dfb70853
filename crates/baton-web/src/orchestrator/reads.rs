//! Read-only calls for servers, clusters, topologies and problems.

use axum::{
    Json,
    extract::{Path, Query, State},
    response::IntoResponse,
    routing::get,
};
use baton_core::model::snapshot::{Reach, ServerState};
use serde::Serialize;

use super::{
    ApiResult, Backend, Parameters,
    analysis::{self, Entry},
    cluster::{Cluster, ClusterInfo, Key},
    fields::{Check, Instance},
    instance::{check, instance},
    names, select_clusters, success,
    table::Table,
    tree::{self, Layout},
};

pub(super) fn routes() -> Table {
    let mut table = Table::default();
    for (name, layout, about) in [
        ("topology", Layout::Plain, "The replication topology of a cluster as text"),
        ("topology-tabulated", Layout::Tabulated, "The replication topology of a cluster as text, in columns"),
        ("topology-tags", Layout::Tags, "The replication topology of a cluster as text, with each server's tags"),
    ] {
        let by_hint = get(move |backend, hint: Path<String>| text(backend, hint.0, layout));
        let by_server = get(move |backend, server: Path<(String, String)>| text(backend, named(&server.0), layout));
        table = table.wrapped::<String>(&format!("/{name}/{{hint}}"), about, by_hint).wrapped::<String>(
            &format!("/{name}/{{host}}/{{port}}"),
            about,
            by_server,
        );
    }
    table.merge(servers()).merge(clusters()).merge(analysis_routes())
}

fn servers() -> Table {
    let matching = "Searches servers by address, alias, version, cluster name or server_id";
    let (downtimed_summary, problems_summary) = ("Servers in downtime", "Servers with a problem");
    Table::default()
        .plain::<Instance>("/instance/{host}/{port}", "The state of a server", get(one))
        .plain::<Vec<Instance>>("/instance-replicas/{host}/{port}", "The replicas of a server", get(replicas))
        .plain::<Vec<Instance>>("/all-instances", "All servers", get(|backend| found(backend, String::new())))
        .plain::<Vec<Instance>>(
            "/search?s",
            matching,
            get(|backend, Query(params): Parameters| found(backend, params.get("s").cloned().unwrap_or_default())),
        )
        .plain::<Vec<Instance>>(
            "/search/{text}",
            matching,
            get(|backend, Path(text): Path<String>| found(backend, text)),
        )
        .plain::<Vec<Instance>>("/downtimed", downtimed_summary, get(|backend| downtimed(backend, None)))
        .plain::<Vec<Instance>>(
            "/downtimed/{hint}",
            downtimed_summary,
            get(|backend, Path(hint): Path<String>| downtimed(backend, Some(hint))),
        )
        .plain::<Vec<Instance>>("/problems", problems_summary, get(|backend| problems(backend, None)))
        .plain::<Vec<Instance>>(
            "/problems/{hint}",
            problems_summary,
            get(|backend, Path(hint): Path<String>| problems(backend, Some(hint))),
        )
        .wrapped::<Key>(
            "/resolve/{host}/{port}",
            "Resolves a name to a known server; fails if the server's port does not respond",
            get(resolve),
        )
        .wrapped::<Vec<String>>(
            "/locate-gtid-errant/{host}/{port}",
            "The binary logs of a server that contain errant transactions",
            get(errant),
        )
}

fn clusters() -> Table {
    let by_server = |Path(server): Path<(String, String)>| named(&server);
    let by_hint = || get(|backend, Path(hint): Path<String>| of(backend, hint, members));
    let info = || get(|backend, Path(hint): Path<String>| of(backend, hint, Cluster::info));
    let (servers, about) = ("The servers of a cluster", "The summary of a cluster");
    Table::default()
        .plain::<Vec<String>>(
            "/clusters",
            "The names of all clusters",
            get(|backend| all(backend, |cluster| cluster.name())),
        )
        .plain::<Vec<ClusterInfo>>(
            "/clusters-info",
            "The summaries of all clusters",
            get(|backend| all(backend, Cluster::info)),
        )
        .plain::<Vec<Instance>>("/masters", "The primaries that accept writes", get(masters))
        .plain::<Option<Instance>>(
            "/master/{hint}",
            "The primary of a cluster",
            get(|backend, Path(hint): Path<String>| of(backend, hint, primary)),
        )
        .plain::<Vec<Instance>>("/cluster/{hint}", servers, by_hint())
        .plain::<Vec<Instance>>("/cluster/alias/{hint}", servers, by_hint())
        .plain::<Vec<Instance>>(
            "/cluster/instance/{host}/{port}",
            servers,
            get(move |backend, path| of(backend, by_server(path), members)),
        )
        .plain::<ClusterInfo>("/cluster-info/{hint}", about, info())
        .plain::<ClusterInfo>("/cluster-info/alias/{hint}", about, info())
        .plain::<Vec<Instance>>(
            "/cluster-osc-replicas/{hint}",
            "Replicas whose lag an online schema change can monitor",
            get(|backend, Path(hint): Path<String>| of(backend, hint, checked_replicas)),
        )
}

fn analysis_routes() -> Table {
    let about = "Failures and topology warnings, by server";
    Table::default()
        .wrapped::<Vec<Entry>>("/replication-analysis", about, get(|backend| analyses(backend, None)))
        .wrapped::<Vec<Entry>>(
            "/replication-analysis/{hint}",
            about,
            get(|backend, Path(hint): Path<String>| analyses(backend, Some(hint))),
        )
        .wrapped::<Vec<Entry>>("/replication-analysis/instance/{host}/{port}", about, get(analyses_of))
}

/// Formats a host and port as `host:port`.
fn named((host, port): &(String, String)) -> String {
    format!("{host}:{port}")
}

/// Returns the servers of the given clusters.
fn instances<'a>(clusters: impl IntoIterator<Item = &'a Cluster>) -> Vec<Instance> {
    let servers = |cluster: &'a Cluster| cluster.servers().filter_map(|addr| instance(cluster, addr));
    clusters.into_iter().flat_map(servers).collect()
}

/// Responds with the result of the function `what` for every cluster, sorted by cluster name.
async fn all<T: Serialize>(State(backend): State<Backend>, what: fn(&Cluster) -> T) -> ApiResult {
    let mut clusters = backend.complete().await?;
    clusters.sort_by_cached_key(Cluster::name);
    Ok(Json(clusters.iter().map(what).collect::<Vec<_>>()).into_response())
}

/// Responds with the result of the function `what` for the cluster that the name `hint` identifies.
async fn of<T: Serialize>(State(backend): State<Backend>, hint: String, what: fn(&Cluster) -> T) -> ApiResult {
    Ok(Json(what(&names::find(&backend, &hint).await?)).into_response())
}

fn members(cluster: &Cluster) -> Vec<Instance> {
    instances([cluster])
}

fn primary(cluster: &Cluster) -> Option<Instance> {
    instance(cluster, cluster.primary()?)
}

/// Returns the replicas whose lag an online schema change can monitor: those that respond and are not downtimed.
fn checked_replicas(cluster: &Cluster) -> Vec<Instance> {
    let mut replicas = members(cluster);
    replicas.retain(|one| one.is_replica() && one.check.is_last_check_valid && !one.check.is_downtimed);
    replicas
}

async fn text(State(backend): State<Backend>, hint: String, layout: Layout) -> ApiResult {
    let cluster = names::find(&backend, &hint).await?;
    Ok(success(format!("Topology for cluster {}", cluster.name()), tree::text(&cluster, layout)))
}

async fn one(State(backend): State<Backend>, Path(server): Path<(String, String)>) -> ApiResult {
    let clusters = backend.about(&named(&server)).await?;
    let (cluster, addr) = names::server(&backend, &clusters, &server).await?;
    Ok(Json(instance(cluster, &addr)).into_response())
}

async fn replicas(State(backend): State<Backend>, Path(server): Path<(String, String)>) -> ApiResult {
    let clusters = backend.about(&named(&server)).await?;
    let (cluster, addr) = names::server(&backend, &clusters, &server).await?;
    let replicas = cluster.picture.topology().replicas(&addr).filter_map(|replica| instance(cluster, replica));
    Ok(Json(replicas.collect::<Vec<_>>()).into_response())
}

/// Responds with the servers whose address, alias, version or cluster name contains `text`, or whose `server_id` equals
/// it. Servers closest to their primary come first.
async fn found(State(backend): State<Backend>, text: String) -> ApiResult {
    let clusters = backend.complete().await?;
    let text = text.trim().to_lowercase();
    let matches = |one: &Instance| {
        let identity = &one.identity;
        let address = format!("{}:{}", identity.key.hostname, identity.key.port);
        let of_cluster = [&identity.cluster_name, &identity.suggested_cluster_alias];
        let mut names = [&address, &identity.instance_alias, &identity.version].into_iter().chain(of_cluster);
        names.any(|name| name.to_lowercase().contains(&text)) || identity.server_id.to_string() == text
    };
    let mut servers = instances(&clusters);
    servers.retain(|one| text.is_empty() || matches(one));
    servers.sort_by_cached_key(|one| {
        let replicas = std::cmp::Reverse(one.replication.replicas.len());
        (one.replication.replication_depth, replicas, one.identity.cluster_name.clone(), one.identity.key.clone())
    });
    Ok(Json(servers).into_response())
}

async fn downtimed(State(backend): State<Backend>, hint: Option<String>) -> ApiResult {
    some(backend, hint, |check| check.is_downtimed).await
}

async fn problems(State(backend): State<Backend>, hint: Option<String>) -> ApiResult {
    some(backend, hint, |check| !check.problems.is_empty() && !check.is_downtimed).await
}

/// Responds with the servers that match `predicate`, in one cluster or all, sorted by cluster and replication depth.
async fn some(backend: Backend, hint: Option<String>, predicate: fn(&Check) -> bool) -> ApiResult {
    let mut servers = Vec::new();
    for cluster in &select_clusters(&backend, hint.as_deref()).await? {
        // Most servers do not match, so build the full representation only for those that do.
        let selected =
            cluster.picture.snapshot.servers.iter().filter(|(addr, state)| predicate(&check(cluster, addr, state)));
        servers.extend(selected.filter_map(|(addr, _)| instance(cluster, addr)));
    }
    servers.sort_by_cached_key(|one| (one.identity.cluster_name.clone(), one.replication.replication_depth));
    Ok(Json(servers).into_response())
}

/// Responds with the primary of each cluster, omitting read-only primaries.
async fn masters(State(backend): State<Backend>) -> ApiResult {
    let clusters = backend.complete().await?;
    let mut masters: Vec<_> = clusters.iter().filter_map(primary).filter(|one| !one.identity.read_only).collect();
    masters.sort_by_cached_key(|one| one.identity.cluster_name.clone());
    Ok(Json(masters).into_response())
}

/// Resolves a name to a known server and succeeds if something responds on the server's port. The result comes from the
/// last probe. A test connection that closes before logging in would count toward `max_connect_errors`, until MySQL
/// blocks the operator's host.
async fn resolve(State(backend): State<Backend>, Path(server): Path<(String, String)>) -> ApiResult {
    let clusters = backend.about(&named(&server)).await?;
    let found = names::server(&backend, &clusters, &server).await;
    let (cluster, addr) = found.map_err(|unknown| format!("{unknown} (only servers that Baton knows are resolved)"))?;
    match cluster.picture.snapshot.servers.get(&addr).map(ServerState::reach) {
        Some(Reach::Failing(failure)) if !failure.kind.alive() => Err(format!("{addr}: {}", failure.shown()).into()),
        Some(Reach::Unknown) | None => Err(format!("{addr} has not been probed yet; try again").into()),
        Some(_) => Ok(success(format!("Instance resolved as {addr}"), Key::from(&addr))),
    }
}

async fn errant(State(backend): State<Backend>, Path(server): Path<(String, String)>) -> ApiResult {
    let clusters = backend.about(&named(&server)).await?;
    let (cluster, addr) = names::server(&backend, &clusters, &server).await?;
    let state = cluster.picture.snapshot.servers.get(&addr);
    let gtids = state.map(|state| state.errant.clone()).filter(|gtids| !gtids.is_empty());
    let gtids = gtids.ok_or_else(|| format!("locate-errant-gtid: no errant-gtid on {addr}"))?;
    let found = backend.locate(&cluster.key, addr, gtids).await?;
    Ok(success(format!("{} binary logs have errant transactions", found.len()), found))
}

async fn analyses(State(backend): State<Backend>, hint: Option<String>) -> ApiResult {
    let clusters = select_clusters(&backend, hint.as_deref()).await?;
    let entries: Vec<_> = clusters.iter().flat_map(analysis::entries).collect();
    Ok(success("Analysis", entries))
}

/// Responds with the analysis of one server.
async fn analyses_of(State(backend): State<Backend>, Path(server): Path<(String, String)>) -> ApiResult {
    let clusters = backend.about(&named(&server)).await?;
    let (cluster, addr) = names::server(&backend, &clusters, &server).await?;
    let (server, mut entries) = (Key::from(&addr), analysis::entries(cluster));
    entries.retain(|entry| entry.analyzed_instance_key == server);
    Ok(success("Analysis", entries))
}
