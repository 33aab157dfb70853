//! The pages that cover all clusters: current problems, history and operator status.

use askama::Template;

use super::{
    Cluster, Page, Part, Scene, Search,
    cluster::{Past, Wrong, entries, wrong},
    text,
};
use crate::http::orchestrator::meta::Node;

/// Number of history entries per page.
const PAST_MAX: usize = 200;

#[derive(Template)]
#[template(path = "analyses.html")]
struct Analyses<'a> {
    /// Problems with their clusters, most urgent first.
    wrong: Vec<(&'a Cluster, Wrong<'a>)>,
}

pub(super) fn analyses<'a>(scene: &'a Scene) -> Page {
    let of = |cluster: &'a Cluster| {
        let analyses = cluster.object.status.as_ref().map_or(&[][..], |status| &status.analyses);
        wrong(analyses, &cluster.pod_names(), scene.now).into_iter().map(move |wrong| (cluster, wrong))
    };
    let mut wrong: Vec<_> = scene.clusters.iter().flat_map(of).collect();
    wrong.sort_by_key(|(_, wrong)| (wrong.level, std::cmp::Reverse(wrong.analysis.since.0)));
    let title = if wrong.is_empty() { "Nothing is wrong".to_owned() } else { format!("{} wrong", wrong.len()) };
    Page { title, parts: vec![Part::new("analyses", &Analyses { wrong })], rows: Vec::new() }
}

pub(super) fn history<'a>(scene: &'a Scene, asked: &Search) -> Page {
    let of = |cluster: &'a Cluster| entries(cluster, scene).into_iter().map(move |entry| (cluster, entry));
    let only = asked.q.trim();
    let meant = scene.clusters.iter().filter(|cluster| only.is_empty() || cluster.key.to_string() == only);
    let mut entries: Vec<_> = meant.flat_map(of).collect();
    entries.sort_by_key(|(_, entry)| std::cmp::Reverse(entry.began));
    let older = text::older("", only, asked.skip.saturating_add(PAST_MAX), entries.len());
    let entries = entries.into_iter().skip(asked.skip).take(PAST_MAX).collect();
    let past = Past { entries, now: scene.now, all: Some(only), older };
    Page { title: "History".to_owned(), parts: vec![Part::new("past", &past)], rows: Vec::new() }
}

#[derive(Template)]
#[template(path = "operator.html")]
struct Operator<'a> {
    node: &'a Node,
    /// Whether automatic recoveries are enabled globally. Individual clusters may still be paused.
    acts: bool,
    clusters: usize,
    servers: usize,
    /// Clusters that this operator replica is not probing.
    blind: Vec<&'a Cluster>,
}

pub(super) fn operator(scene: &Scene) -> Page {
    let seen = scene.clusters.iter().filter_map(|cluster| cluster.picture.as_ref());
    let operator = Operator {
        node: &scene.node,
        acts: scene.acts,
        clusters: scene.clusters.len(),
        servers: seen.map(|picture| picture.snapshot.servers.len()).sum(),
        blind: scene.clusters.iter().filter(|cluster| cluster.picture.is_none()).collect(),
    };
    Page { title: "Operator".to_owned(), parts: vec![Part::new("operator", &operator)], rows: Vec::new() }
}

#[derive(Template)]
#[template(
    source = "<section id=\"missing\"><h1>Not here</h1><p>There is no such cluster or recovery, or it is not served by this operator.</section>",
    ext = "html"
)]
struct Missing;

pub(super) fn missing() -> Page {
    Page { title: "Not here".to_owned(), parts: vec![Part::new("missing", &Missing)], rows: Vec::new() }
}
