//! A cluster as the orchestrator API presents it, and the lookup of clusters and servers by name. orchestrator names a
//! cluster after its primary, but several other names also identify it.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

use baton_api::v1alpha1::{
    MysqlFailover, MysqlRegistrationSpec,
    mysql_cluster::{MYSQL_PORT, Maintenance},
    mysql_registration::MaintenanceWindow,
};
use baton_core::{
    model::{
        id::{ClusterKey, ServerAddr},
        observation::Observation,
        policy::Mode,
        time::Mono,
    },
    report::live::lag_s,
};
use baton_engine::cluster_state::ClusterState;
use jiff::Timestamp;
use schemars::JsonSchema;
use serde::Serialize;

/// Replication lag, in seconds, above which a replica is reported as a problem. Matches orchestrator's
/// `ReasonableReplicationLagSeconds`.
const LAG_MAX_S: u64 = 10;

/// The data that the API has about one cluster.
#[derive(Debug, Clone)]
pub struct Cluster {
    /// Namespace and name of the `MysqlCluster`.
    pub key: ClusterKey,
    /// Cached cluster state from the cluster's task.
    pub picture: Arc<ClusterState>,
    /// Domain name that clients use for writes.
    pub domain: String,
    /// Failover records, newest first.
    pub records: Arc<Vec<MysqlFailover>>,
    /// Current spec of the cluster's `MysqlRegistration`.
    pub registered: Arc<MysqlRegistrationSpec>,
    /// `spec.maintenance` of the `MysqlCluster`.
    pub maintenance: Vec<Maintenance>,
    /// Consul keys that point to the primary.
    pub keys: BTreeSet<String>,
    /// Wall-clock time that corresponds to `picture.snapshot.at`.
    pub seen_at: Timestamp,
}

/// Host and port of a server. An empty host with port 0 means no server.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema, Default)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Key {
    /// Host name or IP address.
    pub(crate) hostname: String,
    /// TCP port.
    pub(crate) port: u16,
}

impl From<&ServerAddr> for Key {
    fn from(addr: &ServerAddr) -> Self {
        Self { hostname: addr.host().to_owned(), port: addr.port() }
    }
}

impl From<Option<&ServerAddr>> for Key {
    fn from(addr: Option<&ServerAddr>) -> Self {
        addr.map(Self::from).unwrap_or_default()
    }
}

/// The way in which a full name matches a cluster, from the strongest match to the weakest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum NameMatch {
    /// The name is `namespace:name` or `namespace/name` of the MysqlCluster, which is unique.
    Key,
    /// The name is the cluster's configured name, as opposed to an alias or a server address.
    Name,
    /// The name is the host and port of one of the cluster's servers. A host without a port implies 3306, as in
    /// orchestrator.
    Server,
    /// The name is the host of one of the cluster's servers, whose port is not 3306. Other clusters may have servers on
    /// that host too.
    Host,
    /// The name is the alias in the cluster's MysqlRegistration. An alias never takes precedence over another name.
    Alias,
}

impl NameMatch {
    /// Like [`Self::of`], but also matches the cluster's namespaced name and registered alias.
    pub fn of_cluster<'a>(
        name: &str,
        (key, alias): (&ClusterKey, Option<&str>),
        called: bool,
        servers: impl IntoIterator<Item = &'a ServerAddr>,
    ) -> Option<Self> {
        // Never parse `host:port` as `namespace:name`. Otherwise a MysqlCluster `3306` in the namespace `db-1` would
        // shadow the server `db-1:3306`.
        let qualified =
            name.split_once('/').or_else(|| name.split_once(':').filter(|(_, it)| it.parse::<u16>().is_err()));
        if qualified == Some((key.namespace.as_str(), key.name.as_str())) {
            return Some(Self::Key);
        }
        Self::of(name, called, servers).or_else(|| (alias == Some(name)).then_some(Self::Alias))
    }

    /// Returns how `name` matches a cluster with these servers, or `None` if it does not match. `called` is true if
    /// `name` is the cluster's own name.
    pub fn of<'a>(name: &str, called: bool, servers: impl IntoIterator<Item = &'a ServerAddr>) -> Option<Self> {
        if called {
            return Some(Self::Name);
        }
        let (whole, default_port) = (name.parse::<ServerAddr>().ok(), ServerAddr::new(name, MYSQL_PORT).ok());
        let by = |addr: &ServerAddr| {
            let host = default_port.as_ref().is_some_and(|default_port| default_port.host() == addr.host());
            let server = whole.as_ref() == Some(addr) || default_port.as_ref() == Some(addr);
            if server { Some(Self::Server) } else { host.then_some(Self::Host) }
        };
        servers.into_iter().filter_map(by).min()
    }
}

/// Summary of a cluster, as returned by `cluster-info`.
#[derive(Debug, Clone, PartialEq, Serialize, JsonSchema, Default)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ClusterInfo {
    pub(super) cluster_name: String,
    cluster_alias: String,
    cluster_domain: String,
    count_instances: usize,
    heuristic_lag: u64,
    has_automated_master_recovery: bool,
    has_automated_intermediate_master_recovery: bool,
}

