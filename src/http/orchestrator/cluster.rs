//! A cluster as orchestrator's API knows it: named after its primary, found by many names.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

use jiff::Timestamp;
use schemars::JsonSchema;
use serde::Serialize;

use crate::{
    api::{
        MysqlFailover, MysqlRegistrationSpec,
        mysql_cluster::{MYSQL_PORT, Maintenance},
        mysql_registration::Rest,
    },
    core::{
        id::{ClusterKey, ServerAddr},
        live::lag_s,
        observation::Observation,
        policy::Mode,
        time::Mono,
    },
    engine::picture::Picture,
};

/// A replica that is further behind has a problem, in seconds; orchestrator's `ReasonableReplicationLagSeconds`.
const LAG_MAX_S: u64 = 10;

/// One cluster with what the API tells of it.
#[derive(Debug, Clone)]
pub struct Cluster {
    /// Its resource.
    pub key: ClusterKey,
    /// What its task knows.
    pub picture: Arc<Picture>,
    /// Where clients write.
    pub domain: String,
    /// Its recoveries, newest first.
    pub records: Arc<Vec<MysqlFailover>>,
    /// What is registered of it now.
    pub registered: Arc<MysqlRegistrationSpec>,
    /// `spec.maintenance` of its resource.
    pub maintenance: Vec<Maintenance>,
    /// Keys in Consul that lead to its primary.
    pub keys: BTreeSet<String>,
    /// What the clock of people showed at `picture.snapshot.at`.
    pub seen_at: Timestamp,
}

/// A server as orchestrator names it; of none both fields are empty.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema, Default)]
#[serde(rename_all = "PascalCase")]
pub struct Key {
    /// Host name or address.
    pub hostname: String,
    /// Port.
    pub port: u16,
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

/// How a whole name means a cluster, the surest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum By {
    /// It is `namespace:name` or `namespace/name` of the MysqlCluster, which no other cluster can have.
    Key,
    /// It is its own.
    Name,
    /// One of its servers has this host and port. A host alone means the usual port, as in orchestrator.
    Server,
    /// One of its servers has this host, with another port. Those of other clusters may have it, too.
    Host,
    /// It is the alias in its MysqlRegistration. An alias never displaces another name.
    Alias,
}

impl By {
    /// Like [`Self::of`], but also for the key and the registered alias of the cluster.
    pub(crate) fn of_cluster<'a>(
        name: &str,
        (key, alias): (&ClusterKey, Option<&str>),
        called: bool,
        servers: impl IntoIterator<Item = &'a ServerAddr>,
    ) -> Option<Self> {
        // An address is never a key, or the object `3306` in the namespace `db-1` would displace a server.
        let qualified =
            name.split_once('/').or_else(|| name.split_once(':').filter(|(_, it)| it.parse::<u16>().is_err()));
        if qualified == Some((key.namespace.as_str(), key.name.as_str())) {
            return Some(Self::Key);
        }
        Self::of(name, called, servers).or_else(|| (alias == Some(name)).then_some(Self::Alias))
    }

    /// How a whole name means a cluster that has these servers, and is called so or not; `None`: it does not.
    #[must_use]
    pub fn of<'a>(name: &str, called: bool, servers: impl IntoIterator<Item = &'a ServerAddr>) -> Option<Self> {
        if called {
            return Some(Self::Name);
        }
        let (whole, usual) = (name.parse::<ServerAddr>().ok(), ServerAddr::new(name, MYSQL_PORT).ok());
        let by = |addr: &ServerAddr| {
            let host = usual.as_ref().is_some_and(|usual| usual.host() == addr.host());
            let server = whole.as_ref() == Some(addr) || usual.as_ref() == Some(addr);
            if server { Some(Self::Server) } else { host.then_some(Self::Host) }
        };
        servers.into_iter().filter_map(by).min()
    }
}

/// What `cluster-info` tells.
#[derive(Debug, Clone, PartialEq, Serialize, JsonSchema, Default)]
#[serde(rename_all = "PascalCase")]
pub struct ClusterInfo {
    pub(super) cluster_name: String,
    cluster_alias: String,
    cluster_domain: String,
    count_instances: usize,
    heuristic_lag: u64,
    has_automated_master_recovery: bool,
    has_automated_intermediate_master_recovery: bool,
}

