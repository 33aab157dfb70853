//! Live page updates through server-sent events. While any browser is connected, one task reads the state of all
//! clusters twice a second. Each browser then receives the parts of its page that changed.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    hash::{DefaultHasher, Hash, Hasher},
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

use axum::{
    Router,
    extract::{Query, State},
    http::{HeaderMap, StatusCode},
    response::{
        IntoResponse, Response,
        sse::{Event, KeepAlive, Sse},
    },
    routing::get,
};
use futures::{StreamExt, stream};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, watch},
    time::timeout,
};
use tokio_util::sync::CancellationToken;

use super::{Clusters, Page, PageData, Route, Search, Shared, overview};
use crate::ui::{Cluster, Source};

/// Interval between live updates.
const UPDATE_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum number of concurrent event streams. Further browsers can still load pages, and retry the stream later.
const STREAMS_MAX: usize = 100;
/// Lifetime of an event stream. The browser must then reconnect and authenticate again, so a removed user stops
/// receiving updates.
const STREAM_LIFETIME: Duration = Duration::from_secs(60);
/// Interval between keep-alive messages, which prevent proxies from closing an idle stream.
const KEEP_ALIVE: Duration = Duration::from_secs(15);

/// State of all clusters at one point in time, shared by all event streams.
struct Published {
    data: PageData,
    /// The unfiltered overview page. It is rendered only once, because most browsers show it.
    overview: OnceLock<Page>,
}

impl Published {
    fn page(&self, route: &Route) -> Option<Page> {
        match route {
            Route::Overview(query) if query.is_empty() => {
                Some(self.overview.get_or_init(|| overview::page(&self.data, query)).clone())
            }
            _ => route.page(&self.data),
        }
    }
}

/// Shared state of the page handlers and event streams.
pub(super) struct Live {
    pub(super) source: Arc<dyn Source>,
    /// Backend of the orchestrator API, for the same clusters.
    pub(super) clusters: Arc<dyn Clusters>,
    published: watch::Sender<Option<Arc<Published>>>,
    streams: Arc<Semaphore>,
    stop: CancellationToken,
}

impl Live {
    /// Creates the state and spawns the update task. Event streams end when `stop` is canceled, so that they do not
    /// delay shutdown.
    pub(super) fn start(source: Arc<dyn Source>, clusters: Arc<dyn Clusters>, stop: CancellationToken) -> Arc<Self> {
        let streams = Arc::new(Semaphore::new(STREAMS_MAX));
        let live = Arc::new(Self { source, clusters, published: watch::Sender::new(None), streams, stop });
        tokio::spawn(publish(Arc::downgrade(&live)));
        live
    }

    async fn all(&self) -> PageData {
        self.with(self.source.all().await)
    }

    fn with(&self, clusters: Vec<Cluster>) -> PageData {
        let operations = clusters.iter().map(|one| (one.key.clone(), self.clusters.operations(&one.key))).collect();
        let (switched, recoveries_enabled) = (self.clusters.switched(), self.clusters.acts());
        PageData {
            clusters,
            operations,
            switched,
            recoveries_enabled,
            node: self.clusters.node(),
            now: Timestamp::now(),
        }
    }

    /// Collects the data for a page. For a page about one cluster, loads only that cluster.
    pub(super) async fn data(&self, route: &Route) -> PageData {
        let Some(key) = route.key() else { return self.all().await };
        self.with(self.source.one(key.clone()).await.into_iter().collect())
    }
}

/// Periodically publishes the state of all clusters while any event stream is open. Ends when the shared state is
/// dropped.
async fn publish(live: Weak<Live>) {
    loop {
        tokio::time::sleep(UPDATE_INTERVAL).await;
        let Some(live) = live.upgrade() else { return };
        if live.published.receiver_count() > 0 {
            let published = Published { data: live.all().await, overview: OnceLock::new() };
            live.published.send_replace(Some(Arc::new(published)));
        } else if live.published.borrow().is_some() {
            live.published.send_replace(None);
        }
    }
}