impl Cluster {
    /// Returns the primary. If no primary is known, returns the server with the most direct replicas.
    pub fn primary(&self) -> Option<&ServerAddr> {
        let known = self.picture.snapshot.primary.as_ref().or_else(|| self.picture.topology().primary.as_ref());
        known.or_else(|| {
            let members = self.picture.topology().members.iter();
            members.max_by_key(|(_, member)| member.replicas.len()).map(|(addr, _)| addr)
        })
    }

    /// Returns the primary's `host:port`, which is how orchestrator names a cluster. A cluster without servers is named
    /// by its alias.
    pub fn name(&self) -> String {
        self.primary().map_or_else(|| self.alias().to_owned(), ToString::to_string)
    }

    /// Returns the registered alias, or else the configured cluster name.
    pub fn alias(&self) -> &str {
        self.registered.alias.as_deref().unwrap_or(&self.picture.policy.cluster_name)
    }

    /// Checks whether `name` is the cluster's registered alias or configured name.
    pub fn is_called(&self, name: &str) -> bool {
        self.alias() == name || self.picture.policy.cluster_name == name
    }

    /// Returns a server's downtime or maintenance entry from the `MysqlRegistration`, or else from `spec.maintenance`.
    pub(crate) fn maintenance_window(&self, addr: &ServerAddr) -> Option<MaintenanceWindow> {
        let server = addr.to_string();
        let mut registered = self.registered.downtimes.iter().chain(&self.registered.maintenance);
        if let Some(window) = registered.find(|window| window.server == server) {
            return Some(window.clone());
        }
        // A host without a port matches all servers on that host.
        let matches = |text: &String| {
            text.eq_ignore_ascii_case(&server) || text.trim_matches(['[', ']']).eq_ignore_ascii_case(addr.host())
        };
        let applies = |entry: &&Maintenance| entry.until.0 > self.seen_at && entry.servers.iter().any(matches);
        let last = self.maintenance.iter().filter(applies).max_by_key(|entry| entry.until.0)?;
        let owner = last.owner.clone().unwrap_or_default();
        // `spec.maintenance` has no start time, so use the current time.
        Some(MaintenanceWindow::new(server, self.seen_at, last.until.0, owner, last.reason.clone()))
    }

    /// Returns the cluster's servers, sorted by host and port.
    pub fn servers(&self) -> impl Iterator<Item = &ServerAddr> {
        self.picture.snapshot.servers.keys()
    }

    /// Converts a monotonic time to wall-clock time.
    pub fn time(&self, at: Mono) -> Timestamp {
        let ago = i64::try_from(self.picture.snapshot.at.since_ms(at)).unwrap_or(i64::MAX);
        Timestamp::from_millisecond(self.seen_at.as_millisecond().saturating_sub(ago)).unwrap_or(self.seen_at)
    }

    /// Builds the `cluster-info` response.
    pub(super) fn info(&self) -> ClusterInfo {
        let failover = &self.picture.policy.failover;
        let acts = |mode| mode == Mode::Automatic && !self.picture.policy.paused;
        let lags = self.picture.snapshot.servers.values().filter_map(|state| lag_s(state.last.as_ref()?));
        ClusterInfo {
            cluster_name: self.name(),
            cluster_alias: self.alias().to_owned(),
            cluster_domain: self.domain.clone(),
            count_instances: self.picture.snapshot.servers.len(),
            heuristic_lag: lags.max().unwrap_or_default(),
            has_automated_master_recovery: acts(failover.mode),
            has_automated_intermediate_master_recovery: acts(failover.intermediate),
        }
    }

    /// Returns how a full name matches this cluster, or `None` if it does not match.
    pub(super) fn named_by(&self, name: &str) -> Option<NameMatch> {
        let by_head = self.primary().is_some_and(|head| head.to_string().eq_ignore_ascii_case(name));
        let called = self.picture.policy.cluster_name == name;
        let by = NameMatch::of_cluster(name, (&self.key, self.registered.alias.as_deref()), called, self.servers());
        by.into_iter().chain(by_head.then_some(NameMatch::Server)).min()
    }

    /// Returns a sort key for choosing among clusters that list the same server; the lowest wins. A cluster in any
    /// namespace can list any address, so a cluster that has successfully probed the server is preferred.
    fn preference(&self, is_server: impl Fn(&ServerAddr) -> bool) -> (bool, bool) {
        let snapshot = &self.picture.snapshot;
        let probed = snapshot.servers.iter().any(|(addr, state)| state.last.is_some() && is_server(addr));
        (!probed, !snapshot.primary.as_ref().is_some_and(is_server))
    }
}

/// Finds the cluster that best matches a full name. Returns `None` if no cluster matches.
///
/// # Errors
/// Fails if several clusters match equally well.
pub(super) fn named<'a>(clusters: &'a [Cluster], name: &str) -> Result<Option<&'a Cluster>, String> {
    let rank = |cluster: &Cluster| {
        let by = cluster.named_by(name)?;
        Some((by, cluster.preference(|addr| by == NameMatch::Server && NameMatch::of(name, false, [addr]) == Some(by))))
    };
    let best = clusters.iter().filter_map(rank).min();
    let found = clusters.iter().filter(|cluster| best.is_some() && rank(cluster) == best);
    only(&found.collect::<Vec<_>>(), name)
}

