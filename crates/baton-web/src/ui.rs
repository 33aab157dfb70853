//! The web page, which shows the same information as `kubectl baton`. Every page is readable without JavaScript. With
//! JavaScript, pages update live, and each action shows its plan before it is executed.
//!
//! A page consists of parts, which are rendered the same way for the initial load and for live updates. All links are
//! relative, because the page may be served under a path prefix.

mod actions;
mod audit;
mod backups;
mod cluster;
mod files;
mod form;
mod instances;
mod lists;
mod live;
mod operations;
mod overview;
mod plan;
mod recovery;
mod redirects;
mod risk;
mod source;
mod state;
mod text;
mod topology;

use std::{collections::BTreeMap, sync::Arc};

use askama::Template;
use axum::{
    Router,
    extract::{OriginalUri, Query, State},
    http::{StatusCode, Uri},
    response::{Html, IntoResponse, Redirect, Response},
    routing::get,
};
use baton_core::model::id::ClusterKey;
use jiff::Timestamp;
use serde::Deserialize;
use tokio_util::sync::CancellationToken;
use tower_http::compression::{
    CompressionLayer,
    predicate::{NotForContentType, Predicate, SizeAbove},
};

use self::live::Live;
use super::{
    access::caller,
    orchestrator::{AuditEntries, Clusters, Operations, health::Node},
};

pub use self::source::{Cluster, Source};

/// Minimum response size for compression, in bytes. Smaller responses fit in one packet anyway.
const PACKED_LEN_MIN: u64 = 1200;

/// A user's change to an existing resource.
#[derive(Debug, Clone, PartialEq)]
pub enum Change {
    /// Pauses or resumes automatic actions.
    Pause {
        /// True to pause, false to resume.
        paused: bool,
        /// User who requested the pause or resume.
        by: String,
        /// Reason that the user gave.
        reason: Option<String>,
    },
    /// Begins or ends the maintenance of a server.
    Maintain {
        /// Server address.
        server: String,
        /// Maintenance to begin, or `None` to end it.
        rest: Option<MaintenanceRequest>,
    },
    /// Acknowledges a recovery.
    Acknowledge {
        /// Name of the failover record.
        record: String,
        /// User who acknowledged the recovery.
        by: String,
        /// Comment that the user gave.
        comment: Option<String>,
    },
}

/// Maintenance of a server that a user requests on the web page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MaintenanceRequest {
    /// Time at which the maintenance expires.
    pub until: Timestamp,
    /// Reason that the user gave.
    pub reason: String,
    /// User who requested the maintenance.
    pub by: String,
}

/// A part of a page: one HTML element with an ID, which the script replaces when its content changes.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Part {
    id: String,
    html: Arc<str>,
}

impl Part {
    fn new(id: impl Into<String>, template: &impl Template) -> Self {
        // Rendering fails only on a write error, which cannot happen when writing to a `String`.
        Self { id: id.into(), html: template.render().unwrap_or_default().into() }
    }

    /// Returns a placeholder for a part without content, which a live update can replace later.
    fn hidden(id: &'static str) -> Self {
        Self { id: id.to_owned(), html: format!("<section id=\"{id}\" hidden></section>").into() }
    }
}

/// The rendered content of a page at one point in time.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct Page {
    title: String,
    parts: Vec<Part>,
    /// Rows of the table that follows the page's parts. A live update can add and remove rows, but can only replace
    /// parts.
    rows: Vec<Part>,
}

/// Query parameters of a page.
#[derive(Debug, Clone, PartialEq, Eq, Default, Deserialize)]
#[serde(default)]
struct Search {
    /// Search text, or empty for no filter. orchestrator's pages call this parameter `s`.
    #[serde(alias = "s")]
    q: String,
    /// Number of newest entries to skip, for pagination.
    skip: usize,
}

/// Identifies a page.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Route {
    /// List of the clusters whose own name or a server's name contains this text.
    Overview(String),
    Cluster(ClusterKey),
    Recovery(ClusterKey, String),
    Analyses,
    /// History of the cluster that the query names, or of all clusters.
    History(Search),
    Audit(Search),
    Operator,
}

/// The input data for rendering pages.
struct PageData {
    clusters: Vec<Cluster>,
    operations: BTreeMap<ClusterKey, Operations>,
    /// Audit entries for enabling and disabling recoveries globally.
    switched: AuditEntries,
    /// Whether automatic recoveries are enabled globally.
    recoveries_enabled: bool,
    node: Node,
    now: Timestamp,
}

impl Page {
    fn all(&self) -> impl Iterator<Item = &Part> {
        self.parts.iter().chain(&self.rows)
    }
}