impl Cluster {
    /// The primary; while none is known, the server at the head of most others.
    #[must_use]
    pub fn head(&self) -> Option<&ServerAddr> {
        let known = self.picture.snapshot.primary.as_ref().or_else(|| self.picture.topology().primary.as_ref());
        known.or_else(|| {
            let members = self.picture.topology().members.iter();
            members.max_by_key(|(_, member)| member.replicas.len()).map(|(addr, _)| addr)
        })
    }

    /// `host:port` of the primary, which is how orchestrator names a cluster.
    #[must_use]
    pub fn name(&self) -> String {
        self.head().map_or_else(|| self.alias().to_owned(), ToString::to_string)
    }

    /// The name that people gave it.
    #[must_use]
    pub fn alias(&self) -> &str {
        self.registered.alias.as_deref().unwrap_or(&self.picture.policy.cluster_name)
    }

    /// Whether people gave it that name.
    #[must_use]
    pub fn is_called(&self, name: &str) -> bool {
        self.alias() == name || self.picture.policy.cluster_name == name
    }

    /// For how long and why a server is left alone, if somebody wrote that down.
    #[must_use]
    pub fn rest(&self, addr: &ServerAddr) -> Option<Rest> {
        let server = addr.to_string();
        let mut registered = self.registered.downtimes.iter().chain(&self.registered.maintenance);
        if let Some(rest) = registered.find(|rest| rest.server == server) {
            return Some(rest.clone());
        }
        // A host alone means all its servers.
        let means = |text: &String| {
            text.eq_ignore_ascii_case(&server) || text.trim_matches(['[', ']']).eq_ignore_ascii_case(addr.host())
        };
        let counts = |entry: &&Maintenance| entry.until.0 > self.seen_at && entry.servers.iter().any(means);
        let last = self.maintenance.iter().filter(counts).max_by_key(|entry| entry.until.0)?;
        let owner = last.owner.clone().unwrap_or_default();
        // The resource does not say since when.
        Some(Rest::new(server, self.seen_at, last.until.0, owner, last.reason.clone()))
    }

    /// Its servers by host and port.
    pub fn servers(&self) -> impl Iterator<Item = &ServerAddr> {
        self.picture.snapshot.servers.keys()
    }

    /// When something was, on the clock of people.
    #[must_use]
    pub fn time(&self, at: Mono) -> Timestamp {
        let ago = i64::try_from(self.picture.snapshot.at.since_ms(at)).unwrap_or(i64::MAX);
        Timestamp::from_millisecond(self.seen_at.as_millisecond().saturating_sub(ago)).unwrap_or(self.seen_at)
    }

    /// What `cluster-info` tells of it.
    #[must_use]
    pub fn info(&self) -> ClusterInfo {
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

    /// How a whole name means it; `None`: it does not.
    pub(super) fn named_by(&self, name: &str) -> Option<By> {
        let by_head = self.head().is_some_and(|head| head.to_string().eq_ignore_ascii_case(name));
        let called = self.picture.policy.cluster_name == name;
        let by = By::of_cluster(name, (&self.key, self.registered.alias.as_deref()), called, self.servers());
        by.into_iter().chain(by_head.then_some(By::Server)).min()
    }

    /// Ranks the clusters that list one server, best first. A cluster of any namespace can list any address, so the one
    /// whose probes have succeeded there comes first.
    fn standing(&self, is_server: impl Fn(&ServerAddr) -> bool) -> (bool, bool) {
        let snapshot = &self.picture.snapshot;
        let probed = snapshot.servers.iter().any(|(addr, state)| state.last.is_some() && is_server(addr));
        (!probed, !snapshot.primary.as_ref().is_some_and(is_server))
    }
}

/// The cluster that a whole name means; `None`: there is none.
///
/// # Errors
/// There are several.
pub(super) fn named<'a>(clusters: &'a [Cluster], name: &str) -> Result<Option<&'a Cluster>, String> {
    let rank = |cluster: &Cluster| {
        let by = cluster.named_by(name)?;
        Some((by, cluster.standing(|addr| by == By::Server && By::of(name, false, [addr]) == Some(by))))
    };
    let best = clusters.iter().filter_map(rank).min();
    let found = clusters.iter().filter(|cluster| best.is_some() && rank(cluster) == best);
    only(&found.collect::<Vec<_>>(), name)
}

