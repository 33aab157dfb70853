//! Clusters and servers by the names that people have for them. Calls that read go by parts of names, too, and by names that
//! lead to the same address. What changes something wants whole names that Baton knows: a name may lead elsewhere a moment
//! later, and a part of one is in several.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

use futures::future::try_join_all;
use tokio::{net::lookup_host, sync::Semaphore, time::timeout};

use super::{
    World,
    cluster::{self, Cluster},
};
use crate::{api::mysql_cluster::MYSQL_PORT, core::id::ServerAddr};

/// Longest wait for the addresses of a host.
const PATIENCE: Duration = Duration::from_secs(1);
/// A host is not looked up again for so long.
const KEPT: Duration = Duration::from_secs(10);
/// Lookups at the same time, also for callers who have left. Each takes a thread, and those of a failover must find some.
static LOOKUPS: Semaphore = Semaphore::const_new(8);
/// Addresses of hosts, and when they were found.
static FOUND: Mutex<BTreeMap<String, (Instant, Vec<IpAddr>)>> = Mutex::new(BTreeMap::new());

/// What was found out about a host not long before `now`.
pub(super) fn recall(host: &str, now: Instant) -> Option<Vec<IpAddr>> {
    let found = FOUND.lock().unwrap_or_else(PoisonError::into_inner);
    found.get(host).filter(|(at, _)| now.duration_since(*at) < KEPT).map(|(_, ips)| ips.clone())
}

/// Keeps the addresses of a host, and no others that are too old.
pub(super) fn remember(host: String, ips: Vec<IpAddr>, now: Instant) {
    let mut found = FOUND.lock().unwrap_or_else(PoisonError::into_inner);
    found.retain(|_, (at, _)| now.duration_since(*at) < KEPT);
    found.insert(host, (now, ips));
}

/// Addresses of a host by its name; none where it has none.
///
/// # Errors
/// They are not known in time.
pub async fn lookup(host: &str) -> Result<Vec<IpAddr>, String> {
    if let Some(ips) = recall(host, Instant::now()) {
        return Ok(ips);
    }
    let name = host.to_owned();
    let found = async {
        let turn = LOOKUPS.acquire().await.ok()?;
        // One that has begun goes on whether or not somebody waits for it, and so does its turn.
        let found = tokio::spawn(async move {
            let found = lookup_host((name.clone(), 0)).await;
            drop(turn);
            let ips: Vec<_> = found.map(|all| all.map(|socket| socket.ip()).collect()).unwrap_or_default();
            if !ips.is_empty() {
                remember(name, ips.clone(), Instant::now());
            }
            ips
        });
        found.await.ok()
    };
    let found = timeout(PATIENCE, found).await.ok().flatten();
    found.ok_or_else(|| format!("the address of {host} could not be looked up in time: ask again"))
}

/// The same of a host that may be named by its address.
pub(super) async fn addresses(world: &World, host: &str) -> Result<Vec<IpAddr>, String> {
    match host.parse() {
        Ok(ip) => Ok(vec![ip]),
        Err(_) => world.addresses(host).await,
    }
}

/// The known servers to which a name leads.
async fn leads_to(world: &World, clusters: &[Cluster], name: &ServerAddr) -> Result<BTreeSet<ServerAddr>, String> {
    let own = addresses(world, name.host()).await?;
    if own.is_empty() {
        return Ok(BTreeSet::new());
    }
    let servers = clusters.iter().flat_map(Cluster::servers).filter(|addr| addr.port() == name.port());
    let servers: BTreeSet<_> = servers.cloned().collect();
    let all = try_join_all(servers.iter().map(|addr| addresses(world, addr.host()))).await?;
    let same = servers.into_iter().zip(all).filter(|(_, ips)| ips.iter().any(|ip| own.contains(ip)));
    Ok(same.map(|(addr, _)| addr).collect())
}

/// The server that a call reads, and its cluster: by its name, the beginning of that, or another name that leads to it.
pub(super) async fn server<'a>(
    world: &World,
    clusters: &'a [Cluster],
    named: &(String, String),
) -> Result<(&'a Cluster, ServerAddr), String> {
    let unknown = match cluster::server_in_short(clusters, named) {
        Err(unknown) => unknown,
        found => return found,
    };
    let Ok(name) = format!("{}:{}", named.0, named.1).parse::<ServerAddr>() else { return Err(unknown) };
    let found = leads_to(world, clusters, &name).await?;
    cluster::one_of(clusters, &name, &found)?.ok_or(unknown)
}

/// The clusters among which the one is that a name means: those alone that have it as a whole one; where none has, all, because
/// one that does not answer may.
async fn among(world: &World, name: &str) -> Result<Vec<Cluster>, String> {
    let clusters = world.about(name).await?;
    if clusters.iter().any(|cluster| cluster.named_by(name).is_some()) {
        return Ok(clusters);
    }
    all_for(world, name).await
}

async fn all_for(world: &World, name: &str) -> Result<Vec<Cluster>, String> {
    world.complete().await.map_err(|missing| format!("no cluster that answers is called {name:?}: {missing}"))
}

/// The cluster that a call changes, by a whole name: its own, or that of one of its servers.
pub(super) async fn exactly(world: &World, name: &str) -> Result<Cluster, String> {
    let name = name.trim();
    if let Some(found) = cluster::named(&world.about(name).await?, name)? {
        return Ok(found.clone());
    }
    // That list is a moment old: it tells why there is none, and chooses none.
    all_for(world, name).await?;
    Err(format!("{} (a call that changes a cluster needs its full name)", unknown_cluster(name)))
}

/// orchestrator's message for an unknown cluster. Percona's and bitpoke's operators match its text.
fn unknown_cluster(hint: &str) -> String {
    format!("Unable to determine cluster name. clusterHint={hint}")
}

/// The cluster that a call reads: by a whole name, by a part of the name of one server, or by a name that leads to some of its
/// servers.
pub(in crate::http) async fn find(world: &World, hint: &str) -> Result<Cluster, String> {
    let hint = hint.trim();
    let clusters = among(world, hint).await?;
    if let Some(found) = cluster::named(&clusters, hint)?.or_else(|| cluster::with_part(&clusters, hint)) {
        return Ok(found.clone());
    }
    let unknown = unknown_cluster(hint);
    let name = hint.parse().or_else(|_| ServerAddr::new(hint, MYSQL_PORT));
    let Ok(name) = name else { return Err(unknown) };
    let found = leads_to(world, &clusters, &name).await?;
    let led: Vec<_> = clusters.iter().filter(|cluster| cluster.servers().any(|addr| found.contains(addr))).collect();
    cluster::only(&led, hint)?.cloned().ok_or(unknown)
}
