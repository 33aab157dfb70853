//! Resolution of user-supplied names to clusters and servers. Read-only calls also accept partial names and DNS names
//! that resolve to a known server. Write calls require a full name that Baton knows, because DNS can change at any
//! moment and a partial name can match several servers.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

use baton_api::v1alpha1::mysql_cluster::MYSQL_PORT;
use baton_core::model::id::ServerAddr;
use futures::future::try_join_all;
use tokio::{net::lookup_host, sync::Semaphore, time::timeout};

use super::{
    Backend,
    cluster::{self, Cluster},
};

/// Timeout of a DNS lookup.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);
/// Lifetime of a cached DNS result.
const CACHE_TTL: Duration = Duration::from_secs(10);
/// Limits concurrent DNS lookups, including those whose client has disconnected. Each lookup occupies a blocking
/// thread, and threads must remain available for the lookups of a failover.
static LOOKUPS: Semaphore = Semaphore::const_new(8);
/// DNS cache: the lookup time and IP addresses of each host name.
static CACHE: Mutex<BTreeMap<String, (Instant, Vec<IpAddr>)>> = Mutex::new(BTreeMap::new());

/// Returns the cached addresses of a host, unless they have expired at `now`.
pub(super) fn cache_get(host: &str, now: Instant) -> Option<Vec<IpAddr>> {
    let found = CACHE.lock().unwrap_or_else(PoisonError::into_inner);
    found.get(host).filter(|(at, _)| now.duration_since(*at) < CACHE_TTL).map(|(_, ips)| ips.clone())
}

/// Caches the addresses of a host and evicts expired entries.
pub(super) fn cache_insert(host: String, ips: Vec<IpAddr>, now: Instant) {
    let mut found = CACHE.lock().unwrap_or_else(PoisonError::into_inner);
    found.retain(|_, (at, _)| now.duration_since(*at) < CACHE_TTL);
    found.insert(host, (now, ips));
}

/// Resolves a host name to its IP addresses. Returns an empty list if the name does not resolve.
///
/// # Errors
/// Fails if the lookup times out.
pub async fn lookup(host: &str) -> Result<Vec<IpAddr>, String> {
    if let Some(ips) = cache_get(host, Instant::now()) {
        return Ok(ips);
    }
    let name = host.to_owned();
    let found = async {
        let permit = LOOKUPS.acquire().await.ok()?;
        // A started lookup cannot be canceled, so a separate task holds the permit until the lookup ends.
        let found = tokio::spawn(async move {
            let found = lookup_host((name.clone(), 0)).await;
            drop(permit);
            let ips: Vec<_> = found.map(|all| all.map(|socket| socket.ip()).collect()).unwrap_or_default();
            if !ips.is_empty() {
                cache_insert(name, ips.clone(), Instant::now());
            }
            ips
        });
        found.await.ok()
    };
    let found = timeout(LOOKUP_TIMEOUT, found).await.ok().flatten();
    found.ok_or_else(|| format!("DNS lookup of {host} timed out; try again"))
}

/// Returns the IP addresses of `host`, which may itself be an IP address.
pub(super) async fn addresses(backend: &Backend, host: &str) -> Result<Vec<IpAddr>, String> {
    match host.parse() {
        Ok(ip) => Ok(vec![ip]),
        Err(_) => backend.addresses(host).await,
    }
}

/// Returns the known servers that have the same port as `name` and share an IP address with it.
async fn servers_at(
    backend: &Backend,
    clusters: &[Cluster],
    name: &ServerAddr,
) -> Result<BTreeSet<ServerAddr>, String> {
    let own = addresses(backend, name.host()).await?;
    if own.is_empty() {
        return Ok(BTreeSet::new());
    }
    let servers = clusters.iter().flat_map(Cluster::servers).filter(|addr| addr.port() == name.port());
    let servers: BTreeSet<_> = servers.cloned().collect();
    let all = try_join_all(servers.iter().map(|addr| addresses(backend, addr.host()))).await?;
    let same = servers.into_iter().zip(all).filter(|(_, ips)| ips.iter().any(|ip| own.contains(ip)));
    Ok(same.map(|(addr, _)| addr).collect())
}

/// Finds a server and its cluster for a read-only call: by exact name, by a prefix of the host name, or through DNS.
pub(super) async fn server<'a>(
    backend: &Backend,
    clusters: &'a [Cluster],
    named: &(String, String),
) -> Result<(&'a Cluster, ServerAddr), String> {
    let unknown = match cluster::server_by_prefix(clusters, named) {
        Err(unknown) => unknown,
        found => return found,
    };
    let Ok(name) = format!("{}:{}", named.0, named.1).parse::<ServerAddr>() else { return Err(unknown) };
    let found = servers_at(backend, clusters, &name).await?;
    cluster::one_of(clusters, &name, &found)?.ok_or(unknown)
}

/// Returns the clusters to search for `name`. If `name` is the full name of some clusters, only those are needed.
/// Otherwise the complete list is required, because a cluster that does not respond might be the match.
async fn among(backend: &Backend, name: &str) -> Result<Vec<Cluster>, String> {
    let clusters = backend.about(name).await?;
    if clusters.iter().any(|cluster| cluster.named_by(name).is_some()) {
        return Ok(clusters);
    }
    all_for(backend, name).await
}

async fn all_for(backend: &Backend, name: &str) -> Result<Vec<Cluster>, String> {
    backend.complete().await.map_err(|missing| format!("no responding cluster is named {name:?}: {missing}"))
}

/// Finds the cluster for a write call. `name` must be the full name of the cluster or of one of its servers.
pub(super) async fn find_exact(backend: &Backend, name: &str) -> Result<Cluster, String> {
    let name = name.trim();
    if let Some(found) = cluster::named(&backend.about(name).await?, name)? {
        return Ok(found.clone());
    }
    // The complete list of clusters may be slightly stale, so it only determines the error message and is never used to
    // select a cluster.
    all_for(backend, name).await?;
    Err(format!("{} (a call that changes a cluster needs its full name)", unknown_cluster(name)))
}

/// Returns orchestrator's message for an unknown cluster. Percona's and bitpoke's operators match its text.
fn unknown_cluster(hint: &str) -> String {
    format!("Unable to determine cluster name. clusterHint={hint}")
}

/// Finds the cluster for a read-only call: by full name, by a substring of exactly one server's address, or by a DNS
/// name that resolves to the cluster's servers.
pub(crate) async fn find(backend: &Backend, hint: &str) -> Result<Cluster, String> {
    let hint = hint.trim();
    let clusters = among(backend, hint).await?;
    if let Some(found) = cluster::named(&clusters, hint)?.or_else(|| cluster::with_part(&clusters, hint)) {
        return Ok(found.clone());
    }
    let unknown = unknown_cluster(hint);
    let name = hint.parse().or_else(|_| ServerAddr::new(hint, MYSQL_PORT));
    let Ok(name) = name else { return Err(unknown) };
    let found = servers_at(backend, &clusters, &name).await?;
    let matching: Vec<_> =
        clusters.iter().filter(|cluster| cluster.servers().any(|addr| found.contains(addr))).collect();
    cluster::only(&matching, hint)?.cloned().ok_or(unknown)
}