/// The cluster of the one server that has `part` in its address. An IP address is no part of another one: 10.0.0.1 is not
/// 10.0.0.15.
pub(super) fn with_part<'a>(clusters: &'a [Cluster], part: &str) -> Option<&'a Cluster> {
    let part = part.to_ascii_lowercase();
    if part.is_empty() || part.parse::<IpAddr>().is_ok() || part.parse::<ServerAddr>().is_ok_and(|addr| is_ip(&addr)) {
        return None;
    }
    let servers = clusters.iter().flat_map(|cluster| cluster.servers().map(move |addr| (cluster, addr)));
    let mut found = servers.filter(|(_, addr)| addr.to_string().contains(&part)).map(|(cluster, _)| cluster);
    found.next().filter(|_| found.next().is_none())
}

/// The one cluster that a name may mean; `None`: there is none.
///
/// # Errors
/// There are several.
pub(super) fn only<'a>(found: &[&'a Cluster], name: &str) -> Result<Option<&'a Cluster>, String> {
    if found.len() > 1 {
        return Err(ambiguous(name, found.iter().map(|cluster| &cluster.key)));
    }
    Ok(found.first().copied())
}

/// The error for a name that several clusters have, with the choices.
pub(crate) fn ambiguous<'a>(name: &str, clusters: impl Iterator<Item = &'a ClusterKey>) -> String {
    let keys: Vec<_> = clusters.map(ToString::to_string).collect();
    format!("{name} means several clusters: {}; select one as NAMESPACE:NAME", keys.join(", "))
}

fn is_ip(addr: &ServerAddr) -> bool {
    addr.host().parse::<IpAddr>().is_ok()
}

/// The server that a path names, and its cluster.
///
/// # Errors
/// There is none, in orchestrator's words.
pub fn server<'a>(
    clusters: &'a [Cluster],
    (host, port): &(String, String),
) -> Result<(&'a Cluster, ServerAddr), String> {
    let name = format!("{host}:{port}");
    let addr = name.parse::<ServerAddr>().ok();
    let found = addr.and_then(|addr| Some((of_server(clusters, &addr)?, addr)));
    found.ok_or_else(|| format!("Cannot read instance: {name}"))
}

/// The same for calls that only read: the beginning of its name up to a dot is enough, where one server alone has that.
pub(super) fn server_in_short<'a>(
    clusters: &'a [Cluster],
    named: &(String, String),
) -> Result<(&'a Cluster, ServerAddr), String> {
    let unknown = match server(clusters, named) {
        Err(unknown) => unknown,
        found => return found,
    };
    let asked = format!("{}:{}", named.0, named.1).parse::<ServerAddr>().ok();
    let Some(asked) = asked.filter(|asked| !is_ip(asked)) else { return Err(unknown) };
    let start = format!("{}.", asked.host());
    let begins = |addr: &&ServerAddr| addr.host().starts_with(&start) && addr.port() == asked.port() && !is_ip(addr);
    let found: BTreeSet<_> = clusters.iter().flat_map(Cluster::servers).filter(begins).cloned().collect();
    one_of(clusters, &asked, &found)?.ok_or(unknown)
}

/// The one server that a name may mean, and its cluster; `None`: there is none.
///
/// # Errors
/// There are several.
pub(super) fn one_of<'a>(
    clusters: &'a [Cluster],
    name: &ServerAddr,
    found: &BTreeSet<ServerAddr>,
) -> Result<Option<(&'a Cluster, ServerAddr)>, String> {
    if found.len() > 1 {
        let names: Vec<_> = found.iter().map(ToString::to_string).collect();
        return Err(format!("{name} means several servers: {}", names.join(", ")));
    }
    Ok(found.first().and_then(|addr| Some((of_server(clusters, addr)?, addr.clone()))))
}

/// The cluster of a server, by its address; a host name without port means the usual one.
#[must_use]
pub fn of_server<'a>(clusters: &'a [Cluster], server: &ServerAddr) -> Option<&'a Cluster> {
    let listing = clusters.iter().filter(|cluster| cluster.picture.snapshot.servers.contains_key(server));
    listing.min_by_key(|cluster| cluster.standing(|addr| addr == server))
}

/// Whether a replica is so far behind that it is a problem.
pub(super) fn lags(seen: &Observation) -> bool {
    lag_s(seen).is_some_and(|lag_s| lag_s > LAG_MAX_S)
}
