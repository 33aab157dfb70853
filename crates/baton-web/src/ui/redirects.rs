//! Redirects from the URLs of orchestrator's web interface to the equivalent pages, so that bookmarks and links in old
//! notifications keep working. orchestrator's agent pages have no equivalent.

use baton_client::records;
use baton_core::model::id::ClusterKey;
use kube::ResourceExt;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::{Search, Shared, up};
use crate::orchestrator::names::find;

/// Characters to percent-encode in a query string.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'/').remove(b':');

/// Returns the relative URL of the page that replaces orchestrator's page at `path`, or `None` if there is no
/// equivalent.
pub(super) async fn redirect_target(shared: &Shared, path: &str, search: &Search) -> Option<String> {
    let decoded = percent_decode_str(path.strip_prefix("/web/")?).decode_utf8_lossy();
    let words: Vec<_> = decoded.trim_end_matches('/').split('/').collect();
    let page = match words[..] {
        ["home" | "about" | "faq" | "clusters" | "discover"] => String::new(),
        ["search"] => search_url("", &search.q),
        ["search", text] => search_url("", text),
        ["clusters-analysis"] => "analyses".to_owned(),
        ["cluster", "instance", host, port] => cluster(shared, &format!("{host}:{port}")).await,
        ["cluster", "alias", name] | ["cluster" | "cluster-pools", name] => cluster(shared, name).await,
        ["audit", "instance", host, port, ..] => search_url("audit", &format!("{host}:{port}")),
        ["audit", ..] => "audit".to_owned(),
        ["audit-recovery" | "audit-failure-detection", "cluster" | "alias", name, ..] => history(shared, name).await,
        ["audit-recovery", "uid", uid] | ["audit-recovery-steps", uid] => recovery(shared, uid).await,
        ["audit-recovery" | "audit-failure-detection" | "audit-recovery-steps", ..] => "history".to_owned(),
        ["status"] => "operator".to_owned(),
        _ => return None,
    };
    Some(format!("{}{page}", up(path)))
}

/// Returns the URL of `page` with a search for `text`.
fn search_url(page: &str, text: &str) -> String {
    format!("{page}?q={}", utf8_percent_encode(text, ENCODED))
}

/// Finds a cluster by its orchestrator name: the address of its primary or of another server, or an alias.
async fn resolve(shared: &Shared, name: &str) -> Option<ClusterKey> {
    find(&shared.clusters, name).await.ok().map(|cluster| cluster.key)
}

async fn cluster(shared: &Shared, name: &str) -> String {
    let key = resolve(shared, name).await;
    key.map_or_else(|| search_url("", name), |key| format!("clusters/{}/{}", key.namespace, key.name))
}

async fn history(shared: &Shared, name: &str) -> String {
    let key = resolve(shared, name).await;
    key.map_or_else(|| "history".to_owned(), |key| search_url("history", &key.to_string()))
}

/// Returns the URL of the recovery with the API name `uid`, or of the history page if there is no such recovery.
async fn recovery(shared: &Shared, uid: &str) -> String {
    let clusters = shared.source.all().await;
    let Some(record) = records::find(clusters.iter().flat_map(|cluster| cluster.records.iter()), uid) else {
        return "history".to_owned();
    };
    let namespace = record.namespace().unwrap_or_default();
    format!("clusters/{namespace}/{}/recoveries/{}", record.spec.cluster_name, record.name_any())
}
