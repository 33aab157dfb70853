//! The overview page: a searchable list of all clusters, most urgent first.

use askama::Template;
use baton_client::render::{cluster::condition, instances};
use jiff::Timestamp;

use super::{
    Page, PageData, Part,
    state::{Level, State},
    text,
};
use crate::{engine::cluster_state::ClusterState, http::ui::Cluster};

#[derive(Template)]
#[template(path = "summary.html")]
struct Summary<'a> {
    query: &'a str,
    all: usize,
    shown: usize,
    /// Number of listed clusters at each urgency level.
    counts: Vec<(Level, usize)>,
}

#[derive(Template)]
#[template(path = "row.html")]
struct Row<'a> {
    id: &'a str,
    cluster: &'a Cluster,
    state: State,
    since: String,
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
    let found = data.clusters.iter().filter_map(|cluster| Some((State::of(cluster), cluster, find(cluster, &query)?)));
    let mut found: Vec<_> = found.collect();
    found.sort_by(|(one, a, _), (other, b, _)| one.level.cmp(&other.level).then_with(|| a.key.cmp(&b.key)));
    let levels = Level::ALL.into_iter();
    let count = |level| found.iter().filter(|(state, ..)| state.level == level).count();
    let counts: Vec<_> = levels.map(|level| (level, count(level))).filter(|(_, count)| *count > 0).collect();
    let unhealthy: usize = counts.iter().filter(|(level, _)| *level < Level::Unknown).map(|(_, count)| count).sum();
    let title = if unhealthy == 0 { "Clusters".to_owned() } else { format!("{unhealthy} unhealthy") };
    let summary = Summary { query: typed, all: data.clusters.len(), shown: found.len(), counts };
    let parts = vec![Part::new("summary", &summary)];
    let rows = found.into_iter().map(|(state, cluster, found)| row(cluster, state, found, data.now)).collect();
    Page { title, parts, rows }
}

/// Matches a cluster against the lowercase `query` and returns the matching servers. The list is empty if the cluster's
/// own name matches or the query is empty. Returns `None` if nothing matches.
fn find(cluster: &Cluster, query: &str) -> Option<Vec<String>> {
    let status = cluster.object.status.as_ref();
    let texts = status.into_iter().flat_map(|status| [status.cluster_name.as_deref(), status.domain.as_deref()]);
    let mut names = texts.flatten().chain([cluster.key.name.as_str(), cluster.key.namespace.as_str()]);
    if names.any(|name| name.to_ascii_lowercase().contains(query)) {
        return Some(Vec::new());
    }
    let servers = status.into_iter().flat_map(|status| &status.servers);
    let named = |text: &Option<String>| text.as_ref().is_some_and(|text| text.to_ascii_lowercase().contains(query));
    let pods = cluster.pod_names();
    let servers = servers.map(|server| (pods.label(&server.address), &server.alias));
    let found = servers.filter(|(label, alias)| label.to_ascii_lowercase().contains(query) || named(alias));
    let found: Vec<_> = found.map(|(label, _)| label).collect();
    (!found.is_empty()).then_some(found)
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
        since: text::ago(state.since, now),
        state,
        progress: instances::rollout(&cluster.object).and_then(|rollout| rollout.progress.as_deref()),
        primary: cluster.pod_names().label(status.and_then(|status| status.primary.as_deref()).unwrap_or_default()),
        answering: status.and_then(|status| status.answering.as_deref()).unwrap_or_default(),
        lag: cluster
            .picture
            .as_deref()
            .and_then(ClusterState::worst_lag)
            .map(|lag_s| format!("{lag_s} s"))
            .unwrap_or_default(),
        ready: ready.unwrap_or_default(),
        last: text::ago(status.and_then(|status| status.last_failover.as_ref()).map(|last| last.time.0), now),
        found,
    };
    Part::new(id.clone(), &row)
}
