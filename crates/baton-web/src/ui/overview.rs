//! The overview page: a searchable list of all clusters, most urgent first.

use std::collections::BTreeSet;

use askama::Template;
use baton_api::v1alpha1::{MysqlFailover, mysql_failover::LostRole};
use baton_client::render::{
    cluster::condition,
    health::Level,
    hosts::{self, DeadHost},
    instances, record,
};
use baton_core::model::id::ServerAddr;
use baton_engine::cluster_state::ClusterState;
use jiff::Timestamp;

use super::{
    Page, PageData, Part,
    state::{State, Style},
    text,
};
use crate::ui::Cluster;

#[derive(Template)]
#[template(path = "summary.html")]
struct Summary<'a> {
    query: &'a str,
    all: usize,
    shown: usize,
    /// Number of listed clusters at each urgency level.
    counts: Vec<(Level, usize)>,
    has_leader: bool,
    dead_hosts: Vec<DeadHost>,
}

#[derive(Template)]
#[template(path = "row.html")]
struct Row<'a> {
    id: &'a str,
    cluster: &'a Cluster,
    state: State,
    /// Current step of the rollout, if any.
    progress: Option<&'a str>,
    primary: String,
    answering: &'a str,
    lag: String,
    ready: String,
    last: String,
    /// Servers that matched the search.
    found: Vec<String>,
}

/// Renders the list of clusters whose own name or a server's name contains `query`.
pub(super) fn page(data: &PageData, query: &str) -> Page {
    let (typed, query) = (query.trim(), query.trim().to_ascii_lowercase());
    let found = data
        .clusters
        .iter()
        .filter_map(|cluster| Some((State::of(cluster, data.now), cluster, find(cluster, &query)?)));
    let mut found: Vec<_> = found.collect();
    found.sort_by(|(one, a, _), (other, b, _)| one.level.cmp(&other.level).then_with(|| a.key.cmp(&b.key)));
    let levels = found.chunk_by(|(one, ..), (next, ..)| one.level == next.level);
    let counts: Vec<_> = levels.filter_map(|same| Some((same.first()?.0.level, same.len()))).collect();
    let unhealthy = found.iter().filter(|(state, ..)| state.level.is_problem()).count();
    let title = if unhealthy == 0 { "Clusters".to_owned() } else { format!("{unhealthy} unhealthy") };
    let summary = Summary {
        query: typed,
        all: data.clusters.len(),
        shown: found.len(),
        counts,
        has_leader: data.node.has_leader(),
        dead_hosts: hosts::dead(
            data.clusters.iter().filter_map(|it| Some((it.key.to_string(), it.object.status.as_ref()?))),
        ),
    };
    let parts = vec![Part::new("summary", &summary)];
    let rows = found.into_iter().map(|(state, cluster, found)| row(cluster, state, found, data.now)).collect();
    Page { title, parts, rows }
}

/// Matches a cluster against the lowercase `query` and returns the matching servers. The list is empty if the cluster's
/// own name matches or the query is empty. Returns `None` if nothing matches.
fn find(cluster: &Cluster, query: &str) -> Option<Vec<String>> {
    let (spec, status) = (&cluster.object.spec, cluster.object.status.as_ref());
    let matches = |text: &str| text.to_ascii_lowercase().contains(query);
    let observed = status.into_iter().flat_map(|status| [&status.cluster_name, &status.domain]);
    let names = observed.chain([&spec.cluster_name, &spec.domain, &cluster.registered.alias]).flatten();
    if matches(&cluster.key.to_string()) || names.chain(&spec.other_domains).any(|name| matches(name)) {
        return Some(Vec::new());
    }
    let pods = cluster.pod_names();
    let probed = status.into_iter().flat_map(|status| &status.servers);
    let aliased = probed.clone().filter(|server| server.alias.as_deref().is_some_and(matches));
    // A server that was never probed is only in the spec, or among the instances.
    let listed = spec.servers.iter().filter_map(|it| Some(ServerAddr::new(&it.host, it.port).ok()?.to_string()));
    let created = instances::all(&cluster.object).iter().map(|it| it.address.as_ref().unwrap_or(&it.name).clone());
    let labels = probed.map(|server| server.address.clone()).chain(listed).chain(created).map(|it| pods.label(it));
    let found = labels.filter(|label| matches(label)).chain(aliased.map(|server| pods.label(&server.address)));
    Some(Vec::from_iter(BTreeSet::from_iter(found))).filter(|found| !found.is_empty())
}

/// Returns the start of the last failover that promoted a server. Switchovers do not count.
fn last_failover(cluster: &Cluster) -> Option<Timestamp> {
    let counts = |it: &&MysqlFailover| {
        let is_failover = it.spec.role == LostRole::Primary && !it.is_first_start() && !record::is_switchover(it);
        is_failover && record::phase(it).is_some_and(|phase| phase.promoted())
    };
    // The status keeps the time after the record has been deleted.
    let stored = cluster.object.status.as_ref().and_then(|status| status.last_failover_time.as_ref());
    cluster.records.iter().filter(counts).filter_map(MysqlFailover::began).chain(stored.map(|time| time.0)).max()
}

fn row(cluster: &Cluster, state: State, found: Vec<String>, now: Timestamp) -> Part {
    let status = cluster.object.status.as_ref();
    let ready = condition(&cluster.object, "FailoverReady").filter(|_| instances::inactive(&cluster.object).is_none());
    let ready = ready.map(|ready| match ready.status.as_str() {
        "True" => "yes".to_owned(),
        "False" => format!("no: {}", ready.reason),
        _ => format!("unknown: {}", ready.reason),
    });
    let id = cluster.key.to_string();
    let row = Row {
        id: &id,
        cluster,
        state,
        progress: super::instances::progress(&cluster.object),
        primary: cluster.pod_names().label(status.and_then(|status| status.primary.as_deref()).unwrap_or_default()),
        answering: status.and_then(|status| status.answering.as_deref()).unwrap_or_default(),
        lag: cluster
            .picture
            .as_deref()
            .and_then(ClusterState::worst_lag)
            .map(|lag_s| format!("{lag_s} s"))
            .unwrap_or_default(),
        ready: ready.unwrap_or_default(),
        last: text::ago(last_failover(cluster), now),
        found,
    };
    Part::new(id.clone(), &row)
}
