//! Pools: named lists of servers that external tools maintain. A pool expires unless it is submitted again within an
//! hour. Each cluster's `MysqlRegistration` stores the pool members that belong to that cluster.

use std::collections::BTreeMap;

use axum::{
    extract::{Path, Query, State},
    routing::get,
};
use baton_api::v1alpha1::{MysqlRegistrationSpec, mysql_cluster::MYSQL_PORT, mysql_registration::Pool};
use baton_core::model::id::ServerAddr;
use jiff::{SignedDuration, Timestamp};
use schemars::JsonSchema;
use serde_json::{Value, json};

use super::{
    ApiResult, Backend, Parameters,
    cluster::{self, Cluster, Key},
    fields::Instance,
    instance::instance,
    names, success,
    table::Table,
};

/// Lifetime of a submitted pool.
const POOL_LIFETIME: SignedDuration = SignedDuration::from_hours(1);

pub(super) fn routes() -> Table {
    let table = Table::default().wrapped::<String>(
        "/submit-pool-instances/{pool}?instances",
        "Replaces the servers of a pool; the pool expires after an hour",
        get(submit),
    );
    let table = add_query::<BTreeMap<String, Vec<Key>>>(
        table,
        "cluster-pool-instances",
        "Servers of a cluster by pool",
        members,
    );
    let table = add_query::<Vec<Instance>>(
        table,
        "heuristic-cluster-pool-instances",
        "Responding replicas of a cluster that are in a pool",
        |cluster, pool| json!(replicas(cluster, pool)),
    );
    add_query::<u64>(
        table,
        "heuristic-cluster-pool-lag",
        "Highest replication lag of the replicas in a pool, in seconds",
        |cluster, pool| json!(replicas(cluster, pool).iter().filter_map(Instance::lag_s).max().unwrap_or_default()),
    )
}

/// Adds both routes of a pool query: one for all pools of a cluster and one for a single pool.
fn add_query<T: JsonSchema>(
    table: Table,
    name: &str,
    about: &str,
    render: fn(&Cluster, Option<&str>) -> Value,
) -> Table {
    table
        .wrapped::<T>(
            &format!("/{name}/{{hint}}"),
            about,
            get(move |backend, Path(hint): Path<String>| of(backend, hint, None, render)),
        )
        .wrapped::<T>(
            &format!("/{name}/{{hint}}/{{pool}}"),
            about,
            get(move |backend, Path((hint, pool)): Path<(String, String)>| of(backend, hint, Some(pool), render)),
        )
}

async fn of(
    State(backend): State<Backend>,
    hint: String,
    pool: Option<String>,
    render: fn(&Cluster, Option<&str>) -> Value,
) -> ApiResult {
    let cluster = names::find(&backend, &hint).await?;
    Ok(success(format!("Pools of cluster {}", cluster.name()), render(&cluster, pool.as_deref())))
}

fn pools<'a>(cluster: &'a Cluster, wanted: Option<&'a str>) -> impl Iterator<Item = (&'a str, Vec<ServerAddr>)> {
    let pools = cluster.registered.pools.iter().filter(move |pool| wanted.is_none_or(|name| name == pool.name));
    pools.map(|pool| (&*pool.name, pool.servers.iter().filter_map(|server| server.parse().ok()).collect()))
}

fn members(cluster: &Cluster, pool: Option<&str>) -> Value {
    let keys = |(name, servers): (_, Vec<_>)| (name, servers.iter().map(Key::from).collect::<Vec<_>>());
    json!(pools(cluster, pool).map(keys).collect::<BTreeMap<_, _>>())
}

/// Returns the replicas in `pool`, or in any pool, whose last probe succeeded.
fn replicas(cluster: &Cluster, pool: Option<&str>) -> Vec<Instance> {
    let listed: Vec<_> = pools(cluster, pool).flat_map(|(_, servers)| servers).collect();
    let found = cluster.servers().filter(|addr| listed.contains(addr)).filter_map(|addr| instance(cluster, addr));
    found.filter(|one| one.is_replica() && one.check.is_last_check_valid).collect()
}

/// Replaces the members of a pool in all clusters.
async fn submit(State(backend): State<Backend>, Path(pool): Path<String>, Query(params): Parameters) -> ApiResult {
    let clusters = backend.complete().await?;
    let listed = params.get("instances").map(String::as_str).unwrap_or_default();
    let names = listed.split(',').map(str::trim).filter(|name| !name.is_empty());
    let read =
        |name: &str| name.parse().or_else(|_| ServerAddr::new(name, MYSQL_PORT)).map_err(|error| error.to_string());
    let servers = names.map(read).collect::<Result<Vec<ServerAddr>, _>>()?;
    let now = clusters.iter().map(|cluster| cluster.seen_at).max().unwrap_or(Timestamp::MIN);
    let until = now.checked_add(POOL_LIFETIME).unwrap_or(Timestamp::MAX);
    for cluster in &clusters {
        let own: Vec<_> = cluster.servers().filter(|addr| servers.contains(addr)).map(ToString::to_string).collect();
        if own.is_empty() && pools(cluster, Some(&pool)).next().is_none() {
            continue;
        }
        let entry = Pool::new(pool.clone(), own, until);
        let change = move |registered: &mut MysqlRegistrationSpec| {
            registered.pools.retain(|old| old.name != entry.name);
            registered.pools.extend(Some(entry.clone()).filter(|entry| !entry.servers.is_empty()));
            Ok(())
        };
        backend.register(&cluster.key, Box::new(change)).await?;
    }
    let unknown = servers.iter().filter(|addr| cluster::of_server(&clusters, addr).is_none());
    let unknown: Vec<_> = unknown.map(ToString::to_string).collect();
    let message = match unknown.as_slice() {
        [] => format!("Applied {pool} pool instances"),
        _ => format!(
            "Applied {pool} pool instances, except these servers that belong to no cluster: {}",
            unknown.join(", ")
        ),
    };
    Ok(success(message, pool))
}