impl Route {
    /// Parses a request path, or returns `None` if it names no page. Resource names never need percent-decoding.
    fn read(path: &str, search: Search) -> Option<Self> {
        let words: Vec<_> = path.strip_prefix("/web/")?.split('/').collect();
        let key = |namespace: &str, name: &str| ClusterKey { namespace: namespace.to_owned(), name: name.to_owned() };
        Some(match words[..] {
            [""] => Self::Overview(search.q),
            ["analyses"] => Self::Analyses,
            ["history"] => Self::History(search),
            ["audit"] => Self::Audit(search),
            ["operator"] => Self::Operator,
            ["clusters", namespace, name] => Self::Cluster(key(namespace, name)),
            ["clusters", namespace, name, "recoveries", record] => {
                Self::Recovery(key(namespace, name), record.to_owned())
            }
            _ => return None,
        })
    }

    /// Renders the page, or returns `None` if its cluster or recovery does not exist.
    fn page(&self, data: &PageData) -> Option<Page> {
        let find = |key: &ClusterKey| data.clusters.iter().find(|cluster| cluster.key == *key);
        match self {
            Self::Overview(query) => Some(overview::page(data, query)),
            Self::Cluster(key) => Some(cluster::page(find(key)?, data)),
            Self::Recovery(key, record) => recovery::page(find(key)?, record, data.now),
            Self::Analyses => Some(lists::analyses(data)),
            Self::History(search) => Some(lists::history(data, search)),
            Self::Audit(search) => Some(audit::page(data, search)),
            Self::Operator => Some(lists::operator(data)),
        }
    }

    /// Returns the cluster that the page shows, if it shows a single cluster.
    fn key(&self) -> Option<&ClusterKey> {
        match self {
            Self::Cluster(key) | Self::Recovery(key, _) => Some(key),
            _ => None,
        }
    }
}

type Shared = Arc<Live>;

/// Builds the router for the pages under `/web/` and a redirect from `/`. Live update streams end when `stop` is
/// canceled.
pub fn router<W: Source + Clusters>(shared: Arc<W>, stop: CancellationToken) -> Router {
    let live = Live::start(shared.clone(), shared, stop);
    // Do not compress server-sent events, because the compressor would buffer and delay them.
    let packed = SizeAbove::new(PACKED_LEN_MIN).and(NotForContentType::SSE);
    Router::new()
        .route("/", get(enter))
        .route("/web", get(|| async { Redirect::permanent("./web/") }))
        .route("/web/", get(show))
        .route("/web/{*page}", get(show))
        .merge(live::routes())
        .merge(actions::routes())
        .with_state(live)
        .merge(files::routes())
        .layer(CompressionLayer::new().compress_when(packed))
}

/// Redirects to the overview page. The target is relative to the requested URL, which is `/` or a prefix with or
/// without a trailing slash.
async fn enter(OriginalUri(typed): OriginalUri) -> Redirect {
    match typed.path().rsplit('/').next() {
        None | Some("") => Redirect::temporary("./web/"),
        Some(prefix) => Redirect::temporary(&format!("./{prefix}/web/")),
    }
}

/// Returns the relative URL from the page at `path` to the overview page.
fn up(path: &str) -> String {
    format!("./{}", "../".repeat(path.matches('/').count().saturating_sub(2)))
}

/// Template for the frame around every page.
#[derive(Template)]
#[template(path = "layout.html")]
struct Layout<'a> {
    page: &'a Page,
    /// Current page, or `None` for the not-found page.
    route: Option<&'a Route>,
    /// Relative URL of the overview page.
    up: String,
    /// Text in the cluster search box.
    query: &'a str,
    sum: String,
    /// Whether the user lacks write permission, so that the page offers no actions.
    read_only: bool,
}

impl Layout<'_> {
    /// Returns the `aria-current` value of a navigation link, which identifies the current page to screen readers.
    fn current(&self, route: &str) -> &'static str {
        let here = match self.route {
            Some(Route::Overview(_)) => "clusters",
            Some(Route::Analyses) => "analyses",
            Some(Route::History(_)) => "history",
            Some(Route::Audit(_)) => "audit",
            Some(Route::Operator) => "operator",
            Some(Route::Cluster(_) | Route::Recovery(..)) | None => "",
        };
        if here == route { "page" } else { "false" }
    }
}

async fn show(State(shared): State<Shared>, uri: Uri, Query(search): Query<Search>) -> Response {
    let route = Route::read(uri.path(), search.clone());
    let page = match &route {
        Some(route) => route.page(&shared.data(route).await),
        None => match redirects::redirect_target(&shared, uri.path(), &search).await {
            Some(redirect_target) => return Redirect::temporary(&redirect_target).into_response(),
            None => None,
        },
    };
    let status = if page.is_some() { StatusCode::OK } else { StatusCode::NOT_FOUND };
    let page = page.unwrap_or_else(lists::missing);
    let query = match &route {
        Some(Route::Overview(query)) => query.trim(),
        _ => "",
    };
    let (sum, read_only) = (live::sum(&page), caller::current().is_some_and(|caller| !caller.power));
    let layout = Layout { sum, page: &page, route: route.as_ref(), up: up(uri.path()), query, read_only };
    match layout.render() {
        Ok(text) => (status, Html(text)).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}
