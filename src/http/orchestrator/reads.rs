//! Read-only calls for servers, clusters, topologies and problems.

use axum::{
    Json,
    extract::{Path, Query, State},
    response::IntoResponse,
    routing::get,
};
use serde::Serialize;

use super::{
    Answer, Parameters, World,
    analysis::{self, Entry},
    cluster::{Cluster, ClusterInfo, Key},
    done,
    fields::{Check, Instance},
    instance::{check, instance},
    meant, names,
    table::Table,
    tree::{self, Layout},
};
use crate::core::snapshot::{Reach, ServerState};

pub(super) fn routes() -> Table {
    let mut table = Table::default();
    for (name, layout, about) in [
        ("topology", Layout::Plain, "The tree of a cluster as text"),
        ("topology-tabulated", Layout::Tabulated, "The same in columns"),
        ("topology-tags", Layout::Tags, "The same with the tags of each server"),
    ] {
        let by_hint = get(move |world, hint: Path<String>| text(world, hint.0, layout));
        let by_server = get(move |world, server: Path<(String, String)>| text(world, named(&server.0), layout));
        table = table.wrapped::<String>(&format!("/{name}/{{hint}}"), about, by_hint).wrapped::<String>(
            &format!("/{name}/{{host}}/{{port}}"),
            about,
            by_server,
        );
    }
    table.merge(servers()).merge(clusters()).merge(wrong())
}

fn servers() -> Table {
    let matching = "Servers of which some name has a text";
    let (rested, troubled) = ("Servers that are left alone for a while", "Servers with a problem");
    Table::default()
        .plain::<Instance>("/instance/{host}/{port}", "A server", get(one))
        .plain::<Vec<Instance>>("/instance-replicas/{host}/{port}", "The replicas of a server", get(replicas))
        .plain::<Vec<Instance>>("/all-instances", "All servers", get(|world| found(world, String::new())))
        .plain::<Vec<Instance>>(
            "/search?s",
            matching,
            get(|world, Query(asked): Parameters| found(world, asked.get("s").cloned().unwrap_or_default())),
        )
        .plain::<Vec<Instance>>("/search/{text}", matching, get(|world, Path(text): Path<String>| found(world, text)))
        .plain::<Vec<Instance>>("/downtimed", rested, get(|world| downtimed(world, None)))
        .plain::<Vec<Instance>>(
            "/downtimed/{hint}",
            rested,
            get(|world, Path(hint): Path<String>| downtimed(world, Some(hint))),
        )
        .plain::<Vec<Instance>>("/problems", troubled, get(|world| problems(world, None)))
        .plain::<Vec<Instance>>(
            "/problems/{hint}",
            troubled,
            get(|world, Path(hint): Path<String>| problems(world, Some(hint))),
        )
        .wrapped::<Key>("/resolve/{host}/{port}", "The server that a name means, if it answers", get(resolve))
        .wrapped::<Vec<String>>(
            "/locate-gtid-errant/{host}/{port}",
            "The binary logs of a server that have transactions which its primary lacks",
            get(errant),
        )
}

fn clusters() -> Table {
    let by_server = |Path(server): Path<(String, String)>| named(&server);
    let by_hint = || get(|world, Path(hint): Path<String>| of(world, hint, members));
    let info = || get(|world, Path(hint): Path<String>| of(world, hint, Cluster::info));
    let (servers, about) = ("The servers of a cluster", "A cluster");
    Table::default()
        .plain::<Vec<String>>("/clusters", "All clusters by name", get(|world| all(world, |cluster| cluster.name())))
        .plain::<Vec<ClusterInfo>>("/clusters-info", "All clusters", get(|world| all(world, Cluster::info)))
        .plain::<Vec<Instance>>("/masters", "The primaries that accept writes", get(masters))
        .plain::<Option<Instance>>(
            "/master/{hint}",
            "The primary of a cluster",
            get(|world, Path(hint): Path<String>| of(world, hint, primary)),
        )
        .plain::<Vec<Instance>>("/cluster/{hint}", servers, by_hint())
        .plain::<Vec<Instance>>("/cluster/alias/{hint}", servers, by_hint())
        .plain::<Vec<Instance>>(
            "/cluster/instance/{host}/{port}",
            servers,
            get(move |world, path| of(world, by_server(path), members)),
        )
        .plain::<ClusterInfo>("/cluster-info/{hint}", about, info())
        .plain::<ClusterInfo>("/cluster-info/alias/{hint}", about, info())
        .plain::<Vec<Instance>>(
            "/cluster-osc-replicas/{hint}",
            "Replicas by which a schema change may judge how far behind all are",
            get(|world, Path(hint): Path<String>| of(world, hint, checked_replicas)),
        )
}

