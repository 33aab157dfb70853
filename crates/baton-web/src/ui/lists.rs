//! The pages that cover all clusters: current problems, history and operator status.

use askama::Template;
use baton_client::render::health::Level;

use super::{
    Page, PageData, Part, Search,
    cluster::{HistoryTable, entries},
    state::{Problem, problems},
    text,
};
use crate::{orchestrator::health::Node, ui::Cluster};

/// Number of history entries per page.
const PAST_MAX: usize = 200;

#[derive(Template)]
#[template(path = "analyses.html")]
struct Analyses<'a> {
    /// The problems of all clusters, most urgent first.
    problems: Vec<Problem<'a>>,
    has_leader: bool,
}

pub(super) fn analyses<'a>(data: &'a PageData) -> Page {
    let of = |cluster: &'a Cluster| {
        let mut own = problems(cluster, Level::Unknown, data.now);
        own.iter_mut().for_each(|problem| problem.cluster = Some(cluster));
        own
    };
    let mut problems: Vec<_> = data.clusters.iter().flat_map(of).collect();
    problems.sort_by_key(|problem| (problem.finding.risk, std::cmp::Reverse(problem.finding.since)));
    let title = if problems.is_empty() { "No problems".to_owned() } else { format!("Problems ({})", problems.len()) };
    let analyses = Analyses { problems, has_leader: data.node.has_leader() };
    Page { title, parts: vec![Part::new("analyses", &analyses)], rows: Vec::new() }
}

pub(super) fn history<'a>(data: &'a PageData, search: &Search) -> Page {
    let of = |cluster: &'a Cluster| entries(cluster, data).into_iter().map(move |entry| (cluster, entry));
    let only = search.q.trim();
    let selected = data.clusters.iter().filter(|cluster| only.is_empty() || cluster.key.to_string() == only);
    let mut entries: Vec<_> = selected.flat_map(of).collect();
    entries.sort_by_key(|(_, entry)| std::cmp::Reverse(entry.began));
    let older = text::older("", only, search.skip.saturating_add(PAST_MAX), entries.len());
    let entries = entries.into_iter().skip(search.skip).take(PAST_MAX).collect();
    let past = HistoryTable { entries, now: data.now, all: Some(only), older };
    Page { title: "History".to_owned(), parts: vec![Part::new("past", &past)], rows: Vec::new() }
}

#[derive(Template)]
#[template(path = "operator.html")]
struct Operator<'a> {
    node: &'a Node,
    /// Whether automatic recoveries are enabled globally. Individual clusters may still be paused.
    recoveries_enabled: bool,
    clusters: usize,
    servers: usize,
    /// Clusters that this operator replica is not probing.
    unprobed: Vec<&'a Cluster>,
}

pub(super) fn operator(data: &PageData) -> Page {
    let seen = data.clusters.iter().filter_map(|cluster| cluster.picture.as_ref());
    let operator = Operator {
        node: &data.node,
        recoveries_enabled: data.recoveries_enabled,
        clusters: data.clusters.len(),
        servers: seen.map(|picture| picture.snapshot.servers.len()).sum(),
        unprobed: data.clusters.iter().filter(|cluster| cluster.picture.is_none()).collect(),
    };
    Page { title: "Operator".to_owned(), parts: vec![Part::new("operator", &operator)], rows: Vec::new() }
}

#[derive(Template)]
#[template(
    source = "<section id=\"missing\"><h1>Not found</h1><p>The cluster or failover does not exist, or this operator does not manage it.</section>",
    ext = "html"
)]
struct Missing;

pub(super) fn missing() -> Page {
    Page { title: "Not found".to_owned(), parts: vec![Part::new("missing", &Missing)], rows: Vec::new() }
}
