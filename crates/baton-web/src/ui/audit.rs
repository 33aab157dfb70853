//! The audit page, which shows who requested each change and from which address. It has the same entries as the API's
//! `audit` call.

use std::cmp::Reverse;

use askama::Template;
use baton_client::render::pods::PodNames;
use baton_core::model::id::ServerAddr;

use super::{Page, PageData, Part, Search, text};
use crate::{
    orchestrator::{
        audit_log::{self, of_change, of_cluster, unverified},
        cluster::Key,
    },
    ui::Cluster,
};

/// Number of audit entries per page on the audit page.
const ALL_MAX: usize = 200;
/// Number of audit entries on a cluster's page. Older entries are on the audit page.
const OWN_MAX: usize = 25;
/// Label for a change that applies to all clusters.
const EVERYWHERE: &str = "all clusters";

/// One row of the audit table.
struct Entry<'a> {
    /// Affected cluster, or `None` for all clusters.
    cluster: Option<&'a Cluster>,
    at: String,
    what: String,
    server: String,
    message: String,
}

#[derive(Template)]
#[template(path = "audit.html")]
struct Audit<'a> {
    entries: Vec<Entry<'a>>,
    /// HTML link to older entries.
    older: String,
    /// Cluster whose page contains the table, or `None` on the audit page.
    of: Option<&'a Cluster>,
}

#[derive(Template)]
#[template(path = "look.html")]
struct SearchForm<'a> {
    query: &'a str,
}

type Found<'a> = (Option<&'a Cluster>, audit_log::Entry);

impl<'a> Entry<'a> {
    fn new((cluster, (at, found)): &Found<'a>) -> Self {
        let Key { hostname, port } = &found.audit_instance_key;
        let pods = PodNames::stored(&found.pods);
        Self {
            cluster: *cluster,
            at: at.map(text::at).unwrap_or_default(),
            what: found.audit_type.clone(),
            server: ServerAddr::new(hostname, *port).map(|addr| pods.label(addr)).unwrap_or_default(),
            message: pods.in_text(&found.message),
        }
    }

    /// Checks whether any column contains `text`, which must be lowercase.
    fn contains(&self, text: &str) -> bool {
        let place = self.cluster.map_or_else(|| EVERYWHERE.to_owned(), |cluster| cluster.key.to_string());
        let columns: [&str; 5] = [&place, &self.at, &self.what, &self.server, &self.message];
        columns.iter().any(|column| column.to_ascii_lowercase().contains(text))
    }
}

/// Checks whether an entry has the lowercase `text`, in a column or in an address that is shown as a pod name. An entry
/// that stores no pod names also matches by the current address of the pod named `text`.
fn matches(found: &Found<'_>, text: &str) -> bool {
    let (entry, (cluster, (_, audit))) = (Entry::new(found), found);
    let by_address = |cluster: &Cluster| audit.pods.is_empty() && entry.contains(cluster.pod_names().resolve(text));
    entry.contains(text) || audit.message.to_ascii_lowercase().contains(text) || cluster.is_some_and(by_address)
}

/// Renders the audit page, filtered by the search text.
pub(super) fn page(data: &PageData, search: &Search) -> Page {
    let query = search.q.trim();
    let everywhere = data.switched.iter().rev().map(|change| (None, of_change(EVERYWHERE, change)));
    let mut found: Vec<Found<'_>> = everywhere.collect();
    for cluster in &data.clusters {
        let operations = data.operations.get(&cluster.key).cloned().unwrap_or_default();
        let changes = &cluster.registered.changes;
        let own = of_cluster(&cluster.key, changes, &cluster.records, &cluster.switchovers, &operations);
        found.extend(own.into_iter().map(|entry| (Some(cluster), entry)));
    }
    // If the query is exactly a cluster's `namespace/name`, show only that cluster. A text search would also match
    // clusters with longer names.
    let only = data.clusters.iter().find(|cluster| cluster.key.to_string() == query);
    let text = if only.is_some() { String::new() } else { query.to_ascii_lowercase() };
    found.retain(|(cluster, _)| only.is_none_or(|only| cluster.is_some_and(|cluster| cluster.key == only.key)));
    found.retain(|one| text.is_empty() || matches(one, &text));
    // The sort is stable, so entries of the same second keep their order.
    found.sort_by_key(|(_, (at, _))| Reverse(*at));
    let older = text::older("", query, search.skip.saturating_add(ALL_MAX), found.len());
    let entries = found.iter().skip(search.skip).take(ALL_MAX).map(Entry::new).collect();
    let audit = Audit { entries, older, of: None };
    let parts = vec![Part::new("look", &SearchForm { query }), Part::new("audit", &audit)];
    Page { title: "Audit".to_owned(), parts, rows: Vec::new() }
}

/// Renders a cluster's recent changes to its pause, maintenance, promotion rules, tags and alias. Failovers,
/// switchovers and operations are in the history instead.
pub(super) fn changes(cluster: &Cluster) -> Part {
    let name = cluster.key.to_string();
    let found =
        cluster.registered.changes.iter().rev().map(|change| (Some(cluster), unverified(of_change(&name, change))));
    let entries = found.take(OWN_MAX).map(|one| Entry::new(&one)).collect();
    Part::new("audit", &Audit { entries, older: String::new(), of: Some(cluster) })
}