fn wrong() -> Table {
    let about = "What is wrong, by server";
    Table::default()
        .wrapped::<Vec<Entry>>("/replication-analysis", about, get(|world| analyses(world, None)))
        .wrapped::<Vec<Entry>>(
            "/replication-analysis/{hint}",
            about,
            get(|world, Path(hint): Path<String>| analyses(world, Some(hint))),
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

/// Responds with `what` for every cluster, sorted by cluster name.
async fn all<T: Serialize>(State(world): State<World>, what: fn(&Cluster) -> T) -> Answer {
    let mut clusters = world.complete().await?;
    clusters.sort_by_cached_key(Cluster::name);
    Ok(Json(clusters.iter().map(what).collect::<Vec<_>>()).into_response())
}

/// Responds with `what` for the cluster that `hint` identifies.
async fn of<T: Serialize>(State(world): State<World>, hint: String, what: fn(&Cluster) -> T) -> Answer {
    Ok(Json(what(&names::find(&world, &hint).await?)).into_response())
}

fn members(cluster: &Cluster) -> Vec<Instance> {
    instances([cluster])
}

fn primary(cluster: &Cluster) -> Option<Instance> {
    instance(cluster, cluster.head()?)
}

/// Returns the replicas whose lag an online schema change can monitor: those that respond and are not downtimed.
fn checked_replicas(cluster: &Cluster) -> Vec<Instance> {
    let mut replicas = members(cluster);
    replicas.retain(|one| one.is_replica() && one.check.is_last_check_valid && !one.check.is_downtimed);
    replicas
}

async fn text(State(world): State<World>, hint: String, layout: Layout) -> Answer {
    let cluster = names::find(&world, &hint).await?;
    Ok(done(format!("Topology for cluster {}", cluster.name()), tree::text(&cluster, layout)))
}

async fn one(State(world): State<World>, Path(server): Path<(String, String)>) -> Answer {
    let clusters = world.about(&named(&server)).await?;
    let (cluster, addr) = names::server(&world, &clusters, &server).await?;
    Ok(Json(instance(cluster, &addr)).into_response())
}

async fn replicas(State(world): State<World>, Path(server): Path<(String, String)>) -> Answer {
    let clusters = world.about(&named(&server)).await?;
    let (cluster, addr) = names::server(&world, &clusters, &server).await?;
    let replicas = cluster.picture.topology().replicas(&addr).filter_map(|replica| instance(cluster, replica));
    Ok(Json(replicas.collect::<Vec<_>>()).into_response())
}

/// Responds with the servers whose address, alias, version or cluster name contains `text`, or whose `server_id` equals
/// it. Servers closest to their primary come first.
async fn found(State(world): State<World>, text: String) -> Answer {
    let clusters = world.complete().await?;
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

async fn downtimed(State(world): State<World>, hint: Option<String>) -> Answer {
    some(world, hint, |check| check.is_downtimed).await
}

async fn problems(State(world): State<World>, hint: Option<String>) -> Answer {
    some(world, hint, |check| !check.problems.is_empty() && !check.is_downtimed).await
}

/// Responds with the servers that match `holds`, in one cluster or all, sorted by cluster and replication depth.
async fn some(world: World, hint: Option<String>, holds: fn(&Check) -> bool) -> Answer {
    let mut servers = Vec::new();
    for cluster in &meant(&world, hint.as_deref()).await? {
        // Most servers do not match, so build the full representation only for those that do.
        let meant = cluster.picture.snapshot.servers.iter().filter(|(addr, state)| holds(&check(cluster, addr, state)));
        servers.extend(meant.filter_map(|(addr, _)| instance(cluster, addr)));
    }
    servers.sort_by_cached_key(|one| (one.identity.cluster_name.clone(), one.replication.replication_depth));
    Ok(Json(servers).into_response())
}

/// Responds with the primary of each cluster, omitting read-only primaries.
async fn masters(State(world): State<World>) -> Answer {
    let clusters = world.complete().await?;
    let mut masters: Vec<_> = clusters.iter().filter_map(primary).filter(|one| !one.identity.read_only).collect();
    masters.sort_by_cached_key(|one| one.identity.cluster_name.clone());
    Ok(Json(masters).into_response())
}

/// Resolves a name to a known server and succeeds if something responds on the server's port. The result comes from the
/// last probe. A test connection that closes before logging in would count toward `max_connect_errors`, until MySQL
/// blocks the operator's host.
async fn resolve(State(world): State<World>, Path(server): Path<(String, String)>) -> Answer {
    let clusters = world.about(&named(&server)).await?;
    let found = names::server(&world, &clusters, &server).await;
    let (cluster, addr) = found.map_err(|unknown| format!("{unknown} (only servers that Baton knows are resolved)"))?;
    match cluster.picture.snapshot.servers.get(&addr).map(ServerState::reach) {
        Some(Reach::Failing(failure)) if !failure.kind.alive() => Err(format!("{addr}: {}", failure.shown()).into()),
        Some(Reach::Unknown) | None => Err(format!("{addr} was not looked at yet").into()),
        Some(_) => Ok(done(format!("Instance resolved as {addr}"), Key::from(&addr))),
    }
}

async fn errant(State(world): State<World>, Path(server): Path<(String, String)>) -> Answer {
    let clusters = world.about(&named(&server)).await?;
    let (cluster, addr) = names::server(&world, &clusters, &server).await?;
    let state = cluster.picture.snapshot.servers.get(&addr);
    let extra = state.map(|state| state.errant.clone()).filter(|extra| !extra.is_empty());
    let extra = extra.ok_or_else(|| format!("locate-errant-gtid: no errant-gtid on {addr}"))?;
    let found = world.locate(&cluster.key, addr, extra).await?;
    Ok(done(format!("{} binary logs have errant transactions", found.len()), found))
}

async fn analyses(State(world): State<World>, hint: Option<String>) -> Answer {
    let clusters = meant(&world, hint.as_deref()).await?;
    let entries: Vec<_> = clusters.iter().flat_map(analysis::entries).collect();
    Ok(done("Analysis", entries))
}

/// Responds with the analysis of one server.
async fn analyses_of(State(world): State<World>, Path(server): Path<(String, String)>) -> Answer {
    let clusters = world.about(&named(&server)).await?;
    let (cluster, addr) = names::server(&world, &clusters, &server).await?;
    let (server, mut entries) = (Key::from(&addr), analysis::entries(cluster));
    entries.retain(|entry| entry.analyzed_instance_key == server);
    Ok(done("Analysis", entries))
}