/// Returns a checksum of a page's content, for detecting changes.
pub(super) fn sum(page: &Page) -> String {
    let mut hasher = DefaultHasher::new();
    for part in page.all() {
        part.html.hash(&mut hasher);
    }
    format!("{:016x}", hasher.finish())
}

pub(super) fn routes() -> Router<Shared> {
    Router::new().route("/web/events", get(watch_page))
}

/// Query parameters of an event stream: the page that the browser shows and the checksum of its content.
#[derive(Debug, Deserialize)]
struct Watched {
    page: String,
    #[serde(default)]
    sum: String,
}

/// Payload of an update event.
#[derive(Serialize)]
struct Update<'a> {
    title: &'a str,
    /// HTML of the changed parts. Each replaces the element that has the same ID.
    parts: Vec<&'a str>,
    /// IDs of all current rows, in order, or `None` if the list of rows is unchanged.
    #[serde(skip_serializing_if = "Option::is_none")]
    rows: Option<Vec<&'a str>>,
}

/// State of one browser's event stream.
struct Watcher {
    route: Route,
    published: watch::Receiver<Option<Arc<Published>>>,
    /// Checksum of the content that the browser shows. A reconnecting browser sends it as `Last-Event-ID`.
    sum: String,
    sent: Option<Page>,
    _permit: OwnedSemaphorePermit,
}

async fn watch_page(
    State(shared): State<Shared>,
    Query(watched): Query<Watched>,
    Query(search): Query<Search>,
    headers: HeaderMap,
) -> Response {
    let Some(route) = Route::read(&watched.page, search) else {
        return (StatusCode::NOT_FOUND, "page not found").into_response();
    };
    let Ok(permit) = Arc::clone(&shared.streams).try_acquire_owned() else {
        return (StatusCode::SERVICE_UNAVAILABLE, "too many live update connections; retry later").into_response();
    };
    let last = headers.get("last-event-id").and_then(|id| id.to_str().ok()).map(str::to_owned);
    let published = shared.published.subscribe();
    let watcher = Watcher { route, published, sum: last.unwrap_or(watched.sum), sent: None, _permit: permit };
    let events = stream::unfold(watcher, |mut watcher| async {
        let event = watcher.next().await?;
        Some((Ok::<_, Infallible>(event), watcher))
    });
    // The first event sets a short retry delay, so that the browser reconnects and authenticates again as soon as the
    // stream ends.
    let back = stream::once(async { Ok(Event::default().retry(UPDATE_INTERVAL)) });
    let stop = shared.stop.clone();
    let events = back.chain(events).take_until(async move { timeout(STREAM_LIFETIME, stop.cancelled()).await });
    Sse::new(events).keep_alive(KeepAlive::new().interval(KEEP_ALIVE)).into_response()
}

impl Watcher {
    /// Waits until the page changes and returns the update event. Returns `None` if no more updates will come.
    async fn next(&mut self) -> Option<Event> {
        loop {
            self.published.changed().await.ok()?;
            let Some(published) = self.published.borrow_and_update().clone() else { continue };
            let page = published.page(&self.route).unwrap_or_else(super::lists::missing);
            let sum = sum(&page);
            if sum != self.sum {
                let event = Event::default().id(&sum).json_data(changes(self.sent.as_ref(), &page)).ok()?;
                (self.sum, self.sent) = (sum, Some(page));
                return Some(event);
            }
            self.sent = Some(page);
        }
    }
}

/// Returns the parts of `now` that differ from `before`, or all parts if `before` is unknown.
fn changes<'a>(before: Option<&Page>, now: &'a Page) -> Update<'a> {
    let known = before.into_iter().flat_map(Page::all).map(|part| (part.id.as_str(), &*part.html));
    let known: BTreeMap<&str, &str> = known.collect();
    let changed = now.all().filter(|part| known.get(part.id.as_str()) != Some(&&*part.html));
    let moved =
        before.is_none_or(|before| !before.rows.iter().map(|row| &row.id).eq(now.rows.iter().map(|row| &row.id)));
    let rows = now.rows.iter().map(|row| row.id.as_str());
    Update { title: &now.title, parts: changed.map(|part| &*part.html).collect(), rows: moved.then(|| rows.collect()) }
}