/// Finds the cluster of the only server whose address contains `part`. An IP address never matches as a substring, so
/// 10.0.0.1 does not find 10.0.0.15.
pub(super) fn with_part<'a>(clusters: &'a [Cluster], part: &str) -> Option<&'a Cluster> {
    let part = part.to_ascii_lowercase();
    if part.is_empty() || part.parse::<IpAddr>().is_ok() || part.parse::<ServerAddr>().is_ok_and(|addr| is_ip(&addr)) {
        return None;
    }
    let servers = clusters.iter().flat_map(|cluster| cluster.servers().map(move |addr| (cluster, addr)));
    let mut found = servers.filter(|(_, addr)| addr.to_string().contains(&part)).map(|(cluster, _)| cluster);
    found.next().filter(|_| found.next().is_none())
}

/// Returns the only cluster in `found`, or `None` if `found` is empty.
///
/// # Errors
/// Fails if `found` has several clusters, which makes `name` ambiguous.
pub(super) fn only<'a>(found: &[&'a Cluster], name: &str) -> Result<Option<&'a Cluster>, String> {
    if found.len() > 1 {
        return Err(ambiguous(name, found.iter().map(|cluster| &cluster.key)));
    }
    Ok(found.first().copied())
}

/// Builds the error message for an ambiguous name, which lists the matching clusters.
pub fn ambiguous<'a>(name: &str, clusters: impl Iterator<Item = &'a ClusterKey>) -> String {
    let keys: Vec<_> = clusters.map(ToString::to_string).collect();
    format!("{name} matches several clusters: {}; select one as NAMESPACE:NAME", keys.join(", "))
}

fn is_ip(addr: &ServerAddr) -> bool {
    addr.host().parse::<IpAddr>().is_ok()
}

/// Finds a server and its cluster by the exact host and port in a request path.
///
/// # Errors
/// Returns orchestrator's error message if the server is unknown.
pub(super) fn server<'a>(
    clusters: &'a [Cluster],
    (host, port): &(String, String),
) -> Result<(&'a Cluster, ServerAddr), String> {
    let name = format!("{host}:{port}");
    let addr = name.parse::<ServerAddr>().ok();
    let found = addr.and_then(|addr| Some((of_server(clusters, &addr)?, addr)));
    found.ok_or_else(|| format!("Cannot read instance: {name}"))
}

/// Finds a server and its cluster for a read-only call. Besides the exact host, accepts an unambiguous prefix that ends
/// before a dot, such as `db-1` for `db-1.example.com`.
pub(super) fn server_by_prefix<'a>(
    clusters: &'a [Cluster],
    named: &(String, String),
) -> Result<(&'a Cluster, ServerAddr), String> {
    let unknown = match server(clusters, named) {
        Err(unknown) => unknown,
        found => return found,
    };
    let requested = format!("{}:{}", named.0, named.1).parse::<ServerAddr>().ok();
    let Some(requested) = requested.filter(|requested| !is_ip(requested)) else { return Err(unknown) };
    let start = format!("{}.", requested.host());
    let has_prefix =
        |addr: &&ServerAddr| addr.host().starts_with(&start) && addr.port() == requested.port() && !is_ip(addr);
    let found: BTreeSet<_> = clusters.iter().flat_map(Cluster::servers).filter(has_prefix).cloned().collect();
    one_of(clusters, &requested, &found)?.ok_or(unknown)
}

/// Returns the only server in `found` and its cluster, or `None` if `found` is empty.
///
/// # Errors
/// Fails if `found` has several servers, which makes `name` ambiguous.
pub(super) fn one_of<'a>(
    clusters: &'a [Cluster],
    name: &ServerAddr,
    found: &BTreeSet<ServerAddr>,
) -> Result<Option<(&'a Cluster, ServerAddr)>, String> {
    if found.len() > 1 {
        let names: Vec<_> = found.iter().map(ToString::to_string).collect();
        return Err(format!("{name} matches several servers: {}", names.join(", ")));
    }
    Ok(found.first().and_then(|addr| Some((of_server(clusters, addr)?, addr.clone()))))
}

/// Finds the cluster that contains `server`. If several clusters list the address, prefers one that has successfully
/// probed it.
pub(super) fn of_server<'a>(clusters: &'a [Cluster], server: &ServerAddr) -> Option<&'a Cluster> {
    let listing = clusters.iter().filter(|cluster| cluster.picture.snapshot.servers.contains_key(server));
    listing.min_by_key(|cluster| cluster.preference(|addr| addr == server))
}

/// Checks whether a replica lags enough to be reported as a problem.
pub(super) fn lags(probe: &Observation) -> bool {
    lag_s(probe).is_some_and(|lag_s| lag_s > LAG_MAX_S)
}
